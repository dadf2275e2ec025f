//! `embed()`, `embed_query()` and `rerank()`. Each call handles a batch of rows with as few requests as the model allows.

use super::FunctionContext;
use arrow::array::{Array, ArrayRef, Float32Builder, Float64Array, ListBuilder};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType, interruptible};
use quiver_catalog::Access;
use quiver_functions::{Args, Function};
use quiver_models::{Definition, Embedding, Models, Purpose};
use quiver_types::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a statement gets a model's failure again without another request. A loop that handles the error can then try anew.
const FAILURE_KEPT: Duration = Duration::from_secs(1);

/// Planning tries a failed call several times, and each attempt would wait as long as the first for a model that is not available.
pub(crate) struct ModelFailure {
    statement_start_us: i64,
    at: Instant,
    model: String,
    error: Error,
}

/// The model with a name, if the role may use it.
pub fn usable_model(access: &Access, name: &str) -> Result<Definition> {
    let Some((_, model)) = access.database().model(name) else {
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("model \"{name}\" does not exist")));
    };
    if !model.is_usable_by(access) {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for model {name}"),
        ));
    }
    Definition::new(name, &model.options, model.key.clone())
}

/// Vectors as an array of the type `vector` without a dimension.
pub fn vector_array(vectors: impl IntoIterator<Item = Option<Embedding>>) -> Result<ArrayRef> {
    let mut out = ListBuilder::new(Float32Builder::new());
    for vector in vectors {
        out.values().append_slice(vector.as_deref().unwrap_or_default());
        out.append(vector.is_some());
    }
    Ok(arrow::compute::cast(&out.finish(), &SqlType::Vector(None).arrow_type())?)
}

/// The function with a name, and the number of its parameters, all of which are texts.
pub(super) fn function(context: &Arc<FunctionContext>, name: &str) -> Option<(Function, usize)> {
    let context = context.clone();
    let purpose = match name {
        "embed" | "embed_async" => Purpose::Document,
        "embed_query" => Purpose::Query,
        "rerank" => {
            let body = move |args: &Args<'_>| rerank(&context, args);
            return Some((Function::new(name, Volatility::Stable, SqlType::Float8, body).unpaced(), 3));
        }
        _ => return None,
    };
    let body = move |args: &Args<'_>| embed(&context, purpose, args);
    Some((Function::new(name, Volatility::Stable, SqlType::Vector(None), body).unpaced(), 2))
}

fn embed(context: &FunctionContext, purpose: Purpose, args: &Args<'_>) -> Result<ArrayRef> {
    let (names, texts) = (args.text(0)?, args.text(1)?);
    let mut vectors = vec![None; args.rows()];
    let has_text = |row: &usize| texts.is_valid(*row) && !texts.value(*row).is_empty();
    for (name, rows) in
        grouped((0..args.rows()).filter(has_text), |row| names.is_valid(row).then(|| names.value(row)))
    {
        let inputs: Vec<&str> = rows.iter().map(|row| texts.value(*row)).collect();
        let made = context.call_model(name, |models, model| models.embed(model, purpose, &inputs))?;
        for (row, vector) in rows.into_iter().zip(made) {
            vectors[row] = Some(vector?);
        }
    }
    vector_array(vectors)
}

/// The scores are negated, so that the best row comes first in ascending order, as it does with distances.
fn rerank(context: &FunctionContext, args: &Args<'_>) -> Result<ArrayRef> {
    let (names, queries, texts) = (args.text(0)?, args.text(1)?, args.text(2)?);
    let mut scores = vec![None; args.rows()];
    let has_text = |row: &usize| texts.is_valid(*row) && !texts.value(*row).is_empty();
    let key =
        |row| (names.is_valid(row) && queries.is_valid(row)).then(|| (names.value(row), queries.value(row)));
    for ((name, query), rows) in grouped((0..args.rows()).filter(has_text), key) {
        let inputs: Vec<&str> = rows.iter().map(|row| texts.value(*row)).collect();
        let found = context.call_model(name, |models, model| models.rerank(model, query, &inputs))?;
        rows.into_iter().zip(found).for_each(|(row, score)| scores[row] = Some(-score));
    }
    Ok(Arc::new(Float64Array::from(scores)))
}

fn grouped<K: Ord>(
    rows: impl Iterator<Item = usize>,
    key: impl Fn(usize) -> Option<K>,
) -> BTreeMap<K, Vec<usize>> {
    let mut groups = BTreeMap::<K, Vec<usize>>::new();
    rows.filter_map(|row| Some((key(row)?, row)))
        .for_each(|(key, row)| groups.entry(key).or_default().push(row));
    groups
}

impl FunctionContext {
    fn call_model<T>(&self, name: &str, call: impl FnOnce(&Models, &Definition) -> Result<T>) -> Result<T> {
        let (model, backends) = (usable_model(&self.access(), name)?, self.session.server()?);
        let (flag, statement_start_us) = (self.session.interrupt.flag(), self.session.statement_start_us());
        if let Some(last) = &*self.session.model_failure.lock()
            && last.statement_start_us == statement_start_us
            && last.model == name
            && last.at.elapsed() < FAILURE_KEPT
        {
            return Err(last.error.clone());
        }
        let result =
            quiver_exec::off_the_runtime(|| interruptible(Some(flag), || call(&backends.models, &model)));
        if let Err(error) = &result
            && error.state() != SqlState::DATA_EXCEPTION
        {
            let failure = ModelFailure {
                statement_start_us,
                at: Instant::now(),
                model: name.to_owned(),
                error: error.clone(),
            };
            *self.session.model_failure.lock() = Some(failure);
        }
        result
    }
}
