//! Hides what is known about the order of an input from a join or grouping sets that would draw false conclusions from it.
//!
//! DataFusion assumes that a column which is constant on the padded side of an outer join, such as the result of `max(x)`, is
//! also constant above the join. It appends the order of a join's build side to that of its probe side, which holds only if
//! the probe side has no ties. And it assumes that two equal columns stay equal above grouping sets, which may pad only one
//! of them. In each case it then leaves out a sort that is needed.

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, internal_err};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    SendableRecordBatchStream,
};
use std::fmt;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// The rule that hides such orders. It runs after the sides of joins are chosen, and before sorts are placed.
#[derive(Debug)]
pub(crate) struct HideFalseOrders;

impl PhysicalOptimizerRule for HideFalseOrders {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(with_hidden_orders).data()
    }

    fn name(&self) -> &str {
        "hide_false_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn with_hidden_orders(plan: Plan) -> Result<Transformed<Plan>> {
    let kind = plan.downcast_ref::<HashJoinExec>().map(|join| *join.join_type());
    let kind = kind.or_else(|| plan.downcast_ref::<NestedLoopJoinExec>().map(|join| *join.join_type()));
    // Grouping sets pad their keys with NULL, too.
    let has_sets = plan.downcast_ref::<AggregateExec>().is_some_and(|it| !it.group_expr().is_single());
    if kind.is_none() && !has_sets {
        return Ok(Transformed::no(plan));
    }
    let appends_order = matches!(kind, Some(JoinType::Inner | JoinType::Right))
        && plan.children().into_iter().all(may_be_sorted);
    let mut sides = 0..;
    plan.map_children(|input| {
        let is_build_side = sides.next() == Some(0);
        let is_padded = match kind {
            Some(JoinType::Left) => !is_build_side,
            Some(JoinType::Right) => is_build_side,
            Some(other) => other == JoinType::Full,
            None => true,
        };
        let has_constants = || !input.equivalence_properties().constants().is_empty();
        let has_equalities = || !input.equivalence_properties().eq_group().is_empty();
        let misleads = is_build_side && appends_order
            || is_padded && has_constants()
            || has_sets && (has_equalities() || may_be_sorted(&input));
        Ok(match misleads {
            true => Transformed::yes(UnorderedExec::lasting(input)),
            false => Transformed::no(input),
        })
    })
}

/// Whether a plan's rows are sorted, or may be once the sorts for its windows have been added.
fn may_be_sorted(plan: &Plan) -> bool {
    let is_window = |node: &Plan| Ok(node.is::<WindowAggExec>() || node.is::<BoundedWindowAggExec>());
    plan.output_ordering().is_some() || plan.exists(is_window).unwrap_or(true)
}

/// Returns the rows of its input, and promises no order, constant or equality.
#[derive(Debug)]
pub(crate) struct UnorderedExec {
    input: Plan,
    /// Whether the operator is needed during one rule only. Otherwise it must stay, because a sort checks its input's order
    /// again at run time.
    is_removable: bool,
    properties: Arc<PlanProperties>,
}

impl UnorderedExec {
    /// An operator that the calling rule removes again.
    pub(crate) fn while_planning(input: Plan) -> Plan {
        UnorderedExec::over(input, true)
    }

    /// An operator that stays in its plan.
    pub(crate) fn lasting(input: Plan) -> Plan {
        UnorderedExec::over(input, false)
    }

    /// The plan without the operators that were made by [`Self::while_planning`].
    pub(crate) fn removed_from(plan: Plan) -> Result<Plan> {
        let remove = |node: Plan| match node.downcast_ref::<UnorderedExec>() {
            Some(it) if it.is_removable => Ok(Transformed::yes(it.input.clone())),
            _ => Ok(Transformed::no(node)),
        };
        plan.transform_up(remove).data()
    }

    fn over(input: Plan, is_removable: bool) -> Plan {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        Arc::new(UnorderedExec { input, is_removable, properties })
    }
}

impl DisplayAs for UnorderedExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for UnorderedExec {
    fn name(&self) -> &str {
        "UnorderedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        match <[Plan; 1]>::try_from(children) {
            Ok([input]) => Ok(UnorderedExec::over(input, self.is_removable)),
            Err(_) => internal_err!("UnorderedExec has one child"),
        }
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, task)
    }
}
