//! Tests of how a leader treats lagging and idle followers. They run in simulated time, so they do not depend on the machine's speed.

use tempfile::TempDir;

use super::*;
use crate::testing::{Residue, Simulation};

struct Trio {
    simulation: Simulation,
    nodes: Vec<(RaftNode, Journal)>,
    change: fn(&mut RaftConfig),
    _disks: TempDir,
}

impl Trio {
    /// Starts three nodes, of which the first is the leader.
    async fn new(change: fn(&mut RaftConfig)) -> Trio {
        let disks = tempfile::tempdir().unwrap();
        let mut trio = Trio { simulation: Simulation::new(1), nodes: Vec::new(), change, _disks: disks };
        for id in 1..=3 {
            trio.simulation.add(NodeId(id), &trio._disks.path().join(id.to_string()));
            let started = trio.start(id);
            trio.nodes.push(started);
        }
        trio.until(|it| it.simulation.all_take_part()).await;
        let leader = trio.node(1);
        trio.run(async { leader.campaign(GROUP).await }).await.unwrap();
        trio.until(|it| it.node(1).is_leader(GROUP)).await;
        trio
    }

    fn start(&mut self, id: u64) -> (RaftNode, Journal) {
        let (node, journal) = (self.simulation.start(NodeId(id), self.change).unwrap(), Journal::default());
        if node.stored_groups().is_empty() {
            node.create_group(GROUP, &[peer(1), peer(2), peer(3)], Box::new(journal.clone())).unwrap();
        } else {
            node.open_group(GROUP, Box::new(journal.clone())).unwrap();
        }
        (node, journal)
    }

    /// Adds a fourth node as a learner, and waits until it has the log.
    async fn add_learner(&mut self) {
        self.simulation.add(NodeId(4), &self._disks.path().join("4"));
        let (node, journal) = (self.simulation.start(NodeId(4), self.change).unwrap(), Journal::default());
        node.join_group(GROUP, ReplicaId(4), Box::new(journal.clone())).unwrap();
        self.nodes.push((node, journal));
        self.until(|it| it.simulation.all_take_part()).await;
        let leader = self.node(1);
        self.run(async { leader.add_learner(GROUP, peer(4)).await }).await.unwrap();
        self.write(1).await;
        self.until(|it| it.journal(4).texts() == it.journal(1).texts()).await;
    }

    fn node(&self, id: usize) -> RaftNode {
        self.nodes[id - 1].0.clone()
    }

    fn journal(&self, id: usize) -> Journal {
        self.nodes[id - 1].1.clone()
    }

    /// Runs the simulation until `work` completes.
    async fn run<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            if let std::task::Poll::Ready(done) = futures::poll!(&mut work) {
                return done;
            }
            self.simulation.next().await;
        }
    }

    async fn until(&mut self, holds: impl Fn(&Trio) -> bool) {
        let deadline = self.simulation.now() + Duration::from_secs(100);
        while !holds(self) {
            self.simulation.next().await;
            assert!(self.simulation.now() < deadline);
        }
    }

    async fn pass(&mut self, milliseconds: u64) {
        let clock = self.simulation.clock();
        self.run(clock.sleep(Duration::from_millis(milliseconds))).await;
    }

    /// Appends entries of 1 KiB.
    async fn write(&mut self, count: usize) {
        let leader = self.node(1);
        for at in 0..count {
            let entry = bytes(&format!("{at:01024}"));
            self.run(async { leader.propose(GROUP, entry).await }).await.unwrap();
        }
    }

    /// Takes a checkpoint. Returns its index and the first index of the leader's log afterwards.
    async fn checkpoint(&mut self) -> (u64, u64) {
        let leader = self.node(1);
        let index = self.run(async { leader.checkpoint(GROUP).await }).await.unwrap();
        self.pass(10).await;
        (index.0, leader.status(GROUP).unwrap().first_index.0)
    }
}

