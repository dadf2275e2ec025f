//! Tests of when a build stores high nibbles apart, and of the recall of searches that read only those.

use super::*;

const DIM: usize = 300;

fn graph(vectors: &VectorColumn, metric: Metric) -> HnswGraph {
    let graph = HnswGraph::open(Mapped::from_bytes(build_bytes(vectors, metric, 1))).unwrap();
    graph.verify().unwrap();
    graph
}

/// Gives all vectors the same length, so that their inner products order them as distances do.
fn normalised(mut rows: Vec<Option<Vec<f32>>>) -> Vec<Option<Vec<f32>>> {
    for row in rows.iter_mut().flatten() {
        let length = crate::distance::norm(row);
        row.iter_mut().for_each(|value| *value /= length);
    }
    rows
}

#[test]
fn walks_by_upper_halves_find_as_much_and_filters_are_exact() {
    let mut rng = StdRng::seed_from_u64(31);
    let mut rows = normalised(spread_out(&mut rng, 4000, DIM));
    rows[3] = None;
    rows[4] = rows[5].clone();
    let (vectors, queries) = (column(DIM, &rows), normalised(spread_out(&mut rng, 60, DIM)));
    for metric in [Metric::L2, Metric::Cosine, Metric::InnerProduct] {
        let graph = graph(&vectors, metric);
        assert!(graph.file.header.is_halved(), "{metric}");
        let params = HnswParams { quantization: Quantization::None, ..HnswParams::default() };
        let mut whole = Vec::new();
        HnswGraph::build(&vectors, metric, params, None, &BuildControl::unlimited(), &mut whole).unwrap();
        let whole = HnswGraph::open(Mapped::from_bytes(whole)).unwrap();
        let measure = |graph: &HnswGraph, k: usize, ef: usize| {
            let found = queries.iter().flatten().map(|query| {
                let truth = exact_search(&vectors, metric, query, k, None);
                let effort = Effort::new(ef, 1);
                let request = SearchRequest {
                    vectors: &vectors,
                    query,
                    k,
                    effort,
                    allowed: None,
                    aids: SearchAids::default(),
                };
                let scratch = &mut scratch::Scratch::take();
                recall(
                    &search::with_scorer(graph, &request, scratch, &request.plan(graph)).unwrap().neighbors,
                    &truth,
                )
            });
            found.sum::<f64>() / queries.len() as f64
        };
        for (k, ef) in [(10, 40), (10, 100), (100, 200)] {
            let (by_halves, by_vectors) = (measure(&graph, k, ef), measure(&whole, k, ef));
            assert!(by_halves >= by_vectors - 0.02, "{metric}, k {k}: {by_halves} beside {by_vectors}");
        }
        let index = VectorIndex::Hnsw(graph);
        let few = RowSet::from_fn(4000, |row| row % 12 == 4);
        for query in queries.iter().flatten().take(20) {
            let truth = exact_search(&vectors, metric, query, 10, Some(&few));
            let found = search_segment(
                &vectors,
                Some(&index),
                metric,
                query,
                10,
                Effort::new(40, 1),
                Some(&few),
                false,
            );
            assert_eq!((found.strategy, &found.neighbors), (Strategy::ExactByCodes, &truth), "{metric}");
            let within = metric.distance_between(query, vectors.floats(truth[9].row).unwrap());
            let range = |index| {
                crate::range_segment(&vectors, index, metric, query, std::ops::Bound::Included(within), None)
            };
            assert_eq!(range(Some(&index)), range(None), "{metric}");
        }
    }
}

#[test]
fn whole_codes_are_walked_by_where_neighbours_are_almost_as_near_as_others() {
    let mut rng = StdRng::seed_from_u64(32);
    let alike = column(DIM, &clustered(&mut rng, 2000, DIM, 10));
    assert!(!graph(&alike, Metric::L2).file.header.is_halved());
    let apart = spread_out(&mut rng, 2000, DIM);
    assert!(!graph(&column(DIM, &apart), Metric::L1).file.header.is_halved());
    let short: Vec<_> = apart.iter().map(|row| row.as_ref().map(|row| row[..100].to_vec())).collect();
    assert!(!graph(&column(100, &short), Metric::L2).file.header.is_halved(), "two lines of the cache");
}

