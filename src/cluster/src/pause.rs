//! Reads the time and sleeps. In a simulation, both use the simulated clock.

use std::time::{Duration, Instant};

/// A point in time on the clock that Raft uses for its leases, which keeps running while the machine is suspended. A follower
/// must time the leader's promises by this clock, because an [`Instant`] would let them outlast a suspend. The leader may use
/// either clock, since a suspend then only makes it wait longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BootTime(Duration);

impl BootTime {
    pub(crate) fn now() -> BootTime {
        BootTime(since_boot())
    }

    /// The time that has passed since this point.
    pub(crate) fn elapsed(self) -> Duration {
        BootTime::now().0.saturating_sub(self.0)
    }

    /// Whether `instant` came no later than `period` after this moment. A suspend since `instant` can only turn the answer to
    /// false.
    pub(crate) fn is_within(self, period: Duration, instant: Instant) -> bool {
        let age = now().saturating_duration_since(instant);
        self.elapsed() <= period + age
    }
}

fn since_boot() -> Duration {
    #[cfg(test)]
    if let Some(clock) = simulated_clock() {
        return clock.now();
    }
    quiver_raft::boot_time()
}

/// The current time, on the simulated clock if there is one.
pub(crate) fn now() -> Instant {
    #[cfg(test)]
    if let Some(clock) = simulated_clock() {
        static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
        return *START + clock.now();
    }
    Instant::now()
}

/// Sleeps for `time`, on the simulated clock if there is one.
pub(crate) async fn pause(time: Duration) {
    #[cfg(test)]
    if let Some(clock) = simulated_clock() {
        return clock.sleep(time).await;
    }
    tokio::time::sleep(time).await;
}

#[cfg(test)]
use crate::simulation::clock as simulated_clock;

/// Whether a simulation runs on this thread.
#[cfg(test)]
pub(crate) fn is_simulated() -> bool {
    simulated_clock().is_some()
}
