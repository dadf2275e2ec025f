//! The retained past of a database's catalog: for each recent change, its time and the edits that undo it. The shards and columns
//! that these edits name keep their data. See docs/internals/clones.md.

use super::{Catalog, CatalogEdit, Database, Table};
use imbl::{OrdMap, Vector};
use quiver_base::{ColumnId, DatabaseId, ShardId, TableId, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The setting of a database that says how long its past stays readable. Its stored value is a number followed by `ms`.
pub const RETENTION_SETTING: &str = "quiver.history_retention";

/// A database retains at most this many changes of its catalog. More changes shorten its past.
const CHANGES_MAX: usize = 65_536;

/// The past of one database.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Past {
    retention_us: u64,
    /// All changes after this time are recorded.
    since: Timestamp,
    /// The oldest change comes first.
    pub changes: Vector<Arc<Change>>,
    /// The shards that no table has any more, with the time of the change that removed each.
    dropped_shards: OrdMap<ShardId, Timestamp>,
    /// Likewise, the dropped columns.
    dropped_columns: OrdMap<(TableId, ColumnId), Timestamp>,
}

/// The changes of one transaction.
#[derive(Clone, Serialize, Deserialize)]
pub struct Change {
    /// When the catalog changed.
    pub at: Timestamp,
    /// When the rows of the transaction became visible.
    pub rows: RowsVisible,
    undo: Vec<CatalogEdit>,
}

/// The rows of a transaction are committed a moment after its change of the catalog. No read may fall in between.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowsVisible {
    /// The rows are visible at this timestamp, which is zero if the transaction wrote none.
    At(Timestamp),
    /// The meta group has not yet been told that the rows are committed.
    After(TxnId),
}

impl Database {
    /// For how many microseconds its past stays readable.
    pub fn retention_us(&self) -> u64 {
        let setting = self.settings.iter().find(|setting| setting.name == RETENTION_SETTING);
        let milliseconds = setting.and_then(|it| it.value.strip_suffix("ms")?.parse::<u32>().ok());
        milliseconds.map_or(0, u64::from) * 1000
    }
}

impl Change {
    /// The changed tables as they were before.
    fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.undo.iter().filter_map(|edit| match edit {
            CatalogEdit::PutTable(_, table) => Some(table),
            _ => None,
        })
    }
}

impl Past {
    /// The earliest time that can be read at the time `now`.
    pub fn start(&self, now: Timestamp) -> Timestamp {
        self.since.max(Timestamp(now.0.saturating_sub(self.retention_us)))
    }

    /// The time at which the oldest change was complete, if that change is no longer needed.
    pub fn expired(&self, now: Timestamp) -> Option<Timestamp> {
        let oldest = self.changes.front()?;
        let RowsVisible::At(rows) = oldest.rows else { return None };
        Some(oldest.at.max(rows)).filter(|end| *end <= self.start(now) || self.changes.len() > CHANGES_MAX)
    }

    fn push(&mut self, change: Change, after: &Database) {
        for old in change.tables() {
            let new = after.tables.get(&old.id);
            let shards = old.shards.iter().filter(|shard| new.is_none_or(|new| !new.shards.contains(shard)));
            self.dropped_shards.extend(shards.map(|shard| (*shard, change.at)));
            for (column, later) in old.columns.iter().zip(new.into_iter().flat_map(|new| &new.columns)) {
                if later.dropped && !column.dropped {
                    self.dropped_columns.insert((old.id, column.id), change.at);
                }
            }
        }
        self.changes.push_back(Arc::new(change));
    }

    /// Forgets the expired changes, and adds the shards that only they needed to `released`.
    fn trim(&mut self, now: Timestamp, released: &mut Vec<ShardId>) {
        self.since = self.start(now);
        while let Some(end) = self.expired(now)
            && let Some(change) = self.changes.pop_front()
        {
            self.since = self.since.max(end);
            for table in change.tables() {
                for shard in &table.shards {
                    if self.dropped_shards.get(shard) == Some(&change.at) {
                        self.dropped_shards.remove(shard);
                        released.push(*shard);
                    }
                }
                for key in table.columns.iter().map(|column| (table.id, column.id)) {
                    if self.dropped_columns.get(&key) == Some(&change.at) {
                        self.dropped_columns.remove(&key);
                    }
                }
            }
        }
    }
}

