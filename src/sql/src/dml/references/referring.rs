//! The rows that refer to some keys. They may be more than fit in memory, so they are matched with their keys one batch at a time.

use super::keys::{KeySet, as_keys};
use super::lookup::Lookup;
use super::{pick, places};
use crate::dml::insert::take_rows;
use crate::dml::row_at;
use crate::dml::write::unread_columns::batch_with_unread;
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take_arrays;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, RowStore};
use quiver_cluster::RowRef;
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use quiver_pg_catalog::live_columns;

/// Finds the rows that refer to a list of keys.
pub(super) struct Referring<'a> {
    lookup: Lookup<'a>,
    keys: Vec<ArrayRef>,
    set: KeySet,
}

/// The rows of a batch that refer to one of the keys.
pub(super) struct Matches {
    pub rows: Vec<RowRef>,
    /// The position of each one's key in the list.
    pub keys: Vec<usize>,
    /// Their positions in the batch.
    positions: Vec<usize>,
}

impl Matches {
    /// Some columns of the matching rows among `candidates`.
    pub(super) fn values(&self, candidates: &RecordBatch, columns: &[usize]) -> Result<Vec<ArrayRef>> {
        let positions: UInt32Array = self.positions.iter().map(|at| *at as u32).collect();
        Ok(take_arrays(&pick(candidates, columns), &positions, None)?)
    }
}

impl<'a> Referring<'a> {
    /// `keys` have the types of the referring columns.
    pub(super) fn new(lookup: Lookup<'a>, keys: &[ArrayRef]) -> Result<Referring<'a>> {
        let keys = as_keys(lookup.table, lookup.key.columns.iter().copied(), keys)?;
        Ok(Referring { set: KeySet::new(&keys)?, lookup, keys })
    }

    /// Adds the rows that may refer to a key to `store`. They are committed by now, or the transaction's own.
    pub(super) async fn candidates(
        &self,
        ctx: &StatementContext<'_>,
        mut store: RowStore,
    ) -> Result<RowStore> {
        if self.keys.first().is_some_and(|keys| !keys.is_empty()) {
            self.lookup.read(ctx, &self.keys, &mut store).await?;
        }
        Ok(store)
    }

    /// One referring row, and the position of its key.
    pub(super) async fn first(&self, ctx: &StatementContext<'_>) -> Result<Option<(RowRef, usize)>> {
        for batch in self.candidates(ctx, ctx.row_store("rows that refer to others")).await?.into_batches() {
            let Matches { rows, keys, .. } = self.matches(&batch?)?;
            if let Some(first) = rows.into_iter().zip(keys).next() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// The candidates that have a whole key, and not only values from several keys.
    pub(super) fn matches(&self, candidates: &RecordBatch) -> Result<Matches> {
        let Lookup { table, key, .. } = self.lookup;
        let values = pick(candidates, &places(table, &key.columns)?);
        let found = self.set.find(&as_keys(table, key.columns.iter().copied(), &values)?)?;
        let schema = candidates.schema_ref();
        let place = [schema.index_of(SHARD_COLUMN)?, schema.index_of(ROW_COLUMN)?];
        let matched = |(at, key): (usize, Option<usize>)| Some((row_at(candidates, place, at)?, key?, at));
        let (rows, keys, positions) = found.into_iter().enumerate().filter_map(matched).collect();
        Ok(Matches { rows, keys, positions })
    }

    /// The live columns of the matching candidates.
    pub(super) fn columns(&self, candidates: &RecordBatch, matches: &Matches) -> Result<Vec<ArrayRef>> {
        let (table, rows) = (self.lookup.table, take_rows(candidates, &matches.positions)?);
        let live = rows.columns()[..live_columns(table).len()].to_vec();
        Ok(batch_with_unread(table, live, rows.num_rows())?.columns().to_vec())
    }
}
