//! The table provider through which DataFusion plans scans of a table.

use crate::context::{Statement, statement};
use crate::expressions::columns::ScanColumn;
use crate::expressions::params::Expected;
use crate::scan::filter::{Predicate, is_computed_for_all_rows};
use crate::scan::in_order::sort_column;
use crate::scan::join_keys::unique_key;
use crate::scan::key_lookup::{self, KeyLookup};
use crate::scan::partitions::{SampledPartitions, rough_rows};
use crate::scan::sample::Sampler;
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::scan::{CollectionScanExec, PARALLEL_SCAN_ROWS_MIN};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableScan, TableType, binary_expr, lit};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::{BoxFuture, ready};
use quiver_base::{ColumnId, FIELD_ID_KEY, SqlType};
use quiver_catalog::Table;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// Hidden column (bigint): the row's shard. Only in tables made with `with_row_refs`.
pub const SHARD_COLUMN: &str = "__quiver_shard";
/// Hidden column (bigint): the row's id in its shard.
pub const ROW_COLUMN: &str = "__quiver_row";
/// Hidden column (oid): the partition that stores the row. Only in partitioned tables made with [`CollectionTable::in_query`].
pub const TABLE_COLUMN: &str = "__quiver_table";

/// A table provider over a catalog table. Holds no snapshot: a scan finds the statement's through the task context.
#[derive(Debug)]
pub struct CollectionTable {
    /// The catalog's description at planning time.
    pub table: Arc<Table>,
    /// Whether the hidden shard and row columns follow the live columns. The target of UPDATE and DELETE needs them.
    pub with_row_refs: bool,
    schema: SchemaRef,
    columns: Vec<ScanColumn>,
}

impl CollectionTable {
    /// A provider for `table`.
    pub fn new(table: Arc<Table>, with_row_refs: bool) -> Arc<CollectionTable> {
        CollectionTable::with_hidden_columns(table, false, with_row_refs)
    }

    /// A provider for a table that a query names, so that the query may read its `tableoid`.
    pub fn in_query(table: Arc<Table>, with_row_refs: bool) -> Arc<CollectionTable> {
        let with_table = table.is_partitioned();
        CollectionTable::with_hidden_columns(table, with_table, with_row_refs)
    }

    fn with_hidden_columns(
        mut table: Arc<Table>,
        with_table: bool,
        with_row_refs: bool,
    ) -> Arc<CollectionTable> {
        if table.indexes.iter().any(|index| !table.is_valid_index(index.id)) {
            let indexes =
                table.indexes.iter().filter(|index| table.is_valid_index(index.id)).cloned().collect();
            table = Arc::new(Table { indexes, ..Table::clone(&table) });
        }
        let mut fields = Vec::new();
        let mut columns = Vec::new();
        for column in table.columns.iter().filter(|column| !column.dropped) {
            // The field is nullable even for a NOT NULL column. DataFusion would keep the flag where an outer join or a
            // scalar subquery without rows produces NULLs in the column.
            fields.push(stored_field(column.ty.field(&column.name, true), column.id));
            columns.push(ScanColumn::Stored(column.id));
        }
        if with_table {
            fields.push(SqlType::Oid.field(TABLE_COLUMN, true));
            columns.push(ScanColumn::Table);
        }
        if with_row_refs {
            fields.push(Field::new(SHARD_COLUMN, DataType::Int64, false));
            fields.push(Field::new(ROW_COLUMN, DataType::Int64, false));
            columns.extend([ScanColumn::Shard, ScanColumn::Row]);
        }
        Arc::new(CollectionTable { table, with_row_refs, schema: Arc::new(Schema::new(fields)), columns })
    }

    fn row_lookup(&self, filter: &Expr) -> Option<KeyLookup> {
        KeyLookup::of_row_ids(filter, self.schema.fields().last().filter(|_| self.with_row_refs)?)
    }

