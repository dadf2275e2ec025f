//! Queues the foreign key checks, exclusion checks and AFTER triggers that wait for the end of their statement or transaction,
//! and holds the modes of SET CONSTRAINTS. Other modules run them.

use arrow::array::{Array, ArrayRef, RecordBatch};
use hashbrown::HashMap;
use imbl::Vector;
use quiver_base::{IndexId, Reservation, TableId};
use quiver_catalog::{Deferral, ForeignKey, Referrer, Table, Trigger, TriggerEvent};
use std::sync::Arc;

/// The pending foreign key checks and triggers. A savepoint keeps a copy, so that rolling back to it makes the checks that ran
/// after it due again.
#[derive(Clone, Debug, Default)]
pub struct PendingChecks {
    /// The events to process at the end of the statement.
    statement: Vec<Event>,
    /// The events to process at the end of the transaction.
    transaction: Vector<Event>,
    /// The constraint triggers that wait for the end of the transaction.
    deferred_rows: Vector<WrittenRows>,
    modes: Modes,
    /// The AFTER triggers of the statement.
    pub triggers: PendingTriggers,
    /// The deferrable keys that the statements around a running function check at their own end.
    pub outer_keys: Vec<IndexId>,
}

/// The triggers that fire at the end of a statement.
#[derive(Clone, Debug, Default)]
pub struct PendingTriggers {
    /// The rows that have been written, in order.
    pub rows: Vec<WrittenRows>,
    /// The statement triggers. The BEFORE triggers for these tables and events have fired.
    pub statements: Vec<Triggered>,
}

/// Some triggers of one kind that apply to a write.
#[derive(Clone, Debug)]
pub struct Triggered {
    /// The table that is written to.
    pub table: Arc<Table>,
    /// The kind of write.
    pub event: TriggerEvent,
    /// The triggers in the order in which they fire.
    pub triggers: Vec<Arc<Trigger>>,
}

/// Rows that are kept for row triggers and transition tables.
#[derive(Clone, Debug)]
pub struct WrittenRows {
    /// The row triggers.
    pub triggered: Triggered,
    /// OLD and NEW, as arrays of records. The one that the write lacks has the type `Null`, which takes no memory.
    pub versions: [ArrayRef; 2],
    /// Set if the rows were written by turns with those of the neighbouring entries.
    pub packed: Option<Packed>,
    /// The memory reserved for the rows, unless they are in a mapped file.
    pub memory: Arc<Reservation>,
}

/// The place of an entry in a pack, which holds the rows of many small writes.
#[derive(Clone, Debug)]
pub struct Packed {
    /// The order of the pack's rows, as pairs of a member and a number of its rows. All members share it.
    pub order: Arc<[(u32, u32)]>,
    /// The number of this member.
    pub member: u32,
}

/// The work of a statement while a function runs other statements inside it.
#[derive(Debug)]
pub struct Suspended(Vec<Event>, PendingTriggers);

/// A change of keys, with the memory that is reserved until it has been processed.
#[derive(Clone, Debug)]
pub struct Event {
    /// The foreign key or the exclusion constraint.
    pub referrer: Referrer,
    /// The change to the keys.
    pub change: Change,
    /// The memory reserved for the keys.
    pub _memory: Arc<Reservation>,
}

/// A change that may have violated a constraint. Keys have one array for each column of the foreign key, in its order, without
/// NULLs.
#[derive(Clone, Debug)]
pub enum Change {
    /// Rows refer to keys that did not exist when the rows were written.
    Missing(Vec<ArrayRef>),
    /// Rows refer to keys that have not been looked up yet, because their constraint is deferred.
    Unchecked(Vec<ArrayRef>),
    /// Rows have keys that are partly NULL, which their deferred MATCH FULL constraint forbids.
    PartlyNull,
    /// Referenced keys were deleted.
    Gone(Vec<ArrayRef>),
    /// Referenced keys were deleted or changed, and rows may still refer to them.
    Left(Vec<ArrayRef>),
    /// Referenced keys were changed.
    Moved {
        /// The old keys.
        from: Vec<ArrayRef>,
        /// The new keys, which may be NULL.
        to: Vec<ArrayRef>,
    },
    /// Rows have been written under a deferrable exclusion constraint. The batch has the columns that the constraint reads.
    Written(RecordBatch),
}

impl Change {
    /// The memory of its values.
    pub fn bytes(&self) -> usize {
        let of_keys = |keys: &[ArrayRef]| keys.iter().map(|it| it.get_array_memory_size()).sum::<usize>();
        match self {
            Change::Missing(keys) | Change::Unchecked(keys) | Change::Gone(keys) | Change::Left(keys) => {
                of_keys(keys)
            }
            Change::PartlyNull => 0,
            Change::Moved { from, to } => of_keys(from) + of_keys(to),
            Change::Written(rows) => quiver_base::batch_bytes(rows),
        }
    }
}

/// The modes, deferred or immediate, that SET CONSTRAINTS has chosen.
#[derive(Clone, Debug, Default)]
pub struct Modes {
    all: Option<bool>,
    each: HashMap<u32, bool>,
}

impl Modes {
    /// Whether a unique key or a constraint trigger is deferred. SET CONSTRAINTS may have named it by any of `oids`.
    pub fn defers(&self, oids: impl IntoIterator<Item = u32>, deferral: Deferral) -> bool {
        let named = oids.into_iter().find_map(|oid| self.each.get(&oid).copied());
        !deferral.is_never() && named.or(self.all).unwrap_or(deferral == Deferral::Initially)
    }

