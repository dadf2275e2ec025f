//! The description of a table that the catalog passes to storage with every read and every job. Storage keeps no schema of its
//! own: stored batches and files carry column ids, and a layout says how to read them under the current schema.

use crate::columns::{batch_of, schema_of};
use crate::{ComputedValues, ComputedVectors, LookupDef, OrderDef, RowFilter, TextIndexDef};
use arrow::array::ArrayRef;
use arrow::datatypes::FieldRef;
use quiver_base::{ColumnId, IndexId, Result};
use quiver_index::{Metric, VectorIndexKind};
use std::sync::Arc;

/// A live column.
#[derive(Clone, Debug)]
pub struct ColumnDef {
    /// The column's attnum, by which stored data is found.
    pub id: ColumnId,
    /// The current name, Arrow type and metadata (with [`quiver_base::FIELD_ID_KEY`] set to the id).
    pub field: FieldRef,
    /// The value, one row long, of rows written before the column existed; NULL if absent.
    pub missing: Option<ArrayRef>,
}

/// A column that is not stored: the key of an expression index.
#[derive(Clone, Debug)]
pub struct ComputedColumn {
    /// The column's definition. Its id differs from that of every stored column.
    pub def: ColumnDef,
    /// The expression that computes the column.
    pub of: Arc<dyn ComputedValues>,
}

impl ComputedColumn {
    /// The column's values, computed from the values of its input columns.
    pub fn evaluate(&self, layout: &TableLayout, inputs: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        self.of.evaluate(&batch_of(schema_of(layout, self.of.columns())?, inputs, rows)?)
    }
}

/// A vector index that every sealed segment should have.
#[derive(Clone, Debug)]
pub struct VectorIndexDef {
    /// The index's oid.
    pub id: IndexId,
    /// The vectors that the index contains.
    pub of: Indexed,
    /// The distance metric that the index is built for.
    pub metric: Metric,
    /// Kind and build parameters.
    pub kind: VectorIndexKind,
}

/// The source of a vector index's vectors.
#[derive(Clone, Debug)]
pub enum Indexed {
    /// A `vector(n)` column: all of its rows, or those that pass a filter.
    Column {
        /// The column.
        column: ColumnId,
        /// Which rows are indexed; all if absent.
        rows: Option<Arc<dyn RowFilter>>,
    },
    /// Vectors that are computed from a row's columns. Segments keep them in a file of the index's own.
    Computed(Arc<dyn ComputedVectors>),
    /// The expression has not been compiled. The existing files of the index are kept, but nothing is built or searched.
    Unknown,
}

impl VectorIndexDef {
    /// The indexed column, if the index covers all rows of a stored column.
    pub(crate) fn whole_column(&self) -> Option<ColumnId> {
        match &self.of {
            Indexed::Column { column, rows: None } => Some(*column),
            _ => None,
        }
    }
}

/// The columns of a primary key, a UNIQUE constraint or a unique index. A row that has a NULL in any of them has no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyDef {
    /// The constraint's index oid.
    pub id: IndexId,
    /// The key's columns, in key order.
    pub columns: Vec<ColumnId>,
}

/// A table as storage sees it.
#[derive(Clone, Debug, Default)]
pub struct TableLayout {
    /// Live columns in attnum order.
    pub columns: Vec<ColumnDef>,
    /// The highest id that the table has given to a column, which may have been dropped since.
    pub last_column: Option<ColumnId>,
    /// A digest of the columns' missing values. It belongs to the key of whatever is cached from a column, because an id alone
    /// may stand for different columns: after a rollback of ADD COLUMN, or in two clones that share a segment.
    pub missing_digest: u64,
    /// Vector indexes.
    pub vector_indexes: Vec<VectorIndexDef>,
    /// BM25 indexes.
    pub text_indexes: Vec<TextIndexDef>,
    /// Keys.
    pub keys: Vec<KeyDef>,
    /// Indexes that find the rows that pass a filter.
    pub lookups: Vec<LookupDef>,
    /// Indexes that return rows in order.
    pub orders: Vec<OrderDef>,
    /// The computed columns that keys and indexes use.
    pub computed: Vec<ComputedColumn>,
    /// The column by which new segments group their rows.
    pub partition_key: Option<ColumnId>,
    /// Whether the table has a time to live.
    pub expires: bool,
}

impl TableLayout {
    /// The vector index with this id.
    pub fn vector_index(&self, id: IndexId) -> Option<&VectorIndexDef> {
        self.vector_indexes.iter().find(|index| index.id == id)
    }

    /// The BM25 index with this id.
    pub fn text_index(&self, id: IndexId) -> Option<&TextIndexDef> {
        self.text_indexes.iter().find(|index| index.id == id)
    }

    /// The live or computed column with this id.
    pub fn column(&self, id: ColumnId) -> Option<&ColumnDef> {
        self.columns.iter().chain(self.computed.iter().map(|it| &it.def)).find(|column| column.id == id)
    }

    /// The computed column with this id.
    pub fn computed(&self, id: ColumnId) -> Option<&ComputedColumn> {
        self.computed.iter().find(|column| column.def.id == id)
    }
}
