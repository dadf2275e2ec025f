//! Moves a sort with a limit below the operators that need only its first rows, so that a search or an index can find them.
//!
//! - A rank depends only on the rows before it, so the first k rows are found first and ranked then. A window function that reads n
//!   rows ahead, such as `lead`, gets k + n rows.
//! - An outer join and a subquery in the select list return each row of their input at least once.
//! - A distance from the single row of another relation, as in `FROM docs, (SELECT v FROM docs WHERE id = 7) q ORDER BY docs.v <-> q.v`,
//!   is searched for that row as in a lateral join.
//!
//! ```text
//! Sort: distance fetch=k        Sort: distance fetch=k
//!   Window: rank          =>      Window: rank
//!     docs                          Sort: distance fetch=k
//!                                     docs
//! ```

use super::one_row_joins::searched_for_one_row;
use super::window_reach::{is_rank, rows_ahead};
use crate::correlated::{Gives, applied, first_for_each};
use crate::expressions::distances::is_distance;
use crate::index_plans::first_rows::last_number;
use crate::index_plans::min_max::is_table;
use crate::scan::table::unique_column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Placeholder, WindowFunction};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, FetchType, Filter, Join, Limit, LogicalPlan, Operator, Projection, SkipType, Sort,
    SortExpr, SubqueryAlias, Window, lit,
};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::collections::HashMap;
use std::sync::Arc;

/// The rule that pushes a sort with a limit down.
#[derive(Debug)]
pub(crate) struct PushDownTopK;

impl OptimizerRule for PushDownTopK {
    fn name(&self) -> &str {
        "push_down_top_k"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::Limit(limit) = &plan {
            let (skip, fetch) = (limit.get_skip_type()?, limit.get_fetch_type()?);
            let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) = (skip, fetch) else {
                return Ok(Transformed::no(plan));
            };
            if let Some(searched) = searched_for_one_row(&plan, skip > 0)? {
                return Ok(Transformed::yes(searched));
            }
            let Some(input) = numbered(&limit.input, skip.saturating_add(fetch))? else {
                return Ok(Transformed::no(plan));
            };
            return Ok(Transformed::yes(LogicalPlan::Limit(Limit {
                input: Arc::new(input),
                ..limit.clone()
            })));
        }
        if let LogicalPlan::Filter(filter) = &plan {
            return Ok(match first_numbers(filter)? {
                Some(input) => Transformed::yes(LogicalPlan::Filter(Filter::try_new(
                    filter.predicate.clone(),
                    Arc::new(input),
                )?)),
                None => Transformed::no(plan),
            });
        }
        let LogicalPlan::Sort(sort) = &plan else { return Ok(Transformed::no(plan)) };
        let Some(k) = sort.fetch else { return Ok(Transformed::no(plan)) };
        Ok(match over_first_rows(&sort.input, sort.expr.clone(), k)? {
            Some(input) => {
                Transformed::yes(LogicalPlan::Sort(Sort { input: Arc::new(input), ..sort.clone() }))
            }
            None => Transformed::no(plan),
        })
    }
}

/// Whether a condition on the rows of a plan reads nothing but their `row_number()` or `rank()`, and so may be a limit.
pub fn bounds_rank(condition: &Expr, rows: &LogicalPlan) -> bool {
    let columns = condition.column_refs();
    let rank =
        columns.iter().next().filter(|_| columns.len() == 1).and_then(|column| computed_by(column, rows));
    rank.is_some_and(|rank| matches!(rank.fun.name(), "row_number" | "rank"))
}

/// The window function that computes a column of a plan.
fn computed_by<'a>(column: &Column, plan: &'a LogicalPlan) -> Option<&'a WindowFunction> {
    let at = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::Window(window) => {
            function_of(window.window_expr.get(at.checked_sub(window.input.schema().fields().len())?)?)
        }
        LogicalPlan::Projection(projection) => {
            computed_by(plain_column(&projection.expr[at])?, &projection.input)
        }
        LogicalPlan::SubqueryAlias(alias) => {
            computed_by(&alias.input.schema().qualified_field(at).into(), &alias.input)
        }
        _ => None,
    }
}

/// The column that an expression consists of, ignoring aliases and casts to integer types.
fn plain_column(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Column(column) => Some(column),
        Expr::Alias(alias) => plain_column(&alias.expr),
        Expr::Cast(cast) if cast.field.data_type().is_integer() => plain_column(&cast.expr),
        _ => None,
    }
}

/// For a filter with `row_number() <= k`, returns its input rewritten so that the window sees only the first k rows.
fn first_numbers(filter: &Filter) -> Result<Option<LogicalPlan>> {
    for condition in split_conjunction(&filter.predicate) {
        if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition
            && let (Some(column), Expr::Literal(bound, _)) = (plain_column(left), right.as_ref())
            && computed_by(column, &filter.input).is_some_and(|number| number.fun.name() == "row_number")
            && let Some(k) = last_number(*op, bound).filter(|k| *k > 0)
        {
            return over_first_rows(&filter.input, vec![Expr::Column(column.clone()).sort(true, false)], k);
        }
    }
    Ok(None)
}

