//! Parses the EXPLAIN of a statement that is not planned itself but has a query: EXECUTE, and CREATE TABLE AS with its relatives.

use crate::cursor::Cursor;
use crate::ddl::Ddl;
use crate::text::Source;
use crate::{Extensions, Statement, at_word, parse_one, query};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::Result;
use std::sync::Arc;

/// Parses a statement that begins with EXPLAIN. Returns `None` if it explains another kind of statement.
pub(crate) fn of_utility(source: Source<'_>) -> Result<Option<Statement>> {
    let mut cursor = Cursor::new(source);
    cursor.at = 1;
    if cursor.is("(") {
        cursor.skip_parentheses()?;
    }
    cursor.take_any(&["analyze", "analyse"]);
    cursor.take("verbose");
    let has_into = cursor.is_any(&["select", "with"]) && source.tokens.iter().any(|it| at_word(it, "into"));
    if !has_into && !cursor.is_any(&["create", "execute"]) {
        return Ok(None);
    }
    let (options, tokens) = source.tokens.split_at(cursor.token_range(cursor.at..cursor.at).start);
    let explained = parse_one(Source { tokens, ..source })?;
    match &explained.statement {
        Statement::Session(_) => {}
        Statement::Ddl(ddl) if matches!(&**ddl, Ddl::CreateTable(it) if it.query.is_some()) => {}
        _ if has_into => return Ok(None),
        _ => return Err(cursor.syntax_error()),
    }
    let query = ["SELECT", "NULL"].map(|word| TokenWithSpan::new(Token::make_keyword(word), tokens[0].span));
    let tokens = &[options, &query].concat();
    let options = query::plannable(Source { tokens, ..source }, &mut Extensions::default())?;
    Ok(Some(Statement::ExplainUtility(Box::new(options), Arc::new(explained))))
}
