//! Decides how a copy of a running or crashed node rejoins its cluster.
//!
//! Such a data directory may have lost votes and entries. If the other nodes have a leader, the node copies its state from that
//! leader again. If they have none, as after a whole cluster was copied to new disks, the node asks every voter where its logs
//! end, and votes only above that floor: see `quiver_raft::LogEnd`.

use crate::Cluster;
use crate::nodes::Nodes;
use crate::nodes::ask::{Answer, NodeRequest, ReplicaLog, ask};
use crate::replica::Replica;
use futures::stream::{FuturesUnordered, StreamExt};
use quiver_base::{Error, GroupId, Result, SqlState};
use quiver_raft::{LogEnd, Status};
use quiver_rpc::Endpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the other nodes have to answer in one round.
const ANSWERS_MAX: Duration = Duration::from_secs(2);

/// The floor of each group.
pub(super) type Floors = BTreeMap<GroupId, LogEnd>;

/// Answers a node that needs floors.
pub(super) fn replica_logs(replica: &Replica) -> Answer {
    let statuses = replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
    Answer::Logs(statuses.iter().map(ReplicaLog::of).collect())
}

/// Whether this node's logs have reached their floors.
pub(super) fn has_reached(replica: &Replica, floors: &Floors) -> bool {
    let Ok(raft) = replica.proposer.raft() else { return false };
    floors.iter().all(|(group, floor)| raft.status(*group).is_some_and(|own| LogEnd::of(&own).covers(*floor)))
}

/// Sets the floors of all groups and returns them, or `None` if the node may not participate yet. If it has to copy its state
/// from the leader, the node stops.
pub(super) async fn set_floors(cluster: &Cluster, nodes: &Nodes) -> Result<Option<Floors>> {
    let (raft, addresses) = (cluster.replica.proposer.raft()?, nodes.other_addresses());
    let mut logs = Vec::new();
    ask_all(&nodes.endpoint, &addresses, &NodeRequest::Logs, |answer| {
        if let Answer::Logs(more) = answer {
            logs.extend(more);
        }
        false
    })
    .await;
    if cluster.replica.is_sole_voter() {
        return Ok(check_against_learners(cluster, nodes, &raft.statuses(), &logs).then(Floors::new));
    }
    let floor = |own: &Status| Some((own.group, floor_of(&ReplicaLog::of(own), &logs)?));
    let Some(floors) = raft.statuses().iter().map(floor).collect::<Option<Floors>>() else {
        if has_leader(&nodes.endpoint, &addresses).await {
            nodes.standing.fail(older_copy(
                "the data directory was copied from a running node, and the cluster has advanced \
                     since",
            ));
        }
        return Ok(None);
    };
    floors.iter().try_for_each(|(group, floor)| raft.set_floor(*group, *floor))?;
    Ok(Some(floors))
}

/// The only voter has elected itself already. Returns whether all its learners have answered and have no commit that it lacked
/// then.
fn check_against_learners(cluster: &Cluster, nodes: &Nodes, own: &[Status], logs: &[ReplicaLog]) -> bool {
    let Some(inherited) = cluster.history.inherited() else { return false };
    if logs.iter().any(|log| log.commit > inherited.applied(log.group)) {
        nodes.standing.fail(older_copy(
            "the data directory is an outdated copy: a learner has log entries that it lacks",
        ));
        return false;
    }
    let has_answered = |group, replica| logs.iter().any(|log| (log.group, log.replica) == (group, replica));
    own.iter().all(|own| own.learners.iter().all(|learner| has_answered(own.group, *learner)))
}

/// The floor of one group, if every voter that any replica knows of has answered and none of them is the leader.
fn floor_of(own: &ReplicaLog, others: &[ReplicaLog]) -> Option<LogEnd> {
    let all: Vec<&ReplicaLog> = others.iter().filter(|log| log.group == own.group).chain([own]).collect();
    let has_answered = |voter| all.iter().any(|log| log.replica == voter);
    let is_complete = all.iter().flat_map(|log| &log.voters).all(|voter| has_answered(*voter));
    if !is_complete || own.voters.is_empty() || all.iter().any(|log| log.leads) {
        return None;
    }
    all.iter().map(|log| LogEnd { term: log.term, last: log.last }).reduce(LogEnd::join)
}

/// Whether a node at one of these addresses is the leader, as confirmed by a quorum.
pub(super) async fn has_leader(endpoint: &Endpoint, addresses: &BTreeSet<String>) -> bool {
    // Earlier releases know this request too, and only a leader that has asked a quorum answers it.
    let request = NodeRequest::Unneeded(Vec::new());
    ask_all(endpoint, addresses, &request, |answer| matches!(answer, Answer::Unneeded(_))).await
}

/// Sends a request to all addresses concurrently, and passes the responses to `is_enough` until that returns true. Returns
/// whether it did.
async fn ask_all(
    endpoint: &Endpoint,
    addresses: &BTreeSet<String>,
    request: &NodeRequest,
    mut is_enough: impl FnMut(Answer) -> bool,
) -> bool {
    let mut answers: FuturesUnordered<_> =
        addresses.iter().map(|address| ask(endpoint, address, request)).collect();
    let deadline = tokio::time::Instant::now() + ANSWERS_MAX;
    while let Ok(Some(answer)) = tokio::time::timeout_at(deadline, answers.next()).await {
        if answer.is_ok_and(&mut is_enough) {
            return true;
        }
    }
    false
}

fn older_copy(message: &'static str) -> Error {
    Error::new(SqlState::SNAPSHOT_TOO_OLD, message)
}

impl ReplicaLog {
    fn of(status: &Status) -> ReplicaLog {
        let LogEnd { term, last } = LogEnd::of(status);
        ReplicaLog {
            group: status.group,
            replica: status.replica,
            voters: status.voters.clone(),
            leads: status.leader == Some(status.replica),
            term,
            last,
            commit: status.commit,
        }
    }
}
