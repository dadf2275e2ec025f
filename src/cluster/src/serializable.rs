//! The reads and writes of serializable transactions, and the test whether they conflict. A read is a filter, and a write is the
//! old and the new version of a row, so phantoms are found without locks on ranges. Past any of the limits here, a whole table
//! counts.

use arrow::record_batch::RecordBatch;
use hashbrown::{HashMap, HashSet};
use quiver_base::{
    ColumnId, DatabaseId, FIELD_ID_KEY, RowId, ShardId, TableId, Term, Timestamp, batch_bytes,
};
use quiver_catalog::Table;
use quiver_storage::RowFilter;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// The most filters that a transaction keeps for one table.
const FILTERS_MAX: usize = 256;
/// The most row versions that a transaction keeps for one table, and their size.
pub(crate) const ROWS_MAX: usize = 2_000;
const ROW_BYTES_MAX: usize = 1 << 20;
/// The most commits that are kept in detail, and their size.
const COMMITS_MAX: usize = 4_096;
const COMMIT_BYTES_MAX: usize = 32 << 20;
/// The most evaluations of a filter in one validation, which other commits wait for.
const EVALUATIONS_MAX: usize = 20_000;

/// The reads and writes of one transaction.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    /// The term in which it took its snapshot. A leader knows only the commits of its own term.
    pub(crate) term: Option<Term>,
    /// The database is recorded because the copies of a template have the same table oids.
    pub(crate) database: DatabaseId,
    pub(crate) reads: HashMap<TableId, TableReads>,
    pub(crate) writes: HashMap<TableId, TableWrites>,
}

#[derive(Debug, Default)]
pub(crate) struct TableReads {
    /// The table's shards at the first read. TRUNCATE and rewrites replace them.
    pub(crate) shards: Vec<ShardId>,
    is_whole: bool,
    filters: Vec<Arc<dyn RowFilter>>,
    rows: HashSet<(ShardId, RowId)>,
}

#[derive(Debug, Default)]
pub(crate) struct TableWrites {
    pub(crate) is_whole: bool,
    versions: Vec<RecordBatch>,
    ended: Vec<(ShardId, RowId)>,
    rows: usize,
    bytes: usize,
}

impl TableReads {
    /// Adds the rows that pass a filter, or all rows. A filter without a cache key may give another answer later.
    pub(crate) fn add_filter(&mut self, filter: Option<Arc<dyn RowFilter>>) {
        match filter.filter(|it| !self.is_whole && it.cache_key().is_some()) {
            Some(new) if self.filters.iter().any(|it| it.cache_key() == new.cache_key()) => {}
            Some(new) if self.filters.len() < FILTERS_MAX => self.filters.push(new),
            _ => (self.is_whole, self.filters) = (true, Vec::new()),
        }
    }

    /// Adds a row that was found without a filter.
    pub(crate) fn add_row(&mut self, row: (ShardId, RowId)) {
        if self.rows.len() < ROWS_MAX {
            self.rows.insert(row);
        } else {
            self.add_filter(None);
        }
    }

    fn meet(&self, writes: &TableWrites, budget: &mut usize) -> bool {
        *budget = budget.saturating_sub(self.filters.len() * writes.versions.len());
        self.is_whole
            || writes.is_whole
            || *budget == 0
            || writes.ended.iter().any(|row| self.rows.contains(row))
            || self.filters.iter().any(|filter| {
                writes.versions.iter().any(|rows| any_passes(filter.as_ref(), rows).unwrap_or(true))
            })
    }
}

/// Whether any of the rows passes the filter. `None` if the filter cannot be evaluated for these rows.
fn any_passes(filter: &dyn RowFilter, rows: &RecordBatch) -> Option<bool> {
    let position = |id: &ColumnId| {
        let id = id.to_string();
        rows.schema_ref().fields().iter().position(|it| it.metadata().get(FIELD_ID_KEY) == Some(&id))
    };
    let positions = filter.columns().iter().map(position).collect::<Option<Vec<_>>>()?;
    Some(filter.evaluate(&rows.project(&positions).ok()?).ok()?.true_count() > 0)
}

