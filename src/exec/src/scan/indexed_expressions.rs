//! The expression and the condition of a vector index. They are evaluated when rows are indexed and searched, and recognised in
//! queries.

use crate::context::statement;
use crate::scan::filter::{ExprFilter, passes};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt32Array, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, filter_record_batch, take};
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::conjunction;
use quiver_base::bits::BitsRef;
use quiver_base::sparse::SparseRef;
use quiver_base::{ColumnId, Error, Result, SqlType, check_interrupts};
use quiver_catalog::{Index, Table};
use quiver_index::{Element, SparseVector};
use quiver_storage::{
    ColumnStats, ComputedVectors, Indexed, RowFilter, TableLayout, VectorForm, VectorIndexDef, batch_of,
};
use quiver_types::from_datafusion;
use quiver_types::vector::{dense_column, to_vector};
use std::any::Any;
use std::sync::Arc;

/// The type of the values in a vector index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexedType {
    /// `vector` with this number of dimensions.
    Dense(u16),
    /// `halfvec` with this number of dimensions.
    Half(u16),
    /// `bit` of this length, as zeros and ones.
    Bits(u16),
    /// `sparsevec` with this number of dimensions.
    Sparse(u32),
    /// Arrays of `vector` or `halfvec` with this number of dimensions.
    Arrays(u16, Element),
}

impl IndexedType {
    /// The indexed type for a SQL type, or `None` if no vector index supports it.
    pub fn of(ty: &SqlType) -> Option<IndexedType> {
        match ty {
            SqlType::Vector(Some(dim)) => Some(IndexedType::Dense(*dim)),
            SqlType::Halfvec(Some(dim)) => Some(IndexedType::Half(*dim)),
            SqlType::Sparsevec(Some(dim)) => Some(IndexedType::Sparse(*dim)),
            SqlType::Bit(Some(length)) => u16::try_from(*length).ok().map(IndexedType::Bits),
            SqlType::Array(item) => match **item {
                SqlType::Vector(Some(dim)) => Some(IndexedType::Arrays(dim, Element::F32)),
                SqlType::Halfvec(Some(dim)) => Some(IndexedType::Arrays(dim, Element::F16)),
                _ => None,
            },
            _ => None,
        }
    }

    pub(crate) fn dim(self) -> u32 {
        match self {
            IndexedType::Dense(dim)
            | IndexedType::Half(dim)
            | IndexedType::Bits(dim)
            | IndexedType::Arrays(dim, _) => u32::from(dim),
            IndexedType::Sparse(dim) => dim,
        }
    }

    /// The Arrow type of [`IndexedType::vectors`].
    fn data_type(self) -> DataType {
        match self {
            IndexedType::Dense(dim) | IndexedType::Half(dim) | IndexedType::Bits(dim) => {
                SqlType::Vector(Some(dim)).arrow_type()
            }
            IndexedType::Sparse(_) => DataType::Binary,
            IndexedType::Arrays(dim, _) => SqlType::Array(Box::new(SqlType::Vector(Some(dim)))).arrow_type(),
        }
    }

    /// Converts values of this type to the vectors that the index holds.
    fn vectors(self, values: &ArrayRef) -> Result<ArrayRef> {
        match self {
            IndexedType::Dense(dim) | IndexedType::Half(dim) => to_vector(values, Some(dim)),
            IndexedType::Sparse(_) => Ok(values.clone()),
            IndexedType::Arrays(dim, _) => vector_arrays(values, dim),
            IndexedType::Bits(_) => {
                let strings = values.as_binary_opt::<i32>();
                let strings =
                    strings.ok_or_else(|| Error::internal("bit vectors are not stored as binary values"))?;
                dense_column(&self.data_type(), strings.len(), |row| {
                    strings.is_valid(row).then(|| zeros_and_ones(strings.value(row))).transpose()
                })
            }
        }
    }
}

