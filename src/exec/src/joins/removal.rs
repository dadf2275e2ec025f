//! Removes a left join whose right side is not read and has at most one partner for each row. Views and ORMs join many tables of
//! which a query uses few.

use crate::expressions::subqueries::subquery_of;
use crate::scan::table::CollectionTable;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, Join, LogicalPlan, Projection};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule. It follows the pruning of columns, which puts a projection above each join that has an unused column.
#[derive(Debug)]
pub(crate) struct RemoveUnusedJoins;

impl OptimizerRule for RemoveUnusedJoins {
    fn name(&self) -> &str {
        "remove_unused_joins"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Projection(list) = &plan else { return Ok(Transformed::no(plan)) };
        let (mut input, mut below) = (None, &list.input);
        loop {
            match &**below {
                LogicalPlan::Join(join) if is_unused(join, &list.expr) => {
                    (input, below) = (Some(&join.left), &join.left)
                }
                // The next join may have been used only by the condition of the one that is removed.
                LogicalPlan::Projection(kept)
                    if input.is_some() && kept.expr.iter().all(|it| it.try_as_col().is_some()) =>
                {
                    below = &kept.input;
                }
                _ => break,
            }
        }
        let Some(input) = input else { return Ok(Transformed::no(plan)) };
        let list =
            Projection::try_new_with_schema(list.expr.clone(), Arc::clone(input), list.schema.clone())?;
        Ok(Transformed::yes(LogicalPlan::Projection(list)))
    }
}

fn is_unused(join: &Join, outputs: &[Expr]) -> bool {
    let is_of_left = |it: &Expr| it.column_refs().iter().all(|column| join.left.schema().has_column(column));
    // A correlated subquery reads columns that its expression does not list.
    let is_plain = |it: &Expr| !it.exists(|part| Ok(subquery_of(part).is_some())).unwrap_or(true);
    let conditions = || join.on.iter().map(|(left, _)| left).chain(&join.filter);
    join.join_type == JoinType::Left
        && join.null_equality == NullEquality::NullEqualsNothing
        && outputs.iter().all(|it| is_of_left(it) && is_plain(it))
        && conditions().all(|it| is_plain(it) && !it.is_volatile())
        && has_no_effects(&join.right)
        && is_unique(&join.right, join.on.iter().map(|(_, right)| right))
}

fn has_no_effects(plan: &LogicalPlan) -> bool {
    let mut found = false;
    let visited = plan.apply_with_subqueries(|node| {
        found |=
            matches!(node, LogicalPlan::Extension(_)) || node.expressions().iter().any(Expr::is_volatile);
        Ok(TreeNodeRecursion::Continue)
    });
    visited.is_ok() && !found
}

/// Whether no two rows of a plan have equal values of some expressions, unless one is NULL.
fn is_unique<'e>(plan: &LogicalPlan, keys: impl Iterator<Item = &'e Expr>) -> bool {
    let is_integer = |it: &Expr| it.get_type(plan.schema()).is_ok_and(|ty| ty.is_integer());
    let position = |key: &Expr| {
        let key = if let Expr::Alias(alias) = key { &*alias.expr } else { key };
        let column = match key {
            // A cast between integers fails rather than give two values the same result.
            Expr::Cast(cast) if is_integer(key) && is_integer(&cast.expr) => &cast.expr,
            _ => key,
        };
        plan.schema().maybe_index_of_column(column.try_as_col()?)
    };
    has_key_within(plan, &keys.filter_map(position).collect::<Vec<_>>())
}

/// The same for the columns at some positions.
fn has_key_within(plan: &LogicalPlan, columns: &[usize]) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => has_key_within(&alias.input, columns),
        LogicalPlan::Filter(filter) => has_key_within(&filter.input, columns),
        LogicalPlan::Projection(list) => is_unique(&list.input, columns.iter().map(|at| &list.expr[*at])),
        LogicalPlan::Aggregate(groups) => (groups.group_expr.iter().enumerate()).all(|(at, key)| {
            // Groups and joins may differ about -0, NaN and nested values.
            let is_exact =
                key.get_type(groups.input.schema()).is_ok_and(|ty| !ty.is_floating() && !ty.is_nested());
            !matches!(key, Expr::GroupingSet(_)) && is_exact && columns.contains(&at)
        }),
        LogicalPlan::TableScan(scan) => {
            let Ok(provider) = source_as_provider(&scan.source) else { return false };
            let Some(CollectionTable { table, .. }) = provider.downcast_ref() else { return false };
            let has = |id| {
                let column = table.columns.iter().find(|it| it.id == id);
                column.is_some_and(|it| {
                    columns.iter().any(|at| *scan.projected_schema.field(*at).name() == it.name)
                })
            };
            // The key of a partitioned table may still lack the index of a partition.
            !table.is_partitioned()
                && table
                    .indexes
                    .iter()
                    .any(|it| it.is_strict_key() && it.columns.iter().all(|key| has(key.column)))
        }
        _ => false,
    }
}
