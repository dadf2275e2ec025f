//! Tracks whether this node is the leader, and provides the checks that make its reads linearizable.

pub(crate) mod election;

use super::bucket::BucketHandle;
use crate::data::DataGroup;
use crate::replica::{Replica, ServingTerms};
use quiver_base::{Error, GroupId, NodeId, Result, SqlState};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Tells whether this node serves as the leader.
pub struct Leadership {
    replica: Arc<Replica>,
    bucket: Arc<BucketHandle>,
    serving_terms: watch::Sender<ServingTerms>,
}

quiver_base::opaque_debug!(Leadership);

impl Leadership {
    pub(crate) fn new(replica: Arc<Replica>, bucket: Arc<BucketHandle>) -> Leadership {
        Leadership { replica, bucket, serving_terms: watch::Sender::new(ServingTerms::new()) }
    }

    /// Whether this node serves sessions as the leader.
    pub fn is_serving(&self) -> bool {
        let serving_terms = self.serving_terms.borrow();
        !serving_terms.is_empty() && self.replica.terms().is_some_and(|terms| terms == *serving_terms)
    }

    /// Waits until this node serves as the leader if `wanted` is true, and until it does not otherwise.
    pub async fn wait_until_serving_is(&self, wanted: bool) {
        let mut serving_terms = self.serving_terms.subscribe();
        // The sender lives as long as the cluster.
        let _ = serving_terms.wait_for(|serving_terms| serving_terms.is_empty() != wanted).await;
    }

    /// Waits until every commit that was acknowledged before the call can be read here. Fails with 57P03 if this node is not the
    /// leader.
    pub(crate) async fn wait_readable(&self, group: &DataGroup) -> Result<()> {
        group.leader_term()?;
        if self.replica.reads_alone(group) {
            return self.bucket.wait_unfenced().await;
        }
        let raft = self.replica.proposer.raft()?;
        if self.is_serving() && raft.holds_lease(GroupId::META) && raft.holds_lease(group.id) {
            return Ok(());
        }
        Box::pin(self.read_index(group)).await
    }

    /// Confirms with a quorum that this node is the leader, without relying on its clock.
    pub(crate) async fn read_index(&self, group: &DataGroup) -> Result<()> {
        if !self.is_serving() {
            return Err(Error::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node is not the leader of the cluster",
            ));
        }
        let raft = self.replica.proposer.raft()?;
        let (meta, data) = futures::join!(raft.read_index(GroupId::META), raft.read_index(group.id));
        meta.and(data).map(drop)
    }

    /// Fails with 57P03 on a follower, because the state that sessions share in memory is on the leader.
    pub fn require_leader(&self) -> Result<()> {
        self.replica.meta.leader_term().map(drop)
    }

    /// Fails unless this node is still the leader of a group. A quorum confirms that if other nodes vote. Blocks.
    pub(crate) fn confirm_leader(&self, group: &DataGroup) -> Result<()> {
        group.leader_term()?;
        match self.replica.is_sole_voter() {
            true => Ok(()),
            false => Handle::current().block_on(self.read_index(group)),
        }
    }

    /// Whether `node` is the leader, as far as this node knows.
    pub fn is_led_by(&self, node: NodeId) -> bool {
        self.replica.nodes.as_ref().is_some_and(|nodes| *nodes.leader.borrow() == Some(node))
    }

    /// Waits until a node other than `node` is the leader. The sessions that `node` served cannot continue anywhere else.
    pub async fn leader_is_not(&self, node: NodeId) {
        let Some(nodes) = &self.replica.nodes else { return std::future::pending().await };
        let mut leader = nodes.leader.subscribe();
        // The sender lives as long as the cluster.
        let _ = leader.wait_for(|leader| leader.is_some_and(|leader| leader != node)).await;
    }

    #[cfg(test)]
    pub(crate) fn serving_terms(&self) -> ServingTerms {
        self.serving_terms.borrow().clone()
    }
}