#[tokio::test]
async fn entries_stay_for_a_follower_that_answers_and_not_for_a_dead_one() {
    let mut trio = Trio::new(|config| config.keep_bytes = 64 << 10).await;
    // The follower has responded recently, but frames sent to it from now on are lost.
    trio.simulation.links.cut(NodeId(1), NodeId(3));
    trio.write(30).await;
    let (index, first) = trio.checkpoint().await;
    assert!(first + 25 < index, "{first} is too near to {index}");
    trio.simulation.links.heal();
    trio.until(|it| it.journal(3).texts().len() == 30).await;
    assert_eq!(trio.journal(3).with(|state| state.restored), 0, "it needed no snapshot");

    // The follower falls further behind than the limit allows.
    trio.simulation.links.cut(NodeId(1), NodeId(3));
    trio.write(100).await;
    let (index, first) = trio.checkpoint().await;
    assert!((55..70).contains(&(index - first)), "{first} to {index}");

    trio.simulation.cut_power(NodeId(3), Residue::All);
    trio.pass(2000).await;
    trio.write(10).await;
    let (index, first) = trio.checkpoint().await;
    assert_eq!(first, index + 1);
}

#[tokio::test]
async fn a_snapshot_that_is_still_being_sent_is_not_sent_again() {
    let mut trio = Trio::new(|config| config.keep_bytes = 0).await;
    trio.simulation.cut_power(NodeId(3), Residue::All);
    trio.pass(2000).await;
    trio.write(60).await;
    trio.checkpoint().await;
    let before = trio.simulation.bulk_bytes(NodeId(3));
    // The transfer takes three times as long as the timeout for a snapshot that has been sent.
    trio.simulation.links.slow_down(NodeId(3), 2 << 10);
    trio.nodes[2] = trio.start(3);
    trio.until(|it| it.journal(3).texts().len() == 60).await;
    let sent = trio.simulation.bulk_bytes(NodeId(3)) - before;
    assert!((60 << 10..70 << 10).contains(&sent), "{sent} bytes");
}

#[tokio::test]
async fn what_is_on_its_way_to_a_follower_is_bounded_in_bytes() {
    let mut trio = Trio::new(|config| config.max_inflight_bytes = 32 << 10).await;
    trio.write(1).await;
    trio.pass(1000).await;
    let before = trio.simulation.bulk_bytes(NodeId(3));
    trio.simulation.links.cut(NodeId(3), NodeId(1));
    trio.write(150).await;
    let sent = trio.simulation.bulk_bytes(NodeId(3)) - before;
    assert!((25 << 10..40 << 10).contains(&sent), "{sent} bytes");
    trio.simulation.links.heal();
    trio.until(|it| it.journal(3).texts().len() == 151).await;
}

#[tokio::test]
async fn a_follower_goes_on_while_its_snapshot_is_decoded() {
    let mut trio = Trio::new(|config| config.keep_bytes = 0).await;
    trio.simulation.cut_power(NodeId(3), Residue::All);
    trio.pass(2000).await;
    trio.write(60).await;
    trio.checkpoint().await;
    trio.nodes[2] = trio.start(3);
    let term = trio.node(1).leader_term(GROUP);
    trio.until(|it| it.simulation.bulk_bytes(NodeId(3)) > 60 << 10).await;
    // All nodes are otherwise idle, and the job for the snapshot takes longer than an election timeout.
    trio.simulation.job_time = Duration::from_secs(20);
    trio.pass(9000).await;
    assert_eq!(trio.journal(3).texts(), Vec::<String>::new(), "its checkpoint at the start");
    let leader = trio.node(1);
    assert!(leader.status(GROUP).unwrap().followers.iter().all(|follower| follower.is_active));
    assert_eq!(leader.leader_term(GROUP), term);
    trio.until(|it| it.journal(3).texts().len() == 60).await;
}

