//! The traversals of one graph level: greedy search, beam search, and beam search with a filter. They work on a finished graph
//! and on one that is being built.

use super::format::NO_LINK;
use super::plan::Patience;
use super::scorers::Scorer;
use super::scratch::{Origin, Scratch};
use super::stopping_rule::StoppingRule;
use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Links of one level.
pub(super) trait Links {
    /// The number of points on the level. Every point's number is below it.
    fn points(&self) -> u32;
    /// The maximum number of links of a point.
    fn degree(&self) -> usize;
    /// Calls `visit` with each point linked from `point`.
    fn each(&self, point: u32, visit: impl FnMut(u32));
    /// Prefetches the memory that `each` will read.
    fn prefetch(&self, point: u32);
}

/// The links of one level in the layout of a file.
pub(super) struct FrozenLinks<'a> {
    pub(super) links: &'a [u32],
    pub(super) degree: usize,
    pub(super) points: u32,
}

impl FrozenLinks<'_> {
    /// The points that are linked from a point. In a damaged file, the list also ends at a link that is out of range.
    #[inline(always)]
    pub(super) fn of(&self, point: u32) -> impl Iterator<Item = u32> {
        let (start, points) = (point as usize * self.degree, self.points);
        let slots = self.links.get(start..start + self.degree).unwrap_or_default();
        slots.iter().copied().take_while(move |link| *link < points)
    }
}

impl Links for FrozenLinks<'_> {
    fn points(&self) -> u32 {
        self.points
    }

    fn degree(&self) -> usize {
        self.degree
    }

    #[inline(always)]
    fn each(&self, point: u32, mut visit: impl FnMut(u32)) {
        for link in self.of(point) {
            visit(link);
        }
    }

    #[inline(always)]
    fn prefetch(&self, point: u32) {
        crate::distance::prefetch_at(self.links, point as usize * self.degree, self.degree);
    }
}

/// A score and a point in one number that sorts by score, then by point. The lowest bit is free for a mark.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(transparent)]
pub(super) struct Candidate(u64);

impl Candidate {
    /// `FIRST` sorts before all other candidates, and `LAST` after them.
    pub(super) const FIRST: Candidate = Candidate(0);
    pub(super) const LAST: Candidate = Candidate(u64::MAX);

    #[inline(always)]
    pub(super) fn new(score: f32, point: u32) -> Candidate {
        debug_assert!(point < NO_LINK / 2);
        let bits = score.to_bits();
        // Maps the order of floats to that of unsigned integers. A NaN of either sign becomes the largest value.
        let flipped = (bits.cast_signed() >> 31).cast_unsigned() | 1 << 31;
        let order = (bits ^ flipped) | u32::from(score.is_nan()).wrapping_neg();
        Candidate(u64::from(order) << 32 | u64::from(point) << 1)
    }

    #[inline(always)]
    pub(super) fn point(self) -> u32 {
        (self.0 as u32) >> 1
    }

    #[inline(always)]
    pub(super) fn score(self) -> f32 {
        let order = (self.0 >> 32) as u32;
        f32::from_bits(if order >> 31 == 1 { order & !(1 << 31) } else { !order })
    }

    #[inline(always)]
    pub(super) fn is_expanded(self) -> bool {
        self.0 & 1 == 1
    }

    #[inline(always)]
    pub(super) fn unmarked(self) -> Candidate {
        Candidate(self.0 & !1)
    }

    #[inline(always)]
    pub(super) fn expanded(self) -> Candidate {
        Candidate(self.0 | 1)
    }
}

/// Testing this many candidates against a filter costs about as much as expanding one.
const COUNTED_EACH: usize = 64;

/// A walk expands its next candidate while this many points still wait for their codes. That costs under 1 % more comparisons.
const DEFERRED: usize = 8;

