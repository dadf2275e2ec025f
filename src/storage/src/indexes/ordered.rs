//! Ordered indexes, which stand in for B-trees: each segment and each chunk of the memtable has its rows' keys as one sorted run.
//!
//! | file | job |
//! |---|---|
//! | `key.rs` | values as bytes that compare as the values do |
//! | `file.rs` | a sorted run: built, stored, searched |
//! | `ranges.rs` | the ranges of keys that a filter leaves |
//! | `reach.rs` | the entries whose values of a range type reach a point |
//! | `choice.rs` | the index that serves an order best |
//! | `cursor.rs` | the runs of a snapshot, merged |

mod choice;
pub(crate) mod cursor;
mod file;
mod key;
mod ranges;
mod reach;

pub use choice::{FirstRows, IndexScan};
pub(crate) use file::{ORDERED, OrderBuilder, OrderIndex, Orders};
pub(crate) use ranges::KeyRanges;

use arrow::datatypes::DataType;
use quiver_base::{ColumnId, IndexId};

/// An index in whose order rows are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderDef {
    /// The index's oid.
    pub id: IndexId,
    /// The id under which manifests list its files. It differs from `id` if files of earlier releases must not be used.
    pub file_id: IndexId,
    /// The index's keys, up to the first one of a type that it does not [take](Self::takes).
    pub keys: Vec<OrderKey>,
    /// For a partial index, a computed column that is NULL for the rows that it leaves out.
    pub condition: Option<ColumnId>,
}

/// A key of an index or of a sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderKey {
    /// A stored or computed column.
    pub column: ColumnId,
    /// DESC.
    pub descending: bool,
    /// NULLS FIRST.
    pub nulls_first: bool,
}

impl OrderDef {
    /// Whether an index can have a key of this type.
    pub fn takes(data_type: &DataType) -> bool {
        key::Width::of(data_type).is_some()
    }

    /// The columns that entries are made from: the keys, then the condition.
    pub(crate) fn columns(&self) -> impl Iterator<Item = ColumnId> {
        self.keys.iter().map(|key| key.column).chain(self.condition)
    }
}
