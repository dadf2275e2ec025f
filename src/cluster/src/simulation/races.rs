//! Tests the races of reads on followers and of uploads. Each is planted as a bug that the simulation has to find, and the same
//! run has to pass without it.

use super::clients::{self, ACCOUNTS, Deed};
use super::node::{Machine, ready};
use super::{Simulated, block_on, run};
use crate::pause::{now, pause};
use crate::planted::Bug;
use crate::{Consistency, Reads, TxnOptions};
use quiver_base::{NodeId, Result, SqlState};
use quiver_raft::testing::find_failure;
use std::collections::BTreeSet;
use std::time::Duration;

/// The search ends at the first seed that finds the bug.
fn assert_found(bug: Bug) {
    let seed = find_failure(0..200, |seed| _ = run(seed, Some(bug)));
    let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not found"));
    println!("seed {seed} finds {bug:?}");
    run(seed, None);
}

#[test]
fn a_catalog_that_does_not_belong_to_the_rows_is_found() {
    assert_found(Bug::CatalogOutsideCut);
}

#[test]
fn a_merge_that_overtakes_a_reader_is_found() {
    assert_found(Bug::HorizonIgnored);
}

#[test]
fn a_wait_that_ends_one_commit_early_is_found() {
    assert_found(Bug::WaitEndsEarly);
}

#[test]
fn a_statement_that_joins_a_sent_question_is_found() {
    assert_found(Bug::JoinsSentRequest);
}

#[test]
fn a_session_that_goes_back_with_its_level_is_found() {
    assert_found(Bug::LevelForgetsSeen);
}

#[test]
fn a_dropped_shard_that_reads_as_empty_is_found() {
    assert_found(Bug::DropIgnored);
}

/// Random faults take dozens of seeds to find this one, so this run follows a script.
#[test]
fn an_answer_of_a_deposed_leader_is_found() {
    let are_new = |bug| block_on(read_beside_a_deposed_leader(bug));
    assert_eq!(are_new(None), BTreeSet::from([true]));
    assert_eq!(are_new(Some(Bug::DeposedLeaderAnswers)), BTreeSet::from([false, true]));
}

/// Whether strong reads on a follower see a commit of the new leader, while the old one is frozen and believes that it is the
/// leader.
async fn read_beside_a_deposed_leader(bug: Option<Bug>) -> BTreeSet<bool> {
    let mut simulated = Simulated::new(0, bug);
    simulated.create_table().await;
    let nodes = simulated.directory.lock().clone();
    let serves = |id: &&NodeId| nodes[id].cluster.leadership.is_serving();
    let old = *nodes.keys().find(serves).unwrap();
    simulated.simulation.hold_up(old, super::PATIENCE);
    simulated.until("a second leader", |_| nodes.keys().filter(serves).count() == 2).await;
    let new = nodes[nodes.keys().filter(serves).find(|id| **id != old).unwrap()].cluster.clone();
    // A reader on the new leader holds merges back, or the horizon would refuse the old leader's read snapshots.
    let _reader = new.begin(new.database("postgres").unwrap().id, TxnOptions::default());
    let change = clients::change(new, TxnOptions::default(), Deed::Transfer(1), [0, 0], "new".to_owned());
    simulated.finish("a commit", change).await.unwrap();
    let mut are_new = BTreeSet::new();
    for _ in 0..20 {
        let follower = nodes[nodes.keys().find(|id| !serves(id)).unwrap()].cluster.clone();
        let begun =
            simulated.finish("a read", async move { clients::begin(&follower, TxnOptions::default()).await });
        let rows = begun.await.and_then(|(txn, table)| txn.try_seen(&table));
        are_new.extend(rows.map(|rows| rows[0].1.ends_with("new")));
    }
    are_new
}

/// Random clients seldom leave a group quiet for long enough, so this run follows a script.
#[test]
fn a_commit_within_a_read_lease_is_found() {
    let are_new = |bug| block_on(read_after_commits_under_leases(bug));
    assert_eq!(are_new(None), BTreeSet::from([true]));
    assert!(are_new(Some(Bug::CommitIgnoresLease)).contains(&false));
}

#[test]
fn a_lease_that_arrives_after_its_revocation_is_found() {
    assert!(block_on(read_after_commits_under_leases(Some(Bug::RevokedLeaseArrives))).contains(&false));
}

/// Whether strong reads on a follower see a commit that began just after the follower asked for a lease.
async fn read_after_commits_under_leases(bug: Option<Bug>) -> BTreeSet<bool> {
    let mut simulated = Simulated::new(0, bug);
    let (_, follower) = simulated.follower_with_table().await;
    let mut are_new = BTreeSet::new();
    for number in 0..300 {
        let quiet = simulated.simulation.now() + Duration::from_millis(40);
        simulated.until("the end of all leases", |it| it.simulation.now() > quiet).await;
        let (leader, follower) = (ready(&simulated.directory).remove(0), follower.cluster.clone());
        let read = simulated.finish("a commit and a read", async move {
            let read = || {
                let reads = Reads { since: Some(now()), ..Reads::STRONG };
                clients::begin(&follower, TxnOptions { reads, ..TxnOptions::default() })
            };
            // The second request asks for a lease.
            read().await?;
            let mark = format!("n{number}");
            let commit = async {
                pause(Duration::from_micros(400)).await;
                clients::change(leader, TxnOptions::default(), Deed::Transfer(1), [0, 0], mark.clone()).await
            };
            futures::try_join!(read(), commit)?;
            let (txn, table) = read().await?;
            txn.try_seen(&table).map(|rows| rows[0].1.ends_with(&mark))
        });
        are_new.extend(read.await);
        // One stale read decides every test.
        if are_new.contains(&false) {
            break;
        }
    }
    are_new
}

