//! Sends the leader's revocations of read leases, and handles them on the holder.
//!
//! The holder counts revocations, and uses a lease only if none has arrived since it requested the lease. That also voids a lease
//! whose response is still in transit on another connection.

use super::ReadSnapshots;
use super::read_leases::{LEASE, Revocation, Suspended};
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::nodes::{Nodes, Purpose};
use futures::FutureExt;
use parking_lot::Mutex;
use quiver_base::{GroupId, NodeId, Term};
use quiver_rpc::Stream;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::BufReader;

/// An idle connection to each node whose lease was revoked.
type Lines = Mutex<BTreeMap<NodeId, BufReader<Stream>>>;

/// The revocations that this node sends and receives.
#[derive(Default)]
pub(super) struct Revocations {
    received: AtomicU64,
    lines: Arc<Lines>,
    #[cfg(test)]
    simulated: std::sync::OnceLock<SimulatedLine>,
}

impl std::fmt::Debug for Revocations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Revocations").field("received", &self.received).finish_non_exhaustive()
    }
}

impl Revocations {
    /// The number of revocations that this node has received since it started.
    pub(super) fn received(&self) -> u64 {
        self.received.load(Ordering::SeqCst)
    }
}

impl ReadSnapshots {
    /// Ends the read leases on a group. The group grants no new ones while the guard lives.
    pub(crate) async fn suspend_read_leases_of(&self, group: GroupId, term: Term) -> Suspended<'_> {
        self.read_leases.suspend(group, term, |holder| self.revoke(holder)).await
    }

    /// Ends all read leases before a leadership transfer, because a successor that runs an earlier release does not wait for them
    /// to expire.
    pub(crate) async fn suspend_read_leases(&self) -> Suspended<'_> {
        let term = *self.replica.meta.term.borrow();
        self.suspend_read_leases_of(GroupId::META, term).await
    }

    /// Voids all read leases that this node holds or has requested.
    pub(crate) fn give_up_read_leases(&self) {
        self.revocations.received.fetch_add(1, Ordering::SeqCst);
    }

    fn revoke(&self, holder: NodeId) -> Revocation {
        #[cfg(test)]
        if let Some(revoke) = self.revocations.simulated.get() {
            return revoke(holder);
        }
        let Some(nodes) = self.replica.nodes.clone() else { return std::future::pending().boxed() };
        let (threads, lines) = (nodes.threads().clone(), self.revocations.lines.clone());
        // The RPC threads outlive the session whose commit starts the revocation.
        let told =
            threads.spawn(async move { tokio::time::timeout(LEASE, tell(&nodes, &lines, holder)).await });
        let confirmed = async move {
            if !matches!(told.await, Ok(Ok(true))) {
                std::future::pending().await
            }
        };
        confirmed.boxed()
    }
}

/// Sends a revocation, and returns whether the holder itself has confirmed it.
async fn tell(nodes: &Nodes, lines: &Lines, holder: NodeId) -> bool {
    let confirm = async |mut line: BufReader<Stream>| {
        let answer = ask_on(&mut line, &NodeRequest::GiveUpReadLeases).await;
        let is_confirmed = matches!(answer, Ok(Answer::I(node)) if node == holder);
        if is_confirmed {
            lines.lock().insert(holder, line);
        }
        is_confirmed
    };
    // A cached connection may lead to an earlier process of the holder.
    let kept = lines.lock().remove(&holder);
    if let Some(line) = kept
        && confirm(line).await
    {
        return true;
    }
    lines.lock().retain(|node, _| nodes.has_reported(*node));
    match nodes.call(holder, Purpose::Ask, Vec::new()).await {
        Ok(stream) => confirm(BufReader::new(stream)).await,
        Err(_) => false,
    }
}

/// Carries a revocation to a node in a simulation.
#[cfg(test)]
type SimulatedLine = Box<dyn Fn(NodeId) -> Revocation + Send + Sync>;

#[cfg(test)]
impl ReadSnapshots {
    /// Makes this node send its revocations through a simulated connection.
    pub(crate) fn simulate_revocations(&self, line: SimulatedLine) {
        assert!(self.revocations.simulated.set(line).is_ok(), "a node has one line");
    }
}
