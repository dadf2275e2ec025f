//! The metrics of a search that EXPLAIN ANALYZE shows.

use crate::search::shards::Nearest;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use parking_lot::Mutex;
use quiver_storage::Strategies;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Shared by a plan node and its runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct SearchMetrics {
    set: ExecutionPlanMetricsSet,
    runs: Arc<Mutex<Runs>>,
}

/// What runs have done that no counter can tell.
#[derive(Debug, Default)]
struct Runs {
    /// How the latest run searched.
    strategies: Strategies,
    /// How the latest run applied its filter.
    filtering: Vec<String>,
    /// By address: the segments that a query node has searched, and how many of them it had cached.
    nodes: BTreeMap<String, (usize, usize)>,
}

/// One run's counters.
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) baseline: BaselineMetrics,
    metrics: SearchMetrics,
    asked_again: Count,
    segments: Count,
    segments_pruned: Count,
    memtable_rows: Count,
    rows_visited: Count,
    rows_passed: Count,
    walk_expected: Count,
    exact_expected: Count,
    cache_hits: Count,
    cache_misses: Count,
    remote_reads: Count,
    remote_bytes: Count,
}

impl SearchMetrics {
    pub(crate) fn start(&self, partition: usize) -> Counters {
        let counter = |name: &'static str| MetricBuilder::new(&self.set).counter(name, partition);
        Counters {
            baseline: BaselineMetrics::new(&self.set, partition),
            metrics: self.clone(),
            asked_again: counter("segments_asked_again"),
            segments: counter("segments"),
            segments_pruned: counter("segments_pruned"),
            memtable_rows: counter("memtable_rows"),
            rows_visited: counter("rows_visited"),
            rows_passed: counter("rows_passed"),
            walk_expected: counter("walk_expected"),
            exact_expected: counter("exact_expected"),
            cache_hits: counter("cache_hits"),
            cache_misses: counter("cache_misses"),
            remote_reads: counter("remote_reads"),
            remote_bytes: counter("remote_bytes"),
        }
    }

    pub(crate) fn set(&self) -> MetricsSet {
        self.set.clone_inner()
    }

    /// Records the candidates of each round, and the strategy that has followed if they were not enough or not tried.
    pub(crate) fn record_filtering(&self, rounds: &[usize], fallback: Option<&str>) {
        let rounds = rounds.iter().map(|rows| format!("{rows} candidates"));
        self.runs.lock().filtering = rounds.chain(fallback.map(str::to_owned)).collect();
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

impl Counters {
    pub(crate) fn record(&self, nearest: &Nearest) {
        let stats = &nearest.stats;
        self.segments.add(stats.segments as usize);
        self.segments_pruned.add(stats.segments_pruned as usize);
        self.memtable_rows.add(stats.memtable_rows as usize);
        self.rows_visited.add(stats.rows_visited as usize);
        self.rows_passed.add(stats.rows_passed as usize);
        self.walk_expected.add(stats.walk_expected as usize);
        self.exact_expected.add(stats.exact_expected as usize);
        self.cache_hits.add(stats.cache_hits as usize);
        self.cache_misses.add(stats.cache_misses as usize);
        self.remote_reads.add(stats.remote_reads as usize);
        self.remote_bytes.add(stats.remote_bytes as usize);
        self.metrics.record_filtering(&nearest.rounds, nearest.by_bitmap.then_some("bitmap"));
        let mut runs = self.metrics.runs.lock();
        if !stats.strategies.is_empty() {
            runs.strategies = stats.strategies;
        }
        let Some(spread) = &nearest.spread else { return };
        self.asked_again.add(spread.asked_again);
        for share in &spread.nodes {
            let (segments, cached) = runs.nodes.entry(share.address.clone()).or_default();
            (*segments, *cached) = (*segments + share.segments, *cached + share.cached);
        }
    }
}
