//! Runs the SQL statements and expressions of a body. Each is analysed once, with the variables that it names as parameters, and
//! then runs like a prepared statement, including its privilege and policy checks.

use super::cell::Cell;
use super::frame::Frame;
use super::items::Append;
use super::lockstep::{Joined, check_effect};
use super::value::{Value, detached, fields_of, scalar};
use super::wanted::Wanted;
use crate::outcome::Outcome;
use crate::statement::{self, Analyzed, without_hidden_values, writing_command};
use arrow::array::ArrayRef;
use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNode;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use futures::StreamExt;
use futures::future::BoxFuture;
use quiver_analyzer::bind::literal;
use quiver_analyzer::bind::param_index;
use quiver_analyzer::context::{CallKind, CursorPlace, VariableUse, Variables};
use quiver_base::RowStore;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_catalog::Database;
use quiver_exec::scalar::{Kind, NATIVE_FUNCTIONS, Native, Variable};
use quiver_exec::{CursorRows, Rows, makes_long_value};
use quiver_functions::{quote_ident, quote_literal};
use quiver_parser::ddl::Ddl;
use quiver_parser::plpgsql::{Query, Slot, Sql, Target};
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Parsed, Statement, folded, idents, parse};
use quiver_pg_catalog::built_in_routines;
use quiver_settings::SetScope;
use quiver_types::from_datafusion;
use std::ops::ControlFlow;
use std::sync::Arc;

pub(super) const QUERY_ROWS: &str = "the rows of a query in a function";

/// An analysed statement.
pub(super) struct Prepared {
    pub analyzed: Analyzed,
    pub variables: Option<Arc<Variables>>,
    pub used: Vec<VariableUse>,
    /// The variable, if the statement is an expression that consists of nothing else, as in `RETURN NEW`.
    only_variable: Option<Slot>,
    /// Set if the statement is an expression that appends to a variable.
    pub append: Option<Append>,
    /// Whether the statement is an expression whose values may be far longer than its variables.
    pub makes_long_values: bool,
    /// The type of the statement's rows, and that of their first column.
    pub row_type: Arc<SqlType>,
    pub first_type: Arc<SqlType>,
}

impl Prepared {
    pub(super) fn new(analyzed: Analyzed, variables: Option<Arc<Variables>>) -> Arc<Prepared> {
        let used = variables.as_ref().map(|it| it.used.lock().clone()).unwrap_or_default();
        let columns = analyzed.columns.iter().flat_map(|it| CursorPlace::visible_columns(it));
        let fields: Vec<_> =
            columns.map(|it| (it.name().clone(), SqlType::of_field(it).unwrap_or(SqlType::Text))).collect();
        let first_type = Arc::new(fields.first().map_or(SqlType::Text, |(_, ty)| ty.clone()));
        let is_name = |it: &ast::Expr| match it {
            ast::Expr::Identifier(_) => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        };
        let only_variable = match (used.as_slice(), &analyzed.parsed.statement) {
            ([VariableUse { slot, field: None }], Statement::Plannable(tree))
                if ast::visit_expressions(tree, is_name).is_continue() =>
            {
                matches!(analyzed.only_expression().map(Expr::unalias), Some(Expr::Placeholder(_)))
                    .then_some(*slot)
            }
            _ => None,
        };
        let makes_long_values = (analyzed.only_expression())
            .is_some_and(|value| matches!(value.exists(|it| Ok(makes_long_value(it))), Ok(true)));
        Arc::new(Prepared {
            only_variable,
            makes_long_values,
            append: Append::of(&analyzed, &used),
            analyzed,
            variables,
            used,
            row_type: Arc::new(SqlType::Record(Box::new(RecordType { oid: None, fields }))),
            first_type,
        })
    }

    fn tree(&self) -> Option<&ast::Statement> {
        match &self.analyzed.parsed.statement {
            Statement::Plannable(tree) => Some(tree),
            _ => None,
        }
    }

