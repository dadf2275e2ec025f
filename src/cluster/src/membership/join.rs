//! How a new data folder gets its cluster: it is taken in by one that others have, or one begins here.

use crate::cluster::ownership;
use crate::nodes::ask::{Answer, Question, ask};
use quiver_base::{Error, NodeId, ReplicaId, Result, SqlState};
use quiver_rpc::Endpoint;
use std::path::PathBuf;
use std::time::Duration;

/// Between rounds of questions.
const RETRY: Duration = Duration::from_millis(300);
/// So many rounds without an answer are told once.
const PATIENCE: u32 = 10;
/// A node whose place is wanted has died if it is not heard of for some seconds: after so many rounds it must be alive.
const IN_USE_MAX: u32 = 30;

/// Where a new node belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// Nobody has a cluster, and this node is the one that begins it.
    Nothing,
    /// To this cluster, under this number, with so many groups.
    Cluster { id: u64, replica: ReplicaId, groups: u64 },
}

/// A node that wants to be taken in.
pub(crate) struct Newcomer<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) node: NodeId,
    /// Whom it asks. The first one is where a cluster begins.
    pub(crate) addresses: &'a [String],
    /// The object store that it was given, and where copies of it go.
    pub(crate) store: Option<(&'a str, PathBuf)>,
    /// Whose place it takes, as it was that node itself.
    pub(crate) instead_of: Option<NodeId>,
}

impl Newcomer<'_> {
    /// Whose the object store is; 0 if nobody has marked it yet.
    async fn store_owner(&self) -> Result<Option<u64>> {
        match &self.store {
            Some((url, cache)) => ownership::owner_of(url, cache).await.map(Some),
            None => Ok(None),
        }
    }

    /// Asks the other nodes to be taken in, until one answers. The first address is where a cluster begins: if that is this node's own, and each of
    /// the others answers that it has none, there is nothing to join. Silence proves nothing: a node that has lost its disk must not found a second
    /// cluster beside the one that it was in.
    pub(crate) async fn find_cluster(&self) -> Result<Found> {
        let own = self.endpoint.address();
        let others: Vec<&String> = self.addresses.iter().filter(|address| *address != own).collect();
        let may_begin = self.instead_of.is_none() && self.addresses.first().is_some_and(|first| first == own);
        let mut owner = self.store_owner().await?;
        let (mut rounds, mut rounds_in_use) = (0, 0);
        loop {
            let question = Question::Join {
                node: self.node,
                address: own.to_owned(),
                release: env!("CARGO_PKG_VERSION").to_owned(),
                store: owner,
                instead_of: self.instead_of,
            };
            let (mut without, mut last, mut in_use) = (0, String::new(), None);
            for other in &others {
                match ask_leader(self.endpoint, other, &question).await {
                    Ok(Answer::Joined { cluster: id, replica, groups }) => {
                        return Ok(Found::Cluster { id, replica, groups });
                    }
                    Ok(Answer::Never(why)) => {
                        // The first node may have marked the store since this one looked.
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

/// Asks a node, and the leader if it names one.
async fn ask_leader(endpoint: &Endpoint, address: &str, question: &Question) -> Result<Answer> {
    match ask(endpoint, address, question).await? {
        Answer::AskLeader(Some(leader)) => ask(endpoint, &leader, question).await,
        answer => Ok(answer),
    }
}
