//! Runs an uncorrelated subquery on first use if it reads a setting that an earlier part of its statement changes, as PostgreSQL's
//! InitPlan does.
//!
//! DataFusion runs every uncorrelated subquery before its statement, so `SELECT set_config('app.tenant', '2', true), (SELECT … FROM docs)`
//! would read the rows of the previous tenant. Such a subquery becomes a shared query below a [`LateralApply`] instead. The first row that
//! reaches that node runs the query, and all later rows get the same value.
//!
//! Most changes in a one-row relation do not come here, because `sql/statement/settings_first.rs` runs them before the plan.

use super::shared_query::{shared_in_one_plan, shared_input};
use crate::correlated::{
    LateralApply, Reach, SubqueryColumns, applied, columns_of, is_correlated, is_outer_value, with_own_schema,
};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Expr, Filter, Join, JoinType, LogicalPlan, Operator, Projection};
use datafusion::optimizer::AnalyzerRule;
use quiver_functions::Properties;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct SubqueriesAfterSettings;

impl AnalyzerRule for SubqueriesAfterSettings {
    fn name(&self) -> &str {
        "subqueries_after_settings"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        if has_part(&plan, changes_setting) { rewritten(plan).data() } else { Ok(plan) }
    }
}

/// Whether a subquery reads no outer row, and has to wait for an earlier change of a setting.
pub fn waits_for_setting(subquery: &LogicalPlan) -> bool {
    has_part(subquery, reads_setting) && !is_correlated(subquery) && !has_outer_placeholder(subquery)
}

/// Inputs are visited before their node and from left to right, which is the order of WITH, FROM, WHERE and the select list.
fn rewritten(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut has_changed = false;
    plan.transform_up(|node| {
        // A column that was NOT NULL may have become nullable.
        let node = with_own_schema(node.map_subqueries(rewritten)?.data)?;
        // A change inside a subquery does not count, because uncorrelated subqueries run in their written order.
        let exprs = node.expressions();
        let node = match node {
            other if !exprs.iter().any(has_waiting) => other,
            LogicalPlan::Projection(list) => in_projection(list, has_changed)?,
            LogicalPlan::Filter(filter) if has_changed => in_filter(&filter)?,
            LogicalPlan::Aggregate(groups) if has_changed && !has_sets(&groups) => in_aggregate(&groups)?,
            other => other,
        };
        has_changed |= exprs.iter().any(|expr| contains(expr, changes_setting));
        Ok(Transformed::yes(node))
    })
}

fn in_projection(list: Projection, mut has_changed: bool) -> Result<LogicalPlan> {
    let (names, mut row) = (NamePreserver::new_for_projection(), Row::over(&list.input));
    let names: Vec<_> = list.expr.iter().map(|expr| names.save(expr)).collect();
    let mut outputs: Vec<Expr> = Vec::with_capacity(names.len());
    for mut expr in list.expr {
        if has_waiting(&expr) && outputs.iter().any(|earlier| contains(earlier, changes_setting)) {
            row.compute_volatile(&mut outputs)?;
            has_changed = true;
        }
        if has_changed {
            expr = row.with_values(expr, &Reach::ALL_ROWS)?;
        }
        outputs.push(expr);
    }
    let outputs = names.into_iter().zip(outputs).map(|(name, expr)| name.restore(expr)).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(row.plan))?))
}

/// The other conditions are applied first, so that they still reach scans and joins.
fn in_filter(filter: &Filter) -> Result<LogicalPlan> {
    let mut row = Row::over(&filter.input);
    let (mut waiting, mut plain): (Vec<Expr>, Vec<Expr>) = (Vec::new(), Vec::new());
    let is_changed_below = has_part(&filter.input, changes_setting);
    for condition in split_conjunction_owned(filter.predicate.clone()) {
        // PostgreSQL tests a condition that reads no column once, before it reads FROM.
        let is_tested_first = is_changed_below && !condition.any_column_refs();
        if is_tested_first || !has_waiting(&condition) {
            plain.push(condition);
        } else if may_be_join_key(&condition) && changing_side(&row.plan).is_some() {
            plain.push(row.with_values_below_joins(condition)?);
        } else {
            waiting.push(condition);
        }
    }
    if let Some(plain) = conjunction(plain) {
        let input = Arc::new(std::mem::take(&mut row.plan));
        row.plan = LogicalPlan::Filter(Filter::try_new(plain, input)?);
    }
    let plan = match conjunction(waiting).map(|all| row.with_values(all, &Reach::ALL_ROWS)).transpose()? {
        Some(condition) => LogicalPlan::Filter(Filter::try_new(condition, Arc::new(row.plan))?),
        None => row.plan,
    };
    columns_of(filter.input.schema(), plan)
}

fn may_be_join_key(condition: &Expr) -> bool {
    let Expr::BinaryExpr(both) = condition else { return false };
    both.op == Operator::Eq && both.left.any_column_refs() && both.right.any_column_refs()
}

/// An inner join of which only one side changes a setting, and whether that side is the left one.
fn changing_side(plan: &LogicalPlan) -> Option<(Join, bool)> {
    let LogicalPlan::Join(join) = plan else { return None };
    let (in_left, in_right) = (has_part(&join.left, changes_setting), has_part(&join.right, changes_setting));
    let is_lateral = in_right && is_correlated(&join.right);
    (join.join_type == JoinType::Inner && in_left != in_right && !is_lateral).then(|| (join.clone(), in_left))
}

