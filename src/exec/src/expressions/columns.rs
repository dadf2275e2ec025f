//! Traces the columns of a plan back to a table, and substitutes expressions for columns.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::ColumnId;
use quiver_functions::{under_numeric_key, under_one_zero};
use std::sync::Arc;

/// Where a column of a scan comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanColumn {
    /// A stored column.
    Stored(ColumnId),
    /// The row's shard.
    Shard,
    /// The row's id.
    Row,
    /// The oid of the partition that stores the row.
    Table,
}

impl ScanColumn {
    /// The column's id, if storage has it.
    pub(crate) fn stored_id(self) -> Option<ColumnId> {
        match self {
            ScanColumn::Stored(id) => Some(id),
            ScanColumn::Shard | ScanColumn::Row | ScanColumn::Table => None,
        }
    }
}

/// An expression and the name of the column it makes.
pub(crate) type Output = (Arc<dyn PhysicalExpr>, String);

/// The expression with column `i` replaced by `outputs[i]`.
pub(crate) fn substitute(expr: Arc<dyn PhysicalExpr>, outputs: &[Output]) -> Result<Arc<dyn PhysicalExpr>> {
    let substituted = expr.transform_down(|expr| match expr.downcast_ref::<Column>() {
        // Do not descend into a replacement, because its columns belong to a different schema.
        Some(column) => {
            Ok(Transformed::new(outputs[column.index()].0.clone(), true, TreeNodeRecursion::Jump))
        }
        None => Ok(Transformed::no(expr)),
    })?;
    Ok(substituted.data)
}

/// The expression with each column moved to another position.
pub(crate) fn shifted(
    expr: &Arc<dyn PhysicalExpr>,
    place: impl Fn(usize) -> usize,
) -> Result<Arc<dyn PhysicalExpr>> {
    let shifted = expr.clone().transform_up(|expr| {
        let moved =
            expr.downcast_ref::<Column>().map(|column| Column::new(column.name(), place(column.index())));
        Ok(moved.map_or(Transformed::no(expr), |column| Transformed::yes(Arc::new(column) as _)))
    })?;
    Ok(shifted.data)
}

/// The columns that a projection computes.
pub(crate) fn outputs_of(projection: &ProjectionExec) -> Vec<Output> {
    projection.expr().iter().map(|output| (output.expr.clone(), output.alias.clone())).collect()
}

/// The numeric or float whose comparison key an expression is.
pub(crate) fn under_number_key(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    under_numeric_key(expr).or_else(|| under_one_zero(expr))
}

/// Whether two expressions over the table are the same. Columns are compared by position, not by name.
pub(crate) fn same(a: &Arc<dyn PhysicalExpr>, b: &Arc<dyn PhysicalExpr>) -> bool {
    if let (Some(a), Some(b)) = (a.downcast_ref::<Column>(), b.downcast_ref::<Column>()) {
        return a.index() == b.index();
    }
    if let (Some(a), Some(b)) = (a.downcast_ref::<Literal>(), b.downcast_ref::<Literal>()) {
        return a.value() == b.value();
    }
    if let (Some(a), Some(b)) =
        (a.downcast_ref::<ScalarFunctionExpr>(), b.downcast_ref::<ScalarFunctionExpr>())
    {
        return a.fun() == b.fun() && all_same(a.args(), b.args());
    }
    if let (Some(a), Some(b)) = (a.downcast_ref::<CastExpr>(), b.downcast_ref::<CastExpr>()) {
        return a.cast_type() == b.cast_type() && same(a.expr(), b.expr());
    }
    if let (Some(a), Some(b)) = (a.downcast_ref::<BinaryExpr>(), b.downcast_ref::<BinaryExpr>()) {
        let straight = a.op() == b.op() && same(a.left(), b.left()) && same(a.right(), b.right());
        let swapped =
            || a.op().swap() == Some(*b.op()) && same(a.left(), b.right()) && same(a.right(), b.left());
        return straight || swapped();
    }
    a.eq(b)
}

fn all_same(a: &[Arc<dyn PhysicalExpr>], b: &[Arc<dyn PhysicalExpr>]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
}
