//! Buffers the computed vectors of an index in a scratch file. They cannot be written directly, because the final file begins
//! with a bitmap of the rows that have a vector.

use crate::ComputedVectors;
use crate::objects::{ObjectRef, Objects};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBufferBuilder};
use arrow::datatypes::Float32Type;
use quiver_base::{Error, Result, SqlState};
use quiver_index::{Element, Mapped, VectorColumn};
use std::io::{BufWriter, Write};
use std::sync::Arc;
use tempfile::NamedTempFile;

#[derive(Debug)]
pub(super) struct VectorSpill {
    dim: u16,
    element: Element,
    file: BufWriter<NamedTempFile>,
    present: BooleanBufferBuilder,
}

impl VectorSpill {
    pub(super) fn of_computed(objects: &Objects, computed: &dyn ComputedVectors) -> Result<VectorSpill> {
        let dim = u16::try_from(computed.dim());
        let dim = dim.map_err(|_| Error::internal("too many dimensions for a flat file"))?;
        let file = BufWriter::with_capacity(1 << 20, objects.scratch_file()?);
        Ok(VectorSpill { dim, element: computed.element(), file, present: BooleanBufferBuilder::new(0) })
    }

    /// Adds rows, given as lists of f32 values that the element type can represent.
    pub(super) fn append(&mut self, column: &ArrayRef) -> Result<()> {
        let lists = column.as_fixed_size_list();
        let values = lists.values().as_primitive::<Float32Type>();
        let dim = usize::from(self.dim);
        if lists.value_length() != i32::from(self.dim) {
            return Err(Error::internal(format!("expected {} dimensions", self.dim)));
        }
        let floats = values.values();
        let zeros = vec![0; self.element.row_bytes(self.dim)];
        let mut packed = Vec::with_capacity(zeros.len());
        for row in 0..lists.len() {
            let present = lists.is_valid(row);
            let vector = &floats[row * dim..(row + 1) * dim];
            packed.clear();
            self.element.pack(vector, &mut packed);
            let bytes = if present { &packed } else { &zeros };
            self.file.write_all(bytes).map_err(|e| Error::io("writing vectors to a scratch file", e))?;
            self.present.append(present);
        }
        Ok(())
    }

    /// Stores the column's file as an object.
    pub(super) fn finish(self, objects: &Arc<Objects>, path: &str) -> Result<ObjectRef> {
        let mut object = objects.create(path)?;
        self.write(&mut object).map_err(|e| e.context(format!("object \"{path}\"")))?;
        object.finish()
    }

    /// Writes the column's file.
    pub(super) fn write(mut self, out: &mut dyn Write) -> Result<()> {
        let rows = self.present.len();
        let file = self
            .file
            .into_inner()
            .map_err(|e| Error::io("writing vectors to a scratch file", e.into_error()))?;
        let mapped = if rows == 0 { Mapped::from_bytes([]) } else { Mapped::from_file(file.path())? };
        // Every row was written in full, including NULL rows, so its offset follows from its number.
        let (row_bytes, present) = (self.element.row_bytes(self.dim), self.present.finish());
        let vectors =
            (0..rows).map(|row| present.value(row).then(|| &mapped[row * row_bytes..(row + 1) * row_bytes]));
        VectorColumn::write_packed(out, self.dim, self.element, vectors)?;
        if !mapped.is_whole() {
            return Err(Error::new(SqlState::IO_ERROR, "vectors in a scratch file could not be read back"));
        }
        Ok(())
    }
}
