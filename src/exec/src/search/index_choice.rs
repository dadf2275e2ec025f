//! Selects the index for a search. It must be over the same expression and metric, and cover every row that the filter accepts.

use super::vectors::ChosenIndex;
use crate::expressions::columns::same;
use crate::expressions::implication::implies;
use crate::expressions::params::Param;
use crate::expressions::resolve::Unknowns;
use crate::plan_nodes::Expression;
use crate::scan::indexed_expressions::{computed, partial};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Literal, lit};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::ColumnId;
use quiver_catalog::{IndexMethod, Table};
use quiver_index::{Metric, VectorIndexKind};
use quiver_storage::{Indexed, TableLayout, VectorIndexDef};
use std::sync::Arc;

/// The best index for a value and a metric. `column` is that value, if it is a column. A partial index is preferred because it
/// is smaller, and HNSW over IVFFlat because its recall is higher.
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

/// The conditions of an index, which has some only if it is partial.
fn conditions(index: &VectorIndexDef) -> &[Expression] {
    let conjuncts = match &index.of {
        Indexed::Column { rows, .. } => rows.as_deref().and_then(partial).map(|it| &it.conjuncts),
        _ => computed(index).map(|it| &it.conjuncts),
    };
    conjuncts.map_or(&[], Vec::as_slice)
}

/// Whether a filter compares a parameter with a column of an index's condition.
fn depends_on_parameter(index: &VectorIndexDef, filters: &[Expression]) -> bool {
    let columns = |expr| collect_columns(expr).into_iter().map(|column| column.index());
    let decisive: Vec<usize> = conditions(index).iter().flat_map(columns).collect();
    let has_param = |filter: &&Expression| filter.exists(|it| Ok(Param::of(it).is_some())).unwrap_or(true);
    filters.iter().filter(has_param).flat_map(columns).any(|it| decisive.contains(&it))
}

/// Whether a parameter decides about a partial vector index that a [`LateChoice`] cannot choose.
pub(super) fn needs_custom_plan(table: &Table, layout: &TableLayout, filters: &[Expression]) -> bool {
    let mut open = layout.vector_indexes.iter().filter(|index| depends_on_parameter(index, filters));
    open.any(|index| table.is_partitioned() || computed(index).is_some())
}

/// The choice of an index that each execution repeats, because a parameter decides whether a partial index has the rows.
#[derive(Clone, Debug)]
pub(super) struct LateChoice {
    measured: Expression,
    metric: Metric,
    column: Option<ColumnId>,
}

impl LateChoice {
    /// Returns `None` unless a filter compares a parameter with a column of a partial index's condition.
    pub(super) fn new(
        layout: &TableLayout,
        (measured, metric): (&Expression, Metric),
        column: Option<ColumnId>,
        filters: &[Expression],
    ) -> Option<LateChoice> {
        let fits = |index: &&VectorIndexDef| {
            index.metric == metric
                && matches!(index.of, Indexed::Column { column: own, .. } if Some(own) == column)
        };
        let is_open = layout.vector_indexes.iter().filter(fits).any(|it| depends_on_parameter(it, filters));
        is_open.then(|| LateChoice { measured: measured.clone(), metric, column })
    }

    /// The best index for the current values of the parameters of a filter, which is over the columns `schema`.
    pub(super) fn choose(
        &self,
        table: &Table,
        layout: &TableLayout,
        (filter, schema): (&Expression, &Schema),
    ) -> Option<ChosenIndex> {
        // A subquery may not have run yet. A condition that is left out only rules out indexes.
        let is_ready = |it: &&Expression| !it.exists(|it| Ok(it.is::<ScalarSubqueryExpr>())).unwrap_or(true);
        let resolved = |it: &Expression| Unknowns::of(it).ok()?.resolve(it, schema).ok();
        let filters: Vec<_> =
            split_conjunction(filter).into_iter().filter(is_ready).filter_map(resolved).collect();
        let filters: Vec<_> = filters.iter().flat_map(split_conjunction).map(folded).collect();
        choose(table, layout, (&self.measured, self.metric), self.column, &filters)
    }
}

/// Folds the constant parts of an expression, such as those that remain after a parameter's value is substituted.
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
            // An error is left for run time, where the expression may never be evaluated.
            _ => Transformed::no(expr),
        })
    };
    expr.clone().transform_up(fold).map_or_else(|_| expr.clone(), |folded| folded.data)
}
