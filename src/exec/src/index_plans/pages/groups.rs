//! Plans the rounds of a page of groups, as in `FROM users JOIN posts … GROUP BY users.id HAVING … ORDER BY users.id LIMIT 20`.
//!
//! A round must see all rows of each group that it returns. It joins the first rows of a table that has one row for each group, or lets
//! an index find all rows of the first groups, or else joins the first rows of a table without those of their last group.

use super::{Candidates, over_first, table_of};
use crate::index_plans::first_rows::with_first_rows;
use crate::joins::{expected_rows, is_cheap_for_few_rows};
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan, windows_of};
use crate::scan::CollectionScanExec;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::sync::Arc;

/// There must be this many groups for each one that a round reads. A few groups may have most rows, and a round that finds too few of
/// them would then take as long as the complete plan.
const GROUPS_PER_CANDIDATE: usize = 16;

/// An aggregate or a window over its first groups; `None` unless an index has the first of many groups.
pub(super) fn over_first_groups(
    plan: &Plan,
    keys: &[Expression],
    wanted: &Candidates<'_>,
) -> Result<Option<Plan>> {
    let over_first_rows = |is_grouped: bool| {
        let Some(aggregate) = plan.downcast_ref::<AggregateExec>() else { return Ok(None) };
        let input = input_of_first(aggregate, keys, &Candidates { is_grouped, ..*wanted })?;
        input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
    };
    if let Some(found) = over_first_rows(false)? {
        return Ok(Some(found));
    }
    if let Some(found) = by_index(plan, keys, wanted)? {
        return Ok(Some(found));
    }
    if keys.is_empty() { Ok(None) } else { over_first_rows(true) }
}

/// The first groups of an aggregate or a window, if an index finds their rows.
fn by_index(plan: &Plan, keys: &[Expression], wanted: &Candidates<'_>) -> Result<Option<Plan>> {
    // Without a filter above, the page's own sort gets the first groups from the index.
    let is_needed = wanted.is_filtered && (plan.is::<AggregateExec>() || windows_of(plan).is_some());
    let is_possible = is_needed && !wanted.by_partner && keys.len() == wanted.options.len();
    let Some(order) = LexOrdering::new(wanted.sorted(keys)).filter(|_| is_possible) else { return Ok(None) };
    let first: Plan = Arc::new(SortExec::new(order, plan.clone()).with_fetch(Some(wanted.rows)));
    let mut groups = 0;
    with_first_rows(first.clone())?.apply(|node| {
        let in_order = |scan: &CollectionScanExec| scan.groups_in_order(wanted.rows);
        if let Some(all) = node.downcast_ref().and_then(in_order) {
            groups = groups.max(expected_rows(node)?.min(all as usize));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let is_cheap = !plan.exists(|node| Ok(!is_cheap_for_few_rows(node, 0)))?;
    Ok((is_cheap && is_small_share(wanted, groups)).then_some(first))
}

/// The input of an aggregate over the first rows of a joined table. Unless the candidates are grouped, each group must stem from a
/// single row of that table.
fn input_of_first(
    aggregate: &AggregateExec,
    keys: &[Expression],
    wanted: &Candidates<'_>,
) -> Result<Option<Plan>> {
    let (groups, input) = (aggregate.group_expr().expr(), aggregate.input());
    let group_of = |key: &Expression| Some(groups.get(key.downcast_ref::<Column>()?.index())?.0.clone());
    let below: Vec<Expression> = keys.iter().map_while(group_of).collect();
    if !aggregate.group_expr().is_single() || below.is_empty() != keys.is_empty() || wanted.by_partner {
        return Ok(None);
    }
    if aggregate.mode().input_mode() != AggregateInputMode::Raw {
        let Some(partial) = input.downcast_ref() else { return Ok(None) };
        let rows = input_of_first(partial, &below, wanted)?;
        return rows.map(|rows| replace_children_if_necessary(input.clone(), vec![rows])).transpose();
    }
    let Some((table, scan, _)) = source_of(input, &below)?.filter(|(it, ..)| !Arc::ptr_eq(it, input)) else {
        return Ok(None);
    };
    let identifies_rows = |(key, _): &(Expression, String)| {
        let source = source_of(input, std::slice::from_ref(key));
        matches!(source, Ok(Some((own, _, key))) if Arc::ptr_eq(own, table) && scan.identifies_rows(&key[0]))
    };
    if !wanted.is_grouped && !groups.iter().any(identifies_rows) {
        return Ok(None);
    }
    let Some(rows) = over_first(input, &below, wanted)? else { return Ok(None) };
    Ok(is_small_share(wanted, expected_rows(table)?).then_some(rows))
}

/// The part of a plan that reads the table of some keys, its scan, and the keys over the scan's columns.
fn source_of<'a>(
    plan: &'a Plan,
    keys: &[Expression],
) -> Result<Option<(&'a Plan, &'a CollectionScanExec, Vec<Expression>)>> {
    if let Some((scan, stored)) = table_of(plan, keys)? {
        return Ok(Some((plan, scan, stored)));
    }
    Step::of(plan, keys)?.map_or(Ok(None), |step| source_of(step.input(), &step.keys))
}

/// Whether the first round takes a small share of so many groups. If it does, the later rounds are limited to such a share too.
fn is_small_share(wanted: &Candidates<'_>, groups: usize) -> bool {
    let limit = groups / GROUPS_PER_CANDIDATE;
    if limit >= wanted.rows {
        wanted.limit.set(wanted.limit.get().min(limit));
    }
    limit >= wanted.rows
}
