//! Keeps the recall of the searches that this node has rechecked, by index.

use super::{MetricKind, Metrics};
use indexmap::IndexMap;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, IndexId};
use std::collections::VecDeque;

/// Results are kept for this many indexes, which bounds the number of time series.
const INDEXES_MAX: usize = 256;
/// The reported recall is the mean of this many searches, so that a drop is visible however long the node has run.
const WINDOW: usize = 100;

/// The results for each index, with the most recently rechecked index last. The copies of a template have the same index oids.
#[derive(Debug, Default)]
pub struct RecallResults(Mutex<IndexMap<(DatabaseId, IndexId), OfIndex>>);

#[derive(Debug, Default)]
struct OfIndex {
    searches: u64,
    recent: VecDeque<f64>,
}

impl RecallResults {
    /// Records the recall of one search.
    pub fn record(&self, database: DatabaseId, index: IndexId, recall: f64) {
        let mut indexes = self.0.lock();
        let mut results = indexes.shift_remove(&(database, index)).unwrap_or_default();
        results.searches += 1;
        results.recent.push_front(recall);
        results.recent.truncate(WINDOW);
        if indexes.len() == INDEXES_MAX {
            indexes.shift_remove_index(0);
        }
        indexes.insert((database, index), results);
    }

    pub(super) fn collect(&self, metrics: &mut Metrics) {
        let indexes = self.0.lock();
        let mut add = |kind, name, help, read: fn(&OfIndex) -> f64| {
            let metric = metrics.add(kind, name, help);
            for ((database, index), results) in indexes.iter() {
                let (database, index) = (database.0.to_string(), index.0.to_string());
                metric.sample(
                    &[("database_oid", database.as_str()), ("index_oid", index.as_str())],
                    read(results),
                );
            }
        };
        add(MetricKind::Counter, "quiver_recall_searches_total", "Searches rechecked", |it| {
            it.searches as f64
        });
        add(MetricKind::Gauge, "quiver_recall", "Mean recall of the last rechecked searches", |it| {
            it.recent.iter().sum::<f64>() / it.recent.len() as f64
        });
    }
}
