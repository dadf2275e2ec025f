//! Copies objects between the nodes of a cluster without a shared store. They are sent out when written, and fetched when
//! missing.
//!
//! A stream with the purpose `PutObject` or `GetObject` begins with the object's manifest entry. The node that has the object
//! then sends its bytes. The receiver of a `PutObject` responds with one byte once the object is durable.

use crate::Cluster;
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::nodes::{Nodes, Purpose};
use futures::stream::{FuturesUnordered, StreamExt};
use quiver_base::{Error, GroupId, NodeId, Result, SqlState};
use quiver_rpc::Stream;
use quiver_storage::objects::{Copies, ObjectRef, Objects, is_cancelled};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;

/// How long a majority may take to store an object, in addition to its transfer time on a slow network. After that, the job fails
/// and is repeated later.
const SPREAD_MAX: Duration = Duration::from_secs(60);
const SLOW_BYTES_PER_SECOND: u64 = 4 << 20;
/// How long a node may take for a piece of an object, or to say whether it has it. A frozen node keeps its connections open, so
/// only a timeout detects it.
const PIECE_MAX: Duration = Duration::from_secs(10);
const PIECE_BYTES: usize = 1 << 20;
/// The pause before an object is sent again to a node that did not accept it, and the interval between checks for cancellation.
const SEND_AGAIN: Duration = Duration::from_millis(500);
const LOOK: Duration = Duration::from_millis(100);
/// The most objects that one request names.
const NAMES_MAX: usize = 1_000;
/// The response of a node that has an object durably.
const KEPT: u8 = 1;

/// Replicates objects among the nodes of a cluster.
#[derive(Debug)]
pub(crate) struct NodeCopies {
    pub(crate) cluster: Weak<Cluster>,
    pub(crate) nodes: Arc<Nodes>,
}

impl NodeCopies {
    /// The other nodes, each with whether it votes. Learners receive objects, too.
    fn others(&self) -> Vec<(NodeId, bool)> {
        let Some(cluster) = self.cluster.upgrade() else { return Vec::new() };
        let status = cluster.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
        let voters = status.map(|status| status.voters).unwrap_or_default();
        let members = cluster.replica.meta.view().members;
        let others = members.present().filter(|(node, _)| *node != self.nodes.node);
        others.map(|(node, member)| (node, voters.contains(&member.replica))).collect()
    }

    /// Requests an object from a node. Returns the connection on which its bytes follow, or `None` if the node lacks it.
    async fn offer(&self, node: NodeId, object: &ObjectRef) -> Result<Option<Stream>> {
        let mut stream = self.nodes.call(node, Purpose::GetObject, head_of(object)).await?;
        let found = in_time(stream.read_u8()).await;
        Ok(found.is_ok_and(|found| found == KEPT).then_some(stream))
    }

    /// Asks a node which of these objects it has.
    async fn kept_by(&self, node: NodeId, objects: &[ObjectRef]) -> Result<Vec<bool>> {
        let mut stream = self.nodes.call(node, Purpose::Ask, Vec::new()).await?;
        let mut kept = Vec::with_capacity(objects.len());
        for some in objects.chunks(NAMES_MAX) {
            let Ok(answer) = ask_on(&mut stream, &NodeRequest::Kept(some.to_vec())).await else {
                // A release that does not know this request is asked for each whole object instead.
                let offers = some.iter().map(|object| self.offer(node, object));
                let offers = futures::future::try_join_all(offers).await?;
                kept.extend(offers.iter().map(Option::is_some));
                stream = self.nodes.call(node, Purpose::Ask, Vec::new()).await?;
                continue;
            };
            match answer {
                Answer::Kept(some) => kept.extend(some),
                _ => {
                    return Err(Error::new(
                        SqlState::CONNECTION_FAILURE,
                        "a node did not report which objects it has",
                    ));
                }
            }
        }
        Ok(kept)
    }

