//! Serializes a type for the catalog. A type without a precision of seconds has the form that version 0.1.0 wrote.

use crate::{IntervalModifier, SqlType};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    /// Nodes that do not know the fields of intervals read this as `Rounded`, and ignore the fields as they always have.
    WithFields {
        rounded: SqlType,
        precision: u8,
        modifier: IntervalModifier,
    },
    Rounded {
        rounded: SqlType,
        precision: u8,
    },
    /// An array whose items have a precision or fields, in the form of [`SqlType::metadata`].
    Array {
        array: String,
    },
    Plain(SqlType),
}

/// Serializes a type, including its precision and interval fields.
///
/// # Errors
/// Returns any error of the serializer.
pub fn serialize<S: Serializer>(ty: &SqlType, serializer: S) -> Result<S::Ok, S::Error> {
    let stored = match (ty, ty.precision()) {
        (SqlType::Interval(Some(modifier)), precision) if modifier.fields.is_some() => {
            Stored::WithFields { rounded: ty.clone(), precision: precision.unwrap_or(6), modifier: *modifier }
        }
        _ if ty.is_array() && ty.leaf().has_time_modifier() => Stored::Array { array: ty.metadata() },
        (_, Some(precision)) => Stored::Rounded { rounded: ty.clone(), precision },
        (_, None) => Stored::Plain(ty.clone()),
    };
    stored.serialize(serializer)
}

/// Deserializes a type, including its precision and interval fields.
///
/// # Errors
/// Returns any error of the deserializer, or an error if an array's type is unknown.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SqlType, D::Error> {
    Ok(match Stored::deserialize(deserializer)? {
        Stored::WithFields { modifier, .. } => SqlType::Interval(Some(modifier)),
        Stored::Rounded { rounded, precision } => rounded.with_precision(Some(precision)),
        Stored::Array { array } => {
            SqlType::parse(&array).ok_or_else(|| serde::de::Error::custom(format!("unknown type {array}")))?
        }
        Stored::Plain(ty) => ty,
    })
}
