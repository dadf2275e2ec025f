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

/// What a node needs to know.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Log, checkpoints, identity, and objects unless they are elsewhere.
    pub data_dir: PathBuf,
    /// Where segments go; `None`: `data_dir/objects`.
    pub object_store: Option<String>,
    /// Whether commits wait for the object store.
    pub durability: Durability,
    /// Bytes of a remote store's objects that are kept in the data folder.
    pub cache_bytes_max: u64,
    /// The process's memory limit.
    pub memory: Arc<MemoryBudget>,
    /// Storage tunables.
    pub storage: StorageOptions,
    /// Threads for flushes, merges and index builds.
    pub background_threads: usize,
    /// Data groups made when the cluster is first started.
    pub data_groups: u16,
    /// Whether the first databases of a new cluster grant everything to PUBLIC.
    pub open_access: bool,
    /// A transaction writes chunk entries ahead of its commit once it holds this much.
    pub txn_stage_bytes: usize,
    /// How long a writer waits for memory before 53400.
    pub write_wait_max: Duration,
    /// Log bytes since the last checkpoint past which one is taken.
    pub log_bytes_max: u64,
    /// The longest row as the log has it; a longer one is refused with 54000.
    pub row_bytes_max: usize,
    /// Where the log is archived beside backups, so that any moment can be restored; `None`: nowhere.
    pub archive: Option<String>,
    /// For how long every moment stays restorable from the archive; `None`: nothing is deleted from it.
    pub archive_retention: Option<Duration>,
    /// The directories and bucket prefixes from which statements may read files.
    pub import_from: Vec<String>,
    /// The directories and bucket prefixes to which statements may write files.
    pub export_to: Vec<String>,
    /// Bytes of the disk that rows leave alone, for what makes room again; `None`: 256 MB, and of a small disk a twentieth.
    pub disk_reserve: Option<u64>,
    /// How it finds other nodes and is found; `None`: a server without any.
    pub nodes: Option<NodesConfig>,
}

/// [`ClusterConfig::row_bytes_max`] unless somebody says otherwise.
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
