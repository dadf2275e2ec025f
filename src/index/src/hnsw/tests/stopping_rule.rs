//! Compares traversals that stop at a multiple of the k-th distance with those that expand a fixed number of candidates.

use super::*;

/// The byte range of the header's field `growth`.
const GROWTH: std::ops::Range<usize> = 216..220;

fn without_growth(bytes: &[u8]) -> HnswGraph {
    let mut bytes = bytes.to_vec();
    bytes[GROWTH].fill(0);
    let checksum = crc32c::crc32c(&bytes[..252]);
    bytes[252..256].copy_from_slice(&checksum.to_le_bytes());
    HnswGraph::open(Mapped::from_bytes(bytes)).unwrap()
}

/// Rows along a few directions of their cluster or along all of them: neighbours' distances grow fast or slowly.
fn uneven(rng: &mut StdRng, rows: usize) -> Vec<Option<Vec<f32>>> {
    let mut rows = clustered(rng, rows, 48, 30);
    for (at, row) in rows.iter_mut().enumerate() {
        let directions = if at % 2 == 0 { 6 } else { 48 };
        row.iter_mut().for_each(|row| row[directions..].fill(0.0));
    }
    rows
}

#[test]
fn more_is_found_by_as_many_comparisons() {
    let mut rng = StdRng::seed_from_u64(15);
    let (rows, queries) = (uneven(&mut rng, 12_000), uneven(&mut rng, 300));
    let vectors = column(48, &rows);
    for metric in [Metric::L2, Metric::Cosine, Metric::L1] {
        let bytes = build_bytes(&vectors, metric, 1);
        let graph = HnswGraph::open(Mapped::from_bytes(&bytes)).unwrap();
        assert!(graph.file.header.growth > 0.05, "{metric}: {}", graph.file.header.growth);
        let measure = |graph: &HnswGraph, k: usize, allowed: Option<&RowSet>| {
            let (mut found, mut visited) = (0.0, 0);
            for query in queries.iter().flatten() {
                let outcome = graph.search(&vectors, query, k, Effort::new(40, 1), allowed);
                found += recall(&outcome.neighbors, &exact_search(&vectors, metric, query, k, allowed));
                visited += outcome.visited;
            }
            (found / queries.len() as f64, visited as f64)
        };
        for k in [1, 10, 30] {
            let (plain, plain_visited) = measure(&without_growth(&bytes), k, None);
            let (found, visited) = measure(&graph, k, None);
            assert!(found > 0.98 && found >= plain - 0.001, "{metric}, k {k}: {found} beside {plain}");
            assert!(visited < 1.15 * plain_visited, "{metric}, k {k}: {visited} beside {plain_visited}");
            // Some rows are deleted.
            let alive = RowSet::from_fn(vectors.rows(), |row| row % 10 != 0);
            let (found, among) = measure(&graph, k, Some(&alive));
            assert!(found > 0.98 && among < 1.2 * visited, "{metric}, k {k}: {found} by {among}");
        }
    }
}

/// In a square, twice the area holds twice as many neighbours. Inner products are not distances, and have no growth.
#[test]
fn growth_is_that_of_the_space() {
    let mut rng = StdRng::seed_from_u64(16);
    for (dim, expected) in [(2, 1.0), (4, 0.5), (10, 0.2)] {
        let rows: Vec<_> =
            (0..5000).map(|_| Some((0..dim).map(|_| rng.random_range(0.0..1.0)).collect())).collect();
        let growth = |metric| build(&column(dim, &rows), metric).file.header.growth;
        let measured = growth(Metric::L2);
        assert!((0.9..1.25).contains(&(measured / expected)), "{dim} dimensions: {measured}");
        assert_eq!(growth(Metric::InnerProduct), 0.0);
    }
}

