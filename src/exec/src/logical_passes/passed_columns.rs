//! Follows a column through the nodes of a logical plan that pass it on, and rebuilds these nodes over changed inputs.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan, Projection, SubqueryAlias};
use std::sync::Arc;

/// The input from which a node passes on the column at a position, and the position there.
pub(super) fn source(plan: &LogicalPlan, at: usize) -> Option<(usize, usize)> {
    match plan {
        LogicalPlan::Join(_) => among_inputs(plan, &plan.schema().qualified_field(at).into()),
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => Some((0, at)),
        LogicalPlan::Projection(list) => among_inputs(plan, list.expr[at].clone().unalias().try_as_col()?),
        _ => None,
    }
}

/// The input that has a column, and its position there.
pub(super) fn among_inputs(node: &LogicalPlan, column: &Column) -> Option<(usize, usize)> {
    let mut inputs = node.inputs().into_iter().enumerate();
    inputs.find_map(|(side, input)| Some((side, input.schema().maybe_index_of_column(column)?)))
}

/// A node over inputs whose columns have changed.
pub(super) fn over(node: LogicalPlan, inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    let mut inputs = inputs.into_iter().map(Arc::new);
    let mut next = |old: Arc<LogicalPlan>| inputs.next().unwrap_or(old);
    Ok(match node {
        LogicalPlan::Projection(list) => {
            LogicalPlan::Projection(Projection::try_new(list.expr, next(list.input))?)
        }
        LogicalPlan::Filter(filter) => {
            LogicalPlan::Filter(Filter::try_new(filter.predicate, next(filter.input))?)
        }
        LogicalPlan::SubqueryAlias(it) => {
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(next(it.input), it.alias)?)
        }
        LogicalPlan::Join(it) => LogicalPlan::Join(Join::try_new(
            next(it.left),
            next(it.right),
            it.on,
            it.filter,
            it.join_type,
            it.join_constraint,
            it.null_equality,
            it.null_aware,
        )?),
        node => {
            let node =
                node.map_children(|old| Ok(Transformed::yes(Arc::unwrap_or_clone(next(Arc::new(old))))))?;
            node.data.recompute_schema()?
        }
    })
}

/// All columns of a schema as a select list.
pub(super) fn columns(schema: &DFSchema) -> Vec<Expr> {
    schema.columns().into_iter().map(Expr::Column).collect()
}

/// A rewritten node without the columns that the original lacks.
pub(super) fn with_columns_of(new: LogicalPlan, original: &LogicalPlan) -> Result<LogicalPlan> {
    if new.schema().fields().len() == original.schema().fields().len() {
        return Ok(new);
    }
    Ok(LogicalPlan::Projection(Projection::try_new(columns(original.schema()), Arc::new(new))?))
}

/// The column with a name that is unique among all tables.
pub(super) fn named(schema: &DFSchema, name: &str) -> Result<Column> {
    Ok(Column::from(schema.qualified_field_with_unqualified_name(name)?))
}
