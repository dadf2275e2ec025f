//! Opens and writes the files of a segment's BM25 indexes.

use super::parts::named;
use super::{LookupFile, Segment, unique_path};
use crate::indexes::text_index::{Reused, TextBuild, TextFile};
use crate::objects::ObjectRef;
use crate::{JobControl, LookupCode, SegmentMeta, TableLayout, TextIndexDef};
use quiver_base::{ColumnId, Error, IndexId, Result, ShardId};
use quiver_index::bm25::{Excerpt, QueryTerms};
use std::ops::Range;
use std::sync::Arc;

/// The column and the code that mark a BM25 file among the other index files in the manifest. No real column has the id 0.
const TEXT_FILE: (ColumnId, LookupCode) = (ColumnId(0), LookupCode::Items);
/// A segment with this much data gets a file even if it has few rows.
const DATA_BYTES_MIN: u64 = 256 << 10;

/// Whether a file belongs to a BM25 index.
pub(crate) fn is_text_file(file: &LookupFile) -> bool {
    (file.1, file.2) == TEXT_FILE
}

impl SegmentMeta {
    /// The file of a BM25 index, if it has been built.
    pub(crate) fn text_file(&self, index: IndexId) -> Option<&ObjectRef> {
        self.lookup(index, TEXT_FILE.0, TEXT_FILE.1)
    }

    /// The files of all the segment's BM25 indexes.
    pub(crate) fn text_files(&self) -> impl Iterator<Item = &ObjectRef> {
        self.lookups.iter().filter(|file| is_text_file(file)).map(|(.., object)| object)
    }
}

impl Segment {
    /// Whether the segment is large enough for a BM25 index to get a file, but has none yet.
    pub(crate) fn lacks_text_file(&self, index: IndexId) -> bool {
        self.is_worth_text_files() && self.meta.text_file(index).is_none()
    }

    fn is_worth_text_files(&self) -> bool {
        self.meta.rows as usize >= self.parts.env.options.index_rows_min
            || self.meta.data.bytes >= DATA_BYTES_MIN
    }

    /// Opens a BM25 index. A segment that has no file for it builds a temporary index for this process on first use. Only in that
    /// case does the layout have to declare the index.
    pub(crate) fn text_index(&self, layout: &TableLayout, index: IndexId) -> Result<Arc<TextFile>> {
        let open = || match self.meta.text_file(index) {
            Some(object) => self.open_text_file(object).map(Arc::new),
            None => {
                let def = layout.text_index(index).ok_or_else(|| Error::internal("an unknown BM25 index"))?;
                self.with_text_build(layout, def, None, |build| build.temporary(Vec::new()))
            }
        };
        self.parts.texts.get_while(index, TextFile::is_current, open)
    }

    /// Brings the bytes that [`Segment::text_index_for`] reads into the cache.
    pub(crate) fn prefetch_terms(
        &self,
        layout: &TableLayout,
        index: IndexId,
        terms: &QueryTerms,
    ) -> Result<()> {
        match self.ranged_index(|meta| meta.text_file(index))? {
            Some(file) => file.read_into_memory(&Excerpt::new(file.directory(), terms)?.ranges()).map(drop),
            None => self.text_index(layout, index).map(drop),
        }
    }

    /// Opens a BM25 index, or an excerpt of it that covers at least these terms.
    pub(crate) fn text_index_for(
        &self,
        layout: &TableLayout,
        index: IndexId,
        terms: &QueryTerms,
    ) -> Result<Arc<TextFile>> {
        if let Some(file) = self.ranged_index(|meta| meta.text_file(index))?
            && let Some(excerpt) = TextFile::excerpt(&file, terms, &self.parts.env.memory)?
        {
            return Ok(Arc::new(excerpt));
        }
        self.text_index(layout, index)
    }

    pub(super) fn open_text_file(&self, object: &ObjectRef) -> Result<TextFile> {
        let file = self
            .parts
            .env
            .objects
            .map_as(object, |map| TextFile::of_object(map).map_err(|e| named(object, e)))?;
        self.check_rows(object, file.rows())?;
        Ok(file)
    }

    /// Writes the file of a BM25 index and makes it durable. It is not in the manifest until it is published.
    pub(crate) fn write_text_index(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        def: &TextIndexDef,
        reused: Vec<Reused>,
        control: &JobControl,
    ) -> Result<LookupFile> {
        let path = unique_path(shard, self.meta.id, &def.id.to_string(), "bm25");
        let mut object = self.parts.env.objects.create(&path)?;
        self.with_text_build(layout, def, Some(control), |build| build.write(reused, &mut object))?;
        Ok((def.id, TEXT_FILE.0, TEXT_FILE.1, object.finish()?))
    }

    fn with_text_build<T>(
        &self,
        layout: &TableLayout,
        def: &TextIndexDef,
        control: Option<&JobControl>,
        work: impl FnOnce(&TextBuild<'_>) -> Result<T>,
    ) -> Result<T> {
        let env = &self.parts.env;
        let read = |column, rows: Range<u32>| Ok(self.read(layout, &[column], rows)?.column(0).clone());
        let scratch = self.is_worth_text_files().then_some(&*env.objects);
        let read_rows = self.index_batch_rows(layout, &[def.column]);
        work(&TextBuild {
            def,
            rows: self.meta.rows,
            read_rows,
            read: &read,
            memory: &env.memory,
            scratch,
            control,
        })
    }
}