/// Limits to k the sorted rows that a window numbers in their input order. Returns `None` if the plan has another shape, or
/// is already limited.
fn numbered(plan: &LogicalPlan, k: usize) -> Result<Option<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(projection) => {
            let Some(input) = numbered(&projection.input, k)? else { return Ok(None) };
            let schema = projection.schema.clone();
            let changed = Projection::try_new_with_schema(projection.expr.clone(), Arc::new(input), schema)?;
            Ok(Some(LogicalPlan::Projection(changed)))
        }
        LogicalPlan::Window(window) => {
            // Without a sort above, rows come in the order of their window.
            if let Some(ranked) = over_first_rows(plan, Vec::new(), k)? {
                return Ok(Some(ranked));
            }
            let is_number = |expr: &Expr| ranked_by(expr).is_some_and(<[SortExpr]>::is_empty);
            let LogicalPlan::Sort(sort) = window.input.as_ref() else { return Ok(None) };
            let k = rows_needed(window, k);
            if sort.fetch.is_some() || !window.window_expr.iter().all(is_number) {
                return Ok(None);
            }
            let input = Arc::new(LogicalPlan::Sort(Sort { fetch: Some(k), ..sort.clone() }));
            Ok(Some(LogicalPlan::Window(Window { input, ..window.clone() })))
        }
        _ => Ok(None),
    }
}

/// Rewrites a plan to compute only its first k rows in an order, or a few more. Returns `None` if no operator would save work.
fn over_first_rows(plan: &LogicalPlan, order: Vec<SortExpr>, k: usize) -> Result<Option<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(projection) => {
            let order = order.into_iter().map(|key| below(key, projection)).collect::<Result<_>>()?;
            let Some(input) = over_first_rows(&projection.input, order, k)? else { return Ok(None) };
            let schema = projection.schema.clone();
            let changed = Projection::try_new_with_schema(projection.expr.clone(), Arc::new(input), schema)?;
            Ok(Some(LogicalPlan::Projection(changed)))
        }
        // A subquery passes on its order as the numbers of its rows.
        LogicalPlan::SubqueryAlias(alias)
            if let [key] = order.as_slice()
                && let Some(rank) = plain_column(&key.expr).filter(|it| computed_by(it, plan).is_some()) =>
        {
            let rank = alias.input.schema().qualified_field(alias.schema.index_of_column(rank)?);
            let input = over_first_rows(&alias.input, vec![key.with_expr(rank.into())], k)?;
            let aliased = |input| SubqueryAlias::try_new(Arc::new(input), alias.alias.clone());
            Ok(input.map(aliased).transpose()?.map(LogicalPlan::SubqueryAlias))
        }
        LogicalPlan::Window(window) => {
            let (wanted, k) = (k, rows_needed(window, k));
            let is_done = matches!(window.input.as_ref(), LogicalPlan::Sort(Sort { fetch: Some(rows), .. }) if *rows <= k);
            let Some(order) = (if is_done { None } else { whole_order(window, order) }) else {
                return Ok(None);
            };
            let first = Sort { expr: order, input: window.input.clone(), fetch: Some(k) };
            let rows =
                LogicalPlan::Window(Window { input: Arc::new(LogicalPlan::Sort(first)), ..window.clone() });
            // The further rows have wrong values, and the sort above might choose them if they tie with the wanted ones.
            let fetch = Some(Box::new(lit(i64::try_from(wanted).unwrap_or(i64::MAX))));
            Ok(Some(if k > wanted {
                LogicalPlan::Limit(Limit { skip: None, fetch, input: Arc::new(rows) })
            } else {
                rows
            }))
        }
        LogicalPlan::Join(join) if !order.iter().any(|key| key.expr.is_volatile()) => in_join(join, order, k),
        // A subquery need not run for rows that the limit cuts off.
        LogicalPlan::Extension(_) => Ok(applied(plan)
            .filter(|apply| apply.gives != Gives::Rows)
            .and_then(|apply| apply.over_first(order, k))),
        _ => Ok(None),
    }
}

