//! Communicates with the other nodes of the cluster. All traffic uses one port and dedicated threads, so that a query never
//! delays a heartbeat.
//!
//! `wire` carries Raft frames, `ask` carries small RPCs, and `standing` decides which nodes may take part. This module does not
//! handle data. The work that a node does for its cluster is in `membership`.

pub(crate) mod ask;
mod book;
pub(crate) mod clock_offset;
pub(crate) mod leaderless;
mod standing;
pub(crate) mod wire;

use ask::Report;
use book::AddressBook;
use clock_offset::{APART_MAX_MS, ClockOffset};
use parking_lot::Mutex;
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_rpc::{Endpoint, Hello, LogThrottle, RpcConfig, Stream};
pub(crate) use standing::Standing;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

/// How a node finds the other nodes and is found by them.
#[derive(Clone, Debug)]
pub struct NodesConfig {
    /// The endpoint on which it listens for other nodes.
    pub rpc: RpcConfig,
    /// The addresses of nodes in the cluster that a new data directory should join. If the cluster does not exist yet, the first
    /// of these nodes founds it.
    pub join: Vec<String>,
    /// Whether it is a streaming node, which serves clients and never becomes a voter.
    pub is_streaming: bool,
    /// The smallest write whose vectors this node withholds from the leader. `None` disables the vector bypass.
    pub bypass_bytes_min: Option<usize>,
}

/// A client's connection that another node has forwarded.
#[derive(Debug)]
pub struct PassedSession {
    /// The forwarding node's information about the client.
    pub head: Vec<u8>,
    /// The connection to the client.
    pub stream: Stream,
}

/// The purpose of a connection between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Purpose {
    /// Small requests and their responses.
    Ask = 1,
    /// Raft's frames, one way.
    Frames = 2,
    /// A client's session.
    Session = 3,
    /// Sends an object to the called node.
    PutObject = 4,
    /// Fetches an object from the called node.
    GetObject = 5,
    /// The heartbeats of a stateless node, or its request for the rows of a gateway's task.
    Heartbeats = 6,
    /// Searches for a query node.
    Search = 7,
    /// A merge or an index build that the called node should run.
    Job = 8,
    /// A run of a distributed plan on a query node, or a request for the rows of one of its tasks.
    Scan = 9,
    /// The metrics of the node that is called. Earlier releases hang up.
    Metrics = 10,
    /// The leader's requests for the vectors that the called node has withheld.
    Bypass = 12,
}

/// How long a node counts as alive after its last report.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The most forwarded connections that may wait for this node's server to accept them.
const PASSED_MAX: usize = 1_024;
/// A node that the others have refused for this long is no longer a member of their cluster.
const REFUSED_MAX: Duration = Duration::from_secs(5);
/// How long a report counts as fresh. Nodes send two reports a second.
const NEWS_MAX: Duration = Duration::from_secs(1);
/// The number of threads for the traffic between nodes.
const THREADS: usize = 2;

/// A node's view of the others.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) node: NodeId,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) standing: Standing,
    threads: Threads,
    /// The leader of the meta group, as far as this node knows.
    pub(crate) leader: watch::Sender<Option<NodeId>>,
    /// The last report of each other node, and the time of its arrival.
    pub(crate) reports: Mutex<BTreeMap<NodeId, (Instant, Report)>>,
    pub(crate) passed: mpsc::Sender<PassedSession>,
    pub(crate) taken: tokio::sync::Mutex<mpsc::Receiver<PassedSession>>,
    /// Whether the node is draining before a stop: it gives up its leadership and accepts no sessions.
    pub(crate) is_draining: AtomicBool,
    /// Whether the node has announced its stop. It still votes and finishes its statements, but the others must not rely on it.
    pub(crate) will_stop: AtomicBool,
    /// The connection for this node's reports, with the leader that it goes to. It is locked while a report is built and sent, so
    /// that an older report never overtakes a newer one.
    pub(crate) report_line: tokio::sync::Mutex<Option<(NodeId, Stream)>>,
    /// The addresses at which to look for other nodes while there is no leader.
    pub(crate) join: Vec<String>,
    /// Set if the other nodes have removed this one: the time at which they first said so, and the error.
    expelled: Mutex<Option<(Instant, Error)>>,
    /// Held while a node is removed.
    pub(crate) removing: tokio::sync::Mutex<()>,
    listening: Mutex<Option<AbortHandle>>,
    /// How far the clocks of the other replicas are ahead.
    clocks: Mutex<BTreeMap<NodeId, ClockOffset>>,
    pub(crate) said: LogThrottle,
}

