//! Finds the parts of `ON CONFLICT (lower(a)) WHERE b` among tokens: sqlparser reads names of columns only.

use super::{at_word, folded, solid};
use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};
use std::ops::Range;

/// The tokens of a target and of its parts.
pub(super) struct TargetTokens {
    pub whole: Range<usize>,
    pub keys: Vec<Range<usize>>,
    pub condition: Option<Range<usize>>,
}

/// The expression of a key, which `read` parses, and the operator class after it.
pub(super) fn key(
    tokens: &[TokenWithSpan],
    key: Range<usize>,
    read: impl Fn(Range<usize>) -> Result<Expr>,
) -> Result<(Expr, Option<String>)> {
    let error = match read(key.clone()) {
        Ok(expr) => return Ok((expr, None)),
        Err(error) => error,
    };
    let (end, last) = match solid(&tokens[..key.end], key.start).collect::<Vec<_>>()[..] {
        [_, .., schema, dot, last] if tokens[dot].token == Token::Period => (schema, &tokens[last]),
        [_, .., last] => (last, &tokens[last]),
        _ => return Err(error),
    };
    if ["asc", "desc", "first", "last"].iter().any(|word| at_word(last, word)) {
        let message = "a sort order is not allowed in ON CONFLICT clause";
        return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    match (read(key.start..end), &last.token) {
        (Ok(expr), Token::Word(class)) => Ok((expr, Some(folded(&class.clone().into_ident(last.span))))),
        _ => Err(error),
    }
}

/// The target that begins at a position, if it has more than names of columns.
pub(super) fn find(tokens: &[TokenWithSpan], from: usize) -> Option<TargetTokens> {
    let open = solid(tokens, from).next().filter(|at| tokens[*at].token == Token::LParen)?;
    let (mut keys, mut start, mut depth) = (Vec::new(), open + 1, 0);
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth -= 1,
            _ => {}
        }
        if depth == 0 || (depth == 1 && token.token == Token::Comma) {
            keys.push(start..at);
            start = at + 1;
        }
        if depth == 0 {
            break;
        }
    }
    let condition = match solid(tokens, start).next().filter(|_| depth == 0)? {
        filter if at_word(&tokens[filter], "where") => {
            Some(filter + 1..(filter..tokens.len()).find(|at| at_word(&tokens[*at], "do"))?)
        }
        _ => None,
    };
    let is_name = |key: &Range<usize>| {
        let mut parts = solid(&tokens[..key.end], key.start).map(|at| &tokens[at].token);
        matches!((parts.next(), parts.next()), (Some(Token::Word(_)), None))
    };
    let whole = open..condition.as_ref().map_or(start, |condition| condition.end);
    (condition.is_some() || !keys.iter().all(is_name)).then_some(TargetTokens { whole, keys, condition })
}
