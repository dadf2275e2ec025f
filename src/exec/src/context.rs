//! The state that a running query needs besides its plan. It is an extension of DataFusion's session config, so that a plan holds
//! no snapshot and can be reused.

use crate::cursor_rows::CursorRows;
use crate::generated_rows::GeneratedRows;
use crate::settings::{MergeJoins, Methods, RecheckSettings, SearchSettings};
use crate::shared_rows::SharedRows;
use arrow::record_batch::RecordBatch;
use datafusion::execution::TaskContext;
use datafusion::prelude::SessionConfig;
use quiver_base::{DiskSpace, Error, IndexId, Result, RowStore, SqlState, TemporaryFiles};
use quiver_catalog::{Catalog, Table};
use quiver_cluster::{QueryNodes, ReadView, Run, SpreadMode, TaskRows, Usage};
pub use quiver_storage::off_the_runtime;
use quiver_storage::{RowFilter, Snapshot, TableLayout};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The number of rows in a batch.
pub(crate) const BATCH_ROWS: usize = 8192;

/// Per-statement state that operators and functions find through the task context.
#[derive(Clone)]
pub struct QueryContext {
    /// Catalog and snapshots.
    pub view: ReadView,
    /// Search settings at the time the statement began.
    pub search: SearchSettings,
    /// How the statement may be planned and executed.
    pub methods: Methods,
    /// The query nodes that were known to be alive when the statement began.
    pub query_nodes: Option<Arc<QueryNodes>>,
    /// Encodes filters for those nodes.
    pub filter_encoder: Option<Arc<dyn FilterEncoder>>,
    /// The session state that functions may read besides their arguments.
    pub session_inputs: Arc<dyn SessionInputs>,
    /// Set when the statement is cancelled or timed out: blocking work stops at its next batch with 57014.
    pub cancel: Arc<AtomicBool>,
    /// The rows of the leaves of a plan that rechecks locked rows.
    pub given: Vec<Vec<RecordBatch>>,
    /// The rows that one part of the statement has computed for another. Those that the writes in WITH have returned come first, in the
    /// order of these writes. The rows over which an expression with a subquery is evaluated may follow.
    pub intermediate: Vec<Vec<RecordBatch>>,
    /// The system relations that the statement has scanned in full.
    pub generated: GeneratedRows,
    /// The results of the queries that run at most once in the statement.
    pub shared: SharedRows,
    /// Set if the client fetches the rows one by one, so that each is locked only when it is fetched.
    pub cursor: Option<Arc<CursorRows>>,
}

quiver_base::opaque_debug!(QueryContext);

impl QueryContext {
    /// The number of rows at each place of [`Self::intermediate`].
    pub(crate) fn intermediate_counts(&self) -> impl Iterator<Item = usize> {
        self.intermediate.iter().map(|batches| batches.iter().map(RecordBatch::num_rows).sum())
    }
}

/// Encodes the filter of a search for query nodes.
pub trait FilterEncoder: Send + Sync {
    /// Returns `None` if no other node can evaluate the filter.
    fn encode(&self, filter: &dyn RowFilter) -> Option<Vec<u8>>;
}

/// The inputs on which the results of non-immutable functions depend: settings, the current role and the date.
pub trait SessionInputs: Send + Sync + fmt::Debug {
    /// A fingerprint that two statements share only if such functions return the same results for the same rows in both.
    fn text(&self) -> String;
    /// The value of `now`, in microseconds since 1970.
    fn now_us(&self) -> i64;
    /// The role that the session acts as.
    fn role(&self, _catalog: &Catalog) -> Option<u32> {
        None
    }
    /// Which searches the session wants spread over query nodes.
    fn spread_searches(&self) -> SpreadMode {
        SpreadMode::default()
    }
    /// Which scans the session wants spread over query nodes.
    fn spread_scans(&self) -> SpreadMode {
        SpreadMode::default()
    }
    /// How the session's searches are rechecked, if any are.
    fn recheck(&self) -> Option<RecheckSettings> {
        None
    }
    /// The session's temporary files on a disk.
    fn temporary_files(&self, _disk: &Arc<DiskSpace>) -> Option<TemporaryFiles> {
        None
    }
    /// When the session wants merge joins.
    fn merge_joins(&self) -> MergeJoins {
        MergeJoins::default()
    }
}

