//! The gin index of a tsvector. It has the positions and weights of each lexeme, so that it can restore the part of a tsvector
//! that a query looks at. Such an *excerpt* matches and ranks as the whole value does, which makes the index exact for every
//! query.

use super::term_builder::TermIndexBuilder;
use super::term_index::{Cursor, Positions, TermIndex};
use super::term_query::{PRESENT, TermQuery};
use arrow::array::{BinaryArray, BinaryBuilder};
use hashbrown::HashMap;
use quiver_base::{Result, check_interrupts};
use quiver_text::{Matcher, Node, Query, Vector};

/// A query whose operators alternate more often than this is evaluated on the rows.
const DEPTH_MAX: usize = 100;
/// The excerpts of this many rows are in memory at a time.
const BATCH_ROWS: usize = 8_192;
/// A position has its weight above this many bits, as in PostgreSQL's binary format.
const WEIGHT_SHIFT: u32 = 14;

/// Adds tsvectors, the first of which is at position `first`.
pub(super) fn add(builder: &mut TermIndexBuilder, vectors: &BinaryArray, first: u32) -> Result<()> {
    let mut positions = Vec::new();
    for (row, vector) in (first..).zip(vectors) {
        let Some(vector) = vector else { continue };
        builder.add(PRESENT, row, &[])?;
        for entry in Vector::new(vector).entries() {
            positions.clear();
            positions.extend(
                entry
                    .positions()
                    .map(|it| ((it.weight() as u16) << WEIGHT_SHIFT | it.number()).to_be_bytes()),
            );
            builder.add(entry.bytes(), row, &positions)?;
        }
        builder.reserve()?;
    }
    Ok(())
}

/// A tsquery that is prepared for a gin index.
#[derive(Debug)]
pub struct LexemeQuery {
    query: Query,
    /// Every matching row meets this condition.
    terms: TermQuery,
    /// Whether every row that meets `terms` matches. If not, the query has a phrase or a weight.
    is_exact: bool,
}

/// A part of a query, while it is translated.
struct Operand {
    terms: TermQuery,
    is_exact: bool,
    depth: usize,
}

impl LexemeQuery {
    /// Prepares a query; `None` if it is nested too deeply.
    pub fn new(query: Query) -> Option<LexemeQuery> {
        let mut stack: Vec<Operand> = Vec::new();
        for (node, is_in_phrase) in query.nodes().iter().zip(in_phrases(query.nodes())) {
            let operand = match node {
                Node::Term(term) => {
                    let bytes = term.lexeme.as_bytes().to_vec();
                    let terms = if term.prefix { TermQuery::Prefix(bytes) } else { TermQuery::Term(bytes) };
                    Operand { terms, is_exact: term.weights == 0, depth: 0 }
                }
                Node::Not => match stack.pop()? {
                    // Within a phrase, a negation applies to one position only.
                    Operand { terms, is_exact: true, depth } if !is_in_phrase => {
                        Operand { terms: TermQuery::Not(Box::new(terms)), is_exact: true, depth: depth + 1 }
                    }
                    _ => Operand { terms: TermQuery::All(Vec::new()), is_exact: false, depth: 1 },
                },
                Node::And | Node::Or | Node::Phrase(_) => joined(stack.pop()?, node, stack.pop()?),
            };
            stack.push(Some(operand).filter(|operand| operand.depth <= DEPTH_MAX)?);
        }
        // The empty query matches nothing.
        let nothing = (TermQuery::Any(Vec::new()), true);
        let (terms, is_exact) = stack.pop().map_or(nothing, |all| (all.terms, all.is_exact));
        Some(LexemeQuery { query, terms, is_exact })
    }

    /// An upper bound of the number of matching rows.
    pub(crate) fn bound(&self, index: &TermIndex) -> usize {
        self.terms.prefetch(index);
        self.terms.bound(index)
    }

    /// Exactly the rows that match, ascending: of all rows, or `among` some ascending ones.
    pub(crate) fn rows(&self, index: &TermIndex, among: Option<&[u32]>) -> Result<Vec<u32>> {
        let mut rows = among.map_or_else(|| self.terms.rows(index), |rows| self.terms.among(index, rows))?;
        if !self.is_exact {
            let mut matcher = Matcher::new(&self.query);
            let matches = map_excerpts(index, &self.query, &rows, |excerpts| {
                excerpts.iter().flatten().map(|it| matcher.matches(Vector::new(it))).collect()
            })?;
            let mut matches = matches.into_iter();
            rows.retain(|_| matches.next() == Some(true));
        }
        index.intact().map(|()| rows)
    }
}

/// Whether each node of a query in postfix order is below a phrase operator.
fn in_phrases(nodes: &[Node]) -> Vec<bool> {
    let (mut found, mut pending) = (vec![false; nodes.len()], Vec::new());
    for (node, is_in_phrase) in nodes.iter().zip(&mut found).rev() {
        *is_in_phrase = pending.pop().unwrap_or(false);
        match node {
            Node::Term(_) => {}
            Node::Not => pending.push(*is_in_phrase),
            Node::And | Node::Or => pending.extend([*is_in_phrase; 2]),
            Node::Phrase(_) => pending.extend([true; 2]),
        }
    }
    found
}

