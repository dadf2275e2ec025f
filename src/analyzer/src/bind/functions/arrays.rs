//! Resolves the functions and operators of arrays that may have several dimensions. A function that is not named here gets such
//! an argument as an ordinary array, and thereby refuses a value of several dimensions.

use crate::bind::build::contains;
use crate::bind::operators::binary::binary;
use crate::bind::operators::choices;
use crate::bind::types::dimensions::{common_dimensions, is_literal_with_sub_arrays, is_multi, is_nested};
use crate::bind::types::typing::Typing;
use arrow::array::Array;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Case, Expr};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quiver_base::{Error, Result, SqlType};
use quiver_functions::ArrayOperation;
use quiver_types::without_modifier;

/// Functions that take a [`SqlType::MultiArray`] as it is.
#[rustfmt::skip]
const WITH_ANY_DIMENSIONS: &[&str] = &[
    "array_dims", "array_length", "array_lower", "array_ndims", "array_to_json", "array_upper", "cardinality", "coalesce",
    "concat", "concat_ws", "format", "generate_subscripts_list", "greatest", "least", "make_array", "nullif", "num_nonnulls",
    "num_nulls", "pg_typeof", "quote_literal", "quote_nullable", "to_json", "to_jsonb", "json_object", "jsonb_object",
];

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    match (name, args) {
        ("array_fill", [item, shape]) if has_several_items(shape) => return fill(item, shape, typing),
        ("array_fill", [_, shape]) if contains(shape, |part| matches!(part, Expr::Placeholder(_))) => {
            typing.params.note_difference();
        }
        ("array_cat", [left, right]) => {
            let types = [typing.of(left)?, typing.of(right)?];
            if common_dimensions([left, right], &types).is_some() {
                return binary(&BinaryOperator::StringConcat, left.clone(), right.clone(), typing).map(Some);
            }
        }
        ("array_position" | "array_positions", [array, item, ..])
            if is_nested(&typing.of(array)?) && !typing.of(item)?.is_array() =>
        {
            return Err(Error::unsupported("searching for elements in multidimensional arrays"));
        }
        // The signature is checked as usual, but its cast of the vector to an array would lose the first subscript.
        ("array_position" | "array_positions", [array, item, ..])
            if matches!(typing.of(array)?, SqlType::Int2Vector | SqlType::OidVector)
                && !matches!(typing.of(item)?, SqlType::Numeric(_) | SqlType::Float4 | SqlType::Float8)
                && let Some(function) = typing.binder.function(name) =>
        {
            super::resolve::arguments(name, args.to_vec(), typing)?;
            let item = typing.adapt(item.clone(), &SqlType::Int4)?;
            let start = args.get(2).map(|start| typing.adapt(start.clone(), &SqlType::Int4)).transpose()?;
            return Ok(Some(function.call([array.clone(), item].into_iter().chain(start).collect())));
        }
        ("array_to_string", [array, rest @ ..])
            if is_nested(&typing.of(array)?) && typing.of(array)?.with_any_dimensions().is_some() =>
        {
            return typing.call(name, [&[typing.flattened(array.clone())?], rest].concat()).map(Some);
        }
        ("array_larger" | "array_smaller", [_, _]) => {
            let args = super::resolve::arguments(name, args.to_vec(), typing)?.args;
            let are_known = args[0].clone().is_not_null().and(args[1].clone().is_not_null());
            let extreme = typing.call(if name == "array_larger" { "greatest" } else { "least" }, args)?;
            return choices::case(
                Case::new(None, vec![(Box::new(are_known), Box::new(extreme))], None),
                typing,
            )
            .map(Some);
        }
        ("json_object" | "jsonb_object", _) if args.iter().any(is_literal_with_sub_arrays) => {
            let texts = SqlType::MultiArray(Box::new(SqlType::Text));
            let adapted =
                args.iter().map(|it| typing.adapt(it.clone(), &texts)).collect::<Result<Vec<_>>>()?;
            return (adapted != args).then(|| typing.call(name, adapted)).transpose();
        }
        _ => {}
    }
    let is_affected = |arg: &Expr| typing.of(arg).is_ok_and(|ty| is_multi(&ty));
    if WITH_ANY_DIMENSIONS.contains(&name) || name.contains("_build_") || !args.iter().any(is_affected) {
        return Ok(None);
    }
    let plain = |arg: &Expr| match name {
        "array_to_string" | "arraycontained" | "arraycontains" | "arrayoverlap" => {
            typing.flattened(arg.clone())
        }
        _ => typing.one_dimensional(arg.clone()),
    };
    typing.call(name, args.iter().map(plain).collect::<Result<_>>()?).map(Some)
}

/// Whether an array is written with more than one item.
fn has_several_items(array: &Expr) -> bool {
    match array {
        Expr::ScalarFunction(call) => call.func.name() == "make_array" && call.args.len() > 1,
        Expr::Literal(ScalarValue::List(list), _) => list.is_valid(0) && list.value_length(0) > 1,
        Expr::Literal(ScalarValue::Utf8(Some(text)), None) => text.contains(','),
        _ => false,
    }
}

fn fill(item: &Expr, shape: &Expr, typing: &Typing<'_>) -> Result<Option<Expr>> {
    let ty = without_modifier(&typing.of(item)?);
    if ty.is_array() || SqlType::Array(Box::new(ty.clone())).with_any_dimensions().is_none() {
        return Ok(None);
    }
    let shape = typing.cast(shape.clone(), &SqlType::Array(Box::new(SqlType::Int4)))?;
    Ok(Some(ArrayOperation::Fill.call(vec![typing.cast(item.clone(), &ty)?, shape])))
}

pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    let Some(multi) = common_dimensions(operands.each_ref(), types) else { return Ok(None) };
    let are_arrays = types.iter().all(|ty| ty.is_array() || *ty == SqlType::Unknown);
    if symbol == "||" && are_arrays {
        let arrays = operands.iter().map(|it| typing.with_any_dimensions(it.clone(), &multi));
        return Ok(Some(
            ArrayOperation::Concat.call(typing.unify(arrays.collect::<Result<_>>()?, "array_cat")?),
        ));
    }
    let converted = |operand: &Expr| match symbol {
        _ if !are_arrays => typing.one_dimensional(operand.clone()),
        "@>" | "<@" | "&&" => typing.flattened(typing.with_any_dimensions(operand.clone(), &multi)?),
        _ => typing.with_any_dimensions(operand.clone(), &multi),
    };
    let (left, right) = (converted(&operands[0])?, converted(&operands[1])?);
    if [&left, &right] == operands.each_ref() {
        return Ok(None);
    }
    binary(&BinaryOperator::PGCustomBinaryOperator(vec![symbol.to_owned()]), left, right, typing).map(Some)
}
