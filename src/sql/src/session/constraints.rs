//! SET CONSTRAINTS, and what is left to be checked when a transaction ends.

use super::Session;
use crate::statement::without_hidden_values;
use quiver_base::Result;

impl Session {
    /// SET CONSTRAINTS.
    pub(super) async fn set_constraints(
        &mut self,
        names: &[(Option<String>, String)],
        deferred: bool,
    ) -> Result<()> {
        self.ensure_transaction()?;
        let watch = self.watch();
        let mut ctx = self.context(&watch, true)?;
        let checked = Box::pin(crate::dml::set_constraints(&mut ctx, names, deferred)).await;
        checked.map_err(|error| without_hidden_values(&ctx, error))
    }

    /// Runs the checks and triggers that were left for the end of the transaction. It is rolled back if one is violated.
    pub(super) async fn check_deferred(&mut self) -> Result<()> {
        if self.transaction.txn.as_ref().is_none_or(|txn| {
            !self.transaction.pending.has_deferred() && txn.tables_with_deferred_keys().next().is_none()
        }) {
            return Ok(());
        }
        let watch = self.watch();
        let mut ctx = self.context(&watch, true)?;
        let checked = async {
            ctx.txn.begin_statement().await?;
            crate::dml::settle_transaction(&mut ctx).await.map_err(|error| without_hidden_values(&ctx, error))
        };
        let checked = Box::pin(checked).await;
        if checked.is_err() {
            self.rollback().await;
        }
        checked
    }
}
