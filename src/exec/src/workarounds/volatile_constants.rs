//! Keeps DataFusion from taking a volatile call for a constant. It does so whenever all arguments are constants, as in `nextval('s')`, and
//! then leaves out a sort by the result. Such a call is wrapped together with a call that has no arguments, which never counts as constant.

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use quiver_functions::Properties;

/// The rule that wraps such calls in a plan that sorts or groups.
#[derive(Debug)]
pub(crate) struct MarkVolatileValues;

impl AnalyzerRule for MarkVolatileValues {
    fn name(&self) -> &str {
        "mark_volatile_values"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        use LogicalPlan::{Aggregate, Distinct, Projection, Sort, Window};
        let mut uses_order = false;
        plan.apply_with_subqueries(|node| {
            uses_order |= matches!(node, Aggregate(_) | Distinct(_) | Sort(_) | Window(_));
            Ok(if uses_order { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if !uses_order {
            return Ok(plan);
        }
        let mark = |node: LogicalPlan| {
            if !matches!(node, Aggregate(_) | Distinct(_) | Projection(_) | Sort(_)) {
                return Ok(Transformed::no(node));
            }
            let names = NamePreserver::new(&node);
            node.map_expressions(|value| {
                if !value.is_volatile() {
                    return Ok(Transformed::no(value));
                }
                let name = names.save(&value);
                Ok(value.transform_down(marked)?.update_data(|value| name.restore(value)))
            })
        };
        plan.transform_up_with_subqueries(mark).data()
    }
}

fn marked(part: Expr) -> Result<Transformed<Expr>> {
    let Expr::ScalarFunction(call) = &part else { return Ok(Transformed::no(part)) };
    if call.func.inner().is::<Varying>() {
        return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
    }
    if call.args.is_empty() || !Properties::varies_in_statement(&call.func) {
        return Ok(Transformed::no(part));
    }
    let function = |signature| ScalarUDF::new_from_impl(Varying(signature));
    let mark = function(Signature::nullary(Volatility::Volatile)).call(Vec::new());
    let wrapped = function(Signature::any(2, Volatility::Immutable)).call(vec![part, mark]);
    Ok(Transformed::new(wrapped, true, TreeNodeRecursion::Jump))
}

/// Returns its first argument, or true if it has none.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Varying(Signature);

impl ScalarUDFImpl for Varying {
    fn name(&self) -> &str {
        "varying"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type is that of the field")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let of_mark = || Field::new("varying", DataType::Boolean, true).into();
        Ok(args.arg_fields.first().map_or_else(of_mark, FieldRef::clone))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args.into_iter().next().unwrap_or(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true)))))
    }
}
