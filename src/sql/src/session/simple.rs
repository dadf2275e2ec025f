//! The simple query protocol: runs a string of statements, in one implicit transaction unless BEGIN opens a block.

use super::finished::RequestKind;
use super::recall::in_recalled;
use super::run::Step;
use super::transaction::Block;
use super::{Flow, Session, in_query};
use crate::plan_cache::Usage;
use futures::FutureExt;
use quiver_base::Result;
use quiver_parser::Statement;
use quiver_wire::backend;
use quiver_wire::connection::Connection;

use super::guard::ends_session;

impl Session {
    /// Handles a Query message: runs its statements until one fails.
    pub(super) async fn simple_query(&mut self, conn: &mut Connection, query: String) -> Flow {
        self.info.begin_statement();
        self.info.set_query(&query);
        self.forget_run();
        // As in PostgreSQL, every simple query drops the unnamed statement and portal.
        self.statements.remove("");
        self.portals.remove("");
        let told = (conn.output.flushes, conn.output.buffer.len());
        let (begun, told_version) = (self.since, self.told_version);
        let is_known = self.log_begun(RequestKind::Query, &query);
        let ran = self.run_string(conn, &query).await;
        self.log_ended(RequestKind::Query, &query, begun, is_known);
        match ran {
            Err(error) if ends_session(&error) => return Err(error),
            Err(error) if self.may_forward(conn, &error, told) => {
                // The discarded output may have reported settings, and the leader assumes that the client knows them.
                if self.told_version != told_version {
                    self.told.clear();
                    self.told_version = u64::MAX;
                    self.tell_settings(conn);
                }
                return Box::pin(self.forward(conn)).await;
            }
            Err(error) => {
                self.fail().await;
                self.tell_error(conn, &error, false);
            }
            Ok(()) => {}
        }
        self.ready(conn).await
    }

    async fn run_string(&mut self, conn: &mut Connection, query: &str) -> Result<()> {
        if self.follower.is_some() {
            Box::pin(self.await_quotas(conn, query)).await?;
        }
        if self.quotas.limits_rate() {
            Box::pin(self.count_statement(query)).await?;
        }
        let _memory = self.reserve_text(query)?;
        quiver_parser::string_literals::check_backslash_quote(query, &self.settings)?;
        let alone = Step { last: true, alone: true, query: query.into() };
        if let Some(analyzed) = self.recall(conn, query, &Usage::Statement(Vec::new())).await? {
            let run = Box::pin(self.run_analyzed(conn, &analyzed, &alone)).await;
            return run.map_err(|error| in_recalled(error, query));
        }
        if self.run_lifted(conn, query, &alone).await? {
            return Ok(());
        }
        let statements = self.parse_text(query)?;
        let count = statements.len();
        for (place, parsed) in statements.into_iter().enumerate() {
            if place > 0 && self.follower.is_some() {
                Box::pin(self.await_quotas(conn, &parsed.sql)).await?;
            }
            if place > 0 && self.quotas.limits_rate() {
                Box::pin(self.count_statement(&parsed.sql)).await?;
            }
            let offset = parsed.offset;
            let step = Step { last: place + 1 == count, alone: count == 1, query: alone.query.clone() };
            let placed = |error| in_query(error, query, offset);
            let may_share = count > 1 && matches!(parsed.statement, Statement::Plannable(_));
            if !(may_share && self.run_lifted(conn, &parsed.sql, &step).boxed().await.map_err(placed)?) {
                self.run_parsed(conn, parsed, step).boxed().await.map_err(placed)?;
            }
            conn.output.flush_if_full().await?;
        }
        if self.transaction.block == Block::Implicit {
            self.commit(conn).await?;
        }
        Ok(())
    }

    /// Sends a statement's command tag, after committing if the statement ends an implicit transaction.
    pub(super) async fn complete(&mut self, conn: &mut Connection, tag: &str, last: bool) -> Result<()> {
        self.count_run(tag);
        if last && self.transaction.block == Block::Implicit {
            self.commit(conn).await?;
        }
        self.count(tag);
        self.tell(conn);
        backend::command_complete(&mut conn.output.buffer, tag);
        Ok(())
    }
}
