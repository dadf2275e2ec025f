//! Limits a repeated log message to once a minute, because an unreachable node is retried many times a second.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_secs(60);
/// The maximum number of distinct messages that are remembered.
const KNOWN_MAX: usize = 256;

/// Remembers which messages were logged recently.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<HashMap<String, Instant>>);

impl LogThrottle {
    /// Whether the message should be logged now, because it has not been logged in the last minute.
    pub fn is_due(&self, what: &str) -> bool {
        let mut known = self.0.lock();
        if known.get(what).is_some_and(|at| at.elapsed() < PAUSE) {
            return false;
        }
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(what.to_owned(), Instant::now());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_said_once() {
        let seldom = LogThrottle::default();
        assert!(seldom.is_due("a") && seldom.is_due("b") && !seldom.is_due("a"));
    }
}
