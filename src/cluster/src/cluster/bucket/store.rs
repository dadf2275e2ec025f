//! Reads and writes the objects under `recovery/` in an object store: checkpoints, pieces of the log, and fences. Every method
//! blocks.
//!
//! A piece and a fence share the names `log/<number>`, and each is created with a conditional write. A writer takes the numbers
//! after its own fence, so the first object that a successor creates is in its way. Fences are never deleted, because a paused
//! writer could then take the number. See docs/internals/formats.md for the bytes.

use super::requests::Requests;
use crate::backup::{PieceContent, Positions, Records, read_piece, write_piece};
#[cfg(test)]
use crate::planted::{self, Bug};
use crate::state_bytes;
use bytes::Bytes;
use quiver_base::{DiskSpace, Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState, Term};
use quiver_storage::Objects;
use quiver_storage::objects::ObjectsOptions;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const LOG_MAGIC: &[u8; 4] = b"QVG1";
const CHECKPOINT_MAGIC: &[u8; 4] = b"QVR1";
/// The size of a fence. A fence has only a header, so a listing distinguishes it from a piece by its length.
const FENCE_BYTES: u64 = 8 + 8 + 7 * 8 + 4;
/// The largest step by which a fence is placed ahead, to get in front of a busy writer.
const FENCE_STEP_MAX: u64 = 64;
const FENCE_TRIES: usize = 20;
/// How often fencing is attempted if the fence lands behind the writer.
const FENCE_ROUNDS: usize = 3;
/// How long a failing request is retried. Callers retry their own work, and a shutdown must not wait for long.
const PATIENCE: Duration = Duration::from_secs(3);
/// The object with which a node tests whether it can write.
const TEST_OBJECT: &str = "test";
/// The status and the error code with which a remote store says that it is full.
const FULL: [&str; 2] = ["507 Insufficient Storage", "QuotaExceeded"];

/// The index and the term of the last stored entry of each group. The term is 0 if the writer did not know it.
pub(super) type Ends = BTreeMap<GroupId, (LogIndex, Term)>;

/// Identifies the writer of an object, and the time of the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) cluster: u64,
    pub(super) node: NodeId,
    pub(super) replica: ReplicaId,
    /// The writer's term in the meta group.
    pub(super) term: Term,
    /// A random value that the writer stored in its data directory before it wrote its fence.
    pub(super) token: u64,
    /// The time of the write, in microseconds since 1970.
    pub(super) at: u64,
    /// Whether the writer was the only replica.
    pub(super) is_alone: bool,
    /// Whether the writer has stopped, so that no lease has to be waited for.
    pub(super) is_closed: bool,
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        let flags = u64::from(self.is_alone) | u64::from(self.is_closed) << 1;
        words(&[self.cluster, self.node.0, self.replica.0, self.term.0, self.token, self.at, flags])
    }

    fn decode(part: &[u8]) -> Option<Header> {
        let [cluster, node, replica, term, token, at, flags] = numbers(part).try_into().ok()?;
        let (node, replica, term) = (NodeId(node), ReplicaId(replica), Term(term));
        Some(Header {
            cluster,
            node,
            replica,
            term,
            token,
            at,
            is_alone: flags & 1 > 0,
            is_closed: flags & 2 > 0,
        })
    }
}

fn words(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn numbers(part: &[u8]) -> Vec<u64> {
    part.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

/// A piece or a fence, as a listing shows it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogObject {
    pub(super) number: u64,
    pub(super) bytes: u64,
}

impl LogObject {
    pub(super) fn is_fence(&self) -> bool {
        self.bytes == FENCE_BYTES
    }
}

/// The content of a piece. A fence has only the header.
pub(super) struct Piece {
    pub(super) header: Header,
    pub(super) ends: Ends,
    pub(super) entries: Option<PieceContent>,
}

/// A checkpoint, as a listing shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CheckpointName {
    /// One more than that of the newest checkpoint that the writer found.
    pub(super) sequence: u64,
    /// The writer's term in the meta group. Within a cluster, it outranks the sequence number.
    pub(super) term: u64,
    pub(super) cluster: u64,
    /// The state includes all pieces up to this number, and the later ones continue it. It is 0 if no log follows.
    pub(super) log: u64,
    pub(super) bytes: u64,
}

