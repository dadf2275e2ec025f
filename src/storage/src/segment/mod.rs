//! Writes and reads sealed segments, the immutable objects that hold a shard's rows. This module works with positions, columns
//! and layouts. Visibility, transactions and manifests are handled by its callers.

mod block_table;
mod blocks;
mod cold;
mod cold_keys;
mod cold_rows;
mod cold_vectors;
mod data_file;
mod data_writer;
mod deletes;
mod encodings;
mod extend;
mod fields;
mod group_graphs;
mod index_batches;
mod integrity;
mod key_groups;
mod keys;
mod loans;
mod maxsim;
mod meta;
mod parts;
mod places;
mod ranged_indexes;
mod read_ahead;
mod reader;
mod remote_object;
mod row_ids;
mod source;
mod statistics;
mod stored;
mod texts;
mod vector_pages;
mod vector_spill;
mod writer;

pub(crate) use cold::{ColdSource, Prefetch, cold_lists_id, index_of_graph};
pub(crate) use cold_vectors::{ColdVectors, is_ranged};
pub use extend::IndexedRows;
pub(crate) use loans::Loans;
pub(crate) use meta::LookupFile;
pub use meta::{DeletesRef, SegmentMeta};
pub use parts::BuiltIndex;
pub use reader::{Opened, Segment};
pub(crate) use remote_object::Reading;
pub use row_ids::RowIds;
pub use statistics::SegmentStatistics;
pub(crate) use texts::is_text_file;
pub use writer::SegmentWriter;

use parquet::errors::ParquetError;
use quiver_base::{Error, SegmentId, ShardId};

/// The Parquet field ids of the system columns. They are greater than any attnum, and the row id has the same id as in Iceberg.
const ROW_ID_FIELD_ID: i32 = 2_147_483_540;
const COMMIT_TS_FIELD_ID: i32 = 2_147_483_530;
const POSITION_FIELD_ID: i32 = 2_147_483_520;
/// The field id of a [numeric column's companion](crate::columns::numerics) is that of the column plus this.
const COMPANION_FIELD_IDS: i32 = 1 << 20;

/// The key in the file metadata that lists the ids of float columns that hold a NaN, which Parquet's statistics leave out.
const NAN_COLUMNS_KEY: &str = "quiver.nan_columns";

/// Returns a path that no object has had, so that a retried job cannot overwrite an object that a manifest references.
fn unique_path(shard: ShardId, segment: SegmentId, name: &str, extension: &str) -> String {
    let unique = (crate::random::unique() >> 32) as u32;
    format!("shards/{shard}/{segment}/{name}-{unique:08x}.{extension}")
}

/// Converts a Parquet error into an error that names the object. An I/O error, such as a full disk, keeps its kind.
fn object_error(path: &str, error: ParquetError) -> Error {
    if let ParquetError::External(source) = error {
        return match source.downcast::<std::io::Error>() {
            Ok(error) => Error::io(format!("object \"{path}\""), *error),
            Err(other) => Error::internal(format!("object \"{path}\": {other}")),
        };
    }
    Error::corrupt(format!("object \"{path}\": {error}"))
}

#[cfg(test)]
mod tests;
