//! Estimates the rate at which bytes are written to a shard. The rate decides whether rows are indexed as they arrive, or in
//! batches.

use std::time::{Duration, Instant};

/// The time constant of the exponential decay: bytes that arrived this long ago have 1/e of the weight of new bytes.
const SPAN: Duration = Duration::from_secs(2);

/// An exponentially decaying count of the bytes that have arrived recently.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrivals {
    last: Instant,
    /// The decayed byte count as of the last arrival.
    recent: f64,
    /// The start of the current period of arrivals.
    since: Instant,
}

impl Arrivals {
    /// Creates a counter with no arrivals.
    pub(crate) fn new(now: Instant) -> Arrivals {
        Arrivals { last: now, recent: 0.0, since: now }
    }

    /// Counts bytes that have arrived. A write without bytes, such as a delete, also counts as an arrival.
    pub(crate) fn note(&mut self, bytes: usize, now: Instant) {
        if self.quiet_for(now) > SPAN {
            (self.recent, self.since) = (0.0, now);
        }
        self.recent = self.recent(now) + bytes as f64;
        self.last = now;
    }

    /// The time since the last arrival.
    pub(crate) fn quiet_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.last)
    }

    /// The rate over the last few seconds, or since the arrivals began if that is more recent. It is briefly high just after they
    /// begin.
    pub(crate) fn bytes_per_second(&self, now: Instant) -> f64 {
        let span = SPAN.as_secs_f64();
        let age = now.saturating_duration_since(self.since).as_secs_f64().max(1e-3);
        self.recent(now) / (span * (1.0 - (-age / span).exp()))
    }

    fn recent(&self, now: Instant) -> f64 {
        self.recent * (-self.quiet_for(now).as_secs_f64() / SPAN.as_secs_f64()).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_found_and_forgotten() {
        let start = Instant::now();
        let mut arrivals = Arrivals::new(start);
        assert_eq!(arrivals.bytes_per_second(start), 0.0);
        let at = |millis: u64| start + Duration::from_millis(millis);
        (1..=1000).for_each(|step| arrivals.note(500, at(10 * step)));
        let rate = arrivals.bytes_per_second(at(10_000));
        assert!((48_000.0..52_000.0).contains(&rate), "{rate}");
        let early = {
            let mut arrivals = Arrivals::new(start);
            (1..=20).for_each(|step| arrivals.note(500, at(10 * step)));
            arrivals.bytes_per_second(at(200))
        };
        assert!((45_000.0..60_000.0).contains(&early), "{early}");
        assert_eq!(arrivals.quiet_for(at(10_400)), Duration::from_millis(400));
        assert!(arrivals.bytes_per_second(at(20_000)) < 1_000.0);
        arrivals.note(0, at(30_000));
        assert_eq!(arrivals.quiet_for(at(30_000)), Duration::ZERO);
        assert_eq!(arrivals.bytes_per_second(at(30_000)), 0.0);
    }
}
