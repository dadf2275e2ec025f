//! One running call: its variables, assignments to them, and the result that it returns.

use super::cell::{Cell, Cells};
use super::control::Flow;
use super::dynamic::KeptStatements;
use super::insert_batch::InsertBatch;
use super::lockstep::{Costs, Joined, check_effect};
use super::record_checks::RecordChecks;
use super::results::Results;
use super::sql::{Prepared, ResultRows};
use super::value::{Value, fields_of, mismatch, repeated};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use parking_lot::Mutex;
use quiver_analyzer::bind::{Binder, DomainChecks, catalog_context, result_columns};
use quiver_analyzer::context::{CallKind, CallSite, Callee, StatementContext};
use quiver_base::{Error, Reservation, Result, SqlState, SqlType, array_bytes, check_interrupts};
use quiver_catalog::{Language, Routine};
use quiver_exec::scalar::{Kind, Native, Scalar, TEXT_BYTES_MAX};
use quiver_parser::plpgsql::{Declaration, Program, Slot, Sql, Target};
use quiver_pg_catalog::routine_signature;
use quiver_types::oids::{told_oid, type_oid};
use quiver_types::without_modifier;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A smaller value of a variable is not counted against the memory limit.
pub(super) const UNCOUNTED_BYTES: usize = TEXT_BYTES_MAX;

/// The type of a variable or a result, with its constraints.
#[derive(Clone)]
struct Declared {
    null: Value,
    domain: Option<Arc<DomainChecks>>,
    /// The checks of the columns, if it is the row type of a table.
    columns: Option<Arc<DomainChecks>>,
    /// Whether a check of the domain calls a routine, which may read any table.
    calls_routine: bool,
    /// Whether a check calls a function that may change something.
    has_effects: bool,
}

impl Declared {
    /// The checks call routines through `site`, which must be that of the routine and not that of its caller.
    fn new(ctx: &StatementContext<'_>, site: &Arc<CallSite>, ty: &SqlType, oid: u32) -> Result<Declared> {
        let database = ctx.txn.database();
        let declared = database.domains.contains_key(&quiver_catalog::domain_of(oid)).then_some(oid);
        let (mut domain, mut columns, mut calls_routine, mut has_effects) = (None, None, false, false);
        let may_have_columns = matches!(ty, SqlType::Record(_)) && !database.domains.is_empty();
        if declared.is_some() || may_have_columns || !database.inner_domains(ty, None).is_empty() {
            let binder = Binder::new(ctx, &[]).calling_through(site.clone());
            domain = DomainChecks::of(&binder, ty, declared)?;
            calls_routine = binder.reads.calls(|_| true);
            has_effects = binder.reads.has_effects() || binder.reads.calls(Routine::is_volatile);
            // This comes last, because it leaves out the conditions that call the interpreter or have effects.
            columns = DomainChecks::of_stored_row(&binder, ty)?;
        }
        Ok(Declared {
            null: Value::null(&Arc::new(ty.clone())),
            domain: domain.map(Arc::new),
            columns: columns.map(Arc::new),
            calls_routine,
            has_effects,
        })
    }

    fn admit(&self, value: &Value, ctx: &StatementContext<'_>) -> Result<Value> {
        let array = value.cast(&self.null.ty, ctx)?;
        self.check(self.domain.as_deref(), &array, ctx)?;
        // As in PostgreSQL, a row that has the table's type already is not checked again.
        self.check(
            self.columns.as_deref().filter(|_| told_oid(&value.ty) != told_oid(&self.null.ty)),
            &array,
            ctx,
        )?;
        Ok(Value { ty: self.null.ty.clone(), array })
    }

    fn check(
        &self,
        checks: Option<&DomainChecks>,
        values: &ArrayRef,
        ctx: &StatementContext<'_>,
    ) -> Result<()> {
        let Some(checks) = checks else { return Ok(()) };
        check_effect(ctx, || self.has_effects)?;
        let _calls = ctx.open_calls(true);
        checks.check_assigned(values)
    }
}

