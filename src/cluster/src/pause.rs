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

#[cfg(not(test))]
fn since_boot() -> Duration {
    quiver_raft::boot_time()
}

/// The current time.
#[cfg(not(test))]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Sleeps for `time`.
#[cfg(not(test))]
pub(crate) async fn pause(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Sleeps for `time`, on the simulated clock if there is one.
#[cfg(test)]
pub(crate) async fn pause(time: Duration) {
    match crate::simulation::clock() {
        Some(clock) => clock.sleep(time).await,
        None => tokio::time::sleep(time).await,
    }
}

/// The current time, on the simulated clock if there is one.
#[cfg(test)]
pub(crate) fn now() -> Instant {
    static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    crate::simulation::clock().map_or_else(Instant::now, |clock| *START + clock.now())
}

#[cfg(test)]
fn since_boot() -> Duration {
    crate::simulation::clock().map_or_else(quiver_raft::boot_time, |clock| clock.now())
}

/// Whether a simulation runs on this thread.
#[cfg(test)]
pub(crate) fn is_simulated() -> bool {
    crate::simulation::clock().is_some()
}
