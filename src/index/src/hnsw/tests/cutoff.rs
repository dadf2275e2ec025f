//! Tests of traversals with a cutoff, which is the bound from the results of other segments.

use super::*;
use crate::Cutoff;

/// A cutoff ends a traversal sooner, without losing any nearer rows.
#[test]
fn a_cutoff_ends_the_walk() {
    let mut rng = StdRng::seed_from_u64(5);
    let rows = clustered(&mut rng, 12_000, 64, 100);
    let queries = clustered(&mut rng, 50, 64, 100);
    let vectors = column(64, &rows);
    let kinds = [Metric::L2, Metric::Cosine].map(|metric| (metric, Quantization::Auto));
    // One-bit codes need several times the candidates. The cutoff's share must apply to that number, not to the one without codes.
    for (metric, quantization) in kinds.into_iter().chain([(Metric::L2, Quantization::Rabitq(1))]) {
        let params = HnswParams { quantization, ..HnswParams::default() };
        let control = BuildControl { threads: 2, ..BuildControl::unlimited() };
        let mut graph = Vec::new();
        HnswGraph::build(&vectors, metric, params, None, &control, &mut graph).unwrap();
        let graph = VectorIndex::open(Mapped::from_bytes(graph)).unwrap();
        let search = |query: &[f32], score: Option<f32>| {
            let cutoff = score.map(|score| Cutoff {
                score,
                looked_from: 0.25,
                rows_passed: 0,
                is_of_other_shards: false,
            });
            let effort = Effort { cutoff, ..Effort::new(60, 1) };
            search_segment(&vectors, Some(&graph), metric, query, 10, effort, None, false)
        };
        let (mut visited, mut with_cutoffs, mut found, mut wanted) = (0, 0, 0, 0);
        for query in queries.iter().flatten() {
            let alone = search(query, None);
            assert_eq!(alone.strategy, Strategy::Graph);
            visited += alone.visited;
            let nearest = alone.neighbors[0].score;
            let none = search(query, Some(nearest.next_down()));
            with_cutoffs += none.visited;
            let third = alone.neighbors[2].score;
            let three = search(query, Some(third));
            assert_ordered(&three.neighbors);
            wanted += alone.neighbors.iter().filter(|it| it.score <= third).count();
            found += alone.neighbors[..3].iter().filter(|it| three.neighbors.contains(it)).count();
            assert_eq!(search(query, Some(f32::INFINITY)).neighbors, alone.neighbors, "{metric}");
        }
        assert!(found * 100 >= wanted * 95, "{metric}, {quantization}: {found} of {wanted}");
        assert!(with_cutoffs * 10 < visited * 9, "{metric}, {quantization}: {with_cutoffs} and {visited}");
    }
}

/// With a cutoff, a short result does not cause a full scan, and the codes alone exclude the farther rows.
#[test]
fn what_is_farther_is_left_out_exactly() {
    let mut rng = StdRng::seed_from_u64(6);
    let rows = clustered(&mut rng, 1500, 48, 20);
    let vectors = column(48, &rows);
    for metric in [Metric::L2, Metric::InnerProduct, Metric::Cosine] {
        let graph = VectorIndex::Hnsw(build(&vectors, metric));
        for query in clustered(&mut rng, 20, 48, 20).iter().flatten() {
            let truth = exact_search(&vectors, metric, query, 10, None);
            let cutoff = Some(Cutoff {
                score: truth[3].score,
                looked_from: 1.0,
                rows_passed: 0,
                is_of_other_shards: false,
            });
            let effort = Effort { cutoff, ..Effort::new(1500, 1) };
            let outcome = search_segment(&vectors, Some(&graph), metric, query, 10, effort, None, false);
            assert_eq!(outcome.strategy, Strategy::ExactByCodes);
            assert_eq!(outcome.neighbors[..4], truth[..4], "{metric}");
            assert!(outcome.neighbors.len() <= 10);
            assert!(outcome.visited < 1500 + 100, "{metric}: {}", outcome.visited);
        }
    }
}

