//! Finds the origins of inherited values in a version, and keeps background jobs from dropping them.
//!
//! An origin is deleted at the commit of the row that inherits from it. Until that row is flushed, the shard therefore keeps all
//! rows that were deleted since, as it does for an old snapshot. See docs/internals/updates.md.

use super::Version;
use crate::chunk::inherited::{LocatedValue, ValueSource};
use crate::chunk::{Born, Chunk};
use crate::rows::logged::InheritedValue;
use quiver_base::{ColumnId, RowId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;

/// The range of the unflushed commits that inherit values. It is the same on all replicas, whichever values they have fetched.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct InheritingCommits {
    first: Timestamp,
    last: Timestamp,
}

impl InheritingCommits {
    /// The smallest range that covers `range` and a commit.
    pub(super) fn including(range: Option<Self>, ts: Timestamp) -> Self {
        let Self { first, last } = range.unwrap_or(Self { first: ts, last: ts });
        Self { first: first.min(ts), last: last.max(ts) }
    }

    /// The commits after a timestamp.
    pub(crate) fn after(self, ts: Timestamp) -> Option<Self> {
        (self.last > ts).then(|| Self { first: self.first.max(Timestamp(ts.0 + 1)), ..self })
    }

    /// The commits up to a timestamp.
    pub(crate) fn until(self, ts: Timestamp) -> Option<Self> {
        (self.first <= ts).then_some(Self { last: self.last.min(ts), ..self })
    }
}

impl Version {
    /// The timestamp up to which deleted rows may leave the segments, if no snapshot is older than `oldest_read_ts`.
    pub(crate) fn reclaimable_ts(&self, oldest_read_ts: Timestamp) -> Timestamp {
        let before = |commits: InheritingCommits| Timestamp(commits.first.0.saturating_sub(1));
        self.inheriting.map(before).map_or(oldest_read_ts, |ts| ts.min(oldest_read_ts))
    }

    /// Where a value of a committed row is. The row may be dead. Does no I/O.
    pub(crate) fn source_of(&self, column: ColumnId, row: RowId) -> Option<ValueSource> {
        if let Some((at, _)) = self.memtable.position(row) {
            return self.memtable.chunks()[at].chunk.source_of(column, row);
        }
        let (at, _) = self.sealed_slot(row)?;
        Some(ValueSource::Segment(self.segments[at].pinned.clone(), row))
    }

    /// Gives a new chunk those of `values` that belong to its rows. Their origins are in this version, or earlier in the chunk
    /// itself.
    pub(crate) fn with_inherited(&self, chunk: Chunk, values: &[InheritedValue]) -> Chunk {
        let mut own: Vec<_> = values.iter().filter(|value| chunk.position(value.row).is_some()).collect();
        own.sort_unstable();
        let mut located: Vec<LocatedValue> = Vec::with_capacity(own.len());
        for value in own {
            let (column, origin) = (value.column, value.origin);
            let source = match located.binary_search_by_key(&(column, origin), |(it, _)| (it.column, it.row))
            {
                Ok(at) => Some(located[at].1.clone()),
                Err(_) => chunk.source_of(column, origin).or_else(|| self.source_of(column, origin)),
            };
            located.push((*value, source.unwrap_or(ValueSource::Missing)));
        }
        chunk.inheriting(located)
    }

    /// A chunk with the first rows of another one, whose unfetched values refer to this version's segments.
    pub(crate) fn adopt(&self, chunk: &Chunk, rows: usize, born: Born) -> Chunk {
        let values: Vec<InheritedValue> = chunk.unfetched().into_iter().map(|(value, _)| value).collect();
        self.with_inherited(Chunk::new(Arc::new(chunk.rows().slice(0..rows)), born, chunk.budget()), &values)
    }

    /// Locates again the unfetched values whose segments are no longer part of this version.
    pub(crate) fn relocate_inherited(&mut self) {
        let current: HashSet<_> = self.segments.iter().map(|it| Arc::as_ptr(&it.pinned)).collect();
        let is_replaced = |(_, source): &LocatedValue| match source {
            ValueSource::Segment(segment, _) => !current.contains(&Arc::as_ptr(segment).cast()),
            ValueSource::Memory(..) | ValueSource::Missing => false,
        };
        let relocated =
            |version: &Version, chunk: &Arc<Chunk>| match chunk.unfetched().iter().any(is_replaced) {
                true => Arc::new(version.adopt(chunk, chunk.len(), chunk.born().clone())),
                false => chunk.clone(),
            };
        // A chunk may take its sources from the chunks before it, so these are done first.
        for at in 0..self.memtable.chunks().len() {
            let chunk = relocated(self, &self.memtable.chunks()[at].chunk);
            self.memtable.replace(at, chunk);
        }
        let mut staged = std::mem::take(&mut self.staged);
        staged.values_mut().flat_map(|it| &mut it.chunks).for_each(|chunk| *chunk = relocated(self, chunk));
        self.staged = staged;
    }
}
