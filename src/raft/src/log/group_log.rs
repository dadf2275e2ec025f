//! Implements `raft::Storage` for one group on top of the shared log. Recent entries and all terms are kept in memory, so
//! replicating and applying entries normally need no disk reads.

use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use quiver_base::{Error, GroupId, Result};
use raft::prelude::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use raft_engine::{Command, LogBatch};

use super::sizes::Sizes;
use super::state::GroupState;
use super::{EntryCodec, SharedLog, engine_error};
use crate::checkpoint::Checkpoint;

pub(super) const STATE_KEY: &[u8] = b"state";
/// Entries are read back in pieces of this size when a group is opened.
const SCAN_BYTES: usize = 4 << 20;
/// The limit for one read, because raft-engine adds up the sizes of entries in 32 bits.
const READ_BYTES_MAX: u64 = 1 << 30;

/// The stored log of one group on this node.
pub(crate) struct GroupLog {
    shared: Arc<SharedLog>,
    group: GroupId,
    pub(crate) state: GroupState,
    /// Whether `state` differs from what is stored in more than the commit index.
    dirty: bool,
    /// Members as of the applied index.
    pub(crate) conf_state: ConfState,
    /// Runs of equal terms: the first index of each. Covers `truncated` to the last entry.
    terms: Vec<(u64, u64)>,
    sizes: Sizes,
    cache: VecDeque<Entry>,
    cached_bytes: usize,
    cache_limit: usize,
    /// The snapshot for a follower that is too far behind, if one has been made.
    pub(crate) snapshot: Option<Snapshot>,
    /// Whether raft-rs has asked for a snapshot that was not available.
    snapshot_wanted: Cell<bool>,
}

impl GroupLog {
    /// Durably stores the initial state of a group that is new on this node.
    pub(crate) fn create(shared: &SharedLog, group: GroupId, state: &GroupState) -> Result<()> {
        let mut batch = LogBatch::default();
        put_state(&mut batch, group, state)?;
        shared.write(&mut batch)
    }

    /// Loads a group's log. Returns `None` if nothing is stored for the group.
    pub(crate) fn open(shared: Arc<SharedLog>, group: GroupId, cache_limit: usize) -> Result<Option<Self>> {
        let damaged =
            |what: String| Error::corrupt(format!("log in {}: group {group}: {what}", shared.dir.display()));
        let Some(bytes) = shared.engine.get(group.0, STATE_KEY) else {
            let has_entries = shared.engine.first_index(group.0).is_some();
            return if has_entries { Err(damaged("its state is missing".to_owned())) } else { Ok(None) };
        };
        let (mut state, knows_last) =
            GroupState::decode(&bytes).ok_or_else(|| damaged("unreadable state".to_owned()))?;
        let first = state.truncated.0 + 1;
        let stored = shared.engine.first_index(group.0).zip(shared.engine.last_index(group.0));
        if !knows_last {
            state.last = last_of_old_state(&shared, group, &state, stored)?;
        }
        if state.last >= first {
            let (stored_first, stored_last) = stored.unwrap_or_default();
            if stored_first > first {
                return Err(damaged(format!("begins at {stored_first} where {first} is needed")));
            }
            if stored_last < state.last {
                return Err(damaged(format!("ends at {stored_last}, but {} was written", state.last)));
            }
        }
        if state.commit > state.last {
            return Err(damaged(format!("ends at {}, but {} was committed", state.last, state.commit)));
        }
        drop_returned(&shared, group, &state, stored)?;
        let mut log = GroupLog {
            group,
            dirty: false,
            conf_state: ConfState::default(),
            terms: vec![state.truncated],
            sizes: Sizes::default(),
            cache: VecDeque::new(),
            cached_bytes: 0,
            cache_limit,
            snapshot: None,
            snapshot_wanted: Cell::new(false),
            state,
            shared,
        };
        apart(|| log.scan(first))?;
        Ok(Some(log))
    }

