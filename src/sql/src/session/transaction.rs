//! The session's transaction: implicit around a query string or a pipeline, explicit between BEGIN and COMMIT, failed after an
//! error until ROLLBACK.

use super::Session;
use super::guard::guarded;
use crate::system_time::past_transaction;
use quiver_analyzer::constraints::PendingChecks;
use quiver_backends::{SessionInfo, Stop, current_role, is_superuser};
use quiver_base::Isolation;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Catalog;
use quiver_cluster::{Savepoint, Txn, TxnOptions, Undoable};
use quiver_parser::SystemTime;
use quiver_parser::session_command::{SessionCommand, TransactionModes, isolation_named};
use quiver_settings::{Holder, SetScope};
use quiver_wire::connection::Connection;
use quiver_wire::notice::Notice;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A session's transaction state.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// The open transaction. It is also `None` in a failed block that has no savepoint to roll back to.
    pub txn: Option<Box<Txn>>,
    pub(super) block: Block,
    pub(super) failed: bool,
    savepoints: Vec<SavepointOfName>,
    /// Whether a query has run, after which the isolation level cannot change.
    pub(super) queried: bool,
    /// The checks that are deferred to the end of the transaction.
    pub(super) pending: PendingChecks,
    /// The deadline of the statement that ends an implicit transaction: building the indexes counts towards its timeout.
    pub(super) commit_deadline: Option<tokio::time::Instant>,
    /// Ends the session if the transaction lasts too long.
    limit: Option<TimeLimit>,
}

/// Enforces transaction_timeout while the transaction is open.
#[derive(Debug)]
struct TimeLimit {
    info: Arc<SessionInfo>,
    task: tokio::task::AbortHandle,
}

impl TimeLimit {
    fn begin(info: &Arc<SessionInfo>, limit: Duration) -> TimeLimit {
        let late = info.clone();
        let task = tokio::spawn(async move {
            tokio::time::sleep(limit).await;
            late.interrupt.request(Stop::TransactionTimeout);
        });
        TimeLimit { info: info.clone(), task: task.abort_handle() }
    }
}

impl Drop for TimeLimit {
    fn drop(&mut self) {
        self.task.abort();
        self.info.interrupt.forget_transaction();
    }
}

/// A savepoint of the session.
#[derive(Debug)]
struct SavepointOfName {
    name: String,
    savepoint: Savepoint,
    /// The position in the transaction-level advisory locks when the savepoint was set.
    advisory: usize,
    /// The deferred checks and SET CONSTRAINTS modes when the savepoint was set.
    pending: PendingChecks,
}

/// The kind of transaction block, which determines what ends the transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Block {
    /// No transaction is open.
    #[default]
    None,
    /// Ends with the query string or at Sync.
    Implicit,
    /// Ends with COMMIT or ROLLBACK.
    Explicit,
}

impl Transaction {
    /// The transaction status byte of ReadyForQuery.
    pub(super) fn status(&self) -> u8 {
        match self.block {
            Block::Explicit if self.failed => b'E',
            Block::Explicit => b'T',
            _ => b'I',
        }
    }

    /// Whether it is an implicit transaction that has changed the catalog.
    pub(super) fn is_implicit_ddl(&self) -> bool {
        self.block == Block::Implicit && self.txn.as_ref().is_some_and(|txn| txn.has_edits())
    }

    /// How many savepoints are open.
    pub(super) fn depth(&self) -> usize {
        self.savepoints.len()
    }

    /// The names of the open savepoints, outermost first.
    pub(super) fn savepoint_names(&self) -> Vec<String> {
        self.savepoints.iter().map(|savepoint| savepoint.name.clone()).collect()
    }
}

