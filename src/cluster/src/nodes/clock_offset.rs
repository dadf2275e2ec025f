//! Estimates how far another node's clock is ahead of this one's, from the times in its messages.
//!
//! A message that waited, for example because either process was frozen, makes its sender's clock seem behind. Such a reading
//! counts only after later messages have confirmed it. No delay can make a clock seem ahead.

use std::time::{Duration, Instant};

/// Clocks that differ by more than this many milliseconds are reported. A message normally takes much less time.
pub(super) const APART_MAX_MS: i64 = 1_000;
/// Two readings agree if they differ by at most this many milliseconds.
const AGREEMENT_MS: u64 = 500;
/// Messages that have queued up are read in a burst, so a reading confirms another only after this time.
const SPACING: Duration = Duration::from_millis(250);
const CONFIRMATIONS: u32 = 3;

/// The estimate for one node.
#[derive(Debug, Default)]
pub(crate) struct ClockOffset {
    ahead_ms: Option<i64>,
    doubted: Option<Reading>,
}

#[derive(Debug)]
struct Reading {
    ahead_ms: i64,
    at: Instant,
    confirmations: u32,
}

/// This node's time as messages carry it, in milliseconds since 1970.
pub(crate) fn clock_ms() -> i64 {
    crate::usage::now_us() / 1_000
}

impl ClockOffset {
    /// Records the timestamp of a message that has just been read. Earlier releases send none.
    pub(crate) fn observe(&mut self, sent_ms: Option<i64>) {
        let Some(ahead_ms) = sent_ms.map(|sent| sent.saturating_sub(clock_ms())) else { return };
        let confirmations = match &self.doubted {
            _ if ahead_ms >= -APART_MAX_MS => CONFIRMATIONS,
            Some(last) if last.at.elapsed() < SPACING => return,
            Some(last) if last.ahead_ms.abs_diff(ahead_ms) <= AGREEMENT_MS => last.confirmations + 1,
            _ => 0,
        };
        if confirmations == CONFIRMATIONS {
            *self = ClockOffset { ahead_ms: Some(ahead_ms), doubted: None };
        } else {
            self.doubted = Some(Reading { ahead_ms, at: Instant::now(), confirmations });
        }
    }

    /// The estimate in milliseconds, if there is one.
    pub(crate) fn ahead_ms(&self) -> Option<i64> {
        self.ahead_ms
    }
}
