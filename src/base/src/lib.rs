//! The basic types that every part of Quiver shares: errors with SQLSTATEs, identifiers, SQL types, the memory budget, disk space
//! accounting and thread scheduling. This crate depends on no other part of Quiver.

mod array_bytes;
pub mod bits;
mod computed_values;
mod conditions;
mod cut;
mod disk;
mod enums;
mod error;
mod hash_bytes;
mod hstore;
mod ids;
mod interrupts;
mod intervals;
pub mod key;
mod memory;
mod message_text;
mod multi_arrays;
mod multiranges;
mod network;
pub mod numeric;
mod plain_texts;
mod qualified_name;
mod range_kinds;
pub mod ranges;
mod records;
mod row_store;
mod scheduling;
mod secret;
mod shape;
pub mod sparse;
pub mod stored_type;
mod temporary_files;
mod text_search_kind;
mod transaction_modes;
mod types;
mod url_credentials;
mod zoned_time;

pub use array_bytes::{array_bytes, batch_bytes, with_compact_views};
pub use computed_values::ComputedValues;
pub use cut::Cut;
pub use disk::{DiskSpace, SpaceClaim, TemporaryUsage};
pub use enums::{EnumLabel, EnumType};
pub use error::{Error, Result, SqlState, Subject};
pub use hash_bytes::hash_bytes;
pub use hstore::Hstore;
pub use ids::{
    ColumnId, DatabaseId, GroupId, IndexId, LogIndex, NodeId, ReplicaId, RowId, SegmentId, ShardId, TableId,
    Term, Timestamp, TxnId,
};
pub use interrupts::{
    InterruptFlag, InterruptPace, Interruptible, check_interrupts, interrupt_flag, interruptible, with_memo,
};
pub use intervals::{IntervalField, IntervalFields, IntervalModifier};
pub use memory::{MemoryBudget, MemoryCache, MemoryQuota, Reservation, resident_bytes};
pub use message_text::{bounded_field, without_debug_output};
pub use multi_arrays::{ArrayPicks, MultiArrays};
pub use multiranges::Multirange;
pub use network::Network;
pub use plain_texts::{lsn_of_bytes, mac_address_text, money_text, parse_lsn, show_lsn};
pub use qualified_name::split_name;
use quiver_workspace_hack as _;
pub use records::RecordType;
pub use row_store::RowStore;
pub use scheduling::{STACK_BYTES, Turns, may_block, take_turns, with_blocking_allowed, yield_to_others};
pub use secret::Secret;
pub use shape::Shape;
pub use temporary_files::{TemporaryBytes, TemporaryFile, TemporaryFiles};
pub use text_search_kind::TextSearchKind;
pub use transaction_modes::{Isolation, LockWait, RowLock, TableLock};
pub use types::{FIELD_ID_KEY, SQL_TYPE_KEY, SqlType};
pub use url_credentials::{has_credentials, redact_store_urls, redact_url, redact_urls};
pub use zoned_time::ZonedTime;

/// The oid of schema information_schema. PostgreSQL's own differs from build to build; it is below the first user oid.
pub const INFORMATION_SCHEMA: u32 = 13_000;
