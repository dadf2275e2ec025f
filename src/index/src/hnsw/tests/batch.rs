//! Batch builds on data that clustering and short codes find difficult.

use super::*;

const ROWS: usize = 6000;
const DIM: usize = 48;

/// Checks that all nodes are reachable, and returns the recall for held-out rows.
fn recall_of(metric: Metric, params: HnswParams, row: impl FnMut(usize) -> Vec<f32>) -> f64 {
    let rows: Vec<_> = (0..ROWS + 100).map(row).map(Some).collect();
    let vectors = column(DIM, &rows[..ROWS]);
    let mut bytes = Vec::new();
    HnswGraph::build(&vectors, metric, params, None, &BuildControl::unlimited(), &mut bytes).unwrap();
    let graph = HnswGraph::open(Mapped::from_bytes(bytes)).unwrap();
    graph.verify().unwrap();
    assert_eq!(reachable(&graph), graph.nodes() as usize);
    let recall = |query: &Vec<f32>| {
        let outcome = graph.search(&vectors, query, 10, Effort::new(40, 1), None);
        assert_eq!(outcome.neighbors.len(), 10);
        recall(&outcome.neighbors, &exact_search(&vectors, metric, query, 10, None))
    };
    rows[ROWS..].iter().flatten().map(recall).sum::<f64>() / 100.0
}

/// A row in one of 50 separate clusters, each of which has more rows than a node has candidates.
fn separated(row: usize, spread: f32) -> Vec<f32> {
    let (mut centre, mut own) =
        (StdRng::seed_from_u64(row as u64 % 50), StdRng::seed_from_u64(row as u64 + 50));
    (0..DIM).map(|_| centre.random_range(-1.0..1.0) + own.random_range(-spread..spread)).collect()
}

fn scaled(vector: Vec<f32>, factor: f32, offset: f32) -> Vec<f32> {
    vector.into_iter().map(|value| value * factor + offset).collect()
}

#[test]
fn searches_find_their_way_between_separate_clusters() {
    for metric in [Metric::L2, Metric::Cosine, Metric::InnerProduct] {
        let recall = recall_of(metric, HnswParams::default(), |row| {
            let vector = separated(row, 0.3);
            let length = crate::distance::norm(&vector);
            scaled(vector, length.recip(), 0.0)
        });
        assert!(recall >= 0.98, "{metric}: {recall}");
    }
}

#[test]
fn offsets_scales_and_outliers_cost_no_recall() {
    for (factor, offset, outlier) in
        [(1.0, 1000.0, 1.0), (1e-12, 0.0, 1.0), (1e12, 0.0, 1.0), (1.0, 0.0, 1e15)]
    {
        let row = |row| {
            scaled(separated(row, 0.3), if row % 2500 == 0 { factor * outlier } else { factor }, offset)
        };
        let recall = recall_of(Metric::L2, HnswParams::default(), row);
        assert!(recall >= 0.98, "{factor}, {offset}, {outlier}: {recall}");
    }
}

#[test]
fn indistinguishable_and_overflowing_vectors_stay_reachable() {
    recall_of(Metric::L2, HnswParams::default(), |row| separated(row / 3 * 50 + row % 3, 1e-5));
    for factor in [1e-40, 1e-25, 3.5e18] {
        recall_of(Metric::L2, HnswParams::default(), |row| scaled(separated(row, 0.3), factor, 0.0));
    }
}

#[test]
fn extreme_parameters_give_valid_graphs() {
    for (m, ef_construction, least) in [(2, 4, 0.1), (5, 10, 0.8), (100, 1000, 0.98)] {
        let params = HnswParams { m, ef_construction, ..HnswParams::default() };
        let recall = recall_of(Metric::L2, params, |row| separated(row, 0.3));
        assert!(recall >= least, "{m}: {recall}");
    }
}

#[test]
fn a_build_without_memory_for_a_batch_inserts_its_nodes() {
    let vectors = column(DIM, &(0..ROWS).map(|row| Some(separated(row, 0.3))).collect::<Vec<_>>());
    let control = BuildControl { memory: MemoryBudget::new(3 << 20), ..BuildControl::unlimited() };
    let mut inserted = Vec::new();
    HnswGraph::build(&vectors, Metric::L2, HnswParams::default(), None, &control, &mut inserted).unwrap();
    let batch = build_bytes(&vectors, Metric::L2, 1);
    assert!(batch != inserted && batch == build_bytes(&vectors, Metric::L2, 1));
    assert_eq!(reachable(&HnswGraph::open(Mapped::from_bytes(inserted)).unwrap()), ROWS);
}

#[test]
fn graphs_of_few_or_no_nodes_are_built_while_memory_is_tight() {
    let control = BuildControl { memory: MemoryBudget::new(1 << 20), ..BuildControl::unlimited() };
    let _others = control.memory.try_reserve("a statement", 900 << 10).unwrap();
    for (nodes, metric) in (0..3).flat_map(|nodes| METRICS.map(|metric| (nodes, metric))) {
        let rows: Vec<_> = (0..5).map(|row| (row < nodes).then(|| separated(row, 0.3))).collect();
        let built = HnswGraph::build(
            &column(DIM, &rows),
            metric,
            HnswParams::default(),
            None,
            &control,
            &mut Vec::new(),
        );
        assert_eq!(built.unwrap().nodes as usize, nodes);
    }
}
