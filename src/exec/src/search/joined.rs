//! A search whose rows are joined: `FROM docs JOIN tenants USING (tenant) ORDER BY distance LIMIT k`. Each row that has a partner is in the result at least
//! once, so that the k nearest of these are enough: they are found first, and joined then.
//!
//! ```text
//! Sort: distance(docs) fetch=k        Sort: distance(docs) fetch=k
//!   Join: docs, tenants          =>     Join
//!                                         Sort: distance(docs) fetch=k
//!                                           LeftSemi Join: docs, tenants
//!                                         tenants
//! ```
//! An outer join that keeps all rows of the sorted table needs no semi-join, and so gets the first rows of any order. A distance from a single
//! row of the other side, `FROM docs, (SELECT v FROM docs WHERE id = 7) q ORDER BY docs.v <-> q.v`, is searched for that row as in a lateral join.

use crate::correlated::first_for_each;
use crate::scan::table::unique_column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Operator, Projection, Sort, SortExpr};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_functions::pgvector::Distance;
use std::collections::HashMap;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct SearchBeforeJoin;

impl OptimizerRule for SearchBeforeJoin {
    fn name(&self) -> &str {
        "search_before_join"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Sort(sort) = &plan else { return Ok(Transformed::no(plan)) };
        let Some(k) = sort.fetch else { return Ok(Transformed::no(plan)) };
        match before_join(&sort.input, sort.expr.clone(), k)? {
            Some(input) => {
                Ok(Transformed::yes(LogicalPlan::Sort(Sort { input: Arc::new(input), ..sort.clone() })))
            }
            None => Ok(Transformed::no(plan)),
        }
    }
}

/// What is sorted, with the search in its join; `None` if there is none.
fn before_join(plan: &LogicalPlan, order: Vec<SortExpr>, k: usize) -> Result<Option<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(projection) => {
            let order = order.into_iter().map(|key| below(key, projection)).collect::<Result<_>>()?;
            let Some(input) = before_join(&projection.input, order, k)? else { return Ok(None) };
            let schema = projection.schema.clone();
            let changed = Projection::try_new_with_schema(projection.expr.clone(), Arc::new(input), schema)?;
            Ok(Some(LogicalPlan::Projection(changed)))
        }
        LogicalPlan::Join(join) if !order.iter().any(|key| key.expr.is_volatile()) => in_join(join, order, k),
        _ => Ok(None),
    }
}

/// A sort key over what a projection puts out as one over its input.
pub(crate) fn below(key: SortExpr, projection: &Projection) -> Result<SortExpr> {
    let outputs = projection.schema.iter().map(Column::from).zip(&projection.expr);
    let outputs: HashMap<Column, &Expr> = outputs.collect();
    let replace = |expr: Expr| match &expr {
        Expr::Column(column) => Ok(match outputs.get(column) {
            Some(output) => Transformed::yes((*output).clone().unalias()),
            None => Transformed::no(expr),
        }),
        _ => Ok(Transformed::no(expr)),
    };
    Ok(SortExpr { expr: key.expr.transform_up(replace).data()?, ..key })
}

pub(crate) fn is_distance(expr: &Expr) -> bool {
    let distance = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => call.func.inner().downcast_ref::<Distance>().is_some(),
        _ => false,
    };
    expr.exists(|expr| Ok(distance(expr))).unwrap_or(false)
}

fn in_join(join: &Join, order: Vec<SortExpr>, k: usize) -> Result<Option<LogicalPlan>> {
    let reads = |side: &LogicalPlan| {
        order.iter().all(|key| key.expr.column_refs().iter().all(|column| side.schema().has_column(column)))
    };
    let is_search = order.first().is_some_and(|key| is_distance(&key.expr));
    let is_left = reads(&join.left);
    if !is_left && !reads(&join.right) {
        let mut sides = [(&join.left, &join.right), (&join.right, &join.left)].into_iter();
        return match sides.find(|(one, searched)| is_one_row(one) && is_table(searched)) {
            Some((one, searched)) if is_search && join.join_type == JoinType::Inner => {
                first_for_each(join, one, searched, order, k)
            }
            _ => Ok(None),
        };
    }
    let (searched, other) = if is_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    let keeps_all = join.join_type == if is_left { JoinType::Left } else { JoinType::Right };
    let first = |input| LogicalPlan::Sort(Sort { expr: order.clone(), input, fetch: Some(k) });
    let nearest = match (keeps_all, is_table(searched)) {
        (true, true) => Some(first(searched.clone())),
        (true, false) => before_join(searched, order.clone(), k)?,
        (false, true) if is_search && join.join_type == JoinType::Inner => {
            with_partner(join, is_left, searched, other)?.map(first)
        }
        (false, _) => None,
    };
    let Some(nearest) = nearest.map(Arc::new) else { return Ok(None) };
    let (left, right) = if is_left { (nearest, other.clone()) } else { (other.clone(), nearest) };
    Ok(Some(LogicalPlan::Join(Join { left, right, ..join.clone() })))
}

/// The rows that the join would have; `None` where a search takes no such condition.
fn with_partner(
    join: &Join,
    is_left: bool,
    searched: &Arc<LogicalPlan>,
    other: &Arc<LogicalPlan>,
) -> Result<Option<Arc<LogicalPlan>>> {
    let [(left, right)] = join.on.as_slice() else { return Ok(None) };
    let on = if is_left { (left.clone(), right.clone()) } else { (right.clone(), left.clone()) };
    // It is asked for its rows twice.
    let is_volatile = other.exists(|plan| Ok(plan.expressions().iter().any(Expr::is_volatile)))?;
    if join.filter.is_some() || join.null_equality != NullEquality::NullEqualsNothing || is_volatile {
        return Ok(None);
    }
    let semi = Join::try_new(
        searched.clone(),
        other.clone(),
        vec![on],
        None,
        JoinType::LeftSemi,
        join.join_constraint,
        join.null_equality,
        false,
    )?;
    Ok(Some(Arc::new(LogicalPlan::Join(semi))))
}

/// Whether a plan has one row at most: by a limit, as an aggregate, or by the value of a unique key.
fn is_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(Projection { input, .. }) => is_one_row(input),
        LogicalPlan::SubqueryAlias(alias) => is_one_row(&alias.input),
        LogicalPlan::TableScan(scan) => scan.filters.iter().any(|filter| match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if !right.any_column_refs() => {
                matches!(left.as_ref(), Expr::Column(column) if unique_column(scan, &column.name).is_some())
            }
            _ => false,
        }),
        other => other.max_rows() == Some(1),
    }
}

/// Whether these are rows of one table, which a search can find.
pub(crate) fn is_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.fetch.is_none(),
        LogicalPlan::Projection(Projection { input, .. }) => is_table(input),
        LogicalPlan::Filter(filter) => is_table(&filter.input),
        LogicalPlan::SubqueryAlias(alias) => is_table(&alias.input),
        _ => false,
    }
}
