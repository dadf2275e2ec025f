//! Updates ACLs when an object is created, dropped or given a new owner. Every catalog change passes through here, so statements
//! need not do it themselves. A database without stored ACLs never gets an ACL edit from here, and so stays readable for
//! older nodes.

use super::{Acl, Securable};
use crate::{Catalog, CatalogEdit, CatalogObject, Database, Sequence};
use quiver_base::DatabaseId;
use std::collections::BTreeSet;
use std::sync::Arc;

impl CatalogObject {
    /// The key of the object's ACL, and its database.
    pub fn securable(self) -> Option<(DatabaseId, Securable)> {
        match self {
            CatalogObject::Database(database) => Some((database, Securable::Database)),
            CatalogObject::Schema(database, id) => Some((database, Securable::Schema(id))),
            CatalogObject::Relation(database, id) => Some((database, Securable::Relation(id))),
            CatalogObject::Type(database, id) => Some((database, Securable::Type(id))),
            CatalogObject::Routine(database, id) => Some((database, Securable::Function(id))),
            CatalogObject::Role(_)
            | CatalogObject::Extensions(_)
            | CatalogObject::TextSearch(_)
            | CatalogObject::External(..)
            | CatalogObject::SchemaObject(..)
            | CatalogObject::Acl(..) => None,
        }
    }
}

impl CatalogEdit {
    /// The database and the key of the object that the edit puts or drops, if such an object has privileges.
    pub fn securable(&self) -> Option<(DatabaseId, Securable)> {
        self.object()?.securable()
    }
}

impl Catalog {
    /// Applies `edits` and their consequences for privileges and materialized views, which it appends to them.
    pub fn with_edits_and_consequences(&self, edits: &mut Vec<CatalogEdit>) -> Catalog {
        let (mut catalog, mut done) = (self.with_edits(edits), 0);
        // A second round rewrites the ACLs of the sequences that followed their table to a new owner.
        while done < edits.len() {
            let objects: BTreeSet<_> = edits[done..].iter().filter_map(CatalogEdit::securable).collect();
            done = edits.len();
            for (id, object) in objects {
                if let (Some(before), Some(after)) = (self.databases.get(&id), catalog.databases.get(&id)) {
                    add_consequences(before, after, object, edits);
                    if let Securable::Relation(id) = object {
                        edits.extend(crate::view::other_half(before, after, id));
                    }
                }
            }
            if done < edits.len() {
                catalog = catalog.with_edits(&edits[done..]);
            }
        }
        catalog
    }
}

fn add_consequences(before: &Database, after: &Database, object: Securable, edits: &mut Vec<CatalogEdit>) {
    let put = |key, acl: Option<Acl>| CatalogEdit::PutAcl(after.id, key, acl.map(Arc::new));
    let (old, new) = match (before.protected(object), after.protected(object)) {
        (Some(old), new) => (old, new),
        (None, Some(new)) => {
            edits.extend(after.first_acl(&new).map(|acl| put(object, Some(acl))));
            return;
        }
        (None, None) => return,
    };
    let new_owner = new.as_ref().map(|new| new.owner).filter(|owner| *owner != old.owner);
    let mut stored = Vec::from_iter(after.acls.get(&object).map(|acl| (object, acl)));
    match object {
        Securable::Relation(id) => {
            stored.extend(after.column_acls(id));
            if let Some(owner) = new_owner {
                let sequences = after.sequences_owned_by(id).filter(|sequence| sequence.owner != owner);
                let given =
                    sequences.map(|sequence| Arc::new(Sequence { owner, ..Sequence::clone(sequence) }));
                edits.extend(given.map(|sequence| CatalogEdit::PutSequence(after.id, sequence)));
            }
        }
        Securable::Schema(id) if new.is_none() => {
            let is_here =
                |key: &Securable| matches!(key, Securable::Defaults { schema, .. } if *schema == id);
            stored.extend(after.acls.iter().filter(|(key, _)| is_here(key)).map(|(key, acl)| (*key, acl)));
        }
        _ => {}
    }
    for (key, acl) in stored {
        match (after.protected(key), new_owner) {
            (None, _) => edits.push(put(key, None)),
            (Some(_), Some(owner)) => edits.push(put(key, Some(acl.with_new_owner(old.owner, owner)))),
            (Some(_), None) => {}
        }
    }
}
