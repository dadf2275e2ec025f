//! The two steps that every statement goes through, analysis and execution, and the dispatch to its handler. A statement is
//! parsed once and never rewritten as text.

mod batches;
mod bound;
mod calls;
mod copy_returning;
mod current_plan;
mod cursor_places;
mod error_details;
mod explain;
mod historical;
mod long_lists;
mod modifying_cte;
mod plan_line;
mod settings_first;
mod shared_constants;
mod table_parameters;
mod validity;
mod with;
mod writing;

pub(crate) use bound::Bound;
pub(crate) use error_details::without_hidden_values;
pub(crate) use shared_constants::analyze_shared;
pub(crate) use validity::OutdatedAnalysis;
pub(crate) use writing::writing_command;

use crate::conform::conform_rows;
use crate::dml::Held;
use crate::outcome::{Outcome, Tag};
use crate::plan_cache::{Caller, Reuse};
use crate::statement::bound::columns;
use crate::statement::validity::Validity;
use crate::{admin, audit, backup, copy, ddl, dml, lock_tables, maintenance, notifications};
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::sql::sqlparser::ast;
use parking_lot::Mutex;
use quiver_analyzer::bind::{Binder, BoundQuery, Reads, names_time};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_backends::PlanCounts;
use quiver_base::TableLock;
use quiver_base::{Error, Reservation, Result, SqlState, SqlType};
use quiver_catalog::{Database, Table, enum_within};
use quiver_exec::{RecentPlans, Rows};
use quiver_parser::{Parsed, Statement, writes};
use quiver_pg_catalog::dependencies::{relation_within, type_of_routine};
use quiver_settings::StyleMark;
use quiver_types::Clock;
use quiver_types::decode::InputStyle;
use quiver_types::oids::told_oid;
use quiver_wire::backend::is_told;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

/// The memory charged per byte of a statement's text while it is parsed, bound and planned.
pub(crate) const TEXT_COPIES: usize = 24;

/// A prepared statement keeps the plans for so many other search paths, sets of policies or time zones.
const EARLIER_PLANS_MAX: usize = 128;

/// Each plan has its part of the allowance that all sessions share.
type EarlierPlans = RecentPlans<(Arc<Plan>, Reservation), EARLIER_PLANS_MAX>;

/// A statement whose names and types are known. Kept by prepared statements; holds no snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Analyzed {
    /// The parsed statement.
    pub parsed: Arc<Parsed>,
    /// The type of each parameter.
    pub params: Vec<SqlType>,
    /// The result's columns; `None` if it has no rows.
    pub columns: Option<SchemaRef>,
    /// Whether the columns may have been described to the client, after which they must not change.
    is_told: bool,
    /// Whether its parameters stand for constants, whose types a new analysis would have to infer again.
    is_auto_parameterized: bool,
    /// The plan and its dependencies. It is reused until they change, and then rebuilt.
    plan: Arc<Mutex<Option<Arc<Plan>>>>,
    /// The plans that `plan` has held, which may become current again. Only statements that share `plan` share these.
    earlier: Arc<Mutex<EarlierPlans>>,
}

impl Analyzed {
    fn new(
        parsed: Arc<Parsed>,
        params: Vec<SqlType>,
        columns: Option<SchemaRef>,
        plan: Option<Plan>,
    ) -> Analyzed {
        let plan = Arc::new(Mutex::new(plan.map(Arc::new)));
        Analyzed {
            parsed,
            params,
            columns,
            is_told: true,
            is_auto_parameterized: false,
            plan,
            earlier: Arc::default(),
        }
    }

    /// Makes the statement fail with [`OutdatedAnalysis`] where it would be analysed again.
    pub(crate) fn auto_parameterized(self) -> Analyzed {
        Analyzed { is_auto_parameterized: true, ..self }
    }

    /// A statement without a plan. If it needs one, its first execution analyses it.
    pub(crate) fn without_plan(parsed: Arc<Parsed>, columns: Option<SchemaRef>) -> Analyzed {
        Analyzed::new(parsed, Vec::new(), columns, None)
    }