/// The compiled state that all calls of a routine share.
pub(super) struct Compiled {
    /// The analysed form of each fragment that has run.
    pub statements: Vec<Option<Arc<Prepared>>>,
    /// The native form of each of these that has one.
    pub natives: Vec<Option<Native>>,
    /// For each that appends one item to a variable, the variable and the native form of the item.
    pub appended_items: Vec<Option<(Slot, Native)>>,
    /// The form of each query for many calls, and what decides whether calls run together.
    pub joined: Vec<Joined>,
    pub costs: Costs,
    pub executed: KeptStatements,
    pub record_checks: RecordChecks,
    /// The Arrow type of a call's result.
    pub value_type: DataType,
    /// The type of each variable, once its declaration has run. A `record` has none, and takes the type of each value.
    declared: Vec<Option<Declared>>,
    /// The variables that have turned out to be a `record`.
    records: Vec<Slot>,
    /// The variable and the type of each argument.
    inputs: Vec<(Slot, Arc<SqlType>)>,
    result: Declared,
    row_type: Arc<SqlType>,
}

impl Compiled {
    pub(super) fn new(
        ctx: &StatementContext<'_>,
        site: &Arc<CallSite>,
        callee: &Callee,
        program: &Program,
    ) -> Result<Compiled> {
        let (mut declared, mut inputs) = (vec![None; program.variables.len()], Vec::new());
        let parameters = callee
            .routine
            .parameters
            .iter()
            .zip(&callee.parameters)
            .map(|(it, ty)| (ty, it.ty, it.mode.is_input()));
        let others =
            callee.predefined.iter().map(|(_, ty)| (ty, 0, true)).chain([(&SqlType::Bool, 0, false)]);
        for (slot, (ty, oid, is_input)) in parameters.chain(others).enumerate() {
            let own = Declared::new(ctx, site, ty, oid)?;
            if is_input {
                inputs.push((
                    slot,
                    if own.domain.is_some() { Arc::new(without_modifier(ty)) } else { own.null.ty.clone() },
                ));
            }
            declared[slot] = Some(own);
        }
        let result = Declared::new(ctx, site, &callee.result, callee.routine.result)?;
        program.results.iter().for_each(|slot| declared[*slot] = Some(result.clone()));
        Ok(Compiled {
            statements: vec![None; program.fragments.len()],
            value_type: callee.value_type().arrow_type(),
            declared,
            records: Vec::new(),
            inputs,
            result,
            row_type: Arc::new(SqlType::Record(Box::new(callee.row_type()))),
            natives: vec![None; program.fragments.len()],
            appended_items: vec![None; program.fragments.len()],
            joined: vec![Joined::default(); program.fragments.len()],
            costs: Costs::default(),
            executed: KeptStatements::default(),
            record_checks: RecordChecks::default(),
        })
    }

    /// Whether an assignment or a result may call a routine, as far as the variables have been declared.
    pub(super) fn has_calling_checks(&self) -> bool {
        self.declared.iter().flatten().chain([&self.result]).any(|it| it.calls_routine)
    }

    /// The arguments of some calls, each with its variable. A plan may carry a value in another Arrow type than the usual one.
    pub(super) fn arguments(&self, args: &[ArrayRef]) -> Result<Vec<(Slot, Value)>> {
        let typed = |((slot, ty), array): (&(Slot, Arc<SqlType>), &ArrayRef)| {
            Ok((
                *slot,
                Value { ty: ty.clone(), array: quiver_base::numeric::convert(array, &ty.arrow_type())? },
            ))
        };
        self.inputs.iter().zip(args).map(typed).collect()
    }
}

