//! Turns a query string into statements. The string is tokenized once and split at semicolons. sqlparser parses the statements
//! that are planned, and the module `utility` parses all others. The parser does not consult the catalog.

pub mod admin;
mod arrays;
mod backup;
mod commands;
mod conflict_target;
mod cursor;
pub mod ddl;
mod depth;
mod dialect;
mod dump_comments;
mod errors;
mod escapes;
mod explain;
mod extensions;
mod findings;
mod foreign;
mod literals;
mod locking;
mod markers;
mod named_constants;
mod names;
mod only;
mod operators;
mod place;
mod plain_calls;
pub mod plpgsql;
mod query;
mod query_syntax;
mod row_expansion;
mod rows_from;
mod select_into;
pub mod session_command;
mod split;
mod sql_json;
mod statement;
mod storage;
pub mod string_literals;
mod substrings;
mod system_time;
mod system_time_words;
mod text;
mod tree;
mod types;
mod utility;
mod with_order;

#[cfg(test)]
mod tests;

pub use backup::{BackupCommand, RestoreTable};
pub use commands::{
    ChannelCommand, CopyOption, CopySource, CopyStatement, CopyTarget, LockTables, MaintenanceCommand,
};
pub use dump_comments::for_quiver_only;
pub use extensions::{DO_NOTHING, Extensions, FRAME_EXCLUDES, IndexTarget, Overriding};
pub use locking::{LockingClause, current_of};
pub use markers::{is_distinct_marker, using_clause};
pub use named_constants::{
    NamedConstant, visit_named_constants, visit_relation_constants, visit_text_search_names,
    visit_typed_constants,
};
pub use names::{NAME_BYTES_MAX, assigned_path, column_name, cut, folded};
pub use only::is_only;
pub use place::{first_parameter, located, placed, with_parameters_replaced};
pub use row_expansion::expanded_row;
pub use rows_from::ROWS_FROM;
pub use sql_json::{JsonSuffix, JsonTest};
pub use statement::{Parsed, Statement, is_write, refuse_writes, writes};
pub use storage::{ColumnSetting, Parameter, ParameterChange, StorageChange};
pub use system_time::{HistoricalQuery, SystemTime};
pub use tree::{
    at_end_of, at_name, at_span, bare_select, idents, is_call_syntax, query_of, row_call, select_all,
    table_factor,
};
pub use types::{
    is_always_built_in, is_lost_in_choice, is_type_of_postgresql, needs_label, serial, sql_type, sql_type_or,
};
pub use with_order::{in_dependency_order, relations_read};

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};
use std::ops::ControlFlow;
use std::sync::Arc;
use text::{Source, Text};

const DIALECT: PostgreSqlDialect = PostgreSqlDialect {};

/// The lexer: sqlparser's, with operators and literals as PostgreSQL reads them.
fn tokenize(text: &Text<'_>) -> Result<Vec<TokenWithSpan>> {
    literals::read(text, join_operators(escapes::tokens(text)?))
}

/// Splits a query string into statements and parses each. Positions in errors count characters of the whole string.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    parse_all(sql).map_err(|error| backup::without_credentials(sql, error))
}

fn parse_all(sql: &str) -> Result<Vec<Parsed>> {
    let text = Text::new(sql);
    let tokens = tokenize(&text)?;
    if let Some(opened) = dump_comments::opened(&text, &tokens) {
        return parse_all(&opened);
    }
    let mut statements = Vec::new();
    for tokens in tokens.split_inclusive(split::statement_ends()) {
        let next = tokens.last().filter(|last| last.token == Token::SemiColon);
        let tokens = &tokens[..tokens.len() - usize::from(next.is_some())];
        let first = tokens.iter().position(|token| !matches!(token.token, Token::Whitespace(_)));
        let Some(first) = first else { continue };
        let last = tokens.iter().rposition(|token| !matches!(token.token, Token::Whitespace(_)));
        let tokens = &tokens[first..=last.unwrap_or(first)];
        statements.push(parse_one(Source { text: &text, tokens, next })?);
    }
    if statements.is_empty() {
        statements.push(Parsed::new(Statement::Empty, "", 0, (1, 1)));
    }
    Ok(statements)
}

