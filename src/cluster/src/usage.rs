//! Counts how often tables and indexes were used since this process started, for the statistics views. The counters are updated
//! once for each scan or statement, never for each row.

use hashbrown::HashMap;
use parking_lot::RwLock;
use quiver_base::{DatabaseId, IndexId, TableId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// The most tables and indexes that are counted, including dropped ones. Beyond that, all counters are reset.
const RELATIONS_MAX: usize = 65_536;

/// The most tables and indexes in one report of a follower. The next report has the others.
const REPORTED_MAX: usize = 16_384;

/// Counters by relation.
#[derive(Debug)]
pub struct Usage {
    relations: RwLock<HashMap<u64, Arc<Counters>>>,
    since_us: AtomicI64,
    expired: AtomicU64,
    /// The recall of the searches that were rechecked.
    pub recall: crate::RecallResults,
}

#[derive(Debug, Default)]
struct Counters {
    scans: AtomicU64,
    last_scan_us: AtomicI64,
    inserted: AtomicU64,
    updated: AtomicU64,
    deleted: AtomicU64,
    vacuums: AtomicU64,
    last_vacuum_us: AtomicI64,
    analyzes: AtomicU64,
    last_analyze_us: AtomicI64,
    /// The value of [`Counters::changed`] at the last ANALYZE.
    changed_before_analyze: AtomicU64,
    /// The value of `inserted` at the last VACUUM.
    inserted_before_vacuum: AtomicU64,
}

impl Counters {
    fn changed(&self) -> u64 {
        [&self.inserted, &self.updated, &self.deleted].iter().map(|it| it.load(Ordering::Relaxed)).sum()
    }
}

/// The usage statistics of a table or an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RelationUsage {
    /// The number of scans and searches. For a table, it counts only those that used no index.
    pub scans: u64,
    /// When the last of them began, in microseconds since 1970.
    pub last_scan_us: Option<i64>,
    /// Rows that statements inserted, whether they were committed or not.
    pub inserted: u64,
    /// Rows that statements updated.
    pub updated: u64,
    /// Rows that statements deleted.
    pub deleted: u64,
    /// How often VACUUM was requested.
    pub vacuums: u64,
    /// When VACUUM last finished.
    pub last_vacuum_us: Option<i64>,
    /// The rows that were inserted since then.
    pub inserted_since_vacuum: u64,
    /// How often ANALYZE has run.
    pub analyzes: u64,
    /// When ANALYZE last ran.
    pub last_analyze_us: Option<i64>,
    /// The rows that were inserted, updated or deleted since then.
    pub changed_since_analyze: u64,
}

impl Default for Usage {
    fn default() -> Self {
        Usage {
            relations: RwLock::default(),
            since_us: AtomicI64::new(now_us()),
            expired: AtomicU64::new(0),
            recall: Default::default(),
        }
    }
}

impl Usage {
    /// Records a sequential scan of a table.
    pub fn scanned_table(&self, database: DatabaseId, table: TableId) {
        self.scanned(key(database, table.0), 1);
    }

    /// Records a scan or a search that uses an index.
    pub fn scanned_index(&self, database: DatabaseId, index: IndexId) {
        self.scanned(key(database, index.0), 1);
    }

    /// Takes the scans that a follower has counted, by relation, for its report to the leader.
    pub(crate) fn take_scans(&self) -> Vec<(u64, u64)> {
        let mut relations = self.relations.write();
        let taken = relations.extract_if(|_, _| true).take(REPORTED_MAX);
        taken.map(|(key, counters)| (key, counters.scans.load(Ordering::Relaxed))).collect()
    }

    /// Counts scans of a table or an index.
    pub(crate) fn scanned(&self, key: u64, scans: u64) {
        self.count(key, |counters| {
            counters.scans.fetch_add(scans, Ordering::Relaxed);
            counters.last_scan_us.store(now_us(), Ordering::Relaxed);
        });
    }

    /// Records a finished VACUUM.
    pub fn vacuumed(&self, database: DatabaseId, table: TableId) {
        self.count(key(database, table.0), |counters| {
            counters.vacuums.fetch_add(1, Ordering::Relaxed);
            counters.last_vacuum_us.store(now_us(), Ordering::Relaxed);
            counters
                .inserted_before_vacuum
                .store(counters.inserted.load(Ordering::Relaxed), Ordering::Relaxed);
        });
    }

