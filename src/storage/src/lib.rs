//! What a shard is: recent rows in memory, sealed segments in object storage, and immutable snapshots over both.
//! Knows Arrow, Parquet and object_store; knows no SQL, no Raft and no DataFusion.

mod arrivals;
mod block_lru;
mod chunk;
mod column_cache;
mod columns;
mod copy_on_write;
mod counters;
mod damage;
mod disk_blocks;
mod env;
mod expiry;
mod few_rows;
mod filter;
mod filter_cache;
mod frame;
mod gc;
mod inventory;
mod io_threads;
mod job;
mod key;
mod key_cache;
mod layout;
mod lazy;
mod lineage;
mod lookup;
mod manifest;
mod mapped_rows;
mod memtable;
mod merge;
pub mod objects;
mod open_files;
mod ordered;
mod pins;
mod policy;
mod prewarm;
mod publish;
mod random;
mod range_cache;
mod ranged;
mod remote_job;
mod row_format;
mod rows;
mod run;
mod sealed;
mod search;
mod segment;
mod segment_size;
mod shard;
mod snapshot;
#[cfg(test)]
mod testing;
mod text_index;
mod tombstones;
mod vectors;
mod version;
mod visibility;

pub use columns::batch_of;
pub use counters::{CacheStats, damaged_copies, request_counts};
pub use env::{StorageEnv, StorageOptions};
pub use expiry::{Expiry, ExpiryRule};
pub use filter::{
    ColumnStats, ComputedValues, ComputedVectors, DocumentField, FieldFilter, LexemeFilter, Matched,
    RowFilter, ScoreCondition, ScoreFilter, VectorForm,
};
pub use gc::DeletionGuard;
pub use inventory::{SegmentSummary, StoredBytes};
pub use job::{Building, Job, JobControl, JobKind};
pub use key::{KeyEncoder, encode_key, key_hash};
pub use layout::{ColumnDef, ComputedColumn, Indexed, KeyDef, TableLayout, VectorIndexDef};
pub use lineage::LINEAGE_STRIDE;
pub use lookup::{Allowed, Constraint, Formula, LexemeQuery, LookupCode, LookupDef, LookupKind, Near, Share};
pub use manifest::{FIRST_CLOCK_TS, objects_of_state};
pub use mapped_rows::MappedRows;
pub use objects::{ObjectRef, Objects};
pub use ordered::{FirstRows, IndexScan, OrderDef, OrderKey};
pub use publish::{Publish, PublishOutcome};
#[cfg(feature = "testing")]
pub use random::repeat_ids;
pub use remote_job::{JobInputs, JobOutput};
pub use rows::{RowBatch, ShardWrite};
pub use search::{
    Blob, Hit, RemoteAnswer, RemoteQuery, RemoteSegment, ScanSegment, SearchResult, SearchStats,
    SegmentCache, SegmentRequest, SegmentSize, Strategies, TestedSearch, VectorQuery, remote_segments,
    search_each,
};
pub use search::{
    PartitionLayout, remote_partition_segments, search_partitions, search_without_helpers, side_by_side,
};
pub use search::{
    RemoteTextQuery, TextQuery, remote_text_segments, search_text_each, search_text_partitions,
};
pub use segment::{
    BuiltIndex, DeletesRef, IndexedRows, KeyMatch, Opened, RowIds, Segment, SegmentMeta, SegmentStatistics,
    SegmentWriter,
};
pub use shard::Findings;
pub use shard::temporary::TemporaryStore;
pub use shard::{CloneSource, Shard, ShardStats};
pub use snapshot::{
    BestRanks, IndexPosition, IndexProbe, IndexReader, Locator, Matches, OwnRows, PartRows, ScanBatch,
    ScanPart, ScanRequest, Snapshot,
};
pub use text_index::TextIndexDef;
