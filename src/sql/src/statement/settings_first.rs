//! Runs the one-row relations that change a setting before the rest of their statement, as in
//! `WITH s AS (SELECT set_config('app.tenant', $1, true)) DELETE FROM docs USING s`.
//!
//! Their values become parameters of the rest. It is then an ordinary statement, all of whose policies, subqueries and stable calls see
//! the new setting, and which can use indexes and a generic plan.

use super::calls::has_part;
use super::{Bound, Plan, bind_reading, columns, is_same_to_client, run_plan, same_columns};
use crate::dml::{Held, all_rows};
use crate::outcome::Outcome;
use crate::plan_cache::CachedQuery;
use arrow::datatypes::{Field, Schema};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Cte, CteAsMaterialized, Expr, Ident, Insert, LimitClause, ObjectName, Query, Select,
    SelectItem, SetExpr, Statement, TableAlias, TableFactor, TableWithJoins, UpdateTableFromKind, Value,
};
use parking_lot::Mutex;
use quiver_analyzer::bind::{Binder, BoundQuery, COMPUTED_PARAMETER};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_analyzer::routine_words::{may_write, reached_words};
use quiver_base::{Error, Result, SqlType, check_interrupts};
use quiver_catalog::Routine;
use quiver_parser::plpgsql::Conflict;
use quiver_parser::{
    bare_select, current_of, folded, idents, is_write, query_of, relations_read, select_all,
};
use quiver_types::decode::InputStyle;
use quiver_types::{from_datafusion, only_value, without_modifier};
use std::sync::Arc;

/// A statement as the queries that run first, and the rest.
#[derive(Debug)]
pub(super) struct SettingsFirst {
    steps: Vec<Step>,
    /// The types of the statement's parameters, followed by those of the columns of the steps.
    types: Vec<SqlType>,
    pub(super) rest: Plan,
}

/// A query with one row that runs before the rest of its statement.
#[derive(Debug)]
struct Step {
    query: CachedQuery,
    /// The privileges and objects on which the query depends.
    plan: Plan,
    /// Whether it is a condition of WHERE that reads no column. PostgreSQL tests such a condition before it reads FROM.
    is_condition: bool,
}

/// The steps of a plan, which are sought when it first runs.
#[derive(Debug, Default)]
pub(super) struct Sought(Mutex<Option<Option<Arc<SettingsFirst>>>>);

impl Sought {
    pub(super) fn found(&self) -> Option<Arc<SettingsFirst>> {
        self.0.lock().clone().flatten()
    }
}

impl Plan {
    /// The statement in steps, if it has a change of a setting that can run first. The plan has to be current.
    pub(super) fn settings_first(
        &self,
        ctx: &StatementContext<'_>,
        statement: &Statement,
        types: &[SqlType],
    ) -> Result<Option<Arc<SettingsFirst>>> {
        if !self.reads.changes_setting() || self.leading_call(ctx, types).is_some() {
            return Ok(None);
        }
        let known = self.settings_first.0.lock().clone();
        match known {
            Some(None) => return Ok(None),
            // The steps may have inlined other functions than this plan, and so depend on further tables.
            Some(Some(known)) if known.plans().all(|plan| plan.is_current(ctx)) => return Ok(Some(known)),
            _ => {}
        }
        let found = SettingsFirst::of(ctx, self, statement, types).map(Arc::new);
        // An analysis that was cancelled may have missed a step.
        check_interrupts()?;
        *self.settings_first.0.lock() = Some(found.clone());
        Ok(found)
    }
}

impl SettingsFirst {
    fn of(
        ctx: &StatementContext<'_>,
        whole: &Plan,
        statement: &Statement,
        types: &[SqlType],
    ) -> Option<SettingsFirst> {
        // A statement that serves many calls at once has its variables in columns.
        if ctx.variables.as_ref().is_some_and(|it| it.arguments.is_some()) {
            return None;
        }
        let mut finder = Finder {
            ctx,
            literals: whole.literals,
            types: types.to_vec(),
            steps: Vec::new(),
            ctes: Vec::new(),
            cte_names: Vec::new(),
            is_blocked: false,
        };
        let mut rest = statement.clone();
        finder.statement(&mut rest, true);
        if !finder.has_change() {
            return None;
        }
        let (bound, _, reads) = bind_reading(ctx, &rest, &finder.declared(), Some(whole.literals)).ok()?;
        if !same_columns(columns(&bound).as_deref(), columns(&whole.bound).as_deref(), is_same_to_client) {
            return None;
        }
        Some(SettingsFirst { steps: finder.steps, types: finder.types, rest: Plan::new(ctx, bound, reads) })
    }