impl CheckpointName {
    fn path(&self) -> String {
        format!(
            "checkpoints/{:016x}-{:016x}-{:016x}-{:016x}",
            self.sequence, self.term, self.cluster, self.log
        )
    }

    fn parse(path: &str, bytes: u64) -> Option<CheckpointName> {
        let mut parts = path.strip_prefix("checkpoints/")?.split('-');
        let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
        Some(CheckpointName { sequence: next()?, term: next()?, cluster: next()?, log: next()?, bytes })
    }
}

/// The objects under `recovery/` at one moment.
#[derive(Debug)]
pub(super) struct Listing {
    /// The checkpoints, the oldest first.
    pub(super) checkpoints: Vec<CheckpointName>,
    pub(super) log: Vec<LogObject>,
}

impl Listing {
    /// The newest checkpoint, if the log continues it.
    pub(super) fn base(&self) -> Option<CheckpointName> {
        self.checkpoints.last().copied().filter(|it| it.log > 0)
    }

    pub(super) fn last_piece(&self) -> Option<LogObject> {
        self.log.iter().rfind(|it| !it.is_fence()).copied()
    }

    /// Whether no server has got beyond its fence, so that none has acknowledged a commit.
    pub(super) fn has_only_fences(&self) -> bool {
        self.checkpoints.is_empty() && self.last_piece().is_none()
    }

    /// The number of pieces that a start would replay, and their bytes.
    pub(super) fn unpruned(&self) -> (u64, u64) {
        let first = self.base().map_or(0, |base| base.log);
        let pieces = self.log.iter().filter(|it| it.number > first && !it.is_fence());
        pieces.fold((0, 0), |(count, bytes), piece| (count + 1, bytes + piece.bytes))
    }
}

/// The directory `recovery/` of an object store.
#[derive(Clone, Debug)]
pub(super) struct RecoveryStore(Arc<dyn Requests>);

impl RecoveryStore {
    /// Opens the directory with connections of its own, so that commits do not queue behind the transfers of segments.
    pub(super) fn open(
        objects: &Objects,
        data_dir: &Path,
        disk: Option<Arc<DiskSpace>>,
    ) -> Result<RecoveryStore> {
        let options = ObjectsOptions {
            cache_bytes_max: 0,
            tries_min: 2,
            read_patience: PATIENCE,
            write_patience: PATIENCE,
            ..ObjectsOptions::new(data_dir.join("uploads"))
        };
        let below = objects.below("recovery", options)?;
        disk.into_iter().for_each(|disk| below.set_disk(disk));
        Ok(RecoveryStore::over(Arc::new(below)))
    }

    pub(super) fn over(requests: Arc<dyn Requests>) -> RecoveryStore {
        RecoveryStore(requests)
    }

    /// Aborts the requests in progress.
    pub(super) fn close(&self) {
        self.0.close();
    }

    /// Writes an empty object and deletes it again. All nodes use one name, so a failed deletion leaves only that object.
    pub(super) fn test_write(&self) -> Result<()> {
        self.0.put(TEST_OBJECT, &[])?;
        drop(self.0.delete(&[TEST_OBJECT.to_owned()]));
        Ok(())
    }

    /// Whether the error of a write says that the store has no room.
    pub(super) fn is_full(&self, error: &Error) -> bool {
        match error.state() {
            // With a remote store, it is the data directory that is full.
            SqlState::DISK_FULL => self.0.is_local(),
            _ => FULL.iter().any(|words| error.message().contains(words)),
        }
    }

    pub(super) fn list(&self) -> Result<Listing> {
        let found = self.0.list("", None)?;
        let mut checkpoints: Vec<CheckpointName> =
            found.iter().filter_map(|(path, bytes)| CheckpointName::parse(path, *bytes)).collect();
        // A deposed leader's upload may arrive late, and its failed attempts have raised its sequence number.
        let cluster = checkpoints.iter().max().map(|it| it.cluster);
        checkpoints.sort_by_key(|it| ((Some(it.cluster) == cluster).then_some(it.term), it.sequence));
        Ok(Listing {
            checkpoints,
            log: found.iter().filter_map(|(path, bytes)| log_object(path, *bytes)).collect(),
        })
    }

