//! The objects that an edit stores or drops as a whole, and the version in which each last changed. An edit that is based on an
//! older version of its object is rejected, because it would undo the later changes.

use super::{Catalog, CatalogEdit, Securable};
use quiver_base::{DatabaseId, TableId};
use serde::{Deserialize, Serialize};

/// An object that edits replace as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CatalogObject {
    /// A role.
    Role(u32),
    /// A database's own properties, excluding the objects in it.
    Database(DatabaseId),
    /// A schema.
    Schema(DatabaseId, u32),
    /// A table with its indexes, a sequence or a view: they share their oids.
    Relation(DatabaseId, TableId),
    /// All extensions of a database: they have no oids.
    Extensions(DatabaseId),
    /// An enum type, a composite type or a domain.
    Type(DatabaseId, u32),
    /// A stored ACL.
    Acl(DatabaseId, Securable),
    /// All text search objects of a database. They change together, because an index may take its configuration from a column.
    TextSearch(DatabaseId),
    /// A function or a procedure.
    Routine(DatabaseId, u32),
    /// A model or a subscription.
    External(DatabaseId, u32),
    /// A collation, a statistics object, an operator or a cast.
    SchemaObject(DatabaseId, u32),
}

/// An object and the version of it that a change is based on, or `None` if the object did not exist.
pub type Basis = (CatalogObject, Option<u64>);

impl CatalogObject {
    /// The database that contains the object.
    pub(super) fn inside(self) -> Option<DatabaseId> {
        match self {
            CatalogObject::Role(_) | CatalogObject::Database(_) => None,
            CatalogObject::Schema(database, _)
            | CatalogObject::Relation(database, _)
            | CatalogObject::Extensions(database)
            | CatalogObject::TextSearch(database)
            | CatalogObject::Acl(database, _)
            | CatalogObject::Routine(database, _)
            | CatalogObject::External(database, _)
            | CatalogObject::SchemaObject(database, _)
            | CatalogObject::Type(database, _) => Some(database),
        }
    }
}

/// Names the object by its system catalog, as the DETAIL of a deadlock error does.
impl std::fmt::Display for CatalogObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (oid, class) = match self {
            CatalogObject::Role(id) => (*id, 1260),
            CatalogObject::Database(id) => (id.0, 1262),
            CatalogObject::Schema(_, id) => (*id, 2615),
            CatalogObject::Relation(_, id) => (id.0, 1259),
            CatalogObject::Extensions(_) => (0, 3079),
            CatalogObject::TextSearch(_) => (0, 3602),
            CatalogObject::Routine(_, id) => (*id, 1255),
            CatalogObject::External(_, id) => (*id, 6100),
            CatalogObject::SchemaObject(_, id) => (*id, 3456),
            CatalogObject::Type(_, id) => (*id, 1247),
            CatalogObject::Acl(database, securable) => match securable {
                Securable::Database => (database.0, 1262),
                Securable::Schema(id) => (*id, 2615),
                Securable::Relation(id) | Securable::Column(id, _) => (id.0, 1259),
                Securable::Type(id) => (*id, 1247),
                Securable::Function(id) => (*id, 1255),
                Securable::Defaults { role, .. } => (*role, 826),
            },
        };
        write!(
            f,
            "object {oid} of class {class} of database {}",
            self.inside().map_or(0, |database| database.0)
        )
    }
}

