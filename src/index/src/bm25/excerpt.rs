//! Builds a small BM25 file with only the terms of one query from a few ranges of a large one. It gives the same statistics and
//! matches for that query.

use super::dictionary::{PageReader, PageWriter};
use super::encoding::{Input, damaged, seal};
use super::file::{DIRECTORY_BYTES, FOOTER_BYTES, Footer, LONG_BYTES, MAGIC, PageDirectory};
use super::score::QueryTerms;
use quiver_base::Result;
use std::ops::Range;

/// The parts of a file that a query needs.
#[derive(Debug)]
pub struct Excerpt<'a> {
    footer: Footer,
    groups: Vec<Group<'a>>,
}

/// A dictionary page, which follows the postings of its terms.
#[derive(Debug)]
struct Group<'a> {
    start: usize,
    page: Range<usize>,
    /// The terms of the query that it may have.
    terms: Vec<&'a [u8]>,
}

impl<'a> Excerpt<'a> {
    /// Looks up the terms in a file's [`range_directory`](super::Bm25Index::range_directory).
    pub fn new(directory: &[u8], terms: &'a QueryTerms) -> Result<Excerpt<'a>> {
        let (footer, mut input) = (Footer::decode(directory)?, Input(directory));
        input.bytes(MAGIC.len())?;
        let entries = input.bytes(footer.pages as usize * DIRECTORY_BYTES)?;
        let pages = PageDirectory { entries, first_terms: input.bytes(footer.first_terms_bytes as usize)? };
        let mut groups: Vec<Group<'a>> = Vec::new();
        for term in terms.iter().map(str::as_bytes) {
            let Some(number) = pages.find(term)? else { continue };
            let start = if number == 0 { MAGIC.len() } else { pages.range(number - 1)?.end };
            match groups.last_mut() {
                Some(group) if group.start == start => group.terms.push(term),
                _ => groups.push(Group { start, page: pages.range(number)?, terms: vec![term] }),
            }
        }
        Ok(Excerpt { footer, groups })
    }

    /// The ranges of the file to read: the groups of the terms, and then the lengths of the texts.
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let Footer { tables_offset, rows, long_lengths, .. } = self.footer;
        let lengths =
            tables_offset..tables_offset + u64::from(rows) * 2 + u64::from(long_lengths) * LONG_BYTES as u64;
        self.groups.iter().map(|group| group.start as u64..group.page.end as u64).chain([lengths]).collect()
    }

    /// The small file, given the verified contents of [`Excerpt::ranges`]. Each term gets a page of its own.
    pub fn file(&self, mut pieces: Vec<Vec<u8>>) -> Result<Vec<u8>> {
        let mut tables = pieces.pop().unwrap_or_default();
        let (mut file, mut writer, mut first_terms, mut pages) =
            (MAGIC.to_vec(), PageWriter::default(), Vec::new(), 0);
        for (group, piece) in self.groups.iter().zip(pieces) {
            let page = piece
                .get(group.page.start.wrapping_sub(group.start)..)
                .ok_or_else(|| damaged("pages overlap"))?;
            let mut reader = PageReader::new(&piece, group.start, page)?;
            while let Some(entry) = reader.advance()? {
                if !group.terms.contains(&reader.term.as_slice()) {
                    continue;
                }
                writer.add(&reader.term, entry.count, entry.bytes, file.len() as u64);
                if entry.offset.is_some() {
                    file.extend_from_slice(entry.bytes);
                }
                let page = writer.finish();
                first_terms.extend_from_slice(&reader.term);
                tables.extend((file.len() as u64).to_le_bytes());
                tables.extend(
                    [page.len() as u32, first_terms.len() as u32].into_iter().flat_map(u32::to_le_bytes),
                );
                file.extend_from_slice(page);
                pages += 1;
            }
        }
        let footer = Footer {
            tables_offset: file.len() as u64,
            pages,
            first_terms_bytes: first_terms.len() as u32,
            ..self.footer
        };
        tables.extend(first_terms);
        seal(&mut tables);
        file.reserve_exact(tables.len() + FOOTER_BYTES);
        file.extend(tables);
        file.extend(footer.encode());
        Ok(file)
    }
}
