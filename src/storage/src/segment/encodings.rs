//! Chooses the encoding, the compression and the page size of each column of a segment's Parquet object.

use arrow::datatypes::{DataType, Schema};
use parquet::arrow::ArrowSchemaConverter;
use parquet::basic::{Compression, Encoding, Type, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties};

/// A page ends at the row limit or the byte limit, whichever comes first, so that fetching a few rows reads little else.
const PAGE_ROWS_MAX: usize = 4096;
const PAGE_BYTES: usize = 64 * 1024;
/// Texts take much longer to decompress than numbers, and searches fetch them one by one.
const TEXT_PAGE_BYTES: usize = 16 * 1024;
/// Lists of floats other than `vector(n)` are mostly read whole, and need no index of small pages.
const VECTOR_PAGE_BYTES: usize = 4 << 20;
/// Dictionaries are kept small, because a dictionary has to be read before any page that uses it.
const DICTIONARY_BYTES_MAX: usize = 16 * 1024;

pub(super) fn writer_properties(schema: &Schema) -> Result<WriterProperties> {
    let mut properties = WriterProperties::builder()
        .set_created_by(format!("quiver {}", env!("CARGO_PKG_VERSION")))
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_data_page_row_count_limit(PAGE_ROWS_MAX)
        .set_data_page_size_limit(PAGE_BYTES)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX);
    let leaves = ArrowSchemaConverter::new().convert(schema)?;
    for (at, leaf) in leaves.columns().iter().enumerate() {
        let path = leaf.path().clone();
        properties = match schema.field(leaves.get_column_root_idx(at)).data_type() {
            DataType::Utf8 | DataType::Binary => {
                properties.set_column_data_page_size_limit(path, TEXT_PAGE_BYTES)
            }
            // Embeddings have no repeated bytes, so compression and dictionaries gain nothing.
            DataType::FixedSizeList(item, _) | DataType::List(item)
                if matches!(item.data_type(), DataType::Float32 | DataType::Float16) =>
            {
                properties
                    .set_column_compression(path.clone(), Compression::UNCOMPRESSED)
                    .set_column_dictionary_enabled(path.clone(), false)
                    .set_column_statistics_enabled(path.clone(), EnabledStatistics::None)
                    .set_column_data_page_size_limit(path, VECTOR_PAGE_BYTES)
            }
            // Integers, times and short decimals. zstd needs a match for the leading zeros of every value, which makes it several
            // times slower to decode than packed differences. The encoding applies once the dictionary is full.
            _ if leaf.physical_type() == Type::INT64 => properties
                .set_column_compression(path.clone(), Compression::UNCOMPRESSED)
                .set_column_encoding(path, Encoding::DELTA_BINARY_PACKED),
            // These columns stay plain, because the Parquet library fails when it skips equal deltas whose sum exceeds 32 bits.
            _ if leaf.physical_type() == Type::INT32 => {
                properties.set_column_compression(path, Compression::UNCOMPRESSED)
            }
            _ => properties,
        };
    }
    Ok(properties.build())
}
