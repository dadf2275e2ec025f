//! Compiles the definition of an expression index or a partial index into the form from which storage builds it.

use crate::expressions::columns::ScanColumn;
use crate::scan::CollectionScanExec;
use crate::scan::filter::indexed_values::IndexedValues;
use crate::scan::filter::{ExprFilter, Predicate, renumber};
use crate::scan::indexed_expressions::{IndexedExpr, IndexedRows};
use crate::search::Pipeline;
use crate::{CollectionTable, Engine, IndexedType};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::{collect_columns, conjunction};
use quiver_base::{ColumnId, Error, Result, SqlType};
use quiver_catalog::Table;
use quiver_storage::{ComputedValues, Indexed, RowFilter};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Compiles the source of a vector index of `table` from the first output of `plan`, whose type is `of`. The plan is a query
/// over the table alone, with the index's condition as its filter. It goes through the planner as queries do, so that equal
/// expressions end up in the same form.
pub async fn compile_index(
    engine: &Engine,
    state: &SessionState,
    table: &CollectionTable,
    plan: &LogicalPlan,
    of: IndexedType,
) -> Result<Indexed> {
    let pipeline = pipeline_of(engine, state, plan).await?;
    let Some((expr, _)) = pipeline.outputs.first() else {
        return Err(Error::internal("an index over nothing"));
    };
    let columns = pipeline.scan.table_columns.clone();
    if let Some(column) = expr.downcast_ref::<Column>()
        && let ScanColumn::Stored(id) = columns[column.index()]
        && is_plain(&table.table, id)
    {
        let rows = match pipeline.filters.is_empty() {
            true => None,
            false => Some(indexed_rows(&pipeline, &columns)?),
        };
        return Ok(Indexed::Column { column: id, rows });
    }
    Ok(Indexed::Computed(Arc::new(indexed_expr(expr.clone(), &pipeline, &columns, of)?)))
}

/// Plans the query of an index, and takes its outputs and filters apart.
async fn pipeline_of(engine: &Engine, state: &SessionState, plan: &LogicalPlan) -> Result<Pipeline> {
    let physical = engine.plan(state, plan).await?;
    if let Some(pipeline) = Pipeline::below(&physical).map_err(from_datafusion)? {
        return Ok(pipeline);
    }
    let unsupported = || Error::unsupported("an index over this expression or condition");
    if physical.exists(|node| Ok(node.is::<CollectionScanExec>())).map_err(from_datafusion)? {
        return Err(unsupported());
    }
    // The planner has removed the scan, because no row can meet the condition.
    let without_filter = plan.clone().transform_up(|node| match node {
        LogicalPlan::Filter(filter) => Ok(Transformed::yes(Arc::unwrap_or_clone(filter.input))),
        other => Ok(Transformed::no(other)),
    });
    let physical = engine.plan(state, &without_filter.map_err(from_datafusion)?.data).await?;
    let mut pipeline = Pipeline::below(&physical).map_err(from_datafusion)?.ok_or_else(unsupported)?;
    pipeline.filters = vec![lit(false)];
    Ok(pipeline)
}

/// Whether segments store the column in a flat vector file.
fn is_plain(table: &Table, column: ColumnId) -> bool {
    let found = table.columns.iter().find(|other| other.id == column);
    found.is_some_and(|column| matches!(column.ty, SqlType::Vector(Some(_))))
}

fn indexed_rows(pipeline: &Pipeline, columns: &[ScanColumn]) -> Result<Arc<dyn RowFilter>> {
    let conjuncts = pipeline.filters.clone();
    let predicate = conjunction(conjuncts.iter().cloned());
    let filter = ExprFilter::new(&predicate, &pipeline.scan.table_schema, &Predicate::ids(columns))
        .map_err(from_datafusion)?;
    Ok(Arc::new(IndexedRows { conjuncts, filter }))
}

fn indexed_expr(
    expr: Arc<dyn PhysicalExpr>,
    pipeline: &Pipeline,
    columns: &[ScanColumn],
    of: IndexedType,
) -> Result<IndexedExpr> {
    let conjuncts = pipeline.filters.clone();
    let mut used: Vec<usize> = std::iter::once(&expr)
        .chain(&conjuncts)
        .flat_map(|expr| collect_columns(expr).into_iter().map(|column| column.index()))
        .collect();
    used.sort_unstable();
    used.dedup();
    let ids = Predicate::ids(columns);
    let ids = used.iter().map(|index| ids[*index]).collect::<Option<Vec<ColumnId>>>();
    let narrow = |expr: &Arc<dyn PhysicalExpr>| renumber(expr.clone(), &used).map_err(from_datafusion);
    let predicate = match conjuncts.is_empty() {
        true => None,
        false => Some(narrow(&conjunction(conjuncts.iter().cloned()))?),
    };
    Ok(IndexedExpr {
        narrow: narrow(&expr)?,
        predicate,
        columns: ids.ok_or_else(|| Error::internal("an index over a row reference"))?,
        schema: Arc::new(pipeline.scan.table_schema.project(&used)?),
        expr,
        conjuncts,
        of,
    })
}

/// Compiles an index key from the outputs of `plan`, a query over the table alone with the index's condition as its filter.
/// `data_type` is the type of the only output. With `None`, all outputs form one key in which NULLs are equal.
pub async fn compile_key(
    engine: &Engine,
    state: &SessionState,
    plan: &LogicalPlan,
    data_type: Option<DataType>,
) -> Result<Arc<dyn ComputedValues>> {
    let pipeline = pipeline_of(engine, state, plan).await?;
    let exprs: Vec<_> = pipeline.outputs.iter().map(|(expr, _)| expr.clone()).collect();
    let mut used: Vec<usize> = exprs
        .iter()
        .chain(&pipeline.filters)
        .flat_map(|expr| collect_columns(expr).into_iter().map(|column| column.index()))
        .collect();
    used.sort_unstable();
    used.dedup();
    let ids = Predicate::ids(&pipeline.scan.table_columns);
    let columns = used.iter().map(|index| ids[*index]).collect::<Option<Vec<ColumnId>>>();
    let narrow = |expr: Arc<dyn PhysicalExpr>| renumber(expr, &used).map_err(from_datafusion);
    let rows = (!pipeline.filters.is_empty()).then(|| narrow(conjunction(pipeline.filters.clone())));
    Ok(Arc::new(IndexedValues {
        columns: columns.ok_or_else(|| Error::internal("an index over a row reference"))?,
        schema: Arc::new(pipeline.scan.table_schema.project(&used)?),
        values: exprs.into_iter().map(narrow).collect::<Result<_>>()?,
        rows: rows.transpose()?,
        data_type,
    }))
}