/// A runtime that may be dropped anywhere.
#[derive(Debug)]
pub(crate) struct Threads(Option<Runtime>, pub(crate) Handle);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Threads {
    pub(crate) fn start() -> Result<Threads> {
        let runtime = Builder::new_multi_thread()
            .thread_stack_size(quiver_base::STACK_BYTES)
            .worker_threads(THREADS)
            .thread_name("quiver-nodes")
            .enable_all()
            .build()
            .map_err(|cause| Error::io("cannot start the RPC threads", cause))?;
        let handle = runtime.handle().clone();
        Ok(Threads(Some(runtime), handle))
    }
}

impl Nodes {
    pub(crate) fn new(
        node: NodeId,
        endpoint: Arc<Endpoint>,
        standing: Standing,
        threads: Threads,
        join: Vec<String>,
    ) -> Arc<Nodes> {
        let (passed, taken) = mpsc::channel(PASSED_MAX);
        Arc::new(Nodes {
            node,
            endpoint,
            book: Arc::default(),
            standing,
            threads,
            leader: watch::Sender::new(None),
            reports: Mutex::default(),
            passed,
            taken: tokio::sync::Mutex::new(taken),
            is_draining: AtomicBool::new(false),
            will_stop: AtomicBool::new(false),
            report_line: tokio::sync::Mutex::default(),
            join,
            expelled: Mutex::default(),
            removing: tokio::sync::Mutex::default(),
            listening: Mutex::default(),
            clocks: Mutex::default(),
            said: LogThrottle::default(),
        })
    }

    /// Accepts calls from other nodes until this node stops.
    pub(crate) fn listen(&self, calls: impl Future<Output = ()> + Send + 'static) {
        *self.listening.lock() = Some(self.threads().spawn(calls).abort_handle());
    }

    /// Stops accepting calls.
    pub(crate) fn stop_listening(&self) {
        if let Some(calls) = self.listening.lock().take() {
            calls.abort();
        }
    }

    /// Whether there is a leader to which sessions can be forwarded.
    pub(crate) fn can_pass_on(&self) -> bool {
        let is_other = |leader: &NodeId| *leader != self.node;
        !self.is_draining()
            && self.expelled().is_none()
            && self.leader.borrow().as_ref().is_some_and(is_other)
    }

    /// The number of objects that a node would have to fetch to have all data locally. `None` if it should not become the leader.
    pub(crate) fn missing_objects_of(&self, node: NodeId) -> Option<u64> {
        let reports = self.reports.lock();
        let report = reports.get(&node).map(|(_, report)| report)?;
        (!report.is_draining && !report.has_failed).then_some(report.missing_objects)
    }

    /// Whether a node's last report shows that it is still fetching objects. A node that has failed would never finish.
    pub(crate) fn is_fetching(&self, node: NodeId) -> bool {
        let reports = self.reports.lock();
        reports.get(&node).is_some_and(|(_, report)| report.missing_objects > 0 && !report.has_failed)
    }

    /// Whether a node has said in its last report that it is stopping.
    pub(crate) fn has_announced_stop(&self, node: NodeId) -> bool {
        self.reports.lock().get(&node).is_some_and(|(_, report)| report.is_stopping)
    }

    /// The address in a node's last report, if that report is recent.
    pub(crate) fn reported_address(&self, node: NodeId) -> Option<String> {
        let reports = self.reports.lock();
        let report = reports.get(&node).filter(|(at, _)| at.elapsed() < SILENCE_MAX);
        report.map(|(_, report)| report.address.clone())
    }

    /// Whether a node has reported that it is a streaming node.
    pub(crate) fn is_streaming(&self, node: NodeId) -> bool {
        self.reports.lock().get(&node).is_some_and(|(_, report)| report.is_streaming)
    }

