//! Adds and removes the members of the cluster.
//!
//! The member list is part of the meta group's state. The leader reconciles the replicas of all groups with that list, step by
//! step, and continues after a crash. A node starts as a learner and becomes a voter once it has caught up, unless it is a
//! streaming node.

use super::Membership;
use crate::command::{Command, Kind};
use crate::meta::{Member, Version, encode_content};
use crate::nodes::Nodes;
pub(super) use crate::nodes::SILENCE_MAX;
use crate::nodes::ask::Answer;
use crate::proposer::Stamp;
use crate::requests::Outcome;
use bytes::Bytes;
use quiver_base::{Error, GroupId, NodeId, ReplicaId, Result, SqlState, TxnId};
use quiver_raft::{Peer, Status};
use std::time::{Duration, Instant};

/// How long a removed node may take to leave all groups.
const REMOVAL_MAX: Duration = Duration::from_secs(30);
const REMOVAL_POLL: Duration = Duration::from_millis(50);

impl Membership {
    /// This node's number in its cluster; 0 if it has no other nodes.
    pub fn own_number(&self) -> u64 {
        let members = self.replica.meta.view().members;
        let own = self.replica.nodes.as_ref().and_then(|nodes| members.get(nodes.node));
        own.map_or(0, |member| member.replica.0)
    }

    /// Handles a node's request to join the cluster. A node that repeats the request gets the same response.
    pub(super) async fn admit(
        &self,
        nodes: &Nodes,
        node: NodeId,
        address: String,
        release: String,
        store: Option<u64>,
        instead_of: Option<NodeId>,
    ) -> Answer {
        if !self.leadership.is_serving() {
            let leader = nodes.leader.borrow().filter(|leader| *leader != nodes.node);
            return Answer::AskLeader(leader.and_then(|leader| nodes.book.address(leader)));
        }
        let refusal = match (store, &self.replica.config.object_store) {
            (None, None) => None,
            (Some(_), None) => Some(
                "the nodes of this cluster keep objects on their own disks: start without --object-store",
            ),
            (None, Some(_)) => {
                Some("the nodes of this cluster share an object store: start with the same --object-store")
            }
            (Some(of), Some(_)) => (of != nodes.endpoint.cluster()).then_some(
                "the object store differs from that of this cluster: start with the same --object-store",
            ),
        };
        if let Some(refusal) = refusal {
            return Answer::Never(refusal.to_owned());
        }
        if let Some(alive) =
            instead_of.and_then(|old| nodes.reported_address(old)).filter(|it| *it != address)
        {
            let why = format!(
                "node {address} has a copy of the data directory of node {alive}, which is still running"
            );
            if nodes.said.is_due(&why) {
                tracing::warn!("{why}");
            }
            return Answer::InUse(why);
        }
        match self.add_member(nodes, node, address, release, instead_of).await {
            Ok(Some(replica)) => Answer::Joined {
                cluster: nodes.endpoint.cluster(),
                replica,
                groups: self.replica.data.len() as u64 + 1,
            },
            Ok(None) => Answer::Never(
                "the node was removed from this cluster: start it with an empty data directory".to_owned(),
            ),
            Err(error) => {
                tracing::warn!(
                    %node, %error,
                    "cluster membership: could not add a joining node yet; that node will retry"
                );
                Answer::AskLeader(None)
            }
        }
    }