/// Prints a tree as text that parses back to the same tree, for storage in the catalog. Quotes in strings are doubled here,
/// because sqlparser's printer assumes that two consecutive quotes are already escaped.
pub fn text_of<T: Clone + ast::VisitMut + std::fmt::Display>(tree: &T) -> String {
    struct Printable;
    impl ast::VisitorMut for Printable {
        type Break = ();

        fn pre_visit_value(&mut self, value: &mut ast::ValueWithSpan) -> ControlFlow<()> {
            if let ast::Value::SingleQuotedString(text) = &mut value.value {
                *text = text.replace('\'', "''");
            }
            ControlFlow::Continue(())
        }

        /// Puts the count of WITH TIES back, which was parsed as a LIMIT.
        fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
            if let Some(ast::Fetch { with_ties: true, quantity, .. }) = &mut query.fetch
                && quantity.is_none()
                && let Some(ast::LimitClause::LimitOffset { limit, .. }) = &mut query.limit_clause
            {
                *quantity = limit.take();
            }
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
            if let ast::Expr::Function(call) = expr
                && let Some(ast::WindowType::WindowSpec(window)) = &mut call.over
            {
                markers::spell_out_exclusion(window);
            }
            // Two prefix operators would otherwise run together into another operator, or into a comment.
            if let ast::Expr::UnaryOp { op, expr: operand } = expr
                && *op != ast::UnaryOperator::Not
                && matches!(**operand, ast::Expr::UnaryOp { .. })
            {
                **operand = ast::Expr::Nested(operand.clone());
            }
            rows_from::spell_out_definitions(expr);
            ControlFlow::Continue(())
        }

        fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
            for definition in &mut select.named_window {
                if let ast::NamedWindowExpr::WindowSpec(window) = &mut definition.1 {
                    markers::spell_out_exclusion(window);
                }
            }
            ControlFlow::Continue(())
        }

        fn post_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
            only::spell_out(factor);
            ControlFlow::Continue(())
        }
    }
    let mut tree = tree.clone();
    let _ = tree.visit(&mut Printable);
    locking::as_written(markers::as_written(&tree.to_string()))
}

/// Parses an expression that the catalog keeps as text: a default or a check.
pub fn parse_expression(sql: &str) -> Result<ast::Expr> {
    let text = Text::new(sql);
    query::expression(Source { text: &text, tokens: &tokenize(&text)?, next: None })
}

/// Parses the name of a type, as a cast would.
pub fn parse_type(name: &str) -> Result<ast::DataType> {
    match parse_expression(&format!("CAST(NULL AS {name}\n)"))? {
        ast::Expr::Cast { data_type, expr, .. } if matches!(*expr, ast::Expr::Value(_)) => Ok(data_type),
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{name}\""))),
    }
}

/// Parses a query that the parser has composed.
fn parse_query(sql: &str) -> Result<ast::Query> {
    let text = Text::new(sql);
    Ok(*query::query(
        Source { text: &text, tokens: &tokenize(&text)?, next: None },
        &mut Extensions::default(),
    )?)
}

/// Rewrites syntax that sqlparser lacks into equivalent syntax that it supports.
fn known_forms(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut follows_period = false;
    for token in &mut tokens {
        if let Token::Word(word) = &mut token.token
            && !names::is_path(&word.value, word.quote_style)
        {
            word.value.truncate(cut(&word.value).len());
        }
        match &mut token.token {
            // Behind a period any word is a name.
            Token::Word(word) if follows_period || FOREIGN_KEYWORDS.contains(&word.keyword) => {
                word.keyword = Keyword::NoKeyword;
            }
            Token::Whitespace(_) => continue,
            _ => {}
        }
        follows_period = token.token == Token::Period;
    }
    rows_from::as_calls(substrings::in_known_words(arrays::in_brackets(
        row_expansion::with_parameters_in_parentheses(tokens),
    )))
}

/// Keywords of other databases, which are names here.
const FOREIGN_KEYWORDS: [Keyword; 9] = [
    Keyword::DISTRIBUTE,
    Keyword::GLOBAL,
    Keyword::MATCH_CONDITION,
    Keyword::MATCH_RECOGNIZE,
    Keyword::PIVOT,
    Keyword::PREWHERE,
    Keyword::SORT,
    Keyword::TOP,
    Keyword::UNPIVOT,
];

/// Parses a statement that has at least one token.
fn parse_one(source: Source<'_>) -> Result<Parsed> {
    let first = &source.tokens[0];
    let first_word = match &first.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_lowercase(),
        _ => String::new(),
    };
    let (statement, extensions) = match utility::parse(source, &first_word)? {
        Some(parsed) => parsed,
        None if first_word == "explain"
            && let Some(statement) = explain::of_utility(source)? =>
        {
            (statement, Extensions::default())
        }
        None if system_time_words::is_in(source) => {
            (system_time::historical_query(source)?, Extensions::default())
        }
        None => {
            let mut extensions = Extensions::default();
            (select_into::classified(query::plannable(source, &mut extensions)?)?, extensions)
        }
    };
    Ok(parsed(source, statement, extensions))
}

fn parsed(source: Source<'_>, statement: Statement, extensions: Extensions) -> Parsed {
    let ((offset, sql), start) = (source.sql(), source.tokens[0].span.start);
    Parsed {
        extensions: Arc::new(extensions),
        ..Parsed::new(statement, sql, offset, (start.line, start.column))
    }
}

