//! Concatenates arrays in a temporary file, for a result that has to be a single array and is too large for memory. The arrays
//! are appended twice: first to measure each buffer, and then to write it. Only bitmaps stay in memory.

use arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BooleanBufferBuilder, NullBufferBuilder, OffsetSizeTrait, make_array,
};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, ToByteSlice};
use bytes::Bytes;
use quiver_base::{Error, Result, SqlState, TemporaryFile};
use std::ops::Range;

/// Arrow needs aligned buffers.
const ALIGNMENT: u64 = 64;

/// An array that is being concatenated, with a child array for its items or for each of its fields.
pub(super) struct JoinedArray {
    ty: DataType,
    len: usize,
    nulls: NullBufferBuilder,
    booleans: BooleanBufferBuilder,
    offsets: Region,
    values: Region,
    children: Vec<JoinedArray>,
}

/// The place of a buffer in the file.
#[derive(Default)]
struct Region {
    start: u64,
    len: u64,
}

impl Region {
    fn put(&mut self, bytes: &[u8], file: Option<&TemporaryFile>) -> Result<()> {
        file.map_or(Ok(()), |file| file.write_at(self.start + self.len, bytes))?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    /// Appends offsets so that their values follow the first `before` ones. Returns the range that they cover in their own array.
    fn put_offsets<O: OffsetSizeTrait>(
        &mut self,
        offsets: &[O],
        before: usize,
        file: Option<&TemporaryFile>,
    ) -> Result<Range<usize>> {
        let covered = offsets[0].as_usize()..offsets[offsets.len() - 1].as_usize();
        let moved = offsets.iter().map(|offset| O::from_usize(offset.as_usize() - covered.start + before));
        let moved: Option<Vec<O>> = moved.skip((self.len > 0).into()).collect();
        let too_long = "a column of a function's result exceeds 2 GB";
        let moved = moved.ok_or_else(|| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, too_long))?;
        self.put(moved.to_byte_slice(), file).map(|()| covered)
    }

    fn buffer(&self, file: &Bytes) -> Buffer {
        match self.len {
            0 => Buffer::default(),
            len => Buffer::from(file.slice(self.start as usize..(self.start + len) as usize)),
        }
    }
}

impl JoinedArray {
    pub(super) fn new(ty: &DataType) -> JoinedArray {
        let children = match ty {
            DataType::List(item) | DataType::FixedSizeList(item, _) => {
                vec![JoinedArray::new(item.data_type())]
            }
            DataType::Struct(fields) => fields.iter().map(|it| JoinedArray::new(it.data_type())).collect(),
            _ => Vec::new(),
        };
        let (nulls, booleans) = (NullBufferBuilder::new(0), BooleanBufferBuilder::new(0));
        let (offsets, values) = Default::default();
        JoinedArray { ty: ty.clone(), len: 0, nulls, booleans, offsets, values, children }
    }

    /// Measures the next array, or writes it once there is a file.
    pub(super) fn append(&mut self, array: &ArrayRef, file: Option<&TemporaryFile>) -> Result<()> {
        self.len += array.len();
        match array.nulls() {
            Some(nulls) => self.nulls.append_buffer(nulls),
            None => self.nulls.append_n_non_nulls(array.len()),
        }
        match array.data_type() {
            DataType::Boolean => {
                self.booleans.append_buffer(array.as_boolean().values());
                Ok(())
            }
            DataType::Utf8 | DataType::Binary => self.append_bytes::<i32>(&array.to_data(), file),
            DataType::LargeBinary => self.append_bytes::<i64>(&array.to_data(), file),
            DataType::List(_) => {
                let (lists, items) = (array.as_list::<i32>(), &mut self.children[0]);
                let covered = self.offsets.put_offsets(lists.value_offsets(), items.len, file)?;
                items.append(&lists.values().slice(covered.start, covered.len()), file)
            }
            DataType::FixedSizeList(..) => self.children[0].append(array.as_fixed_size_list().values(), file),
            DataType::Struct(_) => {
                let mut fields = self.children.iter_mut().zip(array.as_struct().columns());
                fields.try_for_each(|(field, values)| field.append(values, file))
            }
            DataType::FixedSizeBinary(_) => self.values.put(array.as_fixed_size_binary().value_data(), file),
            ty => {
                let width =
                    ty.primitive_width().ok_or_else(|| Error::internal(format!("{ty} is no SQL type")))?;
                let data = array.to_data();
                self.values.put(&data.buffers()[0][data.offset() * width..][..data.len() * width], file)
            }
        }
    }

    fn append_bytes<O: OffsetSizeTrait>(
        &mut self,
        data: &ArrayData,
        file: Option<&TemporaryFile>,
    ) -> Result<()> {
        let offsets = &data.buffer::<O>(0)[..=data.len()];
        let covered = self.offsets.put_offsets(offsets, self.values.len as usize, file)?;
        self.values.put(&data.buffers()[1][covered], file)
    }

    /// Allocates a region of the file to each measured buffer, and resets the array for the second pass.
    pub(super) fn place_in(&mut self, file: &TemporaryFile) -> Result<()> {
        for region in [&mut self.offsets, &mut self.values] {
            *region = Region { start: file.extend(region.len.next_multiple_of(ALIGNMENT))?.start, len: 0 };
        }
        (self.len, self.nulls, self.booleans) = (0, NullBufferBuilder::new(0), BooleanBufferBuilder::new(0));
        self.children.iter_mut().try_for_each(|child| child.place_in(file))
    }

    /// The array, whose buffers lie in the mapped file.
    pub(super) fn finish(self, file: &Bytes) -> Result<ArrayRef> {
        self.into_data(file).map(make_array)
    }

    fn into_data(mut self, file: &Bytes) -> Result<ArrayData> {
        let buffers = match self.ty {
            DataType::Boolean => vec![self.booleans.finish().into_inner()],
            DataType::Utf8 | DataType::Binary | DataType::LargeBinary => {
                vec![self.offsets.buffer(file), self.values.buffer(file)]
            }
            DataType::List(_) => vec![self.offsets.buffer(file)],
            DataType::FixedSizeList(..) | DataType::Struct(_) => Vec::new(),
            _ => vec![self.values.buffer(file)],
        };
        let children = self.children.into_iter().map(|child| child.into_data(file)).collect::<Result<_>>()?;
        let data = ArrayData::builder(self.ty).len(self.len).nulls(self.nulls.finish());
        Ok(data.buffers(buffers).child_data(children).build()?)
    }
}
