//! Records which transactions with an id are running, and which were running at the moment of an older snapshot.

use quiver_base::Timestamp;
use std::collections::{BTreeSet, VecDeque};

/// The most transactions that are remembered for snapshots which began before their end.
const ENDED_MAX: usize = 1 << 20;

/// The transactions of one data group that some snapshot may see as running.
#[derive(Debug, Default)]
pub(crate) struct TransactionIds {
    running: BTreeSet<i64>,
    /// In the order of their ends, each with the last commit at that time. A snapshot of that commit has all their writes.
    ended: VecDeque<(i64, Timestamp)>,
    /// Snapshots before this commit may need entries that have been dropped.
    complete_from: Timestamp,
}

impl TransactionIds {
    pub(crate) fn begin(&mut self, id: i64) {
        self.running.insert(id);
    }

    pub(crate) fn end(&mut self, id: i64, last_commit: Timestamp, oldest_snapshot: Timestamp) {
        self.running.remove(&id);
        self.ended.push_back((id, last_commit));
        while let Some((_, at)) =
            self.ended.front().filter(|(_, at)| *at <= oldest_snapshot || self.ended.len() > ENDED_MAX)
        {
            self.complete_from = *at;
            self.ended.pop_front();
        }
    }

    /// The ids whose writes a snapshot may lack, in ascending order. Returns `None` if they are not known any more.
    pub(crate) fn running_at(&self, read_ts: Timestamp) -> Option<Vec<i64>> {
        let later = self.ended.iter().rev().take_while(|(_, at)| *at > read_ts).map(|(id, _)| id);
        let mut ids: Vec<i64> = later.chain(&self.running).copied().collect();
        ids.sort_unstable();
        (read_ts >= self.complete_from).then_some(ids)
    }
}

/// The transactions whose writes a snapshot may lack.
#[derive(Clone, Debug)]
pub struct RunningTransactions {
    /// Their ids below `next`, in ascending order.
    pub ids: Vec<i64>,
    /// All transactions from this id on are among them.
    pub next: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_runs_for_the_snapshots_that_precede_its_end() {
        let mut ids = TransactionIds { running: [3, 4, 5].into(), ..TransactionIds::default() };
        ids.end(4, Timestamp(10), Timestamp(7));
        assert_eq!(ids.running_at(Timestamp(7)), Some(vec![3, 4, 5]));
        assert_eq!(ids.running_at(Timestamp(10)), Some(vec![3, 5]));
        ids.end(3, Timestamp(12), Timestamp(11));
        assert_eq!(ids.running_at(Timestamp(11)), Some(vec![3, 5]));
        assert_eq!(ids.running_at(Timestamp(7)), None);
    }
}
