//! The cuts of one group that a follower remembers, for statements that need not ask the leader.

use crate::pause::BootTime;
use quiver_base::Cut;
use std::time::Duration;

/// A cut, and what this node knew when it asked for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownCut {
    pub(crate) cut: Cut,
    pub(crate) asked_at: BootTime,
    /// The cut stays the newest one for so long after `asked_at`, unless a revocation comes.
    pub(crate) lease: Duration,
    /// How many revocations had come before `asked_at`.
    pub(crate) revocations: u64,
    /// See [`crate::data::DataGroup::installs`].
    pub(crate) installs: u64,
}

/// A cut replaces its predecessor only once this node has applied it. If the leader goes away before that, statements that ask nobody would
/// otherwise wait for entries that cannot arrive.
#[derive(Debug, Default)]
pub(super) struct Known {
    applied: Option<KnownCut>,
    /// The oldest cut that is not applied. A node that always lags would never reach the newest one.
    pending: Option<KnownCut>,
    /// Strong reads since the last question.
    pub(super) strong_reads: u32,
}

impl Known {
    /// The newest cut that can be read without waiting.
    pub(super) fn newest(&mut self, is_applied: impl Fn(Cut) -> bool) -> Option<KnownCut> {
        if let Some(pending) = self.pending.take_if(|pending| is_applied(pending.cut)) {
            self.raise(pending);
        }
        self.applied
    }

    /// Remembers an answer of the leader.
    pub(super) fn learn(&mut self, new: KnownCut, is_applied: impl Fn(Cut) -> bool) {
        self.newest(&is_applied);
        if is_applied(new.cut) {
            self.raise(new);
        } else {
            self.pending.get_or_insert(new);
        }
    }

    fn raise(&mut self, new: KnownCut) {
        let order = |known: KnownCut| (known.installs, known.cut, known.asked_at);
        if self.applied.is_none_or(|applied| order(applied) < order(new)) {
            self.applied = Some(new);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::Timestamp;

    #[test]
    fn a_node_that_always_lags_moves_on_and_never_back() {
        let at = |ts| KnownCut {
            cut: Cut { catalog: 1, ts: Timestamp(ts) },
            asked_at: BootTime::now(),
            lease: Duration::ZERO,
            revocations: 0,
            installs: 0,
        };
        let up_to = |ts| move |cut: Cut| cut.ts.0 <= ts;
        let newest = |known: &mut Known, ts| known.newest(up_to(ts)).map(|known| known.cut.ts.0);
        let mut known = Known::default();
        known.learn(at(10), up_to(5));
        known.learn(at(20), up_to(5));
        assert_eq!(newest(&mut known, 5), None);
        known.learn(at(30), up_to(15));
        assert_eq!(newest(&mut known, 15), Some(10));
        known.learn(at(40), up_to(35));
        known.learn(at(20), up_to(35));
        assert_eq!(newest(&mut known, 35), Some(30));
        assert_eq!(newest(&mut known, 40), Some(40));
    }
}
