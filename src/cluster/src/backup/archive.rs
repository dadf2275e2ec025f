//! Sends the log after the backups, piece by piece, on the node that leads. What it has not sent yet stays in the log, and objects that were published
//! meanwhile are copied before the entries that name them; both within bounds, past which the archive begins anew with a backup.
//!
//! A piece is a part frame `QVL1` with a part for each group: group u64, the index behind which it begins u64, then for each entry the time at which it
//! was applied u64 (microseconds since 1970; 0 if that is not known), its length u32 and the entry as Raft has it.

use super::now_micros;
use super::place::{BackupStore, LogPiece, archived_until, complete, has_gap, url_of};
use super::take::{BackupProgress, copy_all, gently};
use crate::Cluster;
use crate::command::{Command, Kind};
use crate::state_bytes;
use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, Result, SqlState};
use quiver_raft::{LogRecord, RaftNode, SET_BACK_MIN};
use quiver_storage::objects::Hold;
use quiver_storage::{ObjectRef, Objects, Publish};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

const MAGIC: &[u8; 4] = b"QVL1";
/// Between pieces, if there is anything to send.
const ROUND: Duration = Duration::from_secs(1);
/// How long a place that could not be written to is left alone.
const BACK_OFF: Duration = Duration::from_secs(10);
/// What a node that stops still gives to sending the last entries.
const LAST_ROUND_MAX: Duration = Duration::from_secs(10);
/// Bytes of a group's entries in one piece, and a single larger one.
const PIECE_BYTES: usize = 16 << 20;

/// Archives the log while this node leads.
#[derive(Debug, Default)]
pub(crate) struct Archiver {
    log: tokio::sync::Mutex<Option<ArchivedLog>>,
}

/// An archive without a gap, and where it ends.
#[derive(Debug)]
struct ArchivedLog {
    place: BackupStore,
    /// The backup that it follows.
    backup: String,
    next: LogPiece,
    ends: BTreeMap<GroupId, LogIndex>,
    /// Keeps objects whose publish has not been sent yet.
    hold: Hold,
}

type Records = Vec<(GroupId, LogIndex, Vec<LogRecord>)>;

impl Archiver {
    /// Begins to archive if a place is set; ends with the cluster.
    pub(crate) fn start(cluster: &Arc<Cluster>) {
        if let Some(place) = cluster.config.archive.clone() {
            drop(tokio::spawn(run(Arc::downgrade(cluster), place)));
        }
    }

    /// Sends what is left, before the node stops.
    pub(crate) async fn finish(&self, cluster: &Arc<Cluster>) {
        let last = async {
            match self.log.lock().await.as_mut() {
                Some(log) if cluster.is_serving() => log.go_on(cluster).await,
                _ => Ok(()),
            }
        };
        match tokio::time::timeout(LAST_ROUND_MAX, last).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the last changes are not archived"),
            Err(_) => tracing::warn!("the last changes are not archived: the place does not answer"),
        }
    }
}

async fn run(cluster: Weak<Cluster>, place: String) {
    let mut pause = ROUND;
    loop {
        tokio::time::sleep(pause).await;
        let Some(cluster) = cluster.upgrade() else { return };
        if cluster.is_stopping() {
            return;
        }
        let mut log = cluster.archiver.log.lock().await;
        if !cluster.is_serving() {
            if let Some(left) = log.take() {
                if let Ok(raft) = cluster.proposer.raft() {
                    left.ends.keys().for_each(|group| raft.hold_log(*group, None));
                }
                drop(tokio::task::spawn_blocking(move || drop(left)));
            }
            continue;
        }
        let sent = match log.as_mut() {
            Some(log) => log.go_on(&cluster).await,
            None => ArchivedLog::open(&cluster, &place).await.map(|opened| *log = Some(opened)),
        };
        pause = ROUND;
        if let Err(error) = sent {
            match error.state() {
                // A new backup takes the place of what is missing.
                SqlState::SNAPSHOT_TOO_OLD => *log = None,
                // It begins with the backup that is being made.
                SqlState::OBJECT_IN_USE => continue,
                _ => pause = BACK_OFF,
            }
            tracing::warn!(%error, place, "the log could not be archived");
        }
    }
}

