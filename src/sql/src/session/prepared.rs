//! A session's prepared statements, and its cache of statements by text.

use super::recall::SharedStatement;
use crate::plan_cache::KnownStatements;
use crate::statement::Analyzed;
use arrow::datatypes::FieldRef;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_backends::{ListedPlan, ListedStatement, ListsStatements, PlanCounts};
use quiver_base::{Reservation, SqlType};
use quiver_types::oids::{shows_name, type_of_oid, type_oid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A prepared statement.
#[derive(Clone, Debug)]
pub(crate) struct Prepared {
    /// The result of analysis. Session commands are analysed too, so that their columns are known.
    pub analyzed: Analyzed,
    /// The same statement with parameters for its constants, which runs instead for as long as the catalog allows.
    pub(super) shared: Option<Arc<SharedStatement>>,
    /// The whole query string that it came from, for error positions.
    pub query: Arc<str>,
    /// Made by PREPARE, and not by a Parse message.
    pub from_sql: bool,
    /// The positions of the parameters that PREPARE declared as a domain or an array of one, and the oids of those types.
    pub domains: Vec<(usize, u32)>,
    /// When the statement was prepared, in microseconds since 1970.
    pub prepared_us: i64,
    /// The memory reserved for the statement's lifetime.
    pub _memory: Arc<Reservation>,
}

impl Prepared {
    fn column_types(&self) -> Option<Vec<SqlType>> {
        let ty = |field: &FieldRef| SqlType::of_field(field).unwrap_or(SqlType::Unknown);
        self.analyzed.columns.as_ref().map(|columns| columns.fields().iter().map(ty).collect())
    }
}

/// The description of a prepared statement that another node needs to continue the session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Announced {
    pub(super) query: String,
    /// Oids of its parameters' types.
    pub(super) types: Vec<u32>,
    /// Oids of its columns' types, and when it was prepared, for pg_prepared_statements.
    columns: Option<Vec<u32>>,
    prepared_us: i64,
}

impl Announced {
    pub(super) fn of(prepared: &Prepared) -> Announced {
        let types = prepared.analyzed.params.iter().map(type_oid).collect();
        let columns = prepared.column_types().map(|columns| columns.iter().map(type_oid).collect());
        Announced { query: prepared.query.to_string(), types, columns, prepared_us: prepared.prepared_us }
    }

    fn listed(&self, name: &str) -> ListedStatement {
        let types =
            |oids: &[u32]| oids.iter().map(|oid| type_of_oid(*oid).unwrap_or(SqlType::Unknown)).collect();
        ListedStatement {
            name: name.to_owned(),
            statement: self.query.clone(),
            prepared_us: self.prepared_us,
            params: types(&self.types),
            columns: self.columns.as_deref().map(types),
            from_sql: false,
            plans: PlanCounts::default(),
        }
    }
}

/// Statements of one session.
#[derive(Debug, Default)]
pub(crate) struct Statements {
    /// The prepared statements by name.
    pub(super) prepared: Mutex<HashMap<String, Arc<Prepared>>>,
    /// Statements that were prepared on another node. They are prepared here on first use.
    announced: Mutex<HashMap<String, Announced>>,
    /// The statements that the other node already has.
    told: Mutex<HashMap<String, Arc<str>>>,
    /// Whether a statement was prepared or deallocated since the other node was last updated.
    has_changed: AtomicBool,
    /// The cache of unprepared statements and their analyses.
    pub(super) known: Mutex<KnownStatements<Analyzed>>,
}

impl Statements {
    pub(super) fn has(&self, name: &str) -> bool {
        self.prepared.lock().contains_key(name) || self.announced.lock().contains_key(name)
    }

    /// Whether a prepared statement uses this analysis.
    pub(super) fn uses(&self, analyzed: &Analyzed) -> bool {
        self.prepared.lock().values().any(|prepared| prepared.analyzed.is_same(analyzed))
    }

    pub(super) fn put(&self, name: String, prepared: Prepared) {
        self.has_changed.store(true, Ordering::Relaxed);
        self.announced.lock().remove(&name);
        self.prepared.lock().insert(name, Arc::new(prepared));
    }

