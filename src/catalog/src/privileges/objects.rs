//! The objects that have privileges, and the owner and the ACL of each.

use super::{Acl, AclItem, PUBLIC_ROLE, Privileges};
use crate::{BOOTSTRAP_ROLE, Database, PG_CATALOG_SCHEMA, PUBLIC_SCHEMA, PredefinedRole, Schema};
use quiver_base::{ColumnId, INFORMATION_SCHEMA, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The key of an ACL in its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Securable {
    /// The database itself.
    Database,
    /// A schema.
    Schema(u32),
    /// A table, a view, a sequence or a system relation.
    Relation(TableId),
    /// A column of a table or a view.
    Column(TableId, ColumnId),
    /// A type or a domain.
    Type(u32),
    /// A function, by its oid in pg_proc.
    Function(u32),
    /// The default privileges of the objects that a role creates.
    Defaults {
        /// The role's oid.
        role: u32,
        /// The oid of the schema that they apply to, or 0 for the whole database.
        schema: u32,
        /// The kind of object. [`ObjectKind::Table`] includes views.
        kind: ObjectKind,
    },
}

impl Securable {
    /// The relation of a column, and otherwise the object itself.
    #[must_use]
    pub fn whole(self) -> Securable {
        match self {
            Securable::Column(relation, _) => Securable::Relation(relation),
            other => other,
        }
    }
}

/// A kind of object, which decides the privileges that apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(missing_docs)] // each variant has the name of its SQL keyword
pub enum ObjectKind {
    Database,
    Schema,
    Table,
    View,
    Sequence,
    Column,
    Type,
    Function,
}

impl ObjectKind {
    /// The word for the kind in messages.
    pub fn noun(self) -> &'static str {
        match self {
            ObjectKind::Database => "database",
            ObjectKind::Schema => "schema",
            ObjectKind::Table => "table",
            ObjectKind::View => "view",
            ObjectKind::Sequence => "sequence",
            ObjectKind::Column => "column",
            ObjectKind::Type => "type",
            ObjectKind::Function => "function",
        }
    }

    /// The privileges that ALL stands for.
    pub fn all_privileges(self) -> Privileges {
        use Privileges as P;
        let of_columns = P::INSERT | P::SELECT | P::UPDATE | P::REFERENCES;
        match self {
            ObjectKind::Database => P::CREATE | P::TEMPORARY | P::CONNECT,
            ObjectKind::Schema => P::USAGE | P::CREATE,
            ObjectKind::Table | ObjectKind::View => of_columns | P::DELETE | P::TRUNCATE | P::TRIGGER,
            ObjectKind::Sequence => P::USAGE | P::SELECT | P::UPDATE,
            ObjectKind::Column => of_columns,
            ObjectKind::Type => P::USAGE,
            ObjectKind::Function => P::EXECUTE,
        }
    }

    /// The privileges that PostgreSQL gives to PUBLIC by default.
    pub fn public_privileges(self) -> Privileges {
        match self {
            ObjectKind::Database => Privileges::TEMPORARY | Privileges::CONNECT,
            ObjectKind::Type | ObjectKind::Function => self.all_privileges(),
            _ => Privileges::NONE,
        }
    }
}

/// An object with everything that decides who may use it.
#[derive(Clone, Debug)]
pub struct Protected {
    /// The key of its ACL.
    pub securable: Securable,
    /// Its kind.
    pub kind: ObjectKind,
    /// Its name, without a schema.
    pub name: String,
    /// The oid of its schema, if it is in one.
    pub schema: Option<u32>,
    /// The oid of its owner.
    pub owner: u32,
    /// Its ACL as the system catalogs show it. `None` stands for [`Acl::default_for`].
    pub acl: Option<Arc<Acl>>,
}

impl Protected {
    /// The ACL that is in force.
    pub fn effective_acl(&self) -> Arc<Acl> {
        self.acl.clone().unwrap_or_else(|| Arc::new(Acl::default_for(self.kind, self.owner)))
    }
}