/// Follows the best link until none is better. Returns the final point, and adds its comparisons to `compared`.
pub(super) fn greedy(links: &impl Links, scorer: &impl Scorer, start: u32, compared: &mut u64) -> u32 {
    let (mut best, mut best_score) = (start, scorer.score(start));
    loop {
        let from = best;
        links.each(from, |linked| scorer.prefetch(linked));
        let mut nearer = |point: u32, score: f32| {
            if score < best_score {
                links.prefetch(point);
                (best, best_score) = (point, score);
            }
        };
        let (mut four, mut waiting) = ([0; 4], 0);
        links.each(from, |linked| {
            *compared += 1;
            (four[waiting], waiting) = (linked, waiting + 1);
            if waiting == four.len() {
                scorer.scores(four).into_iter().zip(four).for_each(|(score, point)| nearer(point, score));
                waiting = 0;
            }
        });
        four[..waiting].iter().for_each(|point| nearer(*point, scorer.score(*point)));
        if best == from {
            return best;
        }
    }
}

/// The conditions that end a traversal before it has expanded all of its candidates.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    /// The k-th score of other segments. A farther candidate ends the traversal once `looked_from` nearer ones are expanded.
    pub(super) cutoff: f32,
    pub(super) looked_from: usize,
    /// If set, the traversal expands this many candidates for each one that is nearer than the cutoff, in addition to
    /// `looked_from`.
    pub(super) per_nearer: Option<f32>,
    /// The rule that ends the traversal by the distances of its own candidates.
    pub(super) stopping_rule: Option<StoppingRule>,
}

impl Ending {
    /// Expands all candidates.
    pub(super) const LAST: Ending =
        Ending { cutoff: f32::INFINITY, looked_from: 0, per_nearer: None, stopping_rule: None };

    /// The place of the candidate that must be nearer than the cutoff for the one at `next` to be expanded.
    #[inline(always)]
    pub(super) fn judged(&self, next: usize) -> usize {
        self.per_nearer.map_or(next, |each| (next.saturating_sub(self.looked_from) as f32 / each) as usize)
    }

    /// This ending widened for a traversal of all points, of which only `share` count.
    pub(super) fn among(self, share: f64) -> Ending {
        Ending {
            looked_from: (self.looked_from as f64 / share.min(1.0)) as usize,
            stopping_rule: self.stopping_rule.map(|rule| rule.among(share)),
            ..self
        }
    }

    /// Whether the cutoff ends a traversal before it expands a candidate, given the points that it has kept.
    /// `expanded` counts the kept points that it has expanded, and spares most calls the pass over the heap.
    fn is_beaten(&self, candidate: Candidate, kept: &BinaryHeap<Candidate>, expanded: usize) -> bool {
        candidate.score() > self.cutoff
            && expanded >= self.looked_from
            && kept.iter().filter(|other| **other < candidate).count() >= self.looked_from
    }
}

/// Finds approximately the `ef` nearest points, the nearest first, beginning at the points in `starts`.
pub(super) fn beam<'s>(
    links: &impl Links,
    scorer: &impl Scorer,
    starts: &[u32],
    ef: usize,
    ending: Ending,
    scratch: &'s mut Scratch,
) -> &'s [Candidate] {
    scratch.start(links);
    scratch.visit_all(starts);
    beam_onward(links, scorer, ef, ending, scratch)
}

/// As [`beam`], for a traversal that has [begun](Scratch::begin).
pub(super) fn beam_onward<'s>(
    links: &impl Links,
    scorer: &impl Scorer,
    ef: usize,
    ending: Ending,
    scratch: &'s mut Scratch,
) -> &'s [Candidate] {
    let gather = |scratch: &mut Scratch, point| scratch.gather(links, point);
    sorted_walk(links, scorer, ef, ending, scratch, gather, nth)
}

/// Finds about the `ef` nearest points that pass `keep`, nearest first, by a walk through all points: the k-th point that passes
/// sets how far to look. Ends early with no result where hardly any point near the query passes.
pub(super) fn beam_of_some<'s>(
    links: &impl Links,
    scorer: &impl Scorer,
    origin: Origin<'_>,
    ef: usize,
    ending: Ending,
    keep: impl Fn(u32) -> bool,
    scratch: &'s mut Scratch,
) -> &'s [Candidate] {
    scratch.begin(links, origin);
    let gather = |scratch: &mut Scratch, point| scratch.gather(links, point);
    // While fewer than k candidates pass, they are counted again only after this many steps, which grow with the beam.
    let pause = Cell::new(0);
    let kth = |beam: &[Candidate], k: usize| {
        if pause.get() > 1 {
            pause.set(pause.get() - 1);
            return None;
        }
        let mut kept = beam.iter().enumerate().filter(|(_, candidate)| keep(candidate.point()));
        let kth = kept.nth(k - 1).map(|(place, _)| place);
        pause.set(if kth.is_none() { 1 + beam.len() / COUNTED_EACH } else { 0 });
        kth
    };
    sorted_walk(links, scorer, ef, ending, scratch, gather, kth);
    if pause.get() > 0 {
        return &[];
    }
    scratch.beam.retain(|candidate| keep(candidate.point()));
    let kept = scratch.beam.len().min(ef);
    &scratch.beam[..kept]
}

