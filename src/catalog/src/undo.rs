//! Inverts the edits of the objects in a database. Roles, models, subscriptions and the properties of databases have no past.

use super::{Catalog, CatalogEdit};
use quiver_base::DatabaseId;

impl CatalogEdit {
    /// The database whose contents the edit changes, and an edit that gives the object the state that it has in `before`.
    pub(super) fn inverse(&self, before: &Catalog) -> Option<(DatabaseId, CatalogEdit)> {
        use CatalogEdit as Edit;
        let id = match self {
            Edit::PutComment(id, ..) => *id,
            edit => edit.object()?.inside()?,
        };
        let old = before.databases.get(&id)?;
        let schema = |oid| {
            old.schemas.get(&oid).map_or(Edit::DropSchema(id, oid), |it| Edit::PutSchema(id, it.clone()))
        };
        let table =
            |oid| old.tables.get(&oid).map_or(Edit::DropTable(id, oid), |it| Edit::PutTable(id, it.clone()));
        let view =
            |oid| old.views.get(&oid).map_or(Edit::DropView(id, oid), |it| Edit::PutView(id, it.clone()));
        let sequence = |oid| {
            old.sequences
                .get(&oid)
                .map_or(Edit::DropSequence(id, oid), |it| Edit::PutSequence(id, it.clone()))
        };
        let domain = |oid| {
            old.domains.get(&oid).map_or(Edit::DropDomain(id, oid), |it| Edit::PutDomain(id, it.clone()))
        };
        let routine = |oid| {
            old.routines.get(oid).map_or(Edit::DropRoutine(id, oid), |it| Edit::PutRoutine(id, it.clone()))
        };
        let object = |oid| {
            old.objects
                .get(&oid)
                .map_or(Edit::DropSchemaObject(id, oid), |it| Edit::PutSchemaObject(id, it.clone()))
        };
        let text_search = |oid| {
            old.text_search
                .0
                .get(&oid)
                .map_or(Edit::DropTextSearch(id, oid), |it| Edit::PutTextSearch(id, it.clone()))
        };
        let user_type = |oid| match (old.types.get(&oid), old.composites.get(&oid)) {
            (Some(it), _) => Edit::PutType(id, it.clone()),
            (_, Some(it)) => Edit::PutComposite(id, it.clone()),
            (None, None) => Edit::DropType(id, oid),
        };
        let inverse = match self {
            Edit::PutSchema(_, it) => schema(it.id),
            Edit::DropSchema(_, oid) => schema(*oid),
            Edit::PutTable(_, it) => table(it.id),
            Edit::DropTable(_, oid) => table(*oid),
            Edit::PutView(_, it) => view(it.id),
            Edit::DropView(_, oid) => view(*oid),
            Edit::PutSequence(_, it) => sequence(it.id),
            Edit::DropSequence(_, oid) => sequence(*oid),
            Edit::RestartSequence(_, oid, _) => {
                Edit::RestartSequence(id, *oid, old.sequences.get(oid)?.position())
            }
            Edit::PutDomain(_, it) => domain(it.oid),
            Edit::DropDomain(_, oid) => domain(*oid),
            Edit::PutRoutine(_, it) => routine(it.oid),
            Edit::DropRoutine(_, oid) => routine(*oid),
            Edit::PutSchemaObject(_, it) => object(it.oid),
            Edit::DropSchemaObject(_, oid) => object(*oid),
            Edit::PutTextSearch(_, it) => text_search(it.oid),
            Edit::DropTextSearch(_, oid) => text_search(*oid),
            Edit::PutType(_, it) => user_type(it.ty.oid),
            Edit::PutComposite(_, it) => user_type(it.oid),
            Edit::DropType(_, oid) => user_type(*oid),
            Edit::PutExtension(_, name, _) | Edit::DropExtension(_, name) => match old.extensions.get(name) {
                Some(schema) => Edit::PutExtension(id, name.clone(), *schema),
                None => Edit::DropExtension(id, name.clone()),
            },
            Edit::PutComment(_, key, _) => Edit::PutComment(id, *key, old.comments.get(key).cloned()),
            // Built-in objects keep their current privileges.
            Edit::PutAcl(_, key, _) => {
                old.protected(*key).map(|_| Edit::PutAcl(id, *key, old.acls.get(key).cloned()))?
            }
            Edit::PutDatabase(_)
            | Edit::DropDatabase(_)
            | Edit::PutExternal(..)
            | Edit::DropExternal(..)
            | Edit::PutRole(_)
            | Edit::DropRole(_)
            | Edit::RaiseCounters { .. } => return None,
        };
        Some((id, inverse))
    }
}
