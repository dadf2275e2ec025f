//! The gateway's side of the vector bypass. It keeps the vectors that its sessions withhold from the leader, and returns or
//! uploads them when the leader requests it.

use super::placeholders::{to_bytes, unpack};
use super::{Bypass, MESSAGE_BYTES_MAX, Reply, Request, STORE_WAIT_MAX, Upload};
use crate::nodes::ask::{lost, read, read_up_to, write};
use crate::threads::blocking;
use bytes::Bytes;
use quiver_base::{Error, MemoryBudget, NodeId, Reservation, Result, batch_bytes};
use quiver_catalog::Table;
use quiver_rpc::Stream;
use quiver_storage::{Blob, JobControl, JobOutput, RowBatch, ShardWrite};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most parcels that a session has: one that the leader works on, and one that is being filled.
const PARCELS_MAX: usize = 2;
/// How long a session waits for the leader to release a parcel before it forwards whole rows.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a finished upload waits for the leader to accept it.
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a node withholds nothing after a failed upload, so that an outage of the store does not delay every write.
const PAUSE: Duration = Duration::from_secs(30);
/// Memory is reserved in steps of this size.
const RESERVED_BYTES: usize = 256 << 10;

/// Keeps the parcels of one session, at most until it is dropped.
#[derive(Debug)]
pub struct ParcelKeeper {
    bypass: Arc<Bypass>,
    memory: Arc<MemoryBudget>,
    slots: Arc<Semaphore>,
    /// The id under which the leader calls this node.
    pub node: u64,
    /// Smaller writes are forwarded whole.
    pub bytes_min: usize,
}

/// The contents of a parcel: the withheld vectors of one write.
#[derive(Debug)]
pub struct WithheldVectors {
    floats: Vec<f32>,
    /// Where the vector of each ticket ends.
    ends: Vec<usize>,
    originals: Vec<Bytes>,
    original_bytes: usize,
    memory: Reservation,
    slot: OwnedSemaphorePermit,
}

impl WithheldVectors {
    /// Assigns the next ticket to the elements that `read` appends. Returns false, without using a ticket, if `read` returns
    /// false or memory runs out. `original` is the value as the client sent it, if the leader may request that.
    pub fn push(&mut self, original: Option<Bytes>, read: impl FnOnce(&mut Vec<f32>) -> bool) -> bool {
        let (start, original_bytes) = (self.floats.len(), original.as_ref().map_or(0, Bytes::len));
        let is_read = read(&mut self.floats);
        let missing = (self.bytes() + original_bytes).saturating_sub(self.memory.bytes());
        if !is_read
            || missing > 0 && self.memory.try_grow("withheld vectors", missing + RESERVED_BYTES).is_err()
        {
            self.floats.truncate(start);
            return false;
        }
        self.ends.push(self.floats.len());
        self.original_bytes += original_bytes;
        self.originals.extend(original);
        true
    }

    /// The memory that the values take so far.
    pub fn bytes(&self) -> usize {
        size_of_val(self.floats.as_slice()) + size_of_val(self.ends.as_slice()) + self.original_bytes
    }

    fn vector(&self, ticket: u32) -> Option<&[f32]> {
        let end = *self.ends.get(ticket as usize)?;
        let start = ticket.checked_sub(1).map_or(0, |before| self.ends[before as usize]);
        Some(&self.floats[start..end])
    }
}

impl ParcelKeeper {
    /// Waits until the session may fill another parcel. `None` means that the rows must be forwarded whole.
    pub async fn begin(&self) -> Option<WithheldVectors> {
        if self.bypass.paused_until.lock().is_some_and(|until| Instant::now() < until) {
            return None;
        }
        let slot =
            tokio::time::timeout(RELEASE_WAIT_MAX, self.slots.clone().acquire_owned()).await.ok()?.ok()?;
        let (floats, ends, originals) = Default::default();
        Some(WithheldVectors {
            floats,
            ends,
            originals,
            original_bytes: 0,
            memory: self.memory.empty(),
            slot,
        })
    }

    /// The size at which a parcel is full on this node.
    pub fn bytes_max(&self) -> usize {
        self.memory.limit_bytes() / 32
    }

    /// Keeps a parcel until the leader releases it, and returns its id. Ids are random, because a leader can still ask for a
    /// parcel of an earlier process.
    pub fn keep(&self, vectors: WithheldVectors) -> u64 {
        let id = uuid::Uuid::new_v4().as_u64_pair().1;
        self.bypass.parcels.lock().insert(id, Arc::new(vectors));
        id
    }
}

impl Drop for ParcelKeeper {
    fn drop(&mut self) {
        if self.slots.available_permits() < PARCELS_MAX {
            self.bypass.parcels.lock().retain(|_, parcel| !Arc::ptr_eq(parcel.slot.semaphore(), &self.slots));
        }
    }
}

impl Bypass {
    fn parcel(&self, id: u64) -> Result<Arc<WithheldVectors>> {
        self.parcels.lock().get(&id).cloned().ok_or_else(|| lost("the client's session has ended"))
    }

    fn values(&self, values: Vec<Blob>) -> Reply {
        self.fetched_vectors.fetch_add(values.len() as u64, Ordering::Relaxed);
        Reply::Values(values)
    }

    fn note_failure(&self, error: &Error) {
        self.failed_uploads.fetch_add(1, Ordering::Relaxed);
        *self.paused_until.lock() = Some(Instant::now() + PAUSE);
        tracing::warn!(
            %error,
            "vector bypass: could not upload a segment; this node forwards whole rows to the leader for {} seconds",
            PAUSE.as_secs()
        );
    }

