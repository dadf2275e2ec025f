//! The BM25 indexes of rows in memory. The first search of a chunk builds its index. A chunk that replaces others inherits their
//! indexes, so each text is tokenized once.

use super::Chunk;
use crate::indexes::text_index::{Reused, TextBuild, TextFile};
use crate::{TableLayout, TextIndexDef};
use parking_lot::Mutex;
use quiver_base::{IndexId, Result};
use quiver_index::bm25::NO_ROW;
use std::ops::Range;
use std::sync::Arc;

/// The BM25 index files that cover some or all of a chunk's rows.
#[derive(Debug, Default)]
pub(crate) struct ChunkTexts {
    /// Locked only briefly, because the thread that applies the log reads it.
    pieces: Mutex<Vec<Piece>>,
    /// Held during a build, so that concurrent searches share one.
    building: Mutex<()>,
}

/// Consecutive rows of a chunk that one index file covers.
#[derive(Clone, Debug)]
struct Piece {
    index: IndexId,
    file: Arc<TextFile>,
    /// Their positions in the chunk.
    rows: Range<u32>,
    /// The position of the first one in the file.
    first_in_file: u32,
}

impl ChunkTexts {
    /// The pieces of a chunk that consists of these ranges of other chunks. Copies no index.
    pub(super) fn of_parts(parts: &[(&Chunk, Range<usize>)]) -> ChunkTexts {
        let (mut pieces, mut offset) = (Vec::new(), 0);
        for (chunk, range) in parts {
            let (from, to) = (range.start as u32, range.end as u32);
            for piece in chunk.texts.pieces.lock().iter() {
                let (start, end) = (piece.rows.start.max(from), piece.rows.end.min(to));
                if start < end {
                    let rows = offset + (start - from)..offset + (end - from);
                    let first_in_file = piece.first_in_file + (start - piece.rows.start);
                    pieces.push(Piece { rows, first_in_file, ..piece.clone() });
                }
            }
            offset += to - from;
        }
        ChunkTexts { pieces: Mutex::new(pieces), building: Mutex::default() }
    }
}

impl Chunk {
    /// The index of all rows, which is built if there is none yet.
    pub(crate) fn text_index(&self, layout: &TableLayout, def: &TextIndexDef) -> Result<Arc<TextFile>> {
        if let Some(file) = self.whole_text_index(def.id) {
            return Ok(file);
        }
        let _building = self.texts.building.lock();
        if let Some(file) = self.whole_text_index(def.id) {
            return Ok(file);
        }
        let rows = self.len() as u32;
        let read =
            |column, rows: Range<u32>| self.column(layout, column, rows.start as usize..rows.end as usize);
        let build = TextBuild {
            def,
            rows,
            read_rows: rows,
            read: &read,
            memory: self.budget(),
            scratch: None,
            control: None,
        };
        let file = build.temporary(self.text_pieces(def.id))?;
        let mut pieces = self.texts.pieces.lock();
        pieces.retain(|piece| piece.index != def.id);
        pieces.push(Piece { index: def.id, file: file.clone(), rows: 0..rows, first_in_file: 0 });
        Ok(file)
    }

    fn whole_text_index(&self, index: IndexId) -> Option<Arc<TextFile>> {
        let is_whole = |piece: &&Piece| {
            piece.index == index && piece.rows.len() == self.len() && piece.file.rows() as usize == self.len()
        };
        self.texts.pieces.lock().iter().find(is_whole).map(|piece| piece.file.clone())
    }

    /// The existing files of an index, with the positions that their rows have in this chunk.
    pub(crate) fn text_pieces(&self, index: IndexId) -> Vec<Reused> {
        let own: Vec<Piece> =
            self.texts.pieces.lock().iter().filter(|it| it.index == index).cloned().collect();
        let reused = |Piece { file, rows, first_in_file, .. }| {
            let mut positions = vec![NO_ROW; file.rows() as usize];
            positions[first_in_file as usize..]
                .iter_mut()
                .zip(rows)
                .for_each(|(position, row)| *position = row);
            Reused { file, positions }
        };
        own.into_iter().map(reused).collect()
    }

    /// About how many bytes of rows a search through an index would have to tokenize first.
    pub(crate) fn untokenized_bytes(&self, index: IndexId) -> usize {
        let pieces = self.texts.pieces.lock();
        let covered: usize = pieces.iter().filter(|it| it.index == index).map(|it| it.rows.len()).sum();
        self.bytes() / self.len().max(1) * (self.len() - covered)
    }
}