/// The inputs of a statement without a session.
impl SessionInputs for () {
    fn text(&self) -> String {
        String::new()
    }

    fn now_us(&self) -> i64 {
        0
    }
}

/// The interface through which operators access the running statement.
pub(crate) trait Statement: Send + Sync + fmt::Debug {
    /// One snapshot for each shard, in the order of `table.shards`.
    fn snapshots(&self, table: &Table) -> Result<Vec<Arc<Snapshot>>>;
    /// The same snapshots for an estimate, or for a caller that records its read itself. [`Self::snapshots`] records a read of all rows.
    fn unrecorded_snapshots(&self, table: &Table) -> Result<Vec<Arc<Snapshot>>> {
        self.view().map_or_else(|| self.snapshots(table), |view| view.snapshots(table))
    }
    /// The table's description in the form that storage uses.
    fn layout(&self, table: &Arc<Table>) -> Arc<TableLayout>;
    /// The catalog in which partitions are found. A task of a distributed plan has none.
    fn view(&self) -> Option<&ReadView> {
        None
    }
    /// The counters of table and index usage, if the statement has them.
    fn usage(&self) -> Option<&Usage> {
        None
    }
    fn search(&self) -> SearchSettings;
    fn recheck(&self) -> Option<RecheckSettings> {
        None
    }
    fn merge_joins(&self) -> MergeJoins {
        MergeJoins::default()
    }
    /// The query nodes, if there are any, and which searches are spread over them.
    fn query_nodes(&self) -> Option<(&QueryNodes, SpreadMode)> {
        None
    }
    /// A filter as those nodes receive it, if they can evaluate it.
    fn encode_filter(&self, _filter: &dyn RowFilter) -> Option<Vec<u8>> {
        None
    }
    /// The files to which its operators may spill.
    fn temporary_files(&self) -> Option<TemporaryFiles> {
        None
    }
    fn is_cancelled(&self) -> bool;
    /// A fingerprint of the inputs of non-immutable functions; see [`SessionInputs::text`]. With `with_time`, it includes the
    /// time of day as well as the date.
    fn session_inputs(&self, with_time: bool) -> String;

    /// Counts an index scan, or a sequential scan if `index` is `None`.
    fn count_scan(&self, table: &Table, index: Option<IndexId>) {
        let database = self.view().map(|view| view.database().id).unwrap_or_default();
        match (self.usage(), index) {
            (Some(usage), Some(index)) => usage.scanned_index(database, index),
            (Some(usage), None) => usage.scanned_table(database, table.id),
            (None, _) => {}
        }
    }

    /// Fails with 57014 once the statement is cancelled.
    fn check_cancel(&self) -> Result<()> {
        if self.is_cancelled() {
            return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
        }
        Ok(())
    }
}

impl Statement for QueryContext {
    fn snapshots(&self, table: &Table) -> Result<Vec<Arc<Snapshot>>> {
        self.view.note_read(table, || None);
        self.view.snapshots(table)
    }

    fn layout(&self, table: &Arc<Table>) -> Arc<TableLayout> {
        self.view.layout(table)
    }

    fn view(&self) -> Option<&ReadView> {
        Some(&self.view)
    }

    fn usage(&self) -> Option<&Usage> {
        Some(self.view.usage())
    }

    fn search(&self) -> SearchSettings {
        self.search
    }

    fn recheck(&self) -> Option<RecheckSettings> {
        self.session_inputs.recheck()
    }

    fn merge_joins(&self) -> MergeJoins {
        self.session_inputs.merge_joins()
    }

    fn temporary_files(&self) -> Option<TemporaryFiles> {
        self.session_inputs.temporary_files(self.view.disk())
    }

    fn query_nodes(&self) -> Option<(&QueryNodes, SpreadMode)> {
        self.query_nodes.as_deref().map(|nodes| (nodes, self.session_inputs.spread_searches()))
    }

