//! Archives the leader's log, piece by piece, for point-in-time recovery.
//!
//! Entries that have not been sent yet are kept in the log, up to a limit. Beyond that limit, the archive starts over with a new
//! backup. `copier` copies the objects that the entries publish.

use super::copier::{Batch, ObjectCopier};
use super::destination::{check_destination, url_of};
use super::entry_checksum::EntryChecksum;
use super::imports::copy_unlogged_rows;
use super::piece::{LogPiece, Positions, Records, read_piece, write_piece};
use super::place::{BackupStore, LogStart};
use super::take::{BackupProgress, TakenBackup, on_thread};
use super::{Backups, now_micros};
use crate::Cluster;
use crate::archive_monitor::{ArchiveMonitor, ArchiveStatus};
use crate::command::{Command, Kind};
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, LogIndex, Result, SqlState};
use quiver_raft::{RaftNode, SET_BACK_MIN};
use quiver_storage::objects::{Hold, redact_url};
use quiver_storage::{ObjectRef, Objects, Publish};
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The time from the start of one round to the start of the next.
const ROUND: Duration = Duration::from_secs(1);
/// The longest pause after a failure.
const BACK_OFF_MAX: Duration = Duration::from_secs(10);
/// How long a node that shuts down may spend on sending the last entries.
const LAST_ROUND_MAX: Duration = Duration::from_secs(10);
/// The interval for polling the progress of the first backup, and of the last objects at shutdown.
const POLL: Duration = Duration::from_millis(100);
/// The most bytes of one group's entries in a piece. A single entry may be larger.
const PIECE_BYTES: usize = 16 << 20;
/// How far the archived log may run ahead of its objects. A restore holds the rows of that part of the log in memory.
const LOG_AHEAD_BYTES_MAX: u64 = 1 << 30;

/// Archives the log while this node is the leader.
#[derive(Debug)]
pub(crate) struct Archiver {
    log: tokio::sync::Mutex<Option<Arc<ArchivedLog>>>,
    pub(super) monitor: Arc<ArchiveMonitor>,
    /// The last piece that completed a point in time. It is set only while the archive has no gap.
    last_complete: Arc<Mutex<Option<LogStart>>>,
}

/// An archived log without a gap.
#[derive(Debug)]
struct ArchivedLog {
    place: BackupStore,
    /// The cluster's own objects.
    source: Arc<Objects>,
    /// The id of the backup with which this log began.
    chain: String,
    copier: ObjectCopier,
    monitor: Arc<ArchiveMonitor>,
    last_complete: Arc<Mutex<Option<LogStart>>>,
    cursor: Mutex<Cursor>,
}

/// How far the log has been sent.
#[derive(Debug)]
struct Cursor {
    /// The newest backup that the log is known to follow.
    backup: String,
    last: LogPiece,
    ends: Positions,
    /// A piece whose upload has failed, and the entries at which it ends. It may have arrived all the same, and an append-only
    /// bucket would refuse other bytes under its name, so it is sent again unchanged.
    unsent: Option<(LogPiece, Bytes, Positions)>,
    /// The objects that have not been passed to the copier yet, the hold that prevents their deletion, and the size of the pieces
    /// that publish them.
    published: Vec<ObjectRef>,
    hold: Hold,
    log_bytes: u64,
}

impl Cursor {
    /// Fails if the log no longer has the next entries to send. An archive that makes no progress would otherwise keep all
    /// replaced objects until its destination returns, although it has to start over.
    fn check_log(&self, raft: &RaftNode, positions: &[(GroupId, LogIndex)]) -> Result<()> {
        let mut ends = self.unsent.as_ref().map_or(&self.ends, |(.., ends)| ends).clone();
        read(raft, &mut ends, positions, 1).map(drop)
    }
}

impl Backups {
    /// The lag and the counters of this node's archiver.
    pub fn archive_status(&self) -> ArchiveStatus {
        self.archiver.monitor.status()
    }
}

impl Archiver {
    pub(super) fn new(monitor: Arc<ArchiveMonitor>) -> Archiver {
        Archiver { log: Default::default(), monitor, last_complete: Arc::default() }
    }

    /// Starts archiving if a destination is configured. The tasks end when the cluster does.
    pub(crate) fn start(cluster: &Arc<Cluster>) {
        let Some(place) = cluster.replica.config.archive.clone() else { return };
        if let Some(retention) = cluster.replica.config.archive_retention {
            drop(tokio::spawn(super::retention::run(Arc::downgrade(cluster), place.clone(), retention)));
        }
        drop(tokio::spawn(run(Arc::downgrade(cluster), place)));
    }

