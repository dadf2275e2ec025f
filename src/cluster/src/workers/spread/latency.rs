//! Tracks the usual latency of query nodes, from which a gateway decides when to send a hedged request.

use super::SpreadSearch;
use parking_lot::Mutex;
use quiver_base::{IndexId, TableId};
use quiver_storage::SharedQuery;
use std::collections::HashMap;
use std::time::Duration;

/// A node is late after this many times the usual time, and not before `LATE_MIN`.
const LATE_FACTOR: u32 = 4;
const LATE_MIN: Duration = Duration::from_millis(20);
/// The time after which a node is late while no latency is known yet.
const LATE_AT_FIRST: Duration = Duration::from_secs(1);
/// The most kinds of searches whose usual times are remembered.
const KINDS_MAX: usize = 16_384;

/// A class of searches that take about equally long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct SearchKind {
    table: TableId,
    index: Option<IndexId>,
    is_exact: bool,
    is_filtered: bool,
    is_filter_new: bool,
    /// Binary logarithms of the candidates, which are at least k, and of the probes.
    effort: [u32; 2],
}

impl SearchKind {
    pub(super) fn of(search: &SpreadSearch<'_>, is_filter_new: bool) -> SearchKind {
        let (is_exact, effort) = match search.query {
            SharedQuery::Vector(query) => {
                (query.exact || query.index.is_none(), [query.effort.ef, query.effort.probes])
            }
            SharedQuery::Text(query) => (true, [query.k, 1]),
        };
        SearchKind {
            table: search.tables[0].id,
            index: search.query.index(),
            is_exact,
            is_filtered: search.query.filter().is_some(),
            is_filter_new,
            effort: effort.map(|count| count.max(1).ilog2()),
        }
    }
}

/// The usual response time for each kind of search.
#[derive(Debug, Default)]
pub(crate) struct Latencies(Mutex<HashMap<SearchKind, Duration>>);

impl Latencies {
    pub(super) fn late_after(&self, kind: SearchKind) -> Duration {
        self.0.lock().get(&kind).map_or(LATE_AT_FIRST, |usual| LATE_MIN.max(*usual * LATE_FACTOR))
    }

    /// Records a response time. The average falls quickly and rises slowly, so that one slow response does not delay the hedged
    /// request of the next search.
    pub(super) fn note(&self, kind: SearchKind, took: Duration) {
        self.update(kind, |usual| match usual {
            None => took,
            Some(usual) if took < usual => (usual * 3 + took) / 4,
            Some(usual) => (usual * 7 + took.min(usual * 2)) / 8,
        });
    }

    /// Records that no node has responded within `waited`. Such searches may simply take longer, so the next one is not late
    /// before then.
    pub(super) fn note_overdue(&self, kind: SearchKind, waited: Duration) {
        self.update(kind, |_| waited / LATE_FACTOR);
    }

    fn update(&self, kind: SearchKind, usual: impl FnOnce(Option<Duration>) -> Duration) {
        let mut all = self.0.lock();
        if all.len() >= KINDS_MAX {
            all.clear();
        }
        let usual = usual(all.get(&kind).copied());
        all.insert(kind, usual);
    }
}
