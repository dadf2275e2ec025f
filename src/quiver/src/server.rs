//! Starts a node from its configuration (the cluster, the query engine, then the two listeners) and stops it in reverse order.

use crate::config::Config;
use crate::http::Health;
use crate::signals::Signals;
use crate::{console, http_listener};
use axum::Router;
use quiver_base::{Error, MemoryBudget, Result, SqlState};
use quiver_cluster::{Cluster, ClusterConfig, Durability, show_moment};
use quiver_exec::Engine;
use quiver_sql::{Reload, ServerConfig, SqlServer};
use quiver_storage::StorageOptions;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The interval between checks of whether the node is ready.
pub(crate) const READY_POLL: Duration = Duration::from_millis(20);

/// The interval between checks of whether the node has failed.
const FAILURE_POLL: Duration = Duration::from_secs(1);

/// An open node with its listeners bound, not yet serving.
pub(crate) struct Server {
    cluster: Arc<Cluster>,
    sql: SqlServer,
    http: TcpListener,
    /// The routes of the console, unless it is switched off.
    console: Option<Router>,
    data_dir: PathBuf,
}

impl Server {
    /// Opens the data directory and binds the PostgreSQL and HTTP addresses.
    pub(crate) async fn open(config: &Config) -> Result<Server> {
        let memory = MemoryBudget::spilling_early(config.memory_limit_bytes, config.spill_limit_bytes);
        crate::allocator::report_to(&memory);
        let sql_config = ServerConfig {
            password: config.password.clone(),
            tls: config.tls.clone(),
            hba: config.hba.clone(),
            session_options: config.session_options.clone(),
            models_from: config.models_from.clone(),
            max_connections: config.max_connections,
            message_bytes_max: config.message_bytes,
            ..ServerConfig::new(config.listen)
        };
        let bind_http = async || {
            let listener = TcpListener::bind(config.http).await;
            listener.map_err(|cause| Error::io(format!("cannot listen on {}", config.http), cause))
        };
        // Opening the cluster fences the server that uses the bucket, or registers a learner. A mistake in the configuration must
        // stop the start-up before that happens.
        let may_join = config.nodes.as_ref().is_some_and(|nodes| !nodes.join.is_empty());
        if config.durability == Durability::Bucket || may_join {
            SqlServer::check(&sql_config).await?;
            bind_http().await?;
        }
        let cluster = Cluster::open(cluster_config(config, memory.clone())).await?;
        let sql = SqlServer::bind(sql_config, cluster.clone(), Engine::new(memory)?).await?;
        let http = bind_http().await?;
        let console = config.console.then(|| console::router(sql.gateway(), config.console_hosts.clone()));
        Ok(Server { cluster, sql, http, console, data_dir: config.data_dir.clone() })
    }

    /// Returns a handle that applies reloaded settings while the server runs.
    pub(crate) fn reload(&self) -> Reload {
        self.sql.reload()
    }

    /// The address to which PostgreSQL clients connect.
    pub(crate) fn postgres_address(&self) -> SocketAddr {
        self.sql.local_addr()
    }

    /// Where a browser on this machine finds the console, unless it is switched off.
    pub(crate) fn console_address(&self) -> Option<SocketAddr> {
        let mut address = self.console.as_ref().and(self.http.local_addr().ok())?;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Some(address)
    }

    /// Announces that the server is ready, and serves until it is told to stop. It then lets running statements finish, flushes
    /// and closes.
    pub(crate) async fn serve(self, signals: Signals, demo: Option<JoinHandle<Result<()>>>) -> Result<()> {
        let http = self.http.local_addr().map_err(|cause| Error::io("http listener", cause))?;
        let ready = format!(
            "quiver is ready: postgres {}, http {http}\ndata folder: {}",
            self.sql.local_addr(),
            std::path::absolute(&self.data_dir).unwrap_or(self.data_dir).display()
        );
        let cluster = self.cluster.clone();
        let announced = tokio::spawn(async move {
            // A node may have to wait for the other nodes of its cluster, and must answer health checks in the meantime.
            while !cluster.is_ready() {
                tokio::time::sleep(READY_POLL).await;
            }
            announce(&ready);
        });
        let health = Health::new(self.cluster.clone());
        let router = health.router().merge(self.console.unwrap_or_default());
        let http = tokio::spawn(http_listener::serve(self.http, router, self.sql.gateway()));
        let watch = tokio::spawn(async move {
            if let Some(demo) = demo
                && let Ok(Err(error)) = demo.await
            {
                eprintln!("quiver: the demo stopped: {error}");
            }
        });
        let stopping = CancellationToken::new();
        let signal = tokio::spawn({
            let (stopping, stop) = (stopping.clone(), signals.stop);
            let cluster = self.cluster.clone();
            async move {
                let stopped = async {
                    stop.cancelled().await;
                    cluster.announce_stop().await;
                    // The node that stops last has no quorum, so it could not upload the last checkpoint.
                    if cluster.replica().has_other_nodes() {
                        cluster.bucket_sync().checkpoint_to_store().await;
                    }
                    // Hand over the leadership, so that another node is serving before this one stops.
                    cluster.membership().hand_over().await;
                };
                tokio::select! {
                    () = stopped => {}
                    () = failed(&cluster) => cluster.announce_stop().await,
                }
                stop.cancel();
                stopping.cancel();
            }
        });
        self.sql.serve(stopping, signals.hurry).await;
        signal.abort();
        announced.abort();
        watch.abort();
        http.abort();
        let failure = self.cluster.failure();
        let stopped = self.cluster.shutdown().await;
        failure.map_or(stopped, Err)
    }
}