    /// Whether a filter will become such a look-up. While a generic plan is optimised, its parameters are still placeholders.
    fn names_rows(&self, filter: &Expr) -> bool {
        match filter {
            Expr::BinaryExpr(it)
                if let Expr::Placeholder(parameter) = &*it.right
                    && parameter.field.as_ref().is_some_and(|it| *it.data_type() == DataType::Int64) =>
            {
                self.row_lookup(&binary_expr((*it.left).clone(), it.op, lit(0_i64))).is_some()
            }
            _ => self.row_lookup(filter).is_some(),
        }
    }

    fn key_lookup(&self, filters: &[Expr], state: &dyn Session) -> Option<KeyLookup> {
        // Other unique indexes have keys that are not plain columns, or cover only some rows.
        let unique = self.table.indexes.iter().filter(|index| index.is_strict_key());
        let field_of = |id: ColumnId| {
            let at = self.columns.iter().position(|column| *column == ScanColumn::Stored(id))?;
            Some(self.schema.field(at))
        };
        unique
            .filter_map(|index| {
                let ids: Vec<ColumnId> = index.columns.iter().map(|column| column.column).collect();
                let fields: Option<Vec<&Field>> = ids.iter().map(|id| field_of(*id)).collect();
                key_lookup::find(index, &fields?, filters, state)
            })
            .min_by_key(KeyLookup::rows)
    }
}

fn stored_field(field: Field, id: ColumnId) -> Field {
    let mut metadata = field.metadata().clone();
    metadata.insert(FIELD_ID_KEY.to_owned(), id.to_string());
    field.with_metadata(metadata)
}

impl TableProvider for CollectionTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters
            .iter()
            .map(|filter| match can_push(filter) {
                true => TableProviderFilterPushDown::Exact,
                false if self.names_rows(filter) => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            })
            .collect())
    }

    // This is the signature that `async_trait` generates, but without a future that holds `filters`. To prove such a future
    // `Send`, the compiler checks all kinds of expressions and plans, again for each method (apache/datafusion#24325).
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        state: &'life1 dyn Session,
        projection: Option<&'life2 Vec<usize>>,
        filters: &'life3 [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'async_trait, Result<Arc<dyn ExecutionPlan>>>
    where
        Self: 'async_trait,
        'life0: 'async_trait,
        'life1: 'async_trait,
        'life2: 'async_trait,
        'life3: 'async_trait,
    {
        Box::pin(ready(self.plan_scan(state, projection, filters, limit)))
    }
}

impl CollectionTable {
    /// Estimates the rows that a scan reads and, if `counts_passing` is set, the rows that pass the predicate.
    fn estimate(
        &self,
        statement: &dyn Statement,
        predicate: Option<&Arc<Predicate>>,
        counts_passing: bool,
    ) -> quiver_base::Result<Estimate> {
        let counted = predicate.filter(|_| counts_passing);
        if !self.table.is_partitioned() {
            let passing = counted.and_then(|predicate| passing_rows(statement, &self.table, predicate));
            return Ok(Estimate {
                rows: rough_rows(statement, &self.table)?,
                passing,
                tables: vec![self.table.clone()],
            });
        }
        let sample = SampledPartitions::new(statement, &self.table, &self.columns, predicate)?;
        let (mut rows, mut passing) = (0, counted.filter(|_| sample.is_resolved).map(|_| 0));
        for (table, predicate) in &sample.tables {
            let own = rough_rows(statement, table)?;
            let own_passing =
                || predicate.as_ref().map_or(Some(own), |it| passing_rows(statement, table, it));
            (rows, passing) = (rows + own, passing.and_then(|sum: u64| Some(sum + own_passing()?)));
        }
        let (rows, passing) = (sample.scaled(rows), passing.map(|passing| sample.scaled(passing)));
        Ok(Estimate { rows, passing, tables: sample.tables.into_iter().map(|(table, _)| table).collect() })
    }

