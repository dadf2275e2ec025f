//! Evaluates a select list with effects for the rows that an OFFSET skips, as PostgreSQL does. DataFusion moves the OFFSET below the
//! list, so `SELECT nextval('s') FROM t LIMIT 1 OFFSET 5` would return 1 instead of 6. It leaves an OFFSET without a LIMIT in its place.

use crate::expressions::effects::may_change;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{FetchType, Limit, LogicalPlan, SkipType, lit};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::{OptimizerConfig, OptimizerContext, OptimizerRule};
use std::sync::Arc;

/// The rule, in the place of DataFusion's.
#[derive(Debug, Default)]
pub(crate) struct OffsetsAboveEffects(PushDownLimit);

impl OptimizerRule for OffsetsAboveEffects {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let pushed = self.0.rewrite(plan, config)?;
        if pushed.transformed { pushed.map_data(with_offset_on_top) } else { Ok(pushed) }
    }
}

/// A limit whose counts have become known after the logical rules, split as those would have split it.
pub(crate) fn split_at_effects(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Limit(limit) = &plan else { return Ok(plan) };
    let has_effects = |node: &LogicalPlan| Ok(node.expressions().iter().any(may_change));
    if !matches!(limit.get_skip_type()?, SkipType::Literal(1..)) || !limit.input.exists(has_effects)? {
        return Ok(plan);
    }
    let (rule, config) = (OffsetsAboveEffects::default(), OptimizerContext::new());
    plan.transform_down(|node| rule.rewrite(node, &config)).data()
}

/// Takes back the OFFSET of a limit that has just moved below a select list with effects.
fn with_offset_on_top(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(list) = &plan else { return Ok(plan) };
    let LogicalPlan::Limit(limit) = list.input.as_ref() else { return Ok(plan) };
    let (SkipType::Literal(skip @ 1..), FetchType::Literal(Some(fetch))) =
        (limit.get_skip_type()?, limit.get_fetch_type()?)
    else {
        return Ok(plan);
    };
    if !list.expr.iter().any(may_change) {
        return Ok(plan);
    }
    let end = lit(i64::try_from(skip + fetch).unwrap_or(i64::MAX));
    let mut list = list.clone();
    let rows = Limit { skip: None, fetch: Some(Box::new(end)), input: limit.input.clone() };
    list.input = Arc::new(LogicalPlan::Limit(rows));
    let input = Arc::new(LogicalPlan::Projection(list));
    Ok(LogicalPlan::Limit(Limit { skip: limit.skip.clone(), fetch: None, input }))
}
