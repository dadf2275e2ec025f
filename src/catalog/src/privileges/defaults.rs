//! Default privileges: the ACL that an object gets when it is created.

use super::{Acl, AclItem, ObjectKind, PUBLIC_ROLE, Protected, Securable};
use crate::Database;

impl Database {
    /// The default privileges of a role that ALTER DEFAULT PRIVILEGES has not changed. Those for a schema (other than 0) only add
    /// to those for the whole database, so they begin empty.
    pub fn initial_defaults(&self, role: u32, schema: u32, kind: ObjectKind) -> Acl {
        if schema != 0 {
            return Acl::default();
        }
        let mut acl = Acl::default_for(kind, role);
        if self.open_access {
            acl.add(AclItem::new(PUBLIC_ROLE, role, kind.all_privileges()));
        }
        acl.sorted()
    }

    /// The default privileges for the objects of one kind that a role creates in a schema, or anywhere if `schema` is 0.
    pub fn defaults(&self, role: u32, schema: u32, kind: ObjectKind) -> Acl {
        match self.acls.get(&Securable::Defaults { role, schema, kind }) {
            Some(stored) => Acl::clone(stored),
            None => self.initial_defaults(role, schema, kind),
        }
    }

    /// The ACL to store for a new object, if default privileges make it differ from the object's implicit ACL.
    pub(super) fn first_acl(&self, object: &Protected) -> Option<Acl> {
        let kind = if object.kind == ObjectKind::View { ObjectKind::Table } else { object.kind };
        let mut acl = self.defaults(object.owner, 0, kind);
        if let Some(schema) = object.schema {
            self.defaults(object.owner, schema, kind).items.into_iter().for_each(|item| acl.add(item));
        }
        Some(acl.sorted()).filter(|acl| *acl != self.initial_defaults(object.owner, 0, kind))
    }
}
