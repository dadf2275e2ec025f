//! Parses calls of `json_object`, whose keys can be any expressions. sqlparser reads these only by trying each argument of every call twice.

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause, JsonNullClause,
    JsonReturningClause,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

/// Whether such a call comes next.
pub(crate) fn is_next(parser: &Parser<'_>) -> bool {
    crate::at_word(parser.peek_token_ref(), "json_object")
        && parser.peek_nth_token_ref(1).token == Token::LParen
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let name = parser.parse_identifier()?;
    parser.expect_token(&Token::LParen)?;
    let is_empty = parser.peek_token_ref().token == Token::RParen || parser.peek_keyword(Keyword::RETURNING);
    let args = if is_empty { Vec::new() } else { parser.parse_comma_separated(argument)? };
    let mut clauses = Vec::new();
    for (word, clause) in
        [(Keyword::NULL, JsonNullClause::NullOnNull), (Keyword::ABSENT, JsonNullClause::AbsentOnNull)]
    {
        if parser.parse_keywords(&[word, Keyword::ON, Keyword::NULL]) {
            clauses.push(FunctionArgumentClause::JsonNullClause(clause));
        }
    }
    if parser.parse_keyword(Keyword::RETURNING) {
        clauses.push(FunctionArgumentClause::JsonReturningClause(JsonReturningClause {
            data_type: parser.parse_data_type()?,
        }));
    }
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Function(crate::tree::call_of(vec![name].into(), args, clauses)))
}

fn argument(parser: &mut Parser<'_>) -> Result<FunctionArg, ParserError> {
    let name = parser.parse_expr()?;
    let operator = match () {
        () if parser.parse_keyword(Keyword::VALUE) => FunctionArgOperator::Value,
        () if parser.consume_token(&Token::Colon) => FunctionArgOperator::Colon,
        () => return Ok(FunctionArg::Unnamed(FunctionArgExpr::Expr(name))),
    };
    Ok(FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(parser.parse_expr()?), operator })
}
