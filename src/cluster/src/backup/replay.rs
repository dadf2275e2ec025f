//! Loads the state of a backup into memory, and replays the archived log on it to reach a later point in time.
//!
//! The replay uses the same state machines as a running server. Objects stay in the backup destination until they are read.

use super::piece::{LogPiece, read_piece};
use super::place::{Backup, BackupStore, show_moment, time_of_id};
use super::unarchived::Unarchived;
use crate::Cluster;
use crate::command::{Command, Kind};
use crate::data::{DataGroup, distinct};
use crate::layout::Layouts;
use crate::meta::{MetaGroup, MetaMachine, Version, encode_content};
use crate::oracle::{Oracle, clock};
use crate::usage::now_us;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, MemoryBudget, Result, SqlState, Timestamp, TxnId};
use quiver_catalog::{Catalog, CatalogEdit, Database, Table};
use quiver_raft::ReplayedGroup;
use quiver_storage::objects::redact_url;
use quiver_storage::{ObjectRef, ScanRequest, StorageEnv, StorageOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

/// The number of rows in each batch that is read.
const BATCH_ROWS: usize = 8_192;
/// Limits on the number and the bytes of the log pieces that are read concurrently.
const PIECES_AT_ONCE: usize = 64;
const PIECE_BYTES_AT_ONCE: u64 = 32 << 20;

/// The state to restore.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The id of a backup. With `None`, the newest backup that is not later than `until` is used.
    pub backup: Option<String>,
    /// The target time in microseconds since 1970, or `None` for the time of the backup. A time after the end of the archived log
    /// means that end.
    pub until: Option<u64>,
    /// Whether the time to live of the restored tables is suspended.
    pub suspends_expiry: bool,
}

/// A backup that can be read.
pub struct OpenedBackup {
    pub(crate) place: BackupStore,
    pub(crate) backup: Backup,
    pub(crate) groups: BTreeMap<GroupId, ReplayedGroup>,
    meta: Arc<MetaGroup>,
    unarchived: Arc<Unarchived>,
    data: BTreeMap<GroupId, Arc<DataGroup>>,
    /// The time of the loaded state, in microseconds since 1970.
    pub at: u64,
    /// The time up to which the log after the backup is archived. It is the backup's own time if no replay was requested.
    pub archived_until: u64,
    /// The next backup in the destination. After a named backup, it is the first one that the archived log does not reach.
    pub(crate) next_backup: Option<String>,
    /// A warning for the user, if the replay has stopped before the target time although the destination has later changes.
    pub gap_warning: Option<String>,
}

impl OpenedBackup {
    /// Reads a backup, and replays the log after it up to the target time. `scratch` is a directory for temporary files, in which
    /// up to `cache_bytes` are cached while the result lives. Blocks.
    pub fn open(
        place: &str,
        wanted: &Wanted,
        scratch: &Path,
        cache_bytes: u64,
        memory: Arc<MemoryBudget>,
    ) -> Result<OpenedBackup> {
        let (place, backup, next_backup) = find(place, wanted, scratch, cache_bytes)?;
        let env = StorageEnv::new(place.objects.clone(), memory, StorageOptions::default());
        let oracle = Arc::new(Oracle::default());
        let meta = MetaGroup::new(oracle.clone());
        let unarchived = Unarchived::new(place.objects.clone());
        let (mut groups, mut data) = (BTreeMap::new(), BTreeMap::new());
        for (id, _, file) in &backup.groups {
            let machine: Box<dyn quiver_raft::StateMachine> = match *id {
                GroupId::META => MetaMachine::new(meta.clone()),
                id => {
                    let group = DataGroup::new(id, env.clone(), oracle.clone());
                    data.insert(id, group.clone());
                    unarchived.machine_of(group)
                }
            };
            groups.insert(*id, ReplayedGroup::open(*id, place.read(file)?, machine)?);
        }
        let at = backup.at;
        let mut opened = OpenedBackup {
            place,
            backup,
            groups,
            meta,
            unarchived,
            data,
            at,
            archived_until: at,
            next_backup,
            gap_warning: None,
        };
        if let Some(until) = wanted.until {
            opened.replay(until)?;
            if wanted.backup.is_some() && until > opened.archived_until {
                opened.next_backup = opened.first_unreached_backup()?;
                opened.warn_of_later_data(until)?;
            }
            opened.refuse_gap(until)?;
        }
        opened.check()?;
        Ok(opened)
    }

