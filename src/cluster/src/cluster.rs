//! The door: opens a node's data folder, hands out transactions, runs the upkeep, stops.

pub(crate) mod bucket;
pub(crate) mod history;
pub(crate) mod leadership;
pub(crate) mod open;
pub(crate) mod ownership;
mod prewarm;
pub(crate) mod sequences;
pub(crate) mod upkeep;

use crate::backup::{Archiver, BackupProgress, check_archive};
use crate::cluster::bucket::{Bucket, Durability};
use crate::cluster::leadership::ServingTerms;
use crate::cluster::open::{Opened, Seat};
use crate::cluster::sequences::Sequences;
use crate::cluster::upkeep::Upkeep;
use crate::command::{Command, Kind};
use crate::cuts::Cuts;
use crate::data::DataGroup;
use crate::folder::{Folder, RESTORING};
use crate::layout::{IndexCompiler, Layouts};
use crate::locks::{LockSet, Locks};
use crate::meta::MetaGroup;
use crate::nodes::{Nodes, NodesConfig};
use crate::proposer::{Proposer, Stamp, StampTs, no_timestamp};
use crate::requests::Outcome;
use crate::workers::Workers;
use crate::{Txn, TxnOptions};
use parking_lot::Mutex;
use quiver_base::{
    DatabaseId, DiskSpace, Error, GroupId, MemoryBudget, Result, RowId, ShardId, SqlState, Term, Timestamp,
    TxnId,
};
use quiver_catalog::{Catalog, Database, FIRST_USER_OID, Table};
use quiver_storage::objects::CACHE_BYTES_MAX;
use quiver_storage::{Objects, Shard, StorageOptions};
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How long a start waits for its groups to have a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(60);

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

/// Tables as a transaction has made or changed them.
pub(crate) type OwnTables = Vec<(DatabaseId, Arc<Table>)>;

/// One node.
pub struct Cluster {
    pub(crate) config: ClusterConfig,
    pub(crate) disk: Arc<DiskSpace>,
    pub(crate) meta: Arc<MetaGroup>,
    pub(crate) data: BTreeMap<GroupId, Arc<DataGroup>>,
    pub(crate) proposer: Proposer,
    pub(crate) locks: Arc<Locks>,
    pub(crate) layouts: Arc<Layouts>,
    pub(crate) sequences: Sequences,
    pub(crate) upkeep: Arc<Upkeep>,
    pub(crate) next_oid: AtomicU32,
    pub(crate) next_shard: AtomicU64,
    /// Transactions of this process that have staged rows and not ended, with the tables that they have made or changed: the
    /// upkeep must be able to read what they staged.
    pub(crate) live_staged: Mutex<HashMap<TxnId, OwnTables>>,
    pub(crate) next_rows: Mutex<HashMap<ShardId, u64>>,
    /// The terms in which this node serves.
    pub(crate) serving_terms: watch::Sender<ServingTerms>,
    /// The other nodes, on a server that may have some.
    pub(crate) nodes: Option<Arc<Nodes>>,
    /// The backup that is being made.
    pub(crate) backup: Mutex<Option<Arc<BackupProgress>>>,
    /// The destinations of this node's backups that the log does not name yet.
    pub(crate) unrecorded_backup_places: Mutex<std::collections::BTreeSet<String>>,
    pub(crate) archiver: Archiver,
    pub(crate) bypass: Arc<crate::bypass::Bypass>,
    pub(crate) cuts: Cuts,
    pub(crate) history: history::History,
    /// Not set if the objects are in the data folder.
    bucket: std::sync::OnceLock<Arc<Bucket>>,
    pub(crate) workers: Workers,
    pub(crate) monitoring: crate::monitoring::Monitoring,
    pub(crate) session_service: std::sync::OnceLock<Arc<dyn crate::SessionService>>,
    raising_bound: tokio::sync::Mutex<()>,
    stopping: AtomicBool,
    folder: Folder,
    #[cfg(test)]
    pub(crate) crash_at: Mutex<Option<&'static str>>,
}

quiver_base::opaque_debug!(Cluster);

