//! BM25 over a snapshot: the statistics of its visible rows, and its k best rows for statistics that the caller has summed over
//! the table.

use super::allowed::allowed_rows;
use super::parallel::{Searching, is_helper};
use super::{Hit, SearchResult, SearchedShard, compare_hits, largest_first};
use crate::ScoreCondition;
use crate::damage::surviving;
use crate::indexes::text_index::TextFile;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use crate::{Locator, RowFilter, Segment, Snapshot, TableLayout};
use quiver_base::{Error, IndexId, Result};
use quiver_index::bm25::{Matches, QueryTerms, Scorer, Statistics};
use std::sync::Arc;

/// Tokenizing this many bytes takes about a millisecond.
const QUICKLY_TOKENIZED_BYTES: usize = 32 << 10;

/// A search for the rows with the highest BM25 scores.
#[derive(Clone, Debug)]
pub struct TextQuery {
    /// The index. A partial one needs a filter that lets no other rows through if `fills` is set.
    pub index: IndexId,
    /// The terms and their weights.
    pub scorer: Arc<Scorer>,
    /// The number of rows to return.
    pub k: usize,
    /// The filter that returned rows must pass.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// Whether fewer than k matches are followed by rows without a match, and then by rows whose text is NULL.
    pub fills: bool,
}

impl SearchedShard<'_> {
    pub(super) fn best_texts(self, query: &TextQuery) -> Result<SearchResult> {
        let index = self.index.unwrap_or(query.index);
        self.snapshot.search_text(self.layout, &TextQuery { index, ..query.clone() })
    }
}

/// The k best rows, and all that tie with the last of them. An index breaks ties by position, and the result by row id. Where
/// these differ, as in a table with a partition key, the pages of a search would otherwise overlap.
fn with_all_ties(search: impl Fn(usize, f64) -> Result<Matches>, k: usize, floor: f64) -> Result<Matches> {
    let found = search(k.saturating_add(1), floor)?;
    match found.best.get(k - 1..) {
        Some([last, next]) if last.score == next.score => search(usize::MAX, last.score),
        _ => Ok(found),
    }
}

/// A part that has been searched.
struct Searched {
    part: usize,
    file: Arc<TextFile>,
    allowed: Alive,
}

