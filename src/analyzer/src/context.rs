//! The context in which a statement is analysed and executed.

mod calls;
mod cursors;
mod known_results;
mod variables;

pub use calls::{
    BLOCKING_CALLS_MAX, CallKind, CallSite, Callee, Calls, EndRequest, Host, Interpreter, Loan, OpenCalls,
    TransactionControl,
};
pub use cursors::{CursorPlace, Cursors, OpenCursor};
pub use variables::{
    ARGUMENTS_TABLE, ScannedTable, VariableUse, Variables, argument_column, transition_variable,
};

use crate::constraints::PendingChecks;
use arrow::array::RecordBatch;
use datafusion::execution::SessionState;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::scalar::ScalarValue;
use quiver_backends::SessionInfo;
use quiver_base::{MemoryBudget, Reservation};
use quiver_cluster::{Cluster, ReadView, RowRefSet, Txn};
use quiver_exec::{CursorRows, Engine, SharedRows};
use quiver_parser::Extensions;
use quiver_settings::Settings;
use quiver_wire::notice::Notice;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The state that a statement can access while it is analysed and executed. The session has already begun the statement: the
/// snapshot is taken, and the `statement_timeout` clock is running.
pub struct StatementContext<'a> {
    /// The node.
    pub cluster: &'a Arc<Cluster>,
    /// The planner and executor.
    pub engine: &'a Arc<Engine>,
    /// The budget from which the statement reserves memory, within its session's quotas.
    pub memory: &'a Arc<MemoryBudget>,
    /// The session's transaction, or the statement's own.
    pub txn: &'a mut Txn,
    /// The settings. They are shared with the session, and `set_config` also writes to them.
    pub settings: &'a Settings,
    /// The session that runs the statement.
    pub session: &'a Arc<SessionInfo>,
    /// Set on cancel, timeout and disconnect.
    pub cancel: Arc<AtomicBool>,
    /// Whether the statement is inside BEGIN or is one of several in a query string. CREATE DATABASE and similar statements are
    /// then refused.
    pub in_block: bool,
    /// The clauses of the current statement that the syntax tree cannot represent.
    pub extensions: Arc<Extensions>,
    /// The state shared by the parts of a statement that has data-modifying WITH queries.
    pub modifying_cte: Option<ModifyingCte>,
    /// Set while EXPLAIN ANALYZE runs a statement that writes. It receives the plan that finds the statement's rows.
    pub explained: Option<ExplainedPlan>,
    /// Set for a locking query whose rows are fetched one by one. Each row is then locked only when it is fetched.
    pub cursor: Option<Arc<CursorRows>>,
    /// Foreign keys that wait for the end of the statement or of the transaction.
    pub pending: &'a mut PendingChecks,
    /// The notices to send before the statement's result.
    pub notices: &'a mut Vec<Notice>,
    /// Runs the user-defined functions that the statement calls.
    pub calls: &'a Calls,
    /// The variables in scope, if the statement is part of such a function.
    pub variables: Option<Arc<Variables>>,
}

/// A place for a plan that has been started, and for the state by which its scans describe their partitions.
pub type ExplainedPlan = parking_lot::Mutex<Option<(Arc<dyn ExecutionPlan>, Arc<SessionState>)>>;

impl StatementContext<'_> {
    /// A store for rows that go to a temporary file if they are many. `what` names them in errors.
    pub fn row_store(&self, what: &'static str) -> quiver_base::RowStore {
        let files = self.session.temporary_files(self.cluster.disk(), self.settings);
        quiver_base::RowStore::new(self.memory, what, Some(files))
    }

    /// Takes the snapshot for a new statement, and updates the search path for the privileges in that snapshot's catalog.
    pub async fn begin_statement(&mut self) -> quiver_base::Result<()> {
        self.txn.begin_statement().await?;
        self.settings.see_catalog(&self.txn.catalog(), self.session.database_id);
        Ok(())
    }

    /// The oid of the session's current role, which owns the objects that the session creates.
    pub fn current_role(&self) -> u32 {
        quiver_backends::current_role(&self.txn.catalog(), self.settings)
    }
}

/// A parameter's value, carried by the Arrow type of its SQL type. NULL is the typed null.
pub type ParamValue = ScalarValue;

/// The state shared by the parts of a statement that has data-modifying WITH queries.
pub struct ModifyingCte {
    /// The read snapshot of all parts.
    pub view: ReadView,
    /// The rows that a part has updated or deleted. The other parts skip them.
    pub ended: RowRefSet,
    /// Rows that a part has written.
    pub made: RowRefSet,
    /// The rows of the volatile WITH queries, which several parts may read.
    pub shared: SharedRows,
    /// The rows that each part has returned, by its position.
    pub returned: Vec<Vec<RecordBatch>>,
    /// The memory of those rows.
    pub memory: Vec<Reservation>,
}
