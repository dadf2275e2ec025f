//! Replaces a plan's placeholders with slots.

use super::Slot;
use crate::correlated::with_queries_of_rows;
use crate::expressions::params::{Param, Slots};
use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection, Union, Values};
use std::sync::Arc;

/// The plan with a slot for each placeholder.
pub(super) fn with_slots(
    plan: LogicalPlan,
    slots: &Arc<Slots>,
    wanted: &mut Vec<Slot>,
) -> Result<LogicalPlan> {
    with_slots_beside(plan, &[], slots, wanted)
}

/// The plan with a slot for each placeholder except those in `rows`, which take the values of the rows for which a part of the plan runs.
fn with_slots_beside(
    plan: LogicalPlan,
    rows: &[String],
    slots: &Arc<Slots>,
    wanted: &mut Vec<Slot>,
) -> Result<LogicalPlan> {
    let changed = plan.transform_up_with_subqueries(|node| {
        let node = with_queries_of_rows(node, &mut |query, own| {
            with_slots_beside(query, &[rows, own].concat(), slots, wanted)
        })?;
        let names = NamePreserver::new(&node);
        let changed = node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| match expr {
                Expr::Placeholder(Placeholder { id, field: Some(field) }) if !rows.contains(&id) => {
                    Ok(Transformed::yes(slot(id, field, slots, wanted)))
                }
                other => Ok(Transformed::no(other)),
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })?;
        match changed.data {
            LogicalPlan::Values(values) if changed.transformed => {
                computed_in_each_run(values).map(Transformed::yes)
            }
            node => Ok(Transformed::new_transformed(node, changed.transformed)),
        }
    })?;
    Ok(changed.data)
}

/// VALUES as a union of single rows: DataFusion works a list of values out when it plans it.
fn computed_in_each_run(values: Values) -> Result<LogicalPlan> {
    let nothing = Arc::new(LogicalPlanBuilder::empty(true).build()?);
    let row = |row: Vec<Expr>| {
        let named =
            row.into_iter().zip(values.schema.fields()).map(|(value, field)| value.alias(field.name()));
        let row = Projection::try_new_with_schema(named.collect(), nothing.clone(), values.schema.clone())?;
        Ok(Arc::new(LogicalPlan::Projection(row)))
    };
    let mut inputs = values.values.into_iter().map(row).collect::<Result<Vec<_>>>()?;
    Ok(match inputs.len() {
        1 => Arc::unwrap_or_clone(inputs.remove(0)),
        _ => LogicalPlan::Union(Union { inputs, schema: values.schema }),
    })
}

fn slot(id: String, field: FieldRef, slots: &Arc<Slots>, wanted: &mut Vec<Slot>) -> Expr {
    let found = wanted.iter().position(|slot| slot.id == id && slot.field == field);
    let place = found.unwrap_or_else(|| {
        wanted.push(Slot { id: id.clone(), field: field.clone() });
        wanted.len() - 1
    });
    Param::call(id, place, field, slots.clone())
}
