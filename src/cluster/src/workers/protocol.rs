//! Messages between replicas and the nodes that work for them, framed as in `nodes::ask`. None of them is ever stored.

use crate::layout::Definition;
use quiver_base::{Error, IndexId, Result, SqlState, bounded_field};
use quiver_catalog::Table;
use quiver_index::VectorIndexKind;
use quiver_storage::{
    Blob, JobInputs, ObjectRef, Publish, RemoteAnswer, RemoteQuery, ScanSegment, SegmentRequest,
};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The size limit of a request or a response.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The version of distributed plans and searches, and of their messages. It is sent as the head of a plan's connections.
pub(crate) const PLANS_VERSION: u8 = 4;

/// The role of a stateless node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerRole {
    /// The node searches segments.
    Query,
    /// The node merges segments and builds their indexes.
    Data,
}

impl WorkerRole {
    /// The role's name in `--role` and `quiver.nodes`.
    pub fn name(self) -> &'static str {
        match self {
            WorkerRole::Query => "query",
            WorkerRole::Data => "data",
        }
    }
}

/// The heartbeat that a stateless node sends to each replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    pub(crate) role: WorkerRole,
    /// How many jobs the node runs concurrently.
    pub(crate) slots: usize,
    pub(crate) searches: u64,
    pub(crate) jobs: u64,
    pub(crate) disk_free: u64,
    /// The sender's time in milliseconds since 1970.
    #[serde(default)]
    pub(crate) clock: Option<i64>,
    /// The node's [`PLANS_VERSION`]. A gateway uses only the query nodes that have the same version as itself.
    #[serde(default)]
    pub(crate) plans: u8,
}

/// The response to a heartbeat: the addresses of all replicas.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Replicas(pub(crate) Vec<String>);

/// A request to a query node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SearchRequest {
    /// Finds the best rows of some segments. The filter is encoded by the gateway's query engine.
    Search { query: RemoteQuery, filter: Option<Blob>, shards: Vec<ShardRequest> },
    /// Prefetches objects that the node will soon be asked to search.
    Load(Vec<ObjectRef>),
}

/// The segments of one shard that a query node is asked to search.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ShardRequest {
    /// The shard's position among those of the search.
    pub(crate) position: u32,
    /// The shard's table or partition.
    pub(crate) table: Definition,
    pub(crate) index: Option<IndexId>,
    pub(crate) segments: Vec<SegmentRequest>,
}

/// The response of a query node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SearchReply {
    Found(RemoteAnswer),
    Loaded,
    /// The node does not know a digest. The request has to be repeated with the full data in place of its digests.
    UnknownDigest,
    Failed(Failure),
}

/// The first message on a connection of a distributed plan.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TaskCall {
    /// A gateway begins a run, which ends with the connection. [`TaskOrder`]s follow, and [`RunNews`] come back.
    Begin(RunStart),
    /// A node reads some partitions of the called node's task. [`Demand`]s follow, and each [`Supply`] comes back with the
    /// position of its partition.
    Read { run: u128, stage: usize, partitions: Range<usize> },
}

/// The data that all tasks of a run share.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RunStart {
    pub(super) id: u128,
    /// The address of the gateway.
    pub(super) gateway: String,
    /// The address of each task of each stage.
    pub(super) addresses: Vec<Vec<String>>,
    /// The statement's memory quotas: the holder and the bytes of each.
    pub(super) quotas: Vec<(String, usize)>,
    /// The session's `temp_file_limit`.
    pub(super) temporary_bytes_max: Option<u64>,
}

/// A task for a query node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TaskOrder {
    pub(super) stage: usize,
    /// The number of the task within its stage.
    pub(super) index: usize,
    pub(super) plan: Blob,
    pub(super) scan: Option<ScanRequest>,
}

/// The rows that a task reads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ScanRequest {
    pub(super) table: Definition,
    /// The segments by shard. Rows of different shards can have the same id, so they never share a snapshot.
    pub(super) shards: Vec<Vec<ScanSegment>>,
}

/// A query node's report to the gateway of a run.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RunNews {
    Alive {
        /// Whether a task has read or returned rows since the last message.
        has_worked: bool,
        /// Whether a reader waits for the rows of a scan.
        awaits_scan: bool,
        /// How many segments of its tasks the node had in its cache.
        cached: usize,
    },
    Failed(Failure),
}

/// A reader's flow control message for the partition at a position.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Demand {
    /// Grants credit for this many more batches.
    More(usize, usize),
    /// The reader needs no more batches.
    Close(usize),
}

/// The next part of a partition.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Supply {
    /// A batch as Arrow IPC.
    Batch(Blob),
    End,
    Failed(Failure),
}

/// The first message of a job. The connection is the job's lease: the job ends with it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JobOrder {
    /// The table as the catalog stores it, in JSON.
    pub(super) table: String,
    pub(super) inputs: JobInputs,
    /// Whether the job runs at low priority, because no statement waits for it.
    pub(super) yields: bool,
}

impl JobOrder {
    pub(crate) fn new(table: &Table, inputs: JobInputs, yields: bool) -> Result<JobOrder> {
        let table = serde_json::to_string(table)
            .map_err(|cause| Error::internal(format!("a job's table: {cause}")))?;
        Ok(JobOrder { table, inputs, yields })
    }
}

/// A report to the leader from the node that runs a job.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum JobNews {
    /// The job is running. `building` is the vector index that it is building, with the rows done and the total rows.
    Progress {
        done_rows: u64,
        total_rows: u64,
        building: Option<(IndexId, VectorIndexKind, u64, u64)>,
    },
    /// The job's objects are durable. The node deletes them unless the leader answers with [`Accept`].
    Finished(Publish),
    /// The response to [`Accept`]. The node will not delete the objects, so the leader may publish them.
    HandedOver,
    Failed(Failure),
}

/// Confirms that the leader still wants the result of a job.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Accept {}

/// An error in the form in which it is sent to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    state: String,
    message: String,
    #[serde(default)]
    detail: Option<String>,
    #[serde(default)]
    hint: Option<String>,
}

impl Failure {
    /// Whether an expression has failed on a value, as it would on any node.
    pub(crate) fn is_of_data(&self) -> bool {
        self.state.starts_with("22")
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let bounded = |text: &str| bounded_field(text).into_owned();
        Failure {
            state: error.state().code().to_owned(),
            message: bounded(error.message()),
            detail: error.detail().map(bounded),
            hint: error.hint().map(bounded),
        }
    }
}

impl From<Failure> for Error {
    fn from(Failure { state, message, detail, hint }: Failure) -> Error {
        let mut error = Error::new(SqlState::of_code(&state).unwrap_or(SqlState::INTERNAL_ERROR), message);
        if let Some(detail) = detail {
            error = error.with_detail(detail);
        }
        if let Some(hint) = hint {
            error = error.with_hint(hint);
        }
        error
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn an_error_reaches_another_node_with_its_detail_and_hint() {
        let state = SqlState::INVALID_TEXT_REPRESENTATION;
        let sent = Failure::from(Error::new(state, "what").with_detail("why").with_hint("how"));
        let bytes = rmp_serde::to_vec_named(&sent).unwrap();
        let error = Error::from(rmp_serde::from_slice::<Failure>(&bytes).unwrap());
        assert_eq!((error.state(), error.message()), (state, "what"));
        assert_eq!((error.detail(), error.hint()), (Some("why"), Some("how")));
    }
}