/// Prints the ready message on standard output, for the user or the script that started the process.
pub(crate) fn announce(ready: &str) {
    println!("{ready}");
    if let Err(error) = std::io::stdout().flush() {
        eprintln!("quiver: could not write the ready message to standard output: {error}");
    }
}

/// Derives the cluster's configuration from the settings of the process.
pub(crate) fn cluster_config(config: &Config, memory: Arc<MemoryBudget>) -> ClusterConfig {
    ClusterConfig {
        data_dir: config.data_dir.clone(),
        object_store: config.object_store.clone(),
        durability: config.durability,
        cache_bytes_max: config.cache_bytes,
        memory,
        storage: StorageOptions {
            // Several shards fill their memtables concurrently, and keep accepting rows during a flush.
            memtable_bytes_max: config.memtable_bytes.min(config.memory_limit_bytes / 8),
            column_cache_bytes: config.memory_limit_bytes / 8,
            range_cache_bytes: config.memory_limit_bytes / 8,
            cold_bytes_min: config.cold_bytes as u64,
            ..StorageOptions::default()
        },
        background_threads: config.background_threads,
        data_groups: 2,
        open_access: config.open_access,
        txn_stage_bytes: 4 << 20,
        write_wait_max: Duration::from_secs(30),
        log_bytes_max: 256 << 20,
        row_bytes_max: config.row_bytes,
        archive: config.archive.clone(),
        archive_retention: config.archive_retention,
        import_from: config.import_from.clone(),
        export_to: config.export_to.clone(),
        disk_reserve: config.disk_reserve,
        nodes: config.nodes.clone(),
    }
}

/// Makes the data directory the only node of a new cluster, and prints the outcome. Fails if objects are missing, unless
/// `accepts_missing` is set.
pub(crate) async fn recover(config: &Config, accepts_missing: bool, from_bucket: bool) -> Result<()> {
    let memory = MemoryBudget::new(config.memory_limit_bytes);
    let cluster_config = ClusterConfig { nodes: None, ..cluster_config(config, memory) };
    if from_bucket {
        let at = quiver_cluster::fill_from_bucket(cluster_config.clone()).await?;
        println!("recovered all commits up to {}", show_moment(at));
    } else if !accepts_missing {
        quiver_cluster::refuse_lossy_recovery(&cluster_config).await?;
    }
    let missing = quiver_cluster::recover_as_single_node(cluster_config).await?;
    for path in &missing {
        println!("missing: {path}");
    }
    if !missing.is_empty() && !accepts_missing {
        let message = format!("{} objects are missing, so the data in them cannot be read", missing.len());
        let hint = match from_bucket {
            true => "The data directory has been filled. Put the objects back into the object store and run this command again without \
                     --from-bucket, or replace that option by --accept-missing to continue without them."
                .to_owned(),
            false => format!(
                "Copy them from another node's data directory into \"{}\" and run this command again, or add \
                 --accept-missing to continue without them.",
                config.data_dir.join("objects").display()
            ),
        };
        return Err(Error::new(SqlState::UNDEFINED_FILE, message).with_hint(hint));
    }
    println!("{} is now the only node of a new cluster", config.data_dir.display());
    Ok(())
}

/// Resolves when the node can no longer take part in its cluster. The process's supervisor is then expected to restart it.
async fn failed(cluster: &Cluster) {
    while cluster.failure().is_none() {
        tokio::time::sleep(FAILURE_POLL).await;
    }
}
