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
use datafusion::physical_expr::create_physical_expr;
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
    value_of(expr, &simplifier.props).ok().map(hide_if_large)
}

/// Evaluates an expression that reads no column, and returns a literal that keeps the label of its SQL type.
pub(super) fn value_of(expr: &Expr, props: &ExecutionProps) -> Result<Expr> {
    static NO_COLUMNS: LazyLock<DFSchema> = LazyLock::new(DFSchema::empty);
    let schema: &Arc<Schema> = NO_COLUMNS.inner();
    let physical = create_physical_expr(expr, &NO_COLUMNS, props, &PhysicalPlanningContext::default())?;
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    let value =
        match physical.evaluate(&RecordBatch::try_new_with_options(schema.clone(), vec![], &one_row)?)? {
            ColumnarValue::Scalar(value) => value,
            ColumnarValue::Array(values) => quiver_types::only_value(&values)?,
        };
    let field = physical.return_field(schema).ok().filter(|field| !field.metadata().is_empty());
    Ok(Expr::Literal(value, field.map(|field| FieldMetadata::from(field.as_ref()))))
}
