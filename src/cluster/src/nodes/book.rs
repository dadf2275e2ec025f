//! Keeps the RPC addresses of the other nodes. They come from the member list, and from the nodes themselves when they connect.

use parking_lot::RwLock;
use quiver_base::NodeId;
use std::collections::HashMap;

/// Addresses by node.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(RwLock<HashMap<NodeId, String>>);

impl AddressBook {
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.0.read().get(&node).cloned()
    }

    /// All known addresses.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.0.read().values().cloned().collect()
    }

    /// Adds an address from the member list, unless one is known. The list may be older than what the node has said itself.
    pub(crate) fn learn_unless_known(&self, node: NodeId, address: &str) {
        if !self.0.read().contains_key(&node) {
            self.learn(node, address);
        }
    }

    pub(crate) fn learn(&self, node: NodeId, address: &str) {
        if self.0.read().get(&node).is_none_or(|known| known != address) {
            self.0.write().insert(node, address.to_owned());
        }
    }
}
