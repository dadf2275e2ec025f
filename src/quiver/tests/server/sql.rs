//! Runs every `tests/sql/**/*.slt` file over the wire protocol, each with its own data directory.

use crate::support::topology::Topology;
use crate::support::{CHECKOUT, sized, try_connect};
use futures::StreamExt;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, MakeConnection, Record, Runner, TestError};
use std::path::{Path, PathBuf};
use tokio_postgres::{Client, SimpleQueryMessage};

/// How many files run concurrently. Each keeps one CPU busy, and together they take longer than this binary's other tests.
const FILES_AT_ONCE: usize = 2;

/// Adapts a connection for sqllogictest, which compares results as text.
struct Wire {
    client: Client,
}

/// The SQLSTATE and message of a failed statement.
#[derive(Debug)]
struct WireError(String, String);

impl std::fmt::Display for WireError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "({}) {}", self.0, self.1)
    }
}

impl std::error::Error for WireError {}

impl From<tokio_postgres::Error> for WireError {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(db) => WireError(db.code().code().to_owned(), db.message().to_owned()),
            None => WireError("connection".to_owned(), error.to_string()),
        }
    }
}

#[async_trait::async_trait]
impl AsyncDB for Wire {
    type Error = WireError;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, WireError> {
        let messages = self.client.simple_query(sql).await?;
        let mut columns = None;
        let mut rows = Vec::new();
        let mut affected = 0;
        for message in messages {
            match message {
                SimpleQueryMessage::RowDescription(description) => columns = Some(description.len()),
                SimpleQueryMessage::Row(row) => rows.push((0..row.len()).map(|i| cell(row.get(i))).collect()),
                SimpleQueryMessage::CommandComplete(count) => affected = count,
                _ => {}
            }
        }
        Ok(match columns {
            Some(columns) => DBOutput::Rows { types: vec![DefaultColumnType::Any; columns], rows },
            None => DBOutput::StatementComplete(affected),
        })
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &str {
        "quiver"
    }

    fn error_sql_state(error: &WireError) -> Option<String> {
        Some(error.0.clone())
    }
}

fn cell(value: Option<&str>) -> String {
    match value {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(text) => text.to_owned(),
    }
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("tests/sql") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|it| it == "slt") {
            found.push(path);
        }
    }
}

/// Returns the files to run. `SLT=dml cargo test --test server sql::` selects those whose path contains `dml`.
fn chosen_files() -> Vec<PathBuf> {
    let mut found = Vec::new();
    files(&Path::new(CHECKOUT).join("tests/sql"), &mut found);
    found.sort();
    if let Ok(only) = std::env::var("SLT") {
        found.retain(|it| it.to_string_lossy().contains(&only));
    }
    assert!(!found.is_empty(), "no files");
    found
}

/// With `QUIVER_TEST_TOPOLOGY=follower`, the files run through a follower.
#[tokio::test(flavor = "multi_thread")]
async fn every_file_answers_as_written() {
    run(&chosen_files(), Topology::chosen()).await;
}

/// A usual run has time to repeat only every `step`th file in another topology. A long run repeats all.
fn share_of_files(step: usize) -> Vec<PathBuf> {
    chosen_files().into_iter().step_by(sized(step, 1)).collect()
}

/// A follower must answer as the leader does.
#[tokio::test(flavor = "multi_thread")]
async fn files_answer_the_same_through_a_follower() {
    run(&share_of_files(24), Topology::Follower).await;
}

/// The plan cache, inline execution and the optional rules must change no answer.
#[tokio::test(flavor = "multi_thread")]
async fn files_answer_the_same_without_optimizations() {
    run(&share_of_files(7), Topology::Unoptimized).await;
}

/// Temporary files must change no answer.
#[tokio::test(flavor = "multi_thread")]
async fn files_answer_the_same_when_they_spill() {
    run(&share_of_files(11), Topology::Spilling).await;
}

/// Distributed searches and plans must change no answer.
#[tokio::test(flavor = "multi_thread")]
async fn files_answer_the_same_on_query_nodes() {
    run(&share_of_files(40), Topology::QueryNodes).await;
}

/// These files count how often cached plans are used.
const OF_THE_PLAN_CACHE: [&str; 2] = ["quiver/plan_cache.slt", "quiver/plan_versions.slt"];

/// Runs a file without comparing the output of EXPLAIN or the counts of cached plans.
async fn run_ignoring_plans(
    runner: &mut Runner<Wire, impl MakeConnection<Conn = Wire>>,
    file: &Path,
) -> Result<(), TestError> {
    for record in sqllogictest::parse_file(file).expect("a well-formed file") {
        match &record {
            Record::Query { sql, .. }
                if sql.to_ascii_uppercase().starts_with("EXPLAIN") || sql.contains("generic_plans") =>
            {
                runner.apply_record(record).await;
            }
            _ => {
                runner.run_async(record).await?;
            }
        }
    }
    Ok(())
}

/// These files read the leader's statistics. Those include a follower's scans only after its next report, and never include
/// its statements.
const OF_ONE_NODE: [&str; 4] = [
    "catalog/stat_statements.slt",
    "quiver/plan_cache.slt",
    "quiver/plan_versions.slt",
    "quiver/statistics.slt",
];

/// Runs a file on servers of its own, and returns whether it has passed.
async fn run_file(file: &Path, topology: Topology) -> bool {
    let deployment = topology.start().await;
    let address = deployment.address;
    let mut runner = Runner::new(move || async move { Ok(Wire { client: try_connect(address).await? }) });
    let outcome = match topology {
        Topology::Unoptimized | Topology::Spilling | Topology::QueryNodes => {
            run_ignoring_plans(&mut runner, file).await
        }
        _ => runner.run_file_async(file).await,
    };
    match &outcome {
        Ok(()) => println!("ok   {}", file.display()),
        Err(error) => println!("FAIL {}\n{}", file.display(), error.display(false)),
    }
    outcome.is_ok()
}

async fn run(found: &[PathBuf], topology: Topology) {
    let left_out: &[&str] = match topology {
        Topology::Follower => &OF_ONE_NODE,
        Topology::Unoptimized => &OF_THE_PLAN_CACHE,
        Topology::Single | Topology::QueryNodes | Topology::Spilling => &[],
    };
    let files = found.iter().filter(|file| !left_out.iter().any(|name| file.ends_with(name)));
    let runs = files.map(|file| async move { (!run_file(file, topology).await).then_some(file) });
    let outcomes: Vec<_> = futures::stream::iter(runs).buffer_unordered(FILES_AT_ONCE).collect().await;
    let failures: Vec<_> = outcomes.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{} of {} files failed: {failures:?}", failures.len(), found.len());
}
