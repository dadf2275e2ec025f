//! One SELECT. Its clauses are analysed in PostgreSQL's order. The plan is then built from the bottom up: FROM, WHERE, groups,
//! HAVING, windows, set-returning functions, the output columns, DISTINCT, ORDER BY. A query that locks rows sorts them, locks
//! them, and then computes its output columns.

use super::inherited_order::{inherited_order, loses_order, order_of_window};
use super::padded_rows::WholeRows;
use super::scores::{is_distance_over_join, lift_scores, number_by_distance};
use super::set_operations::distinct;
use super::set_returning::{has_set, lift_sets, lift_sets_in_order};
use super::sorting::{SortKey, distinct_on, sorted};
use super::targets::Targets;
use super::windows::lift_windows;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{
    UniqueNames, boxed, columns, computed_once, contains, filter, has_subquery, null, project,
};
use crate::bind::clause::Clause;
use crate::bind::names::scope::Source;
use crate::bind::operators::choices;
use crate::bind::routines::is_constant_as_key;
use crate::bind::types::keys::check_equality;
use crate::bind::types::typing::is_untyped;
use datafusion::logical_expr::expr::{Case, Sort};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{Distinct, OrderByExpr, Select};
use quiver_base::{Error, Result, SqlState, SqlType};
use std::collections::HashSet;

/// Refuses clauses that the parser accepts but that PostgreSQL lacks or Quiver does not support.
fn check_clauses(select: &Select) -> Result<()> {
    if select.into.is_some() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "SELECT ... INTO is not allowed here"));
    }
    let is_foreign = select.top.is_some()
        || select.prewhere.is_some()
        || !(select.lateral_views.is_empty() && select.connect_by.is_empty())
        || !(select.cluster_by.is_empty() && select.distribute_by.is_empty() && select.sort_by.is_empty());
    if is_foreign {
        return Err(Error::unsupported("a clause of another SQL dialect"));
    }
    if select.projection.is_empty() && matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_))) {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"from\""));
    }
    Ok(())
}

/// The plan with a column for each volatile sort key, which the targets then read.
fn with_volatile_keys(
    mut plan: LogicalPlan,
    order: &[SortKey],
    targets: &mut Targets,
) -> Result<LogicalPlan> {
    for key in order {
        let expr = &mut targets.exprs[key.target];
        if expr.is_volatile() {
            let name = UniqueNames::beside(&plan).claim("sort key");
            plan = computed_once(plan, expr, &name)?;
        }
    }
    Ok(plan)
}

/// The keys of an order over a plan, which gets a column for each of them that is volatile or has a subquery.
fn with_computed_keys(
    plan: LogicalPlan,
    order: &[SortKey],
    targets: &mut Targets,
) -> Result<(LogicalPlan, Vec<Sort>)> {
    let mut plan = with_volatile_keys(plan, order, targets)?;
    for key in order {
        // Subqueries are planned only in projections and filters.
        if has_subquery(&targets.exprs[key.target]) {
            let name = UniqueNames::beside(&plan).claim("sort key");
            plan = computed_once(plan, &mut targets.exprs[key.target], &name)?;
        }
    }
    Ok((plan, order.iter().map(|key| key.sort(targets.exprs[key.target].clone())).collect::<Result<_>>()?))
}

