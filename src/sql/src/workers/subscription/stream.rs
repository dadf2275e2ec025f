//! Reads the publisher's stream, and decides when to commit and what to acknowledge.
//!
//! A local transaction takes as many whole transactions of the publisher as have arrived, so a backlog is applied in large batches and
//! a single transaction at once. Only a position that has been committed here is acknowledged.

use super::changes::{Changes, Tuple};
use super::{Apply, Caution, RESYNC, is_transient};
use crate::publisher::{Publisher, quoted, subscribed};
use crate::workers::keys::fires_in_replica;
use bytes::{Buf, Bytes};
use futures::FutureExt;
use pg_walstream::{ColumnData, ColumnInfo, LogicalReplicationMessage as Message, LogicalReplicationParser};
use quiver_backends::{now_us, show_lsn};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::SubscribedTable;
use quiver_functions::quote_literal;
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

/// The changes that are combined in memory before they are written, in bytes.
const PENDING_BYTES_MAX: usize = 8 << 20;
/// What a change takes in memory beside its message.
const CHANGE_BYTES: usize = 256;
/// A local transaction ends at the next commit of the publisher once it is this old.
const BATCH_TIME_MAX: Duration = Duration::from_millis(250);
/// The time between reports to the publisher, and between commits that only move the position.
const REPORT: Duration = Duration::from_secs(1);
const IDLE_COMMIT: Duration = Duration::from_secs(5);
/// How long the publisher may be silent although it is asked for replies.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// From 1970 to 2000, where the publisher's times begin.
const EPOCH_US: i64 = 946_684_800_000_000;

/// A table as the publisher has last described it.
struct Relation<'a> {
    table: &'a SubscribedTable,
    /// Its present name on the publisher, as SQL.
    source: String,
    columns: Vec<ColumnInfo>,
    has_full_identity: bool,
    /// It is made for the first change, and again after the local catalog has changed.
    changes: Option<Changes>,
    /// Whether a local trigger must see each change.
    has_triggers: bool,
}

pub(super) struct Stream<'a> {
    apply: Apply<'a>,
    publisher: Publisher,
    parser: LogicalReplicationParser,
    /// The subscribed tables, by their oids on the publisher.
    relations: HashMap<u32, Relation<'a>>,
    /// The position of the commit of the transaction that is being read.
    reading: Option<u64>,
    /// All transactions before this position have been read, and the publisher's time of it.
    position: (u64, i64),
    /// When the local transaction began, if one is open.
    open_since: Option<Instant>,
    /// The position of the snapshot from which the open transaction has copied tables, and their ids.
    copied: Option<(u64, BTreeSet<u32>)>,
    caution: Caution,
    pending_bytes: usize,
    catalog_version: u64,
    committed_at: Instant,
    reported_at: Instant,
}

