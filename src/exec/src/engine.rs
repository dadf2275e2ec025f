//! The query engine, which plans and executes statements. Each process has one.

use crate::bm25::{Scorers, is_bm25_score};
use crate::context::QueryContext;
use crate::context::{BATCH_ROWS, Statement};
use crate::logical_passes::late_columns::fetched_late;
use crate::logical_passes::shared_columns::without_unread_columns;
use crate::memory::BudgetPool;
use crate::operators::cancel;
use crate::optimizer::interruptible::Interruptible;
use crate::optimizer::physical_passes::PhysicalRules;
use crate::optimizer::query_planner::EngineQueryPlanner;
use crate::optimizer::rules;
use crate::plan_cache::shared::SharedPlans;
use crate::plan_nodes::Plan;
use crate::search::with_bound_scores;
use crate::settings::RuleSet;
use crate::short_circuit::lowered_expr;
use crate::simplify::Simplifier;
use crate::spill;
use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::execution::{FunctionRegistry, SendableRecordBatchStream, TaskContext};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::SessionConfig;
use quiver_base::{Error, MemoryBudget, Result};
use quiver_functions::{paced, pgvector};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The allowance for cached plans is the memory limit divided by this number.
const PLAN_ALLOWANCE_DIVISOR: usize = 16;

/// DataFusion with our rules, operators, functions and memory limit.
#[derive(Clone)]
pub struct Engine {
    /// The session state that each statement copies before adding its context. It has no function registry, because every
    /// statement would copy those maps.
    template: Arc<SessionState>,
    /// The same without the optional rules.
    basic_template: Arc<SessionState>,
    /// A state with the same rules and options, and with all functions registered.
    functions: Arc<SessionState>,
    /// The pool of the statements that have temporary files. The templates have another one on the same budget.
    pool: Arc<BudgetPool>,
    shared_plans: Arc<SharedPlans>,
    plan_allowance: Arc<MemoryBudget>,
}

quiver_base::opaque_debug!(Engine);

impl Engine {
    /// Creates an engine whose queries reserve their memory from `memory`.
    pub fn new(memory: Arc<MemoryBudget>) -> Result<Arc<Engine>> {
        let plan_allowance = MemoryBudget::new(memory.limit_bytes() / PLAN_ALLOWANCE_DIVISOR);
        Engine::build(memory, plan_allowance)
    }

    /// Creates an engine for another budget, such as one with quotas. It shares the allowance for plans with this engine.
    pub fn with_memory(&self, memory: Arc<MemoryBudget>) -> Result<Arc<Engine>> {
        Engine::build(memory, self.plan_allowance.clone())
    }

    fn build(memory: Arc<MemoryBudget>, plan_allowance: Arc<MemoryBudget>) -> Result<Arc<Engine>> {
        cancel::hand_on_interrupts();
        let paced = paced(&memory, pgvector::sized::all(&memory));
        let memory_limit_bytes = memory.limit_bytes();
        let runtime = runtime(Arc::new(BudgetPool::new(memory.clone(), false)))?;
        let pool = Arc::new(BudgetPool::new(memory, true));
        let [template, basic_template] = [RuleSet::All, RuleSet::Basic].map(|set| {
            SessionStateBuilder::new()
                .with_config(config())
                .with_runtime_env(runtime.clone())
                // The rule for DISTINCT ON looks this function up by name.
                .with_aggregate_functions(vec![first_value_udaf()])
                .with_analyzer_rules(
                    rules::analysis().into_iter().map(|rule| Arc::new(Interruptible(rule)) as _).collect(),
                )
                .with_optimizer_rules(
                    rules::logical(set).into_iter().map(|rule| Arc::new(Interruptible(rule)) as _).collect(),
                )
                .with_physical_optimizer_rules(vec![Arc::new(PhysicalRules(rules::physical(
                    set,
                    memory_limit_bytes,
                )))])
                .with_query_planner(Arc::new(EngineQueryPlanner(set)))
                .build()
        });
        let mut functions =
            SessionStateBuilder::new_from_existing(template.clone()).with_default_features().build();
        for function in
            pgvector::extension_functions().into_iter().chain([pgvector::vector_view()]).chain(paced)
        {
            functions.register_udf(function).map_err(from_datafusion)?;
        }
        let builtin: Vec<_> = functions.aggregate_functions().values().cloned().collect();
        for function in pgvector::aggregate_functions(&builtin) {
            functions.register_udaf(function).map_err(from_datafusion)?;
        }
        let [template, basic_template, functions] = [template, basic_template, functions].map(Arc::new);
        let shared_plans = Arc::default();
        Ok(Arc::new(Engine { template, basic_template, functions, pool, shared_plans, plan_allowance }))
    }

