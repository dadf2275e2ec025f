//! The reusable working memory of a traversal: its visited points, their scores and its candidates.

use super::rows::AllowedNodes;
use super::scorers::Scorer;
use super::walk::{Candidate, FrozenLinks, Links};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Deref, DerefMut};

/// The maximum number of pooled scratches. If more searches run concurrently, the additional scratches are dropped after use.
const SCRATCHES_MAX: usize = 64;

/// Codes are prefetched this many points ahead of the comparisons.
const PREFETCH_DISTANCE: usize = 12;

/// Clearing this many adjacent words takes as long as clearing the word of one visited point.
const FILLED_WORDS_PER_POINT: usize = 8;

/// Memory of one walk, kept from search to search.
#[derive(Default)]
pub(super) struct Scratch {
    visited: Vec<u64>,
    /// The first `compared` entries are the points to compare, in the order of their visits. The rest is spare capacity.
    touched: Vec<u32>,
    compared: usize,
    /// How many of them have been scored, and how many of the following ones have been prefetched.
    scored: usize,
    prefetched: usize,
    /// The number of comparisons of the same search before the current traversal.
    pub(super) compared_before: u64,
    /// How many of the compared points an earlier traversal has scored.
    restored: usize,
    /// Whether the traversal can be [saved](Self::save). It then keeps every scored point in `recorded`.
    is_recording: bool,
    recorded: Vec<Candidate>,
    /// The points that a two-hop traversal has stepped over without comparing them.
    passed: Vec<u32>,
    /// The first `nearer` entries are the candidates that the last comparison kept. The rest is spare capacity.
    found: Vec<Candidate>,
    nearer: usize,
    /// Candidates of a walk, the nearest first.
    pub(super) beam: Vec<Candidate>,
    /// Candidates to expand, for a walk whose results are not the candidates that it expands.
    pub(super) frontier: BinaryHeap<Reverse<Candidate>>,
    pub(super) nearest: BinaryHeap<Candidate>,
    /// A buffer for a rounded query.
    pub(super) query_i8: Vec<i8>,
    /// A buffer for an encoded query.
    pub(super) query_u8: Vec<u8>,
    /// A buffer for a prepared query.
    pub(super) query_f32: Vec<f32>,
}

/// The state of a traversal, from which a wider one can go on in any scratch.
#[derive(Debug)]
pub(super) struct SavedWalk {
    scored: Vec<Candidate>,
    /// Some of the points that were expanded, with their mark. Expanding one of the others again reads its links, but compares
    /// nothing.
    expanded: Vec<Candidate>,
}

impl SavedWalk {
    pub(super) fn bytes(&self) -> usize {
        (self.scored.len() + self.expanded.len()) * size_of::<Candidate>()
    }
}

/// Where a traversal begins.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    Point(u32),
    /// After an earlier traversal of the same links with the same scores.
    Earlier(&'a SavedWalk),
}

/// A scratch that returns to the pool when it is dropped.
pub(super) struct Lease(Scratch);

impl Deref for Lease {
    type Target = Scratch;

    fn deref(&self) -> &Scratch {
        &self.0
    }
}

impl DerefMut for Lease {
    fn deref_mut(&mut self) -> &mut Scratch {
        &mut self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut scratches = SCRATCHES.lock();
        if scratches.len() < SCRATCHES_MAX {
            scratches.push(std::mem::take(&mut self.0));
        }
    }
}

static SCRATCHES: Mutex<Vec<Scratch>> = Mutex::new(Vec::new());

impl Scratch {
    /// Takes a scratch from the pool, or creates one.
    pub(super) fn take() -> Lease {
        Scratch::recording_if(false)
    }

    /// A scratch whose traversals can be saved if a condition holds.
    pub(super) fn recording_if(is_recording: bool) -> Lease {
        let mut scratch = SCRATCHES.lock().pop().unwrap_or_default();
        scratch.is_recording = is_recording;
        Lease(scratch)
    }

    /// Forgets the last walk. One bit a point keeps the marks of a hundred thousand points in the L1 cache.
    pub(super) fn start(&mut self, links: &impl Links) {
        self.compared_before = self.compared_in_all();
        self.forget_walk();
        let words = (links.points() as usize).div_ceil(64);
        if self.visited.len() < words {
            self.visited.resize(words, 0);
        }
        self.make_room(1);
    }

