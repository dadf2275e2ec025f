//! Comparisons of a numeric with another numeric or with an integer. The engine compares only values of one form, and its casts
//! between decimals do not keep NaN. One operand, the anchor, therefore keeps its form, and the other becomes a [`Neighbour`].

use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::{Cast, Expr};
use quiver_base::{Result, SqlType};
use quiver_functions::{Neighbour, key, numeric_neighbour};
use quiver_types::{from_datafusion, is_integer, only_value};

/// The type in which an integer is an anchor. The simplifier removes that cast where the other operand is a whole constant.
const INTEGER: SqlType = SqlType::Numeric(Some((19, 0)));

/// Whether a comparison of two types needs [`compared`].
pub(in crate::bind) fn applies(a: &SqlType, b: &SqlType) -> bool {
    match (a, b) {
        (SqlType::Numeric(_), SqlType::Numeric(_)) => a != b || a.is_variable_numeric(),
        (SqlType::Numeric(_), other) | (other, SqlType::Numeric(_)) => is_integer(other),
        _ => false,
    }
}

/// The neighbours that replace the right and the left operand of an operator; `None` if it is not a comparison.
pub(in crate::bind) fn neighbours(operator: &str) -> Option<(Neighbour, Neighbour)> {
    match operator {
        "=" | "<>" | "!=" => Some((Neighbour::Equal, Neighbour::Equal)),
        "<" | ">=" => Some((Neighbour::Ceiling, Neighbour::Floor)),
        "<=" | ">" => Some((Neighbour::Floor, Neighbour::Ceiling)),
        _ => None,
    }
}

/// Converts both operands to the same form.
pub(in crate::bind) fn compared(
    (left, a): (Expr, &SqlType),
    (of_right, of_left): (Neighbour, Neighbour),
    (right, b): (Expr, &SqlType),
) -> Result<(Expr, Expr)> {
    Ok(match preference(&left, a) >= preference(&right, b) {
        true => (anchor(left, a, of_right), neighbour(right, of_right, a)?),
        false => (neighbour(left, of_left, b)?, anchor(right, b, of_left)),
    })
}

/// Ranks an operand as an anchor; higher is better. A column may have an index, and fixed-width values are the fastest to
/// compare.
fn preference(operand: &Expr, ty: &SqlType) -> impl Ord + use<> {
    let is_column = matches!(operand, Expr::Column(_));
    let kind = match ty {
        _ if is_integer(ty) => 3,
        _ if ty.is_variable_numeric() => 2 * u8::from(is_column),
        _ => 1,
    };
    (operand.any_column_refs(), is_column, kind, ty.fixed().map(|fixed| (fixed.scale, fixed.precision)))
}

/// The anchor, in the form in which it is compared with a neighbour.
pub(in crate::bind) fn anchor(value: Expr, ty: &SqlType, beside: Neighbour) -> Expr {
    match ty {
        _ if is_integer(ty) => Expr::Cast(Cast::new(Box::new(value), INTEGER.arrow_type())),
        _ if beside == Neighbour::Equal => key(ty, value.clone()).unwrap_or(value),
        _ => value,
    }
}

/// The expression that replaces a value in a comparison with an anchor of the type `anchor`.
pub(in crate::bind) fn neighbour(value: Expr, neighbour: Neighbour, anchor: &SqlType) -> Result<Expr> {
    let ty = if is_integer(anchor) { &INTEGER } else { anchor };
    let Expr::Literal(constant, _) = &value else {
        return Ok(call(numeric_neighbour(neighbour, ty), vec![value]));
    };
    let stored = neighbour.of(&constant.to_array().map_err(from_datafusion)?, ty)?;
    Ok(Expr::Literal(only_value(&stored).map_err(from_datafusion)?, None))
}

/// The operands of `left operator ANY (array)` for an array of numerics, if the array can stay as it is or needs only a cast. The
/// functions for ANY and ALL compare the variable-length form by value.
pub(in crate::bind) fn beside_array(
    left: &Expr,
    operator: &str,
    (array, item): (&Expr, &SqlType),
    typing: &Typing<'_>,
) -> Result<Option<(Expr, Expr)>> {
    let own = typing.of(left)?;
    let Some((_, of_left)) = neighbours(operator).filter(|_| applies(&own, item)) else { return Ok(None) };
    let is_anchor = array.any_column_refs() && !left.any_column_refs() && !is_integer(item);
    Ok(if item.is_variable_numeric() && (is_anchor || own.is_variable_numeric()) {
        Some((typing.cast(left.clone(), &SqlType::Numeric(None))?, array.clone()))
    } else if is_anchor {
        Some((neighbour(left.clone(), of_left, item)?, array.clone()))
    } else if own.is_variable_numeric() {
        Some((left.clone(), typing.cast(array.clone(), &with_plain_numerics(&typing.of(array)?))?))
    } else {
        None
    })
}

/// A type with `numeric` as its innermost item.
fn with_plain_numerics(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::Array(Box::new(with_plain_numerics(item))),
        _ => SqlType::Numeric(None),
    }
}