    /// The native form is kept without further checks, so the expression may name only functions that always mean the same. Any
    /// other one may have been inlined or folded into a constant, and can be replaced or revoked.
    fn native(&self, value: &Expr, cells: &[Cell], database: &Database) -> Option<Native> {
        let is_fixed = |name: String| {
            NATIVE_FUNCTIONS.contains(&name.as_str()) && database.routines.named(&name).next().is_none()
        };
        let call = ast::visit_expressions(self.tree()?, |it| match it {
            ast::Expr::Function(call)
                if !idents(&call.name).last().is_some_and(|it| is_fixed(folded(it))) =>
            {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        let variable = |name: &str| match *self.used.get(param_index(name)?)? {
            VariableUse { slot, field: None } => Some(Variable::Whole(slot)),
            VariableUse { slot, field: Some(at) } => {
                Some(Variable::Field(slot, cells[slot].ty()?.clone(), at))
            }
        };
        Native::of(value, &variable).filter(|_| call.is_continue())
    }

    /// The query with a LIMIT, if it has none and would otherwise lock rows, or call a function for rows, that are then discarded.
    fn limited(&self, rows: usize) -> Option<Parsed> {
        let query = self.plain_query()?;
        let is_unlimited = query.limit_clause.is_none() && query.fetch.is_none();
        let has_from = query.body.as_select().is_none_or(|it| !it.from.is_empty());
        // A function may fail on a later row. A sort reads all rows anyway.
        let may_fail = query.order_by.is_none() && self.analyzed.calls_routine();
        if !is_unlimited || !has_from || !(self.has_effects() || may_fail) {
            return None;
        }
        parse(&format!("{} LIMIT {rows}", self.analyzed.parsed.sql)).ok()?.pop()
    }

    /// Whether a query locks rows, or calls a function that may change something.
    fn has_effects(&self) -> bool {
        self.analyzed.calls_volatile() || self.analyzed.has_effects() || self.analyzed.is_locking_query()
    }

    /// The syntax tree of a query that does not write.
    pub(super) fn plain_query(&self) -> Option<&ast::Query> {
        match self.tree()? {
            ast::Statement::Query(query) if self.is_query() => Some(query),
            _ => None,
        }
    }

    pub(super) fn is_insert(&self) -> bool {
        matches!(self.tree(), Some(ast::Statement::Insert(_)))
    }

    fn is_query(&self) -> bool {
        matches!(self.tree(), Some(ast::Statement::Query(_))) && !self.analyzed.parsed.writes_in_with()
            || matches!(self.analyzed.parsed.statement, Statement::Historical(_))
    }
}

/// The rows of a statement, up to the number that the caller requested.
pub(super) struct ResultRows {
    pub ty: Arc<SqlType>,
    pub held: RowStore,
    /// The rows that a locking cursor has yet to read.
    pub rest: Option<SendableRecordBatchStream>,
    /// The stored rows behind those of a locking cursor.
    pub locked: Option<Arc<CursorRows>>,
    pub count: usize,
    statement: Arc<Prepared>,
}

impl ResultRows {
    pub(super) fn domains(&self) -> Vec<Option<u32>> {
        self.statement.analyzed.column_domains()
    }

    /// The columns, if the statement returns rows.
    pub(super) fn columns(&self) -> Option<SchemaRef> {
        self.statement.analyzed.columns.clone()
    }

    pub(super) fn is_of_query(&self) -> bool {
        self.statement.is_query()
    }

    pub(super) fn sql(&self) -> &str {
        &self.statement.analyzed.parsed.sql
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = Result<Value>> {
        self.held.batches().map(|batch| Value::of_batch(&self.ty, &batch?))
    }

    /// The rows one by one. Only the current batch has to be in memory.
    pub(super) fn into_each(self) -> impl Iterator<Item = Result<Value>> + Send {
        self.held.into_batches().flat_map(move |batch| {
            let (rows, error) = match batch.and_then(|batch| Value::of_batch(&self.ty, &batch)) {
                Ok(rows) => (Some(rows), None),
                Err(error) => (None, Some(Err(error))),
            };
            rows.into_iter().flat_map(Value::each).map(Ok).chain(error)
        })
    }

    /// The first row, or NULL.
    pub(super) fn first(&self) -> Result<Value> {
        match self.batches().next() {
            Some(rows) => Ok(Value { ty: self.ty.clone(), array: detached(&rows?.array)? }),
            None => Ok(Value::null(&self.ty)),
        }
    }
}

fn syntax_error(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

impl Frame<'_> {
    /// Begins a statement that sees the writes of the earlier ones.
    pub(super) async fn begin_statement(&mut self) -> Result<()> {
        self.end_batch().await?;
        self.take_snapshot().await
    }

    /// Takes the snapshot of a statement. A function that is not volatile keeps that of its caller.
    pub(super) async fn take_snapshot(&mut self) -> Result<()> {
        self.ctx.txn.set_lock_timeout(self.ctx.settings.timeout("lock_timeout"));
        if self.callee.routine.is_volatile() { Box::pin(self.ctx.begin_statement()).await } else { Ok(()) }
    }

    /// Begins a statement of the body, and analyses it unless that was done for the same catalog, settings and types of variables.
    pub(super) async fn prepare(&mut self, Sql(at): Sql, wanted: Wanted) -> Result<Arc<Prepared>> {
        let known = self.compiled.statements[at].clone();
        // An outdated expression may need a snapshot once it is analysed again, because a function in it may have been replaced.
        let mut is_current =
            known.as_deref().is_some_and(|it| it.analyzed.needs_no_snapshot() && self.is_current(it));
        if !is_current {
            self.begin_statement().await?;
            is_current = known.as_deref().is_some_and(|it| self.is_current(it));
        }
        if self.batch.is_some()
            && !(is_current && known.as_ref().is_some_and(|it| it.analyzed.is_pure_expression()))
        {
            self.end_batch().await?;
        }
        let parsed = match known {
            Some(known) if is_current => return Ok(known),
            Some(known) => known.analyzed.parsed.clone(),
            None => wanted.marked(parse(&self.program.fragments[at].text)?.swap_remove(0)),
        };
        let variables = self.variables(Sql(at), &parsed.statement)?;
        let mut prepared = Box::pin(self.analyze(parsed, variables.clone(), &[])).await?;
        if let Some(limited) = self.program.fragments[at].rows_max.and_then(|rows| prepared.limited(rows)) {
            prepared = Box::pin(self.analyze(Arc::new(limited), variables, &[])).await?;
        }
        let native = |value: &Expr| prepared.native(value, &self.values, &self.ctx.txn.database());
        self.compiled.natives[at] = (prepared.analyzed.only_expression().as_ref())
            .and_then(native)
            .filter(|it| Some(it.kind) == Kind::of(&prepared.first_type));
        self.compiled.appended_items[at] =
            prepared.append.as_ref().and_then(|it| Some((it.slot, native(it.item.as_ref()?)?)));
        self.compiled.statements[at] = Some(prepared.clone());
        self.compiled.joined[at] = Joined::NotAnalyzed;
        Ok(prepared)
    }

    fn is_current(&self, statement: &Prepared) -> bool {
        self.has_types_of(statement) && statement.analyzed.is_current(&self.ctx)
    }

    /// Whether the variables of a statement have the types for which it was analysed.
    pub(super) fn has_types_of(&self, statement: &Prepared) -> bool {
        statement.variables.iter().all(|then| {
            statement.used.iter().all(|it| then.types[it.slot].as_ref() == self.values[it.slot].ty())
        })
    }

    /// The variables that a statement sees. Among utility statements only CREATE TABLE AS sees any, and gets their values as constants.
    fn variables(&self, Sql(at): Sql, statement: &Statement) -> Result<Option<Arc<Variables>>> {
        let constant = |cell: &Cell| {
            cell.value().map_or(Ok(Expr::default()), |it| Ok(literal(scalar(&it.array)?, &it.ty)))
        };
        let values = match statement {
            Statement::Plannable(_) => None,
            Statement::Historical(_) => {
                return Err(Error::unsupported("AS OF SYSTEM TIME in a static statement of a function")
                    .with_hint("Run the query with EXECUTE."));
            }
            Statement::Ddl(ddl) if matches!(&**ddl, Ddl::CreateTable(create) if create.query.is_some()) => {
                Some(self.values.iter().map(constant).collect::<Result<_>>()?)
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Variables {
            program: self.program.clone(),
            scope: self.program.fragments[at].scope,
            types: self.values.iter().map(|it| it.ty().cloned()).collect(),
            values,
            is_stored: self.callee.kind == CallKind::Condition,
            standard_owner: self.callee.routine.is_standard.then_some(self.callee.routine.owner),
            aggregate: self.callee.routine.aggregate.as_ref().map(|_| self.callee.routine.clone()),
            scanned: self.callee.scanned.clone(),
            is_dynamic: false,
            arguments: None,
            used: Default::default(),
        })))
    }

    pub(super) async fn analyze(
        &mut self,
        parsed: Arc<Parsed>,
        variables: Option<Arc<Variables>>,
        declared: &[Option<SqlType>],
    ) -> Result<Arc<Prepared>> {
        let (parsed, variables) = match query_for_show(&parsed)? {
            Some(query) => (Arc::new(query), None),
            None => (parsed, variables),
        };
        self.ctx.variables = variables;
        let analyzed = statement::analyze(&mut self.ctx, parsed, declared).await;
        let (variables, analyzed) = (self.ctx.variables.take(), analyzed?);
        let prepared = Prepared::new(analyzed, variables);
        self.compiled.record_checks.note(&prepared.row_type, prepared.analyzed.column_domains());
        Ok(prepared)
    }

    pub(super) fn parameters(&self, prepared: &Prepared) -> Result<Vec<ArrayRef>> {
        let value = |(used, ty): (&VariableUse, &SqlType)| match (self.values[used.slot].value(), used.field)
        {
            (Some(record), Some(at)) => record.field(at)?.cast(ty, &self.ctx),
            (Some(value), None) => value.cast(ty, &self.ctx),
            (None, _) => Ok(Value::text(None).array),
        };
        prepared.used.iter().zip(&prepared.analyzed.params).map(value).collect()
    }

    /// The value of an expression that is nothing but a record variable.
    pub(super) fn only_record(&self, expression: &Prepared) -> Option<Value> {
        match &self.values[expression.only_variable?] {
            Cell::Array(value) if value.is_record() => Some(value.clone()),
            _ => None,
        }
    }

    /// The value of an expression.
    pub(super) async fn value(&mut self, sql: Sql) -> Result<Value> {
        let computed = |frame: &mut Self| {
            let native = frame.compiled.natives[sql.0].as_ref()?;
            Cell::computed(native, &frame.cells(), native.kind)?.value()
        };
        if let Some(value) = self.natively(computed) {
            return Ok(value);
        }
        if let Some(record) = self.compiled.statements[sql.0].as_ref().and_then(|it| self.only_record(it)) {
            return Ok(record);
        }
        let prepared = self.prepare(sql, Wanted::All).await?;
        let params = self.parameters(&prepared)?;
        if let Some(array) = self.evaluate(&prepared, &params, 1)? {
            return Ok(Value { ty: prepared.first_type.clone(), array });
        }
        let rows = Box::pin(self.execute(prepared, &params, Wanted::Rows(2))).await?;
        match (fields_of(&rows.ty).len(), rows.count) {
            (1, 0 | 1) => rows.first()?.field(0),
            (1, _) => Err(Error::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row")),
            (columns, _) => Err(syntax_error(format!("query returned {columns} columns"))),
        }
    }

    /// The values of an expression for so many rows of parameters, unless it has to be executed as a query.
    pub(super) fn evaluate(
        &mut self,
        expression: &Prepared,
        params: &[ArrayRef],
        rows: usize,
    ) -> Result<Option<ArrayRef>> {
        check_effect(&self.ctx, || expression.has_effects())?;
        expression.analyzed.evaluate(&mut self.ctx, params, rows)
    }

    /// Runs a statement until it has given the `wanted` number of rows.
    pub(super) fn query<'q>(
        &'q mut self,
        query: &'q Query,
        wanted: Wanted,
    ) -> BoxFuture<'q, Result<ResultRows>> {
        Box::pin(async move {
            let rows = match query {
                Query::Static(sql) => {
                    let prepared = self.prepare(*sql, wanted).await?;
                    let params = self.parameters(&prepared)?;
                    self.execute(prepared, &params, wanted).await?
                }
                Query::OfCursor { arguments, query, .. } => {
                    for (slot, value) in arguments {
                        let value = self.value(*value).await?;
                        self.set(*slot, &value)?;
                    }
                    self.query(&Query::Static(*query), wanted).await?
                }
                Query::Dynamic { text, using } => self.execute_text(*text, using, wanted).await?,
            };
            self.row_count = wanted.row_count(rows.count).unwrap_or(self.row_count);
            Ok(rows)
        })
    }

    pub(super) async fn execute(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[ArrayRef],
        wanted: Wanted,
    ) -> Result<ResultRows> {
        check_effect(&self.ctx, || !prepared.is_query() || prepared.has_effects())?;
        let locked = (matches!(wanted, Wanted::AsLoop | Wanted::AsCursor)
            && prepared.analyzed.is_locking_query())
        .then(Arc::default);
        self.ctx.cursor = locked.clone();
        let outcome = self.outcome(&prepared, params).await;
        self.ctx.cursor = None;
        let outcome = outcome.map_err(|error| without_hidden_values(&self.ctx, error))?;
        let (most, mut rest) = (if let Wanted::Rows(most) = wanted { most } else { usize::MAX }, None);
        let (mut held, mut count) = (self.ctx.row_store(QUERY_ROWS), 0);
        match outcome {
            Outcome::Rows { rows: Rows::Stream(rows), .. } if locked.is_some() => rest = Some(rows),
            Outcome::Rows { rows, .. } => {
                let mut rows = rows.into_batches();
                while count < most
                    && let Some(batch) = rows.next().await
                {
                    let batch = batch.map_err(from_datafusion)?;
                    count += batch.num_rows();
                    if batch.num_rows() > 0 && (wanted != Wanted::Count || held.is_empty()) {
                        held.push(batch)?;
                    }
                }
            }
            Outcome::Done(tag) => count = tag.rsplit(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0),
            Outcome::CopyIn(_) | Outcome::CopyOut { .. } => {
                return Err(Error::unsupported("COPY in a function or a DO block"));
            }
        }
        Ok(ResultRows { ty: prepared.row_type.clone(), held, rest, locked, count, statement: prepared })
    }

    async fn outcome(&mut self, prepared: &Prepared, params: &[ArrayRef]) -> Result<Outcome> {
        let parsed = &prepared.analyzed.parsed;
        let first_word = || parsed.sql.split_whitespace().next().unwrap_or_default().to_uppercase();
        let writes = writing_command(parsed).is_some();
        // `quiver.measure_recall` is stable, and runs EXPLAIN.
        let is_utility = || !prepared.is_query() && !built_in_routines::contains(&self.callee.routine);
        if !self.callee.routine.is_volatile() && (writes || is_utility()) {
            let command = writing_command(parsed).unwrap_or_else(first_word);
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("{command} is not allowed in a non-volatile function"),
            ));
        }
        if writes && self.ctx.txn.is_reader() {
            return Err(Error::unsupported("a function that writes in this part of a statement"));
        }
        match &parsed.statement {
            Statement::Empty => {}
            Statement::Session(command)
                if let SessionCommand::SetConstraints { names, deferred } = &**command
                    && !self.ctx.txn.is_reader() =>
            {
                Box::pin(crate::dml::set_constraints(&mut self.ctx, names, *deferred)).await?;
            }
            Statement::Session(command) if self.change_setting(command)? => {}
            Statement::Session(_) => {
                return Err(Error::unsupported(format!("{} in a function or a DO block", first_word())));
            }
            _ => {
                let params = params.iter().map(scalar).collect::<Result<Vec<_>>>()?;
                if let Some(outcome) = statement::execute_kept(&self.ctx, &prepared.analyzed, &params)? {
                    return Ok(outcome);
                }
                self.ctx.variables = prepared.variables.clone();
                let outcome = Box::pin(statement::execute(&mut self.ctx, &prepared.analyzed, &params)).await;
                self.ctx.variables = None;
                return outcome;
            }
        }
        Ok(Outcome::Done(String::new()))
    }

