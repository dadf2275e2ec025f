//! Tracks the status of the nodes. Each reports to the leader, which combines the reports for views and metrics.

use super::Membership;
use super::keeper::SILENCE_MAX;
use super::restarts::REPORT_AGE_MAX;
use crate::Cluster;
use crate::meta::Member;
use crate::nodes::ask::{Answer, NodeRequest, Report, ask, ask_on};
use crate::nodes::clock_offset::clock_ms;
use crate::nodes::{Nodes, Purpose};
use crate::workers::{Link, WorkerRole};
use quiver_base::{Error, GroupId, LogIndex, NodeId, Result, SqlState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The interval between a node's reports, and between the rounds of its other membership tasks.
pub(super) const ROUND: Duration = Duration::from_millis(500);
/// A node counts as caught up if its report lags by at most this many entries.
pub(super) const LAG_MAX: u64 = 1_024;

/// A node as the leader sees it.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// The node's number, which is never reused. It is `None` for a stateless node.
    pub number: Option<u64>,
    /// The node's RPC address.
    pub address: String,
    /// `leader`, `voter`, `learner`, `streaming`, or `leaving` until it has left all groups. A stateless node is `query` or
    /// `data`.
    pub role: &'static str,
    /// Whether the node has reported recently.
    pub is_alive: bool,
    /// Whether the node is drained, and accepts no sessions.
    pub is_draining: bool,
    /// The number of groups that the node leads.
    pub leads: u64,
    /// The number of committed log entries, in all groups, that the node has not applied yet.
    pub lag: Option<u64>,
    /// The release that the node runs.
    pub version: String,
    /// The free bytes on the disk of the node's data directory.
    pub disk_free: Option<u64>,
    /// The number of objects that the node has yet to fetch from others.
    pub missing_objects: Option<u64>,
    /// The number of statements that the node has answered as a follower since it started.
    pub follower_reads: Option<u64>,
    /// The number of searches that the node has answered as a query node since it started.
    pub searches: Option<u64>,
    /// The number of merges and index builds that the node has run for a leader since it started.
    pub jobs: Option<u64>,
    /// By how many milliseconds the node's clock is ahead of the leader's.
    pub clock_ahead: Option<i64>,
    /// Why the cluster would be unavailable if this node were stopped now, or `None` if it may be restarted.
    pub needed_because: Option<String>,
}

impl Nodes {
    /// When a node last reported.
    pub(super) fn reported_at(&self, node: NodeId) -> Option<Instant> {
        self.reports.lock().get(&node).map(|(at, _)| *at)
    }

    /// Marks a node as silent, because the connection of its last report has ended. Either the node has stopped, or it will
    /// report again immediately.
    pub(super) fn note_silence(&self, node: NodeId, reported_at: Option<Instant>) {
        if let Some((at, _)) = self.reports.lock().get_mut(&node)
            && reported_at == Some(*at)
            && let Some(long_ago) = at.checked_sub(SILENCE_MAX)
        {
            *at = long_ago;
        }
    }

    /// Whether a node has reported recently.
    pub(crate) fn has_reported(&self, node: NodeId) -> bool {
        self.reports.lock().get(&node).is_some_and(|(at, _)| at.elapsed() < SILENCE_MAX)
    }

    /// Whether all other nodes that report to this one have said that they are stopping.
    pub(super) fn are_others_stopping(&self) -> bool {
        let reports = self.reports.lock();
        let mut others = reports.iter().filter(|(node, _)| **node != self.node).peekable();
        others.peek().is_some() && others.all(|(_, (_, report))| report.is_stopping)
    }

    /// Whether a node has reported that it has applied nearly all of a group's log, and lacks no object.
    pub(super) fn has_caught_up(&self, node: NodeId, group: GroupId, commit: LogIndex) -> bool {
        let reports = self.reports.lock();
        let Some((at, report)) = reports.get(&node) else { return false };
        let applied = report.applied.get(&group).map_or(0, |index| index.0);
        at.elapsed() < SILENCE_MAX && report.missing_objects == 0 && applied + LAG_MAX >= commit.0
    }
}

