//! An index nested loop: the first rows of a table for each of many outer rows, as in
//! `LATERAL (SELECT … WHERE tenant = t.id ORDER BY at DESC LIMIT 3)`. The index is chosen once and searched for each outer row; the rows that it
//! names are fetched together.

use super::aggregated::Aggregated;
use super::condition::Comparison;
use crate::context::Statement;
use crate::expressions::columns::{Output, substitute};
use crate::expressions::params::Param;
use crate::plan_nodes::{Role, role};
use crate::scan::CollectionScanExec;
use crate::scan::in_order::Found;
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::{SortColumn, concat_batches, lexsort_to_indices, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::{conjunction_opt, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use quiver_storage::IndexScan;
use std::sync::Arc;

/// For more rows in all, a run of the query for each outer row takes hardly longer.
const ROWS_MAX: usize = 16_384;

/// A query for the first rows of one table that compares columns with values of an outer row.
#[derive(Debug)]
pub(crate) struct IndexLoop {
    /// With the conditions that read no outer row.
    scan: CollectionScanExec,
    /// The other conditions, over the table's columns followed by those of the outer row.
    correlated: Vec<Arc<dyn PhysicalExpr>>,
    /// The same as the index answers them.
    comparisons: Vec<Comparison>,
    /// Over the scan's rows, as the outputs are.
    order: Vec<PhysicalSortExpr>,
    outputs: Vec<Output>,
    /// For each outer row.
    rows: usize,
    /// What makes one row of these.
    aggregated: Option<Aggregated>,
}

impl IndexLoop {
    /// Of a plan whose parameters of these names are the columns of outer rows; `None` if it is of another kind.
    pub(crate) fn of(plan: &Arc<dyn ExecutionPlan>, outer: &[String]) -> Option<IndexLoop> {
        let aggregated = Aggregated::of(plan, outer);
        let rows = Self::of_rows(aggregated.as_ref().map_or(plan, |aggregated| &aggregated.input), outer)?;
        Some(IndexLoop { aggregated, ..rows })
    }

    fn of_rows(plan: &Arc<dyn ExecutionPlan>, outer: &[String]) -> Option<IndexLoop> {
        if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
            return Self::of_scan(scan, outer);
        }
        let [input] = plan.children()[..] else { return None };
        let mut below =
            Self::of_rows(input, outer).filter(|below| plan.fetch().is_none_or(|rows| rows == below.rows))?;
        let over_scan = |expr: &Arc<dyn PhysicalExpr>| {
            substitute(expr.clone(), &below.outputs).ok().filter(|expr| !reads_outer(expr, outer))
        };
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let outputs = projection.expr().iter().map(|it| Some((over_scan(&it.expr)?, it.alias.clone())));
            below.outputs = outputs.collect::<Option<_>>()?;
        } else if let Some(sort) = plan.downcast_ref::<SortExec>() {
            // The sort that the scan's first rows are for, and no other.
            sort.fetch().filter(|_| below.order.is_empty() && below.scan.limit().is_none())?;
            let keys =
                sort.expr().iter().map(|key| Some(PhysicalSortExpr::new(over_scan(&key.expr)?, key.options)));
            below.order = keys.collect::<Option<_>>()?;
        } else {
            let skips = plan.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0);
            let hands_on =
                matches!(role(plan), Role::Passes | Role::Moves | Role::Sorts | Role::Limits) && !skips;
            return hands_on.then_some(below);
        }
        Some(below)
    }

    fn of_scan(scan: &CollectionScanExec, outer: &[String]) -> Option<IndexLoop> {
        // The inner query of a partitioned table runs for each outer row, whose values then prune it.
        let wanted = scan.wanted.as_ref().filter(|_| !scan.table.is_partitioned());
        let rows = wanted.filter(|wanted| wanted.group_by.is_empty())?.rows;
        let conjuncts = split_conjunction(scan.predicate.as_ref()?.expr()).into_iter().cloned();
        let (correlated, own): (Vec<_>, Vec<_>) = conjuncts.partition(|it| reads_outer(it, outer));
        let correlated: Vec<_> =
            correlated.iter().map(|it| over_both(it, scan, outer)).collect::<Option<_>>()?;
        let comparisons = correlated
            .iter()
            .map(|it| Comparison::of(it, scan).filter(|it| it.is_exact))
            .collect::<Option<_>>()?;
        let schema = scan.schema();
        let names = schema.fields().iter().map(|field| field.name()).enumerate();
        let outputs = names.map(|(at, name)| (Arc::new(Column::new(name, at)) as _, name.clone())).collect();
        let scan = scan.clone().with_predicate(conjunction_opt(own)).ok()?;
        Some(IndexLoop { scan, correlated, comparisons, order: Vec::new(), outputs, rows, aggregated: None })
    }

    /// The outer row of each inner one, ascending, and the inner rows' columns. `None` if the query has to run for each outer row.
    pub(crate) fn run(
        &self,
        outer: &RecordBatch,
        query: Arc<dyn Statement>,
    ) -> Result<Option<(Vec<u32>, Vec<ArrayRef>)>> {
        // What fails may be guarded by another condition; if not, it fails again.
        let Some((mut of, mut rows, is_sorted)) = self.find(outer, query).ok().flatten() else {
            return Ok(None);
        };
        if !is_sorted {
            let by_outer = SortColumn { values: Arc::new(UInt32Array::from(of.clone())), options: None };
            let keys = self.order.iter().map(|key| key.evaluate_to_sort_column(&rows));
            let keys = std::iter::once(Ok(by_outer)).chain(keys).collect::<Result<Vec<_>>>()?;
            let order = lexsort_to_indices(&keys, None)?;
            let groups = order.values().chunk_by(|a, b| of[*a as usize] == of[*b as usize]);
            let first: Vec<u32> = groups.flat_map(|group| group.iter().take(self.rows)).copied().collect();
            of = first.iter().map(|at| of[*at as usize]).collect();
            rows = match rows.num_columns() {
                0 => rows.slice(0, first.len()),
                _ => take_record_batch(&rows, &UInt32Array::from(first))?,
            };
        }
        let columns = self.outputs.iter().map(|(expr, _)| match of.len() {
            0 => Ok(arrow::array::new_empty_array(&expr.data_type(rows.schema_ref())?)),
            count => expr.evaluate(&rows)?.into_array(count),
        });
        let columns = columns.collect::<Result<_>>()?;
        let Some(aggregated) = &self.aggregated else { return Ok(Some((of, columns))) };
        let columns = aggregated.columns(outer.num_rows(), &of, columns)?;
        Ok(Some(((0..outer.num_rows() as u32).collect(), columns)))
    }

    /// What the index names: the outer row of each, the rows, and whether they are just the first ones, in order.
    fn find(
        &self,
        outer: &RecordBatch,
        query: Arc<dyn Statement>,
    ) -> quiver_base::Result<Option<(Vec<u32>, RecordBatch, bool)>> {
        let (Some(shards), Some(wanted)) = (self.scan.local_shards(query.as_ref())?, &self.scan.wanted)
        else {
            return Ok(None);
        };
        let Some(values) = self.comparisons.iter().map(|it| it.values(outer)).collect::<Option<Vec<_>>>()
        else {
            return Ok(None);
        };
        let constraints = |row| {
            let mut all = Vec::with_capacity(values.len());
            self.comparisons
                .iter()
                .zip(&values)
                .all(|(it, values)| it.constrain(values, row, &mut all))
                .then_some((row, all))
        };
        let known = (0..outer.num_rows()).filter_map(constraints);
        let Some((_, first)) = known.clone().next() else { return Ok(None) };
        let layout = query.layout(&self.scan.table);
        let filter = self.scan.predicate.as_ref().map(|it| it.prepare(query.as_ref())).transpose()?;
        let Some(mut scan) = IndexScan::choose(&layout, wanted, filter.as_deref(), &first)? else {
            return Ok(None);
        };
        let (mut of, mut found) = (Vec::new(), Found { index: scan.index(), rows: Vec::new() });
        for (_, snapshot) in &shards {
            let (index, mut all) = (snapshot.index_reader(&scan)?, Vec::new());
            for (row, constraints) in known.clone() {
                if of.len().saturating_add(self.rows) > ROWS_MAX || !scan.rebind(constraints)? {
                    return Ok(None);
                }
                query.check_cancel()?;
                let Some(rows) = index.first_rows(&scan)? else { return Ok(None) };
                of.resize(of.len() + rows.len(), row as u32);
                all.extend(rows);
            }
            found.rows.push(all);
        }
        self.scan.note_partners(query.as_ref(), &self.correlated, outer);
        let Some(rows) = self.scan.fetch_inline(query, &shards, &layout, &found, usize::MAX)? else {
            return Ok(None);
        };
        Ok(Some((of, concat_batches(&self.scan.schema(), &rows)?, scan.is_sorted() && shards.len() == 1)))
    }
}

/// A condition with columns of the outer row in the place of its parameters.
fn over_both(
    condition: &Arc<dyn PhysicalExpr>,
    scan: &CollectionScanExec,
    outer: &[String],
) -> Option<Arc<dyn PhysicalExpr>> {
    let over_both = condition.clone().transform_up(|part| {
        Ok(match outer_column(&part, outer) {
            Some(at) => {
                Transformed::yes(Arc::new(Column::new(&outer[at], scan.table_columns.len() + at)) as _)
            }
            None => Transformed::no(part),
        })
    });
    over_both.data().ok()
}

/// The column of the outer rows that a parameter stands for.
fn outer_column(expr: &Arc<dyn PhysicalExpr>, outer: &[String]) -> Option<usize> {
    let param = Param::of(expr)?;
    outer.iter().position(|name| name == param.id())
}

pub(super) fn reads_outer(expr: &Arc<dyn PhysicalExpr>, outer: &[String]) -> bool {
    expr.exists(|part| Ok(outer_column(part, outer).is_some())).unwrap_or(true)
}
