//! Matches vectors against a prepared query, and ranks them.

mod cover;
mod rank;
mod term_order;

pub use rank::RankWeights;

use crate::program::{Document, Program, Truth};
use crate::query::{Node, Query, Term};
use crate::vector::{Position, Vector};
use quiver_base::Result;

/// A query that is prepared for many vectors. It reuses its buffers, so a row costs no allocation.
#[derive(Clone)]
pub struct Matcher {
    program: Program,
    /// One term for each distinct lexeme, in byte order.
    ranked_terms: Vec<Term>,
    /// Whether `ts_rank` measures the distances between the terms instead of their frequencies.
    ranks_by_distance: bool,
    /// The entries of the terms that `ts_rank` has passed.
    found: Vec<usize>,
    covers: cover::Buffers,
}

impl Matcher {
    /// Prepares a query.
    pub fn new(query: &Query) -> Matcher {
        let mut ranked_terms: Vec<Term> = query.terms().cloned().collect();
        ranked_terms.reverse();
        term_order::sort(&mut ranked_terms);
        ranked_terms.dedup_by(|a, b| a.lexeme == b.lexeme);
        Matcher {
            program: Program::new(query),
            ranks_by_distance: ranked_terms.len() > 1
                && matches!(query.nodes().last(), Some(Node::And | Node::Phrase(_))),
            ranked_terms,
            found: Vec::new(),
            covers: cover::Buffers::default(),
        }
    }

    /// The operator `@@`.
    pub fn matches(&mut self, vector: Vector<'_>) -> Result<bool> {
        self.program.matches(&vector)
    }
}

impl std::fmt::Debug for Matcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Matcher({})", self.program.query)
    }
}

impl Document for Vector<'_> {
    fn contains(&self, _: usize, term: &Term) -> bool {
        self.matching(term.lexeme.as_bytes(), term.prefix).any(|index| {
            term.weights == 0 || {
                let entry = self.entry(index);
                entry.is_stripped() || entry.positions().any(|position| term.allows(position.weight()))
            }
        })
    }

    fn positions(&self, _: usize, term: &Term, out: &mut Vec<u16>) -> Truth {
        let (start, entries) = (out.len(), self.matching(term.lexeme.as_bytes(), term.prefix));
        for entry in entries.clone().map(|index| self.entry(index)) {
            if entry.is_stripped() {
                out.truncate(start);
                return Truth::Unknown;
            }
            out.extend(entry.positions().filter(|it| term.allows(it.weight())).map(Position::number));
        }
        if entries.len() > 1 {
            out[start..].sort_unstable();
            let mut previous = None;
            out.extract_if(start.., |position| previous.replace(*position) == Some(*position)).for_each(drop);
        }
        if out.len() > start { Truth::Yes } else { Truth::No }
    }
}