/// Two operands under an operator. A chain of one operator becomes one list.
fn joined(one: Operand, operator: &Node, other: Operand) -> Operand {
    let is_any = matches!(operator, Node::Or);
    let is_exact = one.is_exact && other.is_exact && !matches!(operator, Node::Phrase(_));
    let [(one, one_depth), (other, other_depth)] =
        [one, other].map(|operand| match (operand.terms, is_any) {
            (TermQuery::Any(operands), true) | (TermQuery::All(operands), false) => (operands, operand.depth),
            (terms, _) => (vec![terms], operand.depth + 1),
        });
    let (mut operands, fewer) = if one.len() < other.len() { (other, one) } else { (one, other) };
    operands.extend(fewer);
    let terms = if is_any { TermQuery::Any(operands) } else { TermQuery::All(operands) };
    Operand { terms, is_exact, depth: one_depth.max(other_depth) }
}

/// A lexeme of one row.
struct Occurrence<'a> {
    /// The index of the lexeme's cursor.
    term: usize,
    positions: Positions<'a>,
    /// The index of the row's next occurrence.
    next: Option<u32>,
}

/// Computes a value for each of some ascending rows from its excerpt for a query. `compute` receives batches of excerpts as
/// tsvectors and returns one value for each. Rows with the same short excerpt share one.
pub(crate) fn map_excerpts<T: Copy>(
    index: &TermIndex,
    query: &Query,
    rows: &[u32],
    mut compute: impl FnMut(&BinaryArray) -> Result<Vec<T>>,
) -> Result<Vec<T>> {
    // A prefix sorts before the terms that it covers, and replaces them. Each list is then read once, in the order of the terms.
    let mut terms: Vec<_> = query.terms().collect();
    terms.sort_unstable_by_key(|it| (&it.lexeme, !it.prefix));
    terms.dedup_by(|it, kept| it.lexeme == kept.lexeme || kept.prefix && it.lexeme.starts_with(&kept.lexeme));
    index.prefetch(|| terms.iter().map(|it| (it.lexeme.as_bytes(), it.prefix)).collect());
    let lists = terms.iter().flat_map(|it| index.lists(it.lexeme.as_bytes(), it.prefix));
    let mut cursors: Vec<Cursor<'_>> = lists.map(|list| list.cursor()).collect();
    let (mut values, mut occurrences) = (Vec::with_capacity(rows.len()), Vec::new());
    // The values of the excerpts that have one lexeme at few positions, which most have.
    let mut known: HashMap<u64, T> = HashMap::new();
    for rows in rows.chunks(BATCH_ROWS) {
        check_interrupts()?;
        occurrences.clear();
        let mut firsts: Vec<Option<u32>> = vec![None; rows.len()];
        // The last term comes first, so that each row's chain ends up in the order of the terms.
        for (term, cursor) in cursors.iter_mut().enumerate().rev() {
            cursor.intersect(rows, |at, positions| {
                let next = firsts[at].replace(occurrences.len() as u32);
                occurrences.push(Occurrence { term, positions, next });
            });
        }
        let (mut excerpts, mut new) = (Excerpts::default(), HashMap::new());
        let source = |first: Option<u32>| {
            let key = first.and_then(|first| occurrences[first as usize].key());
            if let Some(value) = key.and_then(|key| known.get(&key)) {
                return Ok(Source::Known(*value));
            }
            if let Some(place) = key.and_then(|key| new.get(&key)) {
                return Ok(Source::Excerpt(*place));
            }
            let chain = std::iter::successors(first, |at| occurrences[*at as usize].next);
            let lexemes = chain.map(|at| &occurrences[at as usize]);
            let place = excerpts.push(lexemes.map(|it| (cursors[it.term].term(), it.positions)))?;
            new.extend(key.map(|key| (key, place)));
            Ok(Source::Excerpt(place))
        };
        let sources: Result<Vec<Source<T>>> = firsts.into_iter().map(source).collect();
        index.intact()?;
        let (sources, computed) = (sources?, compute(&excerpts.vectors.finish())?);
        known.extend(new.into_iter().map(|(key, place)| (key, computed[place])));
        values.extend(sources.into_iter().map(|source| match source {
            Source::Known(value) => value,
            Source::Excerpt(place) => computed[place],
        }));
    }
    Ok(values)
}

/// Where the value of a row comes from.
enum Source<T> {
    Known(T),
    Excerpt(usize),
}

impl Occurrence<'_> {
    /// A number that identifies the excerpt which begins here, if that is short enough. No position is zero.
    fn key(&self) -> Option<u64> {
        let positions = match *self.positions {
            _ if self.next.is_some() => return None,
            [] => 0,
            [one] => u32::from(u16::from_be_bytes(one)),
            [[a, b], [c, d]] => u32::from_be_bytes([a, b, c, d]),
            _ => return None,
        };
        Some((self.term as u64) << 32 | u64::from(positions))
    }
}

/// A batch of excerpts, while it is built.
#[derive(Default)]
struct Excerpts {
    vectors: BinaryBuilder,
    count: usize,
    binary: Vec<u8>,
    carrier: Vec<u8>,
}

impl Excerpts {
    /// Appends a tsvector of sorted lexemes, and returns its position in the batch.
    fn push<'a>(&mut self, lexemes: impl Iterator<Item = (&'a [u8], Positions<'a>)>) -> Result<usize> {
        self.binary.clear();
        self.binary.extend([0; 4]);
        let mut count = 0u32;
        for (lexeme, positions) in lexemes {
            self.binary.extend_from_slice(lexeme);
            self.binary.push(0);
            self.binary.extend((positions.len() as u16).to_be_bytes());
            self.binary.extend_from_slice(positions.as_flattened());
            count += 1;
        }
        self.binary[..4].copy_from_slice(&count.to_be_bytes());
        self.carrier.clear();
        Vector::receive(&self.binary, &mut self.carrier)?;
        self.vectors.append_value(&self.carrier);
        self.count += 1;
        Ok(self.count - 1)
    }
}