    /// The statement for a client that learns the columns only once there are rows. A plan with other columns is not shared with
    /// clients that were told the columns.
    pub(crate) fn not_yet_described(self) -> Analyzed {
        let plan = Arc::new(Mutex::new(self.plan.lock().clone()));
        Analyzed { is_told: false, plan, earlier: Arc::default(), ..self }
    }

    /// The statement for one execution in which some arrays have more dimensions than the types of their parameters. Such a parameter
    /// has become a [`SqlType::MultiArray`] in `params`, and so may the columns that show it.
    pub(crate) fn with_parameter_types(&self, params: Vec<SqlType>) -> Analyzed {
        Analyzed { params, is_told: false, plan: Arc::default(), earlier: Arc::default(), ..self.clone() }
    }

    /// Whether the statement has a plan and means the same at any time, as long as the catalog and settings do not change.
    pub(crate) fn is_cacheable(&self) -> bool {
        let Statement::Plannable(statement) = &self.parsed.statement else { return false };
        self.has_reusable_plan() && !reads_clock(statement)
    }

    fn has_reusable_plan(&self) -> bool {
        self.plan
            .lock()
            .as_ref()
            .is_some_and(|plan| plan.bound.reuse() > Reuse::Never && !plan.reads.has_snapshot())
    }

    /// Whether it is a query that locks rows, and writes none.
    pub(crate) fn is_locking_query(&self) -> bool {
        self.plan
            .lock()
            .as_ref()
            .is_some_and(|plan| matches!(plan.bound, Bound::Query(_)) && !plan.locked.is_empty())
    }

    /// The domain of each of the first columns of the result. The list is empty if no column has one.
    pub(crate) fn column_domains(&self) -> Vec<Option<u32>> {
        let plan = self.plan.lock();
        match plan.as_ref().map(|plan| plan.bound.domains()) {
            Some(domains) if domains.iter().any(Option::is_some) => domains.to_vec(),
            _ => Vec::new(),
        }
    }

    /// Whether the analysis is still valid for the current catalog and settings.
    pub(crate) fn is_current(&self, ctx: &StatementContext<'_>) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.is_current(ctx) && !plan.has_older_literals)
    }

    /// Whether no change of the role or the settings would make the analysis current.
    pub(crate) fn is_outdated(&self, ctx: &StatementContext<'_>) -> bool {
        self.plan.lock().as_ref().is_none_or(|plan| plan.has_older_literals || plan.is_outdated(ctx))
    }

    /// A copy of the statement whose parameters have the current labels and attributes of their types; `None` if nothing has changed.
    pub(crate) fn renewed(&self, database: &Database) -> Option<Analyzed> {
        let renewed = |ty: &SqlType| match relation_within(database, ty) {
            Some(_) => type_of_routine(database, told_oid(ty)).filter(|now| now.leaf() != ty.leaf()),
            None => database.renewed_type(ty),
        };
        self.params.iter().find_map(renewed)?;
        let params = self.params.iter().map(|ty| renewed(ty).unwrap_or_else(|| ty.clone()));
        Some(Analyzed {
            params: params.collect(),
            plan: Arc::default(),
            earlier: Arc::default(),
            ..self.clone()
        })
    }

    /// Whether both share the same plan.
    pub(crate) fn is_same(&self, other: &Analyzed) -> bool {
        Arc::ptr_eq(&self.plan, &other.plan)
    }

    /// How often a query, or the one that finds the rows of a write, ran with which kind of plan.
    pub(crate) fn plans(&self) -> PlanCounts {
        let Some(whole) = self.plan.lock().clone() else { return PlanCounts::default() };
        let steps = whole.settings_first.found();
        let plan = steps.as_ref().map_or(&*whole, |steps| &steps.rest);
        plan.bound.cached_plan().map(|it| it.counts()).unwrap_or_default()
    }
}

