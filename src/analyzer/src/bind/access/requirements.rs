//! The privileges that a statement needs and the policies that were built into its plan, as the analyser has recorded them.

use super::acting_as;
use super::policies::applicable;
use crate::bind::context::Binder;
use crate::bind::names::relations::RelationName;
use crate::bind::reads::Relation;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, INFORMATION_SCHEMA, Result, TableId};
use quiver_catalog::{Access, Column, PG_CATALOG_SCHEMA, Privileges, Securable, Table};
use quiver_pg_catalog::extension_functions;
use quiver_pg_catalog::live_columns;
use quiver_pg_catalog::privileges::{require_function, require_sequence_value, require_system_relation};
use std::sync::Arc;

/// The position that stands for any system column. These have no privileges of their own, and need that of any other column.
const SYSTEM_COLUMN: usize = usize::MAX;

/// The privileges and policies that a statement depends on. All binders of the statement share them.
#[derive(Debug, Default)]
pub struct Requirements(Mutex<Recorded>);

#[derive(Debug, Default)]
struct Recorded {
    relations: Vec<RelationUse>,
    /// The other required privileges, each with the role that needs it (`None` for the current role).
    others: Vec<(Option<u32>, Need)>,
    /// The schemas that the statement names.
    schemas: Vec<u32>,
    secured: Vec<SecuredTable>,
    has_barrier_view: bool,
}

/// One occurrence of a table or a view. Columns are given by their positions. An empty list stands for any column.
#[derive(Debug)]
pub(super) struct RelationUse {
    relation: Relation,
    /// The role that needs the privileges, unless it is the current one.
    role: Option<u32>,
    /// It may also hold [`SYSTEM_COLUMN`].
    pub(super) selected: Option<Vec<usize>>,
    pub(super) inserted: Option<Vec<usize>>,
    pub(super) updated: Option<Vec<usize>>,
    pub(super) is_deleted: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Need {
    /// SELECT on a system relation, by the oid of its schema and its name.
    SystemRelation(u32, String),
    /// EXECUTE on a function, with the types of its arguments if they are known.
    Function(String, Option<Vec<u32>>),
    /// EXECUTE on the function of an extension, if a name and the types of its arguments mean one.
    ExtensionFunction(String, Vec<u32>),
    /// The next value of a sequence.
    Sequence(TableId),
    /// A sequence that is read as a relation.
    SequenceRow(TableId),
    /// EXECUTE on a user-defined function.
    Routine(u32),
}

/// A table with row-level security, and the positions of the policies that applied when the plan was made.
#[derive(Debug)]
struct SecuredTable {
    table: Arc<Table>,
    role: Option<u32>,
    /// `None` if the role was exempt.
    policies: Option<Vec<usize>>,
}

impl Requirements {
    /// Raises 42501 unless the current role, and the owners of the views that are read, have all privileges that are needed.
    pub fn check(&self, current: &Access) -> Result<()> {
        let recorded = self.0.lock();
        recorded.relations.iter().try_for_each(|used| used.check(&acting_as(current, used.role)))?;
        recorded.others.iter().try_for_each(|(role, need)| need.check(&acting_as(current, *role)))
    }

    /// Whether the analyser would make the same plan for this role, provided that the relations have not changed.
    pub fn suit(&self, current: &Access) -> bool {
        let recorded = self.0.lock();
        let is_same = |it: &SecuredTable| applicable(&it.table, &acting_as(current, it.role)) == it.policies;
        recorded.schemas.iter().all(|schema| current.has(Securable::Schema(*schema), Privileges::USAGE))
            && recorded.secured.iter().all(is_same)
    }

    /// Whether policies restrict any table of the statement.
    pub fn has_policies(&self) -> bool {
        self.0.lock().secured.iter().any(|it| it.policies.is_some())
    }

    /// Whether the statement reads or writes a user-defined view.
    pub fn has_views(&self) -> bool {
        self.0.lock().relations.iter().any(|it| matches!(it.relation, Relation::View(_)))
    }

    /// Whether the statement reads a table of which the role must not learn anything but the visible rows.
    pub fn hides_rows(&self) -> bool {
        self.has_policies() || self.0.lock().has_barrier_view
    }

    /// Changes or reads the record of a relation.
    pub(super) fn with_use<T>(&self, at: usize, look: impl FnOnce(&mut RelationUse) -> T) -> T {
        look(&mut self.0.lock().relations[at])
    }

    /// Records that a column of a relation is read.
    pub(in crate::bind) fn select_column(&self, at: usize, position: usize) {
        self.with_use(at, |used| {
            let selected = used.selected.get_or_insert_default();
            if !selected.contains(&position) {
                selected.push(position);
            }
        });
    }

    /// Records that a system column of a relation is read.
    pub(in crate::bind) fn select_system_column(&self, at: usize) {
        self.select_column(at, SYSTEM_COLUMN);
    }

    pub(super) fn note_policies(&self, table: &Arc<Table>, role: Option<u32>, policies: Option<Vec<usize>>) {
        self.0.lock().secured.push(SecuredTable { table: table.clone(), role, policies });
    }

    pub(super) fn note_barrier_view(&self) {
        self.0.lock().has_barrier_view = true;
    }

