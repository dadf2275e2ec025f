//! Finds the nearest of some nodes by scoring all of them, where a filter leaves too few for a traversal.

use super::scorers::Scorer;
use super::walk::Candidate;

/// A node waits for its code while this many groups of four are scored.
const WAITING_GROUPS: usize = 4;

/// Returns the `count` nearest nodes, the nearest first. A node may be given several times.
pub(super) fn nearest_nodes(
    scorer: &impl Scorer,
    nodes: impl Iterator<Item = u32>,
    count: usize,
) -> Vec<Candidate> {
    let (mut nearest, mut limit) = (Vec::with_capacity(2 * count), Candidate::LAST);
    let (mut waiting, mut taken) = ([[0; 4]; WAITING_GROUPS], 0);
    // Each prefetch follows the work of finding its node, so that this work overlaps with the latency of memory.
    nodes.for_each(|node| {
        scorer.prefetch(node);
        let four = &mut waiting[taken / 4 % WAITING_GROUPS];
        if taken % 4 == 0 && taken >= 4 * WAITING_GROUPS {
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
        four[taken % 4] = node;
        taken += 1;
    });
    let rest = waiting.as_flattened().iter().take(taken);
    nearest.extend(rest.map(|node| Candidate::new(scorer.score(*node), *node)));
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

#[cfg(test)]
mod tests {
    use super::*;

    struct Scrambled;

    impl Scorer for Scrambled {
        fn score(&self, node: u32) -> f32 {
            (node * 37 % 101) as f32
        }

        fn prefetch(&self, _: u32) {}
    }

    #[test]
    fn every_node_is_scored_whatever_their_number() {
        for (end, count) in (1..70).flat_map(|end| [(end, 3), (end, 100)]) {
            let mut all: Vec<_> = (1..end).map(|node| Candidate::new(Scrambled.score(node), node)).collect();
            keep_nearest(&mut all, count);
            assert_eq!(nearest_nodes(&Scrambled, 1..end, count), all);
        }
    }
}
