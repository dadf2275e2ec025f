//! Collects the data of pg_stat_statements: the number of executions, the time and the rows for each statement shape. A session
//! looks up a statement's entry once and caches it with the parsed statement, so an execution costs two clock reads and one
//! update of the entry.

mod shape;

use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Reservation};
use serde::{Deserialize, Serialize};
use shape::Shape;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// pg_stat_statements.max: the maximum number of entries.
pub(crate) const ENTRIES_MAX: usize = 5_000;
/// When the table is full, one in this many entries is evicted, starting with the least used.
const EVICTED: usize = 20;
/// The factor by which each entry's usage decays at every eviction, so that old executions count less.
const USAGE_DECAY: f64 = 0.99;
/// The memory of an entry without its text, in bytes.
const ENTRY_BYTES: usize = 320;

/// Identifies an entry by role, database and statement shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    /// The role that ran the statement.
    pub role: u32,
    /// The database in which the statement ran.
    pub database: DatabaseId,
    /// queryid.
    pub shape: i64,
}

/// Selects the entries to reset. `None` matches any value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPattern {
    /// The oid of a role.
    pub role: Option<i64>,
    /// The oid of a database.
    pub database: Option<i64>,
    /// A query id.
    pub shape: Option<i64>,
}

impl KeyPattern {
    fn matches(&self, key: &Key) -> bool {
        let is = |wanted: Option<i64>, found: i64| wanted.is_none_or(|wanted| wanted == found);
        is(self.role, key.role.into())
            && is(self.database, key.database.0.into())
            && is(self.shape, key.shape)
    }
}

/// The statistics of the statements with one key.
#[derive(Debug)]
pub struct Entry {
    /// The role, database and query id.
    pub key: Key,
    /// The statement's text, with `$1`, `$2`, … in place of constants.
    pub text: Box<str>,
    counts: Mutex<Counts>,
    /// Cleared when the entry is removed from the table, so that a cached reference is looked up again.
    is_listed: AtomicBool,
}

/// The counters of an entry. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Counts {
    /// The number of executions.
    pub calls: u64,
    /// The total execution time.
    pub total: f64,
    /// The shortest execution time.
    pub min: f64,
    /// The longest execution time.
    pub max: f64,
    /// The mean execution time.
    pub mean: f64,
    /// Sum of the squares of differences from the mean, by Welford's method.
    squares: f64,
    /// The number of rows returned or changed.
    pub rows: u64,
    /// The number of executions, decayed over time. Eviction removes the entries with the lowest usage.
    usage: f64,
}

impl Counts {
    fn add(&mut self, elapsed: Duration, rows: u64) {
        let elapsed = elapsed.as_secs_f64() * 1e3;
        self.calls += 1;
        self.total += elapsed;
        self.min = if self.calls == 1 { elapsed } else { self.min.min(elapsed) };
        self.max = self.max.max(elapsed);
        let before = elapsed - self.mean;
        self.mean += before / self.calls as f64;
        self.squares += before * (elapsed - self.mean);
        self.rows += rows;
        self.usage += 1.0;
    }

    /// Adds the counters of another node. Both sides must have at least one execution.
    pub fn merge(&mut self, other: Counts) {
        let (own, others, apart) = (self.calls as f64, other.calls as f64, other.mean - self.mean);
        self.squares += other.squares + apart * apart * own * others / (own + others);
        self.mean += apart * others / (own + others);
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
        self.calls += other.calls;
        self.total += other.total;
        self.rows += other.rows;
    }

    /// The population standard deviation of the execution time, as in PostgreSQL.
    pub fn deviation(&self) -> f64 {
        if self.calls > 1 { (self.squares / self.calls as f64).sqrt() } else { 0.0 }
    }
}

impl Entry {
    /// Returns a copy of the current counters.
    pub fn counts(&self) -> Counts {
        *self.counts.lock()
    }
}

/// The entries of all databases.
#[derive(Debug)]
pub struct StatStatements(Mutex<Table>);

#[derive(Debug)]
struct Table {
    entries: HashMap<Key, Arc<Entry>>,
    memory: Reservation,
    /// The initial usage of a new entry, which protects it from eviction before it can run again.
    usage: f64,
    info: Info,
}

