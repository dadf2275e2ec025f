//! Runs foreign key checks and actions at the end of a statement or transaction. Rows that reference a removed key are found,
//! through an index if there is one, and then cause an error or are deleted or updated, as their foreign key specifies.

use super::keys::{assigned, converted, in_order, shown};
use super::lookup::Lookup;
use super::merging::next_merged;
use super::referring::Referring;
use super::validation::check_full_match;
use super::{OwnKey, References, find, none_null, places, push, some_of};
use crate::dml::find::{Pieces, store_for_changes};
use crate::dml::insert::batch_of;
use crate::dml::write::unread_columns::deletes_by_keys;
use crate::dml::write::{Destination, Update, may_lengthen_rows, sets_keys};
use crate::dml::{DefaultValues, Defaults, Router, RowChecks, exclusions, triggers};
use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::take;
use arrow::datatypes::SchemaRef;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::constraints::{Change, Event};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, RowStore, SqlState};
use quiver_base::{LockWait, RowLock};
use quiver_catalog::{Constraint, ForeignKey, ReferentialAction, Referrer, Table, TriggerEvent};
use quiver_cluster::{KeyCheck, Locked, ShardReplaced};
use quiver_exec::LockOrder;
use quiver_pg_catalog::live_columns;
use quiver_settings::NestedSettings;
use std::collections::VecDeque;
use std::sync::Arc;

/// Runs the checks, actions and triggers that are due at the end of a statement, including those that they cause.
pub(crate) async fn settle(ctx: &mut StatementContext<'_>) -> Result<()> {
    // Events that an action causes wait for all earlier events, because a row may be reached along several paths of which only
    // one deletes it. Only the events of one write are merged, since a later write may have changed the same rows again.
    let mut due: VecDeque<_> = due_events(ctx).into_iter().collect();
    while let Some(mut of_write) = due.pop_front() {
        triggers::before_foreign_keys(ctx).await?;
        while let Some(event) = next_merged(&mut of_write, ctx.memory)? {
            Box::pin(act(ctx, event)).await?;
            due.extend(due_events(ctx));
        }
    }
    ctx.txn.check_deferred_keys(|indexes, deferral| ctx.pending.is_key_due(indexes, deferral))?;
    let pending = std::mem::take(&mut ctx.pending.triggers);
    if pending.rows.is_empty() && pending.statements.is_empty() {
        return Ok(());
    }
    Box::pin(triggers::end_statement(ctx, pending)).await
}

fn due_events(ctx: &mut StatementContext<'_>) -> Option<VecDeque<Event>> {
    Some(VecDeque::from(ctx.pending.take_statement())).filter(|events| !events.is_empty())
}

/// Runs everything that was deferred to the end of the transaction, including the work that this causes.
pub(crate) async fn settle_transaction(ctx: &mut StatementContext<'_>) -> Result<()> {
    ctx.pending.modes().set_all(false);
    ctx.pending.call_in(|_| true);
    triggers::call_in_deferred(ctx)?;
    settle(ctx).await
}

/// The foreign key that an event concerns.
#[derive(Clone)]
struct Subject {
    referrer: Referrer,
    /// The referencing table.
    table: Arc<Table>,
    constraint: Constraint,
    key: ForeignKey,
    parent: Arc<Table>,
}

impl Subject {
    /// Looks up the foreign key, or returns `None` if it has been dropped.
    fn find(ctx: &StatementContext<'_>, referrer: Referrer) -> Option<Subject> {
        let database = ctx.txn.database();
        let (table, key) = find(&database, &referrer)?;
        let constraint = table.constraints.iter().find(|it| it.id == referrer.constraint)?.clone();
        let parent = database.tables.get(&key.table)?.clone();
        Some(Subject { referrer, table, constraint, key, parent })
    }
}

