//! The BM25 formula, and the terms and statistics from which a query's weights are computed.

use quiver_base::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The most distinct terms of a query. A search needs about a kilobyte for each.
const TERMS_MAX: usize = 16_384;

/// Splits texts into the terms that an index stores.
pub trait Tokenizer: Send + Sync + Debug {
    /// Calls `each` for every occurrence of a term in the text.
    fn terms(&self, text: &str, each: &mut dyn FnMut(&str)) -> Result<()>;

    /// The same for a query, which may leave out terms that others imply.
    fn query_terms(&self, text: &str, each: &mut dyn FnMut(&str)) -> Result<()> {
        self.terms(text, each)
    }
}

/// The parameters of the formula. Both are finite and not negative.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "[u64; 2]", into = "[u64; 2]")]
pub struct Bm25Parameters {
    /// How slowly the weight of a repeated term saturates.
    pub k1: f64,
    /// How much the length of a text matters, from 0 to 1.
    pub b: f64,
}

impl Eq for Bm25Parameters {}

/// The parameters are stored as bits, because a float may lose its last place in JSON, and all nodes must compute the same
/// scores.
impl From<Bm25Parameters> for [u64; 2] {
    fn from(Bm25Parameters { k1, b }: Bm25Parameters) -> Self {
        [k1.to_bits(), b.to_bits()]
    }
}

impl From<[u64; 2]> for Bm25Parameters {
    fn from([k1, b]: [u64; 2]) -> Self {
        Bm25Parameters { k1: f64::from_bits(k1), b: f64::from_bits(b) }
    }
}

impl Default for Bm25Parameters {
    fn default() -> Self {
        Bm25Parameters { k1: 1.2, b: 0.75 }
    }
}

/// The distinct terms of a query in byte order, each with the number of its occurrences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTerms(Vec<(String, u32)>);

impl QueryTerms {
    /// Tokenizes a query. Fails with 54000 if it has too many distinct terms.
    pub fn new(tokenizer: &dyn Tokenizer, text: &str) -> Result<QueryTerms> {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        tokenizer.query_terms(text, &mut |term| {
            if let Some(count) = counts.get_mut(term) {
                *count = count.saturating_add(1);
            } else if counts.len() <= TERMS_MAX {
                counts.insert(term.to_owned(), 1);
            }
        })?;
        if counts.len() > TERMS_MAX {
            let message = format!("a BM25 query cannot have more than {TERMS_MAX} distinct terms");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(QueryTerms(counts.into_iter().collect()))
    }

    /// Whether the query has no terms, for example because it consists of stop words.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(term, _)| term.as_str())
    }
}

/// The statistics that determine a query's weights. They are integers, so their sums do not depend on how rows are divided into
/// segments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statistics {
    /// The number of texts that are not NULL.
    pub documents: u64,
    /// The sum of their lengths, in terms.
    pub total_length: u64,
    /// For each term of the query, the number of texts that contain it. Missing entries are zero.
    pub frequencies: Vec<u64>,
}

impl Statistics {
    /// Adds the statistics of other rows for the same query.
    pub fn add(&mut self, other: &Statistics) {
        self.documents += other.documents;
        self.total_length += other.total_length;
        self.frequencies.resize(self.frequencies.len().max(other.frequencies.len()), 0);
        self.frequencies.iter_mut().zip(&other.frequencies).for_each(|(sum, more)| *sum += more);
    }
}

/// A query with its weights. It gives a text the same score, to the last bit, with and without an index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scorer {
    pub(super) terms: QueryTerms,
    /// For each term, the limit of its contribution.
    pub(super) weights: Vec<f64>,
    pub(super) formula: Formula,
}

impl Scorer {
    /// The terms of the query.
    pub fn terms(&self) -> &QueryTerms {
        &self.terms
    }

    /// Weighs the terms by the statistics of the whole table.
    pub fn new(terms: QueryTerms, statistics: &Statistics, parameters: Bm25Parameters) -> Scorer {
        let Bm25Parameters { k1, b } = parameters;
        let documents = statistics.documents as f64;
        let weight = |(at, (_, count)): (usize, &(String, u32))| {
            let frequency = statistics.frequencies.get(at).map_or(0.0, |frequency| *frequency as f64);
            let idf = (((documents - frequency).max(0.0) + 0.5) / (frequency + 0.5)).ln_1p();
            f64::from(*count) * idf * (k1 + 1.0)
        };
        let weights: Vec<f64> = terms.0.iter().enumerate().map(weight).collect();
        let average = match statistics.total_length {
            0 => 1.0,
            total => total as f64 / documents.max(1.0),
        };
        const EXPONENT: u64 = 0x7ff << 52;
        let rounder = f64::from_bits((2.0 * weights.iter().sum::<f64>()).to_bits() & EXPONENT);
        Scorer { terms, weights, formula: Formula { base: k1 * (1.0 - b), slope: k1 * b / average, rounder } }
    }

    /// The score of several texts that count as one document, such as the items of an array. It is zero if they have none of the
    /// terms.
    pub fn score_texts<'a>(
        &self,
        tokenizer: &dyn Tokenizer,
        texts: impl IntoIterator<Item = &'a str>,
    ) -> Result<f64> {
        let (mut length, mut found) = (0u32, Vec::new());
        for text in texts {
            tokenizer.terms(text, &mut |term| {
                length = length.saturating_add(1);
                found.extend(self.terms.0.binary_search_by(|(own, _)| own.as_str().cmp(term)).ok());
            })?;
        }
        found.sort_unstable();
        let contribution =
            |same: &[usize]| self.formula.score(self.weights[same[0]], same.len() as u32, length);
        Ok(found.chunk_by(|a, b| a == b).map(contribution).fold(0.0, |sum, more| sum + more))
    }
}

/// Computes `weight * frequency / (frequency + base + slope * length)`.
///
/// Every operation is monotonic in its one variable operand, also after rounding. The result for a higher frequency or a shorter
/// text is therefore never lower, and bounds need no safety margin.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Formula {
    base: f64,
    slope: f64,
    /// A power of two above the highest possible score. Adding and subtracting it rounds a contribution to a multiple of its last
    /// place. Sums of such multiples are exact, so they do not depend on the order in which a search visits the terms.
    rounder: f64,
}

/// The reciprocals of small frequencies, which save a division for each posting.
static RECIPROCALS: [f64; 256] = {
    let (mut table, mut frequency) = ([1.0; 256], 1);
    while frequency < table.len() {
        table[frequency] = 1.0 / frequency as f64;
        frequency += 1;
    }
    table
};

impl Formula {
    /// The contribution of a term that occurs `frequency` times in a text of `length` terms.
    #[inline]
    pub(super) fn score(&self, weight: f64, frequency: u32, length: u32) -> f64 {
        self.score_of_penalty(weight, self.penalty(frequency, length))
    }

    /// The part of the formula that does not depend on the term. A lower penalty gives a higher score.
    #[inline]
    pub(super) fn penalty(&self, frequency: u32, length: u32) -> f64 {
        let reciprocal = RECIPROCALS.get(frequency as usize).copied();
        (self.base + self.slope * f64::from(length))
            * reciprocal.unwrap_or_else(|| 1.0 / f64::from(frequency))
    }

    #[inline]
    pub(super) fn score_of_penalty(&self, weight: f64, penalty: f64) -> f64 {
        (weight / (1.0 + penalty) + self.rounder) - self.rounder
    }
}