    /// Whether the log has a fence after this number.
    pub(super) fn has_fence_after(&self, number: u64) -> Result<bool> {
        let found = self.0.list("log", Some(&log_path(number)))?;
        Ok(found.iter().filter_map(|(path, bytes)| log_object(path, *bytes)).any(|it| it.is_fence()))
    }

    /// Creates the first object of the log, unless another server has done so. It is a fence with the term 0, and is written
    /// before the store is marked as owned.
    pub(super) fn found(&self, header: &Header) -> Result<()> {
        self.create(1, &encode_fence(header)).map(drop)
    }

    /// The header of the server that has [founded](Self::found) a database here, if the store has nothing but fences of that
    /// database.
    pub(super) fn unfinished_founder(&self, listing: &Listing) -> Result<Option<Header>> {
        let first = listing.log.first().filter(|first| first.number == 1 && listing.has_only_fences());
        let first = first.map(|first| self.read_log(*first)).transpose()?;
        Ok(first.map(|first| first.header).filter(|header| header.term == Term(0)))
    }

    /// Stops all earlier writers. Returns the number of the fence, and a listing that includes everything that they wrote.
    pub(super) fn fence(&self, listing: &Listing, header: &Header) -> Result<(u64, Listing)> {
        let mut later: Option<Listing> = None;
        for _ in 0..FENCE_ROUNDS {
            let number = self.place_fence(later.as_ref().unwrap_or(listing), header)?;
            let listing = self.list()?;
            let is_last = listing.last_piece().is_none_or(|last| last.number < number);
            #[cfg(test)]
            let is_last = is_last || planted::has(Bug::FenceInPrunedLog);
            if is_last {
                return Ok((number, listing));
            }
            // Either a successor has started, or the number was free because a busy writer had pruned it since the listing.
            if listing.log.iter().any(|it| it.is_fence() && it.number > number) {
                break;
            }
            later = Some(listing);
        }
        Err(keeps_writing())
    }

