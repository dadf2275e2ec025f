//! ANY and ALL of an array.

use super::{conditions, numeric_comparison};
use crate::bind::build::{boxed, call};
use crate::bind::types::casts::literal;
use crate::bind::types::collations::Derivation;
use crate::bind::types::typing::{Typing, operand_type};
use arrow::array::{Array, ArrayRef, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{Cast, InList, Placeholder, ScalarFunction};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{Expr, ExprSchemable};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::one_of;
use quiver_functions::{Quantifier, compare_array, each_item, grouping_key};
use quiver_types::{CastContext, cast_array, from_datafusion, is_vector_like, without_modifier};
use std::sync::Arc;

/// An `ARRAY[…]` with at most this many constants and parameters is compared as an IN list. A longer IN list becomes a single
/// array if all its items are constants of one type.
const WRITTEN_MAX: usize = 20;

/// Builds `x = ANY (array)`. An array of constants becomes IN, which storage can look up. So does an array that is the same for
/// all rows, once its value is known. Any other array is evaluated for each row.
pub(in crate::bind) fn quantified(
    left: Expr,
    operator: &str,
    quantifier: Quantifier,
    right: Expr,
    typing: &Typing<'_>,
) -> Result<Expr> {
    let right = typing.flattened(right)?;
    let name = ["=", "<>", "<", "<=", ">", ">=", "~~", "!~~", "~~*", "!~~*", "~", "!~", "~*", "!~*"]
        .into_iter()
        .find(|name| *name == operator || (*name == "<>" && operator == "!="));
    let Some(name) = name else {
        // An index can serve each side of an OR.
        if let (Quantifier::Any, Expr::Column(_), "@>" | "&&" | "@@" | "?") = (quantifier, &left, operator)
            && let Some(items) = written(without_relabelling(&right, typing)?)
        {
            let op = BinaryOperator::PGCustomBinaryOperator(vec![operator.to_owned()]);
            let tests = items.into_iter().map(|item| super::binary::binary(&op, left.clone(), item, typing));
            return tests.collect::<Result<_>>().map(conditions::any_of);
        }
        return super::pairwise::quantified(left, operator, quantifier, right, typing);
    };
    let left_type = typing.of(&left)?;
    let right = match &left_type {
        SqlType::Unknown => typing.adapt(right, &SqlType::Array(Box::new(SqlType::Text)))?,
        ty => typing.adapt(right, &SqlType::Array(Box::new(without_modifier(&operand_type(ty)))))?,
    };
    let item = item_type(&typing.of(&right)?)?;
    let name = if left_type == SqlType::Citext { super::patterns::ignoring_case(name) } else { name };
    let is_pattern = name.contains('~');
    let in_list = matches!((quantifier, name), (Quantifier::Any, "=") | (Quantifier::All, "<>"));
    if in_list && let Some(list) = written(&right).filter(|_| !is_vector_like(&item)) {
        return conditions::within(InList { expr: boxed(left), list, negated: name == "<>" }, typing);
    }
    if is_vector_like(&item) && !matches!(name, "=" | "<>") {
        return super::pairwise::quantified(left, operator, quantifier, right, typing);
    }
    let (left, right) = match is_pattern {
        true => (typing.adapt(left, &operand_type(&item))?, right),
        false => comparable(left, right, &item, name, typing)?,
    };
    if typing.of(&left)?.is_array() {
        return Err(crate::bind::types::typing::no_operator(operator, &typing.of(&left)?, &item));
    }
    Ok(match in_list {
        true => is_one_of(left, right, name == "<>"),
        false => call(compare_array(name, quantifier), vec![left, right]),
    })
}

/// `left = ANY (right)`, or `left <> ALL (right)` if negated; both are of matching types.
pub fn is_one_of(left: Expr, right: Expr, negated: bool) -> Expr {
    let (operator, quantifier) = if negated { ("<>", Quantifier::All) } else { ("=", Quantifier::Any) };
    let func = one_of(compare_array(operator, quantifier).udf(), negated);
    Expr::ScalarFunction(ScalarFunction { func, args: vec![left, right] })
}

/// Whether a column of type `ty` has one of the values of a [list of keys](list_of_keys).
pub fn equals_one_of(column: Expr, list: Expr, ty: &SqlType) -> Expr {
    let column = grouping_key(&column, ty).filter(|_| *ty == SqlType::Jsonb).unwrap_or(column);
    is_one_of(quiver_functions::canonical_form(column, ty), list, false)
}

/// Values of a column as one array, with the array's type. The values must be in the form that unique keys hold.
pub fn list_of_keys(values: &ArrayRef, ty: &SqlType) -> Result<(ScalarValue, SqlType)> {
    // Numerics with a declared scale have a different Arrow type from those without.
    let any_length = without_modifier(ty);
    let ty = if any_length.arrow_type() == *values.data_type() { any_length } else { ty.clone() };
    let field = Arc::new(ty.field("item", true));
    let array = ListArray::try_new(field, OffsetBuffer::from_lengths([values.len()]), values.clone(), None)?;
    Ok((ScalarValue::List(Arc::new(array)), SqlType::Array(Box::new(ty))))
}

/// IN of many constants, as one array. `None` if they are few, of several types, or not all constants.
pub(in crate::bind) fn long_list(
    expr: &Expr,
    list: &[Expr],
    negated: bool,
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    let [Expr::Literal(first, metadata), ..] = list else { return Ok(None) };
    let is_like_first = |item: &Expr| match item {
        Expr::Literal(value, other) => value.data_type() == first.data_type() && other == metadata,
        _ => false,
    };
    if list.len() <= WRITTEN_MAX || !list.iter().all(is_like_first) {
        return Ok(None);
    }
    let values = list.iter().filter_map(|item| match item {
        Expr::Literal(value, _) => Some(value.clone()),
        _ => None,
    });
    let values = ScalarValue::iter_to_array(values).map_err(from_datafusion)?;
    let own = typing.of(expr)?;
    let (values, item) = match typing.of(&list[0])? {
        SqlType::Unknown => {
            let item = without_modifier(&operand_type(&own));
            // The general path reports which item is invalid.
            let Ok(read) = cast_array(&values, &SqlType::Unknown, &item, CastContext::Explicit, typing.style)
            else {
                return Ok(None);
            };
            (read, item)
        }
        item => (values, item),
    };
    let field = Arc::new(item.field("item", true));
    let offsets = OffsetBuffer::from_lengths([values.len()]);
    let array = ListArray::try_new(field, offsets, values, None)?;
    let array = literal(ScalarValue::List(Arc::new(array)), &SqlType::Array(Box::new(item.clone())));
    let (left, right) = comparable(expr.clone(), array, &item, "=", typing)?;
    Ok(Some(is_one_of(left, right, negated)))
}

/// The item type of an array.
fn item_type(array: &SqlType) -> Result<SqlType> {
    Ok(match array {
        // A multidimensional array has the item type of its inner arrays.
        SqlType::Array(item) => match item.as_ref() {
            SqlType::Array(_) => item_type(item)?,
            item => item.clone(),
        },
        SqlType::Int2Vector => SqlType::Int2,
        SqlType::OidVector => SqlType::Oid,
        ty => {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("op ANY/ALL (array) requires array on right side, not {ty}"),
            ));
        }
    })
}

