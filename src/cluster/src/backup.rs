//! Backups while everything runs, and the way back.
//!
//! A backup is the state of all Raft groups at one moment and every object that this state names. The Raft thread applies for all groups, so that
//! between two entries they fit each other: no writer waits, and nobody sees half a transaction. Encoding and copying come later, on threads that
//! yield; what is to be copied is held meanwhile (`Objects::hold`). Objects never change, so that the next backup copies new ones only.
//!
//! The log can be archived beside the backups ([`ClusterConfig::archive`](crate::ClusterConfig)): then every moment since the first one can be
//! restored. The log does not wait for the objects that it publishes: a restore leaves out a `Publish` whose objects had not arrived.
//!
//! | file | |
//! |---|---|
//! | `place` | what lies where in a place with backups, and how it is found again |
//! | `destination` | checks a destination before anything is written to it |
//! | `take` | makes a backup |
//! | `record` | counts backups and finds the newest one, for metrics |
//! | `archive` | sends the log after it |
//! | `piece` | the names and the format of the archived log |
//! | `copier` | sends the objects that the log publishes |
//! | `retention` | deletes what the retention period does not need |
//! | `unarchived` | leaves publishes without objects out of a replay |
//! | `replay` | the state of a backup, or of a moment after it, in memory |
//!
//! `membership::restore` makes a data folder of that state.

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
    /// The destinations of this node's backups that the log does not name yet.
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
