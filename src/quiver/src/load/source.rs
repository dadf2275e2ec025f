//! The rows of one file, with those of its file of vectors beside them, under the names that the command line gives their columns.

use super::{Load, invalid};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat;
use arrow::datatypes::{Schema, SchemaRef};
use quiver_base::{MemoryBudget, Result};
use quiver_files::{Format, Input, ReadOptions, Reader, Rows};
use std::sync::Arc;

/// A file and the NumPy file that belongs to it.
pub(super) struct Part {
    pub(super) file: Input,
    pub(super) vectors: Option<Input>,
}

impl Part {
    pub(super) fn bytes(&self) -> u64 {
        self.file.bytes() + self.vectors.as_ref().map_or(0, Input::bytes)
    }
}

pub(super) struct Source {
    pub(super) reader: Reader,
    pub(super) schema: SchemaRef,
    vectors: Option<Vectors>,
}

struct Vectors {
    file: Input,
    reader: Reader,
    /// Vectors that have been read and have no rows yet.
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
        let kept: Vec<usize> =
            (0..all.fields().len()).filter(|at| !load.ignore.contains(all.field(*at).name())).collect();
        reader.project(&kept);
        let mut fields: Vec<_> = kept.iter().map(|at| all.field(*at).clone()).collect();
        let mut vectors = None;
        if let Some(file) = part.vectors.clone() {
            let reader = Reader::open(
                &file,
                &ReadOptions { format: Some(Format::Npy), ..ReadOptions::default() },
                &memory,
            )?;
            fields.push(reader.schema().field(0).clone());
            vectors = Some(Vectors { file, reader, pending: Vec::new() });
        }
        for name in load.rename.iter().map(|(from, _)| from).chain(&load.ignore) {
            if all.index_of(name).is_err() && fields.iter().all(|field| field.name() != name) {
                return Err(part.file.locate(invalid(format!("the file has no column \"{name}\""))));
            }
        }
        for field in &mut fields {
            if let Some((_, to)) = load.rename.iter().find(|(from, _)| from == field.name()) {
                field.set_name(to);
            }
        }
        Ok(Source { reader, schema: Arc::new(Schema::new(fields)), vectors })
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.schema.fields().iter().map(|field| field.name().as_str()).collect()
    }

    /// Whether the last column comes from a NumPy file, which has no names.
    pub(super) fn ends_with_npy(&self) -> bool {
        self.vectors.is_some() || self.reader.format() == Format::Npy
    }

    pub(super) fn bytes_read(&self) -> u64 {
        self.reader.bytes_read() + self.vectors.as_ref().map_or(0, |vectors| vectors.reader.bytes_read())
    }

    pub(super) fn next_rows(&mut self) -> Result<Option<Rows>> {
        let rows = self.reader.next_rows()?;
        let Some(vectors) = &mut self.vectors else { return Ok(rows) };
        let Some(mut rows) = rows else {
            return match vectors.take(1)? {
                Some(_) => Err(vectors.file.locate(invalid("there are more vectors than rows"))),
                None => Ok(None),
            };
        };
        let taken = vectors.take(rows.batch.num_rows())?;
        let taken = taken.ok_or_else(|| vectors.file.locate(invalid("there are fewer vectors than rows")))?;
        rows.batch = RecordBatch::try_new(self.schema.clone(), [rows.batch.columns(), &[taken]].concat())?;
        Ok(Some(rows))
    }
}

impl Vectors {
    /// The next `count` vectors, or `None` if there are fewer.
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
