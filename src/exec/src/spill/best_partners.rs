//! Keeps EXISTS and NOT EXISTS with equal keys and an inequality from taking quadratic time, as in "no later row of the same tenant". A hash
//! join tests all pairs with equal keys. If any inner row passes the inequality, so does the most extreme one of its key, so the others are
//! dropped first.

use super::nested_loop::outer_side;
use super::stand_in::{Batches, StandInExec};
use crate::plan_nodes::{Expression, Plan};
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::{
    SortColumn, SortOptions, concat_batches, lexsort_to_indices, partition, take_arrays, take_record_batch,
};
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{batch_bytes, with_compact_views};
use quiver_types::to_datafusion;
use std::collections::HashMap;
use std::sync::Arc;

/// To sort an inner row costs about as much as to test this many pairs.
const PAIRS_PER_ROW_MAX: usize = 16;
/// The kept rows are passed on once they have this size. The join then gets further rows of the same keys, which does no harm.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// Which inner rows of a join matter.
#[derive(Clone, Debug)]
pub(crate) struct BestPartners {
    /// The position of the inner side.
    side: usize,
    keys: Vec<Expression>,
    /// The compared values of the inner rows, each with whether the greatest is best.
    order: Vec<(Expression, bool)>,
    /// The number of different values that each key keeps. `<>` needs two.
    values_kept: usize,
}

impl BestPartners {
    /// `None` unless the join only asks whether a row has a partner, and its whole filter compares a value or a row of each side.
    pub(crate) fn of(join: &HashJoinExec) -> Option<BestPartners> {
        use JoinType::{Full, Inner, Left, Right};
        let is_test = !matches!(join.join_type(), Inner | Left | Right | Full) && !join.null_aware;
        let filter = join.filter().filter(|it| is_test && !is_volatile(it.expression()))?;
        let side = 1 - outer_side(*join.join_type());
        let sides = Sides { filter, inner: [JoinSide::Left, JoinSide::Right][side] };
        let (order, values_kept) = match sides.comparison(filter.expression()) {
            Some((value, Operator::NotEq, _)) => (vec![(value, false)], 2),
            _ => (sides.order(filter.expression())?, 1),
        };
        let order =
            order.into_iter().map(|(value, is_greatest)| Some((sides.over_inner(value)?, is_greatest)));
        let keys = join.on().iter().map(|(left, right)| [left, right][side].clone()).collect();
        Some(BestPartners { side, keys, order: order.collect::<Option<_>>()?, values_kept })
    }

    /// Reduces the inner one of the sides of a join, if the rows of the left one often have equal keys.
    pub(super) fn reduce(self, join: &HashJoinExec, left: &[RecordBatch], sides: &mut [Plan]) -> Result<()> {
        let (mut counts, hasher) =
            (HashMap::<u64, usize, QualityRandomState>::default(), QualityRandomState::default());
        for rows in left {
            let mut hashes = vec![0; rows.num_rows()];
            create_hashes(&evaluated(join.on().iter().map(|(key, _)| key), rows)?, &hasher, &mut hashes)?;
            hashes.into_iter().for_each(|hash| *counts.entry(hash).or_default() += 1);
        }
        let (rows, pairs) =
            counts.values().fold((0, 0), |(rows, pairs), count| (rows + count, pairs + count * count));
        if pairs > rows * PAIRS_PER_ROW_MAX {
            let (side, best) = (self.side, Arc::new(self));
            let input = Arc::new(CooperativeExec::new(sides[side].clone()));
            sides[side] = StandInExec::over(input, move |it| Ok(best.clone().among(it.input.boxed())));
        }
        Ok(())
    }

    /// The best rows of a stream. New rows are merged with those that are kept once they are as many.
    fn among(self: Arc<Self>, input: Batches) -> Batches {
        let next = move |input: Option<Batches>| {
            let best = self.clone();
            async move {
                let Some(mut input) = input else { return Ok(None) };
                let (mut batches, mut kept) = (Vec::new(), 0);
                while let Some(rows) = input.try_next().await? {
                    batches.push(rows);
                    if batches.iter().map(RecordBatch::num_rows).sum::<usize>() > 2 * kept {
                        let rows = best.of_batches(&std::mem::take(&mut batches))?;
                        if batch_bytes(&rows) > KEPT_BYTES_MAX {
                            return Ok(Some((rows, Some(input))));
                        }
                        kept = rows.num_rows();
                        batches.push(rows);
                    }
                }
                (!batches.is_empty()).then(|| Ok((best.of_batches(&batches)?, None))).transpose()
            }
        };
        stream::try_unfold(Some(input), next).boxed()
    }