impl Cluster {
    /// Opens or makes a data folder, replays the log, elects itself, starts the upkeep. A second process on the same folder
    /// is refused, as is a folder of a newer version.
    pub async fn open(config: ClusterConfig) -> Result<Arc<Cluster>> {
        if let Some(place) = &config.archive {
            check_archive(place).await?;
        }
        if config.data_dir.join(RESTORING).exists() {
            let message =
                format!("the restore into data directory \"{}\" did not finish", config.data_dir.display());
            return Err(
                Error::new(SqlState::CONFIG_FILE_ERROR, message).with_hint("Run \"quiver restore\" again.")
            );
        }
        Cluster::start_from_bucket(&config).await?;
        if let Some(others) = config.nodes.clone() {
            return Cluster::open_among_others(config, others).await;
        }
        let folder = Folder::open(&config.data_dir)?;
        Cluster::open_alone(config, folder).await
    }

    /// Opens a folder whose node no other one can reach.
    pub(crate) async fn open_alone(config: ClusterConfig, folder: Folder) -> Result<Arc<Cluster>> {
        let cluster = Cluster::open_folder(config, folder, Seat::alone()).await?;
        if !cluster.lead_alone().await? {
            let error = Error::new(
                SqlState::CONFIG_FILE_ERROR,
                "the data directory belongs to a node of a multi-node cluster",
            );
            return Err(
                error.with_hint("Start the server with --rpc, so that the nodes can reach each other.")
            );
        }
        Upkeep::start(&cluster);
        Archiver::start(&cluster);
        cluster.start_checkpoint_uploads();
        Ok(cluster)
    }

    /// The node of an opened folder.
    pub(crate) fn of(opened: Opened) -> Cluster {
        Cluster {
            upkeep: Arc::new(Upkeep::new(opened.config.background_threads)),
            config: opened.config,
            disk: opened.disk,
            meta: opened.meta,
            data: opened.data,
            proposer: Proposer::new(opened.raft, opened.oracle),
            locks: Arc::default(),
            layouts: Arc::default(),
            sequences: Sequences::default(),
            next_oid: AtomicU32::new(FIRST_USER_OID),
            next_shard: AtomicU64::new(1),
            live_staged: Mutex::default(),
            next_rows: Mutex::default(),
            serving_terms: watch::Sender::new(ServingTerms::new()),
            nodes: opened.nodes,
            backup: Mutex::default(),
            unrecorded_backup_places: Mutex::default(),
            archiver: Archiver::default(),
            bypass: Arc::default(),
            cuts: Cuts::default(),
            history: history::History::default(),
            bucket: Default::default(),
            workers: Workers::default(),
            monitoring: Default::default(),
            session_service: Default::default(),
            raising_bound: tokio::sync::Mutex::default(),
            stopping: AtomicBool::new(false),
            folder: opened.folder,
            #[cfg(test)]
            crash_at: Mutex::default(),
        }
    }

    /// Oids and shard ids go on above what the catalog says and what a crash left in a data group.
    fn raise_counters(&self) {
        let catalog = self.catalog();
        self.next_oid.fetch_max(catalog.next_oid.max(FIRST_USER_OID), Ordering::Relaxed);
        let shards = self.data.values().flat_map(|group| group.shards());
        let used = shards.map(|shard| shard.id().0 + 1).max().unwrap_or(1);
        self.next_shard.fetch_max(catalog.next_shard.max(used), Ordering::Relaxed);
    }

    /// Indexes over expressions, or over some rows, are built and searched from now on.
    pub fn set_index_compiler(&self, compiler: Arc<dyn IndexCompiler>) {
        self.layouts.set_compiler(compiler);
        self.meta.changes.note_all();
    }

    /// Where the log is archived.
    pub fn archive(&self) -> Option<&str> {
        self.config.archive.as_deref()
    }

    /// The configuration with which this node was started.
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// What tells this cluster from others.
    pub fn id(&self) -> u64 {
        self.folder.cluster()
    }

