//! Runs `(a, b) NOT IN (subquery)`, and such an IN as a value, mostly as a hash join. It is planned as a nested loop on
//! `(a = c AND b = d) IS NOT FALSE`, because a NULL may equal anything. Only the pairs in which a row has a NULL need that loop.

use super::join::SpillingJoinExec;
use super::nested_loop::{BlockLoop, outer_side, replayed};
use super::stand_in::Batches;
use crate::expressions::columns::shifted;
use crate::operators::cancel::Asking;
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::Expression;
use crate::short_circuit::{inlined, with_plain_logic};
use arrow::array::{AsArray, BooleanArray};
use arrow::compute::{filter_record_batch, is_null, not, or};
use arrow::record_batch::RecordBatch;
use datafusion::common::{JoinSide, JoinType, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExecBuilder, NestedLoopJoinExec, PartitionMode};
use futures::{StreamExt, TryStreamExt};
use quiver_base::RowStore;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The compared values, each over the rows of its own side.
pub(super) struct RowIn {
    outer: Vec<Expression>,
    inner: Vec<Expression>,
}

fn operands(expr: &Expression, operator: Operator) -> Option<[&Expression; 2]> {
    expr.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == operator).map(|it| [it.left(), it.right()])
}

/// The operands of an equality as keys of the left and the right input, if a hash join compares them in the same way.
fn keys_of(equality: &Expression, filter: &JoinFilter) -> Option<(Expression, Expression)> {
    let ([a, b], places) = (operands(equality, Operator::Eq)?, filter.column_indices());
    let ty = a.data_type(filter.schema()).ok()?;
    if ty != b.data_type(filter.schema()).ok()? || ty.is_nested() || ty.is_floating() || ty.is_null() {
        return None;
    }
    let key = |value: &Expression, side: JoinSide| {
        let is_of_side = collect_columns(value).iter().all(|it| places[it.index()].side == side);
        shifted(value, |at| places[at].index).ok().filter(|_| is_of_side && !is_volatile(value))
    };
    [(a, b), (b, a)]
        .into_iter()
        .find_map(|(left, right)| key(left, JoinSide::Left).zip(key(right, JoinSide::Right)))
}

fn has_null(keys: &[Expression], rows: &RecordBatch) -> Result<BooleanArray> {
    let mut found = BooleanArray::from(vec![false; rows.num_rows()]);
    for key in keys {
        found = or(&found, &is_null(&key.evaluate(rows)?.into_array(rows.num_rows())?)?)?;
    }
    Ok(found)
}

fn push_chosen(store: &mut RowStore, rows: &RecordBatch, chosen: &BooleanArray) -> Result<()> {
    match chosen.true_count() {
        0 => Ok(()),
        _ => store.push(filter_record_batch(rows, chosen)?).map_err(to_datafusion),
    }
}

impl RowIn {
    /// `None` if the join has another kind or condition.
    pub(super) fn of(join: &NestedLoopJoinExec) -> Option<RowIn> {
        use JoinType::{LeftAnti, LeftMark, RightAnti, RightMark};
        let kind = *join.join_type();
        let filter = join.filter().filter(|_| matches!(kind, LeftAnti | LeftMark | RightAnti | RightMark))?;
        let condition = filter.expression().downcast_ref::<Asking>().map_or(filter.expression(), |it| &it.0);
        let condition = inlined(condition).ok()?.unwrap_or_else(|| condition.clone());
        let [equal, excluded] = operands(&condition, Operator::IsDistinctFrom)?;
        if *excluded.downcast_ref::<Literal>()?.value() != ScalarValue::Boolean(Some(false)) {
            return None;
        }
        // PostgreSQL also computes all values of a row before it compares them.
        let equal = with_plain_logic(equal.clone()).ok()?.data;
        let keys = split_conjunction(&equal).into_iter().map(|equality| keys_of(equality, filter));
        let (left, right) = keys.collect::<Option<(Vec<_>, Vec<_>)>>()?;
        let (outer, inner) = if outer_side(kind) == 0 { (left, right) } else { (right, left) };
        Some(RowIn { outer, inner })
    }

    /// The rows of the join, in any order.
    pub(super) async fn rows(self, join: BlockLoop, outer: Batches, inner: Batches) -> Result<Batches> {
        let inner = join.stored(inner).await?;
        if inner.is_empty() {
            return Ok(join.in_blocks(outer, inner));
        }
        let (mut inner_with_null, mut batches) = (join.new_store(), replayed(&inner));
        while let Some(rows) = batches.try_next().await? {
            push_chosen(&mut inner_with_null, &rows, &has_null(&self.inner, &rows)?)?;
        }
        let [matched, unmatched, with_null] = self.outer_classes(&join, outer, &inner).await?;
        // A join with any one row and no condition gives the matched rows their marks and their projection.
        let one_row = join.stored(replayed(&inner).take(1).map_ok(|rows| rows.slice(0, 1)).boxed()).await?;
        let mut unconditional = join.clone();
        unconditional.filter = None;
        let matched = unconditional.in_blocks(replayed(&matched), one_row);
        let unmatched = join.clone().in_blocks(replayed(&unmatched), join.completed(inner_with_null));
        Ok(matched.chain(unmatched).chain(join.in_blocks(replayed(&with_null), inner)).boxed())
    }

    /// Divides the outer rows into those that equal an inner row, the others without a NULL, and those with one. An anti join needs
    /// none of the first class.
    async fn outer_classes(
        &self,
        join: &BlockLoop,
        outer: Batches,
        inner: &Arc<RowStore>,
    ) -> Result<[Arc<RowStore>; 3]> {
        let side = outer_side(join.kind);
        let hash = HashJoinExecBuilder::new(
            without_promises(replayed(inner), join.inputs[1 - side].clone()),
            without_promises(outer, join.inputs[side].clone()),
            std::iter::zip(self.inner.clone(), self.outer.clone()).collect(),
            JoinType::RightMark,
        );
        let hash = SpillingJoinExec::over(hash.with_partition_mode(PartitionMode::CollectLeft).build_exec()?);
        let mut marked = hash.execute(0, join.divider.task.clone())?;
        let [mut matched, mut unmatched, mut with_null] = [(); 3].map(|()| join.new_store());
        while let Some(mut rows) = marked.try_next().await? {
            let marks = rows.remove_column(rows.num_columns() - 1);
            let nulls = has_null(&self.outer, &rows)?;
            if matches!(join.kind, JoinType::LeftMark | JoinType::RightMark) {
                push_chosen(&mut matched, &rows, marks.as_boolean())?;
            }
            push_chosen(&mut unmatched, &rows, &not(&or(marks.as_boolean(), &nulls)?)?)?;
            push_chosen(&mut with_null, &rows, &nulls)?;
        }
        Ok([matched, unmatched, with_null].map(|rows| join.completed(rows)))
    }
}
