//! Comparison keys for types whose stored form does not decide equality (intervals, JSON, numerics). Such values are compared,
//! sorted and grouped by their keys, or the operation is refused.

use super::casts::cast_expr;
use super::typing::Typing;
use crate::bind::functions::vectors;
use datafusion::functions_aggregate::first_last::last_value_udaf;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, Sort, WindowFunction};
use datafusion::logical_expr::{AggregateUDF, Expr, WindowFunctionDefinition};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{
    called, frame_key, has_key, has_several_forms, interval_extreme_aggregate, is_collected, is_key, key,
    labelled_aggregate, one_zero, over_distinct_values, real_sum, windowed,
};
use quiver_parser::needs_label;
use quiver_types::{CastContext, is_vector_like, rounds_by_modifier, without_modifier};
use std::sync::Arc;

/// Returns the value that a key was computed from. Other expressions are returned unchanged.
pub(in crate::bind) fn bare(expr: Expr) -> Expr {
    match (is_key(&expr), expr) {
        (true, Expr::ScalarFunction(mut function)) if function.args.len() == 1 => {
            function.args.pop().unwrap_or_else(|| Expr::ScalarFunction(function))
        }
        (_, expr) => expr,
    }
}

/// Two operands of a comparison as their keys.
pub(in crate::bind) fn both(
    left: &Expr,
    right: &Expr,
    operator: &str,
    types: (&SqlType, &SqlType),
) -> Option<(Expr, Expr)> {
    let (a, b) = types;
    let rows = |ty: &SqlType| matches!(ty, SqlType::Record(_));
    let alike = without_modifier(a) == without_modifier(b) || rows(a) && rows(b);
    // If equal values have the same stored form, that form is compared, so that key lookups and joins can use it.
    let is_stored_alike = !has_several_forms(a) && (a == b || !rounds_by_modifier(a));
    if !alike || is_stored_alike && matches!(operator, "=" | "<>" | "!=") || matches!(a, SqlType::Numeric(_))
    {
        return None;
    }
    Some((key(a, left.clone())?, key(b, right.clone())?))
}

fn keyed(expr: Expr, typing: &Typing<'_>) -> Result<Expr> {
    if is_key(&expr) {
        return Ok(expr);
    }
    let ty = typing.of(&expr)?;
    Ok(if has_key(&ty) { key(&ty, expr.clone()).unwrap_or(expr) } else { expr })
}

/// Returns the key by which rows are compared for equality, given a value and its type, or `None` if the value itself is.
pub(in crate::bind) type KeyOf = fn(&Expr, &SqlType) -> Option<Expr>;

/// The key that `key_of` gives. Values of `char` without a length differ in their padding, so their key is their text.
pub(in crate::bind) fn of_group(
    value: &Expr,
    ty: &SqlType,
    key_of: KeyOf,
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    if *ty != SqlType::Bpchar(None) {
        return Ok(key_of(value, ty));
    }
    cast_expr(value.clone(), ty, &SqlType::Text, CastContext::Explicit, typing.style).map(Some)
}

/// Replaces sort expressions with their comparison keys.
pub(in crate::bind) fn sorted(order_by: Vec<Sort>, typing: &Typing<'_>) -> Result<Vec<Sort>> {
    order_by.into_iter().map(|sort| Ok(Sort { expr: keyed(sort.expr, typing)?, ..sort })).collect()
}

/// The order within an aggregate or a group of DISTINCT ON. The optimizer does the same for the zeros in the keys of sorts.
pub(in crate::bind) fn sorted_in_group(order_by: Vec<Sort>, typing: &Typing<'_>) -> Result<Vec<Sort>> {
    let mut order_by = sorted(order_by, typing)?;
    for key in order_by.iter_mut().rev().skip(1) {
        key.expr = with_one_zero(std::mem::take(&mut key.expr), typing)?;
    }
    Ok(order_by)
}

fn refused(what: &str) -> Error {
    Error::unsupported(format!("{what} of intervals"))
}

fn is_interval(expr: &Expr, typing: &Typing<'_>) -> Result<bool> {
    // Columns of tables first: a type is not known of every expression.
    match expr {
        Expr::GroupingSet(_) | Expr::Literal(..) => Ok(false),
        expr => Ok(matches!(typing.of(expr), Ok(SqlType::Interval(_)))),
    }
}