    /// The best rows of some batches, in their order.
    fn of_batches(&self, batches: &[RecordBatch]) -> Result<RecordBatch> {
        let rows = concat_batches(batches[0].schema_ref(), batches)?;
        // A value may fail for a row that has no partner, and that the join would not test.
        let Ok(columns) = evaluated(self.keys.iter().chain(self.order.iter().map(|(value, _)| value)), &rows)
        else {
            return Ok(rows);
        };
        let directions =
            self.keys.iter().map(|_| false).chain(self.order.iter().map(|(_, is_greatest)| *is_greatest));
        let by = columns.iter().zip(directions).map(|(values, descending)| SortColumn {
            values: values.clone(),
            options: Some(SortOptions { descending, nulls_first: false }),
        });
        let order = lexsort_to_indices(&by.collect::<Vec<_>>(), None)?;
        let sorted = take_arrays(&columns, &order, None)?;
        let values = partition(&sorted)?.ranges();
        let mut kept = Vec::new();
        for key in partition(&sorted[..self.keys.len()])?.ranges() {
            let own =
                values[values.partition_point(|it| it.start < key.start)..].iter().take(self.values_kept);
            kept.extend(own.filter(|it| it.start < key.end).map(|it| order.value(it.start)));
        }
        kept.sort_unstable();
        with_compact_views(&take_record_batch(&rows, &UInt32Array::from(kept))?).map_err(to_datafusion)
    }
}

fn evaluated<'a>(values: impl Iterator<Item = &'a Expression>, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    values.map(|value| value.evaluate(rows)?.into_array(rows.num_rows())).collect()
}

/// Tells the parts of a filter apart by the side that they read.
struct Sides<'a> {
    filter: &'a JoinFilter,
    inner: JoinSide,
}

impl Sides<'_> {
    /// A value of the inner row, the operator by which it is compared, and a value of the outer row.
    fn comparison(&self, condition: &Expression) -> Option<(Expression, Operator, Expression)> {
        let both = condition.downcast_ref::<BinaryExpr>()?;
        let reads_only = |value: &Expression, is_inner: bool| {
            let mut sides =
                collect_columns(value).into_iter().map(|it| self.filter.column_indices()[it.index()].side);
            sides.all(|side| (side == self.inner) == is_inner)
        };
        let (inner, op, outer) = match reads_only(both.left(), true) && reads_only(both.right(), false) {
            true => (both.left(), *both.op(), both.right()),
            false => (both.right(), both.op().swap()?, both.left()),
        };
        let is_plain = inner.data_type(self.filter.schema()).is_ok_and(|ty| !ty.is_nested());
        (is_plain && reads_only(inner, true) && reads_only(outer, false))
            .then(|| (inner.clone(), op, outer.clone()))
    }

    /// The order in which inner rows become less likely to pass. A comparison of rows has the form `a > x OR a = x AND b > y`.
    fn order(&self, condition: &Expression) -> Option<Vec<(Expression, bool)>> {
        let parts = |condition: &Expression, op: Operator| {
            let both = condition.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == op)?;
            Some((both.left().clone(), both.right().clone()))
        };
        let (first, ties) =
            parts(condition, Operator::Or).map_or((condition.clone(), None), |(a, b)| (a, Some(b)));
        let (inner, op, outer) = self.comparison(&first)?;
        let mut order = match op {
            Operator::Gt | Operator::GtEq => vec![(inner.clone(), true)],
            Operator::Lt | Operator::LtEq => vec![(inner.clone(), false)],
            _ => return None,
        };
        if let Some(ties) = ties {
            let (tie, rest) = parts(&ties, Operator::And)?;
            self.comparison(&tie).filter(|tie| *tie == (inner, Operator::Eq, outer))?;
            order.extend(self.order(&rest)?);
        }
        Some(order)
    }

    fn over_inner(&self, value: Expression) -> Option<Expression> {
        let moved = value.transform_up(|part| {
            Ok(match part.downcast_ref::<Column>() {
                Some(it) => Transformed::yes(Arc::new(Column::new(
                    it.name(),
                    self.filter.column_indices()[it.index()].index,
                )) as _),
                None => Transformed::no(part),
            })
        });
        moved.data().ok()
    }
}
