//! Decides which triggers a write fires, and when: BEFORE triggers immediately, and AFTER triggers at the end of the statement.

mod call;
mod queue;
mod transition_tables;

use super::insert::batch_of;
use super::store::check_undisturbed;
use super::target::{column_position, row_schema};
use arrow::array::{Array, AsArray, RecordBatch, new_null_array};
use arrow::compute::kernels::merge::merge;
use arrow::compute::{concat_batches, filter, is_not_null};
use call::{Call, as_records};
use quiver_analyzer::constraints::{PendingTriggers, Triggered, WrittenRows};
use quiver_analyzer::context::StatementContext;
use quiver_analyzer::routine_words::{
    has_repeatable_words, may_read, may_write, reached_words, words_reached_from,
};
use quiver_base::{ColumnId, Result};
use quiver_catalog::{Column, Database, Table, Trigger, TriggerEvent, TriggerFiring};
use quiver_cluster::RowRef;
use quiver_pg_catalog::dependencies::row_type;
use quiver_pg_catalog::live_columns;
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

pub(super) use queue::call_in_deferred;

/// OLD and NEW.
type Versions<'a> = [Option<&'a RecordBatch>; 2];

/// The triggers of one kind that fire for a write to a table. An UPDATE does not set the columns `kept`.
fn triggered(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    event: TriggerEvent,
    kept: &[ColumnId],
    is_of_kind: impl Fn(&Trigger) -> bool,
) -> Option<Triggered> {
    if table.triggers.is_empty() && table.partition_of.is_none() {
        return None;
    }
    let (database, mut triggers) = (ctx.txn.database(), Vec::new());
    // A BEFORE trigger may change the inputs of any generated column.
    let may_be_new = |column: &Column| {
        let mut all = std::iter::once(table).chain(database.ancestors(table)).flat_map(|it| &it.triggers);
        let changes_rows = |it: &Arc<Trigger>| it.is_before && it.is_per_row && it.events.contains(&event);
        !kept.contains(&column.id) || column.generated.is_some() && all.any(changes_rows)
    };
    for level in std::iter::once(table).chain(database.ancestors(table)) {
        let is_set = |id: &ColumnId| table.counterpart(level, *id).is_some_and(may_be_new);
        let own = level.triggers.iter().filter(|it| {
            is_of_kind(it) && it.events.contains(&event) && (it.is_per_row || level.id == table.id)
        });
        let own = own.filter(|it| !quiver_pg_catalog::built_in_triggers::is_idle(it, level, is_set));
        triggers.extend(
            own.filter(|it| {
                is_enabled(ctx, it)
                    && (event != TriggerEvent::Update
                        || it.columns.is_empty()
                        || it.columns.iter().any(is_set))
            })
            .cloned(),
        );
    }
    triggers.sort_by(|a, b| a.name.cmp(&b.name));
    (!triggers.is_empty()).then(|| Triggered { table: table.clone(), event, triggers })
}

fn is_enabled(ctx: &StatementContext<'_>, trigger: &Trigger) -> bool {
    match trigger.firing {
        TriggerFiring::Always => true,
        TriggerFiring::Disabled => false,
        firing => {
            let stores_vectors = ctx.calls.depth == 0 && ctx.session.embedded_table.get().is_some();
            (firing == TriggerFiring::Replica) == (stores_vectors || super::references::is_replica(ctx))
        }
    }
}

/// Fires the BEFORE STATEMENT triggers of a table and queues its AFTER STATEMENT triggers. Each fires once for an event in a statement.
pub(crate) async fn begin_statement(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    event: TriggerEvent,
    kept: &[ColumnId],
) -> Result<()> {
    let begun =
        || ctx.pending.triggers.statements.iter().filter(|it| it.event == event).flat_map(|it| &it.triggers);
    let is_due = |trigger: &Trigger| !trigger.is_per_row && !begun().any(|it| it.oid == trigger.oid);
    let Some(due) = triggered(ctx, table, event, kept, is_due) else { return Ok(()) };
    Box::pin(fire_for_statement(ctx, &due, true, &[])).await?;
    ctx.pending.triggers.statements.push(due);
    Ok(())
}

