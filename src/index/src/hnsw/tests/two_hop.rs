//! Tests of two-hop traversals, which step over the nodes that a filter excludes.

use super::*;
use crate::hnsw::two_hop::holds_together;

/// Runs a traversal regardless of its expected cost. Returns `None` if it gives up.
fn walked(
    graph: &HnswGraph,
    vectors: &VectorColumn,
    query: &[f32],
    allowed: &RowSet,
) -> Option<SearchOutcome> {
    let request = SearchRequest {
        vectors,
        query,
        k: 10,
        effort: Effort::new(60, 1),
        allowed: Some(allowed),
        aids: SearchAids::default(),
    };
    let plan = request.plan(graph);
    assert!(plan.two_hop);
    let request = SearchRequest { effort: Effort::new(plan.ef, 1), ..request };
    search::with_scorer(graph, &request, &mut scratch::Scratch::take(), &plan)
}

#[test]
fn few_are_compared_and_a_filter_that_lies_elsewhere_is_noticed() {
    let mut rng = StdRng::seed_from_u64(17);
    let rows = clustered(&mut rng, 20_000, 32, 20);
    let vectors = column(32, &rows);
    for metric in [Metric::L2, Metric::Cosine, Metric::L1] {
        let graph = HnswGraph::open(Mapped::from_bytes(build_bytes(&vectors, metric, 1))).unwrap();
        let tenth = RowSet::from_fn(20_000, |row| row % 10 == 3);
        let (mut found, mut visited, mut given_up) = (0.0, 0, 0);
        for query in clustered(&mut rng, 50, 32, 20).iter().flatten() {
            let outcome = walked(&graph, &vectors, query, &tenth).unwrap();
            assert!(outcome.neighbors.iter().all(|it| tenth.contains(it.row)));
            assert_ordered(&outcome.neighbors);
            found += recall(&outcome.neighbors, &exact_search(&vectors, metric, query, 10, Some(&tenth)));
            visited += outcome.visited;
            // The farthest rows surround the query, so a traversal that starts near it meets none of them, or only one side.
            let scores: Vec<f32> =
                (0..20_000).map(|row| metric.score(query, vectors.floats(row).unwrap())).collect();
            let mut sorted = scores.clone();
            let (_, limit, _) = sorted.select_nth_unstable_by(17_000, f32::total_cmp);
            let far = RowSet::from_fn(20_000, |row| scores[row as usize] > *limit);
            given_up += usize::from(walked(&graph, &vectors, query, &far).is_none());
        }
        assert!(found > 0.95 * 50.0, "{metric}: {found} of 50");
        assert!(visited < 50 * 250, "{metric}: {visited}, of 2,000 allowed rows each");
        assert_eq!(given_up, 50, "{metric}");
    }
}

#[test]
fn a_filter_that_leaves_too_few_ways_is_walked_through() {
    assert!(holds_together(32, 0.03) && !holds_together(32, 0.02));
    assert!(!holds_together(8, 0.2));
}

#[test]
fn recall_holds_down_to_the_smallest_share() {
    let mut rng = StdRng::seed_from_u64(18);
    let mut rows = spread_out(&mut rng, 30_000, 48);
    // Rows and nodes then have different numbers.
    (rows[3], rows[4]) = (None, rows[5].clone());
    let (vectors, queries) = (column(48, &rows), spread_out(&mut rng, 50, 48));
    let graph = HnswGraph::open(Mapped::from_bytes(build_bytes(&vectors, Metric::L2, 1))).unwrap();
    for every in [6, 12, 30] {
        let allowed = RowSet::from_fn(30_000, |row| row % every == 0);
        let recalls = queries.iter().flatten().filter_map(|query| {
            let truth = exact_search(&vectors, Metric::L2, query, 10, Some(&allowed));
            Some(recall(&walked(&graph, &vectors, query, &allowed)?.neighbors, &truth))
        });
        let recalls: Vec<f64> = recalls.collect();
        let mean = recalls.iter().sum::<f64>() / recalls.len() as f64;
        assert!(
            recalls.len() >= 20 && mean >= 0.98,
            "one row in {every}: {mean} in {} traversals",
            recalls.len()
        );
    }
}
