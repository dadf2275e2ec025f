//! The interpreter of user-defined functions, procedures, triggers and DO blocks. The body of an SQL function is a program, too.
//!
//! | file | job |
//! |---|---|
//! | `frame.rs` | The variables of a running call, and its result |
//! | `control.rs` | Blocks, handlers, conditions and loops |
//! | `sql.rs` | The SQL statements and expressions of a body, and their cached plans |
//! | `wanted.rs` | How many rows of its query a statement reads |
//! | `dynamic.rs` | EXECUTE |
//! | `insert_batch.rs` | The rows of a repeated INSERT, which are written together |
//! | `lockstep.rs` | Calls that run together, with an array of values in each variable |
//! | `items.rs` | Array variables that are changed item by item |
//! | `cell.rs` | The contents of variables, in the form that the scalar evaluator reads |
//! | `record_checks.rs` | The domains of the fields of `record` variables |
//! | `cursors.rs` | OPEN, FETCH, MOVE and CLOSE |
//! | `messages.rs` | RAISE, ASSERT and GET DIAGNOSTICS |
//! | `results.rs` | The results of calls, in memory or in a file |
//! | `value.rs` | Values, records and their casts |
//! | `renewal.rs` | The plans that a routine keeps when the catalog changes |
//! | `validate.rs` | The checks of CREATE FUNCTION |

mod cell;
mod control;
mod cursors;
mod dynamic;
mod frame;
mod insert_batch;
mod items;
mod lockstep;
mod messages;
mod record_checks;
mod renewal;
mod results;
mod sql;
mod validate;
mod value;
mod wanted;

use arrow::array::{ArrayRef, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use frame::{Compiled, Frame};
use futures::future::BoxFuture;
use insert_batch::InsertBatch;
use lockstep::{Costs, Returned};
use parking_lot::Mutex;
use quiver_analyzer::bind::has_time_literal;
use quiver_analyzer::context::{CallKind, CallSite, Callee, Calls, Interpreter, StatementContext};
use quiver_analyzer::routine_words::is_restartable;
use quiver_base::{Error, Reservation, Result, SqlState, check_interrupts};
use quiver_catalog::{Database, Definitions, Language, Privileges, Routine, Securable};
use quiver_parser::plpgsql::{self, Program, Slot};
use quiver_pg_catalog::built_in_routines;
use quiver_settings::NestedSettings;
use results::Results;
use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;
use value::Value;

/// The maximum nesting depth of calls. Each level may block a thread.
const DEPTH_MAX: usize = 100;

/// How much of a thread's stack the calls around a statement may take. The statement itself needs the rest.
const STACK_BYTES_MAX: usize = 16 << 20;

/// The most compiled routines that a session keeps.
const INSTANCES_MAX: usize = 128;

/// The interpreter of a new session.
pub(crate) fn of_session() -> Calls {
    Calls::new(Arc::new(Instances::default()))
}

/// The compiled routines of a session that are not running, the most recently used last. Each level of a recursion has its own.
#[derive(Default)]
struct Instances(Mutex<Vec<Instance>>);

/// A routine that is compiled for some types and for one version of the catalog.
struct Instance {
    callee: Arc<Callee>,
    definitions: Definitions,
    program: Arc<Program>,
    compiled: Compiled,
    settings: NestedSettings,
    site: Arc<CallSite>,
    /// Whether later calls may use it. The plans over a scanned table hold its rows, and an SQL function reads `'now'` anew.
    is_reusable: bool,
    /// Whether its calls may run together, once that has been asked.
    is_restartable: Option<bool>,
    _memory: Reservation,
}

impl Instances {
    fn take(&self, ctx: &StatementContext<'_>, callee: &Arc<Callee>) -> Result<Instance> {
        let (mut idle, definitions) = (self.0.lock(), ctx.txn.catalog().definitions);
        let place = idle.iter().rposition(|it| Arc::ptr_eq(&it.callee, callee) || it.callee == *callee);
        let outdated = match place.map(|at| idle.remove(at)) {
            Some(instance) if instance.definitions == definitions => return Ok(instance),
            other => other,
        };
        let database = ctx.txn.database();
        let exists = |routine: &Arc<Routine>| {
            database.routines.get(routine.oid).is_some_and(|now| Arc::ptr_eq(now, routine))
        };
        idle.retain(|it| it.definitions == definitions || exists(&it.callee.routine));
        let instance = match outdated {
            Some(outdated) => outdated.renewed(ctx),
            None => Instance::new(ctx, callee),
        };
        instance.map_err(|error| in_compilation(error, &callee.routine))
    }

    fn keep(&self, instance: Instance) {
        let mut idle = self.0.lock();
        if idle.len() == INSTANCES_MAX {
            idle.remove(0);
        }
        idle.push(instance);
    }
}

impl Interpreter for Instances {
    fn call<'a>(
        &'a self,
        ctx: &'a mut StatementContext<'_>,
        callee: &'a Arc<Callee>,
        args: &'a [ArrayRef],
        rows: usize,
    ) -> BoxFuture<'a, Result<ArrayRef>> {
        Box::pin(async move {
            admit(ctx, callee)?;
            let mut instance = self.take(ctx, callee)?;
            let (suspended, outer_keys) = (ctx.pending.suspend(), ctx.pending.outer_keys.len());
            let due = ctx.txn.due_keys(|indexes, deferral| ctx.pending.is_key_due(indexes, deferral));
            ctx.pending.outer_keys.extend(due);
            let results = instance.run(ctx, args, rows).await;
            ctx.pending.resume(suspended);
            ctx.pending.outer_keys.truncate(outer_keys);
            ctx.txn.set_lock_timeout(ctx.settings.timeout("lock_timeout"));
            if instance.is_reusable {
                self.keep(instance);
            }
            results
        })
    }

    fn is_repeatable(&self, database: &Database, routine: &Routine) -> bool {
        quiver_analyzer::routine_words::is_repeatable(database, routine)
    }

    fn validate<'a>(
        &'a self,
        ctx: &'a mut StatementContext<'_>,
        routine: &'a Arc<Routine>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            validate::validate(ctx, routine).await.map_err(|error| in_compilation(error, routine))
        })
    }
}

