//! Analyses FROM clauses: their relations, the names of these, and the relations that each may refer to.

use super::inherited_order::with_sort_kept;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{alias, join, one_row, subquery};
use crate::bind::clause::Clause;
use crate::bind::context::Stored;
use crate::bind::names::relations::relation_name;
use crate::bind::names::scope::{Relation, Source, Visible};
use crate::bind::types::collations::{Derivation, is_collatable};
use datafusion::catalog::TableProvider;
use datafusion::common::{JoinType, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{
    LimitClause, ObjectName, Query, TableAlias, TableFactor, TableSampleKind, TableWithJoins,
};
use quiver_base::{Error, Result, SqlState};
use quiver_exec::outer_columns;
use quiver_parser::{at_name, at_span, folded, select_all};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A part of a FROM clause: its plan, and the names that it makes visible to the rest of the statement.
pub(super) struct FromItem {
    pub plan: LogicalPlan,
    pub visible: Visible,
}

/// The items that precede a relation in its FROM clause, the nearest first. A lateral relation may refer to them.
struct Before<'a> {
    visible: &'a Visible,
    /// Whether a RIGHT or FULL JOIN forbids references to these items.
    is_barred: bool,
    rest: Option<&'a Before<'a>>,
}

impl Before<'_> {
    fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |before| before.rest)
    }
}

/// A scan of all columns.
pub(in crate::bind) fn scan(name: TableReference, rows: Arc<dyn TableProvider>) -> Result<LogicalPlan> {
    LogicalPlanBuilder::scan(name, provider_as_source(rows), None)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)
}

/// The names of a relation's columns once an alias has renamed the first of them; `what` is the kind of relation.
pub(in crate::bind) fn renamed(
    mut names: Vec<String>,
    available: usize,
    alias: &TableAlias,
    what: &str,
) -> Result<Vec<String>> {
    let given = alias.columns.len();
    if given > available {
        let name = folded(&alias.name);
        let message =
            format!("{what} \"{name}\" has {available} columns available but {given} columns specified");
        return Err(at_span(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message), alias.name.span));
    }
    names.splice(..given.min(names.len()), alias.columns.iter().map(|column| folded(&column.name)));
    Ok(names)
}

/// Joins two items of a FROM list. In `t, unnest(t.ids) u JOIN other ON …` only the function is joined laterally, so that the
/// join with `other` runs once and can use all conditions of the query.
fn cross_join(left: LogicalPlan, right: LogicalPlan) -> Result<LogicalPlan> {
    let reads_left = |plan| outer_columns(plan).iter().any(|column| left.schema().has_column(column));
    if let LogicalPlan::Join(rest) = &right
        && matches!(rest.join_type, JoinType::Inner | JoinType::Left)
        && rest.on.is_empty()
        && reads_left(&rest.left)
    {
        let first = cross_join(left, rest.left.as_ref().clone())?;
        return join(first, rest.join_type, rest.right.as_ref().clone(), rest.filter.clone());
    }
    join(left, JoinType::Inner, right, None)
}

