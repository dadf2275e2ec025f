//! The row types of tables and views as the types of columns, attributes and domains.
//!
//! Such an object holds a copy of the row type. Storage matches fields by position and reads missing ones as NULL, so the copy can follow
//! a renamed or an added column. Any other change of the relation's columns is refused while an object is declared with its row type.

use super::composites::{check_size, holds};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType, TableId};
use quiver_catalog::{CatalogEdit, CatalogObject, Column, Database, Securable, TEMPORARY_SCHEMA};
use quiver_pg_catalog::dependencies::{Object, is_same_type, relation_within, type_of_routine};
use quiver_pg_catalog::live_columns;
use quiver_types::catalog::Collation;
use quiver_types::oids::row_type;
use std::collections::{BTreeMap, BTreeSet};

/// The old and the new definition of each row type in which a statement has only renamed or added fields, by its oid.
pub(super) struct ExtendedRows(BTreeMap<u32, [RecordType; 2]>);

impl ExtendedRows {
    /// `before` is the database as the statement found it.
    pub(super) fn of(ctx: &StatementContext<'_>, before: &Database) -> Result<ExtendedRows> {
        let (now, mut rows) = (ctx.txn.database(), BTreeMap::new());
        for (id, [old, new]) in altered_rows(ctx, before) {
            let oid = row_type(id.0);
            if new.fields.iter().any(|(_, ty)| holds(ty, oid)) {
                let message = format!("composite type {} cannot be made a member of itself", name(&now, id));
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            if old != new && keeps_values(before, &now, id, [&old, &new]) {
                rows.insert(oid, [old, new]);
            }
        }
        Ok(ExtendedRows(rows))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A type with the new definitions, or `None` if it has none of the old ones. A copy that was already out of date stays as it is.
    pub(super) fn renewed(&self, ty: &SqlType) -> Option<SqlType> {
        let row = match ty {
            SqlType::Array(item) => return Some(SqlType::Array(Box::new(self.renewed(item)?))),
            SqlType::MultiArray(item) => return Some(SqlType::MultiArray(Box::new(self.renewed(item)?))),
            SqlType::Record(row) if !self.is_empty() => &**row,
            _ => return None,
        };
        let definitions = row.oid.and_then(|oid| self.0.get(&oid)).filter(|[old, _]| old == row);
        let mut renewed = definitions.map_or(row, |[_, new]| new).clone();
        for ((_, field), (_, old)) in renewed.fields.iter_mut().zip(&row.fields) {
            if let Some(new) = self.renewed(old) {
                *field = new;
            }
        }
        (renewed != *row).then(|| SqlType::Record(Box::new(renewed)))
    }
}

/// Refuses a statement that has changed a row type in a way that its users cannot follow, and locks the relations whose row types have new
/// users. It runs after CASCADE, which may drop the users or the columns.
pub(in crate::ddl) async fn check(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    for (id, [old, new]) in altered_rows(ctx, before) {
        if keeps_values(before, &now, id, [&old, &new]) && !has_gained_value(before, &now, id) {
            if old != new && first_user(&now, id).is_some() {
                check_usable(&now, id)?;
            }
        } else if let Some(user) = first_user(&now, id) {
            let kind = if now.tables.contains_key(&id) { "table" } else { "view" };
            let message =
                format!("cannot alter {kind} \"{}\" because {user} uses its row type", name(&now, id));
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    let mut used = BTreeSet::new();
    for edit in ctx.txn.statement_edits() {
        let Some((schema, relations)) = declared_relations(&now, edit) else { continue };
        let earlier = declared_relations(before, edit).unwrap_or_default().1;
        for id in relations.difference(&earlier) {
            check_usable(&now, *id)?;
            if !now.is_temporary(Securable::Relation(*id)) {
                used.insert(CatalogObject::Relation(now.id, *id));
            } else if schema != TEMPORARY_SCHEMA {
                return Err(Error::unsupported("a permanent object that depends on a temporary one"));
            }
        }
    }
    ctx.txn.lock_used_objects(used).await
}

fn row_of(database: &Database, id: TableId) -> Option<RecordType> {
    match type_of_routine(database, row_type(id.0))? {
        SqlType::Record(row) => Some(*row),
        _ => None,
    }
}

fn name(database: &Database, id: TableId) -> &str {
    Object::Relation(id).name(database).map_or("", |(_, name)| name)
}

/// The existing tables and views that a statement has stored again, with their row types before and after it.
fn altered_rows(ctx: &StatementContext<'_>, before: &Database) -> BTreeMap<TableId, [RecordType; 2]> {
    let now = ctx.txn.database();
    let altered = ctx.txn.statement_edits().iter().filter_map(|edit| match edit {
        CatalogEdit::PutTable(_, table) => Some(table.id),
        CatalogEdit::PutView(_, view) => Some(view.id),
        _ => None,
    });
    altered.filter_map(|id| Some((id, [row_of(before, id)?, row_of(&now, id)?]))).collect()
}

/// Whether the stored values of a relation's old row type are right as values of the new one.
fn keeps_values(before: &Database, now: &Database, id: TableId, [old, new]: [&RecordType; 2]) -> bool {
    let keeps_fields = old.fields.len() <= new.fields.len()
        && old.fields.iter().zip(&new.fields).all(|((_, old), (_, new))| is_same_type(old, new));
    let keeps_columns = before.tables.get(&id).zip(now.tables.get(&id)).is_none_or(|(old, new)| {
        old.columns.iter().zip(&new.columns).all(|(old, new)| {
            (old.dropped, old.domain, &old.collation) == (new.dropped, new.domain, &new.collation)
        })
    });
    // The text of a default lists the old fields.
    let is_in_default = || {
        let columns = now.tables.values().flat_map(|table| &table.columns).filter(|it| has_value(it));
        let domains = now.domains.values().filter(|it| it.default.is_some());
        columns.map(|it| &it.ty).chain(domains.map(|it| &it.base)).any(|ty| holds(ty, row_type(id.0)))
    };
    keeps_fields && keeps_columns && (old.fields.len() == new.fields.len() || !is_in_default())
}

/// Whether a table has a new column whose value in existing rows is not NULL. The stored values of its row type would not get that value.
fn has_gained_value(before: &Database, now: &Database, id: TableId) -> bool {
    let tables = before.tables.get(&id).zip(now.tables.get(&id));
    tables.is_some_and(|(old, new)| new.columns.iter().skip(old.columns.len()).any(has_value))
}

fn has_value(column: &Column) -> bool {
    !column.dropped && (column.default.is_some() || column.generated.is_some() || column.identity.is_some())
}

/// The name of an object that is declared with the row type of a relation.
fn first_user(database: &Database, id: TableId) -> Option<String> {
    let is_user = |ty: &SqlType| holds(ty, row_type(id.0));
    let column = database.tables.values().find_map(|table| {
        let mut declared = table.columns.iter().filter(|it| !it.dropped && it.declares_row_type);
        Some((&table.name, &declared.find(|it| is_user(&it.ty))?.name))
    });
    let attribute = || {
        let mut composites = database.composites.values();
        composites.find_map(|it| Some((&it.name, &it.row.fields.iter().find(|(_, ty)| is_user(ty))?.0)))
    };
    match column.or_else(attribute) {
        Some((owner, name)) => Some(format!("column \"{owner}.{name}\"")),
        None => database.domains.values().find(|it| is_user(&it.base)).map(|it| format!("type {}", it.name)),
    }
}

/// The schema of the object that an edit stores, and the relations with whose row types that object is declared in a database.
fn declared_relations(database: &Database, edit: &CatalogEdit) -> Option<(u32, BTreeSet<TableId>)> {
    let (schema, types): (u32, Vec<&SqlType>) = match edit {
        CatalogEdit::PutTable(_, table) => {
            let table = database.tables.get(&table.id)?;
            let declared = table.columns.iter().filter(|it| !it.dropped && it.declares_row_type);
            (table.schema, declared.map(|it| &it.ty).collect())
        }
        CatalogEdit::PutComposite(_, composite) => {
            let composite = database.composites.get(&composite.oid)?;
            (composite.schema, composite.row.fields.iter().map(|(_, ty)| ty).collect())
        }
        CatalogEdit::PutDomain(_, domain) => {
            database.domains.get(&domain.oid).map(|domain| (domain.schema, vec![&domain.base]))?
        }
        _ => return None,
    };
    Some((schema, types.into_iter().filter_map(|ty| relation_within(database, ty)).collect()))
}

/// Refuses a row type that is too large to be stored, or that has more than the types of its fields. Their domains would not be checked,
/// and their collations would not be used.
fn check_usable(database: &Database, id: TableId) -> Result<()> {
    let Some(row) = row_of(database, id) else { return Ok(()) };
    let columns = database.tables.get(&id).map(|table| live_columns(table)).unwrap_or_default();
    let view = database.views.get(&id);
    let has_domain = columns.iter().any(|it| it.domain.is_some())
        || view.is_some_and(|view| !view.domains.is_empty())
        || row.fields.iter().any(|(_, ty)| !database.inner_domains(ty, None).is_empty());
    let of_view = view.into_iter().flat_map(|view| &view.collations).map(|(_, stored)| stored);
    let mut collations = columns.iter().filter_map(|it| it.collation.as_ref()).chain(of_view);
    let part = match has_domain {
        true => "a domain",
        false if collations.any(|it| Collation::stored(it).is_some_and(|it| it.language_tag().is_some())) => {
            "the collation of a language"
        }
        false => return check_size(&row),
    };
    Err(Error::unsupported(format!(
        "a column of the row type {}, which contains {part},",
        name(database, id)
    )))
}
