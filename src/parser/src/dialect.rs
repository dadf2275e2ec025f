//! sqlparser's PostgreSQL dialect, changed so that parsing time is linear in the length of the text: each argument of a call is
//! parsed once, and backtracking stops when its budget is used up.

use crate::names::folded;
use crate::tree::idents;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, ColumnOption, DataType, Expr, Ident, KeyOrIndexDisplay, NullsDistinctOption,
    UniqueConstraint,
};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use std::any::TypeId;
use std::sync::atomic::{AtomicUsize, Ordering};

const POSTGRESQL: PostgreSqlDialect = PostgreSqlDialect {};

/// Words that may begin a clause for sqlparser, and are aliases after a table or an expression.
const ALIASES: [Keyword; 9] = [
    Keyword::CLUSTER,
    Keyword::CONNECT,
    Keyword::EXPLAIN,
    Keyword::FORMAT,
    Keyword::OUTPUT,
    Keyword::PARTITION,
    Keyword::SETTINGS,
    Keyword::START,
    Keyword::VIEW,
];

/// Keywords that sqlparser would take for the name of an ordinary function if a parenthesis follows them in an expression.
const NO_FUNCTIONS: [&str; 6] = ["cube", "rollup", "treat", "values", "xmlconcat", "xmlforest"];

/// Reserved words that sqlparser would take for the name of a column where an expression may be left out before them.
const NO_COLUMNS: [Keyword; 12] = [
    Keyword::DISTINCT,
    Keyword::EXCEPT,
    Keyword::FROM,
    Keyword::GROUP,
    Keyword::HAVING,
    Keyword::INTERSECT,
    Keyword::INTO,
    Keyword::LIMIT,
    Keyword::OFFSET,
    Keyword::ORDER,
    Keyword::UNION,
    Keyword::WHERE,
];

/// Whether sqlparser would read the operand that comes next differently from PostgreSQL.
fn is_misread(parser: &Parser<'_>) -> bool {
    let first = parser.peek_token_ref();
    // sqlparser takes every string in the bound of a frame for an interval, even a number.
    if let Token::SingleQuotedString(text) = &first.token {
        let is_any = |token, words: &[&str]| words.iter().any(|word| super::at_word(token, word));
        return is_any(parser.peek_nth_token_ref(1), &["preceding", "following"])
            && is_any(parser.get_current_token(), &["between", "and", "range", "rows", "groups"])
            && text.parse::<f64>().is_ok();
    }
    let Token::Word(word) = &first.token else { return false };
    match parser.peek_nth_token_ref(1).token {
        _ if NO_COLUMNS.contains(&word.keyword) => true,
        Token::LParen => NO_FUNCTIONS.iter().any(|word| super::at_word(first, word)),
        // `pg_catalog.text 'a'` is a constant, not a column with an alias.
        Token::Period => {
            super::at_word(first, "pg_catalog")
                && matches!(parser.peek_nth_token_ref(3).token, Token::SingleQuotedString(_))
        }
        _ => false,
    }
}

/// What sqlparser does with an operand that it would read differently from PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// It fails, which leaves the statement to the check against PostgreSQL's grammar.
    Strict,
    /// It reads the operand in its own way, as released versions do.
    Lenient,
}

/// The dialect for one statement.
#[derive(Debug)]
pub(super) struct Bounded {
    /// The remaining number of attempts to parse an operand.
    budget: AtomicUsize,
    reading: Reading,
}

impl Bounded {
    /// Creates the dialect with a budget for a statement of `tokens` tokens.
    pub(super) fn new(tokens: usize, reading: Reading) -> Bounded {
        Bounded { budget: AtomicUsize::new(tokens.saturating_mul(32).saturating_add(10_000)), reading }
    }
}

/// Delegates methods to sqlparser's PostgreSQL dialect.
macro_rules! as_postgresql {
    ($($name:ident),* $(,)?) => {
        $(fn $name(&self) -> bool {
            POSTGRESQL.$name()
        })*
    };
}

impl Dialect for Bounded {
    fn dialect(&self) -> TypeId {
        POSTGRESQL.dialect()
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let left = self.budget.load(Ordering::Relaxed);
        self.budget.store(left.saturating_sub(1), Ordering::Relaxed);
        if left == 0 {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        if self.reading == Reading::Strict && is_misread(parser) {
            return Some(parser.expected_ref("an expression", parser.peek_token_ref()));
        }
        // sqlparser has no node for VARIADIC before an argument, but this one prints the same.
        if self.reading == Reading::Strict
            && super::at_word(parser.peek_token_ref(), "variadic")
            && !matches!(parser.peek_nth_token_ref(1).token, Token::Plus | Token::Minus | Token::LBracket)
        {
            parser.advance_token();
            let marked = |value| Expr::Prefixed { prefix: "VARIADIC".into(), value: Box::new(value) };
            return Some(parser.parse_expr().map(marked));
        }
        if super::sql_json::is_next(parser) {
            return Some(super::sql_json::parse(parser));
        }
        super::plain_calls::parse(parser).or_else(|| super::operators::prefix(parser, self))
    }

    /// `UNIQUE NULLS [NOT] DISTINCT`, which sqlparser knows of table constraints only.
    fn parse_column_option(
        &self,
        parser: &mut Parser<'_>,
    ) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        if !parser.parse_keywords(&[Keyword::UNIQUE, Keyword::NULLS]) {
            return Ok(None);
        }
        let nulls_distinct = match parser.parse_keyword(Keyword::NOT) {
            true => NullsDistinctOption::NotDistinct,
            false => NullsDistinctOption::Distinct,
        };
        parser.expect_keyword_is(Keyword::DISTINCT)?;
        let unique = UniqueConstraint {
            name: None,
            index_name: None,
            index_type_display: KeyOrIndexDisplay::None,
            index_type: None,
            columns: Vec::new(),
            index_options: Vec::new(),
            characteristics: parser.parse_constraint_characteristics()?,
            nulls_distinct,
        };
        Ok(Some(Ok(Some(unique.into()))))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        expr: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if has_escape(expr)
            && precedence > self.prec_value(Precedence::Like)
            && !parser.peek_keyword(Keyword::COLLATE)
        {
            return Some(rest_of_escape(parser).map(|()| expr.clone()));
        }
        if let Some(read) = super::operators::infix(parser, expr, precedence) {
            return Some(read);
        }
        if let Some(test) = super::sql_json::test(parser, expr) {
            return Some(Ok(test));
        }
        let ways = [
            (&[Keyword::BETWEEN, Keyword::SYMMETRIC][..], false, true),
            (&[Keyword::NOT, Keyword::BETWEEN, Keyword::SYMMETRIC][..], true, true),
            (&[Keyword::BETWEEN, Keyword::ASYMMETRIC][..], false, false),
            (&[Keyword::NOT, Keyword::BETWEEN, Keyword::ASYMMETRIC][..], true, false),
        ];
        let (_, negated, either_way) = ways.into_iter().find(|(words, ..)| parser.parse_keywords(words))?;
        let between = parser.parse_between(expr.clone(), negated);
        Some(between.map(|between| if either_way { in_either_order(between) } else { between }))
    }