async fn fire_for_statement(
    ctx: &mut StatementContext<'_>,
    due: &Triggered,
    is_before: bool,
    written: &[WrittenRows],
) -> Result<()> {
    let nothing = new_null_array(&row_type(&due.table).arrow_type(), 1);
    for trigger in due.triggers.iter().filter(|it| it.is_before == is_before) {
        Call::new(ctx, due, trigger, &[], written)?.run(ctx, [nothing.clone(), nothing.clone()]).await?;
    }
    Ok(())
}

/// Whether a write to a table may begin with a BEFORE STATEMENT trigger that writes.
pub(crate) fn may_write_first(ctx: &StatementContext<'_>, table: &Table) -> bool {
    table.triggers.iter().filter(|it| it.is_before && !it.is_per_row).any(|trigger| {
        let database = ctx.txn.database();
        let routine = database.routines.get(trigger.function);
        routine.is_some_and(|it| reached_words(&database, it).is_none_or(|words| may_write(&words)))
    })
}

/// Fires the queued AFTER ROW triggers that precede the actions and checks of foreign keys. PostgreSQL runs those as triggers, too, and
/// fires all triggers in the order of their names.
pub(super) async fn before_foreign_keys(ctx: &mut StatementContext<'_>) -> Result<()> {
    let is_early = |trigger: &Arc<Trigger>| trigger.name.as_str() < "RI_ConstraintTrigger_";
    if !ctx.pending.triggers.rows.iter().any(|it| it.triggered.triggers.iter().any(is_early)) {
        return Ok(());
    }
    let take_early = |rows: &mut WrittenRows| {
        let triggers = rows.triggered.triggers.extract_if(.., |it| is_early(it)).collect();
        WrittenRows { triggered: Triggered { triggers, ..rows.triggered.clone() }, ..rows.clone() }
    };
    let mut early: Vec<WrittenRows> = ctx.pending.triggers.rows.iter_mut().map(take_early).collect();
    early.iter_mut().for_each(|rows| ctx.pending.defer_triggers(rows));
    Box::pin(queue::fire(ctx, &early)).await
}

/// Fires the AFTER triggers that a statement has queued.
pub(super) async fn end_statement(
    ctx: &mut StatementContext<'_>,
    mut pending: PendingTriggers,
) -> Result<()> {
    pending.rows.iter_mut().for_each(|rows| ctx.pending.defer_triggers(rows));
    queue::fire(ctx, &pending.rows).await?;
    for due in &pending.statements {
        fire_for_statement(ctx, due, false, &pending.rows).await?;
    }
    Ok(())
}

/// The AFTER ROW triggers of a write. It may have none, and keep its rows only for a transition table.
pub(super) struct AfterRows(Triggered);

impl AfterRows {
    pub(super) fn of(
        ctx: &StatementContext<'_>,
        table: &Arc<Table>,
        event: TriggerEvent,
        kept: &[ColumnId],
    ) -> Option<AfterRows> {
        let needs_rows =
            |it: &Trigger| !it.is_before && (it.is_per_row || it.transition_tables != [None, None]);
        let mut found = triggered(ctx, table, event, kept, needs_rows)?;
        found.triggers.retain(|it| it.is_per_row);
        Some(AfterRows(found))
    }

    pub(super) fn queue(self, ctx: &mut StatementContext<'_>, rows: Versions<'_>) -> Result<()> {
        queue::push(ctx, self.0, rows)
    }
}

/// Keeps rows that a statement has written to partitions for the transition tables of the table that it names.
pub(super) fn capture(
    ctx: &mut StatementContext<'_>,
    named: &Arc<Table>,
    event: TriggerEvent,
    rows: Versions<'_>,
) -> Result<()> {
    match triggered(ctx, named, event, &[], |it| it.transition_tables != [None, None]) {
        Some(found) => queue::push(ctx, Triggered { triggers: Vec::new(), ..found }, rows),
        None => Ok(()),
    }
}

/// The BEFORE ROW triggers of a write.
pub(super) struct BeforeRows {
    own: Triggered,
    /// The columns that the statement does not set, if the table is partitioned.
    kept: Vec<ColumnId>,
    /// Whether partitions have triggers of their own. Each row then fires those of its partition.
    by_partition: bool,
}

