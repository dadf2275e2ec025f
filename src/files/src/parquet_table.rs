//! Parquet files as a relation of a query. It has the columns of the first file, which are found by name in the others.

use crate::file_types::column_type;
use crate::group_filter::GroupFilter;
use crate::{Format, Input, ReadOptions, Reader, convert_column, prefetched, read_ahead};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::future::{BoxFuture, ready};
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{Error, MemoryBudget, Result, SqlState, SqlType};
use quiver_types::{CastStyle, to_datafusion};
use std::collections::HashSet;
use std::sync::Arc;

/// The relation that `read_parquet` returns.
#[derive(Clone)]
pub struct ParquetTable {
    files: Arc<[Input]>,
    schema: SchemaRef,
    memory: Arc<MemoryBudget>,
    options: ReadOptions,
    filter: Option<GroupFilter>,
}

quiver_base::opaque_debug!(ParquetTable);

impl ParquetTable {
    /// Reads the footer of the first file. Blocks.
    pub fn open(files: Vec<Input>, cluster: &Arc<quiver_cluster::Cluster>) -> Result<ParquetTable> {
        let options = ReadOptions {
            format: Some(Format::Parquet),
            scratch: crate::Scratch::of_server(cluster),
            ..ReadOptions::default()
        };
        let first = files.first().ok_or_else(|| Error::internal("a relation without files"))?;
        let stored = Reader::open(first, &options, cluster.memory())?.schema();
        let mut names = HashSet::new();
        if let Some(bad) =
            stored.fields().iter().find(|field| field.name().contains('\0') || !names.insert(field.name()))
        {
            let message = format!("the column name \"{}\" is repeated or invalid", bad.name().escape_debug());
            return Err(first.locate(Error::new(SqlState::BAD_COPY_FILE_FORMAT, message)));
        }
        let fields: Vec<_> =
            stored.fields().iter().map(|field| column_type(field).field(field.name(), true)).collect();
        Ok(ParquetTable {
            files: files.into(),
            schema: Arc::new(Schema::new(fields)),
            memory: cluster.memory().clone(),
            options,
            filter: None,
        })
    }

    fn reader(&self, file: &Input) -> Result<Reader> {
        let mut reader = Reader::open(file, &self.options, &self.memory)?;
        let (stored, mut columns) = (reader.schema(), Vec::new());
        for field in self.schema.fields() {
            let mismatch = |state, problem: &str| {
                file.locate(Error::new(state, format!("column \"{}\" {problem}", field.name())))
            };
            let at = stored
                .index_of(field.name())
                .map_err(|_| mismatch(SqlState::UNDEFINED_COLUMN, "of the first file is missing"))?;
            // The conversion would round them.
            if field.data_type().is_integer() && stored.field(at).data_type().is_floating() {
                return Err(mismatch(
                    SqlState::DATATYPE_MISMATCH,
                    "has floats here, but integers in the first file",
                ));
            }
            columns.push(at);
        }
        reader.project(&columns);
        if let Some(filter) = &self.filter {
            reader.filter(filter);
        }
        Ok(reader)
    }

    /// A function that returns the batches of all files in turn.
    fn batches(self) -> impl FnMut() -> Result<Option<RecordBatch>> {
        let (mut files, mut open) = (prefetched(self.files.to_vec(), self.memory.clone()), None);
        move || {
            while let Some(reader) =
                open.take().map(Ok).or_else(|| files.next().map(|file| self.reader(&file)))
            {
                let mut reader = reader?;
                let Some(rows) = reader.next_rows()? else { continue };
                let reader = open.insert(reader);
                let types = self
                    .schema
                    .fields()
                    .iter()
                    .map(|field| SqlType::of_field(field).unwrap_or(SqlType::Text));
                let columns = types
                    .enumerate()
                    .map(|(column, ty)| convert_column(&rows, column, &ty, &CastStyle::utc()));
                let columns = columns.collect::<Result<_>>().map_err(|error| reader.locate(error))?;
                let options = RecordBatchOptions::new().with_row_count(Some(rows.batch.num_rows()));
                return Ok(Some(RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?));
            }
            Ok(None)
        }
    }
}

impl TableProvider for ParquetTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::error::Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match GroupFilter::understands(filter, &self.schema) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    // Without `async_trait`, which would double the time to compile this crate: see `quiver_exec::CollectionTable`.
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        session: &'life1 dyn Session,
        projection: Option<&'life2 Vec<usize>>,
        filters: &'life3 [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'async_trait, datafusion::error::Result<Arc<dyn ExecutionPlan>>>
    where
        Self: 'async_trait,
        'life0: 'async_trait,
        'life1: 'async_trait,
        'life2: 'async_trait,
        'life3: 'async_trait,
    {
        Box::pin(ready(self.plan_scan(session, projection, filters, limit)))
    }
}

impl ParquetTable {
    fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> datafusion::error::Result<Arc<dyn ExecutionPlan>> {
        let schema = match projection {
            Some(columns) => Arc::new(self.schema.project(columns)?),
            None => self.schema.clone(),
        };
        let filter = GroupFilter::new(session, filters, &self.schema);
        let rows: Arc<dyn PartitionStream> =
            Arc::new(ParquetTable { schema: schema.clone(), filter, ..self.clone() });
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![rows], None, [], false, limit)?))
    }
}

impl PartitionStream for ParquetTable {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        // The thread starts with the first request for a row.
        let batches = stream::iter([self.clone()]).flat_map(|table| read_ahead(1, table.batches()));
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), batches.map_err(to_datafusion)))
    }
}