#[tokio::test]
async fn a_follower_is_active_as_long_as_it_answers() {
    let mut trio = Trio::new(|_| {}).await;
    trio.write(1).await;
    trio.pass(500).await;
    let active =
        |trio: &Trio| trio.node(1).status(GROUP).unwrap().followers.iter().filter(|it| it.is_active).count();
    // This spans several checks of the quorum.
    for _ in 0..3000 {
        trio.pass(1).await;
        assert_eq!(active(&trio), 2);
    }
    trio.simulation.links.cut(NodeId(1), NodeId(3));
    trio.pass(3000).await;
    assert_eq!(active(&trio), 1);
}

#[tokio::test]
async fn all_groups_and_their_leases_share_the_frames_of_heartbeats() {
    let mut trio = Trio::new(|_| {}).await;
    let (leader, groups) = (trio.node(1), [GROUP, GroupId(1), GroupId(2), GroupId(3)]);
    for (at, group) in groups.into_iter().enumerate().skip(1) {
        // The groups get their leaders in both even and odd ticks.
        let clock = trio.simulation.clock();
        let elected_at = Duration::from_millis(20_000 + 900 * at as u64);
        trio.run(clock.sleep(elected_at - clock.now())).await;
        for (node, _) in &trio.nodes {
            node.create_group(group, &[peer(1), peer(2), peer(3)], Box::new(Journal::default())).unwrap();
        }
        trio.run(async { leader.campaign(group).await }).await.unwrap();
        trio.until(|it| it.node(1).is_leader(group)).await;
    }
    trio.pass(500).await;
    for group in groups {
        trio.run(async { leader.read_index(group).await }).await.unwrap();
    }
    let before = trio.simulation.frames(NodeId(2));
    for _ in 0..200 {
        assert!(groups.iter().all(|group| leader.holds_lease(*group)));
        trio.pass(50).await;
    }
    let frames = trio.simulation.frames(NodeId(2)) - before;
    assert!((45..=55).contains(&frames), "{frames} frames in ten seconds");
}

#[tokio::test]
async fn an_idle_learner_gets_few_heartbeats_and_its_failure_is_noticed() {
    let mut trio = Trio::new(|_| {}).await;
    trio.add_learner().await;
    trio.pass(500).await;
    let is_active = |trio: &Trio| {
        let followers = trio.node(1).status(GROUP).unwrap().followers;
        followers.iter().any(|it| it.replica == ReplicaId(4) && it.is_active)
    };
    let before = trio.simulation.frames(NodeId(4));
    for _ in 0..1000 {
        trio.pass(10).await;
        assert!(is_active(&trio));
    }
    let frames = trio.simulation.frames(NodeId(4)) - before;
    assert!((10..=14).contains(&frames), "{frames} frames in ten seconds");

    trio.simulation.links.cut(NodeId(1), NodeId(4));
    trio.write(1).await;
    trio.pass(2500).await;
    assert!(!is_active(&trio));
    // A learner that lags gets every heartbeat.
    trio.simulation.links.heal();
    trio.pass(300).await;
    assert!(is_active(&trio));
    trio.until(|it| it.journal(4).texts().len() == 2).await;
}

#[tokio::test]
async fn a_follower_signals_new_members_and_leaders_and_nothing_else() {
    let mut trio = Trio::new(|_| {}).await;
    trio.pass(500).await;
    let mut roles = trio.node(3).watch_roles(GROUP).unwrap();
    trio.write(3).await;
    trio.pass(3000).await;
    assert!(!roles.has_changed().unwrap());
    trio.add_learner().await;
    trio.pass(500).await;
    assert!(roles.has_changed().unwrap());
    roles.mark_unchanged();
    let leader = trio.node(1);
    trio.run(async { leader.transfer_leader(GROUP, ReplicaId(2)).await }).await.unwrap();
    trio.until(|it| it.node(3).status(GROUP).unwrap().leader_node == Some(NodeId(2))).await;
    assert!(roles.has_changed().unwrap());
}