    /// Reconciles the log with the newest checkpoint, which the log must continue.
    pub(crate) fn meet(&mut self, checkpoint: Option<&Checkpoint>) -> Result<()> {
        let needed = self.state.truncated.0;
        let missing = |found: String| {
            Err(Error::corrupt(format!(
                "log in {}: group {} begins after {needed}, but {found}",
                self.shared.dir.display(),
                self.group
            )))
        };
        let Some(checkpoint) = checkpoint else {
            return if needed == 0 { Ok(()) } else { missing("its checkpoint is missing".to_owned()) };
        };
        if checkpoint.index < needed {
            return missing(format!("its newest checkpoint ends at {}", checkpoint.index));
        }
        self.conf_state = checkpoint.conf_state.clone();
        if self.term(checkpoint.index).ok() == Some(checkpoint.term) {
            // Only a lagging follower needs the entries that the checkpoint covers, so they are not worth caching.
            self.forget_cached(checkpoint.index);
            self.state.commit = self.state.commit.max(checkpoint.index);
            return Ok(());
        }
        if checkpoint.index <= self.state.commit && checkpoint.index > needed {
            return missing(format!(
                "its newest checkpoint, at {}, belongs to a different log",
                checkpoint.index
            ));
        }
        // A leader's snapshot was stored, but the node crashed before the log was reset to continue from it.
        let mut batch = LogBatch::default();
        self.reset(&mut batch, checkpoint.index, checkpoint.term, checkpoint.conf_state.clone());
        self.flush_state(&mut batch, false)?;
        self.shared.write(&mut batch)
    }

    /// Reads every entry once, to collect the terms, fill the cache and detect corruption early.
    fn scan(&mut self, first: u64) -> Result<()> {
        let mut next = first;
        while next <= self.state.last {
            let entries = self.read(next, self.state.last + 1, Some(SCAN_BYTES))?;
            for entry in &entries {
                self.note_term(entry.index, entry.term);
                self.sizes.append(entry.index, entry.data.len() as u64);
            }
            next += entries.len() as u64;
            for entry in entries {
                self.cached_bytes += entry.data.len();
                self.cache.push_back(entry);
            }
            self.trim_cache();
        }
        Ok(())
    }

    fn read(&self, low: u64, high: u64, max_bytes: Option<usize>) -> Result<Vec<Entry>> {
        let (shared, group) = (&self.shared, self.group);
        let fetch = || shared.fetch(group, low, high, max_bytes);
        // Simulated nodes share a thread.
        let fetched = if cfg!(any(test, feature = "testing")) { apart(fetch) } else { fetch() };
        let entries = fetched
            .map_err(|e| engine_error(&self.shared.dir, e).context(format!("group {}", self.group)))?;
        if entries.first().is_none_or(|e| e.index != low) {
            return Err(Error::corrupt(format!(
                "log in {}: group {}: entry {low} is missing",
                self.shared.dir.display(),
                self.group
            )));
        }
        Ok(entries)
    }

    fn note_term(&mut self, index: u64, term: u64) {
        if self.terms.last().is_none_or(|&(_, last)| last != term) {
            self.terms.push((index, term));
        }
    }

    /// Drops entries up to `index` from memory.
    fn forget_cached(&mut self, index: u64) {
        while self.cache.front().is_some_and(|entry| entry.index <= index) {
            if let Some(entry) = self.cache.pop_front() {
                self.cached_bytes -= entry.data.len();
            }
        }
    }

    fn trim_cache(&mut self) {
        while self.cached_bytes > self.cache_limit && self.cache.len() > 1 {
            if let Some(entry) = self.cache.pop_front() {
                self.cached_bytes -= entry.data.len();
            }
        }
    }

    /// Appends entries, replacing any that are stored at or after the first one's index.
    pub(crate) fn append(&mut self, batch: &mut LogBatch, entries: Vec<Entry>) -> Result<()> {
        let Some(first) = entries.first().map(|e| e.index) else { return Ok(()) };
        batch
            .add_entries::<EntryCodec>(self.group.0, &entries)
            .map_err(|e| engine_error(&self.shared.dir, e))?;
        while self.terms.len() > 1 && self.terms.last().is_some_and(|&(start, _)| start >= first) {
            self.terms.pop();
        }
        while self.cache.back().is_some_and(|e| e.index >= first) {
            if let Some(entry) = self.cache.pop_back() {
                self.cached_bytes -= entry.data.len();
            }
        }
        for entry in entries {
            self.note_term(entry.index, entry.term);
            self.sizes.append(entry.index, entry.data.len() as u64);
            self.state.last = entry.index;
            self.cached_bytes += entry.data.len();
            self.cache.push_back(entry);
        }
        self.trim_cache();
        Ok(())
    }