/// A bound statement and the state that its binding depended on.
#[derive(Debug)]
struct Plan {
    validity: Mutex<Validity>,
    /// The database that it was bound against, and the objects that were looked up there.
    database: Arc<Database>,
    reads: Arc<Reads>,
    search_path: Vec<String>,
    /// The settings that casts use for input and output.
    style: StyleMark,
    /// The settings with which its literals were parsed.
    literals: InputStyle,
    /// The version of those settings.
    literals_version: u64,
    /// Whether the literals were parsed with older settings than `style`. A new statement with the same text cannot share the
    /// plan then.
    has_older_literals: bool,
    bound: Bound,
    /// The tables whose rows its queries lock.
    locked: Vec<Arc<Table>>,
    /// The query as a single expression, once a function has evaluated it.
    expression: OnceLock<Option<calls::Expression>>,
    /// The statement as one call and a query over its result, once it has run.
    leading_call: OnceLock<Option<calls::LeadingCall>>,
    /// The statement as its changes of settings and the rest, once it has run.
    settings_first: settings_first::Sought,
}

impl Plan {
    fn new(ctx: &StatementContext<'_>, bound: Bound, reads: Arc<Reads>) -> Plan {
        // A statement that is only explained locks nothing.
        let runs = !matches!(&bound, Bound::Explain(options, _) if !options.analyze);
        Plan {
            locked: if runs { reads.locked_tables() } else { Vec::new() },
            validity: Mutex::new(Validity::new(ctx)),
            database: ctx.txn.database(),
            reads,
            search_path: ctx.settings.search_path(),
            style: ctx.settings.style_mark(),
            literals: ctx.settings.input_style(ctx.session.transaction_start_us()),
            literals_version: ctx.settings.version(),
            has_older_literals: false,
            bound,
            expression: OnceLock::new(),
            leading_call: OnceLock::new(),
            settings_first: settings_first::Sought::default(),
        }
    }
}

/// Resolves names and types. `declared[i]` is the type a client or PREPARE gave `$i+1`; parameters without one are inferred,
/// and fail with 42P18 if they cannot be. Error positions count characters of `parsed.sql`, from 1: the session adds the offset.
pub(crate) async fn analyze(
    ctx: &mut StatementContext<'_>,
    parsed: Arc<Parsed>,
    declared: &[Option<SqlType>],
) -> Result<Analyzed> {
    match &parsed.statement {
        Statement::Plannable(statement) => {
            ctx.extensions = parsed.extensions.clone();
            let (bound, params, reads) = bind(ctx, statement, declared)?;
            let columns = columns(&bound);
            Ok(Analyzed::new(parsed, params, columns, Some(Plan::new(ctx, bound, reads))))
        }
        Statement::Historical(query) => {
            Box::pin(historical::analyze(ctx, parsed.clone(), query, declared)).await
        }
        _ => {
            let params = table_parameters::types(ctx, &parsed, declared)?;
            let columns = match &parsed.statement {
                Statement::Backup(command) => backup::columns(command),
                Statement::ExplainUtility(options, _) => Some(explain::options(options)?.0.schema()),
                _ => None,
            };
            Ok(Analyzed::new(parsed, params, columns, None))
        }
    }
}

/// Binds a plannable statement. Also returns its parameter types and the catalog objects that it looked up.
pub(crate) fn bind(
    ctx: &StatementContext<'_>,
    statement: &ast::Statement,
    declared: &[Option<SqlType>],
) -> Result<(Bound, Vec<SqlType>, Arc<Reads>)> {
    bind_reading(ctx, statement, declared, None)
}

/// Like [`bind`], but parses literals with the settings in `literals` if given.
fn bind_reading(
    ctx: &StatementContext<'_>,
    statement: &ast::Statement,
    declared: &[Option<SqlType>],
    literals: Option<InputStyle>,
) -> Result<(Bound, Vec<SqlType>, Arc<Reads>)> {
    if let ast::Statement::Explain { .. } = statement {
        let (options, inner) = explain::options(statement)?;
        let (bound, params, reads) = bind_reading(ctx, inner, declared, literals)?;
        return Ok((
            Bound::Explain(options.hiding_counts(reads.requirements.hides_rows()), Box::new(bound)),
            params,
            reads,
        ));
    }
    let binder = Binder::new(ctx, declared).reading_literals(literals);
    let bind_once = || binder.or_with_untyped_columns(|binder| bind_by(binder, statement));
    let bound = binder.functions.assuming_fixed_settings(bind_once)?;
    if binder.params.settle_deferred() {
        return bind(ctx, statement, &binder.params.finish()?.into_iter().map(Some).collect::<Vec<_>>());
    }
    Ok((bound, binder.param_types()?, binder.reads))
}

