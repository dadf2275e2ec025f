//! Generic plans: physical plans whose parameters are read from slots that are filled before each execution. A plan qualifies
//! only if its operators keep no state between executions, or drop it when they are reset. The cache of statement texts is in the
//! crate `sql`.

pub(crate) mod inner_query;
pub(crate) mod late_plans;
pub(crate) mod read_ahead;
mod reusable;
mod slots;

use crate::plan_nodes::{Node, Role, role};
use reusable::ReusablePlan;
pub use slots::Slot;

use crate::bm25::Scorers;
use crate::context::Statement;
use crate::correlated::optimized;
use crate::expressions::distances::is_distance_function;
use crate::expressions::lists::OneOf;
use crate::inline::{self, Run};
use crate::operators::apply::LateralApplyExec;
use crate::recursion::short_recursion;
use crate::scalar::one_row::projected;
use crate::scan::CollectionScanExec;
use crate::scan::PARALLEL_SCAN_ROWS_MIN;
use crate::scan::indexed_expressions::{computed, partial};
use crate::scan::partitions::rough_rows;
use crate::search::SearchExec;
use crate::{Engine, MergeJoins, QueryContext};
use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use quiver_base::{Error, Result};
use quiver_catalog::Table;
use quiver_storage::{Indexed, TableLayout};
use quiver_types::from_datafusion;

use std::sync::{Arc, OnceLock};

/// The largest row of constants that a plan keeps, in bytes: sessions keep many plans.
const CONSTANT_BYTES_MAX: usize = 16 << 10;

/// The reusable plan of a statement, with the conditions under which it stays a good plan.
#[derive(Debug)]
pub struct GenericPlan {
    reusable: ReusablePlan,
    /// The projection that was at the top of the plan. Its operator would make metrics for each expression in each run, which takes
    /// longer than evaluating it.
    projection: Option<Arc<ProjectionExec>>,
    /// The only row of a query that reads nothing and has no slots, once it was asked for, if it is small.
    constant: OnceLock<RecordBatch>,
    /// What its BM25 scores read their statistics through, if it has any.
    scorers: Option<Arc<Scorers>>,
    scanned: Vec<Scanned>,
    /// Which side of a join is kept in memory was chosen by the tables' sizes.
    joins: bool,
    /// When the session that planned it wanted merge joins.
    merge_joins: MergeJoins,
    /// Of which a scan may have as many.
    tasks: usize,
}

/// A table that is scanned, and what of its size the plan depends on.
#[derive(Debug)]
struct Scanned {
    table: Arc<Table>,
    /// By several tasks: small ones are not.
    in_parallel: bool,
    rows: u64,
}