impl Analyzer<'_> {
    /// Reads a FROM clause, and makes its relations visible.
    pub(super) fn relations_of(&mut self, from: &[TableWithJoins]) -> Result<LogicalPlan> {
        let (mut plan, mut visible) = (None, Visible::default());
        for item in from {
            let next = self.joined(item, &Before { visible: &visible, is_barred: false, rest: None })?;
            self.check_names(&visible, &next.visible)?;
            visible.append(next.visible);
            plan = Some(match plan {
                Some(left) => cross_join(left, next.plan)?,
                None => next.plan,
            });
        }
        self.scope.visible = visible;
        self.scope.defer_privileges_of_join();
        Ok(plan.unwrap_or_else(one_row))
    }

    fn joined(&mut self, item: &TableWithJoins, before: &Before<'_>) -> Result<FromItem> {
        let mut left = self.factor(&item.relation, before)?;
        for next in &item.joins {
            let (kind, constraint) = super::joins::kind_of(&next.join_operator)?;
            let is_barred = matches!(kind, JoinType::Right | JoinType::Full);
            let right = self
                .factor(&next.relation, &Before { visible: &left.visible, is_barred, rest: Some(before) })?;
            self.check_names(&left.visible, &right.visible)?;
            left = self.join(left, kind, right, constraint)?;
        }
        Ok(left)
    }

    fn factor(&mut self, factor: &TableFactor, before: &Before<'_>) -> Result<FromItem> {
        let item = self.factor_rows(factor, before)?;
        if !matches!(factor, TableFactor::NestedJoin { alias: None, .. }) {
            self.note_relation(Some(factor));
        }
        Ok(item)
    }

    fn factor_rows(&mut self, factor: &TableFactor, before: &Before<'_>) -> Result<FromItem> {
        match factor {
            TableFactor::Table { sample: Some(_), args: Some(_), .. } => {
                Err(Error::unsupported("TABLESAMPLE of a function"))
            }
            // Released versions ignored the clause, and stored views may have it.
            TableFactor::Derived { sample: Some(_), .. } if !self.is_stored => {
                Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"TABLESAMPLE\"")
                    .with_hint("Put TABLESAMPLE after a table inside the subquery."))
            }
            TableFactor::Table { name, alias, args: None, sample, .. } => {
                let sample = sample
                    .as_ref()
                    .map(|(TableSampleKind::BeforeTableAlias(it) | TableSampleKind::AfterTableAlias(it))| it);
                let needs_places = sample.is_some_and(|it| it.seed.is_some());
                let FromItem { mut plan, visible } = self.stored(name, alias.as_ref(), needs_places)?;
                if let Some(sample) = sample {
                    plan = self.sampled(plan, sample)?;
                }
                let source = self.scope.relations.last().map(|relation| &relation.source);
                // A partitioned table has no rows of its own.
                if quiver_parser::is_only(factor)
                    && matches!(source, Some(Source::Table(table)) if table.is_partitioned())
                {
                    let none = LogicalPlanBuilder::from(plan).filter(datafusion::logical_expr::lit(false));
                    plan = none.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)?;
                }
                Ok(FromItem { plan, visible })
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                self.joined(table_with_joins, before)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let select = select_all(vec![(**table_with_joins).clone()]);
                self.next_locked =
                    self.scope.locked.within(alias.as_ref().map(|it| folded(&it.name)).as_deref());
                self.next_locked.is_separate = true;
                let mut origins = Vec::new();
                let rows = self.lateral(before, |this| {
                    this.in_new_scope(|this| {
                        this.scope.join_origins = Some(Vec::new());
                        let rows = this.select(&select, &[], Untyped::AsText)?;
                        origins = this.scope.join_origins.take().unwrap_or_default();
                        Ok(rows)
                    })
                })?;
                let name = alias.as_ref().map(|alias| folded(&alias.name));
                let item = self.derived(rows, name, alias.as_ref(), Source::Query)?;
                self.scope.relations[item.visible.relations[0]].origins = origins;
                Ok(item)
            }
            TableFactor::Derived { lateral, subquery, alias, .. } => {
                self.next_locked =
                    self.scope.locked.within(alias.as_ref().map(|it| folded(&it.name)).as_deref());
                self.next_locked.is_separate = *lateral;
                let rows = match lateral {
                    true => self.lateral(before, |this| this.relation_query(subquery))?,
                    false => {
                        self.relation_query(subquery).and_then(|rows| self.behind_offset(rows, subquery))?
                    }
                };
                self.adopt_scans();
                self.derived(
                    rows,
                    alias.as_ref().map(|alias| folded(&alias.name)),
                    alias.as_ref(),
                    Source::Query,
                )
            }
            functions => {
                let functions = super::from_functions::Functions::of(functions)?;
                let read = |this: &mut Self| -> Result<AnalyzedQuery> {
                    let (mut rows, of_args) = this.with_collation(|this| this.function_rows(&functions))?;
                    let has_it =
                        |at| is_collatable(&rows.type_at(at)) && !matches!(of_args, Derivation::Fields(_));
                    let collation = |at| if has_it(at) { of_args.clone() } else { Derivation::Default };
                    rows.collations = (0..rows.names.len()).map(collation).collect();
                    Ok(rows)
                };
                let rows = self.lateral(before, |this| this.in_new_scope(read))?;
                let source = if rows.names.len() == 1 && !functions.give_records() {
                    Source::Value
                } else {
                    Source::Query
                };
                self.derived(rows, Some(functions.relation_name()), functions.alias, source)
            }
        }
    }

    /// Analyses rows that may refer to the relations before them.
    fn lateral(
        &mut self,
        before: &Before<'_>,
        read: impl FnOnce(&mut Self) -> Result<AnalyzedQuery>,
    ) -> Result<AnalyzedQuery> {
        for earlier in before.all().collect::<Vec<_>>().into_iter().rev() {
            self.scope.visible.append(earlier.visible.clone());
            if earlier.is_barred {
                self.scope.barred.extend(&earlier.visible.relations);
            }
        }
        let mut rows = self.in_clause(Clause::FromFunction, read)?;
        let has_left_side = !std::mem::take(&mut self.scope.visible).relations.is_empty();
        self.scope.barred.clear();
        // The engine recognises the right side of a lateral join by this node.
        if has_left_side && !before.is_barred && quiver_exec::is_correlated(&rows.plan) {
            // The order decides which rows a LIMIT returns.
            let is_needed = self.scope.locked.has_limit && !self.scope.locked.is_sorted;
            let plan = if is_needed { with_sort_kept(rows.plan) } else { rows.plan };
            rows.plan = LogicalPlan::Subquery(subquery(plan));
        }
        Ok(rows)
    }

    /// A table, a view, a system relation or a WITH query.
    fn stored(
        &mut self,
        name: &ObjectName,
        given: Option<&TableAlias>,
        needs_places: bool,
    ) -> Result<FromItem> {
        let written = relation_name(name, &self.binder.database.name)?;
        let called = given.map_or_else(|| written.name.clone(), |alias| folded(&alias.name));
        if let Some(target) = self.target.take() {
            let (plan, at) = self.target_rows(target, &called)?;
            (self.scope.relations[at].stored, self.scope.relations[at].has_alias) =
                (Some(written), given.is_some());
            return Ok(FromItem { plan, visible: Visible::of(at) });
        }
        if let Some(at) =
            self.ctes.iter().rposition(|cte| written.schema.is_none() && cte.name == written.name)
        {
            self.scope.locked.refuse_named(&called, "a WITH query")?;
            return self.derived(self.with_query_rows(at), Some(called), given, Source::Query);
        }
        if written.schema.is_none()
            && let Some(rows) = self.transition_table(&written.name)?
        {
            return self.derived(rows, Some(called), given, Source::Query);
        }
        let qualifier = self.qualifier(&called);
        let (mut used, mut collations, mut domains) = (None, Vec::new(), Vec::new());
        let (plan, source, names) = match self
            .binder
            .stored(&written, needs_places || self.scope.locked.of(Some(&called)).is_some())
            .map_err(|error| at_name(error, name))?
        {
            Stored::Table(table, rows) => {
                let (plan, at) = self.table_rows(&table, scan(qualifier.clone(), rows)?, &called)?;
                self.lock_scan(&table, &called, &qualifier);
                used = Some(at);
                (plan, Source::Table(table), Vec::new())
            }
            Stored::System(rows) => (scan(qualifier.clone(), rows)?, Source::System, Vec::new()),
            Stored::Intermediate(made) => {
                collations = made.rows.schema().fields().iter().map(|it| Derivation::of_field(it)).collect();
                (scan(qualifier.clone(), made.rows)?, Source::System, made.columns)
            }
            Stored::View(view) => {
                let names = view.columns.iter().map(|(name, _)| name.clone()).collect();
                let (rows, at) = self.view_rows(&view, qualifier.clone(), &called)?;
                (used, collations, domains) = (Some(at), rows.outer_collations(), rows.domains);
                (rows.plan, Source::View(view), names)
            }
        };
        let mut relation =
            Relation::new(Some(called), Some(qualifier), plan.schema().fields().clone(), source);
        relation.collations.extend(collations);
        self.add_relation(
            plan,
            Relation { names, used, domains, stored: Some(written), has_alias: given.is_some(), ..relation },
            given,
        )
    }

    /// Keeps the conditions that may fail out of a subquery with an OFFSET, as `OFFSET 0` is written to do.
    fn behind_offset(&mut self, mut rows: AnalyzedQuery, query: &Query) -> Result<AnalyzedQuery> {
        if matches!(query.limit_clause, Some(LimitClause::LimitOffset { limit: None, offset: Some(_), .. }))
            && query.fetch.is_none()
            && rows.untyped.is_empty()
        {
            rows.plan =
                quiver_exec::behind_barrier(rows.plan, self.qualifier("offset")).map_err(from_datafusion)?;
        }
        Ok(rows)
    }

    /// Makes a relation of the rows of a query.
    pub(super) fn derived(
        &mut self,
        rows: AnalyzedQuery,
        name: Option<String>,
        given: Option<&TableAlias>,
        source: Source,
    ) -> Result<FromItem> {
        let qualifier = self.qualifier(name.as_deref().unwrap_or("unnamed_subquery"));
        let collations = rows.outer_collations();
        let plan = match rows.plan {
            LogicalPlan::Subquery(mut lateral) => {
                lateral.subquery = Arc::new(self.keeping_effects(Arc::unwrap_or_clone(lateral.subquery))?);
                LogicalPlan::Subquery(lateral)
            }
            plan => self.keeping_effects(plan)?,
        };
        let plan = alias(plan, qualifier.clone())?;
        let relation = Relation::new(name, Some(qualifier), plan.schema().fields().clone(), source);
        self.add_relation(
            plan,
            Relation {
                names: rows.names,
                untyped: rows.untyped,
                collations,
                domains: rows.domains,
                ..relation
            },
            given,
        )
    }

    fn add_relation(
        &mut self,
        plan: LogicalPlan,
        mut relation: Relation,
        given: Option<&TableAlias>,
    ) -> Result<FromItem> {
        if let Some(alias) = given.filter(|alias| !alias.columns.is_empty()) {
            let available = relation.listed().count();
            relation.names = renamed(relation.names, available, alias, "table")?;
        }
        self.scope.relations.push(relation);
        Ok(FromItem { plan, visible: Visible::of(self.scope.relations.len() - 1) })
    }

    /// Raises 42712 if two relations of a FROM clause have the same name, unless they are tables in different schemas.
    pub(super) fn check_names(&self, left: &Visible, right: &Visible) -> Result<()> {
        for relation in right.relations.iter().map(|at| &self.scope.relations[*at]) {
            let clashes = |other: &Relation| {
                let differ = match (&other.source, &relation.source) {
                    (Source::Table(one), Source::Table(other)) => one.id != other.id,
                    (Source::View(one), Source::View(other)) => one.id != other.id,
                    _ => other.stored != relation.stored,
                };
                let are_two_tables = !other.has_alias && !relation.has_alias && differ;
                other.name.is_some() && other.name == relation.name && !are_two_tables
            };
            if left.relations.iter().any(|at| clashes(&self.scope.relations[*at])) {
                let message = format!("table name \"{}\" specified more than once", relation.label());
                return Err(Error::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        Ok(())
    }
}