/// Returns the position of the k-th candidate for a traversal without a filter.
pub(super) fn nth(beam: &[Candidate], k: usize) -> Option<usize> {
    (k <= beam.len()).then(|| k - 1)
}

/// Continues a beam search from the visited points. `gather` visits the neighbours of a point, and `kth` returns the position of
/// the k-th allowed candidate. The beam is one sorted array, because up to about a thousand candidates, moving its tail costs
/// less than a heap.
#[inline(always)]
pub(super) fn sorted_walk<'s>(
    links: &impl Links,
    scorer: &impl Scorer,
    ef: usize,
    ending: Ending,
    scratch: &'s mut Scratch,
    gather: impl Fn(&mut Scratch, u32),
    kth: impl Fn(&[Candidate], usize) -> Option<usize>,
) -> &'s [Candidate] {
    let mut stopping_rule = ending.stopping_rule.unwrap_or(StoppingRule::none(ef));
    if !scratch.beam.is_empty() {
        scratch.sort_beam(stopping_rule.most);
    }
    let (mut deferred, mut next) = (0, 0);
    // No candidate after `beyond` is expanded, and `counts` is the position of the k-th candidate, which sets that limit.
    // Until the k-th is known, no candidate is too far.
    let mut beyond = if stopping_rule.ends_early() { Candidate::LAST } else { Candidate::FIRST };
    let mut counts = usize::MAX;
    loop {
        let beam = &scratch.beam;
        let limit = match (beam.get(stopping_rule.least - 1), beam.get(stopping_rule.most - 1)) {
            (None, _) => Candidate::LAST,
            (Some(least), None) => beyond.max(*least),
            (Some(least), Some(most)) => beyond.max(*least).min(*most),
        };
        scratch.compare(scorer, deferred, limit);
        let (beam, nearer) = scratch.beam_and_nearer();
        let lowest_insert = insert(beam, nearer, stopping_rule.most, |place, point| {
            // This candidate is likely to be expanded next.
            if place <= next + 1 {
                links.prefetch(point);
            }
        });
        if stopping_rule.ends_early()
            && lowest_insert <= counts
            && let Some(place) = kth(beam, stopping_rule.k)
        {
            counts = place;
            beyond = match stopping_rule.beyond(beam[place].score()) {
                Some(score) => Candidate::new(score, 0),
                None => {
                    stopping_rule = stopping_rule.lifted();
                    Candidate::FIRST
                }
            };
        }
        next = lowest_insert.min(next);
        while beam.get(next).is_some_and(|candidate| candidate.is_expanded()) {
            next += 1;
        }
        for candidate in beam.iter().skip(next).take(2) {
            links.prefetch(candidate.point());
        }
        let is_hopeless = stopping_rule.ends_early() && counts == usize::MAX;
        let is_beaten = next >= ending.looked_from
            && beam.get(ending.judged(next)).is_some_and(|candidate| candidate.score() > ending.cutoff);
        let is_too_far = |candidate: Candidate| {
            is_beaten || next >= stopping_rule.least && (is_hopeless || candidate > beyond)
        };
        let Some(candidate) = beam.get_mut(next).filter(|candidate| !is_too_far(**candidate)) else {
            if !scratch.has_deferred() {
                break;
            }
            deferred = 0;
            continue;
        };
        let point = candidate.point();
        *candidate = candidate.expanded();
        // While the walk still approaches the query, each step depends on all scores of the step before.
        deferred = if next > 0 { DEFERRED } else { 0 };
        gather(scratch, point);
    }
    &scratch.beam[..scratch.beam.len().min(ef)]
}