    /// Whether a node's last report shows that it refuses rows for lack of disk space. A node of version 0.1.0 has no reserve,
    /// and exits when its disk is full.
    pub(crate) fn is_short_of_disk(&self, node: NodeId) -> bool {
        let reports = self.reports.lock();
        reports.get(&node).is_some_and(|(_, report)| report.disk_free < report.disk_reserve.unwrap_or(0))
    }

    /// Whether a node has recently reported free space of at least twice its reserve. With equal disks, which fill up together,
    /// no node has that much when one is short of space.
    pub(crate) fn has_ample_room(&self, node: NodeId) -> bool {
        let reports = self.reports.lock();
        let is_ample = |report: &Report| report.disk_free / 2 >= report.disk_reserve.unwrap_or(0);
        reports.get(&node).is_some_and(|(at, report)| at.elapsed() < NEWS_MAX && is_ample(report))
    }

    /// The runtime for communication with other nodes.
    pub(crate) fn threads(&self) -> &Handle {
        &self.threads.1
    }

    /// Calls a node.
    pub(crate) async fn call(&self, node: NodeId, purpose: Purpose, head: Vec<u8>) -> Result<Stream> {
        let address = self.book.address(node).ok_or_else(|| {
            Error::new(SqlState::CONNECTION_FAILURE, format!("the address of node {node} is not known"))
        })?;
        self.endpoint.call(&address, purpose as u8, head).await
    }

    /// Opens a connection to a node for sessions to share. The RPC threads drive it, so it outlives any one session.
    pub(crate) async fn call_on_threads(self: &Arc<Self>, node: NodeId, purpose: Purpose) -> Result<Stream> {
        let nodes = self.clone();
        let called = self.threads().spawn(async move { nodes.call(node, purpose, Vec::new()).await });
        called
            .await
            .unwrap_or_else(|panic| Err(Error::internal(format!("connecting to a node failed: {panic}"))))
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Acquire)
    }

    /// Compares the time at which a caller sent a message with this node's clock, and warns if the clocks differ.
    pub(crate) fn compare_clocks(&self, hello: &Hello, sent_ms: Option<i64>) {
        self.clocks.lock().entry(hello.node).or_default().observe(sent_ms);
        let Some(ahead) = self.clock_ahead(hello.node).filter(|it| it.abs() > APART_MAX_MS) else { return };
        let (seconds, way) = (ahead.abs() / 1000, if ahead > 0 { "ahead of" } else { "behind" });
        let message =
            format!("the clock of node {} is {way} that of node {}", hello.address, self.endpoint.address());
        if self.said.is_due(&message) {
            tracing::warn!(
                "{message} by {seconds} s, so now() will jump when the leader changes; synchronize the \
                 clocks"
            );
        }
    }

    /// By how many milliseconds a node's clock is ahead of this one's.
    pub(crate) fn clock_ahead(&self, node: NodeId) -> Option<i64> {
        self.clocks.lock().get(&node)?.ahead_ms()
    }

    /// Records a call's error if it says that the other nodes have removed this one.
    pub(crate) fn note_refusal(&self, error: &Error) {
        if error.state() != SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE {
            return;
        }
        let mut expelled = self.expelled.lock();
        if expelled.is_none() {
            tracing::error!(
                %error,
                "cluster membership: the other nodes reject this node as a non-member; start it with an \
                 empty data directory to join as a new node"
            );
            let error = Error::new(SqlState::CANNOT_CONNECT_NOW, error.message().to_owned())
                .with_hint("Start this node with an empty data directory, so that it joins as a new node.");
            *expelled = Some((Instant::now(), error));
        }
    }

    /// Records that the other nodes accept this node as a member.
    pub(crate) fn forget_refusal(&self) {
        *self.expelled.lock() = None;
    }

    /// The error that says why this node is no longer a member, if it has been removed.
    pub(crate) fn expelled(&self) -> Option<Error> {
        self.expelled.lock().as_ref().map(|(_, error)| error.clone())
    }

    /// The error that permanently keeps this node from taking part in the cluster, if any. The process should then exit.
    pub(crate) fn failure(&self) -> Option<Error> {
        let expelled = self.expelled.lock();
        let expelled = expelled.as_ref().filter(|(since, _)| since.elapsed() >= REFUSED_MAX);
        self.standing.failure().or_else(|| expelled.map(|(_, error)| error.clone()))
    }
}