    /// Applies the archived log up to the time `until`.
    fn replay(&mut self, until: u64) -> Result<()> {
        let Some(log) = self.place.log_after(&self.backup)? else { return Ok(()) };
        let (chain, pieces) = (&log.chain, log.complete());
        let end = log.archived_until().unwrap_or(0).max(self.backup.at);
        self.archived_until = end;
        if log.has_gap() && end < until {
            if until != u64::MAX {
                return Err(in_gap(end, None));
            }
            self.gap_warning = Some(format!(
                "changes after {} are not restored, because a file of the archived log is missing",
                show_moment(end)
            ));
        }
        // The last piece is always read, because it reveals whether an earlier piece was skipped for a wrong timestamp.
        let first = first_behind(pieces, self.backup.at).min(pieces.len().saturating_sub(1));
        if let Some(last) = pieces[first..].iter().find(|piece| piece.until > until).or(pieces.last()) {
            self.unarchived.set_watermark(read_piece(&self.place.read_log(chain, last)?)?.watermark);
        }
        if !self.apply(chain, &pieces[first..], until)? && !self.apply(chain, pieces, until)? {
            return Err(Error::corrupt(format!(
                "the archived log after backup {} has a gap",
                self.backup.id
            )));
        }
        self.check()
    }

    /// Fails if changes are missing between the end of the archived log and the next backup, and the target time lies between the
    /// two. Without an archive, the target time only selects the newest backup before it.
    fn refuse_gap(&self, until: u64) -> Result<()> {
        let Some(next) = self.next_backup.as_ref().filter(|_| until > self.archived_until) else {
            return Ok(());
        };
        let next = self.place.backup(next)?;
        if until < next.at
            && self.lacks_entries_of(&next)
            && self.place.chains()?.iter().any(|chain| *chain <= next.id)
        {
            return Err(in_gap(self.archived_until, Some(next.at)));
        }
        Ok(())
    }

    /// Sets the warning if the destination continues before the target time with a backup that the replay has not reached. A new
    /// log counts too, because its backup may have no new entries.
    fn warn_of_later_data(&mut self, until: u64) -> Result<()> {
        let next_log = self.place.chains()?.into_iter().find(|chain| *chain > self.backup.id);
        let next = self.next_backup.iter().chain(&next_log).min();
        if let Some(next) = next.filter(|id| time_of_id(id).is_some_and(|at| at <= until)) {
            self.gap_warning = Some(format!(
                "changes after {} are not restored, because the archived log does not continue there; to get \
                 later changes, restore from backup {next} or a newer one",
                show_moment(self.archived_until)
            ));
        }
        Ok(())
    }

