//! Builds BM25 indexes during a job. A new segment gets them before it is published, so that no search has to tokenize its rows.

use super::Run;
use crate::indexes::text_index::Reused;
use crate::segment::LookupFile;
use crate::snapshot::part::Part;
use crate::{Segment, SegmentMeta, TableLayout, TextIndexDef};
use quiver_base::{IndexId, Result, SqlState};
use quiver_index::bm25::NO_ROW;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Whether the BM25 indexes of a new segment reuse the indexes of its input parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    /// Reuses the postings of all rows that are already indexed.
    Indexes,
    /// All texts are tokenized again.
    Nothing,
}

/// Declared BM25 indexes that a segment has no file for, and is large enough for.
pub(crate) fn wanted_texts<'a>(layout: &'a TableLayout, segment: &Segment) -> Vec<&'a TextIndexDef> {
    layout.text_indexes.iter().filter(|def| segment.lacks_text_file(def.id)).collect()
}

impl Run<'_> {
    /// Adds the BM25 files to a newly written segment. If a build fails, the segment is published without that file, because its
    /// rows have to leave memory in any case. A later job tries again.
    pub(super) fn add_text_indexes(&self, meta: &mut SegmentMeta, origins: &[Part]) -> Result<()> {
        if self.layout.text_indexes.is_empty() {
            return Ok(());
        }
        let segment = Segment::new(self.env, Arc::new(meta.clone()));
        for def in wanted_texts(self.layout, &segment) {
            match self.build_text_index(&segment, def, origins) {
                Ok(file) => meta.lookups.push(file),
                Err(error) if error.state() == SqlState::QUERY_CANCELED => return Err(error),
                Err(error) => tracing::warn!(
                    %error, index = %def.id,
                    "BM25 index: could not build the index of a new segment; a later background job will \
                     retry"
                ),
            }
        }
        Ok(())
    }

    /// Writes a segment's BM25 file. `origins` are the parts from which its rows came, and their indexes are reused.
    pub(super) fn build_text_index(
        &self,
        segment: &Segment,
        def: &TextIndexDef,
        origins: &[Part],
    ) -> Result<LookupFile> {
        let mut reused = Vec::new();
        for part in origins {
            let mut files = self.text_files_of(part, def.id)?;
            if !files.is_empty() {
                let successors =
                    segment.positions(part.row_id_range(0..part.rows())?.iter().copied(), NO_ROW)?;
                for position in files.iter_mut().flat_map(|file| &mut file.positions) {
                    *position = successors.get(*position as usize).copied().unwrap_or(NO_ROW);
                }
            }
            reused.extend(files);
        }
        let kept = reused.iter().flat_map(|file| &file.positions).filter(|row| **row != NO_ROW).count();
        let tokenized = u64::from(segment.rows()).saturating_sub(kept as u64);
        self.control.total_rows.fetch_add(tokenized, Ordering::Relaxed);
        segment.write_text_index(self.shard, self.layout, def, reused, self.control)
    }

    /// The existing files of an index over a part's rows, with the positions that the rows have in the part.
    fn text_files_of(&self, part: &Part, index: IndexId) -> Result<Vec<Reused>> {
        Ok(match part {
            Part::Memory(rows) => rows.chunk.text_pieces(index),
            Part::Segment(sealed) if sealed.meta().text_file(index).is_some() => {
                let file = sealed.segment.text_index(self.layout, index)?;
                vec![Reused { file, positions: (0..part.rows()).collect() }]
            }
            Part::Segment(_) => Vec::new(),
        })
    }
}
