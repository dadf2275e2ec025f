//! A traversal that pauses until the other graphs of its table have come near the query too.
//!
//! Each of many graphs holds few of the k results, but a traversal on its own has to find and rerank k rows. Here every graph
//! first expands only the candidates for its expected share. The best candidates of all graphs then give a cutoff close to the
//! final k-th row, and each traversal resumes [within that cutoff](super::within_cutoff).

use super::plan::paused_reach;
use super::rerank::Lowers;
use super::rows::{AllowedNodes, NodeRows};
use super::saved::{Kind, SavedTraversals};
use super::scalar_pruner::ScalarPruner;
use super::scorers::{ProductScorer, Scorer};
use super::scratch::{Origin, SavedWalk, Scratch};
use super::search::{
    HIDDEN_BY_NIBBLES_MAX, HIDDEN_MAX, SearchRequest, high_nibble_scorer, lowers_of, lowest_level, merge,
    nearest_outliers, only_nodes, origin, reranked, whole_code_scorer,
};
use super::sketch::answers;
use super::walk::{Candidate, Ending, beam_onward};
use super::within_cutoff::{Reach, beam_within_cutoff};
use super::{HnswGraph, NodesCoder, SearchAids};
use crate::read_ahead::ReadAhead;
use crate::scorer::RowScorer;
use crate::{Effort, Expected, Metric, Neighbor, RowSet, SearchOutcome, Strategy, TopK, VectorColumn};

/// The state of a traversal of one graph.
#[derive(Debug)]
pub struct PausedTraversal {
    walk: SavedWalk,
    /// The nodes that were compared before the pause.
    visited: u64,
    reach: Reach,
    expected: Expected,
    replaces_scan: bool,
    /// The nearest allowed rows so far, with the scores of their codes.
    estimated: Vec<Neighbor>,
    /// The rows that were compared in full for the common cutoff.
    compared: Vec<Neighbor>,
}

/// The rows that are compared in full for the common cutoff. The codes do not tell exactly which k are the nearest.
fn rows_for_cutoff(k: usize) -> usize {
    k + k / 2 + 1
}

impl PausedTraversal {
    /// Begins a traversal. The cutoff of `effort` has the rows that are expected to pass in all graphs, and its score is ignored.
    /// Returns `None` if the graph cannot be searched in this way, or if another strategy costs less.
    pub fn begin(
        (graph, vectors): (&HnswGraph, &VectorColumn),
        query: &[f32],
        k: usize,
        effort: Effort,
        (allowed, saved): (Option<&RowSet>, Option<&SavedTraversals>),
    ) -> Option<PausedTraversal> {
        let aids = SearchAids { saved, gathered: None };
        let request = SearchRequest { vectors, query, k, effort, allowed, aids };
        let plan = request.plan(graph);
        let reach =
            paused_reach(&graph.file.header, &plan, k, effort).filter(|_| answers(graph, vectors, query))?;
        with_coarsest_codes(graph, query, |scorer, _, _| {
            let (mut scratch, rows) = (Scratch::recording_if(true), NodeRows::of(&graph.file));
            scratch.forget_comparisons();
            let (links, earlier) = (lowest_level(graph), request.earlier(kind(scorer)));
            let start = origin(&graph.file, scorer, earlier.as_deref(), &mut scratch)?;
            scratch.begin(&links, start);
            // No node beats this cutoff, so the traversal stops after `looked_from` candidates.
            let ending =
                Ending { cutoff: f32::NEG_INFINITY, looked_from: reach.least + reach.nearer, ..Ending::LAST };
            let found = beam_onward(&links, scorer, reach.most, ending, &mut scratch);
            let rows_of = |found: &Candidate| {
                let score = found.score() + scorer.left_out;
                rows.of_node(found.point()).iter().map(move |row| Neighbor { row, score })
            };
            let passes = |it: &Neighbor| {
                allowed.is_none_or(|allowed| allowed.contains(it.row)) && vectors.is_present(it.row)
            };
            let estimated = found.iter().flat_map(rows_of).filter(passes).take(rows_for_cutoff(k)).collect();
            let (walk, visited) = (scratch.save(), scratch.compared_in_all());
            let (expected, replaces_scan) = (plan.expected, plan.exact);
            Some(PausedTraversal {
                walk,
                visited,
                reach,
                expected,
                replaces_scan,
                estimated,
                compared: Vec::new(),
            })
        })
    }