/// Returns Quiver's own `sum` for integers smaller than bigint (the result is a bigint) and for reals (the result is a real).
/// Once DataFusion has widened the argument, only the function can record the result type.
fn own_sum(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Arc<AggregateUDF>>> {
    Ok(match (name, args) {
        ("sum", [argument]) => match typing.of(argument)? {
            SqlType::Int2 | SqlType::Int4 => Some(sum_udaf()),
            SqlType::Float4 => Some(real_sum()),
            _ => None,
        },
        _ => None,
    })
}

/// Adapts an aggregate to values that are compared by a key: `min` and `max` order by that key, and `count(DISTINCT …)` counts
/// keys.
pub(in crate::bind) fn in_aggregate(mut function: AggregateFunction, typing: &Typing<'_>) -> Result<Expr> {
    // When DataFusion evaluates DISTINCT itself, the sort keys must be the aggregate's arguments.
    if !function.params.distinct || is_collected(function.func.name()) {
        function.params.order_by = sorted_in_group(function.params.order_by, typing)?;
    }
    // A JSON aggregate finds its equal values by their sort key.
    if function.params.distinct
        && function.func.name().starts_with("json")
        && let Some(key) = function.params.order_by.last_mut()
    {
        key.expr = with_one_zero(std::mem::take(&mut key.expr), typing)?;
    }
    if let Some(sum) = own_sum(called(function.func.name()), &function.params.args, typing)? {
        function.func = sum;
    }
    let first = function.params.args.first().cloned();
    let Some((argument, ty)) = first.and_then(|it| typing.of(&it).ok().map(|ty| (it, ty))) else {
        return Ok(Expr::AggregateFunction(function));
    };
    match function.func.name() {
        name @ ("min" | "max") if matches!(ty, SqlType::Interval(_)) => {
            function.func = interval_extreme_aggregate(name == "max");
            function.params.distinct = false;
            function.params.order_by.clear();
        }
        // The bytes of numerics sort by value, and then by scale.
        "min" | "max" if has_key(&ty) && !ty.is_variable_numeric() => {
            let asc = function.func.name() == "max";
            let by = Sort { expr: keyed(argument, typing)?, asc, nulls_first: true };
            function.params.order_by = vec![by];
            function.params.distinct = false;
            function.params.null_treatment = Some(NullTreatment::IgnoreNulls);
            function.func = last_value_udaf();
            if needs_label(&ty) {
                function.func = labelled_aggregate(function.func, ty);
            }
        }
        "count" if function.params.distinct && has_several_forms(&ty) => {
            function.params.args = vec![keyed(argument, typing)?];
        }
        // For each distinct vector, DataFusion would count the memory of the whole batch that it came in.
        "count" if function.params.distinct && is_vector_like(&ty) => {
            function.params.args = vec![vectors::sort_key(argument, typing)?];
        }
        "count" if function.params.distinct => {
            function.params.args = vec![with_one_zero(typing.in_one_form(argument)?, typing)?];
        }
        name if function.params.distinct
            && (name == "bit_xor" || matches!(called(name), "sum" | "avg") && is_vector_like(&ty)) =>
        {
            function.func = over_distinct_values(function.func);
        }
        name if function.params.distinct
            && called(name) == "avg"
            && matches!(ty, SqlType::Float4 | SqlType::Float8) =>
        {
            function.params.args = vec![with_one_zero(argument, typing)?];
        }
        name if function.params.distinct
            && ["regr_", "corr", "covar_"].iter().any(|it| name.starts_with(it)) =>
        {
            return Err(Error::unsupported("DISTINCT in an aggregate of two arguments"));
        }
        name if function.params.distinct && name != "array_agg" && ty == SqlType::Interval(None) => {
            return Err(refused("an aggregate of different values"));
        }
        _ => {}
    }
    Ok(Expr::AggregateFunction(function))
}

/// Makes a window function's keys, and its min and max of intervals, compare by value instead of by stored form.
pub(in crate::bind) fn in_window(
    mut function: WindowFunction,
    typing: &Typing<'_>,
) -> Result<WindowFunction> {
    let of_interval = match function.params.args.first() {
        Some(argument) => is_interval(argument, typing)?,
        None => false,
    };
    if let Some(sum) = own_sum(called(function.fun.name()), &function.params.args, typing)? {
        function.fun = WindowFunctionDefinition::AggregateUDF(sum);
    }
    if let WindowFunctionDefinition::AggregateUDF(aggregate) = function.fun {
        let name = aggregate.name();
        if let ("array_agg" | "min" | "max", Some(argument)) = (name, function.params.args.first())
            && let SqlType::MultiArray(_) = typing.of(argument)?
        {
            return Err(Error::unsupported(format!(
                "{name} of multidimensional arrays as a window function"
            )));
        }
        if let ("sum" | "avg", Some(argument)) = (called(name), function.params.args.first())
            && function.params.distinct
            && is_vector_like(&typing.of(argument)?)
        {
            return Err(Error::unsupported("DISTINCT in a window function over vectors"));
        }
        let aggregate = match of_interval && matches!(name, "min" | "max") {
            true => interval_extreme_aggregate(name == "max"),
            false => aggregate,
        };
        let ty = match (aggregate.name(), function.params.args.first()) {
            ("min" | "max", Some(argument)) => Some(typing.of(argument)?).filter(is_lost),
            _ => None,
        };
        if let Some(ty @ (SqlType::Citext | SqlType::Array(_))) = &ty {
            return Err(Error::unsupported(format!("min or max of {ty} as a window function")));
        }
        function.fun = WindowFunctionDefinition::AggregateUDF(windowed(aggregate, ty));
    }
    function.params.order_by = sorted(function.params.order_by, typing)?;
    for sort in &mut function.params.order_by {
        sort.expr = frame_key(with_one_zero(sort.expr.clone(), typing)?);
    }
    let key = |expr| match typing.of(&expr) {
        Ok(SqlType::Vector(_) | SqlType::Halfvec(_)) => vectors::sort_key(expr, typing),
        _ => with_one_zero(keyed(typing.in_one_form(expr)?, typing)?, typing),
    };
    function.params.partition_by =
        function.params.partition_by.into_iter().map(key).collect::<Result<_>>()?;
    Ok(function)
}

/// Sorts, windows and counts of distinct values take a float's two zeros for different ones.
pub(in crate::bind) fn with_one_zero(expr: Expr, typing: &Typing<'_>) -> Result<Expr> {
    Ok(match typing.of(&expr) {
        Ok(SqlType::Float4 | SqlType::Float8) => Expr::ScalarFunction(one_zero(expr)),
        _ => expr,
    })
}

/// Whether DataFusion loses this SQL type, and with it rules such as the padding of `char(n)`.
pub(in crate::bind) fn is_lost(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Bpchar(_)) || needs_label(ty)
}

