//! The file of an index over one column, which holds either codes or terms.

use super::codes::Codes;
use super::key_index::{KeyIndex, KeyIndexBuilder};
use super::term_builder::TermIndexBuilder;
use super::term_index::TermIndex;
use super::{LookupCode, lexemes, trigrams};
use crate::indexes::ranged::{RangedFile, SortedPages};
use crate::objects::{ObjectMap, ObjectWriter, Objects};
use arrow::array::{ArrayRef, AsArray};
use quiver_base::{Error, MemoryBudget, Result};
use std::sync::Arc;

/// Collects the entries of a file as rows are added.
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

    /// A builder for [`LookupBuilder::write`], whose memory is bounded.
    pub(crate) fn for_file(
        memory: &Arc<MemoryBudget>,
        code: LookupCode,
        objects: &Arc<Objects>,
    ) -> LookupBuilder {
        let mut builder = LookupBuilder::new(memory, code);
        match &mut builder {
            LookupBuilder::Codes(codes, _) => codes.spill_to(objects),
            LookupBuilder::Lexemes(terms) | LookupBuilder::Trigrams(terms) => terms.spill_to(objects),
        }
        builder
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
            LookupBuilder::Lexemes(builder) | LookupBuilder::Trigrams(builder) => builder.write(rows, out),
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

    /// Opens a file that a single reader reads by range.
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

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::objects::RealFs;
    use arrow::array::{Int32Array, ListArray, StringArray};
    use arrow::datatypes::Int32Type;
    use quiver_base::SqlState;

    #[test]
    fn a_build_that_spills_writes_the_same_file_as_one_in_memory() {
        const ROWS: u32 = 12_000;
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let text = |row: u32| format!("all {:x} {}", row.wrapping_mul(2_654_435_761), row % 70);
        let texts: StringArray = (0..ROWS).map(|row| (row % 9 != 0).then(|| text(row))).collect();
        let items = |row: u32| Some([1, row % 70, row + 100].map(|item| Some(item as i32)));
        let lists = ListArray::from_iter_primitive::<Int32Type, _, _>((0..ROWS).map(items));
        let numbers = Int32Array::from_iter_values((0..ROWS as i32).map(|row| row * 7_919 % 1_000 - 500));
        let columns: [(LookupCode, ArrayRef); 3] = [
            (LookupCode::Trigrams, Arc::new(texts)),
            (LookupCode::Items, Arc::new(lists)),
            (LookupCode::Order, Arc::new(numbers)),
        ];
        for (code, column) in columns {
            let file = |name: &str, mut builder: LookupBuilder| {
                for first in (0..ROWS).step_by(500) {
                    builder.add(&column.slice(first as usize, 500), first)?;
                }
                let mut out = objects.create(&format!("{code:?}.{name}"))?;
                builder.write(ROWS, &mut out)?;
                objects.read(&out.finish()?)
            };
            let small = MemoryBudget::new(100_000);
            let whole = file("whole", LookupBuilder::new(&MemoryBudget::unlimited(), code)).unwrap();
            assert!(
                file("spilled", LookupBuilder::for_file(&small, code, &objects)).unwrap() == whole,
                "{code:?}"
            );
            let refused = file("refused", LookupBuilder::new(&small, code)).unwrap_err();
            assert_eq!((refused.state(), small.used_bytes()), (SqlState::OUT_OF_MEMORY, 0));
        }
    }
}