async fn act(ctx: &mut StatementContext<'_>, event: Event) -> Result<()> {
    // A transaction that held these keys until now may have put rows into a new partition, or into a table that it has truncated.
    ctx.txn.refresh_catalog().await?;
    let subject = Subject::find(ctx, event.referrer);
    let (keys, to, action, subject) = match (event.change, subject) {
        (Change::Written(rows), _) => {
            return Box::pin(exclusions::check_due(ctx, event.referrer, &rows)).await;
        }
        (_, None) => return Ok(()),
        (Change::Missing(keys) | Change::Unchecked(keys), Some(subject)) => {
            return subject.check_missing(ctx, &keys).await;
        }
        (Change::PartlyNull, Some(subject)) => {
            return Box::pin(check_full_match(ctx, &subject.table, subject.constraint.id)).await;
        }
        (Change::Left(keys), Some(subject)) => return subject.refuse_dangling(ctx, &keys).await,
        (Change::Gone(keys), Some(subject)) => (keys, None, subject.key.on_delete, subject),
        (Change::Moved { from, to }, Some(subject)) => (from, Some(to), subject.key.on_update, subject),
    };
    match action {
        ReferentialAction::NoAction if ctx.pending.is_deferred(subject.constraint.id, &subject.key) => {
            push(ctx, subject.referrer, Change::Left(keys), true)
        }
        ReferentialAction::NoAction => subject.refuse_dangling(ctx, &keys).await,
        ReferentialAction::Restrict => subject.refuse_referring(ctx, &keys).await,
        ReferentialAction::SetDefault => {
            subject.clone().change_as_owner(ctx, &keys, to.as_deref(), action).await?;
            // The default value may be the key that was removed.
            subject.refuse_dangling(ctx, &keys).await
        }
        action => subject.change_as_owner(ctx, &keys, to.as_deref(), action).await,
    }
}

impl Subject {
    /// Rechecks keys that were missing when rows were written. Each must exist by now, unless its referencing rows are gone.
    async fn check_missing(&self, ctx: &mut StatementContext<'_>, keys: &[ArrayRef]) -> Result<()> {
        let database = ctx.txn.database();
        let references = References::of(&database, &self.table)?;
        let own = references.own.iter().find(|own| own.constraint.id == self.constraint.id);
        let Some(own) = own else { return Ok(()) };
        let missing = own.missing(ctx, keys, KeyCheck::Due).await?;
        if missing.first().is_none_or(|keys| keys.is_empty()) {
            return Ok(());
        }
        match self.referring(&missing, true)?.first(ctx).await? {
            Some((_, key)) => Err(own.not_present(ctx, &missing, key)),
            None => Ok(()),
        }
    }

    /// Fails with 23503 if a row references one of `keys` that the parent no longer has.
    async fn refuse_dangling(&self, ctx: &mut StatementContext<'_>, keys: &[ArrayRef]) -> Result<()> {
        let ordered = in_order(&self.parent, &self.key, keys)?;
        let found = ctx.txn.has_keys(&self.parent, self.key.index, &ordered).await?;
        let gone = BooleanArray::from(found.into_iter().map(|found| !found).collect::<Vec<_>>());
        self.refuse_referring(ctx, &some_of(keys, &gone)?).await
    }

    /// Fails with 23503 if a row references one of these former keys of the parent.
    async fn refuse_referring(&self, ctx: &mut StatementContext<'_>, keys: &[ArrayRef]) -> Result<()> {
        let (own, places) = self.in_own_types(ctx, keys)?;
        let referring = self.referring(&own, true)?;
        let key = loop {
            let Some((row, key)) = referring.first(ctx).await? else { return Ok(()) };
            // Another transaction may be deleting the row, so the check waits for it.
            match ctx.txn.lock_rows(&self.table, &[row], RowLock::KeyShare, LockWait::Block).await {
                Ok(locked) if locked == [Locked::Same] => break key,
                Ok(_) => {}
                Err(error) if ShardReplaced::has_caused(&error) && ctx.txn.reads_committed() => {
                    ctx.txn.refresh_catalog().await?
                }
                Err(error) => return Err(error),
            }
        };
        let style = quiver_analyzer::bind::cast_style(ctx);
        let shown = shown(&self.parent, &self.key.referenced, keys, places[key] as usize, &style);
        let message = format!(
            "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \"{}\"",
            self.parent.name, self.constraint.name, self.table.name
        );
        Err(Error::new(SqlState::FOREIGN_KEY_VIOLATION, message)
            .with_detail(format!("Key {shown} is still referenced from table \"{}\".", self.table.name))
            .with_table(schema_name(ctx, &self.table), &self.table.name)
            .with_constraint(&self.constraint.name))
    }

    /// Converts parent keys to the types of the referencing columns. Also returns their positions in `keys`, because some may
    /// have no equal in those types.
    fn in_own_types(
        &self,
        ctx: &StatementContext<'_>,
        keys: &[ArrayRef],
    ) -> Result<(Vec<ArrayRef>, Vec<u32>)> {
        let style = quiver_analyzer::bind::cast_style(ctx);
        let own =
            converted(&self.parent, &self.key.referenced, keys, &self.table, &self.key.columns, &style)?;
        let whole = none_null(&own)?;
        let places = (0..whole.len() as u32).filter(|place| whole.value(*place as usize)).collect();
        Ok((some_of(&own, &whole)?, places))
    }

