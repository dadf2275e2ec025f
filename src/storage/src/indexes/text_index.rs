//! BM25 indexes: how a table declares one, and an opened index of one segment or of one chunk of rows in memory.

mod build;

pub(crate) use build::{Reused, TextBuild};

use super::ranged::{RangedFile, if_memory_allows};
use crate::objects::ObjectMap;
use quiver_base::{ColumnId, Error, IndexId, MemoryBudget, Reservation, Result, SqlState};
use quiver_index::Mapped;
use quiver_index::bm25::{Bm25Index, Excerpt, QueryTerms, Tokenizer};
use std::io::{BufWriter, Write};
use std::ops::Deref;
use std::sync::Arc;
use tempfile::NamedTempFile;

/// A BM25 index that every segment should have.
#[derive(Clone, Debug)]
pub struct TextIndexDef {
    /// The index's oid. Its files are valid as long as the oid stays the same.
    pub id: IndexId,
    /// The stored or computed column of texts, or of arrays of texts.
    pub column: ColumnId,
    /// For a partial index, the computed column that is NULL for the rows outside it.
    pub condition: Option<ColumnId>,
    /// Splits the texts into terms.
    pub tokenizer: Arc<dyn Tokenizer>,
}

/// An opened index, with the object or the memory that holds it.
#[derive(Debug)]
pub(crate) struct TextFile {
    index: Bm25Index,
    map: Option<Arc<ObjectMap>>,
    _memory: Option<Reservation>,
}

impl TextFile {
    /// Opens an object of a segment.
    pub(crate) fn of_object(map: Arc<ObjectMap>) -> Result<TextFile> {
        Ok(TextFile { index: Bm25Index::open(map.mapped())?, map: Some(map), _memory: None })
    }

    /// Reads the parts of a remote file that a query needs. Returns `None` if they do not fit in memory.
    pub(crate) fn excerpt(
        file: &RangedFile,
        terms: &QueryTerms,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Option<TextFile>> {
        let excerpt = Excerpt::new(file.directory(), terms)?;
        let Some(pieces) = file.read_into_memory(&excerpt.ranges())? else { return Ok(None) };
        if_memory_allows(TextFile::of_bytes(&excerpt.file(pieces)?, memory))
    }

    /// Opens the file that `write` writes, and keeps it in memory.
    fn in_memory(
        memory: &Arc<MemoryBudget>,
        write: impl FnOnce(&mut dyn Write) -> Result<()>,
    ) -> Result<TextFile> {
        let mut bytes = Vec::new();
        write(&mut bytes)?;
        TextFile::of_bytes(&bytes, memory)
    }

    fn of_bytes(bytes: &[u8], memory: &Arc<MemoryBudget>) -> Result<TextFile> {
        let memory = memory.try_reserve("a BM25 index in memory", bytes.len())?;
        Ok(TextFile { index: Bm25Index::open(Mapped::from_bytes(bytes))?, map: None, _memory: Some(memory) })
    }

    /// Opens the file that `write` writes, and keeps it on disk without a name.
    fn in_scratch(file: NamedTempFile, write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<TextFile> {
        let mut out = BufWriter::with_capacity(1 << 18, file);
        write(&mut out)?;
        let file = out
            .into_inner()
            .map_err(|e| Error::io("writing a BM25 index to a scratch file", e.into_error()))?;
        Ok(TextFile { index: Bm25Index::open(Mapped::from_file(file.path())?)?, map: None, _memory: None })
    }

    /// False if the next reader has to open the file again.
    pub(crate) fn is_current(&self) -> bool {
        self.map.as_ref().map_or_else(|| self.is_whole(), |map| map.is_current())
    }

    /// Passes on the result of a read if the file is [intact](Self::intact); see [`ObjectMap::check_read`].
    pub(crate) fn check_read<T>(&self, read: Result<T>) -> Result<T> {
        match &self.map {
            Some(map) => map.check_read(read),
            None => self.intact().and(read),
        }
    }

    /// Fails if the file has become unreadable. Call it after reading, before anybody gets the result.
    pub(crate) fn intact(&self) -> Result<()> {
        match &self.map {
            Some(map) => map.intact(),
            None if self.is_whole() => Ok(()),
            None => {
                Err(Error::new(SqlState::IO_ERROR, "a BM25 index in a scratch file could not be read back"))
            }
        }
    }
}

impl Deref for TextFile {
    type Target = Bm25Index;

    fn deref(&self) -> &Bm25Index {
        &self.index
    }
}
