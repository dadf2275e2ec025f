//! Runs a subquery that reads only the outer row, such as `unnest(tags)`, for a batch of outer rows. The batch becomes a table
//! that the subquery reads, and each inner row carries the number of its outer row.

use super::carried::{Carried, ROW, row_number};
use super::{Gives, LateralApply};
use arrow::array::{ArrayRef, UInt32Array};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{
    Expr, ExprSchemable, FetchType, LogicalPlan, Projection, SkipType, TableSource,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use parking_lot::Mutex;
use std::sync::Arc;

/// The subquery over a table of outer rows. It returns its own columns and the number of each row's outer row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BatchedQuery {
    pub(crate) plan: LogicalPlan,
}

/// Outer rows that a plan is to read when it runs.
#[derive(Debug)]
pub(crate) struct OuterRows {
    schema: SchemaRef,
    rows: Mutex<Option<RecordBatch>>,
}

impl OuterRows {
    /// Sets the outer rows of the next run.
    pub(crate) fn set(&self, values: Vec<ArrayRef>, rows: usize) -> Result<()> {
        // The optimiser has found that the plan needs no outer row.
        if self.schema.fields().is_empty() {
            return Ok(());
        }
        let numbers: ArrayRef = Arc::new(UInt32Array::from_iter_values(0..rows as u32));
        let columns = std::iter::once(numbers).chain(values).collect();
        *self.rows.lock() = Some(RecordBatch::try_new(self.schema.clone(), columns)?);
        Ok(())
    }

    /// Releases the values of the last run.
    pub(crate) fn forget(&self) {
        *self.rows.lock() = None;
    }
}

impl PartitionStream for OuterRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = self.rows.lock().clone().map(Ok);
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), futures::stream::iter(rows)))
    }
}

impl BatchedQuery {
    /// Returns `None` if the subquery reads tables, or must process each outer row separately.
    pub(crate) fn of(apply: &LateralApply) -> Result<Option<BatchedQuery>> {
        let mut fields: Vec<FieldRef> = Vec::new();
        for (name, binding) in apply.names.iter().zip(&apply.bindings) {
            let (_, field) = binding.to_field(apply.outer.schema())?;
            fields.push(Arc::new(field.as_ref().clone().with_name(name).with_nullable(true)));
        }
        let carried = carried(&apply.names, fields)?;
        let inner = match (apply.gives, apply.inner()) {
            // The limit does not affect whether a row exists.
            (Gives::Existence, LogicalPlan::Limit(limit))
                if matches!(limit.get_skip_type()?, SkipType::Literal(0))
                    && matches!(limit.get_fetch_type()?, FetchType::Literal(Some(1..))) =>
            {
                limit.input.as_ref()
            }
            (_, inner) => inner,
        };
        let Some(plan) = carried.of(inner)? else { return Ok(None) };
        let mut columns: Vec<Expr> = inner.schema().columns().into_iter().map(Expr::Column).collect();
        columns.push(row_number());
        Ok(Some(BatchedQuery {
            plan: LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?),
        }))
    }

    /// Whether a subquery can be rewritten for many outer rows.
    pub(super) fn is_possible(subquery: &LogicalPlan) -> bool {
        matches!(carried(&[], Vec::new()).and_then(|it| it.of(subquery)), Ok(Some(_)))
    }

    /// A copy of the optimised plan with its own source of outer rows.
    pub(crate) fn over_own_rows(&self) -> Result<(LogicalPlan, Arc<OuterRows>)> {
        let mut rows = None;
        let plan = self.plan.clone().transform_up(|node| {
            let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
            let own = rows.get_or_insert_with(|| {
                Arc::new(OuterRows { schema: scan.source.schema(), rows: Mutex::default() })
            });
            scan.source = source(own)?;
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        });
        let plan = plan.data()?;
        let rows = rows.unwrap_or_else(|| {
            Arc::new(OuterRows { schema: Arc::new(Schema::empty()), rows: Mutex::default() })
        });
        Ok((plan, rows))
    }
}

/// The rewriter for outer rows that have a number and these values.
fn carried(names: &[String], mut fields: Vec<FieldRef>) -> Result<Carried<'_>> {
    fields.insert(0, Arc::new(Field::new(ROW, DataType::UInt32, false)));
    let schema = Arc::new(Schema::new(fields));
    let source = source(&OuterRows { schema: schema.clone(), rows: Mutex::default() }.into())?;
    let schema = Arc::new(DFSchema::from_unqualified_fields(schema.fields().clone(), Default::default())?);
    Ok(Carried { names, schema, source, only: None })
}

fn source(rows: &Arc<OuterRows>) -> Result<Arc<dyn TableSource>> {
    let partition: Arc<dyn PartitionStream> = rows.clone();
    Ok(provider_as_source(Arc::new(StreamingTable::try_new(rows.schema.clone(), vec![partition])?)))
}
