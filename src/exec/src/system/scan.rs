//! The operator that returns the rows of a system relation.

use super::SystemRelation;
use super::reduction::{Reduction, Scan};
use crate::context::{BATCH_ROWS, QueryContext};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, ReplaceChildrenOptions,
};
use futures::future::{BoxFuture, ready};
use futures::{TryStreamExt, stream};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

type Plan = Arc<dyn ExecutionPlan>;

/// Stands for one scan of a [`Reduction`] in a logical plan. The reduction is complete before the physical plan is made.
#[derive(Debug)]
pub(super) struct NumberedScan {
    pub(super) number: usize,
    pub(super) schema: SchemaRef,
    pub(super) reduction: Arc<OnceLock<Arc<Reduction>>>,
}

impl TableProvider for NumberedScan {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    // The signature that `async_trait` generates, but without a future that holds `filters`. See `CollectionTable`.
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        _state: &'life1 dyn Session,
        _projection: Option<&'life2 Vec<usize>>,
        _filters: &'life3 [Expr],
        _limit: Option<usize>,
    ) -> BoxFuture<'async_trait, Result<Plan>>
    where
        Self: 'async_trait,
        'life0: 'async_trait,
        'life1: 'async_trait,
        'life2: 'async_trait,
        'life3: 'async_trait,
    {
        let reduction =
            self.reduction.get().ok_or_else(|| internal_datafusion_err!("a scan was planned too early"));
        Box::pin(ready(reduction.map(|reduction| SystemScanExec::plan(reduction.clone(), self.number))))
    }
}

/// A scan of all rows of a relation.
pub(crate) fn whole_scan(relation: Arc<dyn SystemRelation>, columns: Vec<usize>) -> Result<Plan> {
    let reduction = Reduction::new(vec![Scan::new(relation, Some(columns))?], Vec::new());
    Ok(SystemScanExec::plan(Arc::new(reduction), 0))
}

/// Returns the rows of one scan of a [`Reduction`].
#[derive(Debug)]
pub(crate) struct SystemScanExec {
    reduction: Arc<Reduction>,
    number: usize,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    output_rows: Count,
    generated_rows: Count,
}

impl SystemScanExec {
    fn plan(reduction: Arc<Reduction>, number: usize) -> Plan {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(reduction.scans[number].schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        let metrics = ExecutionPlanMetricsSet::new();
        let output_rows = MetricBuilder::new(&metrics).output_rows(0);
        let generated_rows = MetricBuilder::new(&metrics).counter("rows_generated", 0);
        Arc::new(SystemScanExec { reduction, number, properties, metrics, output_rows, generated_rows })
    }

    fn scan(&self) -> &Scan {
        &self.reduction.scans[self.number]
    }

    /// All rows, if they are few.
    pub(crate) fn rows_inline(&self, context: &Arc<QueryContext>) -> Result<Option<Vec<RecordBatch>>> {
        Ok(self.reduction.few_rows(self.number, context)?.map(|rows| vec![rows]))
    }
}

impl DisplayAs for SystemScanExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scan = self.scan();
        write!(f, "SystemScanExec: {}", scan.relation.name())?;
        let keys: BTreeSet<&str> = scan
            .restrictions
            .iter()
            .map(|restriction| scan.schema.field(restriction.column).name().as_str())
            .collect();
        if !keys.is_empty() {
            write!(f, ", keys=[{}]", Vec::from_iter(keys).join(", "))?;
        }
        scan.predicate.iter().try_for_each(|predicate| write!(f, ", filter={predicate}"))
    }
}

impl ExecutionPlan for SystemScanExec {
    fn name(&self) -> &str {
        "SystemScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let context = task.session_config().get_extension::<QueryContext>();
        let context = context
            .ok_or_else(|| internal_datafusion_err!("a system relation was read outside of a statement"))?;
        let (reduction, number) = (self.reduction.clone(), self.number);
        let (output_rows, generated_rows) = (self.output_rows.clone(), self.generated_rows.clone());
        let batches = stream::once(async move {
            reduction.rows(number, &context).map(|(rows, generated)| {
                let count = rows.num_rows();
                output_rows.add(count);
                generated_rows.add(generated);
                let starts = (0..count).step_by(BATCH_ROWS);
                stream::iter(
                    starts
                        .map(move |start| Result::<_>::Ok(rows.slice(start, BATCH_ROWS.min(count - start)))),
                )
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        statistics.num_rows = Precision::Inexact(self.scan().passing(self.scan().relation.typical_rows()));
        Ok(Arc::new(statistics))
    }
}
