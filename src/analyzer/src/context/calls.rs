//! How a running plan calls a user-defined function, whose statements need the transaction that the plan's own statement holds.
//!
//! A plan keeps only a [`CallSite`]. The statement opens that site with a read-only copy of its transaction, which serves calls
//! from any thread, one at a time. While the statement itself only reads, it lends the real transaction, and functions can write.

use super::StatementContext;
use super::cursors::Cursors;
use super::known_results::KnownResults;
use super::variables::ScannedTable;
use crate::constraints::PendingChecks;
use arrow::array::ArrayRef;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quiver_backends::SessionInfo;
use quiver_base::{
    Error, InterruptFlag, MemoryBudget, RecordType, Result, SqlState, SqlType, check_interrupts,
    interruptible,
};
use quiver_catalog::{Database, Language, Routine};
use quiver_cluster::{Cluster, Txn};
use quiver_exec::{Engine, off_the_runtime};
use quiver_settings::Settings;
use quiver_wire::notice::Notice;
use std::mem::swap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// How often a call that waits checks whether its statement has been cancelled.
const CANCEL_CHECK: Duration = Duration::from_millis(10);

/// The maximum number of concurrent calls from expressions on a node. Each may block a thread, and the runtime must have that
/// many to spare: without a free thread, it could not even deliver the cancel request that ends a call.
pub const BLOCKING_CALLS_MAX: usize = 8_192;

/// A statement remembers the results of its functions only after so many calls, because most make just a few.
const CALLS_BEFORE_REMEMBERING: usize = 8;

const INVALID_TRANSACTION_TERMINATION: SqlState = SqlState::of_code("2D000").expect("a valid code");

static BLOCKING_CALLS: Semaphore = Semaphore::const_new(BLOCKING_CALLS_MAX);

/// A routine with the types that it has in one place of a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Callee {
    /// The routine.
    pub routine: Arc<Routine>,
    /// How it is called.
    pub kind: CallKind,
    /// The type of each parameter, with polymorphic types resolved.
    pub parameters: Vec<SqlType>,
    /// Further variables, such as NEW. Their values follow the arguments.
    pub predefined: Vec<(String, SqlType)>,
    /// The transition tables that are too large to be such variables.
    pub scanned: Vec<ScannedTable>,
    /// The type of the result, or of each item of a set.
    pub result: SqlType,
}

/// How a routine is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// As a function that returns one value.
    Value,
    /// As a function that returns an array of rows of the [row type](Callee::row_type).
    Rows,
    /// By a trigger.
    Trigger,
    /// As the WHEN condition of a trigger.
    Condition,
    /// As a DO block.
    Block,
}

impl Callee {
    /// A call of a routine that has no parameters.
    pub fn new(routine: Arc<Routine>, kind: CallKind, result: SqlType) -> Callee {
        Callee { routine, kind, parameters: Vec::new(), predefined: Vec::new(), scanned: Vec::new(), result }
    }

    /// The result as the columns of a relation.
    pub fn row_type(&self) -> RecordType {
        match &self.result {
            SqlType::Record(row) => RecordType::clone(row),
            other => RecordType { oid: None, fields: vec![(self.routine.name.clone(), other.clone())] },
        }
    }

    /// The type of the value that one call gives.
    pub fn value_type(&self) -> SqlType {
        match self.kind {
            CallKind::Rows => SqlType::Array(Box::new(SqlType::Record(Box::new(self.row_type())))),
            _ => self.result.clone(),
        }
    }
}

/// Runs the bodies of routines for one session.
pub trait Interpreter: Send + Sync {
    /// Calls a routine once for each of `rows`, and returns the results. An argument that has a single value serves all calls.
    fn call<'a>(
        &'a self,
        ctx: &'a mut StatementContext<'_>,
        callee: &'a Arc<Callee>,
        args: &'a [ArrayRef],
        rows: usize,
    ) -> BoxFuture<'a, Result<ArrayRef>>;

    /// Whether a function that is not volatile keeps that promise, and sends no messages, so that one call can stand for many.
    fn is_repeatable(&self, database: &Database, routine: &Routine) -> bool;

    /// Checks the body of a new routine without running it.
    fn validate<'a>(
        &'a self,
        ctx: &'a mut StatementContext<'_>,
        routine: &'a Arc<Routine>,
    ) -> BoxFuture<'a, Result<()>>;
}

