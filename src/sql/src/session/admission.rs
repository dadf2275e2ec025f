//! Enforces a session's quotas: reloads them when the catalog changes, and counts statements before they are parsed or run.

use super::Session;
use super::guard::guarded;
use super::placement::first_word;
use quiver_base::{MemoryBudget, Result};
use quiver_wire::connection::Connection;
use std::sync::Arc;
use std::time::Duration;

/// A refusal is sent after this delay. A client that retries at once then causes ten refusals a second, and not thousands.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// Statements that begin with these words control the transaction or the session. Drivers and pools send them on their own, also to clean up after an
/// error, so no quota refuses them.
const EXEMPT: [&str; 14] = [
    "abort",
    "begin",
    "close",
    "commit",
    "deallocate",
    "discard",
    "end",
    "release",
    "reset",
    "rollback",
    "savepoint",
    "set",
    "show",
    "start",
];

/// Whether the first statement of a text is exempt from quotas, or there is none.
fn is_exempt(text: &str) -> bool {
    first_word(text).is_none_or(|word| EXEMPT.iter().any(|exempt| exempt.eq_ignore_ascii_case(word)))
}

impl Session {
    /// Called when a message arrives, so that a changed quota applies from that message on.
    #[inline]
    pub(super) fn follow_quotas(&mut self) -> Result<()> {
        self.counted_statements = 0;
        self.follow_catalog()
    }

    /// On a follower, a quota that was just changed may not have arrived yet. Waits for the catalog that a statement would read, and applies its quotas.
    pub(super) async fn await_quotas(&mut self, conn: &mut Connection, text: &str) -> Result<()> {
        if self.transaction.failed || is_exempt(text) {
            return Ok(());
        }
        let (reads, watch, info) = (self.reads(), self.watch(), self.info.clone());
        let txn = self.ensure_transaction()?;
        txn.set_reads(reads);
        guarded(&mut conn.input, &info, &watch, txn.catch_up()).await?;
        self.follow_catalog()
    }

    /// Reads the quotas again if the catalog has changed.
    #[inline]
    pub(super) fn follow_catalog(&mut self) -> Result<()> {
        if self.shared.cluster.catalog_version() == self.quotas.catalog_version {
            return Ok(());
        }
        self.read_quotas()
    }

    #[cold]
    fn read_quotas(&mut self) -> Result<()> {
        let catalog = self.shared.cluster.catalog();
        self.quotas = self.shared.accounts.quotas(&catalog, self.info.role, self.info.database_id)?;
        self.settings.show_quotas(self.quotas.limits);
        Ok(())
    }

    /// Counts the first statement of `text`, and fails with 53400 if that exceeds a quota. Only sessions with a statement quota
    /// need to call this.
    pub(super) async fn count_statement(&mut self, text: &str) -> Result<()> {
        // In a failed transaction the statement is refused anyway, with the error that tells its client to roll back.
        if self.transaction.failed || is_exempt(text) {
            return Ok(());
        }
        if let Err(refusal) = self.quotas.take_statement() {
            tokio::time::sleep(REFUSAL_DELAY).await;
            return Err(refusal);
        }
        self.counted_statements += 1;
        Ok(())
    }

    /// Refunds the statements of a message that is forwarded, because the leader counts them instead.
    pub(super) fn uncount_statements(&mut self) {
        (0..std::mem::take(&mut self.counted_statements)).for_each(|_| self.quotas.give_back_statement());
    }

    /// The memory that the session reserves from.
    pub(super) fn memory(&self) -> &Arc<MemoryBudget> {
        &self.quotas.resources.memory
    }

    /// The memory for preparing a statement. Some drivers prepare COMMIT and ROLLBACK.
    pub(super) fn memory_to_prepare(&self, text: &str) -> &Arc<MemoryBudget> {
        if self.quotas.limits_memory() && is_exempt(text) {
            self.shared.cluster.memory()
        } else {
            self.memory()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_of_the_transaction_and_the_session_is_exempt() {
        for text in ["COMMIT", " /* select */ Rollback to a", ";end", "DEALLOCATE ALL", "", "-- ping"] {
            assert!(is_exempt(text), "{text}");
        }
        for text in ["select 1; commit", "/* commit */ (select 1)", "EXECUTE commit", "fetch 1 from c"] {
            assert!(!is_exempt(text), "{text}");
        }
    }
}