/// The share of the ten nearest that is found at ef 40.
fn found(graph: &HnswGraph, vectors: &VectorColumn, queries: &[Vec<f32>]) -> f64 {
    let found = queries.iter().map(|query| {
        let truth = exact_search(vectors, Metric::L2, query, 10, None);
        recall(&graph.search(vectors, query, 10, Effort::new(40, 1), None).neighbors, &truth)
    });
    found.sum::<f64>() / queries.len() as f64
}

#[test]
fn near_copies_are_told_apart_by_whole_codes() {
    let mut rng = StdRng::seed_from_u64(33);
    let mut rows = spread_out(&mut rng, 6000, DIM);
    let mut near = |row: &Option<Vec<f32>>| -> Vec<f32> {
        row.iter().flatten().map(|value| value + rng.random_range(-0.03..0.03)).collect()
    };
    // A group of 150 is more than the candidates that a walk keeps.
    let copies: Vec<_> = (0..150).map(|_| Some(near(&rows[7]))).collect();
    let queries: Vec<Vec<f32>> = (0..40).map(|_| near(&rows[7])).collect();
    rows.splice(100..250, copies);
    let vectors = column(DIM, &rows);
    let graph = graph(&vectors, Metric::L2);
    assert!(graph.file.header.is_halved());
    let share = found(&graph, &vectors, &queries);
    // This is the recall of whole codes, which also err here. High nibbles alone would find half.
    assert!(share > 0.8, "{share}");
}

#[test]
fn vectors_that_upper_halves_err_about_are_found_too() {
    let mut rng = StdRng::seed_from_u64(34);
    // Mostly zeros; far from the origin; of unequal ranges.
    let sparse = |rng: &mut StdRng| {
        let mut row = vec![0.0; 512];
        (0..9).for_each(|_| row[rng.random_range(0..512usize).pow(2) / 512] = rng.random_range(0.2..1.0));
        row
    };
    let mut all: [(&str, Vec<Vec<f32>>); 3] = [
        ("sparse", (0..4000).map(|_| sparse(&mut rng)).collect()),
        ("far", spread_out(&mut rng, 4000, DIM).into_iter().flatten().collect()),
        ("unequal", spread_out(&mut rng, 4000, DIM).into_iter().flatten().collect()),
    ];
    all[1].1.iter_mut().flatten().for_each(|value| *value += 100.0);
    all[2]
        .1
        .iter_mut()
        .for_each(|row| row.iter_mut().zip(1..).for_each(|(value, at)| *value /= (at as f32).sqrt()));
    for (name, rows) in all {
        let stored: Vec<_> = rows[40..].iter().cloned().map(Some).collect();
        let vectors = column(rows[0].len(), &stored);
        let (halved, whole) = (graph(&vectors, Metric::L2), {
            let params = HnswParams { quantization: Quantization::None, ..HnswParams::default() };
            let mut out = Vec::new();
            HnswGraph::build(&vectors, Metric::L2, params, None, &BuildControl::unlimited(), &mut out)
                .unwrap();
            HnswGraph::open(Mapped::from_bytes(out)).unwrap()
        });
        let shares = [&halved, &whole].map(|graph| found(graph, &vectors, &rows[..40]));
        assert!(shares[0] >= shares[1] - 0.03, "{name}: {shares:?}, {}", halved.file.header.upper_error);
    }
}

#[test]
fn an_error_that_no_build_writes_is_damage() {
    let rows = spread_out(&mut StdRng::seed_from_u64(35), 2000, DIM);
    let bytes = build_bytes(&column(DIM, &rows), Metric::L2, 1);
    // The offset is that in docs/internals/formats.md. The header's checksum is updated too.
    let with = |error: u32| {
        let mut bytes = bytes.clone();
        bytes[224..228].copy_from_slice(&error.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..252]);
        bytes[252..256].copy_from_slice(&checksum.to_le_bytes());
        HnswGraph::open(Mapped::from_bytes(bytes)).map(|graph| graph.file.header.upper_error)
    };
    assert_eq!(with(1.5f32.to_bits()).unwrap(), 1.5);
    // The first value is a boolean flag in place of a float.
    for error in [1, 0.5f32.to_bits(), (-1.0f32).to_bits(), f32::NAN.to_bits(), f32::INFINITY.to_bits()] {
        assert!(with(error).is_err(), "{error:x}");
    }
}

