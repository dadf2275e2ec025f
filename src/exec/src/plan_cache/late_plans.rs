//! The plans of the queries that an operator needs only in some executions. Each is made when it is first needed, and then reused.

use super::slots::with_values;
use super::{ReusablePlan, Reuse, Slot, can_run_again};
use crate::effects::locking_run::LatePlans;
use crate::logical_passes::optimized;
use crate::operators::rounds::has_effects;
use crate::plan_nodes::Plan;
use crate::recursion::rows_in_task;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::expr::Placeholder;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quiver_base::batch_bytes;
use std::collections::HashMap;
use std::sync::Arc;

/// The plans of one operator.
#[derive(Debug)]
pub(crate) struct CachedLatePlans {
    /// It has no statement, because the plans outlive it.
    state: SessionState,
    /// The plans that are not running.
    idle: Mutex<HashMap<usize, ReusablePlan>>,
}

impl CachedLatePlans {
    pub(crate) fn new(state: SessionState) -> CachedLatePlans {
        CachedLatePlans { state, idle: Mutex::default() }
    }
}

impl LatePlans for CachedLatePlans {
    fn rows<'a>(
        &'a self,
        key: usize,
        query: &'a LogicalPlan,
        parameters: Vec<(Placeholder, ScalarValue)>,
        task: Arc<TaskContext>,
    ) -> BoxFuture<'a, Result<Vec<RecordBatch>>> {
        Box::pin(async move {
            let value = |slot: &Slot| {
                let is_it = |it: &Placeholder| it.id == slot.id && it.field.as_ref() == Some(&slot.field);
                parameters.iter().find(|(it, _)| is_it(it)).map(|(_, value)| value.clone())
            };
            let idle = self.idle.lock().remove(&key);
            let plan = match idle {
                Some(idle) => idle,
                None => {
                    let mut state = self.state.clone();
                    *state.config_mut() = task.session_config().clone();
                    let query = optimized(&state, query)?;
                    let Ok(plan) = ReusablePlan::of(&state, query.clone(), &value).await else {
                        // A LIMIT needs the value of its parameter to be planned.
                        let (names, values): (Vec<_>, Vec<_>) =
                            parameters.into_iter().map(|(it, value)| (it.id, value)).unzip();
                        let plan = state
                            .query_planner()
                            .create_physical_plan(&with_values(query, &names, &values)?, &state)
                            .await?;
                        return collected(plan, task).await;
                    };
                    plan
                }
            };
            plan.fill(plan.parameters.iter().map(|slot| value(slot).unwrap_or(ScalarValue::Null)).collect());
            let inline = if has_effects(&plan.plan) { None } else { rows_in_task(&plan.plan, &task, None)? };
            let rows = match inline {
                Some(rows) => rows,
                None => collected(plan.restarted()?, task).await?,
            };
            plan.forget_values();
            if can_run_again(&plan.plan, Reuse::ForEachStatement, &mut Vec::new()) {
                self.idle.lock().insert(key, plan);
            }
            Ok(rows)
        })
    }
}

/// All rows of a plan, unless they exceed the memory limit.
async fn collected(plan: Plan, task: Arc<TaskContext>) -> Result<Vec<RecordBatch>> {
    let memory = MemoryConsumer::new("rows to lock").register(task.memory_pool());
    let (mut stream, mut rows) = (crate::spill::execute(plan, task)?, Vec::new());
    while let Some(batch) = stream.try_next().await? {
        memory.try_grow(batch_bytes(&batch))?;
        rows.push(batch);
    }
    Ok(rows)
}