/// Converts the operand and the array to the types that a comparison of the operand with one item would use.
fn comparable(
    left: Expr,
    right: Expr,
    item: &SqlType,
    operator: &str,
    typing: &Typing<'_>,
) -> Result<(Expr, Expr)> {
    const ITEM: &str = "item";
    let left =
        if matches!(item, SqlType::Numeric(_)) { typing.adapt(left, &operand_type(item))? } else { left };
    if let Some(both) = numeric_comparison::beside_array(&left, operator, (&right, item), typing)? {
        return Ok(both);
    }
    let any = Expr::Placeholder(Placeholder::new_with_field(
        ITEM.to_owned(),
        Some(Arc::new(item.field(ITEM, true))),
    ));
    let (mut left, mut each, ..) =
        typing.collating(&Derivation::Default).pair(left, any.clone(), operator)?;
    if typing.is_collated(operator, item)? {
        (left, each) = (typing.collation.key(left)?, typing.collation.key(each)?);
    }
    let carried = |expr: &Expr| expr.get_type(typing.schema).map_err(from_datafusion);
    let (own, other) = (carried(&left)?, carried(&each)?);
    // This is the coercion that DataFusion applies to two operands.
    if !is_vector_like(item)
        && !own.equals_datatype(&other)
        && let Some(both) = comparison_coercion(&own, &other)
    {
        let cast = |expr: Expr, from: DataType| {
            if from == both { expr } else { Expr::Cast(Cast::new(boxed(expr), both.clone())) }
        };
        (left, each) = (cast(left, own), cast(each, other));
    }
    if each == any {
        return Ok((left, right));
    }
    let made = typing.of(&each)?;
    Ok((left, call(each_item(each, ITEM, item, made)?, vec![right])))
}

/// `ARRAY[…]::type[]` without its cast or label, if its items have that type already.
fn without_relabelling<'e>(array: &'e Expr, typing: &Typing<'_>) -> Result<&'e Expr> {
    Ok(match array {
        Expr::ScalarFunction(call)
            if let ("cast" | "label", [inner]) = (call.name(), call.args.as_slice())
                && typing.of(inner)? == typing.of(array)? =>
        {
            without_relabelling(inner, typing)?
        }
        other => other,
    })
}

/// The items of an array that is written out, if they are few constants and parameters.
fn written(array: &Expr) -> Option<Vec<Expr>> {
    let Expr::ScalarFunction(function) = array else { return None };
    let is_constant = |arg: &Expr| matches!(arg, Expr::Literal(..) | Expr::Placeholder(_));
    let fits = function.func.name() == "make_array"
        && (1..=WRITTEN_MAX).contains(&function.args.len())
        && function.args.iter().all(is_constant);
    fits.then(|| function.args.clone())
}
