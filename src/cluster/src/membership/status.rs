//! What is known of the nodes: they report to the leader, which shows it to whoever asks.

use super::Membership;
use super::keeper::SILENCE_MAX;
use crate::Cluster;
use crate::meta::Member;
use crate::nodes::ask::{Answer, Question, Report, ask, ask_on};
use crate::nodes::clock_offset::clock_ms;
use crate::nodes::{Nodes, Purpose};
use crate::workers::{Link, WorkerRole};
use quiver_base::{Error, GroupId, LogIndex, NodeId, Result, SqlState};
use quiver_rpc::Stream;
use std::sync::Arc;
use std::time::Instant;

/// So many entries may be missing in a report of a node that has caught up.
pub(super) const LAG_MAX: u64 = 1_024;

/// A node as the leader sees it.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// The node's number, which no other node ever has; `None` for a node without state.
    pub number: Option<u64>,
    /// Where other nodes call it.
    pub address: String,
    /// `leader`, `voter`, `learner`, `streaming`, or `leaving` until no group has it any more; `query` or `data` for a node without state.
    pub role: &'static str,
    /// It has been heard of lately.
    pub is_alive: bool,
    /// It takes no sessions.
    pub is_draining: bool,
    /// Groups that it leads.
    pub leads: u64,
    /// Log entries of all groups that do not take effect there yet.
    pub lag: Option<u64>,
    /// The release that it runs.
    pub version: String,
    /// Free bytes where its data folder is.
    pub disk_free: Option<u64>,
    /// Objects that it has still to fetch from others.
    pub missing_objects: Option<u64>,
    /// Statements that it has answered since it started, without leading.
    pub follower_reads: Option<u64>,
    /// Searches that it has answered as a query node since it started.
    pub searches: Option<u64>,
    /// Merges and index builds that it has done for a leader since it started.
    pub jobs: Option<u64>,
    /// By how many milliseconds its clock is ahead of the leader's.
    pub clock_ahead: Option<i64>,
    /// Why the cluster would not go on if this node were stopped now; `None`: it may be restarted.
    pub needed_because: Option<String>,
}

impl Nodes {
    /// When a node has reported last.
    pub(super) fn reported_at(&self, node: NodeId) -> Option<Instant> {
        self.reports.lock().get(&node).map(|(at, _)| *at)
    }

    /// The connection has ended on which a node made its last report: it has ended itself, or will report again at once.
    pub(super) fn note_silence(&self, node: NodeId, reported_at: Option<Instant>) {
        if let Some((at, _)) = self.reports.lock().get_mut(&node)
            && reported_at == Some(*at)
            && let Some(long_ago) = at.checked_sub(SILENCE_MAX)
        {
            *at = long_ago;
        }
    }

    /// Whether a node has been heard of lately.
    pub(crate) fn has_reported(&self, node: NodeId) -> bool {
        self.reports.lock().get(&node).is_some_and(|(at, _)| at.elapsed() < SILENCE_MAX)
    }

    /// Whether a node has reported that nearly all of a group's log takes effect there, and that it lacks no object.
    pub(super) fn has_caught_up(&self, node: NodeId, group: GroupId, commit: LogIndex) -> bool {
        let reports = self.reports.lock();
        let Some((at, report)) = reports.get(&node) else { return false };
        let applied = report.applied.get(&group).map_or(0, |index| index.0);
        at.elapsed() < SILENCE_MAX && report.missing_objects == 0 && applied + LAG_MAX >= commit.0
    }
}

fn build_report(cluster: &Cluster, nodes: &Nodes) -> Report {
    let statuses = cluster.replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
    Report {
        address: nodes.endpoint.address().to_owned(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        applied: statuses.into_iter().map(|status| (status.group, status.applied)).collect(),
        missing_objects: cluster.mirror.missing_objects() as u64,
        disk_free: cluster.replica.disk.free(),
        disk_reserve: Some(cluster.replica.disk.reserve()),
        follower_reads: Some(cluster.read_snapshots.follower_reads()),
        is_draining: nodes.is_draining(),
        has_failed: cluster.replica.has_failed(),
        takes_jobs: cluster.workers.takes_jobs() && cluster.workers.executor.has_time_to_spare(),
        jobs: Some(cluster.workers.executor.jobs_done()),
        scans: Vec::new(),
        clock: None,
        is_streaming: cluster.replica.is_streaming(),
    }
}

/// Tells the leader of this node, on one connection as long as that node leads. `line` is that connection.
pub(super) async fn report_to_leader(
    cluster: &Cluster,
    nodes: &Nodes,
    line: &mut Option<(NodeId, Stream)>,
) -> Result<()> {
    let Some(leader) = *nodes.leader.borrow() else { return Ok(()) };
    let report = build_report(cluster, nodes);
    if leader == nodes.node {
        nodes.reports.lock().insert(leader, (Instant::now(), report));
        return Ok(());
    }
    if line.as_ref().is_none_or(|(node, _)| *node != leader) {
        *line = Some((leader, nodes.call(leader, Purpose::Ask, Vec::new()).await?));
    }
    let Some((_, stream)) = line else { return Ok(()) };
    let missing_objects = report.missing_objects.max(report.is_streaming.into());
    let report =
        Report { scans: cluster.usage().take_scans(), clock: Some(clock_ms()), missing_objects, ..report };
    match ask_on(stream, &Question::Report(report)).await? {
        Answer::Never(why) => {
            nodes.note_refusal(&Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why));
        }
        // It was refused as long as its old address was thought to be another node's.
        _ => nodes.forget_refusal(),
    }
    Ok(())
}

