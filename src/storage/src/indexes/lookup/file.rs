//! The file of an index over one column, which holds either codes or terms.

use super::codes::Codes;
use super::key_index::{KeyIndex, KeyIndexBuilder};
use super::term_index::{TermIndex, TermIndexBuilder};
use super::{LookupCode, lexemes, trigrams};
use crate::indexes::ranged::{RangedFile, SortedPages};
use crate::objects::{ObjectMap, ObjectWriter};
use arrow::array::{ArrayRef, AsArray};
use quiver_base::{Error, MemoryBudget, Result};
use std::sync::Arc;

/// Collects the entries of a file while rows go by.
#[derive(Debug)]
pub(crate) enum LookupBuilder {
    Codes(KeyIndexBuilder, LookupCode),
    Lexemes(TermIndexBuilder),
    Trigrams(TermIndexBuilder),
}

impl LookupBuilder {
    pub(crate) fn new(memory: &Arc<MemoryBudget>, code: LookupCode) -> LookupBuilder {
        match code {
            LookupCode::Lexemes => LookupBuilder::Lexemes(TermIndexBuilder::new(memory, true)),
            LookupCode::Trigrams => LookupBuilder::Trigrams(TermIndexBuilder::new(memory, false)),
            code => LookupBuilder::Codes(KeyIndexBuilder::new(memory), code),
        }
    }

    /// Adds the values of a column, the first of which is at position `first`.
    pub(crate) fn add(&mut self, column: &ArrayRef, first: u32) -> Result<()> {
        let mismatch = || Error::internal("values of this type have no terms");
        match self {
            LookupBuilder::Codes(builder, code) => builder.add_codes(column, *code, first),
            LookupBuilder::Lexemes(builder) => {
                lexemes::add(builder, column.as_binary_opt().ok_or_else(mismatch)?, first)
            }
            LookupBuilder::Trigrams(builder) => {
                trigrams::add(builder, column.as_string_opt().ok_or_else(mismatch)?, first)
            }
        }
    }

    /// Writes the file of a segment of `rows` rows.
    pub(crate) fn write(self, rows: u32, out: &mut ObjectWriter) -> Result<()> {
        match self {
            LookupBuilder::Codes(builder, _) => builder.write(rows, out),
            LookupBuilder::Lexemes(mut builder) | LookupBuilder::Trigrams(mut builder) => {
                out.append(&builder.frame(rows))
            }
        }
    }

    /// An index of `rows` rows that lives in memory only.
    pub(crate) fn build(self, rows: u32) -> Result<LookupIndex> {
        Ok(match self {
            LookupBuilder::Codes(builder, _) => {
                LookupIndex::Codes(Codes::Whole(Arc::new(builder.build(rows)?)))
            }
            LookupBuilder::Lexemes(builder) | LookupBuilder::Trigrams(builder) => {
                LookupIndex::Terms(Arc::new(builder.build(rows)?))
            }
        })
    }
}

/// An opened file.
#[derive(Debug)]
pub(crate) enum LookupIndex {
    Codes(Codes),
    Terms(Arc<TermIndex>),
}

impl LookupIndex {
    /// Opens the file of a segment of `rows` rows.
    pub(crate) fn open(
        map: &Arc<ObjectMap>,
        code: LookupCode,
        rows: u32,
        memory: &Arc<MemoryBudget>,
    ) -> Result<LookupIndex> {
        Ok(match code {
            LookupCode::Lexemes | LookupCode::Trigrams => {
                LookupIndex::Terms(Arc::new(TermIndex::open(map, rows, memory)?))
            }
            _ => LookupIndex::Codes(Codes::Whole(Arc::new(KeyIndex::open(map, rows, memory)?))),
        })
    }

    /// Opens a file for one reader, who reads it by range.
    pub(super) fn ranged(file: RangedFile, code: LookupCode, rows: u32) -> Result<LookupIndex> {
        let pages = SortedPages::open(file)?;
        Ok(match code {
            LookupCode::Lexemes | LookupCode::Trigrams => {
                LookupIndex::Terms(Arc::new(TermIndex::ranged(pages, rows, code == LookupCode::Lexemes)))
            }
            _ => LookupIndex::Codes(Codes::Ranged(Arc::new(pages), rows)),
        })
    }

    /// The directory for the outline of a file.
    pub(crate) fn directory(file: &[u8], code: LookupCode) -> Result<Vec<u8>> {
        match code {
            LookupCode::Lexemes | LookupCode::Trigrams => TermIndex::directory(file),
            _ => Ok(Codes::directory(file)),
        }
    }

    /// Fails with XX001 if the file is damaged.
    pub(crate) fn intact(&self) -> Result<()> {
        match self {
            LookupIndex::Codes(index) => index.intact(),
            LookupIndex::Terms(index) => index.intact(),
        }
    }

    pub(crate) fn is_whole(&self) -> bool {
        match self {
            LookupIndex::Codes(Codes::Whole(index)) => index.is_whole(),
            LookupIndex::Codes(Codes::Ranged(..)) => false,
            LookupIndex::Terms(index) => index.is_whole(),
        }
    }
}
