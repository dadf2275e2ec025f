//! The entry points for searching one segment: by an exact scan or through its index, with or without a filter. A search uses
//! the cheapest strategy, and does not return fewer rows than it should.

use crate::bound_pruning::{allowed_rows, for_each_ahead, within};
use crate::scorer::RowScorer;
use crate::{
    CodedQuery, Effort, Metric, Neighbor, RowCodes, RowSet, TopK, VectorColumn, VectorIndex, compare_scores,
};
use std::fmt;
use std::ops::Bound;

/// How an answer was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Strategy {
    /// Every allowed row was compared.
    Exact,
    /// The code of every allowed row was read, and the rows that the codes did not exclude were compared. This is also exact.
    ExactByCodes,
    /// The graph was traversed.
    Graph,
    /// The graph was traversed, and only allowed rows were kept.
    FilteredGraph,
    /// The nearest lists were scanned.
    Lists,
    /// Lists were scanned for allowed rows.
    FilteredLists,
    /// Inverted lists were added up, which is exact.
    Inverted,
    /// Every allowed row was scored by the high nibbles of its code, and the nearest ones were compared.
    CodeScan,
}

impl Strategy {
    /// All strategies, in the order of their numbers.
    pub const ALL: [Strategy; 8] = [
        Strategy::Exact,
        Strategy::ExactByCodes,
        Strategy::Graph,
        Strategy::FilteredGraph,
        Strategy::Lists,
        Strategy::FilteredLists,
        Strategy::Inverted,
        Strategy::CodeScan,
    ];
}

impl fmt::Display for Strategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Strategy::Exact => "exact",
            Strategy::ExactByCodes => "exact by codes",
            Strategy::Graph => "graph",
            Strategy::FilteredGraph => "filtered graph",
            Strategy::Lists => "lists",
            Strategy::FilteredLists => "filtered lists",
            Strategy::Inverted => "inverted lists",
            Strategy::CodeScan => "scan of codes",
        })
    }
}

/// The nearest rows of one segment, and the cost of finding them.
#[derive(Clone, Debug)]
pub struct SearchOutcome {
    /// Ascending by score, then by row; scores are exact.
    pub neighbors: Vec<Neighbor>,
    /// Vectors compared with the query.
    pub visited: u64,
    /// How they were found.
    pub strategy: Strategy,
    /// The cost estimates that decided the strategy, if there was a filter and a graph.
    pub expected: Option<Expected>,
}

/// The expected costs of the two strategies, in comparisons of a graph node with the query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The cost of a traversal, if the allowed rows are distributed at random.
    pub walk: u64,
    /// The cost of scanning every allowed row, with or without codes.
    pub exact: u64,
}

/// Finds the `k` nearest of the rows that are allowed (`None`: all) and not NULL. Returns as many as there are
/// when there are fewer than `k`. Without an index for this metric, or when `force_exact`, the answer is exact.
#[allow(clippy::too_many_arguments)] // each is one part of the question; a struct would only rename them
pub fn search_segment(
    vectors: &VectorColumn,
    index: Option<&VectorIndex>,
    metric: Metric,
    query: &[f32],
    k: usize,
    effort: Effort,
    allowed: Option<&RowSet>,
    force_exact: bool,
) -> SearchOutcome {
    match index
        .filter(|index| !force_exact && index.metric() == Some(metric) && index.rows() == vectors.rows())
    {
        Some(index) => index.search(metric, vectors, query, k, effort, allowed),
        None => exact_outcome(vectors, metric, query, k, allowed),
    }
}

/// Finds all of the allowed rows (`None`: all) that are not NULL and whose distance from the query, as SQL shows it, is inside
/// `radius`: ascending by score, then by row. Exact; an index for this metric that has codes makes it quicker.
pub fn range_segment(
    vectors: &VectorColumn,
    index: Option<&VectorIndex>,
    metric: Metric,
    query: &[f32],
    radius: Bound<f64>,
    allowed: Option<&RowSet>,
) -> Vec<Neighbor> {
    if query.len() != usize::from(vectors.dim()) {
        return Vec::new();
    }
    let graph = match index {
        Some(VectorIndex::Hnsw(graph)) if graph.metric() == metric && graph.rows() == vectors.rows() => {
            Some(graph)
        }
        _ => None,
    };
    let sketch = graph.and_then(|graph| graph.sketch(vectors, query));
    let mut found = within(sketch.as_ref(), vectors, metric, query, radius, allowed);
    found.sort_unstable_by(|a, b| compare_scores(a.score, b.score).then(a.row.cmp(&b.row)));
    found
}

/// Compares the query with every allowed row: the `k` nearest, ascending by score, then by row.
pub fn exact_search(
    vectors: &VectorColumn,
    metric: Metric,
    query: &[f32],
    k: usize,
    allowed: Option<&RowSet>,
) -> Vec<Neighbor> {
    exact_outcome(vectors, metric, query, k, allowed).neighbors
}

/// As [`exact_search`], for rows that have codes. Rows that are farther than `cutoff` may be left out.
pub fn sifted_search(
    vectors: &VectorColumn,
    (codes, asked): (&RowCodes, &CodedQuery),
    (metric, query): (Metric, &[f32]),
    k: usize,
    allowed: Option<&RowSet>,
    cutoff: Option<f32>,
) -> SearchOutcome {
    let mut top = TopK::new(k);
    let asked_rows = RowScorer::new(vectors, metric, query);
    let bound = cutoff.unwrap_or(f32::INFINITY);
    let mut compared = 0;
    let looked_at = codes.sift(asked, allowed_rows(vectors, allowed), bound, |row| {
        compared += 1;
        top.push(asked_rows.score(row), row);
        top.bound().map_or(bound, |farthest| farthest.min(bound))
    });
    SearchOutcome {
        neighbors: top.into_neighbors(),
        visited: looked_at + compared,
        strategy: Strategy::ExactByCodes,
        expected: None,
    }
}

/// [`exact_search`], with the number of rows compared.
pub(crate) fn exact_outcome(
    vectors: &VectorColumn,
    metric: Metric,
    query: &[f32],
    k: usize,
    allowed: Option<&RowSet>,
) -> SearchOutcome {
    let mut top = TopK::new(k);
    let mut visited = 0;
    if query.len() == usize::from(vectors.dim()) && k > 0 {
        let asked = RowScorer::new(vectors, metric, query);
        let mut compare = |row: u32| {
            visited += 1;
            top.push(asked.score(row), row);
        };
        match allowed {
            None => allowed_rows(vectors, None).for_each(&mut compare),
            Some(_) => {
                for_each_ahead(allowed_rows(vectors, allowed), |row| asked.prefetch(row), compare);
            }
        }
    }
    SearchOutcome { neighbors: top.into_neighbors(), visited, strategy: Strategy::Exact, expected: None }
}
