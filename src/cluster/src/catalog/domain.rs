//! Domains: types that confine the values of another one. A column has the type beneath, which is what queries compute with, and says
//! which domain its values are of.

use quiver_base::SqlType;
use serde::{Deserialize, Serialize};

/// A domain in a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// The domain's oid in pg_type.
    pub oid: u32,
    /// The schema's oid.
    pub schema: u32,
    /// The domain's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The type beneath, with its modifier.
    pub base: SqlType,
    /// NOT NULL.
    pub not_null: bool,
    /// DEFAULT, for columns that have none of their own: SQL text.
    pub default: Option<String>,
    /// CHECK.
    pub checks: Vec<DomainCheck>,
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
}
