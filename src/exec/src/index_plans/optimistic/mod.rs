//! `FROM events JOIN accounts … ORDER BY events.at LIMIT 20`: most often the first events have an account, and no others need to be joined. So a join of
//! the first rows is tried, then one of more, and the whole query runs only if these have too few.
//!
//! ```text
//! Sort: events.at fetch=20            OptimisticTopK: fetch=20
//!   Join: events, accounts      =>      Sort: events.at fetch=20
//!                                         Join
//!                                           Sort: events.at fetch=40
//!                                             events
//!                                           accounts
//!                                       Sort: events.at fetch=20
//!                                         Join: events, accounts
//! ```
//! That pays where the first rows are found without reading the others: by an index in that order, or because the limit has no
//! order.

mod exec;

use crate::correlated::{applied, is_volatile};
use crate::index_plans::min_max::is_indexed;
use crate::operators::work_table::is_recursive_step;
use crate::optimizer::top_k_pushdown::{below, is_table, plain_column};
use crate::scan::table::unique_column;
use crate::search::is_distance;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, ExprSchema, JoinType, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Expr, Extension, FetchType, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, SkipType, Sort,
    SortExpr, SubqueryAlias, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
pub(crate) use exec::{NoSlowAttempts, OptimisticTopKExec};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// Rows of the sorted table that are joined first, for each that is wanted: some may have no partner.
const ROWS_PER_RESULT: usize = 2;

/// A query with a limit in two forms.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OptimisticTopK {
    /// Over the first rows of the sorted table.
    attempt: LogicalPlan,
    /// Over all of them.
    complete: LogicalPlan,
    /// An attempt with so many rows has what the complete query would have.
    fetch: usize,
}

/// The plan with attempts in it; `None` if there is nothing to try.
pub(crate) fn with_attempts(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    if !plan.exists(|node| Ok(first_wanted(node).is_some()))? {
        return Ok(None);
    }
    let changed = plan.clone().transform_down(|node| {
        let attempt = attempt(&node)?;
        Ok(match attempt {
            // One is enough: the sorts within it are parts of both forms.
            Some(attempt) => Transformed::new(attempt, true, TreeNodeRecursion::Jump),
            None => Transformed::no(node),
        })
    })?;
    Ok(changed.transformed.then_some(changed.data))
}

/// Of a limit over more than one table: what it reads, the order, and how many rows.
fn first_wanted(plan: &LogicalPlan) -> Option<(&LogicalPlan, &[SortExpr], usize)> {
    let (input, order, fetch) = match plan {
        LogicalPlan::Sort(sort) => (&sort.input, &sort.expr[..], sort.fetch?),
        LogicalPlan::Limit(limit) => match (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?) {
            (SkipType::Literal(0), FetchType::Literal(fetch)) => (&limit.input, &[][..], fetch?),
            _ => return None,
        },
        _ => return None,
    };
    // A search has rounds of its own.
    let is_search = order.first().is_some_and(|key| is_distance(&key.expr));
    (fetch > 0 && !is_table(input) && !is_search).then_some((input, order, fetch))
}

fn attempt(limited: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let Some((input, order, fetch)) = first_wanted(limited) else { return Ok(None) };
    // What is asked twice must give the same.
    if input.exists(|node| Ok(node.expressions().iter().any(Expr::is_volatile)))? {
        return Ok(None);
    }
    // A recursion hands the rows of a step to one scan, and an attempt would add another.
    if input.exists(|node| Ok(is_recursive_step(node)))? {
        return Ok(None);
    }
    let mut tried: Option<LogicalPlan> = None;
    // The attempt that is added last runs first.
    for by_partner in [true, false] {
        let wanted = First { rows: fetch.saturating_mul(ROWS_PER_RESULT), by_partner };
        let Some(first) = over_first(input, order.to_vec(), wanted)? else { continue };
        let attempt = limited.with_new_exprs(limited.expressions(), vec![first])?;
        let node = OptimisticTopK { attempt, complete: tried.unwrap_or_else(|| limited.clone()), fetch };
        tried = Some(LogicalPlan::Extension(Extension { node: Arc::new(node) }));
    }
    Ok(tried)
}

