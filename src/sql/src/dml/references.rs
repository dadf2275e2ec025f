//! Foreign keys while rows are written. A new row looks for the row to which it refers at once, and locks it FOR KEY SHARE. A key that is
//! missing or whose row is busy is looked for again at the end of the statement or of the transaction. For a key that goes, [`settle()`] finds the referring
//! rows at the end of the statement, and applies the foreign key's action to them.

mod keys;
mod lookup;
mod merging;
mod referring;
mod settle;
mod validation;

pub(crate) use settle::{settle, settle_transaction};
pub(crate) use validation::{holds_for_old_rows, verify};

use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::is_not_null;
use keys::{converted, differing, in_order};
use quiver_analyzer::constraints::{Change, Event};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, TableId};
use quiver_catalog::{Constraint, Database, ForeignKey, Referrer, Table};
use quiver_cluster::KeyCheck;
use quiver_pg_catalog::live_columns;
use std::sync::Arc;

/// A deferred constraint locks the referenced rows only at the commit, for up to this many writes of as many rows. Further keys are looked up
/// at once, so that a large load need not keep them.
const UNCHECKED_MAX: usize = 1_000;

/// The foreign keys of a table, and those that refer to it. Most tables have none.
#[derive(Debug, Default)]
pub(crate) struct References {
    own: Vec<OwnKey>,
    others: Vec<Referring>,
    /// Whether the table is partitioned. Each partition then checks its own copies of the table's foreign keys.
    is_routed: bool,
}

/// A foreign key of the table.
#[derive(Debug)]
struct OwnKey {
    table: Arc<Table>,
    constraint: Constraint,
    key: ForeignKey,
    /// The referenced table.
    parent: Arc<Table>,
    /// The positions of the key's columns among the table's live columns.
    places: Vec<usize>,
    /// Whether every UPDATE checks the key. It may renew a row that has expired for a concurrent DELETE of the parent row.
    is_always_checked: bool,
}

/// A foreign key that refers to the table.
#[derive(Debug)]
struct Referring {
    referrer: Referrer,
    /// The positions of the referenced columns among the table's live columns.
    places: Vec<usize>,
}

fn places(table: &Table, columns: &[ColumnId]) -> Result<Vec<usize>> {
    let live = live_columns(table);
    let place = |id: &ColumnId| live.iter().position(|column| column.id == *id);
    let found: Option<Vec<usize>> = columns.iter().map(place).collect();
    found.ok_or_else(|| Error::internal("a foreign key over a column that is gone"))
}

fn pick(batch: &RecordBatch, places: &[usize]) -> Vec<ArrayRef> {
    places.iter().map(|place| batch.column(*place).clone()).collect()
}

/// Keys may share buffers of up to this size with their rows.
const SHARED_KEY_BYTES_MAX: usize = 256;

/// Copies some keys. A filter that passes all rows would share their buffer, which holds all columns if it was read from a temporary file.
fn some_of(arrays: &[ArrayRef], rows: &BooleanArray) -> Result<Vec<ArrayRef>> {
    // A statement of one row skips the copy.
    let is_small = |array: &ArrayRef| array.get_buffer_memory_size() <= SHARED_KEY_BYTES_MAX;
    if rows.true_count() == rows.len() && arrays.iter().all(is_small) {
        return Ok(arrays.to_vec());
    }
    let passing = (0..).zip(rows).filter_map(|(at, passes)| (passes == Some(true)).then_some(at));
    let positions = UInt32Array::from_iter_values(passing);
    arrays.iter().map(|array| Ok(arrow::compute::take(array, &positions, None)?)).collect()
}

impl References {
    /// Collects the foreign keys to enforce when rows of the table are written.
    pub(crate) fn of(database: &Database, table: &Arc<Table>) -> Result<References> {
        References::below(database, table, None)
    }

    /// As [`References::of`], without the foreign keys that refer to the ancestor which a statement has `named`, or to a table above that.
    pub(super) fn below(
        database: &Database,
        table: &Arc<Table>,
        named: Option<TableId>,
    ) -> Result<References> {
        let mut found = References::default();
        let is_enabled = |oid: u32| !table.disabled_foreign_keys.contains(&oid);
        for (constraint, key) in table.foreign_keys().filter(|(it, _)| is_enabled(it.id)) {
            found.own.push(OwnKey::new(database, table, constraint, key)?);
        }
        found.is_routed = table.is_partitioned();
        let levels = std::iter::once(table).chain(database.ancestors(table));
        for referenced in levels.take_while(|level| Some(level.id) != named) {
            for referrer in &referenced.referrers {
                let Some((_, key)) = find(database, referrer) else { continue };
                let own = key.referenced.iter().filter_map(|id| Some(table.counterpart(referenced, *id)?.id));
                let places = places(table, &own.collect::<Vec<_>>())?;
                found.others.extend(
                    is_enabled(referrer.constraint).then_some(Referring { referrer: *referrer, places }),
                );
            }
        }
        Ok(found)
    }

