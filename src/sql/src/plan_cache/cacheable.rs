//! Decides which plans mean the same in every execution, and so can be cached. A statement is analysed again when the session's time zone
//! or formats change, so a cached plan may depend on these. A call such as `now()`, `current_user` or `current_setting('app.tenant')` is
//! replaced with a parameter, whose value is computed once for each execution. A volatile call stays in the plan.

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF, Volatility,
};
use quiver_analyzer::bind::{callee_of, names_time, param_index, subquery_of};
use quiver_base::{Result, SqlType};
use quiver_exec::{CollectionTable, WorkTable};
use quiver_functions::{Function, PgCast, Properties, Reads};
use quiver_types::{from_datafusion, only_value};
use std::sync::{Arc, LazyLock};

/// Begins the id of a placeholder that stands for a call.
const CALL_PREFIX: &str = "$call ";

/// For how long the analysis and the plan of a statement may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reuse {
    /// Planning may read something that changes, so each execution needs its own plan.
    Never,
    /// A function of the plan may hold the catalog by which it was bound, so any DDL and any change of the role end the reuse.
    UntilAnyDdl,
    /// The reuse ends when an object changes that the statement names.
    UntilItsObjectsChange,
}

impl Reuse {
    /// The reuse that all scans and calls of a plan allow.
    pub(crate) fn of(plan: &LogicalPlan) -> Reuse {
        let (mut reuse, mut reads_input) = (Reuse::UntilItsObjectsChange, false);
        let visited = plan.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                let provider = source_as_provider(&scan.source)?;
                let is_read_when_run = provider.is::<CollectionTable>()
                    || provider.is::<WorkTable>()
                    || provider.is::<GenerateSeriesTable>();
                reuse = reuse.only_if(is_read_when_run);
            }
            node.apply_expressions(|expr| {
                expr.apply(|part| {
                    reuse = reuse.min(Reuse::of_part(part)).only_if(!reads_current_offset(part, node));
                    reads_input |= matches!(part, Expr::ScalarFunction(call) if Properties::of(&call.func).reads == Reads::Input);
                    Ok(if reuse == Reuse::Never {
                        TreeNodeRecursion::Stop
                    } else {
                        TreeNodeRecursion::Continue
                    })
                })
            })
        });
        reuse.only_if(visited.is_ok() && !(reads_input && has_word_for_time(plan)))
    }

    /// The reuse that the subqueries of an expression allow. Its other calls are evaluated in each execution, without a plan.
    pub(crate) fn of_subqueries(expr: &Expr) -> Reuse {
        let mut reuse = Reuse::UntilItsObjectsChange;
        let visited = expr.apply(|part| {
            reuse = subquery_of(part).map_or(reuse, |query| reuse.min(Reuse::of(&query.subquery)));
            Ok(TreeNodeRecursion::Continue)
        });
        reuse.only_if(visited.is_ok())
    }

    /// The reuse that all of several parts allow.
    pub(crate) fn of_all(parts: impl Iterator<Item = Reuse>) -> Reuse {
        parts.min().unwrap_or(Reuse::UntilItsObjectsChange)
    }

    /// This reuse if a condition holds, and otherwise none.
    pub(crate) fn only_if(self, condition: bool) -> Reuse {
        if condition { self } else { Reuse::Never }
    }

    fn of_part(expr: &Expr) -> Reuse {
        let call = match expr {
            Expr::ScalarFunction(call) => call,
            Expr::Placeholder(it) => return Reuse::UntilItsObjectsChange.only_if(it.field.is_some()),
            _ => return Reuse::UntilItsObjectsChange,
        };
        match Properties::of(&call.func).reads {
            Reads::Arguments | Reads::Style | Reads::Snapshot => Reuse::UntilItsObjectsChange,
            Reads::Input => Reuse::UntilAnyDdl,
            Reads::Statement => Reuse::UntilItsObjectsChange.only_if(StableCall::of(expr).is_some()),
            // Planning never calls a volatile function, but it would replace a stable one with its result.
            Reads::Anything => {
                // The body of a user-defined function resolves its names when it runs.
                let reuse =
                    if callee_of(expr).is_some() { Reuse::UntilItsObjectsChange } else { Reuse::UntilAnyDdl };
                reuse.only_if(expr.is_volatile_node() || StableCall::of(expr).is_some())
            }
        }
    }
}

/// Whether an expression of a node is `AT TIME ZONE` of a `timetz`, which is stored as an integer. It uses the zone's current
/// offset, so planning could fold it into a constant that is wrong after the clocks change.
fn reads_current_offset(expr: &Expr, node: &LogicalPlan) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    let ("timezone", [_, time]) = (call.name(), call.args.as_slice()) else { return false };
    let is_timetz =
        |rows: &LogicalPlan| time.get_type(rows.schema().as_ref()).is_ok_and(|it| it.is_integer());
    is_timetz(node) || node.inputs().into_iter().any(is_timetz)
}