/// The state that a statement needs in order to call routines.
#[derive(Clone)]
pub struct Calls {
    /// The session's interpreter.
    pub interpreter: Arc<dyn Interpreter>,
    /// The site of the session, or of the function that the statement is part of.
    pub site: Arc<CallSite>,
    /// The number of calls around the statement.
    pub depth: usize,
    /// The cursors that the session's routines have opened.
    pub cursors: Arc<Mutex<Cursors>>,
    /// Present if a routine that the statement runs may end the transaction.
    pub control: Option<TransactionControl>,
    /// Whether a call around the statement may be abandoned and made again, so that the statement must have no effect.
    pub is_tentative: bool,
    /// The innermost routine around the statement.
    running: Option<Arc<Running>>,
}

/// A routine that has been called and has not returned.
struct Running {
    routine: Arc<Routine>,
    kind: CallKind,
    site: Arc<CallSite>,
    caller: Option<Arc<Running>>,
}

quiver_base::opaque_debug!(Calls);

impl Calls {
    /// The calls of a new session.
    pub fn new(interpreter: Arc<dyn Interpreter>) -> Calls {
        Calls {
            interpreter,
            site: Arc::default(),
            depth: 0,
            cursors: Arc::default(),
            control: None,
            is_tentative: false,
            running: None,
        }
    }

    /// The routines around the statement with their current lines, the innermost first.
    pub fn stack(&self) -> impl Iterator<Item = (&Routine, CallKind, u64)> {
        std::iter::successors(self.running.as_deref(), |it| it.caller.as_deref())
            .map(|it| (it.routine.as_ref(), it.kind, it.site.line.load(Ordering::Relaxed)))
    }

