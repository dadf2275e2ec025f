//! `ORDER BY distance LIMIT k` over a collection as a search. The rule recognises the shape in the physical plan:
//!
//! ```text
//! SortExec: [distance(column, constant) …] fetch=k      VectorTopKExec: k, query, filter, output expressions
//!   ProjectionExec, FilterExec, …                   =>
//!     CollectionScanExec: filter
//! ```
//!
//! Filters become part of the search, and projections are computed for the result rows only. The measured value may be an
//! expression if there is an index over it. A bound on the same distance needs no filter, because the nearest rows are the ones
//! within it. If more sort keys follow the distance, the sort stays, over the k nearest rows and all that tie with the last.
//!
//! | file | job |
//! |---|---|
//! | `branches.rs` | finds the tables to search below joins and UNION ALL |
//! | `pattern.rs`, `index_choice.rs`, `members.rs` | describe the search of one table |
//! | `exec.rs`, `run.rs`, `shards.rs` | run that search |
//! | `partitions.rs` | groups the partitions that the search has to read |
//! | `candidates.rs` | tests its filter on candidates, unless a bitmap is cheaper |

mod branches;
mod candidates;
mod cpu_time;
mod exec;
mod index_choice;
mod members;
mod metrics;
mod output;
mod partitions;
mod pattern;
mod run;
mod shards;

pub(crate) use exec::VectorTopKExec;
pub(crate) use pattern::Pipeline;

use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::search::shards::{Values, VectorSource, Wanted};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column, IsNullExpr};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use index_choice::choose;
use members::{expected_rows, reads_test};
use pattern::NearestOrder;
use run::Search;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct VectorTopK;

impl PhysicalOptimizerRule for VectorTopK {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| match rewrite(&plan)? {
            Some(better) => Ok(Transformed::yes(better)),
            None => Ok(Transformed::no(plan)),
        })
        .data()
    }

    fn name(&self) -> &str {
        "VectorTopK"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn rewrite(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(None) };
    let Some(k) = sort.fetch().filter(|k| *k > 0) else { return Ok(None) };
    if sort.preserve_partitioning() {
        return Ok(None);
    }
    let (first, ties) = (sort.expr().first(), sort.expr().len() > 1);
    let goal = Goal { options: first.options, wanted: Wanted { k, ties, results: k } };
    let Some(input) = branches::searched(sort.input(), &first.expr, goal)? else { return Ok(None) };
    Ok(Some(match input.downcast_ref::<VectorTopKExec>().filter(|_| !ties) {
        Some(search) => Arc::new(search.in_order(sort.expr().clone())),
        None => replace_children_if_necessary(plan.clone(), vec![input])?,
    }))
}

/// The rows that a sort with a limit asks for.
#[derive(Clone, Copy, Debug)]
struct Goal {
    /// Those of the first sort key.
    options: SortOptions,
    wanted: Wanted,
}

impl Goal {
    /// The search for the first rows of a pipeline with the output columns `schema`; `None` if `key` is no distance.
    fn search(
        self,
        pipeline: Pipeline,
        key: &Arc<dyn PhysicalExpr>,
        schema: SchemaRef,
    ) -> Result<Option<VectorTopKExec>> {
        let key = pipeline.over_table(key.clone())?;
        let Pipeline { scan, outputs, mut filters, members } = pipeline;
        let table = &scan.table_schema;
        // Storage cannot test `tableoid`, or any other column that it does not store.
        let is_hidden = |column: &Column| {
            scan.table_columns.get(column.index()).is_some_and(|it| !matches!(it, ScanColumn::Stored(_)))
        };
        if filters
            .iter()
            .chain(members.as_ref().map(|it| &it.key))
            .any(|it| collect_columns(it).iter().any(is_hidden))
        {
            return Ok(None);
        }
        let Some(mut order) = NearestOrder::of(&key, self.options.descending) else { return Ok(None) };
        // A join sees each value once, which is quicker than building a set of more values than there are rows to search.
        let has_too_many =
            members.as_ref().zip(expected_rows(&scan)).is_some_and(|(it, rows)| it.expected() > rows);
        if has_too_many || outputs.iter().map(|(expr, _)| expr).chain([&key]).any(|it| reads_test(it, table))
        {
            return Ok(None);
        }
        // A union casts a column that is nullable in only some of its branches.
        while let Some(cast) = order.measured.downcast_ref::<CastExpr>()
            && cast.expr().data_type(table)? == *cast.cast_type()
        {
            order.measured = cast.expr().clone();
        }
        // Conditions keep their order, so those from the subquery's test on wait for its values.
        let own = filters.iter().position(|filter| reads_test(filter, table)).unwrap_or(filters.len());
        let waiting = filters.split_off(own);
        let column = order.measured.downcast_ref::<Column>().map(Column::index);
        let stored = column.and_then(|column| match scan.table_columns[column] {
            ScanColumn::Stored(id) => Some(id),
            ScanColumn::Shard | ScanColumn::Row | ScanColumn::Table => None,
        });
        let index =
            scan.layout.as_ref().and_then(|layout| choose(&scan.table, layout, &order, stored, &filters));
        let computed = index.as_ref().and_then(|index| index.computed);
        let dim = match (computed, column.map(|column| table.field(column).data_type())) {
            (Some(of), _) => of.dim() as usize,
            (None, Some(DataType::FixedSizeList(item, dim))) if *item.data_type() == DataType::Float32 => {
                *dim as usize
            }
            (None, _) => return Ok(None),
        };
        let source = VectorSource {
            table: scan.table.clone(),
            table_schema: table.clone(),
            table_columns: scan.table_columns.clone(),
            owners: Vec::new(),
            column: column.filter(|_| computed.is_none()),
            index,
            metric: order.metric,
            dim,
            values: Values::of(computed, &order.measured.data_type(table)?),
        };
        let (within, filters): (Vec<_>, Vec<_>) = filters.into_iter().partition(|it| order.is_bounded_by(it));
        let predicate = |filters: Vec<Arc<dyn PhysicalExpr>>| {
            let all = conjunction_opt(filters);
            all.map(|all| Predicate::new(all, table, &scan.table_columns)).transpose()
        };
        // NULLs are within no bound.
        let null_filters = (self.options.nulls_first && within.is_empty()).then(|| {
            let is_null = Arc::new(IsNullExpr::new(order.measured.clone()));
            filters.iter().cloned().chain([is_null as Arc<dyn PhysicalExpr>]).collect()
        });
        let search = Search {
            query: order.query,
            wanted: self.wanted,
            predicate: predicate(filters)?,
            null_predicate: null_filters.map(predicate).transpose()?.flatten(),
            within: conjunction_opt(within),
            members: members.zip(conjunction_opt(waiting)),
            source,
        };
        VectorTopKExec::new(search, outputs, schema, &scan).map(Some)
    }
}

#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod tests;
