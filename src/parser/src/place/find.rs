//! Finds the token of a statement that an error refers to.

use super::super::{DIALECT, at_word};
use super::Culprit;
use crate::sql_type;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_types::without_modifier;

const AGGREGATES: [&str; 10] =
    ["count", "sum", "avg", "min", "max", "array_agg", "string_agg", "bool_and", "bool_or", "every"];

/// The position of the first token that matches the culprit.
pub(super) fn find(place: &Culprit<'_>, tokens: &[TokenWithSpan]) -> Option<usize> {
    let first = |found: &dyn Fn(usize) -> bool| (0..tokens.len()).find(|at| found(*at));
    let is = |at: usize, token: &Token| tokens.get(at).is_some_and(|other| other.token == *token);
    let is_word = |at: usize, name: &str| named(tokens.get(at), name);
    let keyword = |at: usize, word: &str| tokens.get(at).is_some_and(|token| at_word(token, word));
    let there = |at: usize| (at < tokens.len()).then_some(at);
    match place {
        Culprit::Column(path) => {
            let free = |at: usize| at == 0 || !is(at - 1, &Token::Period);
            let bare = |name: &str| {
                let ends = |at: usize| !is(at + 1, &Token::Period) && !is(at + 1, &Token::LParen);
                first(&|at| is_word(at, name) && free(at) && ends(at) && !follows_as(tokens, at))
            };
            let Some((table, name)) = path.rsplit_once('.') else { return bare(path) };
            let whole = |at| is_word(at, table) && is(at + 1, &Token::Period) && is_word(at + 2, name);
            first(&whole).or_else(|| bare(name))
        }
        Culprit::Target(name) => first(&|at| is_word(at, name) && !is(at + 1, &Token::Period)),
        Culprit::TargetAgain(name) => {
            let columns = first(&|at| keyword(at, "into") && is(at + 2, &Token::LParen))? + 3;
            (columns..tokens.len())
                .take_while(|at| !is(*at, &Token::RParen))
                .filter(|at| is_word(*at, name))
                .nth(1)
        }
        Culprit::Relation(path) => {
            let (schema, name) = path.rsplit_once('.').unwrap_or(("", path));
            let name_at = |at: usize| is_word(at, name) && !is(at + 1, &Token::Period);
            match first(&name_at) {
                Some(at) if at >= 2 && is(at - 1, &Token::Period) && is_word(at - 2, schema) => Some(at - 2),
                Some(at) => Some(at),
                None => first(&|at| is_literal(&tokens[at].token, path)),
            }
        }
        Culprit::Qualifier(name) => first(&|at| is_word(at, name) && is(at + 1, &Token::Period)),
        Culprit::Function(path) => {
            let (schema, name) = path.rsplit_once('.').unwrap_or(("", path));
            let at = first(&|at| is_word(at, name) && is(at + 1, &Token::LParen))?;
            let qualified = at >= 2 && is(at - 1, &Token::Period) && is_word(at - 2, schema);
            Some(if qualified { at - 2 } else { at })
        }
        Culprit::Operator(symbol) => {
            let words: &[&str] = match *symbol {
                "~~" => &["like"],
                "~~*" => &["ilike"],
                "=" => &["in", "nullif"],
                _ => &[],
            };
            first(&|at| tokens[at].token.to_string() == *symbol)
                .or_else(|| first(&|at| words.iter().any(|word| keyword(at, word))))
        }
        Culprit::Quantified => {
            first(&|at| keyword(at, "any") || keyword(at, "some") || keyword(at, "all"))?.checked_sub(1)
        }
        Culprit::Type(name) => first(&|at| is_word(at, name)),
        Culprit::Modifier(name) => first(&|at| is_word(at, name) && is(at + 1, &Token::LParen)),
        Culprit::Cast(to) => first(&|at| casts_to(tokens, at, to)),
        Culprit::Literal(text) => first(&|at| is_literal(&tokens[at].token, text)),
        Culprit::Parameter(id) => first(&|at| is(at, &Token::Placeholder((*id).to_owned()))),
        Culprit::Number(number, after) => {
            let start = first(&|at| keyword(at, after) && keyword(at + 1, "by"))?;
            (start..tokens.len()).find(|at| is(*at, &Token::Number((*number).to_owned(), false)))
        }
        Culprit::After(word) => there(first(&|at| keyword(at, word))? + 1).map(|at| inside(tokens, at)),
        Culprit::AfterLast(word) => there((0..tokens.len()).rfind(|at| keyword(*at, word))? + 1),
        Culprit::Last("key") => {
            let is_key = |at: &usize| ["primary", "unique", "foreign"].iter().any(|word| keyword(*at, word));
            (0..tokens.len()).rfind(is_key)
        }
        Culprit::Last(word) => (0..tokens.len()).rfind(|at| keyword(*at, word)),
        Culprit::Second("on") => there(first(&|at| keyword(at, "on"))? + 2),
        Culprit::Second(word) => items(tokens, first(&|at| keyword(at, word))? + 1).nth(1),
        Culprit::Stored(column) => stored(tokens, column),
        Culprit::Unmatched => {
            let (columns, values) = inserted(tokens)?;
            let (named, given) = (items(tokens, columns).count(), items(tokens, values).count());
            if given > named { items(tokens, values).nth(named) } else { items(tokens, columns).nth(given) }
        }
        Culprit::AggregateAfter(word) => {
            let start = first(&|at| keyword(at, word))?;
            first(&|at| at > start && is_aggregate(tokens, at))
        }
        Culprit::AggregateInside => {
            let outer = first(&|at| is_aggregate(tokens, at))?;
            first(&|at| at > outer && is_aggregate(tokens, at))
        }
    }
}

