//! Evaluates expressions over rows in memory. An expression with a subquery runs as a cached query over those rows. Others are
//! evaluated directly, and compiled only once if they have no parameters.

use crate::conform::joined;
use crate::over_params::OverParams;
use crate::plan_cache::{CachedPlan, Caller, Reuse};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, DFSchemaRef};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::scalar::ScalarValue;
use futures::{FutureExt, TryStreamExt};
use quiver_analyzer::bind::{LateBinder, has_subquery};
use quiver_base::{Error, Result, SqlType};
use quiver_exec::{WorkTable, is_correlated, shared_in_one_plan, shared_input};
use quiver_functions::Footprint;
use quiver_types::from_datafusion;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

/// The column that numbers the rows, because a join may reorder them.
const ROW: &str = "__quiver_position";

/// The inputs that one execution of a statement provides to its expressions.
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
    /// Whether the expression is the same in every execution.
    is_fixed: bool,
    ready: OnceLock<Arc<dyn PhysicalExpr>>,
    /// Its form for any parameters, if it is evaluated without a row.
    over_params: OnceLock<Option<Arc<OverParams>>>,
    /// The query of its first evaluation, if it has a subquery. `None` if each evaluation makes its own.
    query: Option<OnceLock<Arc<RowQuery>>>,
    footprint: Footprint,
}

/// A query that returns the value of an expression for each of some rows, in their order.
#[derive(Debug)]
struct RowQuery {
    /// The columns of the rows, and their place among the statement's intermediate rows.
    input: (SchemaRef, usize),
    plan: LogicalPlan,
    kept: Arc<CachedPlan>,
}

impl RowExpr {
    pub(super) fn new(expr: Expr) -> RowExpr {
        let has_subquery = has_subquery(&expr);
        let expr = if has_subquery { with_shared_subqueries(expr) } else { expr };
        let has_params = expr.exists(|expr| Ok(matches!(expr, Expr::Placeholder(_)))).unwrap_or(true);
        RowExpr {
            has_subquery,
            is_fixed: !has_subquery && !has_params,
            ready: OnceLock::new(),
            over_params: OnceLock::new(),
            query: Some(OnceLock::new()),
            footprint: Footprint::of(&expr),
            expr,
        }
    }

