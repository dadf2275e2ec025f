//! Searches by the inner product of vectors whose lengths differ widely.

use super::*;

const ROWS: u32 = 12_000;
const DIM: usize = 64;
const QUERIES: u32 = 40;

/// Positive vectors with a long tail of lengths and of elements, as counts of words have.
fn counts(rng: &mut StdRng, rows: u32) -> Vec<Option<Vec<f32>>> {
    let vector = |_| {
        let length = rng.random_range(1e-6..1.0_f32).powf(-0.4);
        Some((0..DIM).map(|_| length * rng.random_range(1e-6..1.0_f32).ln().powi(2)).collect())
    };
    (0..rows).map(vector).collect()
}

#[test]
fn rows_behind_the_longest_vectors_are_found() {
    let mut rng = StdRng::seed_from_u64(5);
    let (vectors, queries) = (column(DIM, &counts(&mut rng, ROWS)), counts(&mut rng, QUERIES));
    let graph = build(&vectors, Metric::InnerProduct);
    for (removed, k) in [(0, 10), (0, 60), (100, 10), (600, 10)] {
        let mut sum = 0.0;
        for query in queries.iter().flatten() {
            let nearest = exact_search(&vectors, Metric::InnerProduct, query, removed + k, None);
            let first: HashSet<u32> = nearest[..removed].iter().map(|neighbor| neighbor.row).collect();
            let allowed = RowSet::from_fn(ROWS, |row| !first.contains(&row));
            let outcome = graph.search(&vectors, query, k, Effort::new(40, 1), Some(&allowed));
            sum += recall(&outcome.neighbors, &nearest[removed..]);
            // A search for a few rows does not wait for a measurement.
            assert!(
                (removed, k) != (0, 10)
                    || outcome.strategy == Strategy::Graph && graph.reliable_depth.get().is_none()
            );
        }
        let recall = sum / f64::from(QUERIES);
        assert!(recall >= if removed + k == 10 { 0.98 } else { 0.9 }, "{k} after {removed}: {recall}");
    }
    assert!(graph.reliable_depth.get().is_some_and(|depth| *depth < 600), "{:?}", graph.reliable_depth);
}