impl BeforeRows {
    pub(super) fn of(
        ctx: &StatementContext<'_>,
        table: &Arc<Table>,
        event: TriggerEvent,
        kept: &[ColumnId],
    ) -> Option<BeforeRows> {
        let is_of_kind = |it: &Trigger| it.is_before && it.is_per_row && it.events.contains(&event);
        if table.is_partitioned() && ctx.txn.database().has_trigger_below(table.id, &is_of_kind) {
            return Some(BeforeRows {
                own: Triggered { table: table.clone(), event, triggers: Vec::new() },
                kept: kept.to_vec(),
                by_partition: true,
            });
        }
        let own = triggered(ctx, table, event, kept, is_of_kind)?;
        Some(BeforeRows {
            own,
            kept: if table.is_partitioned() { kept.to_vec() } else { Vec::new() },
            by_partition: false,
        })
    }

    /// Whether a trigger may change columns that an UPDATE does not set.
    pub(super) fn may_change(database: &Database, table: &Arc<Table>) -> bool {
        std::iter::once(table)
            .chain(database.ancestors(table))
            .flat_map(|it| &it.triggers)
            .any(|it| it.is_before && it.is_per_row)
    }

    /// Fires the triggers of the partition that holds some rows. The partition may have its columns in another order.
    async fn fire_in_partition(
        &self,
        ctx: &mut StatementContext<'_>,
        leaf: &Arc<Table>,
        rows: Versions<'_>,
    ) -> Result<(RecordBatch, Vec<usize>)> {
        let Triggered { table: named, event, .. } = &self.own;
        let reordered = |rows: &RecordBatch, from: &Table, to: &Table| {
            let columns = live_columns(to)
                .into_iter()
                .map(|it| Ok(rows.column(column_position(from, &it.name)?).clone()));
            batch_of(to, columns.collect::<Result<_>>()?, rows.num_rows())
        };
        let kept: Vec<ColumnId> =
            self.kept.iter().filter_map(|id| Some(leaf.counterpart(named, *id)?.id)).collect();
        let none = || BeforeRows {
            own: Triggered { table: leaf.clone(), ..self.own.clone() },
            kept: Vec::new(),
            by_partition: false,
        };
        let before = BeforeRows::of(ctx, leaf, *event, &kept).unwrap_or_else(none);
        let [old, new] = rows.map(|rows| rows.map(|it| reordered(it, named, leaf)).transpose());
        let (returned, left) = before.fire_own(ctx, &[], [old?.as_ref(), new?.as_ref()]).await?;
        Ok((reordered(&returned, leaf, named)?, left))
    }

    /// The number of rows that pass through the triggers before being written: all of them if batching is unobservable, and
    /// otherwise one.
    pub(super) fn group_size(&self, ctx: &StatementContext<'_>, rows: usize) -> usize {
        if rows < 2 || self.by_partition {
            return 1;
        }
        let database = ctx.txn.database();
        for trigger in &self.own.triggers {
            let function = database.routines.get(trigger.function);
            let Some(words) = words_of(&database, trigger) else { return 1 };
            // A STABLE function must not see the earlier rows of its statement, but a volatile one that it calls must.
            let called = words.iter().flat_map(|word| database.routines.named(word));
            let is_volatile = function.into_iter().chain(called).any(|it| it.is_volatile());
            let has_query = words.contains("from") || words.contains("table");
            if may_write(&words) || is_volatile && has_query && may_read(&database, &words, &self.own.table) {
                return 1;
            }
            // A policy or RETURNING may read a setting, and each trigger fires for all rows before the next one does.
            let may_show_effects =
                self.own.triggers.len() > 1 || words.contains("perform") || words.contains("select");
            if words.contains("set")
                || words.contains("set_config")
                || may_show_effects && !has_repeatable_words(&database, &words)
            {
                return 1;
            }
        }
        rows
    }

    /// Whether a trigger may read the table that is written, and so notice which rows have been stored before it fires.
    pub(super) fn may_read_table(&self, ctx: &StatementContext<'_>) -> bool {
        let database = ctx.txn.database();
        self.own.triggers.iter().any(|trigger| {
            words_of(&database, trigger).is_none_or(|words| may_read(&database, &words, &self.own.table))
        })
    }

    /// As [`Self::fire`], for the locked rows of an UPDATE or a DELETE.
    pub(super) async fn fire_for_stored(
        &self,
        ctx: &mut StatementContext<'_>,
        stored: &[RowRef],
        rows: Versions<'_>,
    ) -> Result<(RecordBatch, Vec<usize>)> {
        check_undisturbed(ctx, &self.own.table, stored)?;
        let holders = stored
            .iter()
            .filter(|_| self.own.table.is_partitioned())
            .map(|row| ctx.txn.table_of_row(*row))
            .collect::<Result<Vec<_>>>()?;
        self.fire(ctx, &holders, rows).await
    }

