//! Locates users' files, reads and writes their formats, and converts their values to SQL types. Both the server and the
//! commands `quiver load` and `quiver export` use this crate. It does not depend on statements or sessions.

mod arrays;
mod background;
mod convert;
mod errors;
mod file_types;
mod format;
mod group_filter;
mod infer;
mod input;
mod json;
mod location;
mod milvus;
mod names;
mod nested;
mod output;
mod parquet_table;
mod prefetch;
mod read;
mod server_files;
mod write;

pub use background::{blocking, read_ahead};
pub use convert::convert_column;
pub use errors::within;
pub use format::{Compression, Format};
pub use infer::{Guess, is_ambiguous_date};
pub use input::{Input, prefetched};
pub use location::Location;
pub use milvus::{bfloat16_lists, is_byte_list};
pub use names::match_names;
pub use output::{Output, Scratch};
pub use parquet_table::ParquetTable;
pub use read::{ArrowDecoder, NPY_COLUMN, ReadOptions, Reader, Rows};
pub use server_files::{ServerFiles, allowed_prefix};
pub use write::{Encoder, NpyWriter, WriteOptions};
