//! Traces the keys of a sort down through the operators that process each row of one input independently.

use crate::expressions::columns::{outputs_of, shifted, substitute};
use crate::expressions::effects::calls;
use crate::operators::apply::LateralApplyExec;
use crate::plan_nodes::{Expression, LOCK_ROWS, Plan, SHARED_QUERY, has_expression};
use crate::short_circuit::all_inlined;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, StandardWindowExpr, WindowUDFExpr};
use quiver_functions::{Effect, Properties};

/// An operator each of whose rows stems from one row of the input that the first sort key reads.
pub(crate) struct Step<'a> {
    pub(crate) plan: &'a Plan,
    /// The number of that input.
    pub(crate) side: usize,
    /// The sort keys over that input, up to the first one that reads another.
    pub(crate) keys: Vec<Expression>,
    /// Whether every row of that input is in the result.
    pub(crate) keeps_rows: bool,
}

impl<'a> Step<'a> {
    pub(crate) fn of(plan: &'a Plan, keys: &[Expression]) -> Result<Option<Step<'a>>> {
        if let Some(outputs) = plan.downcast_ref::<ProjectionExec>().map(outputs_of) {
            let keys = keys.iter().map(|key| substitute(key.clone(), &outputs)).collect::<Result<_>>()?;
            return Ok(Some(Step { plan, side: 0, keys, keeps_rows: true }));
        }
        if let Some(unnest) = plan.downcast_ref::<UnnestExec>() {
            let keeps_positions = unnest.struct_column_indices().is_empty()
                && plan.schema().fields().len() == unnest.input().schema().fields().len();
            let is_item =
                |at| unnest.list_column_indices().iter().any(|list| list.index_in_input_schema == at);
            return Ok(Step::in_place(plan, keys, false, is_item).filter(|_| keeps_positions));
        }
        if let Some(window) = plan.downcast_ref().filter(|window| only_identifies_rows(window)) {
            return Ok(Step::in_place(plan, keys, true, |at| at >= window.input().schema().fields().len()));
        }
        // Filters and joins get projections of their own only from a later rule.
        let kind = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            (!join.contains_projection()).then(|| *join.join_type())
        } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
            (!join.contains_projection()).then(|| *join.join_type())
        } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            filter.projection().is_none().then_some(JoinType::LeftSemi)
        } else if plan.is::<LateralApplyExec>() {
            Some(JoinType::LeftSemi)
        } else {
            plan.is::<CrossJoinExec>().then_some(JoinType::Inner)
        };
        let Some(kind) = kind.filter(|_| plan.fetch().is_none()) else { return Ok(None) };
        if matches!(kind, JoinType::RightSemi | JoinType::RightAnti) {
            return Ok(Some(Step { plan, side: 1, keys: keys.to_vec(), keeps_rows: false }));
        }
        let left = plan.children()[0].schema().fields().len();
        let is_of = |key: &Expression, side| {
            collect_columns(key).iter().all(|it| usize::from(it.index() >= left) == side)
        };
        let side = usize::from(keys.first().map_or(kind == JoinType::Right, |first| !is_of(first, 0)));
        let keeps_rows = match (kind, side) {
            _ if keys.first().is_some_and(|first| !is_of(first, side)) => return Ok(None),
            (JoinType::Left | JoinType::LeftMark, 0) | (JoinType::Right, 1) => true,
            (JoinType::Inner, _) | (JoinType::LeftSemi | JoinType::LeftAnti, 0) => false,
            _ => return Ok(None),
        };
        let keys =
            keys.iter().take_while(|key| is_of(key, side)).map(|key| shifted(key, |at| at - side * left));
        Ok(Some(Step { plan, side, keys: keys.collect::<Result<_>>()?, keeps_rows }))
    }

    /// The step of an operator that keeps the positions of its input's columns, and replaces or adds those that are `is_new`.
    fn in_place(
        plan: &'a Plan,
        keys: &[Expression],
        keeps_rows: bool,
        is_new: impl Fn(usize) -> bool,
    ) -> Option<Step<'a>> {
        let is_of_input = |key: &&Expression| !collect_columns(key).iter().any(|it| is_new(it.index()));
        let below: Vec<Expression> = keys.iter().take_while(is_of_input).cloned().collect();
        (keys.is_empty() || !below.is_empty()).then_some(Step { plan, side: 0, keys: below, keeps_rows })
    }

    /// The input that the keys read.
    pub(crate) fn input(&self) -> &'a Plan {
        self.plan.children()[self.side]
    }

    /// The operator over another plan for that input.
    pub(crate) fn over(&self, input: Plan) -> Result<Plan> {
        let mut inputs: Vec<Plan> = self.plan.children().into_iter().cloned().collect();
        inputs[self.side] = input;
        replace_children_if_necessary(self.plan.clone(), inputs)
    }
}

/// Whether a window gives each row a number whose value does not matter.
fn only_identifies_rows(window: &BoundedWindowAggExec) -> bool {
    window.window_expr().iter().all(|call| {
        let call = call.as_any().downcast_ref::<StandardWindowExpr>();
        let call = call.and_then(|it| it.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>());
        call.is_some_and(|it| it.fun().aliases().iter().any(|alias| alias == Properties::ROW_IDENTITY))
    })
}

/// Whether a plan may give other rows, or have effects, when it runs again.
pub(crate) fn has_volatile(plan: &Plan) -> bool {
    has_call(plan, is_volatile)
}

/// Whether a plan gives the same rows, without any effects, when it runs again in the same statement.
pub(crate) fn is_repeatable(plan: &Plan) -> bool {
    !has_call(plan, may_vary)
}

/// Whether an expression may give another value, or have effects, when it is computed again in the same statement.
pub(crate) fn may_vary(expr: &Expression) -> bool {
    let varies = |part: &Expression| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        Ok(call.map_or_else(|| part.is_volatile_node(), |call| Properties::varies_in_statement(call.fun())))
    };
    is_volatile(expr) && all_inlined(expr.clone()).and_then(|it| it.exists(varies)).unwrap_or(true)
}

/// Whether a plan may have effects. It must not run inline then, because the inline executor may give up halfway.
pub(crate) fn has_effects(plan: &Plan) -> bool {
    has_call(plan, |expr| calls(expr, Effect::Changes))
}

/// Whether a plan has other effects than row locks. Taking a lock again changes nothing, so an attempt at such a plan may be given up.
pub(crate) fn has_effects_beyond_locks(plan: &Plan) -> bool {
    let has_one = |node: &Plan| {
        Ok(node.downcast_ref().is_some_and(LateralApplyExec::is_volatile)
            || has_expression(node, |expr| calls(expr, Effect::Changes)))
    };
    plan.exists(has_one).unwrap_or(true)
}

/// Whether an expression of a plan meets a test, or the plan locks rows or runs a volatile subquery for each row. A
/// shared query does not count, because it runs only once.
fn has_call(plan: &Plan, test: fn(&Expression) -> bool) -> bool {
    let calls = |node: &Plan| {
        if node.name() == SHARED_QUERY {
            return Ok(TreeNodeRecursion::Jump);
        }
        let mut found =
            node.name() == LOCK_ROWS || node.downcast_ref().is_some_and(LateralApplyExec::is_volatile);
        node.apply_expressions(&mut |expr| {
            found |= test(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    matches!(plan.apply(calls), Ok(TreeNodeRecursion::Stop) | Err(_))
}