    fn plans(&self) -> impl Iterator<Item = &Plan> {
        self.steps.iter().map(|step| &step.plan).chain([&self.rest])
    }

    /// Runs the statement, whose targets are locked. `params` are the values of its own parameters.
    pub(super) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        statement: &Statement,
        params: &[ParamValue],
    ) -> Result<Outcome> {
        // As in PostgreSQL, a step that changes the role does not change the privileges of its own statement.
        for plan in self.plans() {
            plan.authorize(ctx)?;
        }
        let mut values = params.to_vec();
        let mut is_needed = !matches!(&self.rest.bound, Bound::Explain(options, _) if !options.analyze);
        for step in &self.steps {
            let row = match is_needed {
                true => step.row(ctx, &values, &self.types[..values.len()]).await?,
                false => step.blank_row()?,
            };
            is_needed &= !step.is_condition || matches!(row.as_slice(), [ParamValue::Boolean(Some(true))]);
            values.extend(row);
        }
        let calls = ctx.open_any_calls(self.rest.may_call());
        let outcome = Box::pin(run_plan(ctx, statement, &self.rest, &values, &self.types)).await;
        calls.close(ctx);
        outcome
    }
}

impl Step {
    async fn row(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ParamValue],
        types: &[SqlType],
    ) -> Result<Vec<ParamValue>> {
        let calls = ctx.open_any_calls(self.plan.may_call());
        let rows = Box::pin(all_rows(ctx, &self.query, params, types)).await;
        calls.close(ctx);
        let row = rows?.concatenated(&self.query.schema)?;
        if row.num_rows() != 1 {
            return Err(Error::internal("a query that runs before its statement does not have one row"));
        }
        row.columns().iter().map(|column| only_value(column).map_err(from_datafusion)).collect()
    }

    /// The values of a step that does not run. A condition is true, so that EXPLAIN shows the plan behind it.
    fn blank_row(&self) -> Result<Vec<ParamValue>> {
        if self.is_condition {
            return Ok(vec![ParamValue::Boolean(Some(true))]);
        }
        let fields = self.query.schema.fields().iter();
        fields.map(|field| ParamValue::try_new_null(field.data_type()).map_err(from_datafusion)).collect()
    }
}

/// Walks the relations that a statement reads unconditionally, in their written order, and replaces each step with its parameters.
struct Finder<'a, 'c> {
    ctx: &'a StatementContext<'c>,
    literals: InputStyle,
    types: Vec<SqlType>,
    steps: Vec<Step>,
    /// The WITH queries that can be read here, the latest last, each with whether it has been walked.
    ctes: Vec<(Cte, bool)>,
    /// The names of all WITH queries so far. A step is analysed on its own, and would take such a name for that of a table.
    cte_names: Vec<String>,
    /// Whether a `set_config`, or a query that reads the settings of earlier steps, stays in the statement. Later changes must not overtake it.
    is_blocked: bool,
}

impl Finder<'_, '_> {
    /// `is_main` says whether the statement reads nothing else if its WHERE is false.
    fn statement(&mut self, statement: &mut Statement, is_main: bool) {
        match statement {
            Statement::Explain { statement: explained, .. } => self.statement(explained, is_main),
            Statement::Query(query) | Statement::Insert(Insert { source: Some(query), .. }) => {
                self.query(query, is_main);
            }
            Statement::Update(update) => {
                self.filter(update.selection.as_mut(), is_main);
                if let Some(UpdateTableFromKind::AfterSet(from)) = &mut update.from {
                    self.relations(from);
                }
            }
            Statement::Delete(delete) => {
                self.filter(delete.selection.as_mut(), is_main);
                if let Some(using) = &mut delete.using {
                    self.relations(using);
                }
            }
            Statement::Merge(merge) => self.factor(&mut merge.source, true),
            _ => {}
        }
    }

    fn query(&mut self, query: &mut Query, is_main: bool) {
        let known = self.ctes.len();
        if let Some(with) = &mut query.with {
            self.cte_names.extend(with.cte_tables.iter().map(|cte| folded(&cte.alias.name)));
            self.ctes.extend(with.cte_tables.drain(..).map(|cte| (cte, false)));
        }
        // A WITH query that writes runs even if nothing reads it.
        for at in known..self.ctes.len() {
            if is_write(&self.ctes[at].0.query) {
                self.with_query(at);
            }
        }
        let is_empty = matches!(
            &query.limit_clause,
            Some(LimitClause::LimitOffset { limit: Some(limit), .. }) if limit.to_string() == "0"
        );
        if !is_empty {
            self.body(&mut query.body, is_main);
        }
        if let Some(with) = &mut query.with {
            with.cte_tables = self.ctes.drain(known..).map(|(cte, _)| cte).collect();
        }
    }

