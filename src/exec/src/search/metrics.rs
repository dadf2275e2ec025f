//! The metrics of a search that EXPLAIN ANALYZE shows.

use crate::search::shards::Spread;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use parking_lot::Mutex;
use quiver_storage::{SearchStats, Strategies};
use std::collections::BTreeMap;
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
    /// By address: the segments that a query node has searched, and how many of them it had cached.
    nodes: BTreeMap<String, (usize, usize)>,
}

/// One run's counters.
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) baseline: BaselineMetrics,
    runs: Arc<Mutex<Runs>>,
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
            runs: self.runs.clone(),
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

    /// How the latest run searched; `None` if it searched no segment.
    pub(crate) fn strategies(&self) -> Option<Strategies> {
        Some(self.runs.lock().strategies).filter(|strategies| !strategies.is_empty())
    }

    /// Describes the share of each query node that has answered.
    pub(crate) fn nodes(&self) -> Vec<String> {
        let describe = |(address, (segments, cached)): (_, &_)| {
            format!("{address}: segments={segments} cached={cached}")
        };
        self.runs.lock().nodes.iter().map(describe).collect()
    }
}

impl Counters {
    pub(crate) fn record_spread(&self, spread: &Spread) {
        self.asked_again.add(spread.asked_again);
        let nodes = &mut self.runs.lock().nodes;
        for share in &spread.nodes {
            let (segments, cached) = nodes.entry(share.address.clone()).or_default();
            (*segments, *cached) = (*segments + share.segments, *cached + share.cached);
        }
    }

    pub(crate) fn record(&self, stats: &SearchStats) {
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
        if !stats.strategies.is_empty() {
            self.runs.lock().strategies = stats.strategies;
        }
    }
}
