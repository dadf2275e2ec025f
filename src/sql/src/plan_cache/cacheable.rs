//! Decides which plans mean the same in every execution, and so can be cached. A statement is analysed again when the session's time zone
//! or formats change, so a cached plan may depend on these. A call such as `now()`, `current_user` or `current_setting('app.tenant')` is
//! replaced with a parameter, whose value is computed once for each execution.

use arrow::datatypes::FieldRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF,
};
use quiver_analyzer::bind::param_index;
use quiver_base::{Result, SqlType};
use quiver_exec::{CollectionTable, WorkTable};
use quiver_functions::{PgCast, Properties, Reads};
use quiver_types::{from_datafusion, only_value};
use std::sync::{Arc, LazyLock};

/// Whether a plan means the same in every execution: it reads no view of the server's state, and all its calls can be cached.
pub(crate) fn is_cacheable(plan: &LogicalPlan) -> bool {
    let mut settled = true;
    let visited = plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let provider = source_as_provider(&scan.source)?;
            settled &= provider.is::<CollectionTable>()
                || provider.is::<WorkTable>()
                || provider.is::<GenerateSeriesTable>();
        }
        node.apply_expressions(|expr| {
            settled &= !expr.exists(|expr| Ok(!is_cacheable_call(expr)))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if settled { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    settled && visited.is_ok()
}

fn is_cacheable_call(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => match Properties::of(&call.func).reads {
            Reads::Arguments | Reads::Style | Reads::Snapshot => true,
            Reads::Statement => StableCall::of(expr).is_some(),
            Reads::Anything => false,
        },
        Expr::Placeholder(placeholder) => placeholder.field.is_some(),
        _ => true,
    }
}

/// A call whose result is fixed during a statement. Its arguments are constants or parameters.
#[derive(Clone, Debug)]
pub(super) struct StableCall {
    /// The id of the placeholder that stands for the call in a plan.
    pub id: String,
    function: Arc<ScalarUDF>,
    args: Vec<Argument>,
    arg_fields: Vec<FieldRef>,
    return_field: FieldRef,
}

#[derive(Clone, Debug)]
enum Argument {
    Constant(ScalarValue),
    /// The parameter at this position.
    Param(usize),
    /// The call that a cast is applied to.
    Call(StableCall),
}

impl StableCall {
    fn of(expr: &Expr) -> Option<StableCall> {
        let Expr::ScalarFunction(call) = expr else { return None };
        if Properties::of(&call.func).reads != Reads::Statement {
            return None;
        }
        let argument = |arg: &Expr| match arg {
            Expr::Placeholder(Placeholder { id, field: Some(_) }) => param_index(id).map(Argument::Param),
            _ => arg.as_literal().cloned().map(Argument::Constant),
        };
        let args = call.args.iter().map(argument).collect::<Option<_>>()?;
        let field = |expr: &Expr| Some(expr.to_field(&DFSchema::empty()).ok()?.1);
        Some(StableCall {
            id: format!("$call {expr}"),
            function: call.func.clone(),
            args,
            arg_fields: call.args.iter().map(field).collect::<Option<_>>()?,
            return_field: field(expr)?,
        })
    }

    /// A cast of one of these calls to a usual type of keys, as in `current_setting('app.tenant')::int`. With a slot of its own, it
    /// saves each execution the simplification of the condition around it.
    fn cast_of(expr: &Expr, calls: &[StableCall]) -> Option<StableCall> {
        use SqlType::{Int2, Int4, Int8, Text, Uuid};
        let Expr::ScalarFunction(cast) = expr else { return None };
        let [Expr::Placeholder(placeholder)] = cast.args.as_slice() else { return None };
        let input =
            calls.iter().find(|call| cast.func.inner().is::<PgCast>() && call.id == placeholder.id)?;
        let return_field = expr.to_field(&DFSchema::empty()).ok()?.1;
        let ty =
            SqlType::of_field(&return_field).filter(|ty| matches!(ty, Int2 | Int4 | Int8 | Text | Uuid))?;
        Some(StableCall {
            id: format!("{}::{ty}", input.id),
            function: cast.func.clone(),
            args: vec![Argument::Call(input.clone())],
            arg_fields: vec![input.return_field.clone()],
            return_field,
        })
    }

    /// The result in the current statement. `None` if the call fails: the statement may never evaluate it, so it needs a custom plan.
    pub(super) fn value(&self, params: &[ScalarValue]) -> Option<ScalarValue> {
        static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
        let value = |(arg, field): (&Argument, &FieldRef)| match arg {
            Argument::Constant(value) => Some(value.clone()),
            Argument::Param(at) => {
                params.get(*at).filter(|value| value.data_type() == *field.data_type()).cloned()
            }
            Argument::Call(call) => call.value(params),
        };
        let values = self.args.iter().zip(&self.arg_fields).map(value);
        let args = ScalarFunctionArgs {
            args: values.map(|value| value.map(ColumnarValue::Scalar)).collect::<Option<_>>()?,
            arg_fields: self.arg_fields.clone(),
            number_rows: 1,
            return_field: self.return_field.clone(),
            config_options: OPTIONS.clone(),
        };
        match self.function.invoke_with_args(args).ok()? {
            ColumnarValue::Scalar(value) => Some(value),
            ColumnarValue::Array(values) => only_value(&values).ok(),
        }
    }
}

/// Replaces the stable calls of a plan with placeholders, and returns the calls.
pub(super) fn without_stable_calls(plan: LogicalPlan) -> Result<(LogicalPlan, Vec<StableCall>)> {
    let mut calls = Vec::new();
    let changed = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| {
                let call = StableCall::of(&expr).or_else(|| StableCall::cast_of(&expr, &calls));
                let Some(call) = call else { return Ok(Transformed::no(expr)) };
                let placeholder =
                    Placeholder::new_with_field(call.id.clone(), Some(call.return_field.clone()));
                calls.push(call);
                Ok(Transformed::yes(Expr::Placeholder(placeholder)))
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })
    });
    Ok((changed.map_err(from_datafusion)?.data, calls))
}
