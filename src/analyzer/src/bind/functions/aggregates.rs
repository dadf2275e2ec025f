//! Resolves an aggregate by the types of its arguments, and builds it in the form in which the engine gives PostgreSQL's result.

use super::vectors;
use crate::bind::build::call;
use crate::bind::legacy::{as_released_decimal, of_released_decimal};
use crate::bind::types::casts::is_untold;
use crate::bind::types::keys;
use crate::bind::types::typing::Typing;
use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::{AggregateUDF, Cast, Expr, Volatility};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{
    Function, array_agg, array_of_arrays, bit_aggregate, bytes_collected, called, is_collected,
    keeping_item_labels, labelled_aggregate, numeric_aggregate, on_lines, typed_as,
};
use quiver_parser::needs_label;
use quiver_types::catalog::is_function;
use quiver_types::{is_integer, is_vector_like, without_modifier};
use std::sync::Arc;

/// The call of an aggregate; 42883 if PostgreSQL has none for these arguments.
pub(in crate::bind) fn typed(
    func: Arc<AggregateUDF>,
    mut params: AggregateFunctionParams,
    typing: &Typing<'_>,
) -> Result<Expr> {
    if sums_money(&func, &mut params.args, typing)? {
        return typing.cast(typed(func, params, typing)?, &SqlType::Money);
    }
    if let (name @ ("sum" | "avg"), [value]) = (called(func.name()), params.args.as_slice())
        && !params.order_by.is_empty()
        && let ty @ (SqlType::Float4 | SqlType::Float8) = typing.of(value)?
    {
        let is_mean = name == "avg";
        let result = if is_mean { SqlType::Float8 } else { ty };
        let value = typing.cast(value.clone(), &SqlType::Float8)?;
        if params.distinct {
            // The only sort key of DISTINCT is its argument.
            params.order_by = vec![params.order_by[0].with_expr(value.clone())];
        }
        params.args = vec![value];
        let values = typed(array_agg(), params, typing)?;
        return typing.cast(call(sum_in_order(is_mean, &result), vec![values]), &result);
    }
    if matches!(func.name(), "bool_and" | "bool_or") {
        params.args =
            params.args.into_iter().map(|arg| typing.adapt(arg, &SqlType::Bool)).collect::<Result<_>>()?;
    }
    let mut func = overloaded(func, &mut params.args, typing)?;
    let first = params.args.first().map(|arg| typing.of(arg)).transpose()?;
    let is_array_agg = func.name() == "array_agg";
    if is_any_order(called(func.name())) {
        params.order_by.clear();
    }
    if params.distinct && is_array_agg && params.order_by.is_empty() {
        // PostgreSQL finds the different values by sorting, and so returns them in order.
        params.order_by = params.args.iter().map(|item| item.clone().sort(true, false)).collect();
    }
    if !params.distinct || is_collected(func.name()) {
        params.order_by = vectors::sort_keys(params.order_by, typing)?;
    } else if let Some(ty) = vectors::badly_sorted(&params.order_by, typing)? {
        // The keys of a DISTINCT must be its arguments themselves.
        return Err(Error::unsupported(format!("an aggregate of DISTINCT values ordered by {ty}")));
    }
    // The result type, where DataFusion's function does not record it.
    let untold = match (func.name(), first.clone().filter(is_untold)) {
        (_, None | Some(SqlType::Unknown)) => None,
        ("array_agg", Some(ty)) if !ty.is_array() => Some(SqlType::Array(Box::new(ty))),
        // There is no minimum of names, only of text.
        ("min" | "max", Some(SqlType::Name | SqlType::Varchar(_))) => Some(SqlType::Text),
        ("min" | "max", Some(SqlType::Cidr)) => Some(SqlType::Inet),
        ("min" | "max" | "any_value" | "first_value" | "last_value", ty) => ty,
        _ => None,
    };
    let item = first.as_ref().filter(|ty| is_array_agg && !ty.is_array());
    if let Some(ty) = item.filter(|ty| needs_label(ty)) {
        func = labelled_aggregate(func, SqlType::Array(Box::new(without_modifier(ty))));
    }
    let (name, types) = (called(func.name()).to_owned(), typing.all_of(&params.args)?);
    let aggregate = keys::in_aggregate(AggregateFunction { func, params }, typing)?;
    let aggregate = keeping_item_labels(aggregate, first.as_ref());
    super::resolve::check_taken(&name, &aggregate, &types, typing)?;
    if let Some(ty @ SqlType::MultiArray(_)) = first.as_ref().filter(|_| is_array_agg) {
        return typing.stacked(aggregate, ty);
    }
    Ok(match untold {
        // DataFusion counts in unsigned integers, which would be numerics.
        _ if matches!(name.as_str(), "regr_count" | "approx_distinct") => {
            Expr::Cast(Cast::new(Box::new(aggregate), DataType::Int64))
        }
        Some(ty) if typing.of(&aggregate)? != ty => call(typed_as(&ty), vec![aggregate]),
        _ if !is_function(&name) => of_released_decimal(aggregate, typing)?,
        _ => aggregate,
    })
}