    /// Counts the statement's work as that of a trigger until the result is dropped. PostgreSQL runs the action of a foreign key
    /// as one.
    pub fn enter_trigger(&self) -> impl Drop + use<> {
        struct Entered(Arc<CallSite>);
        impl Drop for Entered {
            fn drop(&mut self) {
                self.0.trigger_depth.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.site.trigger_depth.fetch_add(1, Ordering::Relaxed);
        Entered(self.site.clone())
    }

    /// Returns the call state for the statements of a callee, or for those that run as another role on behalf of this statement.
    pub fn nested(&self, site: Arc<CallSite>, callee: Option<&Callee>) -> Calls {
        let is_trigger = callee.is_some_and(|it| it.kind == CallKind::Trigger);
        let triggers = self.site.trigger_depth.load(Ordering::Relaxed) + i32::from(is_trigger);
        site.trigger_depth.store(triggers, Ordering::Relaxed);
        let mut callers = site.callers.lock();
        callers.clone_from(&self.site.callers.lock());
        callers.extend(callee.map(|it| it.routine.oid));
        drop(callers);
        let caller = self.running.clone();
        let running = match callee {
            Some(it) => Some(Arc::new(Running {
                routine: it.routine.clone(),
                kind: it.kind,
                site: site.clone(),
                caller,
            })),
            None => caller,
        };
        Calls {
            running,
            interpreter: self.interpreter.clone(),
            site,
            depth: self.depth + 1,
            cursors: self.cursors.clone(),
            control: None,
            is_tentative: self.is_tentative,
        }
    }
}

/// Lets a procedure or a DO block ask its session for a COMMIT or a ROLLBACK.
#[derive(Clone)]
pub struct TransactionControl {
    session: mpsc::Sender<EndRequest>,
    /// The settings of the routines that are running.
    settings: Vec<Settings>,
    /// Each running block with exception handlers holds a weak reference to this value.
    subtransactions: Arc<()>,
}

/// A request to end the transaction and to begin the next one.
pub struct EndRequest {
    /// True for COMMIT, false for ROLLBACK.
    pub commits: bool,
    /// Holds the transaction.
    pub host: Box<Host>,
    /// The settings of the routines that are running.
    pub settings: Vec<Settings>,
    /// Receives the next transaction.
    pub reply: oneshot::Sender<Box<Host>>,
}

quiver_base::opaque_debug!(TransactionControl);
quiver_base::opaque_debug!(EndRequest);
quiver_base::opaque_debug!(Host);

impl TransactionControl {
    /// The control of a top-level statement, and the requests that its session must serve.
    pub fn channel() -> (TransactionControl, mpsc::Receiver<EndRequest>) {
        let (session, requests) = mpsc::channel(1);
        (TransactionControl { session, settings: Vec::new(), subtransactions: Arc::default() }, requests)
    }

    /// The control of a callee that has these settings, if it may end transactions.
    pub fn within(&self, callee: &Callee, settings: &Settings) -> Option<TransactionControl> {
        let it = &callee.routine;
        let is_plain = it.language == Language::Plpgsql && !it.is_definer && it.settings.is_empty();
        (is_plain && (it.is_procedure || callee.kind == CallKind::Block)).then(|| {
            let mut inner = self.clone();
            inner.settings.push(settings.clone());
            inner
        })
    }

    /// Forbids ending the transaction until the returned value is dropped.
    pub fn subtransaction(&self) -> std::sync::Weak<()> {
        Arc::downgrade(&self.subtransactions)
    }
}

/// Connects cached plans with the statement that currently runs them.
#[derive(Default)]
pub struct CallSite {
    host: Mutex<Option<Box<Host>>>,
    /// The value of `pg_trigger_depth()`.
    pub trigger_depth: AtomicI32,
    /// The oids of the routines that are running around the site's statements.
    pub(crate) callers: Mutex<Vec<u32>>,
    /// The line of the statement that the site's routine is running.
    pub line: AtomicU64,
}

quiver_base::opaque_debug!(CallSite);

/// The owned counterpart of a [`StatementContext`].
pub struct Host {
    cluster: Arc<Cluster>,
    engine: Arc<Engine>,
    memory: Arc<MemoryBudget>,
    txn: Txn,
    /// The copy from the start of the statement, once the transaction has been lent.
    start: Option<Box<Txn>>,
    settings: Settings,
    session: Arc<SessionInfo>,
    cancel: InterruptFlag,
    pending: PendingChecks,
    notices: Vec<Notice>,
    calls: Calls,
    runtime: Handle,
    known: KnownCalls,
}

/// The calls of functions that are not volatile, since the last thing that may have changed their results.
#[derive(Default)]
struct KnownCalls {
    count: usize,
    settings_version: u64,
    /// The results of each function, unless they are not worth remembering.
    functions: Vec<(Arc<Callee>, Option<KnownResults>)>,
}

impl CallSite {
    /// Calls a routine from an expression, and blocks until it returns.
    pub(crate) fn call(&self, callee: &Arc<Callee>, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let _permit = BLOCKING_CALLS.try_acquire().map_err(|_| {
            Error::new(
                SqlState::INSUFFICIENT_RESOURCES,
                "too many calls of user-defined functions are running",
            )
        })?;
        off_the_runtime(|| {
            let mut host = self.host.lock();
            let Some(host) = host.as_deref_mut() else {
                return Err(Error::unsupported(format!(
                    "calling function {} in this statement",
                    callee.routine.name
                )));
            };
            match callee.routine.is_volatile() {
                true => {
                    host.known = KnownCalls::default();
                    host.call(callee, args, rows)
                }
                false => host.call_unless_known(callee, args, rows),
            }
        })
    }
}

/// Keeps a site open. Dropping it waits for a call that is still running.
#[derive(Debug)]
pub struct OpenCalls(Option<Arc<CallSite>>);

impl OpenCalls {
    /// Closes the site, and gives the statement the notices that the calls have raised.
    pub fn close(mut self, ctx: &mut StatementContext<'_>) {
        if let Some(host) = self.0.take().and_then(|site| site.host.lock().take()) {
            ctx.notices.extend(host.notices);
        }
    }
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        if let Some(site) = &self.0 {
            site.host.lock().take();
        }
    }
}

/// A statement that has lent its transaction to its call site. It reads through a copy until this value is dropped.
pub struct Loan<'l, 'a>(&'l mut StatementContext<'a>);

impl<'a> std::ops::Deref for Loan<'_, 'a> {
    type Target = StatementContext<'a>;