/// The error for a statement in a failed transaction block (25P02).
pub(super) fn aborted() -> Error {
    Error::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

impl Session {
    /// Opens an implicit transaction if none is open.
    pub(super) fn ensure_transaction(&mut self) -> Result<&mut Txn> {
        if self.transaction.failed {
            return Err(aborted());
        }
        if self.transaction.txn.is_none() {
            self.open(Block::Implicit, TransactionModes::default())?;
        }
        self.transaction
            .txn
            .as_deref_mut()
            .ok_or_else(|| Error::internal("a transaction that was just opened is gone"))
    }

    /// Opens a transaction. None may be open yet.
    pub(super) fn open(&mut self, block: Block, modes: TransactionModes) -> Result<()> {
        self.info.begin_transaction();
        self.settings.begin();
        let (isolation, read_only) = self.record_modes(modes)?;
        let lock_timeout = self.settings.timeout("lock_timeout");
        let (session, reads) = (self.info.owner(), self.reads());
        let options = TxnOptions { isolation, read_only, lock_timeout, session, reads };
        let txn = self.shared.cluster.begin(self.info.database_id, options);
        let mut txn =
            txn.with_undoable(self.info.mailbox.clone()).with_temporary_space(self.temporary.clone());
        self.info.set_transaction(&txn);
        if self.quotas.limits_memory() {
            txn.reserve_from(&self.quotas.resources.memory);
        }
        self.transaction = Transaction { txn: Some(Box::new(txn)), block, ..Transaction::default() };
        self.limit_transaction();
        Ok(())
    }

    /// Records the modes of the transaction in the settings. Returns its isolation level, and whether it is read-only.
    fn record_modes(&self, modes: TransactionModes) -> Result<(Isolation, bool)> {
        let (isolation, isolation_name) = match modes.isolation {
            Some(isolation) => isolation,
            None => self.settings.with("default_transaction_isolation", isolation_named)?,
        };
        let read_only =
            modes.read_only.unwrap_or_else(|| self.settings.is_on("default_transaction_read_only"));
        let read_only_name = if read_only { "on" } else { "off" };
        for (name, value) in
            [("transaction_isolation", isolation_name), ("transaction_read_only", read_only_name)]
        {
            // The values rarely change, and skipping the update keeps everything that is cached from the settings valid.
            if !self.settings.with(name, |kept| kept == value) {
                self.settings.set(name, value, SetScope::Local)?;
            }
        }
        if let Some(deferrable) = modes.deferrable {
            self.settings.set(
                "transaction_deferrable",
                if deferrable { "on" } else { "off" },
                SetScope::Local,
            )?;
        }
        Ok((isolation, read_only))
    }

    /// Starts or stops the timer for transaction_timeout. A running timer is not restarted, as in PostgreSQL.
    pub(super) fn limit_transaction(&mut self) {
        let limit =
            self.settings.timeout("transaction_timeout").filter(|_| self.transaction.block != Block::None);
        match limit {
            Some(limit) if self.transaction.limit.is_none() => {
                self.transaction.limit = Some(TimeLimit::begin(&self.info, limit));
            }
            Some(_) => {}
            None => self.transaction.limit = None,
        }
    }

    /// BEGIN.
    pub(super) fn begin(&mut self, modes: TransactionModes) -> Result<()> {
        match self.transaction.block {
            Block::None => self.open(Block::Explicit, modes),
            Block::Implicit => {
                self.transaction.block = Block::Explicit;
                self.set_modes(modes)
            }
            Block::Explicit => {
                self.notices.push(Notice::warning(
                    SqlState::ACTIVE_SQL_TRANSACTION,
                    "there is already a transaction in progress",
                ));
                self.set_modes(modes)
            }
        }
    }

    /// SET TRANSACTION: the isolation level can change until the first query.
    pub(super) fn set_modes(&mut self, modes: TransactionModes) -> Result<()> {
        if modes == TransactionModes::default() {
            return Ok(());
        }
        let current = self.settings.with("transaction_isolation", str::to_owned);
        let is_new_level = modes.isolation.is_some_and(|(_, name)| name != current);
        let was_read_only = self.settings.is_on("transaction_read_only");
        let widens = was_read_only && modes.read_only == Some(false);
        if self.transaction.queried && (is_new_level || widens) {
            let what = if is_new_level {
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            } else {
                "transaction read-write mode must be set before any query"
            };
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, what));
        }
        let has_savepoints = !self.transaction.savepoints.is_empty();
        if has_savepoints && (is_new_level || widens) {
            let what = match is_new_level {
                true => "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction",
                false => "cannot set transaction read-write mode inside a read-only transaction",
            };
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, what));
        }
        if self.transaction.queried || has_savepoints {
            // Statements that write look at the setting, which a rollback to a savepoint restores.
            if modes.read_only == Some(true) {
                self.settings.set("transaction_read_only", "on", SetScope::Local)?;
            }
            return Ok(());
        }
        let modes = TransactionModes {
            isolation: match modes.isolation {
                Some(isolation) => Some(isolation),
                None => Some(isolation_named(&current)?),
            },
            read_only: modes.read_only.or(Some(was_read_only)),
            deferrable: modes.deferrable,
        };
        let (isolation, read_only) = self.record_modes(modes)?;
        self.ensure_transaction()?.set_modes(isolation, read_only);
        Ok(())
    }

    /// SET TRANSACTION SNAPSHOT.
    pub(super) fn import_snapshot(&mut self, id: &str) -> Result<()> {
        self.ensure_transaction()?;
        if self.transaction.queried || self.transaction.depth() > 0 {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION SNAPSHOT must be called before any query",
            ));
        }
        if self.settings.with("transaction_isolation", isolation_named)?.0 == Isolation::ReadCommitted {
            let message =
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let snapshot = self.info.exported_snapshot(id)?;
        if snapshot.is_historical() {
            return Err(Error::unsupported("importing the snapshot of a transaction with AS OF SYSTEM TIME"));
        }
        self.ensure_transaction()?.import_snapshot(snapshot);
        self.transaction.queried = true;
        Ok(())
    }

    /// Makes the open transaction read as of a past time.
    pub(super) async fn read_as_of(&mut self, conn: &mut Connection, time: &SystemTime) -> Result<()> {
        if self.transaction.queried || self.transaction.depth() > 0 {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "AS OF SYSTEM TIME must be set before any query",
            ));
        }
        let (watch, info) = (self.watch(), self.info.clone());
        let mut ctx = self.context(&watch, true)?;
        let past = async {
            ctx.begin_statement().await?;
            past_transaction(&mut ctx, time, &[], &[]).await
        };
        let past = guarded(&mut conn.input, &info, &watch, Box::pin(past)).await?;
        (self.transaction.txn, self.transaction.queried) = (Some(past), true);
        Ok(())
    }

    /// Commits and returns the command tag, which is ROLLBACK for a failed block. Waits until the transaction's new indexes are
    /// built.
    pub(super) async fn commit(&mut self, conn: &mut Connection) -> Result<&'static str> {
        if self.transaction.failed {
            self.rollback().await;
            return Ok("ROLLBACK");
        }
        self.check_deferred(conn).await?;
        let mut held = self.hold_cursors(conn).await;
        if held.is_ok() && self.transaction.txn.as_ref().is_some_and(|txn| txn.has_edits()) {
            held = Box::pin(self.drop_on_commit()).await;
        }
        let Some(txn) = self.transaction.txn.take() else {
            return Ok("COMMIT");
        };
        self.seen = self.seen.max(txn.last_cut());
        // A session that began on a follower writes locally once that node becomes the leader.
        let writes_here = self.follower.is_some() && txn.has_writes();
        // A commit that builds indexes may take minutes, for which other notifications must not wait.
        let has_edits = txn.has_edits();
        let notifying =
            if has_edits { None } else { self.shared.backends.channels.begin_commit(&self.info.mailbox) };
        let committed = match held {
            Ok(()) if !txn.has_writes() => {
                drop(txn);
                Ok(())
            }
            // Boxed: every statement would otherwise copy these large futures.
            Ok(()) if has_edits => {
                let deadline = self.transaction.commit_deadline.or_else(|| self.deadline());
                Box::pin(self.commit_and_build(conn, txn, deadline)).await
            }
            Ok(()) => Box::pin(txn.commit()).await,
            Err(error) => {
                Box::pin(txn.rollback()).await;
                Err(error)
            }
        };
        if committed.is_ok()
            && let Some(commit) =
                notifying.or_else(|| self.shared.backends.channels.begin_commit(&self.info.mailbox))
        {
            commit.succeed();
        }
        if writes_here {
            self.seen = self.seen.max(self.shared.cluster.read_snapshots().seen_now(self.info.database_id));
        }
        self.end(committed.is_ok()).await;
        committed.map(|()| "COMMIT")
    }

    async fn drop_on_commit(&mut self) -> Result<()> {
        let watch = self.watch();
        crate::ddl::temporary::drop_on_commit(&mut self.context(&watch, true)?).await
    }

    /// DISCARD TEMP.
    pub(super) async fn discard_temporary(&mut self) -> Result<()> {
        let watch = self.watch();
        self.ensure_transaction()?;
        let mut ctx = self.context(&watch, true)?;
        if !ctx.txn.database().has_temporary_schema() {
            return Ok(());
        }
        ctx.begin_statement().await?;
        crate::ddl::discard_temporary(&mut ctx).await?;
        self.transaction.queried = true;
        Ok(())
    }

    /// ROLLBACK.
    pub(super) async fn rollback(&mut self) {
        if let Some(txn) = self.transaction.txn.take() {
            self.seen = self.seen.max(txn.last_cut());
            Box::pin(txn.rollback()).await;
        }
        if self.transaction.block != Block::None {
            self.end(false).await;
        }
    }

    async fn end(&mut self, committed: bool) {
        self.info.counts.ended(committed);
        self.info.mailbox.truncate(0);
        self.info.withdraw_snapshots();
        self.info.advisory.lock().await.back_to(0);
        self.transaction = Transaction::default();
        self.settings.end(committed);
        self.portals.retain(|_, portal| portal.is_held());
    }

    /// Handles an error: rolls back an implicit transaction, or marks a block as failed until ROLLBACK or ROLLBACK TO SAVEPOINT.
    pub(super) async fn fail(&mut self) {
        // The next message of a pipeline may have arrived while this one ran, so it must not reuse this one's read snapshot.
        self.since = Instant::now();
        match self.transaction.block {
            Block::None => {}
            Block::Implicit => self.rollback().await,
            Block::Explicit => self.fail_block().await,
        }
    }

    async fn fail_block(&mut self) {
        self.transaction.failed = true;
        let depth = self.transaction.depth();
        self.portals.retain(|_, portal| portal.is_held() || portal.depth < depth);
        // Locks are released immediately, as in PostgreSQL.
        let kept = self.transaction.savepoints.last().map_or(0, |last| last.advisory);
        self.info.advisory.lock().await.back_to(kept);
        match (self.transaction.savepoints.last(), &mut self.transaction.txn) {
            (Some(last), Some(txn)) => txn.rollback_to(last.savepoint),
            _ => {
                if let Some(txn) = self.transaction.txn.take() {
                    self.seen = self.seen.max(txn.last_cut());
                    Box::pin(txn.rollback()).await;
                }
            }
        }
    }

    /// SAVEPOINT.
    pub(super) async fn savepoint(&mut self, name: String) -> Result<()> {
        self.require_block("SAVEPOINT")?;
        let savepoint = self.ensure_transaction()?.savepoint();
        let advisory = self.info.advisory.lock().await.position();
        let pending = self.transaction.pending.clone();
        self.transaction.savepoints.push(SavepointOfName { name, savepoint, advisory, pending });
        self.settings.savepoint();
        Ok(())
    }

    /// RELEASE SAVEPOINT.
    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        self.require_block("RELEASE SAVEPOINT")?;
        if self.transaction.failed {
            return Err(aborted());
        }
        let index = self.find_savepoint(name)?;
        if let Some(txn) = &mut self.transaction.txn {
            // While a savepoint is kept, everything written stays in memory.
            txn.release(self.transaction.savepoints[index].savepoint);
        }
        self.transaction.savepoints.truncate(index);
        self.settings.release(index + 1);
        for portal in self.portals.values_mut().filter(|portal| !portal.is_held()) {
            portal.depth = portal.depth.min(index);
        }
        Ok(())
    }

    /// Runs ROLLBACK TO SAVEPOINT, which also recovers a failed block.
    pub(super) async fn rollback_to(&mut self, name: &str) -> Result<()> {
        self.require_block("ROLLBACK TO SAVEPOINT")?;
        let index = self.find_savepoint(name)?;
        let SavepointOfName { savepoint, advisory, pending, .. } = &self.transaction.savepoints[index];
        let (savepoint, advisory) = (*savepoint, *advisory);
        self.transaction.pending = pending.clone();
        self.info.advisory.lock().await.back_to(advisory);
        if let Some(txn) = &mut self.transaction.txn {
            txn.rollback_to(savepoint);
        }
        self.transaction.savepoints.truncate(index + 1);
        self.transaction.failed = false;
        self.settings.rollback_to(index + 1);
        self.portals.retain(|_, portal| portal.is_held() || portal.depth <= index);
        Ok(())
    }

    fn find_savepoint(&self, name: &str) -> Result<usize> {
        let found = self.transaction.savepoints.iter().rposition(|known| known.name == name);
        found.ok_or_else(|| {
            Error::new(SqlState::INVALID_SAVEPOINT, format!("savepoint \"{name}\" does not exist"))
        })
    }

    /// Fails with 25P01 outside a transaction block.
    pub(super) fn require_block(&self, what: &str) -> Result<()> {
        if self.transaction.block == Block::Explicit {
            return Ok(());
        }
        Err(Error::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            format!("{what} can only be used in transaction blocks"),
        ))
    }

    /// Warns that COMMIT or ROLLBACK has no effect outside a transaction block.
    pub(super) fn warn_without_block(&mut self) {
        if self.transaction.block != Block::Explicit {
            self.notices.push(Notice::warning(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "there is no transaction in progress",
            ));
        }
    }
}