    /// Runs SET or RESET. False for a command that only the session can run.
    fn change_setting(&self, command: &SessionCommand) -> Result<bool> {
        let (name, value, scope) = match command {
            SessionCommand::Set { name, value, scope } => (name.to_lowercase(), value, *scope),
            SessionCommand::SetRole { name, scope } => ("role".to_owned(), name, *scope),
            SessionCommand::Reset(name) => (name.to_lowercase(), &None, SetScope::Session),
            _ => return Ok(false),
        };
        let settings = self.ctx.settings;
        match (name.as_str(), value) {
            (
                "session_authorization" | "is_superuser" | "transaction_isolation" | "transaction_read_only",
                _,
            ) => return Ok(false),
            ("role", role) => {
                quiver_backends::set_role(&self.ctx.txn.catalog(), settings, role.as_deref(), scope)?
            }
            (name, Some(value)) => drop(settings.set(name, value, scope)?),
            (name, None) => settings.refuse_unprivileged(name).and_then(|()| settings.reset(name, scope))?,
        }
        Ok(true)
    }

    /// Runs an SQL statement or EXECUTE, and assigns its row to the targets of INTO.
    pub(super) async fn run_into(&mut self, query: &Query, into: &[Target], is_strict: bool) -> Result<()> {
        if let Query::Static(sql) = query
            && self.add_to_batch(*sql).await?
        {
            return Ok(());
        }
        // As in PostgreSQL, EXECUTE runs to its end even with INTO.
        let runs_to_end = into.is_empty() || matches!(query, Query::Dynamic { .. });
        let rows = self.query(query, if runs_to_end { Wanted::Count } else { Wanted::Rows(2) }).await?;
        let (statement, has_rows) = (&rows.statement, rows.statement.analyzed.columns.is_some());
        let mut allows_many = !is_strict;
        if let (Query::Static(sql), Some(tree)) = (query, statement.tree()) {
            if let ast::Statement::Call(_) = tree {
                return self.assign_outputs(*sql, &rows);
            }
            // The DO blocks of released versions discard the rows of RETURNING.
            if into.is_empty() && has_rows && (statement.is_query() || self.callee.kind != CallKind::Block) {
                return Err(syntax_error("query has no destination for result data")
                    .with_hint("If you want to discard the results of a SELECT, use PERFORM instead."));
            }
            self.set_found(rows.count > 0);
            if into.is_empty() {
                self.begin_batch(*sql, statement);
            }
            allows_many &= matches!(tree, ast::Statement::Query(query) if !quiver_parser::is_write(query));
        }
        match rows.count {
            _ if into.is_empty() => Ok(()),
            _ if !has_rows => Err(syntax_error("INTO used with a command that cannot return data")),
            0 if is_strict => Err(Error::new(SqlState::NO_DATA_FOUND, "query returned no rows")),
            2.. if !allows_many => {
                Err(Error::new(SqlState::TOO_MANY_ROWS, "query returned more than one row"))
            }
            count => {
                if count > 1 && matches!(query, Query::Static(_)) {
                    self.extra_check(
                        "too_many_rows",
                        SqlState::TOO_MANY_ROWS,
                        "query returned more than one row",
                    )?;
                }
                self.row_count = if runs_to_end { count } else { count.min(1) };
                self.assign_row(into, &if count == 0 { Value::without_row(&rows.ty)? } else { rows.first()? })
            }
        }
    }

