//! The clock that measures leader leases, and the wall clock for the times of entries. The lease clock cannot be set, and it
//! keeps running while the machine is suspended.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// The time since the machine started, including the time for which it was suspended. `Instant` leaves that time out, so it must
/// not decide whether a promise of another node still holds.
pub fn boot_time() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the time since an arbitrary starting point. Clones share the same clock.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> Duration + Send + Sync>);

impl Clock {
    /// The machine's boot-time clock.
    pub fn system() -> Clock {
        Clock::new(boot_time)
    }

    /// A clock that calls `now` to read the time.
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

/// A strictly increasing wall clock, in microseconds since 1970. It goes backwards only if the system clock was set back by more
/// than [`SET_BACK_MIN`].
#[derive(Debug, Default)]
pub(crate) struct WallClock(u64);

/// The step, in microseconds, above which setting the system clock back means that it had been wrong. Smaller adjustments are
/// routine and are smoothed over.
pub const SET_BACK_MIN: u64 = 5_000_000;

impl WallClock {
    pub(crate) fn next(&mut self) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = now.as_micros() as u64;
        self.0 = if now + SET_BACK_MIN < self.0 { now } else { now.max(self.0 + 1) };
        self.0
    }
}