impl Snapshot {
    /// Fetches the postings of some terms from the cold segments of these shards concurrently. Blocks.
    pub fn prefetch_terms<'a>(
        shards: impl IntoIterator<Item = &'a Snapshot>,
        layout: &TableLayout,
        index: IndexId,
        terms: &QueryTerms,
    ) -> Result<()> {
        let is_cold = |segment: &Segment| {
            segment.meta().text_file(index).is_some_and(|file| segment.is_remote_only(file))
        };
        Snapshot::in_cold_segments(shards, is_cold, |_, segment| segment.prefetch_terms(layout, index, terms))
    }

    /// The statistics of a query's terms among the visible rows that an index has. Blocks.
    pub fn text_statistics(
        &self,
        layout: &TableLayout,
        index: IndexId,
        terms: &QueryTerms,
    ) -> Result<Statistics> {
        Snapshot::prefetch_terms([self], layout, index, terms)?;
        let mut sum = Statistics::default();
        for (at, part) in self.parts().iter().enumerate() {
            let visible = match surviving(|| self.alive(at), || self.damage())?? {
                alive if alive.len() == 0 => continue,
                Alive::All(_) => None,
                Alive::Some(rows) => Some(rows),
            };
            let file = part.text_index(layout, index, terms)?;
            let own = file.statistics(terms, visible);
            sum.add(&file.check_read(own)?);
        }
        Ok(sum)
    }

    /// Whether a search through an index has few texts to tokenize first.
    pub fn is_text_indexed(&self, index: IndexId) -> bool {
        let untokenized = |part: &Part| match part {
            Part::Memory(rows) => rows.chunk.untokenized_bytes(index),
            Part::Segment(sealed) if sealed.segment.lacks_text_file(index) => QUICKLY_TOKENIZED_BYTES,
            Part::Segment(_) => 0,
        };
        self.parts().iter().map(untokenized).sum::<usize>() < QUICKLY_TOKENIZED_BYTES
    }

    /// The k rows with the highest scores. A hit's distance is its negated score. Blocks.
    pub fn search_text(&self, layout: &TableLayout, query: &TextQuery) -> Result<SearchResult> {
        let _searching = (!is_helper()).then(Searching::begin);
        surviving(|| self.best_texts(layout, query), || self.damage())?
    }

    fn best_texts(&self, layout: &TableLayout, query: &TextQuery) -> Result<SearchResult> {
        let (SearchResult { mut hits, mut stats }, mut searched) = (SearchResult::default(), Vec::new());
        // A query node has not computed the statistics, so its cache may still lack the postings.
        if self.is_narrowed() {
            Snapshot::prefetch_terms([self], layout, query.index, query.scorer.terms())?;
        }
        // The k-th score so far. Later parts return no row below it.
        let mut floor = 0.0;
        let mut order: Vec<usize> = (0..self.parts().len()).filter(|_| query.k > 0).collect();
        order.sort_by_key(|part| largest_first(&self.parts()[*part]));
        for part in order {
            let allowed = allowed_rows(self, layout, query.filter.as_deref(), part, &mut stats)?;
            if allowed.len() == 0 {
                continue;
            }
            let file = self.parts()[part].text_index(layout, query.index, query.scorer.terms())?;
            let search = |k, floor| file.search(&query.scorer, k, floor, allowed.as_filter());
            let found = match self.parts()[part].is_in_id_order() {
                true => search(query.k, floor),
                false => with_all_ties(search, query.k, floor),
            };
            let found = file.check_read(found)?;
            match &self.parts()[part] {
                Part::Memory(_) => stats.memtable_rows += u64::from(allowed.len()),
                Part::Segment(_) => stats.segments += 1,
            }
            stats.rows_visited += found.scored;
            hits.extend(self.text_hits(part, found.best.iter().map(|it| (it.row, Some(-it.score))))?);
            if hits.len() >= query.k && !found.best.is_empty() {
                floor = -hits.select_nth_unstable_by(query.k - 1, compare_hits).1.distance.unwrap_or(0.0);
                hits.truncate(query.k);
            }
            searched.push(Searched { part, file, allowed });
        }
        if query.fills && hits.len() < query.k {
            let rest = self.unmatched(&searched, &hits, query.k - hits.len())?;
            hits.extend(rest);
        }
        hits.sort_unstable_by(compare_hits);
        hits.truncate(query.k);
        Ok(SearchResult { hits, stats })
    }

    /// Returns the `wanted` allowed rows with the lowest ids that are not among the matches: first those with a text, then those
    /// without. `wanted` must not be 0.
    fn unmatched(&self, searched: &[Searched], matches: &[Hit], wanted: usize) -> Result<Vec<Hit>> {
        let mut hits: Vec<Hit> = Vec::new();
        let mut matched: Vec<(u32, u32)> =
            matches.iter().map(|hit| (hit.locator.part, hit.locator.row)).collect();
        matched.sort_unstable();
        for Searched { part, file, allowed } in searched {
            if let Some(last) = hits.get(wanted - 1).filter(|last| last.distance.is_some())
                && self.parts()[*part].has_only_ids_above(last.row_id, 0)?
            {
                continue;
            }
            let is_left =
                |row: &u32| allowed.contains(*row) && matched.binary_search(&(*part as u32, *row)).is_err();
            let left = |has_text: bool| {
                (0..file.rows()).filter(is_left).filter(move |row| file.has_text(*row) == has_text)
            };
            let texts = self.parts()[*part].first_by_id(left(true), wanted)?;
            let nulls = self.parts()[*part].first_by_id(left(false), wanted - texts.len())?;
            let texts = texts.into_iter().map(|row| (row, Some(0.0)));
            hits.extend(self.text_hits(*part, texts.chain(nulls.into_iter().map(|row| (row, None))))?);
            file.intact()?;
            if hits.len() >= wanted {
                hits.select_nth_unstable_by(wanted - 1, compare_hits);
                hits.truncate(wanted);
            }
        }
        Ok(hits)
    }

    fn text_hits(&self, part: usize, found: impl Iterator<Item = (u32, Option<f64>)>) -> Result<Vec<Hit>> {
        let (rows, distances): (Vec<u32>, Vec<Option<f64>>) = found.unzip();
        let ids = self.parts()[part].row_ids(&rows)?;
        let hit =
            |((row, distance), row_id)| Hit { distance, row_id, locator: Locator { part: part as u32, row } };
        Ok(rows.into_iter().zip(distances).zip(ids).map(hit).collect())
    }
}

impl Part {
    /// The rows that meet one of the conditions, in ascending order.
    pub(crate) fn scored_rows(&self, layout: &TableLayout, any_of: &[ScoreCondition]) -> Result<Vec<u32>> {
        let mut rows = Vec::new();
        for ScoreCondition { index, scorer, test } in any_of {
            let file = self.text_index(layout, *index, scorer.terms())?;
            let found = file.search(scorer, self.rows() as usize, 0.0, None);
            let found = file.check_read(found)?.best;
            let passes = test(found.iter().map(|it| -it.score).collect())?;
            rows.extend(
                found.iter().zip(&passes).filter(|(_, passes)| *passes == Some(true)).map(|(it, _)| it.row),
            );
        }
        rows.sort_unstable();
        rows.dedup();
        Ok(rows)
    }

    fn text_index(&self, layout: &TableLayout, index: IndexId, terms: &QueryTerms) -> Result<Arc<TextFile>> {
        match self {
            Part::Memory(rows) => {
                let def = layout.text_index(index).ok_or_else(|| Error::internal("an unknown BM25 index"))?;
                rows.chunk.text_index(layout, def)
            }
            Part::Segment(sealed) => sealed.segment.text_index_for(layout, index, terms),
        }
    }
}
