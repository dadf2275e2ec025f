//! Records the catalog lookups of a statement, so that its cached plan survives changes to unrelated objects.

use super::access::requirements::Requirements;
use super::names::relations::{RelationName, find_table, find_view};
use crate::routine_words::names_same_relations;
use parking_lot::Mutex;
use quiver_base::TableId;
use quiver_catalog::{Database, Routine, RoutineCopy, Table, View};
use quiver_functions::{Effect, Properties};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The catalog lookups of a statement. All binders of the statement share them.
#[derive(Debug, Default)]
pub struct Reads {
    /// How many conditions of domains are being compiled within each other.
    pub(super) domain_depth: Mutex<u8>,
    names: Mutex<Vec<(RelationName, Vec<String>, Relation)>>,
    /// Tables that foreign keys lead to.
    linked: Mutex<Vec<(TableId, Option<Arc<Table>>)>>,
    /// Whether the plan depends on the whole catalog, because it reads a system relation or may look up arbitrary objects.
    pub(super) is_all: Arc<AtomicBool>,
    /// A function of the plan holds the snapshot of the statement, so the plan serves only one execution.
    has_snapshot: AtomicBool,
    /// How many calls that read a sequence, such as `currval`, have been analysed.
    sequence_reads: AtomicUsize,
    /// A call of `nextval` or `setval` has been analysed.
    moves_sequence: AtomicBool,
    /// A call of a built-in function with an effect has been analysed.
    has_effects: AtomicBool,
    /// A call of `set_config`, or of a routine that changes a setting, has been analysed.
    changes_setting: AtomicBool,
    /// A call of a built-in function that reads the running clock has been analysed.
    reads_clock: AtomicBool,
    /// The user-defined functions that the plan calls, without those that were inlined.
    pub(super) calls: Mutex<Vec<Arc<Routine>>>,
    /// The user-defined functions that were compiled for an index.
    pub compiled: Mutex<RoutineCopy>,
    /// The tables of FOR UPDATE and its kin.
    locked: Mutex<Vec<Arc<Table>>>,
    /// The privileges that the statement needs, and the policies that apply to it.
    pub requirements: Requirements,
}

/// The table or view that a name resolves to.
#[derive(Clone, Debug)]
pub(crate) enum Relation {
    Table(Arc<Table>),
    View(Arc<View>),
}

impl Relation {
    /// Finds a table or view by its name in a statement.
    pub(super) fn find(database: &Database, path: &[String], name: &RelationName) -> Option<Relation> {
        match find_table(database, path, name) {
            Some(table) => Some(Relation::Table(table.clone())),
            None => find_view(database, path, name).cloned().map(Relation::View),
        }
    }

    fn is(&self, other: &Relation) -> bool {
        match (self, other) {
            (Relation::Table(one), Relation::Table(other)) => Arc::ptr_eq(one, other),
            (Relation::View(one), Relation::View(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl Reads {
    pub(super) fn note(&self, name: &RelationName, path: &[String], found: &Relation) {
        let mut names = self.names.lock();
        if !names.iter().any(|(known, along, _)| known == name && along == path) {
            names.push((name.clone(), path.to_vec(), found.clone()));
        }
    }

    /// Records the tables that foreign keys link to a table that the statement writes.
    pub(super) fn note_linked(&self, database: &Database, table: &Table) {
        let own = table.foreign_keys().map(|(_, key)| key.table);
        let linked = own.chain(table.referrers.iter().map(|referrer| referrer.table));
        self.linked.lock().extend(linked.map(|id| (id, database.tables.get(&id).cloned())));
    }

    pub(super) fn note_locked(&self, table: &Arc<Table>) {
        self.locked.lock().push(table.clone());
    }

    /// The tables whose rows the statement's queries lock.
    pub fn locked_tables(&self) -> Vec<Arc<Table>> {
        self.locked.lock().clone()
    }

    /// Whether any query of the statement locks rows.
    pub fn locks_rows(&self) -> bool {
        !self.locked.lock().is_empty()
    }

    pub(super) fn note_snapshot(&self) {
        self.has_snapshot.store(true, Ordering::Relaxed);
    }

    /// Whether the statement must be analysed again for each execution, because its plan holds a snapshot.
    pub fn has_snapshot(&self) -> bool {
        self.has_snapshot.load(Ordering::Relaxed)
    }

    /// Whether the plan calls a user-defined function that passes a test.
    pub fn calls(&self, test: impl Fn(&Routine) -> bool) -> bool {
        self.calls.lock().iter().any(|routine| test(routine))
    }

    /// A number that grows with each call of `currval` or `lastval` that is analysed.
    pub fn sequence_reads(&self) -> usize {
        self.sequence_reads.load(Ordering::Relaxed)
    }

    /// Whether the statement calls `nextval` or `setval`.
    pub fn moves_sequence(&self) -> bool {
        self.moves_sequence.load(Ordering::Relaxed)
    }

    /// Whether the statement calls a built-in function that changes something, such as one that takes a lock.
    pub fn has_effects(&self) -> bool {
        self.has_effects.load(Ordering::Relaxed)
    }

    /// Whether the statement calls a function that changes a setting.
    pub fn changes_setting(&self) -> bool {
        self.changes_setting.load(Ordering::Relaxed)
    }

    pub(super) fn note_changed_setting(&self) {
        self.changes_setting.store(true, Ordering::Relaxed);
    }

    /// Whether the statement calls a function for which it may matter whether the call comes before or after another statement.
    pub fn has_ordered_calls(&self) -> bool {
        self.has_effects()
            || self.sequence_reads() > 0
            || self.reads_clock.load(Ordering::Relaxed)
            || self.calls(|_| true)
    }

    /// Notes the call of a built-in function.
    pub(super) fn note_function(&self, name: &str) {
        self.has_effects.fetch_or(Properties::named(name).effect == Effect::Changes, Ordering::Relaxed);
        match name {
            "currval" | "lastval" | "pg_sequence_last_value" => {
                self.sequence_reads.fetch_add(1, Ordering::Relaxed);
            }
            "clock_timestamp" | "timeofday" => self.reads_clock.store(true, Ordering::Relaxed),
            "nextval" | "setval" => self.moves_sequence.store(true, Ordering::Relaxed),
            "set_config" => self.note_changed_setting(),
            _ => {}
        }
    }

    pub(super) fn note_all(&self) {
        self.is_all.store(true, Ordering::Relaxed);
    }

    /// Whether the recorded lookups would give the same results in a changed database.
    pub fn hold(&self, before: &Database, now: &Database) -> bool {
        let is_same = |id: &TableId, linked: &Option<Arc<Table>>| match (linked, now.tables.get(id)) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        };
        !self.is_all.load(Ordering::Relaxed)
            && now.schemas.ptr_eq(&before.schemas)
            && now.types.ptr_eq(&before.types)
            && now.domains.ptr_eq(&before.domains)
            && now.composites.ptr_eq(&before.composites)
            && now.routines.ptr_eq(&before.routines)
            && now.objects.ptr_eq(&before.objects)
            && now.text_search.ptr_eq(&before.text_search)
            && now.extensions.ptr_eq(&before.extensions)
            && self.linked.lock().iter().all(|(id, linked)| is_same(id, linked))
            && self.names.lock().iter().all(|(name, path, relation)| {
                Relation::find(now, path, name).is_some_and(|found| found.is(relation))
            })
            && !self.calls(|routine| !names_same_relations(before, now, routine))
    }
}
