//! Decides whether a node may be restarted, which requires that the cluster stays available without it and without its copy of
//! the data.

use super::Membership;
use super::status::LAG_MAX;
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::nodes::{Nodes, Purpose};
use quiver_base::{Error, GroupId, NodeId, ReplicaId, Result, SqlState};
use quiver_raft::Status;
use std::collections::BTreeMap;
use std::time::Duration;

/// Nodes report twice a second. One that is late may be dead.
pub(super) const REPORT_AGE_MAX: Duration = Duration::from_millis(1_500);
/// How long the leader may take to respond. It is below the one second for which a load balancer's health check waits.
const ANSWER_MAX: Duration = Duration::from_millis(500);

const ALONE: &str = "no other node can take over";

impl Membership {
    /// The nodes that cannot be spared now, each with the reason. Without such a node, no majority would be responsive and nearly
    /// caught up.
    pub(super) fn needed_nodes(&self, nodes: &Nodes, statuses: &[Status]) -> BTreeMap<ReplicaId, String> {
        let members = self.replica.meta.view().members;
        let meta = statuses.iter().find(|status| status.group == GroupId::META);
        let votes = meta.map(|status| status.voters.clone()).unwrap_or_default();
        let voters = members.present().filter(|(_, member)| votes.contains(&member.replica));
        let voters: Vec<(ReplicaId, Option<&str>)> =
            voters.map(|(node, member)| (member.replica, nodes.unfit_because(node, statuses))).collect();
        let reason = |number: ReplicaId| {
            let others = || voters.iter().filter(|(other, _)| *other != number);
            let unfit = others().filter_map(|(other, why)| Some(format!("node {other} {}", (*why)?)));
            let unfit: Vec<String> = unfit.collect();
            let is_needed = others().count() - unfit.len() <= votes.len() / 2;
            is_needed.then(|| if unfit.is_empty() { ALONE.to_owned() } else { unfit.join(", ") })
        };
        voters.iter().filter_map(|(number, _)| Some((*number, reason(*number)?))).collect()
    }

    /// Whether this node has ever been in a cluster with other nodes.
    pub fn is_one_of_several(&self) -> bool {
        self.replica.nodes.is_some() && !self.replica.meta.view().members.is_empty()
    }

    /// Asks the leader why this node may not be restarted now. Returns `None` if it may.
    pub async fn needed_because(&self) -> Option<String> {
        let Some(nodes) = &self.replica.nodes else { return Some(ALONE.to_owned()) };
        if self.leadership.is_serving() {
            return self.why_needed(nodes.node);
        }
        match tokio::time::timeout(ANSWER_MAX, nodes.ask_leader_whether_needed()).await {
            Ok(Ok(reason)) => reason,
            Ok(Err(error)) => Some(error.message().to_owned()),
            Err(_) => Some("the leader does not respond".to_owned()),
        }
    }

    /// Why `node` may not be restarted at the moment; `None` if it may. Runs on the leader.
    pub(super) fn why_needed(&self, node: NodeId) -> Option<String> {
        let member = self.replica.meta.view().members.get(node).map(|member| member.replica.0);
        let known =
            self.nodes().into_iter().find(|status| member.is_none_or(|number| status.number == Some(number)));
        known.map_or(Some("this node is not a member of the cluster".to_owned()), |status| {
            status.needed_because
        })
    }
}

impl Nodes {
    /// Why the other nodes cannot rely on a node, or `None` if they can.
    fn unfit_because(&self, node: NodeId, statuses: &[Status]) -> Option<&'static str> {
        let reports = self.reports.lock();
        let known = reports.get(&node).filter(|(at, _)| at.elapsed() < REPORT_AGE_MAX);
        let Some((_, report)) = known else { return Some("does not respond") };
        let is_behind = |status: &Status| {
            report.applied.get(&status.group).map_or(0, |index| index.0) + LAG_MAX < status.commit.0
        };
        let obstacles = [
            (report.has_failed, "has failed"),
            (report.is_stopping, "is stopping"),
            (report.is_draining, "is drained"),
            (statuses.iter().any(is_behind), "is still catching up"),
            (report.missing_objects > 0, "is still fetching objects"),
        ];
        obstacles.into_iter().find_map(|(is_so, why)| is_so.then_some(why))
    }

    async fn ask_leader_whether_needed(&self) -> Result<Option<String>> {
        let unknown = |why: &str| Error::new(SqlState::CANNOT_CONNECT_NOW, why.to_owned());
        let leader = *self.leader.borrow();
        let leader = leader.ok_or_else(|| unknown("the cluster has no leader"))?;
        let mut stream = self.call(leader, Purpose::Ask, Vec::new()).await?;
        match ask_on(&mut stream, &NodeRequest::AmINeeded).await? {
            Answer::Needed(reason) => Ok(reason),
            _ => Err(unknown("the contacted node is not the leader of the cluster")),
        }
    }
}
