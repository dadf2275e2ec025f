//! Collects the rows of a search whose codes do not exclude them, and chooses those whose full vectors are read.

use super::codes::Between;
use super::source::WantedVector;
use crate::TopK;
use std::cmp::Ordering;

/// Beyond its usual number of vectors, a search in a remote store reads the rows whose codes cannot be told from that of the
/// k-th, up to this many.
const INDISTINCT_MAX: usize = 4096;
/// Two codes cannot be told apart if their estimates differ by less than this share of the distance to a bound, which is 1.5
/// standard deviations.
const INDISTINCT_SHARE: f32 = 0.5;
/// The lists are judged by twice as many candidates as there are results, and at least this many.
const JUDGED_MIN: usize = 20;
/// Further lists are likely to hold results if one in this many of those candidates lies in the farther half of the rows read.
const FAR_ONE_IN: usize = 4;
/// Fewer such candidates than these are taken for chance.
const FAR_MIN: usize = 3;

/// A row that may be among the best.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) between: Between,
    pub(super) wanted: WantedVector,
    pub(super) list: u32,
}

impl Candidate {
    fn estimate(&self) -> f32 {
        self.between.least.midpoint(self.between.most)
    }

    fn by_estimate(&self, other: &Candidate) -> Ordering {
        self.estimate().total_cmp(&other.estimate()).then(self.wanted.row.cmp(&other.wanted.row))
    }
}

/// Whether a row with this lower bound may be within `bound`. A NaN excludes nothing.
#[inline]
pub(super) fn may_be_within(least: f32, bound: f32) -> bool {
    least <= bound || least.is_nan() || bound.is_nan()
}

/// Rows that may be among the best k of those offered.
pub(super) struct Candidates {
    k: usize,
    /// The k lowest upper bounds of scores. A row whose lower bound is above all of them cannot be among the best.
    most: TopK,
    kept: Vec<Candidate>,
    coded: bool,
}

impl Candidates {
    pub(super) fn new(k: usize) -> Candidates {
        Candidates { k, most: TopK::new(k), kept: Vec::new(), coded: false }
    }

    /// A score that k rows do not exceed, once there are so many.
    pub(super) fn bound(&self) -> Option<f32> {
        self.most.bound()
    }

    #[inline]
    pub(super) fn offer(&mut self, candidate: Candidate) {
        let Between { least, most } = candidate.between;
        if self.most.bound().is_none_or(|bound| may_be_within(least, bound)) {
            self.coded |= most < f32::INFINITY;
            self.most.push(most, candidate.wanted.row);
            self.kept.push(candidate);
        }
    }

    /// Whether the lists that `is_far` selects hold so many of the best candidates that the unread lists will have some too.
    pub(super) fn reach_far(&mut self, is_far: impl Fn(u32) -> bool) -> bool {
        self.kept.sort_unstable_by(Candidate::by_estimate);
        let best = &self.kept[..self.kept.len().min(JUDGED_MIN.max(self.k.saturating_mul(2)))];
        best.iter().filter(|it| is_far(it.list)).count() >= FAR_MIN.max(best.len().div_ceil(FAR_ONE_IN))
    }

    /// The k-th best estimate, if there are so many candidates.
    pub(super) fn kth_estimate(&mut self) -> Option<f32> {
        self.kept.sort_unstable_by(Candidate::by_estimate);
        self.kept.get(self.k - 1).map(Candidate::estimate)
    }

    /// The candidates that may beat the k-th estimate, by ascending estimate. This allows for the error of only one of the two
    /// codes, because each candidate costs a request.
    pub(super) fn likely(mut self, count: usize) -> Vec<Candidate> {
        let Some(bound) = self.kth_estimate() else { return self.kept };
        let is_indistinct =
            |it: &Candidate| it.estimate() - INDISTINCT_SHARE * (it.estimate() - it.between.least) <= bound;
        let mut taken = 0;
        self.kept.retain(|candidate| {
            let is_wanted = match taken < count {
                true => may_be_within(candidate.between.least, bound),
                false => taken - count < INDISTINCT_MAX && is_indistinct(candidate),
            };
            taken += usize::from(is_wanted);
            is_wanted
        });
        self.kept
    }

    /// Returns the remaining candidates, by ascending lower bound.
    pub(super) fn best(mut self) -> Vec<Candidate> {
        if !self.coded {
            return self.kept;
        }
        if let Some(bound) = self.most.bound() {
            self.kept.retain(|candidate| may_be_within(candidate.between.least, bound));
        }
        let order = |a: &Candidate, b: &Candidate| {
            a.between.least.total_cmp(&b.between.least).then(a.wanted.row.cmp(&b.wanted.row))
        };
        self.kept.sort_unstable_by(order);
        self.kept
    }
}
