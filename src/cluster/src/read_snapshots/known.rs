//! Caches the read snapshots of one group on a follower, for the statements that need not contact the leader.

use crate::pause::BootTime;
use quiver_base::Cut;
use std::time::Duration;

/// A read snapshot, and this node's state at the time of its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownCut {
    pub(crate) cut: Cut,
    pub(crate) asked_at: BootTime,
    /// The snapshot stays the newest one for this long after `asked_at`, unless a revocation arrives.
    pub(crate) lease: Duration,
    /// The number of revocations that had arrived before `asked_at`.
    pub(crate) revocations: u64,
    /// See [`crate::data::DataGroup::installs`].
    pub(crate) installs: u64,
}

/// The cached snapshots of one group. A snapshot replaces its predecessor only once this node has applied it. Otherwise, if the
/// leader failed before that, statements that do not contact the leader would wait for entries that cannot arrive.
#[derive(Debug, Default)]
pub(super) struct Known {
    applied: Option<KnownCut>,
    /// The oldest snapshot that is not applied yet. A node that always lags would never reach the newest one.
    pending: Option<KnownCut>,
    /// The number of strong reads since the last request.
    pub(super) strong_reads: u32,
}

impl Known {
    /// The newest snapshot that can be read without waiting.
    pub(super) fn newest(&mut self, is_applied: impl Fn(Cut) -> bool) -> Option<KnownCut> {
        if let Some(pending) = self.pending.take_if(|pending| is_applied(pending.cut)) {
            self.raise(pending);
        }
        self.applied
    }

    /// Caches a snapshot that the leader has sent.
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
