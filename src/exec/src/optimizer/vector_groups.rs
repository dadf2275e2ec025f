//! Groups vectors by a key of bytes. DataFusion would take the two zeros for different elements, and would encode each element as a row
//! of its own, which takes thirty times as long. This is a physical rule so that searches, which are planned earlier, still see the
//! vectors among the keys.

use crate::plan_nodes::{Expression, Plan};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::SqlType;
use quiver_functions::{group_value, vector_key};
use std::sync::Arc;

/// The rule. It runs while the two stages of an aggregate are still adjacent.
#[derive(Debug)]
pub(crate) struct VectorGroupsByKey;

impl PhysicalOptimizerRule for VectorGroupsByKey {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|node| Ok(by_keys(&node, config)?.map_or(Transformed::no(node), Transformed::yes)))
            .data()
    }

    fn name(&self) -> &str {
        "vector_groups_by_key"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The aggregate with a key in place of each vector, and with the first vector of each group as a further value.
fn by_keys(plan: &Plan, config: &ConfigOptions) -> Result<Option<Plan>> {
    let Some(last) = plan.downcast_ref::<AggregateExec>() else { return Ok(None) };
    let first = last.input().downcast_ref::<AggregateExec>().filter(|first| {
        matches!(last.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned)
            && *first.mode() == AggregateMode::Partial
            && first.group_expr().is_single()
            && first.limit_options().is_none()
    });
    let Some(first) = first else { return Ok(None) };
    let (schema, mut keys) = (first.input().schema(), first.group_expr().expr().to_vec());
    let (mut calls, mut filters) = (first.aggr_expr().to_vec(), first.filter_expr().to_vec());
    // The column of the new aggregate that each column of the result comes from.
    let mut sources: Vec<usize> = (0..keys.len() + calls.len()).collect();
    let key_count = keys.len();
    for (at, (key, name)) in keys.iter_mut().enumerate() {
        let ty = SqlType::of_field(&*key.return_field(&schema)?);
        if matches!(ty, Some(SqlType::Vector(_) | SqlType::Halfvec(_))) && !is_volatile(key) {
            sources[at] = key_count + calls.len();
            let value = AggregateExprBuilder::new(group_value(), vec![key.clone()]).schema(schema.clone());
            calls.push(Arc::new(value.alias(name.clone()).build()?));
            filters.push(None);
            let options = Arc::new(config.clone());
            *key = Arc::new(ScalarFunctionExpr::try_new(vector_key(), vec![key.clone()], &schema, options)?);
            *name = format!("key of {name}");
        }
    }
    if calls.len() == first.aggr_expr().len() {
        return Ok(None);
    }
    let (keys, input) = (PhysicalGroupBy::new_single(keys), first.input().clone());
    let first =
        AggregateExec::try_new(AggregateMode::Partial, keys, calls, filters.clone(), input, schema.clone())?;
    let (keys, calls) = (first.group_expr().as_final(), first.aggr_expr().to_vec());
    let grouped: Plan =
        Arc::new(AggregateExec::try_new(*last.mode(), keys, calls, filters, Arc::new(first), schema)?);
    let (own, wanted) = (grouped.schema(), plan.schema());
    let columns = sources.into_iter().zip(wanted.fields()).map(|(at, field)| {
        (Arc::new(Column::new(own.field(at).name(), at)) as Expression, field.name().clone())
    });
    Ok(Some(Arc::new(ProjectionExec::try_new(columns, grouped.clone())?)))
}
