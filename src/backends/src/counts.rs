//! Counts the sessions and transactions of each database since this process started.

use crate::now_us;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// Counters of one database.
#[derive(Debug, Default)]
pub struct DatabaseCounts {
    sessions: AtomicU64,
    commits: AtomicU64,
    rollbacks: AtomicU64,
    reset_us: AtomicI64,
}

impl DatabaseCounts {
    /// The number of sessions that have logged in.
    pub fn sessions(&self) -> u64 {
        self.sessions.load(Ordering::Relaxed)
    }

    /// The number of committed transactions, including the implicit transactions of single statements.
    pub fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }

    /// The number of transactions that were rolled back.
    pub fn rollbacks(&self) -> u64 {
        self.rollbacks.load(Ordering::Relaxed)
    }

    /// When the counts were last reset, in microseconds since 1970, or 0 if they have never been reset.
    pub fn reset_us(&self) -> i64 {
        self.reset_us.load(Ordering::Relaxed)
    }

    pub(super) fn reset(&self) {
        [&self.sessions, &self.commits, &self.rollbacks].iter().for_each(|it| it.store(0, Ordering::Relaxed));
        self.reset_us.store(now_us(), Ordering::Relaxed);
    }

    pub(super) fn connected(&self) {
        self.sessions.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a transaction that has committed or rolled back.
    pub fn ended(&self, committed: bool) {
        let counter = if committed { &self.commits } else { &self.rollbacks };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
