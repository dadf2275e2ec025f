//! Starts a node that can form a cluster with others, and runs its periodic membership tasks.

use super::consent::{keep_standing, watch_log};
use super::copies;
use super::cut_off::watch_store;
use super::floors::has_leader;
use super::host::NodeHost;
use super::join::{Found, Newcomer};
use super::status::{ROUND, look_for_nodes, report_to_leader};
use crate::Cluster;
use crate::backup::Archiver;
use crate::cluster::leadership::election::Election;
use crate::cluster::maintenance::Scheduler;
use crate::cluster::open::{FirstStart, Seat};
use crate::config::ClusterConfig;
use crate::data_directory::{DataDirectory, Joined, new_node};
use crate::nodes::wire::NodeWire;
use crate::nodes::{Nodes, NodesConfig, Purpose, Standing, Threads};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::RwLock;
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_rpc::Endpoint;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

impl Cluster {
    /// Opens a data directory as a node that can have peers. A sole voter is the leader when this returns. Other nodes start as
    /// followers.
    pub(crate) async fn open_among_others(
        config: ClusterConfig,
        others: NodesConfig,
    ) -> Result<Arc<Cluster>> {
        let mut directory = DataDirectory::open(&config.data_dir)?;
        let (threads, node) = (Threads::start()?, directory.node);
        let rpc = others.rpc.clone();
        let bound = threads.1.spawn(async move { Endpoint::bind(&rpc, node).await }).await;
        let bound = bound.map_err(|panic| Error::internal(format!("listening: {panic}")))?;
        let (endpoint, listener) = match bound {
            // The first release accepted any address, because it did not listen on it.
            Err(error)
                if error.state() == SqlState::CONFIG_FILE_ERROR
                    && others.join.is_empty()
                    && others.rpc.address.parse::<SocketAddr>().is_ok() =>
            {
                tracing::warn!(
                    %error,
                    "RPC: cannot listen on the --rpc address, so this node runs alone and no other node \
                     can join it; correct --rpc or the certificates to form a cluster"
                );
                return Cluster::open_alone(config, directory).await;
            }
            bound => bound?,
        };
        let mut standing = Standing::begin(&directory, &endpoint)?;
        let mut found = None;
        if directory.groups > 0 && must_learn_anew(&endpoint, &standing, &others.join).await {
            found = Some(learn_anew(&config, &mut directory, &endpoint, &standing, &others.join).await?);
            standing = Standing::begin(&directory, &endpoint)?;
        }
        let nodes = Nodes::new(directory.node, endpoint.clone(), standing, threads, others.join.clone());
        let host = Arc::new(NodeHost { nodes: nodes.clone(), cluster: RwLock::new(Weak::new()) });
        if directory.groups > 0 {
            endpoint.set_cluster(directory.cluster());
        }
        nodes.listen(endpoint.listen(listener, host.clone()));
        open_node(config, directory, &nodes, &host, found).await
    }
}

/// Opens a node whose RPC server is already listening. `found` is its cluster, if it has just joined one.
async fn open_node(
    config: ClusterConfig,
    directory: DataDirectory,
    nodes: &Arc<Nodes>,
    host: &NodeHost,
    found: Option<Found>,
) -> Result<Arc<Cluster>> {
    let (mut config, mut directory, endpoint) = (config, directory, &nodes.endpoint);
    let mut first_start = FirstStart::Alone;
    if directory.groups == 0 && (found.is_some() || !nodes.join.is_empty()) {
        let found = match found {
            Some(found) => found,
            None => newcomer(&config, endpoint, directory.node, &nodes.join).find_cluster().await?,
        };
        match found {
            Found::Nothing => {}
            Found::Cluster { id, replica, groups } => {
                directory.set_joined(Joined { cluster: id, replica })?;
                config.data_groups = u16::try_from(groups - 1).unwrap_or(u16::MAX);
                first_start = FirstStart::Join(replica);
            }
        }
    } else {
        refuse_strangers(endpoint, &nodes.join).await.inspect_err(|error| {
            if error.state() == SqlState::SNAPSHOT_TOO_OLD {
                nodes.standing.fail(error.clone());
            }
        })?;
    }
    endpoint.set_cluster(directory.cluster());
    let wire = NodeWire::new(nodes.clone());
    let seat = Seat { wire: Arc::new(wire), first_start, nodes: Some(nodes.clone()), ..Seat::alone() };
    let cluster = Cluster::open_directory(config, directory, seat).await?;
    if cluster.replica.config.object_store.is_none() {
        let copies = copies::NodeCopies { cluster: Arc::downgrade(&cluster), nodes: nodes.clone() };
        cluster.replica.objects().set_copies(Arc::new(copies));
    }
    *host.cluster.write() = Arc::downgrade(&cluster);
    nodes.threads().spawn(keep_standing(Arc::downgrade(&cluster)));
    nodes.threads().spawn(watch_log(Arc::downgrade(&cluster)));
    cluster.election().lead_alone().await?;
    nodes.threads().spawn(Election::watch(Arc::downgrade(&cluster)));
    nodes.threads().spawn(watch_store(Arc::downgrade(&cluster)));
    nodes.threads().spawn(serve_cluster(Arc::downgrade(&cluster)));
    Scheduler::start(&cluster);
    Archiver::start(&cluster);
    cluster.bucket_sync.start_checkpoint_uploads();
    Ok(cluster)
}

