//! Sums up the edits of a statement, so that only the definitions which they may concern have to be resolved.

use quiver_base::{SqlType, TableId};
use quiver_catalog::{CatalogEdit, Database, Table, row_within};
use quiver_pg_catalog::dependencies::{Change, Object};
use quiver_types::oids::row_type;
use std::collections::{BTreeSet, HashSet};

/// What a statement has changed.
#[derive(Debug, Default)]
pub(super) struct Altered {
    /// A word of the name of each changed object. A definition that has none of these words keeps its meaning.
    words: HashSet<String>,
    /// Whether a definition may be concerned whatever its words are.
    concerns_all: bool,
    /// The tables whose own names or columns have changed.
    pub tables: BTreeSet<TableId>,
    /// Whether any object has been dropped.
    pub has_drops: bool,
    /// The extension that has been dropped, as messages name it.
    pub extension: Option<String>,
}

/// The words of a name or of a definition.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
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
        self.words.is_empty() && !self.concerns_all && !self.has_drops
    }

    /// Whether the meaning of a text may have changed.
    pub(super) fn concerns(&self, sql: &str) -> bool {
        self.concerns_all || words(&sql.to_lowercase()).any(|word| self.words.contains(word))
    }

    fn add_name(&mut self, name: &str) {
        match words(&name.to_lowercase()).next() {
            Some(word) => drop(self.words.insert(word.to_owned())),
            None => self.concerns_all = true,
        }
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
                self.concerns_all |= has_other_members(oid, change);
                false
            }
            _ => false,
        };
        if has_changed || old != new {
            old.into_iter().chain(new).for_each(|(_, name)| self.add_name(name));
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
                self.add_name(&index.name);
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
            self.add_name(&routine.name);
        }
        let has_row = |(_, ty): &(String, SqlType)| row_within(ty).is_some_and(|oid| rows.contains(&oid));
        for view in database.views.values().filter(|it| it.columns.iter().any(has_row)) {
            self.add_name(&view.name);
        }
    }
}

fn shape(table: &Table) -> impl Iterator<Item = (&String, &SqlType, &Option<String>)> {
    table.columns.iter().map(|it| (&it.name, &it.ty, &it.collation))
}

/// Whether a type has lost a label or has other attributes. A definition can use these without naming the type.
fn has_other_members(oid: u32, Change { before, now, .. }: &Change<'_>) -> bool {
    let enums = before.types.get(&oid).zip(now.types.get(&oid));
    let composites = before.composites.get(&oid).zip(now.composites.get(&oid));
    enums.is_some_and(|(old, new)| old.ty.labels.iter().any(|it| new.ty.value(&it.name).is_none()))
        || composites.is_some_and(|(old, new)| old.row != new.row)
}
