//! Fills the generated columns that a model computes. A vector is always derived from the row's present text: it is taken from an
//! earlier row with the same text, or else from the model. A background column stays NULL until its worker has the vector ready.

use super::target::qualified;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use arrow::compute::interleave;
use datafusion::physical_plan::PhysicalExpr;
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_backends::Backends;
use quiver_backends::functions::{usable_model, vector_array};
use quiver_base::{ColumnId, DatabaseId, Error, IndexId, Result, SqlType, TableId, interruptible};
use quiver_catalog::{Column, Table};
use quiver_models::{Embedding, Purpose};
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, CastStyle, cast_array, from_datafusion};
use std::collections::HashMap;
use std::sync::Arc;

/// A column that a model fills.
#[derive(Debug)]
pub(super) struct EmbeddedColumn {
    /// Its position among the live columns.
    place: usize,
    id: ColumnId,
    ty: SqlType,
    model: String,
    input: Arc<dyn PhysicalExpr>,
    is_async: bool,
}

impl EmbeddedColumn {
    /// Compiles the input of a column, if a model fills it.
    pub(super) fn of(
        binder: &Binder,
        table: &Arc<Table>,
        place: usize,
        column: &Column,
    ) -> Result<Option<Self>> {
        let Some(embedding) = quiver_pg_catalog::embedding_of(&binder.database, column) else {
            return Ok(None);
        };
        let schema = qualified(table, &table.name)?;
        let input = binder.stored_row_expression(&embedding.input, table, &schema, Clause::Generation)?;
        let input = binder.assigned(input, &schema, &SqlType::Text, &column.name, CastContext::Assignment)?;
        let input = binder.engine.bind_expr(&binder.state, input, &schema)?;
        let (id, ty, is_async) = (column.id, column.ty.clone(), embedding.is_async);
        Ok(Some(EmbeddedColumn { place, id, ty, model: embedding.model, input, is_async }))
    }

    fn texts(&self, rows: &RecordBatch) -> Result<StringArray> {
        let texts = self.input.evaluate(rows).and_then(|it| it.into_array(rows.num_rows()));
        Ok(texts.map_err(from_datafusion)?.as_string::<i32>().clone())
    }

    /// The column's values for `rows`. `earlier` are complete rows of the table whose vectors can be used again.
    pub(super) async fn values(
        &self,
        ctx: &mut StatementContext<'_>,
        table: &Arc<Table>,
        rows: &RecordBatch,
        earlier: &[&RecordBatch],
    ) -> Result<ArrayRef> {
        let (texts, earlier_texts) = (self.texts(rows)?, earlier.iter().map(|it| self.texts(it)));
        let earlier_texts = earlier_texts.collect::<Result<Vec<_>>>()?;
        // The first source has the new vectors, of which the first is NULL.
        let mut sources: HashMap<&str, (usize, usize)> = HashMap::from([("", (0, 0))]);
        for (at, (batch, texts)) in earlier.iter().zip(&earlier_texts).enumerate() {
            let known = (0..texts.len())
                .filter(|row| texts.is_valid(*row) && batch.column(self.place).is_valid(*row));
            sources.extend(known.map(|row| (texts.value(row), (at + 1, row))));
        }
        let (mut picks, mut missing) = (Vec::new(), Vec::new());
        for text in texts.iter().map(Option::unwrap_or_default) {
            picks.push(*sources.entry(text).or_insert_with(|| {
                missing.push(text.to_owned());
                (0, missing.len())
            }));
        }
        let vectors = if missing.is_empty() { Vec::new() } else { self.embed(ctx, table, missing).await? };
        let vectors = vector_array(std::iter::once(None).chain(vectors))?;
        let vectors = cast_array(
            &vectors,
            &SqlType::Vector(None),
            &self.ty,
            CastContext::Assignment,
            &CastStyle::utc(),
        )?;
        let vectors = arrow::compute::cast(&vectors, rows.column(self.place).data_type())?;
        let arrays = std::iter::once(&vectors).chain(earlier.iter().map(|it| it.column(self.place)));
        Ok(interleave(&arrays.map(AsRef::as_ref).collect::<Vec<_>>(), &picks)?)
    }

    async fn embed(
        &self,
        ctx: &mut StatementContext<'_>,
        table: &Arc<Table>,
        texts: Vec<String>,
    ) -> Result<Vec<Option<Embedding>>> {
        // Whoever may write to the table uses the model with the privilege of its owner.
        let (model, backends) =
            (usable_model(&ctx.txn.access(table.owner), &self.model)?, ctx.session.server()?);
        if self.is_async {
            let ready = ctx.session.ready_vectors.lock();
            let vectors: Vec<_> = texts.iter().map(|text| ready.get(&model.key_of(text)).cloned()).collect();
            drop(ready);
            let database = ctx.txn.database();
            let root = database.ancestors(table).last().unwrap_or(table);
            if let Some(column) = root.counterpart(table, self.id).filter(|_| vectors.contains(&None)) {
                ctx.txn.keep(WakeWorker(backends.clone(), (database.id, root.id, column.id)));
            }
            return Ok(vectors);
        }
        let cancel = ctx.cancel.clone();
        let embed = move || {
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            interruptible(Some(cancel), || backends.models.embed(&model, Purpose::Document, &texts))
        };
        let vectors = tokio::task::spawn_blocking(embed).await;
        let vectors = vectors.map_err(|panic| Error::internal(format!("a model failed: {panic}")))??;
        vectors.into_iter().map(|vector| vector.map(Some)).collect()
    }
}

/// Tells the worker of a column about new rows when their transaction has ended.
struct WakeWorker(Arc<Backends>, (DatabaseId, TableId, ColumnId));

impl Drop for WakeWorker {
    fn drop(&mut self) {
        if let Some(status) = self.0.workers.embeddings.lock().get_mut(&self.1) {
            status.requested += 1;
        }
    }
}

/// The stored rows with which the rows of an upsert would conflict in an index over plain columns.
pub(super) async fn conflicting_rows(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    arbiters: &[IndexId],
    rows: &RecordBatch,
) -> Result<Option<RecordBatch>> {
    let live = live_columns(table);
    let is_arbiter = |index: &&quiver_catalog::Index| arbiters.is_empty() || arbiters.contains(&index.id);
    let mut indexes =
        table.indexes.iter().filter(|it| it.unique && it.predicate.is_none()).filter(is_arbiter);
    let keys = indexes.find_map(|index| {
        let values = index.columns.iter().map(|key| {
            let place = live.iter().position(|it| it.id == key.column && it.generated.is_none())?;
            Some(rows.column(place).clone())
        });
        Some((index.id, values.collect::<Option<Vec<_>>>()?))
    });
    match keys.filter(|_| !table.is_partitioned()) {
        Some((index, keys)) => ctx.txn.visible_rows_with_keys(table, index, &keys).await.map(Some),
        None => Ok(None),
    }
}