    /// Records Raft's hard state. A change of the commit index alone need not be stored, because Raft can recover it.
    pub(crate) fn set_hard_state(&mut self, hard: &HardState) {
        self.dirty |= hard.term != self.state.term || hard.vote != self.state.vote;
        self.state.term = hard.term;
        self.state.vote = hard.vote;
        self.state.commit = self.state.commit.max(hard.commit);
    }

    /// Makes sure that the commit index is stored with the next batch.
    pub(crate) fn set_commit(&mut self, commit: u64) {
        self.state.commit = self.state.commit.max(commit);
        self.dirty = true;
    }

    /// Discards all entries. The log continues after `index`.
    pub(crate) fn reset(&mut self, batch: &mut LogBatch, index: u64, term: u64, conf_state: ConfState) {
        batch.add_command(self.group.0, Command::Compact { index: index.max(self.state.last) + 1 });
        self.state.truncated = (index, term);
        self.state.commit = self.state.commit.max(index);
        if term > self.state.term {
            self.state.term = term;
            self.state.vote = 0;
        }
        self.conf_state = conf_state;
        self.state.last = index;
        self.terms = vec![(index, term)];
        self.sizes = Sizes::default();
        self.cache.clear();
        self.cached_bytes = 0;
        self.snapshot = None;
        self.dirty = true;
    }

    /// Drops entries up to and including `index`, which must be applied and covered by a checkpoint.
    pub(crate) fn compact(&mut self, batch: &mut LogBatch, index: u64) {
        let Ok(term) = self.term(index) else { return };
        if index <= self.state.truncated.0 {
            return;
        }
        batch.add_command(self.group.0, Command::Compact { index: index + 1 });
        self.state.truncated = (index, term);
        self.state.commit = self.state.commit.max(index);
        let run = self.terms.partition_point(|&(start, _)| start <= index).saturating_sub(1);
        self.terms.drain(..run);
        if let Some(head) = self.terms.first_mut() {
            *head = (index, term);
        }
        self.sizes.cut(index);
        while self.cache.front().is_some_and(|e| e.index <= index) {
            if let Some(entry) = self.cache.pop_front() {
                self.cached_bytes -= entry.data.len();
            }
        }
        self.dirty = true;
    }

    /// About how many bytes of entries come after `index`.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.sizes.after(index)
    }

    /// An index after which the log holds at most `bytes` bytes, and not much less.
    pub(crate) fn last_with(&self, bytes: u64) -> u64 {
        self.sizes.last_with(bytes)
    }

    /// The size of the largest entry.
    pub(crate) fn largest_entry(&self) -> u64 {
        self.sizes.largest()
    }

    /// Removes the group from the log.
    pub(crate) fn remove(&self, batch: &mut LogBatch) {
        batch.add_command(self.group.0, Command::Clean);
    }

    /// Adds the state to the batch if it must be durable, and always if the batch has entries. A replica that has an entry
    /// proposed after a membership change then knows, even after a restart, that the change was committed. A replica is thus
    /// never more than one change behind, so its old quorum overlaps the new one.
    pub(crate) fn flush_state(&mut self, batch: &mut LogBatch, has_entries: bool) -> Result<()> {
        if self.dirty || has_entries {
            put_state(batch, self.group, &self.state)?;
            self.dirty = false;
        }
        Ok(())
    }

    /// Returns whether a follower is waiting for a snapshot, and clears that flag.
    pub(crate) fn take_snapshot_wanted(&self) -> bool {
        self.snapshot_wanted.replace(false)
    }

    /// Whether the group has no other replica.
    pub(crate) fn is_alone(&self) -> bool {
        self.conf_state.voters.len() + self.conf_state.learners.len() == 1
    }

    pub(crate) fn first(&self) -> u64 {
        self.state.truncated.0 + 1
    }

    pub(crate) fn last(&self) -> u64 {
        self.state.last
    }
}

