//! Declarative partitioning as the catalog stores it. A partitioned table has a partition key and no shards. Each partition is a
//! table of its own that names its parent and its bound, so adding a partition logs no list of its siblings.
//!
//! A partition may order and number its columns differently from its parent. Columns correspond by name.

mod directory;
mod hash;
mod pruning;
mod tree;
mod values;

pub use directory::PartitionDirectory;
pub use hash::seeded_hashes;
pub use pruning::KeyValues;
pub(super) use tree::PartitionTrees;
pub use values::{is_partition_key_type, is_scalar_key_type};

use super::{Column, KeyColumn, Table};
use quiver_base::{ColumnId, IndexId, SqlType, TableId};
use serde::{Deserialize, Serialize};

/// PARTITION BY: how a table distributes its rows over its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitioning {
    /// RANGE, LIST or HASH.
    pub strategy: PartitionStrategy,
    /// The columns and expressions of the partition key.
    pub keys: Vec<KeyColumn>,
    /// The indexes that were created with ONLY and that some partition still lacks. No query uses them.
    pub invalid_indexes: Vec<IndexId>,
}

/// How partition bounds are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

/// PARTITION OF: the place of a table below its parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOf {
    /// The partitioned table.
    pub parent: TableId,
    /// The rows that belong to the partition.
    pub bound: PartitionBound,
    /// Pairs of an index of the parent and the partition's index that is attached to it.
    pub indexes: Vec<(IndexId, IndexId)>,
    /// Pairs of the oids of a constraint of the parent and of the partition's copy of it.
    pub constraints: Vec<(u32, u32)>,
}

/// FOR VALUES or DEFAULT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum PartitionBound {
    /// The rows that belong to no other partition.
    Default,
    /// `IN (…)`, in the order in which it was written. `None` stands for NULL.
    List(Vec<Option<BoundValue>>),
    /// `FROM (…) TO (…)`, which includes the lower bound and excludes the upper one.
    Range { from: Vec<RangeEdge>, to: Vec<RangeEdge> },
    /// `WITH (MODULUS m, REMAINDER r)`.
    Hash { modulus: u32, remainder: u32 },
}

/// One key's part of a range bound.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RangeEdge<T = BoundValue> {
    /// MINVALUE.
    Min,
    /// A value of the key's type.
    Value(T),
    /// MAXVALUE.
    Max,
}

/// A value in a bound.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundValue {
    /// Bytes that compare as the values of the key's type do.
    key: Vec<u8>,
    /// The value's text form, in UTC and ISO style.
    pub text: String,
}

impl Table {
    /// Whether the table has a partition key, and therefore stores no rows itself.
    pub fn is_partitioned(&self) -> bool {
        self.partitioning.is_some()
    }

    /// The columns and expressions of PARTITION BY; none for a table that is not partitioned.
    pub fn partition_keys(&self) -> &[KeyColumn] {
        self.partitioning.as_ref().map_or(&[], |partitioning| &partitioning.keys)
    }

    /// The type of each column or expression of PARTITION BY.
    pub fn partition_key_types(&self) -> Vec<SqlType> {
        let type_of = |key: &KeyColumn| match &key.expression {
            Some(expression) => Some(expression.ty.clone()),
            None => self.column_by_id(key.column).map(|column| column.ty.clone()),
        };
        self.partition_keys().iter().filter_map(type_of).collect()
    }

    /// Whether every partition has an index that is attached to this one. The indexes of other tables are always valid.
    pub fn is_valid_index(&self, index: IndexId) -> bool {
        self.partitioning.as_ref().is_none_or(|partitioning| !partitioning.invalid_indexes.contains(&index))
    }

    /// The index of the parent to which an index of this partition is attached.
    pub fn parent_index(&self, index: IndexId) -> Option<IndexId> {
        self.partition_of.as_ref()?.indexes.iter().find(|(_, own)| *own == index).map(|(parent, _)| *parent)
    }

    /// The constraint of the parent from which a constraint of this partition is inherited.
    pub fn parent_constraint(&self, constraint: u32) -> Option<u32> {
        let links = &self.partition_of.as_ref()?.constraints;
        links.iter().find(|(_, own)| *own == constraint).map(|(parent, _)| *parent)
    }

    /// The column of this table that has the name of a column of another table in the same partition tree.
    pub fn counterpart(&self, other: &Table, column: ColumnId) -> Option<&Column> {
        let name = &other.column_by_id(column)?.name;
        let is_it = |column: &&Column| !column.dropped && column.name == *name;
        self.column_by_id(column).filter(is_it).or_else(|| self.columns.iter().find(is_it))
    }

    fn column_by_id(&self, id: ColumnId) -> Option<&Column> {
        self.columns.get(usize::from(id.0).checked_sub(1)?)
    }
}
