//! Keeps the sorts of subqueries whose order can be observed although no operator above requires it: in a branch of `UNION ALL`, and
//! below set-returning functions and calls with effects, as in `FROM (SELECT nextval('s'), id FROM t ORDER BY id) s`.
//! DataFusion would remove them.

use crate::effects::keeping_order;
use crate::expressions::effects::calls;
use crate::operators::rounds::may_vary;
use crate::plan_nodes::{Expression, Plan, Role, role};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use quiver_functions::{Effect, is_collected};
use std::sync::Arc;

/// Wraps the rule that removes sorts. A later rule removes the marks that this one adds.
#[derive(Debug)]
pub(crate) struct KeepObservedSorts(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for KeepObservedSorts {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        self.0.optimize(marked(plan, true, config)?, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// A plan with a mark on each sort that has to stay. `is_observed` says whether the order of its rows can show in the result.
fn marked(plan: Plan, is_observed: bool, config: &ConfigOptions) -> Result<Plan> {
    let has_effects = |value: &Expression| calls(value, Effect::Changes) && may_vary(value);
    let projection = plan.downcast_ref::<ProjectionExec>();
    let has_effects = projection.is_some_and(|it| it.expr().iter().any(|it| has_effects(&it.expr)));
    let is_observed = has_effects || is_observed && passes_on_order(&plan);
    let loses_sorts = has_effects || role(&plan) == Role::Unites || plan.is::<UnnestExec>();
    let of_input = |input: &Plan| {
        let input = marked(input.clone(), is_observed, config)?;
        if is_observed && loses_sorts && has_whole_sort(&input) {
            keeping_order(input, config)
        } else {
            Ok(input)
        }
    };
    let inputs = plan.children().into_iter().map(of_input).collect::<Result<_>>()?;
    replace_children_if_necessary(plan, inputs)
}

/// Whether an operator's result can depend on the order of its input.
fn passes_on_order(plan: &Plan) -> bool {
    match plan.downcast_ref::<AggregateExec>() {
        Some(groups) => {
            groups.aggr_expr().iter().any(|it| is_collected(it.fun().name()) && it.order_bys().is_empty())
        }
        None => !plan.is::<SortExec>(),
    }
}

/// A sort with a limit stays anyway.
fn has_whole_sort(plan: &Plan) -> bool {
    match role(plan) {
        Role::Projects | Role::Filters => has_whole_sort(plan.children()[0]),
        role => role == Role::Sorts && plan.fetch().is_none(),
    }
}