#[test]
fn a_scan_of_high_nibbles_yields_to_an_exact_one_among_near_duplicates() {
    let mut rng = StdRng::seed_from_u64(35);
    let mut rows = spread_out(&mut rng, 12_000, DIM);
    let centre = rows[0].clone().unwrap();
    for row in rows.iter_mut().step_by(10).take(150) {
        *row = Some(centre.iter().map(|value| value + rng.random_range(-0.01..0.01)).collect());
    }
    (rows[2_000], rows[2_010]) = (None, rows[2_020].clone());
    let (vectors, tenth) = (column(DIM, &rows), RowSet::from_fn(12_000, |row| row % 10 == 0));
    let graph = graph(&vectors, Metric::L2);
    let strategy = |query: &[f32], effort| {
        let found = graph.search(&vectors, query, 10, effort, Some(&tenth));
        assert_eq!(found.neighbors, exact_search(&vectors, Metric::L2, query, 10, Some(&tenth)));
        found.strategy
    };
    let queries = rows[2_020..2_060].iter().flatten();
    assert!(
        queries.clone().filter(|it| strategy(it, Effort::new(40, 1)) == Strategy::CodeScan).count() >= 35
    );
    assert!(queries.clone().all(|it| strategy(it, Effort::EXHAUSTIVE) == Strategy::ExactByCodes));
    assert_eq!(strategy(&centre, Effort::new(40, 1)), Strategy::ExactByCodes);

    // Another segment has rows that only the nearest of the near-duplicates beats.
    for query in rows.iter().step_by(10).take(20).flatten() {
        let nearest = exact_search(&vectors, Metric::L2, query, 2, Some(&tenth));
        let cutoff = Some(crate::Cutoff {
            score: nearest[1].score / 2.0,
            looked_from: 0.5,
            rows_passed: 0,
            is_of_other_shards: false,
        });
        let found = graph.search(&vectors, query, 10, Effort { cutoff, ..Effort::new(40, 1) }, Some(&tenth));
        assert_eq!(found.neighbors.first(), nearest.first());
    }
}

#[test]
fn a_scan_of_high_nibbles_finds_outliers() {
    let mut rows = spread_out(&mut StdRng::seed_from_u64(36), 12_000, DIM);
    // They lie outside the sample from which the ranges of the codes are learned.
    for row in rows.iter_mut().skip(10).step_by(60).take(12).flatten() {
        row[0] = 1_000.0;
    }
    let (vectors, tenth) = (column(DIM, &rows), RowSet::from_fn(12_000, |row| row % 10 == 0));
    let (graph, query) = (graph(&vectors, Metric::L2), rows[10].as_ref().unwrap());
    let nearest = exact_search(&vectors, Metric::L2, query, 10, Some(&tenth));
    let cutoff = Some(crate::Cutoff {
        score: nearest[9].score,
        looked_from: 0.5,
        rows_passed: 0,
        is_of_other_shards: false,
    });
    let found = graph.search(&vectors, query, 10, Effort { cutoff, ..Effort::new(40, 1) }, Some(&tenth));
    assert_eq!((found.neighbors, found.strategy), (nearest, Strategy::CodeScan));
}

