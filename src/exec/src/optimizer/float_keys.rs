//! Makes sorts treat -0 and 0 as equal, so that their later keys order such rows. Arrow's order puts -0 first.
//!
//! The rule runs after those that recognise sort keys, which therefore see the keys as the query wrote them.

use crate::operators::rounds::{SortedRoundsExec, WholeGroupsExec};
use crate::plan_nodes::{Plan, Role, role};
use crate::search::is_ranking;
use datafusion::common::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::{LexOrdering, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use quiver_functions::{one_zero_function, under_one_zero};
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct EqualZerosInSorts;

impl PhysicalOptimizerRule for EqualZerosInSorts {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        rewritten(plan, 0, config)
    }

    fn name(&self) -> &str {
        "equal_zeros_in_sorts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// `required` is the number of leading keys by which a window or a join above needs the rows. These keys must keep the form in which
/// that operator knows them. An aggregate only makes use of the order that it finds, and rounds treat the zeros as equal themselves.
fn rewritten(node: Plan, required: usize, config: &ConfigOptions) -> Result<Plan> {
    let (requirements, keeps_order) = (node.required_input_ordering(), node.maintains_input_order());
    let is_round = node.is::<SortedRoundsExec>() || node.is::<WholeGroupsExec>();
    let input = |(at, input): (usize, &Plan)| {
        let own = requirements
            .get(at)
            .and_then(Option::as_ref)
            .filter(|_| role(&node) != Role::Sorts && !node.is::<AggregateExec>() && !is_round)
            .map_or(0, |it| it.first().len());
        rewritten(
            input.clone(),
            if keeps_order.get(at) == Some(&true) { own.max(required) } else { own },
            config,
        )
    };
    let inputs = node.children().into_iter().enumerate().map(input).collect::<Result<_>>()?;
    let node = replace_children_if_necessary(node, inputs)?;
    if let Some(sort) = node.downcast_ref::<SortExec>()
        && let Some(order) = with_equal_zeros_in_sort(sort.expr(), required, sort.input(), config)?
    {
        let new = SortExec::new(order, sort.input().clone())
            .with_preserve_partitioning(sort.preserve_partitioning());
        return Ok(Arc::new(new.with_fetch(sort.fetch())));
    }
    if let Some(merge) = node.downcast_ref::<SortPreservingMergeExec>()
        && let Some(order) = with_equal_zeros_in_sort(merge.expr(), required, merge.input(), config)?
    {
        return Ok(Arc::new(
            SortPreservingMergeExec::new(order, merge.input().clone()).with_fetch(merge.fetch()),
        ));
    }
    Ok(node)
}

/// Returns `None` if no key has to change. The last key never does, because equal rows may come in any order.
fn with_equal_zeros_in_sort(
    order: &LexOrdering,
    required: usize,
    input: &Plan,
    config: &ConfigOptions,
) -> Result<Option<LexOrdering>> {
    let (schema, mut keys, mut is_changed) = (input.schema(), order.to_vec(), false);
    for key in keys.iter_mut().take(order.len() - 1).skip(required) {
        let is_float = key.expr.data_type(&schema)?.is_floating();
        if !is_float || under_one_zero(&key.expr).is_some() || is_ranking(&key.expr, input) {
            continue;
        }
        let (value, config) = (vec![key.expr.clone()], Arc::new(config.clone()));
        key.expr = Arc::new(ScalarFunctionExpr::try_new(one_zero_function(), value, &schema, config)?);
        is_changed = true;
    }
    Ok(LexOrdering::new(keys).filter(|_| is_changed))
}
