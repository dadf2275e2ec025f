//! Simulates a leader's duties: it takes over the data groups, and resolves the transactions that earlier leaders or sessions
//! left open.

use super::node::{DATA, Machine};
use quiver_base::Error;
use quiver_raft::testing::SimulatedClock;
use std::time::Duration;

/// The pause between two rounds.
const ROUND: Duration = Duration::from_millis(100);

/// The timeout of a round. A step that waits for a group would wait forever if another node has become its leader.
const PATIENCE: Duration = Duration::from_secs(3);

/// Runs until the node stops.
pub(super) async fn follow(machine: Machine, clock: SimulatedClock) {
    while let Ok(raft) = machine.cluster.replica.proposer.raft()
        && raft.failure().is_none()
    {
        drop(raft);
        // A step that fails is tried again in the next round.
        match clock.timeout(PATIENCE, Box::pin(look(&machine))).await {
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::debug!(%error, "not ready to lead"),
            None => tracing::debug!("a group went to another leader meanwhile"),
        }
        clock.sleep(ROUND).await;
    }
}

async fn look(machine: &Machine) -> Result<(), Error> {
    let cluster = &machine.cluster;
    if cluster.replica.meta.leader_term().is_err() {
        return Ok(());
    }
    if machine.data().leader_term().is_err() {
        return cluster.replica.proposer.raft()?.claim_leadership(DATA).await;
    }
    if !cluster.leadership.is_serving() {
        cluster.election().lead().await?;
    }
    for (txn, unresolved) in machine.data().unresolved() {
        if unresolved.prepared {
            cluster.recovery.finish_abandoned(machine.data(), txn);
        } else if !cluster.recovery.is_live(txn) {
            cluster.recovery.abort_staged(machine.data(), txn).await;
        }
    }
    Ok(())
}
