//! Operators that sqlparser does not read as PostgreSQL does: those named by `OPERATOR(schema.symbol)`, before ANY and ALL too,
//! and any operator but a comparison before these.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, FunctionArg, Ident, TypedString, UnaryOperator,
};
use datafusion::sql::sqlparser::dialect::{Dialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

type Parse<T> = Result<T, ParserError>;

/// Whether `OPERATOR(…)` comes next.
pub(super) fn is_named(parser: &Parser<'_>) -> bool {
    matches!(&parser.peek_nth_token_ref(0).token, Token::Word(word) if word.keyword == Keyword::OPERATOR && word.quote_style.is_none())
        && parser.peek_nth_token_ref(1).token == Token::LParen
        && (2..8).map(|at| &parser.peek_nth_token_ref(at).token).any(is_symbol)
}

fn is_symbol(token: &Token) -> bool {
    let text = token.to_string();
    !text.is_empty() && text.chars().all(|c| "+-*/<>=~!@#%^&|`?".contains(c))
}

/// The parts of the name in `OPERATOR(…)`, the symbol last.
fn named(parser: &mut Parser<'_>) -> Parse<Vec<String>> {
    parser.next_token();
    parser.expect_token(&Token::LParen)?;
    let mut parts = Vec::new();
    loop {
        let token = parser.next_token();
        let is_last = is_symbol(&token.token);
        match token.token {
            token if is_last => {
                let mut symbol = token.to_string();
                while is_symbol(&parser.peek_token_ref().token) {
                    symbol.push_str(&parser.next_token().token.to_string());
                }
                parts.push(symbol);
            }
            Token::Word(word) => parts.push(word.to_string()),
            _ => return parser.expected("an operator", token),
        }
        if is_last {
            parser.expect_token(&Token::RParen)?;
            return Ok(parts);
        }
        parser.expect_token(&Token::Period)?;
    }
}

/// The operator for a symbol before ANY or ALL.
fn compared(symbol: &str) -> BinaryOperator {
    match symbol {
        "=" => BinaryOperator::Eq,
        "<>" | "!=" => BinaryOperator::NotEq,
        other => BinaryOperator::Custom(other.to_owned()),
    }
}

/// The quantifier at a place, if a parenthesis follows it.
fn quantifier(parser: &Parser<'_>, at: usize) -> Option<Keyword> {
    let Token::Word(word) = &parser.peek_nth_token_ref(at).token else { return None };
    let is_one = matches!(word.keyword, Keyword::ANY | Keyword::SOME | Keyword::ALL);
    (is_one && parser.peek_nth_token_ref(at + 1).token == Token::LParen).then_some(word.keyword)
}

/// Reads an operator of this file and what follows it; `None`, and nothing is consumed, if another one comes next.
pub(super) fn infix(parser: &mut Parser<'_>, left: &Expr, precedence: u8) -> Option<Parse<Expr>> {
    if is_named(parser) {
        return Some(named_infix(parser, left, precedence));
    }
    // sqlparser splits `*=` and its relatives into two tokens.
    let (star, next) = (parser.peek_token_ref(), parser.peek_nth_token_ref(1));
    if star.token == Token::Mul
        && star.span.end == next.span.start
        && matches!(next.token, Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq)
    {
        let op = BinaryOperator::Custom(format!("*{}", next.token));
        (0..2).for_each(|_| parser.advance_token());
        let right = parser.parse_subexpr(precedence).map(Box::new);
        return Some(right.map(|right| Expr::BinaryOp { left: Box::new(left.clone()), op, right }));
    }
    // sqlparser lets the right operand reach over AND and OR.
    for (words, is_distinct) in [
        (&[Keyword::IS, Keyword::DISTINCT][..], true),
        (&[Keyword::IS, Keyword::NOT, Keyword::DISTINCT], false),
    ] {
        if parser.parse_keywords(words) {
            let test = if is_distinct { Expr::IsDistinctFrom } else { Expr::IsNotDistinctFrom };
            let right = parser.expect_keyword(Keyword::FROM).and_then(|_| parser.parse_subexpr(precedence));
            return Some(right.map(|right| test(Box::new(left.clone()), Box::new(right))));
        }
    }
    if let Some(negated) = in_before_two_parentheses(parser) {
        return Some(in_list_or_query(parser, left, negated));
    }
    if super::at_word(parser.peek_token_ref(), "isnull") {
        parser.advance_token();
        return Some(Ok(Expr::IsNull(Box::new(left.clone()))));
    }
    // sqlparser reads COLLATE behind an operand, but not behind its cast.
    if parser.parse_keyword(Keyword::COLLATE) {
        let collation = parser.parse_object_name(false);
        return Some(collation.map(|collation| Expr::Collate { expr: Box::new(left.clone()), collation }));
    }
    // sqlparser accepts only comparison operators before ANY and ALL.
    let token = &parser.peek_nth_token_ref(0).token;
    let others = matches!(
        token,
        Token::CustomBinaryOperator(_)
            | Token::AtArrow
            | Token::ArrowAt
            | Token::AtAt
            | Token::AtQuestion
            | Token::CaretAt
            | Token::Overlap
            | Token::ShiftLeft
            | Token::ShiftRight
            | Token::Question
    );
    if !others || quantifier(parser, 1).is_none() {
        return None;
    }
    let symbol = parser.next_token().token.to_string();
    Some(quantified(parser, left, &symbol, precedence))
}

/// If `[NOT] IN ((` comes next, whether it is negated.
fn in_before_two_parentheses(parser: &Parser<'_>) -> Option<bool> {
    let negated = super::at_word(parser.peek_token_ref(), "not");
    let ahead = |at: usize| parser.peek_nth_token_ref(at + usize::from(negated));
    (super::at_word(ahead(0), "in") && ahead(1).token == Token::LParen && ahead(2).token == Token::LParen)
        .then_some(negated)
}

/// Parses `[NOT] IN (…)`. sqlparser takes the first item of `IN ((SELECT 1), 2)` for the whole subquery and then fails at the
/// comma.
fn in_list_or_query(parser: &mut Parser<'_>, left: &Expr, negated: bool) -> Parse<Expr> {
    (0..2 + usize::from(negated)).for_each(|_| parser.advance_token());
    let expr = Box::new(left.clone());
    let whole = parser.maybe_parse(|parser| {
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen)?;
        Ok(query)
    })?;
    if let Some(subquery) = whole {
        return Ok(Expr::InSubquery { expr, subquery, negated });
    }
    let list = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::InList { expr, list, negated })
}

