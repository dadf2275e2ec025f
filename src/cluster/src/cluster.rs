//! The composition root of a node: builds its parts, starts and stops them, and begins transactions.

pub(crate) mod bucket;
pub(crate) mod history;
pub(crate) mod leadership;
pub(crate) mod maintenance;
pub(crate) mod open;
pub(crate) mod ownership;
pub(crate) mod sequences;

use crate::archive_monitor::ArchiveMonitor;
use crate::backup::{Archiver, Backups, check_archive};
use crate::bypass::Bypass;
use crate::cluster::maintenance::{DiskAdmission, Maintenance, Mirror, Scheduler};
use crate::cluster::open::Seat;
use crate::cluster::sequences::Sequences;
use crate::config::ClusterConfig;
use crate::data_directory::{DataDirectory, RESTORING};
use crate::ids::IdAllocator;
use crate::layout::{IndexCompiler, Layouts};
use crate::locks::Locks;
use crate::log::ReplicatedLog;
use crate::monitoring::{MetricsState, Monitoring};
use crate::read_snapshots::ReadSnapshots;
use crate::recovery::TxnRecovery;
use crate::replica::{Opened, Replica};
use crate::routing::SessionRouter;
use crate::stats::Statistics;
use crate::usage::Usage;
use crate::workers::Workers;
use crate::{Membership, Txn, TxnOptions};
use bucket::{BucketHandle, BucketSync, start_from_bucket};
use history::History;
use leadership::Leadership;
use leadership::election::Election;
use ownership::Sweeper;
use quiver_base::{DatabaseId, Error, MemoryBudget, Result, SqlState};
use quiver_catalog::{Catalog, Database};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// One node: the composition root of its parts. A part holds only parts that are listed before it, so there is no reference
/// cycle.
pub struct Cluster {
    pub(crate) replica: Arc<Replica>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) archive_monitor: Arc<ArchiveMonitor>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) layouts: Arc<Layouts>,
    pub(crate) ids: IdAllocator,
    pub(crate) disks: DiskAdmission,
    pub(crate) bucket: Arc<BucketHandle>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) router: Arc<SessionRouter>,
    pub(crate) read_snapshots: Arc<ReadSnapshots>,
    pub(crate) log: Arc<ReplicatedLog>,
    pub(crate) sequences: Sequences,
    pub(crate) recovery: Arc<TxnRecovery>,
    pub(crate) history: Arc<History>,
    pub(crate) bucket_sync: Arc<BucketSync>,
    pub(crate) sweeper: Arc<Sweeper>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) bypass: Arc<Bypass>,
    pub(crate) backups: Backups,
    pub(crate) membership: Membership,
    pub(crate) metrics: MetricsState,
}

quiver_base::opaque_debug!(Cluster);

