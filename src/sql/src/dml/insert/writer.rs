//! Writes the rows of an INSERT in pieces of bounded size, and collects those for RETURNING.

use super::{BoundInsert, rows_outcome};
use crate::dml::Destination;
use crate::dml::conflict::{BoundConflict, Upserted, Written};
use crate::dml::evaluate::Run;
use crate::dml::find::place_columns;
use crate::dml::partitions::{Router, StoredRows, rows_at};
use crate::dml::write::piece_size::{PieceSize, UNSEEN_ROW_BYTES, rows_in_piece};
use crate::outcome::Outcome;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, RowStore, batch_bytes};
use quiver_catalog::TriggerEvent;
use quiver_cluster::RowRef;
use std::sync::Arc;

/// Writes the rows of one INSERT.
pub(super) struct Writer<'a> {
    pub(super) insert: &'a BoundInsert,
    pub(super) run: Run<'a>,

    /// Set if the statement has RETURNING.
    returned: Option<RowStore>,
    written: Written,
    rows: usize,
    /// While a piece is measured, the bytes of its completed rows that were not stored, because they had a conflict or belong to a view.
    unstored_bytes: Option<usize>,
    /// The bytes of the rows that an upsert has updated so far.
    updated_bytes: usize,
    /// Whether they were enough to begin an import, as a large UPDATE does.
    pub(super) is_import: bool,
    /// The average size of the rows that it updated last, which may be far larger than the proposed ones.
    stored_row_bytes: usize,
}

