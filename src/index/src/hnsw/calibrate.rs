//! Measures how much wider a beam over coarse codes has to be to match the recall of one over full vectors. The build does this
//! once, with a sample of the graph's own nodes as queries.

use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, FrozenLinks, beam};
use std::collections::HashSet;

/// The number of nodes that serve as queries.
const SAMPLE: u32 = 200;
/// The size of the beam whose results serve as the ground truth.
const TRUTH_EF: usize = 256;
/// The measured pairs of k and `ef`, where `ef` is for full vectors. A small beam needs a larger factor than a large one, and a
/// beam that is barely larger than k cannot afford to lose any result.
const MEASURED: [(usize, usize); 3] = [(10, 24), (10, 96), (80, 96)];
/// The widths to try, in ascending order. The last one is used if none is enough.
const WIDTHS: [f32; 12] = [1.0, 1.2, 1.4, 1.7, 2.0, 2.5, 3.0, 4.0, 5.0, 6.5, 8.0, 12.0];
/// A safety factor for the measured width, because the sample is small and nodes are easier queries than other vectors.
const MARGIN: f32 = 1.1;

/// The factors by which beams over codes have to be wider.
pub(super) type Widths = [f32; MEASURED.len()];

/// Returns the factor for the number of candidates at each of [`MEASURED`]. `full` and `coded` return a scorer that has the given
/// node as its query.
pub(super) fn widths<F: Scorer, C: Scorer>(
    links: &FrozenLinks<'_>,
    entry: u32,
    full: impl Fn(u32) -> F,
    coded: impl Fn(u32) -> C,
) -> Widths {
    let nodes = links.points;
    if nodes == 0 {
        return [1.0; MEASURED.len()];
    }
    let mut scratch = Scratch::take();
    let count = SAMPLE.min(nodes);
    let sample = (0..count).map(|at| (u64::from(at) * u64::from(nodes) / u64::from(count)) as u32);
    let asked: Vec<(u32, Vec<u32>)> = sample
        .map(|node| {
            let nearest = beam(links, &full(node), &[entry], TRUTH_EF, Ending::LAST, &mut scratch).iter();
            // Any traversal finds the node itself, so it does not count.
            (node, nearest.map(|found| found.point()).filter(|found| *found != node).collect())
        })
        .collect();
    MEASURED.map(|(k, ef)| {
        let hits = |found: &[Candidate], nearest: &[u32]| {
            let truth: HashSet<u32> = nearest.iter().take(k).copied().collect();
            found.iter().filter(|found| truth.contains(&found.point())).count()
        };
        let mut wanted = 0;
        for (node, nearest) in &asked {
            wanted += hits(beam(links, &full(*node), &[entry], ef, Ending::LAST, &mut scratch), nearest);
        }
        let mut is_enough = |width: f32| {
            let mut found = 0;
            for (node, nearest) in &asked {
                found += hits(
                    beam(links, &coded(*node), &[entry], wider(ef, width), Ending::LAST, &mut scratch),
                    nearest,
                );
            }
            found >= wanted
        };
        MARGIN * WIDTHS.into_iter().find(|width| is_enough(*width)).unwrap_or(WIDTHS[WIDTHS.len() - 1])
    })
}

/// Returns the number of candidates over codes that matches `ef` over full vectors in a search for `k` rows. Between the measured
/// points, the width is interpolated by the logarithm of `ef`.
pub(super) fn widened(k: usize, ef: usize, widths: Widths) -> usize {
    let [few, many, most] = widths;
    let logarithm = |ef: usize| (ef.max(1) as f32).ln();
    let [start, end] = [MEASURED[0].1, MEASURED[1].1].map(logarithm);
    let place = ((logarithm(ef) - start) / (end - start)).clamp(0.0, 1.0);
    let (all, of) = MEASURED[2];
    wider(ef, few + (many - few) * place).max(wider(k, most * of as f32 / all as f32))
}

fn wider(ef: usize, width: f32) -> usize {
    (ef as f32 * width).ceil() as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn widths_between_and_beyond_the_measured() {
        let widths = [3.0, 2.0, 2.5];
        assert_eq!(widened(10, 10, widths), 30);
        assert_eq!(widened(10, 24, widths), 72);
        assert_eq!(widened(10, 48, widths), 120);
        assert_eq!(widened(10, 400, widths), 800);
        assert_eq!(widened(400, 400, widths), 1200);
    }
}