    /// Sends the remaining entries before the node stops.
    pub(crate) async fn finish(cluster: &Arc<Cluster>) {
        let deadline = tokio::time::Instant::now() + LAST_ROUND_MAX;
        let last = async {
            match cluster.backups.archiver.log.lock().await.as_ref() {
                Some(log) if cluster.leadership.is_serving() => {
                    log.go_on(cluster).await.map(|()| Some(log.clone()))
                }
                _ => Ok(None),
            }
        };
        match tokio::time::timeout_at(deadline, last).await {
            // A restore can do without the objects that are not copied in time.
            Ok(Ok(log)) => {
                while log.as_ref().is_some_and(|log| !log.copier.is_idle())
                    && tokio::time::Instant::now() < deadline
                {
                    tokio::time::sleep(POLL).await;
                }
            }
            Ok(Err(error)) => tracing::warn!(
                %error,
                "log archiving: could not archive the last changes before shutdown; they cannot be \
                 restored from the archive until archiving resumes"
            ),
            Err(_) => tracing::warn!(
                "log archiving: the archive destination did not respond before shutdown; the last changes \
                 cannot be restored from the archive until archiving resumes"
            ),
        }
    }

    /// The piece at which a restore must start reading the log, for a backup whose state is frozen after this call.
    pub(super) fn log_start(&self) -> Option<LogStart> {
        self.last_complete.lock().clone()
    }

    /// The archive, if this node writes to it.
    pub(super) async fn store(&self) -> Option<BackupStore> {
        self.log.lock().await.as_ref().map(|log| log.place.clone())
    }

    fn close(&self, log: &mut Option<Arc<ArchivedLog>>, cluster: &Cluster) {
        let Some(closed) = log.take() else { return };
        *self.last_complete.lock() = None;
        release_log(cluster);
        // Dropping its holds deletes objects.
        drop(tokio::task::spawn_blocking(move || drop(closed)));
    }
}

/// The pause after another consecutive failure.
pub(super) fn next_pause(last: Duration) -> Duration {
    (last * 2).clamp(ROUND, BACK_OFF_MAX)
}

async fn run(cluster: Weak<Cluster>, place: String) {
    let (mut begun, mut back_off) = (Instant::now(), Duration::ZERO);
    loop {
        tokio::time::sleep(ROUND.saturating_sub(begun.elapsed()).max(back_off)).await;
        begun = Instant::now();
        let Some(cluster) = cluster.upgrade() else { return };
        if cluster.replica.is_stopping() {
            return;
        }
        let archiver = &cluster.backups.archiver;
        let mut log = archiver.log.lock().await;
        let is_serving = cluster.leadership.is_serving();
        archiver.monitor.set_active(is_serving);
        if !is_serving {
            archiver.close(&mut log, &cluster);
            if has_other_leader(&cluster) {
                release_log(&cluster);
            }
            back_off = Duration::ZERO;
            continue;
        }
        let sent = match log.as_ref() {
            Some(log) => log.go_on(&cluster).await,
            None => ArchivedLog::open(&cluster, &place).await.map(|opened| *log = Some(Arc::new(opened))),
        };
        match sent {
            Ok(()) => back_off = Duration::ZERO,
            // Another backup is in progress. The archive is opened in a later round.
            Err(error) if error.state() == SqlState::OBJECT_IN_USE => {}
            Err(error) => {
                let unsent =
                    log.as_ref().and_then(|log| Some(log.cursor.try_lock()?.unsent.as_ref()?.0.name()));
                archiver.monitor.note_failure(unsent.unwrap_or_else(|| "log".to_owned()));
                tracing::warn!(
                    %error, place = %redact_url(&place),
                    "log archiving: could not archive the log; retrying (if this persists, check the \
                     --archive destination)"
                );
                match error.state() {
                    // The archive has a gap, so it starts over with a new backup.
                    SqlState::SNAPSHOT_TOO_OLD => archiver.close(&mut log, &cluster),
                    _ => back_off = next_pause(back_off),
                }
            }
        }
    }
}