/// Which rows an attempt joins.
#[derive(Clone, Copy)]
struct First {
    rows: usize,
    /// Whether to take the other table's first rows, where the order is by a join key: both tables have the key, and the one with
    /// fewer values has fewer rows without a partner. Together the two attempts do what a merge join does for a page.
    by_partner: bool,
}

/// The plan over the first rows of the table that an order is by. `None` if no table's rows come out one by one, or none has an index for the order.
fn over_first(plan: &LogicalPlan, order: Vec<SortExpr>, wanted: First) -> Result<Option<LogicalPlan>> {
    let inside =
        |input: &LogicalPlan, order| over_first(input, order, wanted).map(|first| first.map(Arc::new));
    Ok(match plan {
        LogicalPlan::Join(join) if wanted.by_partner => match by_partner(join, order) {
            Some(order) => in_join(join, order, wanted.rows)?,
            None => None,
        },
        LogicalPlan::Join(join) => in_join(join, order, wanted.rows)?,
        LogicalPlan::Projection(projection) => {
            let order = order.into_iter().map(|key| below(key, projection)).collect::<Result<_>>()?;
            let Some(input) = inside(&projection.input, order)? else { return Ok(None) };
            let (exprs, schema) = (projection.expr.clone(), projection.schema.clone());
            Some(LogicalPlan::Projection(Projection::try_new_with_schema(exprs, input, schema)?))
        }
        LogicalPlan::Filter(filter) => {
            let Some(input) = inside(&filter.input, order)? else { return Ok(None) };
            Some(LogicalPlan::Filter(Filter::try_new(filter.predicate.clone(), input)?))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let order = renamed(order, &alias.schema, alias.input.schema())?;
            let Some(input) = inside(&alias.input, order)? else { return Ok(None) };
            Some(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias.clone())?))
        }
        LogicalPlan::Extension(_) if !wanted.by_partner => {
            let Some(apply) = applied(plan) else { return Ok(None) };
            let order = up_to_unique(order, &[&apply.outer]);
            let is_tried =
                is_table(&apply.outer) && finds_first(&apply.outer, &order) && !is_volatile(&apply.inner);
            is_tried.then(|| apply.over_first(order, wanted.rows)).flatten()
        }
        _ => None,
    })
}

/// Whether a plan reads one table, of which each row has a value of its own for a key.
fn is_unique(plan: &LogicalPlan, key: &SortExpr) -> bool {
    let scan = if let LogicalPlan::SubqueryAlias(alias) = plan { alias.input.as_ref() } else { plan };
    let (Expr::Column(column), LogicalPlan::TableScan(scan)) = (&key.expr, scan) else { return false };
    plan.schema().has_column(column) && unique_column(scan, &column.name) == Some(true)
}

/// `order` with its first key replaced by the column that an inner join equates with it.
fn by_partner(join: &Join, mut order: Vec<SortExpr>) -> Option<Vec<SortExpr>> {
    let first = order.first_mut().filter(|_| join.join_type == JoinType::Inner)?;
    // A cast between integers keeps their order.
    let is_integer =
        |column: &&Column| join.schema.field_from_column(column).is_ok_and(|it| it.data_type().is_integer());
    let column = |key| Expr::try_as_col(key).or_else(|| plain_column(key).filter(is_integer));
    let pairs = join.on.iter().filter_map(|(left, right)| column(left).zip(column(right)));
    let mut pairs = pairs.flat_map(|(left, right)| [(left, right), (right, left)]);
    first.expr = Expr::Column(pairs.find(|(own, _)| first.expr.try_as_col() == Some(own))?.1.clone());
    Some(order)
}

