//! Remembers which row version has replaced which, so that a statement that meets a changed row can follow it to its newest version.
//!
//! Only the leader has these links, in memory. A link is needed as long as some snapshot still shows its old version.

use crate::RowRef;
use crate::row_refs::{Link, LinkRun};
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, Reservation, Term, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The memory of one run of links, in bytes: its entry in the map and in the list of its commit.
const RUN_BYTES: usize = 160;
/// Old snapshots keep at most this much, and at most this share of the memory limit.
const KEPT_BYTES_MAX: usize = 128 << 20;
const KEPT_SHARE_MAX: usize = 8;
/// A commit is kept this long even beyond that size, so that the statements which have waited for it can follow its rows.
const GRACE: Duration = Duration::from_secs(10);
/// The number of commits after which a committing transaction trims the links.
const TRIM_INTERVAL: usize = 256;

/// The links of one data group.
#[derive(Debug, Default)]
pub(crate) struct Successors(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Row ids of commits that have failed may be used again in a later term.
    term: Term,
    /// The link of a commit that has failed leads to a row that does not exist, which is the same as having no link.
    links: Links,
    commits: VecDeque<Commit>,
    bytes: usize,
    untrimmed: usize,
    /// Links that snapshots before this timestamp may need have been dropped.
    horizon: Timestamp,
}

#[derive(Debug)]
struct Commit {
    /// Snapshots from this timestamp on show the commit.
    visible_from: Timestamp,
    ended: Instant,
    links: Vec<LinkRun>,
    memory: Reservation,
}

/// Runs that do not overlap, by their first rows.
#[derive(Debug, Default)]
struct Links(BTreeMap<RowRef, LinkRun>);

impl Links {
    fn get(&self, row: RowRef) -> Option<Link> {
        self.0.range(..=row).next_back()?.1.get(row)
    }

    /// Adds a run in place of the links that a failed commit has left for its rows.
    fn insert(&mut self, run: LinkRun) {
        while let Some((_, &old)) =
            self.0.range(..run.end()).next_back().filter(|(_, it)| it.end() > run.from)
        {
            self.0.remove(&old.from);
            self.0.extend(old.around(&run).map(|part| (part.from, part)));
        }
        self.0.insert(run.from, run);
    }

    /// Removes what later runs have left of one.
    fn remove(&mut self, run: &LinkRun) {
        self.0.extract_if(run.from..run.end(), |from, part| run.get(*from) == Some(part.to)).for_each(drop);
    }
}

impl Successors {
    /// Records the links of a transaction that is about to commit. They must be known by the time its old versions end.
    pub(crate) fn announce(&self, term: Term, links: &[LinkRun]) {
        let mut state = self.0.lock();
        if state.term < term {
            *state = State { term, ..State::default() };
        }
        if state.term == term {
            links.iter().for_each(|run| state.links.insert(*run));
        }
    }

    /// Lets announced links be dropped later, once their commit has succeeded or failed. Returns whether it is time to [trim](Self::trim).
    pub(crate) fn settle(
        &self,
        links: Vec<LinkRun>,
        visible_from: Timestamp,
        memory: &Arc<MemoryBudget>,
    ) -> bool {
        let (mut state, memory) = (self.0.lock(), memory.reserve_unchecked(links.len() * RUN_BYTES));
        (state.bytes, state.untrimmed) = (state.bytes + memory.bytes(), state.untrimmed + 1);
        state.commits.push_back(Commit { visible_from, ended: Instant::now(), links, memory });
        state.untrimmed >= TRIM_INTERVAL
    }

    /// Drops the links that no snapshot from `oldest` on needs, and further ones if they take too much memory.
    pub(crate) fn trim(&self, oldest: Timestamp) {
        let State { links, commits, bytes, untrimmed, horizon, .. } = &mut *self.0.lock();
        while let Some(commit) = commits.front() {
            let bytes_max = KEPT_BYTES_MAX.min(commit.memory.budget().limit_bytes() / KEPT_SHARE_MAX);
            if commit.visible_from > oldest && (*bytes <= bytes_max || commit.ended.elapsed() < GRACE) {
                break;
            }
            commit.links.iter().for_each(|run| links.remove(run));
            (*bytes, *horizon) = (*bytes - commit.memory.bytes(), commit.visible_from.max(*horizon));
            commits.pop_front();
        }
        *untrimmed = 0;
    }

    /// The version that has replaced a row, or is about to.
    pub(crate) fn of(&self, term: Term, row: RowRef) -> Option<Link> {
        let state = self.0.lock();
        state.links.get(row).filter(|_| state.term == term)
    }

    /// Whether all links of this term that a snapshot may need are still known.
    pub(crate) fn is_complete_for(&self, read_ts: Timestamp) -> bool {
        self.0.lock().horizon <= read_ts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::{RowId, ShardId};

    fn row(id: u64) -> RowRef {
        RowRef { shard: ShardId(1), row: RowId(id) }
    }

    fn link(old: u64, new: u64) -> Vec<LinkRun> {
        vec![LinkRun { from: row(old), to: Link { row: row(new), keeps_keys: true }, count: 1 }]
    }

    #[test]
    fn a_run_replaces_only_the_links_of_its_own_rows() {
        let [failed, later] =
            [(10, 100, 5), (12, 200, 2)].map(|(old, new, count)| LinkRun { count, ..link(old, new)[0] });
        let mut links = Links::default();
        let targets = |links: &Links| {
            (9..16).map(|at| links.get(row(at)).map_or(0, |it| it.row.row.0)).collect::<Vec<_>>()
        };
        links.insert(failed);
        links.insert(later);
        assert_eq!(targets(&links), [0, 100, 101, 200, 201, 104, 0]);
        links.remove(&failed);
        assert_eq!(targets(&links), [0, 0, 0, 200, 201, 0, 0]);
    }

    #[test]
    fn a_link_stays_while_a_snapshot_needs_it_and_outlives_a_failed_one() {
        let (successors, memory) = (Successors::default(), MemoryBudget::unlimited());
        for (new, ts) in [(2, 5), (3, 9)] {
            successors.announce(Term(1), &link(1, new));
            successors.settle(link(1, new), Timestamp(ts), &memory);
        }
        successors.trim(Timestamp(8));
        assert!(successors.is_complete_for(Timestamp(8)));
        assert_eq!(successors.of(Term(1), row(1)).map(|it| it.row), Some(row(3)));
        assert_eq!(successors.of(Term(2), row(1)), None);
        successors.trim(Timestamp(9));
        assert!(!successors.is_complete_for(Timestamp(8)));
        assert_eq!((successors.of(Term(1), row(1)), memory.used_bytes()), (None, 0));
    }
}