impl TableWrites {
    /// Adds row versions, of which those in `ended` are deleted or replaced. Without any, the whole table counts as written.
    pub(crate) fn add(
        &mut self,
        versions: Option<RecordBatch>,
        ended: impl Iterator<Item = (ShardId, RowId)>,
    ) {
        match versions.filter(|it| {
            !self.is_whole
                && self.rows + it.num_rows() <= ROWS_MAX
                && self.bytes + batch_bytes(it) <= ROW_BYTES_MAX
        }) {
            Some(versions) => {
                (self.rows, self.bytes) =
                    (self.rows + versions.num_rows(), self.bytes + batch_bytes(&versions));
                self.versions.push(versions);
                self.ended.extend(ended);
            }
            None => *self = TableWrites { is_whole: true, ..TableWrites::default() },
        }
    }
}

impl Footprint {
    pub(crate) fn reads_of(&mut self, table: &Table) -> &mut TableReads {
        self.reads
            .entry(table.id)
            .or_insert_with(|| TableReads { shards: table.shards.clone(), ..TableReads::default() })
    }

    fn reads_writes_of(&self, other: &Footprint, budget: &mut usize) -> bool {
        other
            .writes
            .iter()
            .any(|(table, writes)| self.reads.get(table).is_some_and(|reads| reads.meet(writes, budget)))
    }

    fn bytes(&self) -> usize {
        self.writes.values().map(|it| it.bytes).sum()
    }
}

/// Receives the timestamp from which snapshots show a commit. That is zero if the commit has failed.
pub(crate) type Visibility = watch::Receiver<Option<Timestamp>>;

/// The validated commits that some snapshot may not show, in the order of their validation.
#[derive(Debug, Default)]
pub(crate) struct History {
    commits: VecDeque<(Arc<Footprint>, Visibility)>,
    bytes: usize,
    /// For each table, the last write among the commits that were removed early.
    summary: HashMap<(DatabaseId, TableId), Timestamp>,
}

pub(crate) enum Verdict {
    /// The transaction may commit, and must then send its visibility.
    Valid(watch::Sender<Option<Timestamp>>),
    Conflict,
    /// The verdict depends on a commit that is on its way to the log.
    Wait(Visibility),
}

impl History {
    /// Validates a transaction that has read at `read_ts`, and records it if it may commit. No snapshot is older than `oldest`.
    pub(crate) fn validate(
        &mut self,
        own: &Arc<Footprint>,
        read_ts: Timestamp,
        oldest: Timestamp,
    ) -> Verdict {
        self.trim(oldest);
        if own
            .reads
            .keys()
            .any(|table| self.summary.get(&(own.database, *table)).is_some_and(|ts| *ts > read_ts))
        {
            return Verdict::Conflict;
        }
        let budget = &mut { EVALUATIONS_MAX };
        for (other, visibility) in
            self.commits.iter().filter(|(other, _)| (other.term, other.database) == (own.term, own.database))
        {
            let visible_from = *visibility.borrow();
            match visible_from {
                Some(ts) if ts > read_ts && own.reads_writes_of(other, budget) => return Verdict::Conflict,
                // A commit must not overtake one that has read the rows before its writes, or a snapshot could show it alone.
                None if own.reads_writes_of(other, budget) || other.reads_writes_of(own, budget) => {
                    return Verdict::Wait(visibility.clone());
                }
                _ => {}
            }
        }
        let (sender, visibility) = watch::channel(None);
        self.bytes += own.bytes();
        self.commits.push_back((own.clone(), visibility));
        Verdict::Valid(sender)
    }

    fn trim(&mut self, oldest: Timestamp) {
        while let Some((commit, visibility)) = self.commits.front() {
            let is_full = self.commits.len() > COMMITS_MAX || self.bytes > COMMIT_BYTES_MAX;
            let Some(ts) = visibility.borrow().filter(|ts| is_full || *ts <= oldest) else { break };
            for table in commit.writes.keys().filter(|_| ts > oldest) {
                self.summary
                    .entry((commit.database, *table))
                    .and_modify(|last| *last = ts.max(*last))
                    .or_insert(ts);
            }
            self.bytes -= commit.bytes();
            self.commits.pop_front();
        }
        self.summary.retain(|_, ts| *ts > oldest);
    }
}
