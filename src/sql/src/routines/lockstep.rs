//! Runs many calls of a function together. Each variable holds an array with a value for each call, so each statement runs only once.
//!
//! A call can be started again without anybody noticing, because an attempt ends before any effect. A call that reaches a statement which
//! is not supported here leaves its group, and runs by itself later. After an error all calls do, and so report or handle it as usual.

mod costs;
mod groups;
mod loops;
mod queries;
mod results;

pub(super) use costs::Costs;
pub(super) use queries::Joined;
pub(super) use results::Returned;

use super::cell::Cell;
use super::frame::Frame;
use super::sql::Prepared;
use super::value::{Value, check_size, fields_of, repeated};
use super::wanted::Wanted;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::{is_not_null, not, prep_null_mask_filter};
use datafusion::common::runtime::SpawnedTask;
use futures::future::BoxFuture;
use groups::Group;
use loops::Exit;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, InterruptFlag, Interruptible, Result, SqlType, array_bytes, check_interrupts};
use quiver_parser::plpgsql::{Action, Block, Query, Slot, Sql, Step, Target};
use results::Gathered;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often the time limit of an attempt and the cancel of its statement are checked.
const CANCEL_CHECK: Duration = Duration::from_millis(10);

/// Cancels an attempt before it has an effect, also in the functions that it calls. The words of a body do not show all of those.
/// A handler of such a function could catch an ordinary error.
pub(super) fn check_effect(ctx: &StatementContext<'_>, has_effect: impl FnOnce() -> bool) -> Result<()> {
    if ctx.calls.is_tentative && has_effect() {
        ctx.cancel.store(true, Ordering::Relaxed);
        return Err(Error::internal("calls that run together must have no effects"));
    }
    Ok(())
}

struct Lockstep<'f, 'a> {
    /// Its variables are those of the calls at the current statement. A variable with a single value has it in all of them.
    frame: &'f mut Frame<'a>,
    /// The positions of those calls.
    calls: UInt32Array,
    /// The number of all calls.
    total: usize,
    /// The calls that are on their way to the end of a block or of a turn.
    exits: Vec<Exit<'a>>,
    /// The turns of loops that only a few calls have taken.
    small_turns: usize,
    results: Gathered,
    bytes_per_call: usize,
}

impl Frame<'_> {
    /// Runs the body for so many calls. An argument with a single value serves all of them.
    ///
    /// The attempt has a time limit, because it may be endless for a call that the error of an earlier one would have prevented. A timer of
    /// this task would not do, because queries and nested calls compute without yielding.
    pub(super) async fn call_in_lockstep(
        &mut self,
        arguments: &[(Slot, Value)],
        calls: usize,
    ) -> Result<Returned> {
        let (own, end) = (InterruptFlag::default(), Instant::now() + self.compiled.costs.time_limit(calls));
        let (of_statement, raised) = (std::mem::replace(&mut self.ctx.cancel, own.clone()), own.clone());
        let _watch = SpawnedTask::spawn(async move {
            while Instant::now() < end && !of_statement.load(Ordering::Relaxed) {
                tokio::time::sleep(CANCEL_CHECK).await;
            }
            raised.store(true, Ordering::Relaxed);
        });
        let mut run = Lockstep {
            small_turns: 0,
            frame: self,
            calls: UInt32Array::from_iter_values(0..calls as u32),
            total: calls,
            exits: Vec::new(),
            results: Gathered::new(calls),
            bytes_per_call: 0,
        };
        let body = async { run.body(arguments).await.and_then(|()| check_interrupts()) };
        Interruptible::new(Some(own), Box::pin(body)).await?;
        run.returned()
    }
}

