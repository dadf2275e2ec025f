//! The syntax of SQL/JSON that sqlparser lacks: `IS JSON` and the constructors. sqlparser reads the keys of `JSON_OBJECT` only by
//! trying each argument of every call twice, and it does not know `FORMAT JSON`, `WITH UNIQUE KEYS` or `JSON_ARRAY` of a query.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator,
    FunctionArgumentClause, FunctionArguments, Ident, JsonNullClause, JsonReturningClause, Value, WindowType,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

const UNIQUE_KEYS: &str = " WITH UNIQUE KEYS";
const ABSENT_ON_NULL: &str = " ABSENT ON NULL";
const FORMAT_JSON: &str = " FORMAT JSON";
const ENCODING: &str = " ENCODING UTF8";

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
        let ("IS" | "IS NOT", Value::Number(words, _)) = (op.as_str(), &right.value) else { return None };
        let kind = words.strip_prefix("JSON")?.trim_end_matches(UNIQUE_KEYS).trim_start();
        Some(JsonTest { is_negated: op == "IS NOT", kind, has_unique_keys: words.ends_with(UNIQUE_KEYS) })
    }
}

/// Reads `IS [NOT] JSON …` if that comes next. sqlparser has no node for it, but an operator with the words as its right operand
/// prints the same.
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
    words.extend(unique_keys(parser).then_some(UNIQUE_KEYS));
    Some(followed_by(value.clone(), op, &words))
}

fn followed_by(value: Expr, op: &str, words: &str) -> Expr {
    let right = Box::new(Expr::value(Value::Number(words.to_owned(), false)));
    Expr::BinaryOp { left: Box::new(value), op: BinaryOperator::Custom(op.to_owned()), right }
}

/// Reads `{WITH | WITHOUT} UNIQUE [KEYS]` if that comes next, and returns whether it demands unique keys.
fn unique_keys(parser: &mut Parser<'_>) -> bool {
    let is_unique = parser.parse_keywords(&[Keyword::WITH, Keyword::UNIQUE]);
    if is_unique || parser.parse_keywords(&[Keyword::WITHOUT, Keyword::UNIQUE]) {
        let _ = parser.parse_keyword(Keyword::KEYS);
    }
    is_unique
}

/// The words after a value in a constructor. The tree holds them in the same way as those of `IS JSON`.
#[derive(Debug, Default)]
pub struct JsonSuffix {
    /// Whether the value has `FORMAT JSON`, and so is the text of a document.
    pub is_document: bool,
    /// Whether the format has `ENCODING UTF8`.
    pub has_encoding: bool,
    /// Whether this is the last value of a constructor with `WITH UNIQUE KEYS`.
    pub has_unique_keys: bool,
    /// Whether that constructor also has `ABSENT ON NULL`, which must be printed first.
    pub skips_nulls: bool,
}

impl JsonSuffix {
    /// The suffix that an operator and its right operand stand for, if any.
    pub fn of(op: &BinaryOperator, right: &Expr) -> Option<JsonSuffix> {
        let (BinaryOperator::Custom(op), Expr::Value(right)) = (op, right) else { return None };
        let ("FORMAT" | "ABSENT" | "WITH", Value::Number(rest, _)) = (op.as_str(), &right.value) else {
            return None;
        };
        let words = format!(" {op} {rest}");
        Some(JsonSuffix {
            is_document: words.contains(FORMAT_JSON),
            has_encoding: words.contains(ENCODING),
            has_unique_keys: words.contains(UNIQUE_KEYS),
            skips_nulls: words.contains(ABSENT_ON_NULL),
        })
    }

    /// Reads `FORMAT JSON [ENCODING UTF8]` if that comes next.
    fn read(parser: &mut Parser<'_>) -> JsonSuffix {
        let is_document = parser.parse_keywords(&[Keyword::FORMAT, Keyword::JSON]);
        let has_encoding = is_document && is_ahead(parser, &["encoding", "utf8"]);
        if has_encoding {
            parser.advance_token();
            parser.advance_token();
        }
        JsonSuffix { is_document, has_encoding, ..JsonSuffix::default() }
    }

    fn attach_to(&self, value: Expr) -> Expr {
        let parts = [
            (self.is_document, FORMAT_JSON),
            (self.has_encoding, ENCODING),
            (self.skips_nulls, ABSENT_ON_NULL),
            (self.has_unique_keys, UNIQUE_KEYS),
        ];
        let words: String =
            parts.into_iter().filter_map(|(is_present, words)| is_present.then_some(words)).collect();
        match words.trim_start().split_once(' ') {
            Some((op, rest)) => followed_by(value, op, rest),
            None => value,
        }
    }
}

fn is_ahead(parser: &Parser<'_>, words: &[&str]) -> bool {
    words.iter().enumerate().all(|(at, word)| crate::at_word(parser.peek_nth_token_ref(at), word))
}