    /// Fires the triggers for a [group](Self::group_size) of rows. Returns the rows that they have returned, and the positions of these.
    /// `holders` has the partition of each row if the table is partitioned.
    pub(super) async fn fire(
        &self,
        ctx: &mut StatementContext<'_>,
        holders: &[Arc<Table>],
        rows: Versions<'_>,
    ) -> Result<(RecordBatch, Vec<usize>)> {
        let runs = || holders.chunk_by(|one, other| one.id == other.id);
        let has_other_order = |run: &[Arc<Table>]| !column_names(&run[0]).eq(column_names(&self.own.table));
        if holders.is_empty() || !(self.by_partition || runs().any(has_other_order)) {
            return self.fire_own(ctx, holders, rows).await;
        }
        let (mut batches, mut positions, mut first) = (Vec::new(), Vec::new(), 0);
        for run in runs() {
            let [old, new] = rows.map(|rows| rows.map(|it| it.slice(first, run.len())));
            let (batch, left) =
                Box::pin(self.fire_in_partition(ctx, &run[0], [old.as_ref(), new.as_ref()])).await?;
            batches.push(batch);
            positions.extend(left.iter().map(|at| first + at));
            first += run.len();
        }
        Ok((concat_batches(&row_schema(&self.own.table), &batches)?, positions))
    }

    async fn fire_own(
        &self,
        ctx: &mut StatementContext<'_>,
        holders: &[Arc<Table>],
        rows: Versions<'_>,
    ) -> Result<(RecordBatch, Vec<usize>)> {
        let assigned = rows[1].map(|new| without_generated(&self.own.table, new)).transpose()?;
        let (mut versions, is_delete) =
            (as_records(&self.own.table, [rows[0], assigned.as_ref()])?, rows[1].is_none());
        let (mut left, mut holders): (Vec<usize>, _) =
            ((0..versions[0].len()).collect(), Cow::Borrowed(holders));
        let mut returned = versions[usize::from(!is_delete)].clone();
        for trigger in &self.own.triggers {
            let (fired, results) =
                Call::new(ctx, &self.own, trigger, &holders, &[])?.run(ctx, versions.clone()).await?;
            returned = match results.len() == fired.len() {
                true => results,
                false => merge(&fired, &results, &filter(&returned, &arrow::compute::not(&fired)?)?)?,
            };
            // A row for which a trigger returns NULL does not reach the next trigger.
            if returned.null_count() > 0 {
                let is_left = is_not_null(&returned)?;
                let positions: Vec<usize> = is_left.values().set_indices().collect();
                left = positions.iter().map(|at| left[*at]).collect();
                holders = positions.iter().filter_map(|at| holders.get(*at).cloned()).collect();
                versions = [filter(&versions[0], &is_left)?, filter(&versions[1], &is_left)?];
                returned = filter(&returned, &is_left)?;
            }
            if left.is_empty() {
                break;
            }
            if !is_delete {
                versions[1] = returned.clone();
            }
        }
        Ok((batch_of(&self.own.table, returned.as_struct().columns().to_vec(), left.len())?, left))
    }
}

/// The words of a trigger's function and condition, and of the routines and views that they name.
fn words_of(database: &Database, trigger: &Trigger) -> Option<HashSet<String>> {
    let body = database.routines.get(trigger.function).map(|it| &it.body);
    words_reached_from(database, body.into_iter().chain(&trigger.condition).collect())
}

fn column_names(table: &Table) -> impl Iterator<Item = &str> {
    table.columns.iter().filter(|it| !it.dropped).map(|it| it.name.as_str())
}

/// New rows as BEFORE triggers see them. Their generated columns are NULL, because these are computed from what the triggers return.
fn without_generated(table: &Table, rows: &RecordBatch) -> Result<RecordBatch> {
    if table.columns.iter().all(|column| column.generated.is_none()) {
        return Ok(rows.clone());
    }
    let columns =
        live_columns(table).into_iter().zip(rows.columns()).map(|(column, values)| match column.generated {
            Some(_) => new_null_array(values.data_type(), values.len()),
            None => values.clone(),
        });
    batch_of(table, columns.collect(), rows.num_rows())
}