    fn deref(&self) -> &StatementContext<'a> {
        self.0
    }
}

impl Drop for Loan<'_, '_> {
    fn drop(&mut self) {
        if let Some(host) = self.0.calls.site.host.lock().as_deref_mut() {
            host.exchange(self.0);
        }
    }
}

impl Host {
    fn call(&mut self, callee: &Arc<Callee>, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let (cancel, runtime) = (self.cancel.clone(), self.runtime.clone());
        let mut ctx = self.context();
        let mut call = ctx.calls.interpreter.call(&mut ctx, callee, args, rows);
        let watched = async {
            loop {
                match tokio::time::timeout(CANCEL_CHECK, &mut call).await {
                    Ok(result) => return result,
                    Err(_) => check_interrupts()?,
                }
            }
        };
        interruptible(Some(cancel), || runtime.block_on(watched))
    }

    /// Calls a function that is not volatile for the arguments whose results are not known yet.
    fn call_unless_known(
        &mut self,
        callee: &Arc<Callee>,
        args: &[ArrayRef],
        rows: usize,
    ) -> Result<ArrayRef> {
        let settings_version = self.settings.version();
        if self.known.settings_version != settings_version {
            self.known = KnownCalls { settings_version, ..KnownCalls::default() };
        }
        self.known.count += rows;
        if callee.kind != CallKind::Value || self.known.count <= CALLS_BEFORE_REMEMBERING {
            return self.call_as_of_start(callee, args, rows);
        }
        let functions = &mut self.known.functions;
        let at = functions.iter().position(|(known, _)| Arc::ptr_eq(known, callee)).unwrap_or_else(|| {
            let is_repeatable = self.calls.interpreter.is_repeatable(&self.txn.database(), &callee.routine);
            functions.push((callee.clone(), is_repeatable.then(KnownResults::default)));
            functions.len() - 1
        });
        let Some(mut known) = functions[at].1.take() else {
            return self.call_as_of_start(callee, args, rows);
        };
        let results = known.get(args, rows, |args, rows| self.call_as_of_start(callee, args, rows));
        self.known.functions[at].1 = Some(known).filter(|known| !known.is_futile());
        results
    }

    /// Calls a function that is not volatile, and so must not see what its statement has written.
    fn call_as_of_start(&mut self, callee: &Arc<Callee>, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let hides = self.start.as_ref().is_some_and(|start| self.txn.hide_writes_since(start));
        let result = self.call(callee, args, rows);
        if hides {
            self.txn.show_writes();
        }
        result
    }

    /// A copy of a context that can only read.
    fn reading(ctx: &StatementContext<'_>) -> Box<Host> {
        Box::new(Host {
            cluster: ctx.cluster.clone(),
            engine: ctx.engine.clone(),
            memory: ctx.memory.clone(),
            txn: ctx.txn.reader(),
            start: None,
            settings: ctx.settings.clone(),
            session: ctx.session.clone(),
            cancel: ctx.cancel.clone(),
            pending: PendingChecks::default(),
            notices: Vec::new(),
            calls: Calls { control: None, ..ctx.calls.clone() },
            runtime: Handle::current(),
            known: KnownCalls::default(),
        })
    }

