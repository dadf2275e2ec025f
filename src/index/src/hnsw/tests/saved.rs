//! Searches that continue the traversals of earlier ones.

use super::*;

const ROWS: u32 = 30_000;
const QUERIES: usize = 30;
/// The rows and the candidates of three searches in a row.
const STAGES: [(usize, usize); 3] = [(5, 12), (15, 30), (40, 70)];

#[test]
fn a_continued_traversal_compares_no_node_again_and_finds_as_much() {
    let mut rng = StdRng::seed_from_u64(23);
    let vectors = column(32, &clustered(&mut rng, ROWS as usize, 32, 4));
    let graph = HnswGraph::open(Mapped::from_bytes(build_bytes(&vectors, Metric::L2, 1))).unwrap();
    // These shares select the plain traversal, the two that collect allowed nodes, and the one with two hops.
    for percent in [100, 70, 45, 18] {
        let allowed = RowSet::from_fn(ROWS, |row| row % 100 < percent);
        let (mut visited, mut found) = ([0; 2], [0.0; 2]);
        for query in clustered(&mut rng, QUERIES, 32, 4).iter().flatten() {
            let saved = SavedTraversals::default();
            let search = |(k, ef), saved| {
                let request = SearchRequest {
                    vectors: &vectors,
                    query,
                    k,
                    effort: Effort::new(ef, 1),
                    allowed: (percent < 100).then_some(&allowed),
                    aids: SearchAids { gathered: None, saved },
                };
                // A scan would be cheaper for some of these searches.
                let plan = plan::Plan { patience: plan::Patience::ENDLESS, ..request.plan(&graph) };
                let request = SearchRequest { effort: Effort::new(plan.ef, 1), ..request };
                search::with_scorer(&graph, &request, &mut request.scratch(), &plan).unwrap()
            };
            let (continued, separate) =
                (STAGES.map(|stage| search(stage, Some(&saved))), STAGES.map(|stage| search(stage, None)));
            assert_eq!(continued[0].neighbors, separate[0].neighbors);
            assert_ordered(&continued[2].neighbors);
            let truth = exact_search(&vectors, Metric::L2, query, STAGES[2].0, Some(&allowed));
            visited[0] += continued.iter().map(|outcome| outcome.visited).sum::<u64>();
            visited[1] += separate[2].visited;
            found[0] += recall(&continued[2].neighbors, &truth) / QUERIES as f64;
            found[1] += recall(&separate[2].neighbors, &truth) / QUERIES as f64;
        }
        assert!(visited[0] * 10 <= visited[1] * 11, "{percent} %: {visited:?}");
        assert!(found[0] >= found[1] - 0.01 && found[0] > 0.9, "{percent} %: {found:?}");
    }
}