/// Whether a constructor comes next. A name with a schema belongs to an ordinary function.
pub(crate) fn is_next(parser: &Parser<'_>) -> bool {
    ["json_array", "json_arrayagg", "json_object", "json_objectagg"]
        .iter()
        .any(|word| is_ahead(parser, &[word]))
        && parser.peek_nth_token_ref(1).token == Token::LParen
        && parser.get_current_token().token != Token::Period
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let name = parser.parse_identifier()?;
    let kind = name.value.to_ascii_lowercase();
    parser.expect_token(&Token::LParen)?;
    let has_query = is_ahead(parser, &["select"])
        || is_ahead(parser, &["with"])
        || is_ahead(parser, &["values"]) && parser.peek_nth_token_ref(1).token == Token::LParen;
    if kind == "json_array" && has_query {
        return array_of_query(parser, name);
    }
    let is_empty = parser.peek_token_ref().token == Token::RParen
        || [&["returning"][..], &["null", "on"], &["absent", "on"]]
            .iter()
            .any(|words| is_ahead(parser, words));
    let mut args = if is_empty { Vec::new() } else { parser.parse_comma_separated(argument)? };
    let mut clauses = Vec::new();
    if kind == "json_arrayagg" && parser.parse_keywords(&[Keyword::ORDER, Keyword::BY]) {
        clauses.push(FunctionArgumentClause::OrderBy(
            parser.parse_comma_separated(Parser::parse_order_by_expr)?,
        ));
    }
    let nulls =
        [(Keyword::NULL, JsonNullClause::NullOnNull), (Keyword::ABSENT, JsonNullClause::AbsentOnNull)]
            .into_iter()
            .find(|(word, _)| parser.parse_keywords(&[*word, Keyword::ON, Keyword::NULL]))
            .map(|(_, clause)| clause);
    match args.last_mut() {
        Some(Argument { key: Some(_), suffix, .. }) if unique_keys(parser) => {
            suffix.has_unique_keys = true;
            suffix.skips_nulls = nulls == Some(JsonNullClause::AbsentOnNull);
        }
        _ => clauses.extend(nulls.map(FunctionArgumentClause::JsonNullClause)),
    }
    let returned = returned_type(parser)?.map(|data_type| JsonReturningClause { data_type });
    clauses.extend(returned.map(FunctionArgumentClause::JsonReturningClause));
    parser.expect_token(&Token::RParen)?;
    let args = args.into_iter().map(Argument::into_tree).collect();
    let mut call = crate::tree::call_of(vec![name].into(), args, clauses);
    if kind.ends_with("agg") {
        aggregate_clauses(parser, &mut call)?;
    }
    Ok(Expr::Function(call))
}

/// Reads the rest of `JSON_ARRAY(query)`. A call with a query has no place for RETURNING, so that clause becomes a cast.
fn array_of_query(parser: &mut Parser<'_>, name: Ident) -> Result<Expr, ParserError> {
    let args = FunctionArguments::Subquery(parser.parse_query()?);
    let call =
        Expr::Function(Function { args, ..crate::tree::call_of(vec![name].into(), Vec::new(), Vec::new()) });
    let returned = returned_type(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(match returned {
        // No cast gives the bytes of a document.
        Some(DataType::Bytea) => return parser.expected_ref("another type", parser.peek_token_ref()),
        Some(data_type) => {
            Expr::Cast { kind: CastKind::Cast, expr: Box::new(call), data_type, array: false, format: None }
        }
        None => call,
    })
}

/// Reads `RETURNING type [FORMAT JSON]` if that comes next. JSON is the only format of a result.
fn returned_type(parser: &mut Parser<'_>) -> Result<Option<DataType>, ParserError> {
    if !parser.parse_keyword(Keyword::RETURNING) {
        return Ok(None);
    }
    let data_type = parser.parse_data_type()?;
    let _ = parser.parse_keywords(&[Keyword::FORMAT, Keyword::JSON]);
    Ok(Some(data_type))
}

/// Reads FILTER and OVER.
fn aggregate_clauses(parser: &mut Parser<'_>, call: &mut Function) -> Result<(), ParserError> {
    if parser.parse_keyword(Keyword::FILTER) {
        parser.expect_token(&Token::LParen)?;
        parser.expect_keyword_is(Keyword::WHERE)?;
        call.filter = Some(Box::new(parser.parse_expr()?));
        parser.expect_token(&Token::RParen)?;
    }
    if parser.parse_keyword(Keyword::OVER) {
        call.over = Some(match parser.consume_token(&Token::LParen) {
            true => WindowType::WindowSpec(parser.parse_window_spec()?),
            false => WindowType::NamedWindow(parser.parse_identifier()?),
        });
    }
    Ok(())
}

/// An item of an array, or a member of an object.
struct Argument {
    key: Option<(Expr, FunctionArgOperator)>,
    value: Expr,
    suffix: JsonSuffix,
}

impl Argument {
    fn into_tree(self) -> FunctionArg {
        let arg = FunctionArgExpr::Expr(self.suffix.attach_to(self.value));
        match self.key {
            Some((name, operator)) => FunctionArg::ExprNamed { name, arg, operator },
            None => FunctionArg::Unnamed(arg),
        }
    }
}

fn argument(parser: &mut Parser<'_>) -> Result<Argument, ParserError> {
    let first = parser.parse_expr()?;
    let (key, value) = match () {
        () if parser.parse_keyword(Keyword::VALUE) => {
            (Some((first, FunctionArgOperator::Value)), parser.parse_expr()?)
        }
        () if parser.consume_token(&Token::Colon) => {
            (Some((first, FunctionArgOperator::Colon)), parser.parse_expr()?)
        }
        () => (None, first),
    };
    Ok(Argument { key, value, suffix: JsonSuffix::read(parser) })
}
