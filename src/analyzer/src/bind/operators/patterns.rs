//! The pattern matching operators: `~`, `~~` and their variants.

use crate::bind::build::{call, native};
use crate::bind::types::casts;
use crate::bind::types::typing::{Typing, no_operator};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Like;
use datafusion::logical_expr::{Expr, Operator};
use quiver_base::{Result, SqlType};
use quiver_types::is_text;

/// Coerces both operands to text. Raises 42883 if one is not a string.
fn text_pair(typing: &Typing<'_>, left: Expr, right: Expr, symbol: &str) -> Result<(Expr, Expr)> {
    let left = typing.adapt(typing.settle(left), &SqlType::Text)?;
    let right = typing.adapt(typing.settle(right), &SqlType::Text)?;
    let (a, b) = (typing.of(&left)?, typing.of(&right)?);
    if !is_text(&a) || !is_text(&b) {
        let [left, right] =
            typing.converted_operands(symbol, &left, &right)?.ok_or_else(|| no_operator(symbol, &a, &b))?;
        return text_pair(typing, left, right, symbol);
    }
    Ok((left, right))
}

/// Builds `~` or one of its variants.
pub(in crate::bind) fn regex(
    typing: &Typing<'_>,
    left: Expr,
    symbol: &'static str,
    right: Expr,
) -> Result<Expr> {
    let (left, right, ignores_case) = typing.pattern_operands(left, right)?;
    let symbol = if ignores_case { ignoring_case(symbol) } else { symbol };
    let (left, right) = text_pair(typing, left, right, symbol)?;
    if let Expr::Literal(ScalarValue::Utf8(Some(pattern)), _) = &right {
        quiver_functions::check_pattern(pattern)?;
        // A pattern that is a literal prefix or a whole literal can use an index lookup.
        let plain = quiver_functions::plain_pattern(pattern).filter(|_| !symbol.ends_with('*'));
        if let (Some((text, is_whole)), SqlType::Text | SqlType::Varchar(_) | SqlType::Name) =
            (plain, typing.of(&left)?)
        {
            let negated = symbol.starts_with('!');
            let literal = |text: String| casts::literal(ScalarValue::Utf8(Some(text)), &SqlType::Text);
            if is_whole {
                return Ok(native(left, if negated { Operator::NotEq } else { Operator::Eq }, literal(text)));
            }
            let pattern = text.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_") + "%";
            let like = Like::new(negated, Box::new(left), Box::new(literal(pattern)), None, false);
            return Ok(Expr::Like(like));
        }
    }
    Ok(call(quiver_functions::regex_operator(symbol), vec![left, right]))
}

/// Builds the operator form of LIKE or one of its variants.
pub(in crate::bind) fn like(
    typing: &Typing<'_>,
    left: Expr,
    right: Expr,
    negated: bool,
    fold: bool,
) -> Result<Expr> {
    let (left, right, ignores_case) = typing.pattern_operands(left, right)?;
    let fold = fold || ignores_case;
    if !fold && typing.of(&left)? == SqlType::Bytea {
        let found = typing.call("bytea_like", vec![left, right])?;
        return Ok(if negated { Expr::Not(Box::new(found)) } else { found });
    }
    let (left, right) = text_pair(typing, left, right, if fold { "~~*" } else { "~~" })?;
    Ok(Expr::Like(Like::new(negated, Box::new(left), Box::new(right), None, fold)))
}

/// The variant of a pattern operator that ignores case.
pub(super) fn ignoring_case(symbol: &str) -> &str {
    match symbol {
        "~" => "~*",
        "!~" => "!~*",
        "~~" => "~~*",
        "!~~" => "!~~*",
        other => other,
    }
}