fn bind_by(binder: &Binder, statement: &ast::Statement) -> Result<Bound> {
    Ok(match statement {
        ast::Statement::Query(query) if writes(query) => with::bind_with(binder, query)?,
        ast::Statement::Query(query) if binder.extensions.returns_places => {
            Bound::Query(cursor_places::with_places(binder.bind(query)?).into())
        }
        ast::Statement::Query(query) => Bound::Query(binder.bind(query)?.into()),
        ast::Statement::Insert(insert) => Bound::Insert(dml::bind_insert(binder, insert)?),
        ast::Statement::Update(update) => Bound::Change(dml::bind_update(binder, update, None)?),
        ast::Statement::Delete(delete) => Bound::Change(dml::bind_delete(binder, delete, None)?),
        ast::Statement::Merge(merge) => Bound::Merge(dml::bind_merge(binder, merge, None)?),
        ast::Statement::Call(call) => Bound::Call(binder.bind_call(call)?),
        other => return Err(Error::unsupported(other)),
    })
}

/// Whether a client cannot tell two result types apart. It knows a row type or a user-defined type only by its oid.
pub(crate) fn is_same_to_client(one: &SqlType, other: &SqlType) -> bool {
    let has_members = |ty: &SqlType| enum_within(ty).is_some() || matches!(ty.leaf(), SqlType::Record(_));
    one == other || has_members(one) && has_members(other) && told_oid(one) == told_oid(other)
}

/// Whether results have the same names, and types that are the same by `is_same`, of whichever tables.
fn same_columns(
    one: Option<&Schema>,
    other: Option<&Schema>,
    is_same: fn(&SqlType, &SqlType) -> bool,
) -> bool {
    let (Some(one), Some(other)) = (one, other) else { return one.is_none() && other.is_none() };
    let same = |(a, b): (&FieldRef, &FieldRef)| {
        let ty = SqlType::of_field(a);
        let has_modifier = ty.as_ref().is_some_and(|ty| *ty != quiver_types::without_modifier(ty));
        let has_same_type = match (&ty, &SqlType::of_field(b)) {
            (Some(one), Some(other)) => is_same(one, other),
            (one, other) => one == other,
        };
        a.name() == b.name() && has_same_type && (!has_modifier || is_told(a) == is_told(b))
    };
    one.fields().len() == other.fields().len() && one.fields().iter().zip(other.fields()).all(same)
}

/// Runs a query with its cached plan if that is still valid. On `None`, the caller must use [`execute`].
pub(crate) fn execute_kept(
    ctx: &StatementContext<'_>,
    analyzed: &Analyzed,
    params: &[ParamValue],
) -> Result<Option<Outcome>> {
    let plan =
        analyzed.plan.lock().as_ref().filter(|plan| plan.locked.is_empty() && plan.is_current(ctx)).cloned();
    let Some(plan) = plan else { return Ok(None) };
    let Bound::Query(query) = &plan.bound else { return Ok(None) };
    if plan.may_call() {
        return Ok(None);
    }
    plan.authorize(ctx)?;
    let rows = query.kept.run_at_hand(Caller::Statement(ctx), (params, &analyzed.params))?;
    rows.map(|rows| Ok(rows_of(query, conform_rows(rows, &query.schema)?))).transpose()
}