impl GenericPlan {
    /// Whether the plan is still the one that would be made now, for all that is in the tables.
    pub fn fits(&self, context: &QueryContext) -> Result<bool> {
        if self.joins && context.merge_joins() != self.merge_joins {
            return Ok(false);
        }
        for scanned in &self.scanned {
            let rows = rough_rows(context, &scanned.table)?;
            let is_other_size = self.joins && !is_like(rows, scanned.rows);
            let in_parallel = self.tasks > 1 && rows >= PARALLEL_SCAN_ROWS_MIN;
            if is_other_size || scanned.in_parallel != in_parallel {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether it is a row of expressions over nothing, as of `SELECT 1`: see [`Self::row`].
    pub fn reads_nothing(&self) -> bool {
        self.projection.is_some() && self.scorers.is_none() && self.reusable.plan.is::<PlaceholderRowExec>()
    }

    /// Gives up the values of the last run, which may be long lists, and its snapshots.
    pub fn forget_values(&self) {
        self.reusable.fill(Vec::new());
        if let Some(scorers) = &self.scorers {
            scorers.set_statement(None);
        }
    }

    /// All rows of a run, projected.
    fn project(&self, rows: Vec<RecordBatch>) -> Result<Rows> {
        let Some(projection) = &self.projection else { return Ok(Rows::Batches(rows)) };
        let rows = rows.iter().map(|batch| projected(projection, batch)).collect::<DfResult<_>>();
        rows.map(Rows::Batches).map_err(from_datafusion)
    }

    /// The only row of a plan that reads nothing; one value a slot.
    pub fn row(&self, values: Vec<ScalarValue>) -> Result<RecordBatch> {
        if let Some(row) = self.constant.get() {
            return Ok(row.clone());
        }
        let has_slots = !values.is_empty();
        self.reusable.fill(values);
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        let nothing = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one)?;
        let projection = self.projection.as_ref().ok_or_else(|| Error::internal("a plan of nothing"))?;
        let row = projected(projection, &nothing).map_err(from_datafusion)?;
        if !has_slots && row.get_array_memory_size() <= CONSTANT_BYTES_MAX {
            // One run at a time: nobody else has set it.
            let _ = self.constant.set(row.clone());
        }
        Ok(row)
    }
}

impl Engine {
    /// Plans a query whose types are settled and whose placeholders say theirs. With the plan come the slots to fill, in order. `expected`: the value of
    /// a slot in the next run. `None`: plans of its kind are made for each run.
    pub async fn plan_generic(
        &self,
        state: &SessionState,
        plan: &LogicalPlan,
        expected: &(dyn Fn(&Slot) -> Option<ScalarValue> + Sync),
    ) -> Result<Option<(GenericPlan, Vec<Slot>)>> {
        let (bound, scorers) = self.with_scores(state, plan)?.unzip();
        let optimized = optimized(state, bound.as_ref().unwrap_or(plan)).map_err(from_datafusion)?;
        if optimized.exists(|node| Ok(parameters_may_remove(node))).map_err(from_datafusion)? {
            return Ok(None);
        }
        let mut reusable = ReusablePlan::of(state, optimized, expected).await.map_err(from_datafusion)?;
        let plan = reusable.plan.clone();
        let mut scans = Vec::new();
        if !can_run_again(&plan, &mut scans) {
            return Ok(None);
        }
        let context = state.config().get_extension::<QueryContext>();
        let context = context.ok_or_else(|| Error::internal("a statement without its context"))?;
        let scanned = |(table, in_parallel): (Arc<Table>, bool)| {
            let rows = rough_rows(context.as_ref(), &table)?;
            // The tasks of a partitioned table were chosen by its pruned size, which `fits` does not know.
            let is_large = state.config().target_partitions() > 1 && rows >= PARALLEL_SCAN_ROWS_MIN;
            let in_parallel = if table.is_partitioned() { is_large } else { in_parallel };
            Ok(Scanned { rows, table, in_parallel })
        };
        let scanned = scans.into_iter().map(scanned).collect::<Result<_>>()?;
        let joins = plan.exists(|node| Ok(role(node) == Role::Joins)).map_err(from_datafusion)?;
        let projection = plan.downcast_ref::<ProjectionExec>().cloned().map(Arc::new);
        reusable.plan = projection.as_ref().map_or(plan, |projection| projection.input().clone());
        let wanted = reusable.parameters.clone();
        let constant = OnceLock::new();
        let tasks = state.config().target_partitions();
        let merge_joins = context.merge_joins();
        Ok(Some((
            GenericPlan { reusable, projection, constant, scorers, scanned, joins, merge_joins, tasks },
            wanted,
        )))
    }

    /// Runs a plan for a statement; one value a slot.
    pub fn run_generic(
        &self,
        generic: &GenericPlan,
        context: Arc<QueryContext>,
        values: Vec<ScalarValue>,
    ) -> Result<Rows> {
        generic.reusable.fill(values);
        if let Some(scorers) = &generic.scorers {
            scorers.set_statement(Some(context.clone()));
        }
        let run = Run {
            others: short_recursion,
            loops: None,
            context: &context,
            memory: &self.runtime().memory_pool,
            task: &|| Arc::new(self.task(context.clone())),
        };
        let rows = inline::rows(&generic.reusable.plan, &run);
        if let Some(rows) = rows.map_err(from_datafusion)? {
            return generic.project(rows);
        }
        let plan = generic.reusable.restarted().map_err(from_datafusion)?;
        let plan = self.fitted(plan, &context).map_err(from_datafusion)?;
        let rows = self.stream(plan, self.task(context)).map_err(from_datafusion)?;
        let Some(projection) = generic.projection.clone() else { return Ok(Rows::Stream(rows)) };
        let (schema, rows) = (projection.schema(), rows.map(move |batch| projected(&projection, &batch?)));
        Ok(Rows::Stream(Box::pin(RecordBatchStreamAdapter::new(schema, rows))))
    }
}

/// Rows of a result.
pub enum Rows {
    /// All of them.
    Batches(Vec<RecordBatch>),
    /// As a plan that runs gives them.
    Stream(SendableRecordBatchStream),
}

/// Whether a join of tables of one size is planned as one of those of the other.
fn is_like(rows: u64, planned: u64) -> bool {
    /// Below it any plan is quick.
    const SMALL_ROWS: u64 = 1_000;
    rows.max(planned) <= SMALL_ROWS
        || (rows <= planned.saturating_mul(2) && planned <= rows.saturating_mul(2))
}

/// Whether a filter on parameters alone discards the result of an aggregate, as in the branch of a UNION that has another tag. A generic
/// plan would compute the aggregate first.
fn parameters_may_remove(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    let is_of_parameters = |part: &Expr| {
        !part.any_column_refs()
            && part.exists(|it| Ok(matches!(it, Expr::Placeholder(_)))).unwrap_or_default()
    };
    split_conjunction(&filter.predicate).into_iter().any(is_of_parameters)
        && filter.input.exists(|it| Ok(matches!(it, LogicalPlan::Aggregate(_)))).unwrap_or_default()
}

/// Whether a plan can run twice once its state is reset, and what it scans.
fn can_run_again(plan: &Arc<dyn ExecutionPlan>, scanned: &mut Vec<(Arc<Table>, bool)>) -> bool {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        if scan.lookup.is_none() {
            scanned.push((scan.table.clone(), scan.partitions() > 1));
        }
        return true;
    }
    if let Some(search) = plan.downcast_ref::<SearchExec>() {
        // A parameter's value says whether a partial index has the rows.
        let children = search.children();
        return search.layout().is_none_or(|layout| !has_partial_index(layout))
            && !search.has_partial_text_index()
            && children.into_iter().all(|child| can_run_again(child, scanned));
    }
    Node::of(plan).is_reusable
        && !sorts_distances(plan)
        && !asks_lists(plan)
        && plan.children().into_iter().all(|child| can_run_again(child, scanned))
}

/// Whether the nearest rows are sought by a sort alone: with the values of a run there may be a search for them.
fn sorts_distances(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let is_search = |node: &Arc<dyn ExecutionPlan>| {
        node.is::<SearchExec>() || node.downcast_ref().is_some_and(LateralApplyExec::searches)
    };
    let searches = || plan.exists(|node| Ok(is_search(node))).unwrap_or_default();
    plan.downcast_ref::<SortExec>().is_some_and(|sort| sort.fetch().is_some())
        && measures(plan)
        && !searches()
}

/// Whether an operator compares rows with a list that a run gives: planned for the run, it makes a set of it once. Scans do so by themselves.
fn asks_lists(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let mut found = false;
    let visited = plan.apply_expressions(&mut |expr| {
        found |= expr
            .exists(|expr| Ok(OneOf::of(expr).is_some_and(|(_, list)| collect_columns(list).is_empty())))?;
        Ok(TreeNodeRecursion::Continue)
    });
    found || visited.is_err()
}

fn measures(plan: &Arc<dyn ExecutionPlan>) -> bool {
    // A search has been found there; a bound on a distance is no order.
    if plan.is::<SearchExec>() || plan.is::<CollectionScanExec>() {
        return false;
    }
    let mut found = false;
    let is_measure = |expr: &Arc<dyn PhysicalExpr>| {
        Ok(expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| is_distance_function(call.fun())))
    };
    let visited = plan.apply_expressions(&mut |expr| {
        found |= expr.exists(is_measure)?;
        Ok(TreeNodeRecursion::Continue)
    });
    found || visited.is_err() || plan.children().into_iter().any(measures)
}

fn has_partial_index(layout: &TableLayout) -> bool {
    layout.vector_indexes.iter().any(|index| match &index.of {
        Indexed::Column { rows, .. } => rows.as_ref().is_some_and(|rows| partial(rows.as_ref()).is_some()),
        _ => computed(index).is_some_and(|computed| !computed.conjuncts.is_empty()),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
