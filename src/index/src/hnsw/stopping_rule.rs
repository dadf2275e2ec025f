//! Decides how far beyond its k nearest candidates a traversal continues.
//!
//! A fixed number of candidates is too many if the neighbours are close to the query, and too few if many nodes are almost as
//! near. Stopping at a multiple of the k-th distance gives a higher recall for the same number of comparisons (Al-Jazzazi et al.,
//! "Distance Adaptive Beam Search", 2025, arXiv 2505.15636). The multiple that corresponds to a number of candidates depends on
//! the vectors, so the build measures it.

use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, FrozenLinks, Links, beam};

/// The sample has one of this many nodes, and at most `SAMPLE_MAX`.
const SAMPLE_EVERY: u32 = 16;
const SAMPLE_MAX: u32 = 200;
/// The ranks of the two neighbours whose distances are compared.
const NEAR: usize = 10;
const FAR: usize = 40;
/// The least and the most candidates that a traversal expands, as multiples of `ef`. Queries may differ from the sampled vectors,
/// and may start in a distant cluster whose nodes are all equally far away. A minimum of half of `ef` loses recall there.
const LEAST: f64 = 0.75;
const MOST: usize = 3;
/// A larger beam is too slow to keep sorted, so only a larger `ef` raises this limit.
const SORTED_MAX: usize = 2048;

/// Below this recall, all nodes are about equally far apart, as random vectors are, and the graph gets no stopping rule.
const FOUND_LEAST: f64 = 0.95;
/// A larger graph gets more candidates for that test, because its size alone would make it fail.
const SMALL_GRAPH_NODES: f64 = 100_000.0;
/// The multiple of `ef` that a graph gets if its sample reaches a recall at the default `ef`. The more a graph misses, the
/// further it can fall behind pgvector's, which has more links.
const WIDTHS: [(f64, f32); 4] = [(0.985, 1.0), (0.95, 1.2), (0.8, 1.4), (0.0, 1.7)];
/// The multiple for a graph without a stopping rule, which does not adapt to harder queries.
const FIXED_WIDTH: f32 = 1.4;

/// The measurements around a sample of a graph's nodes.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    /// The exponent with which a neighbour's distance grows with its rank, for the whole graph. It is 0 if it is unknown.
    pub(super) growth: f32,
    /// The factor by which traversals multiply `ef`.
    pub(super) width: f32,
    pub(super) sample: Vec<Neighbourhood>,
}

/// A node and its nearest neighbours, the nearest first.
#[derive(Debug)]
pub(super) struct Neighbourhood {
    pub(super) node: u32,
    pub(super) near: Vec<Candidate>,
}

