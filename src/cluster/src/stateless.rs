//! Runs a query node or a data node: a process with a cache of the cluster's object store, and without a log, a vote, a catalog
//! or sessions. It sends heartbeats to every replica, and serves their requests.

use crate::cluster::ownership;
use crate::config::ClusterConfig;
use crate::data_directory::{new_node, open_cache_only};
use crate::layout::{IndexCompiler, Layouts, ReceivedTables};
use crate::monitoring::{Metrics, of_process};
use crate::nodes::ask::{lost, read, write};
use crate::nodes::clock_offset::clock_ms;
use crate::nodes::{Purpose, SILENCE_MAX};
use crate::workers::{
    Executor, Heartbeat, PLANS_VERSION, Participant, Replicas, Searcher, TaskDecoder, WorkerRole,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quiver_base::{DiskSpace, Error, Result, SqlState};
use quiver_rpc::{Endpoint, Hello, Host, LogThrottle, Stream};
use quiver_storage::objects::ObjectsOptions;
use quiver_storage::{Objects, SegmentCache, StorageEnv};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The interval between heartbeats to a replica.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The interval between attempts to reach a replica, and between checks for new replicas.
const RETRY: Duration = Duration::from_millis(250);

/// A running stateless node.
#[derive(Debug)]
pub struct StatelessNode {
    role: WorkerRole,
    endpoint: Arc<Endpoint>,
    objects: Arc<Objects>,
    env: Arc<StorageEnv>,
    disk: Arc<DiskSpace>,
    segments: Arc<SegmentCache>,
    searcher: Arc<Searcher>,
    participant: Arc<Participant>,
    layouts: Arc<Layouts>,
    executor: Executor,
    threads: usize,
    join: Vec<String>,
    /// For each replica that currently receives this node's heartbeats, the replicas that it knows of.
    heard_by: Mutex<BTreeMap<String, Vec<String>>>,
    has_joined: AtomicBool,
    /// The error with which a replica has permanently refused this node.
    refusal: Mutex<Option<Error>>,
    warnings: LogThrottle,
    _lock: File,
}

impl StatelessNode {
    /// Opens the cache, waits until a cluster has claimed the object store, and then accepts calls from that cluster.
    pub async fn open(
        config: ClusterConfig,
        role: WorkerRole,
        decoder: Arc<dyn TaskDecoder>,
        compiler: Arc<dyn IndexCompiler>,
    ) -> Result<Arc<StatelessNode>> {
        let needs = |what: &str| {
            Error::new(SqlState::CONFIG_FILE_ERROR, format!("a {} node needs {what}", role.name()))
        };
        let nodes =
            config.nodes.filter(|nodes| !nodes.join.is_empty()).ok_or_else(|| needs("--rpc and --join"))?;
        let url = config.object_store.ok_or_else(|| {
            needs("--object-store")
                .with_hint("Set --object-store to the store that the cluster's replicas share.")
        })?;
        let (lock, cache) = open_cache_only(&config.data_dir)?;
        let disk = DiskSpace::open(&config.data_dir, None, config.disk_reserve)?;
        let options =
            ObjectsOptions { cache_bytes_max: config.cache_bytes_max, ..ObjectsOptions::new(cache) };
        let objects = Objects::open_async(&url, options).await?;
        objects.set_disk(disk.clone());
        let (endpoint, listener) = Endpoint::bind(&nodes.rpc, new_node()).await?;
        let warnings = LogThrottle::default();
        loop {
            endpoint.set_cluster(ownership::owner(objects.clone(), &url).await?);
            if endpoint.cluster() != 0 {
                break;
            }
            if warnings.is_due(&url) {
                tracing::warn!(
                    url,
                    "start-up: no cluster uses this object store yet; waiting (start the replicas with \
                     the same --object-store)"
                );
            }
            tokio::time::sleep(HEARTBEAT).await;
        }
        let env = StorageEnv::new(objects.clone(), config.memory, config.storage);
        let segments = Arc::new(SegmentCache::new(env.clone(), config.cache_bytes_max));
        let layouts = Arc::<Layouts>::default();
        layouts.set_compiler(compiler);
        let tables = Arc::new(ReceivedTables::new(layouts.clone()));
        let caches = (segments.clone(), tables);
        let searcher = Searcher::new(caches.clone(), decoder.clone());
        let participant =
            Participant::new(decoder, endpoint.clone(), caches, env.memory.clone(), disk.clone())?;
        let node = Arc::new(StatelessNode {
            role,
            endpoint: endpoint.clone(),
            participant,
            segments,
            searcher,
            objects,
            env,
            disk,
            layouts,
            executor: Executor::default(),
            threads: config.background_threads,
            join: nodes.join,
            heard_by: Mutex::default(),
            has_joined: AtomicBool::new(false),
            refusal: Mutex::default(),
            warnings,
            _lock: lock,
        });
        tokio::spawn(endpoint.listen(listener, node.clone()));
        Ok(node)
    }

    /// The address at which replicas call this node.
    pub fn address(&self) -> &str {
        self.endpoint.address()
    }

    /// Whether any replica receives this node's heartbeats.
    pub fn is_ready(&self) -> bool {
        !self.heard_by.lock().is_empty()
    }

    /// The number of searches that this node has answered since it started.
    pub fn searches(&self) -> u64 {
        self.searcher.answered()
    }

    /// The number of merges and index builds that this node has finished since it started.
    pub fn jobs(&self) -> u64 {
        self.executor.jobs_done()
    }

    /// The metrics of this node.
    pub fn metrics(&self) -> Metrics {
        let mut metrics = of_process(self.is_ready(), &self.env, &self.disk);
        metrics.counter("quiver_searches_total", "Searches answered", self.searches());
        metrics.counter("quiver_scans_total", "Parts of scans received", self.participant.scans());
        metrics.counter("quiver_jobs_total", "Merges and index builds done", self.jobs());
        metrics
    }

    /// Sends heartbeats to all replicas, and follows the changes of membership. Returns only if a replica permanently refuses
    /// this node before any has accepted it, or if its cluster has been replaced.
    pub async fn run(self: Arc<Self>) -> Error {
        let mut beating: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
        loop {
            let mut wanted: BTreeSet<String> = self.heard_by.lock().values().flatten().cloned().collect();
            if wanted.is_empty() {
                // The replicas of `--join` may all have been replaced by now.
                wanted.extend(self.join.iter().chain(beating.keys()).cloned());
            }
            for (address, task) in beating.extract_if(.., |address, _| !wanted.contains(address)) {
                task.abort();
                self.heard_by.lock().remove(&address);
            }
            for address in wanted {
                beating.entry(address.clone()).or_insert_with(|| tokio::spawn(self.clone().beat(address)));
            }
            tokio::time::sleep(RETRY).await;
            self.segments.drop_idle();
            let Some(refusal) = self.refusal.lock().take() else { continue };
            if !self.has_joined.load(Ordering::Relaxed) {
                return refusal.with_hint(
                    "Start it with the --object-store and the certificates of the cluster that it joins.",
                );
            }
            if !self.is_ready() && self.has_store_changed_hands().await {
                let message = "another cluster has taken over the object store";
                return Error::new(SqlState::ADMIN_SHUTDOWN, message)
                    .with_detail("A recovery founds a new cluster.")
                    .with_hint("Start this node again, and it joins the new cluster.");
            }
        }
    }

    async fn has_store_changed_hands(&self) -> bool {
        let owner = tokio::time::timeout(SILENCE_MAX, ownership::owner(self.objects.clone(), "")).await;
        matches!(owner, Ok(Ok(owner)) if ![0, self.endpoint.cluster()].contains(&owner))
    }

    async fn beat(self: Arc<Self>, address: String) {
        loop {
            let error = self.beat_on_one_connection(&address).await.unwrap_or_else(|error| error);
            self.heard_by.lock().remove(&address);
            if error.state() == SqlState::CONFIG_FILE_ERROR {
                *self.refusal.lock() = Some(error.clone());
            }
            if self.warnings.is_due(&address) {
                tracing::warn!(
                    address, %error,
                    "heartbeat: could not report to a replica; retrying (check that it is running and \
                     reachable)"
                );
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Returns why the connection has ended.
    async fn beat_on_one_connection(&self, address: &str) -> Result<Error> {
        let mut stream = self.endpoint.call(address, Purpose::Heartbeats as u8, Vec::new()).await?;
        loop {
            let (searches, jobs, disk_free) = (self.searches(), self.jobs(), self.disk.free());
            write(
                &mut stream,
                &Heartbeat {
                    role: self.role,
                    slots: self.threads,
                    searches,
                    jobs,
                    disk_free,
                    clock: Some(clock_ms()),
                    plans: PLANS_VERSION,
                },
            )
            .await?;
            let Ok(Ok(Some(Replicas(replicas)))) = tokio::time::timeout(SILENCE_MAX, read(&mut stream)).await
            else {
                return Ok(lost("the request timed out"));
            };
            self.has_joined.store(true, Ordering::Relaxed);
            self.heard_by.lock().insert(address.to_owned(), replicas);
            tokio::time::sleep(HEARTBEAT).await;
        }
    }
}

impl Host for StatelessNode {
    fn admit(&self, hello: &Hello) -> Result<()> {
        let own: &[Purpose] = match self.role {
            WorkerRole::Query => &[Purpose::Search, Purpose::Scan, Purpose::Metrics],
            WorkerRole::Data => &[Purpose::Job, Purpose::Metrics],
        };
        let refusal = if !own.iter().any(|purpose| hello.purpose == *purpose as u8) {
            format!("is a {} node, not a replica", self.role.name())
        } else if hello.cluster != self.endpoint.cluster() {
            format!("belongs to another cluster than node {}", hello.address)
        } else if hello.purpose == Purpose::Scan as u8 && hello.head != [PLANS_VERSION] {
            format!("cannot run the plans of node {}, which has another version", hello.address)
        } else {
            return Ok(());
        };
        Err(Error::new(SqlState::CONFIG_FILE_ERROR, format!("node {} {refusal}", self.address())))
    }

    fn serve(self: Arc<Self>, hello: Hello, mut stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let served = match self.role {
                _ if hello.purpose == Purpose::Metrics as u8 => write(&mut stream, &self.metrics()).await,
                WorkerRole::Query if hello.purpose == Purpose::Scan as u8 => {
                    self.participant.serve(stream).await
                }
                WorkerRole::Query => self.searcher.serve(stream).await,
                WorkerRole::Data => {
                    self.executor.serve_and_evict(&self.env, &self.layouts, self.threads, stream).await
                }
            };
            if let Err(error) = served {
                tracing::debug!(address = hello.address, %error, "a call failed");
            }
        })
    }
}
