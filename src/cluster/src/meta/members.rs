//! The replicated member list: each node's id, address and node number. A number is never reused. A removed node stays on the
//! list, so that it is recognised if it calls again.

use quiver_base::{NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// The node's replica id in every group, and the node number shown to users. 0 until the log has assigned one.
    pub(crate) replica: ReplicaId,
    /// The `host:port` at which other nodes reach it.
    pub(crate) address: String,
    /// The release that it runs.
    pub(crate) release: String,
    /// Whether the node is leaving the cluster, or has left it.
    #[serde(default)]
    pub(crate) removed: bool,
}

/// All nodes that have ever belonged to the cluster. The list of a single server is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Members(BTreeMap<NodeId, Member>);

impl Members {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entry of a node, even if it has been removed.
    pub(crate) fn get(&self, node: NodeId) -> Option<&Member> {
        self.0.get(&node)
    }

    /// All members, including removed ones.
    pub(crate) fn all(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.0.iter().map(|(node, member)| (*node, member))
    }

    /// The members that have not been removed from the cluster.
    pub(crate) fn present(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.all().filter(|(_, member)| !member.removed)
    }

    /// Adds a node or updates its entry. Returns false if the node has been removed. A new node without a number gets the next
    /// one.
    pub(super) fn put(&mut self, node: NodeId, member: Member) -> bool {
        let next = self.0.values().map(|known| known.replica.0).max().unwrap_or_default() + 1;
        match self.0.get_mut(&node) {
            Some(known) if known.removed => return false,
            Some(known) => (known.address, known.release) = (member.address, member.release),
            None => {
                let replica = if member.replica.0 == 0 { ReplicaId(next) } else { member.replica };
                self.0.insert(node, Member { replica, ..member });
            }
        }
        true
    }

    /// Marks a node as removed.
    pub(super) fn remove(&mut self, node: NodeId) {
        if let Some(member) = self.0.get_mut(&node) {
            member.removed = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_given_once_and_who_was_removed_stays_out() {
        let member = |replica| Member {
            replica: ReplicaId(replica),
            address: "a:1".to_owned(),
            release: "1".to_owned(),
            removed: false,
        };
        let mut members = Members::default();
        assert!(members.put(NodeId(10), member(1)) && members.put(NodeId(20), member(0)));
        members.remove(NodeId(20));
        assert!(!members.put(NodeId(20), member(0)), "it comes back on an empty folder only");
        assert!(members.put(NodeId(30), member(0)));
        assert!(members.put(NodeId(30), member(0)), "the same line serves every start");
        let replicas: Vec<u64> = members.all().map(|(_, member)| member.replica.0).collect();
        assert_eq!(replicas, [1, 2, 3]);
        assert_eq!(members.present().count(), 2);
    }
}
