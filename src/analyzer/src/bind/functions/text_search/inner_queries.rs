//! Runs the queries that `ts_stat` and `ts_rewrite` are given as text. They are analysed when the function is called, as
//! statements of the current role, so privileges and policies apply to them.

use crate::bind::context::Binder;
use arrow::array::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::sql::sqlparser::ast;
use futures::StreamExt;
use quiver_backends::functions::wait;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::text_search::Queries;
use quiver_parser::Statement;
use quiver_types::from_datafusion;

/// How deep such queries may call each other. Each level blocks a thread.
const NESTING_MAX: u8 = 8;

/// Runs queries over the snapshot of the statement that was analysed.
pub(super) struct InnerQueries(Binder);

impl InnerQueries {
    pub(super) fn new(outer: &Binder) -> InnerQueries {
        outer.reads.note_snapshot();
        InnerQueries(outer.clone())
    }
}

impl Queries for InnerQueries {
    fn run(
        &self,
        sql: &str,
        types: &[SqlType],
        each: &mut dyn FnMut(&RecordBatch) -> Result<()>,
    ) -> Result<bool> {
        if self.0.nesting >= NESTING_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        let not_a_query = |what: &str| {
            Error::new(SqlState::INVALID_CURSOR_DEFINITION, format!("cannot open {what} as cursor"))
        };
        let statements = quiver_parser::parse(sql).map_err(|error| inside(&error, sql))?;
        let [parsed] = statements.as_slice() else { return Err(not_a_query("multi-query plan")) };
        let query = match &parsed.statement {
            Statement::Plannable(statement) if let ast::Statement::Query(query) = statement.as_ref() => query,
            _ => return Err(not_a_query("a statement that is not a query")),
        };
        if !query.locks.is_empty() {
            return Err(Error::unsupported("locking rows in the query of a text search function"));
        }
        let mut binder = self.0.for_inner_query();
        binder.extensions = parsed.extensions.clone();
        let bound = binder.bind_alone(query).map_err(|error| inside(&error, sql))?;
        if !bound
            .schema
            .fields()
            .iter()
            .map(|field| SqlType::of_field(field))
            .eq(types.iter().cloned().map(Some))
        {
            return Ok(false);
        }
        wait(async {
            let mut rows = binder.start(&bound.plan).await?;
            while let Some(batch) = rows.next().await {
                each(&batch.map_err(from_datafusion)?)?;
            }
            Ok(true)
        })
    }

    fn memory(&self) -> MemoryReservation {
        MemoryConsumer::new("text search statistics").register(&self.0.state.runtime_env().memory_pool)
    }
}

/// An error of the inner query without its position, which would point into the outer statement.
fn inside(error: &Error, sql: &str) -> Error {
    let mut inner =
        Error::new(error.state(), error.message()).with_whereabouts(format!("SQL statement \"{sql}\""));
    if let Some(detail) = error.detail() {
        inner = inner.with_detail(detail);
    }
    match error.hint() {
        Some(hint) => inner.with_hint(hint),
        None => inner,
    }
}