/// Converts arrays of `vector` or `halfvec` to arrays of `vector`.
fn vector_arrays(values: &ArrayRef, dim: u16) -> Result<ArrayRef> {
    let arrays =
        values.as_list_opt::<i32>().ok_or_else(|| Error::internal("arrays of vectors were expected"))?;
    // A slice of a column still holds the items of the whole column.
    let (first, end) = (arrays.offsets()[0] as usize, arrays.offsets()[arrays.len()] as usize);
    let items = to_vector(&arrays.values().slice(first, end - first), Some(dim))?;
    let field = Arc::new(SqlType::Vector(Some(dim)).field("item", true));
    let offsets = OffsetBuffer::from_lengths(arrays.offsets().lengths());
    Ok(Arc::new(ListArray::try_new(field, offsets, items, arrays.nulls().cloned())?))
}

/// A sparse vector from its stored bytes.
pub(crate) fn sparse_vector(stored: &[u8]) -> Result<SparseVector> {
    let read = SparseRef::read(stored)?;
    let (places, values) = read.iter().unzip();
    Ok(SparseVector { dim: read.dim(), places, values })
}

/// Converts a bit string to a vector of zeros and ones.
pub(crate) fn zeros_and_ones(stored: &[u8]) -> Result<Vec<f32>> {
    let bits = BitsRef::read(stored)?;
    Ok((0..bits.len()).map(|at| f32::from(u8::from(bits.bit(at)))).collect())
}

/// The condition that selects the rows of a partial index.
#[derive(Debug)]
pub(crate) struct IndexedRows {
    /// The conditions, over the table's columns. A row must pass all of them.
    pub(crate) conjuncts: Vec<Arc<dyn PhysicalExpr>>,
    pub(crate) filter: Arc<ExprFilter>,
}

impl RowFilter for IndexedRows {
    fn columns(&self) -> &[ColumnId] {
        self.filter.columns()
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        // The condition may fail on a dead row, or on one that an earlier release has accepted. Such a row is not in the index.
        let is_in = |row: usize| -> Result<bool> {
            let result = self.filter.evaluate(&batch.slice(row, 1));
            check_interrupts()?;
            Ok(result.is_ok_and(|it| it.true_count() > 0))
        };
        let one_by_one = || (0..batch.num_rows()).map(is_in).collect::<Result<Vec<bool>>>();
        self.filter.evaluate(batch).or_else(|_| one_by_one().map(BooleanArray::from))
    }

    fn may_match(&self, stats: &dyn ColumnStats) -> Vec<bool> {
        self.filter.may_match(stats)
    }

    fn cache_key(&self) -> Option<&str> {
        self.filter.cache_key()
    }
}

/// Computes the vectors of an expression index.
#[derive(Debug)]
pub(crate) struct IndexedExpr {
    /// The indexed expression, over the table's columns.
    pub(crate) expr: Arc<dyn PhysicalExpr>,
    /// The conditions of a partial index, over the table's columns.
    pub(crate) conjuncts: Vec<Arc<dyn PhysicalExpr>>,
    pub(crate) of: IndexedType,
    pub(crate) columns: Vec<ColumnId>,
    /// The schema of `columns`.
    pub(crate) schema: SchemaRef,
    /// The indexed expression, over `schema`.
    pub(crate) narrow: Arc<dyn PhysicalExpr>,
    /// The condition of a partial index, over `schema`.
    pub(crate) predicate: Option<Arc<dyn PhysicalExpr>>,
}

impl ComputedVectors for IndexedExpr {
    fn columns(&self) -> &[ColumnId] {
        &self.columns
    }

    fn dim(&self) -> u32 {
        self.of.dim()
    }

    fn element(&self) -> Element {
        match self.of {
            IndexedType::Half(_) => Element::F16,
            IndexedType::Bits(_) => Element::Bit,
            IndexedType::Arrays(_, element) => element,
            IndexedType::Dense(_) | IndexedType::Sparse(_) => Element::F32,
        }
    }