/// Inserts candidates into a sorted beam of at most `most` entries. Returns the lowest position of an insertion.
#[inline(always)]
fn insert(
    beam: &mut Vec<Candidate>,
    candidates: &[Candidate],
    most: usize,
    mut taken: impl FnMut(usize, u32),
) -> usize {
    let mut first = usize::MAX;
    for found in candidates {
        if beam.len() < most {
            beam.push(Candidate::LAST);
        } else if beam.last().is_some_and(|worst| found >= worst) {
            continue;
        }
        // SAFETY: a candidate is a transparent u64, and sorts like it.
        let numbers = unsafe { std::slice::from_raw_parts_mut(beam.as_mut_ptr().cast(), beam.len()) };
        let place = crate::distance::insert_sorted(numbers, found.0);
        taken(place, found.point());
        first = first.min(place);
    }
    first
}

/// Finds approximately the `ef` nearest points that pass `keep`, the nearest first, by a traversal over all points. Returns
/// `None` if it exceeds the limits of `patience`. Of the ending, only the cutoff applies.
pub(super) fn filtered_beam(
    links: &impl Links,
    scorer: &impl Scorer,
    origin: Origin<'_>,
    ef: usize,
    (ending, patience): (Ending, Patience),
    keep: impl Fn(u32) -> bool,
    scratch: &mut Scratch,
) -> Option<Vec<Candidate>> {
    scratch.begin(links, origin);
    scratch.compare(scorer, 0, Candidate::LAST);
    let (mut asked_at, mut expanded) = (patience.asked_at, fill_heaps(scratch, ef, &keep));
    while let Some(Reverse(candidate)) = scratch.frontier.pop() {
        let is_behind_all = scratch.nearest.peek().is_some_and(|worst| candidate > *worst);
        if scratch.nearest.len() >= ef && is_behind_all
            || ending.is_beaten(candidate, &scratch.nearest, expanded)
        {
            break;
        }
        expanded += usize::from(keep(candidate.point()));
        scratch.beam.push(candidate.expanded());
        let compared = scratch.compared() as u64;
        if compared > patience.compared_max {
            return None;
        }
        if compared >= asked_at {
            asked_at = u64::MAX;
            if scratch.nearest.len() < ef && !patience.goes_on(scratch.nearest.len(), compared) {
                return None;
            }
        }
        let limit = if scratch.nearest.len() < ef { None } else { scratch.nearest.peek().copied() };
        scratch.gather(links, candidate.point());
        scratch.compare(scorer, 0, limit.unwrap_or(Candidate::LAST));
        for at in 0..scratch.nearer().len() {
            let found = scratch.nearer()[at];
            let full = scratch.nearest.len() >= ef;
            if full && scratch.nearest.peek().is_some_and(|worst| found >= *worst) {
                continue;
            }
            if scratch.frontier.peek().is_none_or(|Reverse(best)| found < *best) {
                links.prefetch(found.point());
            }
            scratch.frontier.push(Reverse(found));
            if keep(found.point()) {
                scratch.nearest.push(found);
                if full {
                    scratch.nearest.pop();
                }
            }
        }
        if let Some(Reverse(candidate)) = scratch.frontier.peek() {
            links.prefetch(candidate.point());
        }
    }
    let mut nearest = std::mem::take(&mut scratch.nearest).into_vec();
    nearest.sort_unstable();
    Some(nearest)
}

/// Moves the first candidates of a filtered traversal into its heaps. The beam keeps those that are expanded, and the result
/// counts the ones among them that pass `keep`.
fn fill_heaps(scratch: &mut Scratch, ef: usize, keep: impl Fn(u32) -> bool) -> usize {
    let (beam, nearer) = scratch.beam_and_nearer();
    beam.extend_from_slice(nearer);
    let Scratch { beam, frontier, nearest, .. } = scratch;
    frontier.extend(beam.iter().copied().filter(|candidate| !candidate.is_expanded()).map(Reverse));
    nearest.extend(beam.iter().filter(|candidate| keep(candidate.point())).map(|it| it.unmarked()));
    while nearest.len() > ef {
        nearest.pop();
    }
    beam.retain(|candidate| candidate.is_expanded());
    beam.iter().filter(|candidate| keep(candidate.point())).count()
}