    async fn add_member(
        &self,
        nodes: &Nodes,
        node: NodeId,
        address: String,
        release: String,
        instead_of: Option<NodeId>,
    ) -> Result<Option<ReplicaId>> {
        nodes.book.learn(node, &address);
        // The list begins with the node that founded the cluster.
        let own = Member {
            replica: self.own_replica()?,
            address: nodes.endpoint.address().to_owned(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            removed: false,
        };
        self.put_member(nodes.node, own).await?;
        if self.replica.meta.view().members.get(node).is_none() {
            self.remove_replaced(nodes, &address, instead_of).await?;
        }
        let new = Member { replica: ReplicaId(0), address, release, removed: false };
        if self.put_member(node, new).await? == Outcome::Outdated {
            return Ok(None);
        }
        Ok(self.replica.meta.view().members.get(node).map(|member| member.replica))
    }

    /// Removes the members that a new node replaces: a member at the same address, which has lost its disk, and the node's
    /// previous identity.
    async fn remove_replaced(&self, nodes: &Nodes, address: &str, instead_of: Option<NodeId>) -> Result<()> {
        let members = self.replica.meta.view().members;
        let is_gone = |node: NodeId, member: &Member| member.address == address || Some(node) == instead_of;
        for (gone, member) in members.present().filter(|(node, member)| is_gone(*node, member)) {
            if nodes.has_reported(gone) {
                let message = format!("another node at {address} was still running a moment ago");
                return Err(Error::new(SqlState::OBJECT_IN_USE, message));
            }
            self.remove_member(nodes, gone, member.replica).await?;
        }
        Ok(())
    }

    fn own_replica(&self) -> Result<ReplicaId> {
        let status = self.replica.proposer.raft()?.status(GroupId::META);
        status.map(|status| status.replica).ok_or_else(|| Error::internal("the meta group is not open"))
    }

    /// Records a node in the member list, unless its entry is up to date.
    pub(super) async fn put_member(&self, node: NodeId, member: Member) -> Result<Outcome> {
        let members = self.replica.meta.view().members;
        let known = members.get(node).filter(|known| !known.removed);
        if known.is_some_and(|known| (&known.address, &known.release) == (&member.address, &member.release)) {
            return Ok(Outcome::Done);
        }
        let content = Bytes::from(encode_content(&member, Version::Third)?);
        let command = Command { blobs: vec![(node.0, content)], ..Command::new(Kind::PutMember, TxnId(0)) };
        self.log.propose_meta(&command, Stamp::any_term()).await
    }

    /// Permanently removes a node from the cluster, whether it is dead or alive. Its process may be stopped once this returns. It
    /// can join again as a new node, with an empty data directory.
    pub async fn remove_node(&self, number: u64) -> Result<()> {
        let (nodes, node) = self.node_by_number(number)?;
        if node == nodes.node {
            // The leader cannot remove itself, because it could not tell the caller when its successor has finished the removal.
            let message = format!("node {number} is the leader of the cluster");
            return Err(Error::new(SqlState::OBJECT_IN_USE, message)
                .with_hint("Transfer the leadership first with SELECT quiver.transfer_leadership(id)."));
        }
        self.remove_member(nodes, node, ReplicaId(number)).await?;
        let deadline = Instant::now() + REMOVAL_MAX;
        while !self.has_left(node) {
            if Instant::now() >= deadline {
                let message = format!("node {number} has not left all Raft groups yet");
                return Err(Error::new(SqlState::OBJECT_IN_USE, message)
                    .with_hint("Keep the node running until it disappears from quiver.nodes."));
            }
            // A failure is ignored, because other tasks may be reconciling too.
            let _ = self.reconcile_replicas(nodes).await;
            tokio::time::sleep(REMOVAL_POLL).await;
        }
        Ok(())
    }

    /// Whether a node was removed, and no group has a replica on it any more.
    pub(super) fn has_left(&self, node: NodeId) -> bool {
        let members = self.replica.meta.view().members;
        let Some(member) = members.get(node).filter(|member| member.removed) else { return false };
        let statuses = self.replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
        !statuses.iter().any(|status| is_in(status, member.replica))
    }

    /// Marks a node as removed. Refuses if too few live voters would remain, or if the node may have the only copy of an object.
    async fn remove_member(&self, nodes: &Nodes, node: NodeId, number: ReplicaId) -> Result<()> {
        // Each of two concurrent removals might leave enough voters, although both together do not.
        let _one_at_a_time = nodes.removing.lock().await;
        let status = self
            .replica
            .proposer
            .raft()?
            .status(GroupId::META)
            .ok_or_else(|| Error::internal("no status"))?;
        let refused = |message: String, hint: &str| {
            Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint))
        };
        let members = self.replica.meta.view().members;
        let leaves: Vec<ReplicaId> =
            members.all().filter(|(_, member)| member.removed).map(|(_, member)| member.replica).collect();
        let stays = |replica: &ReplicaId| {
            *replica != number && !leaves.contains(replica) && status.voters.contains(replica)
        };
        let left = status.voters.iter().filter(|replica| stays(replica)).count();
        let others = status.followers.iter().filter(|it| it.is_active && stays(&it.replica));
        let alive: Vec<NodeId> =
            others.map(|it| it.node).chain(stays(&status.replica).then_some(nodes.node)).collect();
        // A stopping node still votes, but a majority that needs it would be lost when it exits.
        let lasting = alive.iter().filter(|node| !nodes.has_announced_stop(**node)).count();
        if left == 0 || lasting * 2 <= left {
            let message =
                format!("without node {number} only {lasting} of {left} voting nodes would be alive");
            return refused(message, "Add a node first, or start those that are down.");
        }
        if alive.iter().any(|node| nodes.is_fetching(*node)) {
            let message =
                format!("the remaining nodes are still fetching objects that node {number} may have");
            return refused(message, "Wait until quiver.nodes shows no missing_objects.");
        }
        self.mark_removed(node).await
    }

    pub(super) async fn mark_removed(&self, node: NodeId) -> Result<()> {
        let content = Bytes::from(encode_content(&(), Version::Third)?);
        let command =
            Command { blobs: vec![(node.0, content)], ..Command::new(Kind::RemoveMember, TxnId(0)) };
        self.log.propose_meta(&command, Stamp::any_term()).await?.into_result()
    }

    pub(super) fn node_by_number(&self, number: u64) -> Result<(&Nodes, NodeId)> {
        let members = self.replica.meta.view().members;
        if members.is_empty() {
            let message = "this server is the only node of its cluster";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let found = members.present().find(|(_, member)| member.replica == ReplicaId(number));
        match (&self.replica.nodes, found) {
            (Some(nodes), Some((node, _))) => Ok((nodes, node)),
            _ => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("there is no node {number}"))
                .with_hint("See SELECT * FROM quiver.nodes.")),
        }
    }

    /// Takes one step towards making the groups' replicas match the member list.
    pub(super) async fn reconcile_replicas(&self, nodes: &Nodes) -> Result<()> {
        let members = self.replica.meta.view().members;
        if members.is_empty() {
            return Ok(());
        }
        let raft = self.replica.proposer.raft()?;
        let statuses: Vec<Status> = self
            .replica
            .groups()
            .filter_map(|group| raft.status(group))
            .filter(|it| it.leads_in.is_some())
            .collect();
        let votes = |status: &Status, replica| status.voters.contains(&replica);
        // A voter of the meta group may become its leader, and must then be able to lead the other groups too. A node therefore
        // becomes a voter of the meta group last, and leaves it first.
        let (meta, data) = statuses
            .split_first()
            .ok_or_else(|| Error::internal("this node is not the leader of any Raft group"))?;
        // An even number of voters tolerates no more failures than one voter fewer, and two voters are less available than one. A
        // single new node therefore stays a learner until another joins.
        let ready = members.present().filter(|(node, member)| {
            statuses.iter().any(|status| status.learners.contains(&member.replica))
                && !nodes.is_streaming(*node)
                && statuses.iter().all(|status| nodes.has_caught_up(*node, status.group, status.commit))
        });
        let is_even = |status: &Status| status.voters.len().is_multiple_of(2);
        let may_vote = statuses.iter().any(is_even) || ready.count() > 1;
        // A group accepts no replica id below one that it has had.
        let mut ordered: Vec<_> = members.all().collect();
        ordered.sort_by_key(|(_, member)| member.replica);
        for (node, member) in ordered {
            let replica = member.replica;
            if member.removed {
                if node == nodes.node {
                    self.hand_over().await;
                    return Ok(());
                }
                for status in statuses.iter().filter(|status| is_in(status, replica)) {
                    raft.remove(status.group, replica).await?;
                }
                continue;
            }
            for status in statuses.iter().filter(|status| !is_in(status, replica)) {
                raft.add_learner(status.group, Peer { replica, node }).await?;
            }
            if !may_vote {
                continue;
            }
            let votes_on_data = data.iter().all(|status| votes(status, replica));
            let learns = data.iter().chain(votes_on_data.then_some(meta));
            for status in learns.filter(|status| status.learners.contains(&replica)) {
                if !nodes.has_caught_up(node, status.group, status.commit) || nodes.is_streaming(node) {
                    continue;
                }
                match raft.promote(status.group, replica).await {
                    Err(error) if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {}
                    done => done?,
                }
            }
        }
        Ok(())
    }
}

fn is_in(status: &Status, replica: ReplicaId) -> bool {
    status.voters.contains(&replica) || status.learners.contains(&replica)
}
