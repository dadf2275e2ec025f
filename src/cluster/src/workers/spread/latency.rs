//! How long query nodes usually take, from which a gateway tells that one is late.

use super::SpreadSearch;
use super::fanout::Query;
use parking_lot::Mutex;
use quiver_base::TableId;
use std::collections::HashMap;
use std::time::Duration;

/// A node is late after this many times the usual time, and not before `LATE_MIN`.
const LATE_FACTOR: u32 = 4;
const LATE_MIN: Duration = Duration::from_millis(20);
/// When a node is late while no time is known.
const LATE_AT_FIRST: Duration = Duration::from_secs(1);
/// Kinds of searches whose usual times are remembered.
const KINDS_MAX: usize = 16_384;

/// Searches that take about equally long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct SearchKind {
    table: TableId,
    is_text: bool,
    is_exact: bool,
    is_filtered: bool,
    /// Binary logarithms of the candidates, which are at least k, and of the probes.
    effort: [u32; 2],
}

impl SearchKind {
    pub(super) fn of(search: &SpreadSearch<'_, Query<'_>>) -> SearchKind {
        let (is_exact, filter, effort) = match search.query {
            Query::Vector(query, _) => {
                (query.exact || query.index.is_none(), &query.filter, [query.effort.ef, query.effort.probes])
            }
            Query::Text(query, _) => (true, &query.filter, [query.k, 1]),
        };
        SearchKind {
            table: search.table.id,
            is_text: matches!(search.query, Query::Text(..)),
            is_exact,
            is_filtered: filter.is_some(),
            effort: effort.map(|count| count.max(1).ilog2()),
        }
    }
}

/// The usual time of an answer for each kind of search.
#[derive(Debug, Default)]
pub(crate) struct Latencies(Mutex<HashMap<SearchKind, Duration>>);

impl Latencies {
    pub(super) fn late_after(&self, kind: SearchKind) -> Duration {
        self.0.lock().get(&kind).map_or(LATE_AT_FIRST, |usual| LATE_MIN.max(*usual * LATE_FACTOR))
    }

    /// The average falls quickly and rises slowly, so that one slow answer does not put off the second question for the next.
    pub(super) fn note(&self, kind: SearchKind, took: Duration) {
        self.update(kind, |usual| match usual {
            None => took,
            Some(usual) if took < usual => (usual * 3 + took) / 4,
            Some(usual) => (usual * 7 + took.min(usual * 2)) / 8,
        });
    }

    /// No node has answered in this time. Such searches may take longer, so the next one is not late before it.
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
