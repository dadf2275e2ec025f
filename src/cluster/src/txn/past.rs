//! Lets a transaction read its database as it was at a time.

use super::edits::own_version;
use super::{Txn, TxnOptions};
use crate::RETENTION_SETTING;
use crate::catalog::RowsVisible;
use crate::oracle::clock;
use quiver_base::{Error, Result, SqlState, Timestamp};
use std::sync::Arc;

/// By how many microseconds the clock of an earlier leader may have been ahead of this node's.
const CLOCK_OFFSET_MAX: u64 = 1_000_000;

impl Txn {
    /// A read-only transaction that sees the rows and the catalog of a time, given in microseconds since 1970. It exists only on the
    /// leader, whose merges wait for it.
    pub async fn as_of(&self, time_us: i64) -> Result<Txn> {
        let (group, mut time) = (&self.group, Timestamp(time_us.max(0).cast_unsigned()));
        self.cluster.wait_readable(group).await?;
        if time > clock() {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "AS OF SYSTEM TIME cannot be in the future",
            ));
        }
        if group.last_commit().0 > clock().0 + CLOCK_OFFSET_MAX {
            let message = "cannot run AS OF SYSTEM TIME while the system clock is behind the last commit";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(format!("The last commit was at {}.", shown(group.last_commit()))));
        }
        // The lease comes before the check of the retention, so that nothing is removed after that check.
        let _lease = group.leases.take(|| time.min(group.last_commit()));
        let mut resolved = Vec::new();
        let (catalog, read_ts) = 'attempt: loop {
            let mut applied = group.last_commit();
            let catalog = self.cluster.catalog();
            let past = catalog.pasts.get(&self.database_id).ok_or_else(|| self.not_retained(None))?;
            if time < past.start(clock()) {
                return Err(self.not_retained(Some(past.start(clock()))));
            }
            // A time within a commit of both DDL and rows moves to the end of that commit, for which a statement would have waited.
            for at in 0..past.changes.len() {
                let rows = match past.changes[at].rows {
                    _ if past.changes[at].at > time => break,
                    RowsVisible::At(rows) => rows,
                    RowsVisible::After(txn) if resolved.contains(&txn) => applied,
                    RowsVisible::After(txn) => {
                        group.wait_resolved(txn).await;
                        resolved.push(txn);
                        continue 'attempt;
                    }
                };
                (time, applied) = (time.max(rows), applied.max(rows));
            }
            break (own_version(catalog.as_of(self.database_id, time)), time.min(applied));
        };
        let options = TxnOptions { read_only: true, session: 0, ..self.options };
        let mut reader = Txn::new(self.cluster.clone(), self.database_id, options);
        (reader.is_reader, reader.has_snapshot, reader.clock_us) = (true, true, time_us);
        reader.lease = Arc::new(group.leases.take(|| read_ts));
        reader.undoable.clone_from(&self.undoable);
        reader.snapshot_catalog = Some(catalog.clone());
        reader.rebase(catalog)?;
        Ok(reader)
    }

    fn not_retained(&self, start: Option<Timestamp>) -> Error {
        let detail = match start {
            Some(start) => format!("The earliest time that can be read is {}.", shown(start)),
            None => format!("Database \"{}\" retains no history.", self.database.name),
        };
        Error::new(SqlState::SNAPSHOT_TOO_OLD, "AS OF SYSTEM TIME is before the retained history")
            .with_detail(detail)
            .with_hint(format!(
                "ALTER DATABASE name SET {RETENTION_SETTING} sets how long later changes are retained."
            ))
    }
}

fn shown(time: Timestamp) -> String {
    chrono::DateTime::from_timestamp_micros(time.0.cast_signed()).unwrap_or_default().to_string()
}
