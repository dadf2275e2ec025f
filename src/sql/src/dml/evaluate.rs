//! Values of expressions over rows in memory. One that holds a subquery is planned as a query over these rows, others are evaluated as they are,
//! and made ready for that once if they hold no parameter.

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::MemTable;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, DFSchemaRef};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use quiver_analyzer::bind::{Binder, LateBinder, has_subquery};
use quiver_base::{Error, Result, SqlType};
use quiver_types::from_datafusion;
use std::sync::{Arc, OnceLock};

/// Numbers the rows: a join may give them in another order.
const ROW: &str = "__quiver_position";

/// What a run of a statement gives its expressions.
#[derive(Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) binder: &'a LateBinder,
    pub(super) params: &'a [ScalarValue],
    pub(super) types: &'a [SqlType],
}

/// An expression of a statement that may run again.
#[derive(Clone, Debug)]
pub(super) struct RowExpr {
    expr: Expr,
    has_subquery: bool,
    /// It is the same in every run.
    is_fixed: bool,
    ready: OnceLock<Arc<dyn PhysicalExpr>>,
}

impl RowExpr {
    pub(super) fn new(expr: Expr) -> RowExpr {
        let has_subquery = has_subquery(&expr);
        let has_params = expr.exists(|expr| Ok(matches!(expr, Expr::Placeholder(_)))).unwrap_or(true);
        RowExpr { expr, has_subquery, is_fixed: !has_subquery && !has_params, ready: OnceLock::new() }
    }

    pub(super) fn has_subquery(&self) -> bool {
        self.has_subquery
    }

    /// Whether it may read a column of its row.
    pub(super) fn may_read(&self, column: &Column) -> bool {
        let is_it = |it: &Column| it.name == column.name && it.relation.as_ref().is_none_or(|_| it == column);
        self.has_subquery || self.expr.column_refs().into_iter().any(is_it)
    }

    /// Whether it may read one of some parameters, which are given by position.
    pub(super) fn may_read_param(&self, is_wanted: &dyn Fn(usize) -> bool) -> bool {
        let position = |id: &str| id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1);
        let is_it =
            |expr: &Expr| Ok(matches!(expr, Expr::Placeholder(it) if position(&it.id).is_none_or(is_wanted)));
        self.has_subquery || !self.is_fixed && self.expr.exists(is_it).unwrap_or(true)
    }

    /// Whether it is nothing but a column of its row.
    pub(super) fn is_column(&self) -> bool {
        matches!(self.expr, Expr::Column(_))
    }

    /// The expression with the run's parameters, to be evaluated over rows that `schema` describes. Not for one with a subquery.
    pub(super) fn ready(&self, run: Run<'_>, schema: &DFSchemaRef) -> Result<Arc<dyn PhysicalExpr>> {
        if let Some(ready) = self.ready.get() {
            return Ok(ready.clone());
        }
        let binder = run.binder.get();
        let ready = match self.filled(run)? {
            Expr::Literal(value, _) => lit(value),
            expr => binder.engine.bind_expr(&binder.state, expr, schema)?,
        };
        if self.is_fixed {
            // Another run that came first has made the same.
            let _ = self.ready.set(ready.clone());
        }
        Ok(ready)
    }

    fn filled(&self, run: Run<'_>) -> Result<Expr> {
        run.binder.get().fill_in(self.expr.clone(), run.params, run.types)
    }
}

/// One array for each expression, as long as `rows`, which `schema` describes.
pub(super) async fn evaluate_over(
    run: Run<'_>,
    exprs: impl Iterator<Item = &RowExpr> + Clone,
    schema: &DFSchemaRef,
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    if !exprs.clone().any(|expr| expr.has_subquery) {
        let ready = exprs.map(|expr| expr.ready(run, schema)).collect::<Result<Vec<_>>>()?;
        return quiver_exec::evaluate(&ready, rows);
    }
    let (binder, exprs) = (run.binder.get(), exprs.map(|expr| expr.filled(run)).collect::<Result<Vec<_>>>()?);
    Box::pin(evaluate_as_query(binder, &exprs, schema, rows)).await
}

async fn evaluate_as_query(
    binder: &Binder,
    exprs: &[Expr],
    schema: &DFSchemaRef,
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    let plan = over(exprs, schema, rows)?;
    let found: Vec<RecordBatch> = binder.start(&plan).await?.try_collect().await.map_err(from_datafusion)?;
    let schema = found.first().map(RecordBatch::schema).ok_or_else(|| Error::internal("no row came back"))?;
    let found = arrow::compute::concat_batches(&schema, &found)?;
    if found.num_rows() != rows.num_rows() {
        return Err(Error::internal("an expression over rows did not give a value for each"));
    }
    Ok(found.columns()[..exprs.len()].to_vec())
}

/// The expressions as a query's select list, in the order of the rows.
fn over(exprs: &[Expr], schema: &DFSchemaRef, rows: &RecordBatch) -> Result<LogicalPlan> {
    // Two relations may have columns of one name.
    let name = |at: usize| format!("column{at}");
    let column = |name: String| Expr::Column(Column::new_unqualified(name));
    let mut fields: Vec<Field> = Vec::with_capacity(rows.num_columns() + 1);
    for (at, field) in rows.schema_ref().fields().iter().enumerate() {
        fields.push(field.as_ref().clone().with_name(name(at)));
    }
    fields.push(Field::new(ROW, DataType::Int64, false));
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values((0_i64..).take(rows.num_rows()))));
    let numbered = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;
    let table = MemTable::try_new(numbered.schema(), vec![vec![numbered]]).map_err(from_datafusion)?;
    let row = column(ROW.to_owned());
    let named = schema
        .iter()
        .enumerate()
        .map(|(at, (qualifier, field))| column(name(at)).alias_qualified(qualifier.cloned(), field.name()));
    let mut values = Vec::with_capacity(exprs.len() + 1);
    for (at, expr) in exprs.iter().enumerate() {
        values.push(expr.clone().alias(name(at)));
    }
    values.push(row.clone());
    LogicalPlanBuilder::scan("rows", provider_as_source(Arc::new(table)), None)
        .and_then(|plan| plan.project(named.chain([row.clone()])))
        .and_then(|plan| plan.project(values))
        .and_then(|plan| plan.sort([row.sort(true, false)]))
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)
}
