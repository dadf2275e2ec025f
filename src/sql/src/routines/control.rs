//! Runs the statements of a body in order: blocks with their handlers, conditions and loops.

use super::cell::Cell;
use super::cursors::Opening;
use super::frame::Frame;
use super::lockstep::check_effect;
use super::messages::is_caught;
use super::sql::ResultRows;
use super::value::{Value, mismatch};
use super::wanted::Wanted;
use arrow::array::AsArray;
use arrow::datatypes::Int32Type;
use futures::future::BoxFuture;
use quiver_analyzer::context::TransactionControl;
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use quiver_exec::scalar::{Kind, Scalar};
use quiver_parser::plpgsql::{Action, Block, Iteration, Query, Slot, Sql, Step, Target};
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

/// Where control goes after a statement.
pub(super) enum Flow<'a> {
    Next,
    Exit { continues: bool, label: Option<&'a str> },
    Return(Option<Value>),
}

pub(super) fn null_not_allowed(what: &str) -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{what} cannot be null"))
}

impl<'a> Frame<'a> {
    pub(super) async fn block(&mut self, block: &'a Block) -> Result<Flow<'a>> {
        for declaration in &block.declarations {
            self.declare(declaration).await?;
        }
        let flow = if block.handlers.is_empty() {
            self.steps(&block.steps).await?
        } else {
            Box::pin(self.guarded(block)).await?
        };
        Ok(match flow {
            Flow::Exit { label: label @ Some(_), .. } if label == block.label.as_deref() => Flow::Next,
            flow => flow,
        })
    }

    /// Runs a block that has exception handlers. An error undoes all of the block's work except its assignments.
    async fn guarded(&mut self, block: &'a Block) -> Result<Flow<'a>> {
        self.end_batch().await?;
        let (savepoint, pending, depth) =
            (self.ctx.txn.savepoint(), self.ctx.pending.clone(), self.ctx.settings.next_depth());
        let advisory = self.ctx.session.advisory.lock().await.position();
        self.ctx.settings.savepoint();
        let cursors = self.ctx.calls.cursors.lock().opened;
        let subtransaction = self.ctx.calls.control.as_ref().map(TransactionControl::subtransaction);
        let had_handler = std::mem::replace(&mut self.has_handler, true);
        let done = self.steps(&block.steps).await;
        self.has_handler = had_handler;
        drop(subtransaction);
        if done.is_err() {
            check_interrupts()?;
            self.ctx.txn.rollback_to(savepoint);
            self.ctx.calls.cursors.lock().open.retain(|_, it| it.number <= cursors);
            self.ctx.settings.rollback_to(depth);
            self.ctx.session.advisory.lock().await.back_to(advisory);
            (*self.ctx.pending, self.ctx.modifying_cte) = (pending, None);
        }
        self.ctx.txn.release(savepoint);
        self.ctx.settings.release(depth);
        let Err(error) = done else { return done };
        for handler in &block.handlers {
            if !is_caught(&handler.conditions, &error)? {
                continue;
            }
            // The client never gets this error, but a handler must not hide a refusal from the audit log.
            crate::audit::refusal(self.ctx.settings, self.ctx.session, &error);
            for (slot, text) in block.error_slots.into_iter().zip([error.state().code(), error.message()]) {
                self.values[slot] = Cell::Array(Value::text(Some(text)));
            }
            let outer = self.error.replace(error);
            let handled = self.steps(&handler.steps).await;
            self.error = outer;
            return handled;
        }
        Err(error)
    }

    fn steps(&mut self, steps: &'a [Step]) -> BoxFuture<'_, Result<Flow<'a>>> {
        Box::pin(async move {
            // Every call passes here, even if it has no statement.
            check_interrupts()?;
            tokio::task::consume_budget().await;
            let mut rest = steps;
            loop {
                let step = match self.native_steps(rest) {
                    ControlFlow::Break(flow) => return Ok(flow),
                    ControlFlow::Continue(at) => {
                        let step = &rest[at];
                        rest = &rest[at + 1..];
                        step
                    }
                };
                self.ctx.calls.site.line.store(step.line, Ordering::Relaxed);
                match self.action(&step.action).await? {
                    Flow::Next => {}
                    flow => return Ok(flow),
                }
            }
        })
    }

    /// Runs statements for as long as they are native. Continues with the position of the first one that is not.
    fn native_steps(&mut self, steps: &'a [Step]) -> ControlFlow<Flow<'a>, usize> {
        for (at, step) in steps.iter().enumerate() {
            match self.natively(|frame| frame.native_action(&step.action)) {
                Some(Flow::Next) => {}
                Some(flow) => return ControlFlow::Break(flow),
                None => return ControlFlow::Continue(at),
            }
        }
        ControlFlow::Break(Flow::Next)
    }

    /// Runs a statement without a future. `None` if that is not possible, and nothing has changed.
    fn native_action(&mut self, action: &'a Action) -> Option<Flow<'a>> {
        match action {
            Action::Assign { target: Target { slot, field: None }, subscript: None, value } => {
                self.assign_native(*slot, *value).map(|()| Flow::Next)
            }
            Action::Assign { target: Target { slot, field: None }, subscript: Some((at, _)), value } => {
                self.assign_item_natively(*slot, *at, *value).map(|()| Flow::Next)
            }
            Action::Exit { continues, label, condition } => Some(match self.holds_natively(*condition)? {
                true => Flow::Exit { continues: *continues, label: label.as_deref() },
                false => Flow::Next,
            }),
            Action::Choose { operand: None, branches, otherwise } => {
                let mut chosen = otherwise.as_ref();
                for (condition, steps) in branches {
                    if self.holds_natively(Some(*condition))? {
                        chosen = Some(steps);
                        break;
                    }
                }
                // A longer branch might have to give up after it has changed a variable.
                match chosen?.as_slice() {
                    [] => Some(Flow::Next),
                    [only] => self.native_action(&only.action),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    fn holds_natively(&self, condition: Option<Sql>) -> Option<bool> {
        condition.map_or(Some(true), |it| Some(self.native(it, Kind::Bool)? == Scalar::Bool(true)))
    }

    async fn action(&mut self, action: &'a Action) -> Result<Flow<'a>> {
        if let Action::Raise(_) | Action::EndTransaction { .. } | Action::Open { .. } | Action::Fetch { .. } =
            action
        {
            self.end_batch().await?;
        }
        check_effect(&self.ctx, || {
            matches!(action, Action::Open { .. } | Action::Fetch { .. } | Action::Close(_))
        })?;
        match action {
            Action::Block(block) => return self.block(block).await,
            Action::Assign { target, subscript, value } => {
                let variable = target.field.is_none().then_some(target.slot);
                let is_array = |frame: &Self| match variable.and_then(|slot| frame.values[slot].ty()) {
                    Some(ty) => Ok(ty.is_array()),
                    None => frame.read(target).map(|it| it.ty.is_array()),
                };
                let value = match subscript {
                    None if let Some(slot) = variable
                        && self.append(slot, *value).await? =>
                    {
                        return Ok(Flow::Next);
                    }
                    None => self.value(*value).await?,
                    // Loops fill arrays item by item, so this form needs no plan.
                    Some((at, _)) if is_array(self)? => {
                        let at = self.integer(*at, "array subscript in assignment").await?;
                        let value = self.value(*value).await?;
                        if variable.map_or(Ok(false), |slot| self.assign_item(slot, at, &value))? {
                            return Ok(Flow::Next);
                        }
                        self.read(target)?.with_item(at, &value, &self.ctx)?
                    }
                    Some((_, whole)) => self.value(*whole).await?,
                };
                self.assign(target, &value)?;
            }
            Action::Choose { operand, branches, otherwise } => {
                if let Some((slot, value)) = operand {
                    self.values[*slot] = Cell::Array(self.value(*value).await?);
                }
                for (condition, steps) in branches {
                    if self.holds(Some(*condition)).await? {
                        return self.steps(steps).await;
                    }
                }
                let missing = || {
                    Error::new(SqlState::CASE_NOT_FOUND, "case not found")
                        .with_hint("CASE statement is missing ELSE part.")
                };
                return self.steps(otherwise.as_ref().ok_or_else(missing)?).await;
            }
            Action::Loop { label, over, steps } => {
                let outer = self.is_in_writing_loop;
                let flow = Box::pin(self.repeat(label.as_deref(), over, steps)).await;
                self.is_in_writing_loop = outer;
                return flow;
            }
            Action::Exit { continues, label, condition } => {
                if self.holds(*condition).await? {
                    return Ok(Flow::Exit { continues: *continues, label: label.as_deref() });
                }
            }
            Action::Return(None) => return Ok(Flow::Return(None)),
            Action::Return(Some(value)) => return Ok(Flow::Return(Some(self.value(*value).await?))),
            Action::ReturnNext(None) => self.add_rows(self.outputs()?)?,
            Action::ReturnNext(Some(value)) => {
                let value = self.value(*value).await?;
                self.add_rows(self.result(&value)?)?;
            }
            Action::ReturnQuery(query) => {
                let rows = self.query(query, Wanted::All).await?;
                return self.return_rows(&rows);
            }
            Action::Result(sql) => {
                let rows = self
                    .query(
                        &Query::Static(*sql),
                        if self.callee.routine.returns_set { Wanted::All } else { Wanted::Rows(1) },
                    )
                    .await?;
                return self.return_rows(&rows);
            }
            Action::Run { query, into, is_strict } => self.run_into(query, into, *is_strict).await?,
            Action::Perform(sql) => {
                self.query(&Query::Static(*sql), Wanted::Count).await?;
                self.set_found(self.row_count > 0);
            }
            Action::Raise(raise) => Box::pin(self.raise(raise)).await?,
            Action::EndTransaction { .. } if self.is_in_writing_loop => {
                let message =
                    "cannot perform transaction commands inside a cursor loop that is not read-only";
                return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            Action::EndTransaction { commits } => Box::pin(self.end_transaction(*commits)).await?,
            Action::Open { cursor, query, scrolls } => Box::pin(self.open(*cursor, query, *scrolls)).await?,
            Action::Fetch { cursor, movement, into } => {
                Box::pin(self.fetch(*cursor, *movement, into)).await?
            }
            Action::Close(cursor) => self.close(*cursor)?,
            Action::RaiseAgain => return Err(self.handled_error("RAISE without parameters")?.clone()),
            Action::Assert { condition, message } => self.assert(*condition, *message).await?,
            Action::Diagnostics(items) => {
                for (target, item) in items {
                    self.assign(target, &self.diagnostic(item)?)?;
                }
            }
        }
        Ok(Flow::Next)
    }

    /// Whether a condition is true or absent.
    pub(super) async fn holds(&mut self, condition: Option<Sql>) -> Result<bool> {
        if let Some(holds) = self.natively(|frame| frame.holds_natively(condition)) {
            return Ok(holds);
        }
        let Some(condition) = condition else { return Ok(true) };
        Ok(self.value(condition).await?.cast(&SqlType::Bool, &self.ctx)?.as_boolean().true_count() > 0)
    }

    pub(super) async fn integer(&mut self, sql: Sql, what: &str) -> Result<i32> {
        let value = self.value(sql).await?.cast(&SqlType::Int4, &self.ctx)?;
        value.as_primitive::<Int32Type>().iter().flatten().next().ok_or_else(|| null_not_allowed(what))
    }

    /// Runs the body of a loop once. Returns where control goes if that ends the loop.
    async fn turn(&mut self, own: Option<&str>, steps: &'a [Step]) -> Result<Option<Flow<'a>>> {
        let begun = self.begin_turn(steps);
        self.end_turn(own, steps, begun).await
    }

    /// Runs the native statements at the beginning of a loop's body.
    #[inline]
    fn begin_turn(&mut self, steps: &'a [Step]) -> ControlFlow<Flow<'a>, usize> {
        self.turns = self.turns.wrapping_add(1);
        // `steps` checks for a cancel and yields the thread, so even a native loop goes through it periodically.
        if self.turns == 0 { ControlFlow::Continue(0) } else { self.native_steps(steps) }
    }

    /// Runs what [`Self::begin_turn`] has left of the body.
    async fn end_turn(
        &mut self,
        own: Option<&str>,
        steps: &'a [Step],
        begun: ControlFlow<Flow<'a>, usize>,
    ) -> Result<Option<Flow<'a>>> {
        let flow = match begun {
            ControlFlow::Break(flow) => flow,
            ControlFlow::Continue(at) => self.steps(&steps[at..]).await?,
        };
        Ok(match flow {
            Flow::Next => None,
            Flow::Exit { continues, label } if label.is_none() || label == own => {
                (!continues).then_some(Flow::Next)
            }
            flow => Some(flow),
        })
    }

    /// A FOR loop whose query locks rows or belongs to a cursor variable, so that the body can name it in WHERE CURRENT OF.
    async fn repeat_over_cursor(
        &mut self,
        label: Option<&str>,
        (targets, query): (&[Target], &Query),
        rows: ResultRows,
        steps: &'a [Step],
    ) -> Result<Flow<'a>> {
        let variable = if let Query::OfCursor { cursor, .. } = query { Some(*cursor) } else { None };
        let given = variable.map(|slot| self.unused_name(slot)).transpose()?.flatten();
        let (was_null, no_row) = (given.is_none(), Value::without_row(&rows.ty)?);
        let is_lazy = rows.rest.is_some();
        let name = self.add_cursor(given, rows, Opening::Loop)?;
        let mut found = false;
        let turns = async {
            variable.map_or(Ok(()), |slot| self.set(slot, &Value::text(Some(&name))))?;
            while let Some(row) = self.next_of_loop(&name, variable.is_none()).await? {
                found = true;
                self.assign_row(targets, &row)?;
                if let Some(flow) = self.turn(label, steps).await? {
                    return Ok(flow);
                }
                if is_lazy {
                    self.end_batch().await?;
                }
            }
            if found { Ok(()) } else { self.assign_row(targets, &no_row) }.map(|()| Flow::Next)
        };
        let flow = turns.await;
        self.ctx.calls.cursors.lock().open.remove(&name);
        variable.filter(|_| was_null).map_or(Ok(()), |slot| self.set(slot, &Value::text(None)))?;
        self.set_found(found);
        flow
    }

    /// A FOR loop over integers. A turn whose statements are all native needs no future.
    async fn count(
        &mut self,
        label: Option<&str>,
        slot: Slot,
        [from, to, by]: [i64; 3],
        steps: &'a [Step],
    ) -> Result<Flow<'a>> {
        let (mut next, mut end) = (from, None);
        while end.is_none() && (if by < 0 { next >= to } else { next <= to }) {
            self.values[slot] = Cell::Native(Kind::Int4, Scalar::Int(next));
            next += by;
            match self.begin_turn(steps) {
                ControlFlow::Break(Flow::Next) => {}
                begun => end = self.end_turn(label, steps, begun).await?,
            }
        }
        self.set_found(next != from);
        Ok(end.unwrap_or(Flow::Next))
    }

    async fn repeat(
        &mut self,
        label: Option<&str>,
        over: &'a Iteration,
        steps: &'a [Step],
    ) -> Result<Flow<'a>> {
        let values: Box<dyn Iterator<Item = Result<Value>> + Send> = match over {
            Iteration::While(condition) => {
                while self.holds(*condition).await? {
                    if let Some(flow) = self.turn(label, steps).await? {
                        return Ok(flow);
                    }
                }
                return Ok(Flow::Next);
            }
            Iteration::Range { slot, is_reverse, from, to, by } => {
                let (from, to) = (
                    self.integer(*from, "lower bound of FOR loop").await?,
                    self.integer(*to, "upper bound of FOR loop").await?,
                );
                let by = match by {
                    Some(by) => self.integer(*by, "BY value of FOR loop").await?,
                    None => 1,
                };
                if by <= 0 {
                    let message = "BY value of FOR loop must be greater than zero";
                    return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
                let by = if *is_reverse { -by } else { by };
                return self.count(label, *slot, [from, to, by].map(i64::from), steps).await;
            }
            Iteration::Rows(targets, query) => {
                let is_named = matches!(query, Query::OfCursor { .. });
                let rows =
                    self.query(query, if is_named { Wanted::AsCursor } else { Wanted::AsLoop }).await?;
                if rows.locked.is_some() || is_named {
                    return Box::pin(self.repeat_over_cursor(label, (targets, query), rows, steps)).await;
                }
                self.is_in_writing_loop |= !rows.is_of_query();
                if rows.count == 0 {
                    self.assign_row(targets, &Value::without_row(&rows.ty)?)?;
                }
                Box::new(rows.into_each())
            }
            Iteration::Items(targets, array, slice) => {
                let array = self.value(*array).await?;
                if array.is_null() {
                    return Err(null_not_allowed("FOREACH expression"));
                }
                let items = array.slices(*slice)?;
                if *slice > 0 && !self.read(&targets[0]).is_ok_and(|it| it.ty.is_array()) {
                    return Err(mismatch("FOREACH ... SLICE loop variable must be of an array type"));
                }
                Box::new(items.each().map(Ok))
            }
        };
        let (mut found, mut end) = (false, None);
        for value in values {
            match (over, value?) {
                (Iteration::Items(targets, ..), value) if !value.is_record() => {
                    self.assign(&targets[0], &value)?
                }
                (Iteration::Rows(targets, _) | Iteration::Items(targets, ..), value) => {
                    self.assign_row(targets, &value)?
                }
                _ => {}
            }
            (found, end) = (true, self.turn(label, steps).await?);
            if end.is_some() {
                break;
            }
        }
        self.set_found(found);
        Ok(end.unwrap_or(Flow::Next))
    }
}