impl CatalogEdit {
    /// The object that the edit stores or drops. Comments are not versioned objects, so the last write wins.
    pub fn object(&self) -> Option<CatalogObject> {
        Some(match self {
            CatalogEdit::PutDatabase(database) => CatalogObject::Database(database.id),
            CatalogEdit::DropDatabase(id) => CatalogObject::Database(*id),
            CatalogEdit::PutRole(role) => CatalogObject::Role(role.id),
            CatalogEdit::DropRole(id) => CatalogObject::Role(*id),
            CatalogEdit::PutSchema(database, schema) => CatalogObject::Schema(*database, schema.id),
            CatalogEdit::DropSchema(database, id) => CatalogObject::Schema(*database, *id),
            CatalogEdit::PutTable(database, table) => CatalogObject::Relation(*database, table.id),
            CatalogEdit::PutSequence(database, sequence) => CatalogObject::Relation(*database, sequence.id),
            CatalogEdit::PutView(database, view) => CatalogObject::Relation(*database, view.id),
            CatalogEdit::DropTable(database, id)
            | CatalogEdit::DropSequence(database, id)
            | CatalogEdit::RestartSequence(database, id, _)
            | CatalogEdit::DropView(database, id) => CatalogObject::Relation(*database, *id),
            CatalogEdit::PutExtension(database, ..) | CatalogEdit::DropExtension(database, _) => {
                CatalogObject::Extensions(*database)
            }
            CatalogEdit::PutType(database, made) => CatalogObject::Type(*database, made.ty.oid),
            CatalogEdit::PutComposite(database, made) => CatalogObject::Type(*database, made.oid),
            CatalogEdit::PutDomain(database, made) => CatalogObject::Type(*database, made.oid),
            CatalogEdit::DropType(database, id) | CatalogEdit::DropDomain(database, id) => {
                CatalogObject::Type(*database, *id)
            }
            CatalogEdit::PutTextSearch(database, _) | CatalogEdit::DropTextSearch(database, _) => {
                CatalogObject::TextSearch(*database)
            }
            CatalogEdit::PutRoutine(database, routine) => CatalogObject::Routine(*database, routine.oid),
            CatalogEdit::DropRoutine(database, id) => CatalogObject::Routine(*database, *id),
            CatalogEdit::PutExternal(database, object) => CatalogObject::External(*database, object.oid),
            CatalogEdit::DropExternal(database, id) => CatalogObject::External(*database, *id),
            CatalogEdit::PutSchemaObject(database, it) => CatalogObject::SchemaObject(*database, it.oid),
            CatalogEdit::DropSchemaObject(database, id) => CatalogObject::SchemaObject(*database, *id),
            CatalogEdit::PutAcl(database, securable, _) => CatalogObject::Acl(*database, *securable),
            CatalogEdit::PutComment(..) | CatalogEdit::RaiseCounters { .. } => return None,
        })
    }
}

impl Catalog {
    /// Whether there is such an object.
    pub fn has(&self, object: CatalogObject) -> bool {
        let database = object.inside().map(|database| self.databases.get(&database));
        match (object, database.flatten()) {
            (CatalogObject::Role(id), _) => self.roles.contains_key(&id),
            (CatalogObject::Database(id), _) => self.databases.contains_key(&id),
            (CatalogObject::Schema(_, id), Some(database)) => database.schemas.contains_key(&id),
            (CatalogObject::Relation(_, id), Some(database)) => {
                database.tables.contains_key(&id)
                    || database.sequences.contains_key(&id)
                    || database.views.contains_key(&id)
            }
            (CatalogObject::Extensions(_) | CatalogObject::TextSearch(_), Some(_)) => true,
            (CatalogObject::Type(_, id), Some(database)) => {
                database.types.contains_key(&id)
                    || database.domains.contains_key(&id)
                    || database.composites.contains_key(&id)
            }
            (CatalogObject::Acl(_, securable), Some(database)) => database.acls.contains_key(&securable),
            (CatalogObject::Routine(_, id), Some(database)) => database.routines.get(id).is_some(),
            (CatalogObject::External(_, id), Some(database)) => database.externals.contains_key(&id),
            (CatalogObject::SchemaObject(_, id), Some(database)) => database.objects.contains_key(&id),
            (_, None) => false,
        }
    }

    /// The version in which an object last changed; 0 if that was before versions were kept.
    pub fn version_of(&self, object: CatalogObject) -> Option<u64> {
        self.has(object).then(|| self.changed_in.get(&object).copied().unwrap_or(0))
    }