/// The sum or the mean of an array of doubles, added one by one in the precision of `result`. The rounding depends on the order,
/// which the ordinary aggregates do not keep.
fn sum_in_order(is_mean: bool, result: &SqlType) -> Function {
    let is_real = *result == SqlType::Float4;
    let name = format!("ordered {} as {result}", if is_mean { "avg" } else { "sum" });
    Function::new(&name, Volatility::Immutable, SqlType::Float8, move |args| {
        let total = |items: Option<ArrayRef>| -> Result<Option<f64>> {
            let Some(items) = items else { return Ok(None) };
            // Only a sum keeps the sign of a negative zero.
            let (mut sum, mut count) = (if is_mean { 0.0_f64 } else { -0.0 }, 0_u64);
            for item in items.as_primitive::<Float64Type>().iter().flatten() {
                let next = if is_real { f64::from(sum as f32 + item as f32) } else { sum + item };
                if next.is_infinite() && sum.is_finite() && item.is_finite() {
                    let message = "value out of range: overflow";
                    return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
                }
                (sum, count) = (next, count + 1);
            }
            Ok((count > 0).then_some(if is_mean { sum / count as f64 } else { sum }))
        };
        // The optimizer passes an untyped NULL to test whether a condition rejects NULLs.
        let lists =
            args.array(0).as_list_opt::<i32>().ok_or_else(|| Error::internal("a sum without its values"))?;
        Ok(Arc::new(lists.iter().map(total).collect::<Result<Float64Array>>()?))
    })
}

/// Turns the argument of a sum into a numeric if it is `money`, and returns whether it was.
pub(super) fn sums_money(func: &AggregateUDF, args: &mut [Expr], typing: &Typing<'_>) -> Result<bool> {
    match (called(func.name()), args) {
        ("sum", [amount]) if typing.of(amount)? == SqlType::Money => {
            *amount = typing.cast(std::mem::take(amount), &SqlType::Numeric(None))?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Chooses the aggregate for the types of its arguments, and gives untyped parameters and NULLs a type.
pub(super) fn overloaded(
    func: Arc<AggregateUDF>,
    args: &mut [Expr],
    typing: &Typing<'_>,
) -> Result<Arc<AggregateUDF>> {
    vectors::check_aggregate(called(func.name()), args, typing)?;
    vectors::check_signature(called(func.name()), args, typing)?;
    if let ("string_agg", [value, delimiter]) = (called(func.name()), &mut *args) {
        if typing.of(value)? == SqlType::Bytea {
            *delimiter = typing.adapt(std::mem::take(delimiter), &SqlType::Bytea)?;
        }
        for arg in [value, delimiter] {
            let ty = typing.of(arg)?;
            *arg = typing.without_padding(std::mem::take(arg), ty)?.0;
        }
    }
    let is_extreme = matches!(func.name(), "min" | "max");
    for arg in args.iter_mut() {
        if matches!(arg, Expr::Placeholder(_))
            || is_extreme && matches!(arg, Expr::Literal(ScalarValue::Null, _))
        {
            *arg = typing.adapt(std::mem::take(arg), &SqlType::Text)?;
        }
        *arg = match called(func.name()) {
            name if takes_doubles(name) && matches!(typing.of(arg)?, SqlType::Numeric(_)) => {
                typing.cast(std::mem::take(arg), &SqlType::Float8)?
            }
            "sum" | "avg" if matches!(typing.of(arg)?, SqlType::Time(_)) => {
                typing.cast(std::mem::take(arg), &SqlType::Interval(None))?
            }
            name if !is_function(name) && name != "grouping" => {
                as_released_decimal(std::mem::take(arg), typing)?
            }
            _ => continue,
        };
    }
    let special = match (func.name(), args.first().map(|arg| typing.of(arg)).transpose()?) {
        (name, Some(ty)) if is_vector_like(&ty) => bit_aggregate(name),
        ("array_agg", Some(ty)) if ty.is_array() => Some(array_of_arrays(func.clone(), &ty)),
        ("string_agg", Some(SqlType::Bytea)) => Some(bytes_collected()),
        // The sum of smaller integers is a bigint.
        (name, Some(SqlType::Int2 | SqlType::Int4)) if called(name) == "sum" => None,
        (name, Some(ty)) if is_integer(&ty) || matches!(ty, SqlType::Numeric(_)) => {
            numeric_aggregate(called(name))
        }
        _ => None,
    };
    let func = special.unwrap_or(func);
    Ok(if collects_structures(args, typing)? { on_lines(func) } else { func })
}

/// Whether an aggregate of PostgreSQL has arguments of type `double precision` only.
fn takes_doubles(name: &str) -> bool {
    ["regr_", "corr", "covar_"].iter().any(|family| name.starts_with(family))
}

/// Whether an aggregate's argument is JSON made of an array or a row.
fn collects_structures(args: &[Expr], typing: &Typing<'_>) -> Result<bool> {
    Ok(match args {
        [Expr::ScalarFunction(json)] if json.func.name() == "to_json" => match json.args.first() {
            Some(value) => {
                matches!(typing.of(value)?, SqlType::Array(_) | SqlType::MultiArray(_) | SqlType::Record(_))
            }
            None => false,
        },
        _ => false,
    })
}

/// Whether the result of an aggregate is independent of the order of its rows, apart from the rounding of floats.
fn is_any_order(name: &str) -> bool {
    matches!(
        name,
        "min" | "max" | "sum" | "avg" | "count" | "bool_and" | "bool_or" | "bit_and" | "bit_or" | "bit_xor"
    )
}
