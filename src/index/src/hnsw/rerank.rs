//! Compares the candidates of a traversal with the query by their full vectors.

use super::code_errors::CodeErrors;
use super::rows::NodeRows;
use super::scorers::Scorer;
use super::search::SearchRequest;
use super::walk::Candidate;
use crate::bound_pruning::BLOCK;
use crate::read_ahead::ReadAhead;
use crate::scorer::RowScorer;
use crate::{Metric, Neighbor, TopK};

/// Vectors are prefetched this many candidates ahead.
const AHEAD: usize = 2;

/// Writes lower bounds for the scores of up to [`BLOCK`] candidates.
pub(super) type Lowers<'a> = &'a dyn Fn(&[Candidate], &mut [f64; BLOCK]);

/// Returns the best k rows of the candidates, and the errors of the scores that `scorer` gave them. The candidates come nearest
/// first, so the lower bounds exclude most of them once there are k rows.
pub(super) fn rerank(
    request: &SearchRequest<'_>,
    metric: Metric,
    (found, scorer): (&[Candidate], &impl Scorer),
    rows: &NodeRows<'_>,
    lowers: Option<Lowers<'_>>,
) -> (Vec<Neighbor>, CodeErrors) {
    let cutoff = request.effort.cutoff.map(|cutoff| cutoff.score);
    let vectors = request.vectors;
    let asked = RowScorer::new(vectors, metric, request.query);
    let (mut top, mut errors) = (TopK::new(request.k), CodeErrors::default());
    let mut known = [f64::NEG_INFINITY; BLOCK];
    // No bound can exclude the first k candidates, unless other segments supply one.
    let unlimited = if cutoff.is_some() { 0 } else { request.k.min(found.len()) };
    let reads = ReadAhead::new(vectors);
    let is_allowed =
        |row: &u32| request.allowed.is_none_or(|allowed| allowed.contains(*row)) && vectors.is_present(*row);
    let row_of = |candidate: &Candidate| rows.of_node(candidate.point()).iter().find(is_allowed);
    reads.request(found[..if lowers.is_some() { unlimited } else { found.len() }].iter().filter_map(row_of));
    found[..unlimited.min(AHEAD)].iter().filter_map(row_of).for_each(|row| asked.prefetch(row));
    for (at, candidate) in found.iter().enumerate() {
        let bound = top.bound().into_iter().chain(cutoff).reduce(f32::min);
        let is_excluded = |lower: &f64| bound.is_some_and(|bound| *lower > f64::from(bound));
        let turn = at.checked_sub(unlimited).map(|turn| turn % BLOCK);
        if let (Some(lowers), Some(turn)) = (lowers, turn) {
            if turn == 0 {
                lowers(&found[at..found.len().min(at + BLOCK)], &mut known);
                let remaining = found[at..].iter().zip(&known).filter(|(_, lower)| !is_excluded(lower));
                reads.request(remaining.filter_map(|(candidate, _)| row_of(candidate)));
            }
            if is_excluded(&known[turn]) {
                continue;
            }
        }
        if !turn.and_then(|turn| known.get(turn + AHEAD)).is_some_and(is_excluded)
            && let Some(row) = found.get(at + AHEAD).and_then(|ahead| rows.of_node(ahead.point()).first())
        {
            asked.prefetch(row);
        }
        // All rows of a node have the same vector.
        let mut score = None;
        for row in rows.of_node(candidate.point()).iter().filter(is_allowed) {
            top.push(*score.get_or_insert_with(|| asked.score(row)), row);
        }
        if let Some(score) = score {
            errors.add(candidate.score(), scorer.limit(score));
        }
    }
    (top.into_neighbors(), errors)
}
