//! Simulates single servers that take a bucket over from each other. A server may be paused at any request, and responses get
//! lost.
//!
//! Fences, pieces, leases, checkpoints and pruning are the real ones. Raft and the tables are left out: the state is a list of
//! commits. Every acknowledged commit must be in the state of every read that begins later.
#![allow(clippy::unwrap_used)] // tests

mod world;

use super::lease::Lease;
use super::rebuild::batches;
use super::store::{CheckpointName, Ends, Header, Listing, RecoveryStore, encode_piece};
use super::writer::OpenLog;
use crate::backup::Records;
use crate::planted::{self, Bug};
use parking_lot::Mutex;
use quiver_base::{GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState, Term};
use quiver_raft::testing::{Dice, find_failure, run_seeds};
use std::sync::Arc;
use std::time::Duration;
use world::{Turn, World, now};

const SERVERS: usize = 4;
/// The number of operations that a server runs unless it is fenced.
const STEPS: u64 = 60;
const GROUP: GroupId = GroupId(1);

/// The results that clients have seen.
#[derive(Default)]
struct History {
    /// Each commit with its position in the state.
    acknowledged: Vec<(usize, u64)>,
    /// The servers that have begun to take over.
    started: usize,
}

struct Server<'a> {
    turn: &'a Turn,
    history: &'a Mutex<History>,
    store: RecoveryStore,
    header: Header,
    commits: Vec<u64>,
}

impl Server<'_> {
    fn run(&mut self) -> Result<()> {
        self.history.lock().started += 1;
        let (fence, listing) = self.store.fence(&self.store.list()?, &self.header)?;
        let (fenced_at, log) = (now(), OpenLog::new(fence, true, now));
        if listing.checkpoints.is_empty() {
            self.checkpoint(fence)?;
        } else {
            self.replay(&listing)?;
        }
        if !self.append(&log)? {
            return Ok(());
        }
        if fence > 1 {
            self.turn.sleep(Lease::wait().saturating_sub(now() - fenced_at));
        }
        for step in 0..STEPS {
            self.turn.delay();
            let goes_on = match self.turn.below(8) {
                0 => {
                    let last = log.end.lock().0;
                    self.checkpoint(last).map(|()| true)
                }
                1..=4 => self.read(&log),
                _ => self.commit(&log, self.header.token * STEPS + step),
            };
            if !goes_on? {
                assert!(self.history.lock().started > 1, "a server has stopped without a successor");
                break;
            }
        }
        Ok(())
    }

    fn replay(&mut self, listing: &Listing) -> Result<()> {
        let base = listing.checkpoints.last().unwrap();
        let (_, state) = self.store.read_checkpoint(base)?;
        self.commits = state[0].1.as_chunks().0.iter().map(|commit| u64::from_le_bytes(*commit)).collect();
        for object in batches(listing, base)?.concat() {
            let (LogIndex(length), Term(last)) = self.store.read_log(object)?.ends[&GROUP];
            assert!(length as usize <= self.commits.len() + 1, "the log has a hole");
            if length as usize > self.commits.len() {
                self.commits.push(last);
            }
        }
        Ok(())
    }

    /// Writes a piece that ends with the last commit.
    fn append(&self, log: &OpenLog) -> Result<bool> {
        let end = (LogIndex(self.commits.len() as u64), Term(self.commits.last().copied().unwrap_or(0)));
        let (ends, header) =
            (Ends::from([(GROUP, end)]), Header { at: now().as_micros() as u64, ..self.header });
        log.append(&self.store, &encode_piece(&header, &ends, &Records::new()), &ends)
    }

    fn commit(&mut self, log: &OpenLog, commit: u64) -> Result<bool> {
        self.commits.push(commit);
        let is_stored = self.append(log)?;
        if is_stored {
            let (at, acknowledged) = (self.commits.len() - 1, &mut self.history.lock().acknowledged);
            assert!(acknowledged.iter().all(|(other, _)| *other != at), "two commits have one position");
            acknowledged.push((at, commit));
        }
        Ok(is_stored)
    }

    fn read(&self, log: &OpenLog) -> Result<bool> {
        let earlier = self.history.lock().acknowledged.clone();
        let is_served = log.lease.holds_at(now()) || log.renew_lease(&self.store)?;
        let has_all = earlier.iter().all(|(at, commit)| self.commits.get(*at) == Some(commit));
        assert!(has_all || !is_served, "a read lacks an acknowledged commit");
        Ok(is_served)
    }

    fn checkpoint(&self, log: u64) -> Result<()> {
        let listing = self.store.list()?;
        if self.store.has_fence_after(log)? {
            return Ok(());
        }
        let sequence = listing.checkpoints.iter().map(|it| it.sequence).max().unwrap_or(0) + 1;
        // The terms of successive writers rise, as do the numbers of their fences.
        let term = listing.log.iter().rfind(|it| it.is_fence() && it.number <= log).unwrap().number;
        let name = CheckpointName { sequence, term, cluster: 1, log, bytes: 0 };
        let state = self.commits.iter().flat_map(|commit| commit.to_le_bytes()).collect();
        self.store.put_checkpoint(&name, &self.header, vec![(GROUP, state)])?;
        self.store.prune(&listing, log)
    }
}