    /// Begins a new search, whose comparisons are counted from zero.
    pub(super) fn forget_comparisons(&mut self) {
        self.compared_before = 0;
        self.forget_walk();
    }

    /// Copies the state of a recorded traversal that has scored all its visited points.
    pub(super) fn save(&self) -> SavedWalk {
        debug_assert_eq!(self.recorded.len(), self.compared);
        let expanded = self.beam.iter().copied().filter(|candidate| candidate.is_expanded()).collect();
        SavedWalk { scored: self.recorded.clone(), expanded }
    }

    /// Begins a traversal. After an earlier one, the beam has all points that it has scored, in no order.
    pub(super) fn begin(&mut self, links: &impl Links, origin: Origin<'_>) {
        self.start(links);
        let saved = match origin {
            Origin::Point(point) => return self.visit(point),
            Origin::Earlier(saved) => saved,
        };
        self.make_room(saved.scored.len() + 1);
        for candidate in saved.expanded.iter().chain(&saved.scored) {
            self.visit(candidate.point());
            if self.compared > self.beam.len() {
                self.beam.push(*candidate);
            }
        }
        (self.scored, self.restored) = (self.compared, self.compared);
        if self.is_recording {
            self.recorded.extend_from_slice(&saved.scored);
        }
    }

    /// Reduces the beam to its nearest candidates, and sorts them.
    pub(super) fn sort_beam(&mut self, most: usize) {
        if self.beam.len() > most {
            self.beam.select_nth_unstable(most);
            self.beam.truncate(most);
        }
        self.beam.sort_unstable();
    }

    fn forget_walk(&mut self) {
        if self.visited.len() <= FILLED_WORDS_PER_POINT * self.compared {
            self.visited.fill(0);
        } else {
            for point in self.touched[..self.compared].iter().chain(&self.passed) {
                self.visited[*point as usize / 64] = 0;
            }
        }
        (self.compared, self.scored, self.prefetched, self.restored) = (0, 0, 0, 0);
        self.recorded.clear();
        self.passed.clear();
        self.beam.clear();
        self.frontier.clear();
        self.nearest.clear();
    }

    /// Makes room in `touched` for this many more points.
    fn make_room(&mut self, points: usize) {
        if self.touched.len() < self.compared + points {
            self.touched.resize(2 * (self.compared + points), 0);
        }
    }

    /// Queues a point for comparison unless it was visited before. `touched` must have room for it. The point is written in
    /// either case, because a branch would be mispredicted half of the time, which costs more than a needless write.
    #[inline(always)]
    pub(super) fn visit(&mut self, point: u32) {
        self.compared = visit(&mut self.visited, &mut self.touched, self.compared, point);
    }

    pub(super) fn visit_all(&mut self, points: &[u32]) {
        self.make_room(points.len());
        points.iter().for_each(|point| self.visit(*point));
    }

    /// The number of points that were queued for comparison since the last start.
    pub(super) fn compared(&self) -> usize {
        self.compared
    }

    /// The number of points that the whole search has queued for comparison, without those of a traversal that it has continued.
    pub(super) fn compared_in_all(&self) -> u64 {
        self.compared_before + (self.compared - self.restored) as u64
    }

    /// Visits the points linked from `point`.
    #[inline(always)]
    pub(super) fn gather(&mut self, links: &impl Links, point: u32) {
        self.make_room(links.degree());
        // This is `visit` with its state in registers.
        let (visited, touched, mut count) = (&mut self.visited[..], &mut self.touched[..], self.compared);
        links.each(point, |linked| count = visit(visited, touched, count, linked));
        self.compared = count;
    }