    /// The references that an UPDATE may break. `is_changed` says which live columns it changes, by position.
    pub(super) fn touched_by(mut self, is_changed: impl Fn(usize) -> bool) -> References {
        let is_touched = |places: &[usize]| places.iter().any(|place| is_changed(*place));
        self.own.retain(|key| key.is_always_checked || is_touched(&key.places));
        self.others.retain(|key| is_touched(&key.places));
        self
    }

    /// Whether there is no foreign key to enforce.
    pub(crate) fn is_empty(&self) -> bool {
        self.own.is_empty() && self.others.is_empty()
    }

    /// Checks that the keys which `new` rows reference exist, or queues the check for later. For an update, `old` holds the
    /// previous versions of the rows.
    pub(crate) async fn written(
        &self,
        ctx: &mut StatementContext<'_>,
        old: Option<&RecordBatch>,
        new: &RecordBatch,
    ) -> Result<()> {
        for own in self.own.iter().filter(|_| !self.is_routed) {
            let values = pick(new, &own.places);
            let mut referring = none_null(&values)?;
            if own.is_partly_null(&values) && !is_replica(ctx) {
                own.refuse_partly_null(ctx)?;
            }
            if let Some(old) = old.filter(|_| !own.is_always_checked) {
                let moved = differing(&pick(old, &own.places), &values)?;
                referring = arrow::compute::and(&referring, &moved)?;
            }
            if referring.true_count() == 0 || is_replica(ctx) {
                continue;
            }
            let keys = some_of(&values, &referring)?;
            let may_wait = ctx.pending.deferred_events().max(referring.true_count()) <= UNCHECKED_MAX;
            match may_wait && ctx.pending.is_deferred(own.constraint.id, &own.key) {
                true => push(ctx, own.referrer(), Change::Unchecked(keys), true)?,
                false => Box::pin(own.check_early(ctx, &keys)).await?,
            }
        }
        Ok(())
    }

    /// Called before rows are deleted, or updated to `new`, to handle the foreign keys that may reference them.
    pub(crate) fn ending(
        &self,
        ctx: &mut StatementContext<'_>,
        old: &RecordBatch,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        for other in &self.others {
            let from = pick(old, &other.places);
            let mut gone = none_null(&from)?;
            if let Some(new) = new {
                gone = arrow::compute::and(&gone, &differing(&from, &pick(new, &other.places))?)?;
            }
            if gone.true_count() == 0 || is_replica(ctx) {
                continue;
            }
            let from = some_of(&from, &gone)?;
            let change = match new {
                None => Change::Gone(from),
                Some(new) => Change::Moved { from, to: some_of(&pick(new, &other.places), &gone)? },
            };
            push(ctx, other.referrer, change, false)?;
        }
        Ok(())
    }
}

/// Looks up the keys that deferred constraints have left for the commit. DDL begins with this, because only those that are missing may keep
/// a table from being altered.
pub(crate) async fn look_up_deferred_keys(ctx: &mut StatementContext<'_>) -> Result<()> {
    for Event { referrer, change, .. } in ctx.pending.take_unchecked() {
        let database = ctx.txn.database();
        let (Change::Unchecked(keys), Some(table)) = (change, database.tables.get(&referrer.table)) else {
            continue;
        };
        let references = References::of(&database, table)?;
        if let Some(own) = references.own.iter().find(|own| own.referrer() == referrer) {
            own.check_early(ctx, &keys).await?;
        }
    }
    Ok(())
}

/// Whether `session_replication_role` is `replica`, which means that the session loads rows that were checked elsewhere.
pub(super) fn is_replica(ctx: &StatementContext<'_>) -> bool {
    ctx.settings.with("session_replication_role", |role| role == "replica")
}

fn push(ctx: &mut StatementContext<'_>, referrer: Referrer, change: Change, deferred: bool) -> Result<()> {
    let memory = ctx.memory.try_reserve("the pending foreign key checks", change.bytes())?;
    ctx.pending.push(Event { referrer, change, _memory: Arc::new(memory) }, deferred);
    Ok(())
}