    /// Whether all objects still have the given versions.
    pub fn is_as_known(&self, known: &[Basis]) -> bool {
        known.iter().all(|(object, version)| self.version_of(*object) == *version)
    }

    /// Notes that an edit has been applied.
    pub(super) fn note_change(&mut self, edit: &CatalogEdit) {
        let Some(object) = edit.object() else { return };
        if self.has(object) {
            self.changed_in.insert(object, self.version);
            return;
        }
        self.changed_in.remove(&object);
        if let CatalogEdit::DropDatabase(id) = edit {
            let inside: Vec<_> =
                self.changed_in.keys().filter(|object| object.inside() == Some(*id)).copied().collect();
            for object in inside {
                self.changed_in.remove(&object);
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::first_edits;
    use crate::shared_serde::arc_map;
    use crate::{Database, PUBLIC_SCHEMA, Role, Schema};
    use imbl::OrdMap;
    use std::sync::Arc;

    #[test]
    fn an_object_is_of_the_version_that_last_changed_it() {
        let first = Catalog::default().with_edits(&first_edits(1, true));
        let database = *first.databases.keys().next().unwrap();
        let schema = |id: u32, name: &str| {
            let schema = Schema { id, name: name.to_owned(), owner: 10 };
            CatalogEdit::PutSchema(database, Arc::new(schema))
        };
        let object = CatalogObject::Schema(database, 20_000);
        assert_eq!(first.version_of(object), None);
        let second =
            first.with_edits(&[schema(20_000, "a"), CatalogEdit::PutRole(Arc::new(Role::new(7, "r")))]);
        let third = second.with_edits(&[schema(PUBLIC_SCHEMA, "p"), CatalogEdit::DropRole(7)]);
        assert_eq!(third.version_of(object), Some(2));
        assert_eq!(third.version_of(CatalogObject::Schema(database, PUBLIC_SCHEMA)), Some(3));
        assert_eq!(third.version_of(CatalogObject::Role(7)), None);
        // Changing an object in a database leaves the database's own version alone. Dropping the database drops the object.
        assert_eq!(third.version_of(CatalogObject::Database(database)), Some(1));
        let without = third.with_edits(&[CatalogEdit::DropDatabase(database)]);
        assert_eq!(without.version_of(object), None);
        assert!(!without.changed_in.keys().any(|object| object.inside() == Some(database)));
        let known = [(object, Some(2)), (CatalogObject::Role(7), None)];
        assert!(third.is_as_known(&known) && !without.is_as_known(&known) && !second.is_as_known(&known));
    }

    #[test]
    fn versions_are_in_checkpoints_and_those_without_are_read() {
        /// The stored form from before object versions were recorded.
        #[derive(Serialize)]
        struct Released {
            version: u64,
            next_oid: u32,
            next_shard: u64,
            #[serde(with = "arc_map")]
            databases: OrdMap<DatabaseId, Arc<Database>>,
            #[serde(with = "arc_map")]
            roles: OrdMap<u32, Arc<Role>>,
        }
        let catalog = Catalog::default().with_edits(&first_edits(2, true));
        let read: Catalog = rmp_serde::from_slice(&rmp_serde::to_vec_named(&catalog).unwrap()).unwrap();
        assert_eq!(read.changed_in, catalog.changed_in);
        assert_eq!(read.version_of(CatalogObject::Role(10)), Some(1));
        let Catalog { version, next_oid, next_shard, databases, roles, .. } = catalog;
        let released = Released { version, next_oid, next_shard, databases, roles };
        let read: Catalog = rmp_serde::from_slice(&rmp_serde::to_vec_named(&released).unwrap()).unwrap();
        assert_eq!(read.version_of(CatalogObject::Role(10)), Some(0));
        assert_eq!(read.with_edits(&[CatalogEdit::DropRole(10)]).version_of(CatalogObject::Role(10)), None);
    }
}