impl<'a> Lockstep<'_, 'a> {
    async fn body(&mut self, arguments: &[(Slot, Value)]) -> Result<()> {
        self.frame.begin(arguments)?;
        if self.frame.is_strict() {
            for (slot, _) in arguments {
                let Some(value) = self.frame.values[*slot].value() else { continue };
                let skipped = self.keep(&is_not_null(&value.array)?)?;
                self.finish(skipped.calls, &self.frame.null_result())?;
            }
        }
        self.block(&self.frame.program.block).await?;
        self.return_implicitly()
    }

    /// Runs a block as if it had no handlers.
    async fn block(&mut self, block: &'a Block) -> Result<()> {
        for declaration in &block.declarations {
            let null = self.frame.undeclare(declaration)?;
            let value = match declaration.default {
                Some(default) => self.value(default).await?,
                None if null.is_none() => continue,
                None => null,
            };
            self.assign(&Target { slot: declaration.slot, field: None }, value)?;
        }
        let earlier = std::mem::take(&mut self.exits);
        self.steps(&block.steps).await?;
        let exited = self.take_exits(|it| it.label.is_some() && it.label == block.label.as_deref());
        self.exits.extend(earlier);
        self.rejoin(exited)
    }

    fn steps(&mut self, steps: &'a [Step]) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for step in steps {
                if self.calls.is_empty() {
                    break;
                }
                check_interrupts()?;
                self.frame.ctx.calls.site.line.store(step.line, Ordering::Relaxed);
                self.action(&step.action).await?;
            }
            Ok(())
        })
    }

    async fn action(&mut self, action: &'a Action) -> Result<()> {
        match action {
            Action::Block(block) => self.block(block).await,
            Action::Assign { target, subscript: None, value } => {
                let value = self.value(*value).await?;
                self.assign(target, value)
            }
            Action::Choose { operand, branches, otherwise } => {
                if let Some((slot, value)) = operand
                    && let Some(value) = self.value(*value).await?
                {
                    self.frame.values[*slot] = Cell::Array(value);
                }
                self.choose(branches, otherwise.as_deref()).await
            }
            Action::Loop { label, over, steps } => self.repeat(label.as_deref(), over, steps).await,
            Action::Exit { continues, label, condition } => {
                let rest = self.keep_where(*condition).await?;
                let group = self.replace(rest);
                if !group.calls.is_empty() {
                    self.exits.push(Exit { continues: *continues, label: label.as_deref(), group });
                }
                Ok(())
            }
            // The calls that are not kept are dismissed.
            Action::Assert { condition, .. } => self.keep_where(Some(*condition)).await.map(drop),
            Action::Return(None) => self.return_implicitly(),
            Action::Return(Some(value)) => {
                self.value(*value).await?.map_or(Ok(()), |it| self.return_values(&self.frame.result(&it)?))
            }
            Action::ReturnNext(None) => self.add_results(self.calls.clone(), &self.frame.outputs()?),
            Action::ReturnNext(Some(value)) => {
                let Some(value) = self.value(*value).await? else { return Ok(()) };
                self.add_results(self.calls.clone(), &self.frame.result(&value)?)
            }
            Action::ReturnQuery(Query::Static(sql)) | Action::Result(sql) => self.return_query(*sql).await,
            Action::Run { query: Query::Static(sql), into, is_strict } if !into.is_empty() => {
                self.select_into(*sql, into, *is_strict).await
            }
            Action::Perform(sql) => self.select_into(*sql, &[], false).await,
            _ => {
                self.dismiss();
                Ok(())
            }
        }
    }

    /// Runs each branch for the calls that take it, and continues with all that reach the end of theirs.
    async fn choose(
        &mut self,
        branches: &'a [(Sql, Vec<Step>)],
        otherwise: Option<&'a [Step]>,
    ) -> Result<()> {
        let mut ended = Vec::new();
        for (condition, steps) in branches {
            let rest = self.keep_where(Some(*condition)).await?;
            self.steps(steps).await?;
            ended.push(self.replace(rest));
        }
        match otherwise {
            Some(steps) => self.steps(steps).await?,
            None => self.dismiss(),
        }
        self.rejoin(ended)
    }

    async fn select_into(&mut self, sql: Sql, into: &[Target], is_strict: bool) -> Result<()> {
        let Some(statement) = self.prepare(sql).await? else { return Ok(()) };
        let Some(rows) = self.first_rows(sql, &statement, 2).await? else { return Ok(()) };
        let found = is_not_null(&rows.array)?;
        let fields = (0..fields_of(&rows.ty).len()).map(|at| Ok(rows.field(at)?.array));
        let rows = Value::records(&rows.ty, fields.collect::<Result<_>>()?, None, rows.array.len())?;
        // A variable may reject the NULLs of the calls that STRICT dismisses, which only ends the attempt.
        self.frame.assign_row(into, &rows)?;
        self.set_found(found.clone());
        if is_strict { self.keep(&found).map(drop) } else { Ok(()) }
    }

    fn set_found(&mut self, found: BooleanArray) {
        let slot = self.frame.found_slot();
        self.frame.values[slot] = Cell::Array(Value::new(SqlType::Bool, Arc::new(found)));
    }

    /// Analyses a statement. Returns `None` if no call remains, or if they are dismissed because the statement is no query.
    async fn prepare(&mut self, sql: Sql) -> Result<Option<Arc<Prepared>>> {
        if self.calls.is_empty() {
            return Ok(None);
        }
        let statement = self.frame.prepare(sql, Wanted::All).await?;
        if statement.plain_query().is_none() {
            self.dismiss();
            return Ok(None);
        }
        Ok(Some(statement))
    }

    /// The values of an expression for the calls that remain after it, or `None` if none does.
    async fn value(&mut self, sql: Sql) -> Result<Option<Value>> {
        let Some(statement) = self.prepare(sql).await? else { return Ok(None) };
        if let Some(record) = self.frame.only_record(&statement) {
            return Ok(Some(record));
        }
        let params = self.parameters(&statement)?;
        let rows = params.first().map_or(1, |it| it.len());
        // The size of such values is known only when their memory is taken already.
        if rows > 1 && statement.makes_long_values {
            self.dismiss();
            return Ok(None);
        }
        if let Some(array) = self.frame.evaluate(&statement, &params, rows)? {
            self.measure(&array)?;
            return Ok(Some(Value { ty: statement.first_type.clone(), array }));
        }
        if fields_of(&statement.row_type).len() != 1 {
            self.dismiss();
            return Ok(None);
        }
        self.first_rows(sql, &statement, 2).await?.map(|rows| rows.field(0)).transpose()
    }

    /// The parameters of a statement. Either all of them have a value for each call, or all have a single one.
    fn parameters(&mut self, statement: &Prepared) -> Result<Vec<ArrayRef>> {
        let params = self.frame.parameters(statement)?;
        let rows = params.iter().map(|it| it.len()).max().unwrap_or(1);
        params.iter().map(|it| self.measure(it).and_then(|()| repeated(it, rows))).collect()
    }

    /// Notes the size of some values, which limits the calls of the next attempt.
    fn measure(&mut self, values: &ArrayRef) -> Result<()> {
        let bytes = array_bytes(values);
        self.bytes_per_call = self.bytes_per_call.max(bytes / values.len());
        check_size(bytes)
    }

    fn assign(&mut self, target: &Target, value: Option<Value>) -> Result<()> {
        match value {
            Some(value) if !self.calls.is_empty() => self.frame.assign(target, &value),
            _ => Ok(()),
        }
    }

    /// Leaves the current calls to run by themselves.
    fn dismiss(&mut self) {
        self.replace(Group::default());
    }

    /// As [`Self::keep`], for an expression. Without one, all calls are kept.
    async fn keep_where(&mut self, condition: Option<Sql>) -> Result<Group> {
        let Some(condition) = condition else { return Ok(Group::default()) };
        let Some(value) = self.value(condition).await? else { return Ok(Group::default()) };
        let holds = value.cast(&SqlType::Bool, &self.frame.ctx)?;
        let holds = holds.as_boolean();
        self.keep(&if holds.null_count() > 0 { prep_null_mask_filter(holds) } else { holds.clone() })
    }

    /// Continues with the current calls and with those of some groups.
    fn rejoin(&mut self, mut groups: Vec<Group>) -> Result<()> {
        if groups.iter().any(|it| !it.calls.is_empty()) {
            groups.push(self.replace(Group::default()));
            self.replace(Group::merged(groups)?);
        }
        Ok(())
    }

    /// Continues with the calls for which a condition holds, and returns the others.
    fn keep(&mut self, holds: &BooleanArray) -> Result<Group> {
        if self.calls.is_empty() || holds.true_count() == holds.len() {
            return Ok(Group::default());
        }
        let all = self.replace(Group::default());
        if holds.true_count() == 0 {
            return Ok(all);
        }
        self.replace(all.part(holds)?);
        all.part(&not(holds)?)
    }

    /// Continues with other calls, and returns the current ones.
    fn replace(&mut self, Group { calls, values }: Group) -> Group {
        let calls = std::mem::replace(&mut self.calls, calls);
        // The variables stay if no call comes, because the declarations of a block still refer to them.
        match self.calls.is_empty() {
            true => Group { calls, values: self.frame.values.clone() },
            false => Group { calls, values: std::mem::replace(&mut self.frame.values, values) },
        }
    }
}
