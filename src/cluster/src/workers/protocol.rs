//! Messages between replicas and the nodes that work for them, framed as in `nodes::ask`. None of them is ever stored.

use quiver_base::{Error, IndexId, Result, SqlState, bounded_field};
use quiver_catalog::{Column, Table};
use quiver_index::VectorIndexKind;
use quiver_storage::{
    Blob, JobInputs, ObjectRef, Publish, RemoteAnswer, RemoteQuery, RemoteTextQuery, ScanSegment,
    SegmentRequest,
};
use serde::{Deserialize, Serialize};

/// The longest request or answer.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// What a node without state does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerRole {
    /// It searches segments.
    Query,
    /// It merges segments and builds their indexes.
    Data,
}

impl WorkerRole {
    /// As `--role` and `quiver.nodes` have it.
    pub fn name(self) -> &'static str {
        match self {
            WorkerRole::Query => "query",
            WorkerRole::Data => "data",
        }
    }
}

/// What a node without state tells each replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    pub(crate) role: WorkerRole,
    /// How many jobs it does at once.
    pub(crate) slots: usize,
    pub(crate) searches: u64,
    pub(crate) jobs: u64,
    pub(crate) disk_free: u64,
    /// The sender's time in milliseconds since 1970.
    #[serde(default)]
    pub(crate) clock: Option<i64>,
}

/// The answer to a heartbeat: the addresses of all replicas.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Replicas(pub(crate) Vec<String>);

/// What a query node is asked.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SearchRequest {
    /// The nearest rows of some segments of a table that has these columns, among others.
    Search { columns: Vec<Column>, query: RemoteQuery, segments: Vec<SegmentRequest> },
    /// To fetch objects that it will soon be asked to search.
    Load(Vec<ObjectRef>),
    /// The rows of some segments with the highest BM25 scores.
    SearchText { columns: Vec<Column>, query: RemoteTextQuery, segments: Vec<SegmentRequest> },
}

/// What a query node answers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SearchReply {
    Found(RemoteAnswer),
    Loaded,
    /// A digest is not known here: the request has to come again, with all that its digests stand for.
    UnknownDigest,
    Failed(Failure),
}

/// The only request on the connection of a scan, which ends with it. The fragment follows, as `fragment_bytes` raw bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ScanRequest {
    /// The table as the catalog stores it, in JSON.
    pub(super) table: String,
    /// The segments by shard: rows of different shards can have the same id, so they never share a snapshot.
    pub(super) shards: Vec<Vec<ScanSegment>>,
    pub(super) fragment_bytes: usize,
    /// The statement's memory quotas: the holder and the bytes of each.
    pub(super) quotas: Vec<(String, usize)>,
}

/// What a query node sends back for a scan.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ScanReply {
    /// The scan has read rows since the last message.
    Working,
    /// The node is alive, but the scan has read nothing since the last message. It usually waits for the object store.
    Waiting,
    /// The next batch of the fragment's result.
    Batch(Blob),
    /// The result is complete. So many of the segments were in the node's cache.
    End(usize),
    Failed(Failure),
}

/// The first message of a job. The connection is the job's lease: the job ends with it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JobOrder {
    /// The table as the catalog stores it, in JSON.
    pub(super) table: String,
    pub(super) inputs: JobInputs,
    /// No statement waits for the job.
    pub(super) yields: bool,
}

impl JobOrder {
    pub(crate) fn new(table: &Table, inputs: JobInputs, yields: bool) -> Result<JobOrder> {
        let table = serde_json::to_string(table)
            .map_err(|cause| Error::internal(format!("a job's table: {cause}")))?;
        Ok(JobOrder { table, inputs, yields })
    }
}

/// What the node that does a job tells the leader.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum JobNews {
    /// The job runs. `building` is the vector index that it is at, with rows done and rows in all.
    Progress {
        done_rows: u64,
        total_rows: u64,
        building: Option<(IndexId, VectorIndexKind, u64, u64)>,
    },
    /// The job's objects are durable. The node deletes them unless the leader answers with [`Accept`].
    Finished(Publish),
    /// The answer to [`Accept`]: the node leaves the objects alone, so the leader may publish them.
    HandedOver,
    Failed(Failure),
}

/// The leader still wants the result of a job.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Accept {}

/// An error on its way to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    state: String,
    message: String,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure {
            state: error.state().code().to_owned(),
            message: bounded_field(error.message()).into_owned(),
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::new(SqlState::of_code(&failure.state).unwrap_or(SqlState::INTERNAL_ERROR), failure.message)
    }
}
