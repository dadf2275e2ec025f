//! Runs many calls of a function together. Each variable holds an array with a value for each call, so each statement runs only once.
//!
//! The function must have no effects, so that a call can be started again without anybody noticing. A call that reaches a statement which is
//! not supported here leaves its group, and runs by itself later. After an error all calls do, and so report or handle it as usual.

mod costs;
mod groups;
mod queries;

pub(super) use costs::Costs;
pub(super) use queries::Joined;

use super::cell::Cell;
use super::frame::Frame;
use super::sql::{Prepared, Wanted};
use super::value::{Value, fields_of, repeated};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::{interleave, is_not_null, not};
use futures::future::BoxFuture;
use groups::Group;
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
        let positions = UInt32Array::from_iter_values(0..calls as u32);
        let mut run = Lockstep { frame: self, calls: positions, returned: Vec::new(), bytes_per_call: 0 };
        run.body(arguments).await?;
        let null = run.frame.null_result();
        let (mut parts, mut sources) = (vec![null.array.as_ref()], vec![(0, 0); calls]);
        for (positions, results) in &run.returned {
            for (at, call) in positions.values().iter().enumerate() {
                sources[*call as usize] = (parts.len(), at.min(results.len() - 1));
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
                self.returned.push((skipped.calls, self.frame.null_result().array));
            }
        }
        self.block(&self.frame.program.block).await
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
        self.steps(&block.steps).await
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
            let Some(value) = self.value(*condition).await? else { break };
            let holds = value.cast(&SqlType::Bool, &self.frame.ctx)?;
            let rest = self.keep(&holds.as_boolean().iter().map(|it| Some(it == Some(true))).collect())?;
            self.steps(steps).await?;
            ended.push(self.replace(rest));
        }
        match otherwise {
            Some(steps) => self.steps(steps).await?,
            None => self.dismiss()?,
        }
        ended.push(self.replace(Group::default()));
        self.replace(Group::merged(ended)?);
        Ok(())
    }

    async fn select_into(&mut self, sql: Sql, into: &[Target], is_strict: bool) -> Result<()> {
        let Some(statement) = self.prepare(sql).await? else { return Ok(()) };
        // A mismatch may raise a warning in each call.
        if self.frame.wanted_fields(into, &statement.row_type).1 != fields_of(&statement.row_type).len() {
            return self.dismiss();
        }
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
            return Ok(Some(self.measured(Value { ty: statement.first_type.clone(), array })));
        }
        if fields_of(&statement.row_type).len() != 1 {
            return self.dismiss();
        }
        self.first_rows(sql, &statement, 2).await?.map(|rows| rows.field(0)).transpose()
    }

    /// The parameters of a statement. Either all of them have a value for each call, or all have a single one.
    fn parameters(&self, statement: &Prepared) -> Result<Vec<ArrayRef>> {
        let params = self.frame.parameters(statement)?;
        let rows = params.iter().map(|it| it.len()).max().unwrap_or(1);
        params.iter().map(|it| repeated(it, rows)).collect()
    }

    fn measured(&mut self, value: Value) -> Value {
        self.bytes_per_call = self.bytes_per_call.max(array_bytes(&value.array) / value.array.len());
        value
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
        let results = self.frame.result(&value)?.array;
        let Group { calls, .. } = self.replace(Group::default());
        self.returned.push((calls, results));
        Ok(())
    }

    /// Leaves the current calls to run by themselves, and returns the outcome of a statement without calls.
    fn dismiss<T: Default>(&mut self) -> Result<T> {
        self.replace(Group::default());
        Ok(T::default())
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
