//! User-defined types. A column holds a copy of its type with the labels, so readers need no lookup. Changing a type must
//! therefore update its columns.

use super::Database;
use quiver_base::ranges::DefinedRange;
use quiver_base::{EnumType, SqlType};
use serde::{Deserialize, Serialize};

/// An enum type, a range type or a multirange type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserType {
    /// The schema's oid.
    pub schema: u32,
    /// The type's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The oid, the spelled name, and the labels of an enum.
    pub ty: EnumType,
    /// Set for a range type and for its multirange type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<RangeOptions>,
}

/// The options of a range type that do not affect its values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeOptions {
    /// A collation that orders by bytes, other than `default`.
    pub collation: Option<String>,
    /// The oid of the function in `subtype_diff`.
    pub difference: Option<u32>,
}

/// The oid of the [`UserType`] that a type is, or is an array of.
pub fn enum_within(ty: &SqlType) -> Option<u32> {
    match ty {
        SqlType::Enum(it) => Some(it.oid),
        SqlType::Array(item) => enum_within(item),
        _ => ty.defined_range().map(|(oid, _)| oid),
    }
}

impl Database {
    /// A [`UserType`] as columns and expressions have it.
    pub fn user_type(&self, oid: u32) -> Option<SqlType> {
        let own = &self.types.get(&oid)?.ty;
        let Some(pair) = DefinedRange::pair(oid) else { return Some(SqlType::Enum(Box::new(own.clone()))) };
        DefinedRange::sql_type(
            oid,
            pair.map(|oid| self.types.get(&oid).map_or(own, |it| &it.ty).name.clone()),
        )
    }

    /// A type with the current labels of its enums and attributes of its composite types; `None` if nothing has changed.
    pub fn renewed_type(&self, ty: &SqlType) -> Option<SqlType> {
        let is_defined = enum_within(ty).is_some() || matches!(ty.leaf(), SqlType::Record(_));
        is_defined.then(|| self.current_type(ty)).filter(|renewed| renewed != ty)
    }

    /// Whether a type has lost a label or has other attributes than it had `before`. A definition can use these without naming
    /// the type.
    pub fn has_other_members(&self, oid: u32, before: &Self) -> bool {
        let enums = before.types.get(&oid).zip(self.types.get(&oid));
        let composites = before.composites.get(&oid).zip(self.composites.get(&oid));
        enums.is_some_and(|(old, new)| old.ty.labels.iter().any(|it| new.ty.value(&it.name).is_none()))
            || composites.is_some_and(|(old, new)| old.row != new.row)
    }
}