    fn body(&mut self, body: &mut SetExpr, is_main: bool) {
        match body {
            SetExpr::Select(select) => {
                self.filter(select.selection.as_mut(), is_main);
                self.relations(&mut select.from);
            }
            SetExpr::Query(query) => self.query(query, is_main),
            // The first operand must not see a change that a later one makes.
            SetExpr::SetOperation { left, .. } => self.body(left, false),
            SetExpr::Insert(write)
            | SetExpr::Update(write)
            | SetExpr::Delete(write)
            | SetExpr::Merge(write) => {
                self.statement(write, is_main);
            }
            SetExpr::Values(_) | SetExpr::Table(_) => {}
        }
    }

    fn filter(&mut self, condition: Option<&mut Expr>, is_main: bool) {
        match condition {
            Some(Expr::BinaryOp { left, op: BinaryOperator::And, right }) => {
                self.filter(Some(&mut **left), is_main);
                self.filter(Some(&mut **right), is_main);
            }
            Some(Expr::Nested(inner)) => self.filter(Some(&mut **inner), is_main),
            Some(test) => {
                let value = if is_main { self.condition(test) } else { None };
                match value {
                    Some(value) => *test = value,
                    None => self.operand(test),
                }
            }
            None => {}
        }
    }

    /// Follows the WITH queries in conditions such as `EXISTS (SELECT FROM s)` and `(SELECT tenant FROM s) IS NOT NULL`.
    fn operand(&mut self, operand: &Expr) {
        match operand {
            Expr::Exists { subquery, .. } | Expr::Subquery(subquery) => {
                for name in relations_read(&**subquery) {
                    self.named(&name);
                }
            }
            Expr::IsNotNull(inner) | Expr::Cast { expr: inner, .. } => self.operand(inner),
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                self.operand(left);
                self.operand(right);
            }
            _ => {}
        }
    }

    fn relations(&mut self, from: &mut [TableWithJoins]) {
        for (at, item) in from.iter_mut().enumerate() {
            self.factor(&mut item.relation, at == 0);
            for join in &mut item.joins {
                self.factor(&mut join.relation, false);
            }
        }
    }

    fn factor(&mut self, factor: &mut TableFactor, is_first: bool) {
        let (function, alias) = match factor {
            TableFactor::Table { name, args: None, .. } => {
                if let [only] = idents(name).as_slice() {
                    self.named(&folded(only));
                }
                return;
            }
            TableFactor::Derived { lateral: false, subquery, .. } => {
                self.relation(subquery, false);
                return;
            }
            TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
                (last_name(name), alias.as_ref().map(|it| folded(&it.name)))
            }
            _ => return,
        };
        let database = self.ctx.txn.database();
        let is_set_config = function == "set_config";
        let is_known = is_set_config
            || function == "current_setting"
            || database.routines.named(&function).next().is_some();
        let has_one_row = is_known && !database.routines.named(&function).any(|it| it.returns_set);
        let query =
            query_of(select_all(vec![TableWithJoins { relation: factor.clone(), joins: Vec::new() }]));
        let is_step = has_one_row && (is_first || !self.may_name_column(&query));
        let row = if is_step { self.change(&query, function == "current_setting", |_| true) } else { None };
        let Some(row) = row else {
            self.is_blocked |= is_set_config;
            return;
        };
        let name = Ident::with_quote('"', alias.unwrap_or(function));
        let alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
        *factor = TableFactor::Derived { lateral: false, subquery: Box::new(row), alias, sample: None };
    }

    fn named(&mut self, name: &str) {
        if let Some(at) = self.ctes.iter().rposition(|(cte, _)| folded(&cte.alias.name) == name) {
            self.with_query(at);
        }
    }

    fn with_query(&mut self, at: usize) {
        if std::mem::replace(&mut self.ctes[at].1, true) {
            return;
        }
        let mut hidden = self.ctes.split_off(at);
        let cte = &mut hidden[0].0;
        let saves_setting = cte.materialized == Some(CteAsMaterialized::Materialized)
            && has_call(&cte.query, "current_setting");
        if self.relation(&mut cte.query, saves_setting) {
            // MATERIALIZED would now only keep the planner from using the values.
            cte.materialized = None;
        }
        self.ctes.append(&mut hidden);
    }

    /// Returns whether the whole query has become a step.
    fn relation(&mut self, query: &mut Query, saves_setting: bool) -> bool {
        let has_no_from = query.body.as_select().is_some_and(|it| it.from.is_empty());
        let row = if has_no_from { self.change(query, saves_setting, is_one_row) } else { None };
        if let Some(row) = row {
            *query = row;
            return true;
        }
        self.query(query, false);
        let reads_change = self.has_change() && !relations_read(&*query).is_empty();
        self.is_blocked |= reads_change || has_call(query, "set_config");
        false
    }

    /// Makes a step of a query that changes a setting, and returns the query that stands for its row. A query that `saves_setting`
    /// before the first change is a step too, because it has to return the old value.
    fn change(
        &mut self,
        query: &Query,
        saves_setting: bool,
        has_one_row: fn(&LogicalPlan) -> bool,
    ) -> Option<Query> {
        let step = self.analyzed(query, false)?;
        let database = self.ctx.txn.database();
        // The rest of the statement must not see the rows that a function writes.
        let writes = |it: &Routine| {
            it.is_volatile() && reached_words(&database, it).is_none_or(|words| may_write(&words))
        };
        let comes_first = step.plan.reads.changes_setting() || saves_setting && !self.has_change();
        if !comes_first || step.plan.reads.calls(writes) || !has_one_row(&step.query.plan) {
            return None;
        }
        let outputs = self
            .add(step)
            .into_iter()
            .map(|(name, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) });
        Some(query_of(Select { projection: outputs.collect(), ..bare_select() }))
    }

    /// Makes a step of a condition that is the same for all rows, and returns the parameter that stands for it.
    fn condition(&mut self, test: &Expr) -> Option<Expr> {
        let projection = vec![SelectItem::UnnamedExpr(test.clone())];
        let query = query_of(Select { projection, ..bare_select() });
        if current_of(test).is_some() || self.may_name_column(&query) {
            return None;
        }
        let step = self.analyzed(&query, true)?;
        let is_boolean = SqlType::of_field(step.query.schema.fields().first()?) == Some(SqlType::Bool);
        if !is_boolean || !quiver_exec::is_repeatable(&step.query.plan) {
            return None;
        }
        self.add(step).pop().map(|(_, value)| value)
    }

    /// Analyses a query on its own, which fails if it reads an outer row.
    fn analyzed(&self, query: &Query, is_condition: bool) -> Option<Step> {
        if self.is_blocked || relations_read(query).iter().any(|name| self.cte_names.contains(name)) {
            return None;
        }
        let binder = Binder::new(self.ctx, &self.declared()).reading_literals(Some(self.literals));
        let bound = binder.functions.assuming_fixed_settings(|| binder.bind(query)).ok()?;
        if binder.reads.locks_rows() {
            return None;
        }
        // The type of a parameter has no modifier.
        let fields = bound.schema.fields().iter();
        let fields = fields.map(|it| without_modifier(&type_of(it)).field(it.name(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let query = CachedQuery::from(BoundQuery { schema, ..bound });
        let plan = Plan::new(self.ctx, Bound::Query(query.clone()), binder.reads.clone());
        Some(Step { query, plan, is_condition })
    }

    /// Appends a step, and returns the name and the parameter of each of its columns.
    fn add(&mut self, step: Step) -> Vec<(String, Expr)> {
        let mut outputs = Vec::new();
        for field in step.query.schema.fields().iter() {
            self.types.push(type_of(field));
            let id = format!("{COMPUTED_PARAMETER}${}", self.types.len());
            outputs.push((field.name().clone(), Expr::value(Value::Placeholder(id))));
        }
        self.steps.push(step);
        outputs
    }

    fn has_change(&self) -> bool {
        self.steps.iter().any(|step| step.plan.reads.changes_setting())
    }

    fn declared(&self) -> Vec<Option<SqlType>> {
        self.types.iter().cloned().map(Some).collect()
    }

    /// Whether a name that means a variable in a query on its own may mean a column in the statement, as it can in an SQL function.
    fn may_name_column(&self, query: &Query) -> bool {
        let Some(variables) = &self.ctx.variables else { return false };
        has_part(query, |part| {
            let path: Vec<String> = match part {
                Expr::Identifier(name) => vec![folded(name)],
                Expr::CompoundIdentifier(names) => names.iter().map(folded).collect(),
                _ => return false,
            };
            let found = variables.program.resolve(variables.scope, &path);
            found.is_some_and(|(name, _)| {
                name.conflict.unwrap_or(variables.program.conflict) == Conflict::UseColumn
            })
        })
    }
}

fn is_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(list) => is_one_row(&list.input),
        LogicalPlan::EmptyRelation(input) => input.produce_one_row,
        _ => false,
    }
}

fn has_call(query: &Query, function: &str) -> bool {
    has_part(query, |it| matches!(it, Expr::Function(call) if last_name(&call.name) == function))
}

fn last_name(name: &ObjectName) -> String {
    idents(name).last().map(folded).unwrap_or_default()
}

fn type_of(field: &Field) -> SqlType {
    SqlType::of_field(field).unwrap_or(SqlType::Text)
}
