//! An end-to-end test on real embeddings: binary COPY, an index build, searches, and recovery after `kill -9`. The repository
//! contains 4,000 embeddings. The test with all 115,659 runs only in `scripts/test long`.

use crate::support::s3::S3Server;
use crate::support::{CHECKOUT, TestServer, rows, value};
use arrow::array::{Array, AsArray};
use arrow::compute::concat_batches;
use arrow::datatypes::{Float16Type, Int32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use bytes::{BufMut, Bytes, BytesMut};
use futures::SinkExt;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio_postgres::Client;

const QUERIES: usize = 200;
const K: usize = 10;
/// The number of rows that COPY sends in one piece.
const PIECE_ROWS: usize = 512;

/// Embeddings to load, and queries with their true nearest neighbours.
struct Embeddings {
    base: RecordBatch,
    queries: Vec<Query>,
}

/// A query's text literal and the ids of its true nearest neighbours.
struct Query {
    literal: String,
    nearest: Vec<i64>,
}

impl Query {
    fn new(vector: &[f32], nearest: Vec<i64>) -> Query {
        let values: Vec<String> = vector.iter().map(f32::to_string).collect();
        Query { literal: format!("[{}]", values.join(",")), nearest }
    }
}

impl Embeddings {
    /// The demo's embeddings. Every twentieth is used as a query instead of being loaded.
    fn sample() -> Embeddings {
        let all = read(&Path::new(CHECKOUT).join("demo/wordnet-sample.parquet"));
        let step = all.num_rows() / QUERIES;
        let is_query = |row: usize| row.is_multiple_of(step);
        let base = arrow::compute::filter_record_batch(
            &all,
            &(0..all.num_rows()).map(|row| Some(!is_query(row))).collect(),
        );
        let base = base.expect("rows");
        let ids = column(&base, "id").as_primitive::<Int64Type>().values();
        let vectors: Vec<Vec<f32>> = (0..base.num_rows()).map(|row| vector(&base, row)).collect();
        let query = |row: usize| {
            let wanted = vector(&all, row);
            let distance =
                |other: &[f32]| wanted.iter().zip(other).map(|(a, b)| (a - b) * (a - b)).sum::<f32>();
            let mut near: Vec<(f32, i64)> =
                vectors.iter().map(|it| distance(it)).zip(ids.iter().copied()).collect();
            near.sort_by(|one, other| one.0.total_cmp(&other.0));
            Query::new(&wanted, near[..K].iter().map(|it| it.1).collect())
        };
        let queries = (0..all.num_rows()).filter(|row| is_query(*row)).map(query).collect();
        Embeddings { base, queries }
    }

    /// The whole of WordNet, from `QUIVER_SHARED` or from `shared` beside the checkout. Panics if it is not there.
    fn all() -> Embeddings {
        let shared = std::env::var_os("QUIVER_SHARED").map(PathBuf::from);
        let directory = shared.unwrap_or_else(|| Path::new(CHECKOUT).join("../shared")).join("data/wordnet");
        let (queries, truth) =
            (read(&directory.join("queries.parquet")), read(&directory.join("truth_l2_top100.parquet")));
        let neighbours = column(&truth, "neighbours").as_fixed_size_list();
        let query = |row: usize| {
            let nearest = neighbours.value(row);
            let nearest = nearest.as_primitive::<Int32Type>().values()[..K].iter().map(|id| i64::from(*id));
            Query::new(&vector(&queries, row), nearest.collect())
        };
        Embeddings { queries: (0..QUERIES).map(query).collect(), base: read(&directory.join("base.parquet")) }
    }
}

fn read(path: &Path) -> RecordBatch {
    let file = File::open(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let reader = ParquetRecordBatchReaderBuilder::try_new(file).expect("Parquet").build().expect("a reader");
    let batches: Vec<RecordBatch> = reader.map(|batch| batch.expect("rows")).collect();
    concat_batches(&batches[0].schema(), &batches).expect("rows of one kind")
}

fn column<'a>(batch: &'a RecordBatch, name: &str) -> &'a dyn Array {
    batch.column_by_name(name).unwrap_or_else(|| panic!("no column {name}")).as_ref()
}