impl Membership {
    /// Writes down addresses and releases that have changed since nodes joined.
    pub(super) async fn renew_members(&self, nodes: &Nodes) -> Result<()> {
        let reports: Vec<(NodeId, Report)> = {
            let reports = nodes.reports.lock();
            let new = reports.iter().filter(|(_, (at, _))| at.elapsed() < SILENCE_MAX);
            new.map(|(node, (_, report))| (*node, report.clone())).collect()
        };
        let members = self.replica.meta.view().members;
        for (node, report) in reports {
            if let Some(member) = members.get(node).filter(|member| !member.removed) {
                let (address, release) = (report.address, report.release);
                self.put_member(node, Member { address, release, ..member.clone() }).await?;
            }
        }
        Ok(())
    }

    /// The nodes of the cluster: its replicas, then the nodes without state. Complete on the node that leads.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let of_worker = |link: Arc<Link>| {
            let heard = link.heartbeat();
            NodeStatus {
                number: None,
                address: link.address.clone(),
                role: heard.role.name(),
                is_alive: true,
                is_draining: false,
                leads: 0,
                lag: None,
                version: link.release.clone(),
                disk_free: Some(heard.disk_free),
                missing_objects: None,
                follower_reads: None,
                searches: (heard.role == WorkerRole::Query).then_some(heard.searches),
                jobs: (heard.role == WorkerRole::Data).then_some(heard.jobs),
                clock_ahead: link.clock.lock().ahead_ms(),
                needed_because: None,
            }
        };
        self.replicas().into_iter().chain(self.workers.links().into_iter().map(of_worker)).collect()
    }

    /// The nodes that have the log; the one that is asked alone if there is no other.
    fn replicas(&self) -> Vec<NodeStatus> {
        let statuses = self.replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
        let view = self.replica.meta.view();
        let Some(nodes) = self.replica.nodes.as_ref().filter(|_| !view.members.is_empty()) else {
            return vec![NodeStatus {
                number: Some(1),
                address: self
                    .replica
                    .nodes
                    .as_ref()
                    .map(|nodes| nodes.endpoint.address().to_owned())
                    .unwrap_or_default(),
                role: "leader",
                is_alive: true,
                is_draining: false,
                leads: statuses.iter().filter(|status| status.leads_in.is_some()).count() as u64,
                lag: Some(0),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                disk_free: Some(self.replica.disk.free()),
                missing_objects: Some(0),
                follower_reads: Some(0),
                searches: None,
                jobs: Some(0),
                clock_ahead: Some(0),
                needed_because: Some("no other node can take over".to_owned()),
            }];
        };
        let needed = self.needed_nodes(nodes, &statuses);
        let reports = nodes.reports.lock();
        let status_of = |(node, member): (NodeId, &Member)| {
            let report = reports.get(&node).map(|(at, report)| (at.elapsed() < SILENCE_MAX, report));
            let leads = statuses.iter().filter(|status| status.leader == Some(member.replica)).count() as u64;
            let votes =
                !member.removed && statuses.iter().all(|status| status.voters.contains(&member.replica));
            let is_leader = statuses
                .iter()
                .any(|status| status.group == GroupId::META && status.leader == Some(member.replica));
            let lag = |report: &Report| {
                let behind = |status: &quiver_raft::Status| {
                    let applied = report.applied.get(&status.group).map_or(0, |index| index.0);
                    status.commit.0.saturating_sub(applied)
                };
                statuses.iter().map(behind).sum()
            };
            NodeStatus {
                number: Some(member.replica.0),
                address: member.address.clone(),
                role: if is_leader {
                    "leader"
                } else if votes {
                    "voter"
                } else if member.removed {
                    "leaving"
                } else if report.is_some_and(|(_, report)| report.is_streaming) {
                    "streaming"
                } else {
                    "learner"
                },
                is_alive: node == nodes.node || report.is_some_and(|(is_new, _)| is_new),
                is_draining: report.is_some_and(|(_, report)| report.is_draining),
                leads,
                lag: report.map(|(_, report)| lag(report)),
                version: member.release.clone(),
                disk_free: report.map(|(_, report)| report.disk_free),
                missing_objects: report.map(|(_, report)| report.missing_objects),
                follower_reads: report.and_then(|(_, report)| report.follower_reads),
                searches: None,
                jobs: report.and_then(|(_, report)| report.jobs),
                clock_ahead: if node == nodes.node { Some(0) } else { nodes.clock_ahead(node) },
                needed_because: needed.get(&member.replica).cloned(),
            }
        };
        let mut found: Vec<NodeStatus> =
            view.members.all().filter(|(node, _)| !self.has_left(*node)).map(status_of).collect();
        found.sort_by_key(|node| node.number);
        found
    }
}

/// Learns the addresses of nodes that have moved while this one did not run: by those where it was told to look, as long as none leads.
pub(super) async fn look_for_nodes(nodes: &Nodes) {
    if nodes.leader.borrow().is_some() {
        return;
    }
    let others = nodes.join.iter().filter(|address| *address != nodes.endpoint.address());
    futures::future::join_all(others.map(|address| async move {
        // Who is called learns where this node is.
        match ask(&nodes.endpoint, address, &Question::Who).await {
            Ok(Answer::I(node)) => nodes.book.learn(node, address),
            Ok(_) => {}
            Err(error) => nodes.note_refusal(&error),
        }
    }))
    .await;
}
