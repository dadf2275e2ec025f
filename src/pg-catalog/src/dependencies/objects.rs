//! The objects that a definition can need, by id, and what a change of the catalog makes of them.

use crate::live_columns;
use quiver_base::{ColumnId, IndexId, RecordType, SqlType, TableId};
use quiver_catalog::{Composite, Database, Resolution, Routine, Table, View};
use quiver_types::oids::{self, enum_of, relation_of_row_type, type_of_oid};
use quiver_types::without_modifier;
use std::sync::Arc;

/// An object of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A table, a view, a sequence or an index. The row type of a relation counts as the relation.
    Relation(TableId),
    /// An enum type, a composite type or a domain.
    Type(u32),
    /// A column of a table or a view, or an attribute of the composite type that has this relation oid.
    Column(TableId, ColumnId),
    /// A function.
    Routine(u32),
    /// A text search configuration or dictionary.
    TextSearch(u32),
    /// A collation, a statistics object or an operator.
    InSchema(u32),
    /// The primary key by which a query groups, so that it may also select the other columns of the table.
    Constraint(TableId, u32),
}

impl Object {
    /// The form in which a [`Resolution`] stores the object.
    pub fn stored(self) -> (u8, u32, u32) {
        match self {
            Object::Relation(id) => (0, id.0, 0),
            Object::Type(oid) => (1, oid, 0),
            Object::Column(id, column) => (2, id.0, column.0.into()),
            Object::Routine(oid) => (3, oid, 0),
            Object::TextSearch(oid) => (4, oid, 0),
            Object::Constraint(id, oid) => (5, id.0, oid),
            Object::InSchema(oid) => (6, oid, 0),
        }
    }

    /// The objects that a definition uses.
    pub fn of_resolution(resolution: &Resolution) -> impl Iterator<Item = Object> {
        resolution.objects.iter().filter_map(|&(kind, oid, part)| {
            Some(match kind {
                0 => Object::Relation(TableId(oid)),
                1 => Object::Type(oid),
                2 => Object::Column(TableId(oid), ColumnId(part.try_into().ok()?)),
                3 => Object::Routine(oid),
                4 => Object::TextSearch(oid),
                5 => Object::Constraint(TableId(oid), part),
                6 => Object::InSchema(oid),
                _ => return None,
            })
        })
    }

    /// The relation of a column or a constraint, and any other object itself.
    #[must_use]
    pub fn whole(self) -> Object {
        match self {
            Object::Column(id, _) | Object::Constraint(id, _) => Object::Relation(id),
            other => other,
        }
    }

    /// The object behind the oid of a user-defined type, or of an array of one.
    pub fn of_type(database: &Database, oid: u32) -> Option<Object> {
        match relation_of_row_type(oid) {
            Some((id, _)) if database.composites.contains_key(&oids::row_type(id)) => {
                Some(Object::Type(oids::row_type(id)))
            }
            Some((id, _)) => Some(Object::Relation(TableId(id))),
            None => enum_of(oid).map(|(oid, _)| Object::Type(oid)),
        }
    }

    /// The names of the object's schema and of the object, or `None` if either does not exist. A column or a constraint has its
    /// relation's name in place of a schema.
    pub fn name(self, database: &Database) -> Option<(&str, &str)> {
        let (schema, name) = match self {
            Object::Relation(id) => (database.tables.get(&id).map(|it| (it.schema, &it.name)))
                .or_else(|| database.views.get(&id).map(|it| (it.schema, &it.name)))
                .or_else(|| database.sequences.get(&id).map(|it| (it.schema, &it.name)))
                .or_else(|| database.index(IndexId(id.0)).map(|(it, at)| (it.schema, &it.indexes[at].name)))
                .or_else(|| composite(database, id).map(|it| (it.schema, &it.name)))?,
            Object::Type(oid) => (database.types.get(&oid).map(|it| (it.schema, &it.name)))
                .or_else(|| database.domains.get(&oid).map(|it| (it.schema, &it.name)))
                .or_else(|| database.composites.get(&oid).map(|it| (it.schema, &it.name)))?,
            Object::Column(id, column) => {
                return Some((Object::Relation(id).name(database)?.1, column_of(database, id, column)?.0));
            }
            Object::Constraint(id, oid) => {
                let table = database.tables.get(&id)?;
                return Some((&table.name, &table.constraints.iter().find(|it| it.id == oid)?.name));
            }
            Object::Routine(oid) => database.routines.get(oid).map(|it| (it.schema, &it.name))?,
            Object::TextSearch(oid) => database.text_search.get(oid).map(|it| (it.schema, &it.name))?,
            Object::InSchema(oid) => database.objects.get(&oid).map(|it| (it.schema, &it.name))?,
        };
        Some((&database.schemas.get(&schema)?.name, name))
    }
}

fn composite(database: &Database, relation: TableId) -> Option<&Composite> {
    database.composites.get(&oids::row_type(relation.0)).map(|it| &**it)
}

/// The columns of a table or a view, or the attributes of a composite type, in their order.
pub fn columns(database: &Database, id: TableId) -> Vec<(ColumnId, &str)> {
    if let Some(table) = database.tables.get(&id) {
        return live_columns(table).into_iter().map(|it| (it.id, it.name.as_str())).collect();
    }
    fields(database, id).iter().zip(1..).map(|((name, _), at)| (ColumnId(at), name.as_str())).collect()
}

