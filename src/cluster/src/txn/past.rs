//! Lets a transaction read its database as of an earlier time (AS OF SYSTEM TIME).

use super::edits::own_version;
use super::{Txn, TxnOptions};
use crate::oracle::clock;
use crate::pause::pause;
use quiver_base::{Error, GroupId, Result, SqlState, TableId, Timestamp};
use quiver_catalog::{Catalog, RETENTION_SETTING, RowsVisible};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// By how many microseconds the clock of an earlier leader may have been ahead of this node's.
const CLOCK_OFFSET_MAX: u64 = 1_000_000;
/// The pause while commits that have their timestamps are still being applied.
const APPLY_POLL: Duration = Duration::from_millis(1);

/// The state that a transaction needs to keep its view of the past under the current access rules.
#[derive(Debug)]
pub(super) struct Reading {
    time: Timestamp,
    /// The version of the current catalog whose rules apply.
    version: u64,
}

impl Txn {
    /// A read-only transaction that sees the rows and the catalog as of a time, given in microseconds since 1970. It can run only
    /// on the leader, whose merges keep the rows that it reads.
    pub async fn as_of(&self, time_us: i64) -> Result<Txn> {
        let (group, mut time) = (&self.group, Timestamp(time_us.max(0).cast_unsigned()));
        self.cluster.leadership.wait_readable(group).await?;
        if time > clock() {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "AS OF SYSTEM TIME cannot be in the future",
            )
            .with_detail(format!("The history ends at {}.", shown(clock()))));
        }
        if group.last_commit().0 > clock().0 + CLOCK_OFFSET_MAX {
            let message = "cannot run AS OF SYSTEM TIME while the system clock is behind the last commit";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(format!("The last commit was at {}.", shown(group.last_commit()))));
        }
        // The lease comes before the check of the retention, so that nothing is removed after that check.
        let _lease = group.leases.take(|| time.min(group.last_commit()));
        let is_retained =
            |it: &Catalog| it.pasts.get(&self.database_id).is_some_and(|it| time >= it.start(clock()));
        if is_retained(&self.cluster.catalog()) {
            self.close_time(GroupId::META, time).await?;
            self.close_time(group.id, time).await?;
        }
        let mut resolved = Vec::new();
        let (catalog, version, read_ts) = 'attempt: loop {
            let mut applied = group.last_commit();
            let catalog = self.cluster.catalog();
            let past = catalog.pasts.get(&self.database_id).ok_or_else(|| self.not_retained(None))?;
            if time < past.start(clock()) {
                return Err(self.not_retained(Some(past.start(clock()))));
            }
            // A time within a commit of both DDL and rows moves to the end of that commit, for which a statement would have
            // waited.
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
            break (catalog.as_of(self.database_id, time), catalog.version, time.min(applied));
        };
        let options = TxnOptions { read_only: true, session: 0, ..self.options };
        let mut reader = Txn::new(self.cluster.clone(), self.database_id, options);
        (reader.is_reader, reader.has_snapshot, reader.clock_us) = (true, true, time_us);
        reader.lease = Arc::new(group.leases.take(|| read_ts));
        reader.undoable.clone_from(&self.undoable);
        reader.past = Some(Box::new(Reading { time, version }));
        reader.see_past(catalog)?;
        Ok(reader)
    }

    /// Returns once a group has applied every commit with a timestamp up to `time`, and can get no further one.
    async fn close_time(&self, group: GroupId, time: Timestamp) -> Result<()> {
        let (raft, oracle) =
            (self.cluster.replica.proposer.raft()?, self.cluster.replica.proposer.oracle.clone());
        let next_index = Arc::new(AtomicU64::new(0));
        let found = next_index.clone();
        // The closure runs between two appends, where commits get their timestamps. It appends nothing.
        raft.propose_with(group, move |slot| {
            oracle.raise_commits(time);
            found.store(slot.index.0, Ordering::Release);
            None
        })
        .await?;
        while raft
            .applied_index(group)
            .is_some_and(|applied| applied.0 + 1 < next_index.load(Ordering::Acquire))
        {
            self.group.leader_term().and(self.cluster.replica.meta.leader_term())?;
            pause(APPLY_POLL).await;
        }
        Ok(())
    }

    /// Applies the changes to privileges, policies and roles since the last statement of a transaction that reads the past.
    pub(super) fn follow_current_rules(&mut self) -> Result<()> {
        let Some(reading) = &mut self.past else { return Ok(()) };
        let (id, time, now) = (self.database_id, reading.time, self.cluster.catalog());
        let catalog = if std::mem::replace(&mut reading.version, now.version) == now.version {
            if self.undecidable_tables(&self.base) == self.base.undecidable {
                return Ok(());
            }
            self.base.with_edits(&[])
        } else if now.pasts.get(&id).is_some_and(|past| time >= past.start(clock())) {
            now.as_of(id, time)
        } else {
            self.base.under_rules_of(id, &now, &now)
        };
        self.see_past(catalog)
    }

    fn see_past(&mut self, catalog: Catalog) -> Result<()> {
        let catalog = own_version(Catalog { undecidable: self.undecidable_tables(&catalog), ..catalog });
        self.snapshot_catalog = Some(catalog.clone());
        self.rebase(catalog)
    }

    /// The tables whose policies consult a table that has changed since the time that is read. Its old rows might grant what its
    /// current rows deny.
    fn undecidable_tables(&self, then: &Catalog) -> Vec<TableId> {
        let (id, now) = (self.database_id, self.cluster.catalog());
        let Some((old, new)) = then.databases.get(&id).zip(now.databases.get(&id)) else { return Vec::new() };
        let has_changed = |table: &TableId| {
            let shards = |database: &quiver_catalog::Database| -> Vec<_> {
                let leaves = database.tables.get(table).map(|table| database.leaves(table));
                leaves.into_iter().flatten().flat_map(|leaf| leaf.shards.clone()).collect()
            };
            let before = shards(old);
            let mut stored = before.iter().filter_map(|shard| self.group.shard(*shard));
            before != shards(new) || stored.any(|shard| shard.has_changed_since(self.lease.read_ts))
        };
        let protected = old.tables.values().filter(|table| table.row_security.enabled);
        protected
            .filter(|table| old.consulted_by(table).iter().any(has_changed))
            .map(|table| table.id)
            .collect()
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
