//! Lets the joins above a search carry the distance of each row in place of its vector, if the vector serves only to compute that
//! distance again. The search then fetches no vectors, and the joins copy none.

use super::SearchExec;
use super::pattern::NearestOrder;
use crate::expressions::columns::{Output, outputs_of, same};
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan};
use datafusion::common::JoinSide;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use std::sync::Arc;

/// A plan with the same rows and columns, whose projections take distances from the searches below them where they can.
pub(super) fn with_carried_distances(plan: Plan) -> Result<Plan> {
    let carry = |node: Plan| {
        let better = node.downcast_ref().map(reading_distance).transpose()?.flatten();
        Ok(better.filter(|it| it.schema() == node.schema()).map_or(Transformed::no(node), Transformed::yes))
    };
    Ok(plan.transform_down(carry)?.data)
}

/// The column that a distance measures.
fn measured(distance: &Expression) -> Option<Column> {
    NearestOrder::of_call(distance, false)?.measured.downcast_ref().cloned()
}

fn reads(expr: &Expression, column: &Column) -> bool {
    collect_columns(expr).iter().any(|it| it.index() == column.index())
}

/// Rewrites a projection that uses a vector only for one distance.
fn reading_distance(projection: &ProjectionExec) -> Result<Option<Plan>> {
    let (mut found, mut outputs) = (None::<(Expression, Column)>, Vec::<Output>::new());
    let mut other_columns = Vec::new();
    for (expr, name) in outputs_of(projection) {
        let expr = expr.transform_down(|part| {
            if let Some(column) = measured(&part)
                && same(&found.get_or_insert_with(|| (part.clone(), column.clone())).0, &part)
            {
                return Ok(Transformed::new(Arc::new(column) as Expression, true, TreeNodeRecursion::Jump));
            }
            other_columns.extend(part.downcast_ref().map(Column::index));
            Ok(Transformed::no(part))
        })?;
        outputs.push((expr.data, name));
    }
    let Some((distance, _)) = found.filter(|(_, it)| !other_columns.contains(&it.index())) else {
        return Ok(None);
    };
    let Some(input) = carrying(projection.input(), &distance)? else { return Ok(None) };
    Ok(Some(Arc::new(ProjectionExec::try_new(outputs, input)?)))
}

/// The plan with a distance in the column that it measures. Returns `None` if an operator needs the vector itself.
fn carrying(plan: &Plan, distance: &Expression) -> Result<Option<Plan>> {
    if let Some((search, column)) = plan.downcast_ref::<SearchExec>().zip(measured(distance)) {
        return search.with_distance_at(column.index(), distance);
    }
    let Some(step) = Step::of(plan, std::slice::from_ref(distance))? else { return Ok(None) };
    let Some(column) = step.keys.first().and_then(measured) else { return Ok(None) };
    let outputs = plan.downcast_ref().map(outputs_of);
    let needs_vector = if let Some(outputs) = &outputs {
        outputs.iter().filter(|(expr, _)| reads(expr, &column)).count() > 1
    } else if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let side = [JoinSide::Left, JoinSide::Right][step.side];
        let mut tested = join.filter().into_iter().flat_map(|filter| filter.column_indices());
        tested.any(|it| it.side == side && it.index == column.index())
            || join.on().iter().any(|(left, right)| reads([left, right][step.side], &column))
    } else {
        plan.downcast_ref::<FilterExec>().is_none_or(|filter| reads(filter.predicate(), &column))
    };
    if needs_vector {
        return Ok(None);
    }
    let Some(input) = carrying(step.input(), &step.keys[0])? else { return Ok(None) };
    match outputs {
        // A projection keeps its types when it merely gets another input.
        Some(outputs) => Ok(Some(Arc::new(ProjectionExec::try_new(outputs, input)?))),
        None => step.over(input).map(Some),
    }
}
