//! Checks NOT NULL, CHECK and other row constraints on rows that are about to be written.

use super::embedded::EmbeddedColumn;
use super::partitions::PartitionConstraint;
use super::policies::RowPolicies;
use super::target::{qualified, row_schema};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::compute::{cast, filter, filter_record_batch, is_not_null};
use arrow::datatypes::SchemaRef;
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::PhysicalExpr;
use quiver_analyzer::bind::{Binder, Clause, DomainChecks};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, SqlType};
use quiver_catalog::{ConstraintKind, Table};
use quiver_cluster::{Parcel, RefusedRow, Txn};
use quiver_exec::{IndexChecks, can_fail};
use quiver_parser::parse_expression;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, CastStyle, from_datafusion, to_text_array};
use std::sync::Arc;

/// An index, its predicate if that has to be evaluated, and its expressions.
type IndexedRows = (IndexId, Option<Arc<dyn PhysicalExpr>>, Vec<Arc<dyn PhysicalExpr>>);

/// A table's row constraints, ready to evaluate.
#[derive(Debug)]
pub(crate) struct RowChecks {
    table: Arc<Table>,
    rows: SchemaRef,
    /// The name of the table's schema.
    schema: String,
    checks: Vec<(String, Arc<dyn PhysicalExpr>)>,
    /// The checks of domain-typed columns, by column position.
    domains: Vec<(usize, DomainChecks)>,
    /// The places of those columns whose new values have the domain already, so that they may be the NULLs of an outer join.
    copied_domains: Vec<usize>,
    /// The expressions of generated columns, by column position.
    generated: Vec<(usize, Arc<dyn PhysicalExpr>)>,
    /// The generated columns that models fill, by their place.
    embedded: Vec<(usize, EmbeddedColumn)>,
    indexes: Option<IndexChecks>,
    /// The predicate and the expressions of each index that may fail on a row. `indexes` checks the keys of vector indexes.
    indexed: Vec<IndexedRows>,
    partition: PartitionConstraint,
    style: Arc<CastStyle>,
    /// The row-level security checks, if they apply to the role.
    pub(super) policies: Option<Box<RowPolicies>>,
}

impl RowChecks {
    /// Compiles the table's CHECK constraints.
    pub(crate) fn new(binder: &Binder, table: &Arc<Table>) -> Result<RowChecks> {
        let mut checks = Vec::new();
        for constraint in &table.constraints {
            if let ConstraintKind::Check { sql, .. } = &constraint.kind {
                let (expr, schema) = row_expression(binder, table, sql)?;
                let condition = binder.boolean(expr, &schema, "CHECK")?;
                checks.push((
                    constraint.name.clone(),
                    binder.engine.bind_expr(&binder.state, condition, &schema)?,
                ));
            }
        }
        // PostgreSQL checks them in the order of their names.
        checks.sort_by(|a, b| a.0.cmp(&b.0));
        let indexes = IndexChecks::of(&binder.state, table);
        let mut indexed = Vec::new();
        for index in &table.indexes {
            let keys = index.columns.iter().filter(|_| !index.is_vector());
            let texts = keys.filter_map(|key| key.expression.as_ref());
            let values = texts.map(|it| row_condition(binder, table, &it.sql)).collect::<Result<Vec<_>>>()?;
            let condition = match &index.predicate {
                Some(text) => index_condition(binder, table, &text.sql, !values.is_empty())?,
                None => None,
            };
            if condition.is_some() || !values.is_empty() {
                indexed.push((index.id, condition, values));
            }
        }
        let (mut generated, mut embedded) = (Vec::new(), Vec::new());
        for (place, column) in live_columns(table).into_iter().enumerate() {
            let Some(sql) = &column.generated else { continue };
            if let Some(column) = EmbeddedColumn::of(binder, table, place, column)? {
                embedded.push((place, column));
                continue;
            }
            let schema = qualified(table, &table.name)?;
            let expr =
                binder.stored_row_expression(&parse_expression(sql)?, table, &schema, Clause::Generation)?;
            let expr = binder.assigned(expr, &schema, &column.ty, &column.name, CastContext::Assignment)?;
            generated.push((place, binder.engine.bind_expr(&binder.state, expr, &schema)?));
        }
        let mut domains = Vec::new();
        for (place, column) in live_columns(table).into_iter().enumerate() {
            domains.extend(DomainChecks::of(binder, &column.ty, column.domain)?.map(|it| (place, it)));
        }
        let schema = binder.database.schemas.get(&table.schema);
        Ok(RowChecks {
            table: table.clone(),
            rows: row_schema(table),
            schema: schema.map(|schema| schema.name.clone()).unwrap_or_default(),
            checks,
            domains,
            copied_domains: Vec::new(),
            generated,
            embedded,
            indexes,
            indexed,
            partition: PartitionConstraint::new(binder, table)?,
            style: binder.style.clone(),
            policies: None,
        })
    }