    /// The memory for the plans that sessions cache beyond their base size. It is separate from the server's budget, because only its
    /// own session can evict a plan, and a cache must not make a query fail.
    pub fn plan_allowance(&self) -> &Arc<MemoryBudget> {
        &self.plan_allowance
    }

    /// The plans that all sessions share.
    pub fn shared_plans(&self) -> &SharedPlans {
        &self.shared_plans
    }

    /// A session state for one statement: rules installed, `context` attached.
    pub fn state(&self, context: Arc<QueryContext>) -> SessionState {
        let mut state = SessionState::clone(match context.methods.rules {
            RuleSet::All => &self.template,
            RuleSet::Basic => &self.basic_template,
        });
        state.config_mut().set_extension(context);
        state.mark_start_execution();
        state
    }

    /// A session state without data, for planning and evaluating queries that read no table.
    pub fn bare_state(&self) -> SessionState {
        let mut state = SessionState::clone(&self.template);
        state.mark_start_execution();
        state
    }

    /// Optimises a logical plan and creates its physical plan.
    pub async fn plan(&self, state: &SessionState, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        let bound = self.with_scores(state, plan)?;
        if let Some((_, scorers)) = &bound {
            scorers.set_statement(state.config().get_extension::<QueryContext>());
        }
        let plan = bound.as_ref().map_or(plan, |(plan, _)| plan);
        let optimized = crate::logical_passes::optimize(state, plan).map_err(from_datafusion)?;
        let optimized = without_unread_columns(state, optimized).map_err(from_datafusion)?;
        let optimized = fetched_late(state, optimized).map_err(from_datafusion)?;
        state.query_planner().create_physical_plan(&optimized, state).await.map_err(from_datafusion)
    }

    /// Binds each `<@>` in the plan to an index. Also returns the scorers, which must be given a statement before they run.
    /// Returns `None` if the plan has no `<@>`.
    pub(crate) fn with_scores(
        &self,
        state: &SessionState,
        plan: &LogicalPlan,
    ) -> Result<Option<(LogicalPlan, Arc<Scorers>)>> {
        let compile = |expr: Expr, schema: &DFSchema| self.bind_expr(state, expr, schema).ok();
        with_bound_scores(plan, state, &compile).map_err(from_datafusion)
    }

    /// Makes the choices that hold for one run of a plan: its parts for the statement's query nodes, and the operators that may spill.
    pub fn for_one_run(
        &self,
        state: &SessionState,
        plan: Arc<dyn ExecutionPlan>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let Some(context) = state.config().get_extension::<QueryContext>() else { return Ok(plan) };
        self.fitted(plan, &context).map_err(from_datafusion)
    }

    /// See [`Engine::for_one_run`].
    pub(crate) fn fitted(&self, plan: Plan, context: &Arc<QueryContext>) -> datafusion::error::Result<Plan> {
        let plan = crate::distributed::spread(self, plan, context)?;
        Ok(spill::within_memory(plan, self.memory().spill_limit_bytes())?.data)
    }

    /// Runs a physical plan as one stream.
    pub fn run(
        &self,
        state: &SessionState,
        plan: Arc<dyn ExecutionPlan>,
    ) -> Result<SendableRecordBatchStream> {
        self.stream(plan, TaskContext::from(state)).map_err(from_datafusion)
    }

    /// Runs a plan with batches that suit the memory limit, and with the temporary files of its statement.
    pub(crate) fn stream(
        &self,
        plan: Plan,
        task: TaskContext,
    ) -> datafusion::error::Result<SendableRecordBatchStream> {
        let Some(context) = task.session_config().get_extension::<QueryContext>() else {
            return execute_stream(plan, Arc::new(task));
        };
        let task = match spill::fitted_config(task.session_config(), &plan, self.memory().spill_limit_bytes())
        {
            Some(config) => task.with_session_config(config),
            None => task,
        };
        // The runtime can outlive the statement within its shared results, so it must not keep the context.
        let (disk, inputs) = (context.view.disk().clone(), context.session_inputs.clone());
        let runtime = self.spilling_runtime(Box::new(move || inputs.temporary_files(&disk)))?;
        execute_stream(plan, Arc::new(task.with_runtime(runtime)))
    }

