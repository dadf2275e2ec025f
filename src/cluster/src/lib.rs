//! Joins Raft with storage: the replicated catalog, shards, transactions, locks and background maintenance. It is the only crate
//! that uses both. It does not deal with SQL text, DataFusion or the wire protocol.
//!
//! A node holds the meta group (`meta`: catalog, timestamp bound, commit decisions, sequences) and data groups (`data`: shards,
//! staged rows). Both are state machines. They change only by applying log entries (`command`), which touches only memory and
//! cannot fail. The leader makes all checks before it proposes an entry:
//!
//! 1. [`Txn::begin_statement`] takes a catalog and a timestamp that belong together, and a lease on the timestamp (`leases`).
//! 2. Writes take locks (`locks`), are checked against the newest committed rows (`keys`), and are buffered in the session
//!    (`txn`). Beyond a few MiB, they are staged in the log, where they stay invisible.
//! 3. [`Txn::commit`] proposes one entry (`proposer`), and the Raft thread stamps it with the next timestamp (`oracle`). A
//!    transaction with both DDL and rows uses two-phase commit: a prepare, a decision and a commit.
//! 4. Applying the entry makes the rows visible, and then releases the locks. Each command names the term in which it was
//!    checked, and has no effect in another term.
//! 5. `maintenance` flushes, merges and builds indexes in the background, through `Publish` entries. `recovery` resolves the
//!    transactions that a crash has left open.

mod archive_monitor;
mod backup;
mod bypass;
mod changes;
mod cluster;
mod command;
mod config;
mod data;
mod data_directory;
mod ids;
mod intercepted;
mod keys;
mod layout;
mod leases;
mod link_list;
mod locks;
mod log;
mod membership;
mod meta;
mod monitoring;
mod nodes;
mod oracle;
mod pause;
#[cfg(test)]
mod planted;
mod proposer;
mod read_snapshots;
mod recovery;
mod replica;
mod requests;
mod routing;
mod row_refs;
mod running;
mod serializable;
#[cfg(test)]
mod simulation;
mod state_bytes;
mod stateless;
mod stats;
mod steady_clock;
mod successors;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod threads;
mod txn;
mod undecided;
mod usage;
#[cfg(any(test, feature = "testing"))]
mod watched;
mod workers;

pub use archive_monitor::ArchiveStatus;
pub use backup::{
    BackupInfo, BackupProgress, Backups, OpenedBackup, TakenBackup, Wanted, list_backups, show_moment,
};
pub use bypass::{
    Bypass, GatewayLink, PLACEHOLDER_DIM_MIN, Parcel, ParcelKeeper, WithheldVectors, placeholders,
    single_placeholders, ticket_of,
};
pub use cluster::Cluster;
pub use cluster::bucket::{BucketSync, fill_from_bucket};
pub use cluster::leadership::Leadership;
pub use cluster::maintenance::{Maintenance, RunningJob};
pub use cluster::sequences::Sequences;
pub use config::{ClusterConfig, Durability, ROW_BYTES_MAX};
pub use layout::{IndexCompiler, KeyPart, Layouts, read_missing};
pub use locks::Locks;
pub use locks::advisory::{AdvisoryKey, AdvisoryLocks, AdvisoryMode, LockInfo, LockTarget};
pub use log::ReplicatedLog;
pub use membership::{
    Membership, NodeStatus, RestoreReport, recover_as_single_node, refuse_lossy_recovery, restore,
};
pub use monitoring::{
    Metric, MetricKind, Metrics, MetricsSource, Monitoring, NodeMetrics, RecallResults, Sample,
};
pub use nodes::leaderless::Leaderless;
pub use nodes::{NodesConfig, PassedSession};
pub use quiver_rpc::{RpcConfig, TlsConfig};
pub use quiver_storage::{SegmentSummary, take_batch};
pub use read_snapshots::as_follower_error;
pub use read_snapshots::{Consistency, ReadSnapshots, Reads};
pub use replica::Replica;
pub use routing::{Served, SessionRouter, SessionService};
pub use row_refs::RowRefSet;
pub use running::RunningTransactions;
pub use stateless::StatelessNode;
pub use stats::{GroupStats, Statistics, TableStats};
pub use txn::exclusions::{ExclusionConflict, can_exclude_by};
pub use txn::handle::TxnHandle;
pub use txn::ids::SnapshotMoment;
pub use txn::lock_attempts::LockAttempt;
pub use txn::new_indexes::NewIndex;
pub use txn::read::ReadView;
pub use txn::references::KeyCheck;
pub use txn::refused_row::RefusedRow;
pub use txn::row_locks::{Locked, RowLocker, ShardReplaced};
pub use txn::savepoints::{Savepoint, Undoable};
pub use txn::snapshots::ExportedSnapshot;
pub use txn::temporary::TemporarySpace;
pub use txn::{ConflictMode, InsertOutcome, Prior, RowRef, Txn, TxnOptions};
pub use usage::{RelationUsage, Usage};
pub use workers::{
    Coordinator, NodeShare, QueryNodes, Run, ScanShare, Site, SpreadHits, SpreadMode, SpreadSearch,
    SpreadStats, Task, TaskBatches, TaskDecoder, TaskRows, WorkerRole, Workers,
};