/// Returns the acknowledged commits.
fn run(seed: u64, bug: Option<Bug>, ignores_conditions: bool) -> Vec<(usize, u64)> {
    let mut dice = Dice::new(seed);
    let mut starts: Vec<Duration> = (0..SERVERS).map(|_| Duration::from_millis(dice.below(12_000))).collect();
    // The last server has the bucket to itself, and shows whether all commits have survived.
    starts.push(Duration::from_secs(3_600));
    let (world, history) = (World::new(dice, &starts, ignores_conditions), &Mutex::new(History::default()));
    std::thread::scope(|scope| {
        for number in 0..starts.len() {
            let world = world.clone();
            scope.spawn(move || {
                planted::plant(bug);
                world.run(number, |turn| {
                    let (node, replica, term, token) = (NodeId(1), ReplicaId(1), Term(1), number as u64 + 1);
                    let header = Header {
                        cluster: 1,
                        node,
                        replica,
                        term,
                        token,
                        at: 0,
                        is_alone: true,
                        is_closed: false,
                    };
                    let store = RecoveryStore::over(Arc::new(turn.clone()));
                    match (Server { turn, history, store, header, commits: Vec::new() }).run() {
                        Err(error) if ignores_conditions => {
                            assert_eq!(error.state(), SqlState::CONFIG_FILE_ERROR)
                        }
                        // A competing server has pruned what this one was reading, or has kept it from placing its fence.
                        Err(error) if number < SERVERS => {
                            let states = [SqlState::UNDEFINED_FILE, SqlState::OBJECT_IN_USE];
                            assert!(states.contains(&error.state()), "{error}");
                        }
                        ended => ended.unwrap(),
                    }
                });
            });
        }
    });
    std::mem::take(&mut history.lock().acknowledged)
}

fn assert_found(bug: Bug, ignores_conditions: bool) {
    let seed = find_failure(0..2_000, |seed| _ = run(seed, Some(bug), ignores_conditions));
    let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not found"));
    println!("seed {seed} finds {bug:?}");
    run(seed, None, ignores_conditions);
}

#[test]
fn the_same_seed_gives_the_same_commits() {
    let commits = run(1, None, false);
    assert!(commits.len() > 10);
    assert_eq!(run(1, None, false), commits);
}

#[test]
fn no_takeover_loses_a_commit_or_serves_a_stale_read() {
    run_seeds(1, |first| (0..200).for_each(|seed| _ = run(first * 200 + seed, None, false)));
}

#[test]
fn a_deleted_fence_is_found() {
    assert_found(Bug::FencesPruned, false);
}

#[test]
fn a_free_number_before_a_fence_is_found() {
    assert_found(Bug::GapBeforeFence, false);
}

#[test]
fn a_fence_at_a_pruned_number_is_found() {
    assert_found(Bug::FenceInPrunedLog, false);
}

#[test]
fn a_writer_that_collides_with_its_own_attempt_is_found() {
    assert_found(Bug::OwnAttemptCollides, false);
}

#[test]
fn a_fenced_server_that_renews_its_lease_is_found() {
    assert_found(Bug::LeaseIgnoresFence, false);
}

#[test]
fn a_successor_that_does_not_wait_for_the_lease_is_found() {
    assert_found(Bug::LeaseNotAwaited, false);
}

#[test]
fn a_store_that_ignores_conditional_writes_is_found() {
    assert_eq!(run(1, None, true), []);
    assert_found(Bug::ConditionalWritesUntested, true);
}
