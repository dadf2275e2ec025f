//! Computes `count(DISTINCT x)` beside other aggregates by grouping twice. DataFusion would keep a hash set for each group, which
//! cannot spill, and for texts takes kilobytes even for one value. Its own rule serves only one distinct argument beside `sum`, `min` and
//! `max`. The hash set is faster, so it stays if its values fit in memory, unless there are groups of texts.
//!
//! `SELECT g, count(DISTINCT a), count(DISTINCT b), avg(x) … GROUP BY g` first groups by the sets `(g, a)`, `(g, b)` and `(g)`. A second
//! aggregate counts the values of `a` and of `b`, which are NULL outside of their own sets, and takes the average from the last set.
//! Each set costs a look-up for each row, so one distinct argument beside counts and extremes is grouped by `(g, a)` alone, and the second
//! aggregate combines the results of those groups.

use super::input_sizes::exceeds_memory;
use crate::expressions::subqueries::has_subquery;
use arrow::datatypes::DataType;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, GroupingSet};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, cast, lit, when};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Aggregates whose state is small, so that computing them for every set costs little. Only `count` is not NULL without rows.
const SMALL_AGGREGATES: [&str; 8] = ["avg", "bool_and", "bool_or", "count", "max", "min", "sum", "total"];
/// Aggregates whose results for the parts of a group give that for the whole.
const COMBINABLE: [&str; 5] = ["bool_and", "bool_or", "count", "max", "min"];
/// The number of a grouping set has a bit for each key.
const KEYS_MAX: usize = 32;
/// The names of the columns between the steps begin with this.
const PREFIX: &str = "__distinct_";

/// The rule for groups of texts. [`for_large_inputs`] handles the other cases, because a rule does not know the sizes of tables.
#[derive(Debug)]
pub(crate) struct DistinctCounts;

impl OptimizerRule for DistinctCounts {
    fn name(&self) -> &str {
        "distinct_counts"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        rewritten(plan, |aggregate, _, ty| !aggregate.group_expr.is_empty() && is_long(ty))
    }
}

/// Rewrites the aggregates of an optimised plan whose distinct values may not fit in memory.
pub(crate) fn for_large_inputs(state: &SessionState, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_large = |aggregate: &Aggregate, value: &Expr, ty: &DataType| {
        (is_long(ty) || ty.is_primitive() && !ty.is_floating())
            && exceeds_memory(state, &aggregate.input, value, ty).unwrap_or(is_long(ty))
    };
    plan.transform_up_with_subqueries(|node| rewritten(node, is_large))
}

/// Rewrites an aggregate if the argument of one of its distinct counts, with its type, `is_wanted`.
fn rewritten(
    plan: LogicalPlan,
    is_wanted: impl Fn(&Aggregate, &Expr, &DataType) -> bool,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    let is_wanted = |call: &&AggregateFunction| {
        let (value, schema) = (&call.params.args[0], aggregate.input.schema());
        call.params.distinct && value.get_type(schema).is_ok_and(|ty| is_wanted(aggregate, value, &ty))
    };
    match supported_calls(aggregate).filter(|calls| calls.iter().any(is_wanted)) {
        Some(calls) => in_two_steps(aggregate, &calls).map(Transformed::yes),
        None => Ok(Transformed::no(plan)),
    }
}

/// The calls of an aggregate, if it can be rewritten.
fn supported_calls(aggregate: &Aggregate) -> Option<Vec<&AggregateFunction>> {
    let (keys, schema) = (&aggregate.group_expr, aggregate.input.schema());
    let calls = aggregate.aggr_expr.iter().map(as_call).collect::<Option<Vec<_>>>()?;
    let is_supported = |call: &&AggregateFunction| {
        let name = call.func.name();
        let is_known = if call.params.distinct { name == "count" } else { SMALL_AGGREGATES.contains(&name) };
        is_known && call.params.args.len() == 1 && call.params.order_by.is_empty()
    };
    let is_plain =
        |expr: &Expr| !expr.is_volatile() && !has_subquery(expr) && !matches!(expr, Expr::GroupingSet(_));
    let applies = calls.iter().all(is_supported)
        && calls.iter().any(|call| call.params.distinct)
        && keys.len() + calls.len() <= KEYS_MAX
        && keys.iter().chain(&aggregate.aggr_expr).all(is_plain)
        && !schema.fields().iter().any(|field| field.name().starts_with(PREFIX));
    applies.then_some(calls)
}

