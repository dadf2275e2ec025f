//! The physical operator of [`LockRows`]. One execution of it is a [`LockingRun`].

use super::keeping_order;
use super::lock_order::LockOrder;
use super::lock_rows::LockRows;
use super::locking_run::{LatePlans, Locking, LockingRun, Target};
use crate::QueryContext;
use crate::context::{query_context, row_store};
use crate::plan_nodes::{Expression, Plan};
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties,
};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use quiver_base::LockWait;
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// Locks the rows of its input as they are pulled, and returns their newest versions.
#[derive(Clone, Debug)]
pub(crate) struct LockRowsExec {
    input: Plan,
    locking: Arc<Locking>,
    /// Whether the operators above may stop after any row.
    is_paced: bool,
    properties: Arc<PlanProperties>,
}

impl LockRowsExec {
    /// `compile` makes the expression that gives the value of a parameter.
    pub(crate) fn new(
        node: &LockRows,
        input: Plan,
        plans: Arc<dyn LatePlans>,
        config: &ConfigOptions,
        compile: impl Fn(&Expr) -> Result<Expression>,
    ) -> Result<LockRowsExec> {
        let (schema, Some(recheck)) = (node.input.schema(), node.recheck.clone()) else {
            return internal_err!("LockRows has not been prepared");
        };
        let mut targets = Vec::new();
        for leaf in recheck.leaves.iter() {
            let Some((table, at)) = &leaf.locked else { continue };
            let scan = node.scans[*at].clone();
            targets.push(Target {
                table: table.clone(),
                place: [schema.index_of_column(&leaf.columns[0])?, schema.index_of_column(&leaf.columns[1])?],
                key: leaf.columns[2..].iter().map(|it| schema.index_of_column(it)).collect::<Result<_>>()?,
                only_where: scan.only_where.as_ref().map(|it| schema.index_of_column(it)).transpose()?,
                scan,
            });
        }
        let parameters = node.parameters.iter().map(|(name, value)| Ok((name.clone(), compile(value)?)));
        let locking = Locking {
            targets,
            schema: schema.clone(),
            is_outermost: node.reader.is_outermost,
            wanted: node.wanted,
            rounds: node.rounds.clone(),
            recheck,
            recheck_plan: OnceLock::new(),
            parameters: parameters.collect::<Result<_>>()?,
            plans,
        };
        Ok(LockRowsExec::over(keeping_order(input, config)?, Arc::new(locking)))
    }

    /// An updated row keeps its place although its values are new, so the operator promises nothing about order and equal columns.
    fn over(input: Plan, locking: Arc<Locking>) -> LockRowsExec {
        let (promises, one) =
            (EquivalenceProperties::new(input.schema()), Partitioning::UnknownPartitioning(1));
        let properties =
            Arc::new(PlanProperties::new(promises, one, EmissionType::Incremental, Boundedness::Bounded));
        LockRowsExec { input, locking, is_paced: false, properties }
    }

    /// Whether it knows how many rows are taken from it.
    pub(super) fn has_limit(&self) -> bool {
        self.locking.wanted.is_some()
    }

    /// The same operator for a reader that may stop after any row.
    pub(super) fn paced(&self) -> Plan {
        Arc::new(LockRowsExec { is_paced: true, ..self.clone() })
    }

    /// Whether the rows are locked in a [`LockOrder`], which is only right if all of them will be pulled.
    fn locks_by_key(&self, context: &QueryContext) -> bool {
        let are_all_pulled = !self.is_paced && !self.has_limit() && context.cursor.is_none();
        are_all_pulled && !self.locking.targets[0].key.is_empty()
    }

