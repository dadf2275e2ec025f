//! The bounded caches of blocks, decoded columns, filter results and open files.

pub(crate) mod block_lru;
pub(crate) mod column_cache;
pub(crate) mod disk_blocks;
pub(crate) mod filter_cache;
pub(crate) mod open_files;