    /// The first later backup that the replayed log does not reach. Damaged backups are skipped, since they may be the reason why
    /// an older one was named.
    fn first_unreached_backup(&self) -> Result<Option<String>> {
        for id in self.place.ids()?.into_iter().filter(|id| *id > self.backup.id) {
            match self.place.backup(&id) {
                Ok(later) if self.lacks_entries_of(&later) => return Ok(Some(id)),
                Err(error) if error.state() != SqlState::DATA_CORRUPTED => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Whether a later backup includes entries that have not been replayed.
    fn lacks_entries_of(&self, later: &Backup) -> bool {
        let is_missing = |(group, index, _): &(GroupId, LogIndex, ObjectRef)| {
            self.groups.get(group).is_some_and(|replayed| replayed.index() < *index)
        };
        later.groups.iter().any(is_missing)
    }

    /// Applies the entries of these pieces that are not applied yet. Returns false if earlier entries are missing.
    fn apply(&mut self, chain: &str, pieces: &[LogPiece], until: u64) -> Result<bool> {
        let place = self.place.clone();
        std::thread::scope(|scope| {
            let (sender, contents) = sync_channel(0);
            scope.spawn(move || read_ahead(&place, chain, pieces, &sender));
            self.apply_contents(pieces, contents.into_iter().flatten(), until)
        })
    }

    fn apply_contents(
        &mut self,
        pieces: &[LogPiece],
        contents: impl Iterator<Item = Result<Bytes>>,
        until: u64,
    ) -> Result<bool> {
        let mut finished = BTreeSet::new();
        let mut since = self.backup.at;
        for ((at, piece), bytes) in pieces.iter().enumerate().zip(contents) {
            // Entries without a time were applied between `since` and `end`.
            let end = pieces[at..].iter().map(|piece| piece.until).find(|end| *end > 0).unwrap_or(u64::MAX);
            let mut has_new = false;
            for (group, after, entries) in read_piece(&bytes?)?.groups {
                let Some(replayed) = self.groups.get_mut(&group).filter(|_| !finished.contains(&group))
                else {
                    continue;
                };
                if after > replayed.index() {
                    return Ok(false);
                }
                // The times that a restart has lost are earlier than the first one that is known.
                let last_unknown = entries.iter().rposition(|(applied_at, _)| *applied_at == 0);
                let end = last_unknown.and_then(|at| entries.get(at + 1)).map_or(end, |next| end.min(next.0));
                for (index, (applied_at, entry)) in (after.0 + 1..).zip(entries) {
                    // An entry that the state already includes never ends the replay, whatever its timestamp is.
                    if index <= replayed.index().0 {
                        continue;
                    }
                    has_new = true;
                    let applied_at = match applied_at {
                        0 if !ReplayedGroup::is_proposal(&entry) => since.min(until),
                        0 if since < until && until < end => return Err(not_known(since, end)),
                        0 => end,
                        known => known,
                    };
                    if applied_at > until {
                        finished.insert(group);
                        break;
                    }
                    replayed.apply(&entry)?;
                    self.at = self.at.max(applied_at);
                }
            }
            if has_new && piece.until > until {
                break;
            }
            since = since.max(piece.until);
        }
        Ok(true)
    }

    fn check(&self) -> Result<()> {
        self.unarchived.check()?;
        self.meta.check()?;
        self.data.values().try_for_each(|group| group.check())
    }

    /// Every object that the state needs.
    pub(crate) fn objects(&self) -> Vec<ObjectRef> {
        distinct(self.data.values().flat_map(|group| group.shards()).flat_map(|shard| shard.objects()))
    }

    /// The catalog of the loaded state.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.meta.catalog()
    }

    /// Whether the backup was taken of this cluster, so that equal oids mean the same objects.
    pub fn is_of(&self, cluster: &Cluster) -> bool {
        self.place.cluster() == format!("{:016x}", cluster.replica.cluster_id())
    }

    /// Returns the number of tables whose rows expire, and suspends their expiry if `suspends` is set.
    pub(crate) fn settle_expiry(&mut self, suspends: bool) -> Result<usize> {
        let (catalog, mut edits) = (self.catalog(), Vec::new());
        for database in catalog.databases.values() {
            for table in database.tables.values().filter(|table| table.is_expiring()) {
                let mut table = Table { version: table.version + 1, ..Table::clone(table) };
                table.suspend_expiry();
                edits.push(CatalogEdit::PutTable(database.id, Arc::new(table)));
            }
        }
        if suspends
            && !edits.is_empty()
            && let Some(meta) = self.groups.get_mut(&GroupId::META)
        {
            let blobs = vec![(0, Bytes::from(encode_content(&edits, Version::of_edits(&edits))?))];
            // The retained history of a database lists its changes in timestamp order.
            let ts = match catalog.pasts.is_empty() {
                true => Timestamp::ZERO,
                false => clock().max(Timestamp(catalog.last_recorded().0 + 1)),
            };
            meta.propose(|term| {
                Command { blobs, ..Command::new(Kind::Edit, TxnId(0)) }.encode().stamp(term, ts)
            });
        }
        self.check().map(|()| edits.len())
    }

    /// Passes the rows of a table to `take`, with the columns that the table had then. Rows that have expired since are left out
    /// unless `keeps_expired` is set. Returns their number in either case. `cluster` compiles the time to live. Blocks.
    pub fn read_rows(
        &mut self,
        cluster: &Cluster,
        database: &Database,
        table: &Arc<Table>,
        keeps_expired: bool,
        take: &mut dyn FnMut(RecordBatch) -> Result<()>,
    ) -> Result<usize> {
        self.finish_decided(database.group)?;
        let Some(group) = self.data.get(&database.group) else { return Ok(0) };
        let layout = Layouts::default().of(table);
        let then = cluster.layouts.expiry(table, self.at.cast_signed())?;
        let now = cluster.layouts.expiry(table, now_us())?;
        let mut expired = 0;
        let live = table.columns.iter().filter(|column| !column.dropped);
        let request = ScanRequest {
            columns: live.map(|column| column.id).collect(),
            filter: None,
            batch_rows: BATCH_ROWS,
        };
        for shard in table.shards.iter().filter_map(|id| group.shard(*id)) {
            let mut snapshot = shard.snapshot(group.last_commit(), None);
            if let Some((then, now)) = then.as_ref().zip(now.as_ref()) {
                let count = |expiry| snapshot.expired_rows(expiry, usize::MAX).map(|rows| rows.len());
                expired += count(now)?.saturating_sub(count(then)?);
                snapshot = snapshot.without_expired(if keeps_expired { then } else { now });
            }
            for part in snapshot.scan_parts(&layout, &request)? {
                snapshot.read_part(&layout, &request, &part)?.try_for_each(|rows| take(rows?.batch))?;
            }
        }
        Ok(expired)
    }

    /// Commits the transactions that had been decided, but whose rows the data group had not committed yet.
    fn finish_decided(&mut self, id: GroupId) -> Result<()> {
        let (Some(group), Some(replayed)) = (self.data.get(&id), self.groups.get_mut(&id)) else {
            return Ok(());
        };
        let decided = self.meta.view().decisions;
        for txn in group.unresolved().into_keys().filter(|txn| decided.contains_key(txn)) {
            let ts = Timestamp(group.last_commit().0 + 1);
            replayed.propose(|term| {
                let commit = Command { staged: true, ..Command::new(Kind::Commit, txn) };
                commit.encode().stamp(term, ts)
            });
        }
        self.check()
    }
}

/// Reads pieces concurrently, batch by batch, until the receiver is dropped.
fn read_ahead(
    place: &BackupStore,
    chain: &str,
    mut pieces: &[LogPiece],
    contents: &SyncSender<Vec<Result<Bytes>>>,
) {
    while !pieces.is_empty() {
        let mut bytes = 0;
        let fits = |piece: &&LogPiece| {
            bytes += piece.bytes;
            bytes - piece.bytes < PIECE_BYTES_AT_ONCE
        };
        let (batch, rest) = pieces.split_at(pieces.iter().take(PIECES_AT_ONCE).take_while(fits).count());
        let read = std::thread::scope(|scope| {
            let threads: Vec<_> =
                batch.iter().map(|piece| scope.spawn(|| place.read_log(chain, piece))).collect();
            let panicked = |_| Err(Error::internal("a thread that reads the archived log panicked"));
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(panicked)).collect()
        });
        if contents.send(read).is_err() {
            return;
        }
        pieces = rest;
    }
}

/// Finds the requested backup in a destination. Also returns the id of the next backup, if that one is too new.
fn find(
    place: &str,
    wanted: &Wanted,
    scratch: &Path,
    cache_bytes: u64,
) -> Result<(BackupStore, Backup, Option<String>)> {
    let mut found = Vec::new();
    for part in BackupStore::all(place, scratch, cache_bytes)? {
        for id in part.ids()? {
            if wanted.backup.as_ref().is_none_or(|wanted| *wanted == id) {
                found.push((part.clone(), id));
            }
        }
    }
    let place = redact_url(place);
    let refuse = |state, message: String| Err(Error::new(state, message));
    if found.is_empty() {
        return match &wanted.backup {
            Some(id) => {
                refuse(SqlState::UNDEFINED_OBJECT, format!("there is no backup \"{id}\" in \"{place}\""))
            }
            None => refuse(SqlState::UNDEFINED_OBJECT, format!("there is no backup in \"{place}\"")),
        };
    }
    if found.iter().any(|(part, _)| part.cluster() != found[0].0.cluster()) {
        return refuse(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("\"{place}\" contains backups of several clusters"),
        )
        .map_err(|error| {
            error.with_hint("Choose one with --backup or BACKUP 'id'. SHOW BACKUPS lists them.")
        });
    }
    // Ids rise with time.
    let (mut oldest, mut next) = (0, None);
    while let Some((part, id)) = found.pop() {
        let backup = part.backup(&id)?;
        if wanted.until.is_none_or(|until| backup.at <= until) {
            return Ok((part, backup, next));
        }
        (oldest, next) = (backup.at, Some(id));
    }
    refuse(
        SqlState::INVALID_PARAMETER_VALUE,
        format!(
            "every backup is newer than the requested time: the oldest was taken at {}",
            show_moment(oldest)
        ),
    )
}

/// The error for a target time after the end of the archived log, if later changes are known to be missing.
fn in_gap(end: u64, next_backup: Option<u64>) -> Error {
    let later = next_backup.map(|at| format!(", or to {} or later", show_moment(at))).unwrap_or_default();
    Error::new(SqlState::INVALID_PARAMETER_VALUE, "the archived log has a gap at the requested time")
        .with_hint(format!("Restore to {} or earlier{later}.", show_moment(end)))
}

/// The error for a target time among entries whose times are lost. That happens shortly before a crash or during an outage of the
/// archive, because only the server that applied the entries knew their times.
fn not_known(since: u64, end: u64) -> Error {
    let message = "the archive does not record which changes were committed at the requested time";
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(format!(
        "Restore to {} or earlier, or to {} or later.",
        show_moment(since),
        show_moment(end)
    ))
}

/// The index of the first piece that may have entries after the time `at`, if the clocks were right. A piece without an end time
/// counts as being as new as the next piece that has one.
fn first_behind(pieces: &[LogPiece], at: u64) -> usize {
    pieces.iter().rposition(|piece| piece.until > 0 && piece.until <= at).map_or(0, |last| last + 1)
}
