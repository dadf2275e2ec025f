//! Decides whether the error of the codes may have hidden results from a traversal.
//!
//! Reranking gives some candidates both a score by their code and an exact score. The differences measure the error around this
//! query, whatever its cause: coarse steps, clipped ranges or the rounding of the query. A result is at risk if an error of that
//! size could have moved it behind the last candidate.

use crate::Neighbor;

/// The slope at which the logistic function is closest to the normal distribution function.
const LOGISTIC_SLOPE: f32 = 1.7;

/// The differences between scores by codes and exact scores.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CodeErrors {
    count: u32,
    sum: f32,
    squares: f32,
}

impl CodeErrors {
    pub(super) fn add(&mut self, by_code: f32, exact: f32) {
        let error = by_code - exact;
        self.count += 1;
        self.sum += error;
        self.squares += error * error;
    }

    /// Returns the expected number of rows that are as near as `results` but did not become candidates. `edge` is the score of
    /// the last candidate, and `as_coded` converts an exact score to the same scale.
    pub(super) fn expected_misses(
        &self,
        results: &[Neighbor],
        edge: f32,
        as_coded: impl Fn(f32) -> f32,
    ) -> f32 {
        if self.squares == 0.0 {
            return 0.0;
        }
        // Candidates are selected for their negative errors, so the mean belongs to the deviation.
        let deviation = (self.squares / self.count as f32).sqrt();
        // An error that all scores share moves the edge too, and is no margin.
        let edge = edge - (self.sum / self.count as f32).max(0.0);
        let chance =
            |it: &Neighbor| 1.0 / (1.0 + (LOGISTIC_SLOPE * (edge - as_coded(it.score)) / deviation).exp());
        let misses: f32 = results.iter().map(chance).sum();
        if misses.is_nan() { f32::INFINITY } else { misses }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn misses(errors: [f32; 2], edge: f32) -> f32 {
        let mut measured = CodeErrors::default();
        errors.into_iter().for_each(|error| measured.add(1.0 + error, 1.0));
        measured.expected_misses(&[Neighbor { row: 0, score: 1.0 }], edge, |score| score)
    }

    #[test]
    fn a_result_is_at_risk_only_within_the_error_of_the_edge() {
        assert!(misses([0.01, -0.01], 1.1) < 1e-6);
        assert!((0.1..0.2).contains(&misses([0.1, -0.1], 1.1)));
        assert_eq!(misses([0.0, 0.0], 1.0), 0.0);
    }

    #[test]
    fn a_common_error_is_no_margin() {
        assert!(misses([5.0, 5.0], 6.01) > 0.4);
        assert_eq!(misses([f32::INFINITY, 0.0], 2.0), f32::INFINITY);
    }
}
