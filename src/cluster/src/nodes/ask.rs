//! The RPCs between nodes, apart from Raft's messages. A request or a response is a length (u32) followed by MessagePack with
//! field names.

use super::Purpose;
use quiver_base::{Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState, Term, Timestamp};
use quiver_rpc::Endpoint;
use quiver_storage::objects::ObjectRef;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const BYTES_MAX: usize = 1 << 20;
/// How long a response may take. This is longer than a leader waits for the object store, so that it can report an outage.
const ANSWER_MAX: Duration = Duration::from_secs(12);

/// A request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeRequest {
    /// Asks to join the cluster.
    Join {
        node: NodeId,
        address: String,
        release: String,
        /// The cluster that owns the sender's object store, if it has one. It is 0 for a store without a mark.
        store: Option<u64>,
        /// The sender's identity before its data directory turned out to be an older copy.
        #[serde(default)]
        instead_of: Option<NodeId>,
    },
    /// Reports the sender's status to the leader.
    Report(Report),
    /// Drains the node, so that it leads no group and accepts no sessions, or ends the drain.
    Drain(bool),
    /// Asks for the id of the node at this address.
    Who,
    /// Asks which of these objects the node has durably. Nodes of version 0.1.0 close the connection on this request and those
    /// below.
    Kept(Vec<ObjectRef>),
    /// Asks which of these objects the leader does not need either. The sender has them, but none of its manifests names them.
    Unneeded(Vec<String>),
    /// Asks why the sender may not be restarted now.
    AmINeeded,
    /// Asks for the read snapshot of a group that a statement beginning now on the sender must see. The flag requests a read
    /// lease.
    Cut(GroupId, bool),
    /// Revokes all read leases that the node holds or has requested. The node confirms with its id.
    GiveUpReadLeases,
    /// A request for the node's [`crate::SessionService`].
    Sessions(String),
    /// Asks where the node's logs end. The sender runs on a copied data directory. Earlier releases close the connection on this
    /// request.
    Logs,
    /// Asks the node to write a test object to the object store. The response is `Done` if that works. Earlier releases close the
    /// connection on this request.
    TestStore,
}

/// Describes a node's replica of one group, for a node that runs on a copied data directory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaLog {
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    /// The voters of the group, as far as this replica knows.
    pub(crate) voters: Vec<ReplicaId>,
    pub(crate) leads: bool,
    pub(crate) term: Term,
    /// The term and the index of its last entry.
    pub(crate) last: (Term, LogIndex),
    pub(crate) commit: LogIndex,
}

/// A node's status report to the leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) address: String,
    pub(crate) release: String,
    /// The last applied entry of each group.
    pub(crate) applied: BTreeMap<GroupId, LogIndex>,
    /// The number of objects in the applied state that the node has not fetched yet.
    pub(crate) missing_objects: u64,
    pub(crate) disk_free: u64,
    /// The part of the free disk space that rows must not use.
    #[serde(default)]
    pub(crate) disk_reserve: Option<u64>,
    pub(crate) is_draining: bool,
    /// The number of statements that the node has answered as a follower. It is `None` from a release that does not count them.
    #[serde(default)]
    pub(crate) follower_reads: Option<u64>,
    /// Whether the node has failed to apply an entry of its log.
    #[serde(default)]
    pub(crate) has_failed: bool,
    /// Whether the node has CPU time and disk space to spare for a merge or an index build.
    #[serde(default)]
    pub(crate) takes_jobs: bool,
    /// The number of merges and index builds that the node has run for a leader since it started.
    #[serde(default)]
    pub(crate) jobs: Option<u64>,
    /// Scans of tables and indexes since its last report, by oid.
    #[serde(default)]
    pub(crate) scans: Vec<(u64, u64)>,
    /// The sender's time in milliseconds since 1970.
    #[serde(default)]
    pub(crate) clock: Option<i64>,
    /// Whether the node must stay a learner. It then also claims to lack an object, so that a leader of an earlier release does
    /// not promote it either.
    #[serde(default)]
    pub(crate) is_streaming: bool,
    /// Whether the node has begun to stop. It then also claims to be drained, so that a leader of an earlier release neither
    /// relies on it nor hands the leadership to it.
    #[serde(default)]
    pub(crate) is_stopping: bool,
    /// The groups for which the node wants a new read snapshot. A leader of an earlier release ignores this, and responds with
    /// `Done`.
    #[serde(default)]
    pub(crate) wanted_cuts: Vec<GroupId>,
}