/// Reports this node's status to the leader. On the leader, also reconciles the groups' replicas with the member list.
async fn serve_cluster(cluster: Weak<Cluster>) {
    loop {
        tokio::time::sleep(ROUND).await;
        let Some(cluster) = cluster.upgrade() else { return };
        let Some(nodes) = cluster.replica.nodes.clone() else { return };
        if cluster.replica.is_stopping() {
            *nodes.report_line.lock().await = None;
            return;
        }
        look_for_nodes(&nodes).await;
        if let Err(error) = report_to_leader(&cluster, &nodes).await {
            nodes.note_refusal(&error);
        }
        cluster.read_snapshots.refresh(ROUND).await;
        if cluster.leadership.is_serving() {
            let kept = async {
                cluster.membership.renew_members(&nodes).await?;
                cluster.membership.reconcile_replicas(&nodes).await
            };
            if let Err(error) = kept.await {
                tracing::warn!(
                    %error,
                    "cluster membership: could not update the Raft groups to match the list of nodes; \
                     retrying"
                );
            }
            if let Err(error) = cluster.backups.record_destinations().await {
                tracing::warn!(%error, "backup: could not record the destination of a backup; retrying");
            }
        }
    }
}

/// Describes this node for a request to join.
fn newcomer<'a>(
    config: &'a ClusterConfig,
    endpoint: &'a Endpoint,
    node: NodeId,
    addresses: &'a [String],
) -> Newcomer<'a> {
    let store = config.object_store.as_deref().map(|url| (url, config.data_dir.join("cache")));
    Newcomer { endpoint, node, addresses, store, instead_of: None }
}

/// Whether the data directory is known to be an older copy, or may be one while the cluster has a leader without it. The node has
/// not announced its incarnation yet, so a copy that is started alongside its running original does not displace it.
async fn must_learn_anew(endpoint: &Endpoint, standing: &Standing, join: &[String]) -> bool {
    let known = join.iter().cloned().chain(standing.addresses());
    let others = known.filter(|address| address != endpoint.address()).collect();
    standing.is_outdated() || standing.needs_floor() && has_leader(endpoint, &others).await
}

/// Rejoins the cluster as a new node that replaces the old identity, as with an empty disk, because the data directory is an
/// older copy. The directory is left unchanged until a leader admits the node.
async fn learn_anew(
    config: &ClusterConfig,
    directory: &mut DataDirectory,
    endpoint: &Endpoint,
    standing: &Standing,
    join: &[String],
) -> Result<Found> {
    tracing::error!(
        directory = %config.data_dir.display(),
        "cluster membership: this data directory is an outdated copy and may lack votes and log entries \
         that the node acknowledged; the node will copy the data from the other nodes once they have a \
         leader. If they cannot elect one, stop all nodes, run \"quiver recover\" on the newest data \
         directory, and let the others join it with empty data directories"
    );
    let addresses: Vec<String> = join.iter().cloned().chain(standing.addresses()).collect();
    let node = new_node();
    endpoint.begin_anew(node);
    let newcomer =
        Newcomer { instead_of: Some(directory.node), ..newcomer(config, endpoint, node, &addresses) };
    let found = newcomer.find_cluster().await?;
    if let Found::Cluster { id, replica, .. } = found {
        directory.begin_anew(node, Joined { cluster: id, replica })?;
    }
    Ok(found)
}

/// Fails if the reachable `--join` addresses all belong to another cluster, or if one of them rejects this node. A data directory
/// keeps its cluster, so the same command line works for every start, but one that names only foreign nodes is a mistake.
async fn refuse_strangers(endpoint: &Endpoint, addresses: &[String]) -> Result<()> {
    let mut refusal = None;
    let others = addresses.iter().filter(|address| *address != endpoint.address());
    // All nodes are asked concurrently, because the cluster may need this node while another one is unreachable.
    let mut answers: FuturesUnordered<_> = others
        .map(|address| async move { (address, endpoint.call(address, Purpose::Ask as u8, Vec::new()).await) })
        .collect();
    while let Some((address, answer)) = answers.next().await {
        match answer {
            Ok(_) => return Ok(()),
            // One node's objection counts, even if the others do not know of it.
            Err(error) if [SqlState::SNAPSHOT_TOO_OLD, SqlState::OBJECT_IN_USE].contains(&error.state()) => {
                return Err(error);
            }
            Err(error) if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                return Err(error.with_hint(
                    "Start this node with an empty data directory, so that it joins as a new node.",
                ));
            }
            Err(error) if error.state() == SqlState::CONFIG_FILE_ERROR => refusal = Some(error),
            Err(error) => tracing::debug!(%address, %error, "a node that was named does not answer"),
        }
    }
    let hint = "A used data directory cannot join another cluster. Start with an empty one.";
    refusal.map_or(Ok(()), |error| Err(error.with_hint(hint)))
}
