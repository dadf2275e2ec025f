//! Selects the index for a search. It must be over the same expression and metric, and cover every row that the filter accepts.

use super::vectors::ChosenIndex;
use crate::expressions::columns::same;
use crate::expressions::implication::implies;
use crate::scan::indexed_expressions::{computed, partial};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Literal, lit};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::ColumnId;
use quiver_catalog::{IndexMethod, Table};
use quiver_index::{Metric, VectorIndexKind};
use quiver_storage::{Indexed, TableLayout};
use std::sync::Arc;

/// The best index for a value and a metric; `column` is that value, if it is a column. Of several that would do, a partial one is the
/// smallest, and a graph finds more than lists.
pub(super) fn choose(
    table: &Table,
    layout: &TableLayout,
    (measured, wanted): (&Arc<dyn PhysicalExpr>, Metric),
    column: Option<ColumnId>,
    filters: &[Arc<dyn PhysicalExpr>],
) -> Option<ChosenIndex> {
    let mut best: Option<((bool, bool), ChosenIndex)> = None;
    for index in &table.indexes {
        let IndexMethod::Vector { metric, kind } = index.method else { continue };
        let Some(def) = layout.vector_index(index.id).filter(|_| metric == wanted) else { continue };
        let (fits, is_partial, holds) = match &def.of {
            Indexed::Column { column: own, rows } => {
                let conjuncts = rows.as_ref().map(|rows| partial(rows.as_ref()));
                let implied = match conjuncts {
                    None => true,
                    Some(rows) => rows.is_some_and(|rows| implies(filters, &rows.conjuncts)),
                };
                (column == Some(*own) && implied, rows.is_some(), None)
            }
            Indexed::Computed(_) => match computed(def) {
                Some(own) => (
                    same(&own.expr, measured) && implies(filters, &own.conjuncts),
                    !own.conjuncts.is_empty(),
                    Some(own.of),
                ),
                None => continue,
            },
            Indexed::Unknown => continue,
        };
        let rank = (is_partial, matches!(kind, VectorIndexKind::Hnsw(_)));
        if fits && best.as_ref().is_none_or(|(other, _)| rank > *other) {
            let name = index.name.clone();
            best = Some((rank, ChosenIndex { id: index.id, name, kind, is_partial, computed: holds }));
        }
    }
    best.map(|(_, index)| index)
}

/// The expression with what reads no column as a constant, as after a parameter's value was put in.
pub(super) fn folded(expr: &Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    let nothing = RecordBatch::new_empty(Arc::new(Schema::empty()));
    let fold = |expr: Arc<dyn PhysicalExpr>| {
        let waits =
            expr.is::<ScalarSubqueryExpr>() || is_volatile(&expr) || !collect_columns(&expr).is_empty();
        if waits || expr.children().is_empty() || !expr.children().iter().all(|child| child.is::<Literal>()) {
            return Ok(Transformed::no(expr));
        }
        Ok(match expr.evaluate(&nothing) {
            Ok(ColumnarValue::Scalar(value)) => Transformed::yes(lit(value)),
            // What fails does so when the query runs, if it comes to that.
            _ => Transformed::no(expr),
        })
    };
    expr.clone().transform_up(fold).map_or_else(|_| expr.clone(), |folded| folded.data)
}