#[test]
fn a_traversal_that_replaces_a_scan_finds_outliers() {
    let mut rows = spread_out(&mut StdRng::seed_from_u64(36), 12_000, DIM);
    for row in rows.iter_mut().skip(10).step_by(60).take(12).flatten() {
        row[0] = 1_000.0;
    }
    let (vectors, third) = (column(DIM, &rows), RowSet::from_fn(12_000, |row| row % 3 == 1));
    let (graph, query) = (graph(&vectors, Metric::L2), rows[10].as_ref().unwrap());
    let nearest = exact_search(&vectors, Metric::L2, query, 10, Some(&third));
    let cutoff = Some(crate::Cutoff {
        score: nearest[9].score,
        looked_from: 0.5,
        rows_passed: 100_000,
        is_of_other_shards: false,
    });
    let found = graph.search(&vectors, query, 10, Effort { cutoff, ..Effort::new(40, 1) }, Some(&third));
    assert_eq!((found.neighbors, found.strategy), (nearest, Strategy::FilteredGraph));
}

#[test]
fn gathered_codes_change_no_answer() {
    let mut rows = spread_out(&mut StdRng::seed_from_u64(37), 12_000, DIM);
    rows[10].as_mut().unwrap()[0] = 1_000.0;
    (rows[20], rows[30], rows[9_000]) = (None, rows[40].clone(), rows[7].clone());
    let (vectors, effort) = (column(DIM, &rows), Effort::new(40, 1));
    let tenth = RowSet::from_fn(12_000, |row| row % 10 == 0);
    let after_deletes = RowSet::from_fn(12_000, |row| row % 10 == 0 && row % 110 != 30);
    let with_others = RowSet::from_fn(12_000, |row| row % 10 == 0 || row == 5);
    let graphs = [Metric::L2, Metric::Cosine].map(|metric| graph(&vectors, metric));
    let copies = graphs.each_ref().map(|graph| Arc::new(GatheredCodes::new(graph, &tenth).unwrap()));
    assert!(copies[0].is_of(&graphs[0]) && !copies[0].is_of(&graphs[1]));
    for (graph, copy) in graphs.iter().flat_map(|graph| copies.iter().map(move |copy| (graph, copy))) {
        for allowed in [&tenth, &after_deletes, &with_others] {
            let was_asked = OnceLock::new();
            let source = || Some(was_asked.get_or_init(|| copy.clone()).clone());
            for query in rows[..50].iter().flatten() {
                let usual = graph.search(&vectors, query, 10, effort, Some(allowed));
                let found = graph.search_with(
                    &vectors,
                    query,
                    10,
                    effort,
                    Some(allowed),
                    SearchAids { gathered: Some(&source), saved: None },
                );
                assert!(was_asked.get().is_some());
                assert_eq!((found.neighbors, found.strategy), (usual.neighbors, usual.strategy));
            }
        }
    }
    drop(graphs);
    assert!(!copies[0].is_current());
}

#[test]
fn a_build_with_memory_for_one_code_of_each_node_keeps_its_recall() {
    const ROWS: usize = 3_000;
    let mut rng = StdRng::seed_from_u64(38);
    let mut rows = spread_out(&mut rng, ROWS + 100, DIM);
    for row in rows.iter_mut().flatten() {
        let factor = rng.random_range(0.5..2.0);
        row.iter_mut().for_each(|value| *value = (*value + 0.3) * factor);
    }
    let vectors = column(DIM, &rows[..ROWS]);
    for metric in [Metric::L2, Metric::Cosine, Metric::InnerProduct] {
        let [lean, ample] = [ROWS * (DIM.next_multiple_of(64) + 220), 1 << 30].map(|limit| {
            let (control, mut bytes) =
                (BuildControl { memory: MemoryBudget::new(limit), ..BuildControl::unlimited() }, Vec::new());
            HnswGraph::build(&vectors, metric, HnswParams::default(), None, &control, &mut bytes).unwrap();
            let graph = HnswGraph::open(Mapped::from_bytes(bytes)).unwrap();
            assert_eq!(reachable(&graph), ROWS);
            let recall = |query: &Vec<f32>| {
                let found = graph.search(&vectors, query, 10, Effort::new(20, 1), None);
                assert_eq!(found.strategy, Strategy::Graph);
                recall(&found.neighbors, &exact_search(&vectors, metric, query, 10, None))
            };
            rows[ROWS..].iter().flatten().map(recall).sum::<f64>() / 100.0
        });
        assert!(lean >= ample - 0.01, "{metric}: {lean} instead of {ample}");
    }
}