impl ArchivedLog {
    /// Goes on where the archive ends, if the log still reaches back to there, or with a new backup.
    async fn open(cluster: &Arc<Cluster>, place: &str) -> Result<ArchivedLog> {
        let (url, id, scratch) = (url_of(place)?, cluster.id(), cluster.backup_scratch().join("archive"));
        let disk = cluster.disk.clone();
        let progress = BackupProgress::of_session(0);
        let hold = cluster.objects().hold();
        let term = cluster.meta.leader_term()?.0;
        let raft = cluster.proposer.raft()?;
        let (opened, found) = gently(&progress, move |_| {
            let place = BackupStore::open(&url, id, &scratch, &disk)?;
            let end = find_end(&place)?;
            let reaches_back = |end: &ArchiveEnd| reaches(&raft, &end.ends);
            Ok((place, end.filter(reaches_back)))
        })
        .await?;
        let ArchiveEnd { backup, number, ends } = match found {
            Some(end) => end,
            None => {
                let taken = cluster.back_up(place, progress).await?;
                ArchiveEnd { backup: taken.id, number: 0, ends: taken.positions.into_iter().collect() }
            }
        };
        hold_log(&cluster.proposer.raft()?, &ends);
        Ok(ArchivedLog { place: opened, backup, next: LogPiece { term, number, until: 0 }, ends, hold })
    }

    /// Sends everything up to this moment.
    async fn go_on(&mut self, cluster: &Arc<Cluster>) -> Result<()> {
        // What is published from here on is sent in the next round.
        let next_hold = cluster.objects().hold();
        let (now, positions) = cluster.proposer.raft()?.positions().await?;
        if is_ahead(self.next.until, now) {
            return Err(gap(
                "the clock was set back: times of what comes next would mean two moments".to_owned()
            ));
        }
        let is_sent = |ends: &BTreeMap<GroupId, LogIndex>| {
            positions.iter().all(|(group, end)| ends.get(group).is_none_or(|sent| sent >= end))
        };
        while !is_sent(&self.ends) {
            let (raft, objects) = (cluster.proposer.raft()?, cluster.objects());
            let (place, backup, positions) = (self.place.clone(), self.backup.clone(), positions.clone());
            let (mut ends, mut next) = (self.ends.clone(), self.next.clone());
            let data: Vec<_> = cluster.data.values().cloned().collect();
            let work = move |_: &BackupProgress| {
                if !place.has(&backup)? {
                    return Err(gap(format!("backup {backup}, which the archived log follows, is gone")));
                }
                let records = read(&raft, &mut ends, &positions)?;
                let is_needed = |path: &str| {
                    let shards = data.iter().flat_map(|group| group.shards());
                    shards.flat_map(|shard| shard.objects()).any(|object| object.path == path)
                };
                copy_published(&objects, &place, &records, &is_needed)?;
                let is_last =
                    positions.iter().all(|(group, end)| ends.get(group).is_none_or(|sent| sent >= end));
                next = LogPiece { number: next.number + 1, until: if is_last { now } else { 0 }, ..next };
                place.put_log(&backup, &next, &write_piece(&records))?;
                hold_log(&raft, &ends);
                Ok((ends, next))
            };
            (self.ends, self.next) = gently(&BackupProgress::of_session(0), work).await?;
        }
        let sent = std::mem::replace(&mut self.hold, next_hold);
        drop(tokio::task::spawn_blocking(move || drop(sent)));
        Ok(())
    }
}

/// Where an archive ends.
struct ArchiveEnd {
    /// The backup that it follows.
    backup: String,
    /// Of its last piece.
    number: u64,
    ends: BTreeMap<GroupId, LogIndex>,
}

/// Whether a time was told by a clock that has been set back since.
fn is_ahead(micros: u64, now: u64) -> bool {
    micros > now + SET_BACK_MIN
}

/// Something is missing in the archive.
fn gap(message: String) -> Error {
    Error::new(SqlState::SNAPSHOT_TOO_OLD, message)
}

/// Where the archive ends: at its last piece, or at the newest backup. `None` if it has to begin anew.
fn find_end(place: &BackupStore) -> Result<Option<ArchiveEnd>> {
    let Some(newest) = place.ids()?.pop() else { return Ok(None) };
    let logs = place.logs()?;
    let found = match place.log_after(&newest, &logs) {
        Some((_, pieces))
            if has_gap(&pieces)
                || archived_until(&pieces).is_some_and(|until| is_ahead(until, now_micros())) =>
        {
            return Ok(None);
        }
        Some((backup, pieces)) if !complete(&pieces).is_empty() => {
            pieces.last().map(|last| end_of(place, backup, last)).transpose()
        }
        _ => place.backup(&newest).map(|backup| {
            let ends = backup.groups.into_iter().map(|(group, index, _)| (group, index)).collect();
            let end = ArchiveEnd { backup: newest, number: 0, ends };
            (!is_ahead(backup.at, now_micros())).then_some(end)
        }),
    };
    match found {
        Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
            tracing::warn!(%error, "the archive begins anew");
            Ok(None)
        }
        found => found,
    }
}

