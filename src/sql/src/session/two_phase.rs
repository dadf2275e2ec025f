//! Answers the statements of two-phase commit as PostgreSQL does with its default `max_prepared_transactions` of 0. A transaction manager
//! relies on the failed PREPARE TRANSACTION to end the block, and on 42704 to learn that nothing is left to roll back.

use super::Session;
use super::run::Step;
use super::transaction::Block;
use quiver_base::{Error, Result, SqlState};

impl Session {
    /// Rolls the transaction back, and fails unless there was nothing to prepare.
    pub(super) async fn prepare_transaction(&mut self) -> Result<()> {
        let is_running = self.transaction.block != Block::None && !self.transaction.failed;
        self.warn_without_block();
        self.rollback().await;
        if is_running {
            let message = "prepared transactions are disabled";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("Quiver does not support PREPARE TRANSACTION."));
        }
        Ok(())
    }

    /// The error of COMMIT PREPARED or ROLLBACK PREPARED.
    pub(super) fn cannot_end_prepared(&self, verb: &str, id: &str, step: &Step) -> Error {
        if self.transaction.block == Block::Explicit || !step.alone {
            let message = format!("{verb} PREPARED cannot run inside a transaction block");
            return Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message);
        }
        let message = format!("prepared transaction with identifier \"{id}\" does not exist");
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    }
}