fn vector(batch: &RecordBatch, row: usize) -> Vec<f32> {
    let value = column(batch, "embedding").as_fixed_size_list().value(row);
    value.as_primitive::<Float16Type>().values().iter().map(|it| it.to_f32()).collect()
}

/// Loads the rows with COPY in binary format, sending them in pieces.
async fn load(client: &Client, base: &RecordBatch) {
    let copy = "COPY wordnet (id, pos, lexname, gloss, links, embedding) FROM STDIN (FORMAT binary)";
    let sink = client.copy_in::<_, Bytes>(copy).await.expect("COPY begins");
    futures::pin_mut!(sink);
    let mut header = BytesMut::from(&b"PGCOPY\n\xff\r\n\0"[..]);
    header.put_i64(0);
    sink.send(header.freeze()).await.expect("sent");
    for first in (0..base.num_rows()).step_by(PIECE_ROWS) {
        let piece = base.slice(first, PIECE_ROWS.min(base.num_rows() - first));
        sink.send(binary_rows(&piece)).await.expect("sent");
    }
    sink.send(Bytes::from_static(&[0xff, 0xff])).await.expect("sent");
    let count = sink.finish().await.expect("COPY ends");
    assert_eq!(count, base.num_rows() as u64);
}

fn binary_rows(batch: &RecordBatch) -> Bytes {
    let ids = column(batch, "id").as_primitive::<Int64Type>();
    let texts = ["pos", "lexname", "gloss"].map(|name| column(batch, name).as_string::<i32>());
    let links = column(batch, "pointers").as_primitive::<Int32Type>();
    let mut out = BytesMut::with_capacity(batch.num_rows() * 2_048);
    for row in 0..batch.num_rows() {
        out.put_i16(6);
        out.put_i32(8);
        out.put_i64(ids.value(row));
        for text in texts {
            let text = text.value(row).as_bytes();
            out.put_i32(i32::try_from(text.len()).expect("short"));
            out.put_slice(text);
        }
        out.put_i32(4);
        out.put_i32(links.value(row));
        let vector = vector(batch, row);
        out.put_i32(i32::try_from(4 + 4 * vector.len()).expect("short"));
        out.put_u16(u16::try_from(vector.len()).expect("short"));
        out.put_u16(0);
        vector.into_iter().for_each(|value| out.put_f32(value));
    }
    out.freeze()
}

async fn ids(client: &Client, sql: &str) -> Vec<i64> {
    let id = |row: Vec<Option<String>>| row[0].as_deref().expect("not null").parse().expect("an id");
    rows(client, sql).await.into_iter().map(id).collect()
}

/// Returns the share of the ten true nearest neighbours that the server finds, over all queries.
async fn recall(client: &Client, queries: &[Query], ef_search: usize) -> f64 {
    client.batch_execute(&format!("SET hnsw.ef_search = {ef_search}")).await.expect("set");
    let started = Instant::now();
    let mut found = 0;
    for query in queries {
        let sql = format!("SELECT id FROM wordnet ORDER BY embedding <-> '{}' LIMIT {K}", query.literal);
        let ids = ids(client, &sql).await;
        assert_eq!(ids.len(), K);
        found += ids.iter().filter(|id| query.nearest.contains(id)).count();
    }
    let recall = found as f64 / (queries.len() * K) as f64;
    let per_second = queries.len() as f64 / started.elapsed().as_secs_f64();
    println!("ef_search {ef_search}: recall@{K} {recall:.4}, {per_second:.0} queries/s on one connection");
    recall
}

async fn check(client: &Client, Embeddings { base, queries }: &Embeddings) {
    assert_eq!(value(client, "SELECT count(*) FROM wordnet").await, base.num_rows().to_string());
    let plan = rows(
        client,
        &format!(
            "EXPLAIN ANALYZE SELECT id FROM wordnet ORDER BY embedding <-> '{}' LIMIT {K}",
            queries[0].literal
        ),
    )
    .await;
    let plan: Vec<String> =
        plan.into_iter().flatten().flatten().map(|line| line.chars().take(200).collect()).collect();
    println!("{}", plan.join("\n"));
    assert!(plan.iter().any(|line| line.contains("searched=[graph:")), "the index is used");
    let at_80 = recall(client, queries, 80).await;
    assert!(at_80 >= 0.95, "recall at ef_search 80 is {at_80}");
    let at_200 = recall(client, queries, 200).await;
    assert!(at_200 >= 0.99, "recall at ef_search 200 is {at_200}");
}