fn end_of(place: &BackupStore, backup: String, last: &LogPiece) -> Result<ArchiveEnd> {
    let parts = read_piece(&place.read_log(&backup, last)?)?;
    let end = |after: LogIndex, entries: usize| LogIndex(after.0 + entries as u64);
    let ends = parts.into_iter().map(|(group, after, entries)| (group, end(after, entries.len()))).collect();
    Ok(ArchiveEnd { backup, number: last.number, ends })
}

/// Whether the log of this node has everything behind these entries.
fn reaches(raft: &RaftNode, ends: &BTreeMap<GroupId, LogIndex>) -> bool {
    ends.iter().all(|(group, end)| {
        let applied = raft.applied_index(*group).unwrap_or_default();
        applied >= *end && matches!(raft.read_log(*group, *end, applied, 1), Ok(Some(_)))
    })
}

fn hold_log(raft: &RaftNode, ends: &BTreeMap<GroupId, LogIndex>) {
    ends.iter().for_each(|(group, end)| raft.hold_log(*group, Some(*end)));
}

/// The next entries of all groups; `ends` moves behind them.
fn read(
    raft: &RaftNode,
    ends: &mut BTreeMap<GroupId, LogIndex>,
    positions: &[(GroupId, LogIndex)],
) -> Result<Records> {
    let mut records = Vec::new();
    for (group, through) in positions {
        let Some(end) = ends.get_mut(group) else { continue };
        let Some(read) = raft.read_log(*group, *end, *through, PIECE_BYTES)? else {
            return Err(gap(format!("the log of group {group} does not reach back to {end}")));
        };
        let after = std::mem::replace(end, read.last().map_or(*end, |record| record.index));
        records.push((*group, after, read));
    }
    Ok(records)
}

/// Copies the objects that entries name, as far as they are still there: what another publish has replaced since is needed for no later moment.
fn copy_published(
    objects: &Objects,
    place: &BackupStore,
    records: &Records,
    is_needed: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let mut published: Vec<ObjectRef> = Vec::new();
    for data in records.iter().flat_map(|(.., records)| records).filter_map(|record| record.data.as_ref()) {
        let command = Command::decode(data)?;
        if let (Kind::Publish, Some((_, bytes))) = (command.kind, command.blobs.first()) {
            published.extend(Publish::decode(bytes)?.objects().into_iter().cloned());
        }
    }
    for object in &published {
        match copy_all(objects, &place.objects, &[object], &|_| Ok(()), &Arc::default()) {
            // The same is said if no node that has it answers.
            Err(error) if error.state() == SqlState::UNDEFINED_FILE && !is_needed(&object.path) => {
                tracing::debug!(%error, "an object was replaced before it could be archived");
            }
            // The rest of the archive is as good without it.
            Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
                tracing::error!(%error, "a damaged object cannot be archived");
            }
            copied => copied?,
        }
    }
    Ok(())
}

fn write_piece(records: &Records) -> Vec<u8> {
    let part = |(group, after, records): &(GroupId, LogIndex, Vec<LogRecord>)| {
        let mut part = [group.0.to_le_bytes(), after.0.to_le_bytes()].concat();
        for record in records {
            part.extend_from_slice(&record.applied_at.unwrap_or(0).to_le_bytes());
            part.extend_from_slice(&(record.bytes.len() as u32).to_le_bytes());
            part.extend_from_slice(&record.bytes);
        }
        part
    };
    state_bytes::encode(MAGIC, records.iter().map(part))
}

/// Entries with the times at which they were applied.
type TimedEntries = Vec<(u64, Bytes)>;

/// What [`write_piece`] wrote: by group, the index behind which its entries begin, and these.
pub(super) fn read_piece(bytes: &Bytes) -> Result<Vec<(GroupId, LogIndex, TimedEntries)>> {
    let damaged = || Error::corrupt("a piece of the archived log");
    let read = |part: &[u8]| {
        let (group, rest) = part.split_first_chunk::<8>()?;
        let (after, mut rest) = rest.split_first_chunk::<8>()?;
        let mut entries = Vec::new();
        while let Some((applied_at, entry)) = rest.split_first_chunk::<8>() {
            let (length, entry) = entry.split_first_chunk::<4>()?;
            let (entry, behind) = entry.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            entries.push((u64::from_le_bytes(*applied_at), bytes.slice_ref(entry)));
            rest = behind;
        }
        let (group, after) = (GroupId(u64::from_le_bytes(*group)), LogIndex(u64::from_le_bytes(*after)));
        rest.is_empty().then_some((group, after, entries))
    };
    state_bytes::decode(MAGIC, bytes)?.into_iter().map(|part| read(part).ok_or_else(damaged)).collect()
}