fn named_infix(parser: &mut Parser<'_>, left: &Expr, precedence: u8) -> Parse<Expr> {
    let parts = named(parser)?;
    if quantifier(parser, 0).is_some() {
        let symbol = parts.last().cloned().unwrap_or_default();
        return quantified(parser, left, &symbol, precedence);
    }
    let right = Box::new(parser.parse_subexpr(precedence)?);
    let op = BinaryOperator::PGCustomBinaryOperator(parts);
    Ok(Expr::BinaryOp { left: Box::new(left.clone()), op, right })
}

/// `ANY (…)` after an operator: an array, or a query whose parentheses are its own.
fn quantified(parser: &mut Parser<'_>, left: &Expr, symbol: &str, precedence: u8) -> Parse<Expr> {
    let Some(word) = quantifier(parser, 0) else { return parser.expected("ANY or ALL", parser.peek_token()) };
    parser.next_token();
    let is_query = matches!(&parser.peek_nth_token_ref(1).token,
        Token::Word(word) if matches!(word.keyword, Keyword::SELECT | Keyword::WITH | Keyword::VALUES));
    let right = if is_query {
        parser.parse_subexpr(precedence)?
    } else {
        parser.expect_token(&Token::LParen)?;
        let array = parser.parse_expr()?;
        parser.expect_token(&Token::RParen)?;
        array
    };
    let (left, compare_op, right) = (Box::new(left.clone()), compared(symbol), Box::new(right));
    Ok(match word {
        Keyword::ALL => Expr::AllOp { left, compare_op, right },
        word => Expr::AnyOp { left, compare_op, right, is_some: word == Keyword::SOME },
    })
}

/// Whether no value can begin with a token.
fn ends_operand(token: &Token) -> bool {
    match token {
        Token::EOF
        | Token::SemiColon
        | Token::Comma
        | Token::RParen
        | Token::RBracket
        | Token::DoubleColon
        | Token::Word(_) => true,
        token => is_symbol(token),
    }
}