impl<'a> Writer<'a> {
    pub(super) fn new(ctx: &StatementContext<'_>, insert: &'a BoundInsert, run: Run<'a>) -> Writer<'a> {
        let updates = insert.conflict.as_ref().and_then(BoundConflict::kept_columns).is_some();
        Writer {
            insert,
            run,
            returned: insert.returning.as_ref().map(|_| ctx.row_store("rows of RETURNING")),
            written: Written::default(),
            rows: 0,
            unstored_bytes: None,
            updated_bytes: 0,
            is_import: false,
            stored_row_bytes: if updates { UNSEEN_ROW_BYTES } else { 0 },
        }
    }

    pub(super) async fn write(
        &mut self,
        ctx: &mut StatementContext<'_>,
        mut batch: RecordBatch,
    ) -> Result<()> {
        loop {
            let (piece, all) = (self.piece_rows(ctx, &batch), batch.num_rows());
            if piece >= all {
                return self.write_piece(ctx, batch).await;
            }
            self.write_piece(ctx, batch.slice(0, piece)).await?;
            batch = batch.slice(piece, all - piece);
        }
    }

    fn piece_rows(&self, ctx: &StatementContext<'_>, batch: &RecordBatch) -> usize {
        // A gateway has already cut the rows whose vectors it has uploaded.
        if batch.num_rows() <= 1 || ctx.txn.parcel().is_some() {
            return batch.num_rows();
        }
        rows_in_piece(ctx, (batch_bytes(batch) / batch.num_rows()).max(self.stored_row_bytes))
    }

    /// Writes rows in the pieces that `size` chooses.
    pub(super) async fn write_in_pieces(
        &mut self,
        ctx: &mut StatementContext<'_>,
        batch: &RecordBatch,
        size: &mut PieceSize,
    ) -> Result<()> {
        let mut first = 0;
        while first < batch.num_rows() {
            let rows = batch.slice(first, size.next(ctx, batch.num_rows() - first));
            first += rows.num_rows();
            self.write_measured(ctx, rows, size).await?;
        }
        Ok(())
    }

    /// Writes a piece that `size` has chosen, and tells it what the piece has produced besides stored rows.
    pub(super) async fn write_measured(
        &mut self,
        ctx: &mut StatementContext<'_>,
        rows: RecordBatch,
        size: &mut PieceSize,
    ) -> Result<()> {
        let before = self.returned_bytes();
        self.unstored_bytes = Some(0);
        self.write(ctx, rows).await?;
        size.note_unstored(self.unstored_bytes.take().unwrap_or(0) + self.returned_bytes() - before);
        Ok(())
    }

    /// The bytes of the rows that RETURNING has made so far.
    fn returned_bytes(&self) -> usize {
        self.returned.as_ref().map_or(0, RowStore::bytes)
    }

    /// Notes the size of the rows that an upsert has updated.
    fn note_updated(&mut self, rows: &RecordBatch, places: &[Upserted]) {
        let updated = places.iter().filter(|it| it.is_updated).count();
        let Some(row_bytes) = batch_bytes(rows).checked_div(places.len()) else { return };
        self.updated_bytes += row_bytes * updated;
        if let Some(charged) = (row_bytes * places.len()).checked_div(updated) {
            // All bytes are charged to the updated rows, because the inserted ones may be small.
            self.stored_row_bytes = charged.min(row_bytes.max(UNSEEN_ROW_BYTES));
        }
    }

    async fn write_piece(&mut self, ctx: &mut StatementContext<'_>, batch: RecordBatch) -> Result<()> {
        let BoundInsert { table, references, router, checks, conflict, .. } = self.insert;
        let destination = Destination { table, references, router: router.as_ref() };
        let events = [TriggerEvent::Insert, TriggerEvent::Update];
        for rows in destination.groups(
            ctx,
            batch,
            &events[..=usize::from(conflict.as_ref().and_then(BoundConflict::kept_columns).is_some())],
        ) {
            let mut rows = destination
                .admitted(ctx, checks, self.run.binder, rows, conflict.as_ref().map(BoundConflict::arbiters))
                .await?;
            let counts_unstored = self.unstored_bytes.is_some() && (conflict.is_some() || table.is_view());
            let expected_bytes = if counts_unstored { ctx.txn.added_bytes() + batch_bytes(&rows) } else { 0 };
            // The triggers may have returned far longer rows than expected. These lie in a mapped file, and must not be buffered at once.
            loop {
                let piece = self.piece_rows(ctx, &rows);
                if piece >= rows.num_rows() {
                    break;
                }
                Box::pin(self.write_admitted(ctx, destination, rows.slice(0, piece))).await?;
                rows = rows.slice(piece, rows.num_rows() - piece);
            }
            if rows.num_rows() > 0 {
                self.write_admitted(ctx, destination, rows).await?;
            }
            if let Some(bytes) = &mut self.unstored_bytes {
                *bytes += expected_bytes.saturating_sub(ctx.txn.added_bytes());
            }
        }
        Ok(())
    }

    async fn write_admitted(
        &mut self,
        ctx: &mut StatementContext<'_>,
        destination: Destination<'_>,
        batch: RecordBatch,
    ) -> Result<()> {
        if let Some(router) = &self.insert.router {
            return Box::pin(self.write_routed(ctx, router, &batch)).await;
        }
        let Some(conflict) = &self.insert.conflict else {
            let made = destination.insert(ctx, &batch).await?;
            return self.report(ctx, batch, &made, &[]).await;
        };
        let (rows, places) = conflict
            .write(ctx, self.run, self.insert.conflict_target(None), &batch, &mut self.written)
            .await?;
        self.note_updated(&rows, &places);
        if self.updated_bytes > 0 && !self.is_import && ctx.txn.parcel().is_none() {
            self.is_import = ctx.txn.begin_import_of_versions(&self.insert.table, self.updated_bytes);
        }
        self.report(ctx, rows, &places.iter().map(|it| it.row).collect::<Vec<_>>(), &places).await
    }

    /// Counts, checks and returns written rows. For an upsert, `places` says which of them were updated.
    async fn report(
        &mut self,
        ctx: &mut StatementContext<'_>,
        mut rows: RecordBatch,
        made: &[RowRef],
        places: &[Upserted],
    ) -> Result<()> {
        self.rows += rows.num_rows();
        self.insert.check_options.check(self.run.binder, rows.columns(), rows.num_rows()).await?;
        let Some((returning, returned)) = self.insert.returning.as_ref().zip(self.returned.as_mut()) else {
            return Ok(());
        };
        let mut hidden: Vec<ArrayRef> = Vec::new();
        if self.insert.conflict.is_some() {
            hidden.push(Arc::new(places.iter().map(|it| i64::from(it.is_updated)).collect::<Int64Array>()));
        }
        if rows.num_columns() + hidden.len() < returning.input.fields().len() {
            hidden.extend(place_columns(made));
        }
        if !hidden.is_empty() {
            rows = RecordBatch::try_new(returning.input.inner().clone(), [rows.columns(), &hidden].concat())?;
        }
        returned.push(returning.evaluate(ctx, self.run, &rows).await?)
    }

    /// Writes completed rows to the partitions of the table.
    async fn write_routed(
        &mut self,
        ctx: &mut StatementContext<'_>,
        router: &Router,
        batch: &RecordBatch,
    ) -> Result<()> {
        let (mut stored, mut places) = (StoredRows::default(), Vec::new());
        if let Some(conflict) = &self.insert.conflict {
            for (leaf, positions) in router.route(ctx, batch).await? {
                let (target, rows) =
                    (self.insert.conflict_target(Some(&leaf)), leaf.proposed(&rows_at(batch, &positions)?)?);
                let (rows, written) = conflict.write(ctx, self.run, target, &rows, &mut self.written).await?;
                self.note_updated(&rows, &written);
                stored.push(&leaf, written.iter().map(|it| positions[it.position]), rows);
                stored.made.extend(written.iter().map(|it| it.row));
                places.extend(
                    written.into_iter().map(|it| Upserted { position: positions[it.position], ..it }),
                );
            }
        } else {
            stored = router.insert(ctx, batch).await?;
        }

        if let Some(modifying_cte) = &mut ctx.modifying_cte {
            modifying_cte.made.extend(&stored.made);
        }
        if self.insert.returning.is_none() && self.insert.check_options.is_empty() {
            self.rows += stored.count();
            return Ok(());
        }
        places.sort_unstable_by_key(|it| it.position);
        self.report(ctx, stored.with_table_oids(&self.insert.table)?, &stored.made_in_order(), &places).await
    }

    pub(super) fn finish(self) -> Result<Outcome> {
        let tag = format!("INSERT 0 {}", self.rows);
        match self.insert.returning.as_ref().zip(self.returned) {
            None => Ok(Outcome::Done(tag)),
            Some((returning, returned)) => Ok(rows_outcome(returning, returned, tag)),
        }
    }
}
