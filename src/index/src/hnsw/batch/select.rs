//! Selects a node's links from its candidates, so that they lead in different directions.

use super::points::Points;
use crate::hnsw::grow::Distances;
use crate::hnsw::walk::Candidate;

/// A link covers a candidate only if it is nearer by this factor. Otherwise the near-duplicates of a node would cover all
/// candidates.
const SLACK: f32 = 1.02;
/// The codes of this many candidates are prefetched ahead of the current one.
const AHEAD: usize = 4;

/// Moves up to `most` candidates to the front, and returns their number. The candidates are sorted, and both parts stay so.
/// To continue an earlier call, `selected` is its result and `seen` is the number of candidates that it had.
///
/// A candidate is passed over if a selected one is nearer to it than the node is.
pub(super) fn select(
    points: &Points,
    candidates: &mut [Candidate],
    mut selected: usize,
    seen: usize,
    most: usize,
) -> usize {
    candidates.iter().skip(seen).take(AHEAD).for_each(|next| points.prefetch(next.point()));
    for at in seen..candidates.len() {
        if selected == most {
            break;
        }
        if let Some(next) = candidates.get(at + AHEAD) {
            points.prefetch(next.point());
        }
        let (point, limit) = (candidates[at].point(), candidates[at].score() / SLACK);
        let is_covered = candidates[..selected].chunks(4).any(|others| {
            let other = |at: usize| others[at.min(others.len() - 1)].point();
            let [a, b, c, d] = points.four([other(0), other(1), other(2), other(3)], point);
            (a < limit) | (b < limit) | (c < limit) | (d < limit)
        });
        if !is_covered {
            candidates[selected..=at].rotate_right(1);
            selected += 1;
        }
    }
    selected
}
