//! Types that statements made. Columns hold theirs with its labels, so that no reader has to look it up: who changes a type changes them.

use super::Database;
use quiver_base::{EnumType, SqlType};
use serde::{Deserialize, Serialize};

/// A type in a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserType {
    /// The schema's oid.
    pub schema: u32,
    /// The type's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// What columns and expressions have.
    pub ty: EnumType,
}

/// The oid of the enum type that a type is or is made of.
pub fn enum_within(ty: &SqlType) -> Option<u32> {
    match ty {
        SqlType::Enum(it) => Some(it.oid),
        SqlType::Array(item) => enum_within(item),
        _ => None,
    }
}

impl Database {
    /// A type with the current labels of its enums and attributes of its composite types; `None` if nothing has changed.
    pub fn renewed_type(&self, ty: &SqlType) -> Option<SqlType> {
        let is_defined = matches!(ty.leaf(), SqlType::Enum(_) | SqlType::Record(_));
        is_defined.then(|| self.current_type(ty)).filter(|renewed| renewed != ty)
    }
}