    /// The expression with the parameters of a run, so that it is made ready once for all evaluations in that run.
    pub(super) fn with_params(&self, run: Run<'_>) -> Result<Cow<'_, RowExpr>> {
        if self.is_fixed {
            return Ok(Cow::Borrowed(self));
        }
        Ok(Cow::Owned(RowExpr::new(run.binder.get().fill_in(self.expr.clone(), run.params, run.types)?)))
    }

    /// Makes it plan its subqueries for each evaluation.
    pub(super) fn keep_no_plan(&mut self) {
        self.query = None;
    }

    /// For how long it means the same.
    pub(super) fn reuse(&self) -> Reuse {
        Reuse::of_subqueries(&self.expr)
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

    /// Compiles the expression with this execution's parameters, for rows of `schema`. It must not contain a subquery.
    pub(super) fn ready(&self, run: Run<'_>, schema: &DFSchemaRef) -> Result<Arc<dyn PhysicalExpr>> {
        if let Some(ready) = self.ready.get() {
            return Ok(ready.clone());
        }
        let binder = run.binder.get();
        let ready = match binder.fill_in(self.expr.clone(), run.params, run.types)? {
            Expr::Literal(value, _) => lit(value),
            expr => binder.engine.bind_expr(&binder.state, expr, schema)?,
        };
        if self.is_fixed {
            // If another execution set it first, the value is the same.
            let _ = self.ready.set(ready.clone());
        }
        Ok(ready)
    }

    /// The value of an expression that reads parameters and no row. Returns `None` if it has to be made ready with their values.
    pub(super) fn of_params(&self, run: Run<'_>) -> Result<Option<ArrayRef>> {
        if self.is_fixed || self.has_subquery {
            return Ok(None);
        }
        let compiled = self
            .over_params
            .get_or_init(|| OverParams::new(run.binder.get(), &self.expr, run.types).map(Arc::new));
        compiled.as_ref().map_or(Ok(None), |it| it.evaluate_scalars(run.params, run.types))
    }

    /// Whether it has neither a parameter nor a subquery.
    pub(super) fn is_fixed(&self) -> bool {
        self.is_fixed
    }

    /// Its form for any parameters, once [`Self::of_params`] has compiled that.
    pub(super) fn over_params(&self) -> Option<&OverParams> {
        self.over_params.get()?.as_deref()
    }

    /// Evaluates an expression that has a subquery.
    async fn evaluate_as_query(
        &self,
        run: Run<'_>,
        schema: &DFSchemaRef,
        rows: &RecordBatch,
    ) -> Result<ArrayRef> {
        let numbered = numbered(rows)?;
        let input = numbered.schema();
        let (binder, place) = run.binder.with_rows(numbered);
        let input = (input, place);
        let query = match self.query.as_ref().and_then(OnceLock::get).filter(|query| query.input == input) {
            Some(query) => query.clone(),
            None => Arc::new(RowQuery::new(&self.expr, schema, input)?),
        };
        if let Some(first) = &self.query {
            first.get_or_init(|| query.clone());
        }
        let found =
            query.kept.rows(Caller::Earlier(&binder, None), &query.plan, (run.params, run.types)).await?;
        let found: Vec<RecordBatch> = found.into_batches().try_collect().await.map_err(from_datafusion)?;
        let values: Vec<ArrayRef> = found.iter().map(|batch| batch.column(0).clone()).collect();
        let values = joined(query.plan.schema().field(0).data_type(), &values)?;
        if values.len() != rows.num_rows() {
            return Err(Error::internal("an expression over rows did not give a value for each"));
        }
        Ok(values)
    }
}

/// The expression with scalar subqueries that run once in a statement, unless they are correlated. A statement that writes its rows in
/// several pieces evaluates the expression for each piece.
fn with_shared_subqueries(expr: Expr) -> Expr {
    let share = |mut part: Expr| {
        if let Expr::ScalarSubquery(Subquery { subquery, .. }) = &mut part
            && !is_correlated(subquery)
            && shared_input(subquery).is_none()
        {
            *subquery = Arc::new(shared_in_one_plan(subquery.as_ref().clone()));
        }
        Ok(Transformed::yes(part))
    };
    // The closure never fails.
    expr.clone().transform_up(share).map_or(expr, |shared| shared.data)
}

/// Evaluates each expression over `rows`, whose schema is `schema`, and returns one array per expression.
pub(super) async fn evaluate_over(
    run: Run<'_>,
    exprs: impl Iterator<Item = &RowExpr> + Clone,
    schema: &DFSchemaRef,
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    if rows.num_rows() < 2
        || !exprs.clone().fold(Footprint::default(), |all, it| all.beside(it.footprint)).has_conflict()
    {
        return by_columns(run, exprs, schema, rows).await;
    }
    // In `nextval('s'), currval('s')`, the second call must see the first one of its own row.
    let mut columns = vec![Vec::new(); exprs.clone().count()];
    for row in 0..rows.num_rows() {
        let values = Box::pin(by_columns(run, exprs.clone(), schema, &rows.slice(row, 1))).await?;
        columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
    }
    columns.iter().map(|values| joined(values[0].data_type(), values)).collect()
}

/// Values that several expressions over a row read as further columns, so that they are computed only once.
#[derive(Debug, Default)]
pub(super) struct SharedValues(Vec<(FieldRef, RowExpr)>);

impl SharedValues {
    pub(super) fn new(values: Vec<(FieldRef, Expr)>) -> SharedValues {
        SharedValues(values.into_iter().map(|(field, value)| (field, RowExpr::new(value))).collect())
    }

    pub(super) fn exprs(&self) -> impl Iterator<Item = &RowExpr> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    /// Some rows and their schema, with these values as their last columns.
    pub(super) async fn appended(
        &self,
        run: Run<'_>,
        schema: &DFSchemaRef,
        rows: &RecordBatch,
    ) -> Result<(DFSchemaRef, RecordBatch)> {
        if self.0.is_empty() {
            return Ok((schema.clone(), rows.clone()));
        }
        let (mut fields, mut columns) = (rows.schema_ref().fields().to_vec(), rows.columns().to_vec());
        for (field, value) in &self.0 {
            columns.extend(evaluate_over(run, std::iter::once(value), schema, rows).boxed().await?);
            fields.push(field.clone());
        }
        let schema = with_fields(schema, self.0.iter().map(|(field, _)| field.clone()))?;
        Ok((Arc::new(schema), RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?))
    }
}

/// A schema with further columns that belong to no relation.
pub(super) fn with_fields(schema: &DFSchema, more: impl IntoIterator<Item = FieldRef>) -> Result<DFSchema> {
    let own = schema.iter().map(|(qualifier, field)| (qualifier.cloned(), field.clone()));
    let fields = own.chain(more.into_iter().map(|field| (None, field))).collect();
    DFSchema::new_with_metadata(fields, Default::default()).map_err(from_datafusion)
}

/// Evaluates each expression for all rows before the next one.
async fn by_columns(
    run: Run<'_>,
    exprs: impl Iterator<Item = &RowExpr>,
    schema: &DFSchemaRef,
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    let mut columns = Vec::new();
    for expr in exprs {
        match expr.has_subquery {
            true => columns.push(Box::pin(expr.evaluate_as_query(run, schema, rows)).await?),
            false => columns.extend(quiver_exec::evaluate(&[expr.ready(run, schema)?], rows)?),
        }
    }
    Ok(columns)
}

/// Two relations may have columns of one name, so the query reads its rows by position.
fn column_name(position: usize) -> String {
    format!("column{position}")
}

/// The rows with their positions in a last column.
fn numbered(rows: &RecordBatch) -> Result<RecordBatch> {
    let fields = rows.schema_ref().fields().iter().enumerate();
    let fields = fields.map(|(at, field)| field.as_ref().clone().with_name(column_name(at)));
    let fields: Vec<Field> = fields.chain([Field::new(ROW, DataType::Int64, false)]).collect();
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values((0_i64..).take(rows.num_rows()))));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

impl RowQuery {
    /// The query for an expression over the columns of `schema`. `input` describes the [`numbered`] rows.
    fn new(expr: &Expr, schema: &DFSchemaRef, input: (SchemaRef, usize)) -> Result<RowQuery> {
        let column = |name: String| Expr::Column(Column::new_unqualified(name));
        let row = column(ROW.to_owned());
        let named = schema.iter().enumerate().map(|(at, (qualifier, field))| {
            column(column_name(at)).alias_qualified(qualifier.cloned(), field.name())
        });
        let table = Arc::new(WorkTable::intermediate(input.1, input.0.clone()));
        let plan = LogicalPlanBuilder::scan("rows", provider_as_source(table), None)
            .and_then(|plan| plan.project(named.chain([row.clone()])))
            .and_then(|plan| plan.project([expr.clone().alias(column_name(0)), row.clone()]))
            .and_then(|plan| plan.sort([row.sort(true, false)]))
            .and_then(LogicalPlanBuilder::build)
            .map_err(from_datafusion)?;
        Ok(RowQuery { input, plan, kept: Arc::default() })
    }
}
