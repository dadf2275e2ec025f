//! Multi-Raft: the replicated logs of all groups on a node share one sequence of files and one fsync per batch.
//!
//! # Guarantees
//!
//! **An acknowledged entry is durable.** `propose` returns after the entry has been fsynced on a quorum and applied on this
//! node. A power failure at any moment, on any number of nodes, loses no acknowledged entry as long as the disks keep the data
//! that they fsynced. An entry is applied only after it is committed and in this node's own log.
//!
//! **Errors report the outcome accurately.** An error says which of three things happened: the entry is certainly not applied
//! (57P03, this node is not the leader; 53400, 54000, 22023; 40001, another leader's entry replaced it), the outcome is
//! unknown (08007), or the node has stopped. A follower rejects proposals; it never forwards them. A closure passed to
//! `propose_with` runs right before its entry is appended, so timestamps that it assigns increase along the log.
//!
//! **A leader is up to date.** `BecameLeader` is reported after an entry of the new term has been applied, so the state machine
//! contains everything that earlier leaders acknowledged. `LostLeader` is reported before any entry of a later leader is applied.
//! A leader that cannot reach a quorum for an election timeout steps down. `read_index` confirms the leadership with a quorum
//! immediately. While `holds_lease` is true, no other replica can have been elected, so reads need no such confirmation.
//!
//! **The log is bounded.** Past `log_bytes_max`, a group is checkpointed: its state is frozen on the Raft thread, then encoded
//! and fsynced on another thread. The log before the checkpoint is then truncated, except for entries that slow followers still
//! need. Recovery loads the newest checkpoint and replays the entries after it.
//!
//! **Corruption prevents startup, and the error names the file.** Recovery discards only an incomplete batch at the very end of
//! the log, which was never acknowledged. All of these are errors: a damaged or missing log file, a damaged or missing
//! checkpoint, a log and a checkpoint that do not match, and a directory that belongs to another node or a newer version.
//! After a failed fsync, the node acknowledges nothing more and stops.
//!
//! **Queues are bounded.** A proposal waits for room in the queue and fails with 53400 after a timeout. Incoming frames that do
//! not fit in the inbox are dropped, as on any network.
//!
//! # Rules for callers
//!
//! A state machine must be fast and do no I/O, because one thread drives all groups. A replica id is never reused within a
//! group, and `create_group` is for new groups only. A replica whose disk was lost comes back as a new replica: `remove` the old
//! one, call `join_group` on its node, then `add_learner` and `promote`. A `Wire` may lose frames but must not alter them.
//!
//! # One turn of the event loop
//!
//! ```text
//! commands, frames, ticks ─► step every group ─► Ready of each
//!      leaders' messages leave ─► one batch, one fsync ─► followers' messages leave
//!      committed entries are applied ─► waiters wake ─► next turn
//! ```
//!
//! This crate is independent of SQL, table storage and the network: entries are opaque bytes, and messages travel as frames.

mod checkpoint;
mod clock;
mod commands;
mod config;
mod driver;
mod event_loop;
mod fs;
mod group;
mod group_commit;
mod identity;
mod incarnation;
mod jobs;
mod log;
mod logger;
mod machine;
mod node;
mod replay;
mod shared;
mod status;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod wire;

pub use checkpoint::{CheckpointStore, FileCheckpoints};
pub use clock::{Clock, SET_BACK_MIN, boot_time};
pub use config::RaftConfig;
pub use fs::{DiskFs, RaftFile, RaftFs, ReservedFs};
pub use group::{ApplyLimit, LogEnd};
pub use incarnation::{Incarnation, Incarnations};
pub use machine::{DecodedState, Entry, Leadership, SnapshotDecoder, SnapshotEncoder, StateMachine};
pub use node::{EncodedGroup, FrozenGroup, LogRecord, Peer, RaftNode};
pub use replay::{ReplayedGroup, write_node};
pub use shared::{Applied, Slot};
pub use status::{Follower, Status};
pub use wire::{NoWire, Wire};

#[cfg(test)]
mod tests;
