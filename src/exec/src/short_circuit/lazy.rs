//! Wraps an expression whose parts are evaluated for some rows only as a function of the columns that it reads. DataFusion can
//! then move and renumber the columns without seeing the expression.

use super::in_order::{InOrder, in_order};
use super::long_values::{consumes_long_value, in_pieces};
use super::order_mark::{is_mark, unmarked};
use crate::expressions::columns::substitute;
use crate::expressions::params::Param;
use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use datafusion::physical_expr::expressions::{self, BinaryExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, create_physical_expr};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The function that wraps the expression.
#[derive(Debug)]
struct Lazy {
    /// The text of the expression, for EXPLAIN. Different expressions may have the same text.
    text: String,
    /// The expression, in which columns `0`, `1`, … stand for the arguments.
    expr: Expr,
    program: Arc<dyn PhysicalExpr>,
    has_long_values: bool,
    schema: SchemaRef,
    field: FieldRef,
    signature: Signature,
}

/// Wraps an expression in a lazy function. `filters` says that it is a filter, for which false and NULL are equivalent.
/// `field` overrides the result's field, which is otherwise derived from the expression.
pub(super) fn lazy(
    expr: Expr,
    filters: bool,
    field: Option<FieldRef>,
    columns: &dyn ExprSchema,
    props: &ExecutionProps,
) -> Result<Expr> {
    let expr = unmarked(expr)?;
    let field = match field {
        Some(field) => field,
        None => expr.to_field(columns)?.1,
    };
    let (text, volatile) = (expr.to_string(), expr.is_volatile());
    let has_long_values = !volatile && expr.exists(|part| Ok(consumes_long_value(part, columns)))?;
    let mut args: Vec<Expr> = Vec::new();
    let expr = expr.transform_down(|part| {
        // Parameters and subqueries become arguments, so that the code that substitutes their values finds them.
        let is_known = matches!(part, Expr::Column(_) | Expr::ScalarSubquery(_) | Expr::Placeholder(_));
        if !is_known && Param::of_call(&part).is_none() {
            return Ok(Transformed::no(part));
        }
        let at = args.iter().position(|arg| *arg == part).unwrap_or_else(|| {
            args.push(part);
            args.len() - 1
        });
        Ok(Transformed::new(argument(at), true, TreeNodeRecursion::Jump))
    })?;
    let mut fields = Vec::with_capacity(args.len());
    for (at, arg) in args.iter().enumerate() {
        let field = arg.to_field(columns)?.1;
        fields.push(field.as_ref().clone().with_name(at.to_string()).with_nullable(true));
    }
    let schema = DFSchema::from_unqualified_fields(fields.into(), Default::default())?;
    let program = create_physical_expr(&expr.data, &schema, props, &PhysicalPlanningContext::default())?;
    let function = Lazy {
        text,
        expr: expr.data,
        program: in_order(program, filters)?,
        has_long_values,
        schema: schema.inner().clone(),
        field: Arc::new(field.as_ref().clone().with_nullable(true)),
        signature: Signature::one_of(
            vec![TypeSignature::VariadicAny, TypeSignature::Nullary],
            // Constant folding has already run.
            if volatile { Volatility::Volatile } else { Volatility::Stable },
        ),
    };
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(ScalarUDF::new_from_impl(function)), args)))
}

/// The expression that a function computes, if it is such a wrapper.
pub(super) fn lazy_expression(function: &ScalarUDF) -> Option<&Expr> {
    function.inner().downcast_ref::<Lazy>().map(|lazy| &lazy.expr)
}

fn argument(at: usize) -> Expr {
    Expr::Column(Column::new_unqualified(at.to_string()))
}

/// Whether an expression is already wrapped in a lazy function.
pub(super) fn is_lazy(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if !is_mark(call) && call.func.inner().is::<Lazy>())
}

/// The expression inside a call of such a function, over the call's own input; `None` for any other expression.
pub(crate) fn inlined(expr: &Arc<dyn PhysicalExpr>) -> Result<Option<Arc<dyn PhysicalExpr>>> {
    let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else { return Ok(None) };
    let Some(lazy) = call.fun().inner().downcast_ref::<Lazy>() else { return Ok(None) };
    let args: Vec<_> = call.args().iter().map(|arg| (arg.clone(), String::new())).collect();
    substitute(lazy.program.clone(), &args).map(Some)
}

