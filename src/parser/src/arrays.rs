//! Array types as the standard writes them, `text ARRAY` and `integer ARRAY[4]`, which sqlparser does not know.

use super::at_word;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// The words that can end a type name. None of them ever precedes a constructor such as `ARRAY[1, 2]`.
const TYPE_ENDS: [&str; 38] = [
    "text",
    "int",
    "integer",
    "smallint",
    "bigint",
    "int2",
    "int4",
    "int8",
    "real",
    "float",
    "float4",
    "float8",
    "precision",
    "numeric",
    "decimal",
    "dec",
    "boolean",
    "bool",
    "varchar",
    "char",
    "character",
    "varying",
    "bytea",
    "date",
    "time",
    "timestamp",
    "timestamptz",
    "zone",
    "interval",
    "uuid",
    "json",
    "jsonb",
    "vector",
    "halfvec",
    "sparsevec",
    "bit",
    "oid",
    "name",
];

/// Rewrites such types into the `[]` syntax.
pub(super) fn in_brackets(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_solid = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for (at, token) in tokens.iter().enumerate() {
        if !at_word(token, "array") || ends_with_is_json(&out) {
            out.push(token.clone());
            continue;
        }
        let before = out.iter().rev().find(is_solid);
        let ends_type = before.is_some_and(|before| {
            before.token == Token::RParen || TYPE_ENDS.iter().any(|word| at_word(before, word))
        });
        // ARRAY without brackets is not a constructor, so it belongs to the preceding type name, unless it is an alias.
        let is_name =
            |before: &TokenWithSpan| matches!(before.token, Token::Word(_)) && !at_word(before, "as");
        let follows_name = before.is_some_and(is_name);
        match tokens[at + 1..].iter().find(is_solid).map(|after| &after.token) {
            // The brackets are there.
            Some(Token::LBracket) if ends_type => {}
            Some(Token::LBracket | Token::LParen) => out.push(token.clone()),
            _ if !ends_type && !follows_name => out.push(token.clone()),
            _ => out.extend([Token::LBracket, Token::RBracket].map(|it| TokenWithSpan::new(it, token.span))),
        }
    }
    out
}

/// Whether the tokens end with `IS [NOT] JSON`, after which ARRAY is a kind of JSON value.
fn ends_with_is_json(tokens: &[TokenWithSpan]) -> bool {
    let mut last = tokens.iter().rev().filter(|it| !matches!(it.token, Token::Whitespace(_)));
    last.next().is_some_and(|it| at_word(it, "json"))
        && last.next().is_some_and(|it| at_word(it, "is") || at_word(it, "not"))
}
