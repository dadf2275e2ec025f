//! Gathers the results of calls as one array: a value for each call, or all rows of a function that returns a set. Results that are too
//! large for memory wait in a temporary file, and the array then lies in a mapped file.

use crate::conform::joined;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::DataType;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Reservation, Result, RowStore, SqlState, array_bytes};

const WHAT: &str = "the results of a function";
/// An array of one row takes far more memory than its value, so this many are merged into one.
const LOOSE_MAX: usize = 256;
/// Results stay in memory up to this share of the limit, which includes their copy when they are joined.
const MEMORY_SHARE: usize = 16;

/// The results so far.
pub(super) struct Results {
    /// The earliest results, once there are many.
    spilled: Option<RowStore>,
    parts: Vec<ArrayRef>,
    /// The number of parts that have been merged already.
    merged: usize,
    len: usize,
    memory: Reservation,
}

impl Results {
    pub(super) fn new(ctx: &StatementContext<'_>) -> Results {
        Results { spilled: None, parts: Vec::new(), merged: 0, len: 0, memory: ctx.memory.empty() }
    }

    /// The number of values.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Adds values. If that fails, the earlier ones remain, because the function may catch the error.
    pub(super) fn push(&mut self, part: ArrayRef, ctx: &StatementContext<'_>) -> Result<()> {
        let (bytes, count) = (2 * array_bytes(&part), part.len());
        let is_small = self.memory.bytes() + bytes <= ctx.memory.spill_limit_bytes() / MEMORY_SHARE;
        if !ctx.txn.can_map() {
            self.memory.try_grow(WHAT, bytes)?;
        } else if !is_small || self.memory.try_grow(WHAT, bytes).is_err() {
            self.spill(ctx)?.push(as_batch(part)?)?;
            self.len += count;
            return Ok(());
        }
        self.len += count;
        self.parts.push(part);
        if self.parts.len() == self.merged + LOOSE_MAX {
            self.merge_loose()?;
        }
        Ok(())
    }

    fn merge_loose(&mut self) -> Result<()> {
        let loose = self.parts.split_off(self.merged);
        if let Some(first) = loose.first() {
            self.parts.push(joined(first.data_type(), &loose)?);
            self.merged += 1;
        }
        Ok(())
    }

    /// Moves the results from memory to the store, and returns that.
    fn spill(&mut self, ctx: &StatementContext<'_>) -> Result<&mut RowStore> {
        self.merge_loose()?;
        let store = self.spilled.get_or_insert_with(|| ctx.row_store(WHAT).keeping(0));
        let mut moved = 0;
        let outcome =
            self.parts.iter().try_for_each(|part| store.push(as_batch(part.clone())?).map(|()| moved += 1));
        self.parts.drain(..moved);
        self.merged = self.parts.len();
        outcome?;
        self.memory.resize_unchecked(0);
        Ok(store)
    }

    /// All values, which are of type `ty`.
    pub(super) fn finish(mut self, ty: &DataType, ctx: &StatementContext<'_>) -> Result<ArrayRef> {
        if self.spilled.is_none() {
            return joined(ty, &self.parts);
        }
        let store = self.spill(ctx)?;
        match ctx.txn.map_values(ty, store) {
            // A full disk must not stop a statement for which there is enough memory.
            Err(refusal) if refusal.state() == SqlState::DISK_FULL => {
                let _copy = store.reserve_copy().map_err(|_| refusal)?;
                let parts = store.batches().map(|batch| Ok(batch?.column(0).clone()));
                joined(ty, &parts.collect::<Result<Vec<_>>>()?)
            }
            mapped => mapped,
        }
    }
}

fn as_batch(part: ArrayRef) -> Result<RecordBatch> {
    Ok(RecordBatch::try_from_iter([("result", part)])?)
}