impl ArchivedLog {
    /// Continues the archive at its end, if that end belongs to this node's log and the log still reaches back to it. Otherwise
    /// starts with a new backup.
    async fn open(cluster: &Arc<Cluster>, place: &str) -> Result<ArchivedLog> {
        let (url, id, scratch) =
            (url_of(place)?, cluster.replica.cluster_id(), cluster.backups.scratch_dir().join("archive"));
        let (disk, data_dir) = (cluster.replica.disk.clone(), cluster.replica.config.data_dir.clone());
        let (source, hold) = (cluster.replica.objects(), cluster.replica.objects().hold());
        let term = cluster.replica.meta.leader_term()?.0;
        let raft = cluster.replica.proposer.raft()?;
        let (opened, found) = on_thread(&BackupProgress::of_session(0), move |_| {
            check_destination(&url, &data_dir)?;
            let place = BackupStore::open_archive(&url, id, &scratch, &disk)?;
            let end = find_end(&place)?;
            let is_own = |end: &ArchiveEnd| end.last_entries.iter().all(|entry| entry.may_be_in(&raft));
            match end.filter(|end| reaches(&raft, &end.ends) && is_own(end)) {
                Some(end) if can_archive_after(&raft, &end.ends, &source, &place.objects)? => {
                    Ok((place, Some(end)))
                }
                _ => Ok((place, None)),
            }
        })
        .await?;
        let end = match found {
            Some(end) => end,
            None => {
                let taken = first_backup(cluster, place).await.inspect_err(|_| release_log(cluster))?;
                ArchiveEnd::of_backup(taken.id, taken.positions.into_iter().collect(), Vec::new())
            }
        };
        hold_log(&cluster.replica.proposer.raft()?, &end.ends);
        let groups: Vec<_> = cluster.replica.data.values().cloned().collect();
        // The previous leader may have stopped before it had copied all objects. The copier skips those that the archive has.
        let mut published = Vec::new();
        if end.watermark != end.ends {
            published
                .extend(groups.iter().flat_map(|group| group.shards()).flat_map(|shard| shard.objects()));
            published.retain(|object| !end.backed_up.contains(object));
        }
        let Archiver { monitor, last_complete, .. } = &cluster.backups.archiver;
        let copier = ObjectCopier::start(
            cluster.replica.objects(),
            opened.objects.clone(),
            groups,
            monitor.clone(),
            end.watermark,
        )?;
        *last_complete.lock() =
            end.last_complete.map(|piece| LogStart { chain: end.chain.clone(), piece: piece.name() });
        let last = LogPiece { term, number: end.number, until: 0, bytes: 0 };
        let cursor =
            Cursor { backup: end.backup, last, ends: end.ends, unsent: None, published, hold, log_bytes: 0 };
        Ok(ArchivedLog {
            place: opened,
            source: cluster.replica.objects(),
            chain: end.chain,
            copier,
            monitor: monitor.clone(),
            last_complete: last_complete.clone(),
            cursor: Mutex::new(cursor),
        })
    }

    /// Sends all entries that have been applied so far, unless the log is too far ahead of its objects.
    async fn go_on(self: &Arc<Self>, cluster: &Arc<Cluster>) -> Result<()> {
        let is_too_far_ahead = self.copier.log_bytes_ahead() > LOG_AHEAD_BYTES_MAX;
        // Objects that are published from now on are sent in the next round.
        let next_hold = cluster.replica.objects().hold();
        let (raft, begun, log) = (cluster.replica.proposer.raft()?, Instant::now(), self.clone());
        let (now, positions) = raft.positions().await?;
        on_thread(&BackupProgress::of_session(0), move |_| {
            let mut cursor = log.cursor.lock();
            if is_too_far_ahead {
                return cursor.check_log(&raft, &positions);
            }
            log.send(&mut cursor, &raft, now, &positions)
                .or_else(|error| cursor.check_log(&raft, &positions).and(Err(error)))?;
            log.monitor.note_log_archived(begun);
            log.copier.push(Batch {
                objects: std::mem::take(&mut cursor.published),
                hold: std::mem::replace(&mut cursor.hold, next_hold),
                ends: cursor.ends.clone(),
                log_bytes: std::mem::take(&mut cursor.log_bytes),
                since: begun,
            });
            Ok(())
        })
        .await
    }