    /// Assigns the output parameters of a CALL to the variables that were its arguments.
    fn assign_outputs(&mut self, Sql(sql): Sql, rows: &ResultRows) -> Result<()> {
        for (at, argument) in rows.statement.analyzed.call_outputs().iter().enumerate() {
            let path: Vec<String> = match argument {
                Some(ast::Expr::Identifier(name)) => vec![folded(name)],
                Some(ast::Expr::CompoundIdentifier(path)) => path.iter().map(folded).collect(),
                _ => Vec::new(),
            };
            let (name, rest) =
                self.program.resolve(self.program.fragments[sql].scope, &path).ok_or_else(|| {
                    syntax_error("the argument for an output parameter of the procedure is not writable")
                })?;
            self.program.check_assignable(name.slot)?;
            self.assign(
                &Target { slot: name.slot, field: rest.first().cloned() },
                &rows.first()?.field(at)?,
            )?;
        }
        Ok(())
    }
}

/// The query that returns the rows of SHOW, which otherwise only the session can run.
fn query_for_show(parsed: &Parsed) -> Result<Option<Parsed>> {
    let Statement::Session(command) = &parsed.statement else { return Ok(None) };
    let query = match &**command {
        SessionCommand::Show(name) => {
            let column = quiver_settings::definition(name).map_or(name.as_str(), |it| it.name);
            format!("SELECT pg_catalog.current_setting({}) AS {}", quote_literal(name), quote_ident(column))
        }
        SessionCommand::ShowAll => {
            "SELECT name, pg_catalog.current_setting(name) AS setting, short_desc AS description \
             FROM pg_catalog.pg_settings"
                .to_owned()
        }
        _ => return Ok(None),
    };
    Ok(parse(&query)?.pop())
}
