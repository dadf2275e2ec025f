//! Estimates from a sample of a table: how many rows pass a scan's filter, and how many distinct values a column has. The sample
//! is read while a join is planned, so no statistics have to be stored or refreshed.

use super::CollectionScanExec;
use crate::context::Statement;
use crate::expressions::params::Expected;
use crate::scan::filter::Predicate;
use crate::scan::join_keys::unique_key;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use parking_lot::Mutex;
use quiver_base::ColumnId;
use quiver_catalog::Table;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};

/// The sample consists of runs of adjacent rows, because each run decodes a block of each column.
const RUNS: usize = 16;
const RUN_ROWS: usize = 64;
/// One of so many rows is assumed to pass a condition of which nothing is known.
pub(super) const UNKNOWN_FILTER_SHARE: u64 = 5;

/// A scan's access to the statement that plans it. The references are weak, because a cached plan must not hold a snapshot.
#[derive(Debug)]
pub(crate) struct Sampler {
    statement: Weak<dyn Statement>,
    expected: Weak<Expected>,
    /// The tables to take rows from: the scanned one, or some of its partitions.
    tables: Vec<Arc<Table>>,
    pub(super) passing_share: OnceLock<Option<f64>>,
    distinct: Mutex<HashMap<ColumnId, Option<f64>>>,
}

impl Sampler {
    pub(super) fn new(
        statement: &Arc<dyn Statement>,
        expected: Option<&Arc<Expected>>,
        tables: Vec<Arc<Table>>,
    ) -> Arc<Sampler> {
        let (statement, expected) =
            (Arc::downgrade(statement), expected.map_or_else(Weak::new, Arc::downgrade));
        Arc::new(Sampler {
            statement,
            expected,
            tables,
            passing_share: OnceLock::new(),
            distinct: Mutex::default(),
        })
    }
}

impl CollectionScanExec {
    /// Samples the filter, unless an index has counted its rows. The estimates of this scan use the result from then on.
    pub(crate) fn sample_filter(&self) {
        let is_counted = self.passing_estimate.is_some() && self.passing_estimate < self.rows_estimate;
        let (Some(sampler), Some(predicate), false) = (&self.sampler, &self.predicate, is_counted) else {
            return;
        };
        sampler.passing_share.get_or_init(|| {
            let statement = sampler.statement.upgrade().filter(|_| self.lookup.is_none())?;
            // A condition such as an uncorrelated EXISTS is expected to hold, because the choice of a plan matters only then.
            let (gates, rest): (Vec<_>, Vec<_>) =
                split_conjunction(predicate.expr()).into_iter().cloned().partition(is_gate);
            let predicate = &match conjunction_opt(rest) {
                Some(_) if gates.is_empty() => predicate.clone(),
                Some(rest) => Predicate::new(rest, &self.table_schema, &self.table_columns).ok()?,
                None => return Some(1.0),
            };
            let prepare = || predicate.prepare(statement.as_ref()).ok();
            let filter = sampler.expected.upgrade().map_or_else(prepare, |expected| expected.with(prepare));
            let Some(filter) = filter else { return self.share_of_equalities(predicate) };
            // A filter that fails does so again when the query runs.
            let passes = filter.evaluate(&self.sample(statement.as_ref(), filter.columns())?).ok()?;
            Some((passes.true_count() as f64).max(0.5) / passes.len() as f64)
        });
    }

