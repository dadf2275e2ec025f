//! `current_time`. Released versions gave it the type `time`, so it has that type wherever PostgreSQL takes no
//! `time with time zone`.

use crate::bind::operators::binary::binary;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quiver_base::{Result, SqlType};
use quiver_types::can_cast;
use quiver_types::catalog::{Choice, chosen_function, chosen_operator};
use quiver_types::oids::type_oid;

/// The expression for `current_time`.
pub(in crate::bind) fn value(typing: &Typing<'_>) -> Result<Expr> {
    typing.cast(typing.call("now", Vec::new())?, &SqlType::Timetz(None))
}

fn is_value(expr: &Expr, typing: &Typing<'_>) -> bool {
    let is_now = |args: &[Expr]| matches!(args, [Expr::ScalarFunction(inner)] if inner.func.name() == "now");
    matches!(expr, Expr::ScalarFunction(call) if is_now(&call.args))
        && typing.of(expr).is_ok_and(|ty| ty == SqlType::Timetz(None))
}

fn without_zone(expr: &Expr, typing: &Typing<'_>) -> Result<Expr> {
    if is_value(expr, typing) { typing.cast(expr.clone(), &SqlType::Time(None)) } else { Ok(expr.clone()) }
}

/// The operand of a cast to a type.
pub(in crate::bind) fn cast_operand(operand: Expr, to: &SqlType, typing: &Typing<'_>) -> Result<Expr> {
    let is_refused = is_value(&operand, typing) && !can_cast(&SqlType::Timetz(None), to);
    if is_refused { without_zone(&operand, typing) } else { Ok(operand) }
}

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if !args.iter().any(|arg| is_value(arg, typing)) {
        return Ok(None);
    }
    let oids: Vec<u32> = typing.all_of(args)?.iter().map(type_oid).collect();
    if chosen_function(name, &oids) != Some(Choice::None) {
        return Ok(None);
    }
    typing.call(name, args.iter().map(|arg| without_zone(arg, typing)).collect::<Result<_>>()?).map(Some)
}

pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    // PostgreSQL would subtract a time as an interval.
    let is_difference = symbol == "-" && matches!(types[1], SqlType::Time(_));
    if !operands.iter().any(|operand| is_value(operand, typing))
        || !is_difference && chosen_operator(symbol, &types.each_ref().map(type_oid)) != Some(Choice::None)
    {
        return Ok(None);
    }
    let (left, right) = (without_zone(&operands[0], typing)?, without_zone(&operands[1], typing)?);
    binary(&BinaryOperator::PGCustomBinaryOperator(vec![symbol.to_owned()]), left, right, typing).map(Some)
}