/// Rewrites a sort key over a projection's output as a key over its input.
fn below(key: SortExpr, projection: &Projection) -> Result<SortExpr> {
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

fn in_join(join: &Join, order: Vec<SortExpr>, k: usize) -> Result<Option<LogicalPlan>> {
    let reads = |side: &LogicalPlan| {
        order.iter().all(|key| key.expr.column_refs().iter().all(|column| side.schema().has_column(column)))
    };
    let is_left = reads(&join.left);
    if !is_left && !reads(&join.right) {
        let is_search = order.first().is_some_and(|key| is_distance(&key.expr));
        let mut sides = [(&join.left, &join.right), (&join.right, &join.left)].into_iter();
        return match sides.find(|(one, searched)| is_one_row(one) && are_tables(searched)) {
            Some((one, searched)) if is_search && join.join_type == JoinType::Inner => {
                first_for_each(join, one, searched, order, k)
            }
            _ => Ok(None),
        };
    }
    let (searched, other) = if is_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    if join.join_type != if is_left { JoinType::Left } else { JoinType::Right } {
        return Ok(None);
    }
    let nearest = match is_table(searched) {
        true => Some(LogicalPlan::Sort(Sort { expr: order, input: searched.clone(), fetch: Some(k) })),
        false => over_first_rows(searched, order, k)?,
    };
    let Some(nearest) = nearest.map(Arc::new) else { return Ok(None) };
    let (left, right) = if is_left { (nearest, other.clone()) } else { (other.clone(), nearest) };
    Ok(Some(LogicalPlan::Join(Join { left, right, ..join.clone() })))
}

/// Whether a plan has at most one row, because of a limit, an aggregate or an equality on a unique key.
pub(super) fn is_one_row(plan: &LogicalPlan) -> bool {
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

/// Whether a plan consists only of tables, and of unions and joins of tables.
pub(super) fn are_tables(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Union(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_) => plan.inputs().into_iter().all(are_tables),
        other => is_table(other),
    }
}

/// The order that the ranks and the sort above them have in common. Returns `None` if one of them needs later rows.
fn whole_order(window: &Window, order: Vec<SortExpr>) -> Option<Vec<SortExpr>> {
    let plain = |key: &SortExpr| SortExpr { expr: without_signs(&key.expr), ..key.clone() };
    let plain = |order: &[SortExpr]| order.iter().map(plain).collect::<Vec<_>>();
    let ranked = window.window_expr.iter().map(ranked_by).collect::<Option<Vec<_>>>()?;
    let ranked: Vec<Vec<SortExpr>> =
        ranked.into_iter().filter(|order| !order.is_empty()).map(plain).collect();
    if ranked.len() < window.window_expr.len() {
        return None;
    }
    let first_output = window.input.schema().fields().len();
    // Sorting by a rank is the same as sorting by the rank's own order.
    let mut longest = match order.as_slice() {
        [SortExpr { expr, asc: true, .. }, further @ ..]
            if let Some(column) = plain_column(expr)
                && !window.input.schema().has_column(column) =>
        {
            let at = window.schema.index_of_column(column).ok()?.checked_sub(first_output)?;
            let own = ranked.get(at).filter(|_| function_of(&window.window_expr[at]).is_some_and(is_rank))?;
            own.iter().chain(further).cloned().collect()
        }
        _ => plain(&order),
    };
    for order in ranked {
        let shared = order.len().min(longest.len());
        if !order.iter().zip(&longest).take(shared).all(|(a, b)| is_same(a, b)) {
            return None;
        }
        if order.len() > longest.len() {
            longest = order;
        }
    }
    let of_input = |column: &&Column| window.input.schema().has_column(column);
    let reads_input = |key: &SortExpr| key.expr.column_refs().iter().all(of_input);
    (!longest.is_empty() && longest.iter().all(reads_input)).then_some(longest)
}

/// Whether two sort keys are equal, ignoring the metadata of their constants and placeholders.
fn is_same(a: &SortExpr, b: &SortExpr) -> bool {
    let bare = |key: &SortExpr| {
        let bare = key.expr.clone().transform_up(|part| {
            Ok(match part {
                Expr::Literal(value, Some(_)) => Transformed::yes(Expr::Literal(value, None)),
                Expr::Placeholder(Placeholder { id, field: Some(_) }) => {
                    Transformed::yes(Expr::Placeholder(Placeholder { id, field: None }))
                }
                other => Transformed::no(other),
            })
        });
        bare.data().ok()
    };
    (a.asc, a.nulls_first) == (b.asc, b.nulls_first) && bare(a).is_some_and(|a| Some(a) == bare(b))
}

/// Strips aliases, and the function with which ranks treat 0 and -0 as equal.
fn without_signs(expr: &Expr) -> Expr {
    match expr {
        Expr::Alias(alias) => without_signs(&alias.expr),
        Expr::ScalarFunction(call) if call.name() == "one_zero" && call.args.len() == 1 => {
            call.args[0].clone()
        }
        other => other.clone(),
    }
}

/// The rows that a window reads to compute its first k.
fn rows_needed(window: &Window, k: usize) -> usize {
    let ahead = window.window_expr.iter().filter_map(|expr| rows_ahead(function_of(expr)?));
    k.saturating_add(ahead.max().unwrap_or(0))
}

/// The order of a window over all rows whose values depend on few later rows or none; empty if it takes rows as they come.
fn ranked_by(expr: &Expr) -> Option<&[SortExpr]> {
    let function = function_of(expr)?;
    let params = &function.params;
    let fits = rows_ahead(function).is_some() && params.partition_by.is_empty();
    fits.then_some(params.order_by.as_slice())
}

fn function_of(expr: &Expr) -> Option<&WindowFunction> {
    match expr {
        Expr::Alias(alias) => function_of(&alias.expr),
        Expr::WindowFunction(function) => Some(function),
        _ => None,
    }
}
