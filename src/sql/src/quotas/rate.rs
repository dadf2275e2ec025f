//! A token bucket that holds the statements of one second. Callers give the rate, so that a changed quota needs no new bucket.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// The time in which an empty bucket fills.
const BURST: Duration = Duration::from_secs(1);

/// The state is the time at which the bucket will be full again (the generic cell rate algorithm).
#[derive(Debug)]
pub(super) struct TokenBucket(Mutex<Instant>);

impl TokenBucket {
    pub(super) fn full(now: Instant) -> TokenBucket {
        TokenBucket(Mutex::new(now))
    }

    /// Takes a token if there is one. `per_second` is above 0.
    pub(super) fn take(&self, per_second: u32, now: Instant) -> bool {
        let mut full_at = self.0.lock();
        let later = (*full_at).max(now) + BURST / per_second;
        let has_token = later <= now + BURST;
        if has_token {
            *full_at = later;
        }
        has_token
    }

    /// Puts a token back that was taken.
    pub(super) fn give_back(&self, per_second: u32) {
        let mut full_at = self.0.lock();
        *full_at = full_at.checked_sub(BURST / per_second).unwrap_or(*full_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_fills_at_its_rate_and_holds_one_second() {
        let start = Instant::now();
        let bucket = TokenBucket::full(start);
        let taken = |per_second, millis| {
            (0..1_000).filter(|_| bucket.take(per_second, start + Duration::from_millis(millis))).count()
        };
        assert_eq!([taken(10, 0), taken(10, 99), taken(10, 350), taken(10, 60_000)], [10, 0, 3, 10]);
        bucket.give_back(10);
        assert_eq!(taken(10, 60_000), 1);
        assert_eq!([taken(100, 60_100), taken(1, 70_000), taken(1, 70_999)], [10, 1, 0]);
    }
}
