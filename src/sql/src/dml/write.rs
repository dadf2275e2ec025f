//! The steps between a statement's rows and their storage, in PostgreSQL's order: BEFORE triggers, policies, generated columns and checks,
//! routing to partitions, and foreign keys. INSERT, UPDATE, DELETE, MERGE, COPY and the actions of foreign keys all write through here.

pub(super) mod piece_size;
mod row_movement;
pub(super) mod unread_columns;

use super::embedded::conflicting_rows;
use super::find::place_columns;
use super::insert::batch_of;
use super::partitions::{picked, rows_at};
use super::policies::Written;
use super::triggers::{AfterRows, BeforeRows};
use super::{References, Router, RowChecks, store};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat;
use quiver_analyzer::bind::LateBinder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, IndexId, Result};
use quiver_catalog::{Column, Table, TriggerEvent};
use quiver_cluster::{ConflictMode, RowRef};
use std::sync::Arc;
use unread_columns::batch_with_unread;

/// The table that a statement names, with what the statement has compiled for it.
#[derive(Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub table: &'a Arc<Table>,
    pub references: &'a References,
    pub router: Option<&'a Router>,
}

/// The new values of the rows of an UPDATE.
pub(super) struct Update<'a> {
    pub checks: &'a RowChecks,
    /// Evaluates the policies, if the statement has any, over the tables as they were before its first write.
    pub binder: Option<&'a LateBinder>,
    pub rows: RecordBatch,
    /// The columns that the statement neither sets nor generates again.
    pub kept: &'a [ColumnId],
    /// Whether the caller reads the columns of the written rows.
    pub is_returned: bool,
}

/// Whether an UPDATE that keeps some columns may change the key of a unique index or of an exclusion constraint.
pub(super) fn sets_keys(table: &Table, kept: &[ColumnId]) -> bool {
    let is_set = |column: &&Column| !column.dropped && !kept.contains(&column.id);
    let mut keys = table.indexes.iter().filter(|index| index.refuses_conflicts());
    keys.any(|index| table.columns.iter().filter(is_set).any(|column| index.reads(column.id)))
}

/// Whether an UPDATE that keeps some columns may store longer rows than those that its query has computed.
pub(super) fn may_lengthen_rows(ctx: &StatementContext<'_>, table: &Arc<Table>, kept: &[ColumnId]) -> bool {
    table.columns.iter().any(|column| column.generated.is_some() && !kept.contains(&column.id))
        || BeforeRows::of(ctx, table, TriggerEvent::Update, &[]).is_some()
}

/// The columns of several groups of rows as those of one.
fn concatenated(groups: &[Vec<ArrayRef>]) -> Result<Vec<ArrayRef>> {
    let column = |at: usize| Ok(concat(&groups.iter().map(|group| group[at].as_ref()).collect::<Vec<_>>())?);
    (0..groups.first().map_or(0, Vec::len)).map(column).collect()
}

