//! Commits a transaction that has new indexes and waits until they are built.
//!
//! Indexes are built after the commit, so that writers are not locked out meanwhile. A cancel, a timeout or an error can therefore end the
//! wait of a transaction that has already committed. If that transaction did nothing but add indexes, they are dropped again and the client
//! gets the error. Otherwise the commit stands, and the client gets its command tag after a warning.

use super::Session;
use super::guard::{Watch, guarded};
use quiver_base::{DatabaseId, Error, IndexId, Result, SqlState};
use quiver_catalog::{CatalogEdit, ConstraintKind, Database, Table};
use quiver_cluster::{Cluster, NewIndex, Txn, TxnOptions};
use quiver_wire::connection::Connection;
use quiver_wire::notice::Notice;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the withdrawal of an index waits for the lock on its table.
const WITHDRAW_WAIT: Duration = Duration::from_secs(10);

impl Session {
    /// Commits a transaction that has changed the catalog, and builds its new indexes until `deadline`. After an error nothing of the
    /// transaction is left, unless the error is 08007.
    pub(super) async fn commit_and_build(
        &mut self,
        conn: &mut Connection,
        txn: Box<Txn>,
        deadline: Option<Instant>,
    ) -> Result<()> {
        let indexes = txn.new_indexes();
        if indexes.is_empty() {
            return txn.commit().await;
        }
        let can_withdraw = txn.only_adds_indexes();
        let watch = Watch { deadline, ..Watch::default() };
        // A cancel that arrives during the commit is remembered, and ends the wait that follows.
        self.info.interrupt.start(watch.clone());
        txn.commit().await?;
        let (cluster, database) = (self.shared.cluster.clone(), self.info.database_id);
        for index in &indexes {
            let built = cluster.maintenance().wait_indexed(database, index.table, index.id);
            let Err(error) = guarded(&mut conn.input, &self.info, &watch, built).await else { continue };
            if can_withdraw {
                match withdraw(&cluster, database, &indexes).await {
                    Ok(()) => return Err(error),
                    Err(cause) if cause.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN => {
                        return Err(cause);
                    }
                    Err(cause) => {
                        tracing::warn!(
                            index = index.name, %cause,
                            "index build: could not drop the index of an interrupted statement; the build \
                             continues in the background (use DROP INDEX to remove it)"
                        )
                    }
                }
            }
            self.notices.push(left_to_background(index, &error));
            break;
        }
        // A cancel that came too late for the wait must not stop the next statement of a pipeline.
        self.info.interrupt.finish();
        Ok(())
    }
}

fn left_to_background(index: &NewIndex, reason: &Error) -> Notice {
    let message = format!("stopped waiting for index \"{}\" to be built: {}", index.name, reason.message());
    let detail = "The transaction has committed. Its indexes are built in the background, and queries may be slow until then.";
    Notice { detail: Some(detail.to_owned()), ..Notice::warning(SqlState::WARNING, message) }
}

/// Drops the indexes in one transaction.
async fn withdraw(cluster: &Arc<Cluster>, database: DatabaseId, indexes: &[NewIndex]) -> Result<()> {
    let options = TxnOptions { lock_timeout: Some(WITHDRAW_WAIT), ..TxnOptions::default() };
    let mut txn = cluster.begin(database, options);
    loop {
        let edits = without_indexes(&txn.database(), indexes)?;
        let dropped = txn.edit(edits).await;
        if !txn.restart_if_catalog_changed().await? {
            dropped?;
            return txn.commit().await;
        }
    }
}

/// The edits that drop the indexes.
fn without_indexes(database: &Database, indexes: &[NewIndex]) -> Result<Vec<CatalogEdit>> {
    let is_new = |id: IndexId| indexes.iter().any(|index| index.id == id);
    // Other sessions have been able to see the indexes since the commit.
    let mut constraints = database.tables.values().flat_map(|table| &table.constraints);
    let dependent = constraints.find(|constraint| match &constraint.kind {
        ConstraintKind::ForeignKey(key) => is_new(key.index),
        other => other.own_index().is_some_and(is_new),
    });
    if let Some(constraint) = dependent {
        let message = format!("constraint \"{}\" depends on the index", constraint.name);
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    let tables: BTreeSet<_> = indexes.iter().map(|index| index.table).collect();
    let edits = tables.iter().filter_map(|id| database.tables.get(id)).map(|table| {
        let mut changed = Table::clone(table);
        changed.indexes.retain(|index| !is_new(index.id));
        changed.version += 1;
        CatalogEdit::PutTable(database.id, Arc::new(changed))
    });
    Ok(edits.collect())
}