    fn fetch_here(&self, object: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()> {
        let threads = self.nodes.threads();
        let mut last = None;
        // All nodes are asked concurrently, so that a frozen node causes no delay.
        let offered = threads.block_on(async {
            let others = self.others().into_iter();
            let mut offers: FuturesUnordered<_> = others.map(|(node, _)| self.offer(node, object)).collect();
            while let Some(offer) = offers.next().await {
                match offer {
                    Ok(Some(stream)) => return Some(stream),
                    Ok(None) => {}
                    Err(error) => last = Some(error),
                }
            }
            None
        });
        if let Some(stream) = offered {
            // A failed transfer is not continued from another node, because a part has already been written.
            return copy(&mut Blocking { stream, threads: threads.clone() }, into, object);
        }
        let message = format!("object \"{}\" is not available on any reachable node", object.path);
        let error = Error::new(SqlState::UNDEFINED_FILE, message);
        Err(last.into_iter().fold(error, |error, cause| error.with_detail(cause.message().to_owned())))
    }
}

impl Copies for NodeCopies {
    fn spread(&self, object: &ObjectRef, file: &Path) -> Result<()> {
        let others = self.others();
        // These voters form a majority together with this node.
        let needed = others.iter().filter(|(_, votes)| *votes).count().div_ceil(2);
        let (told, kept) = channel();
        let is_enough = Arc::new(AtomicBool::new(false));
        let mut sending = Vec::new();
        for (node, votes) in others {
            let (nodes, object, file, told) =
                (self.nodes.clone(), object.clone(), file.to_owned(), told.clone());
            let is_enough = is_enough.clone();
            sending.push(self.nodes.threads().spawn(async move {
                while let Err(error) = send(&nodes, node, &object, &file).await {
                    tracing::debug!(%node, %error, object = object.path, "an object was not taken");
                    // Hours of work may depend on a node that is just restarting.
                    if is_enough.load(Ordering::Acquire) {
                        return;
                    }
                    tokio::time::sleep(SEND_AGAIN).await;
                }
                // The receiver is gone once a majority has the object.
                let _ = told.send(votes);
            }));
        }
        drop(told);
        let deadline = Instant::now() + time_to_store(object);
        let mut keepers = 0;
        while keepers < needed {
            match kept.recv_timeout(LOOK) {
                Ok(is_kept) => keepers += usize::from(is_kept),
                Err(RecvTimeoutError::Timeout) if Instant::now() < deadline && !is_cancelled() => {}
                Err(_) => {
                    sending.iter().for_each(|task| task.abort());
                    let message =
                        format!("object \"{}\" could not be copied to a majority of the nodes", object.path);
                    return Err(Error::new(SqlState::IO_ERROR, message));
                }
            }
        }
        is_enough.store(true, Ordering::Release);
        Ok(())
    }

    fn lacking(&self, objects: &[ObjectRef]) -> Vec<ObjectRef> {
        let voters: Vec<NodeId> =
            self.others().into_iter().filter(|(_, votes)| *votes).map(|(node, _)| node).collect();
        let needed = voters.len().div_ceil(2);
        let mut keepers = vec![0; objects.len()];
        self.nodes.threads().block_on(async {
            let mut answers: FuturesUnordered<_> =
                voters.into_iter().map(|node| self.kept_by(node, objects)).collect();
            while keepers.iter().any(|count| *count < needed)
                && let Some(answer) = answers.next().await
            {
                // A node that does not respond counts as having none of the objects.
                for (count, is_kept) in keepers.iter_mut().zip(answer.unwrap_or_default()) {
                    *count += usize::from(is_kept);
                }
            }
        });
        let lacks = objects.iter().zip(keepers).filter(|(_, count)| *count < needed);
        lacks.map(|(object, _)| object.clone()).collect()
    }

    fn fetch(&self, object: &ObjectRef, into: &mut (dyn Write + Send)) -> Result<()> {
        // The reader of an object may be on a thread that must not block on a runtime.
        std::thread::scope(|scope| scope.spawn(|| self.fetch_here(object, into)).join())
            .unwrap_or_else(|_| Err(Error::internal("fetching an object failed")))
    }
}

fn time_to_store(object: &ObjectRef) -> Duration {
    SPREAD_MAX + Duration::from_secs(object.bytes / SLOW_BYTES_PER_SECOND)
}

fn head_of(object: &ObjectRef) -> Vec<u8> {
    rmp_serde::to_vec_named(object).expect("a path and two numbers")
}

/// Sends an object to a node, and waits until it is durable there.
async fn send(nodes: &Nodes, node: NodeId, object: &ObjectRef, file: &Path) -> io::Result<()> {
    let stream = nodes.call(node, Purpose::PutObject, head_of(object)).await.map_err(io::Error::other)?;
    send_on(stream, file, time_to_store(object)).await
}

/// Writes a file to a connection, and then waits for the acknowledgement for at most `store_max`.
async fn send_on(stream: impl AsyncRead + AsyncWrite, file: &Path, store_max: Duration) -> io::Result<()> {
    let (mut answers, mut stream) = tokio::io::split(stream);
    let answer = answers.read_u8();
    tokio::pin!(answer);
    // A node that already has the object responds immediately.
    let answer = tokio::select! {
        biased;
        answer = &mut answer => answer?,
        sent = write_file(&mut stream, file) => {
            sent?;
            // The node syncs the whole object first, which can take longer than a piece.
            tokio::time::timeout(store_max, answer).await??
        }
    };
    match answer {
        KEPT => Ok(()),
        _ => Err(io::Error::other("the receiving node refused the object")),
    }
}

async fn write_file(stream: &mut (impl AsyncWrite + Unpin), file: &Path) -> io::Result<()> {
    let mut file = File::open(file)?;
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let bytes = tokio::task::block_in_place(|| file.read(&mut piece))?;
        if bytes == 0 {
            return in_time(stream.flush()).await;
        }
        in_time(stream.write_all(&piece[..bytes])).await?;
    }
}