    fn form(&self) -> VectorForm {
        match self.of {
            IndexedType::Dense(_) | IndexedType::Half(_) | IndexedType::Bits(_) => VectorForm::Dense,
            IndexedType::Sparse(_) => VectorForm::Sparse,
            IndexedType::Arrays(..) => VectorForm::Several,
        }
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let batch = batch_of(self.schema.clone(), batch.columns().to_vec(), batch.num_rows())?;
        match self.all(&batch) {
            Ok(vectors) => Ok(vectors),
            // The expression may fail on a dead row.
            Err(_) => self.one_by_one(&batch),
        }
    }
}

impl IndexedExpr {
    fn all(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let Some(predicate) = &self.predicate else { return self.vectors(batch) };
        let mask = passes(predicate, batch).map_err(from_datafusion)?;
        let chosen = filter_record_batch(batch, &mask)?;
        if chosen.num_rows() == rows {
            return self.vectors(batch);
        }
        let vectors = self.vectors(&chosen)?;
        let mut next = 0u32;
        let place = |row| {
            let passes = mask.is_valid(row) && mask.value(row);
            passes.then(|| {
                next += 1;
                next - 1
            })
        };
        let places: UInt32Array = (0..rows).map(place).collect();
        Ok(take(&vectors, &places, None)?)
    }

    fn vectors(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let value = self.narrow.evaluate(batch).and_then(|value| value.into_array(rows));
        self.of.vectors(&value.map_err(from_datafusion)?)
    }

    fn one_by_one(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let null = new_null_array(&self.of.data_type(), 1);
        let rows = (0..batch.num_rows()).map(|row| self.all(&batch.slice(row, 1)));
        let rows: Vec<ArrayRef> = rows.map(|row| row.unwrap_or_else(|_| null.clone())).collect();
        let rows: Vec<&dyn Array> = rows.iter().map(AsRef::as_ref).collect();
        if rows.is_empty() { Ok(null.slice(0, 0)) } else { Ok(concat(&rows)?) }
    }

    /// Returns the expression's error if it fails on a row that belongs in the index. `batch` has all columns of the table.
    fn check(&self, batch: &RecordBatch) -> Result<()> {
        let checked = match self.conjuncts.is_empty() {
            true => batch.clone(),
            false => {
                let predicate = conjunction(self.conjuncts.iter().cloned());
                filter_record_batch(batch, &passes(&predicate, batch).map_err(from_datafusion)?)?
            }
        };
        self.expr.evaluate(&checked).map(drop).map_err(from_datafusion)
    }
}

/// Rejects rows on which the expression of a vector index fails.
#[derive(Clone, Debug)]
pub struct IndexChecks(Arc<TableLayout>);

impl IndexChecks {
    /// The checks of a table's indexes, as a statement sees them; `None` if there is nothing to check.
    pub fn of(state: &SessionState, table: &Arc<Table>) -> Option<IndexChecks> {
        if !table.indexes.iter().any(Index::is_vector) {
            return None;
        }
        let layout = statement(state.config())?.layout(table);
        layout.vector_indexes.iter().any(|index| computed(index).is_some()).then_some(IndexChecks(layout))
    }

    /// Returns an expression's error if it fails on a row that belongs in its index. The batch has the table's live columns,
    /// in order.
    pub fn check(&self, batch: &RecordBatch) -> Result<()> {
        self.0.vector_indexes.iter().filter_map(computed).try_for_each(|computed| computed.check(batch))
    }
}

/// The expression of an expression index, or `None` for other indexes.
pub(crate) fn computed(index: &VectorIndexDef) -> Option<&IndexedExpr> {
    match &index.of {
        Indexed::Computed(computed) => (computed.as_ref() as &dyn Any).downcast_ref(),
        _ => None,
    }
}

/// Downcasts a filter to the condition of a partial index on a column.
pub(crate) fn partial(rows: &dyn RowFilter) -> Option<&IndexedRows> {
    (rows as &dyn Any).downcast_ref()
}
