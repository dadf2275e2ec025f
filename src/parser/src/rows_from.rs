//! `ROWS FROM (f(x) AS (a int), g(y))`, which sqlparser does not know, as a call of one function whose arguments are the others.
//! A list of column definitions is the right operand of `AS`, and each definition a cast. The tree's text reads back as the same
//! tree.

use super::at_word;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Ident};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// The name of that function, folded.
pub const ROWS_FROM: &str = "rows from";

/// The contents of a pair of parentheses, or the whole statement.
#[derive(Clone, Copy, PartialEq)]
enum Level {
    Other,
    /// A FROM clause: a table follows each comma.
    Tables,
    /// The calls of ROWS FROM.
    Calls,
    /// The column definitions of one of those calls.
    Definitions,
}

/// The tokens with each ROWS FROM as such a call.
pub(super) fn as_calls(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| at_word(token, "rows")) {
        return tokens;
    }
    let is_solid = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let (mut level, mut around) = (Level::Other, Vec::new());
    // `opens` is the level that a parenthesis would open here. `is_first` is true if the previous token was an opening
    // parenthesis or a comma, so that this token starts a list item.
    let (mut opens, mut is_first) = (Level::Other, false);
    for (at, token) in tokens.iter().enumerate() {
        let mut token = token.clone();
        if !is_solid(&&token) {
            out.push(token);
            continue;
        }
        let mut after = tokens[at + 1..].iter().filter(is_solid);
        let (opened, was_first) =
            (std::mem::replace(&mut opens, Level::Other), std::mem::take(&mut is_first));
        let is = |word| at_word(&token, word);
        if token.token == Token::LParen {
            around.push(std::mem::replace(&mut level, opened));
        } else if token.token == Token::RParen {
            level = around.pop().unwrap_or(Level::Other);
        } else if level == Level::Definitions && was_first {
            if let Token::Word(name) = &mut token.token {
                name.keyword = Keyword::NoKeyword;
            }
            if after.next().is_some_and(|next| next.token != Token::DoubleColon) {
                out.push(token.clone());
                token.token = Token::DoubleColon;
            }
        } else if level == Level::Calls && is("as") {
            (token.token, opens) = (Token::CustomBinaryOperator("AS".to_owned()), Level::Definitions);
        } else if opened == Level::Calls {
            // The FROM of ROWS FROM.
            opens = Level::Calls;
            continue;
        } else if opened == Level::Tables
            && is("rows")
            && after.next().is_some_and(|next| at_word(next, "from"))
            && after.next().is_some_and(|next| next.token == Token::LParen)
        {
            let name =
                Word { value: ROWS_FROM.to_uppercase(), quote_style: None, keyword: Keyword::NoKeyword };
            (token.token, opens) = (Token::Word(name), Level::Calls);
        } else if is("select") {
            level = Level::Other;
        } else if ["from", "join", "lateral", "using"].into_iter().any(is)
            && out.iter().rfind(is_solid).is_none_or(may_end_clause)
        {
            (level, opens) = (Level::Tables, Level::Tables);
        }
        if matches!(token.token, Token::LParen | Token::Comma) {
            (opens, is_first) = (if level == Level::Tables { level } else { Level::Other }, true);
        }
        out.push(token);
    }
    out
}

/// Writes the column definitions after the `AS` of a call in their standard form, which PostgreSQL can read in a dump.
pub(super) fn spell_out_definitions(expr: &mut Expr) {
    let Expr::BinaryOp { op: BinaryOperator::Custom(word), right, .. } = expr else { return };
    let definitions = match &mut **right {
        Expr::Tuple(all) if word == "AS" => all.as_mut_slice(),
        Expr::Nested(only) if word == "AS" => std::slice::from_mut(&mut **only),
        _ => return,
    };
    for definition in definitions {
        if let Expr::Cast { expr: name, data_type, .. } = definition {
            *definition = Expr::Identifier(Ident::new(format!("{name} {data_type}")));
        }
    }
}

/// Whether a keyword after this token acts as a keyword, and is neither a name nor part of IS DISTINCT FROM.
fn may_end_clause(token: &TokenWithSpan) -> bool {
    token.token != Token::Period && !at_word(token, "as") && !at_word(token, "distinct")
}
