//! The time that leaders count their leases in. Nobody sets it, and it goes on while the machine sleeps.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// The time since the machine started, including the time for which it was suspended. `Instant` leaves that time out, so it must not decide
/// whether a promise of another node still holds.
pub fn boot_time() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Tells the time since some moment. Clones are handles of the same clock.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> Duration + Send + Sync>);

impl Clock {
    /// The machine's.
    pub fn system() -> Clock {
        Clock::new(boot_time)
    }

    /// Whatever tells the time.
    pub fn new(now: impl Fn() -> Duration + Send + Sync + 'static) -> Clock {
        Clock(Arc::new(now))
    }

    pub(crate) fn now(&self) -> Duration {
        (self.0)()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

/// The time of day, in microseconds since 1970, that never stands still: what comes later has a later time. It goes back only with a clock that was
/// set back by more than [`SET_BACK_MIN`].
#[derive(Debug, Default)]
pub(crate) struct WallClock(u64);

/// Clocks are set right by small steps all the time; one that was this far ahead, in microseconds, had been wrong.
pub const SET_BACK_MIN: u64 = 5_000_000;

impl WallClock {
    pub(crate) fn next(&mut self) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = now.as_micros() as u64;
        self.0 = if now + SET_BACK_MIN < self.0 { now } else { now.max(self.0 + 1) };
        self.0
    }
}
