//! Ends the open access of a database, and with it every grant to PUBLIC that a database of PostgreSQL does not begin with.

use quiver_catalog::{
    Acl, AclItem, CatalogEdit, Database, ObjectKind, PUBLIC_ROLE, PUBLIC_SCHEMA, Privileges, Schema,
    Securable, Sequence,
};
use quiver_pg_catalog::is_of_extension;
use quiver_pg_catalog::privileges::protected;
use std::sync::Arc;

/// The edits that go with turning off the open access of `database`. The objects without a stored ACL need none.
pub(crate) fn tightening_edits(database: &Database) -> Vec<CatalogEdit> {
    let mut initial = database.clone();
    initial.open_access = false;
    initial.acls.clear();
    let mut edits = Vec::new();
    if let Some(public) = database.schemas.get(&PUBLIC_SCHEMA) {
        let schema = Schema { owner: database.schema_owner(public), ..Schema::clone(public) };
        edits.push(CatalogEdit::PutSchema(database.id, Arc::new(schema)));
    }
    // In the releases without privileges, a serial column's sequence did not follow its table to a new owner.
    for sequence in database.sequences.values() {
        let table = sequence.owned_by.and_then(|(table, _)| database.tables.get(&table));
        if let Some(owner) = table.map(|table| table.owner).filter(|owner| *owner != sequence.owner) {
            edits.push(CatalogEdit::PutSequence(
                database.id,
                Arc::new(Sequence { owner, ..Sequence::clone(sequence) }),
            ));
        }
    }
    for (key, stored) in &database.acls {
        let default = match *key {
            Securable::Defaults { role, schema, kind } => Some(initial.initial_defaults(role, schema, kind)),
            // Open access gave PUBLIC nothing on columns, so such a grant is deliberate.
            Securable::Column(..) => None,
            object => protected(&initial, object).map(|it| Acl::clone(&it.effective_acl())),
        };
        let Some(default) = default else { continue };
        let mut acl = Acl::clone(stored);
        for item in acl.items.iter_mut().filter(|item| item.grantee == PUBLIC_ROLE) {
            item.privileges = item.privileges & default.public_privileges();
        }
        acl.items.retain(|item| !item.privileges.is_empty());
        let is_default = acl.clone().sorted() == default.sorted();
        edits.push(CatalogEdit::PutAcl(database.id, *key, (!is_default).then(|| Arc::new(acl))));
    }
    edits.extend(
        extension_grants(&initial).into_iter().filter(
            |edit| !matches!(edit, CatalogEdit::PutAcl(_, view, _) if database.acls.contains_key(view)),
        ),
    );
    edits
}

/// Lets PUBLIC read the views of extensions that have no stored ACL, as the extensions' scripts do in PostgreSQL.
pub(super) fn extension_grants(database: &Database) -> Vec<CatalogEdit> {
    let views = database.views.values().filter(|view| {
        database.extensions.keys().any(|extension| is_of_extension(database, view, extension))
            && !database.acls.contains_key(&Securable::Relation(view.id))
    });
    let grants = views.map(|view| {
        let mut acl = Acl::default_for(ObjectKind::View, view.owner);
        acl.add(AclItem::new(PUBLIC_ROLE, view.owner, Privileges::SELECT));
        CatalogEdit::PutAcl(database.id, Securable::Relation(view.id), Some(Arc::new(acl)))
    });
    grants.collect()
}