    /// Visits the allowed points that are linked from `point`, and those that are linked from its other neighbours, until there
    /// are `enough`.
    #[inline(always)]
    pub(super) fn gather_through(
        &mut self,
        links: &FrozenLinks<'_>,
        point: u32,
        enough: usize,
        allowed: &AllowedNodes<'_>,
    ) {
        self.make_room(enough + links.degree);
        let first = self.passed.len();
        self.passed.resize(first + links.degree, 0);
        let (visited, touched, passed) = (&mut self.visited[..], &mut self.touched[..], &mut self.passed[..]);
        let (mut count, mut end) = (self.compared, first);
        for linked in links.of(point) {
            let (is_new, is_allowed) = (mark(visited, linked), allowed.contains(linked));
            (touched[count], passed[end]) = (linked, linked);
            count += usize::from(is_new & is_allowed);
            end += usize::from(is_new & !is_allowed);
        }
        passed[first..end].iter().for_each(|point| links.prefetch(*point));
        let mut at = first;
        while at < end && count - self.compared < enough {
            let selected = count..count + allowed.select(links.of(passed[at]), &mut touched[count..]);
            for place in selected {
                let linked = touched[place];
                count = visit(visited, touched, count, linked);
            }
            at += 1;
        }
        // A later point may lead to the neighbours that were not needed here.
        for point in &passed[at..end] {
            visited[*point as usize / 64] &= !(1 << (point % 64));
        }
        self.passed.truncate(at);
        self.compared = count;
    }

    /// Scores the visited points that have no score yet, and keeps those that are nearer than `limit`.
    ///
    /// At least `deferred` points are left for the next call, so that their codes arrive while the walk does other work.
    /// Prefetches alternate with comparisons, because a CPU stalls when too many lines are requested at once.
    #[inline(always)]
    pub(super) fn compare(&mut self, scorer: &impl Scorer, deferred: usize, limit: Candidate) {
        let waiting = &self.touched[self.scored..self.compared];
        let count =
            if deferred == 0 { waiting.len() } else { waiting.len().saturating_sub(deferred) / 4 * 4 };
        if self.found.len() < count {
            self.found.resize(count, Candidate::LAST);
        }
        let (found, mut nearer, mut prefetched) = (&mut self.found[..], 0, self.prefetched);
        let mut prefetch_up_to = |end: usize| {
            while prefetched < end.min(waiting.len()) {
                scorer.prefetch(waiting[prefetched]);
                prefetched += 1;
            }
        };
        let noted = if self.is_recording { Candidate::LAST } else { limit };
        let mut note = |point: u32, score: f32| {
            let candidate = Candidate::new(score, point);
            found[nearer] = candidate;
            nearer += usize::from(candidate < noted);
        };
        let (fours, rest) = waiting[..count].as_chunks::<4>();
        for (number, points) in fours.iter().enumerate() {
            prefetch_up_to(4 * number + PREFETCH_DISTANCE);
            points.iter().zip(scorer.scores(*points)).for_each(|(point, score)| note(*point, score));
        }
        prefetch_up_to(waiting.len());
        rest.iter().for_each(|point| note(*point, scorer.score(*point)));
        (self.nearer, self.prefetched) = (nearer, waiting.len() - count);
        self.scored += count;
        if self.is_recording {
            self.record(limit);
        }
    }

    /// Records all points of the last comparison, and then keeps those that are nearer than `limit`.
    fn record(&mut self, limit: Candidate) {
        let found = &mut self.found[..self.nearer];
        self.recorded.extend_from_slice(found);
        self.nearer = 0;
        for at in 0..found.len() {
            found[self.nearer] = found[at];
            self.nearer += usize::from(found[at] < limit);
        }
    }

    /// Whether some visited points have no score yet.
    pub(super) fn has_deferred(&self) -> bool {
        self.scored < self.compared
    }

    /// The candidates that the last comparison kept.
    pub(super) fn nearer(&self) -> &[Candidate] {
        &self.found[..self.nearer]
    }

    /// Returns the beam, and the new candidates that are to be inserted into it.
    #[inline(always)]
    pub(super) fn beam_and_nearer(&mut self) -> (&mut Vec<Candidate>, &[Candidate]) {
        (&mut self.beam, &self.found[..self.nearer])
    }
}

/// Marks a point and appends it to the first `count` of `touched`. Returns the new count, which is unchanged if the point was
/// marked.
#[inline(always)]
fn visit(visited: &mut [u64], touched: &mut [u32], count: usize, point: u32) -> usize {
    let is_new = mark(visited, point);
    touched[count] = point;
    count + usize::from(is_new)
}

/// Marks a point, and returns whether it was unmarked.
#[inline(always)]
fn mark(visited: &mut [u64], point: u32) -> bool {
    let (word, bit) = (&mut visited[point as usize / 64], 1 << (point % 64));
    let is_new = *word & bit == 0;
    *word |= bit;
    is_new
}
