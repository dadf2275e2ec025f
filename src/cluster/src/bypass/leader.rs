//! The leader's side of the vector bypass. It requests the withheld vectors from a session's gateway, or has the gateway upload
//! them as segments.

use super::placeholders::{fill, from_bytes, pack, tickets};
use super::{Bypass, MESSAGE_BYTES_MAX, Reply, Request, STORE_WAIT_MAX, Upload};
use crate::nodes::ask::{lost, read_up_to, write};
use crate::nodes::{Nodes, Purpose};
use arrow::array::RecordBatch;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{Error, NodeId, Result, ShardId, TxnId, batch_bytes};
use quiver_catalog::Table;
use quiver_rpc::Stream;
use quiver_storage::{Blob, Publish, RowBatch, ShardWrite};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a gateway may take to answer from its memory.
const REPLY_WAIT_MAX: Duration = Duration::from_secs(30);
/// How soon a running upload notices that it is no longer wanted.
const CANCEL_POLL: Duration = Duration::from_millis(50);
/// A release is retried, because a parcel occupies one of its session's few slots until it is released.
const RELEASE_ATTEMPTS: usize = 5;
const RELEASE_PAUSE: Duration = Duration::from_secs(2);

/// The connections from a session on the leader to the node that its client has reached.
pub struct GatewayLink {
    nodes: Arc<Nodes>,
    node: NodeId,
    /// The idle connections. There are at most as many as the session has had concurrent requests.
    idle: Mutex<Vec<Stream>>,
}

quiver_base::opaque_debug!(GatewayLink);

/// Vectors that a gateway keeps until this is dropped.
#[derive(Debug)]
pub struct Parcel {
    gateway: Arc<GatewayLink>,
    id: u64,
}

impl Bypass {
    /// The link to the node with the id in [`ParcelKeeper::node`](super::ParcelKeeper::node). It connects at its first request.
    pub fn gateway_link(&self, node: u64) -> Option<Arc<GatewayLink>> {
        Some(Arc::new(GatewayLink {
            nodes: self.replica.nodes.clone()?,
            node: NodeId(node),
            idle: Mutex::default(),
        }))
    }
}

impl GatewayLink {
    /// Takes charge of a parcel that the gateway has announced.
    pub fn parcel(self: &Arc<Self>, id: u64) -> Arc<Parcel> {
        Arc::new(Parcel { gateway: self.clone(), id })
    }

    async fn connection(&self) -> Result<Stream> {
        let idle = self.idle.lock().pop();
        match idle {
            Some(stream) => Ok(stream),
            None => self.nodes.call_on_threads(self.node, Purpose::Bypass).await,
        }
    }

    /// Sends an idempotent request. An idle connection may have been closed meanwhile, so a failure on one is retried on a new
    /// connection.
    async fn ask(&self, request: &Request) -> Result<Reply> {
        loop {
            let is_new = self.idle.lock().is_empty();
            let mut stream = self.connection().await?;
            let reply = tokio::time::timeout(REPLY_WAIT_MAX, exchange(&mut stream, request)).await;
            match reply.map_err(|_| lost("the request timed out"))? {
                Ok(reply) => {
                    self.idle.lock().push(stream);
                    return Ok(reply);
                }
                Err(error) if is_new => return Err(error),
                Err(_) => self.idle.lock().clear(),
            }
        }
    }
}

async fn exchange(stream: &mut Stream, request: &Request) -> Result<Reply> {
    write(stream, request).await?;
    match read_up_to::<Reply>(stream, MESSAGE_BYTES_MAX).await? {
        Some(Reply::Failed(message)) => Err(lost(message)),
        Some(reply) => Ok(reply),
        None => Err(lost("the peer closed it")),
    }
}

fn unexpected() -> Error {
    lost("the reply does not match the request")
}

impl Parcel {
    async fn values(&self, request: &Request, count: usize) -> Result<Vec<Blob>> {
        match self.gateway.ask(request).await? {
            Reply::Values(values) if values.len() == count => Ok(values),
            _ => Err(unexpected()),
        }
    }

    /// Fetches all `count` values as the client has sent them.
    pub async fn originals(&self, count: usize) -> Result<Vec<Vec<u8>>> {
        let values = self.values(&Request::Originals { parcel: self.id }, count).await?;
        Ok(values.into_iter().map(|value| value.0).collect())
    }

    /// Fetches the elements of some vectors.
    pub async fn vectors(&self, tickets: &[u32]) -> Result<Vec<Vec<f32>>> {
        let request = Request::Vectors { parcel: self.id, tickets: tickets.to_vec() };
        let values = self.values(&request, tickets.len()).await?;
        Ok(values.into_iter().map(|value| from_bytes(&value.0).collect()).collect())
    }

    /// Returns the rows with the vectors in place of their placeholders.
    pub async fn filled(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let tickets = tickets(batch);
        if tickets.is_empty() {
            return Ok(batch.clone());
        }
        let vectors = self.vectors(&tickets).await?;
        let vectors: HashMap<u32, Vec<f32>> = tickets.into_iter().zip(vectors).collect();
        fill(batch, |ticket| vectors.get(&ticket).map(Vec::as_slice))
    }

    /// Makes the gateway write the rows as segments. Gives up if that takes too long or `cancel` is set. Blocks.
    pub(crate) fn upload(
        &self,
        table: &Table,
        shard: ShardId,
        txn: TxnId,
        rows: &[Arc<RowBatch>],
        cancel: &AtomicBool,
    ) -> Result<Publish> {
        let megabytes = rows.iter().map(|it| batch_bytes(&it.batch) as u64).sum::<u64>() >> 20;
        let deadline = Instant::now() + STORE_WAIT_MAX + Duration::from_secs(megabytes);
        let mut packed = ShardWrite::default();
        for part in rows {
            packed
                .inserts
                .push(Arc::new(RowBatch { batch: pack(&part.batch)?, row_ids: part.row_ids.clone() }));
        }
        let table = serde_json::to_string(table)
            .map_err(|cause| Error::internal(format!("the table of an upload: {cause}")))?;
        let request =
            Request::Upload(Upload { parcel: self.id, table, shard, txn, rows: Blob(packed.encode()?) });
        let uploaded = async {
            let mut stream = self.gateway.connection().await?;
            let Reply::Uploaded(publish) = exchange(&mut stream, &request).await? else {
                return Err(unexpected());
            };
            exchange(&mut stream, &Request::Accept).await?;
            self.gateway.idle.lock().push(stream);
            Ok(publish)
        };
        let given_up = async {
            while Instant::now() < deadline && !cancel.load(Ordering::Acquire) {
                tokio::time::sleep(CANCEL_POLL).await;
            }
        };
        self.gateway.nodes.threads().block_on(async {
            tokio::select! {
                uploaded = uploaded => uploaded,
                () = given_up => Err(lost("the upload has not finished in time")),
            }
        })
    }
}

impl Drop for Parcel {
    fn drop(&mut self) {
        let (gateway, parcel) = (self.gateway.clone(), self.id);
        self.gateway.nodes.threads().spawn(async move {
            // The gateway also drops the parcel when its session ends.
            for _ in 0..RELEASE_ATTEMPTS {
                let Err(error) = gateway.ask(&Request::Release { parcel }).await else { return };
                tracing::debug!(%error, "a parcel could not be released");
                tokio::time::sleep(RELEASE_PAUSE).await;
            }
        });
    }
}
