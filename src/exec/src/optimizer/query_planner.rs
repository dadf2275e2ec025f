//! Extends DataFusion's physical planner with the operators for lateral joins, row locks, system relations and short-circuit
//! evaluation.

use crate::context::statement;
use crate::correlated::LateralApply;
use crate::effects::lock_exec::LockRowsExec;
use crate::effects::lock_rows::LockRows;
use crate::effects::on_demand::for_cursor;
use crate::effects::shared_query::{SharedQuery, SharedQueryExec};
use crate::operators::apply::LateralApplyExec;
use crate::operators::fetch_columns::FetchColumns;
use crate::operators::work_table::WorkTable;
use crate::plan_cache::inner_query::Template;
use crate::plan_cache::late_plans::CachedLatePlans;
use crate::settings::RuleSet;
use crate::short_circuit::{lowered, with_fences};
use crate::simplify::with_evaluated_counts;
use crate::system::with_lookups;
use datafusion::catalog::Session;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::create_physical_expr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use datafusion::prelude::SessionConfig;
use futures::future::BoxFuture;
use quiver_base::Error;
use std::future::ready;
use std::sync::Arc;

/// DataFusion's physical planner, extended for Quiver's own nodes.
#[derive(Debug)]
pub(crate) struct EngineQueryPlanner(pub(crate) RuleSet);

// Both planners have the signatures that `async_trait` writes, and leave their work to plain functions, for the reason that
// `CollectionTable::scan` gives.
impl QueryPlanner for EngineQueryPlanner {
    fn create_physical_plan<'s: 'f, 'p: 'f, 'e: 'f, 'f>(
        &'s self,
        logical_plan: &'p LogicalPlan,
        session: &'e dyn Session,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>> {
        physical_plan(self.0, logical_plan, session)
    }
}

fn physical_plan<'a>(
    rules: RuleSet,
    logical_plan: &'a LogicalPlan,
    session: &'a dyn Session,
) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
    Box::pin(async move {
        let ours: Vec<Arc<dyn ExtensionPlanner + Send + Sync>> = vec![Arc::new(OwnNodes)];
        let planner = DefaultPhysicalPlanner::with_extension_planners(ours);
        let reduced =
            with_lookups(logical_plan, WorkTable::system_relation, rules, session.execution_props())?;
        let logical_plan = reduced.as_ref().unwrap_or(logical_plan);
        let fenced = with_fences(logical_plan)?;
        let logical_plan = fenced.as_ref().unwrap_or(logical_plan);
        let lowered = lowered(logical_plan, session.execution_props())?;
        let plan = lowered.as_ref().unwrap_or(logical_plan);
        let counted = with_evaluated_counts(plan, session.execution_props())?;
        let plan = counted.as_ref().unwrap_or(plan);
        let plan = planner.create_physical_plan(plan, session).await?;
        if statement(session.config()).is_some_and(|it| it.search().is_for_cursor) {
            for_cursor(plan)
        } else {
            Ok(plan)
        }
    })
}

/// Plans [`FetchColumns`], [`LateralApply`], [`LockRows`] and [`SharedQuery`].
#[derive(Debug)]
pub(crate) struct OwnNodes;

impl ExtensionPlanner for OwnNodes {
    fn plan_extension<'s: 'f, 'p: 'f, 'n: 'f, 'l: 'f, 'm: 'f, 'i: 'f, 'e: 'f, 'c: 'f, 'f>(
        &'s self,
        _planner: &'p dyn PhysicalPlanner,
        node: &'n dyn UserDefinedLogicalNode,
        _logical_inputs: &'l [&'m LogicalPlan],
        physical_inputs: &'i [Arc<dyn ExecutionPlan>],
        session: &'e dyn Session,
        context: &'c PhysicalPlanningContext,
    ) -> BoxFuture<'f, Result<Option<Arc<dyn ExecutionPlan>>>> {
        Box::pin(ready(own_operator(node, physical_inputs, session, context)))
    }
}

fn own_operator(
    node: &dyn UserDefinedLogicalNode,
    physical_inputs: &[Arc<dyn ExecutionPlan>],
    session: &dyn Session,
    context: &PhysicalPlanningContext,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(state) = session.as_any().downcast_ref::<SessionState>() else {
        return Err(quiver_types::to_datafusion(Error::internal("planned outside of a session")));
    };
    let (node, config) = (node.as_any(), state.config_options());
    if let Some(shared) = node.downcast_ref::<SharedQuery>() {
        return Ok(Some(Arc::new(SharedQueryExec::new(shared, physical_inputs[0].clone(), config)?)));
    }
    if let Some(fetch) = node.downcast_ref::<FetchColumns>() {
        return fetch.over(physical_inputs[0].clone()).map(Some);
    }
    if let Some(locks) = node.downcast_ref::<LockRows>() {
        let compile = |value: &Expr| {
            create_physical_expr(value, &DFSchema::empty(), session.execution_props(), context)
        };
        let plans = Arc::new(CachedLatePlans::new(without_context(state)));
        return Ok(Some(Arc::new(LockRowsExec::new(
            locks,
            physical_inputs[0].clone(),
            plans,
            config,
            compile,
        )?)));
    }
    let Some(apply) = node.downcast_ref::<LateralApply>() else { return Ok(None) };
    let over_outer =
        |expr: &Expr| create_physical_expr(expr, apply.outer.schema(), session.execution_props(), context);
    let bindings = apply.bindings.iter().map(over_outer).collect::<Result<_>>()?;
    let when = apply.when.as_ref().map(over_outer).transpose()?;
    let optimized = apply.optimized(|inner| crate::logical_passes::optimized_for_rows(state, inner))?;
    let exec = LateralApplyExec::new(
        physical_inputs[0].clone(),
        Arc::new(Template::new(&optimized, without_context(state))?),
        bindings,
        apply.gives,
        when,
        apply.schema.inner().clone(),
    );
    Ok(Some(Arc::new(exec)))
}

/// A copy of the state without the statement. An operator keeps it as long as the plan lives, but the statement's snapshots
/// must be released sooner.
fn without_context(state: &SessionState) -> SessionState {
    let mut state = state.clone();
    let options = state.config().options().clone();
    *state.config_mut() = SessionConfig::from(options.as_ref().clone());
    state
}