    /// The newest applied catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.meta.catalog()
    }

    /// The version of [`Cluster::catalog`], without taking a lock.
    #[inline]
    pub fn catalog_version(&self) -> u64 {
        self.meta.catalog_version.load(Ordering::Acquire)
    }

    /// How many data groups there are: see [`Catalog::least_used_group`].
    pub fn data_groups(&self) -> u16 {
        self.data.len() as u16
    }

    /// A database by name; 3D000 with a hint.
    pub fn database(&self, name: &str) -> Result<Arc<Database>> {
        let catalog = self.catalog();
        catalog.databases.values().find(|database| database.name == name).cloned().ok_or_else(|| {
            let names: Vec<&str> =
                catalog.databases.values().map(|database| database.name.as_str()).collect();
            Error::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
                .with_hint(format!("There are: {}.", names.join(", ")))
        })
    }

    /// A new transaction.
    pub fn begin(self: &Arc<Self>, database: DatabaseId, options: TxnOptions) -> Txn {
        Txn::new(self.clone(), database, options)
    }

    /// Takes a checkpoint of every group and purges the log.
    pub async fn checkpoint(&self) -> Result<()> {
        let raft = self.proposer.raft()?;
        // A node that was never filled has nothing to keep.
        let filled = |group: &GroupId| raft.applied_index(*group).is_some_and(|index| index.0 > 0);
        for group in self.groups().filter(filled) {
            raft.checkpoint(group).await?;
        }
        Ok(())
    }

    /// Whether clients should connect here: their sessions are served, or passed on to the node that serves them.
    pub fn is_ready(&self) -> bool {
        let runs = self.proposer.raft().is_ok_and(|raft| raft.failure().is_none());
        let passes_on = || self.nodes.as_ref().is_some_and(|nodes| nodes.can_pass_on());
        let drains = self.nodes.as_ref().is_some_and(|nodes| nodes.is_draining());
        runs && !self.is_stopping() && !drains && (self.is_serving() || passes_on())
    }

    pub(crate) fn objects(&self) -> Arc<Objects> {
        let group = self.data.values().next().expect("a cluster has at least one data group");
        group.env.objects.clone()
    }

    pub(crate) fn shards(&self) -> Vec<Arc<Shard>> {
        self.data.values().flat_map(|group| group.shards()).collect()
    }

    /// Why this node can take no part in its cluster any more, if that is so: its process had better end, to be started again. A server that
    /// is alone goes on to answer what it can.
    pub fn failure(&self) -> Option<Error> {
        let raft = self.proposer.raft().ok()?;
        let of_store = self.history.failure().or_else(|| self.bucket.get()?.failure());
        if let Some(error) = of_store.or_else(|| self.nodes.as_ref()?.failure()) {
            return Some(error).filter(|_| !self.is_stopping());
        }
        raft.failure().filter(|_| self.nodes.is_some() && !self.is_stopping() && !self.is_sole_voter())
    }

    /// The memory limit.
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.config.memory
    }

    /// Stops accepting writes, lets running ones end, checkpoints, releases the folder. What is in memory only is in the checkpoint.
    pub async fn shutdown(self: &Arc<Self>) -> Result<()> {
        if self.stopping.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        self.archiver.finish(self).await;
        self.record_before_shutdown().await;
        self.checkpoint_to_store().await;
        // Nobody waits for a store in trouble: what a job wanted to write there is in the log.
        self.data.values().for_each(|group| group.env.objects.close());
        self.disk.close();
        let has_log = self.close_bucket_after(self.finish_work()).await;
        let checkpoint = if has_log { self.checkpoint().await } else { Ok(()) };
        let cluster = self.clone();
        let stopped = tokio::task::spawn_blocking(move || cluster.proposer.stop()).await;
        let closed = self.nodes.as_ref().map_or(Ok(()), |nodes| nodes.standing.close());
        self.folder.unlock();
        stopped.map_err(|panic| Error::internal(format!("could not stop the Raft log: {panic}")))?;
        closed?;
        checkpoint
    }

    /// Ends the background work and returns the unused sequence values.
    async fn finish_work(self: &Arc<Self>) {
        self.upkeep.stop().await;
        if let Some(nodes) = &self.nodes {
            nodes.stop_listening();
        }
        if self.is_serving()
            && let Err(error) = self.return_ranges().await
        {
            tracing::warn!(
                %error,
                "shutdown: could not return cached sequence values; sequences will skip them after the \
                 restart"
            );
        }
    }

    /// Ends as a crash would: no checkpoint, no flush.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn abandon(self: &Arc<Self>) {
        self.stopping.store(true, Ordering::Release);
        self.upkeep.stop().await;
        let cluster = self.clone();
        tokio::task::spawn_blocking(move || cluster.proposer.stop()).await.expect("the log stops");
        self.folder.unlock();
    }

    /// 57P01 once the node is to stop.
    pub(crate) fn refuse_stopping(&self) -> Result<()> {
        if self.is_stopping() {
            return Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down"));
        }
        Ok(())
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// A group of the cluster. A catalog names no others; the first stands in so that no caller has to fail.
    pub(crate) fn data_group(&self, id: GroupId) -> Arc<DataGroup> {
        let group = self.data.get(&id).or_else(|| self.data.values().next());
        group.cloned().expect("a cluster has at least one data group")
    }

    /// Appends to a data group's log and waits for the outcome.
    pub(crate) async fn propose_data(
        &self,
        group: &DataGroup,
        command: &Command,
        stamp: Stamp,
    ) -> Result<Outcome> {
        self.propose_last(group, command, stamp, None).await
    }

    /// Appends a command that ends a transaction to a data group's log and waits for the outcome. `locks` are needed only until it is applied.
    pub(crate) async fn propose_last(
        &self,
        group: &DataGroup,
        command: &Command,
        stamp: Stamp,
        locks: Option<LockSet>,
    ) -> Result<Outcome> {
        self.keep_bound_ahead().await?;
        let encoded = command.encode();
        self.disk.admit_entry(encoded.len())?;
        self.archiver.monitor.note_written(encoded.len());
        let proposal = self.proposer.propose(group.id, &group.outcomes, encoded, stamp, locks);
        if command.kind != Kind::Commit || !self.has_other_nodes() {
            return proposal.await;
        }
        let term = *group.term.borrow();
        self.suspend_read_leases_of(group.id, term).await.during(proposal).await
    }

    /// Appends to the meta group's log and waits for the outcome.
    pub(crate) async fn propose_meta(&self, command: &Command, stamp: Stamp) -> Result<Outcome> {
        let proposal =
            self.proposer.propose(GroupId::META, &self.meta.outcomes, command.encode(), stamp, None);
        if !matches!(command.kind, Kind::Edit | Kind::Change) || !self.has_other_nodes() {
            return proposal.await;
        }
        let term = *self.meta.term.borrow();
        self.suspend_read_leases_of(GroupId::META, term).await.during(proposal).await
    }

    /// A timestamp that nothing else has or will have.
    pub async fn timestamp(&self) -> Result<Timestamp> {
        self.keep_bound_ahead().await?;
        self.proposer.oracle.next().ok_or_else(no_timestamp)
    }

    async fn keep_bound_ahead(&self) -> Result<()> {
        if self.proposer.oracle.wanted_bound().is_none() {
            return Ok(());
        }
        self.raise_bound().await
    }

    async fn raise_bound(&self) -> Result<()> {
        let _one = self.raising_bound.lock().await;
        let Some(bound) = self.proposer.oracle.wanted_bound() else { return Ok(()) };
        let stamp = Stamp { term: None, ts: StampTs::Given(bound) };
        self.propose_meta(&Command::new(Kind::Bound, TxnId(0)), stamp).await?.into_result()
    }

    /// Row ids that no other row of the shard has or will have.
    pub(crate) fn allocate_rows(&self, group: &DataGroup, shard: ShardId, count: u64) -> RowId {
        let used = group.shard(shard).map_or(RowId(0), |shard| shard.max_row_id());
        let mut next_rows = self.next_rows.lock();
        let next = next_rows.entry(shard).or_insert(1);
        let first = (*next).max(used.0 + 1);
        *next = first + count;
        RowId(first)
    }

    pub(crate) fn forget_rows(&self, shard: ShardId) {
        self.next_rows.lock().remove(&shard);
    }

    /// Tests end a transaction here as if the process had been killed, or let it panic.
    #[cfg(test)]
    pub(crate) fn crash_point(&self, name: &'static str) -> Result<()> {
        let at = *self.crash_at.lock();
        match at {
            Some(at) if at == name => Err(Error::internal(format!("crashed at {name}"))),
            Some(at) if at.strip_prefix("panic: ") == Some(name) => {
                // Once: who finishes the transaction comes by here, too.
                *self.crash_at.lock() = None;
                panic!("{name}")
            }
            _ => Ok(()),
        }
    }

    #[cfg(not(test))]
    #[inline]
    pub(crate) fn crash_point(&self, _name: &'static str) -> Result<()> {
        Ok(())
    }
}

async fn wait_for_term(term: &watch::Sender<Term>) -> Result<()> {
    let mut term = term.subscribe();
    let leads = tokio::time::timeout(ELECTION_WAIT, term.wait_for(|term| term.0 != 0)).await;
    match leads {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "this node could not become leader")),
    }
}
