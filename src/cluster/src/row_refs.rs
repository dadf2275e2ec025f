//! Compact collections of row versions. A statement can touch millions of rows, most of which are neighbours.

use crate::RowRef;
use quiver_base::{RowId, ShardId};
use roaring::RoaringTreemap;
use std::collections::BTreeMap;

/// A set of row versions that takes at most a few bytes for each.
#[derive(Debug, Default)]
pub struct RowRefSet(BTreeMap<ShardId, RoaringTreemap>);

impl RowRefSet {
    /// Adds a row, and returns whether it is new.
    pub fn insert(&mut self, row: RowRef) -> bool {
        self.0.entry(row.shard).or_default().insert(row.row.0)
    }

    /// Adds rows.
    pub fn extend<'a>(&mut self, rows: impl IntoIterator<Item = &'a RowRef>) {
        for row in rows {
            self.insert(*row);
        }
    }

    /// Whether the set contains a row.
    pub fn contains(&self, row: RowRef) -> bool {
        self.0.get(&row.shard).is_some_and(|rows| rows.contains(row.row.0))
    }

    pub(crate) fn remove(&mut self, row: RowRef) -> bool {
        self.0.get_mut(&row.shard).is_some_and(|rows| rows.remove(row.row.0))
    }
}

/// Another version of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) row: RowRef,
    /// Whether both versions have the same values in all keys to which a foreign key can refer.
    pub(crate) keeps_keys: bool,
}

/// Links from consecutive rows to consecutive rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkRun {
    pub(crate) from: RowRef,
    pub(crate) to: Link,
    pub(crate) count: u64,
}

fn after(row: RowRef, count: u64) -> RowRef {
    RowRef { row: RowId(row.row.0 + count), ..row }
}

impl LinkRun {
    /// The link at an offset, which may lie beyond the run.
    pub(crate) fn at(&self, offset: u64) -> (RowRef, Link) {
        (after(self.from, offset), Link { row: after(self.to.row, offset), ..self.to })
    }

    /// The row after the last one from which a link leads.
    pub(crate) fn end(&self) -> RowRef {
        after(self.from, self.count)
    }

    /// The link from a row, if the run has one.
    pub(crate) fn get(&self, row: RowRef) -> Option<Link> {
        (self.from..self.end()).contains(&row).then(|| self.at(row.row.0 - self.from.row.0).1)
    }

    /// The row whose link leads to this one, if the run has one.
    pub(crate) fn source_of(&self, row: RowRef) -> Option<RowRef> {
        let targets = self.to.row..after(self.to.row, self.count);
        targets.contains(&row).then(|| after(self.from, row.row.0 - self.to.row.row.0))
    }

    pub(crate) fn links(self) -> impl Iterator<Item = (RowRef, Link)> {
        (0..self.count).map(move |offset| self.at(offset))
    }

    /// The parts of the run before and after the rows of another one.
    pub(crate) fn around(self, other: &LinkRun) -> impl Iterator<Item = LinkRun> + use<> {
        let offset = |row: RowRef| row.row.0.saturating_sub(self.from.row.0).min(self.count);
        let (start, end) = (offset(other.from), offset(other.end()));
        let (from, to) = self.at(end);
        let parts = [LinkRun { count: start, ..self }, LinkRun { from, to, count: self.count - end }];
        parts.into_iter().filter(|part| part.count > 0)
    }
}