/// The keys up to the first one that is unique in one of some tables: later ones only sort the partners of one row.
fn up_to_unique(mut order: Vec<SortExpr>, tables: &[&LogicalPlan]) -> Vec<SortExpr> {
    if let Some(at) = order.iter().position(|key| tables.iter().any(|table| is_unique(table, key))) {
        order.truncate(at + 1);
    }
    order
}

fn in_join(join: &Join, order: Vec<SortExpr>, rows: usize) -> Result<Option<LogicalPlan>> {
    let order = up_to_unique(order, &[&join.left, &join.right]);
    let reads = |side: &LogicalPlan| {
        order.iter().all(|key| key.expr.column_refs().iter().all(|column| side.schema().has_column(column)))
    };
    // Each row of the result has one of that side.
    let keeps_left = matches!(
        join.join_type,
        JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark
    );
    let keeps_right = matches!(join.join_type, JoinType::Inner | JoinType::Right);
    let is_left = keeps_left && reads(&join.left);
    let is_right = !is_left && keeps_right && reads(&join.right);
    if !is_left && !is_right {
        return Ok(None);
    }
    let (sorted, other) = if is_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    let table = is_table(sorted).then_some(sorted);
    let first = match table {
        // Each attempt reads the other side anew, which is quick if it is a table.
        _ if order.is_empty() && (!is_table(other) || join.on.is_empty()) => None,
        Some(table) if order.is_empty() => {
            Some(LogicalPlanBuilder::from(table.clone()).limit(0, Some(rows))?.build()?)
        }
        Some(table) if finds_first(table, &order) => {
            Some(LogicalPlan::Sort(Sort { expr: order, input: table.clone(), fetch: Some(rows) }))
        }
        Some(_) => None,
        None => over_first(sorted, order, First { rows, by_partner: false })?,
    };
    let Some(first) = first.map(Arc::new) else { return Ok(None) };
    let (left, right) = if is_left { (first, other.clone()) } else { (other.clone(), first) };
    Ok(Some(LogicalPlan::Join(Join { left, right, ..join.clone() })))
}

/// Whether a table may have an index that knows its first rows.
fn finds_first(table: &LogicalPlan, order: &[SortExpr]) -> bool {
    order.iter().any(|key| match &key.expr {
        Expr::Column(column) => is_indexed(table, column),
        _ => false,
    })
}

/// Sort keys over an alias as those over what it names.
fn renamed(order: Vec<SortExpr>, alias: &DFSchema, input: &DFSchema) -> Result<Vec<SortExpr>> {
    let names: HashMap<Column, Column> = alias.columns().into_iter().zip(input.columns()).collect();
    let rename = |expr: Expr| {
        Ok(match &expr {
            Expr::Column(column) => match names.get(column) {
                Some(own) => Transformed::yes(Expr::Column(own.clone())),
                None => Transformed::no(expr),
            },
            _ => Transformed::no(expr),
        })
    };
    let renamed = |key: SortExpr| Ok(SortExpr { expr: key.expr.transform_up(rename).data()?, ..key });
    order.into_iter().map(renamed).collect()
}

impl PartialOrd for OptimisticTopK {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for OptimisticTopK {
    fn name(&self) -> &str {
        "OptimisticTopK"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.attempt, &self.complete]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.complete.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OptimisticTopK: fetch={}", self.fetch)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        match <[LogicalPlan; 2]>::try_from(inputs) {
            Ok([attempt, complete]) => Ok(OptimisticTopK { attempt, complete, fetch: self.fetch }),
            Err(_) => internal_err!("OptimisticTopK has two inputs"),
        }
    }
}

/// Plans [`OptimisticTopK`].
#[derive(Debug)]
pub(crate) struct OptimisticPlanner;

#[async_trait]
impl ExtensionPlanner for OptimisticPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        _session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(node) = node.as_any().downcast_ref::<OptimisticTopK>() else { return Ok(None) };
        let [attempt, complete] = physical_inputs else {
            return internal_err!("OptimisticTopK has two inputs");
        };
        Ok(Some(Arc::new(OptimisticTopKExec::new(attempt.clone(), complete.clone(), node.fetch))))
    }
}