/// The function behind a prefix operator of `hstore`. sqlparser has no node for such an operator, so it is read as the call.
fn behind_hstore_prefix(symbol: &str) -> Option<&'static str> {
    match symbol {
        "%%" => Some("hstore_to_array"),
        "%#" => Some("hstore_to_matrix"),
        _ => None,
    }
}

fn called(name: Vec<Ident>, operand: Expr) -> Expr {
    Expr::Function(crate::tree::call_of(name.into(), vec![FunctionArg::Unnamed(operand.into())], Vec::new()))
}

/// `OPERATOR(pg_catalog.-) x`.
pub(super) fn prefix(parser: &mut Parser<'_>, dialect: &dyn Dialect) -> Option<Parse<Expr>> {
    // INTERVAL is a column name if no operand, such as a string or a precision, follows it.
    if let Token::Word(word) = &parser.peek_token_ref().token
        && word.keyword == Keyword::INTERVAL
        && word.quote_style.is_none()
        && ends_operand(&parser.peek_nth_token_ref(1).token)
    {
        let name = Ident::new(&word.value);
        parser.next_token();
        return Some(Ok(Expr::Identifier(name)));
    }
    // `interval(0) '1.5 s'`.
    let ahead = |at| &parser.peek_nth_token_ref(at).token;
    if super::at_word(parser.peek_token_ref(), "interval")
        && let (Token::LParen, Token::Number(digits, _), Token::RParen, Token::SingleQuotedString(_)) =
            (ahead(1), ahead(2), ahead(3), ahead(4))
    {
        let data_type = DataType::Interval { fields: None, precision: digits.parse().ok() };
        (0..4).for_each(|_| parser.advance_token());
        return Some(
            parser
                .parse_value()
                .map(|value| Expr::TypedString(TypedString { data_type, value, uses_odbc_syntax: false })),
        );
    }
    // A minus binds tighter than `^`: `-2 ^ 2` is 4.
    if parser.consume_token(&Token::Minus) {
        let operand = parser.parse_subexpr(dialect.prec_value(Precedence::Caret));
        return Some(
            operand.map(|operand| Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(operand) }),
        );
    }
    // sqlparser binds these tighter than `+`, and PostgreSQL like any other operator: `@ 2 - 5` is 3.
    let op = match parser.peek_token_ref().token {
        Token::AtSign => Some(UnaryOperator::PGAbs),
        Token::Tilde => Some(UnaryOperator::BitwiseNot),
        Token::PGSquareRoot => Some(UnaryOperator::PGSquareRoot),
        Token::PGCubeRoot => Some(UnaryOperator::PGCubeRoot),
        Token::DoubleExclamationMark => Some(UnaryOperator::PGPrefixFactorial),
        _ => None,
    };
    if let Some(op) = op {
        parser.advance_token();
        let operand = parser.parse_subexpr(dialect.prec_value(Precedence::PgOther));
        return Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }));
    }
    if let Token::CustomBinaryOperator(symbol) = &parser.peek_token_ref().token
        && let Some(function) = behind_hstore_prefix(symbol)
    {
        parser.advance_token();
        let operand = parser.parse_subexpr(dialect.prec_value(Precedence::PgOther));
        return Some(operand.map(|operand| called(vec![Ident::new(function)], operand)));
    }
    is_named(parser).then(|| {
        let parts = named(parser)?;
        let expr = Box::new(parser.parse_subexpr(dialect.prec_value(Precedence::PgOther))?);
        if let Some(function) = parts.last().and_then(|symbol| behind_hstore_prefix(symbol)) {
            let schema = parts[..parts.len() - 1].iter().map(|it| Ident::new(it.trim_matches('"')));
            return Ok(called(schema.chain([Ident::new(function)]).collect(), *expr));
        }
        let op = match parts.last().map(String::as_str) {
            Some("-") => UnaryOperator::Minus,
            Some("+") => UnaryOperator::Plus,
            Some("~") => UnaryOperator::BitwiseNot,
            Some("@") => UnaryOperator::PGAbs,
            Some("!!") => UnaryOperator::PGPrefixFactorial,
            Some("|/") => UnaryOperator::PGSquareRoot,
            Some("||/") => UnaryOperator::PGCubeRoot,
            _ => return parser.expected("a prefix operator", parser.peek_token()),
        };
        Ok(Expr::UnaryOp { op, expr })
    })
}
