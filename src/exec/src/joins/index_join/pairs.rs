//! The index nested loop. It takes the outer rows in growing slices, tests the join's condition on their candidates, and gives up
//! as soon as the remaining outer rows would cost more than reading the whole inner side.

use super::IndexJoinExec;
use super::access::{Access, table_below};
use crate::context::Statement;
use crate::joins::Join;
use crate::scalar::one_row::projected;
use crate::scan::filter::passes;
use crate::scan::parameterized::{Candidates, ENTRY_COST, ParameterizedScan, SEARCH_COST};
use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array, new_null_array};
use arrow::compute::{concat_batches, take};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr_common::datum::compare_with_eq;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::RowId;
use quiver_types::{only_value, to_datafusion};
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

/// The number of outer rows in the first slice, which is enough for a small LIMIT, and in the largest slice.
const SLICE_ROWS: [usize; 2] = [32, 2_048];
/// A slice ends early once its outer rows have this many candidates.
const SLICE_ENTRIES_MAX: usize = 65_536;
/// From this many candidates on, the array of an outer row is tested as a constant. A copy for each candidate would take quadratic time
/// in `id = ANY (ids)`.
const RUN_ROWS_MIN: usize = 64;
/// The cost of setting up a hash join.
const SETUP_COST: usize = 4_000;
/// Comparing an outer row with this many inner rows costs as much as one search that finds one entry.
const COMPARED_ROWS_MAX: u64 = 4 * (SEARCH_COST + ENTRY_COST) as u64;
/// The loop may spend its budget divided by this number before it checks how many outer rows there are.
const SPECULATIVE_SHARE: usize = 16;

/// The parts of the plan that the loop needs.
#[derive(Debug)]
pub(super) struct Pairing {
    pub(super) join: Join,
    pub(super) access: Access,
    /// The source of each output column.
    columns: Vec<ColumnIndex>,
}

impl Pairing {
    pub(super) fn new(join: Join, access: Access) -> Pairing {
        Pairing { columns: join.columns(), join, access }
    }
}

/// The outer rows that have been read and not joined.
#[derive(Default)]
pub(super) struct Pending {
    pub(super) batches: VecDeque<RecordBatch>,
    pub(super) rows: usize,
    /// Whether the outer side has no more rows.
    pub(super) is_complete: bool,
}

impl Pending {
    pub(super) fn push_back(&mut self, batch: RecordBatch) {
        self.rows += batch.num_rows();
        self.batches.extend((batch.num_rows() > 0).then_some(batch));
    }
}

/// The result of one step of the loop.
pub(super) enum Step {
    Rows(RecordBatch),
    /// The loop needs more outer rows. If there are none, it has finished.
    NeedsRows,
    /// The pending rows are left to the join that reads the whole inner side.
    TooCostly,
}

/// A running loop. Its steps block.
pub(super) struct Pairs {
    pairing: Arc<Pairing>,
    schema: SchemaRef,
    pub(super) scan: ParameterizedScan,
    projections: Vec<ProjectionExec>,
    pub(super) pending: Pending,
    /// The cost of the alternative; `None` if it is a nested loop over all pairs, whose cost depends on the outer rows.
    pub(super) budget: Option<usize>,
    slice: Option<Slice>,
    slice_rows: usize,
    joined_rows: usize,
    /// The inner rows that a semi-join has returned.
    pub(super) returned: HashSet<(usize, RowId)>,
}

/// The outer rows whose candidates are being tested. They remain at the front of the pending rows until then.
struct Slice {
    rows: RecordBatch,
    keys: Vec<ArrayRef>,
    is_matched: Vec<bool>,
    /// The most candidates that the next fetch takes for one outer row.
    quota: usize,
    spent_before: usize,
}