    /// A runtime whose operators spill to these files.
    pub(crate) fn spilling_runtime(
        &self,
        files: spill::files::Files,
    ) -> datafusion::error::Result<Arc<RuntimeEnv>> {
        let disk_manager = Arc::new(spill::files::disk_manager(files)?);
        Ok(Arc::new(RuntimeEnv {
            memory_pool: self.pool.clone(),
            disk_manager,
            ..RuntimeEnv::clone(self.runtime())
        }))
    }

    /// A state in which all functions are registered by name.
    pub fn functions(&self) -> &Arc<SessionState> {
        &self.functions
    }

    /// The budget behind the memory pool.
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.pool.budget
    }

    /// The runtime environment, whose memory pool all queries share.
    pub(crate) fn runtime(&self) -> &Arc<RuntimeEnv> {
        self.template.runtime_env()
    }

    /// The task context for running a cached plan. It leaves out the parts of the session state that only planning needs.
    pub(crate) fn task(&self, context: Arc<impl Statement + 'static>) -> TaskContext {
        let mut config = self.template.config().clone();
        config.set_extension(context);
        let (session, runtime) = (self.template.session_id().to_owned(), self.template.runtime_env().clone());
        TaskContext::new(
            None,
            session,
            config,
            Default::default(),
            Default::default(),
            Default::default(),
            Default::default(),
            runtime,
        )
    }

    /// Compiles an expression for batches of `schema`, for use in this statement and later ones. Types are coerced, and the
    /// expression is simplified as in a plan, because some functions, such as `coalesce`, cannot run before that step.
    pub fn bind_expr(
        &self,
        state: &SessionState,
        expr: Expr,
        schema: &DFSchema,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        if expr.exists(|part| Ok(is_bm25_score(part))).map_err(from_datafusion)? {
            return Err(Error::unsupported("the operator <@> outside of a query"));
        }
        let context = SimplifyContext::builder()
            .with_schema(Arc::new(schema.clone()))
            .with_config_options(state.config_options().clone())
            .with_query_execution_start_time(state.execution_props().query_execution_start_time)
            .build();
        let statement = state.config().get_extension::<QueryContext>();
        let rules = statement.map_or(RuleSet::All, |statement| statement.methods.rules);
        let expr = ExprSimplifier::new(context.clone()).coerce(expr, schema);
        let simplifier = Simplifier::new(context, rules).for_later_statements();
        let expr = expr.and_then(|expr| Ok(simplifier.simplify(expr)?.data));
        let expr = expr.and_then(|expr| lowered_expr(expr, schema, state.execution_props()));
        state.create_physical_expr(expr.map_err(from_datafusion)?, schema).map_err(from_datafusion)
    }
}

/// Evaluates expressions over a batch. Returns one array for each expression, as long as the batch.
pub fn evaluate(exprs: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| crate::scalar::one_row::evaluated(expr, batch).map_err(from_datafusion)).collect()
}

fn runtime(pool: Arc<BudgetPool>) -> Result<Arc<RuntimeEnv>> {
    let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
    RuntimeEnvBuilder::new()
        .with_memory_pool(pool)
        .with_disk_manager_builder(no_disk)
        .build_arc()
        .map_err(from_datafusion)
}

fn config() -> SessionConfig {
    let mut config = SessionConfig::new()
        .with_batch_size(BATCH_ROWS)
        .with_information_schema(false)
        // All statements would share the template's catalog. Tables are found through the caller's catalog instead.
        .with_create_default_catalog_and_schema(false);
    let options = config.options_mut();
    options.sql_parser.map_string_types_to_utf8view = false;
    options.sql_parser.parse_float_as_decimal = true;
    options.sql_parser.enable_ident_normalization = true;
    // PostgreSQL: NULLs are larger than everything else.
    options.sql_parser.default_null_ordering = "nulls_max".to_owned();
    // A query that reads a subquery, a view or a WITH query receives its rows in their sorted order.
    options.sql_parser.enable_subquery_sort_elimination = false;
    options.execution.collect_statistics = false;
    // The pool makes a sort spill while there is still room for its merge.
    options.execution.sort_spill_reservation_bytes = 0;
    // A few rows, such as those of a key lookup, are not worth one task per CPU.
    options.execution.use_row_number_estimates_to_optimize_partitioning = true;
    // Rows must keep their input order, because `INSERT … SELECT` numbers them in that order.
    options.optimizer.enable_round_robin_repartition = false;
    // The branches of a union have different column ids, and its logical and physical schemas keep different ones.
    options.execution.skip_physical_aggregate_schema_check = true;
    // Joins pass their keys to scans by themselves (`joins/index_join`).
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    // An interleaved union would lose the order of its branches.
    options.optimizer.prefer_existing_union = true;
    config
}