/// An expression with such calls [`inlined`], unless they label their result with a type. It is evaluated in the same order.
pub(crate) fn all_inlined(expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let inline = |part: Arc<dyn PhysicalExpr>| {
        let lazy =
            part.downcast_ref().and_then(|it: &ScalarFunctionExpr| it.fun().inner().downcast_ref::<Lazy>());
        let inner =
            if lazy.is_some_and(|it| it.field.metadata().is_empty()) { inlined(&part)? } else { None };
        Ok(inner.map_or(Transformed::no(part), Transformed::yes))
    };
    Ok(expr.transform_down(inline)?.data)
}

/// A condition whose outermost ANDs and ORs are plain ones, even if lazy functions had them. It shows what indexes can answer. It must
/// not be evaluated, because it may fail on rows that the condition decides earlier.
pub(crate) fn with_plain_logic(
    condition: Arc<dyn PhysicalExpr>,
) -> Result<Transformed<Arc<dyn PhysicalExpr>>> {
    condition.transform_down(|part| {
        let inner = inlined(&part)?;
        if let Some(InOrder { left, right, either, .. }) = inner.as_ref().unwrap_or(&part).downcast_ref() {
            let op = if *either { Operator::Or } else { Operator::And };
            return Ok(Transformed::yes(Arc::new(BinaryExpr::new(left.clone(), op, right.clone())) as _));
        }
        // Any other expression stays as an index on it has it.
        let is_logic = part.downcast_ref().is_some_and(|it: &BinaryExpr| it.op().is_logic_operator());
        Ok(Transformed::new(
            part,
            false,
            if is_logic { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Jump },
        ))
    })
}

impl Lazy {
    /// The program with its scalar arguments as literals. This avoids copying a long list for every row.
    fn with_constants(&self, args: &[ColumnarValue]) -> Result<Arc<dyn PhysicalExpr>> {
        if !args.iter().any(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            return Ok(self.program.clone());
        }
        let known = self.program.clone().transform(|expr| {
            let column = expr.downcast_ref::<expressions::Column>().map(expressions::Column::index);
            match column.map(|at| (&args[at], self.schema.field(at))) {
                Some((ColumnarValue::Scalar(value), field)) => {
                    let metadata = (!field.metadata().is_empty()).then(|| field.into());
                    let literal = Literal::new_with_metadata(value.clone(), metadata);
                    Ok(Transformed::yes(Arc::new(literal) as Arc<dyn PhysicalExpr>))
                }
                _ => Ok(Transformed::no(expr)),
            }
        })?;
        Ok(known.data)
    }
}

impl PartialEq for Lazy {
    fn eq(&self, other: &Self) -> bool {
        self.expr == other.expr && self.schema == other.schema && self.program.eq(&other.program)
    }
}

impl Eq for Lazy {}

impl Hash for Lazy {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.expr.hash(state);
    }
}

impl ScalarUDFImpl for Lazy {
    fn name(&self) -> &str {
        &self.text
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.field.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let program = self.with_constants(&args.args)?;
        // Nothing reads the column of a constant.
        let column = |(arg, field): (&ColumnarValue, &FieldRef)| match arg {
            ColumnarValue::Array(values) => Ok(values.clone()),
            ColumnarValue::Scalar(_) => Ok(new_null_array(field.data_type(), args.number_rows)),
        };
        let columns = args.args.iter().zip(self.schema.fields()).map(column).collect::<Result<Vec<_>>>()?;
        let fields: Vec<FieldRef> = self.schema.fields().iter().zip(&columns).map(as_it_is).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(args.number_rows));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?;
        if self.has_long_values { in_pieces(&program, &batch) } else { program.evaluate(&batch) }
    }
}

/// The field with the array's actual type. A list array may describe its items in less detail than the plan does.
fn as_it_is((field, column): (&FieldRef, &ArrayRef)) -> FieldRef {
    match field.data_type() == column.data_type() {
        true => field.clone(),
        false => Arc::new(field.as_ref().clone().with_data_type(column.data_type().clone())),
    }
}
