//! Reads the rows of one file, adds the columns from its NumPy files, and renames the columns as the command line specifies.

use super::parts::Part;
use super::{Load, invalid};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use quiver_base::{MemoryBudget, Result};
use quiver_files::{Format, Input, ReadOptions, Reader, Rows, bfloat16_lists, is_byte_list};
use std::sync::Arc;

pub(super) struct Source {
    pub(super) reader: Reader,
    pub(super) schema: SchemaRef,
    /// Whether the last column comes from a NumPy file that gives it no name.
    pub(super) ends_with_npy: bool,
    beside: Vec<Beside>,
    /// The positions of the columns whose bytes are decoded as bfloat16.
    bfloat16: Vec<usize>,
}

/// A NumPy file with one more column.
struct Beside {
    file: Input,
    reader: Reader,
    /// Values that have been read but not yet matched with rows.
    pending: Vec<ArrayRef>,
}

impl Source {
    pub(super) fn open(load: &Load, part: &Part) -> Result<Source> {
        let options = ReadOptions {
            format: load.format,
            encoding: load.encoding.clone(),
            delimiter: load.delimiter,
            skip: load.skip,
            columns: load.columns.clone(),
            nulls: load.null.clone(),
            npy_column: part.column.clone(),
            ..ReadOptions::default()
        };
        let memory = MemoryBudget::unlimited();
        let mut reader = Reader::open(&part.file, &options, &memory)?;
        let has_csv_flags = load.delimiter.is_some()
            || load.skip.is_some()
            || !load.columns.is_empty()
            || !load.null.is_empty();
        if has_csv_flags && reader.format() != Format::Csv {
            return Err(part
                .file
                .locate(invalid("--delimiter, --skip, --columns and --null apply only to CSV")));
        }
        let all = reader.schema();
        let mut kept: Vec<usize> =
            (0..all.fields().len()).filter(|at| !load.ignore.contains(all.field(*at).name())).collect();
        if reader.format() == Format::Npy {
            // The vectors come after the columns whose values are taken from directory names.
            kept.sort_by_key(|at| *at == 0);
        }
        reader.project(&kept);
        let mut fields: Vec<_> = kept.iter().map(|at| all.field(*at).clone()).collect();
        let mut beside = Vec::new();
        for (file, name) in
            part.beside.iter().filter(|(_, name)| part.column.is_none() || !load.ignore.contains(name))
        {
            let npy_column = part.column.as_ref().map(|_| name.clone());
            let options = ReadOptions { format: Some(Format::Npy), npy_column, ..ReadOptions::default() };
            let mut reader = Reader::open(file, &options, &memory)?;
            reader.project(&[0]);
            fields.push(reader.schema().field(0).clone());
            beside.push(Beside { file: file.clone(), reader, pending: Vec::new() });
        }
        for name in load.rename.iter().map(|(from, _)| from).chain(&load.ignore).chain(&load.bfloat16) {
            if all.index_of(name).is_err() && part.beside.iter().all(|(_, column)| column != name) {
                return Err(part.file.locate(invalid(format!("the file has no column \"{name}\""))));
            }
        }
        let mut bfloat16 = Vec::new();
        for (at, field) in fields.iter_mut().enumerate() {
            // Milvus's other formats store the same field as numbers.
            if load.bfloat16.contains(field.name()) && is_byte_list(field.data_type()) {
                *field = Field::new_list(field.name(), Field::new_list_field(DataType::Float32, true), true);
                bfloat16.push(at);
            }
            if let Some((_, to)) = load.rename.iter().find(|(from, _)| from == field.name()) {
                field.set_name(to);
            }
        }
        let ends_with_npy = part.column.is_none() && (!beside.is_empty() || reader.format() == Format::Npy);
        Ok(Source { reader, schema: Arc::new(Schema::new(fields)), ends_with_npy, beside, bfloat16 })
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.schema.fields().iter().map(|field| field.name().as_str()).collect()
    }

    pub(super) fn bytes_read(&self) -> u64 {
        self.reader.bytes_read() + self.beside.iter().map(|beside| beside.reader.bytes_read()).sum::<u64>()
    }

    pub(super) fn next_rows(&mut self) -> Result<Option<Rows>> {
        let Some(mut rows) = self.reader.next_rows()? else {
            for beside in &mut self.beside {
                if beside.take(1)?.is_some() {
                    return Err(beside.file.locate(invalid("there are more vectors than rows")));
                }
            }
            return Ok(None);
        };
        if self.beside.is_empty() && self.bfloat16.is_empty() {
            return Ok(Some(rows));
        }
        let mut columns = rows.batch.columns().to_vec();
        for beside in &mut self.beside {
            let taken = beside.take(rows.batch.num_rows())?;
            columns
                .push(taken.ok_or_else(|| beside.file.locate(invalid("there are fewer vectors than rows")))?);
        }
        for at in &self.bfloat16 {
            let place = format!("{}, column {}", rows.span(), self.schema.field(*at).name());
            columns[*at] =
                bfloat16_lists(&columns[*at]).map_err(|it| self.reader.locate(it.with_whereabouts(place)))?;
        }
        rows.batch = RecordBatch::try_new(self.schema.clone(), columns)?;
        Ok(Some(rows))
    }
}

impl Beside {
    /// The next `count` values, or `None` if there are fewer.
    fn take(&mut self, count: usize) -> Result<Option<ArrayRef>> {
        while self.pending.iter().map(|it| it.len()).sum::<usize>() < count {
            let Some(rows) = self.reader.next_rows()? else { return Ok(None) };
            self.pending.push(rows.batch.column(0).clone());
        }
        let all = concat(&self.pending.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        self.pending = vec![all.slice(count, all.len() - count)];
        Ok(Some(all.slice(0, count)))
    }
}
