//! Questions that nodes ask each other, apart from Raft's: a length u32 and MessagePack with names, and the answer likewise.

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
/// How long an answer may take. This is longer than a leader waits for the object store, so that it can report an outage.
const ANSWER_MAX: Duration = Duration::from_secs(12);

/// What a node wants to know or have done.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// To become a node of the cluster.
    Join {
        node: NodeId,
        address: String,
        release: String,
        /// The cluster whose object store it was given, if it was given one; 0: one without a mark.
        store: Option<u64>,
        /// The node that it was until its folder turned out to be an older copy.
        #[serde(default)]
        instead_of: Option<NodeId>,
    },
    /// What the leader should know of a node; nothing is wanted.
    Report(Report),
    /// To lead nothing and take no sessions, or to do so again.
    Drain(bool),
    /// Who answers at this address.
    Who,
    /// Which of these objects the node has, durably. Nodes of version 0.1.0 hang up on this question and on those below.
    Kept(Vec<ObjectRef>),
    /// Of objects that the asker has and none of its manifests names: which the leader does not need either.
    Unneeded(Vec<String>),
    /// Why the asker may not be restarted now.
    AmINeeded,
    /// What a statement on the asker that begins now has to see of a group, and whether the asker wants a read lease.
    Cut(GroupId, bool),
    /// To void all read leases that the node has or has asked for. It confirms by saying who it is.
    GiveUpReadLeases,
    /// A request for the node's [`crate::SessionService`].
    Sessions(String),
    /// Where the node's logs end. The asker runs on a copied data folder. Earlier releases hang up on this request.
    Logs,
    /// To write a test object to the object store. The answer is `Done` if that works. Earlier releases hang up on this request.
    TestStore,
}

/// A node's replica of one group, for a node that runs on a copied data folder.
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

/// What a node tells of itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) address: String,
    pub(crate) release: String,
    /// What takes effect there, by group.
    pub(crate) applied: BTreeMap<GroupId, LogIndex>,
    /// Objects of that state which it has not fetched yet.
    pub(crate) missing_objects: u64,
    pub(crate) disk_free: u64,
    /// How much of it rows are to leave alone.
    #[serde(default)]
    pub(crate) disk_reserve: Option<u64>,
    pub(crate) is_draining: bool,
    /// Statements that it has answered without leading; `None` from a release that does not count them.
    #[serde(default)]
    pub(crate) follower_reads: Option<u64>,
    /// Something in its log cannot take effect there.
    #[serde(default)]
    pub(crate) has_failed: bool,
    /// It has processor time and disk space to spare for a merge or an index build.
    #[serde(default)]
    pub(crate) takes_jobs: bool,
    /// Merges and index builds that it has done for a leader since it started.
    #[serde(default)]
    pub(crate) jobs: Option<u64>,
    /// Scans of tables and indexes since its last report, by oid.
    #[serde(default)]
    pub(crate) scans: Vec<(u64, u64)>,
    /// The sender's time in milliseconds since 1970.
    #[serde(default)]
    pub(crate) clock: Option<i64>,
    /// It is to stay a learner. It also claims to miss an object, so that a leader of an earlier release does not promote it either.
    #[serde(default)]
    pub(crate) is_streaming: bool,
}

/// What it hears.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Done,
    /// It belongs to the cluster.
    Joined {
        cluster: u64,
        replica: ReplicaId,
        /// The meta group included.
        groups: u64,
    },
    /// Only the leader can say; here is its address, if it is known.
    AskLeader(Option<String>),
    /// This node answers.
    I(NodeId),
    /// The node whose place is wanted runs.
    InUse(String),
    /// The node that was asked has no cluster either.
    NoCluster,
    /// No, and not later.
    Never(String),
    /// For each object, in their order.
    Kept(Vec<bool>),
    Unneeded(Vec<String>),
    /// Why; `None`: it may be restarted.
    Needed(Option<String>),
    /// A version of the catalog, a timestamp that belongs to it, and the length of a read lease on both.
    Cut(u64, Timestamp, Duration),
    Sessions(String),
    Logs(Vec<ReplicaLog>),
}

/// Asks one question.
pub(crate) async fn ask(endpoint: &Endpoint, address: &str, question: &Question) -> Result<Answer> {
    let mut stream = endpoint.call(address, Purpose::Ask as u8, Vec::new()).await?;
    ask_on(&mut stream, question).await
}

/// Asks a question on a connection that others may follow on.
pub(crate) async fn ask_on(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    question: &Question,
) -> Result<Answer> {
    let asked = async {
        write(stream, question).await?;
        read(stream).await?.ok_or_else(|| lost("the peer closed it"))
    };
    tokio::time::timeout(ANSWER_MAX, asked).await.unwrap_or_else(|_| Err(lost("the request timed out")))
}

/// Writes one message.
pub(crate) async fn write<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), message: &T) -> Result<()> {
    // In one piece: each write is a packet, and wakes the other side.
    stream.write_all(&encoded(message)?).await.map_err(lost)?;
    stream.flush().await.map_err(lost)
}

/// A message after its length.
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

/// As [`read`], for messages of up to `bytes_max`.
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