impl Pairs {
    /// Returns `None` if the join has no parameterised scan, or if comparing all pairs costs less.
    pub(super) fn open(exec: &IndexJoinExec, statement: Arc<dyn Statement>) -> Result<Option<Pairs>> {
        let table = table_below(exec.children()[1]).filter(|_| exec.pairing.access.condition.is_some());
        let Some((scan, projections)) = table else { return Ok(None) };
        let scan = ParameterizedScan::open(scan, statement).map_err(to_datafusion)?;
        if exec.pairing.join.on.is_empty()
            && scan.rows_by_own_filter().map_err(to_datafusion)?.is_some_and(|rows| rows <= COMPARED_ROWS_MAX)
        {
            return Ok(None);
        }
        Ok(Some(Pairs {
            budget: (!exec.pairing.join.on.is_empty()).then(|| scan.cost_of_whole_scan() + SETUP_COST),
            pairing: exec.pairing.clone(),
            schema: exec.schema(),
            scan,
            projections,
            pending: Pending::default(),
            slice: None,
            slice_rows: SLICE_ROWS[0],
            joined_rows: 0,
            returned: HashSet::new(),
        }))
    }

    /// Resets a finished loop for a new set of outer rows.
    pub(super) fn restarted(mut self) -> Pairs {
        self.returned.clear();
        (self.scan.spent, self.joined_rows, self.slice_rows) = (0, 0, SLICE_ROWS[0]);
        self
    }

    /// Whether the first partner of an outer row decides its result.
    fn needs_one_partner(&self) -> bool {
        matches!(self.pairing.join.kind, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark)
    }

    pub(super) fn step(&mut self) -> Result<Step> {
        let needs_one = self.needs_one_partner();
        loop {
            let mut slice = match self.slice.take() {
                Some(slice) => slice,
                None => match self.next_slice()? {
                    Ok(slice) => slice,
                    Err(step) => return Ok(step),
                },
            };
            let is_wanted = |row: u32| !needs_one || !slice.is_matched[row as usize];
            let rows = match self.scan.fetch(slice.quota, is_wanted).map_err(to_datafusion)? {
                // Such a join has returned nothing for the slice yet, so the hash join can still take all of it.
                Some(_)
                    if needs_one
                        && self.budget.is_some_and(|most| self.scan.spent - slice.spent_before > most) =>
                {
                    return Ok(Step::TooCostly);
                }
                Some(candidates) => {
                    let rows = self.join(&mut slice, candidates)?;
                    self.slice = Some(Slice { quota: slice.quota.saturating_mul(2), ..slice });
                    rows
                }
                None => self.finish(slice)?,
            };
            if let Some(rows) = rows {
                return Ok(Step::Rows(rows));
            }
        }
    }

    /// Searches the index for the next slice of outer rows. The inner `Err` is the reason why no slice was started.
    fn next_slice(&mut self) -> Result<Result<Slice, Step>> {
        // A semi-join that returns inner rows cannot change its method halfway, because it would return some twice.
        let is_whole = self.pairing.join.kind == JoinType::RightSemi && self.budget.is_some();
        let (spent, budget) = (self.scan.spent, self.budget.unwrap_or(usize::MAX));
        if is_whole || spent > budget / SPECULATIVE_SHARE {
            if self.pending.rows.saturating_mul(SEARCH_COST.max(spent / self.joined_rows.max(1))) > budget {
                return Ok(Err(Step::TooCostly));
            } else if !self.pending.is_complete {
                return Ok(Err(Step::NeedsRows));
            }
        }
        if self.budget.is_none()
            && self.pairing.join.kind != JoinType::RightSemi
            && self.joined_rows >= SLICE_ROWS[0]
        {
            // Comparing an outer row with all inner ones costs less than following an index to many of them.
            if spent / self.joined_rows > self.scan.cost_of_whole_scan() + SETUP_COST {
                return Ok(Err(Step::TooCostly));
            }
        }
        let batches = &mut self.pending.batches;
        if is_whole && batches.len() > 1 {
            *batches = [concat_batches(&batches[0].schema(), &*batches)?].into();
        }
        let (Some(first), Some(condition)) = (batches.front(), &self.pairing.access.condition) else {
            return Ok(Err(Step::NeedsRows));
        };
        let rows = if is_whole { first.clone() } else { head(first, self.slice_rows) };
        let entries_max = if is_whole { budget / ENTRY_COST } else { SLICE_ENTRIES_MAX };
        let (count, entries) = self.scan.search(condition, &rows, entries_max).map_err(to_datafusion)?;
        if entries > budget / ENTRY_COST && !self.needs_one_partner() {
            return Ok(Err(Step::TooCostly));
        }
        self.slice_rows = SLICE_ROWS[1].min(self.slice_rows * 4);
        let rows = head(&rows, count);
        let keys = self.pairing.join.on.iter().map(|(key, _)| key.evaluate(&rows)?.into_array(count));
        let (keys, quota) =
            (keys.collect::<Result<_>>()?, if self.needs_one_partner() { 1 } else { usize::MAX });
        Ok(Ok(Slice { rows, keys, is_matched: vec![false; count], quota, spent_before: spent }))
    }

