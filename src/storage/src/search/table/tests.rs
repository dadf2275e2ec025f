//! Searches of many graphs in one shard or in several, compared with exact searches.

#![allow(clippy::unwrap_used)] // tests

use super::*;
use crate::objects::RealFs;
use crate::testing::{KEY, KeyBetween, VECTOR, column};
use crate::{
    Indexed, Job, JobControl, JobKind, Objects, PublishOutcome, RowBatch, Shard, ShardWrite, SharedQuery,
    Snapshot, StorageEnv, StorageOptions, TableLayout, VectorIndexDef, VectorQuery,
};
use arrow::array::{ArrayRef, FixedSizeListArray, Int64Array};
use arrow::datatypes::{Float32Type, Schema};
use arrow::record_batch::RecordBatch;
use quiver_base::{IndexId, MemoryBudget, RowId, ShardId, SqlType, Timestamp};
use quiver_index::{Effort, HnswParams, Metric, VectorIndexKind};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::sync::Arc;
use tempfile::TempDir;

const SEGMENTS: u64 = 5;
const SEGMENT_ROWS: u64 = 12_000;
const DIM: u16 = 20;
const QUERIES: u64 = 30;

/// A random point that varies mainly in eight dimensions. Points of different topics are far apart.
fn point(seed: u64, topic: u64) -> Vec<f32> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut point: Vec<f32> =
        (0..DIM).map(|at| rng.random_range(-1.0..1.0) * if at < 8 { 1.0 } else { 0.1 }).collect();
    point[8 + topic as usize] += 2.0;
    point
}

struct Table {
    snapshot: Arc<Snapshot>,
    layout: TableLayout,
    _directory: TempDir,
}

impl Table {
    fn new(metric: Metric, row: impl Fn(u64) -> (i64, Vec<f32>)) -> Table {
        Table::of_segments(SEGMENTS, metric, row)
    }

    /// `row` gives the key and the vector for a row's number. Every 50th vector is NULL, and every seventh row is deleted.
    fn of_segments(segments: u64, metric: Metric, row: impl Fn(u64) -> (i64, Vec<f32>)) -> Table {
        let columns =
            vec![column(KEY, "key", &SqlType::Int8), column(VECTOR, "vector", &SqlType::Vector(Some(DIM)))];
        let schema = Arc::new(Schema::new(Vec::from_iter(columns.iter().map(|it| it.field.clone()))));
        let (of, kind) =
            (Indexed::Column { column: VECTOR, rows: None }, VectorIndexKind::Hnsw(HnswParams::default()));
        let vector_indexes = vec![VectorIndexDef { id: IndexId(7), of, metric, kind }];
        let layout = TableLayout { columns, vector_indexes, ..TableLayout::default() };
        let directory = tempfile::tempdir().unwrap();
        let objects = Objects::local(directory.path(), Arc::new(RealFs)).unwrap();
        let shard = Shard::new(
            ShardId(1),
            StorageEnv::new(objects, MemoryBudget::unlimited(), StorageOptions::default()),
        );
        for segment in 0..segments {
            let (numbers, ts) =
                (segment * SEGMENT_ROWS..(segment + 1) * SEGMENT_ROWS, Timestamp(segment + 1));
            let (keys, vectors): (Vec<_>, Vec<_>) = numbers.clone().map(&row).unzip();
            let vectors = (0..).zip(vectors).map(|(at, it)| (at % 50 != 0).then(|| it.into_iter().map(Some)));
            let vectors = FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, DIM.into());
            let arrays: Vec<ArrayRef> = vec![Arc::new(Int64Array::from(keys)), Arc::new(vectors)];
            let batch = RecordBatch::try_new(schema.clone(), arrays).unwrap();
            let rows = Arc::new(RowBatch { batch, row_ids: numbers.map(|it| RowId(it + 1)).collect() });
            shard.commit(ts, ShardWrite { inserts: vec![rows], deletes: vec![] }, None);
            let flush = Job { kind: JobKind::FlushIndexed, ..shard.flush_job().unwrap() };
            let publish =
                shard.run_job(&flush, &layout, ts, &JobControl { threads: 1, ..JobControl::default() });
            assert_eq!(shard.publish(&publish.unwrap()), PublishOutcome::Done);
        }
        let deletes = (7..segments * SEGMENT_ROWS).step_by(7).map(RowId).collect();
        shard.commit(Timestamp(100), ShardWrite { inserts: vec![], deletes }, None);
        Table { snapshot: shard.snapshot(Timestamp(100), None), layout, _directory: directory }
    }

    fn query(&self, number: u64, k: usize, keys: (i64, i64)) -> VectorQuery {
        VectorQuery {
            column: VECTOR,
            index: Some(IndexId(7)),
            metric: self.layout.vector_indexes[0].metric,
            query: point(u64::MAX - number, 0),
            sparse: None,
            k,
            effort: Effort::new(40, 1),
            exact: false,
            filter: Some(KeyBetween::filter(keys.0, keys.1)),
            fetched: Vec::new(),
            traversals: None,
        }
    }

    fn shard(&self) -> SearchedShard<'_> {
        SearchedShard { snapshot: &self.snapshot, layout: &self.layout, index: Some(IndexId(7)) }
    }

    /// The number of traversals that pause in a search of a range of keys.
    fn paused(&self, keys: (i64, i64)) -> u64 {
        let query = self.query(0, 10, keys);
        let shards = [self.shard()];
        let mut search = TableSearch::new(&shards, |_| self.snapshot.whole_search(true), &query).unwrap();
        search.begin_traversals().unwrap();
        search.paused.len() as u64
    }

    /// Checks that searches are complete, repeatable and nearly exact.
    fn assert_searches(&self, keys: (i64, i64)) {
        let hits = |query: &VectorQuery| self.snapshot.search(&self.layout, query).unwrap().hits;
        for k in [1, 10, 60] {
            let mut right = 0;
            for query in (0..QUERIES).map(|number| self.query(number, k, keys)) {
                let mut found = hits(&query);
                assert_eq!(found, hits(&query));
                found.dedup();
                assert_eq!(found.len(), k);
                let truth = hits(&VectorQuery { exact: true, k: 1_000, ..query });
                assert!(found.iter().all(|hit| truth.contains(hit)));
                right += found.iter().filter(|hit| hit.distance <= truth[k - 1].distance).count();
            }
            assert!(right * 100 >= 96 * k * QUERIES as usize, "{right} for k = {k} and {keys:?}");
        }
    }
}

