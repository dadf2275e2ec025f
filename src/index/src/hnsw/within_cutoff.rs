//! A filtered search that ignores its filter while it traverses the graph, and visits all nodes that are nearer than the cutoff.
//!
//! In a table of many segments, few nodes of each later segment are nearer than the k-th row so far, whether they pass the filter
//! or not. Visiting those costs less than finding `ef` nodes that pass, nearly all of which would be too far.

use super::rerank::Lowers;
use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, FrozenLinks, nth, sorted_walk};
use crate::bound_pruning::BLOCK;

/// The traversal expands this many candidates for each node that is nearer than the cutoff, because some of those lie behind
/// farther ones.
pub(super) const EXPANDED_PER_NEARER: f32 = 1.5;

/// The size of such a traversal, in candidates.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reach {
    /// It expands this many even if no node is nearer than the cutoff.
    pub(super) least: usize,
    /// This many nodes are expected to be nearer than the cutoff.
    pub(super) nearer: usize,
    /// It gives up if it would have to expand more than this many.
    pub(super) most: usize,
}

/// The candidates that a traversal expands if `nearer` nodes are nearer than the cutoff.
pub(super) fn expanded(least: usize, nearer: usize) -> usize {
    least.saturating_add((nearer as f32 * EXPANDED_PER_NEARER) as usize)
}

/// Goes on from the points that `scratch` has visited.
///
/// Returns the candidates that pass `keep`, nearest first, and then the farthest of all candidates. Returns `None` if too many
/// nodes are nearer than the cutoff, as when a filter rejects the rows around the query, or if the links lead to too few nodes.
pub(super) fn beam_within_cutoff<'s>(
    links: &FrozenLinks<'_>,
    (scorer, lowers): (&impl Scorer, Lowers<'_>),
    (exact_cutoff, reach): (f32, Reach),
    keep: impl Fn(u32) -> bool,
    scratch: &'s mut Scratch,
) -> Option<&'s [Candidate]> {
    let (cutoff, per_nearer) = (scorer.limit(exact_cutoff), Some(EXPANDED_PER_NEARER));
    let ending = Ending { cutoff, looked_from: reach.least, per_nearer, stopping_rule: None };
    let is_crowded =
        |beam: &[Candidate]| beam.get(ending.judged(reach.most)).is_some_and(|it| it.score() <= cutoff);
    let gather = |scratch: &mut Scratch, point| {
        if !is_crowded(&scratch.beam) {
            scratch.gather(links, point);
        }
    };
    let beam = sorted_walk(links, scorer, reach.most, ending, scratch, gather, nth);
    let edge = *beam.last().filter(|_| beam.len() >= reach.least && !is_crowded(beam))?;
    scratch.beam.retain(|candidate| *candidate == edge || keep(candidate.point()));
    // Among near-duplicates, the codes cannot tell that the nodes beyond the last candidate are farther than the cutoff.
    let mut lower = [0.0; BLOCK];
    lowers(&[edge], &mut lower);
    (lower[0] > f64::from(exact_cutoff)).then_some(&scratch.beam)
}
