//! SET CONSTRAINTS, and the deferred checks at the end of a transaction.

use super::Session;
use super::guard::{Watch, guarded};
use crate::statement::without_hidden_values;
use quiver_base::Result;
use quiver_wire::connection::Connection;

impl Session {
    /// SET CONSTRAINTS.
    pub(super) async fn set_constraints(
        &mut self,
        conn: &mut Connection,
        names: &[(Option<String>, String)],
        deferred: bool,
    ) -> Result<()> {
        self.ensure_transaction()?;
        let (watch, info) = (self.watch(), self.info.clone());
        let mut ctx = self.context(&watch, true)?;
        let checks = Box::pin(crate::dml::set_constraints(&mut ctx, names, deferred));
        let checked = guarded(&mut conn.input, &info, &watch, checks).await;
        checked.map_err(|error| without_hidden_values(&ctx, error))
    }

    /// Runs the deferred checks and triggers. A violation rolls the transaction back.
    pub(super) async fn check_deferred(&mut self, conn: &mut Connection) -> Result<()> {
        if self.transaction.txn.as_ref().is_none_or(|txn| {
            !self.transaction.pending.has_deferred() && txn.tables_with_deferred_keys().next().is_none()
        }) {
            return Ok(());
        }
        // As in PostgreSQL, a cancel ends the work of a commit, but `statement_timeout` does not.
        let (watch, info) = (Watch::default(), self.info.clone());
        let mut ctx = self.context(&watch, true)?;
        let checked = async {
            ctx.txn.begin_statement().await?;
            crate::dml::settle_transaction(&mut ctx).await.map_err(|error| without_hidden_values(&ctx, error))
        };
        let checked = guarded(&mut conn.input, &info, &watch, Box::pin(checked)).await;
        if checked.is_err() {
            self.rollback().await;
        }
        checked
    }
}
