//! Gives the Parquet reader access to a data object. Every byte is verified against its checksum before it is handed over.

use super::cold_rows::ColdRows;
use crate::objects::BlockMap;
use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, Length};
use quiver_base::{Error, Result};
use std::io::{self, Read};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The maximum size of one sequential read, which limits how far the Parquet reader reads past a page header.
const STEP_BYTES: usize = 16 * 1024;

#[derive(Clone, Debug)]
pub(super) enum Source {
    Mapped(Arc<BlockMap>),
    /// An object that is read by range, and the first error of one reader. The error is kept here because the Parquet reader
    /// turns errors into text.
    Cold(Arc<ColdRows>, Arc<OnceLock<Error>>),
}

impl Source {
    /// A source for another reader, which does not share a transient failure with this one.
    pub(super) fn for_reader(&self) -> Source {
        match self {
            Source::Mapped(_) => self.clone(),
            Source::Cold(cold, _) => Source::Cold(cold.clone(), Arc::default()),
        }
    }

    /// The error that made a read fail, if any.
    pub(super) fn failure(&self) -> Option<Error> {
        match self {
            Source::Mapped(map) => map.damage(),
            Source::Cold(_, failure) => failure.get().cloned(),
        }
    }

    fn read(&self, range: Range<usize>) -> Result<Bytes> {
        match self {
            Source::Mapped(map) => map.read(range),
            Source::Cold(cold, failure) => cold
                .read(range.start as u64..range.end as u64)
                .map_err(|error| failure.get_or_init(|| error).clone()),
        }
    }
}

impl Length for Source {
    fn len(&self) -> u64 {
        match self {
            Source::Mapped(map) => map.len() as u64,
            Source::Cold(cold, _) => cold.len(),
        }
    }
}

impl ChunkReader for Source {
    type T = SourceReader;

    fn get_read(&self, start: u64) -> Result<SourceReader, ParquetError> {
        Ok(SourceReader { source: self.clone(), at: start as usize })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let start = start as usize;
        self.read(start..start.saturating_add(length)).map_err(|e| ParquetError::General(e.to_string()))
    }
}

pub(super) struct SourceReader {
    source: Source,
    at: usize,
}

impl Read for SourceReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let end = (self.source.len() as usize).min(self.at.saturating_add(out.len().min(STEP_BYTES)));
        if end <= self.at {
            return Ok(0);
        }
        let bytes = self.source.read(self.at..end).map_err(io::Error::other)?;
        out[..bytes.len()].copy_from_slice(&bytes);
        self.at = end;
        Ok(bytes.len())
    }
}
