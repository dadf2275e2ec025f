//! Resolves abandoned transactions. After a crash, it finishes the prepared transactions according to their decisions, and
//! discards the rows of those that were only staged.

use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::log::ReplicatedLog;
use crate::pause::pause;
use crate::proposer::Stamp;
use crate::replica::Replica;
use crate::requests::Outcome;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, Result, SqlState, TxnId};
use quiver_catalog::Table;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The delay between attempts to reach a group that does not respond.
const RETRY: Duration = Duration::from_millis(100);

/// The tables that a transaction has created or changed, in its own versions.
pub(crate) type OwnTables = Vec<(DatabaseId, Arc<Table>)>;

/// Resolves the transactions that no session will finish.
pub(crate) struct TxnRecovery {
    replica: Arc<Replica>,
    log: Arc<ReplicatedLog>,
    /// The running transactions of this process that have staged rows, with the tables that they have created or changed.
    /// Background maintenance needs those tables to read the staged rows.
    live_staged: Mutex<HashMap<TxnId, OwnTables>>,
}

impl TxnRecovery {
    pub(crate) fn new(replica: Arc<Replica>, log: Arc<ReplicatedLog>) -> TxnRecovery {
        TxnRecovery { replica, log, live_staged: Default::default() }
    }

    /// Keeps recovery away from a transaction until [`TxnRecovery::unregister`].
    pub(crate) fn register(&self, txn: TxnId, tables: OwnTables) {
        self.live_staged.lock().insert(txn, tables);
    }

    pub(crate) fn unregister(&self, txn: TxnId) {
        self.live_staged.lock().remove(&txn);
    }

    pub(crate) fn is_live(&self, txn: TxnId) -> bool {
        self.live_staged.lock().contains_key(&txn)
    }

    /// The tables that running transactions have created or changed.
    pub(crate) fn uncommitted_tables(&self) -> OwnTables {
        self.live_staged.lock().values().flatten().cloned().collect()
    }

    /// Finishes every transaction that an earlier leader began in this group, and forgets the decisions that the group has
    /// carried out.
    pub(crate) async fn recover(self: &Arc<Self>, group: &Arc<DataGroup>) -> Result<()> {
        for (txn, unresolved) in group.unresolved() {
            if self.is_live(txn) {
                continue;
            }
            if unresolved.prepared {
                self.resolve_prepared(group, txn).await?;
            } else {
                self.abort_staged(group, txn).await;
            }
        }
        let decisions = self.replica.meta.view().decisions;
        for (txn, _) in decisions.iter().filter(|(_, at)| **at == group.id) {
            if !group.is_prepared(*txn) {
                self.forget_decision(group, *txn).await?;
            }
        }
        Ok(())
    }

    /// Finishes a prepared transaction in the background, unless another task is doing so. Its session gave up before it knew the
    /// outcome.
    pub(crate) fn finish_abandoned(self: &Arc<Self>, group: &Arc<DataGroup>, txn: TxnId) {
        /// Keeps the transaction registered while this task finishes it, so that no other task starts to.
        struct Claim(Arc<TxnRecovery>, TxnId);
        impl Drop for Claim {
            fn drop(&mut self) {
                self.0.unregister(self.1);
            }
        }
        // The order of these checks matters: a session finishes its transaction before it unregisters it.
        if self.is_live(txn) || !group.is_prepared(txn) {
            return;
        }
        self.register(txn, Vec::new());
        let (claim, group) = (Claim(self.clone(), txn), group.clone());
        drop(tokio::spawn(async move {
            if let Err(error) = claim.0.resolve_prepared(&group, txn).await {
                tracing::warn!(
                    %error, %txn,
                    "transaction recovery: could not resolve a prepared transaction; the next leader or \
                     the next start will resolve it"
                );
            }
        }));
    }

    /// Determines whether a prepared transaction commits, makes that decision final, and carries it out.
    pub(crate) async fn resolve_prepared(&self, group: &Arc<DataGroup>, txn: TxnId) -> Result<Outcome> {
        let outcome = loop {
            if self.replica.meta.view().decisions.contains_key(&txn) {
                break Outcome::Done;
            }
            // This has the same request id as the deciding change. If that change came first, its outcome is returned.
            let refuse = Command { request: txn.0, ..Command::new(Kind::RefuseDecision, txn) };
            match self.log.propose_meta(&refuse, Stamp::any_term()).await {
                Ok(outcome) => break outcome,
                Err(error) if self.is_left_to_others(group) => return Err(self.undecided(error)),
                Err(error) => tracing::warn!(
                    %error, %txn,
                    "transaction recovery: could not determine the outcome of a prepared transaction; \
                     retrying"
                ),
            }
            pause(RETRY).await;
        };
        self.finish_prepared(group, txn, outcome).await?;
        Ok(outcome)
    }

    /// Carries out a decision. A decision to commit is retried until it succeeds, unless this node stops or loses its leadership.
    pub(crate) async fn finish_prepared(
        &self,
        group: &Arc<DataGroup>,
        txn: TxnId,
        outcome: Outcome,
    ) -> Result<()> {
        if outcome != Outcome::Done {
            self.abort_staged(group, txn).await;
            return Ok(());
        }
        while group.is_prepared(txn) {
            let commit = Command { staged: true, ..Command::new(Kind::Commit, txn) };
            match self.log.propose_data(group, &commit, Stamp::any_term().with_fresh_ts()).await {
                Ok(_) => break,
                Err(error) if self.is_left_to_others(group) => return Err(self.undecided(error)),
                Err(error) => tracing::warn!(
                    %error, %txn,
                    "transaction commit: could not apply a committed transaction to its data group; retrying"
                ),
            }
            pause(RETRY).await;
        }
        self.replica.crash_point("committed")?;
        // The transaction has committed even if this fails. The next leader removes a leftover decision.
        if let Err(error) = self.forget_decision(group, txn).await {
            tracing::warn!(
                %error, %txn,
                "transaction commit: could not remove the commit record of a finished transaction; the \
                 next leader will remove it"
            );
        }
        Ok(())
    }

    /// Whether the next leader has to finish the prepared transactions.
    fn is_left_to_others(&self, group: &DataGroup) -> bool {
        self.replica.is_stopping() || self.replica.meta.leader_term().is_err() || group.leader_term().is_err()
    }

    fn undecided(&self, cause: Error) -> Error {
        if self.replica.is_stopping() {
            return cause;
        }
        let message = "the outcome of the commit is unknown: the leader changed before it was decided";
        Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message).with_detail(cause.message().to_owned())
    }

    async fn forget_decision(&self, group: &DataGroup, txn: TxnId) -> Result<()> {
        let forget = Command::new(Kind::ForgetDecision, txn);
        // Reads of the past need to know by when the transaction's rows were visible.
        self.log.propose_meta(&forget, Stamp::any_term().with_ts(group.last_commit())).await.map(drop)
    }

    /// Discards the rows that a transaction staged. If that fails, the next recovery discards them.
    pub(crate) async fn abort_staged(&self, group: &Arc<DataGroup>, txn: TxnId) {
        let abort = Command::new(Kind::Abort, txn);
        if let Err(error) = self.log.propose_data(group, &abort, Stamp::any_term()).await {
            tracing::warn!(
                %error, %txn,
                "transaction rollback: could not discard the staged rows; they stay invisible, and the \
                 next recovery will discard them"
            );
        }
    }
}