    /// Lets the leader of a cluster fence a late write of one of its predecessors. Returns the number of the fence, or `None` if
    /// another server has taken over.
    pub(super) fn fence_again(&self, listing: &Listing, own: &Header) -> Result<Option<u64>> {
        let header =
            |object: Option<LogObject>| object.map(|it| self.read_log(it).map(|it| it.header)).transpose();
        let is_foreign = |it: Header| it.cluster != own.cluster || it.is_alone && it.token != own.token;
        match header(listing.log.last().copied())? {
            Some(last) if is_foreign(last) => Ok(None),
            Some(last) if last.term > own.term => {
                Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "a later leader writes the log"))
            }
            _ => {
                let (number, later) = self.fence(listing, own)?;
                // A recovery may have taken over since the listing. Its log must not continue with the entries of this cluster.
                Ok((!header(later.last_piece())?.is_some_and(is_foreign)).then_some(number))
            }
        }
    }

    /// Creates a fence at a free number after those of a listing, and at all free numbers before it. Returns that number.
    fn place_fence(&self, listing: &Listing, header: &Header) -> Result<u64> {
        let bytes = encode_fence(header);
        let (mut number, mut step) = (listing.log.last().map_or(0, |it| it.number), 1);
        for _ in 0..FENCE_TRIES {
            number += step;
            step = (step * 2).min(FENCE_STEP_MAX);
            if !self.create(number, &bytes)? {
                continue;
            }
            let ignores_conditions = self.0.put_new(&log_path(number), &bytes)?;
            #[cfg(test)]
            let ignores_conditions = ignores_conditions && !planted::has(Bug::ConditionalWritesUntested);
            if ignores_conditions {
                return Err(no_conditional_writes());
            }
            // An earlier writer can go on as long as a number before the fence is free.
            let taken: BTreeSet<u64> = listing.log.iter().map(|it| it.number).collect();
            let first = listing.last_piece().map_or(1, |it| it.number + 1);
            #[cfg(test)]
            let first = if planted::has(Bug::GapBeforeFence) { number } else { first };
            for free in (first..number).filter(|it| !taken.contains(it)) {
                self.0.put_new(&log_path(free), &bytes)?;
            }
            return Ok(number);
        }
        Err(keeps_writing())
    }

    /// Creates a log object. Returns false if another writer has the number.
    pub(super) fn create(&self, number: u64, bytes: &[u8]) -> Result<bool> {
        let path = log_path(number);
        match self.0.put_new(&path, bytes) {
            Err(error) if error.state() == SqlState::FEATURE_NOT_SUPPORTED => Err(no_conditional_writes()),
            #[cfg(test)]
            Ok(false) if planted::has(Bug::OwnAttemptCollides) => Ok(false),
            // A repeated request can collide with its own first attempt.
            Ok(false) => Ok(self.0.get(&path, None)? == bytes),
            created => created,
        }
    }

    pub(super) fn read_log(&self, object: LogObject) -> Result<Piece> {
        let path = log_path(object.number);
        let bytes = self.0.get(&path, Some(object.bytes))?;
        let parts = state_bytes::decode(LOG_MAGIC, &bytes).map_err(|_| damaged(&path))?;
        let header = parts.first().and_then(|part| Header::decode(part)).ok_or_else(|| damaged(&path))?;
        let ends = parts.get(1).map(|part| numbers(part)).unwrap_or_default();
        let ends = ends.as_chunks::<3>().0.iter();
        let ends =
            ends.map(|[group, index, term]| (GroupId(*group), (LogIndex(*index), Term(*term)))).collect();
        let entries = parts.get(2).map(|part| read_piece(&bytes.slice_ref(part))).transpose()?;
        Ok(Piece { header, ends, entries })
    }

    pub(super) fn put_checkpoint(
        &self,
        name: &CheckpointName,
        header: &Header,
        groups: Vec<(GroupId, Vec<u8>)>,
    ) -> Result<u64> {
        let groups = groups.into_iter().flat_map(|(group, state)| [words(&[group.0]), state]);
        let bytes = state_bytes::encode(CHECKPOINT_MAGIC, std::iter::once(header.encode()).chain(groups));
        self.0.put(&name.path(), &bytes).map(|()| bytes.len() as u64)
    }

    pub(super) fn read_checkpoint(&self, name: &CheckpointName) -> Result<(Header, Vec<(GroupId, Bytes)>)> {
        let bytes = self.0.get(&name.path(), Some(name.bytes))?;
        let read = || {
            let parts = state_bytes::decode(CHECKPOINT_MAGIC, &bytes).ok()?;
            let (header, groups) = parts.split_first()?;
            let group =
                |[id, state]: &[&[u8]; 2]| Some((GroupId(*numbers(id).first()?), bytes.slice_ref(state)));
            Some((
                Header::decode(header)?,
                groups.as_chunks::<2>().0.iter().map(group).collect::<Option<_>>()?,
            ))
        };
        read().ok_or_else(|| damaged(&name.path()))
    }

    /// Deletes the listed checkpoints, and the listed pieces before a number. The last piece stays, because a later fence fills
    /// all free numbers after it.
    pub(super) fn prune(&self, listing: &Listing, before: u64) -> Result<()> {
        let before = before.min(listing.last_piece().map_or(0, |last| last.number));
        let stays = LogObject::is_fence;
        #[cfg(test)]
        let stays = |it: &LogObject| stays(it) && !planted::has(Bug::FencesPruned);
        let pieces = listing.log.iter().filter(|it| it.number < before && !stays(it));
        self.0.delete(&listing.checkpoints.iter().map(CheckpointName::path).collect::<Vec<_>>())?;
        self.0.delete(&pieces.map(|it| log_path(it.number)).collect::<Vec<_>>())
    }
}

fn encode_fence(header: &Header) -> Vec<u8> {
    state_bytes::encode(LOG_MAGIC, std::iter::once(header.encode()))
}

/// Encodes a piece. `ends` are the log positions after its entries.
pub(super) fn encode_piece(header: &Header, ends: &Ends, records: &Records) -> Vec<u8> {
    let ends: Vec<u64> = ends.iter().flat_map(|(group, (index, term))| [group.0, index.0, term.0]).collect();
    let parts = [header.encode(), words(&ends), write_piece(records, &Positions::new()).into()];
    state_bytes::encode(LOG_MAGIC, parts.into_iter())
}