#[test]
fn inner_products_of_vectors_of_one_length_are_distances() {
    let mut rng = StdRng::seed_from_u64(18);
    let mut rows = clustered(&mut rng, 4000, 40, 20);
    rows.iter_mut().flatten().for_each(|row| {
        let length = row.iter().map(|x| x * x).sum::<f32>().sqrt();
        row.iter_mut().for_each(|x| *x /= length);
    });
    let vectors = column(40, &rows);
    let graph = build(&vectors, Metric::InnerProduct);
    let (products, cosines) = (&graph.file.header, build(&vectors, Metric::Cosine).file.header.clone());
    assert!((products.length - 1.0).abs() < 0.01 && cosines.length == 0.0);
    assert!((products.growth / cosines.growth - 1.0).abs() < 0.1, "{products:?} {cosines:?}");
    // The query's length changes neither the order of the rows nor the traversal.
    let visited = |times: f32| -> u64 {
        let queries = rows.iter().step_by(40).flatten();
        let longer = queries.map(|row| row.iter().map(|x| x * times).collect::<Vec<_>>());
        longer.map(|query| graph.search(&vectors, &query, 10, Effort::new(40, 1), None).visited).sum()
    };
    for times in [0.1, 10.0] {
        let (own, other) = (visited(1.0), visited(times));
        assert!(own.abs_diff(other) * 50 < own, "{times} times as long: {other} beside {own}");
    }
}

/// A traversal from a distant start may end in the wrong cluster, where all nodes are equally far and show no growth.
#[test]
fn growth_is_measured_around_each_node_in_clusters_far_apart() {
    let mut rng = StdRng::seed_from_u64(19);
    let vectors = column(32, &clustered(&mut rng, 30_000, 32, 40));
    let control = BuildControl { threads: 2, ..BuildControl::unlimited() };
    let mut graph = Vec::new();
    HnswGraph::build(&vectors, Metric::Cosine, HnswParams::default(), None, &control, &mut graph).unwrap();
    let growth = HnswGraph::open(Mapped::from_bytes(graph)).unwrap().file.header.growth;
    assert!((0.09..0.13).contains(&growth), "{growth}");
}

/// All of the candidates near the query may be excluded.
#[test]
fn a_search_among_what_is_deleted_finds_what_is_left() {
    let mut rng = StdRng::seed_from_u64(20);
    let rows = clustered(&mut rng, 20_000, 32, 20);
    let vectors = column(32, &rows);
    let graph = HnswGraph::open(Mapped::from_bytes(build_bytes(&vectors, Metric::L2, 1))).unwrap();
    let mut found = 0.0;
    for query in rows.iter().take(50).flatten() {
        let mut scores: Vec<f32> =
            (0..20_000).map(|row| Metric::L2.score(query, vectors.floats(row).unwrap())).collect();
        let all = scores.clone();
        let (_, limit, _) = scores.select_nth_unstable_by(500, f32::total_cmp);
        let alive = RowSet::from_fn(20_000, |row| all[row as usize] > *limit);
        let outcome = graph.search(&vectors, query, 10, Effort::new(40, 1), Some(&alive));
        found += recall(&outcome.neighbors, &exact_search(&vectors, Metric::L2, query, 10, Some(&alive)));
    }
    assert!(found > 0.98 * 50.0, "{found} of 50");
}

/// Zero vectors have no angle and therefore no node, but a filter may allow them.
#[test]
fn rows_that_are_no_nodes_are_allowed_too() {
    let mut rng = StdRng::seed_from_u64(21);
    let mut rows = clustered(&mut rng, 5000, 40, 10);
    rows.iter_mut().skip(1).step_by(2).flatten().for_each(|row| row.fill(0.0));
    let vectors = column(40, &rows);
    let graph = build(&vectors, Metric::Cosine);
    let alive = RowSet::from_fn(5000, |row| row != 7);
    for (k, ef) in [(1, 2), (1, 1), (10, 40), (30, 40)] {
        for query in rows.iter().step_by(200).flatten() {
            let request = SearchRequest {
                vectors: &vectors,
                query,
                k,
                effort: Effort::new(ef, 1),
                allowed: Some(&alive),
                aids: SearchAids::default(),
            };
            let plan = request.plan(&graph);
            let found = search::with_scorer(&graph, &request, &mut scratch::Scratch::take(), &plan).unwrap();
            assert_eq!(found.neighbors.len(), k);
        }
    }
}

#[test]
fn only_a_large_graph_with_measured_misses_gets_more_candidates() {
    let vectors = column(24, &clustered(&mut StdRng::seed_from_u64(1), 100, 24, 2));
    let mut header = build(&vectors, Metric::L2).file.header;
    let mut candidates = |nodes: u32, width: f32| {
        (header.rows, header.linked_rows, header.nodes, header.widths) = (nodes, nodes, nodes, [width; 3]);
        plan::Plan::new(&header, vectors.element(), 10, 40, nodes, None).ef
    };
    assert_eq!([candidates(1 << 22, 1.0), candidates(1 << 17, 1.5), candidates(1 << 22, 1.5)], [40, 60, 120]);
}
