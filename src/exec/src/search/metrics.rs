//! The metrics of a search that EXPLAIN ANALYZE shows.

use crate::search::shards::Nearest;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use parking_lot::Mutex;
use quiver_storage::Strategies;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The metrics that a plan node shares with its runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct SearchMetrics {
    set: ExecutionPlanMetricsSet,
    runs: Arc<Mutex<Runs>>,
}

/// Details of the runs that do not fit in a counter.
#[derive(Debug, Default)]
struct Runs {
    /// How the latest run searched.
    strategies: Strategies,
    /// How the latest run applied its filter.
    filtering: Vec<String>,
    /// For each query node's address, the number of segments that it has searched, and how many of them it had cached.
    nodes: BTreeMap<String, (usize, usize)>,
}

impl SearchMetrics {
    pub(crate) fn baseline(&self) -> BaselineMetrics {
        BaselineMetrics::new(&self.set, 0)
    }

    pub(crate) fn record(&self, nearest: &Nearest) {
        let Nearest { stats, spread, .. } = nearest;
        for (name, count) in [
            ("segments_asked_again", spread.as_ref().map_or(0, |spread| spread.asked_again as u64)),
            ("segments", stats.segments),
            ("segments_pruned", stats.segments_pruned),
            ("memtable_rows", stats.memtable_rows),
            ("rows_visited", stats.rows_visited),
            ("rows_passed", stats.rows_passed),
            ("walk_expected", stats.walk_expected),
            ("exact_expected", stats.exact_expected),
            ("cache_hits", stats.cache_hits),
            ("cache_misses", stats.cache_misses),
            ("remote_reads", stats.remote_reads),
            ("remote_bytes", stats.remote_bytes),
        ] {
            MetricBuilder::new(&self.set).counter(name, 0).add(count as usize);
        }
        let mut runs = self.runs.lock();
        let rounds = nearest.rounds.iter().map(|rows| format!("{rows} candidates"));
        let is_sent = spread.as_ref().is_some_and(|spread| spread.has_sent_filter);
        let bitmap = if is_sent { "bitmap on query nodes" } else { "bitmap" };
        runs.filtering = rounds.chain(nearest.by_bitmap.then(|| bitmap.to_owned())).collect();
        if !stats.strategies.is_empty() {
            runs.strategies = stats.strategies;
        }
        for share in spread.iter().flat_map(|spread| &spread.nodes) {
            let (segments, cached) = runs.nodes.entry(share.address.clone()).or_default();
            (*segments, *cached) = (*segments + share.segments, *cached + share.cached);
        }
    }

    pub(crate) fn set(&self) -> MetricsSet {
        self.set.clone_inner()
    }
}

/// The end of an operator's line: how the latest run searched, and the share of each query node that has answered.
impl fmt::Display for SearchMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs = self.runs.lock();
        let segments = (!runs.strategies.is_empty()).then(|| runs.strategies.to_string());
        let filter =
            (!runs.filtering.is_empty()).then(|| format!("filter: {}", runs.filtering.join(", then ")));
        let parts: Vec<String> = segments.into_iter().chain(filter).collect();
        if !parts.is_empty() {
            write!(f, ", searched=[{}]", parts.join("; "))?;
        }
        runs.nodes.iter().try_for_each(|(address, (segments, cached))| {
            write!(f, ", query node {address}: segments={segments} cached={cached}")
        })
    }
}
