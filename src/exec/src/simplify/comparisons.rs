//! Brings comparisons to the form `value op constant`, which keys, indexes and statistics understand.

use super::Simplifier;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Between, BinaryExpr, Expr, Like, Operator, binary_expr, lit};
use datafusion::logical_expr_common::casts::try_cast_literal_to_type;
use std::mem::take;

/// Whether an operator is one of the six comparisons, which give NULL for a NULL operand.
pub(super) fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// `x BETWEEN a AND b` becomes `x >= a AND x <= b`. PostgreSQL evaluates a volatile `x` twice, too.
pub(super) fn expand_between(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::Between(Between { expr: value, negated, low, high }) = expr else { return Ok(None) };
    let (value, low, high) = (take(&mut **value), take(&mut **low), take(&mut **high));
    Ok(Some(match negated {
        false => value.clone().gt_eq(low).and(value.lt_eq(high)),
        true => value.clone().lt(low).or(value.gt(high)),
    }))
}

/// `1 < x` becomes `x > 1`.
pub(super) fn constant_to_the_right(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return Ok(None) };
    let is_reversed = left.as_literal().is_some() && right.as_literal().is_none();
    let swapped = op.swap().filter(|_| is_reversed && is_comparison(*op));
    Ok(swapped.map(|op| binary_expr(take(&mut **right), op, take(&mut **left))))
}

/// `x < NULL` and `x LIKE NULL` become NULL.
pub(super) fn null_operand(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let operand = match expr {
        Expr::BinaryExpr(BinaryExpr { op, right, .. }) if is_comparison(*op) => right,
        Expr::Like(like) => &like.pattern,
        _ => return Ok(None),
    };
    Ok(operand.as_literal().filter(|value| value.is_null()).map(|_| lit(ScalarValue::Boolean(None))))
}

/// `x = true` becomes `x`, and `x = false` becomes `NOT x`.
pub(super) fn boolean_constant(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Eq | Operator::NotEq), right }) = expr else {
        return Ok(None);
    };
    let Some(ScalarValue::Boolean(Some(constant))) = right.as_literal() else { return Ok(None) };
    if !simplifier.context.is_boolean_type(left)? {
        return Ok(None);
    }
    let value = take(&mut **left);
    Ok(Some(if *constant == (*op == Operator::Eq) { value } else { !value }))
}

/// `CAST(x AS bigint) = 1` becomes `x = 1`, if the cast changes no value and the type of `x` holds the constant exactly. The same holds
/// for a list of constants.
pub(super) fn remove_cast(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let (value, constants) = match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(*op) => {
            (left, std::slice::from_mut(&mut **right))
        }
        Expr::InList(InList { expr, list, .. }) => (expr, &mut list[..]),
        _ => return Ok(None),
    };
    let Expr::Cast(cast) = &mut **value else { return Ok(None) };
    if constants.iter().any(|constant| constant.as_literal().is_none()) {
        return Ok(None);
    }
    let from = simplifier.context.get_data_type(&cast.expr)?;
    if !keeps_values(&from, cast.field.data_type()) {
        return Ok(None);
    }
    let narrow = |constant: &Expr| try_cast_literal_to_type(constant.as_literal()?, &from).map(lit);
    let Some(narrowed) = constants.iter().map(narrow).collect::<Option<Vec<Expr>>>() else { return Ok(None) };
    constants.iter_mut().zip(narrowed).for_each(|(constant, narrow)| *constant = narrow);
    **value = take(&mut *cast.expr);
    Ok(Some(take(expr)))
}

/// Whether a cast either fails or returns an equal value. It never rounds, and no time zone takes part.
fn keeps_values(from: &DataType, to: &DataType) -> bool {
    let scale = |ty: &DataType| match ty {
        DataType::Decimal128(_, scale) => u8::try_from(*scale).ok(),
        ty => ty.is_integer().then_some(0),
    };
    scale(from).zip(scale(to)).is_some_and(|(from, to)| from <= to) || from.is_string() && to.is_string()
}

/// `x LIKE 'abc'` becomes `x = 'abc'`.
pub(super) fn like_without_wildcard(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::Like(Like { negated, expr: value, pattern, escape_char, case_insensitive: false }) = expr
    else {
        return Ok(None);
    };
    let text = pattern.as_literal().and_then(|pattern| pattern.try_as_str().flatten());
    if text.is_none_or(|text| text.contains(['%', '_', escape_char.unwrap_or('\\')])) {
        return Ok(None);
    }
    let op = if *negated { Operator::NotEq } else { Operator::Eq };
    Ok(Some(binary_expr(take(&mut **value), op, take(&mut **pattern))))
}