fn put_state(batch: &mut LogBatch, group: GroupId, state: &GroupState) -> Result<()> {
    batch
        .put(group.0, STATE_KEY.to_vec(), state.encode())
        .map_err(|e| Error::internal(format!("log batch: {e}")))
}

/// Finds the last index for a state of version 1, which does not record it. Truncated entries that have reappeared are
/// recognized by having an earlier term than the truncation point.
fn last_of_old_state(
    shared: &SharedLog,
    group: GroupId,
    state: &GroupState,
    stored: Option<(u64, u64)>,
) -> Result<u64> {
    let (index, term) = state.truncated;
    let Some((first, last)) = stored.filter(|(_, last)| *last > index) else { return Ok(index) };
    if first > index + 1 {
        // The caller reports the missing first entries as corruption.
        return Ok(last);
    }
    let next = apart(|| shared.engine.get_entry::<EntryCodec>(group.0, index + 1));
    let next = next.map_err(|e| engine_error(&shared.dir, e).context(format!("group {group}")))?;
    Ok(if next.is_some_and(|entry| entry.term >= term) { last } else { index })
}

/// Truncates entries again that have reappeared. raft-engine forgets a truncation once it removes the file that records it. If
/// a quiet group has no later entries, the old ones reappear after a restart, and raft-engine panics at the next append that
/// does not follow them.
fn drop_returned(
    shared: &SharedLog,
    group: GroupId,
    state: &GroupState,
    stored: Option<(u64, u64)>,
) -> Result<()> {
    let (first, is_empty) = (state.truncated.0 + 1, state.last == state.truncated.0);
    let Some((_, last)) = stored.filter(|(stored_first, _)| *stored_first < first || is_empty) else {
        return Ok(());
    };
    let mut batch = LogBatch::default();
    batch.add_command(group.0, Command::Compact { index: if is_empty { last + 1 } else { first } });
    shared.write(&mut batch)
}

impl Storage for GroupLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let hard = HardState {
            term: self.state.term,
            vote: self.state.vote,
            commit: self.state.commit,
            ..HardState::default()
        };
        Ok(RaftState::new(hard, self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first() {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.state.last + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        let mut entries = match self.cache.front().map(|e| e.index) {
            Some(cached) if cached <= low => {
                let range = (low - cached) as usize..(high - cached) as usize;
                return Ok(take_bytes(self.cache.range(range).cloned(), max_bytes));
            }
            _ if low == high => return Ok(Vec::new()),
            _ => self
                .read(low, high, Some(max_bytes.min(READ_BYTES_MAX) as usize))
                .map_err(|e| raft::Error::Store(StorageError::Other(Box::new(e))))?,
        };
        raft::util::limit_size(&mut entries, Some(max_bytes));
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.state.truncated.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if index > self.state.last {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let run = self.terms.partition_point(|&(start, _)| start <= index);
        Ok(self.terms[run.saturating_sub(1)].1)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.state.last)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let usable = |snapshot: &&Snapshot| {
            let meta = snapshot.get_metadata();
            let members = meta.get_conf_state();
            // A replica rejects a snapshot that does not list it as a member. The log must continue the snapshot without a gap.
            meta.index >= request_index
                && meta.index >= self.state.truncated.0
                && (members.voters.contains(&to) || members.learners.contains(&to))
        };
        match self.snapshot.as_ref().filter(usable) {
            Some(snapshot) => Ok(snapshot.clone()),
            None => {
                self.snapshot_wanted.set(true);
                Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable))
            }
        }
    }
}

/// Entries up to `max_bytes`, at least one.
fn take_bytes(entries: impl Iterator<Item = Entry>, max_bytes: u64) -> Vec<Entry> {
    let mut total = 0;
    let mut taken = Vec::new();
    for entry in entries {
        total += entry.data.len() as u64 + 16;
        if total > max_bytes && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

/// Runs a read on a new thread. raft-engine caches the last block that each thread has read, keyed only by its file position.
/// It would return that block for the same position in another log: another node's, or this node's before it was reopened.
pub(super) fn apart<T: Send>(read: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(read).join().unwrap_or_else(|panic| resume_unwind(panic)))
}
