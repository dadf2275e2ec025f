//! Compares the columns of two versions of a table, for the rows that a transaction holds across a change of that table.

use crate::{Column, Table};
use quiver_base::SqlType;

impl Table {
    /// Whether the rows of another version of this table have the same columns and types, whatever their names and labels.
    pub fn has_layout_of(&self, other: &Table) -> bool {
        let is_alike = |(own, other): (&Column, &Column)| {
            let has_type = match (&own.ty, &other.ty) {
                (SqlType::Enum(own), SqlType::Enum(other)) => own.oid == other.oid,
                (own, other) => own == other,
            };
            has_type && own.id == other.id && own.dropped == other.dropped
        };
        self.columns.len() == other.columns.len() && self.columns.iter().zip(&other.columns).all(is_alike)
    }
}
