//! `pg_shdepend`: the objects, in all databases, that a role owns or has privileges on, or that name the role.

use super::columns::default_acl_oid;
use super::protected;
use crate::context::CatalogContext;
use crate::context::oids::PG_CLASS;
use crate::context::rows::Rows;
use quiver_catalog::{Database, FIRST_USER_OID, Securable};
use std::collections::BTreeSet;

/// The oids of the catalogs that list the objects.
const PG_AUTHID: u32 = 1260;
const PG_AUTH_MEMBERS: u32 = 1261;
const PG_DATABASE: u32 = 1262;
const PG_DEFAULT_ACL: u32 = 826;
const PG_NAMESPACE: u32 = 2615;
const PG_POLICY: u32 = 3256;
const PG_PROC: u32 = 1255;
const PG_TYPE: u32 = 1247;

/// An object as pg_shdepend identifies it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Address {
    /// 0 for an object that all databases share.
    database: u32,
    class: u32,
    oid: u32,
    column: u32,
}

impl Address {
    fn of(database: &Database, object: Securable) -> Address {
        let here = database.id.0;
        let (database, class, oid, column) = match object {
            Securable::Database => (0, PG_DATABASE, here, 0),
            Securable::Schema(id) => (here, PG_NAMESPACE, id, 0),
            Securable::Relation(id) => (here, PG_CLASS, id.0, 0),
            Securable::Column(id, column) => (here, PG_CLASS, id.0, column.0.into()),
            Securable::Type(id) => (here, PG_TYPE, id, 0),
            Securable::Function(id) => (here, PG_PROC, id, 0),
            Securable::Defaults { role, schema, kind } => {
                (here, PG_DEFAULT_ACL, default_acl_oid(role, schema, kind), 0)
            }
        };
        Address { database, class, oid, column }
    }
}

/// pg_shdepend. As in PostgreSQL, nothing depends on the roles that cannot be dropped.
pub(crate) fn pg_shdepend(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut all = BTreeSet::new();
    for database in context.catalog.databases.values() {
        for object in database.securables().chain([Securable::Database]) {
            all.extend(database.protected(object).map(|it| (Address::of(database, object), it.owner, "o")));
        }
        for (object, acl) in &database.acls {
            let address = Address::of(database, *object);
            let owner = match *object {
                Securable::Defaults { role, .. } => {
                    all.insert((address, role, "o"));
                    Some(role)
                }
                object => protected(database, object).map(|it| it.owner),
            };
            all.extend(acl.roles().filter(|role| Some(*role) != owner).map(|role| (address, role, "a")));
        }
        for object in database.text_search.iter() {
            let address =
                Address { database: database.id.0, class: object.kind().class(), oid: object.oid, column: 0 };
            all.insert((address, object.owner, "o"));
        }
        for it in database.objects.values() {
            all.insert((
                Address { database: database.id.0, class: it.kind().class(), oid: it.oid, column: 0 },
                it.owner,
                "o",
            ));
        }
        for policy in database.tables.values().flat_map(|table| &table.row_security.policies) {
            let address = Address { database: database.id.0, class: PG_POLICY, oid: policy.id, column: 0 };
            all.extend(policy.roles.iter().map(|role| (address, *role, "r")));
        }
    }
    for membership in context.catalog.roles.values().flat_map(|role| &role.member_of) {
        let address = Address { database: 0, class: PG_AUTH_MEMBERS, oid: membership.id, column: 0 };
        all.insert((address, membership.grantor, "a"));
    }
    for (address, role, kind) in all.into_iter().filter(|(_, role, _)| *role >= FIRST_USER_OID) {
        rows.push([
            ("dbid", address.database.into()),
            ("classid", address.class.into()),
            ("objid", address.oid.into()),
            ("objsubid", address.column.into()),
            ("refclassid", PG_AUTHID.into()),
            ("refobjid", role.into()),
            ("deptype", kind.into()),
        ]);
    }
}
