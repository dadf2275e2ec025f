//! Types that statements made. Columns hold theirs with its labels, so that no reader has to look it up: who changes a type changes them.

use super::{Database, Table, View};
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

/// Puts a changed enum type in the place of itself.
fn renew(ty: &mut SqlType, changed: &EnumType) {
    match ty {
        SqlType::Enum(it) if it.oid == changed.oid => **it = changed.clone(),
        SqlType::Array(item) => renew(item, changed),
        _ => {}
    }
}

impl Database {
    /// A type with the current labels of its enums and attributes of its composite types; `None` if nothing has changed.
    pub fn renewed_type(&self, ty: &SqlType) -> Option<SqlType> {
        let is_defined = matches!(ty.leaf(), SqlType::Enum(_) | SqlType::Record(_));
        is_defined.then(|| self.current_type(ty)).filter(|renewed| renewed != ty)
    }
}

impl Table {
    /// Whether a live column is of an enum type, or of arrays of it.
    pub fn has_type(&self, oid: u32) -> bool {
        self.columns.iter().any(|column| !column.dropped && enum_within(&column.ty) == Some(oid))
    }

    /// Puts a changed enum type in the place of itself.
    pub fn renew_type(&mut self, changed: &EnumType) {
        self.columns.iter_mut().for_each(|column| renew(&mut column.ty, changed));
        for index in &mut self.indexes {
            let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
            keys.for_each(|text| renew(&mut text.ty, changed));
        }
    }

    /// The expressions over its rows that it keeps as text; with those of generated columns the type that they are given.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = (&mut String, Option<&SqlType>)> {
        let generated =
            self.columns.iter_mut().filter_map(|column| Some((column.generated.as_mut()?, Some(&column.ty))));
        let checks = self.constraints.iter_mut().filter_map(|constraint| match &mut constraint.kind {
            super::ConstraintKind::Check { sql, .. } => Some(sql),
            _ => None,
        });
        let indexed = self.indexes.iter_mut().flat_map(|index| {
            let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
            keys.chain(&mut index.predicate).map(|text| &mut text.sql)
        });
        let expiration = self.options.iter_mut().filter(|(name, _)| name == crate::EXPIRATION_OPTION);
        let keys = self.partitioning.iter_mut().flat_map(|it| &mut it.keys);
        let indexed = indexed.chain(keys.filter_map(|key| Some(&mut key.expression.as_mut()?.sql)));
        checks.chain(expiration.map(|(_, sql)| sql)).chain(indexed).map(|sql| (sql, None)).chain(generated)
    }
}

impl View {
    /// Whether a column is of an enum type, or of arrays of it.
    pub fn has_type(&self, oid: u32) -> bool {
        self.columns.iter().any(|(_, ty)| enum_within(ty) == Some(oid))
    }

    /// Puts a changed enum type in the place of itself.
    pub fn renew_type(&mut self, changed: &EnumType) {
        self.columns.iter_mut().for_each(|(_, ty)| renew(ty, changed));
    }
}
