//! The listener: accepts connections, starts a task for each on its thread, and stops them at shutdown.

use super::connection_threads::ConnectionThreads;
use super::gateway::Gateway;
use super::reload::{Reload, SessionOptions, refuse_open, watch_certificates};
use super::startup::{Started, start};
use crate::index_compiler::Compiler;
use crate::metrics::SqlMetrics;
use crate::quotas::Accounts;
use crate::session::{Shared, Talker};
use parking_lot::RwLock;
use quiver_backends::{Backends, LocalSessions, Stop};
use quiver_base::{Error, Result, Secret};
use quiver_cluster::{Cluster, PassedSession};
use quiver_exec::Engine;
use quiver_models::{Allowed, Models};
use quiver_rpc::{Renewed, Stream};
use quiver_wire::backend;
use quiver_wire::client::Client;
use quiver_wire::connection::Connection;
use quiver_wire::hba::{Hba, HbaSource};
use quiver_wire::scram::Verifier;
use quiver_wire::tls::{Tls, TlsFiles};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long sessions may take to end once they are told to.
const FAREWELL: Duration = Duration::from_secs(5);

/// Connections from the gateway that may wait to be accepted.
const GATEWAY_BACKLOG: usize = 64;

/// The configuration of the SQL server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Where to listen.
    pub listen: SocketAddr,
    /// The password of superusers that have none of their own. Without `hba` rules, it is required for listening on a
    /// non-loopback address, and loopback clients need no password.
    pub password: Option<Secret<String>>,
    /// The TLS certificate and key, for clients that request encryption.
    pub tls: Option<TlsFiles>,
    /// The host-based authentication rules.
    pub hba: Option<HbaSource>,
    /// The initial settings of every session, in the syntax of PGOPTIONS.
    pub session_options: String,
    /// The endpoints and directories that models may use.
    pub models_from: Allowed,
    /// More sessions than this are refused with 53300.
    pub max_connections: usize,
    /// The maximum message size in bytes. A longer message ends the connection with 08P01.
    pub message_bytes_max: usize,
    /// How long a client may take to log in.
    pub startup_timeout: Duration,
    /// How long running statements may go on when the server stops, before they are cancelled.
    pub shutdown_grace: Duration,
}

impl ServerConfig {
    /// Creates a configuration with the default limits.
    pub fn new(listen: SocketAddr) -> ServerConfig {
        ServerConfig {
            listen,
            password: None,
            tls: None,
            hba: None,
            session_options: String::new(),
            models_from: Allowed::default(),
            max_connections: 500,
            message_bytes_max: 256 * 1024 * 1024,
            startup_timeout: Duration::from_secs(60),
            shutdown_grace: Duration::from_secs(30),
        }
    }
}

/// The SQL server.
#[derive(Debug)]
pub struct SqlServer {
    listener: TcpListener,
    local_addr: SocketAddr,
    server: Arc<Server>,
    threads: ConnectionThreads,
    gateway: Gateway,
    from_gateway: mpsc::Receiver<(std::os::unix::net::UnixStream, Client)>,
}

/// The state shared by all connection tasks.
#[derive(Debug)]
pub(crate) struct Server {
    pub config: ServerConfig,
    pub shared: Arc<Shared>,
    pub bootstrap_verifier: Option<Verifier>,
    pub tls: Option<Renewed<Tls>>,
    pub session_options: RwLock<SessionOptions>,
    /// Limits open sockets, logged in or not. It allows more than the session limit, so that cancel requests and refusals get
    /// through.
    sockets: Arc<Semaphore>,
}

/// The parts of a server that its configuration alone can make fail.
struct Listening {
    session_options: SessionOptions,
    tls: Option<Renewed<Tls>>,
    hba: Option<Arc<Hba>>,
    listener: TcpListener,
}

impl Listening {
    /// Nobody may reach a server without a password from another machine, so that is refused here.
    async fn open(config: &ServerConfig) -> Result<Listening> {
        refuse_open(config, config.hba.as_ref())?;
        let session_options = SessionOptions::parse(&config.session_options)?;
        let tls = config.tls.as_ref().map(Tls::renewed).transpose()?;
        let hba = config.hba.as_ref().map(Hba::load).transpose()?.map(Arc::new);
        let listener = TcpListener::bind(config.listen)
            .await
            .map_err(|error| Error::io(format!("could not listen on {}", config.listen), error))?;
        Ok(Listening { session_options, tls, hba, listener })
    }
}

impl SqlServer {
    /// Fails if [`SqlServer::bind`] would, without keeping the port.
    pub async fn check(config: &ServerConfig) -> Result<()> {
        Listening::open(config).await.map(drop)
    }