/// Checks that a search without the index is exact, and that a filtered search still returns `K` rows.
async fn check_exact_and_filtered(client: &Client, queries: &[Query]) {
    for query in &queries[..3] {
        let filtered = format!(
            "SELECT id FROM wordnet WHERE lexname = 'noun.food' ORDER BY embedding <-> '{}' LIMIT {K}",
            query.literal
        );
        let through_index = ids(client, &filtered).await;
        client.batch_execute("SET enable_indexscan = off").await.expect("set");
        assert_eq!(recall(client, std::slice::from_ref(query), 40).await, 1.0);
        let exact = ids(client, &filtered).await;
        client.batch_execute("RESET enable_indexscan").await.expect("reset");
        assert_eq!((through_index.len(), exact.len()), (K, K));
        let common = exact.iter().filter(|id| through_index.contains(id)).count();
        assert!(common >= K - 1, "a filtered search found {common} of {K}");
    }
}

/// Loads, indexes, searches, kills the server and searches again. `before_restart` runs while the server is down.
async fn whole_way(embeddings: &Embeddings, options: &[(&str, &str)], before_restart: impl FnOnce(&Path)) {
    let dir = tempfile::tempdir().expect("temp dir");
    let server = TestServer::start_on(dir.path(), options);
    let client = server.connect().await;
    client
        .batch_execute(
            "CREATE COLLECTION wordnet (id bigint PRIMARY KEY, pos text NOT NULL, lexname text NOT NULL,
                 gloss text NOT NULL, links integer NOT NULL, embedding vector(384) NOT NULL)",
        )
        .await
        .expect("created");
    let started = Instant::now();
    load(&client, &embeddings.base).await;
    println!("COPY: {:.1} s", started.elapsed().as_secs_f64());
    let started = Instant::now();
    client
        .batch_execute(
            "CREATE INDEX ON wordnet USING hnsw (embedding vector_l2_ops) WITH (m = 16, ef_construction = 64)",
        )
        .await
        .expect("indexed");
    println!("CREATE INDEX: {:.1} s", started.elapsed().as_secs_f64());
    check(&client, embeddings).await;
    check_exact_and_filtered(&client, &embeddings.queries).await;

    server.kill();
    before_restart(dir.path());
    let started = Instant::now();
    let server = TestServer::start_on(dir.path(), options);
    println!("restart after kill -9: {:.1} s", started.elapsed().as_secs_f64());
    let client = server.connect().await;
    // Without a cache, a large segment would be searched through its cold lists.
    let prewarm =
        "CREATE EXTENSION pg_prewarm; SELECT pg_prewarm('wordnet'), pg_prewarm('wordnet_embedding_idx')";
    client.batch_execute(prewarm).await.expect("prewarmed");
    check(&client, embeddings).await;
}

/// Runs the test on an S3 bucket. The cache directory is deleted before the restart, so segments must come from the bucket.
async fn whole_way_by_a_bucket(embeddings: &Embeddings) {
    let buckets = tempfile::tempdir().expect("temp dir");
    std::fs::create_dir(buckets.path().join("bucket")).expect("a bucket");
    let s3 = S3Server::start(buckets.path());
    let endpoint = s3.endpoint();
    whole_way(embeddings, &S3Server::options(&endpoint, "s3://bucket/wordnet"), |dir| {
        std::fs::remove_dir_all(dir.join("data/cache")).expect("the cache folder is only a cache");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn embeddings_are_loaded_indexed_searched_and_survive_kill_9() {
    whole_way(&Embeddings::sample(), &[], |_| {}).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_from_a_bucket() {
    whole_way_by_a_bucket(&Embeddings::sample()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs data from outside the repository; `scripts/test long` runs it"]
async fn the_same_with_the_whole_of_wordnet() {
    let embeddings = Embeddings::all();
    whole_way(&embeddings, &[], |_| {}).await;
    whole_way_by_a_bucket(&embeddings).await;
}