    /// Those of some columns whose values are longer than plans assume, with their average sizes. `stored` is the table itself or one
    /// of its partitions.
    fn long_columns(
        &self,
        statement: &dyn Statement,
        stored: &Table,
        columns: &[usize],
    ) -> Option<Vec<(usize, usize)>> {
        let varies = |at: &&usize| fixed_width(self.schema.field(**at).data_type()).is_none();
        columns.iter().find(varies)?;
        let snapshots = statement.unrecorded_snapshots(stored).ok()?;
        let snapshot = snapshots.iter().max_by_key(|snapshot| snapshot.rows_estimate())?;
        let long = |at: &usize| {
            let field = self.schema.field(*at);
            let column = stored.columns.iter().find(|it| !it.dropped && it.name == *field.name())?;
            Some((*at, snapshot.value_bytes(column.id))).filter(|(_, bytes)| *bytes > VARYING_BYTES)
        };
        Some(columns.iter().filter(varies).filter_map(long).collect())
    }

    /// The table's approximate rows, and the average bytes of a row's long values in the columns whose names pass a test.
    pub(crate) fn size(
        &self,
        statement: &dyn Statement,
        is_read: impl Fn(&str) -> bool,
    ) -> Option<(usize, usize)> {
        let Estimate { rows, tables, .. } = self.estimate(statement, None, false).ok()?;
        let columns: Vec<usize> =
            (0..self.columns.len()).filter(|at| is_read(self.schema.field(*at).name())).collect();
        let long = tables.first().and_then(|stored| self.long_columns(statement, stored, &columns));
        Some((rows as usize, long.into_iter().flatten().map(|(_, bytes)| bytes).sum()))
    }

    /// Whether an index that is not partial has the values of an expression over the table's columns.
    pub(crate) fn computes_for_all_rows(&self, expr: Expr, state: &dyn Session) -> bool {
        let computes = || {
            let layout = statement(state.config())?.layout(&self.table);
            let schema =
                DFSchema::try_from(self.schema.clone()).ok().filter(|_| !layout.computed.is_empty())?;
            let expr = state.create_physical_expr(expr, &schema).ok()?;
            Some(is_computed_for_all_rows(&expr, (&self.table, &layout), &Predicate::ids(&self.columns)))
        };
        computes().unwrap_or(false)
    }

    /// Whether an ordered index has a key that sorts as an expression over the table's columns does.
    pub(crate) fn has_in_order(&self, expr: Expr, state: &dyn Session) -> bool {
        let has = || {
            let layout = statement(state.config())?.layout(&self.table);
            let schema = DFSchema::try_from(self.schema.clone()).ok()?;
            let expr = state.create_physical_expr(expr, &schema).ok()?;
            let column = sort_column(&expr, &self.schema, &layout, &Predicate::ids(&self.columns))?;
            Some(layout.orders.iter().flat_map(|order| &order.keys).any(|key| key.column == column))
        };
        has().unwrap_or(false)
    }

    /// A scan of some columns of all rows.
    pub(crate) fn plain_scan(&self, projection: Vec<usize>, partitions: usize) -> Result<CollectionScanExec> {
        CollectionScanExec::new(
            self.table.clone(),
            self.schema.clone(),
            self.columns.clone(),
            projection,
            partitions,
        )
    }

