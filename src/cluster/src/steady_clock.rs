//! The clock for commit timestamps and the retained history. It follows the system time, but ignores a jump of that time until
//! the jump has lasted for a while.
//!
//! Commit timestamps never decrease, and history that has expired cannot come back. A system clock that is a day ahead for a
//! moment would otherwise erase the history, and make the past unreadable for a day.

use parking_lot::Mutex;

/// A change of the system time by at most this many microseconds is followed immediately.
const STEP_MAX_US: i64 = 1_000_000;
/// A larger change is followed after this many microseconds.
const SETTLING_US: i64 = 60_000_000;

/// Offsets are the system's time minus the time since the boot, which nobody can set.
#[derive(Debug)]
struct SteadyClock {
    offset: i64,
    /// The offset after a jump that is not followed yet, and the time since the boot at which it was first seen.
    jump: Option<(i64, i64)>,
}

impl SteadyClock {
    fn read(&mut self, system: i64, since_boot: i64) -> i64 {
        let offset = system - since_boot;
        let is_near = |other: i64| (offset - other).abs() <= STEP_MAX_US;
        let began = self.jump.filter(|(jumped, _)| is_near(*jumped)).map_or(since_boot, |(_, at)| at);
        if is_near(self.offset) || since_boot - began >= SETTLING_US {
            *self = SteadyClock { offset, jump: None };
        } else {
            self.jump = Some((offset, began));
        }
        since_boot + self.offset
    }
}

/// The time in microseconds since 1970. A jump is noticed only by a call, so background maintenance calls this regularly.
pub(crate) fn now_us() -> i64 {
    static CLOCK: Mutex<Option<SteadyClock>> = Mutex::new(None);
    let mut clock = CLOCK.lock();
    let since_boot = i64::try_from(quiver_raft::boot_time().as_micros()).unwrap_or(0);
    let system = crate::usage::now_us();
    clock.get_or_insert(SteadyClock { offset: system - since_boot, jump: None }).read(system, since_boot)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;
    const DAY: i64 = 86_400 * SECOND;

    #[test]
    fn a_jump_is_followed_only_once_it_has_lasted() {
        let mut clock = SteadyClock { offset: 9 * DAY, jump: None };
        let mut error = |second: i64, wrong_by: i64| {
            let right = 9 * DAY + second * SECOND;
            clock.read(right + wrong_by, second * SECOND) - right
        };
        assert_eq!([error(1, DAY), error(50, DAY), error(55, -DAY), error(70, -DAY), error(71, 0)], [0; 5]);
        assert_eq!(error(72, 300), 300);
        assert_eq!([error(80, DAY), error(139, DAY), error(140, DAY)], [300, 300, DAY]);
    }
}
