//! An index nested loop: the first rows of a table for each of many outer rows, as in
//! `LATERAL (SELECT … WHERE tenant = t.id ORDER BY at DESC LIMIT 3)`. The index is chosen once and searched for each outer row; the rows that it
//! names are fetched together.

mod aggregated;

use self::aggregated::Aggregated;
use super::CollectionScanExec;
use super::in_order::Found;
use crate::context::Statement;
use crate::expressions::columns::{Output, ScanColumn, substitute};
use crate::expressions::lists::widens;
use crate::expressions::params::Param;
use crate::scan::index_conditions::bounds;
use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{SortColumn, cast, concat_batches, lexsort_to_indices, take_record_batch};
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use quiver_base::ColumnId;
use quiver_storage::{Allowed, Constraint, IndexScan};
use std::sync::Arc;

/// For more rows in all, a run of the query for each outer row takes hardly longer.
const ROWS_MAX: usize = 16_384;

/// A query for the first rows of one table that compares columns with values of an outer row.
#[derive(Debug)]
pub(crate) struct IndexLoop {
    /// With the conditions that read no outer row.
    scan: CollectionScanExec,
    comparisons: Vec<Comparison>,
    /// Over the scan's rows, as the outputs are.
    order: Vec<PhysicalSortExpr>,
    outputs: Vec<Output>,
    /// For each outer row.
    rows: usize,
    /// What makes one row of these.
    aggregated: Option<Aggregated>,
}

/// `column op value`.
#[derive(Debug)]
struct Comparison {
    column: ColumnId,
    ty: DataType,
    op: Operator,
    /// Over the outer rows.
    value: Arc<dyn PhysicalExpr>,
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
            let hands_on = plan.is::<SortPreservingMergeExec>()
                || plan.is::<CoalescePartitionsExec>()
                || plan.is::<CooperativeExec>()
                || plan.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() == 0);
            return hands_on.then_some(below);
        }
        Some(below)
    }

    fn of_scan(scan: &CollectionScanExec, outer: &[String]) -> Option<IndexLoop> {
        let rows = scan.wanted.as_ref().filter(|wanted| wanted.group_by.is_empty())?.rows;
        let conjuncts = split_conjunction(scan.predicate.as_ref()?.expr()).into_iter().cloned();
        let (correlated, own): (Vec<_>, Vec<_>) = conjuncts.partition(|it| reads_outer(it, outer));
        let comparisons =
            correlated.iter().map(|it| Comparison::of(it, scan, outer)).collect::<Option<_>>()?;
        let schema = scan.schema();
        let names = schema.fields().iter().map(|field| field.name()).enumerate();
        let outputs = names.map(|(at, name)| (Arc::new(Column::new(name, at)) as _, name.clone())).collect();
        let scan = scan.clone().with_predicate(conjunction_opt(own)).ok()?;
        Some(IndexLoop { scan, comparisons, order: Vec::new(), outputs, rows, aggregated: None })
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
        let Ok(values) = self.comparisons.iter().map(|it| it.values(outer)).collect::<Result<Vec<_>>>()
        else {
            return Ok(None);
        };
        let constraints = |row| {
            self.comparisons.iter().zip(&values).map(move |(it, values)| it.constraint(values.slice(row, 1)))
        };
        let known = (0..outer.num_rows()).filter(|row| values.iter().all(|values| values.is_valid(*row)));
        let Some(first) = known.clone().next() else { return Ok(None) };
        let layout = query.layout(&self.scan.table);
        let filter = self.scan.predicate.as_ref().map(|it| it.prepare(query.as_ref())).transpose()?;
        let first: Vec<Constraint> = constraints(first).collect();
        let Some(mut scan) = IndexScan::choose(&layout, wanted, filter.as_deref(), &first)? else {
            return Ok(None);
        };
        let (mut of, mut found) = (Vec::new(), Found { index: scan.index(), rows: Vec::new() });
        for (_, snapshot) in &shards {
            let (index, mut all) = (snapshot.index_reader(&scan)?, Vec::new());
            for row in known.clone() {
                if of.len().saturating_add(self.rows) > ROWS_MAX || !scan.rebind(constraints(row))? {
                    return Ok(None);
                }
                query.check_cancel()?;
                let Some(rows) = index.first_rows(&scan)? else { return Ok(None) };
                of.resize(of.len() + rows.len(), row as u32);
                all.extend(rows);
            }
            found.rows.push(all);
        }
        let Some(rows) = self.scan.fetch_inline(query, &shards, &layout, &found, usize::MAX)? else {
            return Ok(None);
        };
        Ok(Some((of, concat_batches(&self.scan.schema(), &rows)?, scan.is_sorted() && shards.len() == 1)))
    }
}

impl Comparison {
    fn of(expr: &Arc<dyn PhysicalExpr>, scan: &CollectionScanExec, outer: &[String]) -> Option<Comparison> {
        let binary = expr.downcast_ref::<BinaryExpr>()?;
        let (column, op, value) = match reads_outer(binary.right(), outer) {
            true => (binary.left(), *binary.op(), binary.right()),
            false => (binary.right(), binary.op().swap()?, binary.left()),
        };
        let widened = column.downcast_ref::<CastExpr>();
        let at = widened.map_or(column, CastExpr::expr).downcast_ref::<Column>()?.index();
        let ty = scan.table_schema.field(at).data_type().clone();
        let ScanColumn::Stored(column) = scan.table_columns[at] else { return None };
        let is_understood = match widened {
            Some(cast) => op == Operator::Eq && widens(&ty, cast.cast_type()),
            None => op == Operator::Eq || bounds(op, ()).is_some(),
        };
        if !is_understood || !collect_columns(value).is_empty() {
            return None;
        }
        let value = value.clone().transform_up(|part| {
            Ok(match outer_column(&part, outer) {
                Some(at) => Transformed::yes(Arc::new(Column::new(&outer[at], at)) as _),
                None => Transformed::no(part),
            })
        });
        Some(Comparison { column, ty, op, value: value.data().ok()? })
    }

    /// A value for each outer row; NULL where it is beyond the column's type.
    fn values(&self, outer: &RecordBatch) -> Result<ArrayRef> {
        let values = self.value.evaluate(outer)?.into_array(outer.num_rows())?;
        Ok(if widens(&self.ty, values.data_type()) { cast(&values, &self.ty)? } else { values })
    }

    fn constraint(&self, value: ArrayRef) -> Constraint {
        let between = bounds(self.op, value.clone()).map(|(low, high)| Allowed::Between(low, high));
        Constraint { column: self.column, allowed: between.unwrap_or(Allowed::Values(value)) }
    }
}

/// The column of the outer rows that a parameter stands for.
fn outer_column(expr: &Arc<dyn PhysicalExpr>, outer: &[String]) -> Option<usize> {
    let param = Param::of(expr)?;
    outer.iter().position(|name| name == param.id())
}

fn reads_outer(expr: &Arc<dyn PhysicalExpr>, outer: &[String]) -> bool {
    expr.exists(|part| Ok(outer_column(part, outer).is_some())).unwrap_or(true)
}