    /// Takes the transaction out of a context, and leaves a read-only copy there until [`Self::exchange`] gives it back.
    pub fn taking(ctx: &mut StatementContext<'_>, control: Option<TransactionControl>) -> Box<Host> {
        let mut host = Host::reading(ctx);
        host.exchange(ctx);
        host.calls.control = control;
        host
    }

    /// The context of a statement that runs here.
    pub fn context(&mut self) -> StatementContext<'_> {
        let Host { cluster, engine, memory, txn, settings, session, cancel, pending, notices, calls, .. } =
            self;
        StatementContext {
            cluster,
            engine,
            memory,
            txn,
            settings,
            session,
            cancel: cancel.clone(),
            in_block: calls.control.is_none(),
            extensions: Arc::default(),
            modifying_cte: None,
            explained: None,
            cursor: None,
            pending,
            notices,
            calls,
            variables: None,
        }
    }

    /// Swaps transactions with a context, and gives it the notices.
    pub fn exchange(&mut self, ctx: &mut StatementContext<'_>) {
        self.known = KnownCalls::default();
        swap(&mut self.txn, ctx.txn);
        swap(&mut self.pending, ctx.pending);
        ctx.notices.append(&mut self.notices);
    }
}

impl<'a> StatementContext<'a> {
    /// The context of the statements that run within this one, with their own settings.
    pub fn nested<'n>(&'n mut self, settings: &'n Settings, calls: &'n Calls) -> StatementContext<'n> {
        StatementContext {
            cluster: self.cluster,
            engine: self.engine,
            memory: self.memory,
            txn: self.txn,
            settings,
            session: self.session,
            cancel: self.cancel.clone(),
            in_block: self.in_block,
            extensions: self.extensions.clone(),
            modifying_cte: None,
            explained: None,
            cursor: None,
            pending: self.pending,
            notices: self.notices,
            calls,
            variables: None,
        }
    }

    /// Lets the statement's expressions call user-defined routines, if it `may_call` any.
    pub fn open_calls(&self, may_call: bool) -> OpenCalls {
        self.open_any_calls(may_call && !self.txn.database().routines.is_empty())
    }

    /// As [`Self::open_calls`], but also in a database that has only the built-in routines.
    pub fn open_any_calls(&self, may_call: bool) -> OpenCalls {
        if !may_call {
            return OpenCalls(None);
        }
        *self.calls.site.host.lock() = Some(Host::reading(self));
        OpenCalls(Some(self.calls.site.clone()))
    }

    /// COMMIT or ROLLBACK in a routine. The context continues in a new transaction.
    pub async fn end_transaction(&mut self, commits: bool) -> Result<()> {
        let invalid = |message: &str| Err(Error::new(INVALID_TRANSACTION_TERMINATION, message));
        let Some(control) = &self.calls.control else { return invalid("invalid transaction termination") };
        if Arc::weak_count(&control.subtransactions) > 0 {
            let verb = if commits { "commit" } else { "roll back" };
            return invalid(&format!("cannot {verb} while a subtransaction is active"));
        }
        self.calls.cursors.lock().open.clear();
        let (mut host, (reply, next)) = (Host::taking(self, None), oneshot::channel());
        host.notices.append(self.notices);
        let gone = || Error::internal("the session did not end the transaction");
        let request = EndRequest { commits, host, settings: control.settings.clone(), reply };
        control.session.try_send(request).map_err(|_| gone())?;
        next.await.map_err(|_| gone())?.exchange(self);
        self.begin_statement().await
    }

    /// Whether the statement's expressions can call routines.
    pub fn has_open_calls(&self) -> bool {
        self.calls.site.host.lock().is_some()
    }

    /// Lends the transaction to the call site, so that routines can write until the returned value is dropped.
    pub fn lend(&mut self) -> Loan<'_, 'a> {
        if let Some(host) = self.calls.site.host.lock().as_deref_mut() {
            let former = std::mem::replace(&mut host.txn, self.txn.reader());
            host.start.get_or_insert_with(|| Box::new(former));
            host.exchange(self);
        }
        Loan(self)
    }
}