fn as_call(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => as_call(&alias.expr),
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

/// Whether DataFusion lacks a compact set for values of a type.
fn is_long(ty: &DataType) -> bool {
    use DataType::{Binary, FixedSizeBinary, LargeBinary, Utf8, Utf8View};
    matches!(ty, Utf8 | Utf8View | Binary | LargeBinary | FixedSizeBinary(_))
}

fn column(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

fn in_two_steps(aggregate: &Aggregate, calls: &[&AggregateFunction]) -> Result<LogicalPlan> {
    let name = |kind: &str, at: usize| format!("{PREFIX}{kind}_{at}");
    let mut inputs: Vec<Expr> = aggregate.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut keys = Vec::new();
    for (at, key) in aggregate.group_expr.iter().enumerate() {
        inputs.push(key.clone().unalias().alias(name("key", at)));
        keys.push(column(&name("key", at)));
    }
    let distinct_count = calls.iter().filter(|call| call.params.distinct).count();
    let combines = distinct_count == 1 && calls.iter().all(|call| COMBINABLE.contains(&call.func.name()));
    // The keys of the query come first, so the set that has only those lacks the keys of the lowest bits.
    let set_number = cast(column(Aggregate::INTERNAL_GROUPING_ID), DataType::UInt64);
    let is_whole_group = set_number.eq(lit((1u64 << distinct_count) - 1));
    let (mut sets, mut first, mut second, mut results) = (Vec::new(), Vec::new(), Vec::new(), keys.clone());
    for (at, call) in calls.iter().enumerate() {
        let (value, result) = (name("value", at), name("result", at));
        let (function, filter) = if call.params.distinct {
            let (argument, filter) = (call.params.args[0].clone(), call.params.filter.as_deref().cloned());
            let argument = filter.map_or(Ok(argument.clone()), |filter| when(filter, argument).end())?;
            inputs.push(argument.alias(&value));
            sets.push([keys.as_slice(), &[column(&value)]].concat());
            (count_udaf(), None)
        } else {
            first.push(Expr::AggregateFunction((*call).clone()).alias(&value));
            match (combines, call.func.name()) {
                (true, "count") => (sum_udaf(), None),
                (true, _) => (call.func.clone(), None),
                (false, _) => (first_value_udaf(), Some(Box::new(is_whole_group.clone()))),
            }
        };
        let outer =
            AggregateFunction::new_udf(function, vec![column(&value)], false, filter, Vec::new(), None);
        second.push(Expr::AggregateFunction(outer).alias(&result));
        results.push(match call.func.name() == "count" && !call.params.distinct {
            true => when(column(&result).is_null(), lit(0_i64)).otherwise(column(&result))?,
            false => column(&result),
        });
    }
    sets.extend((!first.is_empty() && !combines).then(|| keys.clone()));
    let inputs = LogicalPlan::Projection(Projection::try_new(inputs, aggregate.input.clone())?);
    let sets =
        if combines { sets.concat() } else { vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets))] };
    let first = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(inputs), sets, first)?);
    let second = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(first), keys, second)?);
    Ok(LogicalPlan::Projection(Projection::try_new(named_as(results, &aggregate.schema), Arc::new(second))?))
}

/// Gives expressions the names and the type labels of a schema's columns.
fn named_as(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let columns = exprs.into_iter().zip(schema.iter());
    let named = columns.map(|(expr, (table, field))| {
        let labels = (!field.metadata().is_empty()).then(|| FieldMetadata::from(field.as_ref()));
        expr.alias_qualified_with_metadata(table.cloned(), field.name(), labels)
    });
    named.collect()
}