impl Database {
    /// Looks up this database or one of its objects. Built-in relations, types and functions are not found here, but by
    /// `quiver_pg_catalog::privileges`. The result for a column has the name of its relation.
    pub fn protected(&self, securable: Securable) -> Option<Protected> {
        let (kind, name, schema, owner) = match securable {
            Securable::Database => (ObjectKind::Database, &self.name, None, self.owner),
            Securable::Schema(id) => {
                let it = self.schemas.get(&id)?;
                (ObjectKind::Schema, &it.name, None, self.schema_owner(it))
            }
            Securable::Relation(id) => self.relation_facts(id)?,
            Securable::Column(id, column) => {
                let at = usize::from(column.0).checked_sub(1)?;
                let in_table = self.tables.get(&id).and_then(|it| it.columns.get(at));
                let in_view = self.views.get(&id).and_then(|it| it.columns.get(at));
                let (_, name, schema, owner) = self.relation_facts(id)?;
                let exists = in_table.is_some_and(|it| !it.dropped) || in_view.is_some();
                exists.then_some((ObjectKind::Column, name, schema, owner))?
            }
            Securable::Type(id) => {
                let of_enum = self.types.get(&id).map(|it| (&it.name, it.schema, it.owner));
                let of_domain = || self.domains.get(&id).map(|it| (&it.name, it.schema, it.owner));
                let of_composite = || self.composites.get(&id).map(|it| (&it.name, it.schema, it.owner));
                let (name, schema, owner) = of_enum.or_else(of_domain).or_else(of_composite)?;
                (ObjectKind::Type, name, Some(schema), owner)
            }
            Securable::Function(id) => {
                let it = self.routines.get(id)?;
                (ObjectKind::Function, &it.name, Some(it.schema), it.owner)
            }
            Securable::Defaults { .. } => return None,
        };
        let acl = self.acl(securable, kind, owner);
        Some(Protected { securable, kind, name: name.clone(), schema, owner, acl })
    }

    fn relation_facts(&self, id: TableId) -> Option<(ObjectKind, &String, Option<u32>, u32)> {
        let table = self.tables.get(&id).map(|it| (ObjectKind::Table, &it.name, Some(it.schema), it.owner));
        let view = || self.views.get(&id).map(|it| (ObjectKind::View, &it.name, Some(it.schema), it.owner));
        table.or_else(view).or_else(|| {
            self.sequences.get(&id).map(|it| (ObjectKind::Sequence, &it.name, Some(it.schema), it.owner))
        })
    }

    /// The owner of a schema. Releases without privileges stored the bootstrap superuser in place of `pg_database_owner` for
    /// `public`.
    pub fn schema_owner(&self, schema: &Schema) -> u32 {
        match self.open_access && schema.id == PUBLIC_SCHEMA && schema.owner == BOOTSTRAP_ROLE {
            true => PredefinedRole::DATABASE_OWNER,
            false => schema.owner,
        }
    }

    /// The ACL of an object as the system catalogs show it: the stored one, or else the one that it has had since its creation.
    pub fn acl(&self, securable: Securable, kind: ObjectKind, owner: u32) -> Option<Arc<Acl>> {
        if let Some(stored) = self.acls.get(&securable) {
            return Some(stored.clone());
        }
        let public = match securable {
            Securable::Schema(PG_CATALOG_SCHEMA | INFORMATION_SCHEMA) => Privileges::USAGE,
            Securable::Column(..) | Securable::Type(_) | Securable::Function(_) => return None,
            // Only its own session can access the temporary schema, whichever role that session uses.
            Securable::Schema(crate::TEMPORARY_SCHEMA) => kind.all_privileges(),
            _ if self.open_access => kind.all_privileges(),
            Securable::Schema(PUBLIC_SCHEMA) => Privileges::USAGE,
            _ => return None,
        };
        let items =
            vec![AclItem::new(owner, owner, kind.all_privileges()), AclItem::new(PUBLIC_ROLE, owner, public)];
        Some(Arc::new(Acl { items }))
    }

    /// The stored ACLs of the columns of a relation.
    pub fn column_acls(&self, relation: TableId) -> impl Iterator<Item = (Securable, &Arc<Acl>)> {
        let all = Securable::Column(relation, ColumnId(0))..=Securable::Column(relation, ColumnId(u16::MAX));
        self.acls.range(all).map(|(column, acl)| (*column, acl))
    }

    /// The keys of this database's schemas, relations, types and routines.
    pub fn securables(&self) -> impl Iterator<Item = Securable> {
        let views = self.views.keys().filter(|id| !self.tables.contains_key(*id));
        let relations = self.tables.keys().chain(self.sequences.keys()).chain(views);
        let types = self.types.keys().chain(self.domains.keys()).chain(self.composites.keys());
        let schemas = self.schemas.keys().map(|id| Securable::Schema(*id));
        schemas
            .chain(types.map(|id| Securable::Type(*id)))
            .chain(relations.map(|id| Securable::Relation(*id)))
            .chain(self.routines.iter().map(|it| Securable::Function(it.oid)))
    }
}
