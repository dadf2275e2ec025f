//! Finds the cluster for a new data directory. The node joins an existing cluster, or founds a new one.

use crate::cluster::ownership;
use crate::nodes::ask::{Answer, NodeRequest, ask};
use quiver_base::{Error, NodeId, ReplicaId, Result, SqlState};
use quiver_rpc::Endpoint;
use std::path::PathBuf;
use std::time::Duration;

/// The pause between rounds of requests.
const RETRY: Duration = Duration::from_millis(300);
/// After this many rounds without success, a warning is logged once.
const PATIENCE: u32 = 10;
/// A node that is to be replaced counts as dead after some seconds of silence. If it is still heard after this many rounds, it is
/// alive.
const IN_USE_MAX: u32 = 30;

/// Where a new node belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// No other node has a cluster, and this node founds it.
    Nothing,
    /// The node has joined this cluster, with this replica id and number of groups.
    Cluster { id: u64, replica: ReplicaId, groups: u64 },
}

/// A node that wants to join a cluster.
pub(crate) struct Newcomer<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) node: NodeId,
    /// The addresses to ask. The node at the first one founds a new cluster.
    pub(crate) addresses: &'a [String],
    /// The URL of the node's object store, and its cache directory.
    pub(crate) store: Option<(&'a str, PathBuf)>,
    /// The node's previous identity, which it replaces.
    pub(crate) instead_of: Option<NodeId>,
}

impl Newcomer<'_> {
    /// The cluster that owns the object store: 0 if the store is not marked yet, and `None` if the node has no store.
    async fn store_owner(&self) -> Result<Option<u64>> {
        match &self.store {
            Some((url, cache)) => ownership::owner_of(url, cache).await.map(Some),
            None => Ok(None),
        }
    }

    /// Asks the other nodes for admission until one grants it. If the first address is this node's own, and every other node
    /// answers that it has no cluster, this node founds one. Silence proves nothing: a node that has lost its disk must not found
    /// a second cluster alongside the one that it was in.
    pub(crate) async fn find_cluster(&self) -> Result<Found> {
        let own = self.endpoint.address();
        let others: Vec<&String> = self.addresses.iter().filter(|address| *address != own).collect();
        let may_begin = self.instead_of.is_none() && self.addresses.first().is_some_and(|first| first == own);
        let mut owner = self.store_owner().await?;
        let (mut rounds, mut rounds_in_use) = (0, 0);
        loop {
            let request = NodeRequest::Join {
                node: self.node,
                address: own.to_owned(),
                release: env!("CARGO_PKG_VERSION").to_owned(),
                store: owner,
                instead_of: self.instead_of,
            };
            let (mut without, mut last, mut in_use) = (0, String::new(), None);
            for other in &others {
                match ask_leader(self.endpoint, other, &request).await {
                    Ok(Answer::Joined { cluster: id, replica, groups }) => {
                        return Ok(Found::Cluster { id, replica, groups });
                    }
                    Ok(Answer::Never(why)) => {
                        // The first node may have marked the store since this one read the mark.
                        if owner != Some(0) || self.store_owner().await? == owner {
                            return Err(Error::new(SqlState::CONFIG_FILE_ERROR, why));
                        }
                    }
                    Ok(Answer::InUse(why)) => in_use = Some(why),
                    Err(error)
                        if [SqlState::CONFIG_FILE_ERROR, SqlState::PROTOCOL_VIOLATION]
                            .contains(&error.state()) =>
                    {
                        return Err(error);
                    }
                    Ok(Answer::NoCluster) => without += 1,
                    Ok(_) => last = format!("{other} does not know the current leader"),
                    Err(error) => last = error.message().to_owned(),
                }
            }
            if may_begin && without == others.len() {
                return Ok(Found::Nothing);
            }
            if let Some(why) = in_use {
                rounds_in_use += 1;
                if rounds_in_use > IN_USE_MAX {
                    return Err(Error::new(SqlState::CONFIG_FILE_ERROR, why).with_hint(
                        "Start this node with an empty data directory, so that it joins as a new node.",
                    ));
                }
                last = why;
            }
            rounds += 1;
            if rounds == PATIENCE {
                tracing::warn!(
                    addresses = ?self.addresses, last,
                    "cluster membership: waiting for a cluster to join; check that the nodes in --join \
                     are running and reachable"
                );
            }
            tokio::time::sleep(RETRY).await;
            if owner == Some(0) {
                owner = self.store_owner().await?;
            }
        }
    }
}

/// Sends a request to a node, and then to the leader if that node redirects to it.
async fn ask_leader(endpoint: &Endpoint, address: &str, request: &NodeRequest) -> Result<Answer> {
    match ask(endpoint, address, request).await? {
        Answer::AskLeader(Some(leader)) => ask(endpoint, &leader, request).await,
        answer => Ok(answer),
    }
}
