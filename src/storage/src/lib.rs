//! The storage of a shard: recent rows in memory, sealed segments in object storage, and immutable snapshots over both. This
//! crate builds on Arrow, Parquet and object_store, and does not depend on SQL, Raft or DataFusion.

mod blocking;
mod caches;
mod chunk;
mod columns;
mod copy_on_write;
mod counters;
mod damage;
mod encoded_keys;
mod env;
mod expiry;
mod filter;
mod frame;
mod indexes;
mod io_threads;
mod jobs;
mod layout;
mod lazy;
mod memtable;
pub mod objects;
mod random;
mod row_id_set;
mod rows;
mod search;
mod segment;
mod shard;
mod snapshot;
#[cfg(test)]
mod testing;
mod vectors;
mod version;
mod visibility;

pub use blocking::off_the_runtime;
pub use caches::column_cache::values_decoded_without_room;
pub use columns::take::{take_batch, take_values};
pub use columns::{batch_of, conform};
pub use counters::{CacheStats, damaged_copies, request_counts};
pub use env::{StorageEnv, StorageOptions};
pub use expiry::{Expiry, ExpiryRule};
pub use filter::{
    ColumnStats, ComputedVectors, DocumentField, FieldFilter, LexemeFilter, Matched, RowFilter,
    ScoreCondition, ScoreFilter, ValueConstraints, VectorForm,
};
pub use indexes::lookup::{
    Allowed, Constraint, Formula, LexemeQuery, LookupCode, LookupDef, LookupKind, Near, Share,
};
pub use indexes::ordered::{FirstRows, IndexScan, OrderDef, OrderKey};
pub use indexes::text_index::TextIndexDef;
pub use jobs::job::{Building, Job, JobControl, JobKind};
pub use jobs::lineage::LINEAGE_STRIDE;
pub use jobs::publish::{Publish, PublishOutcome};
pub use jobs::remote_job::{JobInputs, JobOutput};
pub use layout::{ColumnDef, ComputedColumn, Indexed, KeyDef, TableLayout, VectorIndexDef};
pub use objects::{MissingObject, ObjectRef, Objects};
pub use quiver_base::ComputedValues;
pub use quiver_base::key::{KeyEncoder, encode_key, key_hash};
#[cfg(feature = "testing")]
pub use random::repeat_ids;
pub use row_id_set::RowIdSet;
pub use rows::logged::LoggedWrite;
pub use rows::mapped_rows::MappedRows;
pub use rows::{RowBatch, ShardWrite};
pub use search::{
    Blob, FilterMethod, FilterSample, FilteredQuery, Hit, PartitionLayout, RemoteAnswer, RemoteQuery,
    RemoteSegment, RequestedShard, ScanSegment, SearchResult, SearchStats, SearchedShard, SegmentCache,
    SegmentRequest, SegmentSize, ShardHit, ShardHits, SharedQuery, SharedShard, Strategies, TextQuery,
    Traversals, VectorQuery, remote_segments, search_without_helpers, side_by_side,
};
pub use segment::{
    BuiltIndex, DeletesRef, IndexedRows, Opened, RowIds, Segment, SegmentMeta, SegmentStatistics,
    SegmentWriter,
};
pub use shard::Findings;
pub use shard::inventory::{SegmentSummary, StoredBytes};
pub use shard::temporary::TemporaryStore;
pub use shard::{CloneSource, Shard, ShardStats};
pub use snapshot::{
    BestRanks, IndexPosition, IndexProbe, IndexReader, Locator, Matches, OwnRows, PartRows, ScanBatch,
    ScanPart, ScanRequest, Snapshot, presence_field, presence_of,
};
pub use version::gc::DeletionGuard;
pub use version::manifest::{FIRST_CLOCK_TS, objects_of_state};
