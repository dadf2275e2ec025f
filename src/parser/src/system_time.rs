//! Parses AS OF SYSTEM TIME. As in CockroachDB, the clause follows the FROM clause of a query and applies to the whole statement.

use crate::cursor::{Cursor, Kind};
use crate::system_time_words::{CLAUSE, misplaced};
use crate::text::Source;
use crate::{Parsed, Statement, bare_select, query, query_of};
use datafusion::sql::sqlparser::ast::{self, SelectItem};
use quiver_base::{Error, Result};
use std::sync::Arc;

/// The argument of the clause.
#[derive(Clone, Debug)]
pub struct SystemTime {
    /// A query whose only value is the argument.
    pub query: Box<ast::Statement>,
    /// The numbers of the parameters in it, counted from 1.
    pub parameters: Vec<u16>,
}

/// A statement that reads the past.
#[derive(Clone, Debug)]
pub struct HistoricalQuery {
    /// The time to read.
    pub time: SystemTime,
    /// The statement without the clause.
    pub query: Arc<Parsed>,
}

impl Cursor<'_> {
    /// The expression after the words of the clause.
    pub(crate) fn system_time(&mut self) -> Result<SystemTime> {
        let start = self.at;
        self.skip_expression()?;
        let value = SelectItem::UnnamedExpr(query::expression(self.since(start))?);
        let (end, mut parameters) = (std::mem::replace(&mut self.at, start), Vec::new());
        while self.at < end {
            let parameter = self.peek(0).filter(|it| it.kind == Kind::Parameter);
            parameters.extend(parameter.and_then(|it| it.value.trim_start_matches('$').parse::<u16>().ok()));
            self.at += 1;
        }
        let query = query_of(ast::Select { projection: vec![value], ..bare_select() });
        Ok(SystemTime { query: Box::new(ast::Statement::Query(Box::new(query))), parameters })
    }
}

/// Parses a planned statement that has the clause. Subqueries may repeat the clause of the outermost query.
pub(crate) fn historical_query(source: Source<'_>) -> Result<Statement> {
    let (mut cursor, mut tokens) = (Cursor::new(source), Vec::new());
    let (mut time, mut copied, mut depth, mut is_outermost) = (None::<SystemTime>, 0, 0, false);
    while !cursor.at_end() {
        let start = cursor.at;
        if !cursor.take(CLAUSE) {
            depth += i32::from(cursor.is("(")) - i32::from(cursor.is(")"));
            cursor.at += 1;
            continue;
        }
        let next = cursor.system_time()?;
        if time.as_ref().is_some_and(|time| time.query != next.query) {
            return Err(cursor.error_at(
                start,
                Error::unsupported("AS OF SYSTEM TIME with different times in one statement"),
            ));
        }
        let clause = cursor.token_range(start..cursor.at);
        tokens.extend_from_slice(&source.tokens[copied..clause.start]);
        (time, copied, is_outermost) = (Some(next), clause.end, is_outermost || depth == 0);
    }
    tokens.extend_from_slice(&source.tokens[copied..]);
    let time = time.filter(|_| is_outermost).ok_or_else(misplaced)?;
    let mut extensions = crate::Extensions::default();
    let tree = query::plannable(Source { tokens: &tokens, ..source }, &mut extensions)?;
    let statement = crate::select_into::classified(tree)?;
    if !matches!(&statement, Statement::Plannable(tree) if only_reads(tree)) {
        return Err(misplaced());
    }
    let query = Arc::new(crate::parsed(source, statement, extensions));
    Ok(Statement::Historical(Box::new(HistoricalQuery { time, query })))
}

fn only_reads(statement: &ast::Statement) -> bool {
    match statement {
        ast::Statement::Query(query) => !crate::writes(query) && query.locks.is_empty(),
        ast::Statement::Explain { statement, .. } => only_reads(statement),
        _ => false,
    }
}