    /// Notes the domains of the columns of a query whose rows are inserted at `positions`. PostgreSQL does not check a value that has
    /// the column's domain already. Only its NULLs pass here, because a replaced view can report a domain that its values do not have.
    pub(super) fn copy_from(&mut self, positions: &[usize], domains: &[Option<u32>]) {
        let columns = live_columns(&self.table);
        let same =
            positions.iter().zip(domains).filter(|(at, it)| it.is_some() && columns[**at].domain == **it);
        self.copied_domains = same.map(|(at, _)| *at).collect();
    }

    /// Leaves out the check constraints that have other names. Old rows may violate those that are NOT VALID.
    pub(crate) fn with_only_checks(mut self, names: &[String]) -> RowChecks {
        self.checks.retain(|(name, _)| names.contains(name));
        self
    }

    /// Leaves out the other indexes. Their conditions may fail on rows that an earlier release has accepted.
    pub(crate) fn with_only_indexes(mut self, ids: &[IndexId]) -> RowChecks {
        self.indexed.retain(|(id, ..)| ids.contains(id));
        if !self.table.indexes.iter().any(|index| index.is_vector() && ids.contains(&index.id)) {
            self.indexes = None;
        }
        self
    }

    /// Builds a batch of whole rows from one array per column.
    pub(crate) fn rows(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(self.rows.clone(), columns, &options)?)
    }

    /// Whether a model fills a column.
    pub(super) fn has_embedded(&self) -> bool {
        !self.embedded.is_empty()
    }

    /// The rows with the columns that models fill. This comes before the other generated columns, and is done once for a row. A text
    /// that one of the `earlier` rows has is not embedded again.
    pub(super) async fn with_embedded(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: RecordBatch,
        earlier: &[&RecordBatch],
    ) -> Result<RecordBatch> {
        let mut columns = rows.columns().to_vec();
        for (place, column) in &self.embedded {
            columns[*place] = column.values(ctx, &self.table, &rows, earlier).await?;
        }
        self.rows(columns, rows.num_rows())
    }

    /// The columns that keep their values when an UPDATE sets those at some positions. A generated column does if its inputs do.
    pub(super) fn kept_columns(&self, is_set: impl Fn(usize) -> bool) -> Vec<ColumnId> {
        // A model may also fill a value that is still missing.
        let is_new = |at: usize| is_set(at) || self.embedded.iter().any(|(place, _)| *place == at);
        let has_new_input = |at: usize| {
            let own = self.generated.iter().filter(|(place, _)| *place == at);
            own.flat_map(|(_, expr)| collect_columns(expr)).any(|input| is_new(input.index()))
        };
        let columns = live_columns(&self.table).into_iter().enumerate();
        columns.filter(|(at, _)| !is_new(*at) && !has_new_input(*at)).map(|(_, column)| column.id).collect()
    }

    fn is_among(&self, place: usize, columns: &[ColumnId]) -> bool {
        !columns.is_empty() && columns.contains(&live_columns(&self.table)[place].id)
    }

    /// Prepares the rows that the BEFORE triggers of an UPDATE have returned. A trigger may have changed any column, so this computes the
    /// generated columns among `kept`, which later steps skip, and checks all domains.
    pub(super) fn after_triggers(&self, batch: RecordBatch, kept: &[ColumnId]) -> Result<RecordBatch> {
        let batch = self.with_generated(batch, |place| self.is_among(place, kept))?;
        self.check_domains(&batch).map(|()| batch)
    }

    /// The rows with new values in the generated columns at some positions.
    pub(super) fn with_generated(
        &self,
        mut batch: RecordBatch,
        is_due: impl Fn(usize) -> bool,
    ) -> Result<RecordBatch> {
        if !self.generated.is_empty() {
            let rows = batch.num_rows();
            let mut columns = batch.columns().to_vec();
            for (place, expr) in self.generated.iter().filter(|(place, _)| is_due(*place)) {
                let value = expr.evaluate(&batch).and_then(|value| value.into_array(rows));
                columns[*place] = cast(&value.map_err(from_datafusion)?, columns[*place].data_type())?;
            }
            batch = RecordBatch::try_new(batch.schema(), columns)?;
        }
        Ok(batch)
    }

    /// Computes the generated columns and checks the rows. The columns `kept` are neither generated again nor checked against their
    /// domains.
    pub(crate) fn completed_in_part(&self, batch: RecordBatch, kept: &[ColumnId]) -> Result<RecordBatch> {
        let batch = self.proposed(batch, kept)?;
        self.check_indexes(&batch).map(|()| batch)
    }

    /// As [`Self::completed_in_part`], but the caller must [check the indexes](Self::check_indexes) on the rows that it stores.
    pub(super) fn proposed(&self, batch: RecordBatch, kept: &[ColumnId]) -> Result<RecordBatch> {
        let batch = self.with_generated(batch, |place| !self.is_among(place, kept))?;
        for (place, domain) in self.domains.iter().filter(|(place, _)| !self.is_among(*place, kept)) {
            let values = batch.column(*place);
            match self.copied_domains.contains(place) {
                true => domain.check(&filter(values, &is_not_null(values)?)?)?,
                false => domain.check(values)?,
            }
        }
        // Each partition checks the rows that it receives, so that errors name it.
        if !self.table.is_partitioned() {
            self.check_rows(&batch)?;
        }
        self.check_partition(&batch)?;
        Ok(batch)
    }

    /// The live columns in which new rows may have placeholders of the vector bypass, because nothing reads them before they are stored.
    pub(crate) fn bypassed_columns(&self, txn: &Txn) -> Vec<usize> {
        if self.has_embedded() || !self.table.triggers.is_empty() || self.table.partition_of.is_some() {
            return Vec::new();
        }
        let exprs =
            self.checks.iter().map(|(_, expr)| expr).chain(self.generated.iter().map(|(_, expr)| expr));
        let read: Vec<usize> = exprs.flat_map(collect_columns).map(|column| column.index()).collect();
        let mut columns = txn.bypassed_columns(&self.table);
        columns.retain(|at| {
            !read.contains(at)
                && self.domains.iter().all(|(place, _)| place != at)
                && self.policies.as_ref().is_none_or(|policies| !policies.may_read(*at))
        });
        columns
    }

    /// As [`Self::proposed`]. An error shows the whole row, so rows that fail are checked again with their vectors.
    pub(super) async fn proposed_with_placeholders(
        &self,
        parcel: &Parcel,
        batch: RecordBatch,
        kept: &[ColumnId],
    ) -> Result<RecordBatch> {
        if let Ok(proposed) = self.proposed(batch.clone(), kept) {
            return Ok(proposed);
        }
        self.proposed(parcel.filled(&batch).await?, kept)
    }

    /// Fails with 23514, without a constraint name, if a row lies outside the partition's bounds.
    fn check_partition(&self, batch: &RecordBatch) -> Result<()> {
        let Some(row) = self.partition.violating_row(batch)? else { return Ok(()) };
        let message = format!("new row for relation \"{}\" violates partition constraint", self.table.name);
        Err(Error::new(SqlState::CHECK_VIOLATION, message)
            .with_detail(self.failing_row(batch, row))
            .with_source(RefusedRow(row))
            .with_table(&self.schema, &self.table.name))
    }

    /// Checks the values of domain-typed columns against their domains.
    pub(crate) fn check_domains(&self, batch: &RecordBatch) -> Result<()> {
        self.domains.iter().try_for_each(|(place, domain)| domain.check(batch.column(*place)))
    }

    /// Checks the NOT NULL and CHECK constraints, and fails with 23502 or 23514.
    pub(crate) fn check_rows(&self, batch: &RecordBatch) -> Result<()> {
        for (column, array) in live_columns(&self.table).into_iter().zip(batch.columns()) {
            if !column.not_null || array.null_count() == 0 {
                continue;
            }
            let row = (0..array.len()).find(|row| array.is_null(*row)).unwrap_or(0);
            return Err(Error::new(
                SqlState::NOT_NULL_VIOLATION,
                format!(
                    "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
                    column.name, self.table.name
                ),
            )
            .with_detail(self.failing_row(batch, row))
            .with_source(RefusedRow(row))
            .with_table(&self.schema, &self.table.name)
            .with_column(&column.name));
        }
        for (name, check) in &self.checks {
            let result = check.evaluate(batch).and_then(|value| value.into_array(batch.num_rows()));
            let result = result.map_err(from_datafusion)?;
            let result = result.as_boolean();
            if let Some(row) = (0..result.len()).find(|row| result.is_valid(*row) && !result.value(*row)) {
                return Err(Error::new(
                    SqlState::CHECK_VIOLATION,
                    format!(
                        "new row for relation \"{}\" violates check constraint \"{name}\"",
                        self.table.name
                    ),
                )
                .with_detail(self.failing_row(batch, row))
                .with_source(RefusedRow(row))
                .with_table(&self.schema, &self.table.name)
                .with_constraint(name));
            }
        }
        Ok(())
    }

    /// Whether [`Self::check_indexes`] has anything to evaluate.
    pub(crate) fn evaluates_indexes(&self) -> bool {
        !self.indexed.is_empty() || self.indexes.is_some()
    }

    /// Evaluates the conditions of indexes, and their expressions over the rows that they cover, to raise any errors.
    pub(crate) fn check_indexes(&self, batch: &RecordBatch) -> Result<()> {
        // Each partition checks its own indexes.
        if self.table.is_partitioned() || batch.num_rows() == 0 {
            return Ok(());
        }
        for (_, condition, values) in &self.indexed {
            let rows = match condition {
                None => batch.clone(),
                Some(condition) => {
                    let is_in = condition.evaluate(batch).and_then(|it| it.into_array(batch.num_rows()));
                    let is_in = is_in.map_err(from_datafusion)?;
                    if values.is_empty() {
                        continue;
                    }
                    filter_record_batch(batch, is_in.as_boolean())?
                }
            };
            for value in values.iter().filter(|_| rows.num_rows() > 0) {
                value.evaluate(&rows).map_err(from_datafusion)?;
            }
        }
        match &self.indexes {
            Some(indexes) => indexes.check(batch),
            None => Ok(()),
        }
    }

    fn failing_row(&self, batch: &RecordBatch, row: usize) -> String {
        let row = batch.slice(row, 1);
        let columns = live_columns(&self.table).into_iter().zip(row.columns());
        let values: Vec<String> =
            columns.map(|(column, array)| shown_value(array, &column.ty, &self.style)).collect();
        format!("Failing row contains ({}).", values.join(", "))
    }
}

