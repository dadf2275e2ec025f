//! Tests of a voter whose disk is replaced by an older copy, while the other running nodes have missed the later writes.

use super::*;
use crate::testing::Residue;
use quiver_base::SqlState;

const SEEDS: u64 = 20;

/// Copies a disk, lets two of three nodes continue, restores the copy and starts it together with the third node. Panics if an
/// acknowledged entry is lost.
fn restore(seed: u64, trusts_copies: bool, hears_of_it: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::new(seed, SOUND);
        cluster.simulation.trusts_copies = trusts_copies;
        let [one, copied, away] = [1, 2, 3].map(NodeId);
        cluster.append("first").await;
        cluster.simulation.stop_and_copy(copied);
        if hears_of_it {
            cluster.start(copied);
            cluster.append("second").await;
        }
        cluster.simulation.cut_power(away, Residue::All);
        if !hears_of_it {
            cluster.start(copied);
        }
        cluster.append("third").await;
        cluster.simulation.cut_power(one, Residue::All);
        cluster.simulation.cut_power(copied, Residue::All);
        cluster.simulation.put_copy_back(copied);
        cluster.start(copied);
        cluster.start(away);
        let end = cluster.simulation.now() + Duration::from_secs(5);
        while cluster.simulation.now() < end {
            cluster.simulation.next().await;
            let directory = cluster.directory.lock();
            let leads = [copied, away].iter().any(|node| directory[node].0.is_leader(GROUP));
            assert!(!leads, "two nodes lead that know nothing of what the third one has");
        }
        cluster.start(one);
        cluster.append("fourth").await;
        let texts = |cluster: &Cluster| cluster.directory.lock()[&one].1.texts().join(" ");
        while !texts(&cluster).contains("fourth") {
            cluster.simulation.next().await;
        }
        assert!(texts(&cluster).contains("third"), "{}", texts(&cluster));
        assert_eq!(cluster.simulation.outdated(), [copied]);
    });
}

/// Lets two nodes continue without the third, cuts the power of all, and starts copies of their disks. If `is_older`, the second
/// node's copy is an older one. The first node, which is then the only one with all entries, is the last to campaign.
fn move_all(seed: u64, trusts_copies: bool, is_older: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::new(seed, SOUND);
        cluster.simulation.trusts_copies = trusts_copies;
        let nodes @ [one, copied, away] = [1, 2, 3].map(NodeId);
        cluster.append("first").await;
        cluster.simulation.copy(copied);
        cluster.simulation.cut_power(away, Residue::All);
        cluster.append("second").await;
        for node in nodes {
            cluster.simulation.cut_power(node, Residue::Nothing);
            if node != copied || !is_older {
                cluster.simulation.copy(node);
            }
            cluster.simulation.put_copy_back(node);
        }
        nodes.into_iter().for_each(|node| cluster.start(node));
        cluster.simulation.set_speed(one, 25);
        cluster.append("third").await;
        let directory = cluster.directory.lock();
        let all = directory.values().map(|(_, journal)| journal.texts().join(" "));
        let texts = all.max_by_key(|texts| texts.contains("third")).unwrap();
        assert!(texts.contains("second"), "{texts}");
        assert_eq!(cluster.simulation.outdated(), []);
    });
}

#[test]
fn copies_of_all_disks_after_a_power_cut_are_the_cluster() {
    run_seeds(SEEDS, |seed| move_all(seed, false, false));
}

#[test]
fn an_older_one_among_copies_of_all_disks_elects_no_leader_that_lacks_entries() {
    run_seeds(SEEDS, |seed| move_all(seed, false, true));
    assert!(find_failure(0..SEEDS, |seed| move_all(seed, true, true)).is_some());
}

#[test]
fn the_leader_exposes_a_follower_that_was_rolled_back_to_a_snapshot() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::new(0, SOUND);
        cluster.append("first").await;
        let nodes = cluster.simulation.nodes();
        let follower = nodes.into_iter().find(|node| !cluster.simulation.leads(*node)).unwrap();
        cluster.simulation.copy(follower);
        cluster.append("second").await;
        cluster.until("all replicas have the entry", Cluster::agrees).await;
        cluster.simulation.cut_power(follower, Residue::All);
        cluster.simulation.roll_back(follower);
        cluster.start(follower);
        cluster.until("the follower ends", |it| !it.simulation.is_running(follower)).await;
        assert_eq!(cluster.simulation.failure(follower).unwrap().state(), SqlState::SNAPSHOT_TOO_OLD);
    });
}

impl Cluster {
    /// Proposes an entry to the current leader, retrying until it succeeds.
    async fn append(&mut self, text: &str) {
        let (directory, clock, data) = (self.directory.clone(), self.simulation.clock(), bytes(text));
        let appended = tokio::spawn(async move {
            loop {
                let leader = directory.lock().values().find(|(node, _)| node.is_leader(GROUP)).cloned();
                if let Some((node, _)) = leader
                    && matches!(
                        clock.timeout(Duration::from_secs(1), node.propose(GROUP, data.clone())).await,
                        Some(Ok(_))
                    )
                {
                    return;
                }
                clock.sleep(Duration::from_millis(50)).await;
            }
        });
        let deadline = self.simulation.now() + Duration::from_secs(30);
        while !appended.is_finished() {
            self.simulation.next().await;
            assert!(self.simulation.now() < deadline, "{text} is not appended\n{}", self.describe());
        }
        appended.await.unwrap();
    }
}

#[test]
fn a_voter_that_was_restored_from_an_older_copy_does_not_vote() {
    for hears_of_it in [false, true] {
        run_seeds(SEEDS, |seed| restore(seed, false, hears_of_it));
        assert!(find_failure(0..SEEDS, |seed| restore(seed, true, hears_of_it)).is_some());
    }
}