    /// The share of the rows that pass a filter whose values are not known yet, such as those of an outer row. It is that of an average
    /// value of the most selective column with an equality.
    fn share_of_equalities(&self, predicate: &Predicate) -> Option<f64> {
        let (condition, _, columns) = predicate.over_own_columns();
        let distinct = |part: &Arc<dyn PhysicalExpr>| {
            let both = part.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Eq)?;
            let mut sides = [(both.left(), both.right()), (both.right(), both.left())].into_iter();
            let (column, _) = sides.find(|(_, value)| collect_columns(value).is_empty())?;
            self.distinct_values(columns[column.downcast_ref::<Column>()?.index()])
        };
        let parts: Vec<_> = split_conjunction(condition).into_iter().map(distinct).collect();
        let most = parts.iter().flatten().copied().reduce(f64::max)?;
        Some(1.0 / most.max(if parts.contains(&None) { UNKNOWN_FILTER_SHARE as f64 } else { 1.0 }))
    }

    /// The id of a column of the table, and whether it is a unique key by itself.
    pub(crate) fn stored_key(&self, column: usize) -> Option<(ColumnId, bool)> {
        Predicate::ids(&self.table_columns)[column].map(|id| (id, unique_key(&self.table, id).is_some()))
    }

    /// Estimates the distinct values of a column in the whole table.
    pub(crate) fn distinct_values(&self, column: ColumnId) -> Option<f64> {
        if unique_key(&self.table, column).is_some() {
            return self.table_rows().map(|rows| rows as f64);
        }
        let sampler = self.sampler.as_ref()?;
        *sampler.distinct.lock().entry(column).or_insert_with(|| {
            let sample = self.sample(sampler.statement.upgrade()?.as_ref(), &[column])?;
            let converter =
                RowConverter::new(vec![SortField::new(sample.column(0).data_type().clone())]).ok()?;
            let rows = converter.convert_columns(sample.columns()).ok()?;
            Some(distinct_in(rows.iter(), self.rows_estimate? as f64))
        })
    }

    /// Estimates the groups of the whole table, if an index gives the scan the first `groups` of them.
    pub(crate) fn groups_in_order(&self, groups: usize) -> Option<f64> {
        let wanted = self.wanted.as_ref().filter(|it| it.groups == groups && self.order_index().is_some())?;
        self.distinct_values(wanted.group_by.first()?.column)
    }

    fn sample(&self, statement: &dyn Statement, columns: &[ColumnId]) -> Option<RecordBatch> {
        let tables = &self.sampler.as_ref()?.tables;
        let of_table = |table: &Arc<Table>| {
            let own = |id: &ColumnId| table.counterpart(&self.table, *id).map(|column| column.id);
            let columns = columns.iter().map(own).collect::<Option<Vec<_>>>()?;
            // Planning must not wait for the network.
            let snapshot =
                statement.unrecorded_snapshots(table).ok()?.into_iter().next().filter(|it| it.is_local())?;
            let rows =
                snapshot.sample_runs(RUNS / tables.len(), RUN_ROWS).ok().filter(|rows| !rows.is_empty())?;
            snapshot.fetch(&statement.layout(table), &rows, &columns).ok()
        };
        let mut samples: Vec<RecordBatch> = tables.iter().filter_map(of_table).collect();
        match samples.as_slice() {
            [first, _, ..] => concat_batches(&first.schema(), &samples).ok(),
            _ => samples.pop(),
        }
    }

    /// The statement that has planned the scan, for as long as it runs.
    pub(crate) fn planning_statement(&self) -> Option<Weak<dyn Statement>> {
        self.sampler.as_ref().map(|sampler| sampler.statement.clone())
    }
}

/// Whether a condition reads a subquery and no column, so that it passes all rows or none.
pub(crate) fn is_gate(condition: &Arc<dyn PhysicalExpr>) -> bool {
    collect_columns(condition).is_empty()
        && condition.exists(|it| Ok(it.is::<ScalarSubqueryExpr>())).unwrap_or_default()
}

/// The estimator of Haas and Stokes, which PostgreSQL uses too. A value counts once in each run, because adjacent rows often share one.
fn distinct_in<T: std::hash::Hash + Eq>(sample: impl ExactSizeIterator<Item = T>, table_rows: f64) -> f64 {
    let (sampled, mut runs_of) = (sample.len() as f64, HashMap::new());
    for (at, value) in sample.enumerate() {
        let (last, runs) = runs_of.entry(value).or_insert((usize::MAX, 0_u32));
        *runs += u32::from(std::mem::replace(last, at / RUN_ROWS) != at / RUN_ROWS);
    }
    let seen: f64 = runs_of.values().map(|(_, runs)| f64::from(*runs)).sum();
    let once = runs_of.values().filter(|(_, runs)| *runs == 1).count() as f64;
    seen * runs_of.len() as f64 / (seen - once + once * (sampled / table_rows).min(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_duplicates_do_not_hide_the_distinct_values() {
        let estimate = |value: fn(usize) -> usize| distinct_in((0..RUNS * RUN_ROWS).map(value), 1e6).round();
        assert_eq!(
            [estimate(|at| at % 25), estimate(|at| at / 4), estimate(|at| at)],
            [25.0, 250_000.0, 1e6]
        );
    }
}