    fn encode_filter(&self, filter: &dyn RowFilter) -> Option<Vec<u8>> {
        self.filter_encoder.as_ref()?.encode(filter)
    }

    fn is_cancelled(&self) -> bool {
        self.cancel.load(Ordering::Relaxed)
    }

    fn session_inputs(&self, with_time: bool) -> String {
        let time = with_time.then(|| self.session_inputs.now_us());
        format!("{} {time:?} {}", self.view.catalog().version, self.session_inputs.text())
    }
}

/// The statement as a task of a distributed plan sees it.
#[derive(Debug)]
pub(crate) struct TaskStatement {
    run: Arc<Run>,
    /// The rows of the task's only scan, if it has one.
    rows: Option<(Arc<TableLayout>, Vec<Arc<Snapshot>>)>,
    /// No other task in this process has this number.
    number: u64,
}

impl TaskStatement {
    pub(crate) fn new(run: Arc<Run>, rows: Option<TaskRows>) -> TaskStatement {
        static TASKS: AtomicU64 = AtomicU64::new(0);
        let rows = rows.map(|rows| (rows.layout, rows.snapshots));
        TaskStatement { run, rows, number: TASKS.fetch_add(1, Ordering::Relaxed) }
    }
}

impl Statement for TaskStatement {
    fn snapshots(&self, _table: &Table) -> Result<Vec<Arc<Snapshot>>> {
        let snapshots = self.rows.as_ref().map(|(_, snapshots)| snapshots.clone());
        snapshots.ok_or_else(|| Error::internal("a task without rows has read a table"))
    }

    fn layout(&self, _table: &Arc<Table>) -> Arc<TableLayout> {
        self.rows.as_ref().expect("the codec decodes a scan only for a task with rows").0.clone()
    }

    fn search(&self) -> SearchSettings {
        SearchSettings::default()
    }

    fn temporary_files(&self) -> Option<TemporaryFiles> {
        self.run.temporary_files()
    }

    fn is_cancelled(&self) -> bool {
        // A scan calls this before each part of a segment that it reads.
        self.run.note_progress();
        self.run.has_ended()
    }

    /// Each function carries what it sees of the session, so nothing that depends on that may be shared with another task.
    fn session_inputs(&self, _with_time: bool) -> String {
        format!("task {}", self.number)
    }
}

/// The statement that a session's config belongs to, if it belongs to one.
pub(crate) fn statement(config: &SessionConfig) -> Option<Arc<dyn Statement>> {
    #[cfg(test)]
    if let Some(statement) = config.get_extension::<crate::testing::TestStatement>() {
        return Some(statement);
    }
    match config.get_extension::<QueryContext>() {
        Some(context) => Some(context),
        None => Some(config.get_extension::<TaskStatement>()?),
    }
}

/// The context of a task that runs on the statement's own node.
pub(crate) fn query_context(task: &TaskContext) -> datafusion::error::Result<Arc<QueryContext>> {
    task.session_config()
        .get_extension()
        .ok_or_else(|| to_datafusion(Error::internal("a plan runs outside of a statement")))
}

/// A task like another one, but with this context.
pub(crate) fn with_context(task: &TaskContext, context: QueryContext) -> Arc<TaskContext> {
    with_config(task, task.session_config().clone().with_extension(Arc::new(context)))
}

/// A task like another one, but with this configuration.
pub(crate) fn with_config(task: &TaskContext, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        None,
        task.session_id(),
        config,
        Default::default(),
        Default::default(),
        Default::default(),
        Default::default(),
        task.runtime_env(),
    ))
}

/// A store for an operator's rows, which go to a temporary file if they are many and the statement has such files.
pub(crate) fn row_store(task: &TaskContext, what: &'static str) -> RowStore {
    let files = statement(task.session_config()).and_then(|statement| statement.temporary_files());
    RowStore::new(&crate::memory::budget_of(task.memory_pool()), what, files)
}

/// The statement that a task runs for.
pub(crate) fn running_statement(task: &TaskContext) -> datafusion::error::Result<Arc<dyn Statement>> {
    statement(task.session_config())
        .ok_or_else(|| to_datafusion(Error::internal("a table was read outside of a statement")))
}
