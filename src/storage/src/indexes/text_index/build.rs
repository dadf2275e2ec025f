//! Builds the BM25 index of some rows. Rows that an earlier index has are taken from it. The others are tokenized in runs of
//! bounded size, and everything is then merged.

use super::{TextFile, TextIndexDef};
use crate::JobControl;
use crate::objects::Objects;
use arrow::array::{Array, ArrayRef, AsArray};
use quiver_base::{ColumnId, Error, MemoryBudget, Result, check_interrupts};
use quiver_index::RowSet;
use quiver_index::bm25::{Bm25Builder, MergeInput, merge};
use std::io::Write;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;

/// The most rows whose texts are read at once.
const BATCH_ROWS: u32 = if cfg!(test) { 16 } else { 2048 };
/// The fewest batches for which a job starts another thread.
const THREAD_BATCHES_MIN: usize = 8;
/// The runs of all threads of a build together take up to this share of the memory limit, within these bounds.
const RUN_SHARE: usize = 16;
const RUN_BYTES: Range<usize> = if cfg!(test) { 4 << 10..4 << 10 } else { 1 << 20..256 << 20 };

/// Reads a column of a range of the rows.
pub(crate) type ReadColumn<'a> = dyn Fn(ColumnId, Range<u32>) -> Result<ArrayRef> + Sync + 'a;

/// An index that has some of the rows of a new one.
#[derive(Clone, Debug)]
pub(crate) struct Reused {
    pub(crate) file: Arc<TextFile>,
    /// See [`MergeInput::positions`].
    pub(crate) positions: Vec<u32>,
}

/// The rows to index, and the resources of the build.
pub(crate) struct TextBuild<'a> {
    pub(crate) def: &'a TextIndexDef,
    pub(crate) rows: u32,
    /// The most rows that `read` may be asked for, given the length of their texts.
    pub(crate) read_rows: u32,
    pub(crate) read: &'a ReadColumn<'a>,
    pub(crate) memory: &'a Arc<MemoryBudget>,
    /// Provides the scratch files of a large build. Without it, files stay in memory.
    pub(crate) scratch: Option<&'a Objects>,
    /// `None` if a statement builds the index.
    pub(crate) control: Option<&'a JobControl>,
}

impl TextBuild<'_> {
    /// Writes the file of all rows.
    pub(crate) fn write(&self, mut reused: Vec<Reused>, out: &mut dyn Write) -> Result<()> {
        let _positions =
            self.memory.try_reserve("building a BM25 index", self.rows as usize * size_of::<u32>())?;
        reused.extend(self.tokenize_missing(&reused)?);
        self.merge(&reused, out)
    }

    /// Builds an index of all rows that only this process uses.
    pub(crate) fn temporary(&self, mut reused: Vec<Reused>) -> Result<Arc<TextFile>> {
        let runs = self.tokenize_missing(&reused)?;
        if let ([], [only]) = (reused.as_slice(), runs.as_slice()) {
            return Ok(only.file.clone());
        }
        reused.extend(runs);
        self.keep(|out| self.merge(&reused, out))
    }

    fn merge(&self, files: &[Reused], out: &mut dyn Write) -> Result<()> {
        let inputs: Vec<_> =
            files.iter().map(|it| MergeInput { index: &it.file, positions: &it.positions }).collect();
        let merged = merge(&inputs, self.rows, self.memory, &|| self.advance(0), out);
        files.iter().try_for_each(|it| it.file.intact()).and(merged)
    }

    /// Returns runs that cover all rows that no reused index has.
    fn tokenize_missing(&self, reused: &[Reused]) -> Result<Vec<Reused>> {
        let mut missing = RowSet::full(self.rows);
        for position in reused.iter().flat_map(|it| &it.positions) {
            missing.remove(*position);
        }
        let step = self.read_rows.clamp(1, BATCH_ROWS);
        let batch = |start: u32| start..self.rows.min(start.saturating_add(step));
        let batches = (0..self.rows).step_by(step as usize).map(batch);
        let batches: Vec<_> = batches.filter(|rows| rows.clone().any(|row| missing.contains(row))).collect();
        let threads =
            self.control.map_or(1, |control| control.threads).min(batches.len() / THREAD_BATCHES_MIN).max(1);
        let run_bytes =
            (self.memory.limit_bytes() / RUN_SHARE).clamp(RUN_BYTES.start, RUN_BYTES.end) / threads;
        let tokenize = |share| self.tokenize(share, &missing, run_bytes);
        let mut shares = batches.chunks(batches.len().div_ceil(threads).max(1));
        let own = shares.next().unwrap_or_default();
        std::thread::scope(|scope| {
            let spawn = |share| {
                std::thread::Builder::new()
                    .stack_size(quiver_base::STACK_BYTES)
                    .spawn_scoped(scope, move || tokenize(share))
            };
            let helpers = shares.map(spawn).collect::<std::io::Result<Vec<_>>>();
            let helpers = helpers.map_err(|e| Error::io("starting a thread for an index build", e))?;
            let mut runs = tokenize(own)?;
            for helper in helpers {
                runs.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic))?);
            }
            Ok(runs)
        })
    }

    fn tokenize(&self, batches: &[Range<u32>], missing: &RowSet, run_bytes: usize) -> Result<Vec<Reused>> {
        let (mut runs, mut builder, mut positions) = (Vec::new(), Bm25Builder::new(self.memory), Vec::new());
        let mut end_run = |builder: Bm25Builder, positions: Vec<u32>| {
            self.keep(|out| builder.write(out)).map(|file| runs.push(Reused { file, positions }))
        };
        for rows in batches {
            let texts = (self.read)(self.def.column, rows.clone())?;
            let condition = self.def.condition.map(|column| (self.read)(column, rows.clone())).transpose()?;
            for (at, row) in rows.clone().enumerate().filter(|(_, row)| missing.contains(*row)) {
                match texts.is_null(at) || condition.as_ref().is_some_and(|met| met.is_null(at)) {
                    true => builder.push_null()?,
                    false => self.push(&mut builder, &texts, at)?,
                }
                positions.push(row);
                if builder.bytes() >= run_bytes {
                    let full = std::mem::replace(&mut builder, Bm25Builder::new(self.memory));
                    end_run(full, std::mem::take(&mut positions))?;
                    self.advance(0)?;
                }
            }
            self.advance(rows.len())?;
        }
        if !positions.is_empty() {
            end_run(builder, positions)?;
        }
        Ok(runs)
    }

    fn push(&self, builder: &mut Bm25Builder, texts: &ArrayRef, at: usize) -> Result<()> {
        let tokenizer = self.def.tokenizer.as_ref();
        if let Some(texts) = texts.as_string_opt::<i32>() {
            return builder.push(tokenizer, [texts.value(at)]);
        }
        let items = texts.as_list_opt::<i32>().map(|lists| lists.value(at));
        let items = items.as_ref().and_then(|items| items.as_string_opt::<i32>());
        builder.push(
            tokenizer,
            items.ok_or_else(|| Error::internal("a BM25 index needs texts"))?.iter().flatten(),
        )
    }

    fn keep(&self, write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<Arc<TextFile>> {
        Ok(Arc::new(match self.scratch {
            Some(objects) => TextFile::in_scratch(objects.scratch_file()?, write)?,
            None => TextFile::in_memory(self.memory, write)?,
        }))
    }

    /// Counts rows as done. Fails if the job or the statement is to stop.
    fn advance(&self, rows: usize) -> Result<()> {
        self.control.map_or_else(check_interrupts, |control| control.advance(rows))
    }
}