/// Runs an analysed statement, binding and planning again if the catalog has changed. Never called for
/// [`Statement::Session`] and [`Statement::Empty`].
pub(crate) async fn execute(
    ctx: &mut StatementContext<'_>,
    analyzed: &Analyzed,
    params: &[ParamValue],
) -> Result<Outcome> {
    ctx.extensions = analyzed.parsed.extensions.clone();
    if ctx.settings.is_on("transaction_read_only")
        && let Some(command) = writing_command(&analyzed.parsed)
        && !writing::is_only_temporary(ctx, analyzed)
    {
        let message = format!("cannot execute {command} in a read-only transaction");
        return Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    // Clear the state that a failed statement may have left.
    ctx.pending.suspend();
    match &analyzed.parsed.statement {
        Statement::Plannable(statement) => {
            let types = &analyzed.params;
            let mut plan = analyzed.current_plan(ctx, statement)?;
            while lock_targets(ctx, &plan).await? {
                plan = analyzed.current_plan(ctx, statement)?;
            }
            if let Some(params) = params.get(..types.len())
                && let Some(steps) = plan.settings_first(ctx, statement, types)?
            {
                return Box::pin(steps.run(ctx, statement, params)).await;
            }
            let calls = ctx.open_any_calls(plan.may_call());
            let outcome = run_plan(ctx, statement, &plan, params, types).await;
            calls.close(ctx);
            outcome
        }
        Statement::Ddl(_) | Statement::Admin(_) => {
            Box::pin(ddl::begin_truncate(ctx, &analyzed.parsed.statement)).await?;
            let own = table_parameters::variables(&analyzed.parsed, params, &analyzed.params)?;
            let around = own.map(|own| ctx.variables.replace(own));
            let outcome = Box::pin(change_catalog(ctx, &analyzed.parsed.statement)).await;
            around.into_iter().for_each(|around| ctx.variables = around);
            let outcome = outcome?;
            Box::pin(dml::settle(ctx)).await?;
            audit::change(ctx, &analyzed.parsed, &outcome);
            Ok(outcome)
        }
        Statement::Historical(query) => Box::pin(historical::execute(ctx, analyzed, query, params)).await,
        Statement::Copy(copy) if let Some(write) = writing::copied_write(copy) => {
            Box::pin(copy_returning::execute(ctx, &analyzed.parsed, copy, write)).await
        }
        Statement::Copy(copy) => Box::pin(copy::execute(ctx, copy)).await,
        Statement::ExplainUtility(options, of) => explain::utility::execute(ctx, options, of).await,
        Statement::Channel(command) => notifications::execute(ctx, command),
        Statement::Lock(statement) => Box::pin(lock_tables::execute(ctx, statement)).await,
        Statement::Maintenance(command) => Box::pin(maintenance::execute(ctx, command)).await,
        Statement::Backup(command) => {
            let outcome = Box::pin(backup::execute(ctx, command)).await?;
            audit::change(ctx, &analyzed.parsed, &outcome);
            Ok(outcome)
        }
        Statement::Do(body) => Box::pin(calls::run_block(ctx, body)).await,
        Statement::Session(_) | Statement::Empty => Err(Error::internal("a statement of the session")),
    }
}

/// Runs a plan whose targets are locked, and then its end-of-statement checks and triggers.
async fn run_plan(
    ctx: &mut StatementContext<'_>,
    statement: &ast::Statement,
    plan: &Plan,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    plan.refuse_conditional_writes(statement)?;
    let outcome = match &plan.bound {
        // The client must not be told of a row before all are locked, unless it fetches them one by one.
        Bound::Query(query) if !ctx.has_open_calls() && !plan.locked.is_empty() && ctx.cursor.is_none() => {
            let rows =
                Box::pin(dml::locked_rows(ctx, (&query.plan, &query.kept), (params, types), true, false))
                    .await?;
            let schema =
                rows.batches().next().transpose()?.map_or_else(|| query.schema.clone(), |it| it.schema());
            rows_of(query, conform_rows(rows.into_rows(&schema), &query.schema)?)
        }
        _ if let Some(call) = plan.leading_call(ctx, types) => Box::pin(call.run(ctx, params, types)).await?,
        bound if bound.reading_write().is_some_and(|table| dml::triggers::may_write_first(ctx, table)) => {
            Box::pin(modifying_cte::run_with_first_view(ctx, bound, params, types)).await?
        }
        bound => run_bound(ctx, bound, params, types).await?,
    };
    dml::settle(ctx).await?;
    Ok(outcome)
}

/// Runs a statement that changes the catalog, and retries if another transaction changed it before the locks were acquired.
async fn change_catalog(ctx: &mut StatementContext<'_>, statement: &Statement) -> Result<Outcome> {
    let told = ctx.notices.len();
    loop {
        let outcome = match statement {
            Statement::Ddl(statement) => run_ddl(ctx, statement).await,
            Statement::Admin(command) => admin::execute(ctx, command).await,
            _ => Err(Error::internal("a statement that leaves the catalog alone")),
        };
        if !ctx.txn.restart_if_catalog_changed().await? {
            return outcome;
        }
        ctx.notices.truncate(told);
    }
}

async fn run_ddl(ctx: &mut StatementContext<'_>, statement: &quiver_parser::ddl::Ddl) -> Result<Outcome> {
    let has_query = matches!(statement, quiver_parser::ddl::Ddl::CreateTable(it) if it.query.is_some());
    let calls = ctx.open_any_calls(has_query || !ctx.txn.database().routines.is_empty());
    let outcome = ddl::execute(ctx, statement).await;
    calls.close(ctx);
    outcome
}

/// Checks a statement's privileges and, before it reads, locks the tables whose rows it writes or locks. Returns true if one of
/// them changed first. The statement must then be bound again, as in PostgreSQL, which reads a table's definition only after
/// locking it.
async fn lock_targets(ctx: &mut StatementContext<'_>, plan: &Plan) -> Result<bool> {
    plan.authorize(ctx)?;
    for table in plan.bound.targets() {
        if ctx.txn.lock_for_write(&table).await? {
            return Ok(true);
        }
    }
    for table in &plan.locked {
        if ctx.settings.is_on("transaction_read_only") && !table.is_temporary() {
            let message = "cannot execute SELECT FOR UPDATE in a read-only transaction";
            return Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if ctx.txn.lock_for(table, TableLock::RowShare).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs a bound statement.
pub(crate) async fn run_bound(
    ctx: &mut StatementContext<'_>,
    bound: &Bound,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    match bound {
        Bound::Call(call) => Box::pin(calls::run_call(ctx, call, params, types)).await,
        Bound::Query(query) if ctx.has_open_calls() => {
            let rows = Box::pin(dml::all_rows(ctx, query, params, types)).await?;
            Ok(rows_of(query, rows.into_rows(&query.schema)))
        }
        Bound::Query(query) => Ok(rows_of(query, query.rows(Caller::Statement(ctx), (params, types)).await?)),
        Bound::Insert(insert) => Box::pin(dml::run_insert(ctx, insert, params, types)).await,
        Bound::Change(change) => dml::run_change(ctx, change, params, types).await,
        Bound::Merge(merge) => Box::pin(merge.run(ctx, params, types)).await,
        Bound::With(with) => {
            Box::pin(modifying_cte::run_with(ctx, with, params, types, &mut |_, _, _| ())).await
        }
        Bound::Explain(options, bound) => {
            Box::pin(explain::execute(ctx, options, bound, params, types)).await
        }
    }
}

/// The outcome of a query whose rows have the types of its schema.
fn rows_of(query: &BoundQuery, rows: Rows) -> Outcome {
    Outcome::Rows { schema: query.schema.clone(), rows, tag: Tag::Counted("SELECT") }
}

/// The error for result columns that differ from those described (0A000). pgjdbc recognizes it by the routine name and prepares
/// the statement again.
pub(crate) fn changed_result() -> Error {
    let message = "cached plan must not change result type";
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_routine("RevalidateCachedQuery")
}

/// Whether a statement may contain a literal whose value depends on when it is parsed. Any string that looks like one counts,
/// because its type may be given elsewhere.
fn reads_clock(statement: &ast::Statement) -> bool {
    struct Clock;
    impl ast::Visitor for Clock {
        type Break = ();

        fn pre_visit_value(&mut self, value: &ast::ValueWithSpan) -> ControlFlow<()> {
            match names_time(&value.value.to_string()) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    ast::Visit::visit(statement, &mut Clock).is_break()
}
