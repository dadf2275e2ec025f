//! The template databases and the default tablespace, which exist only as rows of the system catalogs.

use quiver_catalog::{
    Acl, AclItem, BOOTSTRAP_ROLE, ObjectKind, PUBLIC_ROLE, Privileges, Protected, Securable,
};
use std::sync::Arc;

/// The default tablespace's oid.
pub(crate) const PG_DEFAULT: i64 = 1663;

/// Oids of the two template databases, as in PostgreSQL 16.
pub(crate) const TEMPLATES: [(&str, i64); 2] = [("template1", 1), ("template0", 4)];

/// Whether a database is one of those that nobody can connect to.
pub(crate) fn is_template(name: &str) -> bool {
    TEMPLATES.iter().any(|(template, _)| *template == name)
}

/// Whether an oid is that of a template database.
pub(crate) fn is_template_oid(oid: u32) -> bool {
    TEMPLATES.iter().any(|(_, template)| *template == i64::from(oid))
}

/// The owner and the ACL that both template databases have.
pub(crate) fn template() -> Protected {
    let (kind, owner) = (ObjectKind::Database, BOOTSTRAP_ROLE);
    let items = vec![
        AclItem::new(PUBLIC_ROLE, owner, Privileges::CONNECT),
        AclItem::new(owner, owner, kind.all_privileges()),
    ];
    let acl = Some(Arc::new(Acl { items }));
    Protected { securable: Securable::Database, kind, name: String::new(), schema: None, owner, acl }
}