    /// Plans a scan.
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let lookup = filters
            .iter()
            .find_map(|filter| self.row_lookup(filter))
            .or_else(|| self.key_lookup(filters, state));
        let predicate =
            match conjunction(filters.iter().filter(|filter| self.row_lookup(filter).is_none()).cloned()) {
                Some(filter) => {
                    let schema = DFSchema::try_from(self.schema.as_ref().clone())?;
                    Some(state.create_physical_expr(filter, &schema)?)
                }
                None => None,
            };
        let statement = statement(state.config());
        let predicate = match predicate {
            Some(expr) => Some(Predicate::new(expr, &self.schema, &self.columns)?),
            None => None,
        };
        let expected = state.config().get_extension::<Expected>();
        let estimate = |statement: &Arc<dyn Statement>| {
            let estimate = || self.estimate(statement.as_ref(), predicate.as_ref(), lookup.is_none());
            expected.as_ref().map_or_else(estimate, |expected| expected.with(estimate)).map_err(to_datafusion)
        };
        let estimate = statement.as_ref().map(estimate).transpose()?;
        let (rows_estimate, passing) =
            (estimate.as_ref().map(|it| it.rows), estimate.as_ref().and_then(|it| it.passing));
        let parallel = lookup.is_none() && rows_estimate.is_none_or(|rows| rows >= PARALLEL_SCAN_ROWS_MIN);
        let scan = self.plain_scan(
            projection.cloned().unwrap_or_else(|| (0..self.columns.len()).collect()),
            if parallel { state.config().target_partitions() } else { 1 },
        )?;
        let sampled = statement.as_ref().zip(estimate);
        let long_columns = sampled.as_ref().filter(|_| lookup.is_none()).and_then(|(statement, estimate)| {
            self.long_columns(statement.as_ref(), estimate.tables.first()?, &scan.projection)
        });
        let sampler = sampled.map(|(statement, it)| Sampler::new(statement, expected.as_ref(), it.tables));
        Ok(Arc::new(
            CollectionScanExec { sampler, long_columns: long_columns.unwrap_or_default(), ..scan }
                .with_known_predicate(predicate)
                .with_lookup(lookup)
                .with_limit(limit)
                .with_rows_estimate(rows_estimate, passing)
                .with_layout(statement.as_ref().map(|statement| statement.layout(&self.table)))
                .with_merge_joins(statement.as_ref().map(|it| it.merge_joins()).unwrap_or_default())
                .with_settings(statement.map(|statement| statement.search())),
        ))
    }
}

/// The planner's estimate for a scan.
struct Estimate {
    rows: u64,
    passing: Option<u64>,
    /// The tables that the estimate was made from.
    tables: Vec<Arc<Table>>,
}

/// Estimates from indexes how many rows pass the predicate. Errors are ignored here, and surface when the query runs.
fn passing_rows(statement: &dyn Statement, table: &Arc<Table>, predicate: &Predicate) -> Option<u64> {
    let (filter, layout) = (predicate.prepare(statement).ok()?, statement.layout(table));
    let snapshots = statement.unrecorded_snapshots(table).ok()?;
    // Planning must not wait for the network.
    if !snapshots.iter().all(|snapshot| snapshot.is_local()) {
        return None;
    }
    snapshots.iter().map(|snapshot| snapshot.passing_rows(&layout, filter.as_ref()).ok()?).sum()
}

/// Whether a column of a scanned table is NOT NULL, if it is a unique key by itself.
pub(crate) fn unique_column(scan: &TableScan, name: &str) -> Option<bool> {
    let provider = source_as_provider(&scan.source).ok()?;
    let CollectionTable { table, .. } = provider.downcast_ref()?;
    let column = table.columns.iter().find(|it| !it.dropped && it.name == name)?;
    unique_key(table, column.id).map(|_| column.not_null)
}

/// Whether storage can evaluate a filter, which requires that it is deterministic and depends on one row only.
fn can_push(filter: &Expr) -> bool {
    let has_subquery = filter.exists(|expr| {
        Ok(matches!(
            expr,
            Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) | Expr::OuterReferenceColumn(..)
        ))
    });
    let names_row = |name: &str| matches!(name, SHARD_COLUMN | ROW_COLUMN | TABLE_COLUMN);
    let has_row_ref = filter.column_refs().iter().any(|column| names_row(&column.name));
    !filter.is_volatile() && !has_subquery.unwrap_or(true) && !has_row_ref
}