/// pg_stat_statements_info.
#[derive(Clone, Copy, Debug)]
pub struct Info {
    /// The number of times that entries were evicted.
    pub evictions: u64,
    /// The time of the last full reset, in microseconds since 1970.
    pub reset_us: i64,
}

impl StatStatements {
    /// Creates an empty table. Its entries are charged to `memory`.
    pub fn new(memory: Reservation) -> StatStatements {
        let info = Info { evictions: 0, reset_us: now_us() };
        StatStatements(Mutex::new(Table { entries: HashMap::new(), memory, usage: 1.0, info }))
    }

    /// The entry for a statement; `None` if there is no memory for it.
    fn entry(&self, role: u32, database: DatabaseId, sql: &str) -> Option<Arc<Entry>> {
        let Shape { id, text } = Shape::of(&quiver_base::redact_store_urls(sql));
        let key = Key { role, database, shape: id };
        let mut table = self.0.lock();
        if let Some(entry) = table.entries.get(&key) {
            return Some(entry.clone());
        }
        if table.entries.len() >= ENTRIES_MAX {
            table.evict();
        }
        table.memory.try_grow("an entry of pg_stat_statements", ENTRY_BYTES + text.len()).ok()?;
        let counts = Counts { usage: table.usage, ..Counts::default() };
        let entry =
            Arc::new(Entry { key, text, counts: Mutex::new(counts), is_listed: AtomicBool::new(true) });
        table.entries.insert(key, entry.clone());
        Some(entry)
    }

    /// The entries with at least one completed execution.
    pub fn list(&self) -> Vec<Arc<Entry>> {
        let entries: Vec<Arc<Entry>> = self.0.lock().entries.values().cloned().collect();
        entries.into_iter().filter(|entry| entry.counts.lock().calls > 0).collect()
    }

    /// Returns the values that pg_stat_statements_info shows.
    pub fn info(&self) -> Info {
        self.0.lock().info
    }

    /// Removes the entries that match.
    pub fn reset(&self, pattern: KeyPattern) {
        let mut table = self.0.lock();
        table.keep(|entry| !pattern.matches(&entry.key));
        if pattern == KeyPattern::default() {
            table.info = Info { evictions: 0, reset_us: now_us() };
        }
    }
}

impl Table {
    /// Decays the usage of all entries and evicts the least used ones.
    fn evict(&mut self) {
        let mut usages: Vec<f64> = self
            .entries
            .values()
            .map(|entry| {
                let mut counts = entry.counts.lock();
                counts.usage *= USAGE_DECAY;
                counts.usage
            })
            .collect();
        usages.sort_unstable_by(f64::total_cmp);
        self.usage = usages.get(usages.len() / 2).copied().unwrap_or(1.0);
        let least = usages.get(usages.len() / EVICTED).copied().unwrap_or(0.0);
        let mut left = usages.len() / EVICTED + 1;
        self.keep(|entry| {
            let goes = left > 0 && entry.counts.lock().usage <= least;
            left -= usize::from(goes);
            !goes
        });
        self.info.evictions += 1;
    }

    fn keep(&mut self, mut is_kept: impl FnMut(&Entry) -> bool) {
        let mut freed = 0;
        self.entries.retain(|_, entry| {
            let is_kept = is_kept(entry);
            if !is_kept {
                entry.is_listed.store(false, Ordering::Relaxed);
                freed += ENTRY_BYTES + entry.text.len();
            }
            is_kept
        });
        self.memory.shrink(freed);
    }
}

/// Caches the entry of a parsed statement once it has run.
#[derive(Debug, Default)]
pub struct Mark(Mutex<Option<Arc<Entry>>>);

/// A clone starts empty, because it may run for another role or database.
impl Clone for Mark {
    fn clone(&self) -> Mark {
        Mark::default()
    }
}

impl Mark {
    /// The entry for the given role and database. `sql` is the statement's text with all constants.
    pub fn entry(
        &self,
        all: &StatStatements,
        role: u32,
        database: DatabaseId,
        sql: &str,
    ) -> Option<Arc<Entry>> {
        let mut known = self.0.lock();
        let is_right = |entry: &&Arc<Entry>| {
            (entry.key.role, entry.key.database) == (role, database)
                && entry.is_listed.load(Ordering::Relaxed)
        };
        if known.as_ref().filter(is_right).is_none() {
            *known = all.entry(role, database, sql);
        }
        known.clone()
    }
}