/// Receives an object that another node has written.
pub(crate) async fn receive(cluster: &Arc<Cluster>, head: &[u8], stream: Stream) -> Result<()> {
    let (object, objects, cluster) = (read_head(head)?, cluster.replica.objects(), Arc::downgrade(cluster));
    let threads = Handle::current();
    let taken = tokio::task::spawn_blocking(move || {
        let mut stream = Blocking { stream, threads };
        // It may have been fetched already.
        let is_new = objects.file_of(&object.path)?.is_none();
        if is_new {
            objects.take_copy(&object, |into| copy(&mut stream, into, &object))?;
            if let Some(cluster) = cluster.upgrade() {
                cluster.sweeper.sweep_later_if_dropped(&object.path);
            }
        }
        stream.write_all(&[KEPT]).map_err(|cause| Error::io("sending a response to another node", cause))?;
        if !is_new {
            // Closing a connection while data is arriving would lose the response, so the sender closes it.
            let _ = copy(&mut stream, &mut io::sink(), &object);
        }
        Ok(())
    });
    taken.await.unwrap_or_else(|panic| Err(Error::internal(format!("receiving an object failed: {panic}"))))
}

impl Nodes {
    /// The objects among `paths` that the leader does not need; an error if no leader can answer.
    pub(crate) async fn unneeded(&self, paths: Vec<String>) -> Result<Vec<String>> {
        let unknown = |why: &str| Error::new(SqlState::CANNOT_CONNECT_NOW, why.to_owned());
        let leader = self.leader.borrow().filter(|leader| *leader != self.node);
        let leader = leader.ok_or_else(|| unknown("no other node is the leader of the cluster"))?;
        let mut stream = self.call(leader, Purpose::Ask, Vec::new()).await?;
        match ask_on(&mut stream, &NodeRequest::Unneeded(paths)).await? {
            Answer::Unneeded(paths) => Ok(paths),
            _ => Err(unknown("the contacted node is not the leader of the cluster")),
        }
    }
}

/// Tells a node which of these objects are stored here.
pub(crate) async fn kept(objects: Arc<Objects>, asked: Vec<ObjectRef>) -> Answer {
    let has = move |object: &ObjectRef| {
        let file = objects.file_of(&object.path).ok().flatten();
        file.and_then(|file| file.metadata().ok()).is_some_and(|meta| meta.len() == object.bytes)
    };
    let kept = tokio::task::spawn_blocking(move || asked.iter().map(has).collect()).await;
    Answer::Kept(kept.unwrap_or_default())
}

/// Sends an object to a node that lacks it.
pub(crate) async fn give(objects: Arc<Objects>, head: &[u8], mut stream: Stream) -> Result<()> {
    let object = read_head(head)?;
    let file = objects.file_of(&object.path)?;
    let sent = async {
        match file {
            None => stream.write_u8(0).await,
            Some(file) => {
                stream.write_u8(KEPT).await?;
                write_file(&mut stream, &file).await
            }
        }?;
        stream.flush().await
    };
    sent.await.map_err(|cause| Error::io(format!("sending object \"{}\"", object.path), cause))
}

fn read_head(head: &[u8]) -> Result<ObjectRef> {
    rmp_serde::from_slice(head).map_err(|cause| Error::corrupt(format!("invalid object name: {cause}")))
}

fn copy(stream: &mut Blocking, into: &mut (dyn Write + Send), object: &ObjectRef) -> Result<()> {
    let failed = |cause| Error::io(format!("copying object \"{}\"", object.path), cause);
    let mut piece = vec![0; PIECE_BYTES.min(object.bytes as usize + 1)];
    let mut left = object.bytes;
    while left > 0 {
        let room = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let bytes = stream.read(&mut piece[..room]).map_err(failed)?;
        if bytes == 0 {
            return Err(failed(io::ErrorKind::UnexpectedEof.into()));
        }
        into.write_all(&piece[..bytes]).map_err(failed)?;
        left -= bytes as u64;
    }
    Ok(())
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(PIECE_MAX, work).await.unwrap_or_else(|_late| Err(io::ErrorKind::TimedOut.into()))
}

/// Wraps a connection for blocking threads.
struct Blocking {
    stream: Stream,
    threads: Handle,
}

impl Read for Blocking {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.threads.block_on(in_time(self.stream.read(buf)))
    }
}

impl Write for Blocking {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.threads.block_on(in_time(self.stream.write(bytes)))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.threads.block_on(in_time(self.stream.flush()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_wait_for_an_acknowledgement_has_a_deadline() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"rows").unwrap();

        // A frozen node keeps its connection open, and its kernel accepts the bytes.
        let (stream, _frozen) = tokio::io::duplex(64);
        let sent = send_on(stream, file.path(), Duration::from_millis(10));
        let error = tokio::time::timeout(SPREAD_MAX, sent).await.unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);

        let (stream, mut peer) = tokio::io::duplex(64);
        let store = async {
            let mut bytes = [0; 4];
            peer.read_exact(&mut bytes).await.unwrap();
            peer.write_u8(KEPT).await.unwrap();
            bytes
        };
        let (sent, stored) = tokio::join!(send_on(stream, file.path(), SPREAD_MAX), store);
        sent.unwrap();
        assert_eq!(&stored, b"rows");
    }
}