#[test]
fn graphs_that_share_the_results_pause_for_each_other() {
    for metric in [Metric::L2, Metric::Cosine] {
        // Some vectors are in two segments.
        let table = Table::new(metric, |row| (row as i64 % 100, point(row % 50_001, 0)));
        for keys in [(0, 99), (0, 69)] {
            assert_eq!(table.paused(keys), SEGMENTS, "{metric}, {keys:?}");
            table.assert_searches(keys);
        }
    }
}

#[test]
fn a_search_for_more_rows_continues_the_paused_traversals() {
    let table = Table::new(Metric::L2, |row| (row as i64 % 100, point(row, 0)));
    let search = |query: VectorQuery| table.snapshot.search(&table.layout, &query).unwrap();
    let (mut continued, mut separate, mut right) = (0, 0, 0);
    for number in 0..QUERIES {
        let (few, more) = (table.query(number, 10, (0, 99)), table.query(number, 30, (0, 99)));
        let traversals = Some(Arc::default());
        assert_eq!(
            search(VectorQuery { traversals: traversals.clone(), ..few.clone() }).hits,
            search(few).hits
        );
        let found = search(VectorQuery { traversals, ..more.clone() });
        continued += found.stats.rows_visited;
        separate += search(more.clone()).stats.rows_visited;
        let truth = search(VectorQuery { exact: true, ..more }).hits;
        right += found.hits.iter().filter(|hit| truth.contains(hit)).count() as u64;
    }
    assert!(2 * continued < separate, "{continued} against {separate}");
    assert!(right * 100 >= 96 * 30 * QUERIES, "{right}");
}

#[test]
fn the_results_or_the_passing_rows_may_lie_in_one_segment() {
    let table = Table::new(Metric::L2, |row| (row as i64, point(row, row / SEGMENT_ROWS)));
    for (keys, paused) in [((0, 1 << 20), SEGMENTS), ((20_000, 25_000), 0)] {
        assert_eq!(table.paused(keys), paused);
        table.assert_searches(keys);
    }
}

#[test]
fn a_filter_may_reject_the_rows_around_the_query() {
    let table = Table::new(Metric::L2, |row| (row as i64 % 3 * 10, point(row, row % 3)));
    assert_eq!(table.paused((10, 30)), SEGMENTS);
    table.assert_searches((10, 30));
}

#[test]
fn shards_share_their_bound() {
    let shard = |number: u64| {
        Table::of_segments(1, Metric::L2, |row| (row as i64, point(number * SEGMENT_ROWS + row, 0)))
    };
    let tables: Vec<Table> = (0..SEGMENTS).map(shard).collect();
    let shards: Vec<_> = tables.iter().map(Table::shard).collect();
    let search = |query: &VectorQuery| SharedQuery::Vector(query).search(&shards).unwrap();
    let rows = |found: &ShardHits| Vec::from_iter(found.hits.iter().map(|it| (it.shard, it.hit.row_id)));
    let (mut together, mut separate, mut right) = (0, 0, 0);
    for number in 0..QUERIES {
        let query = VectorQuery { filter: None, ..tables[0].query(number, 10, (0, 0)) };
        let found = search(&query);
        assert_eq!(rows(&found), rows(&search(&query)));
        together += found.stats.rows_visited;
        let alone = |it: &Table| it.snapshot.search(&it.layout, &query).unwrap().stats.rows_visited;
        separate += tables.iter().map(alone).sum::<u64>();
        let by_query_nodes = SharedQuery::Vector(&query).search_separately(&shards).unwrap();
        assert_eq!(by_query_nodes.stats.rows_visited, tables.iter().map(alone).sum::<u64>());
        let truth = rows(&search(&VectorQuery { exact: true, ..query }));
        right += rows(&found).iter().filter(|row| truth.contains(row)).count() as u64;
    }
    assert!(10 * together < 9 * separate, "{together} against {separate}");
    assert!(right * 100 >= 98 * 10 * QUERIES, "{right}");

    // Each shard has three rows with these keys, and the vector of one of them is NULL.
    let few = search(&tables[0].query(0, 12, (49, 52)));
    let nulls = few.hits.iter().map(|it| it.hit.distance.is_none().then_some(it.shard));
    assert_eq!(Vec::from_iter(nulls), [vec![None; 10], vec![Some(0), Some(1)]].concat());

    let copies = [shards[0]; 4];
    let ties = SharedQuery::Vector(&tables[0].query(0, 6, (0, 1 << 20))).search(&copies).unwrap();
    assert_eq!(Vec::from_iter(ties.hits.iter().map(|it| it.shard)), [0, 1, 2, 3, 0, 1]);
}
