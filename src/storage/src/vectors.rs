//! Gives access to the vectors of rows in memory, as slices of the Arrow arrays that hold them.

use arrow::array::{Array, ArrayRef, AsArray, Float32Array, ListArray};
use arrow::datatypes::{DataType, Float32Type};
use quiver_base::sparse::SparseRef;
use quiver_base::{Error, Result};
use quiver_index::SparseVector;

/// A vector column, of fixed or variable dimension.
pub(crate) struct Vectors<'a> {
    column: &'a dyn Array,
    values: &'a [f32],
    offsets: Offsets<'a>,
}

enum Offsets<'a> {
    Fixed(usize),
    Variable(&'a [i32]),
}

impl<'a> Vectors<'a> {
    pub(crate) fn new(column: &'a ArrayRef) -> Result<Vectors<'a>> {
        let (values, offsets) = match column.data_type() {
            DataType::FixedSizeList(_, dim) => {
                (column.as_fixed_size_list().values(), Offsets::Fixed(*dim as usize))
            }
            DataType::List(_) => {
                let list = column.as_list::<i32>();
                (list.values(), Offsets::Variable(list.value_offsets()))
            }
            other => return Err(Error::internal(format!("{other} is not a vector"))),
        };
        let values: &Float32Array = values
            .as_primitive_opt::<Float32Type>()
            .ok_or_else(|| Error::internal("vector elements are not of type real"))?;
        Ok(Vectors { column: column.as_ref(), values: values.values(), offsets })
    }

    /// A row's vector; `None` for NULL.
    pub(crate) fn get(&self, row: usize) -> Option<&'a [f32]> {
        if self.column.is_null(row) {
            return None;
        }
        match self.offsets {
            Offsets::Fixed(dim) => self.values.get(row * dim..(row + 1) * dim),
            Offsets::Variable(offsets) => {
                self.values.get(*offsets.get(row)? as usize..*offsets.get(row + 1)? as usize)
            }
        }
    }
}

/// A sparse vector from its stored bytes.
pub(crate) fn sparse_vector(stored: &[u8]) -> Result<SparseVector> {
    let read = SparseRef::read(stored)?;
    let (places, values) = read.iter().unzip();
    Ok(SparseVector { dim: read.dim(), places, values })
}

/// A column that has a list of vectors in each row.
pub(crate) fn vector_lists(column: &ArrayRef) -> Result<&ListArray> {
    column.as_list_opt().ok_or_else(|| Error::internal("lists of vectors were expected"))
}
