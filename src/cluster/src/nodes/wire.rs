//! Carries Raft's frames to the other nodes, with a connection to each and a queue that is bounded in bytes.
//!
//! A frame is dropped if the queue is full or there is no connection, which Raft expects of any network. A dead or slow node
//! therefore does not delay the others.

use super::{Nodes, Purpose};
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{NodeId, SqlState};
use quiver_raft::{RaftNode, Wire};
use quiver_rpc::Stream;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc;

/// The most bytes that may wait in one queue.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Larger frames are snapshots. They get their own connection, so that they do not delay heartbeats.
const LARGE_BYTES: usize = 16 << 20;
/// The size of a connection's buffer. A frame that fits takes one system call.
const BUFFER_BYTES: usize = 64 << 10;
/// The pause between attempts to reach a node.
const RETRY: Duration = Duration::from_millis(100);

/// Sends frames to other nodes.
pub(crate) struct NodeWire {
    nodes: Arc<Nodes>,
    lines: Mutex<HashMap<(NodeId, bool), Line>>,
}

/// The send queue of a connection.
struct Line {
    frames: mpsc::UnboundedSender<Bytes>,
    queued: Arc<AtomicUsize>,
}

impl NodeWire {
    pub(crate) fn new(nodes: Arc<Nodes>) -> NodeWire {
        NodeWire { nodes, lines: Mutex::default() }
    }

    fn line(&self, to: NodeId) -> Line {
        let (frames, waiting) = mpsc::unbounded_channel();
        let queued = Arc::new(AtomicUsize::new(0));
        let carrier = Carrier { to, nodes: self.nodes.clone(), waiting, queued: queued.clone() };
        self.nodes.threads().spawn(carrier.run());
        Line { frames, queued }
    }
}

impl Wire for NodeWire {
    fn send(&self, to: NodeId, frame: Bytes) {
        if !self.nodes.standing.takes_part() {
            return;
        }
        let mut lines = self.lines.lock();
        let line = lines.entry((to, frame.len() > LARGE_BYTES)).or_insert_with(|| self.line(to));
        let (bytes, waiting) = (frame.len(), line.queued.load(Ordering::Relaxed));
        // A frame that is larger than the limit is still accepted if the queue is empty.
        if waiting > 0 && waiting + bytes > QUEUE_BYTES_MAX {
            return;
        }
        line.queued.fetch_add(bytes, Ordering::Relaxed);
        let _stopping = line.frames.send(frame);
    }

    /// Whether a large snapshot is being sent to the node. Smaller ones have been sent long before Raft would ask.
    fn is_sending(&self, to: NodeId) -> bool {
        self.lines.lock().get(&(to, true)).is_some_and(|line| line.queued.load(Ordering::Relaxed) > 0)
    }
}

/// Sends the frames of one queue to a node.
struct Carrier {
    to: NodeId,
    nodes: Arc<Nodes>,
    waiting: mpsc::UnboundedReceiver<Bytes>,
    queued: Arc<AtomicUsize>,
}

impl Carrier {
    async fn run(mut self) {
        let mut stream = None;
        while let Some(frame) = self.waiting.recv().await {
            if stream.is_none() {
                stream = self.connect().await;
            }
            let written = match &mut stream {
                Some(stream) => self.write(stream, frame).await.is_ok(),
                None => {
                    self.settle(frame.len());
                    false
                }
            };
            if !written {
                stream = None;
                // The queued frames would be stale by the time that the node responds.
                while let Ok(frame) = self.waiting.try_recv() {
                    self.settle(frame.len());
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    async fn connect(&self) -> Option<BufWriter<Stream>> {
        match self.nodes.call(self.to, Purpose::Frames, Vec::new()).await {
            Ok(stream) => Some(BufWriter::with_capacity(BUFFER_BYTES, stream)),
            Err(error) if error.state() == SqlState::CANNOT_CONNECT_NOW => {
                tracing::debug!(%error, "a node is not ready yet");
                None
            }
            Err(error) => {
                self.nodes.note_refusal(&error);
                if self.nodes.said.is_due(&error.to_string()) {
                    tracing::warn!(
                        %error,
                        "Raft: could not connect to another node; retrying (check that it is running and \
                         that its --rpc address is reachable)"
                    );
                }
                None
            }
        }
    }

    /// Writes a frame, and all that are queued after it.
    async fn write(&mut self, stream: &mut BufWriter<Stream>, frame: Bytes) -> io::Result<()> {
        let mut next = Some(frame);
        while let Some(frame) = next {
            let length = (frame.len() as u32).to_le_bytes();
            let written = async {
                stream.write_all(&length).await?;
                stream.write_all(&frame).await
            };
            let written = written.await;
            self.settle(frame.len());
            written?;
            next = self.waiting.try_recv().ok();
        }
        stream.flush().await
    }

    fn settle(&self, bytes: usize) {
        self.queued.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Passes another node's frames to Raft, until the connection ends or `may_come_in` returns false.
pub(crate) async fn receive(
    stream: Stream,
    raft: &RaftNode,
    may_come_in: impl Fn() -> bool,
) -> Result<(), io::Error> {
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, stream);
    loop {
        let length = stream.read_u32_le().await?;
        // A large frame grows with the bytes that arrive, because the announced length is not trusted.
        let mut frame = Vec::with_capacity(BUFFER_BYTES.min(length as usize));
        let read = (&mut stream).take(u64::from(length)).read_to_end(&mut frame).await?;
        if read != length as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !may_come_in() {
            return Ok(());
        }
        raft.receive(frame.into());
    }
}
