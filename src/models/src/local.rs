//! Runs a text encoder or a cross-encoder in the ONNX format, with rten.

use crate::definition::Pooling;
use crate::files::{CONFIG, POOLING_CONFIG, SENTENCE_CONFIG, TOKENIZER, graph_names, missing};
use crate::{Definition, POLL, failed};
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Reservation, Result, check_interrupts};
use rten::{Model, NodeId, Value};
use std::path::Path;
use std::sync::Arc;
use tokenizers::{EncodeInput, Encoding, Tokenizer, TruncationParams};

/// The tokens of one run, padding included. It bounds the memory of a run, and the time for which a query waits behind a backfill.
const RUN_TOKENS_MAX: usize = 512;
const DEFAULT_TOKENS_MAX: usize = 512;
/// The special tokens of a pair must fit.
const TOKENS_MIN: usize = 8;
/// A text is cut to this many bytes for each token that is kept, so that a long one is not tokenized in vain.
const BYTES_PER_TOKEN_MAX: usize = 32;

pub(crate) struct LocalModel {
    graph: Model,
    output: NodeId,
    tokenizer: Tokenizer,
    tokens_max: usize,
    padding: i32,
    pooling: Pooling,
    /// A run uses all cores, so runs take turns.
    turn: Mutex<()>,
    _memory: Reservation,
}

impl LocalModel {
    pub(crate) fn load(
        directory: &Path,
        model: &Definition,
        memory: &Arc<MemoryBudget>,
    ) -> Result<LocalModel> {
        let names = graph_names(model);
        let path = names.iter().map(|name| directory.join(name)).find(|path| path.is_file());
        let path = path.ok_or_else(|| missing(model, names[0]))?;
        let bytes = path.metadata().map_err(|cause| Error::io(path.display(), cause))?.len() as usize;
        let memory = memory.try_reserve("a local model", bytes + bytes / 2)?;
        let tokenizer =
            std::fs::read_to_string(directory.join(TOKENIZER)).map_err(|_| missing(model, TOKENIZER))?;
        let mut tokenizer: Tokenizer =
            tokenizer.parse().map_err(|it| failed(model, format!("{TOKENIZER}: {it}")))?;
        let graph = Model::load_file(&path).map_err(|cause| failed(model, cause))?;
        let output = graph.find_node("sentence_embedding").or(graph.output_ids().first().copied());
        let config = |name: &str, key: &str| {
            let mut config: serde_json::Value =
                serde_json::from_slice(&std::fs::read(directory.join(name)).ok()?).ok()?;
            config.get_mut(key).map(serde_json::Value::take)
        };
        let number = |name, key| config(name, key)?.as_u64().map(|it| it as usize);
        let positions = number(CONFIG, "max_position_embeddings").unwrap_or(usize::MAX);
        let tokens_max = model.max_tokens.or(number(SENTENCE_CONFIG, "max_seq_length"));
        let tokens_max = tokens_max.unwrap_or(DEFAULT_TOKENS_MAX).min(positions).max(TOKENS_MIN);
        let truncation = TruncationParams { max_length: tokens_max, ..TruncationParams::default() };
        tokenizer
            .with_padding(None)
            .with_truncation(Some(truncation))
            .map_err(|cause| failed(model, cause))?;
        let uses_first = config(POOLING_CONFIG, "pooling_mode_cls_token").is_some_and(|it| it == true);
        Ok(LocalModel {
            graph,
            output: output.ok_or_else(|| failed(model, "its graph has no output"))?,
            tokenizer,
            tokens_max,
            padding: number(CONFIG, "pad_token_id").unwrap_or(0) as i32,
            pooling: model.pooling.unwrap_or(if uses_first { Pooling::FirstToken } else { Pooling::Mean }),
            turn: Mutex::default(),
            _memory: memory,
        })
    }

    pub(crate) fn embed(&self, model: &Definition, texts: &[String]) -> Result<Vec<Vec<f32>>> {
        let mut vectors = self.run_all(model, texts.iter().map(|text| self.cut(text).into()))?;
        for vector in vectors.iter_mut().filter(|_| model.normalizes) {
            let length = vector.iter().map(|it| it * it).sum::<f32>().sqrt().max(f32::MIN_POSITIVE);
            vector.iter_mut().for_each(|it| *it /= length);
        }
        Ok(vectors)
    }