    /// Opens the port.
    pub async fn bind(config: ServerConfig, cluster: Arc<Cluster>, engine: Arc<Engine>) -> Result<SqlServer> {
        let Listening { session_options, tls, hba, listener } = Listening::open(&config).await?;
        let local_addr =
            listener.local_addr().map_err(|error| Error::io("could not read the listen address", error))?;
        Compiler::install(&cluster, &engine);
        let downloads = cluster.config().data_dir.join("models");
        let models = Models::new(config.models_from.clone(), downloads, cluster.memory().clone());
        let backends = Backends::new(config.max_connections, hba, cluster.memory().empty(), models);
        cluster.router().set_session_service(Arc::new(LocalSessions(Arc::downgrade(&backends))));
        let shared = Shared {
            metrics: SqlMetrics::register(&cluster, &backends, config.max_connections),
            backends,
            accounts: Accounts::new(&cluster, engine),
            cluster,
            shutdown: CancellationToken::new(),
            cpus: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            talker: Talker::default(),
        };
        let server = Server {
            tls,
            session_options: RwLock::new(session_options),
            bootstrap_verifier: config.password.as_ref().map(|it| Verifier::of_password(it.expose())),
            sockets: Arc::new(Semaphore::new(config.max_connections * 2 + 64)),
            shared: Arc::new(shared),
            config,
        };
        let server = Arc::new(server);
        let (arrivals, from_gateway) = mpsc::channel(GATEWAY_BACKLOG);
        let gateway = Gateway { server: server.clone(), arrivals };
        Ok(SqlServer {
            listener,
            local_addr,
            server,
            threads: ConnectionThreads::new(),
            gateway,
            from_gateway,
        })
    }

    /// Opens connections for clients that have reached this process by another protocol.
    pub fn gateway(&self) -> Gateway {
        self.gateway.clone()
    }

    /// The listening address, with the port that the system chose if port 0 was requested.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Returns a handle for reloading the configuration while the server runs.
    pub fn reload(&self) -> Reload {
        Reload(self.server.clone())
    }

    /// Serves until `shutdown` is set. It then stops accepting connections, ends idle sessions with 57P01, and lets running
    /// statements finish. When the grace period ends or `hurry` is set, it terminates the remaining sessions and waits for them
    /// only briefly. Otherwise it returns when all connections are closed.
    pub async fn serve(mut self, shutdown: CancellationToken, hurry: CancellationToken) {
        let mut tasks = JoinSet::new();
        let cluster = self.server.shared.cluster.clone();
        let watch = tokio::spawn(end_sessions_with_the_lead(self.server.shared.clone()));
        let certificates = tokio::spawn(watch_certificates(self.server.clone()));
        let workers =
            tokio::spawn(crate::workers::supervise(self.server.shared.clone(), self.gateway.for_workers()));
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                // Ended tasks are taken off the list.
                Some(_) = tasks.join_next() => continue,
                passed = cluster.router().next_passed_session() => {
                    self.accept(&mut tasks, Arrival::passed(passed));
                    continue;
                }
                Some((stream, client)) = self.from_gateway.recv() => {
                    self.accept(&mut tasks, Ok(Arrival::Local(stream, client)));
                    continue;
                }
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => self.accept(&mut tasks, Arrival::direct(stream, peer)),
                Err(error) => {
                    // Out of file descriptors, most likely: wait for some to be closed.
                    tracing::warn!(
                        %error,
                        "client listener: could not accept a connection; retrying (check the limit on \
                         open files)"
                    );
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
        drop((self.listener, self.from_gateway));
        watch.abort();
        certificates.abort();
        workers.abort();
        self.server.shared.shutdown.cancel();
        let have_ended = tokio::select! {
            ended = tokio::time::timeout(self.server.config.shutdown_grace, all(&mut tasks)) => ended.is_ok(),
            () = hurry.cancelled() => false,
        };
        if !have_ended {
            for info in self.server.shared.backends.list() {
                info.interrupt.request(Stop::Terminate);
            }
            // A client that does not read what it is sent holds its connection; its task is dropped with the set. A statement that computes
            // without a pause ends with the process.
            let _ = tokio::time::timeout(FAREWELL, all(&mut tasks)).await;
        }
    }

    fn accept(&self, tasks: &mut JoinSet<()>, arrival: Result<Arrival>) {
        let Ok(permit) = self.server.sockets.clone().try_acquire_owned() else {
            return tracing::warn!(
                "client listener: dropped a connection because too many sockets are open; use a \
                 connection pool or raise --max-connections"
            );
        };
        let server = self.server.clone();
        let (arrival, place) = match arrival.and_then(|arrival| Ok((arrival, self.threads.place()?))) {
            Ok(both) => both,
            Err(error) => {
                return tracing::warn!(
                    %error,
                    "client listener: dropped a connection because it could not be set up; the client must \
                     reconnect"
                );
            }
        };
        let thread = place.thread.clone();
        let life = async move {
            let _permit = permit;
            let metrics = server.shared.metrics.clone();
            metrics.connected();
            match arrival.connect(&server) {
                Ok(conn) => place.within(async move { connection(&server, conn).await }).await,
                Err(error) => tracing::warn!(
                    %error,
                    "client listener: dropped a connection because it could not be set up; the client \
                     must reconnect"
                ),
            }
            metrics.disconnected();
        };
        tasks.spawn_on(life, &thread);
    }
}

/// A new client that is being handed to a thread. A plain socket is tied to the runtime that reads it, so it moves as a std
/// socket.
enum Arrival {
    Direct(std::net::TcpStream, SocketAddr),
    /// Relayed by another node on this machine.
    Passed(std::net::TcpStream, Client),
    PassedEncrypted(Stream, Client),
    /// Opened through the gateway.
    Local(std::os::unix::net::UnixStream, Client),
}

impl Arrival {
    fn direct(stream: TcpStream, peer: SocketAddr) -> Result<Arrival> {
        Ok(Arrival::Direct(stream.into_std().map_err(not_moved)?, peer))
    }

