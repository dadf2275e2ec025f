//! Replaces the parameters of a logical plan with slots, or with their values if the plan is made for one execution.
//!
//! A subquery is planned while the plan around it is running, when the parameters of that plan already have values. DataFusion
//! evaluates some expressions while planning, such as the items of an IN list, and would keep those values for all later executions.
//! So the parameters that a subquery inherits get slots of its own plan, which are empty while it is planned.

use super::values::{computed_in_each_run, has_volatile_values};
use crate::correlated::with_queries_of_rows;
use crate::expressions::params::{Param, ParamReader, Slots};
use arrow::datatypes::FieldRef;
use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::sync::Arc;

/// A parameter with one specific type.
#[derive(Clone, Debug, PartialEq)]
pub struct Slot {
    /// The parameter's name, such as `$1`.
    pub id: String,
    /// The type that the parameter's context requires.
    pub field: FieldRef,
    /// Where the value comes from, if it is a parameter of the plan around this one.
    inherited: Option<ParamReader>,
}

impl Slot {
    /// The value for a subquery, whose own parameters have these names and values.
    pub(super) fn value_among(&self, names: &[String], values: &[ScalarValue]) -> Option<ScalarValue> {
        let own = || values.get(names.iter().position(|name| *name == self.id)?).cloned();
        self.inherited.as_ref().map(ParamReader::value).or_else(own)
    }

    fn constant_among(&self, names: &[String], values: &[ScalarValue]) -> Expr {
        let metadata = (!self.field.metadata().is_empty()).then(|| FieldMetadata::from(self.field.as_ref()));
        Expr::Literal(self.value_among(names, values).unwrap_or(ScalarValue::Null), metadata)
    }

    /// The parameter that an expression is, unless it is one of the placeholders in `kept`.
    fn of(expr: &Expr, kept: &[String]) -> Option<Slot> {
        match (expr, Param::of_call(expr)) {
            (Expr::Placeholder(Placeholder { id, field: Some(field) }), _) if !kept.contains(id) => {
                Some(Slot { id: id.clone(), field: field.clone(), inherited: None })
            }
            (_, Some(it)) => {
                Some(Slot { id: it.id().to_owned(), field: it.field().clone(), inherited: Some(it.reader()) })
            }
            _ => None,
        }
    }
}

/// The plan with a slot for each parameter, and the parameters in the order of their slots.
pub(super) fn with_slots(plan: LogicalPlan, slots: &Arc<Slots>) -> Result<(LogicalPlan, Vec<Slot>)> {
    let mut wanted: Vec<Slot> = Vec::new();
    let mut slot_for = |slot: Slot| {
        let place = wanted.iter().position(|known| *known == slot).unwrap_or_else(|| {
            wanted.push(slot.clone());
            wanted.len() - 1
        });
        Param::call(slot.id, place, slot.field, slots.clone())
    };
    let plan = substituted(plan, &[], &mut slot_for, computed_in_each_run)?;
    Ok((plan, wanted))
}

/// A subquery with constants for its parameters, of which its own have these names and values.
pub(super) fn with_values(
    plan: LogicalPlan,
    names: &[String],
    values: &[ScalarValue],
) -> Result<LogicalPlan> {
    substituted(plan, &[], &mut |slot| slot.constant_among(names, values), LogicalPlan::recompute_schema)
}

/// As [`with_values`], for one expression of the subquery.
pub(super) fn expression_with_values(expr: Expr, names: &[String], values: &[ScalarValue]) -> Result<Expr> {
    let constant = |part: Expr| match Slot::of(&part, &[]) {
        Some(slot) => Ok(Transformed::yes(slot.constant_among(names, values))),
        None => Ok(Transformed::no(part)),
    };
    expr.transform_up(constant).data()
}

/// Replaces each parameter except the placeholders in `kept`, which take the values of the rows for which a part of the plan runs.
/// `finish` is applied to each node that has changed, and to VALUES that call a volatile function.
fn substituted(
    plan: LogicalPlan,
    kept: &[String],
    replacement: &mut dyn FnMut(Slot) -> Expr,
    finish: fn(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let in_node = |node| {
        let in_query =
            &mut |query, own: &[String]| substituted(query, &[kept, own].concat(), replacement, finish);
        let node = with_queries_of_rows(node, in_query)?;
        let names = NamePreserver::new(&node);
        let changed = node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| match Slot::of(&expr, kept) {
                Some(slot) => Ok(Transformed::yes(replacement(slot))),
                None => Ok(Transformed::no(expr)),
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })?;
        match changed.transformed || has_volatile_values(&changed.data) {
            true => finish(changed.data).map(Transformed::yes),
            false => Ok(changed),
        }
    };
    plan.transform_up_with_subqueries(in_node).data()
}
