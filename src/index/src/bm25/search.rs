//! The exact top k of a BM25 file, by block-max MaxScore over windows of rows.
//!
//! In each window, the terms whose bounds together cannot beat the k-th score so far are optional: a row that has only those
//! cannot be a result. The postings of the other, essential terms are scored in bulk. The rows that may still win are then looked
//! up in the optional terms.

use super::file::{Bm25Index, Lengths};
use super::impacts::least_penalty;
use super::postings::{BLOCK, Block, Postings};
use super::score::{Formula, Scorer};
use crate::RowSet;
use crate::rowset::positions;
use quiver_base::{Result, check_interrupts};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

/// The rows of a window. Their scores fit in the first-level cache.
const WINDOW: u32 = if cfg!(test) { 256 } else { 4096 };
/// Looking up a row in a term takes about as long as skipping this many postings that a filter rejects.
const POSTINGS_PER_LOOKUP: u64 = 8;

/// A row that contains a term of the query.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Match {
    /// The row's position.
    pub row: u32,
    /// The row's score, which is positive.
    pub score: f64,
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// By descending score, and by position where scores are equal.
    pub best: Vec<Match>,
    /// The number of postings that were scored.
    pub scored: u64,
}

impl Bm25Index {
    /// Finds the `k` allowed rows with the highest scores, among those whose score is positive and at least `floor`.
    pub fn search(&self, scorer: &Scorer, k: usize, floor: f64, allowed: Option<&RowSet>) -> Result<Matches> {
        let (lengths, mut cursors) = (self.lengths(), Vec::new());
        for (term, weight) in scorer.terms.iter().zip(&scorer.weights) {
            if let Some(entry) = self.entry(term)? {
                cursors.push(Cursor::new(entry.postings()?, *weight, scorer.formula, lengths)?);
            }
        }
        if cursors.is_empty() || k == 0 {
            return Ok(Matches::default());
        }
        // The terms that cost the most work for the least weight are the first to become optional.
        cursors.sort_by(|a, b| a.weight_per_posting().total_cmp(&b.weight_per_posting()));
        let best = Best { k, threshold: floor.next_down().max(0.0), heap: BinaryHeap::new() };
        let mut search = Search::new(self.rows(), allowed, best);
        for start in (0..self.rows()).step_by(WINDOW as usize) {
            check_interrupts()?;
            search.window(&mut cursors, start..self.rows().min(start.saturating_add(WINDOW)))?;
        }
        Ok(Matches {
            best: search.best.into_sorted(),
            scored: cursors.iter().map(|cursor| cursor.scored).sum(),
        })
    }
}

/// The best rows so far. Rows are offered in ascending order, so a later one loses a tie.
struct Best {
    k: usize,
    /// The score that a row has to exceed.
    threshold: f64,
    /// The worst row is on top. The bits of positive floats are ordered as the floats are.
    heap: BinaryHeap<(Reverse<u64>, u32)>,
}

impl Best {
    #[inline]
    fn offer(&mut self, Match { row, score }: Match) {
        if score <= self.threshold {
            return;
        }
        if self.heap.len() == self.k {
            self.heap.pop();
        }
        self.heap.push((Reverse(score.to_bits()), row));
        if let Some((Reverse(worst), _)) = self.heap.peek().filter(|_| self.heap.len() == self.k) {
            self.threshold = f64::from_bits(*worst);
        }
    }

    fn into_sorted(self) -> Vec<Match> {
        let sorted = self.heap.into_sorted_vec().into_iter();
        sorted.map(|(Reverse(score), row)| Match { row, score: f64::from_bits(score) }).collect()
    }
}

/// A search under way, with the buffers that its windows share.
struct Search<'a> {
    rows: u32,
    allowed: Option<&'a RowSet>,
    best: Best,
    /// The terms that may occur in the window, by their places among the cursors.
    essential: Vec<usize>,
    optional: Vec<usize>,
    /// The rows of the window that may still win, in ascending order, with their scores so far.
    candidates: Vec<Match>,
    /// The sums over several essential terms by row, and a bit for each row that has one. All are zero between windows.
    sums: Vec<f64>,
    summed: [u64; WINDOW as usize / 64],
}

