//! The privileges of one role in one database, and the errors for those that it lacks.

use super::{ObjectKind, PUBLIC_ROLE, Privileges, Protected, Securable};
use crate::{Catalog, Database, PredefinedRole};
use quiver_base::{ColumnId, Error, Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Checks a role's privileges against one version of the catalog.
#[derive(Clone)]
pub struct Access {
    catalog: Arc<Catalog>,
    database: Arc<Database>,
    role: u32,
    is_superuser: bool,
    /// The roles whose privileges the role inherits, itself included. A superuser needs none.
    inherited: BTreeSet<u32>,
}

quiver_base::opaque_debug!(Access);

impl Access {
    /// The privileges of `role` in `database`. A role that does not exist has those of PUBLIC.
    pub fn new(catalog: Arc<Catalog>, database: Arc<Database>, role: u32) -> Access {
        let is_superuser = catalog.roles.get(&role).is_some_and(|role| role.superuser);
        let mut inherited = BTreeSet::new();
        if !is_superuser {
            inherited.extend(catalog.roles_of(role, Some(&database), |membership| membership.inherit));
        }
        Access { catalog, database, role, is_superuser, inherited }
    }

    /// The privileges of another role by the same catalog, such as those of a view's owner.
    #[must_use]
    pub fn of(&self, role: u32) -> Access {
        Access::new(self.catalog.clone(), self.database.clone(), role)
    }

    /// The role's oid.
    pub fn role(&self) -> u32 {
        self.role
    }

    /// The catalog against which privileges are checked.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// The database whose objects are checked.
    pub fn database(&self) -> &Arc<Database> {
        &self.database
    }

    /// Whether the role is a superuser.
    pub fn is_superuser(&self) -> bool {
        self.is_superuser
    }

    /// Whether the role is a superuser or has BYPASSRLS, which is not inherited.
    pub fn bypasses_row_security(&self) -> bool {
        self.is_superuser || self.catalog.roles.get(&self.role).is_some_and(|role| role.bypass_rls)
    }

    /// Whether the role has the privileges of `role`, and so counts as the owner of that role's objects. Every role has those of
    /// PUBLIC, and a superuser those of every role.
    pub fn has_privileges_of(&self, role: u32) -> bool {
        self.is_superuser || role == PUBLIC_ROLE || self.inherited.contains(&role)
    }

    /// Whether the role is a member of `role`, with or without its privileges.
    pub fn is_member_of(&self, role: u32) -> bool {
        self.is_superuser || self.catalog.roles_of(self.role, Some(&self.database), |_| true).contains(&role)
    }

    /// Whether the role may SET ROLE to `role`.
    pub fn can_set_role(&self, role: u32) -> bool {
        self.is_superuser
            || self.catalog.roles_of(self.role, Some(&self.database), |it| it.set).contains(&role)
    }

    /// All privileges that the role has on an object. For a column, these are only the ones granted on the column itself.
    pub fn privileges(&self, object: &Protected) -> Privileges {
        if self.is_superuser {
            return object.kind.all_privileges();
        }
        let granted = self.granted(object);
        // A read of the past needs a privilege both then and now.
        let latest = self.catalog.latest.as_ref().filter(|_| object.kind != ObjectKind::Database);
        match latest.map(|latest| latest.protected(object.securable)) {
            Some(Some(latest)) => granted & self.granted(&latest),
            Some(None) if object.kind == ObjectKind::Column => Privileges::NONE,
            Some(None) | None => granted,
        }
    }

    fn granted(&self, object: &Protected) -> Privileges {
        let acl = object.effective_acl();
        let own = acl.items.iter().filter(|item| self.has_privileges_of(item.grantee));
        let granted = own.fold(Privileges::NONE, |all, item| all | item.privileges);
        let (read, write) = match object.kind {
            ObjectKind::Schema => (Privileges::USAGE, Privileges::USAGE),
            ObjectKind::Table | ObjectKind::View | ObjectKind::Sequence => {
                (Privileges::SELECT, Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE)
            }
            _ => return granted,
        };
        let through = |role, given| if self.has_privileges_of(role) { given } else { Privileges::NONE };
        granted
            | through(PredefinedRole::READ_ALL_DATA, read)
            | through(PredefinedRole::WRITE_ALL_DATA, write)
    }

    /// The privileges on an object that the role may grant to others.
    pub fn grantable(&self, object: &Protected) -> Privileges {
        if self.has_privileges_of(object.owner) {
            return object.kind.all_privileges();
        }
        let acl = object.effective_acl();
        let own = acl.items.iter().filter(|item| self.has_privileges_of(item.grantee));
        own.fold(Privileges::NONE, |all, item| all | item.grantable)
    }

    /// Whether the role has all of `wanted` on an object of the database. It has nothing on an object that does not exist.
    pub fn has(&self, object: Securable, wanted: Privileges) -> bool {
        self.is_superuser
            || self.database.protected(object).is_some_and(|it| self.privileges(&it).contains(wanted))
    }

    /// Whether the role has `wanted` on a column, through a grant on the column or on its relation.
    pub fn has_on_column(&self, relation: TableId, column: ColumnId, wanted: Privileges) -> bool {
        self.has(Securable::Relation(relation), wanted)
            || self.has(Securable::Column(relation, column), wanted)
    }

    /// Whether the role has `wanted` on a relation or on at least one of its columns.
    pub fn has_on_any_column(&self, relation: TableId, wanted: Privileges) -> bool {
        self.has(Securable::Relation(relation), wanted)
            || self.database.column_acls(relation).any(|(column, _)| self.has(column, wanted))
    }

    /// Raises 42501 unless the role has all of `wanted` on an object of the database.
    pub fn require(&self, object: Securable, wanted: Privileges) -> Result<()> {
        if self.has(object, wanted) { Ok(()) } else { Err(self.denied(object)) }
    }

    /// Raises 42501 unless the role has at least one of `wanted` on an object of the database.
    pub fn require_any(&self, object: Securable, wanted: Privileges) -> Result<()> {
        let is_allowed = self.is_superuser
            || self.database.protected(object).is_some_and(|it| self.privileges(&it).intersects(wanted));
        if is_allowed { Ok(()) } else { Err(self.denied(object)) }
    }

    /// Raises 42501 unless the role has one privilege on a relation, or on each of `columns`. If there are none, as in
    /// `count(*)`, the privilege on any column is enough.
    pub fn require_on_columns(
        &self,
        relation: TableId,
        columns: &[ColumnId],
        wanted: Privileges,
    ) -> Result<()> {
        let is_allowed = match columns {
            [] => self.has_on_any_column(relation, wanted),
            _ => {
                self.has(Securable::Relation(relation), wanted)
                    || columns.iter().all(|column| self.has(Securable::Column(relation, *column), wanted))
            }
        };
        if is_allowed { Ok(()) } else { Err(self.denied(Securable::Relation(relation))) }
    }

    /// The error for a missing privilege on an object of the database.
    pub fn denied(&self, object: Securable) -> Error {
        match self.database.protected(object.whole()) {
            Some(object) => object.denied(),
            None => Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied"),
        }
    }

    /// Whether the role may alter and drop an object. Besides the owner, every role may do so in a database with open access, for
    /// as long as PUBLIC holds every privilege on the object and no row security protects it.
    pub fn may_alter(&self, object: &Protected) -> bool {
        self.has_privileges_of(object.owner)
            || (self.database.open_access
                && !matches!(object.kind, ObjectKind::Database | ObjectKind::Function)
                && object.effective_acl().public_privileges().contains(object.kind.all_privileges())
                && !self.has_row_security(object))
    }

    fn has_row_security(&self, object: &Protected) -> bool {
        let Securable::Relation(id) = object.securable else { return false };
        self.database.tables.get(&id).is_some_and(|table| table.row_security.enabled)
    }
}

impl Protected {
    /// The error for a missing privilege.
    pub fn denied(&self) -> Error {
        let message = format!("permission denied for {} {}", self.kind.noun(), self.name);
        Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
    }

    /// The error for a role that is not the owner.
    pub fn not_owned(&self) -> Error {
        let message = format!("must be owner of {} {}", self.kind.noun(), self.name);
        Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
    }
}