/// A cutoff costs a filtered traversal no more recall than an unfiltered one. The filters select the traversal by a sorted beam
/// and that by heaps.
#[test]
fn a_cutoff_ends_a_filtered_walk() {
    let mut rng = StdRng::seed_from_u64(7);
    let mut rows = clustered(&mut rng, 20_050, 64, 10);
    let queries = rows.split_off(20_000);
    let vectors = column(64, &rows);
    let graph = VectorIndex::Hnsw(build(&vectors, Metric::L2));
    let measure = |percent: u32| {
        let mut allowed = RowSet::new(20_000);
        for row in (0..20_000).filter(|row| row % 100 < percent) {
            allowed.insert(row);
        }
        let search = |query: &[f32], score: Option<f32>| {
            let cutoff = score.map(|score| Cutoff {
                score,
                looked_from: 0.25,
                rows_passed: 0,
                is_of_other_shards: false,
            });
            let effort = Effort { cutoff, ..Effort::new(40, 1) };
            search_segment(&vectors, Some(&graph), Metric::L2, query, 10, effort, Some(&allowed), false)
        };
        let (mut found, mut wanted, mut visited, mut with_cutoffs) = (0, 0, 0, 0);
        for query in queries.iter().flatten() {
            let alone = search(query, None);
            let beside = search(query, Some(alone.neighbors[2].score));
            assert!(beside.neighbors.iter().all(|it| allowed.contains(it.row)));
            found += alone.neighbors[..3].iter().filter(|it| beside.neighbors.contains(it)).count();
            (wanted, visited, with_cutoffs) =
                (wanted + 3, visited + alone.visited, with_cutoffs + beside.visited);
        }
        assert!(with_cutoffs * 10 < visited * 9, "{percent} %: {with_cutoffs} and {visited}");
        found as f64 / f64::from(wanted)
    };
    let unfiltered = measure(100);
    for percent in [80, 45] {
        let recall = measure(percent);
        assert!(recall >= unfiltered - 0.05, "{percent} %: {recall} and {unfiltered}");
    }
}

/// Searches a graph beside a cutoff at the third allowed row. Returns the recall of those three rows, and the comparisons.
fn beside_third_row(
    (vectors, graph): (&VectorColumn, &HnswGraph),
    queries: &[Option<Vec<f32>>],
    allowed: impl Fn(&[f32]) -> RowSet,
    rows_passed: u64,
) -> (f64, u64) {
    let (mut recalls, mut visited) = (0.0, 0);
    for query in queries.iter().flatten() {
        let allowed = allowed(query);
        let truth = exact_search(vectors, graph.metric(), query, 3, Some(&allowed));
        let cutoff = Some(Cutoff {
            score: truth[2].score * 1.0001,
            looked_from: 0.5,
            rows_passed,
            is_of_other_shards: false,
        });
        let outcome =
            graph.search(vectors, query, 10, Effort { cutoff, ..Effort::new(40, 1) }, Some(&allowed));
        assert!(outcome.neighbors.iter().all(|it| allowed.contains(it.row)));
        recalls += recall(&outcome.neighbors, &truth);
        visited += outcome.visited;
    }
    (recalls / queries.len() as f64, visited)
}

#[test]
fn a_near_cutoff_replaces_the_filter_and_a_distant_one_does_not() {
    const ROWS: u32 = 30_000;
    let mut rows = clustered(&mut StdRng::seed_from_u64(8), ROWS as usize + 50, 24, 10);
    let queries = rows.split_off(ROWS as usize);
    let vectors = column(24, &rows);
    let quarter = |_: &[f32]| RowSet::from_fn(ROWS, |row| row % 4 == 0);
    for metric in [Metric::L2, Metric::Cosine] {
        let graph = build(&vectors, metric);
        let [unknown, known] =
            [0, ROWS.into()].map(|passed| beside_third_row((&vectors, &graph), &queries, quarter, passed));
        assert!(known.0 >= 0.97 && known.1 < unknown.1, "{metric}: {known:?} and {unknown:?}");
        let distant = |query: &[f32]| {
            let mut allowed = quarter(query);
            for near in exact_search(&vectors, metric, query, 1000, None) {
                allowed.remove(near.row);
            }
            allowed
        };
        let [unknown, known] =
            [0, ROWS.into()].map(|passed| beside_third_row((&vectors, &graph), &queries, distant, passed));
        assert_eq!(known.0, unknown.0, "{metric}");
        assert!((1..50 * 1000).contains(&(known.1 - unknown.1)), "{metric}: {known:?} and {unknown:?}");
    }
}
