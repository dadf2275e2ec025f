//! Tells temporary objects from permanent ones. The temporary schema exists only in the catalogs that one session sees, so it has
//! the same oid and name in all sessions.

use super::{CatalogEdit, Database, Securable, Table};
use quiver_base::{Error, Result, SqlState, SqlType, TableId};

/// The oid of the temporary schema.
pub const TEMPORARY_SCHEMA: u32 = super::FIRST_USER_OID - 1;
/// The name of the temporary schema. A search path has it under this name if the setting does not list it.
pub const TEMPORARY_SCHEMA_NAME: &str = "pg_temp_1";
/// The name by which statements refer to the temporary schema.
pub const TEMPORARY_ALIAS: &str = "pg_temp";

impl Table {
    /// Whether the table belongs to one session.
    pub fn is_temporary(&self) -> bool {
        self.schema == TEMPORARY_SCHEMA
    }
}

impl Database {
    /// Whether the session that sees this database has a temporary schema.
    pub fn has_temporary_schema(&self) -> bool {
        self.schemas.contains_key(&TEMPORARY_SCHEMA)
    }

    /// Whether an object exists and is the temporary schema or lies in it.
    pub fn is_temporary(&self, object: Securable) -> bool {
        match object {
            Securable::Schema(schema) | Securable::Defaults { schema, .. } => schema == TEMPORARY_SCHEMA,
            _ => self.protected(object.whole()).is_some_and(|it| it.schema == Some(TEMPORARY_SCHEMA)),
        }
    }

    /// Whether anything temporary that can have a comment has this oid.
    fn is_temporary_oid(&self, oid: u32) -> bool {
        let has_part = |table: &Table| {
            table.triggers.iter().any(|it| it.oid == oid)
                || table.row_security.policies.iter().any(|it| it.id == oid)
        };
        let objects = [
            Securable::Relation(TableId(oid)),
            Securable::Type(oid),
            Securable::Function(oid),
            Securable::Schema(oid),
        ];
        objects.into_iter().any(|it| self.is_temporary(it))
            || self.table_with_part(oid).is_some_and(|it| it.is_temporary())
            || self.tables.values().any(|it| it.is_temporary() && has_part(it))
    }

    /// A temporary table after other sessions, which cannot see it, have extended its types or dropped the functions of its
    /// triggers. `None` if they have not.
    pub fn renewed_temporary_table(&self, table: &Table) -> Option<Table> {
        let mut renewed = table.clone();
        for column in &mut renewed.columns {
            let is_usable = |new: &SqlType| super::enum_within(new).is_some() || extends(new, &column.ty);
            if let Some(ty) = self.renewed_type(&column.ty).filter(is_usable) {
                column.ty = ty;
            }
        }
        renewed
            .triggers
            .retain(|it| it.function < super::FIRST_USER_OID || self.routines.get(it.function).is_some());
        (renewed.columns != table.columns || renewed.triggers != table.triggers).then_some(renewed)
    }

    /// Refuses a table that is linked to a table of the other kind.
    fn check_links(&self, table: &Table) -> Result<()> {
        let differs = |other: TableId| {
            self.tables.get(&other).is_some_and(|it| it.is_temporary() != table.is_temporary())
        };
        let (own, other) =
            if table.is_temporary() { ("temporary", "permanent") } else { ("permanent", "temporary") };
        if table.foreign_keys().any(|(_, key)| differs(key.table)) {
            let message = format!("constraints on {own} tables may reference only {own} tables");
            return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let is_emptied = |table: &Table| table.option(crate::ON_COMMIT_OPTION).is_some_and(|it| it != "drop");
        let mut parents = table.foreign_keys().filter_map(|(_, key)| self.tables.get(&key.table));
        if table.option(crate::ON_COMMIT_OPTION).is_none() && parents.any(|it| is_emptied(it)) {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "unsupported ON COMMIT and foreign key combination",
            ));
        }
        if table.partition_of.as_ref().is_some_and(|it| differs(it.parent)) {
            let message = format!("cannot make a {own} relation a partition of a {other} relation");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let mut read =
            table.row_security.policies.iter().flat_map(|it| it.conditions()).flat_map(|it| &it.reads);
        if !table.is_temporary() && read.any(|(id, _)| self.is_temporary(Securable::Relation(*id))) {
            return Err(Error::unsupported("a policy of a permanent table that reads a temporary relation"));
        }
        Ok(())
    }
}

/// Whether the stored values of a type keep their meaning under a new definition.
fn extends(new: &SqlType, old: &SqlType) -> bool {
    match (new, old) {
        (SqlType::Array(new), SqlType::Array(old)) => extends(new, old),
        (SqlType::Enum(new), SqlType::Enum(old)) => new.oid == old.oid,
        (SqlType::Record(new), SqlType::Record(old)) => {
            new.fields.len() >= old.fields.len()
                && new
                    .fields
                    .iter()
                    .zip(&old.fields)
                    .all(|(new, old)| new.0 == old.0 && extends(&new.1, &old.1))
        }
        _ if let Some((oid, _)) = new.defined_range() => {
            super::enum_within(old) == Some(oid) && !old.is_array()
        }
        _ => new == old,
    }
}

impl CatalogEdit {
    /// Whether the edit concerns a temporary object. It fails for an edit that would mix the two kinds of objects.
    pub fn is_temporary(&self, before: &Database, after: &Database) -> Result<bool> {
        let in_either = |test: &dyn Fn(&Database) -> bool| Ok(test(before) || test(after));
        match self {
            CatalogEdit::PutComment(_, (_, oid, _), _) => return in_either(&|it| it.is_temporary_oid(*oid)),
            CatalogEdit::PutAcl(_, object, _) => return in_either(&|it| it.is_temporary(*object)),
            CatalogEdit::PutTable(_, table) => after.check_links(table)?,
            CatalogEdit::PutExtension(_, _, TEMPORARY_SCHEMA) => {
                return Err(Error::unsupported("an extension in the temporary schema"));
            }
            CatalogEdit::PutSchema(_, it)
                if it.id == TEMPORARY_SCHEMA && it.name != TEMPORARY_SCHEMA_NAME =>
            {
                return Err(Error::unsupported("renaming the temporary schema"));
            }
            _ => {}
        }
        let Some((_, object)) = self.securable() else { return Ok(false) };
        let (was, is) = (before.is_temporary(object), after.is_temporary(object));
        if was != is && before.protected(object).and(after.protected(object)).is_some() {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot move objects into or out of temporary schemas",
            ));
        }
        Ok(was || is)
    }
}
