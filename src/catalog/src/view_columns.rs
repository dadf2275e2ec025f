//! Stores the names and types of a view's columns, with the types in the form that a table's columns use.

use quiver_base::SqlType;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
struct Named(String, #[serde(with = "quiver_base::stored_type")] SqlType);

pub(super) fn serialize<S: Serializer>(
    columns: &[(String, SqlType)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let named: Vec<_> = columns.iter().map(|(name, ty)| Named(name.clone(), ty.clone())).collect();
    named.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<(String, SqlType)>, D::Error> {
    let named = Vec::<Named>::deserialize(deserializer)?;
    Ok(named.into_iter().map(|Named(name, ty)| (name, ty)).collect())
}