    /// Creates a keeper for a session that this node forwards. Returns `None` without a shared object store, or if the bypass is
    /// off.
    pub fn parcel_keeper(self: &Arc<Self>) -> Option<ParcelKeeper> {
        let bytes_min = self.replica.config.nodes.as_ref()?.bypass_bytes_min?;
        let node = self.replica.nodes.as_ref().filter(|_| self.replica.config.object_store.is_some())?.node.0;
        let slots = Arc::new(Semaphore::new(PARCELS_MAX));
        Some(ParcelKeeper {
            bypass: self.clone(),
            memory: self.replica.config.memory.clone(),
            slots,
            node,
            bytes_min,
        })
    }

    /// Answers the leader's requests until it closes the connection.
    pub(crate) async fn serve(bypass: Weak<Bypass>, caller: NodeId, stream: Stream) -> Result<()> {
        let (mut from, mut to) = tokio::io::split(stream);
        while let Some(request) = read_up_to::<Request>(&mut from, MESSAGE_BYTES_MAX).await? {
            let Some(bypass) = bypass.upgrade() else { break };
            let reply = match request {
                Request::Vectors { parcel, tickets } => bypass.parcel(parcel).map(|parcel| {
                    let vectors = tickets.iter().filter_map(|ticket| parcel.vector(*ticket));
                    bypass.values(vectors.map(|vector| Blob(to_bytes(vector))).collect())
                }),
                Request::Originals { parcel } => bypass.parcel(parcel).map(|parcel| {
                    bypass.values(parcel.originals.iter().map(|it| Blob(it.to_vec())).collect())
                }),
                Request::Upload(upload) => bypass.serve_upload(upload, caller, &mut from, &mut to).await,
                Request::Accept => Err(lost("there is no upload to accept")),
                Request::Release { parcel } => {
                    bypass.parcels.lock().remove(&parcel);
                    Ok(Reply::Done)
                }
            };
            write(&mut to, &reply.unwrap_or_else(|error| Reply::Failed(error.message().to_owned()))).await?;
        }
        Ok(())
    }

    /// Serves an upload request. The objects are kept only if the caller accepts them while it is still the leader. If it has
    /// given up or been replaced, the sweep for orphaned objects may already be over.
    async fn serve_upload(
        self: &Arc<Self>,
        upload: Upload,
        caller: NodeId,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<Reply> {
        let (parcel, begun) = (self.parcel(upload.parcel)?, Instant::now());
        let control = JobControl { threads: 1, ..JobControl::default() };
        let (bypass, own) = (self.clone(), control.clone());
        let mut writing = std::pin::pin!(blocking(move || bypass.write_upload(&upload, &parcel, &own)));
        let mut next_request = std::pin::pin!(read::<Request>(from));
        let (output, is_wanted) = tokio::select! {
            output = &mut writing => (output, true),
            _ = &mut next_request => {
                control.cancel.store(true, Ordering::Release);
                (writing.await, false)
            }
        };
        // An error here is caused by the table or its rows. Only a failure of the store pauses the bypass for all tables.
        let output = output.inspect_err(|_| _ = self.failed_uploads.fetch_add(1, Ordering::Relaxed))?;
        let accepted = match output.publish.clone() {
            // A leader that gives up sooner does so because its statement was cancelled.
            _ if !is_wanted && begun.elapsed() < STORE_WAIT_MAX / 2 => Err(lost("the peer closed it")),
            Ok(publish) if is_wanted => {
                let told = write(to, &Reply::Uploaded(publish)).await;
                match tokio::time::timeout(ACCEPT_WAIT_MAX, next_request).await {
                    Ok(Ok(Some(Request::Accept))) if self.leadership.is_led_by(caller) => told,
                    _ => Err(lost("the leader has not accepted an upload")),
                }
            }
            late_or_failed => {
                let error = late_or_failed.err().unwrap_or_else(|| lost("the request timed out"));
                self.note_failure(&error);
                Err(error)
            }
        };
        if let Err(error) = accepted {
            // Dropping the output deletes its objects, which takes long if the store is the cause.
            drop(tokio::task::spawn_blocking(move || drop(output)));
            return Err(error);
        }
        output.hand_over();
        self.uploaded_rows.fetch_add(control.total_rows.load(Ordering::Relaxed), Ordering::Relaxed);
        Ok(Reply::Done)
    }

    /// Writes the rows of an upload, with their withheld vectors, as segments. Blocks.
    fn write_upload(
        &self,
        upload: &Upload,
        parcel: &WithheldVectors,
        control: &JobControl,
    ) -> Result<JobOutput> {
        let table: Table = serde_json::from_str(&upload.table)
            .map_err(|cause| Error::internal(format!("the table of an upload cannot be read: {cause}")))?;
        let (id, layout) = (table.id, self.layouts.of(&Arc::new(table)));
        let group =
            self.replica.data.values().next().filter(|_| self.layouts.table_of(id, &layout).is_some());
        let group = group
            .ok_or_else(|| Error::internal("cannot compile the table's index expressions on this node"))?;
        let mut rows = ShardWrite::decode(&upload.rows.0)?;
        for part in &mut rows.inserts {
            let batch = unpack(&part.batch, &layout, |ticket| parcel.vector(ticket))?;
            *part = Arc::new(RowBatch { batch, row_ids: part.row_ids.clone() });
        }
        let bytes = rows.inserts.iter().map(|it| batch_bytes(&it.batch)).sum();
        let _memory = self.replica.config.memory.reserve_unchecked(bytes);
        Ok(JobOutput::of_upload(&group.env, upload.shard, upload.txn, &rows, &layout, control))
    }
}
