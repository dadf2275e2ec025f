//! The syntax of SQL/JSON that sqlparser lacks: `IS JSON`, and calls of `json_object` and `json_objectagg`, whose keys can be any
//! expressions. sqlparser reads such keys only by trying each argument of every call twice.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause,
    JsonNullClause, JsonReturningClause, Value, WindowType,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

const UNIQUE_KEYS: &str = " WITH UNIQUE KEYS";

/// What `IS JSON` asks of a value.
#[derive(Debug)]
pub struct JsonTest<'a> {
    /// Whether it is `IS NOT JSON`.
    pub is_negated: bool,
    /// `OBJECT`, `ARRAY` or `SCALAR`, or nothing for any value.
    pub kind: &'a str,
    /// Whether no object may have a key twice.
    pub has_unique_keys: bool,
}

impl JsonTest<'_> {
    /// The test that an operator and its right operand stand for, if any.
    pub fn of<'a>(op: &BinaryOperator, right: &'a Expr) -> Option<JsonTest<'a>> {
        let (BinaryOperator::Custom(op), Expr::Value(right)) = (op, right) else { return None };
        let Value::Number(words, _) = &right.value else { return None };
        let kind = words.strip_prefix("JSON")?.trim_end_matches(UNIQUE_KEYS).trim_start();
        Some(JsonTest { is_negated: op == "IS NOT", kind, has_unique_keys: words.ends_with(UNIQUE_KEYS) })
    }
}

/// Reads `IS [NOT] JSON …` if that comes next. sqlparser has no node for it, but an operator with the words as its right operand prints
/// the same.
pub(crate) fn test(parser: &mut Parser<'_>, value: &Expr) -> Option<Expr> {
    let op = match () {
        () if parser.parse_keywords(&[Keyword::IS, Keyword::JSON]) => "IS",
        () if parser.parse_keywords(&[Keyword::IS, Keyword::NOT, Keyword::JSON]) => "IS NOT",
        () => return None,
    };
    let mut words = "JSON".to_owned();
    if let Some(kind) = ["VALUE", "OBJECT", "ARRAY", "SCALAR"]
        .into_iter()
        .find(|it| crate::at_word(parser.peek_token_ref(), &it.to_lowercase()))
    {
        parser.advance_token();
        words.extend([" ", kind].into_iter().filter(|_| kind != "VALUE"));
    }
    let is_unique = parser.parse_keywords(&[Keyword::WITH, Keyword::UNIQUE]);
    if is_unique || parser.parse_keywords(&[Keyword::WITHOUT, Keyword::UNIQUE]) {
        let _ = parser.parse_keyword(Keyword::KEYS);
        words.extend(is_unique.then_some(UNIQUE_KEYS));
    }
    let (left, right) = (Box::new(value.clone()), Box::new(Expr::value(Value::Number(words, false))));
    Some(Expr::BinaryOp { left, op: BinaryOperator::Custom(op.to_owned()), right })
}

/// Whether a call with keys comes next.
pub(crate) fn is_next(parser: &Parser<'_>) -> bool {
    ["json_object", "json_objectagg"].iter().any(|word| crate::at_word(parser.peek_token_ref(), word))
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
    let is_aggregate = name.value.eq_ignore_ascii_case("json_objectagg");
    let mut call = crate::tree::call_of(vec![name].into(), args, clauses);
    if is_aggregate && parser.parse_keyword(Keyword::FILTER) {
        parser.expect_token(&Token::LParen)?;
        parser.expect_keyword_is(Keyword::WHERE)?;
        call.filter = Some(Box::new(parser.parse_expr()?));
        parser.expect_token(&Token::RParen)?;
    }
    if is_aggregate && parser.parse_keyword(Keyword::OVER) {
        call.over = Some(match parser.consume_token(&Token::LParen) {
            true => WindowType::WindowSpec(parser.parse_window_spec()?),
            false => WindowType::NamedWindow(parser.parse_identifier()?),
        });
    }
    Ok(Expr::Function(call))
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
