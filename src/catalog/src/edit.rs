//! Applies edits to produce a new catalog that shares its unchanged parts with the old one. Applying cannot fail, because every
//! replica must apply a log entry's edits. An edit whose database no longer exists has no effect.

use super::{
    Acl, Catalog, Composite, Database, Definitions, Domain, External, Role, Routine, Schema, SchemaObject,
    Securable, Sequence, Table, TextSearchObject, UserType, View,
};
use crate::shared_serde::arc;
use quiver_base::{DatabaseId, ShardId, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A change to the catalog. An edit stores a whole object, so applying it does not depend on the object's earlier state.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)] // verb and object say it
pub enum CatalogEdit {
    PutDatabase(#[serde(with = "arc")] Arc<Database>),
    DropDatabase(DatabaseId),
    PutRole(#[serde(with = "arc")] Arc<Role>),
    DropRole(u32),
    PutSchema(DatabaseId, #[serde(with = "arc")] Arc<Schema>),
    DropSchema(DatabaseId, u32),
    PutTable(DatabaseId, #[serde(with = "arc")] Arc<Table>),
    DropTable(DatabaseId, TableId),
    PutSequence(DatabaseId, #[serde(with = "arc")] Arc<Sequence>),
    DropSequence(DatabaseId, TableId),
    PutExtension(DatabaseId, String, u32),
    DropExtension(DatabaseId, String),
    PutComment(DatabaseId, (u32, u32, u32), Option<String>),
    /// Counters only rise.
    RaiseCounters {
        next_oid: u32,
        next_shard: u64,
    },
    PutView(DatabaseId, #[serde(with = "arc")] Arc<View>),
    DropView(DatabaseId, TableId),
    /// Sets a sequence's next value, or `None` if it is exhausted. [`CatalogEdit::PutSequence`] does not change that value.
    RestartSequence(DatabaseId, TableId, Option<i64>),
    PutType(DatabaseId, #[serde(with = "arc")] Arc<UserType>),
    DropType(DatabaseId, u32),
    PutDomain(DatabaseId, #[serde(with = "arc")] Arc<Domain>),
    DropDomain(DatabaseId, u32),
    /// Stores an ACL. `None` removes it, which gives the object its initial ACL again.
    PutAcl(DatabaseId, Securable, Option<Arc<Acl>>),
    PutTextSearch(DatabaseId, #[serde(with = "arc")] Arc<TextSearchObject>),
    DropTextSearch(DatabaseId, u32),
    PutRoutine(DatabaseId, Arc<Routine>),
    DropRoutine(DatabaseId, u32),
    /// [`CatalogEdit::DropType`] drops it.
    PutComposite(DatabaseId, Arc<Composite>),
    PutExternal(DatabaseId, Arc<External>),
    DropExternal(DatabaseId, u32),
    PutSchemaObject(DatabaseId, Arc<SchemaObject>),
    DropSchemaObject(DatabaseId, u32),
}

/// An existing sequence keeps its position, because values may have been allocated since the edit was made.
fn with_position_of(present: Option<&Arc<Sequence>>, sequence: &Arc<Sequence>) -> Arc<Sequence> {
    match present {
        Some(present) if (present.next, present.exhausted) != (sequence.next, sequence.exhausted) => {
            let (next, exhausted) = (present.next, present.exhausted);
            Arc::new(Sequence { next, exhausted, ..Sequence::clone(sequence) })
        }
        _ => sequence.clone(),
    }
}

/// The catalog remembers the names of this many dropped or renamed roles.
const FORMER_ROLES_MAX: usize = 4_096;

impl Database {
    /// This database's own properties, combined with the objects of another database.
    pub fn with_contents_of(&self, other: &Database) -> Database {
        Database {
            name: self.name.clone(),
            owner: self.owner,
            connection_limit: self.connection_limit,
            allow_connections: self.allow_connections,
            is_template: self.is_template,
            settings: self.settings.clone(),
            open_access: self.open_access,
            ..other.clone()
        }
    }
}

impl Catalog {
    /// The catalog after `edits`; its version is one higher.
    #[must_use]
    pub fn with_edits(&self, edits: &[CatalogEdit]) -> Catalog {
        let mut next = self.clone();
        next.version += 1;
        next.definitions = Definitions::new();
        for edit in edits {
            edit.object().into_iter().for_each(|object| next.remove_entries(object));
            next.apply(edit);
            edit.object().into_iter().for_each(|object| next.add_entries(object));
            next.note_change(edit);
        }
        next
    }

    fn apply(&mut self, edit: &CatalogEdit) {
        match edit {
            CatalogEdit::PutDatabase(database) => self.put_database(database),
            CatalogEdit::DropDatabase(id) => {
                if let Some(database) = self.databases.remove(id) {
                    self.forget_shards(&database);
                }
            }
            CatalogEdit::PutRole(role) => {
                self.remove_role(role.id);
                self.former_roles.remove(&role.name);
                self.role_names.insert(role.name.clone(), role.id);
                self.roles.insert(role.id, role.clone());
            }
            CatalogEdit::DropRole(id) => self.remove_role(*id),
            CatalogEdit::PutSchema(database, schema) => self.change(*database, |database| {
                database.schemas.insert(schema.id, schema.clone());
            }),
            CatalogEdit::DropSchema(database, id) => self.change(*database, |database| {
                database.schemas.remove(id);
            }),
            CatalogEdit::PutTable(database, table) => self.change(*database, |database| {
                database.tables.insert(table.id, table.clone());
            }),
            CatalogEdit::DropTable(database, id) => self.change(*database, |database| {
                database.tables.remove(id);
            }),
            CatalogEdit::PutSequence(database, sequence) => self.change(*database, |database| {
                let put = with_position_of(database.sequences.get(&sequence.id), sequence);
                database.sequences.insert(sequence.id, put);
            }),
            CatalogEdit::RestartSequence(database, id, position) => self.change(*database, |database| {
                if let Some(sequence) = database.sequences.get_mut(id) {
                    Arc::make_mut(sequence).set_position(*position);
                }
            }),
            CatalogEdit::DropSequence(database, id) => self.change(*database, |database| {
                database.sequences.remove(id);
            }),
            CatalogEdit::PutView(database, view) => self.change(*database, |database| {
                database.views.insert(view.id, view.clone());
            }),
            CatalogEdit::DropView(database, id) => self.change(*database, |database| {
                database.views.remove(id);
            }),
            CatalogEdit::PutType(database, made) => self.change(*database, |database| {
                database.types.insert(made.ty.oid, made.clone());
            }),
            CatalogEdit::DropType(database, id) => self.change(*database, |database| {
                database.types.remove(id);
                database.composites.remove(id);
            }),
            CatalogEdit::PutComposite(database, made) => self.change(*database, |database| {
                database.composites.insert(made.oid, made.clone());
            }),
            CatalogEdit::PutDomain(database, made) => self.change(*database, |database| {
                database.domains.insert(made.oid, made.clone());
            }),
            CatalogEdit::DropDomain(database, id) => self.change(*database, |database| {
                database.domains.remove(id);
            }),
            CatalogEdit::PutTextSearch(database, object) => self.change(*database, |database| {
                database.text_search.0.insert(object.oid, object.clone());
            }),
            CatalogEdit::DropTextSearch(database, id) => self.change(*database, |database| {
                database.text_search.0.remove(id);
            }),
            CatalogEdit::PutRoutine(database, routine) => {
                self.change(*database, |database| database.routines.put(routine.clone()))
            }
            CatalogEdit::DropRoutine(database, id) => {
                self.change(*database, |database| database.routines.remove(*id))
            }
            CatalogEdit::PutExternal(database, object) => self.change(*database, |database| {
                database.externals.insert(object.oid, object.clone());
            }),
            CatalogEdit::DropExternal(database, id) => self.change(*database, |database| {
                database.externals.remove(id);
            }),
            CatalogEdit::PutSchemaObject(database, object) => self.change(*database, |database| {
                database.objects.insert(object.oid, object.clone());
            }),
            CatalogEdit::DropSchemaObject(database, id) => self.change(*database, |database| {
                database.objects.remove(id);
            }),
            CatalogEdit::PutExtension(database, name, schema) => self.change(*database, |database| {
                database.extensions.insert(name.clone(), *schema);
            }),
            CatalogEdit::DropExtension(database, name) => self.change(*database, |database| {
                database.extensions.remove(name);
            }),
            CatalogEdit::PutComment(database, object, text) => self.change(*database, |database| {
                match text {
                    Some(text) => database.comments.insert(*object, text.clone()),
                    None => database.comments.remove(object),
                };
            }),
            CatalogEdit::PutAcl(database, object, acl) => self.change(*database, |database| {
                match acl {
                    Some(acl) => database.acls.insert(*object, acl.clone()),
                    None => database.acls.remove(object),
                };
            }),
            CatalogEdit::RaiseCounters { next_oid, next_shard } => {
                self.next_oid = self.next_oid.max(*next_oid);
                self.next_shard = self.next_shard.max(*next_shard);
            }
        }
    }

    fn remove_role(&mut self, id: u32) {
        if let Some(role) = self.roles.remove(&id)
            && self.role_names.get(&role.name) == Some(&id)
        {
            self.role_names.remove(&role.name);
            self.former_roles.insert(role.name.clone(), self.version);
        }
        if self.former_roles.len() > FORMER_ROLES_MAX
            && let Some((oldest, _)) = self.former_roles.iter().min_by_key(|(_, version)| **version)
        {
            self.former_roles.remove(&oldest.clone());
        }
    }

    /// Whether a name that is no role was one before, or differs from one only in letter case.
    pub fn resembles_role(&self, name: &str) -> bool {
        let folded = name.to_lowercase();
        self.role_names.keys().chain(self.former_roles.keys()).any(|known| known.to_lowercase() == folded)
    }

    /// Stores a database. If it exists already, only its own properties change, because the objects in it may have changed since
    /// the edit was made.
    fn put_database(&mut self, database: &Arc<Database>) {
        match self.databases.get_mut(&database.id) {
            Some(present) => *present = Arc::new(database.with_contents_of(present)),
            None => {
                self.databases.insert(database.id, database.clone());
                self.index_database(database.id);
            }
        }
    }

    /// The edit as it is logged. A change to an existing database omits the contents, which applying the edit would ignore.
    pub fn shortened(&self, edit: &CatalogEdit) -> CatalogEdit {
        match edit {
            CatalogEdit::PutDatabase(database) if self.databases.contains_key(&database.id) => {
                let empty = Database::new(database.id, "", database.owner, database.group);
                CatalogEdit::PutDatabase(Arc::new(database.with_contents_of(&empty)))
            }
            _ => edit.clone(),
        }
    }

    /// The shards of the tables that an edit puts or drops, as this catalog has them.
    pub fn shards_changed_by(&self, edit: &CatalogEdit) -> Vec<ShardId> {
        let tables = |id| self.databases.get(id).map(|database| &database.tables);
        let of_table = |database, id| tables(database).and_then(|it| it.get(id)).map(|it| it.shards.clone());
        match edit {
            CatalogEdit::PutTable(database, table) => of_table(database, &table.id).unwrap_or_default(),
            CatalogEdit::DropTable(database, id) => of_table(database, id).unwrap_or_default(),
            CatalogEdit::DropDatabase(id) => {
                tables(id).into_iter().flat_map(|it| it.values()).flat_map(|it| it.shards.clone()).collect()
            }
            _ => Vec::new(),
        }
    }

    fn change(&mut self, database: DatabaseId, change: impl FnOnce(&mut Database)) {
        if let Some(database) = self.databases.get_mut(&database) {
            change(Arc::make_mut(database));
        }
    }

    /// The catalog with a sequence's durable position moved. Version and definitions stay: nothing that a plan depends on
    /// changed.
    pub fn with_sequence_position(
        &self,
        database: DatabaseId,
        sequence: TableId,
        next: i64,
        exhausted: bool,
    ) -> Catalog {
        let mut changed = self.clone();
        changed.change(database, |database| {
            if let Some(sequence) = database.sequences.get_mut(&sequence) {
                let sequence = Arc::make_mut(sequence);
                sequence.next = next;
                sequence.exhausted = exhausted;
            }
        });
        changed
    }
}