    /// Records an ANALYZE. The planner needs none, but maintenance scripts repeat it until the statistics show it.
    pub fn analyzed(&self, database: DatabaseId, table: TableId) {
        self.count(key(database, table.0), |counters| {
            counters.analyzes.fetch_add(1, Ordering::Relaxed);
            counters.last_analyze_us.store(now_us(), Ordering::Relaxed);
            counters.changed_before_analyze.store(counters.changed(), Ordering::Relaxed);
        });
    }

    pub(crate) fn inserted(&self, database: DatabaseId, table: TableId, rows: usize) {
        self.count(key(database, table.0), |counters| {
            _ = counters.inserted.fetch_add(rows as u64, Ordering::Relaxed)
        });
    }

    pub(crate) fn updated(&self, database: DatabaseId, table: TableId, rows: usize) {
        self.count(key(database, table.0), |counters| {
            _ = counters.updated.fetch_add(rows as u64, Ordering::Relaxed)
        });
    }

    pub(crate) fn deleted(&self, database: DatabaseId, table: TableId, rows: usize) {
        self.count(key(database, table.0), |counters| {
            _ = counters.deleted.fetch_add(rows as u64, Ordering::Relaxed)
        });
    }

    pub(crate) fn expired(&self, rows: usize) {
        self.expired.fetch_add(rows as u64, Ordering::Relaxed);
    }

    /// Expired rows of all tables that this node has deleted, whether the deletes were committed or not.
    pub fn expired_rows(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }

    fn count(&self, key: u64, change: impl FnOnce(&Counters)) {
        if let Some(counters) = self.relations.read().get(&key) {
            return change(counters);
        }
        let mut relations = self.relations.write();
        if relations.len() >= RELATIONS_MAX {
            relations.clear();
            self.since_us.store(now_us(), Ordering::Relaxed);
        }
        change(relations.entry(key).or_default());
    }

    /// Resets the counters of the table or index with this oid.
    pub fn reset(&self, database: DatabaseId, oid: u32) {
        self.relations.write().remove(&key(database, oid));
    }

    /// The time at which counting started, in microseconds since 1970.
    pub fn since_us(&self) -> i64 {
        self.since_us.load(Ordering::Relaxed)
    }

    /// The usage statistics of a table.
    pub fn table(&self, database: DatabaseId, table: TableId) -> RelationUsage {
        self.of(key(database, table.0))
    }

    /// The usage statistics of an index.
    pub fn index(&self, database: DatabaseId, index: IndexId) -> RelationUsage {
        self.of(key(database, index.0))
    }

    fn of(&self, key: u64) -> RelationUsage {
        let relations = self.relations.read();
        let Some(counters) = relations.get(&key) else { return RelationUsage::default() };
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let last = |times: u64, last: &AtomicI64| (times > 0).then(|| last.load(Ordering::Relaxed));
        let [scans, vacuums, analyzes] = [&counters.scans, &counters.vacuums, &counters.analyzes].map(count);
        RelationUsage {
            scans,
            last_scan_us: last(scans, &counters.last_scan_us),
            inserted: count(&counters.inserted),
            updated: count(&counters.updated),
            deleted: count(&counters.deleted),
            vacuums,
            last_vacuum_us: last(vacuums, &counters.last_vacuum_us),
            inserted_since_vacuum: count(&counters.inserted)
                .saturating_sub(count(&counters.inserted_before_vacuum)),
            analyzes,
            last_analyze_us: last(analyzes, &counters.last_analyze_us),
            changed_since_analyze: counters.changed().saturating_sub(count(&counters.changed_before_analyze)),
        }
    }
}

/// Identifies a relation in the cluster. A relation that is older than its database came from a template, so its oid is not
/// unique. For all others, the key is just the oid, as in the reports of earlier releases.
fn key(database: DatabaseId, oid: u32) -> u64 {
    u64::from(oid) | if oid < database.0 { u64::from(database.0) << 32 } else { 0 }
}

/// The time of this node, in microseconds since 1970.
pub(crate) fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_never_used_has_no_last_scan() {
        let usage = Usage::default();
        assert_eq!(usage.index(DatabaseId(5), IndexId(7)), RelationUsage::default());
        usage.scanned_index(DatabaseId(5), IndexId(7));
        usage.inserted(DatabaseId(5), TableId(8), 3);
        let (index, table) = (usage.index(DatabaseId(5), IndexId(7)), usage.table(DatabaseId(5), TableId(8)));
        assert_eq!((index.scans, table.scans, table.inserted), (1, 0, 3));
        assert!(index.last_scan_us >= Some(usage.since_us()) && table.last_scan_us.is_none());
    }
}
