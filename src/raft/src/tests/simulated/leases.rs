//! Constructs the situations in which a lease could outlive the leadership, because random runs seldom reach them.

use super::*;
use crate::testing::Residue;

/// The number of seeds for each situation. An injected bug shows up once in every few seeds.
const SEEDS: u64 = 40;

/// Cuts off a leader with `cut_off`, and panics if it still holds a lease when another node has become the leader.
fn leave(seed: u64, bug: Option<Bug>, cut_off: impl AsyncFn(&mut Cluster, &mut Dice, [NodeId; 3])) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::new(seed, Plan { bug, ..SOUND });
        let mut dice = Dice::new(seed);
        cluster.until("somebody leads", |it| it.leader().is_some()).await;
        let leader = cluster.leader().unwrap();
        // The first read obtains the lease, and later checks keep it renewed.
        let node = cluster.directory.lock()[&leader].0.clone();
        let reader = tokio::spawn(async move { node.read_index(GROUP).await });
        cluster.until("it has a lease", |it| it.directory.lock()[&leader].0.holds_lease(GROUP)).await;
        reader.await.unwrap().unwrap();
        cluster.watch(Duration::from_millis(dice.below(1000))).await;
        let others: Vec<_> = (1..=3).map(NodeId).filter(|node| *node != leader).collect();
        cut_off(&mut cluster, &mut dice, [leader, others[0], others[1]]).await;
        cluster.watch(Duration::from_secs(2)).await;
    });
}

impl Cluster {
    fn leader(&self) -> Option<NodeId> {
        let directory = self.directory.lock();
        directory.iter().find(|(_, (node, _))| node.is_leader(GROUP)).map(|(id, _)| *id)
    }

    async fn watch(&mut self, time: Duration) {
        let end = self.simulation.now() + time;
        while self.simulation.now() < end {
            self.simulation.next().await;
            self.check_leases();
        }
    }
}

/// One node stops hearing from the leader and campaigns repeatedly. The other follower restarts and so forgets its leader.
async fn restart_a_voter(cluster: &mut Cluster, dice: &mut Dice, [leader, voter, candidate]: [NodeId; 3]) {
    cluster.simulation.links.partition(&[leader], &[candidate]);
    cluster.watch(Duration::from_millis(1500 + dice.below(1500))).await;
    cluster.simulation.links.partition(&[leader], &[voter]);
    cluster.simulation.cut_power(voter, Residue::All);
    cluster.start(voter);
}

/// The leader transfers the leadership, but never hears that the other node has been elected.
async fn hand_over(cluster: &mut Cluster, _: &mut Dice, [leader, heir, voter]: [NodeId; 3]) {
    let node = cluster.directory.lock()[&leader].0.clone();
    [heir, voter].iter().for_each(|other| cluster.simulation.links.cut(*other, leader));
    let order = tokio::spawn(async move { node.transfer_leader(GROUP, ReplicaId(heir.0)).await });
    cluster.until("it has told the other one", |_| order.is_finished()).await;
    order.await.unwrap().unwrap();
}

#[test]
fn a_voter_that_starts_again_keeps_the_lease_it_gave() {
    run_seeds(SEEDS, |seed| leave(seed, None, restart_a_voter));
    assert!(find_failure(0..SEEDS, |seed| leave(seed, Some(Bug::EagerVoter), restart_a_voter)).is_some());
}

#[test]
fn who_hands_over_has_no_lease() {
    run_seeds(SEEDS, |seed| leave(seed, None, hand_over));
    assert!(find_failure(0..SEEDS, |seed| leave(seed, Some(Bug::KeptLease), hand_over)).is_some());
}
