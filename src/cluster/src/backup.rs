//! Takes online backups, archives the log, and reconstructs the state that a restore needs.
//!
//! A backup consists of the state of all Raft groups at one point in time, and every object to which that state refers. One Raft
//! thread applies the entries of all groups, so their states are consistent between any two entries: no writer waits, and the
//! backup contains no partial transaction. Low-priority threads encode the state and copy the objects afterwards, while
//! `Objects::hold` keeps the objects from being deleted. Objects are immutable, so the next backup copies only new ones.
//!
//! The log can be archived next to the backups ([`ClusterConfig::archive`](crate::ClusterConfig)). Any point in time since the
//! first backup can then be restored. The archived log does not wait for the objects that it publishes: a restore skips a
//! `Publish` whose objects had not arrived.
//!
//! | file | job |
//! |---|---|
//! | `place` | the layout of a backup destination, and how backups are found in it |
//! | `destination` | checks a destination before anything is written to it |
//! | `take` | makes a backup |
//! | `abandoned` | deletes the files that a crash during a backup has left |
//! | `record` | counts backups and finds the newest one, for metrics |
//! | `archive` | archives the log that follows a backup |
//! | `piece` | the names and the format of the archived log |
//! | `copier` | sends the objects that the log publishes |
//! | `retention` | deletes what the retention period does not need |
//! | `unarchived` | leaves publishes without objects out of a replay |
//! | `replay` | reconstructs in memory the state of a backup, or of a later point in time |
//!
//! `membership::restore` creates a data directory from that state.

mod abandoned;
mod archive;
mod copier;
mod destination;
mod entry_checksum;
mod imports;
mod piece;
mod place;
mod record;
mod replay;
mod retention;
mod take;
mod unarchived;

pub(crate) use archive::Archiver;
pub(crate) use destination::check_archive;
pub(crate) use piece::{PieceContent, Positions, Records, read_piece, write_piece};
pub use place::{BackupInfo, list_backups, show_moment};
pub use replay::{OpenedBackup, Wanted};
pub use take::{BackupProgress, TakenBackup};

use crate::Leadership;
use crate::archive_monitor::ArchiveMonitor;
use crate::log::ReplicatedLog;
use crate::replica::Replica;
use parking_lot::Mutex;
use record::BackupRecord;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Takes backups and archives the log.
pub struct Backups {
    replica: Arc<Replica>,
    log: Arc<ReplicatedLog>,
    leadership: Arc<Leadership>,
    archiver: Archiver,
    running: Mutex<Option<Arc<BackupProgress>>>,
    /// The destinations of this node's backups that are not yet recorded in the log.
    unrecorded_destinations: Mutex<BTreeSet<String>>,
    record: Arc<BackupRecord>,
}

quiver_base::opaque_debug!(Backups);

impl Backups {
    pub(crate) fn new(
        replica: Arc<Replica>,
        log: Arc<ReplicatedLog>,
        leadership: Arc<Leadership>,
        archive_monitor: Arc<ArchiveMonitor>,
    ) -> Backups {
        let (running, unrecorded_destinations, record) = Default::default();
        Backups {
            replica,
            log,
            leadership,
            archiver: Archiver::new(archive_monitor),
            running,
            unrecorded_destinations,
            record,
        }
    }
}

/// Microseconds since 1970.
pub(crate) fn now_micros() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.unwrap_or_default().as_micros() as u64
}
