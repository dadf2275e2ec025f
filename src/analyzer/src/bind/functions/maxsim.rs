//! The operator `@#` between arrays of vectors, as the extension VectorChord has it.

use super::resolve;
use crate::bind::types::typing::{Typing, no_operator};
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};
use quiver_functions::MAXSIM;
use quiver_types::without_modifier;

/// `vector[] @# vector[]` and `halfvec[] @# halfvec[]`.
pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    if symbol != "@#" {
        return Ok(None);
    }
    let items = types.each_ref().map(|ty| match ty {
        SqlType::Array(item) => Some(without_modifier(item)),
        SqlType::Unknown => Some(SqlType::Unknown),
        _ => None,
    });
    if !items.iter().all(|it| matches!(it, Some(SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Unknown)))
    {
        return Err(no_operator(symbol, &types[0], &types[1]));
    }
    // pgvector casts a vector to a halfvec implicitly.
    let is_half = items.contains(&Some(SqlType::Halfvec(None)));
    let item = if is_half { SqlType::Halfvec(None) } else { SqlType::Vector(None) };
    let operand = |at: usize| match items[at].as_ref() == Some(&item) {
        // A cast that drops the dimensions would hide a column from its index.
        true => Ok(operands[at].clone()),
        false => resolve::argument(
            operands[at].clone(),
            &types[at],
            &SqlType::Array(Box::new(item.clone())),
            typing,
        ),
    };
    typing.call(MAXSIM, vec![operand(0)?, operand(1)?]).map(Some)
}