fn in_aggregate(groups: &Aggregate) -> Result<LogicalPlan> {
    let (names, mut row) = (NamePreserver::new_for_projection(), Row::over(&groups.input));
    let mut with_values = |expr: &Expr| -> Result<Expr> {
        Ok(names.save(expr).restore(row.with_values(expr.clone(), &Reach::ALL_ROWS)?))
    };
    let keys = groups.group_expr.iter().map(&mut with_values).collect::<Result<Vec<_>>>()?;
    let calls = groups.aggr_expr.iter().map(&mut with_values).collect::<Result<Vec<_>>>()?;
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(row.plan), keys, calls)?))
}

/// A key of a grouping set cannot be renamed on its own.
fn has_sets(groups: &Aggregate) -> bool {
    groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
}

/// The input of a node, which gains a column for each subquery that waits.
struct Row {
    plan: LogicalPlan,
    /// The shared queries since the last change of a setting. The copies of a subquery must have one value.
    shared: Vec<LogicalPlan>,
}

impl Row {
    fn over(input: &LogicalPlan) -> Row {
        Row { plan: input.clone(), shared: Vec::new() }
    }

    /// Adds the columns for a condition to the side of the joins that changes the setting. Above the joins, the condition could not be
    /// their key, and would have to test every pair of rows.
    fn with_values_below_joins(&mut self, condition: Expr) -> Result<Expr> {
        let Some((mut join, is_left)) = changing_side(&self.plan) else {
            return self.with_values(condition, &Reach::ALL_ROWS);
        };
        let side = if is_left { &mut join.left } else { &mut join.right };
        self.plan = Arc::unwrap_or_clone(std::mem::take(side));
        let condition = self.with_values_below_joins(condition)?;
        *side = Arc::new(std::mem::take(&mut self.plan));
        self.plan = with_own_schema(LogicalPlan::Join(join))?;
        Ok(condition)
    }

    /// Computes the volatile ones of some outputs before the next subquery, and replaces them with columns.
    fn compute_volatile(&mut self, outputs: &mut [Expr]) -> Result<()> {
        let mut columns: Vec<Expr> = self.plan.schema().columns().into_iter().map(Expr::Column).collect();
        for output in outputs.iter_mut().filter(|output| output.is_volatile()) {
            let value = match output {
                Expr::Alias(alias) => alias.expr.as_mut(),
                other => other,
            };
            let name = format!("__earlier_{}", columns.len());
            let column = Expr::Column(Column::new_unqualified(name.clone()));
            columns.push(std::mem::replace(value, column).alias(name));
        }
        let input = Arc::new(std::mem::take(&mut self.plan));
        self.plan = LogicalPlan::Projection(Projection::try_new(columns, input)?);
        self.shared.clear();
        Ok(())
    }
}

impl SubqueryColumns for Row {
    fn is_replaced_in(&self, expr: &Expr) -> bool {
        has_waiting(expr)
    }

    fn columns(&self) -> &DFSchema {
        self.plan.schema()
    }

    fn column_for(&mut self, subquery: Expr, reach: &Reach) -> Result<Expr> {
        let Expr::ScalarSubquery(value) = &subquery else { return Ok(subquery) };
        let query = value.subquery.as_ref();
        let known = self.shared.iter().find(|it| shared_input(it) == Some(query)).cloned();
        let shared = known.unwrap_or_else(|| shared_in_one_plan(query.clone()));
        let name = format!("__waiting_{}", self.plan.schema().fields().len());
        let outer = std::mem::take(&mut self.plan);
        self.plan = LateralApply::of_value(outer, &shared, false, reach.when.as_ref(), &name)?;
        self.shared.push(shared);
        Ok(Expr::Column(Column::new_unqualified(name)))
    }
}

/// The analyser has turned EXISTS, IN and ARRAY into scalar subqueries.
fn has_waiting(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::ScalarSubquery(it) if waits_for_setting(&it.subquery)))
}

fn changes_setting(part: &Expr) -> bool {
    is_call(part, "set_config", Properties::CHANGES_SETTING) && !tunes_search(part)
}

/// Whether a call sets a parameter of vector searches. No policy reads these, and one that waited would cost the search its indexes.
fn tunes_search(part: &Expr) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    let Some(Expr::Literal(name, _)) = call.args.first().filter(|_| call.name() == "set_config") else {
        return false;
    };
    name.try_as_str().flatten().is_some_and(|name| name.starts_with("hnsw.") || name.starts_with("ivfflat."))
}

fn reads_setting(part: &Expr) -> bool {
    is_call(part, "current_setting", Properties::READS_CHANGED_SETTING)
}

/// Whether an expression is a call of this built-in function, or of a user-defined one with this alias.
fn is_call(part: &Expr, name: &str, alias: &str) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    call.name() == name || call.func.aliases().iter().any(|it| it == alias)
}

/// The query that runs for each outer row is analysed again, with placeholders for the values of that row.
fn has_outer_placeholder(subquery: &LogicalPlan) -> bool {
    has_part(subquery, |part| !matches!(part, Expr::OuterReferenceColumn(..)) && is_outer_value(part))
}

fn contains(expr: &Expr, test: fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(test(part))).unwrap_or(false)
}

/// Whether a part of an expression passes a test, anywhere in a plan or in the queries that it runs.
fn has_part(plan: &LogicalPlan, test: fn(&Expr) -> bool) -> bool {
    let visited = plan.apply_with_subqueries(|node| {
        let mut found = applied(node).is_some_and(|apply| has_part(&apply.inner, test));
        node.apply_expressions(|expr| {
            found |= contains(expr, test);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(visited, Ok(TreeNodeRecursion::Stop))
}