    pub(crate) fn rerank(&self, model: &Definition, query: &str, texts: &[&str]) -> Result<Vec<f64>> {
        let outputs =
            self.run_all(model, texts.iter().map(|text| (self.cut(query), self.cut(text)).into()))?;
        let score =
            |output: Vec<f32>| match output[..] {
                [score] => Ok(f64::from(score)),
                _ => Err(failed(model, "it is not a cross-encoder with one score")
                    .with_hint("Use embed() with it.")),
            };
        outputs.into_iter().map(score).collect()
    }

    fn cut<'a>(&self, text: &'a str) -> &'a str {
        &text[..text.floor_char_boundary(self.tokens_max * BYTES_PER_TOKEN_MAX)]
    }

    /// Runs inputs of similar lengths together, and returns the pooled output of each.
    fn run_all<'a>(
        &self,
        model: &Definition,
        inputs: impl Iterator<Item = EncodeInput<'a>>,
    ) -> Result<Vec<Vec<f32>>> {
        let mut encoded: Vec<(usize, Encoding)> = Vec::new();
        for (at, input) in inputs.enumerate() {
            check_interrupts()?;
            let mut tokens = self.tokenizer.encode_fast(input, true).map_err(|cause| failed(model, cause))?;
            tokens.take_overflowing();
            encoded.push((at, tokens));
        }
        encoded.sort_by_key(|(_, tokens)| std::cmp::Reverse(tokens.get_ids().len()));
        let (mut outputs, mut left) = (vec![Vec::new(); encoded.len()], encoded.as_slice());
        while let Some((_, longest)) = left.first() {
            let length = longest.get_ids().len().max(1);
            let batch;
            (batch, left) = left.split_at((RUN_TOKENS_MAX / length).clamp(1, left.len()));
            for ((at, _), output) in batch.iter().zip(self.run(model, batch, length)?) {
                outputs[*at] = output;
            }
        }
        Ok(outputs)
    }

    fn run(&self, model: &Definition, batch: &[(usize, Encoding)], length: usize) -> Result<Vec<Vec<f32>>> {
        let mut inputs = Vec::new();
        for id in self.graph.input_ids() {
            let name = self.graph.node_info(*id).and_then(|node| node.name()).unwrap_or_default();
            let mut values: Vec<i32> = Vec::with_capacity(batch.len() * length);
            for (_, tokens) in batch {
                let end = values.len() + length;
                match name {
                    "input_ids" => values.extend(tokens.get_ids().iter().map(|id| id.cast_signed())),
                    "attention_mask" => values.extend(tokens.get_ids().iter().map(|_| 1)),
                    "token_type_ids" => {
                        values.extend(tokens.get_type_ids().iter().map(|id| id.cast_signed()))
                    }
                    _ => return Err(failed(model, format!("its graph has the unknown input \"{name}\""))),
                }
                values.resize(end, if name == "input_ids" { self.padding } else { 0 });
            }
            let value =
                Value::from_shape([batch.len(), length], values).map_err(|cause| failed(model, cause))?;
            inputs.push((*id, value.into()));
        }
        let turn = loop {
            check_interrupts()?;
            if let Some(turn) = self.turn.try_lock_for(POLL) {
                break turn;
            }
        };
        let output = self.graph.run(inputs, &[self.output], None);
        parking_lot::MutexGuard::unlock_fair(turn);
        let output = output.map_err(|cause| failed(model, cause))?.swap_remove(0);
        let other_shape = || failed(model, "its output has no vector for each token or text");
        if let Ok(([count, width], values)) = output.clone().into_shape_vec::<f32, 2>() {
            let rows = values.chunks(width.max(1)).map(<[f32]>::to_vec);
            return (count == batch.len()).then(|| rows.collect()).ok_or_else(other_shape);
        }
        let ([count, tokens, width], values) =
            output.into_shape_vec::<f32, 3>().map_err(|_| other_shape())?;
        if (count, tokens) != (batch.len(), length) || width == 0 {
            return Err(other_shape());
        }
        let pool = |((_, tokens), rows): (&(usize, Encoding), &[f32])| {
            let count = if self.pooling == Pooling::Mean { tokens.get_ids().len().max(1) } else { 1 };
            let mut mean = vec![0.0; width];
            for row in rows.chunks(width).take(count) {
                mean.iter_mut().zip(row).for_each(|(sum, value)| *sum += value / count as f32);
            }
            mean
        };
        Ok(batch.iter().zip(values.chunks(length * width)).map(pool).collect())
    }
}
