//! From a query string to statements: tokens once, split at semicolons, each parsed by sqlparser or, where it lacks
//! PostgreSQL's form, from the same tokens by hand. Knows no catalog.

pub mod admin;
mod arrays;
mod backup;
pub mod block;
mod conflict_target;
mod depth;
mod dialect;
mod domain;
mod errors;
mod extensions;
mod foreign;
mod identity;
mod literals;
mod locking;
mod names;
mod only;
mod operators;
mod place;
mod relation;
mod rows_from;
pub mod session_command;
mod statement;
mod storage;
pub mod string_literals;
mod substrings;
mod text;
mod tree;
mod types;
mod utility;

#[cfg(test)]
mod tests;

pub use backup::{BackupCommand, RestoreTable};
pub use domain::{CreateDomain, DomainChange, DomainCommand};
pub use extensions::{Extensions, IndexTarget, Overriding};
pub use names::{NAME_BYTES_MAX, column_name, cut, folded};
pub use place::{first_parameter, located, placed};
pub use relation::{AlterRelation, AlterWord, RelationChange};
pub use rows_from::ROWS_FROM;
pub use statement::{Parsed, Statement, is_write, refuse_writes, writes};
pub use storage::{ColumnSetting, Parameter, ParameterChange, StorageChange};
pub use tree::{at_end_of, at_name, at_span, bare_select, idents, query_of, select_all, table_factor};
pub use types::{is_lost_in_choice, needs_label, serial, sql_type, sql_type_or};
pub use utility::{
    AlterSequence, CopyOption, CopySource, CopyStatement, CopyTarget, MaintenanceCommand, SequenceOption,
};

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer};
use quiver_base::{Error, Result, SqlState};
use std::ops::ControlFlow;
use std::sync::Arc;
use text::Text;

const DIALECT: PostgreSqlDialect = PostgreSqlDialect {};

/// How deep expressions and queries may nest before 54001.
const RECURSION_LIMIT: usize = 200;

/// The lexer: sqlparser's, with operators and literals as PostgreSQL reads them.
fn tokenize(text: &Text<'_>) -> Result<Vec<TokenWithSpan>> {
    let tokens = Tokenizer::new(&DIALECT, text.sql).tokenize_with_location();
    literals::read(text, join_operators(tokens.map_err(|error| errors::from_tokenizer(text, &error))?))
}

/// Splits a query string into statements and parses each. Positions in errors count characters of the whole string.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    parse_all(sql).map_err(|error| backup::without_credentials(sql, error))
}

fn parse_all(sql: &str) -> Result<Vec<Parsed>> {
    let text = Text::new(sql);
    let tokens = known_forms(cast_typed_literals(tokenize(&text)?));
    let mut statements = Vec::new();
    for tokens in tokens.split(|token| token.token == Token::SemiColon) {
        let first = tokens.iter().position(|token| !matches!(token.token, Token::Whitespace(_)));
        let Some(first) = first else { continue };
        let last = tokens.iter().rposition(|token| !matches!(token.token, Token::Whitespace(_)));
        let tokens = &tokens[first..=last.unwrap_or(first)];
        statements.push(parse_one(&text, tokens)?);
    }
    if statements.is_empty() {
        statements.push(Parsed::new(Statement::Empty, "", 0, (1, 1)));
    }
    Ok(statements)
}

/// A tree as text that reads back as the same tree, for the catalog to keep. sqlparser takes two quotes in a row within a string for one
/// that is written already.
pub fn text_of<T: Clone + ast::VisitMut + std::fmt::Display>(tree: &T) -> String {
    struct Doubled;
    impl ast::VisitorMut for Doubled {
        type Break = ();

        fn pre_visit_value(&mut self, value: &mut ast::ValueWithSpan) -> ControlFlow<()> {
            if let ast::Value::SingleQuotedString(text) = &mut value.value {
                *text = text.replace('\'', "''");
            }
            ControlFlow::Continue(())
        }
    }
    let mut tree = tree.clone();
    let _ = tree.visit(&mut Doubled);
    tree.to_string()
}

