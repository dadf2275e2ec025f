//! `ts_rank_cd`, which ranks by the density of covers: the shortest stretches of a document that match the query.

use super::Matcher;
use super::rank::{
    BY_COVER_DISTANCE, BY_ITSELF_PLUS_ONE, BY_LENGTH, BY_LEXEMES, BY_LOG_LENGTH, BY_LOG_LEXEMES, RankWeights,
    length,
};
use crate::program::{Document, Program, Truth};
use crate::query::{Node, Term};
use crate::vector::{Position, Vector};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use std::f64::consts::LN_2;

/// The greatest number of pairs of a term and a position, which many repeated prefixes could otherwise multiply.
const HITS_MAX: usize = 1 << 22;

#[derive(Clone, Default)]
pub(super) struct Buffers {
    /// The position, the entry and the node of each match of a term, in this order.
    hits: Vec<(Position, u32, u32)>,
    /// The offsets in `hits` of each occurrence of a lexeme, which may match several terms, and of the end.
    occurrences: Vec<usize>,
    window: Window,
}

/// A stretch of the document that grows in one direction.
#[derive(Clone, Default)]
struct Window {
    /// For each node, its positions in the order in which they were added.
    positions: Vec<Vec<u16>>,
    backwards: bool,
}

impl Document for Window {
    fn contains(&self, index: usize, _: &Term) -> bool {
        !self.positions[index].is_empty()
    }

    fn positions(&self, index: usize, _: &Term, out: &mut Vec<u16>) -> Truth {
        let start = out.len();
        out.extend_from_slice(&self.positions[index]);
        if self.backwards {
            out[start..].reverse();
        }
        if out.len() > start { Truth::Yes } else { Truth::No }
    }
}

impl Buffers {
    /// Finds the occurrences of the terms, and returns their number.
    fn collect(&mut self, nodes: &[Node], vector: Vector<'_>) -> Result<usize> {
        self.hits.clear();
        self.window.positions.resize_with(nodes.len(), Vec::new);
        for (index, node) in nodes.iter().enumerate() {
            let Node::Term(term) = node else { continue };
            for entry in vector.matching(term.lexeme.as_bytes(), term.prefix) {
                let positions = vector.entry(entry).positions().filter(|it| term.allows(it.weight()));
                self.hits.extend(positions.map(|position| (position, entry as u32, index as u32)));
            }
            if self.hits.len() > HITS_MAX {
                return Err(Error::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "tsquery has too many matches to be ranked",
                ));
            }
        }
        self.hits.sort_unstable();
        self.occurrences.clear();
        self.occurrences.push(0);
        let mut end = 0;
        for occurrence in self.hits.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            end += occurrence.len();
            self.occurrences.push(end);
        }
        Ok(self.occurrences.len() - 1)
    }

    fn position(&self, occurrence: usize) -> Position {
        self.hits[self.occurrences[occurrence]].0
    }

    /// Adds occurrences to an empty window until it matches, and returns the last one.
    fn grow(
        &mut self,
        program: &mut Program,
        mut range: std::ops::Range<usize>,
        backwards: bool,
    ) -> Result<Option<usize>> {
        self.window.positions.iter_mut().for_each(Vec::clear);
        self.window.backwards = backwards;
        while let Some(occurrence) = if backwards { range.next_back() } else { range.next() } {
            check_interrupts()?;
            for (position, _, node) in
                &self.hits[self.occurrences[occurrence]..self.occurrences[occurrence + 1]]
            {
                let positions = &mut self.window.positions[*node as usize];
                if positions.last() != Some(&position.number()) {
                    positions.push(position.number());
                }
            }
            if program.matches(&self.window)? {
                return Ok(Some(occurrence));
            }
        }
        Ok(None)
    }
}

impl Matcher {
    /// `ts_rank_cd`. Lexemes without positions do not count.
    pub fn rank_cd(&mut self, vector: Vector<'_>, weights: &RankWeights, normalization: i32) -> Result<f32> {
        let buffers = &mut self.covers;
        let count = buffers.collect(self.program.query.nodes(), vector)?;
        if count == 0 {
            return Ok(0.0);
        }
        let (mut rank, mut covers, mut inverse_distances, mut previous_middle) =
            (0.0, 0.0, 0.0, f64::INFINITY);
        let mut next = 0;
        while let Some(last) = buffers.grow(&mut self.program, next..count, false)? {
            let Some(first) = buffers.grow(&mut self.program, next..last + 1, true)? else {
                next += 1;
                continue;
            };
            next = first + 1;
            let inverse_weights: f64 =
                (first..=last).map(|it| 1.0 / f64::from(weights.of(buffers.position(it)))).sum();
            let [begin, end] = [first, last].map(|it| usize::from(buffers.position(it).number()));
            // Several lexemes can share a position, and then the number of other words is a guess.
            let other_words = (end - begin).checked_sub(last - first).unwrap_or((last - first) / 2);
            rank += (last - first + 1) as f64 / inverse_weights / (1 + other_words) as f64;
            let middle = (begin + end) as f64 / 2.0;
            if middle > previous_middle {
                inverse_distances += 1.0 / (middle - previous_middle);
            }
            previous_middle = middle;
            covers += 1.0;
        }
        if normalization & BY_LOG_LENGTH != 0 {
            rank /= (length(vector) + 1.0).ln();
        }
        if normalization & BY_LENGTH != 0 {
            rank /= length(vector);
        }
        if normalization & BY_COVER_DISTANCE != 0 && inverse_distances > 0.0 {
            rank /= covers / inverse_distances;
        }
        if normalization & BY_LEXEMES != 0 {
            rank /= vector.len() as f64;
        }
        if normalization & BY_LOG_LEXEMES != 0 {
            rank /= (vector.len() as f64 + 1.0).ln() / LN_2;
        }
        if normalization & BY_ITSELF_PLUS_ONE != 0 {
            rank /= rank + 1.0;
        }
        Ok(rank as f32)
    }
}
