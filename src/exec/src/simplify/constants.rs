//! Constant folding.

use super::Simplifier;
use crate::expressions::large_constant::{LargeConstant, hide_if_large};
use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::DFSchema;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{ColumnarValue, Expr};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use quiver_functions::Series;
use quiver_types::to_datafusion;
use std::sync::{Arc, LazyLock};

/// The value of an operator or function whose operands are all literals. An expression that fails stays as it is, because a condition
/// may keep it from being evaluated.
pub(super) fn fold(expr: &Expr, simplifier: &Simplifier) -> Option<Expr> {
    let is_computable = match expr {
        Expr::ScalarFunction(call) => {
            simplifier.may_call(&call.func) && !call.func.inner().is::<LargeConstant>()
        }
        Expr::Alias(_)
        | Expr::Between(_)
        | Expr::BinaryExpr(_)
        | Expr::Case(_)
        | Expr::Cast(_)
        | Expr::InList(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::IsNotNull(_)
        | Expr::IsNotTrue(_)
        | Expr::IsNotUnknown(_)
        | Expr::IsNull(_)
        | Expr::IsTrue(_)
        | Expr::IsUnknown(_)
        | Expr::Like(_)
        | Expr::Negative(_)
        | Expr::Not(_)
        | Expr::SimilarTo(_)
        | Expr::TryCast(_) => true,
        _ => false,
    };
    let stop_at_variable = |operand: &Expr| match operand {
        Expr::Literal(..) => Ok(TreeNodeRecursion::Continue),
        _ => Ok(TreeNodeRecursion::Stop),
    };
    if !is_computable || expr.apply_children(stop_at_variable).ok()? == TreeNodeRecursion::Stop {
        return None;
    }
    if is_long_series(expr, &simplifier.props).ok()? {
        return None;
    }
    value_of(expr, &simplifier.props).ok().map(hide_if_large)
}

/// Whether an expression of literals is a series that is left for the execution, which makes it in pieces.
fn is_long_series(expr: &Expr, props: &ExecutionProps) -> Result<bool> {
    if !matches!(expr, Expr::ScalarFunction(call) if Series::is_function(&call.func)) {
        return Ok(false);
    }
    let (call, row) = with_one_row(expr, props)?;
    let Some(mut series) = Series::of(&call, &row)? else { return Ok(false) };
    let count_max = Series::SHORT_BYTES / series.item_bytes();
    Ok(series.finish(0, count_max).map_err(to_datafusion)?.is_none())
}

/// The physical form of an expression that reads no column, and a row over which to evaluate it.
fn with_one_row(expr: &Expr, props: &ExecutionProps) -> Result<(Arc<dyn PhysicalExpr>, RecordBatch)> {
    static NO_COLUMNS: LazyLock<DFSchema> = LazyLock::new(DFSchema::empty);
    let schema: &Arc<Schema> = NO_COLUMNS.inner();
    let physical = create_physical_expr(expr, &NO_COLUMNS, props, &PhysicalPlanningContext::default())?;
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    Ok((physical, RecordBatch::try_new_with_options(schema.clone(), vec![], &one_row)?))
}

/// Evaluates an expression that reads no column, and returns a literal that keeps the label of its SQL type.
pub(super) fn value_of(expr: &Expr, props: &ExecutionProps) -> Result<Expr> {
    let (physical, row) = with_one_row(expr, props)?;
    let value = match physical.evaluate(&row)? {
        ColumnarValue::Scalar(value) => value,
        ColumnarValue::Array(values) => quiver_types::only_value(&values)?,
    };
    let field = physical.return_field(row.schema_ref()).ok().filter(|field| !field.metadata().is_empty());
    Ok(Expr::Literal(value, field.map(|field| FieldMetadata::from(field.as_ref()))))
}