    fn passed(passed: PassedSession) -> Result<Arrival> {
        let client = Client::decode(&passed.head)?;
        Ok(match passed.stream {
            Stream::Plain(stream) => Arrival::Passed(stream.into_std().map_err(not_moved)?, client),
            stream => Arrival::PassedEncrypted(stream, client),
        })
    }

    /// Creates the connection. Must be called on the thread that serves it.
    fn connect(self, server: &Server) -> Result<Connection> {
        let (bytes_max, memory) = (server.config.message_bytes_max, server.shared.cluster.memory());
        Ok(match self {
            Arrival::Direct(stream, peer) => {
                // Responses are small and clients wait for them, so disable Nagle's algorithm.
                let _ = stream.set_nodelay(true);
                Connection::new(TcpStream::from_std(stream).map_err(not_moved)?, peer, bytes_max, memory)
            }
            Arrival::Passed(stream, client) => {
                let stream = Stream::Plain(TcpStream::from_std(stream).map_err(not_moved)?);
                Connection::passed(stream, client, bytes_max, memory)
            }
            Arrival::Local(stream, client) => {
                Connection::local(UnixStream::from_std(stream).map_err(not_moved)?, client, bytes_max, memory)
            }
            Arrival::PassedEncrypted(stream, client) => Connection::passed(stream, client, bytes_max, memory),
        })
    }
}

fn not_moved(cause: std::io::Error) -> Error {
    Error::io("could not pass the connection to its thread", cause)
}

/// Ends all sessions whenever this node loses leadership, because their locks and snapshots are no longer valid.
async fn end_sessions_with_the_lead(shared: Arc<Shared>) {
    loop {
        shared.cluster.leadership().wait_until_serving_is(false).await;
        for info in shared.backends.list() {
            info.interrupt.request(Stop::Terminate);
        }
        shared.cluster.leadership().wait_until_serving_is(true).await;
    }
}

async fn all(tasks: &mut JoinSet<()>) {
    while tasks.join_next().await.is_some() {}
}

/// Runs one connection from startup to close.
async fn connection(server: &Server, mut conn: Connection) {
    let peer = conn.peer;
    let started = tokio::select! {
        started = tokio::time::timeout(server.config.startup_timeout, Box::pin(start(server, &mut conn))) => started,
        () = server.shared.shutdown.cancelled() => return,
    };
    match started {
        Ok(Ok(Started::Here(session))) => session.serve(&mut conn).await,
        Ok(Ok(Started::Elsewhere(passed))) => passed.relay(server, &mut conn).await,
        Ok(Ok(Started::Over)) => {}
        Ok(Err(error)) => {
            tracing::debug!(%peer, %error, "connection refused");
            server.shared.metrics.count_error(error.state());
            backend::error(&mut conn.output.buffer, &error, true);
            // The client may be gone already.
            let _ = conn.output.flush().await;
        }
        Err(_) => tracing::debug!(%peer, "the client took too long to log in"),
    }
    conn.output.close().await;
}