    pub(super) fn remove(&self, name: &str) {
        if self.prepared.lock().remove(name).is_some() | self.announced.lock().remove(name).is_some() {
            self.has_changed.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn clear(&self) {
        self.has_changed.store(true, Ordering::Relaxed);
        self.prepared.lock().clear();
        self.announced.lock().clear();
    }

    /// The text of a prepared statement.
    pub(super) fn text(&self, name: &str) -> Option<Arc<str>> {
        let prepared = self.prepared.lock().get(name).map(|prepared| prepared.query.clone());
        prepared.or_else(|| self.announced.lock().get(name).map(|announced| announced.query.as_str().into()))
    }

    /// Whether a parameter of a prepared statement names an object of the catalog.
    pub(super) fn takes_names(&self, name: &str) -> bool {
        self.prepared.lock().get(name).is_some_and(|prepared| prepared.analyzed.params.iter().any(shows_name))
    }

    pub(super) fn is_announced(&self, name: &str) -> bool {
        self.announced.lock().contains_key(name)
    }

    /// Removes and returns a statement that another node prepared, so that it can be prepared here.
    pub(super) fn take_announced(&self, name: &str) -> Option<Announced> {
        self.announced.lock().remove(name)
    }

    /// Records that an announced statement is now prepared, or puts it back if preparing failed.
    pub(super) fn end_announced(&self, name: &str, announced: Announced) {
        match self.prepared.lock().get(name) {
            Some(prepared) => self.told.lock().insert(name.to_owned(), prepared.query.clone()).map(drop),
            None => self.announced.lock().insert(name.to_owned(), announced).map(drop),
        };
    }

    /// Whether any statement was created by PREPARE. Such a statement can run only on the node that prepared it.
    pub(super) fn has_from_sql(&self) -> bool {
        self.prepared.lock().values().any(|prepared| prepared.from_sql)
    }

    /// The changes that the other node has not seen: new statements, and (with `None`) deallocated names.
    pub(super) fn changes(&self) -> Vec<(String, Option<Announced>)> {
        if !self.has_changed.swap(false, Ordering::Relaxed) {
            return Vec::new();
        }
        let (prepared, announced, mut told) = (self.prepared.lock(), self.announced.lock(), self.told.lock());
        let mut changes = Vec::new();
        told.retain(|name, _| {
            let is_there = prepared.contains_key(name) || announced.contains_key(name);
            if !is_there {
                changes.push((name.clone(), None));
            }
            is_there
        });
        for (name, prepared) in prepared.iter() {
            if told.get(name).is_none_or(|known| !Arc::ptr_eq(known, &prepared.query)) {
                changes.push((name.clone(), Some(Announced::of(prepared))));
                told.insert(name.clone(), prepared.query.clone());
            }
        }
        for (name, announced) in announced.iter() {
            if !told.contains_key(name) {
                changes.push((name.clone(), Some(announced.clone())));
                told.insert(name.clone(), Arc::from(""));
            }
        }
        changes
    }

    /// Applies the changes that the other node sent.
    pub(super) fn take_over(&self, changes: Vec<(String, Option<Announced>)>) {
        for (name, change) in changes {
            self.prepared.lock().remove(&name);
            match change {
                Some(new) => {
                    self.told.lock().insert(name.clone(), Arc::from(""));
                    self.announced.lock().insert(name, new);
                }
                None => {
                    self.told.lock().remove(&name);
                    self.announced.lock().remove(&name);
                }
            }
        }
    }

    /// Marks all statements as unsent, because the other node is now a different one.
    pub(super) fn tell_anew(&self) {
        self.has_changed.store(true, Ordering::Relaxed);
        self.told.lock().clear();
    }
}

impl ListsStatements for Statements {
    fn prepared(&self) -> Vec<ListedStatement> {
        let prepared = self.prepared.lock();
        let listed = |(name, prepared): (&String, &Arc<Prepared>)| ListedStatement {
            name: name.clone(),
            statement: prepared.query.to_string(),
            prepared_us: prepared.prepared_us,
            params: prepared.analyzed.params.clone(),
            columns: prepared.column_types(),
            from_sql: prepared.from_sql,
            plans: prepared.analyzed.plans(),
        };
        let mut list: Vec<_> = prepared.iter().map(listed).collect();
        list.extend(self.announced.lock().iter().map(|(name, announced)| announced.listed(name)));
        list.retain(|listed| !listed.name.is_empty());
        list.sort_by(|one, other| one.name.cmp(&other.name));
        list
    }

    fn plans(&self) -> Vec<ListedPlan> {
        let listed = |name: Option<&String>, statement: &str, analyzed: &Analyzed| ListedPlan {
            name: name.filter(|name| !name.is_empty()).cloned(),
            statement: statement.to_owned(),
            counts: analyzed.plans(),
        };
        let prepared = self.prepared.lock();
        let mut list: Vec<_> = prepared
            .iter()
            .map(|(name, prepared)| listed(Some(name), &prepared.query, &prepared.analyzed))
            .collect();
        let is_new = |analyzed: &Analyzed| !prepared.values().any(|it| it.analyzed.is_same(analyzed));
        let known = self.known.lock();
        let known = known.iter().filter(|(_, analyzed)| is_new(analyzed));
        list.extend(known.map(|(text, analyzed)| listed(None, text, analyzed)));
        list.sort_by(|a, b| {
            (a.name.is_none(), &a.name, &a.statement).cmp(&(b.name.is_none(), &b.name, &b.statement))
        });
        list
    }
}