/// A foreign key with the table that has it, if both are still there.
fn find(database: &Database, referrer: &Referrer) -> Option<(Arc<Table>, ForeignKey)> {
    let table = database.tables.get(&referrer.table)?;
    let (_, key) = table.foreign_keys().find(|(constraint, _)| constraint.id == referrer.constraint)?;
    Some((table.clone(), key.clone()))
}

fn none_null(arrays: &[ArrayRef]) -> Result<BooleanArray> {
    let mut rows = BooleanArray::from(vec![true; arrays.first().map_or(0, |array| array.len())]);
    for array in arrays.iter().filter(|array| array.null_count() > 0) {
        rows = arrow::compute::and(&rows, &is_not_null(array)?)?;
    }
    Ok(rows)
}

impl OwnKey {
    fn new(
        database: &Database,
        table: &Arc<Table>,
        constraint: &Constraint,
        key: &ForeignKey,
    ) -> Result<OwnKey> {
        let parent = match key.table == table.id {
            true => Some(table),
            false => database.tables.get(&key.table),
        };
        let parent = parent.ok_or_else(|| Error::internal("a foreign key to a table that is gone"))?;
        Ok(OwnKey {
            table: table.clone(),
            constraint: constraint.clone(),
            key: key.clone(),
            parent: parent.clone(),
            places: places(table, &key.columns)?,
            is_always_checked: key.validated
                && database.leaves(table).iter().any(|leaf| leaf.expiration().is_some()),
        })
    }

    fn referrer(&self) -> Referrer {
        Referrer { table: self.table.id, constraint: self.constraint.id }
    }

    /// Locks the rows of the parent that have some keys, and leaves the other keys for when the constraint is due.
    async fn check_early(&self, ctx: &mut StatementContext<'_>, keys: &[ArrayRef]) -> Result<()> {
        let missing = self.missing(ctx, keys, KeyCheck::Early).await?;
        if missing.first().is_none_or(|keys| keys.is_empty()) {
            return Ok(());
        }
        let deferred = ctx.pending.is_deferred(self.constraint.id, &self.key);
        push(ctx, self.referrer(), Change::Missing(missing), deferred)
    }

    /// Whether one of the keys violates MATCH FULL, which requires that all of its columns are NULL, or none.
    fn is_partly_null(&self, keys: &[ArrayRef]) -> bool {
        let (true, [first, others @ ..]) = (self.key.match_full, keys) else { return false };
        others.iter().any(|other| (0..first.len()).any(|row| other.is_null(row) != first.is_null(row)))
    }

    /// Fails because a new key is partly NULL, or queues one check of the whole table if the constraint is deferred. That check
    /// could not tell new rows from the old ones that a NOT VALID constraint tolerates.
    fn refuse_partly_null(&self, ctx: &mut StatementContext<'_>) -> Result<()> {
        if !self.key.validated || !ctx.pending.is_deferred(self.constraint.id, &self.key) {
            return Err(self.partly_null());
        }
        match ctx.pending.has_partly_null(self.referrer()) {
            true => Ok(()),
            false => push(ctx, self.referrer(), Change::PartlyNull, true),
        }
    }

    fn partly_null(&self) -> Error {
        self.violated().with_detail("MATCH FULL does not allow mixing of null and nonnull key values.")
    }

    /// The keys among `keys` that no row of the parent has. The others stay locked until the transaction ends.
    async fn missing(
        &self,
        ctx: &mut StatementContext<'_>,
        keys: &[ArrayRef],
        check: KeyCheck,
    ) -> Result<Vec<ArrayRef>> {
        let style = quiver_analyzer::bind::cast_style(ctx);
        let wanted =
            converted(&self.table, &self.key.columns, keys, &self.parent, &self.key.referenced, &style)?;
        let wanted = in_order(&self.parent, &self.key, &wanted)?;
        let found = ctx.txn.lock_referenced(&self.parent, self.key.index, &wanted, check).await?;
        let missing = BooleanArray::from(found.into_iter().map(|found| !found).collect::<Vec<_>>());
        some_of(keys, &missing)
    }

    fn violated(&self) -> Error {
        let message = format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            self.table.name, self.constraint.name
        );
        Error::new(SqlState::FOREIGN_KEY_VIOLATION, message).with_constraint(&self.constraint.name)
    }
}