    /// The search for the rows that refer to one of the keys. With `only_keys`, their wide columns are left unread.
    fn referring(&self, keys: &[ArrayRef], only_keys: bool) -> Result<Referring<'_>> {
        Referring::new(
            Lookup { table: &self.table, constraint: self.constraint.id, key: &self.key, only_keys },
            keys,
        )
    }

    /// Runs an action as the owner of the referencing table. That role chose the table's triggers, checks and defaults, and must
    /// not gain the privileges of the role that writes to the referenced table.
    async fn change_as_owner(
        mut self,
        ctx: &mut StatementContext<'_>,
        keys: &[ArrayRef],
        to: Option<&[ArrayRef]>,
        action: ReferentialAction,
    ) -> Result<()> {
        while ctx.txn.lock_for_write(&self.table).await? {
            let Some(newer) = Subject::find(ctx, self.referrer) else { return Ok(()) };
            self = newer;
        }
        let _depth = ctx.calls.enter_trigger();
        if ctx.txn.database().routines.is_empty() || ctx.current_role() == self.table.owner {
            return self.change_referring(ctx, keys, to, action).await;
        }
        let owner = ctx.txn.catalog().roles.get(&self.table.owner).cloned();
        let owner = owner.ok_or_else(|| {
            Error::unsupported("the action of a foreign key on a table of a predefined role")
        })?;
        let (mut settings, calls) = (NestedSettings::default(), ctx.calls.nested(Arc::default(), None));
        settings.enter(ctx.settings, &[], Some(&owner))?;
        let ctx = &mut ctx.nested(&settings.settings, &calls);
        let open = ctx.open_calls(true);
        let changed = Box::pin(self.change_referring(ctx, keys, to, action)).await;
        open.close(ctx);
        changed
    }

    /// Deletes or updates the rows that reference `keys`. `to` holds the new values of those keys.
    async fn change_referring(
        &self,
        ctx: &mut StatementContext<'_>,
        keys: &[ArrayRef],
        to: Option<&[ArrayRef]>,
        action: ReferentialAction,
    ) -> Result<()> {
        let (own, places) = self.in_own_types(ctx, keys)?;
        let sets_some = to.is_none() && !self.key.set_columns.is_empty();
        let columns = if sets_some { &self.key.set_columns } else { &self.key.columns };
        let (event, checks) = match (action, to) {
            (ReferentialAction::Cascade, None) => (TriggerEvent::Delete, None),
            _ => (TriggerEvent::Update, Some(RowChecks::new(&Binder::new(ctx, &[]), &self.table)?)),
        };
        let live = live_columns(&self.table);
        let kept = checks
            .as_ref()
            .map(|it| it.kept_columns(|at| columns.contains(&live[at].id)))
            .unwrap_or_default();
        triggers::begin_statement(ctx, &self.table, event, &kept).await?;
        let is_update = event == TriggerEvent::Update;
        let referring =
            self.referring(&own, !is_update && deletes_by_keys(&ctx.txn.database(), &self.table))?;
        let Some(mut pieces) = self.lock_referring(ctx, &referring, is_update.then_some(&kept)).await? else {
            return Ok(());
        };
        let style = quiver_analyzer::bind::cast_style(ctx);
        let to = to
            .filter(|_| action == ReferentialAction::Cascade)
            .map(|to| assigned(&self.parent, &self.key.referenced, to, &self.table, columns, &style))
            .transpose()?;
        let (references, router) =
            (References::of(&ctx.txn.database(), &self.table)?, Router::of(&self.table));
        let destination =
            Destination { table: &self.table, references: &references, router: router.as_ref() };
        pieces.measure(ctx, || {
            is_update && !sets_keys(&self.table, &kept) && may_lengthen_rows(ctx, &self.table, &kept)
        });
        let is_import = is_update && ctx.txn.begin_import_of_versions(&self.table, pieces.bytes());
        while let Some(piece) = pieces.next_piece(ctx)? {
            let found = referring.matches(&piece)?;
            let old = referring.columns(&piece, &found)?;
            drop(piece);
            let values = match &to {
                _ if found.rows.is_empty() => continue,
                Some(to) => {
                    let of = UInt32Array::from_iter_values(found.keys.iter().map(|key| places[*key]));
                    Some(to.iter().map(|values| Ok(take(values, &of, None)?)).collect::<Result<_>>()?)
                }
                None if is_update => Some(self.reset(ctx, columns, found.rows.len(), action).await?),
                None => None,
            };
            let new = values.map(|values| self.with_values(&old, columns, values)).transpose()?;
            let update = new.zip(checks.as_ref()).map(|(rows, checks)| Update {
                checks,
                binder: None,
                rows,
                kept: &kept,
                is_returned: false,
            });
            Box::pin(destination.change(ctx, &found.rows, old, update)).await?;
        }
        if is_import {
            Box::pin(ctx.txn.end_import()).await?;
        }
        Ok(())
    }

    /// Locks the referring rows, and returns the candidates among which they are, or `None` if there is no such row. `kept` are the
    /// columns that an update keeps. A row that has changed stays locked while they are found again, so this comes to an end.
    async fn lock_referring(
        &self,
        ctx: &mut StatementContext<'_>,
        referring: &Referring<'_>,
        kept: Option<&[ColumnId]>,
    ) -> Result<Option<Pieces>> {
        let lock = if kept.is_some() { RowLock::Replace } else { RowLock::Remove };
        let sets_keys = kept.is_some_and(|kept| sets_keys(&self.table, kept));
        loop {
            let candidates = referring.candidates(ctx, store_for_changes(ctx, sets_keys)).await?;
            match self.lock_candidates(ctx, referring, &candidates, lock).await {
                Ok((schema, true)) => return Ok(schema.map(|schema| Pieces::new(ctx, candidates, schema))),
                Ok((_, false)) => {}
                Err(error) if ShardReplaced::has_caused(&error) && ctx.txn.reads_committed() => {
                    ctx.txn.refresh_catalog().await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Locks the candidates that match. Returns their schema if there are any, and whether none of them has changed.
    async fn lock_candidates(
        &self,
        ctx: &mut StatementContext<'_>,
        referring: &Referring<'_>,
        candidates: &RowStore,
        lock: RowLock,
    ) -> Result<(Option<SchemaRef>, bool)> {
        let (mut schema, mut order, mut matching) = (None, LockOrder::default(), Vec::new());
        let key: Vec<ColumnId> = LockOrder::key_of(&self.table).iter().map(|it| it.id).collect();
        let key = places(&self.table, &key)?;
        for at in 0..candidates.len() {
            let batch = candidates.get(at)?;
            let matches = referring.matches(&batch)?;
            if !matches.rows.is_empty() {
                schema = Some(batch.schema());
                ctx.txn.refuse_unseen_rows(&matches.rows)?;
                order.push(matches.values(&batch, &key)?, matches.rows.iter().copied().map(Some));
                matching.push(matches.rows);
            }
        }
        ctx.txn.lock_rows_in_advance(&self.table, &order.into_rows()?, lock).await?;
        let mut are_current = true;
        for rows in matching {
            let locked = ctx.txn.lock_rows(&self.table, &rows, lock, LockWait::Block).await?;
            match locked.iter().all(|it| *it == Locked::Same) {
                true => ctx.txn.refresh_partitions(&self.table, &rows).await?,
                false => are_current = false,
            }
        }
        Ok((schema, are_current))
    }

    fn with_values(
        &self,
        old: &[ArrayRef],
        columns: &[ColumnId],
        values: Vec<ArrayRef>,
    ) -> Result<RecordBatch> {
        let mut all = old.to_vec();
        for (place, value) in places(&self.table, columns)?.into_iter().zip(values) {
            all[place] = value;
        }
        batch_of(&self.table, all, old.first().map_or(0, |values| values.len()))
    }

    /// The values that SET NULL or SET DEFAULT writes.
    async fn reset(
        &self,
        ctx: &StatementContext<'_>,
        columns: &[ColumnId],
        rows: usize,
        action: ReferentialAction,
    ) -> Result<Vec<ArrayRef>> {
        let live = live_columns(&self.table);
        let places = places(&self.table, columns)?;
        if action == ReferentialAction::SetNull {
            return Ok(places.iter().map(|it| new_null_array(&live[*it].ty.arrow_type(), rows)).collect());
        }
        let defaults = Defaults::new(&Binder::new(ctx, &[]), &self.table)?;
        let values = DefaultValues { cluster: ctx.cluster, session: ctx.session };
        let mut found = Vec::with_capacity(places.len());
        for place in places {
            found.push(values.column(&defaults, place, rows).await?);
        }
        Ok(found)
    }
}

fn schema_name(ctx: &StatementContext<'_>, table: &Table) -> String {
    ctx.txn.database().schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default()
}

impl OwnKey {
    /// The error for a key that is missing from the referenced table (23503).
    pub(super) fn not_present(&self, ctx: &StatementContext<'_>, keys: &[ArrayRef], row: usize) -> Error {
        let style = quiver_analyzer::bind::cast_style(ctx);
        let shown = shown(&self.table, &self.key.columns, keys, row, &style);
        self.violated()
            .with_detail(format!("Key {shown} is not present in table \"{}\".", self.parent.name))
            .with_table(schema_name(ctx, &self.table), &self.table.name)
    }
}