    /// Sends the entries up to `positions`, which are the groups' positions at the time `now`.
    fn send(
        &self,
        cursor: &mut Cursor,
        raft: &RaftNode,
        now: u64,
        positions: &[(GroupId, LogIndex)],
    ) -> Result<()> {
        if is_ahead(cursor.last.until, now) {
            return Err(gap(
                "the system clock was set back, so timestamps in the archive would be ambiguous".to_owned(),
            ));
        }
        let is_sent = |ends: &Positions| {
            positions.iter().all(|(group, end)| ends.get(group).is_none_or(|sent| sent >= end))
        };
        if !is_sent(&cursor.ends) {
            self.check_backup(cursor)?;
        }
        while !is_sent(&cursor.ends) {
            let (piece, bytes, ends) = match &cursor.unsent {
                Some(unsent) => unsent.clone(),
                None => {
                    let mut ends = cursor.ends.clone();
                    let records = read(raft, &mut ends, positions, PIECE_BYTES)?;
                    let sent = |bytes: u64| self.monitor.note_sent(bytes);
                    if !copy_unlogged_rows(&records, &self.source, &self.place.objects, &sent)? {
                        return Err(gap("bulk-loaded rows can no longer be archived".to_owned()));
                    }
                    cursor.published.extend(published_by(&records)?);
                    let bytes = write_piece(&records, &self.copier.watermark());
                    let (number, until) = (cursor.last.number + 1, if is_sent(&ends) { now } else { 0 });
                    let piece = LogPiece { number, until, bytes: bytes.len() as u64, ..cursor.last };
                    cursor.unsent.insert((piece, bytes, ends)).clone()
                }
            };
            self.place.put_log(&self.chain, &piece, bytes)?;
            hold_log(raft, &ends);
            self.monitor.note_sent(piece.bytes);
            self.monitor.note_piece(piece.name(), piece.until);
            if piece.until > 0 {
                *self.last_complete.lock() =
                    Some(LogStart { chain: self.chain.clone(), piece: piece.name() });
            }
            cursor.log_bytes += piece.bytes;
            (cursor.last, cursor.ends, cursor.unsent) = (piece, ends, None);
        }
        Ok(())
    }

    /// Fails if the archive no longer has a backup on which this log is based.
    fn check_backup(&self, cursor: &mut Cursor) -> Result<()> {
        if !self.place.has(&cursor.backup)? {
            let newer = self.place.ids()?.pop().filter(|id| *id > cursor.backup);
            let gone = || {
                gap(format!("backup {}, on which the archived log is based, no longer exists", cursor.backup))
            };
            cursor.backup = newer.ok_or_else(gone)?;
        }
        Ok(())
    }
}

/// Takes the backup with which the archive begins. The log after it is retained meanwhile, or the archive would start with a gap.
async fn first_backup(cluster: &Arc<Cluster>, place: &str) -> Result<TakenBackup> {
    let (raft, monitor) = (cluster.replica.proposer.raft()?, &cluster.backups.archiver.monitor);
    hold_log(&raft, &raft.positions().await?.1.into_iter().collect());
    let (progress, written_before, mut noted) = (BackupProgress::of_session(0), monitor.written_bytes(), 0);
    let mut backup = Box::pin(cluster.backups.back_up(place, progress.clone()));
    loop {
        if let Ok(taken) = tokio::time::timeout(POLL, &mut backup).await {
            return taken;
        }
        let done = progress.done.load(Ordering::Relaxed);
        if done > noted {
            monitor.note_backup_sent(done - std::mem::replace(&mut noted, done), written_before);
        }
    }
}

/// Where an archive ends.
struct ArchiveEnd {
    chain: String,
    /// The newest backup, and its objects.
    backup: String,
    backed_up: HashSet<ObjectRef>,
    /// The number of the last piece.
    number: u64,
    last_complete: Option<LogPiece>,
    ends: Positions,
    watermark: Positions,
    /// The last entries of the newest backup and of the last piece.
    last_entries: Vec<EntryChecksum>,
}

impl ArchiveEnd {
    /// The end of an archive that has no piece yet.
    fn of_backup(id: String, ends: Positions, objects: Vec<ObjectRef>) -> ArchiveEnd {
        ArchiveEnd {
            chain: id.clone(),
            backup: id,
            backed_up: objects.into_iter().collect(),
            number: 0,
            last_complete: None,
            watermark: ends.clone(),
            last_entries: Vec::new(),
            ends,
        }
    }
}

/// Whether a timestamp comes from a clock that has since been set back.
fn is_ahead(micros: u64, now: u64) -> bool {
    micros > now + SET_BACK_MIN
}

/// The error for a gap in the archive.
fn gap(message: String) -> Error {
    Error::new(SqlState::SNAPSHOT_TOO_OLD, message)
}

/// Finds the end of the archive: its last piece, or the newest backup. Returns `None` if the archive has to start over.
fn find_end(place: &BackupStore) -> Result<Option<ArchiveEnd>> {
    let Some(newest) = place.ids()?.pop() else { return Ok(None) };
    match end_behind(place, &newest) {
        Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
            tracing::warn!(%error, "log archiving: the archive is damaged; starting again from a new backup");
            Ok(None)
        }
        found => found,
    }
}

