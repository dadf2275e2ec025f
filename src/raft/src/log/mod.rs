//! The node's log. All groups share one raft-engine instance, so a batch for all of them takes one write and one fsync. It is
//! independent of Raft's rules and of state machines.

mod engine_fs;
mod group_log;
#[cfg(test)]
mod model;
mod sizes;
mod state;
mod verify;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
#[cfg(any(test, feature = "testing"))]
use std::sync::atomic::AtomicBool;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quiver_base::{Error, GroupId, Result, SqlState};
use raft::prelude::Entry;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use self::engine_fs::{EngineFs, Failure};
pub(crate) use self::group_log::GroupLog;
pub(crate) use self::state::GroupState;
use crate::fs::RaftFs;

/// How many times a read of entries is attempted before a corruption error is reported.
const FETCH_TRIES: usize = 4;

/// Tells raft-engine how to read an entry's index.
pub(crate) struct EntryCodec;

impl MessageExt for EntryCodec {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// All groups' logs on this node.
pub(crate) struct SharedLog {
    engine: Engine<EngineFs>,
    failure: Arc<Failure>,
    dir: PathBuf,
    last_sync_micros: AtomicU64,
    /// Skips fsyncs, which is a bug that tests inject.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) skips_sync: AtomicBool,
}

impl SharedLog {
    /// Opens or creates the log in this directory.
    pub(crate) fn open(dir: &Path, file_bytes: u64, fs: Arc<dyn RaftFs>) -> Result<Arc<SharedLog>> {
        let failure = Arc::new(Failure::default());
        fs.create_dir(dir).map_err(|e| Error::io(dir.display(), e))?;
        verify::verify(fs.as_ref(), dir)?;
        let config = Config {
            dir: dir.to_str().map(str::to_owned).ok_or_else(|| {
                Error::new(SqlState::CONFIG_FILE_ERROR, format!("\"{}\" is not UTF-8", dir.display()))
            })?,
            recovery_mode: RecoveryMode::TolerateTailCorruption,
            recovery_threads: 1,
            // Vectors do not compress, and proposers compress the data that does.
            batch_compression_threshold: ReadableSize(0),
            target_file_size: ReadableSize(file_bytes),
            purge_threshold: ReadableSize(file_bytes * 2),
            // A recycled file is renamed, and its old content may look like a tail of the log. The fsyncs that recycling
            // saves are not worth that risk.
            enable_log_recycle: false,
            ..Config::default()
        };
        let engine_fs = Arc::new(EngineFs { fs, failure: failure.clone() });
        // raft-engine panics on some kinds of damage, such as a gap in a group's entries.
        let opened = catch_unwind(AssertUnwindSafe(|| Engine::open_with_file_system(config, engine_fs)));
        let engine = match opened {
            Ok(result) => result.map_err(|e| engine_error(dir, e))?,
            Err(panic) => {
                return Err(Error::corrupt(format!("log in {}: {}", dir.display(), panic_text(&*panic))));
            }
        };
        Ok(Arc::new(SharedLog {
            engine,
            failure,
            dir: dir.to_owned(),
            last_sync_micros: AtomicU64::new(0),
            #[cfg(any(test, feature = "testing"))]
            skips_sync: AtomicBool::new(false),
        }))
    }

    /// Makes a batch durable. After an I/O error, the log accepts no more writes.
    pub(crate) fn write(&self, batch: &mut LogBatch) -> Result<()> {
        let started = Instant::now();
        let written = self.engine.write(batch, self.syncs_batches());
        if let Some(first) = self.failure.get() {
            return Err(Error::io(format!("log in {}", self.dir.display()), first));
        }
        written.map_err(|e| engine_error(&self.dir, e))?;
        self.last_sync_micros.store(started.elapsed().as_micros() as u64, Ordering::Relaxed);
        Ok(())
    }

    #[cfg(not(any(test, feature = "testing")))]
    fn syncs_batches(&self) -> bool {
        true
    }

    #[cfg(any(test, feature = "testing"))]
    fn syncs_batches(&self) -> bool {
        !self.skips_sync.load(Ordering::Relaxed)
    }

    /// The groups that have anything in the log.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        // raft-engine lists groups that were removed, too, until the next start.
        let has_any = |group: &GroupId| self.has_group(*group) || self.engine.first_index(group.0).is_some();
        let mut groups: Vec<_> = self.engine.raft_groups().into_iter().map(GroupId).filter(has_any).collect();
        groups.sort_unstable();
        groups
    }

    /// Whether anything of this group is stored.
    pub(crate) fn has_group(&self, group: GroupId) -> bool {
        self.engine.get(group.0, group_log::STATE_KEY).is_some()
    }

    /// Reads a group's entries from `low` up to but excluding `high`. Returns `None` if the entry at `low` is not in the log.
    /// The read runs on a new thread; see `group_log::apart`.
    pub(crate) fn read_entries(
        &self,
        group: GroupId,
        low: u64,
        high: u64,
        bytes_max: usize,
    ) -> Result<Option<Vec<Entry>>> {
        if self.engine.first_index(group.0).is_none_or(|first| first > low) {
            return Ok(None);
        }
        match group_log::apart(|| self.fetch(group, low, high, Some(bytes_max))) {
            // The entries have been truncated in the meantime.
            Err(raft_engine::Error::EntryCompacted | raft_engine::Error::EntryNotFound) => Ok(None),
            Err(error) => Err(engine_error(&self.dir, error).context(format!("group {group}"))),
            Ok(entries) => Ok(entries.first().is_some_and(|entry| entry.index == low).then_some(entries)),
        }
    }

    /// Reads entries from the files. raft-engine looks up their locations first, and reports corruption if a
    /// [purge](Self::purge) on another thread then moves them and removes their file. The next attempt finds the new locations.
    fn fetch(
        &self,
        group: GroupId,
        low: u64,
        high: u64,
        bytes_max: Option<usize>,
    ) -> raft_engine::Result<Vec<Entry>> {
        let attempt = || {
            let mut entries = Vec::new();
            self.engine.fetch_entries_to::<EntryCodec>(group.0, low, high, bytes_max, &mut entries)?;
            Ok(entries)
        };
        for _ in 1..FETCH_TRIES {
            match attempt() {
                Err(raft_engine::Error::Corruption(_)) => {}
                fetched => return fetched,
            }
        }
        attempt()
    }

    /// Removes files without live entries. Returns the groups whose old entries prevent the removal of a file.
    pub(crate) fn purge(&self) -> Result<Vec<GroupId>> {
        let mut held_by = self.engine.purge_expired_files().map_err(|e| engine_error(&self.dir, e))?;
        held_by.sort_unstable();
        Ok(held_by.into_iter().map(GroupId).collect())
    }

    /// How long the last write with its fsync took.
    pub(crate) fn last_sync_micros(&self) -> u64 {
        self.last_sync_micros.load(Ordering::Relaxed)
    }

    /// How many fsyncs of log files this process made.
    pub(crate) fn syncs(&self) -> u64 {
        self.failure.syncs()
    }

    /// The total size of the log files in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.engine.get_used_size() as u64
    }
}

fn engine_error(dir: &Path, cause: raft_engine::Error) -> Error {
    match cause {
        raft_engine::Error::Io(e) => Error::io(format!("log in {}", dir.display()), e),
        raft_engine::Error::Corruption(what) => Error::corrupt(format!("log in {}: {what}", dir.display())),
        other => Error::new(SqlState::IO_ERROR, format!("log in {}: {other}", dir.display())),
    }
}

/// The message of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|s| (*s).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "panic".to_owned())
}
