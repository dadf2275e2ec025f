//! Runs CALL and DO outside a transaction block, where their bodies may commit and roll back. The statement does not borrow the session,
//! so the session can end each transaction in the same way as for a client.

use super::Session;
use super::guard::{Watch, guarded};
use crate::outcome::Outcome;
use crate::statement::{self, Analyzed};
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::context::{EndRequest, Host, ParamValue, TransactionControl};
use quiver_base::{Error, Result, SqlState};
use quiver_parser::Statement;
use quiver_settings::SetScope;
use quiver_wire::connection::Connection;
use std::ops::ControlFlow;

/// Whether a statement is CALL or DO.
pub(super) fn may_commit(statement: &Statement) -> bool {
    match statement {
        Statement::Plannable(tree) => matches!(**tree, ast::Statement::Call(_)),
        other => matches!(other, Statement::Do(_)),
    }
}

impl Session {
    /// Runs the statement, and serves its requests meanwhile.
    pub(super) async fn run_procedure(
        &mut self,
        conn: &mut Connection,
        analyzed: &Analyzed,
        params: &[ParamValue],
        watch: &Watch,
    ) -> Result<Outcome> {
        let (control, mut requests) = TransactionControl::channel();
        let mut host = Host::taking(&mut self.context(watch, false)?, Some(control));
        let mut running = Box::pin(async {
            let mut ctx = host.context();
            ctx.begin_statement().await?;
            let outcome = statement::execute(&mut ctx, analyzed, params).await;
            outcome.map_err(|error| statement::without_hidden_values(&ctx, error))
        });
        let mut has_committed = false;
        let outcome = loop {
            let next = async {
                tokio::select! {
                    biased;
                    outcome = &mut running => outcome.map(ControlFlow::Break),
                    Some(request) = requests.recv() => Ok(ControlFlow::Continue(request)),
                }
            };
            let request = match guarded(&mut conn.input, &self.info, watch, next).await {
                Ok(ControlFlow::Continue(request)) => request,
                Ok(ControlFlow::Break(outcome)) => break Ok(outcome),
                Err(error) => break Err(error),
            };
            has_committed |= request.commits;
            if let Err(error) = self.restart_transaction(conn, request, watch).await {
                break Err(error);
            }
        };
        drop(running);
        if let Ok(mut ctx) = self.context(watch, false) {
            host.exchange(&mut ctx);
        }
        outcome.map_err(|error| self.as_overtaken(&error).unwrap_or(error)).map_err(|error| {
            match error.state() {
                // These two make a session run the statement again, which would repeat the committed part.
                SqlState::CANNOT_CONNECT_NOW | SqlState::SNAPSHOT_TOO_OLD if has_committed => {
                    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, error.message())
                        .with_detail("The statement has already committed a part of its work.")
                }
                _ => error,
            }
        })
    }

    async fn restart_transaction(
        &mut self,
        conn: &mut Connection,
        request: EndRequest,
        watch: &Watch,
    ) -> Result<()> {
        let EndRequest { commits, mut host, settings, reply } = request;
        host.exchange(&mut self.context(watch, false)?);
        drop(host);
        if commits {
            self.transaction.commit_deadline = watch.deadline;
            self.commit(conn).await?;
        } else {
            self.rollback().await;
        }
        self.tell(conn);
        conn.output.flush().await?;
        self.ensure_transaction()?;
        self.transaction.queried = true;
        self.info.restart_transaction();
        for own in settings {
            own.end(commits);
            own.begin();
            for name in ["transaction_isolation", "transaction_read_only"] {
                own.set(name, &self.settings.show(name)?, SetScope::Local)?;
            }
        }
        let next = Host::taking(&mut self.context(watch, false)?, None);
        reply.send(next).map_err(|_| Error::internal("a procedure did not wait for its next transaction"))
    }
}
