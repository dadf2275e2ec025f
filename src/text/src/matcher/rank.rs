//! `ts_rank`. Each step has the precision that it has in PostgreSQL, so that the results are equal to the last bit.

use super::Matcher;
use crate::vector::{Entry, POSITION_MAX, Position, Vector, Weight};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use std::f64::consts::LN_2;
use std::sync::LazyLock;

// The bits of the argument `normalization`. Each divides the rank by a measure of the document.
pub(super) const BY_LOG_LENGTH: i32 = 1;
pub(super) const BY_LENGTH: i32 = 2;
pub(super) const BY_COVER_DISTANCE: i32 = 4;
pub(super) const BY_LEXEMES: i32 = 8;
pub(super) const BY_LOG_LEXEMES: i32 = 16;
pub(super) const BY_ITSELF_PLUS_ONE: i32 = 32;

/// The sum of 1 / n² over all n, as PostgreSQL rounds it.
const SERIES_LIMIT: f64 = 1.644_934_066_85;

/// The value of two terms at each distance up to 100.
static CLOSENESS: LazyLock<[f32; 101]> = LazyLock::new(|| {
    std::array::from_fn(|distance| (1.0 / (1.005 + 0.05 * (distance as f64 / 1.5 - 2.0).exp())) as f32)
});
const CLOSENESS_OF_DISTANT: f32 = 1e-30;

/// The values of the weights D, C, B and A.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RankWeights([f32; 4]);

impl Default for RankWeights {
    fn default() -> RankWeights {
        RankWeights([0.1, 0.2, 0.4, 1.0])
    }
}

impl RankWeights {
    /// Takes the first four values. A negative value stands for the default.
    pub fn new(values: &[f32]) -> Result<RankWeights> {
        let RankWeights(mut weights) = RankWeights::default();
        if values.len() < weights.len() {
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short"));
        }
        for (weight, value) in weights.iter_mut().zip(values).filter(|(_, value)| **value >= 0.0) {
            if *value > 1.0 {
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "weight out of range"));
            }
            *weight = *value;
        }
        Ok(RankWeights(weights))
    }

    pub(super) fn of(&self, position: Position) -> f32 {
        self.0[position.weight() as usize]
    }
}

/// The positions of an entry. A stripped entry counts as one occurrence at the end of the document.
fn occurrences(entry: Entry<'_>) -> impl Iterator<Item = Position> {
    entry.positions().chain(entry.is_stripped().then(|| Position::new(POSITION_MAX.into(), Weight::D)))
}

/// The number of words in a document.
pub(super) fn length(vector: Vector<'_>) -> f64 {
    vector.entries().map(|entry| entry.positions().len().max(1)).sum::<usize>() as f64
}

impl Matcher {
    /// `ts_rank`.
    pub fn rank(&mut self, vector: Vector<'_>, weights: &RankWeights, normalization: i32) -> Result<f32> {
        if vector.is_empty() || self.ranked_terms.is_empty() {
            return Ok(0.0);
        }
        let mut rank = match self.ranks_by_distance {
            true => self.rank_by_distance(vector, weights)?,
            false => self.rank_by_frequency(vector, weights),
        };
        let by_log = |rank: f32, count: f64| (f64::from(rank) / ((count + 1.0).ln() / LN_2)) as f32;
        if normalization & BY_LOG_LENGTH != 0 {
            rank = by_log(rank, length(vector));
        }
        if normalization & BY_LENGTH != 0 {
            rank /= length(vector) as f32;
        }
        if normalization & BY_LEXEMES != 0 {
            rank /= vector.len() as f32;
        }
        if normalization & BY_LOG_LEXEMES != 0 {
            rank = by_log(rank, vector.len() as f64);
        }
        if normalization & BY_ITSELF_PLUS_ONE != 0 {
            rank /= rank + 1.0;
        }
        Ok(rank)
    }

    /// The nth occurrence of a lexeme counts 1 / n², except that its heaviest occurrence counts fully.
    fn rank_by_frequency(&self, vector: Vector<'_>, weights: &RankWeights) -> f32 {
        let mut rank = 0.0f32;
        for index in
            self.ranked_terms.iter().flat_map(|term| vector.matching(term.lexeme.as_bytes(), term.prefix))
        {
            let (mut sum, mut heaviest, mut its_share) = (0.0f32, -1.0f32, 0.0f32);
            for (position, n) in occurrences(vector.entry(index)).zip(1u32..) {
                let weight = weights.of(position);
                let share = weight / (n * n) as f32;
                sum += share;
                if weight > heaviest {
                    (heaviest, its_share) = (weight, share);
                }
            }
            rank = (f64::from(rank) + f64::from(heaviest + sum - its_share) / SERIES_LIMIT) as f32;
        }
        rank / self.ranked_terms.len() as f32
    }

    /// Combines the closeness of all pairs of occurrences of different terms, like independent probabilities.
    fn rank_by_distance(&mut self, vector: Vector<'_>, weights: &RankWeights) -> Result<f32> {
        let mut rank = None;
        self.found.clear();
        for term in &self.ranked_terms {
            let entries = vector.matching(term.lexeme.as_bytes(), term.prefix);
            for index in entries.clone() {
                check_interrupts()?;
                for earlier in &self.found {
                    add_pairs(vector.entry(index), vector.entry(*earlier), weights, &mut rank);
                }
            }
            // Later terms are paired with only the last lexeme of a prefix.
            self.found.extend(entries.last());
        }
        Ok(rank.unwrap_or(1e-20))
    }
}

fn add_pairs(later: Entry<'_>, earlier: Entry<'_>, weights: &RankWeights, rank: &mut Option<f32>) {
    let by_distance = &*CLOSENESS;
    for a in occurrences(later) {
        for b in occurrences(earlier) {
            let closeness = match usize::from(a.number().abs_diff(b.number())) {
                0 if later.is_stripped() || earlier.is_stripped() => CLOSENESS_OF_DISTANT,
                0 => continue,
                distance => by_distance.get(distance).copied().unwrap_or(CLOSENESS_OF_DISTANT),
            };
            let pair = (weights.of(a) * weights.of(b) * closeness).sqrt();
            *rank = Some(
                rank.map_or(pair, |rank| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(pair))) as f32),
            );
        }
    }
}