impl Catalog {
    /// Records the edits that have made this catalog from `before`. Returns the shards that are no longer retained.
    pub fn record_change(
        &mut self,
        before: &Catalog,
        edits: &[CatalogEdit],
        at: Timestamp,
        with_rows: Option<TxnId>,
    ) -> Vec<ShardId> {
        let mut released = Vec::new();
        for &id in before.pasts.keys() {
            let (Some(past), Some(after)) = (self.pasts.get_mut(&id), self.databases.get(&id)) else {
                continue;
            };
            if before.databases.get(&id).is_some_and(|before| Arc::ptr_eq(before, after)) {
                continue;
            }
            let inverses = edits.iter().filter_map(|edit| edit.inverse(before));
            let undo: Vec<_> = inverses.filter(|(of, _)| *of == id).map(|(_, edit)| edit).collect();
            if !undo.is_empty() {
                let rows = with_rows.map_or(RowsVisible::At(Timestamp::ZERO), RowsVisible::After);
                past.push(Change { at, rows, undo }, after);
            }
            // This uses the old retention, because raising it cannot bring back what merges have removed.
            past.trim(at, &mut released);
        }
        for edit in edits {
            let id = match edit {
                CatalogEdit::PutDatabase(database) => database.id,
                CatalogEdit::DropDatabase(id) => *id,
                _ => continue,
            };
            let retention_us = self.databases.get(&id).map_or(0, |database| database.retention_us());
            if retention_us > 0 {
                // An entry without edits keeps reads out of the transaction that begins the past.
                let first = with_rows
                    .map(|txn| Arc::new(Change { at, rows: RowsVisible::After(txn), undo: Vec::new() }));
                let new = || Past { since: at, changes: first.into_iter().collect(), ..Past::default() };
                self.pasts.entry(id).or_insert_with(new).retention_us = retention_us;
            } else if let Some(past) = self.pasts.remove(&id) {
                released.extend(past.dropped_shards.keys());
            }
        }
        released
    }

    /// Notes that the rows of a transaction which changed the catalog are visible at a timestamp.
    pub fn note_rows_visible(&mut self, txn: TxnId, ts: Timestamp) {
        self.for_each_past(|past| {
            if let Some(at) = past.changes.iter().rposition(|it| it.rows == RowsVisible::After(txn)) {
                Arc::make_mut(&mut past.changes[at]).rows = RowsVisible::At(ts);
            }
        });
    }

    /// Forgets the changes that have expired. Returns the shards that are no longer retained.
    pub fn trim_pasts(&mut self, now: Timestamp) -> Vec<ShardId> {
        let mut released = Vec::new();
        self.for_each_past(|past| past.trim(now, &mut released));
        released
    }

    fn for_each_past(&mut self, mut change: impl FnMut(&mut Past)) {
        for id in self.pasts.keys().copied().collect::<Vec<_>>() {
            self.pasts.get_mut(&id).into_iter().for_each(&mut change);
        }
    }

    /// The latest time that any past mentions, or zero.
    pub fn last_recorded(&self) -> Timestamp {
        let last = |past: &Past| past.changes.back().map_or(past.since, |change| change.at.max(past.since));
        self.pasts.values().map(last).max().unwrap_or_default()
    }

    /// The earliest timestamp at which the rows of a database must stay readable for reads of its past.
    pub fn retained_from(&self, database: DatabaseId, now: Timestamp) -> Timestamp {
        self.pasts.get(&database).map_or(Timestamp::MAX, |past| past.start(now))
    }

    /// The table that has a shard, or the one that had it last if the shard is retained.
    pub fn keeper_of(&self, shard: ShardId) -> Option<(DatabaseId, &Arc<Table>)> {
        self.owner_of(shard).or_else(|| {
            self.pasts.iter().find_map(|(database, past)| {
                let at =
                    past.changes.binary_search_by_key(past.dropped_shards.get(&shard)?, |it| it.at).ok()?;
                Some((*database, past.changes[at].tables().find(|table| table.shards.contains(&shard))?))
            })
        })
    }

    /// A table as flushes and merges have to write it: with the dropped columns that reads of the past may need.
    pub fn with_retained_columns(&self, database: DatabaseId, table: &Arc<Table>) -> Arc<Table> {
        let mut stored = table.clone();
        let Some(past) = self.pasts.get(&database) else { return stored };
        for (at, column) in table.columns.iter().enumerate() {
            if column.dropped && past.dropped_columns.contains_key(&(table.id, column.id)) {
                Arc::make_mut(&mut stored).columns[at].dropped = false;
            }
        }
        stored
    }

    /// This catalog with the objects of one database as they were at a retained time.
    pub fn as_of(&self, id: DatabaseId, time: Timestamp) -> Catalog {
        let (mut then, mut latest) = (self.clone(), self.clone());
        let changes = self.pasts.get(&id).into_iter().flat_map(|past| past.changes.iter().rev());
        for change in changes.take_while(|change| change.at > time) {
            then = then.with_edits(&change.undo);
            let was_dropped = |edit: &&CatalogEdit| match edit {
                CatalogEdit::PutAcl(_, key, _) => {
                    latest.databases.get(&id).is_some_and(|it| it.protected(key.whole()).is_none())
                }
                edit => edit.object().is_some_and(|object| !latest.has(object)),
            };
            let revived: Vec<_> = change.undo.iter().filter(was_dropped).cloned().collect();
            latest = latest.with_edits(&revived);
        }
        then.under_rules_of(id, &latest, self)
    }
}