/// Measures how distances grow around the nodes of a graph, on average. `seen_from` returns a scorer that has the given node as
/// its query. Adding `left_out` to its scores must give distances or their squares.
pub(super) fn surroundings<S: Scorer>(
    links: &FrozenLinks<'_>,
    left_out: f32,
    seen_from: impl Fn(u32) -> S,
) -> Surroundings {
    let count = (links.points / SAMPLE_EVERY).min(SAMPLE_MAX);
    let mut scratch = Scratch::take();
    let mut around = |node: u32| -> Neighbourhood {
        // Spare candidates make the nearest ones reliable. From a distant start, a traversal could end among equally far nodes.
        let found = beam(links, &seen_from(node), &[node], FAR + FAR / 4, Ending::LAST, &mut scratch);
        Neighbourhood { node, near: found.iter().filter(|found| found.point() != node).copied().collect() }
    };
    let power = |around: &Neighbourhood| {
        let distance = |number: usize| around.near.get(number - 1).map(|near| near.score() + left_out);
        let (near, far) = (distance(NEAR)?, distance(FAR)?);
        let power = (far / near).ln() / (FAR as f32 / NEAR as f32).ln();
        // Repeated vectors give NaN or infinity, and inner products that are not distances can be negative.
        (near > 0.0 && power.is_finite()).then_some(f64::from(power))
    };
    let nodes = (0..count).map(|at| (u64::from(at) * u64::from(links.points) / u64::from(count)) as u32);
    let sample: Vec<Neighbourhood> = nodes.map(&mut around).collect();
    let powers: Vec<f64> = sample.iter().filter_map(power).collect();
    let growth = if powers.len() < count as usize / 2 || powers.is_empty() { 0.0 } else { common(&powers) };
    let ef = (2.0 * NEAR as f64 * (f64::from(links.points) / SMALL_GRAPH_NODES).max(1.0).sqrt()) as usize;
    let found = found_from_afar(&sample, |node, starts, scratch| {
        beam(links, &seen_from(node), starts, ef, Ending::LAST, scratch)
    });
    let growth = if found < FOUND_LEAST { 0.0 } else { growth };
    // The node is hidden, because a real query has no links of its own that lead to its neighbours.
    let ending =
        Ending { stopping_rule: Some(StoppingRule::new(growth, NEAR, FAR, left_out, 0.0)), ..Ending::LAST };
    let recall = found_from_afar(&sample, |node, starts, scratch| {
        beam(&Without { links, node }, &seen_from(node), starts, FAR, ending, scratch)
    });
    let width =
        WIDTHS.into_iter().find(|(least, _)| growth > 0.0 && recall >= *least).map_or(FIXED_WIDTH, |it| it.1);
    Surroundings { growth, width, sample }
}

/// A graph from which one node is missing.
struct Without<'a> {
    links: &'a FrozenLinks<'a>,
    node: u32,
}

impl Links for Without<'_> {
    fn points(&self) -> u32 {
        self.links.points
    }

    fn degree(&self) -> usize {
        self.links.degree
    }

    fn each(&self, point: u32, mut visit: impl FnMut(u32)) {
        self.links.each(point, |link| {
            if link != self.node {
                visit(link);
            }
        });
    }

    fn prefetch(&self, point: u32) {
        self.links.prefetch(point);
    }
}

/// The share of the sample's nearest neighbours that `walk` finds. It searches for a node, beginning at the other nodes of the
/// sample.
fn found_from_afar(
    sample: &[Neighbourhood],
    walk: impl for<'s> Fn(u32, &[u32], &'s mut Scratch) -> &'s [Candidate],
) -> f64 {
    let (mut found, mut wanted) = (0, 0);
    for Neighbourhood { node, near } in sample {
        let starts: Vec<u32> = sample.iter().map(|other| other.node).filter(|other| other != node).collect();
        let near = &near[..near.len().min(NEAR)];
        let mut scratch = Scratch::take();
        let walked = walk(*node, &starts, &mut scratch);
        found += near.iter().filter(|near| walked.iter().any(|it| it.point() == near.point())).count();
        wanted += near.len();
    }
    if wanted == 0 { 1.0 } else { found as f64 / wanted as f64 }
}

/// Returns the exponent at which traversals around the sampled nodes expand as many candidates in total as fixed beams would. It
/// is below the mean, because where distances hardly grow, a slightly larger radius holds many more nodes.
fn common(powers: &[f64]) -> f32 {
    let times = FAR as f64 / NEAR as f64;
    let candidates = |power: f64| -> f64 {
        let around = |own: &f64| times.powf(power / own.max(1e-3)).clamp(times * LEAST, times * MOST as f64);
        powers.iter().map(around).sum()
    };
    let (mut low, mut high) = (0.0, 1.0);
    for _ in 0..16 {
        let middle = (low + high) / 2.0;
        if candidates(middle) < times * powers.len() as f64 { low = middle } else { high = middle }
    }
    low as f32
}