/// The response to a request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Done,
    /// The sender is now a member of the cluster.
    Joined {
        cluster: u64,
        replica: ReplicaId,
        /// The number of groups, including the meta group.
        groups: u64,
    },
    /// Only the leader can answer. The value is its address, if that is known.
    AskLeader(Option<String>),
    /// The id of the responding node.
    I(NodeId),
    /// The node that the sender wants to replace is still running.
    InUse(String),
    /// The node that was asked has no cluster either.
    NoCluster,
    /// The request is refused, and retrying will not help.
    Never(String),
    /// Whether the node has each object, in the order of the request.
    Kept(Vec<bool>),
    Unneeded(Vec<String>),
    /// Why the sender may not be restarted, or `None` if it may.
    Needed(Option<String>),
    /// A version of the catalog, a timestamp that belongs to it, and the length of a read lease on both.
    Cut(u64, Timestamp, Duration),
    /// The response to a report that wants read snapshots: a version of the catalog and a timestamp for some of its groups.
    Cuts(Vec<(GroupId, u64, Timestamp)>),
    Sessions(String),
    Logs(Vec<ReplicaLog>),
}

/// Sends one request on a new connection.
pub(crate) async fn ask(endpoint: &Endpoint, address: &str, request: &NodeRequest) -> Result<Answer> {
    let mut stream = endpoint.call(address, Purpose::Ask as u8, Vec::new()).await?;
    ask_on(&mut stream, request).await
}

/// Sends a request on a connection that can be reused afterwards.
pub(crate) async fn ask_on(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: &NodeRequest,
) -> Result<Answer> {
    let asked = async {
        write(stream, request).await?;
        read(stream).await?.ok_or_else(|| lost("the peer closed it"))
    };
    tokio::time::timeout(ANSWER_MAX, asked).await.unwrap_or_else(|_| Err(lost("the request timed out")))
}

/// Writes one message.
pub(crate) async fn write<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), message: &T) -> Result<()> {
    // The message is written in one call, because each write is a packet and wakes the peer.
    stream.write_all(&encoded(message)?).await.map_err(lost)?;
    stream.flush().await.map_err(lost)
}

/// Encodes a message, prefixed with its length.
pub(crate) fn encoded<T: Serialize>(message: &T) -> Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    rmp_serde::encode::write_named(&mut bytes, message)
        .map_err(|cause| Error::internal(format!("could not encode an RPC message: {cause}")))?;
    let length = u32::try_from(bytes.len() - 4).map_err(|_| lost("an RPC message is too long"))?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// Reads one message; `None` at the end of the connection.
pub(crate) async fn read<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<T>> {
    read_up_to(stream, BYTES_MAX).await
}

/// Like [`read`], for messages of up to `bytes_max`.
pub(crate) async fn read_up_to<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> Result<Option<T>> {
    let Ok(length) = stream.read_u32_le().await else { return Ok(None) };
    if length as usize > bytes_max {
        return Err(lost("an RPC message is too long"));
    }
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await.map_err(lost)?;
    decoded(&bytes).map(Some)
}

/// Decodes the bytes that follow a message's length.
pub(crate) fn decoded<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    rmp_serde::from_slice(bytes).map_err(|cause| lost(format!("could not decode an RPC message: {cause}")))
}

pub(crate) fn lost(why: impl std::fmt::Display) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("the connection to another node failed: {why}"))
}
