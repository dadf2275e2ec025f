//! The configuration of a node.

use crate::nodes::NodesConfig;
use quiver_base::MemoryBudget;
use quiver_storage::StorageOptions;
use quiver_storage::objects::CACHE_BYTES_MAX;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Where a commit must be stored before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// On the disks of a quorum.
    #[default]
    Disk,
    /// On the disks of a quorum and in the object store.
    Bucket,
}

/// The settings with which a node is started.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The directory for the log, the checkpoints and the node's identity. It also holds the objects unless `object_store` is
    /// set.
    pub data_dir: PathBuf,
    /// The URL of the object store for segments. `None` means `data_dir/objects`.
    pub object_store: Option<String>,
    /// Whether commits wait for the object store.
    pub durability: Durability,
    /// The most bytes of a remote store's objects that are cached in the data directory.
    pub cache_bytes_max: u64,
    /// The process's memory limit.
    pub memory: Arc<MemoryBudget>,
    /// Storage tunables.
    pub storage: StorageOptions,
    /// Threads for flushes, merges and index builds.
    pub background_threads: usize,
    /// The number of data groups that are created when the cluster is first started.
    pub data_groups: u16,
    /// Whether the first databases of a new cluster grant everything to PUBLIC.
    pub open_access: bool,
    /// A transaction stages its rows in the log ahead of its commit once it has buffered this many bytes.
    pub txn_stage_bytes: usize,
    /// How long a writer waits for memory before it fails with 53400.
    pub write_wait_max: Duration,
    /// A checkpoint is taken once the log has grown by this many bytes since the last one.
    pub log_bytes_max: u64,
    /// The largest size of a row as encoded in the log. A larger row is refused with 54000.
    pub row_bytes_max: usize,
    /// The destination of the log archive and its backups, for point-in-time recovery. `None` disables archiving.
    pub archive: Option<String>,
    /// How long each point in time stays restorable from the archive. With `None`, nothing is deleted from the archive.
    pub archive_retention: Option<Duration>,
    /// The directories and bucket prefixes from which statements may read files.
    pub import_from: Vec<String>,
    /// The directories and bucket prefixes to which statements may write files.
    pub export_to: Vec<String>,
    /// The bytes of disk space that writes of rows must leave free for the operations that reclaim space. `None` means 256 MB, or
    /// a twentieth of a small disk.
    pub disk_reserve: Option<u64>,
    /// How this node finds other nodes and is found by them. `None` for a single server.
    pub nodes: Option<NodesConfig>,
}

/// The default of [`ClusterConfig::row_bytes_max`].
pub const ROW_BYTES_MAX: usize = 64 << 20;

impl ClusterConfig {
    /// Defaults for production.
    pub fn new(data_dir: impl Into<PathBuf>, memory: Arc<MemoryBudget>) -> ClusterConfig {
        ClusterConfig {
            data_dir: data_dir.into(),
            object_store: None,
            durability: Durability::Disk,
            open_access: false,
            cache_bytes_max: CACHE_BYTES_MAX,
            memory,
            storage: StorageOptions::default(),
            background_threads: std::thread::available_parallelism()
                .map_or(2, |threads| threads.get().div_ceil(2)),
            data_groups: 2,
            txn_stage_bytes: 4 << 20,
            write_wait_max: Duration::from_secs(30),
            log_bytes_max: 256 << 20,
            row_bytes_max: ROW_BYTES_MAX,
            archive: None,
            archive_retention: None,
            import_from: Vec::new(),
            export_to: Vec::new(),
            disk_reserve: None,
            nodes: None,
        }
    }
}