    /// Tests candidates, and returns the pairs or inner rows among them that belong to the result.
    fn join(&mut self, slice: &mut Slice, found: Candidates) -> Result<Option<RecordBatch>> {
        let Candidates { outer_rows, shard, ids, rows } = found;
        if ids.is_empty() {
            return Ok(None);
        }
        let inner =
            self.projections.iter().try_fold(rows, |rows, projection| projected(projection, &rows))?;
        // In a join by a unique key, each outer row often has exactly one candidate.
        let is_aligned = outer_rows.iter().copied().eq(0..slice.rows.num_rows() as u32);
        let of_outer = |values: &ArrayRef, rows: &UInt32Array| match is_aligned && rows.len() == values.len()
        {
            true => Ok(values.clone()),
            false => take(values, rows, None),
        };
        let (join, outer_rows) = (&self.pairing.join, UInt32Array::from(outer_rows));
        let mut kept: Vec<u32> = (0..ids.len() as u32).collect();
        for (values, (_, key)) in slice.keys.iter().zip(&join.on) {
            let (values, key) =
                (of_outer(values, &outer_rows)?, key.evaluate(&inner)?.into_array(ids.len())?);
            let equal = compare_with_eq(&values, &key, key.data_type().is_nested())?;
            kept.retain(|at| equal.is_valid(*at as usize) && equal.value(*at as usize));
        }
        let pairs = |columns: &[ColumnIndex], schema: &SchemaRef, kept: &[u32]| {
            let inner_rows = (kept.len() < ids.len()).then(|| UInt32Array::from(kept.to_vec()));
            let outer_rows = match inner_rows {
                Some(_) => kept.iter().map(|at| outer_rows.value(*at as usize)).collect(),
                None => outer_rows.clone(),
            };
            batch(schema, columns, kept.len(), |column| match (column.side, &inner_rows) {
                (JoinSide::Left, _) => Ok(of_outer(slice.rows.column(column.index), &outer_rows)?),
                (_, Some(rows)) => Ok(take(inner.column(column.index), rows, None)?),
                (_, None) => Ok(inner.column(column.index).clone()),
            })
        };
        if let Some(filter) = join.filter.as_ref().filter(|_| !kept.is_empty()) {
            let (columns, outer_row) = (filter.column_indices(), |at: &u32| outer_rows.value(*at as usize));
            let is_list = |it: &ColumnIndex| {
                it.side == JoinSide::Left
                    && matches!(slice.rows.column(it.index).data_type(), DataType::List(_))
            };
            let (mut passed, mut together) = (Vec::new(), Vec::new());
            let mut test =
                |condition: &Arc<dyn PhysicalExpr>, rows: &RecordBatch, candidates: &[u32]| -> Result<()> {
                    let passes = passes(condition, rows)?;
                    passed.extend(
                        candidates.iter().zip(&passes).filter(|(_, it)| *it == Some(true)).map(|(at, _)| *at),
                    );
                    Ok(())
                };
            for run in kept.chunk_by(|a, b| outer_row(a) == outer_row(b)) {
                if run.len() < RUN_ROWS_MIN || !columns.iter().any(is_list) {
                    together.extend_from_slice(run);
                    continue;
                }
                let (condition, rows) =
                    for_outer_row(filter, (&slice.rows, outer_row(&run[0])), (&inner, run))?;
                test(&condition, &rows, run)?;
            }
            if !together.is_empty() {
                test(filter.expression(), &pairs(columns, filter.schema(), &together)?, &together)?;
            }
            passed.sort_unstable();
            kept = passed;
        }
        kept.iter().for_each(|at| slice.is_matched[outer_rows.value(*at as usize) as usize] = true);
        match join.kind {
            JoinType::Inner | JoinType::Left => {}
            JoinType::RightSemi => kept.retain(|at| self.returned.insert((shard, ids[*at as usize]))),
            _ => kept.clear(),
        }
        (!kept.is_empty()).then(|| pairs(&self.pairing.columns, &self.schema, &kept)).transpose()
    }