    fn add(&self, role: Option<u32>, need: Need) {
        let (others, entry) = (&mut self.0.lock().others, (role, need));
        if !others.contains(&entry) {
            others.push(entry);
        }
    }
}

impl RelationUse {
    fn check(&self, access: &Access) -> Result<()> {
        if access.is_superuser() {
            return Ok(());
        }
        let (id, columns): (TableId, Vec<ColumnId>) = match &self.relation {
            Relation::Table(table) => (table.id, live_columns(table).iter().map(|it| it.id).collect()),
            Relation::View(view) => (view.id, (1..).take(view.columns.len()).map(ColumnId).collect()),
        };
        let by_columns = [
            (&self.selected, Privileges::SELECT),
            (&self.inserted, Privileges::INSERT),
            (&self.updated, Privileges::UPDATE),
        ];
        for (positions, privilege) in by_columns {
            let Some(positions) = positions else { continue };
            // The columns that locate a row come after the table's own, and need no privilege.
            let named: Vec<ColumnId> = positions.iter().filter_map(|at| columns.get(*at).copied()).collect();
            access.require_on_columns(id, &named, privilege)?;
        }
        if self.is_deleted { access.require(Securable::Relation(id), Privileges::DELETE) } else { Ok(()) }
    }
}

impl Need {
    fn check(&self, access: &Access) -> Result<()> {
        match self {
            _ if access.is_superuser() => Ok(()),
            Need::SystemRelation(schema, name) => {
                require_system_relation(access, *schema, name, Privileges::SELECT)
            }
            Need::Function(name, args) => require_function(access, name, args.as_deref()),
            Need::ExtensionFunction(name, args) => extension_functions::require(access, name, args),
            Need::SequenceRow(sequence) => access.require(Securable::Relation(*sequence), Privileges::SELECT),
            Need::Routine(oid) => access.require(Securable::Function(*oid), Privileges::EXECUTE),
            Need::Sequence(sequence) => require_sequence_value(access, *sequence),
        }
    }
}

impl Binder {
    /// Raises 42501 unless the current role may do all that this binder has analysed.
    pub fn check_privileges(&self) -> Result<()> {
        if self.viewpoint.is_definition { Ok(()) } else { self.reads.requirements.check(&self.access) }
    }

    /// Records a relation of which nothing is used yet, and returns its position among the requirements.
    pub(super) fn use_relation(&self, relation: Relation) -> usize {
        let (relations, role) = (&mut self.reads.requirements.0.lock().relations, self.viewpoint.role);
        relations.push(RelationUse {
            relation,
            role,
            selected: None,
            inserted: None,
            updated: None,
            is_deleted: false,
        });
        relations.len() - 1
    }

    /// Raises 42501 if a name has a schema that the current role may not use.
    pub(in crate::bind) fn use_schema_of(&self, name: &RelationName) -> Result<()> {
        let schema = name.schema.as_deref().filter(|_| !self.viewpoint.is_stored_text);
        let Some(schema) = schema.and_then(|schema| self.database.schema_named(schema)) else {
            return Ok(());
        };
        self.reads.requirements.0.lock().schemas.push(schema.id);
        self.access.require(Securable::Schema(schema.id), Privileges::USAGE)
    }

    pub(in crate::bind) fn use_system_relation(&self, name: &RelationName) {
        let schema = match name.schema.as_deref() {
            None | Some("pg_catalog") => PG_CATALOG_SCHEMA,
            Some("information_schema") => INFORMATION_SCHEMA,
            Some(_) => return,
        };
        self.reads.requirements.add(self.viewpoint.role, Need::SystemRelation(schema, name.name.clone()));
    }

    pub(in crate::bind) fn use_sequence_row(&self, sequence: TableId) -> Result<()> {
        // The catalog could not record the dependency.
        if self.viewpoint.is_definition {
            return Err(Error::unsupported("a sequence in the FROM clause of a stored query"));
        }
        self.reads.requirements.add(self.viewpoint.role, Need::SequenceRow(sequence));
        Ok(())
    }

    /// Records a call. As in PostgreSQL, the current role needs the privilege even if a view makes the call.
    pub(in crate::bind) fn use_function(&self, name: &str, args: Option<&[u32]>) {
        self.reads.requirements.add(None, Need::Function(name.to_owned(), args.map(<[u32]>::to_vec)));
    }

    /// As [`Self::use_function`], for a name that may belong to a contrib extension.
    pub(in crate::bind) fn use_extension_function(
        &self,
        name: &str,
        args: impl FnOnce() -> Result<Vec<u32>>,
    ) -> Result<()> {
        if extension_functions::is_installed(&self.database, name) {
            self.reads.requirements.add(None, Need::ExtensionFunction(name.to_owned(), args()?));
        }
        Ok(())
    }

    pub(in crate::bind) fn use_routine(&self, oid: u32) {
        self.reads.requirements.add(None, Need::Routine(oid));
    }

    /// Records that a column gets its default. A serial column needs a privilege on its sequence, and an identity column does
    /// not.
    pub fn use_default(&self, column: &Column) {
        if let Some(sequence) = column.default.as_ref().and_then(|default| default.sequence) {
            self.reads.requirements.add(None, Need::Sequence(sequence));
        }
    }
}