/// Random faults seldom fit a rewrite, a drop and a Raft snapshot into one statement, so this run follows a script.
#[test]
fn a_snapshot_that_is_installed_under_a_statement_is_found() {
    let read = |bug| block_on(read_across_an_install(bug)).map_err(|error| error.state());
    assert_eq!(read(None), Err(SqlState::SNAPSHOT_TOO_OLD));
    assert_eq!(read(Some(Bug::InstallIgnored)), Ok(0));
}

/// How many accounts a statement finds whose node has been sent a Raft snapshot since the statement began.
async fn read_across_an_install(bug: Option<Bug>) -> Result<usize> {
    let mut simulated = Simulated::new(0, bug);
    let (id, follower) = simulated.follower_with_table().await;
    let cluster = follower.cluster.clone();
    let begun =
        simulated.finish("a cut", async move { clients::begin(&cluster, TxnOptions::default()).await });
    let (txn, table) = begun.await.unwrap();
    simulated.isolate(id);
    simulated.commit(Deed::Rewrite, 0).await;
    let leader = ready(&simulated.directory).remove(0);
    let group = leader.replica.data_group(txn.database().group);
    simulated.until("a drop", |_| table.shards.iter().all(|shard| group.has_dropped(*shard))).await;
    // These take up more of the log than is kept for a follower.
    for number in 1..100 {
        simulated.commit(Deed::Transfer(1), number).await;
    }
    let installs = follower.data().installs();
    simulated.simulation.links.heal();
    simulated.until("a Raft snapshot", |_| follower.data().installs() > installs).await;
    txn.try_seen(&table).map(|accounts| accounts.len())
}

/// Random runs sweep only at their end, so this run follows a script.
#[test]
fn an_upload_that_is_swept_before_its_commit_is_found() {
    assert!(block_on(import_beside_sweeps(None)));
    assert!(!block_on(import_beside_sweeps(Some(Bug::UploadUnregistered))));
}

/// Whether a transaction whose segments bypass the log commits with all their objects, while the leader sweeps at every step.
async fn import_beside_sweeps(bug: Option<Bug>) -> bool {
    let mut simulated = Simulated::new(super::FIRST_SEED_WITH_CLONES + 1, bug);
    assert!(simulated.plan.stages_rows);
    simulated.create_table().await;
    let leader = ready(&simulated.directory).remove(0);
    let group = leader.replica.data[&super::node::DATA].clone();
    let import =
        tokio::spawn(clients::change(leader, TxnOptions::default(), Deed::Import, [0, 0], "new".to_owned()));
    let sweep = |_: &Simulated| {
        for shard in group.shards() {
            // This makes a sweep due, as the failure of another upload would.
            shard.leave_garbage();
            shard.collect_garbage(&|| Ok(())).unwrap();
        }
        import.is_finished()
    };
    simulated.until("an import", sweep).await;
    let objects: Vec<_> = group.shards().iter().flat_map(|shard| shard.objects()).collect();
    import.await.unwrap().is_ok()
        && !objects.is_empty()
        && group.env.objects.absent_among(&objects).unwrap().is_empty()
}

#[test]
fn an_eventual_read_does_not_wait_for_a_cut_that_its_node_cannot_apply() {
    block_on(async {
        let mut simulated = Simulated::new(0, None);
        let (id, follower) = simulated.follower_with_table().await;
        simulated.isolate(id);
        simulated.commit(Deed::Transfer(1), 0).await;
        let renewed = simulated.simulation.now() + Duration::from_secs(2);
        simulated.until("a newer cut", |it| it.simulation.now() > renewed).await;
        let reads = Reads { consistency: Consistency::Eventual, ..Reads::STRONG };
        let options = TxnOptions { reads, ..TxnOptions::default() };
        let begun =
            simulated.finish("a read", async move { clients::begin(&follower.cluster, options).await });
        let (txn, table) = begun.await.unwrap();
        assert_eq!(txn.rows(&table).into_values().collect::<Vec<_>>(), ["100;first"; ACCOUNTS as usize]);
    });
}

impl Simulated {
    /// Creates the table, and returns a follower that has read it.
    async fn follower_with_table(&mut self) -> (NodeId, Machine) {
        self.create_table().await;
        let nodes = self.directory.lock().clone();
        let (id, follower) =
            nodes.into_iter().find(|(_, machine)| !machine.cluster.leadership.is_serving()).unwrap();
        let cluster = follower.cluster.clone();
        self.finish("a follower with the table", async move { cluster.read_snapshots.catch_up().await })
            .await
            .unwrap();
        (id, follower)
    }

    /// Stops replication to and from a node. Its requests for read snapshots still reach the leader.
    fn isolate(&mut self, node: NodeId) {
        let all = self.simulation.nodes();
        self.simulation.links.partition(&[node], &all);
    }

    async fn commit(&mut self, deed: Deed, number: u32) {
        let leader = ready(&self.directory).remove(0);
        let change = clients::change(leader, TxnOptions::default(), deed, [0, 0], format!("n{number}"));
        self.finish("a commit", change).await.unwrap();
    }
}