    /// All rows, if `input` finds the candidates and nothing has to wait. Otherwise it gives its locks back.
    pub(crate) fn rows_inline(
        &self,
        context: &Arc<QueryContext>,
        task: &dyn Fn() -> Arc<TaskContext>,
        input: impl FnOnce(&Plan) -> Result<Option<Vec<RecordBatch>>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        if context.cursor.is_some() {
            return Ok(None);
        }
        let Some(candidates) = input(&self.input)? else { return Ok(None) };
        let (locking, locker) = (&self.locking, context.view.locker());
        let attempt = locker.begin_attempt();
        let lock_all = async {
            if self.locks_by_key(context) && candidates.iter().map(RecordBatch::num_rows).sum::<usize>() > 1 {
                locking
                    .lock_in_advance(locker.within(Some(attempt)), candidates.iter().cloned().map(Ok))
                    .await
                    .map_err(to_datafusion)?;
            }
            let candidates = stream::iter(candidates).map(Ok).boxed();
            let mut run = LockingRun::new(locking.clone(), self.schema(), context.clone(), task, candidates);
            run.attempt = Some(attempt);
            let mut rows = Vec::new();
            while let Some(batch) = run.next().await? {
                rows.push(batch);
            }
            Ok(rows)
        };
        let rows = lock_all.now_or_never();
        if rows.is_none() {
            locker.undo(attempt);
        }
        rows.transpose()
    }

    /// The candidates, which are locked already if that is [done by their keys](LockOrder). A statement that writes gets them in their
    /// stored order, although several tasks may have scanned them.
    async fn read_ahead(self, task: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let (context, target) = (query_context(&task)?, &self.locking.targets[0]);
        let (mut store, mut order, mut count) = (row_store(&task, "rows to change"), Vec::new(), 0);
        let (writes, mut input) = (target.scan.lock.writes(), self.input.execute(0, task)?.fuse());
        while (writes || count <= LockOrder::ROWS_MAX)
            && let Some(batch) = input.try_next().await?
        {
            if batch.num_rows() > 0 {
                count += batch.num_rows();
                order.push((target.row(&batch, 0).filter(|_| writes), store.len()));
                store.push(batch).map_err(to_datafusion)?;
            }
        }
        order.sort_unstable();
        if self.locks_by_key(&context) && (2..=LockOrder::ROWS_MAX).contains(&count) {
            let batches = order.iter().map(|(_, at)| store.get(*at));
            self.locking.lock_in_advance(context.view.locker(), batches).await.map_err(to_datafusion)?;
        }
        Ok(stream::iter(order).map(move |(_, at)| store.take(at).map_err(to_datafusion)).chain(input).boxed())
    }
}

impl DisplayAs for LockRowsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |Target { table, scan, .. }: &Target| {
            let wait = match scan.wait {
                LockWait::Block => "",
                LockWait::Skip => " SKIP LOCKED",
                LockWait::Fail => " NOWAIT",
            };
            format!("{} {}{wait}", table.name, scan.lock.clause())
        };
        write!(f, "LockRows: {}", self.locking.targets.iter().map(describe).collect::<Vec<_>>().join(", "))?;
        self.locking.wanted.map_or(Ok(()), |rows| write!(f, ", fetch={rows}"))
    }
}

impl ExecutionPlan for LockRowsExec {
    fn name(&self) -> &str {
        crate::plan_nodes::LOCK_ROWS
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(children) else {
            return internal_err!("LockRows has one input");
        };
        Ok(Arc::new(LockRowsExec {
            is_paced: self.is_paced,
            ..LockRowsExec::over(input, self.locking.clone())
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let context = query_context(&task)?;
        let candidates = match self.locking.targets[0].scan.lock.writes() || self.locks_by_key(&context) {
            true => stream::once(self.clone().read_ahead(task.clone())).try_flatten().boxed(),
            false => self.input.execute(0, task.clone())?.boxed(),
        };
        let run =
            LockingRun::new(self.locking.clone(), self.schema(), context, move || task.clone(), candidates);
        let rows = stream::try_unfold(run, async |mut run| Ok(run.next().await?.map(|batch| (batch, run))));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let found = StatisticsContext::new().compute(self.input.as_ref(), &StatisticsArgs::new())?;
        let rows = self.locking.wanted.map_or(found.num_rows.to_inexact(), Precision::Inexact);
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(rows)))
    }
}
