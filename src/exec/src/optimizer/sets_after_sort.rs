//! Sorts rows before their series are expanded, so that no item passes through a sort and a limit ends even a huge series.
//!
//! The analyser states the order of a select list with set-returning functions as a sort of the items: by the query's keys, the number
//! of the row and the position of the item. Searches and indexes are planned for that sort. An unnest returns the items of each row
//! together and by position, so it is enough to sort its input. The first k items stem from the first k rows that have any.
//!
//! ```text
//! Sort: id, number, position fetch=k        Limit: k
//!   Unnest                             =>     Unnest
//!     Window: number                            Sort: id, number fetch=k
//!                                                 Filter: has_items
//!                                                   Window: number
//! ```
//!
//! Other sets are made whole, so a limit cannot end them early. Their sort stays above the unnest, where it always keeps its limit.

use crate::expressions::columns::{outputs_of, substitute};
use crate::expressions::has_items::HasItems;
use crate::operators::in_order::InOrderExec;
use crate::operators::rounds::{Step, TopKRoundsExec};
use crate::plan_nodes::{Expression, Plan, Role, is_transparent, role, windows_of};
use crate::scan::constant_widths::generator;
use crate::spill::long_lists::list_columns;
use crate::spill::long_lists::series::SeriesColumns;
use crate::windows::own_function;
use arrow::compute::SortOptions;
use datafusion::common::NullHandling;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use std::sync::Arc;

/// The rule. It follows DataFusion's rules for sorts, which do not know that an unnest needs its input in order.
#[derive(Debug)]
pub(crate) struct SetsAfterSort;

impl PhysicalOptimizerRule for SetsAfterSort {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        if !plan.exists(|node| Ok(is_series(node)))? {
            return Ok(plan);
        }
        plan.transform_up(|node| Ok(rewritten(&node)?.map_or(Transformed::no(node), Transformed::yes))).data()
    }

    fn name(&self) -> &str {
        "sets_after_sort"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The directions of a sort's keys, and its limit.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    options: &'a [SortOptions],
    fetch: Option<usize>,
}

impl Wanted<'_> {
    fn limited(self, rows: Plan) -> Plan {
        match self.fetch {
            Some(fetch) => Arc::new(LocalLimitExec::new(rows, fetch)),
            None => rows,
        }
    }
}

fn rewritten(plan: &Plan) -> Result<Option<Plan>> {
    let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(None) };
    let (keys, options): (Vec<Expression>, Vec<SortOptions>) =
        sort.expr().iter().map(|key| (key.expr.clone(), key.options)).unzip();
    let wanted = Wanted { options: &options, fetch: plan.fetch() };
    if let Some(items) = in_order(sort.input(), &keys, wanted)? {
        return Ok(Some(wanted.limited(InOrderExec::in_place_of(plan, items))));
    }
    if wanted.fetch.is_none() {
        return Ok(None);
    }
    let input = with_first_items(sort.input(), &keys, wanted)?;
    replace_children_if_necessary(plan.clone(), vec![input]).map(Some)
}

/// The input of a sort with a limit that has to stay, because it merges the rounds or the branches of a search. Each of these returns
/// only its own first items.
fn with_first_items(plan: &Plan, keys: &[Expression], wanted: Wanted<'_>) -> Result<Plan> {
    if let Some(items) = in_order(plan, keys, wanted)? {
        return Ok(wanted.limited(items));
    }
    let keys: Vec<Expression> = if let Some(outputs) = plan.downcast_ref::<ProjectionExec>().map(outputs_of) {
        keys.iter().map(|key| substitute(key.clone(), &outputs)).collect::<Result<_>>()?
    } else if plan.is::<TopKRoundsExec>() || role(plan) == Role::Unites || is_transparent(plan) {
        keys.to_vec()
    } else {
        return Ok(plan.clone());
    };
    let inputs = plan.children().into_iter().map(|input| with_first_items(input, &keys, wanted));
    replace_children_if_necessary(plan.clone(), inputs.collect::<Result<_>>()?)
}

/// Whether an operator is an unnest that generates items on demand.
fn is_series(plan: &Plan) -> bool {
    plan.downcast_ref::<UnnestExec>().and_then(SeriesColumns::of).is_some()
}

/// Whether an operator computes a part of a select list.
fn is_of_select_list(plan: &Plan) -> bool {
    plan.is::<ProjectionExec>() || plan.is::<UnnestExec>()
}

/// The plan with a sort below its unnests, if one of them is a series and that sort orders the items by `keys` without ties.
fn in_order(plan: &Plan, keys: &[Expression], wanted: Wanted<'_>) -> Result<Option<Plan>> {
    let mut node = plan;
    while !is_series(node) {
        if !is_of_select_list(node) {
            return Ok(None);
        }
        node = node.children()[0];
    }
    sorted_below(plan, keys, wanted, None)
}