/// One execution of a statement that is being timed.
#[derive(Debug)]
pub struct Run {
    entry: Arc<Entry>,
    began: Instant,
    /// The time spent and the rows returned before the last pause.
    before: Duration,
    rows: u64,
}

impl Run {
    /// Starts to time an execution that counts towards `entry`.
    pub fn begin(entry: Arc<Entry>) -> Run {
        Run { entry, began: Instant::now(), before: Duration::ZERO, rows: 0 }
    }

    /// Pauses the run while the client has enough rows.
    pub fn pause(&mut self, rows: u64) {
        self.before += self.began.elapsed();
        self.rows += rows;
    }

    /// Resumes the run after a pause.
    pub fn go_on(&mut self) {
        self.began = Instant::now();
    }

    /// Records a successful execution. `rows` is the number of rows since the last pause.
    pub fn end(self, rows: u64) {
        let elapsed = self.before + self.began.elapsed();
        self.entry.counts.lock().add(elapsed, self.rows + rows);
    }
}

fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use quiver_base::MemoryBudget;

    fn run(all: &StatStatements, sql: &str, ms: u64) {
        all.entry(10, DatabaseId(1), sql).unwrap().counts.lock().add(Duration::from_millis(ms), 2);
    }

    #[test]
    fn runs_of_one_shape_are_counted_together() {
        let all = StatStatements::new(MemoryBudget::unlimited().empty());
        for (id, ms) in [(1, 2), (2, 4), (3, 6)] {
            run(&all, &format!("SELECT a FROM t WHERE id = {id}"), ms);
        }
        let [entry] = &all.list()[..] else { panic!("one entry") };
        let counts = entry.counts();
        assert_eq!((counts.calls, counts.rows, counts.min, counts.max, counts.mean), (3, 6, 2.0, 6.0, 4.0));
        assert!((counts.deviation() - (8.0_f64 / 3.0).sqrt()).abs() < 1e-9);
    }

    #[test]
    fn counts_of_two_nodes_merge_to_those_of_all_runs() {
        let counted = |times: &[u64]| {
            let mut counts = Counts::default();
            times.iter().for_each(|ms| counts.add(Duration::from_millis(*ms), 1));
            counts
        };
        let (mut merged, all) = (counted(&[2, 4, 9]), counted(&[2, 4, 9, 1, 30]));
        merged.merge(counted(&[1, 30]));
        assert_eq!(
            (merged.calls, merged.rows, merged.min, merged.max, merged.total),
            (5, 5, 1.0, 30.0, 46.0)
        );
        assert!((merged.mean - all.mean).abs() + (merged.deviation() - all.deviation()).abs() < 1e-9);
    }

    #[test]
    fn what_ran_least_goes_when_there_are_too_many() {
        let budget = MemoryBudget::new(64 << 20);
        let all = StatStatements::new(budget.empty());
        for _ in 0..5 {
            run(&all, "SELECT often", 1);
        }
        for number in 0..2 * ENTRIES_MAX {
            run(&all, &format!("SELECT c{number}"), 1);
        }
        assert!(all.list().len() <= ENTRIES_MAX && all.info().evictions > 0);
        assert!(all.list().iter().any(|entry| &*entry.text == "SELECT often"));
        all.reset(KeyPattern::default());
        assert_eq!((all.list().len(), budget.used_bytes(), all.info().evictions), (0, 0, 0));
    }

    #[test]
    fn a_statement_finds_a_new_entry_after_a_reset() {
        let all = StatStatements::new(MemoryBudget::unlimited().empty());
        let mark = Mark::default();
        let first = mark.entry(&all, 10, DatabaseId(1), "SELECT 1").unwrap();
        assert!(Arc::ptr_eq(&first, &mark.entry(&all, 10, DatabaseId(1), "SELECT 1").unwrap()));
        all.reset(KeyPattern { role: Some(10), ..KeyPattern::default() });
        assert!(!Arc::ptr_eq(&first, &mark.entry(&all, 10, DatabaseId(1), "SELECT 1").unwrap()));
        assert_eq!(mark.entry(&all, 11, DatabaseId(1), "SELECT 1").unwrap().key.role, 11);
    }
}
