//! Sums up the edits of a statement, so that only the definitions which they may concern have to be resolved.

use quiver_base::{SqlType, TableId};
use quiver_catalog::{CatalogEdit, Database, Resolution, Table, row_within};
use quiver_pg_catalog::dependencies::{Change, Object};
use quiver_types::oids::row_type;
use std::collections::{BTreeSet, HashSet};

/// What a statement has changed.
#[derive(Debug, Default)]
pub(super) struct Altered {
    /// The objects that have changed.
    pub objects: BTreeSet<Object>,
    /// The names that objects have taken, which may hide or overload others. The names that they have given up count too, because a
    /// leader of an earlier release can make a text mean another object of the same name without updating its edges.
    names: HashSet<String>,
    /// Whether a definition may be concerned whatever it uses.
    concerns_all: bool,
    /// The tables whose own names or columns have changed.
    pub tables: BTreeSet<TableId>,
    /// Whether any object has been dropped.
    pub has_drops: bool,
    /// The extension that has been dropped, as messages name it.
    pub extension: Option<String>,
}

impl Altered {
    pub(super) fn by(edits: &[CatalogEdit], change: &Change<'_>) -> Altered {
        let (mut altered, mut objects) = (Altered::default(), BTreeSet::new());
        for edit in edits {
            objects.extend(match edit {
                CatalogEdit::PutTable(_, it) => Some(Object::Relation(it.id)),
                CatalogEdit::PutView(_, it) => Some(Object::Relation(it.id)),
                CatalogEdit::PutSequence(_, it) => Some(Object::Relation(it.id)),
                CatalogEdit::DropTable(_, id)
                | CatalogEdit::DropView(_, id)
                | CatalogEdit::DropSequence(_, id) => Some(Object::Relation(*id)),
                CatalogEdit::PutType(_, it) => Some(Object::Type(it.ty.oid)),
                CatalogEdit::PutDomain(_, it) => Some(Object::Type(it.oid)),
                CatalogEdit::PutComposite(_, it) => Some(Object::Type(it.oid)),
                CatalogEdit::DropType(_, oid) | CatalogEdit::DropDomain(_, oid) => Some(Object::Type(*oid)),
                CatalogEdit::PutRoutine(_, it) => Some(Object::Routine(it.oid)),
                CatalogEdit::DropRoutine(_, oid) => Some(Object::Routine(*oid)),
                CatalogEdit::PutTextSearch(_, it) => Some(Object::TextSearch(it.oid)),
                CatalogEdit::DropTextSearch(_, oid) => Some(Object::TextSearch(*oid)),
                CatalogEdit::PutSchemaObject(_, it) => Some(Object::InSchema(it.oid)),
                CatalogEdit::DropSchemaObject(_, oid) => Some(Object::InSchema(*oid)),
                other => {
                    altered.add_container(other, change);
                    None
                }
            });
        }
        objects.into_iter().for_each(|object| altered.add(object, change));
        let rows: HashSet<u32> = altered.tables.iter().map(|id| row_type(id.0)).collect();
        altered.add_users_of_rows(&rows, change.before);
        altered
    }

    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty() && !self.concerns_all && !self.has_drops
    }

    /// Whether the meaning of a definition may have changed.
    pub(super) fn concerns(&self, resolution: &Resolution, before: &Database) -> bool {
        let may_be_hidden = |object: Object| {
            object == object.whole() && object.name(before).is_none_or(|(_, name)| self.names.contains(name))
        };
        self.concerns_all
            || resolution.names.iter().any(|name| self.names.contains(name))
            || Object::of_resolution(resolution)
                .any(|it| self.objects.contains(&it.whole()) || may_be_hidden(it))
    }

    /// Adds the edit of a schema or an extension.
    fn add_container(&mut self, edit: &CatalogEdit, Change { before, now, .. }: &Change<'_>) {
        match edit {
            CatalogEdit::PutSchema(_, it) => {
                self.concerns_all |= before.schemas.get(&it.id).is_some_and(|old| old.name != it.name);
            }
            CatalogEdit::DropSchema(..) => self.has_drops = true,
            CatalogEdit::PutExtension(_, name, schema) => {
                self.concerns_all |= before.extensions.get(name).is_some_and(|old| old != schema);
            }
            CatalogEdit::DropExtension(_, name) if !now.extensions.contains_key(name) => {
                (self.concerns_all, self.has_drops) = (true, true);
                self.extension = Some(format!("extension {name}"));
            }
            _ => {}
        }
    }

    fn add(&mut self, object: Object, change: &Change<'_>) {
        let (old, new) = (object.name(change.before), object.name(change.now));
        self.has_drops |= old.is_some() && new.is_none();
        let has_changed = match object {
            // A view of an earlier release finds its relations by their ids, so a new relation cannot take over a name.
            Object::Relation(_) if old.is_none() => return,
            Object::Relation(id) => self.has_relation_changed(id, change),
            Object::Type(oid) => {
                self.concerns_all |= change.now.has_other_members(oid, change.before);
                false
            }
            // A new cast may take the place of any conversion between its types.
            Object::InSchema(oid) => {
                self.concerns_all |= old.is_none() && change.now.casts().any(|(it, _)| it == oid);
                false
            }
            _ => false,
        };
        if has_changed || old != new {
            self.objects.insert(object);
            self.names
                .extend(old.into_iter().chain(new).filter(|_| old != new).map(|(_, name)| name.to_owned()));
            if let Object::Relation(id) = object {
                self.tables.insert(id);
            }
        }
    }

    /// Whether a relation has other columns, or has lost or renamed a key.
    fn has_relation_changed(&mut self, id: TableId, change: &Change<'_>) -> bool {
        let Change { before, now, .. } = change;
        let Some(old) = before.tables.get(&id) else {
            return before.views.get(&id).map(|it| &it.columns) != now.views.get(&id).map(|it| &it.columns);
        };
        for index in &old.indexes {
            let object = Object::Relation(TableId(index.id.0));
            if object.name(before) != object.name(now) {
                self.objects.insert(object);
            }
        }
        let Some(new) = now.tables.get(&id) else { return true };
        // A view may group by a primary key, and ON CONFLICT may name any constraint that has an index.
        let mut has_other_keys = false;
        for key in old.constraints.iter().filter(|it| it.kind.own_index().is_some()) {
            let now = new.constraints.iter().find(|it| it.id == key.id);
            has_other_keys |= now.is_none_or(|now| now.name != key.name);
            self.has_drops |= now.is_none();
        }
        self.has_drops |= old.columns.iter().zip(&new.columns).any(|(old, new)| new.dropped && !old.dropped);
        has_other_keys || !shape(old).eq(shape(new))
    }

    /// Adds the functions and views through which a definition can reach the columns of some row types without naming their relations.
    fn add_users_of_rows(&mut self, rows: &HashSet<u32>, database: &Database) {
        if rows.is_empty() {
            return;
        }
        for routine in database.routines.iter().filter(|it| it.types().any(|ty| rows.contains(&(ty & !1)))) {
            self.objects.insert(Object::Routine(routine.oid));
        }
        let has_row = |(_, ty): &(String, SqlType)| row_within(ty).is_some_and(|oid| rows.contains(&oid));
        for view in database.views.values().filter(|it| it.columns.iter().any(has_row)) {
            self.objects.insert(Object::Relation(view.id));
        }
    }
}

fn shape(table: &Table) -> impl Iterator<Item = (&String, &SqlType, &Option<String>)> {
    table.columns.iter().map(|it| (&it.name, &it.ty, &it.collation))
}
