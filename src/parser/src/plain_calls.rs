//! Calls for which sqlparser has nodes of its own, although they are ordinary calls that users can overload.

use crate::tree::call_of;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, Ident, ObjectName};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

/// Parses such a call, if one comes next. Its name is in upper case, as in stored definitions, whose texts are compared.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let first = parser.peek_token_ref();
    let Token::Word(word) = &first.token else { return None };
    let is_substring = matches!(word.keyword, Keyword::SUBSTR | Keyword::SUBSTRING);
    if !(is_substring || matches!(word.keyword, Keyword::CEIL | Keyword::FLOOR))
        || parser.peek_nth_token_ref(1).token != Token::LParen
    {
        return None;
    }
    let name = ObjectName::from(vec![Ident::with_span(first.span, word.value.to_ascii_uppercase())]);
    if is_substring {
        return Some(parser.parse_substring().map(|it| substring(name, it)));
    }
    parser.advance_token();
    Some(parser.parse_function(name))
}

/// Only the form with FROM or FOR always means the built-in function.
fn substring(name: ObjectName, parsed: Expr) -> Expr {
    match parsed {
        Expr::Substring { expr, substring_from, substring_for, special, .. }
            if special || (substring_from.is_none() && substring_for.is_none()) =>
        {
            let args = [Some(expr), substring_from, substring_for].into_iter().flatten();
            let args = args.map(|it| FunctionArg::Unnamed((*it).into())).collect();
            Expr::Function(call_of(name, args, Vec::new()))
        }
        other => other,
    }
}
