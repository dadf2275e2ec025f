//! Hides the literals that make a column constant below an outer join, grouping sets or a union. DataFusion assumes that the
//! column is also constant above, and drops it from sorts, although rows are padded with NULL or another branch has other values.

use arrow::datatypes::{FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::JoinType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_expr::utils::{collect_columns, conjunction, split_conjunction};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use std::fmt;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// The rule that hides these literals. It runs before any rule that depends on orders.
#[derive(Debug)]
pub(crate) struct HidePaddedConstants;

impl PhysicalOptimizerRule for HidePaddedConstants {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        hidden(plan, false).data()
    }

    fn name(&self) -> &str {
        "HidePaddedConstants"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn hidden(plan: Plan, is_padded: bool) -> Result<Transformed<Plan>> {
    let kind = plan.downcast_ref::<HashJoinExec>().map(|join| *join.join_type());
    let kind = kind.or_else(|| plan.downcast_ref::<NestedLoopJoinExec>().map(|join| *join.join_type()));
    let has_sets = plan.downcast_ref::<AggregateExec>().is_some_and(|it| !it.group_expr().is_single());
    // A window fails if the sort by its constant partition key has been dropped.
    let is_window = plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>();
    let (hides_all, mut side) = (plan.is::<UnionExec>() || has_sets || is_window, 0);
    let plan = plan.map_children(|child| {
        let pads = matches!(
            (kind, side),
            (Some(JoinType::Full), _) | (Some(JoinType::Right), 0) | (Some(JoinType::Left), 1)
        );
        side += 1;
        hidden(child, is_padded || hides_all || pads)
    })?;
    if is_padded { plan.transform_data(with_hidden_literals) } else { Ok(plan) }
}

fn hide(expr: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let hide_one = |part: Arc<dyn PhysicalExpr>| {
        Ok(match part.downcast_ref::<Literal>() {
            Some(literal) => Transformed::yes(Arc::new(HiddenLiteral(literal.clone())) as _),
            None => Transformed::no(part),
        })
    };
    expr.clone().transform_up(hide_one).data()
}

/// Hides the literal of `column = literal`. Functions keep their literals, because some of them depend on seeing those.
fn hide_equal(part: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let is_equality = part.downcast_ref::<BinaryExpr>().is_some_and(|it| *it.op() == Operator::Eq);
    if !is_equality {
        return Ok(part.clone());
    }
    let hide_side = |side: Arc<dyn PhysicalExpr>| match side.is::<Literal>() {
        true => hide(&side).map(Transformed::yes),
        false => Ok(Transformed::no(side)),
    };
    part.clone().map_children(hide_side).data()
}

fn with_hidden_literals(plan: Plan) -> Result<Transformed<Plan>> {
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let parts = split_conjunction(filter.predicate());
        let hidden = parts.iter().copied().map(hide_equal).collect::<Result<Vec<_>>>()?;
        if hidden.iter().zip(parts).all(|(hidden, part)| Arc::ptr_eq(hidden, part)) {
            return Ok(Transformed::no(plan));
        }
        let filter = FilterExecBuilder::from(filter).with_predicate(conjunction(hidden)).build()?;
        return Ok(Transformed::yes(Arc::new(filter)));
    }
    let is_constant = |output: &ProjectionExpr| collect_columns(&output.expr).is_empty();
    let Some(list) = plan.downcast_ref::<ProjectionExec>().filter(|list| list.expr().iter().any(is_constant))
    else {
        return Ok(Transformed::no(plan));
    };
    let mut outputs = list.expr().to_vec();
    for output in outputs.iter_mut().filter(|output| is_constant(output)) {
        output.expr = hide(&output.expr)?;
    }
    let list = ProjectionExec::try_new_with_schema_metadata(outputs, list.input().clone(), &plan.schema())?;
    Ok(Transformed::yes(Arc::new(list)))
}

/// A literal that DataFusion does not recognise as constant.
#[derive(Debug, PartialEq, Eq, Hash)]
struct HiddenLiteral(Literal);

impl fmt::Display for HiddenLiteral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PhysicalExpr for HiddenLiteral {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.0.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.0.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}
