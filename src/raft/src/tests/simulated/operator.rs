//! The operator of a simulated cluster. It takes checkpoints, transfers the leadership, and replaces replicas on the same node.

use quiver_base::SqlState;

use super::*;

/// The maximum pause between two actions.
const PAUSE_MS: u64 = 1500;
/// How long after the last fault a disk may still turn out to be an older copy.
const SETTLED: Duration = Duration::from_secs(5);
/// How long the operator waits for a reply before it checks again.
const PATIENCE: Duration = Duration::from_millis(500);

pub(super) struct Operator {
    pub(super) dice: Dice,
    pub(super) clock: SimulatedClock,
    pub(super) directory: Directory,
    pub(super) seats: Seats,
    /// The next unused replica id. Ids are never reused.
    pub(super) next_replica: u64,
}

impl Operator {
    /// Adds the plan's learners, then takes random actions until the faults end. It completes every action that it has begun.
    pub(super) async fn work(mut self, plan: Plan) {
        for id in plan.voters + 1..=plan.voters + plan.learners {
            self.add(peer(id)).await;
            if plan.voters == 1 {
                // A single node grows into a cluster of several voters.
                self.promote(ReplicaId(id)).await;
            }
        }
        while plan.is_restored && self.clock.now() <= TROUBLE + SETTLED {
            self.clock.sleep(Duration::from_millis(self.dice.below(PAUSE_MS))).await;
            let is_lost = |(_, seat): &(&NodeId, &Seat)| matches!(seat, Seat::Lost(_));
            let lost = self.seats.lock().iter().find(is_lost).map(|(node, _)| *node);
            if let Some(node) = lost {
                self.replace(node).await;
            }
        }
        while plan.is_operated && self.clock.now() < TROUBLE {
            self.clock.sleep(Duration::from_millis(self.dice.below(PAUSE_MS))).await;
            let nodes: Vec<_> = self.directory.lock().values().map(|(node, _)| node.clone()).collect();
            let node = &nodes[self.dice.below(nodes.len() as u64) as usize];
            match self.dice.below(8) {
                0 | 1 => drop(self.clock.timeout(PATIENCE, node.checkpoint(GROUP)).await),
                2 | 3 => drop(self.clock.timeout(PATIENCE, node.claim_leadership(GROUP)).await),
                4 | 5 => self.move_leadership().await,
                _ => self.replace(node.node()).await,
            }
        }
    }

    async fn leader(&self) -> RaftNode {
        loop {
            let leads = |(node, _): &&(RaftNode, Journal)| node.is_leader(GROUP);
            if let Some((leader, _)) = self.directory.lock().values().find(leads) {
                return leader.clone();
            }
            self.clock.sleep(Duration::from_millis(50)).await;
        }
    }

    async fn move_leadership(&mut self) {
        let leader = self.leader().await;
        let voters = leader.status(GROUP).map(|status| status.voters).unwrap_or_default();
        if !voters.is_empty() {
            let to = voters[self.dice.below(voters.len() as u64) as usize];
            drop(self.clock.timeout(PATIENCE, leader.transfer_leader(GROUP, to)).await);
        }
    }

    /// Requests a membership change from the current leader until the change has happened.
    async fn change<F: Future<Output = Result<()>>>(
        &mut self,
        is_done: impl Fn(&Status) -> bool,
        ask: impl Fn(RaftNode) -> F,
    ) {
        loop {
            let leader = self.leader().await;
            if leader.status(GROUP).is_some_and(|status| status.leads_in.is_some() && is_done(&status)) {
                return;
            }
            if let Some(Err(_)) = self.clock.timeout(PATIENCE, ask(leader)).await {
                self.clock.sleep(Duration::from_millis(50)).await;
            }
        }
    }

    async fn add(&mut self, peer: Peer) {
        let is_member =
            |status: &Status| [&status.voters, &status.learners].iter().any(|it| it.contains(&peer.replica));
        self.change(is_member, |leader| async move { leader.add_learner(GROUP, peer).await }).await;
    }

    /// Replaces the node's replica with a new one, as if the node had lost its disk.
    async fn replace(&mut self, node: NodeId) {
        let old = self.seats.lock()[&node].replica(node);
        let new = Peer { replica: ReplicaId(self.next_replica), node };
        self.next_replica += 1;
        let is_gone = |status: &Status| !status.voters.contains(&old) && !status.learners.contains(&old);
        self.change(is_gone, |leader| async move {
            if leader.node() != node {
                return leader.remove(GROUP, old).await;
            }
            // The leader cannot be removed.
            let voters = leader.status(GROUP).map(|status| status.voters).unwrap_or_default();
            match voters.into_iter().find(|voter| *voter != old) {
                Some(other) => leader.transfer_leader(GROUP, other).await,
                None => Ok(()),
            }
        })
        .await;

        self.seats.lock().insert(node, Seat::None);
        while self.replica(node).await.is_some() {
            let raft = self.directory.lock()[&node].0.clone();
            drop(self.clock.timeout(PATIENCE, raft.destroy_group(GROUP)).await);
        }
        self.seats.lock().insert(node, Seat::Replica(new.replica));
        while self.replica(node).await.is_none() {
            let (raft, journal) = (self.directory.lock()[&node].0.clone(), Journal::default());
            match raft.join_group(GROUP, new.replica, Box::new(journal.clone())) {
                Ok(()) => drop(self.directory.lock().insert(node, (raft, journal))),
                // The node's disk has failed, and its log in memory is ahead of the disk. The node is about to notice.
                Err(e) if e.state() == SqlState::DUPLICATE_OBJECT => {}
                Err(e) => assert_eq!(e.state(), SqlState::IO_ERROR, "{node} cannot join: {e}"),
            }
        }
        self.add(new).await;
        self.promote(new.replica).await;
    }

    async fn promote(&mut self, replica: ReplicaId) {
        let votes = |status: &Status| status.voters.contains(&replica);
        self.change(votes, |leader| async move { leader.promote(GROUP, replica).await }).await;
    }

    /// The replica that a node has, once the node runs.
    async fn replica(&self, node: NodeId) -> Option<ReplicaId> {
        loop {
            self.clock.sleep(Duration::from_millis(50)).await;
            let raft = self.directory.lock()[&node].0.clone();
            if raft.failure().is_none() {
                return raft.status(GROUP).map(|status| status.replica);
            }
        }
    }
}