fn fields(database: &Database, id: TableId) -> &[(String, SqlType)] {
    let of_view = database.views.get(&id).map(|view| view.columns.as_slice());
    of_view.or_else(|| Some(composite(database, id)?.row.fields.as_slice())).unwrap_or_default()
}

fn column_of(database: &Database, id: TableId, column: ColumnId) -> Option<(&str, &SqlType)> {
    let at = usize::from(column.0).checked_sub(1)?;
    match database.tables.get(&id) {
        Some(table) => table.columns.get(at).filter(|it| !it.dropped).map(|it| (it.name.as_str(), &it.ty)),
        None => fields(database, id).get(at).map(|(name, ty)| (name.as_str(), ty)),
    }
}

/// Two versions of a database.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The database as the statement found it.
    pub before: &'a Database,
    /// The database with the statement's edits.
    pub now: &'a Database,
    /// Whether the statement renames an attribute. Attributes have no ids, so a rename looks like a drop and an addition.
    pub renames_attribute: bool,
}

impl Change<'_> {
    /// Whether both versions are the same, as they are for a definition whose table may not be in the catalog yet.
    pub fn is_empty(&self) -> bool {
        std::ptr::eq(self.before, self.now)
    }

    /// The object after the change, or `None` if it has been dropped.
    pub fn successor(&self, object: Object) -> Option<Object> {
        match object {
            _ if self.is_empty() => Some(object),
            Object::Column(id, column) if !self.renames_attribute && composite(self.before, id).is_some() => {
                let (name, _) = column_of(self.before, id, column)?;
                let (moved, _) = columns(self.now, id).into_iter().find(|(_, own)| *own == name)?;
                Some(Object::Column(id, moved))
            }
            _ => object.name(self.now).map(|_| object),
        }
    }

    /// Whether an object is a column that now has another type.
    pub fn is_retyped(&self, object: Object) -> bool {
        let (Object::Column(id, old), Some(Object::Column(_, new))) = (object, self.successor(object)) else {
            return false;
        };
        let declared = |database: &Database, column: ColumnId| {
            let (_, ty) = column_of(database, id, column)?;
            let is_computed = |view: &Arc<View>| view.computed.contains(&(usize::from(column.0) - 1));
            Some(if database.views.get(&id).is_some_and(is_computed) {
                without_modifier(ty)
            } else {
                ty.clone()
            })
        };
        declared(self.before, old)
            .zip(declared(self.now, new))
            .is_some_and(|(old, new)| !is_same_type(&old, &new))
    }
}

/// Whether two types are the same, although the names, labels or attributes of user-defined types may differ.
pub fn is_same_type(one: &SqlType, other: &SqlType) -> bool {
    match (one, other) {
        (SqlType::Array(one), SqlType::Array(other)) => is_same_type(one, other),
        (SqlType::Enum(one), SqlType::Enum(other)) => one.oid == other.oid,
        (SqlType::Record(one), SqlType::Record(other)) if one.oid.is_some() => one.oid == other.oid,
        (SqlType::Record(one), SqlType::Record(other)) => {
            one.fields.len() == other.fields.len()
                && one.fields.iter().zip(&other.fields).all(|((_, one), (_, other))| is_same_type(one, other))
        }
        _ if one.defined_range().is_some() => oids::type_oid(one) == oids::type_oid(other),
        _ => one == other,
    }
}

fn record(oid: Option<u32>, fields: Vec<(String, SqlType)>) -> SqlType {
    SqlType::Record(Box::new(RecordType { oid, fields }))
}

/// The type of a table's rows.
pub fn row_type(table: &Table) -> SqlType {
    record(
        Some(oids::row_type(table.id.0)),
        live_columns(table).iter().map(|it| (it.name.clone(), it.ty.clone())).collect(),
    )
}

/// The table or view whose row type a type is, or is an array of.
pub fn relation_within(database: &Database, ty: &SqlType) -> Option<TableId> {
    match Object::of_type(database, quiver_catalog::row_within(ty)?)? {
        Object::Relation(id) => Some(id),
        _ => None,
    }
}

/// The type of the values of a parameter or a result. `None` for a pseudo-type that has no values of its own, or a dropped type.
pub fn type_of_routine(database: &Database, oid: u32) -> Option<SqlType> {
    let (item, is_array) = if let Some(domain) = database.domains.get(&quiver_catalog::domain_of(oid)) {
        (domain.base.clone(), oid != domain.oid)
    } else if oid == Routine::REFCURSOR {
        (SqlType::Text, false)
    } else if let Some((oid, is_array)) = enum_of(oid) {
        (database.user_type(oid)?, is_array)
    } else if let Some(composite) = database.composites.get(&(oid & !1)) {
        (composite.sql_type(), oid != composite.oid)
    } else if let Some((id, is_array)) = relation_of_row_type(oid) {
        let of_view =
            || Some(record(Some(oids::row_type(id)), database.views.get(&TableId(id))?.columns.clone()));
        (database.tables.get(&TableId(id)).map(|table| row_type(table)).or_else(of_view)?, is_array)
    } else {
        return type_of_oid(oid).filter(|_| oid != Routine::RECORD);
    };
    Some(if is_array { SqlType::Array(Box::new(item)) } else { item })
}
