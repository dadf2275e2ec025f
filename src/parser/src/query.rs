//! Parses queries, expressions and type names with sqlparser. If sqlparser refuses one, PostgreSQL's grammar decides between a
//! syntax error and a missing feature.

use crate::cursor::Cursor;
use crate::depth::RECURSION_LIMIT;
use crate::dialect::{Bounded, Reading};
use crate::extensions::Extensions;
use crate::row_expansion;
use crate::text::Source;
use crate::{at_word, cast_typed_literals, depth, errors, foreign, known_forms, locking, only};
use datafusion::sql::sqlparser::ast::{self, DataType, Expr, Query, VisitMut};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};

/// A rule of sqlparser.
type Rule<T> = fn(&mut Parser<'_>) -> std::result::Result<T, ParserError>;

/// The same rule in PostgreSQL's grammar.
type Check<'a> = fn(&mut Cursor<'a>) -> Result<()>;

/// Parses a query, INSERT, UPDATE, DELETE, MERGE or EXPLAIN.
pub(crate) fn plannable(source: Source<'_>, extensions: &mut Extensions) -> Result<ast::Statement> {
    let rule: Rule<ast::Statement> = |parser| {
        let first = parser.peek_token();
        use ast::Statement as S;
        match parser.parse_statement()? {
            statement @ (S::Query(_)
            | S::Insert(_)
            | S::Update(_)
            | S::Delete(_)
            | S::Merge(_)
            | S::Explain { .. }) => Ok(statement),
            _ => parser.expected("a query", first),
        }
    };
    let mut statement = parse(source, extensions, rule, Cursor::skip_plannable)?;
    // The plan of a cursor is that of its query.
    if let ast::Statement::Explain { statement: explained, .. } = &mut statement
        && let ast::Statement::Declare { stmts } = &mut **explained
        && let Some(query) = stmts.first_mut().and_then(|cursor| cursor.for_query.take())
    {
        **explained = ast::Statement::Query(query);
        extensions.is_cursor = true;
    }
    foreign::refuse_in_writes(&statement)?;
    Ok(statement)
}

/// Parses a query.
pub(crate) fn query(source: Source<'_>, extensions: &mut Extensions) -> Result<Box<Query>> {
    parse(source, extensions, |parser| parser.parse_query(), Cursor::skip_select)
}

/// Parses an expression.
pub(crate) fn expression(source: Source<'_>) -> Result<Expr> {
    parse(source, &mut Extensions::default(), |parser| parser.parse_expr(), Cursor::skip_expression)
}

/// Parses a type name.
pub(crate) fn type_name(source: Source<'_>) -> Result<DataType> {
    parse(source, &mut Extensions::default(), |parser| parser.parse_data_type(), Cursor::skip_type)
}

fn parse<'a, T: VisitMut>(
    source: Source<'a>,
    extensions: &mut Extensions,
    rule: Rule<T>,
    check: Check<'a>,
) -> Result<T> {
    match attempt(source, source.tokens.to_vec(), extensions, rule, Reading::Strict) {
        Err(error) if errors::is_unexpected_token(&error) => {}
        result => return result,
    }
    if crate::system_time_words::is_in(source) {
        return Err(crate::system_time_words::misplaced());
    }
    let mut cursor = Cursor::new(source);
    if let Err(error) = check(&mut cursor).and_then(|()| cursor.expect_end()) {
        // Released versions accept reserved words as the names of columns.
        return attempt(source, source.tokens.to_vec(), extensions, rule, Reading::Lenient)
            .map_err(|_| error);
    }
    match attempt(source, cursor.findings.respelled(source.tokens), extensions, rule, Reading::Strict) {
        Err(error) if errors::is_unexpected_token(&error) => Err(missing_form(&cursor, source, &error)),
        result => result,
    }
}

/// Parses all the tokens by one rule of sqlparser.
pub(crate) fn attempt<T: VisitMut>(
    source: Source<'_>,
    tokens: Vec<TokenWithSpan>,
    extensions: &mut Extensions,
    rule: Rule<T>,
    reading: Reading,
) -> Result<T> {
    let text = source.text;
    let mut tokens = known_forms(cast_typed_literals(tokens));
    locking::respell_current_of(&mut tokens);
    spell_out_table(&mut tokens);
    let only_tables = only::take_out(&mut tokens);
    locking::respell_clauses(&mut tokens);
    locking::move_behind_limits(&mut tokens);
    let taken = Extensions::take(text, &mut tokens, expression)?;
    let expands_rows = row_expansion::disguise_stars(&mut tokens);
    depth::check(&tokens).or_else(|_| depth::check(depth::group_alternatives(&mut tokens)))?;
    let dialect = Bounded::new(tokens.len(), reading);
    let mut parser =
        Parser::new(&dialect).with_recursion_limit(RECURSION_LIMIT).with_tokens_with_locations(tokens);
    let mut tree = match rule(&mut parser) {
        Ok(tree) if parser.peek_token_ref().token == Token::EOF => tree,
        Ok(_) => return Err(errors::near(text, parser.peek_token_ref())),
        Err(error) => return Err(errors::from_parser(text, source.tokens, &parser, &error)),
    };
    only::mark(&mut tree, &only_tables);
    if expands_rows {
        row_expansion::restore_stars(&mut tree);
    }
    *extensions = taken;
    Ok(tree)
}

/// Replaces the query `TABLE t` with `SELECT * FROM t`. sqlparser reads it wrongly, and has no place for ONLY in it.
fn spell_out_table(tokens: &mut Vec<TokenWithSpan>) {
    let before_query = ["explain", "analyze", "verbose", "union", "intersect", "except", "all", "distinct"];
    let mut at = 0;
    while let Some(found) = tokens[at..].iter().position(is_table_keyword) {
        at += found + 1;
        let solid = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
        let (mut before, after) =
            (tokens[..at - 1].iter().rev().filter(solid), tokens[at..].iter().find(solid));
        let previous = before.next();
        let follows_target =
            before.take(4).any(|token| at_word(token, "into")) && at_word(&tokens[0], "insert");
        let begins_query = previous.is_none_or(|previous| {
            matches!(previous.token, Token::LParen | Token::RParen)
                || before_query.iter().any(|word| at_word(previous, word))
        });
        // Before FROM and the like, the word is the alias of a column.
        let has_name =
            after.is_some_and(|after| matches!(after.token, Token::Word(_)) && !at_word(after, "from"));
        if (begins_query || follows_target) && has_name {
            let span = tokens[at - 1].span;
            let select = [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")];
            tokens.splice(at - 1..at, select.map(|token| TokenWithSpan::new(token, span)));
        }
    }
}

fn is_table_keyword(token: &TokenWithSpan) -> bool {
    matches!(&token.token, Token::Word(word) if word.keyword == Keyword::TABLE)
}

/// 0A000 for valid syntax on which sqlparser has failed with `error`.
fn missing_form(cursor: &Cursor<'_>, source: Source<'_>, error: &Error) -> Error {
    let position = |token: &TokenWithSpan| source.text.character(token.span.start);
    let stopped = source.tokens.partition_point(|token| Some(position(token)) < error.position());
    if let Some((at, feature)) = cursor.findings.missing_near(stopped) {
        return source
            .tokens
            .get(*at)
            .map(position)
            .into_iter()
            .fold(Error::unsupported(feature), Error::with_position);
    }
    let place = error.message().trim_start_matches(errors::UNEXPECTED_TOKEN);
    let missing =
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("the syntax at {place} is not supported"))
            .with_detail("The statement is valid in PostgreSQL.");
    error.position().into_iter().fold(missing, Error::with_position)
}