/// Takes the keys down to the input of the lowest unnest. Below an unnest, `has_items` is the condition under which that unnest makes
/// any rows.
fn sorted_below(
    plan: &Plan,
    keys: &[Expression],
    mut wanted: Wanted<'_>,
    has_items: Option<Expression>,
) -> Result<Option<Plan>> {
    if !is_of_select_list(plan) {
        return has_items.map_or(Ok(None), |has_items| sorted_rows(plan, keys, wanted, has_items));
    }
    let Some(step) = Step::of(plan, keys)? else { return Ok(None) };
    let has_items = if let Some(outputs) = plan.downcast_ref::<ProjectionExec>().map(outputs_of) {
        has_items.map(|it| substitute(it, &outputs)).transpose()?
    } else {
        // The step's keys end before the first one that reads an item.
        let next = keys.iter().zip(wanted.options).nth(step.keys.len());
        let position = next.filter(|(_, options)| !options.descending).map(|(key, _)| key);
        let lists = plan.downcast_ref::<UnnestExec>().zip(position);
        let Some(lists) = lists.and_then(|(unnest, position)| numbered_lists(unnest, position)) else {
            return Ok(None);
        };
        // An unnest above may make nothing of this one's items, so any number of rows may be needed.
        if has_items.is_some() {
            wanted.fetch = None;
        }
        Some(Arc::new(HasItems(lists)) as Expression)
    };
    sorted_below(step.input(), &step.keys, wanted, has_items)?.map(|input| step.over(input)).transpose()
}

/// The other lists of an unnest, if `position` numbers their items.
fn numbered_lists(unnest: &UnnestExec, position: &Expression) -> Option<Vec<Expression>> {
    let (lists, schema) = (list_columns(unnest)?, unnest.input().schema());
    let numbers = position.downcast_ref::<Column>()?.index();
    let is_numbered = unnest.options().null_handling == NullHandling::Drop
        && lists.contains(&numbers)
        && is_ordinals(position, unnest.input());
    let column = |at: usize| Arc::new(Column::new(schema.field(at).name(), at)) as Expression;
    is_numbered.then(|| lists.into_iter().filter(|at| *at != numbers).map(column).collect())
}

/// Whether a list over a plan counts from 1 to the length of the longest list beside it.
fn is_ordinals(list: &Expression, plan: &Plan) -> bool {
    match (list.downcast_ref::<Column>(), plan.downcast_ref::<ProjectionExec>()) {
        (Some(column), Some(below)) => is_ordinals(&below.expr()[column.index()].expr, below.input()),
        _ => list.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.name() == "ordinals_list"),
    }
}

/// The sorted input of the lowest unnest. Returns `None` if rows may tie, because their items would then have to be merged.
fn sorted_rows(
    rows: &Plan,
    keys: &[Expression],
    wanted: Wanted<'_>,
    has_items: Expression,
) -> Result<Option<Plan>> {
    let Some(number) = keys.iter().position(|key| is_row_number(key, rows)) else { return Ok(None) };
    let keys = &keys[..=number];
    let order = keys.iter().zip(wanted.options).map(|(key, it)| PhysicalSortExpr::new(key.clone(), *it));
    let Some(order) = LexOrdering::new(order).filter(|_| !keys.iter().any(is_volatile)) else {
        return Ok(None);
    };
    // The filter computes the lists a second time, and without the small batches that a projection gets for long values. A call with
    // effects counts as volatile.
    let may_filter = !is_volatile(&has_items) && !has_items.exists(|part| Ok(generator(part).is_some()))?;
    let sort = if wanted.fetch.is_some() && may_filter {
        let with_items = Arc::new(FilterExec::try_new(has_items, rows.clone())?);
        SortExec::new(order, with_items).with_fetch(wanted.fetch)
    } else {
        SortExec::new(order, rows.clone())
    };
    Ok(Some(Arc::new(sort)))
}

/// Whether a key is a `row_number()` over all rows. Such a plan has a single partition.
fn is_row_number(key: &Expression, plan: &Plan) -> bool {
    let Some(column) = key.downcast_ref::<Column>() else { return false };
    let [input] = plan.children()[..] else { return false };
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return is_row_number(&projection.expr()[column.index()].expr, input);
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let at = filter.projection().as_ref().map_or(column.index(), |kept| kept[column.index()]);
        return is_row_number(&(Arc::new(Column::new(column.name(), at)) as Expression), input);
    }
    match (windows_of(plan), column.index().checked_sub(input.schema().fields().len())) {
        (Some(windows), Some(at)) => {
            windows[at].partition_by().is_empty()
                && own_function(&windows[at]).is_some_and(|call| call.fun().name() == "row_number")
        }
        (Some(_), None) => is_row_number(key, input),
        (None, _) => false,
    }
}