/// The only value of an array as an error shows it in a row.
pub(super) fn shown_value(array: &ArrayRef, ty: &SqlType, style: &CastStyle) -> String {
    shortened(&value_text(array, ty, style))
}

/// The only value of an array as an error shows it in a key.
pub(super) fn value_text(array: &ArrayRef, ty: &SqlType, style: &CastStyle) -> String {
    let Ok(text) = to_text_array(array, ty, style) else { return "?".to_owned() };
    match (ty, text.is_valid(0).then(|| text.value(0))) {
        (_, None) => "null".to_owned(),
        (SqlType::Bool, Some("true")) => "t".to_owned(),
        (SqlType::Bool, Some("false")) => "f".to_owned(),
        (_, Some(text)) => text.to_owned(),
    }
}

/// Truncates a value to the length that PostgreSQL shows in an error.
fn shortened(text: &str) -> String {
    match text.char_indices().nth(64) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}

/// Compiles an expression over a table row from its text in the catalog.
pub(super) fn row_condition(binder: &Binder, table: &Arc<Table>, sql: &str) -> Result<Arc<dyn PhysicalExpr>> {
    let (expr, schema) = row_expression(binder, table, sql)?;
    binder.engine.bind_expr(&binder.state, expr, &schema)
}

/// Compiles the condition of a partial index if it can fail, or if it selects the rows on which expressions are checked.
fn index_condition(
    binder: &Binder,
    table: &Arc<Table>,
    sql: &str,
    selects_rows: bool,
) -> Result<Option<Arc<dyn PhysicalExpr>>> {
    let bound = row_expression(binder, table, sql)
        .and_then(|(expr, schema)| Ok((binder.condition(expr, &schema, "WHERE")?, schema)));
    match bound {
        Ok((expr, schema)) if selects_rows || can_fail(&expr, &schema) => {
            binder.engine.bind_expr(&binder.state, expr, &schema).map(Some)
        }
        Err(error) if selects_rows => Err(error),
        // An earlier release may have left the text without its objects, which must not make the table read-only.
        _ => Ok(None),
    }
}

fn row_expression(binder: &Binder, table: &Arc<Table>, sql: &str) -> Result<(Expr, DFSchemaRef)> {
    let schema = qualified(table, &table.name)?;
    Ok((binder.stored_row_expression(&parse_expression(sql)?, table, &schema, Clause::Check)?, schema))
}
