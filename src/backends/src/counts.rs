//! What sessions have done in each database since this process began.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters of one database.
#[derive(Debug, Default)]
pub struct DatabaseCounts {
    sessions: AtomicU64,
    commits: AtomicU64,
    rollbacks: AtomicU64,
}

impl DatabaseCounts {
    /// Sessions that have logged in.
    pub fn sessions(&self) -> u64 {
        self.sessions.load(Ordering::Relaxed)
    }

    /// Transactions that committed, those around single statements included.
    pub fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }

    /// Transactions that did not.
    pub fn rollbacks(&self) -> u64 {
        self.rollbacks.load(Ordering::Relaxed)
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