fn end_behind(place: &BackupStore, id: &str) -> Result<Option<ArchiveEnd>> {
    let backup = place.backup(id)?;
    let log = place.log_after(&backup)?;
    let until = log.as_ref().and_then(|log| log.archived_until()).unwrap_or(backup.at);
    if log.as_ref().is_some_and(|log| log.has_gap()) || is_ahead(until, now_micros()) {
        return Ok(None);
    }
    let ends = backup.groups.iter().map(|(group, index, _)| (*group, *index)).collect();
    let end = ArchiveEnd {
        last_entries: backup.last_entries,
        ..ArchiveEnd::of_backup(backup.id, ends, backup.objects)
    };
    // Pieces that complete no point in time count only in the backup's own log, where an append-only bucket would refuse to reuse
    // their names.
    let log = log.filter(|log| log.chain == id || !log.complete().is_empty());
    let Some((log, last)) = log.as_ref().and_then(|log| Some((log, log.pieces.last()?))) else {
        return Ok(Some(end));
    };
    let content = read_piece(&place.read_log(&log.chain, last)?)?;
    let ends = content.ends();
    let of_piece = content.groups.iter().filter_map(|(group, _, entries)| {
        Some(EntryChecksum::new(*group, *ends.get(group)?, &entries.last()?.1))
    });
    let last_entries = of_piece.chain(end.last_entries.iter().copied()).collect();
    Ok(Some(ArchiveEnd {
        chain: log.chain.clone(),
        number: last.number,
        last_complete: log.complete().last().cloned(),
        watermark: if content.watermark.is_empty() { ends.clone() } else { content.watermark },
        ends,
        last_entries,
        ..end
    }))
}

/// Whether this node's log has all entries after these positions.
fn reaches(raft: &RaftNode, ends: &Positions) -> bool {
    ends.iter().all(|(group, end)| {
        let applied = raft.applied_index(*group).unwrap_or_default();
        applied >= *end && matches!(raft.read_log(*group, *end, applied, 1), Ok(Some(_)))
    })
}

/// Whether the archive can get all rows that have bypassed this node's log after these entries.
fn can_archive_after(
    raft: &RaftNode,
    ends: &Positions,
    source: &Objects,
    archive: &Arc<Objects>,
) -> Result<bool> {
    let applied: Vec<(GroupId, LogIndex)> =
        ends.keys().map(|group| (*group, raft.applied_index(*group).unwrap_or_default())).collect();
    let mut ends = ends.clone();
    loop {
        let records = read(raft, &mut ends, &applied, PIECE_BYTES)?;
        if !copy_unlogged_rows(&records, source, archive, &|_| ())? {
            return Ok(false);
        }
        if records.iter().all(|(.., records)| records.is_empty()) {
            return Ok(true);
        }
    }
}

fn hold_log(raft: &RaftNode, ends: &Positions) {
    ends.iter().for_each(|(group, end)| raft.hold_log(*group, Some(*end)));
}

/// Whether another node is the leader, and therefore archives. After its start, a node retains its whole log until that is the
/// case or until it archives itself.
fn has_other_leader(cluster: &Cluster) -> bool {
    let status = cluster.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
    status.is_some_and(|status| status.leader.is_some_and(|leader| leader != status.replica))
}

fn release_log(cluster: &Cluster) {
    if let Ok(raft) = cluster.replica.proposer.raft() {
        cluster.replica.data.keys().chain([&GroupId::META]).for_each(|group| raft.hold_log(*group, None));
    }
}

/// Reads the next entries of all groups, up to `bytes_max` for each but at least one entry, and advances `ends` past them.
fn read(
    raft: &RaftNode,
    ends: &mut Positions,
    positions: &[(GroupId, LogIndex)],
    bytes_max: usize,
) -> Result<Records> {
    let mut records = Vec::new();
    for (group, through) in positions {
        let Some(end) = ends.get_mut(group) else { continue };
        let Some(read) = raft.read_log(*group, *end, *through, bytes_max)? else {
            return Err(gap(format!("the log of group {group} was already truncated past entry {end}")));
        };
        let after = std::mem::replace(end, read.last().map_or(*end, |record| record.index));
        records.push((*group, after, read));
    }
    Ok(records)
}

fn published_by(records: &Records) -> Result<Vec<ObjectRef>> {
    let entries = records.iter().flat_map(|(.., records)| records).filter_map(|record| record.data.as_ref());
    Ok(entries.map(objects_of_entry).collect::<Result<Vec<_>>>()?.concat())
}

/// The objects that an entry publishes.
fn objects_of_entry(data: &Bytes) -> Result<Vec<ObjectRef>> {
    let command = Command::decode(data)?;
    match (command.kind, command.blobs.first()) {
        (Kind::Publish, Some((_, bytes))) => {
            Ok(Publish::decode(bytes)?.objects().into_iter().cloned().collect())
        }
        _ => Ok(Vec::new()),
    }
}
