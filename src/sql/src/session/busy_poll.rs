//! Decides when a session busy-polls its socket briefly before sleeping. Waking an idle CPU takes 30 to 100 µs on a virtual
//! machine, longer than a small statement. For a client that sends statements back to back, polling saves one of the two wake-ups
//! per statement. This module does no I/O.

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

/// No polling follows a longer statement: it would gain little, and take CPU time from useful work.
const STATEMENT_MAX: Duration = Duration::from_millis(1);
/// A session counts as the only active one after this many messages with none for another session.
const ALONE_MIN: u32 = 16;
/// The cap on that message count.
const ALONE_MAX: u32 = 64;
/// The amount that another session's message subtracts from the count, so that an occasional message has little effect.
const ALONE_LOST: u32 = 8;
/// After another session's message, this many consecutive messages show that it has finished. Until then it needs the CPU.
const ROW_MIN: u32 = 3;
/// A session waits normally at least this often, so that other tasks on its thread can run.
const WITHOUT_WAIT_MAX: Duration = Duration::from_millis(5);
/// Caps the backoff after failed polls: at most 2 to this power messages pass before the next poll.
const IN_VAIN_MAX: u32 = 10;

/// The process ID of the session that most recently received a message.
#[derive(Debug, Default)]
pub(crate) struct Talker(AtomicI32);

impl Talker {
    /// Records a message for session `pid`, and returns whether the previous message was also for that session.
    fn speak(&self, pid: i32) -> bool {
        // Read first, so that a lone session need not take exclusive ownership of the cache line.
        self.is(pid) || self.0.swap(pid, Ordering::Relaxed) == pid
    }

    /// Whether session `pid` received the most recent message.
    pub(super) fn is(&self, pid: i32) -> bool {
        self.0.load(Ordering::Relaxed) == pid
    }
}

/// A session's observations of its client's message pattern.
#[derive(Debug)]
pub(super) struct BusyPoll {
    /// Whether there is a CPU for the client besides the polling one.
    is_possible: bool,
    /// When the current message arrived, and when a message last arrived after a normal wait.
    heard: Instant,
    waited: Instant,
    alone: u32,
    row: u32,
    in_vain: u32,
    /// The number of messages to wait for normally, as backoff after failed polls.
    skip: u32,
}

impl BusyPoll {
    /// Creates the state for a new session. `cpus` is the number of CPUs that the server may use.
    pub(super) fn new(cpus: usize, now: Instant) -> BusyPoll {
        BusyPoll { is_possible: cpus > 1, heard: now, waited: now, alone: 0, row: 0, in_vain: 0, skip: 0 }
    }

    /// Whether to poll for the next message, now that the last one has been answered.
    pub(super) fn wants(&mut self, now: Instant) -> bool {
        let is_apt = self.is_possible
            && self.alone >= ALONE_MIN
            && self.row >= ROW_MIN
            && now.duration_since(self.heard) <= STATEMENT_MAX
            && now.duration_since(self.waited) <= WITHOUT_WAIT_MAX;
        if is_apt && self.skip > 0 {
            self.skip -= 1;
            return false;
        }
        is_apt
    }

    /// Records whether a poll found a message, and adjusts the backoff.
    pub(super) fn polled(&mut self, found: bool) {
        if found {
            self.in_vain = self.in_vain.saturating_sub(1);
        } else {
            self.in_vain = (self.in_vain + 1).min(IN_VAIN_MAX);
            self.skip = 1 << self.in_vain;
        }
    }

    /// Records the arrival of a message. `waited` is true if it came after a normal wait instead of a poll.
    pub(super) fn heard(&mut self, talker: &Talker, pid: i32, now: Instant, waited: bool) {
        self.heard = now;
        if waited {
            self.waited = now;
        }
        if talker.speak(pid) {
            self.alone = (self.alone + 1).min(ALONE_MAX);
            self.row = self.row.saturating_add(1);
        } else {
            self.alone = self.alone.saturating_sub(ALONE_LOST);
            self.row = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_micros(20);

    /// Returns the state of a session that has long been the only active one.
    fn alone(talker: &Talker, now: Instant) -> BusyPoll {
        let mut poll = BusyPoll::new(2, now);
        for _ in 0..=ALONE_MIN {
            assert!(!poll.wants(now));
            poll.heard(talker, 7, now, true);
        }
        poll
    }

    #[test]
    fn a_lone_talker_of_short_statements_is_polled_for() {
        let (talker, now) = (Talker::default(), Instant::now());
        let mut poll = alone(&talker, now);
        assert!(poll.wants(now + SHORT));
        assert!(!poll.wants(now + STATEMENT_MAX + SHORT), "what took long is not");
        poll.heard(&talker, 8, now, true);
        poll.heard(&talker, 7, now, true);
        assert!(!poll.wants(now + SHORT), "somebody else has talked");
        for _ in 0..ROW_MIN {
            assert!(!poll.wants(now + SHORT), "he may not have finished");
            poll.heard(&talker, 7, now, true);
        }
        assert!(!poll.wants(now + SHORT), "nor has this session been alone for long");
        let mut single = BusyPoll { is_possible: false, ..alone(&Talker::default(), now) };
        assert!(!single.wants(now + SHORT), "the client needs the only processor");
    }

    #[test]
    fn who_says_little_does_not_keep_another_from_being_polled_for() {
        let (talker, now) = (Talker::default(), Instant::now());
        let mut poll = alone(&talker, now);
        let mut hear = |turns: u32, others_every: u32| {
            let mut polls = 0u32;
            for turn in 0..turns {
                if turn % others_every == 0 {
                    talker.speak(8);
                }
                poll.heard(&talker, 7, now, true);
                polls += u32::from(poll.wants(now + SHORT));
            }
            f64::from(polls) / f64::from(turns)
        };
        hear(100, 100);
        let share = hear(1_000, 50);
        assert!(share > 0.9 && share < 0.95, "{share}: not while the other may not have finished");
        assert!(hear(1_000, 5) < 0.1);
        assert_eq!(hear(1_000, 2), 0.0);
    }

    #[test]
    fn the_thread_is_let_go_of_every_few_milliseconds() {
        let (talker, begin) = (Talker::default(), Instant::now());
        let mut poll = alone(&talker, begin);
        let mut now = begin;
        while poll.wants(now + SHORT) {
            now += 2 * SHORT;
            poll.polled(true);
            poll.heard(&talker, 7, now, false);
        }
        let without = now - begin;
        assert!(without <= WITHOUT_WAIT_MAX && without >= WITHOUT_WAIT_MAX - 4 * SHORT, "{without:?}");
        poll.heard(&talker, 7, now, true);
        assert!(poll.wants(now + SHORT));
    }

    #[test]
    fn polls_in_vain_become_rare() {
        let (talker, now) = (Talker::default(), Instant::now());
        let mut poll = alone(&talker, now);
        let mut polls = 0;
        for _ in 0..10_000 {
            if poll.wants(now + SHORT) {
                polls += 1;
                poll.polled(false);
            }
            poll.heard(&talker, 7, now, true);
        }
        assert!((IN_VAIN_MAX..30).contains(&polls), "{polls}");
        while !poll.wants(now + SHORT) {}
        for _ in 0..IN_VAIN_MAX {
            poll.polled(true);
        }
        assert!(poll.wants(now + SHORT), "and usual again once they find something");
    }
}
