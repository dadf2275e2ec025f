//! Remembers which row version has replaced which, so that a statement that meets a changed row can follow it to its newest
//! version.
//!
//! Only the leader has these links, in memory. A link is needed as long as some snapshot still shows its old version.

use crate::RowRef;
use crate::link_list::LinkList;
use crate::row_refs::{Link, LinkRun};
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, Reservation, Term, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The memory of one run of links, in bytes: its entry in the map and in the list of its commit.
const RUN_BYTES: usize = 160;
/// A commit with this many runs is searched in its own list, which takes a tenth of that memory.
const LONG_LIST_RUNS: usize = 16_384;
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
    /// The lists whose runs are not in `links`, oldest first. A link in `links` is newer than any link from the same row in
    /// these.
    long_lists: Vec<Arc<LinkList>>,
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
    links: Arc<LinkList>,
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
        self.clear_rows_of(run);
        self.0.insert(run.from, run);
    }

    fn clear_rows_of(&mut self, run: LinkRun) {
        while let Some((_, &old)) =
            self.0.range(..run.end()).next_back().filter(|(_, it)| it.end() > run.from)
        {
            self.0.remove(&old.from);
            self.0.extend(old.around(&run).map(|part| (part.from, part)));
        }
    }

    /// Removes the parts of a run that later runs have not replaced.
    fn remove(&mut self, run: &LinkRun) {
        self.0.extract_if(run.from..run.end(), |from, part| run.get(*from) == Some(part.to)).for_each(drop);
    }
}

fn is_long(links: &LinkList) -> bool {
    links.runs().len() >= LONG_LIST_RUNS
}

impl Successors {
    /// Records the sorted links of a transaction that is about to commit. They must be known by the time its old versions end.
    pub(crate) fn announce(&self, term: Term, links: &Arc<LinkList>) {
        let mut state = self.0.lock();
        if state.term < term {
            *state = State { term, ..State::default() };
        }
        if state.term == term && is_long(links) {
            links.runs().for_each(|run| state.links.clear_rows_of(run));
            state.long_lists.push(links.clone());
        } else if state.term == term {
            links.runs().for_each(|run| state.links.insert(run));
        }
    }

    /// Lets announced links be dropped later, once their commit has succeeded or failed. Returns whether it is time to
    /// [trim](Self::trim).
    pub(crate) fn settle(
        &self,
        links: Arc<LinkList>,
        visible_from: Timestamp,
        memory: &Arc<MemoryBudget>,
    ) -> bool {
        let bytes = if is_long(&links) { links.memory_bytes() } else { links.runs().len() * RUN_BYTES };
        let (mut state, memory) = (self.0.lock(), memory.reserve_unchecked(bytes));
        (state.bytes, state.untrimmed) = (state.bytes + memory.bytes(), state.untrimmed + 1);
        state.commits.push_back(Commit { visible_from, ended: Instant::now(), links, memory });
        state.untrimmed >= TRIM_INTERVAL
    }

    /// Drops the links that no snapshot from `oldest` on needs, and further ones if they take too much memory.
    pub(crate) fn trim(&self, oldest: Timestamp) {
        let State { links, long_lists, commits, bytes, untrimmed, horizon, .. } = &mut *self.0.lock();
        while let Some(commit) = commits.front() {
            let bytes_max = KEPT_BYTES_MAX.min(commit.memory.budget().limit_bytes() / KEPT_SHARE_MAX);
            if commit.visible_from > oldest && (*bytes <= bytes_max || commit.ended.elapsed() < GRACE) {
                break;
            }
            match is_long(&commit.links) {
                true => long_lists.retain(|list| !Arc::ptr_eq(list, &commit.links)),
                false => commit.links.runs().for_each(|run| links.remove(&run)),
            }
            (*bytes, *horizon) = (*bytes - commit.memory.bytes(), commit.visible_from.max(*horizon));
            commits.pop_front();
        }
        *untrimmed = 0;
    }

    /// The version that has replaced a row, or is about to.
    pub(crate) fn of(&self, term: Term, row: RowRef) -> Option<Link> {
        let state = self.0.lock();
        let in_long_lists = || state.long_lists.iter().rev().find_map(|list| list.get(row));
        state.links.get(row).or_else(in_long_lists).filter(|_| state.term == term)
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

    fn every_other_row(old: u64, new: u64, runs: usize) -> Arc<LinkList> {
        let mut list = LinkList::default();
        (0..runs as u64)
            .for_each(|at| list.push(row(old + 2 * at), Link { row: row(new + at), keeps_keys: true }));
        Arc::new(list)
    }

    fn link(old: u64, new: u64) -> Arc<LinkList> {
        every_other_row(old, new, 1)
    }

    #[test]
    fn the_latest_link_counts_whether_its_list_is_long_or_short() {
        let (successors, memory) = (Successors::default(), MemoryBudget::unlimited());
        for (ts, runs) in (1..).zip([1, LONG_LIST_RUNS, LONG_LIST_RUNS, 1]) {
            let links = every_other_row(1, ts << 20, runs);
            successors.announce(Term(1), &links);
            assert_eq!(successors.of(Term(1), row(1)).map(|it| it.row), Some(row(ts << 20)));
            successors.settle(links, Timestamp(ts), &memory);
        }
        assert!(memory.used_bytes() < 2 * LONG_LIST_RUNS * 17);
        successors.trim(Timestamp(2));
        assert_eq!(successors.of(Term(1), row(3)).map(|it| it.row), Some(row((3 << 20) + 1)));
        successors.trim(Timestamp(4));
        assert_eq!((successors.of(Term(1), row(3)), memory.used_bytes()), (None, 0));
    }

    #[test]
    fn a_run_replaces_only_the_links_of_its_own_rows() {
        let [failed, later] = [(10, 100, 5), (12, 200, 2)].map(|(old, new, count)| LinkRun {
            from: row(old),
            to: Link { row: row(new), keeps_keys: true },
            count,
        });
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