/// Raises PostgreSQL's error 42883 for json, jsonpath, snapshots and the geometric types, which have no order and no equality.
pub(in crate::bind) fn check_comparable(ty: &SqlType, operator: &str) -> Result<()> {
    match ty {
        // Released versions compare rows with `json` fields by their text, so only figures are refused.
        SqlType::Record(row) => (row.fields.iter().map(|(_, ty)| ty.leaf()))
            .filter(|ty| matches!(ty, SqlType::Geometry(_) | SqlType::Record(_)))
            .try_for_each(|ty| check_comparable(ty, operator)),
        _ if matches!(ty, SqlType::Json | SqlType::Jsonpath)
            || matches!(ty.leaf(), SqlType::Geometry(_) | SqlType::Snapshot | SqlType::TxidSnapshot) =>
        {
            let message = format!("could not identify {operator} for type {ty}");
            Err(Error::new(SqlState::UNDEFINED_FUNCTION, message))
        }
        _ => Ok(()),
    }
}

/// Raises 42883 unless values of a type can be sorted.
pub(in crate::bind) fn check_order(ty: &SqlType) -> Result<()> {
    let hint = "Use an explicit ordering operator or modify the query.";
    check_comparable(ty, "an ordering operator").map_err(|error| error.with_hint(hint))
}

/// Raises 42883 unless a type has an equality operator.
pub(in crate::bind) fn check_equality(ty: &SqlType) -> Result<()> {
    check_comparable(ty, "an equality operator")
}

/// Whether the engine can group by values of a type.
pub(in crate::bind) fn can_group(ty: &SqlType) -> bool {
    match ty {
        SqlType::Json | SqlType::Interval(_) => false,
        SqlType::Array(item) | SqlType::MultiArray(item) => can_group(item),
        _ => true,
    }
}