/// Whether a plan has a text such as `now`, which planning could convert to the time of its own statement. Any text that planning
/// computes from constants counts as one.
fn has_word_for_time(plan: &LogicalPlan) -> bool {
    let varies = |part: &Expr| {
        Ok(matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Placeholder(_))
            || subquery_of(part).is_some())
    };
    // The text of a cast constant, such as the label of an enum, is judged by that constant.
    let is_cast =
        |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.func.inner().is::<PgCast>());
    let is_text = |part: &Expr| part.get_type(&DFSchema::empty()).is_ok_and(|it| it.is_string());
    let is_one = |part: &Expr| {
        Ok(match part.as_literal() {
            Some(value @ (ScalarValue::List(_) | ScalarValue::Struct(_))) => names_time(&value.to_string()),
            Some(value) => value.try_as_str().flatten().is_some_and(names_time),
            None => {
                let is_computed = match part {
                    Expr::ScalarFunction(call) => !call.args.is_empty(),
                    other => matches!(other, Expr::BinaryExpr(_) | Expr::Case(_)),
                };
                is_computed && !part.exists(varies)? && is_text(part) && !is_cast(part)
            }
        })
    };
    let stop_at_one = |expr: &Expr| {
        Ok(if expr.exists(is_one)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    !matches!(
        plan.apply_with_subqueries(|node| node.apply_expressions(stop_at_one)),
        Ok(TreeNodeRecursion::Continue)
    )
}

/// A call whose result is fixed during a statement. Its arguments are constants, parameters, or such calls in turn.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StableCall {
    function: Arc<ScalarUDF>,
    args: Vec<Argument>,
    arg_fields: Vec<FieldRef>,
    return_field: FieldRef,
}

/// A value that is known when an execution begins.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Argument {
    Constant(ScalarValue),
    /// The parameter at this position.
    Param(usize),
    Call(StableCall),
}

impl Argument {
    pub(super) fn of(expr: &Expr) -> Option<Argument> {
        match expr {
            Expr::Placeholder(Placeholder { id, field: Some(_) }) => param_index(id).map(Argument::Param),
            Expr::ScalarFunction(inner) => {
                // DataFusion's own functions may need the coercion or the simplification of a plan.
                let is_own = inner.func.inner().is::<Function>() || inner.func.inner().is::<PgCast>();
                let is_pure =
                    is_own && matches!(Properties::of(&inner.func).reads, Reads::Arguments | Reads::Style);
                (is_pure || is_fixed_in_statement(&inner.func))
                    .then(|| StableCall::with_arguments(expr).map(Argument::Call))?
            }
            _ => expr.as_literal().cloned().map(Argument::Constant),
        }
    }

    /// The value in the current statement. `None` if a call fails, or if a parameter does not have the type `ty`.
    pub(super) fn value(&self, params: &[ScalarValue], ty: &DataType) -> Option<ScalarValue> {
        match self {
            Argument::Constant(value) => Some(value.clone()),
            Argument::Param(at) => params.get(*at).filter(|value| value.data_type() == *ty).cloned(),
            Argument::Call(call) => call.value(params),
        }
    }
}

/// Whether a function may return another result in the next statement, but not within this one.
fn is_fixed_in_statement(function: &ScalarUDF) -> bool {
    Properties::of(function).reads == Reads::Statement
        || Properties::is_user_defined(function) && function.signature().volatility == Volatility::Stable
}

impl StableCall {
    /// The call that an expression is, if it needs a slot. The slot includes a cast to a usual type of keys, as in
    /// `current_setting('app.tenant')::int`, which saves each execution the simplification of the condition around it.
    fn of(expr: &Expr) -> Option<StableCall> {
        use SqlType::{Int2, Int4, Int8, Text, Uuid};
        let Expr::ScalarFunction(call) = expr else { return None };
        match call.args.as_slice() {
            _ if is_fixed_in_statement(&call.func) => StableCall::with_arguments(expr),
            [Expr::ScalarFunction(input)]
                if call.func.inner().is::<PgCast>() && is_fixed_in_statement(&input.func) =>
            {
                let is_key = |ty| matches!(ty, Int2 | Int4 | Int8 | Text | Uuid);
                StableCall::with_arguments(expr)
                    .filter(|cast| SqlType::of_field(&cast.return_field).is_some_and(is_key))
            }
            _ => None,
        }
    }

    fn with_arguments(expr: &Expr) -> Option<StableCall> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let args = call.args.iter().map(Argument::of).collect::<Option<_>>()?;
        let field = |expr: &Expr| Some(expr.to_field(&DFSchema::empty()).ok()?.1);
        Some(StableCall {
            function: call.func.clone(),
            args,
            arg_fields: call.args.iter().map(field).collect::<Option<_>>()?,
            return_field: field(expr)?,
        })
    }

    /// The result in the current statement. `None` if the call fails: the statement may never evaluate it, so it needs a custom plan.
    pub(super) fn value(&self, params: &[ScalarValue]) -> Option<ScalarValue> {
        static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
        let value = |(arg, field): (&Argument, &FieldRef)| arg.value(params, field.data_type());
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

/// The position of the call for which a placeholder stands, among those that [`without_stable_calls`] has returned.
pub(super) fn call_index(id: &str) -> Option<usize> {
    id.strip_prefix(CALL_PREFIX)?.parse().ok()
}

/// Replaces the stable calls of a plan with placeholders, and returns the calls. Equal calls share a placeholder.
pub(super) fn without_stable_calls(plan: LogicalPlan) -> Result<(LogicalPlan, Vec<StableCall>)> {
    let mut calls = Vec::new();
    let changed = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_down(|expr| {
                let Some(call) = StableCall::of(&expr) else { return Ok(Transformed::no(expr)) };
                let at = calls.iter().position(|known| *known == call).unwrap_or(calls.len());
                let placeholder = Placeholder::new_with_field(
                    format!("{CALL_PREFIX}{at}"),
                    Some(call.return_field.clone()),
                );
                if at == calls.len() {
                    calls.push(call);
                }
                Ok(Transformed::yes(Expr::Placeholder(placeholder)))
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })
    });
    Ok((changed.map_err(from_datafusion)?.data, calls))
}
