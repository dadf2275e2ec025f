//! Raft's frames on their way to other nodes: a connection to each, and a queue before it that is bounded in bytes. What finds no room or no
//! connection is dropped, as Raft expects of any network: a dead or slow node costs the others nothing.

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
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;

/// What may wait for one node.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Larger frames are snapshots, which must not be in the way of heartbeats.
const LARGE_BYTES: usize = 16 << 20;
/// Between tries to reach a node.
const RETRY: Duration = Duration::from_millis(100);

/// Sends frames to other nodes.
pub(crate) struct NodeWire {
    nodes: Arc<Nodes>,
    lines: Mutex<HashMap<(NodeId, bool), Line>>,
}

/// The queue before a connection.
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
        // One that is larger than the queue still passes when nothing waits.
        if waiting > 0 && waiting + bytes > QUEUE_BYTES_MAX {
            return;
        }
        line.queued.fetch_add(bytes, Ordering::Relaxed);
        let _stopping = line.frames.send(frame);
    }

    /// Whether a snapshot is on its way there. Smaller ones are gone long before Raft would ask.
    fn is_sending(&self, to: NodeId) -> bool {
        self.lines.lock().get(&(to, true)).is_some_and(|line| line.queued.load(Ordering::Relaxed) > 0)
    }
}

/// Takes frames from a queue to a node.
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
                // What has waited meanwhile is old by the time that somebody answers.
                while let Ok(frame) = self.waiting.try_recv() {
                    self.settle(frame.len());
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    async fn connect(&self) -> Option<BufWriter<Stream>> {
        match self.nodes.call(self.to, Purpose::Frames, Vec::new()).await {
            Ok(stream) => Some(BufWriter::with_capacity(64 << 10, stream)),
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

    /// Writes a frame and all that wait behind it.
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

/// Hands another node's frames to Raft until the connection ends, or one may not come in any more.
pub(crate) async fn receive(
    mut stream: Stream,
    raft: &RaftNode,
    may_come_in: impl Fn() -> bool,
) -> Result<(), io::Error> {
    loop {
        let length = stream.read_u32_le().await?;
        // Room grows with what arrives, not with what a length promises.
        let mut frame = Vec::new();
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
