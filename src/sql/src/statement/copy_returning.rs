//! COPY of a statement that writes: runs it as any other statement, and exports the rows of its RETURNING clause.

use crate::copy::CopyOut;
use crate::outcome::Outcome;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_parser::{CopyStatement, Parsed, Statement, first_parameter};
use std::sync::Arc;

pub(super) async fn execute(
    ctx: &mut StatementContext<'_>,
    parsed: &Parsed,
    copy: &CopyStatement,
    write: &ast::Statement,
) -> Result<Outcome> {
    if let Some(id) = first_parameter(&parsed.sql, 0) {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {id}")));
    }
    let inner = Parsed { statement: Statement::Plannable(Box::new(write.clone())), ..parsed.clone() };
    let analyzed = super::analyze(ctx, Arc::new(inner), &[]).await?.not_yet_described();
    if analyzed.columns.is_none() {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "COPY query must have a RETURNING clause"));
    }
    let output = CopyOut::begin(ctx, copy).await?;
    let Outcome::Rows { schema, rows, .. } = Box::pin(super::execute(ctx, &analyzed, &[])).await? else {
        return Err(Error::internal("a statement with RETURNING has no rows"));
    };
    output.send(ctx, Box::pin(RecordBatchStreamAdapter::new(schema, rows.into_batches()))).await
}