/// Parses an expression that the catalog keeps as text: a default or a check.
pub fn parse_expression(sql: &str) -> Result<ast::Expr> {
    let text = Text::new(sql);
    let tokens = known_forms(cast_typed_literals(tokenize(&text)?));
    expression_of(&text, &tokens, None)
}

/// Parses tokens that are one expression; `next` is the token that follows them in the text.
fn expression_of(
    text: &Text<'_>,
    tokens: &[TokenWithSpan],
    next: Option<&TokenWithSpan>,
) -> Result<ast::Expr> {
    depth::check(tokens)?;
    let tokens: Vec<_> = tokens.iter().chain(next).cloned().collect();
    let dialect = dialect::Bounded::new(tokens.len());
    let mut parser = Parser::new(&dialect)
        .with_recursion_limit(RECURSION_LIMIT)
        .with_tokens_with_locations(tokens.clone());
    let expr = parser.parse_expr().map_err(|error| errors::from_parser(text, &tokens, &parser, &error))?;
    match next {
        Some(next) if next.span != parser.peek_token_ref().span => {
            Err(errors::near(text, parser.peek_token_ref()))
        }
        _ => Ok(expr),
    }
}

/// What sqlparser does not know, in words that it does.
fn known_forms(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut follows_period = false;
    for token in &mut tokens {
        if let Token::Word(word) = &mut token.token {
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
    rows_from::as_calls(substrings::in_known_words(arrays::in_brackets(tokens)))
}

/// Keywords of other databases, which are names here.
const FOREIGN_KEYWORDS: [Keyword; 8] = [
    Keyword::DISTRIBUTE,
    Keyword::MATCH_CONDITION,
    Keyword::MATCH_RECOGNIZE,
    Keyword::PIVOT,
    Keyword::PREWHERE,
    Keyword::SORT,
    Keyword::TOP,
    Keyword::UNPIVOT,
];

fn parse_one(text: &Text<'_>, tokens: &[TokenWithSpan]) -> Result<Parsed> {
    let place = tokens[0].span.start;
    let start = text.byte(place);
    let place = (place.line, place.column);
    let end = text.byte(tokens[tokens.len() - 1].span.end);
    let sql = &text.sql[start..end];
    if let Some(command) = session_command::parse_command(sql, start)? {
        return Ok(Parsed::new(Statement::Session(Box::new(command)), sql, start, place));
    }
    if let Some(command) = admin::parse_admin(sql, start)? {
        return Ok(Parsed::new(Statement::Admin(Box::new(command)), sql, start, place));
    }
    if let Some(body) = block::body_of(tokens)? {
        let statement = Statement::Do(Box::new(block::parse_body(&body)?));
        return Ok(Parsed::new(statement, sql, start, place));
    }
    let mut tokens = tokens.to_vec();
    locking::refuse_current_of(&tokens)?;
    say_table_for_collection(&mut tokens);
    only::take_out(&mut tokens);
    identity::order_options(&mut tokens);
    let sequences = identity::take_names(&mut tokens);
    locking::say_plain_strengths(&mut tokens);
    locking::move_behind_limits(&mut tokens);
    let mut extensions = Extensions::take(text, &mut tokens)?;
    depth::check(&tokens)?;
    let dialect = dialect::Bounded::new(tokens.len());
    let mut parser = Parser::new(&dialect)
        .with_recursion_limit(RECURSION_LIMIT)
        .with_tokens_with_locations(tokens.clone());
    let parsed = match utility::parse(&mut parser) {
        Ok(Some(statement)) => Ok(statement),
        Ok(None) => parser.parse_statement().map(|statement| Sorted::Ast(Box::new(statement))),
        Err(error) => Err(error),
    };
    let parsed = parsed.map_err(|error| errors::from_parser(text, &tokens, &parser, &error))?;
    let statement = match parsed {
        Sorted::Unsupported(what) => return Err(Error::unsupported(what)),
        _ if parser.peek_token_ref().token != Token::EOF => {
            return Err(errors::near(text, parser.peek_token_ref()));
        }
        Sorted::Ready(Statement::AlterRelation(alter)) => {
            extensions.name_sequences(identity::added_columns(alter.operations()), sequences);
            Statement::AlterRelation(alter)
        }
        Sorted::Ready(statement) => statement,
        Sorted::Ast(statement) => {
            foreign::refuse_in_writes(&statement)?;
            extensions.name_sequences(identity::columns(&statement), sequences);
            sort(*statement)?
        }
    };
    Ok(Parsed { extensions: Arc::new(extensions), ..Parsed::new(statement, sql, start, place) })
}

/// Whether a token is a word, not quoted.
fn at_word(token: &TokenWithSpan, expected: &str) -> bool {
    matches!(&token.token, Token::Word(word)
        if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected))
}

/// What the hand-written parsers give back.
enum Sorted {
    Ready(Statement),
    Ast(Box<ast::Statement>),
    /// A statement of PostgreSQL that Quiver does not have (0A000).
    Unsupported(String),
}

/// pgvector's operators as single tokens that bind like other operators: sqlparser reads `<+>` as three, and gives `<=>` the
/// precedence of a comparison.
fn join_operators(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in split_signs(tokens) {
        match token.token {
            Token::Spaceship => token.token = Token::CustomBinaryOperator("<=>".to_owned()),
            Token::TwoWayArrow => token.token = Token::CustomBinaryOperator("<->".to_owned()),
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

/// `id>-1`: as in PostgreSQL an operator does not end in a sign, unless it has one of some characters that no plain one has.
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

/// `vector '[1,2]'` is a cast: sqlparser knows this form of PostgreSQL's own types only.
fn cast_typed_literals(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_type = |token: &Token| match token {
        Token::Word(word) if word.quote_style.is_none() => {
            matches!(word.value.to_ascii_lowercase().as_str(), "vector" | "halfvec" | "sparsevec" | "varbit")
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

/// A collection is a table: `CREATE COLLECTION`, `DROP COLLECTION`, `ALTER COLLECTION` and so on say so.
fn say_table_for_collection(tokens: &mut [TokenWithSpan]) {
    let mut words = tokens.iter_mut().filter_map(|token| match &mut token.token {
        Token::Word(word) => Some(Some(word)),
        Token::Whitespace(_) => None,
        _ => Some(None),
    });
    let Some(Some(first)) = words.next() else { return };
    if !matches!(
        first.keyword,
        Keyword::CREATE | Keyword::DROP | Keyword::ALTER | Keyword::TRUNCATE | Keyword::COMMENT
    ) {
        return;
    }
    for word in words.take(2) {
        let Some(word) = word else { return };
        if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("collection") {
            word.value = "TABLE".to_owned();
            word.keyword = Keyword::TABLE;
            return;
        }
        if !matches!(
            word.keyword,
            Keyword::TEMP | Keyword::TEMPORARY | Keyword::UNLOGGED | Keyword::ON | Keyword::LOCAL
        ) {
            return;
        }
    }
}

fn sort(statement: ast::Statement) -> Result<Statement> {
    use ast::Statement as S;
    Ok(match statement {
        S::Query(_) | S::Insert(_) | S::Update(_) | S::Delete(_) | S::Explain { .. } => {
            Statement::Plannable(Box::new(statement))
        }
        S::CreateTable(_)
        | S::CreateIndex(_)
        | S::CreateSchema { .. }
        | S::CreateSequence { .. }
        | S::CreateView(_)
        | S::CreateExtension(_)
        | S::DropExtension(_)
        | S::AlterTable(_)
        | S::AlterIndex { .. }
        | S::AlterSchema(_)
        | S::CreateType { .. }
        | S::AlterType(_)
        | S::Drop { .. }
        | S::Truncate(_)
        | S::Comment { .. } => Statement::Ddl(Box::new(statement)),
        S::CreateFunction(_) => return Err(Error::unsupported("CREATE FUNCTION")),
        S::Merge { .. } => return Err(Error::unsupported("MERGE")),
        other => {
            let text = other.to_string();
            let words: Vec<&str> = text.split_whitespace().take(2).collect();
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("{} is not supported", words.join(" ")),
            ));
        }
    })
}