fn in_compilation(error: Error, routine: &Routine) -> Error {
    error.raised_in(&format!("compilation of {} \"{}\"", routine.noun(), routine.name))
}

/// Checks that a call may begin here.
fn admit(ctx: &StatementContext<'_>, callee: &Callee) -> Result<()> {
    if ctx.calls.depth >= DEPTH_MAX || stack_bytes() > STACK_BYTES_MAX {
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    if matches!(callee.kind, CallKind::Value | CallKind::Rows)
        && !built_in_routines::contains(&callee.routine)
    {
        ctx.txn
            .access(ctx.current_role())
            .require(Securable::Function(callee.routine.oid), Privileges::EXECUTE)?;
        // A follower forwards the statement when it meets this error.
        if callee.routine.is_volatile() {
            ctx.cluster.leadership().require_leader()?;
        }
    }
    Ok(())
}

/// The distance from the shallowest point of this thread's stack at which a call has begun.
fn stack_bytes() -> usize {
    thread_local!(static TOP: Cell<usize> = const { Cell::new(0) });
    let marker = 0_u8;
    let here = std::ptr::from_ref(&marker).addr();
    TOP.set(TOP.get().max(here));
    TOP.get() - here
}

impl Instance {
    fn new(ctx: &StatementContext<'_>, callee: &Arc<Callee>) -> Result<Instance> {
        // The text of a DO block has been counted with its statement.
        let bytes = if callee.kind == CallKind::Block {
            0
        } else {
            callee.routine.body.len() * crate::statement::TEXT_COPIES
        };
        let _memory = ctx.memory.try_reserve("a compiled function", bytes)?;
        let names: Vec<&str> = callee.predefined.iter().map(|(name, _)| name.as_str()).collect();
        let program = plpgsql::parse(&callee.routine, &names)?;
        let site = Arc::default();
        Ok(Instance {
            callee: callee.clone(),
            definitions: ctx.txn.catalog().definitions,
            compiled: Compiled::new(ctx, &site, callee, &program)?,
            program: Arc::new(program),
            settings: NestedSettings::default(),
            site,
            is_reusable: callee.kind != CallKind::Block
                && callee.scanned.is_empty()
                && !(callee.routine.language == Language::Sql && has_time_literal(&callee.routine.body)),
            is_restartable: None,
            _memory,
        })
    }

    /// Compiles the routine for the current catalog. It keeps its site and its settings, to which the inherited plans refer.
    fn renewed(self, ctx: &StatementContext<'_>) -> Result<Instance> {
        let mut compiled = Compiled::new(ctx, &self.site, &self.callee, &self.program)?;
        compiled.inherit_plans(self.compiled);
        Ok(Instance { definitions: ctx.txn.catalog().definitions, compiled, is_restartable: None, ..self })
    }

    /// Begins a call, which adds its value or its rows to `results`.
    fn frame<'a>(
        &'a mut self,
        caller: &'a mut StatementContext<'_>,
        calls: &'a Calls,
        results: &'a mut Results,
        batch: &'a mut Option<InsertBatch>,
    ) -> Result<Frame<'a>> {
        let (routine, catalog) = (&self.callee.routine, caller.txn.catalog());
        let owner = || {
            catalog
                .roles
                .get(&routine.owner)
                .ok_or_else(|| Error::unsupported("SECURITY DEFINER for a predefined role"))
        };
        self.settings.enter(
            caller.settings,
            &routine.settings,
            routine.is_definer.then(owner).transpose()?.map(AsRef::as_ref),
        )?;
        if calls.control.is_some() {
            self.settings.settings.begin();
        }
        let mut ctx = caller.nested(&self.settings.settings, calls);
        ctx.in_block |= self.callee.kind != CallKind::Block;
        Ok(Frame::new(ctx, &self.callee, &self.program, &mut self.compiled, results, batch))
    }

    async fn run(
        &mut self,
        ctx: &mut StatementContext<'_>,
        args: &[ArrayRef],
        rows: usize,
    ) -> Result<ArrayRef> {
        let (mut calls, results) =
            (ctx.calls.nested(self.site.clone(), Some(&self.callee)), Results::new(ctx));
        calls.control =
            ctx.calls.control.as_ref().and_then(|it| it.within(&self.callee, &self.settings.settings));
        let mut all = self.compiled.arguments(args)?;
        // One NULL serves all rows, as for OLD in an INSERT.
        for (_, value) in all.iter_mut().filter(|(_, it)| it.array.len() > 1 && it.is_null()) {
            *value = value.row(0);
        }
        let mut run = Run { calls, results, arguments: all.clone(), all, rows, ends: vec![0], batch: None };
        if Costs::is_batch(rows) && self.may_run_in_lockstep(ctx) {
            Box::pin(self.run_in_lockstep(ctx, &mut run)).await?;
        } else {
            self.run_singly(ctx, &mut run, 0..rows).await?;
        }
        let Run { results, ends, .. } = run;
        match &self.compiled.value_type {
            DataType::List(row) if self.callee.kind == CallKind::Rows => {
                let rows = results.finish(row.data_type(), ctx)?;
                Ok(Arc::new(ListArray::try_new(row.clone(), OffsetBuffer::new(ends.into()), rows, None)?))
            }
            ty => results.finish(ty, ctx),
        }
    }

    async fn run_singly(
        &mut self,
        ctx: &mut StatementContext<'_>,
        run: &mut Run,
        rows: Range<usize>,
    ) -> Result<()> {
        for row in rows {
            run.select(row..row + 1);
            let Run { calls, results, arguments, batch, .. } = run;
            self.frame(ctx, calls, results, batch)?.call(arguments, row + 1 == run.rows).await?;
            if self.callee.kind == CallKind::Rows {
                run.end_call(run.results.len())?;
            }
            self.settings.leave(ctx.settings, &self.callee.routine.settings);
        }
        Ok(())
    }

    fn may_run_in_lockstep(&mut self, ctx: &StatementContext<'_>) -> bool {
        let Callee { routine, kind, .. } = &*self.callee;
        *self.is_restartable.get_or_insert_with(|| {
            (*kind == CallKind::Rows || !routine.returns_set) && is_restartable(&ctx.txn.database(), routine)
        })
    }

    /// Runs the calls together as far as that pays, and the others one by one.
    async fn run_in_lockstep(&mut self, ctx: &mut StatementContext<'_>, run: &mut Run) -> Result<()> {
        let mut row = 0;
        while row < run.rows {
            let start = Instant::now();
            let Some(count) = self.compiled.costs.attempt(run.rows - row) else {
                let count = self.compiled.costs.singles().min(run.rows - row);
                self.run_singly(ctx, run, row..row + count).await?;
                self.compiled.costs.note_singles(count, start.elapsed());
                row += count;
                continue;
            };
            run.select(row..row + count);
            let (Run { calls, results, arguments, batch, .. }, notices) = (&mut *run, ctx.notices.len());
            let was_tentative = std::mem::replace(&mut calls.is_tentative, true);
            let attempt = self.frame(ctx, calls, results, batch)?.call_in_lockstep(arguments, count).await;
            calls.is_tentative = was_tentative;
            check_interrupts()?;
            // An extra check or the function of a policy may have raised notices. Single calls keep their number and order.
            let has_notices = ctx.notices.drain(notices..).count() > 0;
            let Some(returned) = attempt.ok().filter(|_| !has_notices) else {
                self.compiled.costs.note_attempt(count, 0, 0, start.elapsed());
                continue;
            };
            let finished = returned.counts.iter().flatten().count();
            self.compiled.costs.note_attempt(count, finished, returned.bytes_per_call, start.elapsed());
            self.complete(ctx, run, row, returned).await?;
            row += count;
        }
        Ok(())
    }

    /// Adds the results of an attempt that began at `row`, and runs the dismissed calls in their places.
    async fn complete(
        &mut self,
        ctx: &mut StatementContext<'_>,
        run: &mut Run,
        mut row: usize,
        Returned { results, counts, .. }: Returned,
    ) -> Result<()> {
        let mut next = 0;
        for counts in counts.chunk_by(|a, b| a.is_some() == b.is_some()) {
            if counts[0].is_none() {
                self.run_singly(ctx, run, row..row + counts.len()).await?;
            } else {
                let mut added = 0;
                for count in counts.iter().flatten() {
                    added += count;
                    if self.callee.kind == CallKind::Rows {
                        run.end_call(run.results.len() + added)?;
                    }
                }
                run.results.push(results.slice(next, added), ctx)?;
                next += added;
            }
            row += counts.len();
        }
        Ok(())
    }
}

/// The calls of a routine for a batch of rows.
struct Run {
    calls: Calls,
    rows: usize,
    /// The arguments of all calls, and those of the running ones. A single value serves all calls.
    all: Vec<(Slot, Value)>,
    arguments: Vec<(Slot, Value)>,
    results: Results,
    /// The number of results after each call, if they are rows.
    ends: Vec<i32>,
    batch: Option<InsertBatch>,
}

impl Run {
    /// Notes that the rows of a call end after so many results.
    fn end_call(&mut self, results: usize) -> Result<()> {
        let too_many = |_| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a function returns too many rows");
        self.ends.push(i32::try_from(results).map_err(too_many)?);
        Ok(())
    }

    /// Makes some calls the running ones.
    fn select(&mut self, rows: Range<usize>) {
        for ((_, some), (_, all)) in self.arguments.iter_mut().zip(&self.all) {
            if all.array.len() > 1 {
                some.array = all.array.slice(rows.start, rows.len());
            }
        }
    }
}
