//! Fetches the metrics of the other nodes for the views. A node that is down, slow or of a release without this RPC is left out.

use super::{Metrics, Monitoring};
use crate::NodeStatus;
use crate::nodes::Purpose;
use crate::nodes::ask::read;
use futures::future::join_all;
use std::time::{Duration, Instant};

/// How long a node may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Answers are reused for this long, so that sessions cannot flood other nodes with connections.
const REUSE_MAX: Duration = Duration::from_millis(500);

/// The metrics of one node of the cluster.
#[derive(Clone, Debug)]
pub struct NodeMetrics {
    /// The node.
    pub node: NodeStatus,
    /// Its metrics.
    pub metrics: Metrics,
}

impl Monitoring<'_> {
    /// The metrics of all live nodes. Only the leader knows which these are.
    pub async fn metrics_of_all_nodes(self) -> Vec<NodeMetrics> {
        let is_own = |node: &NodeStatus| {
            self.cluster.replica.nodes.as_ref().is_none_or(|it| it.endpoint.address() == node.address)
        };
        let (own, others): (Vec<_>, Vec<_>) =
            self.cluster.membership.nodes().into_iter().filter(|it| it.is_alive).partition(is_own);
        let mut fetched = self.cluster.metrics.fetched.lock().await;
        if fetched.as_ref().is_none_or(|(at, _)| at.elapsed() > REUSE_MAX) {
            let answers = join_all(others.into_iter().map(|node| self.fetch_metrics(node))).await;
            *fetched = Some((Instant::now(), answers.into_iter().flatten().collect()));
        }
        let own = own.into_iter().map(|node| NodeMetrics { node, metrics: self.metrics() });
        own.chain(fetched.iter().flat_map(|(_, others)| others).cloned()).collect()
    }

    async fn fetch_metrics(self, node: NodeStatus) -> Option<NodeMetrics> {
        let endpoint = &self.cluster.replica.nodes.as_ref()?.endpoint;
        let request = Box::pin(async {
            let mut stream = endpoint.call(&node.address, Purpose::Metrics as u8, Vec::new()).await.ok()?;
            read::<Metrics>(&mut stream).await.ok()?
        });
        let metrics = tokio::time::timeout(ANSWER_MAX, request).await.ok()??;
        Some(NodeMetrics { node, metrics })
    }
}
