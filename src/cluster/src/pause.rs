//! Telling the time and waiting for it to pass. In a simulation it is the simulated time.

use std::time::{Duration, Instant};

/// The time.
#[cfg(not(test))]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Goes on after this much time.
#[cfg(not(test))]
pub(crate) async fn pause(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Goes on after this much time.
#[cfg(test)]
pub(crate) async fn pause(time: Duration) {
    match crate::simulation::clock() {
        Some(clock) => clock.sleep(time).await,
        None => tokio::time::sleep(time).await,
    }
}

/// The time.
#[cfg(test)]
pub(crate) fn now() -> Instant {
    static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    crate::simulation::clock().map_or_else(Instant::now, |clock| *START + clock.now())
}