    // If this were true, as in the PostgreSQL dialect, each argument would be parsed twice, or four times in a nested call.
    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        false
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        POSTGRESQL.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        POSTGRESQL.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        POSTGRESQL.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        POSTGRESQL.is_identifier_part(ch)
    }

    fn is_reserved_for_identifier(&self, kw: Keyword) -> bool {
        POSTGRESQL.is_reserved_for_identifier(kw)
    }

    fn is_table_alias(&self, kw: &Keyword, parser: &mut Parser<'_>) -> bool {
        ALIASES.contains(kw) || POSTGRESQL.is_table_alias(kw, parser)
    }

    fn is_column_alias(&self, kw: &Keyword, parser: &mut Parser<'_>) -> bool {
        // ON CONFLICT and a locking clause can follow a select list.
        let is_lock = *kw == Keyword::FOR
            && ["update", "no", "share", "key"].iter().any(|it| super::at_word(parser.peek_token_ref(), it));
        *kw != Keyword::ON && !is_lock && (ALIASES.contains(kw) || POSTGRESQL.is_column_alias(kw, parser))
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        POSTGRESQL.is_custom_operator_part(ch)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match super::operators::is_named(parser) {
            true => Some(Ok(self.prec_value(Precedence::PgOther))),
            false if super::at_word(parser.peek_token_ref(), "isnull") => {
                Some(Ok(self.prec_value(Precedence::Is)))
            }
            false => POSTGRESQL.get_next_precedence(parser),
        }
    }

    fn prec_value(&self, prec: Precedence) -> u8 {
        POSTGRESQL.prec_value(prec)
    }

    as_postgresql!(
        supports_unicode_string_literal,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_create_index_with_clause,
        supports_explain_with_utility_options,
        supports_listen_notify,
        supports_factorial_operator,
        supports_bitwise_shift_operators,
        supports_comment_on,
        supports_load_extension,
        supports_named_fn_args_with_colon_operator,
        supports_empty_projections,
        supports_nested_comments,
        supports_string_escape_constant,
        supports_numeric_literal_underscores,
        supports_array_typedef_with_brackets,
        supports_geometric_types,
        supports_set_names,
        supports_alter_column_type_using,
        supports_notnull_operator,
        supports_interval_options,
        supports_insert_table_alias,
        supports_create_table_like_parenthesized,
        supports_select_wildcard_with_alias,
        supports_comma_separated_trim,
        supports_xml_expressions,
        supports_comment_optimizer_hint,
    );
}

fn has_escape(expr: &Expr) -> bool {
    use Expr::{ILike, Like, SimilarTo};
    matches!(expr, Like { escape_char, .. } | ILike { escape_char, .. } | SimilarTo { escape_char, .. } if escape_char.is_some())
}

/// sqlparser reads only a single value after ESCAPE, and would apply an operator that follows it to the whole match. A cast to
/// text, which drivers add to their parameters, changes nothing and is skipped. Any other operator is an error.
fn rest_of_escape(parser: &mut Parser<'_>) -> Result<(), ParserError> {
    use DataType::{Char, CharVarying, Character, CharacterVarying, Custom, Text, Varchar};
    let is_text = |name: &Ident| ["text", "varchar", "bpchar"].contains(&folded(name).as_str());
    parser.expect_token(&Token::DoubleColon)?;
    match parser.parse_data_type()? {
        Text | Varchar(_) | CharacterVarying(_) | CharVarying(_) | Char(_) | Character(_) => Ok(()),
        Custom(name, _) if idents(&name).last().is_some_and(is_text) => Ok(()),
        _ => parser.expected_ref("a cast to text", parser.peek_token_ref()),
    }
}

/// Rewrites BETWEEN SYMMETRIC, which accepts its bounds in either order.
fn in_either_order(between: Expr) -> Expr {
    let Expr::Between { expr, negated, low, high } = between else { return between };
    let nested = |expr: Expr| Box::new(Expr::Nested(Box::new(expr)));
    let swapped = Expr::Between { expr: expr.clone(), negated, low: high.clone(), high: low.clone() };
    let between = Expr::Between { expr, negated, low, high };
    let op = if negated { BinaryOperator::And } else { BinaryOperator::Or };
    let both = Expr::BinaryOp { left: nested(between), op, right: nested(swapped) };
    Expr::Nested(Box::new(both))
}
