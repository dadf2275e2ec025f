//! The deployment topologies that a test suite can run against. Clients must get the same results from each.

use super::{TestServer, try_connect, value};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long a node may take to join its cluster.
const JOIN_MAX: Duration = Duration::from_secs(60);

const UNOPTIMIZED: &str = "-c quiver.enable_plan_cache=off -c quiver.enable_inline_execution=off -c quiver.enable_optional_rules=off";

/// Which processes run, and which of them clients connect to. `tests/harness/servers.py` is the equivalent for the Python suites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topology {
    /// One server.
    Single,
    /// A cluster of three nodes. Clients connect to a follower.
    Follower,
    /// One server that distributes all searches over two query nodes.
    QueryNodes,
    /// One server whose sessions use no plan cache, no inline execution and no optional rules.
    Unoptimized,
    /// One server whose statements use temporary files for all but the smallest tables.
    Spilling,
}

/// The running processes of a topology. They are killed when this is dropped.
pub(crate) struct Deployment {
    /// The address that clients connect to.
    pub(crate) address: SocketAddr,
    _nodes: Vec<TestServer>,
}

impl Topology {
    /// Returns the topology that `QUIVER_TEST_TOPOLOGY` names, or `Single` if it is not set.
    pub(crate) fn chosen() -> Topology {
        match std::env::var("QUIVER_TEST_TOPOLOGY").as_deref() {
            Err(_) | Ok("single") => Topology::Single,
            Ok("follower") => Topology::Follower,
            Ok("query-nodes") => Topology::QueryNodes,
            Ok("unoptimized") => Topology::Unoptimized,
            Ok("spilling") => Topology::Spilling,
            Ok(other) => {
                panic!(
                    "QUIVER_TEST_TOPOLOGY is single, follower, query-nodes, unoptimized or spilling, not {other}"
                )
            }
        }
    }

    /// Starts the topology's processes in empty directories.
    pub(crate) async fn start(self) -> Deployment {
        let nodes = match self {
            Topology::Single => vec![TestServer::start()],
            Topology::Follower => cluster().await,
            Topology::QueryNodes => with_query_nodes().await,
            Topology::Unoptimized => vec![TestServer::start_with(&[("--session-options", UNOPTIMIZED)])],
            Topology::Spilling => vec![TestServer::start_with(&[("--spill-limit", "64kB")])],
        };
        Deployment { address: nodes.last().expect("a node").address(), _nodes: nodes }
    }
}

/// Starts a cluster of three nodes. The first is the leader.
async fn cluster() -> Vec<TestServer> {
    let first = TestServer::start_with(&[("--rpc", "127.0.0.1:0")]);
    let address = value(&first.connect().await, "SELECT address FROM quiver.nodes").await;
    let join = [("--rpc", "127.0.0.1:0"), ("--join", &*address)];
    let nodes = vec![first, TestServer::start_with(&join), TestServer::start_with(&join)];
    wait_until_it_reads(&nodes[2]).await;
    nodes
}

/// Starts a gateway and two query nodes. The gateway is last in the result.
async fn with_query_nodes() -> Vec<TestServer> {
    let temp = tempfile::tempdir().expect("temp dir");
    let store = format!("file://{}/store", temp.path().display());
    let shared = [("--rpc", "127.0.0.1:0"), ("--object-store", &*store)];
    let spreads = [("--session-options", "-c quiver.spread_searches=on -c quiver.spread_scans=on")];
    let mut gateway = TestServer::start_on(temp.path(), &[&shared[..], &spreads].concat());
    gateway._temp = Some(temp);
    let address = value(&gateway.connect().await, "SELECT address FROM quiver.nodes").await;
    let options = [&shared[..], &[("--role", "query"), ("--join", &*address)]].concat();
    vec![TestServer::start_with(&options), TestServer::start_with(&options), gateway]
}

/// Waits until the follower serves reads itself. A node that has just joined forwards whole sessions to the leader, so a test
/// would not exercise the follower.
async fn wait_until_it_reads(follower: &TestServer) {
    let deadline = Instant::now() + JOIN_MAX;
    loop {
        if let Ok(client) = try_connect(follower.address()).await
            && value(&client, "SELECT pg_is_in_recovery()").await == "t"
        {
            return;
        }
        assert!(Instant::now() < deadline, "the follower does not serve reads");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