impl Cluster {
    /// Opens or creates a data directory, replays the log, and starts background maintenance. A single server elects itself.
    /// Fails if another process uses the directory, or if a newer version has written it.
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
        start_from_bucket(&config).await?;
        if let Some(others) = config.nodes.clone() {
            return Cluster::open_among_others(config, others).await;
        }
        let directory = DataDirectory::open(&config.data_dir)?;
        Cluster::open_alone(config, directory).await
    }

    /// Opens the data directory of a single server, which no other node can reach.
    pub(crate) async fn open_alone(config: ClusterConfig, directory: DataDirectory) -> Result<Arc<Cluster>> {
        let cluster = Cluster::open_directory(config, directory, Seat::alone()).await?;
        if !cluster.election().lead_alone().await? {
            let error = Error::new(
                SqlState::CONFIG_FILE_ERROR,
                "the data directory belongs to a node of a multi-node cluster",
            );
            return Err(
                error.with_hint("Start the server with --rpc, so that the nodes can reach each other.")
            );
        }
        Scheduler::start(&cluster);
        Archiver::start(&cluster);
        cluster.bucket_sync.start_checkpoint_uploads();
        Ok(cluster)
    }

    /// Builds the parts of a node from an opened data directory.
    pub(crate) fn of(opened: Opened) -> Cluster {
        let replica = Arc::new(Replica::new(opened));
        let scheduler = Arc::new(Scheduler::new(replica.config.background_threads));
        let archive_monitor = Arc::new(ArchiveMonitor::default());
        let layouts = Arc::new(Layouts::default());
        let ids = IdAllocator::new(replica.clone());
        let disks = DiskAdmission::new(replica.clone());
        let bucket = Arc::new(BucketHandle::new(replica.clone()));
        let leadership = Arc::new(Leadership::new(replica.clone(), bucket.clone()));
        let router = Arc::new(SessionRouter::new(replica.clone(), leadership.clone()));
        let read_snapshots =
            Arc::new(ReadSnapshots::new(replica.clone(), leadership.clone(), router.clone()));
        let log =
            Arc::new(ReplicatedLog::new(replica.clone(), read_snapshots.clone(), archive_monitor.clone()));
        let sequences = Sequences::new(replica.clone(), log.clone(), bucket.clone());
        let recovery = Arc::new(TxnRecovery::new(replica.clone(), log.clone()));
        let history = Arc::new(History::new(replica.clone(), bucket.clone(), leadership.clone()));
        let bucket_sync =
            Arc::new(BucketSync::new(replica.clone(), bucket.clone(), leadership.clone(), history.clone()));
        let sweeper =
            Arc::new(Sweeper::new(replica.clone(), leadership.clone(), history.clone(), scheduler.clone()));
        let workers = Arc::new(Workers::new(
            replica.clone(),
            leadership.clone(),
            read_snapshots.clone(),
            layouts.clone(),
        ));
        let mirror = Arc::new(Mirror::new(replica.clone(), leadership.clone(), workers.clone()));
        let bypass = Arc::new(Bypass::new(replica.clone(), leadership.clone(), layouts.clone()));
        let backups = Backups::new(replica.clone(), log.clone(), leadership.clone(), archive_monitor.clone());
        let membership = Membership::new(
            replica.clone(),
            log.clone(),
            leadership.clone(),
            read_snapshots.clone(),
            workers.clone(),
        );
        Cluster {
            replica,
            scheduler,
            archive_monitor,
            locks: Arc::default(),
            layouts,
            ids,
            disks,
            bucket,
            leadership,
            router,
            read_snapshots,
            log,
            sequences,
            recovery,
            history,
            bucket_sync,
            sweeper,
            workers,
            mirror,
            bypass,
            backups,
            membership,
            metrics: MetricsState::default(),
        }
    }

    /// Installs the compiler without which expression indexes and partial indexes cannot be built or searched.
    pub fn set_index_compiler(&self, compiler: Arc<dyn IndexCompiler>) {
        self.layouts.set_compiler(compiler);
        self.replica.meta.changes.note_all();
    }

    /// The destination of the log archive, if there is one.
    pub fn archive(&self) -> Option<&str> {
        self.replica.config.archive.as_deref()
    }

    /// The configuration with which this node was started.
    pub fn config(&self) -> &ClusterConfig {
        &self.replica.config
    }

    /// The newest applied catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.replica.meta.catalog()
    }

    /// The version of [`Cluster::catalog`], without taking a lock.
    #[inline]
    pub fn catalog_version(&self) -> u64 {
        self.replica.meta.catalog_version.load(Ordering::Acquire)
    }

    /// Waits until the version of [`Cluster::catalog`] differs from `version`.
    pub async fn wait_for_other_catalog(&self, version: u64) {
        loop {
            // This future is woken by any entry that is applied from here on, even before it is polled.
            let applied = self.replica.meta.applied.notified();
            if self.catalog_version() != version {
                return;
            }
            applied.await;
        }
    }

    /// Looks up a database by name. Fails with 3D000 and a hint that lists the existing databases.
    pub fn database(&self, name: &str) -> Result<Arc<Database>> {
        let catalog = self.catalog();
        catalog.databases.values().find(|database| database.name == name).cloned().ok_or_else(|| {
            let names: Vec<&str> =
                catalog.databases.values().map(|database| database.name.as_str()).collect();
            Error::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
                .with_hint(format!("There are: {}.", names.join(", ")))
        })
    }

    /// Begins a transaction.
    pub fn begin(self: &Arc<Self>, database: DatabaseId, options: TxnOptions) -> Txn {
        Txn::new(self.clone(), database, options)
    }

    /// Whether clients should connect to this node: it serves their sessions, or can forward them to the leader.
    pub fn is_ready(&self) -> bool {
        let runs = self.replica.proposer.raft().is_ok_and(|raft| raft.failure().is_none());
        let passes_on = || self.replica.nodes.as_ref().is_some_and(|nodes| nodes.can_pass_on());
        let drains = self.replica.nodes.as_ref().is_some_and(|nodes| nodes.is_draining());
        runs && !self.replica.is_stopping() && !drains && (self.leadership.is_serving() || passes_on())
    }

    /// The error that permanently keeps this node from taking part in its cluster, if any. The process should then exit and be
    /// restarted. A single server whose log has failed reports no failure, and keeps serving the requests that it can.
    pub fn failure(&self) -> Option<Error> {
        let raft = self.replica.proposer.raft().ok()?;
        let of_store = self.history.failure().or_else(|| self.bucket.get()?.failure());
        if let Some(error) = of_store.or_else(|| self.replica.nodes.as_ref()?.failure()) {
            return (!self.replica.is_stopping()).then_some(error);
        }
        raft.failure().filter(|_| {
            self.replica.nodes.is_some() && !self.replica.is_stopping() && !self.replica.is_sole_voter()
        })
    }

    /// The memory limit.
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.replica.config.memory
    }

    /// Stops accepting writes, lets running ones finish, takes a checkpoint, and unlocks the data directory. The checkpoint
    /// includes the data that was only in memory.
    pub async fn shutdown(self: &Arc<Self>) -> Result<()> {
        if self.replica.begin_stopping() {
            return Ok(());
        }
        Archiver::finish(self).await;
        self.history.record_before_shutdown().await;
        self.bucket_sync.checkpoint_to_store().await;
        // Shutdown does not wait for a failing object store. The rows that a job was about to write there are in the log.
        self.replica.data.values().for_each(|group| group.env.objects.close());
        self.replica.disk.close();
        let has_log = self.bucket_sync.close_after(self.finish_work()).await;
        let checkpoint = if has_log { self.replica.checkpoint().await } else { Ok(()) };
        let cluster = self.clone();
        let stopped = tokio::task::spawn_blocking(move || cluster.replica.proposer.stop()).await;
        let closed = self.replica.nodes.as_ref().map_or(Ok(()), |nodes| nodes.standing.close());
        self.replica.directory.unlock();
        stopped.map_err(|panic| Error::internal(format!("could not stop the Raft log: {panic}")))?;
        closed?;
        checkpoint
    }

    /// Ends the background work and returns the unused sequence values.
    async fn finish_work(self: &Arc<Self>) {
        self.scheduler.stop().await;
        if let Some(nodes) = &self.replica.nodes {
            nodes.stop_listening();
        }
        if self.leadership.is_serving()
            && let Err(error) = self.sequences.return_ranges().await
        {
            tracing::warn!(
                %error,
                "shutdown: could not return cached sequence values; sequences will skip them after the \
                 restart"
            );
        }
    }

    /// Stops the node as a crash would, without a checkpoint or a flush.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn abandon(self: &Arc<Self>) {
        self.replica.begin_stopping();
        self.scheduler.stop().await;
        let cluster = self.clone();
        tokio::task::spawn_blocking(move || cluster.replica.proposer.stop()).await.expect("the log stops");
        self.replica.directory.unlock();
    }

    /// The disk of this node's data directory.
    pub fn disk(&self) -> &Arc<quiver_base::DiskSpace> {
        &self.replica.disk
    }

    /// How often tables and indexes were used.
    pub fn usage(&self) -> &Usage {
        &self.layouts.usage
    }

    /// This node's replica of the Raft groups.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// The write path into the Raft logs, which also hands out timestamps.
    pub fn log(&self) -> &ReplicatedLog {
        &self.log
    }

    /// Whether this node is the leader.
    pub fn leadership(&self) -> &Arc<Leadership> {
        &self.leadership
    }

    /// The routing of sessions to the leader.
    pub fn router(&self) -> &Arc<SessionRouter> {
        &self.router
    }

    /// The read snapshots of this node.
    pub fn read_snapshots(&self) -> &Arc<ReadSnapshots> {
        &self.read_snapshots
    }

    /// The values of sequences.
    pub fn sequences(&self) -> &Sequences {
        &self.sequences
    }

    /// Backups and the archive.
    pub fn backups(&self) -> &Backups {
        &self.backups
    }

    /// The checkpoints and the log in the bucket.
    pub fn bucket_sync(&self) -> &Arc<BucketSync> {
        &self.bucket_sync
    }

    /// The vector bypass.
    pub fn bypass(&self) -> &Arc<Bypass> {
        &self.bypass
    }

    /// The nodes of the cluster.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The query and data nodes.
    pub fn workers(&self) -> &Arc<Workers> {
        &self.workers
    }

    /// The locks of all sessions.
    pub fn locks(&self) -> &Arc<Locks> {
        &self.locks
    }

    /// The compiled layouts of tables.
    pub fn layouts(&self) -> &Arc<Layouts> {
        &self.layouts
    }

    /// VACUUM, CHECKPOINT and the other maintenance that statements ask for.
    pub fn maintenance(self: &Arc<Self>) -> Maintenance<'_> {
        Maintenance { cluster: self }
    }

    /// The metrics of this node and of the others.
    pub fn monitoring(self: &Arc<Self>) -> Monitoring<'_> {
        Monitoring { cluster: self }
    }

    /// The statistics of tables and Raft groups.
    pub fn statistics(&self) -> Statistics<'_> {
        Statistics { replica: &self.replica }
    }

    pub(crate) fn election(&self) -> Election<'_> {
        Election { cluster: self }
    }
}
