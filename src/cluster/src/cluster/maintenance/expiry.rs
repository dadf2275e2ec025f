//! Deletes expired rows in the background, on the leader. Each batch is an ordinary transaction, and nothing is remembered
//! between batches, so a restart or a change of leader only delays the work. Merges then free the space, as after any DELETE.

use crate::{Cluster, TxnOptions};
use quiver_base::{DatabaseId, Result, SqlState, TableId};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The pause after a pass over all tables that has left no backlog.
const PAUSE: Duration = Duration::from_secs(1);
/// The most rows that one transaction deletes.
const BATCH_ROWS: usize = 8_192;
/// A table that DDL has locked for longer than this waits for the next pass.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);
/// Failures are logged at most this often.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Runs one pass over the tables at a time.
#[derive(Debug, Default)]
pub(super) struct ExpiryPasses(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The tables with a time to live, and the version of the catalog in which they were found.
    tables: Vec<(DatabaseId, TableId)>,
    catalog_version: Option<u64>,
    ended_at: Option<Instant>,
    warned_at: Option<Instant>,
}

impl ExpiryPasses {
    /// Starts a pass, unless one is running or has just ended.
    pub(super) fn start_if_due(&self, cluster: &Arc<Cluster>) {
        let Ok(mut state) = self.0.clone().try_lock_owned() else { return };
        if state.ended_at.is_some_and(|ended| ended.elapsed() < PAUSE) {
            return;
        }
        state.find_tables(cluster);
        state.ended_at = Some(Instant::now());
        if state.tables.is_empty() {
            return;
        }
        let cluster = cluster.clone();
        drop(tokio::spawn(async move {
            while state.pass(&cluster).await {
                state.find_tables(&cluster);
            }
            state.ended_at = Some(Instant::now());
        }));
    }

    /// Waits for the running pass, which ends after its current batch once the node stops.
    pub(super) async fn finish(&self) {
        drop(self.0.lock().await);
    }
}

impl State {
    fn find_tables(&mut self, cluster: &Cluster) {
        let catalog = cluster.catalog();
        if self.catalog_version.replace(catalog.version) == Some(catalog.version) {
            return;
        }
        self.tables.clear();
        for database in catalog.databases.values() {
            let expiring = database.tables.values().filter(|table| table.is_expiring());
            self.tables.extend(expiring.map(|table| (database.id, table.id)));
        }
    }

    /// Deletes one batch of each table, so that a large backlog does not hold up other tables. Returns whether a backlog is left.
    async fn pass(&mut self, cluster: &Arc<Cluster>) -> bool {
        let mut has_backlog = false;
        for (database, table) in &self.tables {
            if !cluster.leadership.is_serving() || cluster.scheduler.is_stopping() {
                return false;
            }
            match delete_batch(cluster, *database, *table).await {
                Ok(deleted) => has_backlog |= deleted > BATCH_ROWS / 2,
                Err(error) if is_routine(error.state()) => {}
                Err(_) if self.warned_at.is_some_and(|warned| warned.elapsed() < WARN_EVERY) => {}
                Err(error) => {
                    self.warned_at = Some(Instant::now());
                    cluster.metrics.note_job_failure();
                    tracing::warn!(
                        %table, %error,
                        "row expiration: could not delete expired rows; retrying later"
                    );
                }
            }
        }
        has_backlog
    }
}

/// Whether a batch has failed because of concurrent DDL, a change of leader, or the start or the end of the process.
fn is_routine(state: SqlState) -> bool {
    matches!(
        state,
        SqlState::LOCK_NOT_AVAILABLE
            | SqlState::SERIALIZATION_FAILURE
            | SqlState::CANNOT_CONNECT_NOW
            | SqlState::ADMIN_SHUTDOWN
    )
}

async fn delete_batch(cluster: &Arc<Cluster>, database: DatabaseId, table: TableId) -> Result<usize> {
    let mut txn =
        cluster.begin(database, TxnOptions { lock_timeout: Some(LOCK_TIMEOUT), ..TxnOptions::default() });
    txn.begin_statement().await?;
    let Some(table) = txn.database().tables.get(&table).cloned() else { return Ok(0) };
    let deleted = txn.delete_some_expired(&table, BATCH_ROWS).await?;
    if deleted > 0 {
        txn.commit().await?;
    }
    Ok(deleted)
}