impl<'a> Search<'a> {
    fn new(rows: u32, allowed: Option<&'a RowSet>, best: Best) -> Search<'a> {
        let (essential, optional, candidates, sums) = Default::default();
        Search {
            rows,
            allowed,
            best,
            essential,
            optional,
            candidates,
            sums,
            summed: [0; WINDOW as usize / 64],
        }
    }

    fn window(&mut self, cursors: &mut [Cursor<'_>], window: Range<u32>) -> Result<()> {
        let words = window.start as usize / 64..(window.end as usize).div_ceil(64);
        let allowed = self.allowed.map(|allowed| allowed.words().get(words).unwrap_or_default());
        if allowed.is_some_and(|words| words.iter().all(|word| *word == 0)) {
            return Ok(());
        }
        let (all_bounds, mut optional_bounds) = self.partition(cursors, &window)?;
        if self.essential.is_empty() {
            return Ok(());
        }
        self.candidates.clear();
        match allowed.filter(|words| self.are_few(words, cursors)) {
            Some(words) => {
                let rows = positions(words.iter().copied());
                self.candidates.extend(rows.map(|row| Match { row: window.start + row, score: 0.0 }));
                self.optional.append(&mut self.essential);
                optional_bounds = all_bounds;
            }
            None => self.score_essential(cursors, &window, all_bounds, optional_bounds)?,
        }
        for at in self.optional.iter().rev() {
            if self.candidates.is_empty() {
                break;
            }
            optional_bounds -= cursors[*at].window_bound;
            cursors[*at].look_up(&mut self.candidates, optional_bounds, self.best.threshold)?;
        }
        self.candidates.iter().for_each(|candidate| self.best.offer(*candidate));
        Ok(())
    }

    /// Divides the terms into essential and optional ones. Returns the sums of the bounds of all, and of the optional ones.
    fn partition(&mut self, cursors: &mut [Cursor<'_>], window: &Range<u32>) -> Result<(f64, f64)> {
        self.essential.clear();
        self.optional.clear();
        let (mut all_bounds, mut optional_bounds) = (0.0, 0.0);
        for (at, cursor) in cursors.iter_mut().enumerate() {
            let bound = cursor.enter(window)?;
            all_bounds += bound;
            if optional_bounds + bound > self.best.threshold {
                self.essential.push(at);
            } else if bound > 0.0 {
                optional_bounds += bound;
                self.optional.push(at);
            }
        }
        Ok((all_bounds, optional_bounds))
    }

    /// Whether the filter allows so few rows of the window that it is quicker to look them up in the essential terms, too.
    fn are_few(&self, words: &[u64], cursors: &[Cursor<'_>]) -> bool {
        if self
            .allowed
            .is_none_or(|allowed| u64::from(allowed.len()) * POSTINGS_PER_LOOKUP > self.rows.into())
        {
            return false;
        }
        let allowed: u64 = words.iter().map(|word| u64::from(word.count_ones())).sum();
        let postings: u64 = self.essential.iter().map(|at| u64::from(cursors[*at].postings.count)).sum();
        let postings_in_window = postings * u64::from(WINDOW.min(self.rows)) / u64::from(self.rows);
        allowed * self.essential.len() as u64 * POSTINGS_PER_LOOKUP < postings_in_window
    }

    /// Makes the rows of the essential terms the candidates, unless they cannot win even with all optional terms.
    fn score_essential(
        &mut self,
        cursors: &mut [Cursor<'_>],
        window: &Range<u32>,
        all_bounds: f64,
        optional_bounds: f64,
    ) -> Result<()> {
        let Search { allowed, candidates, sums, summed, .. } = self;
        let threshold = self.best.threshold;
        let mut keep = |row: u32, score: f64| {
            if score + optional_bounds > threshold {
                candidates.push(Match { row, score });
            }
        };
        if let [only] = self.essential[..] {
            return cursors[only].score(window, optional_bounds, threshold, *allowed, keep);
        }
        sums.resize(WINDOW as usize, 0.0);
        let sums = &mut sums[..WINDOW as usize];
        for at in &self.essential {
            let other_bounds = all_bounds - cursors[*at].window_bound;
            cursors[*at].score(window, other_bounds, threshold, *allowed, |row, score| {
                let place = (row % WINDOW) as usize;
                sums[place] += score;
                summed[place / 64] |= 1 << (place % 64);
            })?;
        }
        positions(summed.iter_mut().map(std::mem::take))
            .for_each(|place| keep(window.start + place, std::mem::take(&mut sums[place as usize])));
        Ok(())
    }
}

/// A term's postings, read from the first window to the last.
struct Cursor<'a> {
    postings: Postings<'a>,
    weight: f64,
    formula: Formula,
    lengths: Lengths<'a>,
    decoded: Block<'a>,
    /// The first block that reaches into the window, and the bounds of all blocks that do.
    first_block: usize,
    block_bounds: Vec<f64>,
    /// The highest of these bounds; zero if the term does not occur in the window.
    window_bound: f64,
    /// The block whose bound was computed last, with that bound. The block of a rare term reaches into many windows.
    last_bound: Option<(usize, f64)>,
    /// No posting lies between the start of the window and this row.
    next_row: u32,
    scored: u64,
}

impl<'a> Cursor<'a> {
    fn new(
        postings: Postings<'a>,
        weight: f64,
        formula: Formula,
        lengths: Lengths<'a>,
    ) -> Result<Cursor<'a>> {
        let (mut decoded, mut last_bound) = (Block::new(), None);
        if postings.impacts(0).is_none() {
            decoded.load(&postings, 0)?;
            let penalty = |(row, frequency)| formula.penalty(frequency, lengths.get(row).unwrap_or(0));
            let least = decoded.postings(0, BLOCK).map(penalty).fold(f64::MAX, f64::min);
            last_bound = Some((0, formula.score_of_penalty(weight, least)));
        }
        Ok(Cursor {
            postings,
            weight,
            formula,
            lengths,
            decoded,
            first_block: 0,
            block_bounds: Vec::new(),
            window_bound: 0.0,
            last_bound,
            next_row: 0,
            scored: 0,
        })
    }

    fn weight_per_posting(&self) -> f64 {
        self.weight / f64::from(self.postings.count)
    }

    /// Moves to a later window, and returns a score that the term does not exceed there.
    #[inline]
    fn enter(&mut self, window: &Range<u32>) -> Result<f64> {
        self.window_bound = 0.0;
        if self.next_row >= window.end {
            return Ok(0.0);
        }
        // The last row of a block that does not exist is the highest number.
        while self.postings.last_row(self.first_block) < window.start {
            self.first_block += 1;
        }
        if self.first_block >= self.postings.blocks() {
            self.next_row = u32::MAX;
            return Ok(0.0);
        }
        // A block that spans the whole window may have no posting in it.
        if self.postings.last_row(self.first_block) >= window.end {
            self.decoded.load(&self.postings, self.first_block)?;
            self.next_row =
                self.decoded.rows().get(self.decoded.rank(window.start)).copied().unwrap_or(u32::MAX);
            if self.next_row >= window.end {
                return Ok(0.0);
            }
        }
        self.block_bounds.clear();
        for block in self.first_block..self.postings.blocks() {
            let bound = self.bound(block);
            self.block_bounds.push(bound);
            self.window_bound = self.window_bound.max(bound);
            if self.postings.last_row(block) >= window.end - 1 {
                break;
            }
        }
        Ok(self.window_bound)
    }

    #[inline]
    fn bound(&mut self, block: usize) -> f64 {
        if let Some((_, bound)) = self.last_bound.filter(|(last, _)| *last == block) {
            return bound;
        }
        let penalty =
            self.postings.impacts(block).map_or(0.0, |impacts| least_penalty(impacts, &self.formula));
        let bound = self.formula.score_of_penalty(self.weight, penalty);
        self.last_bound = Some((block, bound));
        bound
    }

    /// Scores the allowed postings in the window. A block is skipped if none of its rows can exceed the threshold even with
    /// `other_bounds`. Another term may still make such a row a candidate, but its incomplete score cannot exceed the threshold
    /// either.
    #[inline]
    fn score(
        &mut self,
        window: &Range<u32>,
        other_bounds: f64,
        threshold: f64,
        allowed: Option<&RowSet>,
        mut each: impl FnMut(u32, f64),
    ) -> Result<()> {
        let (formula, weight, lengths) = (self.formula, self.weight, self.lengths);
        for (block, bound) in (self.first_block..).zip(&self.block_bounds) {
            if bound + other_bounds <= threshold {
                continue;
            }
            self.decoded.load(&self.postings, block)?;
            let (start, end) = (self.decoded.rank(window.start), self.decoded.rank(window.end));
            let mut scored = 0;
            for (row, frequency) in self.decoded.postings(start, end) {
                if allowed.is_none_or(|allowed| allowed.contains(row)) {
                    each(row, formula.score(weight, frequency, lengths.get(row).unwrap_or(0)));
                    scored += 1;
                }
            }
            self.scored += scored;
        }
        Ok(())
    }

    /// Adds the term's contribution to the candidates, and removes those that cannot exceed the threshold even with
    /// `later_bounds`.
    fn look_up(&mut self, candidates: &mut Vec<Match>, later_bounds: f64, threshold: f64) -> Result<()> {
        let (mut block, mut kept) = (self.first_block, 0);
        for at in 0..candidates.len() {
            let Match { row, mut score } = candidates[at];
            while self.postings.last_row(block) < row {
                block += 1;
            }
            if let Some(bound) = self.block_bounds.get(block - self.first_block)
                && score + bound + later_bounds > threshold
            {
                self.decoded.load(&self.postings, block)?;
                if let Some(place) = self.decoded.find(row) {
                    let length = self.lengths.get(row).unwrap_or(0);
                    score += self.formula.score(self.weight, self.decoded.frequency(place), length);
                    self.scored += 1;
                }
            }
            candidates[kept] = Match { row, score };
            kept += usize::from(score + later_bounds > threshold);
        }
        candidates.truncate(kept);
        Ok(())
    }
}
