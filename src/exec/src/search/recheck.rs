//! Repeats a share of the indexed searches as exact searches in the background, and records their recall.
//!
//! A process rechecks one search at a time, on one thread at a low priority, and then rests until its CPU time is within the budget.
//! There is no queue: searches that arrive meanwhile are not sampled, so only one snapshot is kept alive.

use super::partitions::ShardGroup;
use super::shards::{Nearest, TableView, compare_distances};
use crate::context::Statement;
use parking_lot::Mutex;
use quiver_base::{IndexId, Result, RowId, STACK_BYTES, ShardId, yield_to_others};
use quiver_storage::{SharedQuery, VectorQuery, search_without_helpers};
use rustix::time::{ClockId, clock_gettime};
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Searches for more rows are not rechecked, which bounds the memory of a recheck.
const ROWS_MAX: usize = 10_000;

/// When the next recheck may begin, or `None` while one is running.
static NEXT: LazyLock<Mutex<Option<Instant>>> = LazyLock::new(|| Mutex::new(Some(Instant::now())));

/// The right to run a recheck. Dropping it lets the next one begin after `rest`.
struct Turn {
    rest: Duration,
}

impl Turn {
    fn take() -> Option<Turn> {
        NEXT.lock().take_if(|next| *next <= Instant::now())?;
        Some(Turn { rest: Duration::ZERO })
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *NEXT.lock() = Some(Instant::now() + self.rest);
    }
}

/// A row of an answer, with its distance.
type Row = ((ShardId, RowId), f64);

/// Starts the recheck of a search through `index`, if it falls into the sample and the budget allows it.
pub(super) fn sample(
    statement: &dyn Statement,
    group: &ShardGroup<'_>,
    index: IndexId,
    query: &VectorQuery,
    found: &Nearest,
) {
    let Some(settings) = statement.recheck().filter(|_| !query.exact && query.k <= ROWS_MAX) else { return };
    // Each new hasher has different keys, so its hash of a constant is a random number.
    if RandomState::new().hash_one(0) as f64 > settings.sample_rate * u64::MAX as f64 {
        return;
    }
    let (Some(mut turn), Some(lease)) = (Turn::take(), statement.view().cloned()) else { return };
    // A recheck must not download a table, nor evaluate a filter that needs the session.
    if !group.view.snapshots().all(|(snapshot, _)| snapshot.has_vectors_at_hand(query.column, index))
        || group.predicate.as_ref().is_some_and(|it| it.reads_session())
    {
        return;
    }
    let (view, exact) = (group.view.clone(), VectorQuery { exact: true, ..query.clone() });
    let found = rows(found, &view, query.k);
    let recheck = move || {
        yield_to_others();
        search_without_helpers();
        let result = recall(&view, &exact, &found);
        let used = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        turn.rest = used.mul_f64(1.0 / settings.cpu_budget - 1.0);
        drop(turn);
        match result {
            Ok(Some(recall)) => lease.usage().recall.record(lease.database().id, index, recall),
            Ok(None) => {}
            // The filter may fail on a row that the indexed search never saw.
            Err(error) => tracing::debug!(%error, "a search could not be rechecked"),
        }
    };
    let thread = std::thread::Builder::new().name("quiver-recheck".to_owned()).stack_size(STACK_BYTES);
    if let Err(error) = thread.spawn(recheck) {
        tracing::debug!(%error, "a search could not be rechecked");
    }
}

/// The first k rows of an answer, without those that have no vector.
fn rows(nearest: &Nearest, view: &TableView, k: usize) -> Vec<Row> {
    let view = nearest.spread.as_ref().map_or(view, |spread| &spread.view);
    let hits = nearest.hits.iter().take(k);
    hits.filter_map(|it| Some(((view.shards[it.shard].0, it.hit.row_id), it.hit.distance?))).collect()
}

/// The share of the exact answer that was found, or `None` if that answer is empty. A tie with its last row counts as found.
fn recall(view: &TableView, exact: &VectorQuery, found: &[Row]) -> Result<Option<f64>> {
    let expected = rows(&view.search(SharedQuery::Vector(exact))?, view, exact.k);
    let Some((_, bound)) = expected.last() else { return Ok(None) };
    let ids: HashSet<_> = expected.iter().map(|(id, _)| id).collect();
    let correct = found.iter().filter(|(id, distance)| {
        ids.contains(id) || compare_distances(Some(*distance), Some(*bound)).is_le()
    });
    Ok(Some(correct.count() as f64 / expected.len() as f64))
}
