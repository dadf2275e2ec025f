//! Marks a condition that must be evaluated after others. The mark is a function that returns its first argument, and its other
//! arguments are the columns that the earlier conditions read. DataFusion does not reorder function calls, and pushes one down
//! only as far as all its columns exist.

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::sync::{Arc, LazyLock};

#[derive(Debug, PartialEq, Eq, Hash)]
struct InTurn {
    signature: Signature,
}

impl ScalarUDFImpl for InTurn {
    fn name(&self) -> &str {
        "in_turn"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(args.arg_fields[0].clone())
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.swap_remove(0))
    }
}

/// The condition, to be evaluated after others that read `guards`.
pub(super) fn marked(condition: Expr, guards: &[Column]) -> Expr {
    static MARK: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
        Arc::new(ScalarUDF::new_from_impl(InTurn {
            signature: Signature::variadic_any(Volatility::Immutable),
        }))
    });
    let args = std::iter::once(condition).chain(guards.iter().cloned().map(Expr::Column)).collect();
    Expr::ScalarFunction(ScalarFunction::new_udf(MARK.clone(), args))
}

pub(crate) fn is_mark(call: &ScalarFunction) -> bool {
    call.func.inner().is::<InTurn>()
}

pub(super) fn is_marked(condition: &Expr) -> bool {
    matches!(condition, Expr::ScalarFunction(call) if is_mark(call))
}

/// The expression without such marks.
pub(super) fn unmarked(expr: Expr) -> Result<Expr> {
    let without = expr.transform_up(|expr| match expr {
        Expr::ScalarFunction(mut call) if is_mark(&call) => Ok(Transformed::yes(call.args.swap_remove(0))),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(without.data)
}