/// Decides where a traversal for the k nearest nodes ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoppingRule {
    /// The rank of the neighbour whose distance sets the limit.
    pub(super) k: usize,
    /// The number of candidates that are expanded regardless of their distance.
    pub(super) least: usize,
    /// The maximum number of candidates in the beam.
    pub(super) most: usize,
    /// The number of candidates that are expanded if the rule does not apply.
    ef: usize,
    /// The limit, as a multiple of the k-th neighbour's distance.
    factor: f32,
    /// The offset that turns a score into a distance.
    left_out: f32,
    /// The distance below which the codes can hardly order the nodes.
    blurred: f32,
}

impl StoppingRule {
    /// Returns the rule for a traversal that expands `ef` candidates regardless of their distances.
    pub(super) fn none(ef: usize) -> StoppingRule {
        StoppingRule { k: usize::MAX, least: ef, most: ef, ef, factor: 1.0, left_out: 0.0, blurred: 0.0 }
    }

    /// Returns the rule for a traversal that expands `ef` candidates on average, if distances grow with the exponent `growth`.
    /// `left_out` is the offset that turns a score into a distance.
    pub(super) fn new(growth: f32, k: usize, ef: usize, left_out: f32, blurred: f32) -> StoppingRule {
        if growth <= 0.0 || k == 0 || k >= ef {
            return StoppingRule::none(ef);
        }
        StoppingRule {
            k,
            least: k.max((ef as f64 * LEAST) as usize),
            most: ef.max(SORTED_MAX.min(ef * MOST)),
            ef,
            factor: (ef as f32 / k as f32).powf(growth),
            left_out,
            blurred,
        }
    }

    /// Widens the rule for a traversal in which only `share` of the nodes are allowed, because the others also fill the beam.
    pub(super) fn among(self, share: f64) -> StoppingRule {
        let wider = |candidates: usize| (candidates as f64 / share.min(1.0)) as usize;
        let ef = wider(self.ef);
        StoppingRule { least: wider(self.least), most: wider(self.most).min(SORTED_MAX.max(ef)), ef, ..self }
    }

    /// Whether the rule can stop a traversal before its last candidate.
    pub(super) fn ends_early(&self) -> bool {
        self.k < usize::MAX
    }

    /// Returns the score beyond which no candidate is expanded, given the k-th neighbour's score. Returns `None` if the codes
    /// cannot order such near nodes. As many candidates as without a stopping rule must then be compared in full.
    #[inline(always)]
    pub(super) fn beyond(&self, kth: f32) -> Option<f32> {
        let distance = kth + self.left_out;
        (distance > self.blurred).then_some(distance * self.factor - self.left_out)
    }

    /// Returns the rule with a fixed number of candidates, which applies after `beyond` has returned `None`.
    pub(super) fn lifted(&self) -> StoppingRule {
        StoppingRule::none(self.ef)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_power_is_that_of_all_or_below_the_mean() {
        assert!((common(&[0.2; 50]) - 0.2).abs() < 1e-3);
        let mixed = common(&[[0.1; 25], [0.3; 25]].concat());
        assert!((0.1..0.18).contains(&mixed), "{mixed}");
    }

    #[test]
    fn as_far_as_so_many_candidates_reach() {
        // In a plane the n-th neighbour's squared distance grows as n does.
        let stopping_rule = StoppingRule::new(1.0, 10, 40, 5.0, 0.5);
        assert_eq!((stopping_rule.k, stopping_rule.least, stopping_rule.most), (10, 30, 120));
        assert_eq!(stopping_rule.beyond(1.0), Some(19.0), "four times as far, 5 being left out of both");
        assert_eq!(stopping_rule.beyond(-4.6), None, "nearer than codes can tell");
        assert_eq!((stopping_rule.lifted().least, stopping_rule.lifted().most), (40, 40));
        for none in [StoppingRule::new(0.0, 10, 40, 0.0, 0.0), StoppingRule::new(1.0, 40, 40, 0.0, 0.0)] {
            assert_eq!((none.least, none.most), (40, 40));
        }
        assert_eq!(StoppingRule::new(1.0, 10, 3000, 0.0, 0.0).most, 3000);
    }
}
