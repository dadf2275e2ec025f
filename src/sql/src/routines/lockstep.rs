//! Runs many calls of a function together. Each variable holds an array with a value for each call, so each statement runs only once.
//!
//! The function must have no effects, so that a call can be started again without anybody noticing. A call that reaches a statement which is
//! not supported here leaves its group, and runs by itself later. After an error all calls do, and so report or handle it as usual.

mod costs;
mod groups;
mod loops;
mod queries;

pub(super) use costs::Costs;
pub(super) use queries::Joined;

use super::cell::Cell;
use super::frame::Frame;
use super::sql::{Prepared, Wanted};
use super::value::{Value, check_size, fields_of, repeated};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::{interleave, is_not_null, not, prep_null_mask_filter};
use futures::future::BoxFuture;
use groups::Group;
use loops::{Allowance, Exit};
use quiver_analyzer::bind::result_columns;
use quiver_base::{Result, SqlType, array_bytes, check_interrupts};
use quiver_parser::plpgsql::{Action, Block, Query, Slot, Sql, Step, Target};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The outcome of consecutive calls.
pub(super) struct Returned {
    /// A result for each call.
    pub results: ArrayRef,
    /// The positions of the calls that have yet to run by themselves, in ascending order. Their results are NULL.
    pub unfinished: Vec<usize>,
    /// The size of the largest variable or result, divided by the number of its calls.
    pub bytes_per_call: usize,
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
    allowance: Allowance,
    /// The positions and the results of the calls that have returned.
    returned: Vec<(UInt32Array, ArrayRef)>,
    bytes_per_call: usize,
}

impl Frame<'_> {
    /// Runs the body for so many calls. An argument with a single value serves all of them.
    pub(super) async fn call_in_lockstep(
        &mut self,
        arguments: &[(Slot, Value)],
        calls: usize,
    ) -> Result<Returned> {
        let mut run = Lockstep {
            allowance: Allowance::new(calls, self.compiled.costs.time_limit(calls)),
            frame: self,
            calls: UInt32Array::from_iter_values(0..calls as u32),
            total: calls,
            exits: Vec::new(),
            returned: Vec::new(),
            bytes_per_call: 0,
        };
        run.body(arguments).await?;
        let null = run.frame.null_result();
        let (mut parts, mut sources) = (vec![null.array.as_ref()], vec![(0, 0); calls]);
        for (positions, results) in &run.returned {
            for (at, call) in positions.values().iter().enumerate() {
                sources[*call as usize] = (parts.len(), at);
            }
            parts.push(results.as_ref());
        }
        let is_in_order = sources.iter().enumerate().all(|(call, source)| *source == (parts.len() - 1, call));
        Ok(Returned {
            results: match run.returned.last() {
                Some((_, results)) if is_in_order => results.clone(),
                _ => interleave(&parts, &sources)?,
            },
            unfinished: (0..calls).filter(|call| sources[*call].0 == 0).collect(),
            bytes_per_call: run.bytes_per_call,
        })
    }
}

impl<'a> Lockstep<'_, 'a> {
    async fn body(&mut self, arguments: &[(Slot, Value)]) -> Result<()> {
        self.frame.begin(arguments)?;
        if self.frame.is_strict() {
            for (slot, _) in arguments {
                let Some(value) = self.frame.values[*slot].value() else { continue };
                let skipped = self.keep(&is_not_null(&value.array)?)?;
                let nulls = repeated(&self.frame.null_result().array, skipped.calls.len())?;
                self.returned.push((skipped.calls, nulls));
            }
        }
        self.block(&self.frame.program.block).await?;
        self.finish_without_value()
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
                // The check of a domain may call any function.
                if self.calls.is_empty() || self.frame.compiled.has_calling_checks() {
                    return self.dismiss();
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
            Action::Assert { condition, .. } => self.keep_where(Some(*condition)).await.map(drop),
            Action::Return(None) => self.finish_without_value(),
            Action::Return(Some(value)) => {
                let value = self.value(*value).await?;
                self.finish(value)
            }
            Action::Result(sql) => {
                let Some(statement) = self.prepare(*sql).await? else { return Ok(()) };
                let Some(rows) = self.first_rows(*sql, &statement, 1).await? else { return Ok(()) };
                let given: Vec<SqlType> = fields_of(&rows.ty).iter().map(|(_, ty)| ty.clone()).collect();
                let callee = self.frame.callee;
                let is_one_value = result_columns(callee, &given)? == std::slice::from_ref(&callee.result);
                self.finish(Some(if is_one_value { rows.field(0)? } else { rows }))
            }
            Action::Run { query: Query::Static(sql), into, is_strict } if !into.is_empty() => {
                self.select_into(*sql, into, *is_strict).await
            }
            Action::Perform(sql) => self.select_into(*sql, &[], false).await,
            _ => self.dismiss(),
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
            None => self.dismiss()?,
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
        let slot = self.frame.found_slot();
        self.frame.values[slot] = Cell::Array(Value::new(SqlType::Bool, Arc::new(found.clone())));
        if is_strict { self.keep(&found).map(drop) } else { Ok(()) }
    }

    /// Analyses a statement. Returns `None` if no call remains, or if they are dismissed because the statement may have an effect.
    async fn prepare(&mut self, sql: Sql) -> Result<Option<Arc<Prepared>>> {
        if self.calls.is_empty() {
            return Ok(None);
        }
        let statement = self.frame.prepare(sql, Wanted::All).await?;
        let analyzed = &statement.analyzed;
        let has_effect = analyzed.calls_volatile() || analyzed.has_effects() || analyzed.is_locking_query();
        if has_effect || statement.plain_query().is_none() {
            return self.dismiss();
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
        if let Some(array) = statement.analyzed.evaluate(&mut self.frame.ctx, &params, rows)? {
            self.measure(&array)?;
            return Ok(Some(Value { ty: statement.first_type.clone(), array }));
        }
        if fields_of(&statement.row_type).len() != 1 {
            return self.dismiss();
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

    /// Returns from the current calls.
    fn finish(&mut self, value: Option<Value>) -> Result<()> {
        let Some(value) = value else { return Ok(()) };
        self.return_results(&self.frame.result(&value)?)
    }

    fn finish_without_value(&mut self) -> Result<()> {
        if self.calls.is_empty() { Ok(()) } else { self.return_results(&self.frame.implicit_result()?) }
    }

    fn return_results(&mut self, results: &Value) -> Result<()> {
        let Group { calls, .. } = self.replace(Group::default());
        let results = repeated(&results.array, calls.len())?;
        self.returned.push((calls, results));
        Ok(())
    }

    /// Leaves the current calls to run by themselves, and returns the outcome of a statement without calls.
    fn dismiss<T: Default>(&mut self) -> Result<T> {
        self.replace(Group::default());
        Ok(T::default())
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
