//! Passes the current bound of a top-k sort to the scan below it, which can skip rows that sort after the first k.

use crate::expressions::columns::ScanColumn;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, IsNullExpr};
use quiver_catalog::Table;
use std::sync::Arc;

/// A bound that tightens as the sort proceeds.
#[derive(Clone, Debug)]
pub(crate) struct SortBound {
    /// The bound as a filter over the table provider's columns.
    pub(crate) filter: Arc<dyn PhysicalExpr>,
    /// Whether the largest values come first. In a column that grows over time, they belong to the newest rows.
    pub(crate) descending: bool,
}

impl SortBound {
    /// The current condition. The pointer stays the same until the condition changes.
    pub(crate) fn current(&self) -> Result<Option<Arc<dyn PhysicalExpr>>> {
        self.filter
            .downcast_ref::<DynamicFilterPhysicalExpr>()
            .map(DynamicFilterPhysicalExpr::current)
            .transpose()
    }
}

/// Rewrites `c IS NULL OR c > 5` as `c > 5` for a NOT NULL column, so that an index can serve it.
pub(crate) fn without_nulls(
    expr: Arc<dyn PhysicalExpr>,
    table: &Table,
    columns: &[ScanColumn],
) -> Arc<dyn PhysicalExpr> {
    let never_null = |expr: &Arc<dyn PhysicalExpr>| {
        let Some(test) = expr.downcast_ref::<IsNullExpr>() else { return false };
        let Some(column) = test.arg().downcast_ref::<Column>() else { return false };
        let Some(ScanColumn::Stored(id)) = columns.get(column.index()) else { return false };
        table.columns.iter().any(|column| column.id == *id && column.not_null)
    };
    match expr.downcast_ref::<BinaryExpr>() {
        Some(either) if *either.op() == Operator::Or && never_null(either.left()) => either.right().clone(),
        Some(either) if *either.op() == Operator::Or && never_null(either.right()) => either.left().clone(),
        _ => expr,
    }
}
