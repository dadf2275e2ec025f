//! Chooses further keys for the top-k sorts above a search. Such a sort orders equal rows differently for each k, so that pages would
//! overlap among duplicates, and `rrf` and joins produce many equal keys too.
//!
//! The logical optimizer repeats a sort below an outer join, a subquery or a window. All of these sorts must break ties in the same
//! way, so they begin with the columns that all of them have.

use super::keys::sorts_by;
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan, windows_of};
use arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::sync::Arc;

/// Top-k sorts by the same first key, from the top down, each with the columns that all of them have.
pub(super) struct RepeatedSorts(Vec<(Plan, Vec<Expression>)>);

impl RepeatedSorts {
    /// Returns `None` unless `plan` is a top-k sort that is repeated below it.
    pub(super) fn starting_at(plan: &Plan) -> Result<Option<RepeatedSorts>> {
        let Some(key) = top_k(plan).map(|sort| &sort.expr().first().expr) else { return Ok(None) };
        let sorts = traced(plan, vec![key.clone()])?;
        let mut sorts: Vec<_> = sorts.into_iter().map(|(sort, _)| (sort, Vec::new())).collect();
        if sorts.len() < 2 {
            return Ok(None);
        }
        for column in plain_columns(plan) {
            let below = traced(plan, vec![key.clone(), column])?.into_iter();
            // A computed value could fail on a row that the limit cuts off.
            let columns: Vec<Expression> =
                below.filter_map(|(_, keys)| keys.get(1).filter(|it| it.is::<Column>()).cloned()).collect();
            if columns.len() == sorts.len() {
                sorts.iter_mut().zip(columns).for_each(|((_, shared), column)| shared.push(column));
            }
        }
        Ok(Some(RepeatedSorts(sorts)))
    }

    /// The shared columns of `plan`, if it is one of the sorts.
    pub(super) fn shared_columns(&self, plan: &Plan) -> Option<&[Expression]> {
        self.0.iter().find(|(sort, _)| Arc::ptr_eq(sort, plan)).map(|(_, shared)| shared.as_slice())
    }
}

/// The sort over another input. Its own keys are followed by the `shared` columns, and then by all others.
pub(super) fn with_total_order(sort: &SortExec, input: Plan, k: usize, shared: &[Expression]) -> Plan {
    let mut order = sort.expr().clone();
    order.extend(shared.iter().cloned().chain(plain_columns(&input)).map(PhysicalSortExpr::new_default));
    Arc::new(SortExec::new(order, input).with_fetch(Some(k)))
}

/// The columns that are cheap to compare, which are all but dense vectors, arrays and records.
fn plain_columns(plan: &Plan) -> Vec<Expression> {
    let is_plain = |ty: &DataType| !ty.is_nested() && !ty.is_null();
    let schema = plan.schema();
    let plain = schema.fields().iter().enumerate().filter(|(_, field)| is_plain(field.data_type()));
    plain.map(|(at, field)| Arc::new(Column::new(field.name(), at)) as Expression).collect()
}

fn top_k(plan: &Plan) -> Option<&SortExec> {
    plan.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_some())
}

/// Follows `keys` down a plan. Returns the top-k sorts by the first key, each with the keys that reach it.
fn traced(mut plan: &Plan, mut keys: Vec<Expression>) -> Result<Vec<(Plan, Vec<Expression>)>> {
    let mut sorts = Vec::new();
    while let Some(first) = keys.first() {
        match top_k(plan) {
            Some(sort) if sorts_by(sort, first)? => sorts.push((plan.clone(), keys.clone())),
            Some(_) => break,
            None => {}
        }
        if plan.is::<SortExec>() || windows_of(plan).is_some() {
            plan = plan.children()[0];
            let width = plan.schema().fields().len();
            let reads_input = |key: &Expression| collect_columns(key).iter().all(|it| it.index() < width);
            keys = keys.into_iter().take_while(reads_input).collect();
        } else if let Some(step) = Step::of(plan, &keys)? {
            (plan, keys) = (step.input(), step.keys);
        } else {
            break;
        }
    }
    Ok(sorts)
}
