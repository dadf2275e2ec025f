//! Makes up for the weakness of a graph under the inner product of vectors of different lengths. Nearly all of its links lead to
//! the very longest vectors, so a traversal misses some of the next ones, and most results behind those, however wide it is.
//!
//! Each search therefore also scores the longest vectors. A search scans the segment if it needs results from a depth that the
//! two do not reach, because it wants many rows, or because a filter or a deletion has removed the first ones.

use super::HnswGraph;
use super::format::Section;
use super::rows::NodeRows;
use super::scorers::FullScorer;
use super::scratch::Scratch;
use super::sketch::{Certainty, sketch};
use super::walk::{Ending, FrozenLinks, beam};
use crate::bound_pruning::pruned_outcome;
use crate::scorer::RowScorer;
use crate::segment::exact_outcome;
use crate::{Metric, TopK, VectorColumn, distance};
use std::collections::HashSet;

/// Every graph is trusted to this depth, so that a search for a few rows never waits for a measurement.
pub(super) const TRUSTED: usize = 16;
/// A graph that is reliable to this depth is trusted beyond it.
const MEASURED: usize = 512;
/// The number of stored vectors that serve as queries.
const QUERIES: u64 = 12;
/// A traversal keeps about this many candidates behind its last result by default.
const SPARE: usize = 48;
/// The share of the rows between a depth and its double that a traversal has to find.
const RECALL_MIN: f64 = 0.9;
/// The least number of longest vectors that a search scores. A large graph has the square root of its nodes.
const LONGEST_MIN: usize = 128;
/// The lengths count as skewed if the squares of all longest vectors exceed the mean square by this factor.
const SKEW_MIN: f64 = 1.5;

/// The longest vectors of a graph.
#[derive(Debug)]
pub(super) struct Longest {
    nodes: Vec<u32>,
    /// Without skew, a traversal misses rows as it does under any metric, and `hnsw.ef_search` is the remedy.
    is_skewed: bool,
}

fn longest<'g>(graph: &'g HnswGraph, vectors: &VectorColumn) -> Option<&'g Longest> {
    let find = || {
        let (rows, mut buffer, mut sum) = (NodeRows::of(&graph.file), Vec::new(), 0.0);
        let mut longest = TopK::new(LONGEST_MIN.max(graph.nodes().isqrt() as usize));
        for node in 0..graph.nodes() {
            let vector = vectors.widened(rows.of_node(node).first().unwrap_or(node), &mut buffer);
            let square = distance::dot(vector, vector);
            sum += f64::from(square);
            longest.push(-square, node);
        }
        // One enormous vector raises the mean, and is skew too.
        let (least, mean) = (-f64::from(longest.bound().unwrap_or(0.0)), sum / f64::from(graph.nodes()));
        let nodes = longest.into_sorted().into_iter().map(|(_, node)| node).collect();
        Longest { nodes, is_skewed: least > SKEW_MIN * mean || least < mean }
    };
    (graph.metric() == Metric::InnerProduct && graph.file.header.length == 0.0)
        .then(|| graph.longest.get_or_init(find))
}

/// The nodes that a search scores besides those of its traversal.
pub(super) fn longest_nodes<'g>(graph: &'g HnswGraph, vectors: &VectorColumn) -> &'g [u32] {
    longest(graph, vectors).map_or(&[], |longest| &longest.nodes)
}

/// Whether traversals miss too many of the nearest nodes up to a depth. `depth` is evaluated only for a graph that may do so.
pub(super) fn is_out_of_reach(
    graph: &HnswGraph,
    vectors: &VectorColumn,
    depth: impl FnOnce() -> usize,
) -> bool {
    longest(graph, vectors).is_some_and(|longest| longest.is_skewed) && {
        let depth = depth();
        depth > TRUSTED && depth > *graph.reliable_depth.get_or_init(|| measure(graph, vectors))
    }
}

/// The depth from which traversals of the default width miss too many rows.
fn measure(graph: &HnswGraph, vectors: &VectorColumn) -> usize {
    const BANDS: usize = (MEASURED / TRUSTED).ilog2() as usize;
    let (header, rows) = (&graph.file.header, NodeRows::of(&graph.file));
    let links = graph.file.numbers(Section::Links);
    let links = FrozenLinks { links, degree: header.degree(), points: header.nodes };
    let row = |node: u32| rows.of_node(node).first().unwrap_or(node);
    let (mut found, mut all, mut buffer, mut scratch) = ([0; BANDS], [0; BANDS], Vec::new(), Scratch::take());
    for node in (0..QUERIES).map(|at| (at * u64::from(header.nodes) / QUERIES) as u32) {
        let query = vectors.widened(row(node), &mut buffer);
        let nearest = match sketch(graph, vectors, query, Certainty::Likely) {
            Some(sketch) => pruned_outcome(&sketch, vectors, graph.metric(), query, MEASURED, None, None),
            None => exact_outcome(vectors, graph.metric(), query, MEASURED, None),
        };
        let scorer = FullScorer { asked: RowScorer::new(vectors, graph.metric(), query), row };
        for band in 0..BANDS {
            let depth = TRUSTED << band;
            let reached =
                beam(&links, &scorer, &[node], 2 * depth + SPARE, Ending::LAST, &mut scratch).iter();
            let reached = reached.map(|it| it.point()).chain(longest_nodes(graph, vectors).iter().copied());
            let reached: HashSet<u32> =
                reached.flat_map(|node| rows.of_node(node).iter().take(MEASURED)).collect();
            let wanted = nearest.neighbors.iter().skip(depth).take(depth);
            all[band] += wanted.len();
            found[band] += wanted.filter(|neighbor| reached.contains(&neighbor.row)).count();
        }
    }
    let is_missed = |band: &usize| (found[*band] as f64) < RECALL_MIN * all[*band] as f64;
    (0..BANDS).find(is_missed).map_or(usize::MAX, |band| TRUSTED << band)
}