    /// Removes a slice from the pending rows, and returns the results that depend on whether its rows had a partner.
    fn finish(&mut self, Slice { rows: outer, is_matched, .. }: Slice) -> Result<Option<RecordBatch>> {
        let count = outer.num_rows();
        (self.pending.rows, self.joined_rows) = (self.pending.rows - count, self.joined_rows + count);
        if let Some(first) = self.pending.batches.pop_front().filter(|first| first.num_rows() > count) {
            self.pending.batches.push_front(first.slice(count, first.num_rows() - count));
        }
        let wanted = match self.pairing.join.kind {
            JoinType::Left | JoinType::LeftAnti => Some(false),
            JoinType::LeftSemi => Some(true),
            JoinType::LeftMark => None,
            _ => return Ok(None),
        };
        let rows: UInt32Array =
            (0..count as u32).filter(|row| wanted.is_none_or(|it| is_matched[*row as usize] == it)).collect();
        let inner = self.pairing.join.right.schema();
        let column = |column: &ColumnIndex| match column.side {
            JoinSide::Left => Ok(take(outer.column(column.index), &rows, None)?),
            JoinSide::Right => Ok(new_null_array(inner.field(column.index).data_type(), rows.len())),
            JoinSide::None => Ok(Arc::new(BooleanArray::from(is_matched.clone())) as ArrayRef),
        };
        (!rows.is_empty()).then(|| batch(&self.schema, &self.pairing.columns, rows.len(), column)).transpose()
    }
}

/// A join's condition with the values of one outer row as constants, and its input for some inner rows.
fn for_outer_row(
    filter: &JoinFilter,
    (outer, row): (&RecordBatch, u32),
    (inner, rows): (&RecordBatch, &[u32]),
) -> Result<(Arc<dyn PhysicalExpr>, RecordBatch)> {
    let (columns, rows) = (filter.column_indices(), UInt32Array::from(rows.to_vec()));
    let condition = filter.expression().clone().transform_up(|part| {
        let Some(column) =
            part.downcast_ref::<Column>().filter(|it| columns[it.index()].side == JoinSide::Left)
        else {
            return Ok(Transformed::no(part));
        };
        let value = only_value(&outer.column(columns[column.index()].index).slice(row as usize, 1))?;
        let label = FieldMetadata::from(filter.schema().field(column.index()));
        Ok(Transformed::yes(Arc::new(Literal::new_with_metadata(value, Some(label))) as _))
    })?;
    let fields = filter.schema().fields().iter().map(|it| it.as_ref().clone().with_nullable(true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let input = batch(&schema, columns, rows.len(), |column| match column.side {
        JoinSide::Left => Ok(new_null_array(outer.column(column.index).data_type(), rows.len())),
        _ => Ok(take(inner.column(column.index), &rows, None)?),
    })?;
    Ok((condition.data, input))
}

fn head(rows: &RecordBatch, count: usize) -> RecordBatch {
    if count < rows.num_rows() { rows.slice(0, count) } else { rows.clone() }
}

fn batch(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    rows: usize,
    column: impl Fn(&ColumnIndex) -> Result<ArrayRef>,
) -> Result<RecordBatch> {
    let (columns, options) = (columns.iter().map(column).collect::<Result<_>>()?, RecordBatchOptions::new());
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options.with_row_count(Some(rows)))?)
}