fn build_report(cluster: &Cluster, nodes: &Nodes) -> Report {
    let statuses = cluster.replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
    let is_stopping = nodes.will_stop.load(Ordering::Acquire);
    let is_idle = cluster.workers.takes_jobs() && cluster.workers.executor.has_time_to_spare();
    Report {
        address: nodes.endpoint.address().to_owned(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        applied: statuses.into_iter().map(|status| (status.group, status.applied)).collect(),
        missing_objects: cluster.mirror.missing_objects() as u64,
        disk_free: cluster.replica.disk.free(),
        disk_reserve: Some(cluster.replica.disk.reserve()),
        follower_reads: Some(cluster.read_snapshots.follower_reads()),
        is_draining: nodes.is_draining() || is_stopping,
        has_failed: cluster.replica.has_failed(),
        takes_jobs: is_idle && !is_stopping,
        jobs: Some(cluster.workers.executor.jobs_done()),
        scans: Vec::new(),
        clock: None,
        is_streaming: cluster.replica.is_streaming(),
        is_stopping,
        wanted_cuts: Vec::new(),
    }
}

/// Sends this node's report to the leader, and caches the read snapshots in the response. The connection is reused until it fails
/// or the leader changes.
pub(super) async fn report_to_leader(cluster: &Cluster, nodes: &Nodes) -> Result<()> {
    let mut line = nodes.report_line.lock().await;
    let mut leaders = nodes.leader.subscribe();
    let Some(leader) = *leaders.borrow_and_update() else { return Ok(()) };
    let open = line.take().filter(|(node, _)| *node == leader);
    let report = build_report(cluster, nodes);
    if leader == nodes.node {
        nodes.reports.lock().insert(leader, (Instant::now(), report));
        return Ok(());
    }
    let refresh = cluster.read_snapshots.begin_refresh(ROUND);
    let asked = async {
        let mut stream = match open {
            Some((_, stream)) => stream,
            None => nodes.call(leader, Purpose::Ask, Vec::new()).await?,
        };
        let report = Report {
            scans: cluster.usage().take_scans(),
            clock: Some(clock_ms()),
            missing_objects: report.missing_objects.max(report.is_streaming.into()),
            wanted_cuts: refresh.groups(),
            ..report
        };
        let answer = ask_on(&mut stream, &NodeRequest::Report(report)).await?;
        Ok::<_, Error>((answer, stream))
    };
    // A frozen leader never responds, and its successor needs this node's report.
    let (answer, stream) = tokio::select! {
        biased;
        answered = asked => answered?,
        _ = leaders.changed() => return Ok(()),
    };
    if let Answer::Cuts(cuts) = &answer {
        cluster.read_snapshots.finish_refresh(&refresh, cuts);
    }
    match answer {
        Answer::Never(why) => {
            nodes.note_refusal(&Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why));
        }
        // An earlier report may have been refused while this node's old address was mistaken for another node's.
        _ => nodes.forget_refusal(),
    }
    *line = Some((leader, stream));
    Ok(())
}

impl Cluster {
    /// Tells the leader that this node is about to stop, so that no other node is told that it may restart in the meantime. Waits
    /// until the leader knows, or until it regards the node's last report as overdue anyway.
    pub async fn announce_stop(self: &Arc<Self>) {
        let Some(nodes) = self.replica.nodes.clone() else { return };
        nodes.will_stop.store(true, Ordering::Release);
        // A report to a lost leader may still hold the connection, and the stop must not wait for its timeout.
        if nodes.leader.borrow().is_none() {
            return;
        }
        let (cluster, threads) = (self.clone(), nodes.threads().clone());
        let report = threads.spawn(async move {
            // A failure closes the connection, and the leader then regards the node as silent.
            if let Err(error) = report_to_leader(&cluster, &nodes).await {
                tracing::debug!(%error, "the leader could not be told that this node is stopping");
            }
        });
        let _overdue = tokio::time::timeout(REPORT_AGE_MAX, report).await;
    }
}

impl Membership {
    /// Records the addresses and releases that have changed since the nodes joined.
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

    /// The nodes of the cluster: its replicas, then the stateless nodes. The list is complete only on the leader.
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

    /// The replicas, or only this node if it has never had peers.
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
                is_draining: report.is_some_and(|(_, report)| report.is_draining && !report.is_stopping),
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

/// Asks the `--join` addresses who they are while there is no leader, to find nodes that have moved while this one was down.
pub(super) async fn look_for_nodes(nodes: &Nodes) {
    if nodes.leader.borrow().is_some() {
        return;
    }
    let others = nodes.join.iter().filter(|address| *address != nodes.endpoint.address());
    futures::future::join_all(others.map(|address| async move {
        // The request also tells the other node this node's address.
        match ask(&nodes.endpoint, address, &NodeRequest::Who).await {
            Ok(Answer::I(node)) => nodes.book.learn(node, address),
            Ok(_) => {}
            Err(error) => nodes.note_refusal(&error),
        }
    }))
    .await;
}
