//! Decides by their times whether the calls of a function run together or one by one. No estimate knows how many calls will fail or be
//! dismissed, or how good the plan of a query for many calls is.

use std::time::Duration;

/// The calls that are timed by themselves before the first attempt. The earlier ones have planned their statements.
const PLANNING_CALLS: usize = 2;
const TIMED_CALLS: usize = 2;
/// The least and the most calls of an attempt. Attempts grow, because the size of the values is known only once they are computed.
const CALLS_MIN: usize = 16;
const FIRST_CALLS: usize = 64;
const GROWTH: usize = 16;
const CALLS_MAX: usize = 2_048;
/// The limit for the expected size of a variable.
const BYTES_MAX: usize = 2 << 20;
/// The time that planning the queries for many calls is expected to take, and the time that it may take.
const PLANNING: Duration = Duration::from_millis(1);
const PLANNING_MAX: Duration = Duration::from_millis(100);
/// Attempts that do not pay off may take one part in so many of the time of the single calls.
const WASTE_SHARE: u32 = 16;
/// The single calls between two decisions, once their time is known.
const SINGLE_CALLS: usize = 64;

/// What is known of the costs of one function.
#[derive(Default)]
pub(in crate::routines) struct Costs {
    /// The moving average of the time of a single call, and the number of those that were timed.
    single: Duration,
    timed: usize,
    /// The time of all single calls, apart from planning.
    spent: Duration,
    /// The time that attempts have taken, less the time that they have saved.
    debt: Duration,
    /// The most calls of the next attempt, once there has been one.
    calls_max: Option<usize>,
    has_just_failed: bool,
}

impl Costs {
    /// Whether a statement calls a function often enough at once for an attempt.
    pub(in crate::routines) fn is_batch(calls: usize) -> bool {
        calls >= CALLS_MIN
    }

    /// How many of the remaining calls are to run together now, if an attempt is expected to save more than has been lost.
    pub(in crate::routines) fn attempt(&self, remaining: usize) -> Option<usize> {
        let saving = self.single * remaining as u32 / 2;
        let pays = match self.calls_max {
            None => saving + self.spent / 4 > PLANNING,
            Some(_) => saving > self.debt * 2,
        };
        let calls = remaining.min(self.calls_max.unwrap_or(FIRST_CALLS));
        let is_ready = self.timed >= PLANNING_CALLS + TIMED_CALLS && !self.has_just_failed;
        (is_ready && pays && calls >= CALLS_MIN).then_some(calls)
    }

    /// How many calls are to run singly before the next decision.
    pub(in crate::routines) fn singles(&self) -> usize {
        if self.timed < PLANNING_CALLS + TIMED_CALLS { 1 } else { SINGLE_CALLS }
    }

    /// The time after which an attempt of so many calls is given up.
    pub(super) fn time_limit(&self, calls: usize) -> Duration {
        self.single * calls as u32 * 2 + PLANNING_MAX
    }

    pub(in crate::routines) fn note_singles(&mut self, calls: usize, time: Duration) {
        let each = time / calls as u32;
        self.single = match self.timed {
            ..=PLANNING_CALLS => each,
            _ if calls == 1 => each.min(self.single),
            _ => (self.single + each) / 2,
        };
        self.timed += calls;
        self.spent += time.min(self.single * calls as u32);
        self.debt = self.debt.saturating_sub(time / WASTE_SHARE);
        self.has_just_failed = false;
    }

    /// Notes an attempt in which `finished` of some calls have returned.
    pub(in crate::routines) fn note_attempt(
        &mut self,
        calls: usize,
        finished: usize,
        bytes_per_call: usize,
        time: Duration,
    ) {
        self.debt = (self.debt + time).saturating_sub(self.single * finished as u32);
        self.has_just_failed = finished == 0;
        let grown = self.calls_max.unwrap_or(0).max(calls * GROWTH);
        let wanted = if finished == 0 { FIRST_CALLS } else { grown.min(CALLS_MAX) };
        self.calls_max = Some(wanted.min(BYTES_MAX / bytes_per_call.max(1)).max(CALLS_MIN));
    }
}
