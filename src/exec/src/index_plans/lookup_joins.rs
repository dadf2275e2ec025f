//! Lets a hash join look rows up. If its build side has few keys, an index or a unique key finds the matching rows of the probe
//! side, and the rest of that table is not read.

use crate::expressions::columns::{ScanColumn, substitute};
use crate::expressions::lists::widens;
use crate::index_plans::first_rows::with_first_rows;
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::scan::CollectionScanExec;
use crate::scan::join_keys::{JoinKeys, unique_key};
use crate::workarounds::join_input_order::UnorderedExec;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column, DynamicFilterPhysicalExpr, lit};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use quiver_base::ColumnId;
use quiver_cluster::{Index, Table};
use quiver_storage::LookupKind;
use std::sync::Arc;

/// Lets the joins of a plan say their keys to scans that have an index for them.
#[derive(Debug)]
pub(crate) struct JoinsByIndex;

impl PhysicalOptimizerRule for JoinsByIndex {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        with_sort_bounds(with_join_keys(with_first_rows(plan)?)?)
    }

    fn name(&self) -> &str {
        "joins_by_index"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Lets a plan's hash joins pass their keys to scans with an index for them. A plan that runs again needs this anew: its joins
/// have lost their links to the scans.
pub(crate) fn with_join_keys(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let changed = plan.transform_up(|node| {
        let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
        let keys = join.on().iter().map(|(_, key)| key.clone());
        let filter = Arc::new(DynamicFilterPhysicalExpr::new(keys.clone().collect(), lit(true)));
        let by_key = |(place, key)| confined(join.right(), key, place, &filter).transpose();
        let Some(probe) = keys.enumerate().find_map(by_key).transpose()? else {
            return Ok(Transformed::no(node));
        };
        let join = join.builder().with_new_children(vec![join.left().clone(), probe])?.build()?;
        Ok(Transformed::yes(Arc::new(join.with_dynamic_filter_expr(filter)?) as Arc<dyn ExecutionPlan>))
    });
    Ok(changed?.data)
}

/// A plan whose scan takes a join's keys; `None` if no scan is below that has an index for them.
fn confined(
    plan: &Arc<dyn ExecutionPlan>,
    key: Arc<dyn PhysicalExpr>,
    place: usize,
    filter: &Arc<DynamicFilterPhysicalExpr>,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let Some(of) = scan.over_table(key) else { return Ok(None) };
        // An int that refers to a bigint is compared as one.
        let is_widened = |cast: &&CastExpr| {
            cast.expr().data_type(&scan.table_schema).is_ok_and(|ty| widens(&ty, cast.cast_type()))
        };
        let of = of.downcast_ref().filter(is_widened).map_or(&of, CastExpr::expr).clone();
        let finds = match of.downcast_ref::<Column>().map(|column| scan.table_columns[column.index()]) {
            Some(ScanColumn::Stored(id)) => has_index(&scan.table, id),
            Some(_) => false,
            None => scan.is_indexed(&of),
        };
        let takes = scan.lookup.is_none() && scan.limit().is_none() && finds;
        let keys = JoinKeys { of, place, filter: filter.clone() };
        return Ok(takes.then(|| Arc::new(scan.clone().with_join_keys(keys)) as Arc<dyn ExecutionPlan>));
    }
    let key = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => {
            let outputs: Vec<_> =
                projection.expr().iter().map(|output| (output.expr.clone(), output.alias.clone())).collect();
            substitute(key, &outputs)?
        }
        None => key,
    };
    // Groups with other keys have no partner, so that their rows are not needed.
    let aggregate =
        plan.downcast_ref::<AggregateExec>().filter(|aggregate| aggregate.group_expr().is_single());
    let key = match (aggregate, key.downcast_ref::<Column>()) {
        (None, _) => key,
        (Some(aggregate), Some(column)) => match aggregate.group_expr().expr().get(column.index()) {
            Some((group, _)) => group.clone(),
            None => return Ok(None),
        },
        (Some(_), None) => return Ok(None),
    };
    // Operators that hand each row on by itself.
    let is_filter = plan.downcast_ref::<FilterExec>().is_some_and(|filter| filter.projection().is_none());
    let passes = plan.is::<ProjectionExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<CooperativeExec>()
        || plan.is::<UnorderedExec>()
        || aggregate.is_some();
    match plan.children().as_slice() {
        [input] if passes || is_filter => match confined(input, key, place, filter)? {
            Some(input) => replace_children_if_necessary(plan.clone(), vec![input]).map(Some),
            None => Ok(None),
        },
        _ => Ok(None),
    }
}

fn has_index(table: &Table, column: ColumnId) -> bool {
    let finds = |index: &Index| {
        let first = index.columns.first();
        let is_first = first.is_some_and(|key| key.column == column && key.expression.is_none());
        is_first && index.lookup() == Some(LookupKind::Values)
    };
    unique_key(table, column).is_some() || table.indexes.iter().any(finds)
}
