//! Tests of ACLs, and of what catalog edits do to them.

use super::*;
use crate::first_edits;
use crate::{Catalog, CatalogEdit, Schema};
use quiver_base::{DatabaseId, SqlState};
use std::sync::Arc;

const DATABASE: DatabaseId = DatabaseId(5);
const SCHEMA: u32 = 20_000;

fn put_schema(owner: u32) -> CatalogEdit {
    CatalogEdit::PutSchema(DATABASE, Arc::new(Schema { id: SCHEMA, name: "s".to_owned(), owner }))
}

fn may_use(catalog: &Catalog, role: u32) -> bool {
    let access = Access::new(Arc::new(catalog.clone()), catalog.databases[&DATABASE].clone(), role);
    access.has(Securable::Schema(SCHEMA), Privileges::USAGE)
}

#[test]
fn revoking_a_grant_option_cascades_along_the_chain_of_grantors() {
    let same = |member, role| member == role;
    let with_option = |grantee, grantor| AclItem {
        grantable: Privileges::SELECT,
        ..AclItem::new(grantee, grantor, Privileges::SELECT)
    };
    let mut acl = Acl::default_for(ObjectKind::Table, 1);
    for (grantee, grantor) in [(2, 1), (3, 2), (4, 3)] {
        assert!(acl.grant(with_option(grantee, grantor), 1, &same).is_ok());
    }
    let state = |result: quiver_base::Result<()>| result.err().map(|error| error.state());
    assert_eq!(state(acl.grant(with_option(2, 4), 1, &same)), Some(SqlState::INVALID_GRANT_OPERATION));
    let refused = acl.clone().revoke(with_option(2, 1), 1, false, &same);
    assert_eq!(state(refused), Some(SqlState::DEPENDENT_OBJECTS_STILL_EXIST));
    assert!(acl.revoke(with_option(2, 1), 1, true, &same).is_ok());
    assert_eq!(acl, Acl::default_for(ObjectKind::Table, 1));
}

#[test]
fn an_acl_begins_with_the_defaults_follows_the_owner_and_goes_with_its_object() {
    let mut defaults = Acl::default_for(ObjectKind::Schema, 21);
    defaults.add(AclItem::new(23, 21, Privileges::USAGE));
    let key = Securable::Defaults { role: 21, schema: 0, kind: ObjectKind::Schema };
    let first = Catalog::default().with_edits(&first_edits(1, false));
    let first = first.with_edits(&[CatalogEdit::PutAcl(DATABASE, key, Some(Arc::new(defaults)))]);

    let created = first.with_edits_and_consequences(&mut vec![put_schema(21)]);
    assert_eq!([21, 22, 23].map(|role| may_use(&created, role)), [true, false, true]);
    let given = created.with_edits_and_consequences(&mut vec![put_schema(22)]);
    assert_eq!([21, 22, 23].map(|role| may_use(&given, role)), [false, true, true]);
    let dropped = given.with_edits_and_consequences(&mut vec![CatalogEdit::DropSchema(DATABASE, SCHEMA)]);
    assert_eq!(Vec::from_iter(dropped.databases[&DATABASE].acls.keys()), [&key]);
}
