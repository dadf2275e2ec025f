//! Domains: types that constrain the values of another type. A column stores the base type, which queries compute with, and
//! records its domain separately.

use quiver_base::SqlType;
use serde::{Deserialize, Serialize};

/// A domain in a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// The domain's oid in pg_type. The type of its arrays has the next oid.
    pub oid: u32,
    /// The schema's oid.
    pub schema: u32,
    /// The domain's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The base type, with its modifier.
    #[serde(flatten, with = "base_type")]
    pub base: SqlType,
    /// The domain or the array of a domain over which it is defined. Its values satisfy the constraints of that type too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<u32>,
    /// NOT NULL.
    pub not_null: bool,
    /// The SQL text of DEFAULT, which applies to columns without a default of their own.
    pub default: Option<String>,
    /// CHECK.
    pub checks: Vec<DomainCheck>,
    /// COLLATE, in the form in which a column stores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
    /// The routines that its stored expressions call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<super::RoutineCall>,
    /// The objects that its definitions use.
    #[serde(default)]
    pub resolved: super::Resolutions,
}

/// The oid of a domain, given its own or that of its arrays.
pub fn domain_of(declared: u32) -> u32 {
    declared & !1
}

impl crate::Database {
    /// The domains of the items and attributes of a type, at any depth. `declared` is its oid if it is a domain or an array of
    /// one.
    pub fn inner_domains(&self, ty: &SqlType, declared: Option<u32>) -> Vec<u32> {
        let all = |ty: &SqlType, declared: Option<u32>| {
            self.domain_chain(declared).map(|it| it.oid).chain(self.inner_domains(ty, declared))
        };
        match ty {
            _ if self.domains.is_empty() => Vec::new(),
            _ if ty.is_array() => all(ty.leaf(), self.item_domain(declared)).collect(),
            SqlType::Record(row) if let Some(it) = row.oid.and_then(|oid| self.composites.get(&oid)) => {
                it.row.fields.iter().flat_map(|(name, ty)| all(ty, it.domains.get(name).copied())).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The domain of the items, if a type is an array of a domain, or a domain over such an array.
    pub fn item_domain(&self, declared: Option<u32>) -> Option<u32> {
        let array = self.domain_chain(declared).last().map_or(declared, |it| it.parent)?;
        Some(domain_of(array))
    }

    /// A domain and the domains over which it is defined, from the outermost one.
    pub fn domain_chain(&self, oid: Option<u32>) -> impl Iterator<Item = &std::sync::Arc<Domain>> {
        let get = |oid: Option<u32>| self.domains.get(&oid?);
        std::iter::successors(get(oid), move |it| get(it.parent))
    }
}

/// A condition of a domain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainCheck {
    /// The check constraint's oid.
    pub id: u32,
    /// The check constraint's name.
    pub name: String,
    /// SQL text over VALUE.
    pub sql: String,
    /// NOT VALID: values that were stored before the condition may violate it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

/// Stores a domain's type. The serialised form of a type leaves out the precision of seconds and the fields of an interval, so a
/// type that has them is also stored as text. Older nodes ignore that key, and with it the modifier, as they always have.
mod base_type {
    use quiver_base::SqlType;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Keys {
        base: SqlType,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        base_text: Option<String>,
    }

    pub(super) fn serialize<S: Serializer>(base: &SqlType, serializer: S) -> Result<S::Ok, S::Error> {
        let has_modifier = base.leaf().has_time_modifier();
        Keys { base: base.clone(), base_text: has_modifier.then(|| base.metadata()) }.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SqlType, D::Error> {
        let Keys { base, base_text } = Keys::deserialize(deserializer)?;
        Ok(base_text.as_deref().and_then(SqlType::parse).unwrap_or(base))
    }
}
