//! Composite types. As with enums, a column holds a copy of its type's definition, which DDL keeps up to date.

use super::Database;
use quiver_base::{RecordType, SqlType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A type made by CREATE TYPE … AS (…).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Composite {
    /// The type's oid in pg_type. The type of its arrays has the next oid.
    pub oid: u32,
    /// The oid of its row in pg_class.
    pub relation: u32,
    /// The schema's oid.
    pub schema: u32,
    /// The type's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The attributes.
    pub row: RecordType,
    /// The type oids of the attributes that are of a domain or an array of a domain, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<String, u32>,
}

impl Composite {
    /// The type as columns and expressions have it.
    pub fn sql_type(&self) -> SqlType {
        SqlType::Record(Box::new(self.row.clone()))
    }
}

/// The oid of the composite type or row type that a type is, or is an array of.
pub fn row_within(ty: &SqlType) -> Option<u32> {
    if let SqlType::Record(row) = ty.leaf() { row.oid } else { None }
}

impl Database {
    /// A composite type of a schema by name.
    pub fn composite_named(&self, schema: u32, name: &str) -> Option<&Arc<Composite>> {
        self.composites.values().find(|it| it.schema == schema && it.name == name)
    }

    /// A type with the current definitions of all enums and composite types in it.
    pub(super) fn current_type(&self, ty: &SqlType) -> SqlType {
        match ty {
            SqlType::Enum(old) if let Some(found) = self.types.get(&old.oid) => {
                SqlType::Enum(Box::new(found.ty.clone()))
            }
            SqlType::Array(item) => SqlType::Array(Box::new(self.current_type(item))),
            SqlType::Record(old) => {
                let row = old.oid.and_then(|oid| self.composites.get(&oid)).map_or(&**old, |it| &it.row);
                let fields =
                    row.fields.iter().map(|(name, ty)| (name.clone(), self.current_type(ty))).collect();
                SqlType::Record(Box::new(RecordType { oid: old.oid, fields }))
            }
            other => other
                .defined_range()
                .and_then(|(oid, _)| self.user_type(oid))
                .unwrap_or_else(|| other.clone()),
        }
    }
}