impl<'a> Stream<'a> {
    pub(super) fn new(
        apply: Apply<'a>,
        publisher: Publisher,
        start: u64,
        copied: Option<(u64, BTreeSet<u32>)>,
        caution: Caution,
    ) -> Stream<'a> {
        let now = Instant::now();
        Stream {
            apply,
            publisher,
            parser: LogicalReplicationParser::with_protocol_version(1),
            relations: HashMap::new(),
            reading: None,
            position: (start, now_us()),
            open_since: copied.as_ref().map(|_| now),
            copied,
            caution,
            pending_bytes: 0,
            catalog_version: 0,
            committed_at: now,
            reported_at: now,
        }
    }

    /// Returns only with an error.
    pub(super) async fn run(mut self) -> Result<()> {
        if self.copied.is_some() {
            self.commit(false).await?;
        }
        self.report(true).await?;
        loop {
            let arrived = tokio::task::unconstrained(self.publisher.connection.copied()).now_or_never();
            if arrived.is_none() || self.open_since.is_some_and(|since| since.elapsed() > BATCH_TIME_MAX) {
                self.commit(false).await?;
            }
            let data = match arrived {
                Some(data) => data,
                None => self.wait().await,
            };
            let data = data.map_err(|error| error.context("could not read from the publisher"))?;
            self.take(data.ok_or_else(|| {
                Error::new(SqlState::CONNECTION_FAILURE, "the publisher has ended the stream")
            })?)
            .await?;
            if self.reported_at.elapsed() > REPORT {
                self.report(false).await?;
            }
            tokio::task::consume_budget().await;
        }
    }

    async fn wait(&mut self) -> Result<Option<Bytes>> {
        let begun = Instant::now();
        while begun.elapsed() < SILENCE_MAX {
            if let Ok(data) = tokio::time::timeout(REPORT, self.publisher.connection.copied()).await {
                return data;
            }
            self.report(true).await?;
        }
        Err(Error::new(SqlState::CONNECTION_FAILURE, "the publisher does not respond"))
    }

    async fn take(&mut self, mut data: Bytes) -> Result<()> {
        let invalid =
            || Error::new(SqlState::PROTOCOL_VIOLATION, "the publisher has sent an invalid message");
        let kind = data.try_get_u8().map_err(|_| invalid())?;
        if !matches!((kind, data.len()), (b'w', 25..) | (b'k', 17..)) {
            return Err(invalid());
        }
        data.advance(if kind == b'w' { 8 } else { 0 });
        let (end, sent_at) = (data.get_u64(), data.get_i64().saturating_add(EPOCH_US));
        self.apply.worker.status(|status| {
            (status.received, status.last_message) = (status.received.max(end), Some((sent_at, now_us())));
            status.is_caught_up &= kind == b'k';
        });
        if kind == b'k' {
            if self.reading.is_none() {
                self.position = (self.position.0.max(end), sent_at);
            }
            // A publisher that shuts down waits until everything is acknowledged.
            if data[0] != 0 {
                self.commit(true).await?;
                self.report(false).await?;
            }
            return Ok(());
        }
        self.pending_bytes += data.len() + CHANGE_BYTES;
        let message = self.parser.parse_wal_message_bytes(data).map_err(|_| invalid())?.message;
        self.follow(message).await.map_err(|error| self.in_transaction(error))
    }

    /// Says which transaction has failed, so that it can be skipped.
    fn in_transaction(&self, error: Error) -> Error {
        let Some(lsn) = self.reading.map(show_lsn) else { return error };
        let hint = format!(
            "Remove the cause here, or skip the transaction with ALTER SUBSCRIPTION ... SKIP (lsn = '{lsn}')."
        );
        // Skipping does not help against a change of a table's definition.
        let is_of_table = [
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            SqlState::UNDEFINED_TABLE,
            SqlState::INSUFFICIENT_PRIVILEGE,
        ]
        .contains(&error.state());
        if !self.is_cautious() || is_of_table || is_transient(&error) {
            return error;
        }
        let hint = match error.state() == SqlState::GENERATED_ALWAYS {
            true => "Use ALTER TABLE ... ALTER COLUMN ... SET GENERATED BY DEFAULT.".to_owned(),
            false => hint,
        };
        error.with_hint(hint)
    }

    fn is_cautious(&self) -> bool {
        self.position.0 < self.caution.until
    }

    async fn follow(&mut self, message: Message) -> Result<()> {
        let oid = match &message {
            Message::Insert { relation_id, .. }
            | Message::Update { relation_id, .. }
            | Message::Delete { relation_id, .. } => *relation_id,
            _ => return self.follow_other(message).await,
        };
        if !self.is_applied(oid) {
            return Ok(());
        }
        self.begin().await?;
        self.prepare(oid).await?;
        let Some(Relation { changes: Some(changes), source, has_triggers, .. }) =
            self.relations.get_mut(&oid)
        else {
            return Ok(());
        };
        let count = changes.columns.len();
        let tuple = |data: pg_walstream::TupleData| match data.columns.len() == count {
            true => Ok(data.columns.into_vec()),
            false => Err(Error::new(
                SqlState::PROTOCOL_VIOLATION,
                "the publisher has sent a row with other columns",
            )),
        };
        match message {
            Message::Insert { tuple: row, .. } => {
                let mut row = tuple(row)?;
                if row.iter().any(ColumnData::is_unchanged) {
                    fetch_omitted(self.apply.questions().await?, source, changes, &mut row).await?;
                }
                changes.insert(&mut self.apply.local, row).await?;
            }
            Message::Update { old_tuple, new_tuple, .. } => {
                changes
                    .update(&mut self.apply.local, old_tuple.map(tuple).transpose()?, tuple(new_tuple)?)
                    .await?;
            }
            Message::Delete { old_tuple, .. } => {
                changes.delete(&mut self.apply.local, tuple(old_tuple)?).await?
            }
            _ => {}
        }
        if *has_triggers
            || (self.caution.is_by_row && self.is_cautious())
            || self.pending_bytes > PENDING_BYTES_MAX
        {
            self.write().await?;
        }
        Ok(())
    }

    async fn follow_other(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Begin { final_lsn, .. } => {
                self.reading = Some(final_lsn);
                // A keepalive may reach the start of the commit, which must not count as having caught up.
                self.apply.worker.status(|it| it.received = it.received.max(final_lsn.saturating_add(1)));
            }
            Message::Commit { end_lsn, timestamp, .. } => {
                let is_alone = self.is_cautious();
                if is_alone {
                    self.write().await?;
                }
                (self.reading, self.position) = (None, (end_lsn, timestamp.saturating_add(EPOCH_US)));
                if is_alone {
                    self.commit(false).await?;
                }
            }
            Message::Relation { relation_id, namespace, relation_name, replica_identity, columns } => {
                if let Some(mut changes) = self.relations.remove(&relation_id).and_then(|it| it.changes) {
                    changes.write(&mut self.apply.local).await?;
                }
                let Some(table) = subscribed(
                    &self.apply.worker.subscription.tables,
                    relation_id,
                    &namespace,
                    &relation_name,
                ) else {
                    return Ok(());
                };
                let (source, has_full_identity) =
                    (format!("{}.{}", quoted(&namespace), quoted(&relation_name)), replica_identity == b'f');
                let relation = Relation {
                    table,
                    source,
                    columns,
                    has_full_identity,
                    changes: None,
                    has_triggers: false,
                };
                self.relations.insert(relation_id, relation);
            }
            Message::Truncate { relation_ids, flags } => {
                let applied = relation_ids.iter().filter(|oid| self.is_applied(**oid));
                let names = applied
                    .map(|oid| self.apply.local_name(self.relations[oid].table))
                    .collect::<Result<Vec<_>>>()?;
                if !names.is_empty() {
                    self.begin().await?;
                    self.write().await?;
                    // The publisher lists the tables that its CASCADE has reached. Here it would also empty local tables.
                    let restart = if flags & 2 == 0 { "" } else { "RESTART IDENTITY" };
                    self.apply.local.query(&format!("TRUNCATE {} {restart}", names.join(", "))).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the current transaction's changes of a table are applied. A table that has just been copied has them already.
    fn is_applied(&self, oid: u32) -> bool {
        let Some((relation, commit)) = self.relations.get(&oid).zip(self.reading) else { return false };
        let is_copied = self
            .copied
            .as_ref()
            .is_some_and(|(at, tables)| commit < *at && tables.contains(&relation.table.id));
        !is_copied && self.apply.worker.subscription.skip != Some(commit)
    }

    async fn begin(&mut self) -> Result<()> {
        if self.open_since.is_none() {
            let version = self.apply.worker.host.shared.cluster.catalog_version();
            if std::mem::replace(&mut self.catalog_version, version) != version {
                self.relations.values_mut().for_each(|relation| relation.changes = None);
            }
            self.apply.local.query("BEGIN").await?;
            self.open_since = Some(Instant::now());
        }
        Ok(())
    }

    /// Matches a table with the local one, unless that has been done.
    async fn prepare(&mut self, oid: u32) -> Result<()> {
        let Some(relation) = self.relations.get_mut(&oid).filter(|it| it.changes.is_none()) else {
            return Ok(());
        };
        let (known, schema, table) = &relation.table.source;
        if *known != oid {
            let message =
                format!("table \"{schema}.{table}\" has been replaced by another one on the publisher");
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION to copy it again."));
        }
        let shape =
            relation.columns.iter().map(|it| (it.name.to_string(), it.type_id, it.type_modifier)).collect();
        let (name, columns) = Box::pin(self.apply.match_columns(relation.table, oid, shape, None)).await?;
        let is_key = |at: &usize| {
            if relation.has_full_identity {
                columns[*at].is_in_primary_key
            } else {
                relation.columns[*at].is_key()
            }
        };
        let key = (0..columns.len()).filter(is_key).collect();
        let database = self.apply.worker.host.database()?;
        let tables = database
            .tables
            .get(&relation.table.table)
            .cloned()
            .into_iter()
            .chain(database.descendants(relation.table.table));
        relation.has_triggers =
            tables.into_iter().any(|table| table.triggers.iter().any(|it| fires_in_replica(it)));
        relation.changes = Some(Changes::new(name, columns, key));
        Ok(())
    }

    /// Writes the combined changes. The reports go on meanwhile, because the publisher disconnects a silent subscriber.
    async fn write(&mut self) -> Result<()> {
        let (read, stored) = (self.position.0, self.apply.progress.position);
        for changes in self.relations.values_mut().filter_map(|relation| relation.changes.as_mut()) {
            let mut writing = Box::pin(changes.write(&mut self.apply.local));
            loop {
                match tokio::time::timeout(REPORT, &mut writing).await {
                    Ok(written) => break written?,
                    Err(_) => send_report(&mut self.publisher, read, stored, false).await?,
                }
            }
        }
        self.pending_bytes = 0;
        Ok(())
    }

    /// Commits what has been read, if that ends between two transactions. A position without changes is stored only now and then, unless
    /// it `is_urgent`.
    async fn commit(&mut self, is_urgent: bool) -> Result<()> {
        let (position, time) = self.position;
        if self.reading.is_some() || self.copied.as_ref().is_some_and(|(at, _)| position < *at) {
            return Ok(());
        }
        let is_due = position > self.apply.progress.position
            && (is_urgent || self.committed_at.elapsed() > IDLE_COMMIT);
        let has_changes = self.open_since.is_some();
        if has_changes || is_due {
            self.begin().await?;
            self.write().await?;
            self.apply.progress.advance(&mut self.apply.local, position).await?;
            self.apply.local.query("COMMIT").await?;
            (self.open_since, self.committed_at) = (None, Instant::now());
        }
        let copied = self.copied.take().map(|_| self.apply.progress.tables());
        self.apply.worker.status(|status| {
            // The publisher sends keepalives before it reaches a transaction that has failed.
            if has_changes || position >= status.received {
                status.error = None;
            }
            if position > status.applied || position >= status.received {
                (status.applied, status.applied_as_of) = (status.applied.max(position), Some(time));
            }
            (status.is_caught_up, status.is_copying) = (position >= status.received, false);
            copied.into_iter().for_each(|tables| status.copied = tables);
        });
        Ok(())
    }

    async fn report(&mut self, wants_reply: bool) -> Result<()> {
        self.reported_at = Instant::now();
        // An open transaction has not changed the stored position yet, because that is its last step.
        send_report(&mut self.publisher, self.position.0, self.apply.progress.position, wants_reply).await
    }
}

/// Tells the publisher what has been read and what has been committed.
async fn send_report(publisher: &mut Publisher, read: u64, stored: u64, wants_reply: bool) -> Result<()> {
    let words = [read, stored, stored, (now_us() - EPOCH_US).cast_unsigned()].map(u64::to_be_bytes);
    let message = [&b"r"[..], words.as_flattened(), &[u8::from(wants_reply)]].concat();
    publisher.connection.copy(&message).await?;
    publisher.connection.flush().await
}

/// Fills in the omitted values of a row that an UPDATE has moved into a publication's filter. No stored row has them, so they are read from
/// the publisher. If they have changed there since, a later change brings the same values.
async fn fetch_omitted(
    publisher: &mut Publisher,
    source: &str,
    changes: &Changes,
    row: &mut Tuple,
) -> Result<()> {
    let (name, omitted) = (
        |at: &usize| quoted(&changes.columns[*at].name),
        (0..row.len()).filter(|at| row[*at].is_unchanged()),
    );
    let omitted: Vec<usize> = omitted.collect();
    let equal = |at: &usize| {
        format!("{} = {}", name(at), quote_literal(&String::from_utf8_lossy(row[*at].as_bytes())))
    };
    let key = changes.key.iter().map(equal).collect::<Vec<_>>().join(" AND ");
    let list = omitted.iter().map(name).collect::<Vec<_>>().join(", ");
    let found = if key.is_empty() {
        Vec::new()
    } else {
        publisher.query(&format!("SELECT {list} FROM {source} WHERE {key}")).await?
    };
    let Ok([values]) = <[_; 1]>::try_from(found) else {
        let message =
            format!("the publisher has omitted {list} from a new row of {source}, and no longer has the row");
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(RESYNC));
    };
    for (at, value) in omitted.into_iter().zip(values) {
        row[at] = value.map_or_else(ColumnData::null, |text| ColumnData::text(text.into_bytes()));
    }
    Ok(())
}