    /// SET CONSTRAINTS ALL.
    pub fn set_all(&mut self, deferred: bool) {
        *self = Modes { all: Some(deferred), each: HashMap::new() };
    }

    /// Applies SET CONSTRAINTS to the constraint with this oid.
    pub fn set(&mut self, constraint: u32, deferred: bool) {
        self.each.insert(constraint, deferred);
    }

    /// Whether the checks of a foreign key are deferred.
    pub fn is_deferred(&self, constraint: u32, key: &ForeignKey) -> bool {
        key.deferrable && self.each.get(&constraint).copied().or(self.all).unwrap_or(key.deferred)
    }
}

impl PendingChecks {
    /// Queues an event for the end of the statement or, if `deferred`, of the transaction.
    pub fn push(&mut self, event: Event, deferred: bool) {
        match deferred {
            true => self.transaction.push_back(event),
            false => self.statement.push(event),
        }
    }

    /// Whether the statement checks a deferrable key at its end. `indexes` are the key's own and those of its ancestors.
    pub fn is_key_due(&self, indexes: &[IndexId], deferral: Deferral) -> bool {
        !self.modes.defers(indexes.iter().map(|it| it.0), deferral)
            && !indexes.iter().any(|it| self.outer_keys.contains(it))
    }

    /// Removes all that is due at the end of the statement.
    pub fn suspend(&mut self) -> Suspended {
        Suspended(self.take_statement(), std::mem::take(&mut self.triggers))
    }

    /// Puts back what [`Self::suspend`] has removed.
    pub fn resume(&mut self, suspended: Suspended) {
        Suspended(self.statement, self.triggers) = suspended;
    }

    /// Removes and returns the events that are due at the end of the statement, in order.
    pub fn take_statement(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.statement)
    }

    /// Makes the deferred events of the constraints that pass `is_due` due now.
    pub fn call_in(&mut self, is_due: impl Fn(&Referrer) -> bool) {
        let (due, waiting): (Vec<Event>, Vec<Event>) =
            std::mem::take(&mut self.transaction).into_iter().partition(|event| is_due(&event.referrer));
        self.transaction = waiting.into();
        self.statement.extend(due);
    }

    /// The number of events that wait for the end of the transaction.
    pub fn deferred_events(&self) -> usize {
        self.transaction.len()
    }

    /// Whether a foreign key is checked for [partly NULL](Change::PartlyNull) keys at the end of the transaction.
    pub fn has_partly_null(&self, referrer: Referrer) -> bool {
        self.transaction.iter().any(|it| it.referrer == referrer && matches!(it.change, Change::PartlyNull))
    }

    /// Removes the [unchecked](Change::Unchecked) keys that wait for the end of the transaction.
    pub fn take_unchecked(&mut self) -> Vec<Event> {
        let is_unchecked = |event: &Event| matches!(event.change, Change::Unchecked(_));
        let unchecked = self.transaction.iter().filter(|it| is_unchecked(it)).cloned().collect();
        self.transaction.retain(|it| !is_unchecked(it));
        unchecked
    }

    /// Takes the triggers that wait for the end of the transaction out of `rows`, and keeps them.
    pub fn defer_triggers(&mut self, rows: &mut WrittenRows) {
        let waits = |it: &mut Arc<Trigger>| self.modes.defers([it.oid], it.constraint.unwrap_or_default());
        let triggers: Vec<_> = rows.triggered.triggers.extract_if(.., waits).collect();
        if !triggers.is_empty() {
            self.deferred_rows.push_back(WrittenRows {
                triggered: Triggered { triggers, ..rows.triggered.clone() },
                ..rows.clone()
            });
        }
    }

    /// Removes the rows whose triggers wait for the end of the transaction.
    pub fn take_deferred_rows(&mut self) -> impl Iterator<Item = WrittenRows> + use<> {
        std::mem::take(&mut self.deferred_rows).into_iter()
    }

    /// Whether anything waits for the end of the transaction.
    pub fn has_deferred(&self) -> bool {
        !self.transaction.is_empty() || !self.deferred_rows.is_empty()
    }

    /// Whether a table has pending checks, during which it cannot be altered or truncated. `parent` returns the table that a
    /// foreign key refers to; the checks for removed keys belong to that table.
    pub fn concerns(&self, table: TableId, parent: impl Fn(&Referrer) -> Option<TableId>) -> bool {
        self.deferred_rows.iter().any(|it| it.triggered.table.id == table)
            || self.transaction.iter().any(|event| match event.change {
                Change::Missing(_) | Change::Unchecked(_) | Change::PartlyNull => {
                    event.referrer.table == table
                }
                // This check goes by values, and stays right if the table is altered.
                Change::Written(_) => false,
                Change::Gone(_) | Change::Left(_) | Change::Moved { .. } => {
                    parent(&event.referrer) == Some(table)
                }
            })
    }

    /// The modes that SET CONSTRAINTS has chosen.
    pub fn modes(&mut self) -> &mut Modes {
        &mut self.modes
    }

    /// Whether checks of a foreign key wait for the end of the transaction.
    pub fn is_deferred(&self, constraint: u32, key: &ForeignKey) -> bool {
        self.modes.is_deferred(constraint, key)
    }
}