fn log_path(number: u64) -> String {
    format!("log/{number:020}")
}

fn log_object(path: &str, bytes: u64) -> Option<LogObject> {
    Some(LogObject { number: path.strip_prefix("log/")?.parse().ok()?, bytes })
}

fn damaged(path: &str) -> Error {
    Error::corrupt(format!("object \"recovery/{path}\" is damaged, or a newer version of Quiver wrote it"))
}

fn keeps_writing() -> Error {
    Error::new(SqlState::OBJECT_IN_USE, "another server keeps writing the log in the object store")
}

fn no_conditional_writes() -> Error {
    Error::new(SqlState::CONFIG_FILE_ERROR, "the object store does not support conditional writes")
        .with_detail("Without them, two servers could both acknowledge commits.")
        .with_hint("Use a store that honours If-None-Match, or start the server with --durability disk.")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use quiver_storage::objects::RealFs;

    fn header(token: u64) -> Header {
        let (node, replica, term) = (NodeId(1), ReplicaId(1), Term(1));
        Header { cluster: 1, node, replica, term, token, at: 0, is_alone: true, is_closed: false }
    }

    fn piece(token: u64) -> Vec<u8> {
        encode_piece(&header(token), &Ends::new(), &Records::new())
    }

    #[test]
    fn the_late_checkpoint_of_a_deposed_leader_is_not_the_newest() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let store = RecoveryStore::open(&objects, dir.path(), None).unwrap();
        let newest_after = |sequence, term, cluster| {
            let name = CheckpointName { sequence, term, cluster, log: 0, bytes: 0 };
            store.put_checkpoint(&name, &header(1), Vec::new()).unwrap();
            store.list().unwrap().checkpoints.last().unwrap().sequence
        };
        assert_eq!(newest_after(2, 8, 1), 2);
        assert_eq!(newest_after(5, 7, 1), 2);
        assert_eq!(newest_after(6, 3, 2), 6, "a recovered cluster may have a lower term");
    }

    #[test]
    fn a_leader_that_fences_again_notices_a_recovery_since_its_listing() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let store = RecoveryStore::open(&objects, dir.path(), None).unwrap();
        let deposed = Header { is_alone: false, ..header(1) };
        let leader = Header { term: Term(2), token: 2, ..deposed };
        assert!(store.create(1, &encode_piece(&leader, &Ends::new(), &Records::new())).unwrap());
        let (_, listing) = store.fence(&store.list().unwrap(), &deposed).unwrap();
        assert_eq!(store.fence_again(&listing, &leader).unwrap(), Some(3));

        let (_, listing) = store.fence(&store.list().unwrap(), &deposed).unwrap();
        let (recovery, _) = store.fence(&listing, &header(3)).unwrap();
        assert!(store.create(recovery + 1, &piece(3)).unwrap());
        assert_eq!(store.fence_again(&listing, &leader).unwrap(), None);
    }

    #[test]
    fn a_fence_stops_a_writer_that_is_ahead_of_the_listing_and_survives_pruning() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let store = RecoveryStore::open(&objects, dir.path(), None).unwrap();
        let (first, old) = store.fence(&store.list().unwrap(), &header(1)).unwrap();
        assert!(old.log[0].is_fence() && !store.has_fence_after(first).unwrap());
        (2..=4).for_each(|number| assert!(store.create(number, &piece(1)).unwrap()));
        assert!(store.create(4, &piece(1)).unwrap(), "a repeated request is no collision");

        let (second, listing) = store.fence(&old, &header(2)).unwrap();
        assert!(second > 5 && listing.log.iter().map(|it| it.number).eq(1..=second));
        assert!(store.create(second + 1, &piece(2)).unwrap());
        store.prune(&store.list().unwrap(), u64::MAX).unwrap();
        assert!(store.has_fence_after(4).unwrap() && !store.create(5, &piece(1)).unwrap());
        let last = store.list().unwrap().last_piece().unwrap();
        assert_eq!(store.read_log(last).unwrap().header, header(2));
    }
}