/// The state of one call.
pub(super) struct Frame<'a> {
    pub ctx: StatementContext<'a>,
    pub callee: &'a Callee,
    pub program: &'a Arc<Program>,
    pub compiled: &'a mut Compiled,
    /// The value of each variable.
    pub values: Vec<Cell>,
    /// The number of rows of the last statement.
    pub row_count: usize,
    /// The error that the current handler deals with.
    pub error: Option<Error>,
    /// The number of iterations of all loops, modulo 256.
    pub turns: u8,
    /// Whether a loop over the rows of a statement that writes is running.
    pub is_in_writing_loop: bool,
    /// Whether a block with handlers is running.
    pub has_handler: bool,
    /// The rows that this call and the earlier ones of its batch have yet to insert.
    pub batch: &'a mut Option<InsertBatch>,
    /// The results of this call and of the earlier ones of its batch.
    results: &'a mut Results,
    /// The memory of the large variables.
    pub memory: BTreeMap<Slot, Reservation>,
    /// The random numbers that the scalar evaluator has drawn for the current statement.
    drawn: Mutex<Vec<f64>>,
}

impl<'a> Frame<'a> {
    pub(super) fn new(
        ctx: StatementContext<'a>,
        callee: &'a Callee,
        program: &'a Arc<Program>,
        compiled: &'a mut Compiled,
        results: &'a mut Results,
        batch: &'a mut Option<InsertBatch>,
    ) -> Frame<'a> {
        let values = compiled
            .declared
            .iter()
            .map(|it| it.as_ref().map_or(Cell::Unassigned, |it| Cell::Array(it.null.clone())))
            .collect();
        ctx.calls.site.line.store(0, Ordering::Relaxed);
        Frame {
            results,
            ctx,
            callee,
            program,
            compiled,
            values,
            row_count: 0,
            error: None,
            turns: 0,
            is_in_writing_loop: false,
            has_handler: false,
            batch,
            memory: BTreeMap::new(),
            drawn: Mutex::default(),
        }
    }

    /// Runs the body, and adds its value or its rows to the results. `is_last` says that no other call of the batch follows.
    pub(super) async fn call(&mut self, arguments: &[(Slot, Value)], is_last: bool) -> Result<()> {
        let routine = &self.callee.routine;
        let is_skipped = self.is_strict() && arguments.iter().any(|(_, it)| it.is_null());
        let mut result = match is_skipped {
            true => Ok(self.null_result()),
            false => self.run(arguments).await,
        };
        // An INSERT that is not written yet would have failed first.
        let ends_batch = if result.is_ok() { is_last } else { check_interrupts().is_ok() };
        if ends_batch {
            result = self.end_batch().await.and(result);
        }
        let result = result.map_err(|error| error.raised_in(&self.whereabouts()))?;
        match self.callee.kind {
            CallKind::Rows if routine.returns_set => Ok(()),
            CallKind::Rows => self.add_rows(result),
            _ => self.results.push(result.array, &self.ctx),
        }
    }

    /// Whether a NULL argument makes the result NULL.
    pub(super) fn is_strict(&self) -> bool {
        self.callee.routine.is_strict && self.callee.kind != CallKind::Trigger
    }

    pub(super) fn null_result(&self) -> Value {
        self.compiled.result.null.clone()
    }

    /// Assigns the arguments to their variables.
    pub(super) fn begin(&mut self, arguments: &[(Slot, Value)]) -> Result<()> {
        for (slot, value) in arguments {
            self.values[*slot] = Cell::Array(self.admitted(*slot, value)?);
        }
        self.set_found(false);
        Ok(())
    }

    async fn run(&mut self, arguments: &[(Slot, Value)]) -> Result<Value> {
        self.begin(arguments)?;
        match self.block(&self.program.block).await? {
            Flow::Return(Some(value)) => self.result(&value),
            _ => self.implicit_result(),
        }
    }

    /// The result of a body that has ended without returning a value.
    pub(super) fn implicit_result(&self) -> Result<Value> {
        let routine = &self.callee.routine;
        if routine.returns_set || routine.language == Language::Sql {
            Ok(self.null_result())
        } else if routine.result == Routine::VOID || routine.outputs().next().is_some() {
            self.outputs()
        } else {
            let message = "control reached end of function without RETURN";
            Err(Error::new(SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message))
        }
    }

    /// The line that describes this call in an error's context.
    pub(super) fn whereabouts(&self) -> String {
        self.call_stack().next().unwrap_or_default()
    }

    /// Such a line for this call and for each call around it.
    pub(super) fn call_stack(&self) -> impl Iterator<Item = String> {
        self.ctx.calls.stack().map(|(routine, kind, line)| match (kind, routine.language) {
            (CallKind::Condition, _) => format!("WHEN condition of trigger \"{}\"", routine.name),
            (CallKind::Block, _) => format!("PL/pgSQL function {} line {line}", routine.name),
            (_, Language::Plpgsql) => format!(
                "PL/pgSQL function {} line {line}",
                routine_signature(&catalog_context(&self.ctx), routine)
            ),
            (_, Language::Sql) => format!("SQL function \"{}\"", routine.name),
        })
    }

    /// The value of RETURN as the type of the result.
    pub(super) fn result(&self, value: &Value) -> Result<Value> {
        match &self.callee.result {
            SqlType::Void => Ok(self.null_result()),
            SqlType::Record(row) if !value.is_null() && fields_of(&value.ty).len() != row.fields.len() => {
                Err(mismatch("returned record type does not match expected record type"))
            }
            _ => self.compiled.result.admit(value, &self.ctx),
        }
    }

    /// The result that the output parameters make up.
    pub(super) fn outputs(&self) -> Result<Value> {
        let routine = &self.callee.routine;
        let mut values = routine
            .parameters
            .iter()
            .zip(&self.values)
            .filter(|(it, _)| it.mode.is_output())
            .filter_map(|(_, cell)| cell.value());
        match routine.result {
            Routine::RECORD => {
                let values: Vec<Value> = values.collect();
                let rows = values.iter().map(|it| it.array.len()).max().unwrap_or(1);
                let columns = values.iter().map(|it| repeated(&it.array, rows)).collect::<Result<_>>()?;
                Value::records(&self.compiled.row_type, columns, None, rows)
            }
            _ => Ok(values.next().unwrap_or_else(|| Value::text(Some("")))),
        }
    }

    /// Adds values of the result's type to the rows that the call returns.
    pub(super) fn add_rows(&mut self, values: Value) -> Result<()> {
        self.results.push(self.as_rows(values)?, &self.ctx)
    }

    /// Values of the result's type as the rows of a function in FROM.
    pub(super) fn as_rows(&self, values: Value) -> Result<ArrayRef> {
        let count = values.array.len();
        Ok(match values.is_record() {
            true => values.array,
            false => Value::records(&self.compiled.row_type, vec![values.array], None, count)?.array,
        })
    }

    /// Returns the rows of RETURN QUERY, or of the last statement of an SQL function.
    pub(super) fn return_rows(&mut self, rows: &ResultRows) -> Result<Flow<'a>> {
        if self.callee.routine.language == Language::Plpgsql && rows.columns().is_none() {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "query does not return tuples"));
        }
        let is_one_value = self.returns_only_field(&rows.ty)?;
        let value = |records: Value| if is_one_value { records.field(0) } else { Ok(records) };
        if !self.callee.routine.returns_set {
            return Ok(Flow::Return(Some(value(rows.first()?)?)));
        }
        for records in rows.batches() {
            self.add_rows(self.result(&value(records?)?)?)?;
        }
        self.set_found(self.row_count > 0);
        Ok(Flow::Next)
    }

    /// Checks that a query's rows fit the result. Returns whether the result is their only field instead of the whole row.
    pub(super) fn returns_only_field(&self, row: &SqlType) -> Result<bool> {
        let given: Vec<SqlType> = fields_of(row).iter().map(|(_, ty)| ty.clone()).collect();
        let wanted = match self.callee.routine.language {
            Language::Sql => result_columns(self.callee, &given)?,
            Language::Plpgsql => self.exact_columns(&given)?,
        };
        Ok(wanted == std::slice::from_ref(&self.callee.result))
    }

    /// The columns of the result. RETURN QUERY must give exactly their types.
    fn exact_columns(&self, given: &[SqlType]) -> Result<Vec<SqlType>> {
        let wanted: Vec<SqlType> =
            fields_of(&self.compiled.row_type).iter().map(|(_, ty)| ty.clone()).collect();
        let detail = match given.iter().zip(&wanted).position(|(a, b)| type_oid(a) != type_oid(b)) {
            Some(at) => format!(
                "Returned type {} does not match expected type {} in column {}.",
                given[at],
                wanted[at],
                at + 1
            ),
            None if given.len() == wanted.len() => return Ok(wanted),
            None => format!(
                "Number of returned columns ({}) does not match expected column count ({}).",
                given.len(),
                wanted.len()
            ),
        };
        Err(mismatch("structure of query does not match function result type").with_detail(detail))
    }

    /// The variable FOUND.
    pub(super) fn found_slot(&self) -> Slot {
        self.callee.parameters.len() + self.callee.predefined.len()
    }

    pub(super) fn set_found(&mut self, found: bool) {
        let slot = self.found_slot();
        self.values[slot] = Cell::Native(Kind::Bool, Scalar::Bool(found));
    }

    /// What the scalar evaluator reads.
    pub(super) fn cells(&self) -> Cells<'_> {
        let random = (!self.ctx.calls.is_tentative).then_some(&self.ctx.session.random);
        Cells { values: &self.values, random, drawn: &self.drawn }
    }

    /// Makes an attempt with the scalar evaluator. If it gives up, the general path gets the random numbers that it has drawn.
    #[inline]
    pub(super) fn natively<T>(&mut self, attempt: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let result = attempt(self);
        let drawn = self.drawn.get_mut();
        if result.is_none() && !drawn.is_empty() {
            self.ctx.session.random.put_back(drawn);
        }
        drawn.clear();
        result
    }

    /// The value of an expression as a kind, if it can be computed natively.
    pub(super) fn native(&self, Sql(at): Sql, kind: Kind) -> Option<Scalar> {
        self.compiled.natives[at].as_ref()?.evaluate(&self.cells())?.cast(kind)
    }

    /// The type of a variable, unless it is a `record` or has constraints to check.
    pub(super) fn unconstrained_type(&self, slot: Slot) -> Option<&Arc<SqlType>> {
        self.compiled.declared[slot].as_ref().filter(|it| it.domain.is_none()).map(|it| &it.null.ty)
    }

    /// Runs an assignment natively. `None` if that is not possible, and nothing has changed.
    pub(super) fn assign_native(&mut self, slot: Slot, Sql(at): Sql) -> Option<()> {
        let Some(kind) = Kind::of(self.unconstrained_type(slot)?) else {
            return self.append_natively(slot, Sql(at));
        };
        let value = Cell::computed(self.compiled.natives[at].as_ref()?, &self.cells(), kind)?;
        match value {
            Cell::Native(_, Scalar::Null) if self.program.not_null.contains(&slot) => return None,
            Cell::Native(..) => {}
            _ => drop(self.memory.remove(&slot)),
        }
        self.values[slot] = value;
        Some(())
    }

    /// Resolves the type of a variable, unless an earlier call has.
    pub(super) fn resolve(&mut self, declaration: &Declaration) -> Result<()> {
        let &Declaration { slot, ref ty, like, .. } = declaration;
        let declared = match like {
            _ if self.compiled.declared[slot].is_some() || self.compiled.records.contains(&slot) => {
                return Ok(());
            }
            Some(other) => self.compiled.declared[other].clone(),
            None => match Binder::new(&self.ctx, &[]).variable_type(ty)? {
                (oid, Some(ty)) => Some(Declared::new(&self.ctx, &self.ctx.calls.site, &ty, oid)?),
                (Routine::RECORD, None) => {
                    self.compiled.records.push(slot);
                    None
                }
                _ => return Err(Error::unsupported("a variable of a pseudo-type")),
            },
        };
        self.compiled.declared[slot] = declared;
        Ok(())
    }

    /// Empties a variable for its declaration. Returns the NULL of its type, unless it is a `record`.
    pub(super) fn undeclare(&mut self, declaration: &Declaration) -> Result<Option<Value>> {
        self.resolve(declaration)?;
        self.values[declaration.slot] = Cell::Unassigned;
        Ok(self.compiled.declared[declaration.slot].as_ref().map(|it| it.null.clone()))
    }

    pub(super) async fn declare(&mut self, declaration: &Declaration) -> Result<()> {
        let null = self.undeclare(declaration)?;
        if self.compiled.declared[declaration.slot].as_ref().is_some_and(|it| it.calls_routine) {
            self.end_batch().await?;
        }
        let value = match (declaration.default, null) {
            (Some(default), _) => self.value(default).await?,
            (None, Some(null)) => null,
            (None, None) => return Ok(()),
        };
        self.set(declaration.slot, &value)
    }

    fn admitted(&self, slot: Slot, value: &Value) -> Result<Value> {
        match (&self.compiled.declared[slot], self.values[slot].ty()) {
            _ if self.program.not_null.contains(&slot) && value.array.logical_null_count() > 0 => {
                let message = format!(
                    "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                    self.program.variables[slot]
                );
                Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
            }
            (Some(declared), _) => declared.admit(value, &self.ctx),
            (None, Some(old)) if !value.is_record() => {
                Ok(Value { ty: old.clone(), array: value.cast(old, &self.ctx)? })
            }
            (None, _) => Ok(value.clone()),
        }
    }

    pub(super) fn set(&mut self, slot: Slot, value: &Value) -> Result<()> {
        let value = self.admitted(slot, value)?;
        self.memory.remove(&slot);
        let bytes = array_bytes(&value.array);
        if bytes > UNCOUNTED_BYTES {
            self.memory.insert(slot, self.ctx.memory.try_reserve("the variables of a function", bytes)?);
        }
        self.values[slot] = Cell::Array(value);
        Ok(())
    }

    /// The variable of a target, and the position of the field that it names.
    fn locate(&self, target: &Target) -> Result<(Value, Option<usize>)> {
        let name = &self.program.variables[target.slot];
        let value = self.values[target.slot].value().ok_or_else(|| {
            Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("record \"{name}\" is not assigned yet"),
            )
        })?;
        let position = |field: &String| {
            fields_of(&value.ty).iter().position(|(it, _)| it == field).ok_or_else(|| {
                Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{name}\" has no field \"{field}\""))
            })
        };
        let field = target.field.as_ref().map(position).transpose()?;
        Ok((value, field))
    }

    pub(super) fn read(&self, target: &Target) -> Result<Value> {
        let (value, field) = self.locate(target)?;
        field.map_or_else(|| Ok(value.clone()), |at| value.field(at))
    }

    pub(super) fn assign(&mut self, target: &Target, value: &Value) -> Result<()> {
        match target.field.as_ref().map(|_| self.locate(target)).transpose()? {
            Some((record, Some(at))) => {
                let record = record.with_field(at, value, &self.ctx)?;
                let checks = match &self.compiled.declared[target.slot] {
                    Some(declared) => declared.columns.clone(),
                    None => self.compiled.record_checks.of(&record.ty, &self.ctx)?,
                };
                if let Some(checks) = checks.as_ref().and_then(|it| it.of_field(at)) {
                    let _calls = self.ctx.open_calls(true);
                    checks.check_assigned(record.array.as_struct().column(at))?;
                }
                self.set(target.slot, &record)
            }
            _ => self.set(target.slot, value),
        }
    }

    /// Assigns a row to one record variable, or field by field to several targets.
    pub(super) fn assign_row(&mut self, targets: &[Target], row: &Value) -> Result<()> {
        let (record, wanted) = match targets {
            [Target { slot, field: None }] => match &self.compiled.declared[*slot] {
                Some(it) if !it.null.is_record() => (None, 1),
                it => (Some(*slot), fields_of(it.as_ref().map_or(&row.ty, |it| &it.null.ty)).len()),
            },
            _ => (None, targets.len()),
        };
        if !targets.is_empty() && wanted != fields_of(&row.ty).len() {
            let message = "number of source and target fields in assignment does not match";
            self.extra_check("strict_multi_assignment", SqlState::DATATYPE_MISMATCH, message)?;
        }
        match record {
            Some(slot) => self.set(slot, row),
            None => {
                targets.iter().enumerate().try_for_each(|(at, target)| self.assign(target, &row.field(at)?))
            }
        }
    }
}
