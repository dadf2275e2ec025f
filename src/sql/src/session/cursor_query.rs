//! Analyses and starts the query of DECLARE. The query is cached by its own text, because drivers give each cursor a new name. The
//! options of a cursor concern only the rows that the query returns, so cursors with different options share a plan.

use super::Session;
use super::run::{Executed, Step};
use crate::plan_cache::Usage;
use quiver_analyzer::context::ParamValue;
use quiver_base::{Result, SqlType};
use quiver_exec::CursorRows;
use quiver_parser::Parsed;
use quiver_wire::connection::Connection;
use std::sync::Arc;

impl Session {
    /// Checks the query of a DECLARE in a Parse message, and returns the types of its parameters.
    pub(super) async fn cursor_params(
        &mut self,
        conn: &mut Connection,
        query: &Parsed,
        declared: &[Option<SqlType>],
    ) -> Result<Vec<SqlType>> {
        let usage = Usage::Cursor(declared.to_vec());
        if let Some(analyzed) = self.recall(conn, &query.sql, &usage).await? {
            return Ok(analyzed.params);
        }
        if declared.is_empty() && self.share(conn, &query.sql, true).await?.is_some() {
            return Ok(Vec::new());
        }
        let analyzed = self.analyze(conn, Arc::new(query.clone()), declared).await?;
        self.remember(&query.sql, &usage, &analyzed);
        Ok(analyzed.params)
    }

    /// Starts the query of a cursor. If it locks rows, also returns the record of those that it will lock as they are fetched.
    pub(super) async fn start_cursor(
        &mut self,
        conn: &mut Connection,
        query: Parsed,
        values: Vec<(SqlType, ParamValue)>,
        step: &Step,
    ) -> Result<(Executed, Option<Arc<CursorRows>>)> {
        let (types, params): (Vec<_>, Vec<_>) =
            values.into_iter().map(|(ty, value)| (Some(ty), value)).unzip();
        let usage = Usage::Cursor(types.clone());
        // The analysis of a Parse message may have inferred parameters that this statement is not given.
        let known = self.recall(conn, &query.sql, &usage).await?.filter(|it| it.params.len() <= params.len());
        if known.is_none()
            && params.is_empty()
            && let Some(shared) = self.share(conn, &query.sql, true).await?
        {
            let locked: Option<Arc<CursorRows>> = shared.analyzed.is_locking_query().then(Arc::default);
            if let Some(executed) =
                self.execute_shared(conn, &shared, &query.sql, step, locked.as_ref()).await?
            {
                return Ok((executed, locked));
            }
        }
        let analyzed = match known {
            Some(analyzed) => analyzed,
            None => {
                let analyzed = self.analyze_given(conn, Arc::new(query), &types).await?;
                self.remember(&analyzed.parsed.sql, &usage, &analyzed);
                analyzed
            }
        };
        let analyzed = analyzed.not_yet_described();
        let locked: Option<Arc<CursorRows>> = analyzed.is_locking_query().then(Arc::default);
        let executed = self.execute(conn, &analyzed, &params, step, locked.as_ref()).await?;
        Ok((executed, locked))
    }
}