impl Analyzer<'_> {
    /// Analyses a SELECT, with the ORDER BY of its query, in a scope that is its own.
    pub(super) fn select(
        &mut self,
        select: &Select,
        order: &[OrderByExpr],
        untyped: Untyped,
    ) -> Result<AnalyzedQuery> {
        check_clauses(select)?;
        self.scope.locked = std::mem::take(&mut self.next_locked);
        self.scope.locked.is_sorted = !order.is_empty();
        self.scope.whole_rows = WholeRows::of(select, order);
        let plan = self.relations_of(&select.from)?;
        self.define_windows(&select.named_window)?;
        let (functions, had_changed_setting) =
            (&self.binder.functions, self.binder.functions.has_changed_setting());
        let mut targets = Targets::of(self.select_list(&select.projection, Clause::Select)?);
        let mut plan = functions
            .running_earlier(had_changed_setting, || self.filtered(plan, select.selection.as_ref()))?;
        let having =
            select.having.as_ref().map(|having| self.filter_condition(having, Clause::Having)).transpose()?;
        let mut order = self.order_by(order, &mut targets)?;
        let is_ordered = !order.is_empty();
        let mut groups = self.group_by(&select.group_by, &mut targets)?;
        let mut is_distinct = select.distinct == Some(Distinct::Distinct);
        let mut distinct_keys = match &select.distinct {
            Some(Distinct::On(keys)) => self.distinct_on_keys(keys, &mut order, &mut targets)?,
            _ if is_distinct && order.iter().any(|key| key.target >= targets.names.len()) => {
                let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            _ => 0,
        };
        let untyped =
            self.resolve_untyped(&mut targets, if is_distinct { Untyped::AsText } else { untyped })?;
        // DISTINCT compares the outputs themselves, while DISTINCT ON can have other keys.
        if is_distinct && targets.exprs[..targets.names.len()].iter().any(is_constant_as_key) {
            targets
                .exprs
                .iter()
                .take(targets.names.len())
                .try_for_each(|it| check_equality(&self.typing().of(it)?))?;
            order.extend((0..targets.names.len()).map(SortKey::ascending));
            (is_distinct, distinct_keys) = (false, order.len());
        }
        // Grouping sets and GROUPING() refer to the keys as they are written.
        let is_grouping =
            |part: &Expr| matches!(part, Expr::AggregateFunction(it) if it.func.name() == "grouping");
        let names_keys = || targets.exprs.iter().chain(&having).any(|it| contains(it, is_grouping));
        let is_plain_group = groups.as_ref().is_some_and(|sets| sets.len() == 1 && !names_keys());
        let group_keys = groups.iter_mut().filter(|_| is_plain_group).flatten().flatten();
        targets.fix_constant_keys(order.iter_mut().map(|key| &mut key.target).chain(group_keys));

        if let Some(condition) = &select.qualify {
            targets.exprs.push(self.qualify(condition, &targets.names, &targets.exprs)?);
        }
        self.settle_locks(select)?;
        let is_grouped = groups.is_some() || having.is_some() || self.scope.has.aggregates;
        let is_one_row = select.from.is_empty() && select.selection.is_none() && !is_grouped;
        if self.scope.has.sets
            && is_one_row
            && !self.scope.has.windows
            && distinct_keys == 0
            && let Some(rows) = self.series_of_targets(&mut targets.exprs)?
        {
            (plan, self.scope.has.sets) = (rows, false);
        }
        let sorts_its_input = !is_grouped
            && !is_distinct
            && distinct_keys == 0
            && !order.iter().any(|key| has_set(&targets.exprs[key.target]));
        let is_plain = !self.scope.has.windows && self.scope.locked_scans.is_empty();
        if sorts_its_input && is_plain && !is_ordered && select.qualify.is_none() {
            (plan, order) = inherited_order(plan, &mut targets, self.scope.locked.has_limit)?;
        }
        if !sorts_its_input {
            plan = self.locked(plan, false);
        }
        if is_grouped {
            plan = self.grouped(plan, groups.unwrap_or_default(), having, &mut targets.exprs)?;
        }
        if self.scope.has.windows || !order.is_empty() {
            plan = lift_scores(plan, &mut targets.exprs)?;
        }
        if self.scope.has.windows {
            if let Some(first) = order.first().filter(|_| sorts_its_input && self.may_search()) {
                let key = first.sort(targets.exprs[first.target].clone())?;
                number_by_distance(&mut targets.exprs, &key, &self.binder.typing(plan.schema().as_ref()))?;
            }
            let keeps_order =
                sorts_its_input && !is_ordered && select.qualify.is_none() && loses_order(&plan, &targets)?;
            plan = lift_windows(plan, &mut targets.exprs)?;
            if keeps_order {
                (plan, order) = order_of_window(&plan, &mut targets)?;
            }
        }
        if let Some(condition) = targets.exprs.pop_if(|_| select.qualify.is_some()) {
            plan = filter(plan, condition)?;
        }
        self.keep_volatile_keys(&order, &mut targets)?;
        if sorts_its_input {
            plan = self.with_effects_in_order(plan, &mut order, &mut targets)?;
        }
        let plan = match distinct_keys {
            0 => self.outputs_in_order(plan, &mut targets, is_distinct, &order)?,
            count => self.distinct_outputs(plan, &mut targets, &order, count, is_ordered)?,
        };
        Ok(AnalyzedQuery {
            plan,
            names: targets.names,
            untyped,
            collations: targets.collations,
            domains: targets.domains,
        })
    }

    /// Whether the query has a LIMIT and reads a table with a vector index.
    pub(in crate::bind) fn may_search(&self) -> bool {
        let has_index = |source: &Source| matches!(source, Source::Table(table) if table.indexes.iter().any(|index| index.is_vector()));
        self.scope.locked.has_limit && self.scope.relations.iter().any(|relation| has_index(&relation.source))
    }

    /// Takes row locks and advisory locks in the order of the result, so that a limit leaves the later rows alone. If it sorts
    /// the rows for that, it empties `order`.
    fn with_effects_in_order(
        &mut self,
        mut plan: LogicalPlan,
        order: &mut Vec<SortKey>,
        targets: &mut Targets,
    ) -> Result<LogicalPlan> {
        let tries_lock = |it: &Expr| {
            contains(
                it,
                |part| matches!(part, Expr::ScalarFunction(call) if call.name().starts_with("pg_try_advisory")),
            )
        };
        let mut late = None;
        if let LogicalPlan::Filter(rows) = &plan
            && !order.is_empty()
            && (self.scope.locked.has_limit || self.binder.extensions.is_cursor)
            && tries_lock(&rows.predicate)
        {
            // The conditions after the call may rely on the lock.
            let mut early = split_conjunction_owned(rows.predicate.clone());
            late = conjunction(early.split_off(early.iter().position(tries_lock).unwrap_or_default()));
            plan = conjunction(early).into_iter().try_fold(rows.input.as_ref().clone(), filter)?;
        }
        if late.is_none() && self.scope.locked_scans.is_empty() {
            return Ok(plan);
        }
        let (plan, keys) = with_computed_keys(plan, &std::mem::take(order), targets)?;
        let plan = late.into_iter().try_fold(sorted(plan, keys, self.binder)?, filter)?;
        Ok(self.locked(plan, !self.scope.has.sets))
    }

    /// DataFusion treats a call with constant arguments as a constant, and drops a sort by `nextval('s')`. It keeps the sort if
    /// the expression also has a volatile call without arguments. `random()` cannot be that call, because it would consume the
    /// numbers of a seeded session.
    fn keep_volatile_keys(&self, order: &[SortKey], targets: &mut Targets) -> Result<()> {
        for key in order {
            let expr = &mut targets.exprs[key.target];
            let has_arguments =
                contains(expr, |part| matches!(part, Expr::Literal(..) | Expr::Placeholder(_)));
            if has_arguments && expr.is_volatile() && !has_set(expr) {
                let always = self.typing().call("clock_timestamp", Vec::new())?.is_not_null();
                let branch = (boxed(always), boxed(std::mem::take(expr)));
                *expr = choices::case(Case::new(None, vec![branch], None), &self.typing())?;
            }
        }
        Ok(())
    }

    /// The output columns of the rows that DISTINCT ON keeps. Its keys are the first `count` keys of the order.
    fn distinct_outputs(
        &self,
        mut plan: LogicalPlan,
        targets: &mut Targets,
        order: &[SortKey],
        count: usize,
        is_ordered: bool,
    ) -> Result<LogicalPlan> {
        // As in PostgreSQL, only an ORDER BY postpones the sets that are no keys until the rows have been chosen.
        let has_late_sets =
            self.scope.has.sets && is_ordered && !order.iter().any(|key| has_set(&targets.exprs[key.target]));
        if self.scope.has.sets && !has_late_sets {
            plan = lift_sets(plan, &mut targets.exprs)?;
        }
        // DataFusion computes a key once for the group and again for the output.
        let (plan, keys) = with_computed_keys(plan, order, targets)?;
        if !has_late_sets && !targets.exprs.iter().any(has_subquery) {
            let (outputs, _) = self.named_outputs(&plan, targets);
            return distinct_on(plan, outputs, keys, count, self.binder);
        }
        let all = columns(&plan);
        let kept = distinct_on(plan, all, keys, count, self.binder)?;
        self.outputs_in_order(kept, targets, false, &order[..count])
    }

    /// Sorts the rows of a query that is not a SELECT. The ORDER BY may have any expressions over its columns.
    pub(super) fn sorted_rows(
        &mut self,
        rows: AnalyzedQuery,
        order: &[OrderByExpr],
    ) -> Result<AnalyzedQuery> {
        let (names, collations, domains) =
            (rows.names.clone(), rows.outer_collations(), rows.domains.clone());
        let item = self.derived(rows, None, None, Source::Query)?;
        self.scope.visible = item.visible;
        let mut targets = Targets { exprs: columns(&item.plan), names, collations, domains };
        let order = self.order_by(order, &mut targets)?;
        let mut plan = item.plan;
        if self.scope.has.aggregates {
            plan = self.grouped(plan, Vec::new(), None, &mut targets.exprs)?;
        }
        let plan =
            self.outputs_in_order(lift_windows(plan, &mut targets.exprs)?, &mut targets, false, &order)?;
        Ok(AnalyzedQuery {
            plan,
            names: targets.names,
            untyped: Vec::new(),
            collations: targets.collations,
            domains: targets.domains,
        })
    }

    /// Converts untyped output columns to text, or returns them so that the consumer of the query can type them.
    fn resolve_untyped(&self, targets: &mut Targets, untyped: Untyped) -> Result<Vec<(usize, Expr)>> {
        let (typing, mut kept) = (self.typing(), Vec::new());
        for (at, target) in targets.exprs.iter_mut().enumerate().filter(|(_, target)| is_untyped(target)) {
            let mut value = typing.settle(std::mem::take(target));
            if untyped == Untyped::Kept && is_untyped(&value) {
                kept.push((at, std::mem::replace(&mut value, null())));
            }
            *target = typing.adapt(value, &SqlType::Text)?;
        }
        Ok(kept)
    }

    /// Gives the output columns unique names, and returns them with these names. A computed column never has the name of an input
    /// column, because DataFusion finds `a` and `t.a` ambiguous when its rules put them side by side.
    fn named_outputs(&self, input: &LogicalPlan, targets: &Targets) -> (Vec<Expr>, UniqueNames) {
        let fields =
            self.scope.relations.iter().flat_map(|relation| &relation.fields).chain(input.schema().fields());
        let below: HashSet<&str> = fields.map(|field| field.name().as_str()).collect();
        let mut taken = UniqueNames::default();
        let output = |(expr, name): (&Expr, &String)| {
            let is_itself = |name: &str| expr.try_as_col().is_some_and(|column| column.name == name);
            let name = taken.claim_unless(name, |name| !is_itself(name) && below.contains(name));
            if is_itself(&name) { expr.clone() } else { expr.clone().alias(name) }
        };
        (targets.exprs.iter().zip(&targets.names).map(output).collect(), taken)
    }

    /// Computes and sorts the output columns. Other columns that a sort key reads are kept until the sort and dropped after it.
    fn outputs_in_order(
        &self,
        mut input: LogicalPlan,
        targets: &mut Targets,
        is_distinct: bool,
        order: &[SortKey],
    ) -> Result<LogicalPlan> {
        let mut order = order.to_vec();
        let sorts_items = is_distinct || order.iter().any(|key| has_set(&targets.exprs[key.target]));
        if self.scope.has.sets && (order.is_empty() || sorts_items) {
            input = lift_sets(input, &mut targets.exprs)?;
        } else if self.scope.has.sets {
            // PostgreSQL sorts the rows first and expands their sets afterwards.
            let positions;
            (input, positions) =
                lift_sets_in_order(with_volatile_keys(input, &order, targets)?, &mut targets.exprs)?;
            order.extend((targets.exprs.len()..).take(positions.len()).map(SortKey::ascending));
            targets.exprs.extend(positions);
        }
        let width = targets.names.len();
        let (mut outputs, mut taken) = self.named_outputs(&input, targets);
        let reference = |output: &Expr| match output {
            Expr::Alias(alias) => Expr::Column(datafusion::common::Column::new_unqualified(&alias.name)),
            column => column.clone(),
        };
        let mut keys: Vec<Sort> = Vec::with_capacity(order.len());
        for key in order {
            let expr = &targets.exprs[key.target];
            keys.push(key.sort(if key.target < width {
                reference(&outputs[key.target])
            } else if has_subquery(expr) || expr.is_volatile() || is_distance_over_join(expr, &input) {
                let is_below = |name: &str| input.schema().has_column_with_unqualified_name(name);
                outputs.push(expr.clone().alias(taken.claim_unless("sort key", is_below)));
                reference(&outputs[outputs.len() - 1])
            } else {
                let read = expr.column_refs();
                let read = columns(&input)
                    .into_iter()
                    .filter(|column| column.try_as_col().is_some_and(|it| read.contains(it)));
                let missing: Vec<Expr> = read.filter(|column| !outputs.contains(column)).collect();
                outputs.extend(missing);
                expr.clone()
            })?);
        }
        let has_more = outputs.len() > width;
        let mut plan = project(input, outputs)?;
        if is_distinct {
            plan = distinct(plan, self.binder)?;
        }
        let plan = sorted(plan, keys, self.binder)?;
        let own = columns(&plan).into_iter().take(width);
        if has_more { project(plan, own.collect()) } else { Ok(plan) }
    }
}
