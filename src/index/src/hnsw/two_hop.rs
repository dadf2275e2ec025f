//! A filtered traversal that compares only the allowed points, and steps over the others to their neighbours (ACORN: Patel et
//! al., "Performant and Predicate-Agnostic Search Over Vector Embeddings and Structured Data", 2024). If a tenth of the points is
//! allowed, it needs a fifth of the comparisons of a traversal over all points.

use super::rows::AllowedNodes;
use super::scorers::Scorer;
use super::scratch::{Origin, Scratch};
use super::walk::{Candidate, Ending, FrozenLinks, nth, sorted_walk};

/// The expected number of allowed points within two links that is needed to keep the allowed points connected.
const NEIGHBOURHOOD_MIN: f64 = 30.0;
/// The number of allowed points that must lie within two links of the start, which is near the query. If the allowed rows lie
/// elsewhere, the traversal finds only a part of their border. With queries for nouns and a filter for verbs, the recall is 93 to
/// 96 % below this number, and 99 % otherwise.
const NEAR_MIN: usize = 16;

/// An expansion stops following second links once it has this many new points for each link that a point may have. A lower bound
/// leaves out whole directions, which costs more recall than it saves time.
const GATHERED_PER_LINK: usize = 3;
/// With this many allowed points within two links, the traversal needs as many candidates as one without a filter.
const NEIGHBOURHOOD_FULL: f64 = 100.0;
const WIDTH_MIN: f64 = 0.85;
/// Above this many nodes, the width grows with the fourth root of their number.
const WIDTH_NODES: f64 = 131_072.0;

/// The candidates of the traversal as a multiple of `ef`. The fewer points are allowed, the fewer paths lead to each.
pub(super) fn width(degree: usize, share: f64, nodes: u32) -> f64 {
    let for_share = (NEIGHBOURHOOD_FULL / (share * (degree * degree) as f64)).sqrt().max(WIDTH_MIN);
    for_share * (f64::from(nodes) / WIDTH_NODES).max(1.0).sqrt().sqrt()
}

/// Whether the allowed points stay connected for a two-hop traversal if they make up this share of the graph.
pub(super) fn holds_together(degree: usize, share: f64) -> bool {
    share * (degree * degree) as f64 >= NEIGHBOURHOOD_MIN
}

/// Finds approximately the `ef` nearest allowed points, the nearest first. Returns `None` if too few are near the start.
pub(super) fn two_hop_beam<'s>(
    links: &FrozenLinks<'_>,
    scorer: &impl Scorer,
    origin: Origin<'_>,
    ef: usize,
    ending: Ending,
    allowed: &AllowedNodes<'_>,
    scratch: &'s mut Scratch,
) -> Option<&'s [Candidate]> {
    let enough = GATHERED_PER_LINK * links.degree;
    let gather = |scratch: &mut Scratch, point| scratch.gather_through(links, point, enough, allowed);
    if let Origin::Point(start) = origin {
        scratch.start(links);
        if allowed.contains(start) {
            scratch.visit(start);
        }
        gather(scratch, start);
    } else {
        scratch.begin(links, origin);
    }
    if scratch.compared() < NEAR_MIN {
        return None;
    }
    Some(sorted_walk(links, scorer, ef, ending, scratch, gather, nth))
}