impl Destination<'_> {
    /// Splits new rows into the groups that are written together, so that a BEFORE trigger which reads tables sees the earlier rows.
    pub(crate) fn groups(
        self,
        ctx: &StatementContext<'_>,
        rows: RecordBatch,
        events: &[TriggerEvent],
    ) -> impl Iterator<Item = RecordBatch> + use<> {
        let count = rows.num_rows();
        let sizes = events
            .iter()
            .filter_map(|event| Some(BeforeRows::of(ctx, self.table, *event, &[])?.group_size(ctx, count)));
        // An upsert inserts a group before it updates it, but its AFTER triggers must fire in the order of the rows.
        let is_mixed =
            events.len() > 1 && events.iter().all(|it| AfterRows::of(ctx, self.table, *it, &[]).is_some());
        let size = if is_mixed { 1 } else { sizes.min().unwrap_or(count).max(1) };
        (0..count)
            .step_by(size)
            .map(move |at| if size == count { rows.clone() } else { rows.slice(at, size) })
    }

    /// The rows of a group as the BEFORE triggers leave them, completed and checked. `binder` evaluates the policies, and `arbiters`
    /// are those of ON CONFLICT, which checks the indexes itself once it knows which rows it inserts.
    pub(crate) async fn admitted(
        self,
        ctx: &mut StatementContext<'_>,
        checks: &RowChecks,
        binder: &LateBinder,
        mut rows: RecordBatch,
        arbiters: Option<&[IndexId]>,
    ) -> Result<RecordBatch> {
        if let Some(before) = BeforeRows::of(ctx, self.table, TriggerEvent::Insert, &[]) {
            let holders = match self.router {
                Some(router) => Box::pin(router.destinations(ctx, &rows)).await?,
                None => Vec::new(),
            };
            rows = Box::pin(before.fire(ctx, &holders, [None, Some(&rows)])).await?.0;
        }
        if checks.has_embedded() {
            let stored = match arbiters {
                Some(arbiters) => Box::pin(conflicting_rows(ctx, self.table, arbiters, &rows)).await?,
                None => None,
            };
            rows = Box::pin(checks.with_embedded(ctx, rows, stored.as_ref().as_slice())).await?;
        }
        checks.check_policies(binder, Written::Inserted, &rows).await?;
        let rows = match ctx.txn.parcel() {
            Some(parcel) => Box::pin(checks.proposed_with_placeholders(parcel, rows, &[])).await?,
            None => checks.proposed(rows, &[])?,
        };
        if arbiters.is_none() {
            checks.check_indexes(&rows)?;
        }
        Ok(rows)
    }

    /// Inserts [admitted](Self::admitted) rows, none of which may conflict with another row. Returns where they are.
    pub(crate) async fn insert(
        self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
    ) -> Result<Vec<RowRef>> {
        if let Some(router) = self.router {
            return Box::pin(router.insert(ctx, rows)).await.map(|stored| stored.made);
        }
        let outcome = store::insert(ctx, self.table, rows, ConflictMode::Error).await?;
        let made: Vec<RowRef> = outcome.inserted.iter().map(|(_, row)| *row).collect();
        ctx.modifying_cte.iter_mut().for_each(|modifying_cte| modifying_cte.made.extend(&made));
        self.references.written(ctx, None, rows).await.map(|()| made)
    }

    /// Updates or deletes locked rows, whose columns are `old`. Returns the positions of the rows that no trigger has skipped, and their
    /// columns as RETURNING sees them, followed for an update by `tableoid` if rows may have moved, and by the new shards and row ids.
    pub(super) async fn change(
        self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        old: Vec<ArrayRef>,
        update: Option<Update<'_>>,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        let (event, kept) =
            update.as_ref().map_or((TriggerEvent::Delete, &[][..]), |it| (TriggerEvent::Update, it.kept));
        match BeforeRows::of(ctx, self.table, event, kept) {
            _ if rows.is_empty() => Ok((Vec::new(), old)),
            Some(before) => Box::pin(self.change_with_triggers(ctx, &before, rows, old, update)).await,
            None => self.change_group(ctx, rows, old, update).await,
        }
    }

    async fn change_group(
        self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        old: Vec<ArrayRef>,
        update: Option<Update<'_>>,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        match (self.router, update) {
            (Some(router), Some(update)) => {
                Box::pin(self.update_or_move(ctx, router, rows, old, update)).await
            }
            (_, update) => Ok(((0..rows.len()).collect(), self.store_change(ctx, rows, old, update).await?)),
        }
    }

    async fn change_with_triggers(
        self,
        ctx: &mut StatementContext<'_>,
        before: &BeforeRows,
        rows: &[RowRef],
        old: Vec<ArrayRef>,
        update: Option<Update<'_>>,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        let (size, old) = (before.group_size(ctx, rows.len()), batch_of(self.table, old, rows.len())?);
        let (mut positions, mut groups) = (Vec::new(), Vec::new());
        for (first, rows) in (0..).step_by(size).zip(rows.chunks(size)) {
            let (old, new) = (old.slice(first, size), update.as_ref().map(|it| it.rows.slice(first, size)));
            let (new, left) = before.fire_for_stored(ctx, rows, [Some(&old), new.as_ref()]).await?;
            if left.is_empty() {
                continue;
            }
            let update = match &update {
                Some(it) => Some(Update { rows: it.checks.after_triggers(new, it.kept)?, ..*it }),
                None => None,
            };
            let old = rows_at(&old, &left)?.columns().to_vec();
            let (written, columns) = self.change_group(ctx, &picked(rows, &left), old, update).await?;
            positions.extend(written.iter().map(|at| first + left[*at]));
            groups.extend((!written.is_empty()).then_some(columns));
        }
        Ok((positions, concatenated(&groups)?))
    }

    async fn store_change(
        self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        old: Vec<ArrayRef>,
        update: Option<Update<'_>>,
    ) -> Result<Vec<ArrayRef>> {
        let Destination { table, references, router } = self;
        if table.is_view() {
            return Ok(update.map_or(old, |it| it.rows.columns().to_vec()));
        }
        ctx.modifying_cte.iter_mut().for_each(|modifying_cte| modifying_cte.ended.extend(rows));
        let needs_old = !references.is_empty() || router.is_some();
        let old_rows = needs_old.then(|| batch_with_unread(table, old.clone(), rows.len())).transpose()?;
        let Some(Update { checks, binder, rows: mut new, kept, is_returned }) = update else {
            if let Some(old_rows) = &old_rows {
                references.ending(ctx, old_rows, None)?;
            }
            match router.zip(old_rows.as_ref()) {
                Some((router, old_rows)) => Box::pin(router.delete(ctx, rows, old_rows)).await?,
                None => store::delete(ctx, table, rows).await?,
            }
            return Ok(old);
        };
        if checks.has_embedded() {
            let old = batch_of(table, old, rows.len())?;
            new = Box::pin(checks.with_embedded(ctx, new, &[&old])).await?;
        }
        if let Some(binder) = binder {
            Box::pin(checks.check_policies(binder, Written::Updated, &new)).await?;
        }
        let new = checks.completed_in_part(new, kept)?;
        if let Some(old_rows) = &old_rows {
            references.ending(ctx, old_rows, Some(&new))?;
        }
        let (made, new) = match router.zip(old_rows.as_ref()) {
            Some((router, old_rows)) => {
                let stored = Box::pin(router.update(ctx, rows, (old_rows, &new), kept)).await?;
                let new = stored.with_table_oids(table)?;
                (stored.made_in_order(), new)
            }
            None => {
                let made = store::update(ctx, table, rows, &new, kept).await?;
                references.written(ctx, old_rows.as_ref(), &new).await?;
                (made, new)
            }
        };
        ctx.modifying_cte.iter_mut().for_each(|modifying_cte| modifying_cte.made.extend(&made));
        Ok(if is_returned { [new.columns(), &place_columns(&made)].concat() } else { Vec::new() })
    }
}
