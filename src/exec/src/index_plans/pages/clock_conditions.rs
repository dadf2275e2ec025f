//! A condition that is volatile only because it reads the clock may be tested twice. The complete sort that follows the rounds of an
//! index therefore gets a copy of it, so that polling a queue in which nothing is due does not sort the queue.

use crate::operators::rounds::SortedRoundsExec;
use crate::plan_nodes::{Expression, Plan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::utils::{conjunction_opt, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::replace_children_if_necessary;
use std::sync::Arc;

fn may_be_repeated(condition: &Expression) -> bool {
    let varies = |call: &ScalarFunctionExpr| {
        call.fun().signature().volatility == Volatility::Volatile && call.name() != "clock_timestamp"
    };
    !condition.exists(|part| Ok(part.downcast_ref().is_some_and(varies))).unwrap_or(true)
}

/// The plan with such conditions copied from each filter to the complete sort of the rounds below it.
pub(super) fn before_complete_sorts(plan: Plan) -> Result<Plan> {
    let copy = |node: Plan| {
        let Some(filter) = node.downcast_ref::<FilterExec>().filter(|it| it.input().is::<SortedRoundsExec>())
        else {
            return Ok(Transformed::no(node));
        };
        // A later condition may fail on the rows that an earlier one rejects.
        let leading = split_conjunction(filter.predicate()).into_iter().cloned().take_while(may_be_repeated);
        let Some(condition) = conjunction_opt(leading) else { return Ok(Transformed::no(node)) };
        let rounds = filter.input();
        let (first, complete) = (rounds.children()[0], rounds.children()[1]);
        let passing = Arc::new(FilterExec::try_new(condition, complete.children()[0].clone())?);
        let complete = replace_children_if_necessary(complete.clone(), vec![passing])?;
        let rounds = replace_children_if_necessary(rounds.clone(), vec![first.clone(), complete])?;
        replace_children_if_necessary(node, vec![rounds]).map(Transformed::yes)
    };
    plan.transform_up(copy).data()
}
