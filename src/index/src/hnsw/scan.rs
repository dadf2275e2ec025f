//! Finds the nearest of some nodes by scoring all of them, where a filter leaves too few for a traversal.

use super::scorers::Scorer;
use super::walk::Candidate;

/// Nodes are collected in batches of this many, so that their codes can be prefetched.
const BATCH_NODES: usize = 512;
const PREFETCH_DISTANCE: usize = 12;

/// Returns the `count` nearest nodes, the nearest first. A node may be given several times.
pub(super) fn nearest_nodes(
    scorer: &impl Scorer,
    mut nodes: impl Iterator<Item = u32>,
    count: usize,
) -> Vec<Candidate> {
    let (mut nearest, mut limit) = (Vec::with_capacity(2 * count), Candidate::LAST);
    let mut batch = Vec::with_capacity(BATCH_NODES);
    loop {
        batch.clear();
        batch.extend(nodes.by_ref().take(BATCH_NODES));
        let Some(last) = batch.last().copied() else { break };
        batch.resize(batch.len().next_multiple_of(4), last);
        batch.iter().take(PREFETCH_DISTANCE).for_each(|node| scorer.prefetch(*node));
        for (number, four) in batch.as_chunks::<4>().0.iter().enumerate() {
            let ahead = 4 * number + PREFETCH_DISTANCE;
            for node in batch.get(ahead..ahead + 4).unwrap_or_default() {
                scorer.prefetch(*node);
            }
            for (node, score) in four.iter().zip(scorer.scores(*four)) {
                let candidate = Candidate::new(score, *node);
                if candidate < limit {
                    nearest.push(candidate);
                }
            }
            if nearest.len() >= 2 * count {
                limit = keep_nearest(&mut nearest, count);
            }
        }
    }
    keep_nearest(&mut nearest, count);
    nearest
}

/// Keeps the first `count` distinct candidates, and returns the bound that a further one has to beat.
fn keep_nearest(candidates: &mut Vec<Candidate>, count: usize) -> Candidate {
    candidates.sort_unstable();
    candidates.dedup();
    candidates.truncate(count);
    candidates.get(count - 1).copied().unwrap_or(Candidate::LAST)
}