impl Session {
    /// The catalog as the session's transaction sees it.
    pub(super) fn visible_catalog(&self) -> Arc<Catalog> {
        match &self.transaction.txn {
            Some(txn) => txn.catalog(),
            None => self.temporary.laid_over(&self.shared.cluster.catalog()),
        }
    }

    /// On a follower, a command that looks a role or a quota up needs a catalog as new as a query would read.
    pub(super) async fn read_catalog_for(
        &mut self,
        conn: &mut Connection,
        command: &SessionCommand,
    ) -> Result<()> {
        let looks_up = match command {
            SessionCommand::SetRole { name, .. } | SessionCommand::SetAuthorization { name, .. } => {
                name.is_some()
            }
            SessionCommand::Set { name, .. } => {
                ["role", "session_authorization"].iter().any(|it| name.eq_ignore_ascii_case(it))
            }
            SessionCommand::Show(name) => Holder::of_setting(&name.to_ascii_lowercase()).is_some(),
            _ => false,
        };
        if !looks_up {
            return Ok(());
        }
        self.read_catalog(conn).await?;
        self.follow_catalog()
    }

    /// On a follower, makes [`Self::visible_catalog`] as new as a query would read it.
    pub(super) async fn read_catalog(&mut self, conn: &mut Connection) -> Result<()> {
        if self.follower.is_none() || self.shared.cluster.leadership().is_serving() {
            return Ok(());
        }
        let (reads, watch, info) = (self.reads(), self.watch(), self.info.clone());
        let txn = self.ensure_transaction()?;
        txn.set_reads(reads);
        Box::pin(guarded(&mut conn.input, &info, &watch, txn.begin_statement())).await
    }

    /// Updates `is_superuser` to match the session's current role.
    pub(super) fn refresh_superuser(&self) {
        let catalog = self.visible_catalog();
        let superuser = is_superuser(&catalog, current_role(&catalog, &self.settings));
        let value = if superuser { "on" } else { "off" };
        if self.settings.show("is_superuser").is_ok_and(|shown| shown != value) {
            self.settings.put_identity("is_superuser", value, SetScope::Session);
        }
    }
}