/// Whether a token is a string literal with this text, or bits that are kept as it.
pub(super) fn is_literal(token: &Token, text: &str) -> bool {
    match token {
        Token::SingleQuotedString(other) => other == text,
        Token::SingleQuotedByteStringLiteral(digits) => text.strip_prefix('b') == Some(digits),
        Token::HexStringLiteral(digits) => text.strip_prefix('x') == Some(digits),
        _ => false,
    }
}

/// Skips the opening parenthesis that a clause such as CHECK has around its expression.
fn inside(tokens: &[TokenWithSpan], at: usize) -> usize {
    let is_check = at > 0 && at_word(&tokens[at - 1], "check");
    if is_check && at + 1 < tokens.len() { at + 1 } else { at }
}

fn is_aggregate(tokens: &[TokenWithSpan], at: usize) -> bool {
    tokens.get(at + 1).is_some_and(|token| token.token == Token::LParen)
        && AGGREGATES.iter().any(|name| at_word(&tokens[at], name))
}

/// The start of each item in the list whose parenthesis or bracket is at `open`.
fn items(tokens: &[TokenWithSpan], open: usize) -> impl Iterator<Item = usize> {
    let mut depth = 0_usize;
    let mut begins = Vec::new();
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if at == open || (depth == 1 && token.token == Token::Comma) {
            begins.push(at + 1);
        }
    }
    begins.into_iter().filter(move |at| *at > open)
}

/// The parentheses of an INSERT's columns and of its first row.
fn inserted(tokens: &[TokenWithSpan]) -> Option<(usize, usize)> {
    let values = tokens.iter().position(|token| at_word(token, "values"))?;
    let columns = tokens.iter().take(values).position(|token| token.token == Token::LParen)?;
    Some((columns, values + 1))
}

/// The value for a column in an INSERT that names its columns, or in an UPDATE.
fn stored(tokens: &[TokenWithSpan], column: &str) -> Option<usize> {
    let is_set = |at: usize| {
        named(tokens.get(at), column) && tokens.get(at + 1).is_some_and(|token| token.token == Token::Eq)
    };
    if let Some(set) = tokens.iter().position(|token| at_word(token, "set")) {
        return (set..tokens.len()).find(|at| is_set(*at)).map(|at| at + 2);
    }
    let (columns, values) = inserted(tokens)?;
    let place = items(tokens, columns).position(|at| named(tokens.get(at), column))?;
    items(tokens, values).nth(place)
}

/// Whether a cast to a type begins at a place: `::type` or `CAST(… AS type)`.
fn casts_to(tokens: &[TokenWithSpan], at: usize, to: &str) -> bool {
    let ty = match &tokens[at].token {
        Token::DoubleColon => at + 1,
        _ if at_word(&tokens[at], "cast") => {
            let mut depth = 0_usize;
            let found = (at + 1..tokens.len()).find(|at| {
                match tokens[*at].token {
                    Token::LParen => depth += 1,
                    Token::RParen => depth = depth.saturating_sub(1),
                    _ => {}
                }
                depth == 0 || (depth == 1 && at_word(&tokens[*at], "as"))
            });
            found.map_or(tokens.len(), |at| at + 1)
        }
        _ => return false,
    };
    let rest = tokens.get(ty..).unwrap_or_default().to_vec();
    let parsed = Parser::new(&DIALECT).with_tokens_with_locations(rest).parse_data_type();
    let found = parsed.ok().and_then(|ty| sql_type(&ty).ok());
    found.is_some_and(|found| without_modifier(&found).to_string() == to)
}

/// Whether a token is a name, folded as PostgreSQL does.
fn named(token: Option<&TokenWithSpan>, name: &str) -> bool {
    match token.map(|token| &token.token) {
        Some(Token::Word(word)) if word.quote_style.is_some() => word.value == name,
        Some(Token::Word(word)) => word.value.to_lowercase() == name,
        _ => false,
    }
}

/// Whether a name is being defined as an alias, as in `… AS name`.
fn follows_as(tokens: &[TokenWithSpan], at: usize) -> bool {
    at > 0 && at_word(&tokens[at - 1], "as")
}