/// Whether a token is a word, not quoted.
fn at_word(token: &TokenWithSpan, expected: &str) -> bool {
    matches!(&token.token, Token::Word(word)
        if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected))
}

/// The positions of the tokens that are not white space, starting at `from`.
fn solid(tokens: &[TokenWithSpan], from: usize) -> impl Iterator<Item = usize> + '_ {
    (from..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)))
}

/// The operators of searches as single tokens that bind like other operators: sqlparser reads `<+>` as three, reads `@@@` and
/// `@#` as two, and gives `<=>` the precedence of a comparison.
fn join_operators(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in split_signs(tokens) {
        match token.token {
            Token::Spaceship => token.token = Token::CustomBinaryOperator("<=>".to_owned()),
            Token::TwoWayArrow => token.token = Token::CustomBinaryOperator("<->".to_owned()),
            Token::AtSign | Token::Sharp => {
                let is_start = |first: &mut TokenWithSpan| {
                    let pair = (&first.token, &token.token);
                    matches!(pair, (Token::AtAt, Token::AtSign) | (Token::AtSign, Token::Sharp))
                };
                if let Some(first) = joined.pop_if(is_start) {
                    token.span.start = first.span.start;
                    token.token = Token::CustomBinaryOperator(format!("{}{}", first.token, token.token));
                }
            }
            Token::Gt => {
                let count = joined.len();
                if let [.., first, second] = joined.as_slice()
                    && (&first.token, &second.token) == (&Token::Lt, &Token::Plus)
                    && first.span.end == second.span.start
                    && second.span.end == token.span.start
                {
                    token.span.start = first.span.start;
                    token.token = Token::CustomBinaryOperator("<+>".to_owned());
                    joined.truncate(count - 2);
                }
            }
            _ => {}
        }
        joined.push(token);
    }
    joined
}

/// Splits operators as in `id>-1`. As in PostgreSQL, an operator ends in a sign only if it has a character that no standard
/// SQL operator has.
fn split_signs(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut split = Vec::with_capacity(tokens.len());
    for token in tokens {
        let signed = match &token.token {
            Token::CustomBinaryOperator(operator) if !operator.contains(|c| "~!@#%^&|`?".contains(c)) => {
                operator
                    .strip_suffix('-')
                    .map(|rest| (rest, Token::Minus))
                    .or_else(|| operator.strip_suffix('+').map(|rest| (rest, Token::Plus)))
            }
            _ => None,
        };
        let plain = signed.and_then(|(rest, sign)| Some((plain_operator(rest)?, rest.len() as u64, sign)));
        let Some((operator, length, sign)) = plain else {
            split.push(token);
            continue;
        };
        let mut between = token.span.start;
        between.column += length;
        split.push(TokenWithSpan::new(operator, Span::new(token.span.start, between)));
        split.push(TokenWithSpan::new(sign, Span::new(between, token.span.end)));
    }
    split
}

fn plain_operator(text: &str) -> Option<Token> {
    Some(match text {
        "<" => Token::Lt,
        ">" => Token::Gt,
        "=" => Token::Eq,
        "<=" => Token::LtEq,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        "<<" => Token::ShiftLeft,
        ">>" => Token::ShiftRight,
        "*" => Token::Mul,
        "/" => Token::Div,
        "+" => Token::Plus,
        "-" => Token::Minus,
        _ => return None,
    })
}

/// `vector '[1,2]'` is a cast: sqlparser knows this form only for the types that it has keywords for.
fn cast_typed_literals(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_type = |token: &Token| match token {
        Token::Word(word) if word.quote_style.is_none() => {
            let name = word.value.to_ascii_lowercase();
            matches!(name.as_str(), "vector" | "halfvec" | "sparsevec" | "varbit" | "citext" | "hstore")
                || (word.keyword == Keyword::NoKeyword && is_type_of_postgresql(&name))
        }
        _ => false,
    };
    let space = |token: &&TokenWithSpan| matches!(token.token, Token::Whitespace(_));
    let is_literal = |at: usize| {
        let after = tokens.get(at + 1..).unwrap_or_default();
        let spaces = after.iter().take_while(space).count();
        matches!(after.get(spaces).map(|it| &it.token), Some(Token::SingleQuotedString(_)))
            .then_some(at + 1 + spaces)
    };
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while at < tokens.len() {
        let token = &tokens[at];
        let qualified = matches!(out.last().map(|it| &it.token), Some(Token::Period));
        match is_literal(at).filter(|_| is_type(&token.token) && !qualified) {
            Some(literal) => {
                let at_type = |token: Token| TokenWithSpan::new(token, tokens[at].span);
                out.push(tokens[literal].clone());
                out.push(at_type(Token::DoubleColon));
                out.push(token.clone());
                at = literal + 1;
            }
            None => {
                out.push(token.clone());
                at += 1;
            }
        }
    }
    out
}
