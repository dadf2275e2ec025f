//! Hands out timestamps from an atomic counter. The counter stays below a bound that the meta group replicates in large steps, so
//! timestamps never go back after a leader change or a restart. The oracle does not propose the new bounds itself.
//!
//! Once a database retains its past, commit timestamps follow the wall clock instead, so that a time needs no translation. They
//! need no bound, because a new leader starts above those that its groups have applied.

use quiver_base::Timestamp;
use quiver_storage::FIRST_CLOCK_TS;
use std::sync::atomic::{AtomicU64, Ordering};

/// The step by which the bound is raised. A restart skips the unused timestamps below the bound.
pub(crate) const BOUND_STEP: u64 = 1 << 20;

/// The timestamp oracle of the meta leader.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    last: AtomicU64,
    bound: AtomicU64,
    /// The last commit timestamp that came from the clock, or 0 while they come from the counter.
    last_clocked: AtomicU64,
}

/// The time of the [steady clock](crate::steady_clock) as a timestamp.
pub(crate) fn clock() -> Timestamp {
    Timestamp(crate::steady_clock::now_us().cast_unsigned()).max(FIRST_CLOCK_TS)
}

impl Oracle {
    /// A timestamp above all earlier ones, or `None` if the bound has been reached.
    pub(crate) fn next(&self) -> Option<Timestamp> {
        let bound = self.bound.load(Ordering::Acquire);
        self.last
            .try_update(Ordering::AcqRel, Ordering::Acquire, |last| (last < bound).then_some(last + 1))
            .ok()
            .map(|last| Timestamp(last + 1))
    }

    /// A commit timestamp above all earlier ones, or `None` if the bound has been reached.
    pub(crate) fn next_commit(&self) -> Option<Timestamp> {
        let counted = self.next()?;
        if self.last_clocked.load(Ordering::Acquire) == 0 {
            return Some(counted);
        }
        self.raise_commits(clock());
        Some(Timestamp(self.last_clocked.fetch_add(1, Ordering::AcqRel) + 1))
    }

    /// Ensures that all later commits get timestamps above `ts`. If `ts` came from the clock, all later ones come from the clock
    /// too.
    pub(crate) fn raise_commits(&self, ts: Timestamp) {
        let last = if ts >= FIRST_CLOCK_TS { &self.last_clocked } else { &self.last };
        last.fetch_max(ts.0, Ordering::AcqRel);
    }

    /// Ensures that all later timestamps are above `ts`.
    pub(crate) fn raise(&self, ts: Timestamp) {
        self.last.fetch_max(ts.0, Ordering::AcqRel);
    }

    /// Stops handing out timestamps until the bound is raised again. A node that is not the leader must not use the leader's
    /// bound.
    pub(crate) fn close(&self) {
        self.bound.store(0, Ordering::Release);
    }

    /// Allows timestamps up to `bound` to be handed out.
    pub(crate) fn raise_bound(&self, bound: Timestamp) {
        self.bound.fetch_max(bound.0, Ordering::AcqRel);
    }

    /// The next bound to propose, once less than half a step is left.
    pub(crate) fn wanted_bound(&self) -> Option<Timestamp> {
        let last = self.last.load(Ordering::Acquire);
        let left = self.bound.load(Ordering::Acquire).saturating_sub(last);
        (left < BOUND_STEP / 2).then_some(Timestamp(last + BOUND_STEP))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_below_the_bound_and_never_goes_back() {
        let oracle = Oracle::default();
        assert_eq!(oracle.next(), None);
        oracle.raise_bound(Timestamp(3));
        oracle.raise(Timestamp(1));
        oracle.raise(Timestamp(0));
        assert_eq!(oracle.next(), Some(Timestamp(2)));
        assert_eq!(oracle.next(), Some(Timestamp(3)));
        assert_eq!(oracle.next(), None);
        assert_eq!(oracle.wanted_bound(), Some(Timestamp(3 + BOUND_STEP)));
        oracle.raise_bound(Timestamp(9));
        oracle.close();
        assert_eq!(oracle.next(), None);
    }
}
