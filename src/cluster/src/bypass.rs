//! The vector bypass: the vectors of a large write stay on the node that the client has reached, the gateway.
//!
//! The leader runs the statement like any other, on rows that have placeholders for their vectors. Once it has checked these rows
//! and assigned their ids, it sends them back. The gateway fills in the vectors and uploads a segment, and the leader commits the
//! names of its objects. The vectors of one batch are a *parcel*, and the position of a vector in its parcel is its *ticket*.
//!
//! | file | job |
//! |---|---|
//! | `placeholders.rs` | makes, recognises and replaces placeholders |
//! | `gateway.rs` | keeps parcels and answers the leader's requests |
//! | `leader.rs` | makes those requests |
//!
//! `txn/bypass.rs` is the transaction's part.

mod gateway;
mod leader;
mod placeholders;

pub use gateway::{ParcelKeeper, WithheldVectors};
pub use leader::{GatewayLink, Parcel};
pub(crate) use placeholders::placeholder_bytes;
pub use placeholders::{PLACEHOLDER_DIM_MIN, placeholders, single_placeholders, ticket_of};

use crate::layout::Layouts;
use crate::replica::Replica;
use crate::{Leadership, Metrics};
use parking_lot::Mutex;
use quiver_base::{ShardId, TxnId};
use quiver_storage::{Blob, Publish};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The longest request or reply.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// How long a write waits for the object store before its rows go through the log. An upload gets another second for each
/// megabyte.
pub(crate) const STORE_WAIT_MAX: Duration = Duration::from_secs(10);

/// A node's state of the vector bypass.
pub struct Bypass {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    layouts: Arc<Layouts>,
    parcels: Mutex<HashMap<u64, Arc<WithheldVectors>>>,
    /// After a failed upload, this node forwards whole rows until then.
    paused_until: Mutex<Option<Instant>>,
    uploaded_rows: AtomicU64,
    fetched_vectors: AtomicU64,
    failed_uploads: AtomicU64,
}

quiver_base::opaque_debug!(Bypass);

impl Bypass {
    pub(crate) fn new(replica: Arc<Replica>, leadership: Arc<Leadership>, layouts: Arc<Layouts>) -> Bypass {
        let (parcels, paused_until, uploaded_rows, fetched_vectors, failed_uploads) = Default::default();
        Bypass {
            replica,
            leadership,
            layouts,
            parcels,
            paused_until,
            uploaded_rows,
            fetched_vectors,
            failed_uploads,
        }
    }

    pub(crate) fn collect(&self, metrics: &mut Metrics) {
        let withheld = self.parcels.lock().values().map(|parcel| parcel.bytes() as u64).sum();
        metrics.gauge("quiver_bypass_withheld_bytes", "Bytes of vectors that wait for the leader", withheld);
        for (name, help, counter) in [
            (
                "quiver_bypass_uploaded_rows_total",
                "Rows uploaded as segments for the leader",
                &self.uploaded_rows,
            ),
            (
                "quiver_bypass_fetched_vectors_total",
                "Withheld vectors that the leader fetched",
                &self.fetched_vectors,
            ),
            (
                "quiver_bypass_failed_uploads_total",
                "Uploads that failed or took too long",
                &self.failed_uploads,
            ),
        ] {
            metrics.counter(name, help, counter.load(Ordering::Relaxed));
        }
    }
}

/// A request from the leader to a gateway. Both nodes run the same release.
#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Fetches some vectors of a parcel, as little-endian floats.
    Vectors { parcel: u64, tickets: Vec<u32> },
    /// Fetches all values of a parcel in the form in which the client sent them.
    Originals { parcel: u64 },
    /// Writes rows as segments. The gateway deletes them again unless the next request is [`Request::Accept`].
    Upload(Upload),
    /// The leader takes over the objects of the last upload.
    Accept,
    /// The leader no longer needs the parcel.
    Release { parcel: u64 },
}

/// Rows with placeholders for the vectors of a parcel.
#[derive(Debug, Serialize, Deserialize)]
struct Upload {
    parcel: u64,
    /// The table's definition as JSON. Its transaction may have created or altered it.
    table: String,
    shard: ShardId,
    txn: TxnId,
    /// A `ShardWrite` whose columns with placeholders are packed.
    rows: Blob,
}

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Values(Vec<Blob>),
    Uploaded(Publish),
    Done,
    Failed(String),
}