    /// Compares the best candidates of all traversals in full, and returns the score of the k-th if there are so many.
    pub fn common_cutoff(
        traversals: &mut [(&mut PausedTraversal, &VectorColumn)],
        metric: Metric,
        query: &[f32],
        k: usize,
    ) -> Option<f32> {
        let mut best: Vec<(usize, Neighbor)> = Vec::new();
        for (at, (traversal, _)) in traversals.iter().enumerate() {
            best.extend(traversal.estimated.iter().map(|it| (at, *it)));
        }
        best.sort_by(|(_, a), (_, b)| crate::compare_scores(a.score, b.score));
        best.truncate(rows_for_cutoff(k));
        best.sort_by_key(|(at, _)| *at);
        let request = |rows: &[(usize, Neighbor)]| {
            let reads = ReadAhead::new(traversals[rows[0].0].1);
            reads.request(rows.iter().map(|(_, it)| it.row));
            reads
        };
        let _reads: Vec<_> = best.chunk_by(|a, b| a.0 == b.0).map(request).collect();
        let mut top = TopK::new(k);
        for (at, Neighbor { row, .. }) in best {
            let (traversal, vectors) = &mut traversals[at];
            let score = RowScorer::new(vectors, metric, query).score(row);
            traversal.compared.push(Neighbor { row, score });
            top.push(score, (at, row));
        }
        top.bound()
    }

    /// Whether most of the best candidates are in this graph, as in a table that was loaded by topic.
    pub fn has_most_results(&self, k: usize) -> bool {
        2 * self.compared.len() > rows_for_cutoff(k)
    }

    /// Finds the allowed rows that are nearer than the cutoff of `effort`. The other arguments are those of [`Self::begin`].
    /// Returns `None` if the graph has to be searched anew: there is no cutoff, far more nodes than expected are that near, or its
    /// codes are too coarse around the query.
    pub fn resume(
        &self,
        (graph, vectors): (&HnswGraph, &VectorColumn),
        query: &[f32],
        k: usize,
        effort: Effort,
        (allowed, saved): (Option<&RowSet>, Option<&SavedTraversals>),
    ) -> Option<SearchOutcome> {
        let aids = SearchAids { saved, gathered: None };
        let (request, cutoff) =
            (SearchRequest { vectors, query, k, effort, allowed, aids }, effort.cutoff?.score);
        with_coarsest_codes(graph, query, |scorer, lowers, hidden_max| {
            let (mut scratch, links) = (request.scratch(), lowest_level(graph));
            scratch.forget_comparisons();
            scratch.begin(&links, Origin::Earlier(&self.walk));
            let nodes = allowed.map(|allowed| AllowedNodes::new(allowed, NodeRows::of(&graph.file)));
            let keep = |node| nodes.as_ref().is_none_or(|nodes| nodes.contains(node));
            let found =
                beam_within_cutoff(&links, (scorer, lowers), (cutoff, self.reach), keep, &mut scratch)?;
            let (mut neighbors, hidden) = reranked(graph, &request, (found, scorer), Some(lowers));
            if self.replaces_scan {
                merge(&mut neighbors, nearest_outliers(graph, &request), k);
            }
            let strategy = if request.is_everything() { Strategy::Graph } else { Strategy::FilteredGraph };
            let expected = (!request.is_everything()).then_some(self.expected);
            request.save(kind(scorer), &scratch);
            let visited = scratch.compared_in_all();
            (hidden <= hidden_max).then_some(SearchOutcome { neighbors, visited, strategy, expected })
        })
    }

    /// Adds the work before the pause to the graph's outcome. The rows from which the cutoff comes must be among the results,
    /// because the other graphs leave out what is farther.
    pub fn add_to(&self, outcome: &mut SearchOutcome, k: usize) {
        outcome.visited += self.visited;
        merge(&mut outcome.neighbors, self.compared.clone(), k);
    }
}

fn kind(scorer: &impl Scorer) -> Kind {
    Kind { precision: scorer.precision(), is_two_hop: false }
}

/// Calls `traverse` with the scorer of the graph's high nibbles or one-byte codes, its lower bounds, and the share of the results
/// that it may hide.
fn with_coarsest_codes<T>(
    graph: &HnswGraph,
    query: &[f32],
    traverse: impl FnOnce(&ProductScorer<'_>, Lowers<'_>, f32) -> Option<T>,
) -> Option<T> {
    let NodesCoder::Scalar(whole, upper) = &graph.coder else { return None };
    let (mut prepared, mut rounded, errors) = (Vec::new(), Vec::new(), graph.file.code_errors());
    whole.prepare(query, &mut prepared);
    if let Some(upper) = upper {
        let (scorer, error) = high_nibble_scorer(graph, upper, &prepared, &mut rounded);
        return traverse(&scorer, &|found, to| scorer.lowers(error, found, to), HIDDEN_BY_NIBBLES_MAX);
    }
    if graph.metric() == Metric::L1 || errors.is_empty() {
        return None;
    }
    let (scorer, unit) = whole_code_scorer(graph, whole, &prepared, &mut rounded);
    let rounded = (scorer.query.into(), unit);
    let pruner =
        ScalarPruner::new(graph.metric(), whole, scorer.codes, errors, &prepared, rounded, only_nodes);
    traverse(&scorer, &|found, to| lowers_of(&pruner, found, to), HIDDEN_MAX)
}
