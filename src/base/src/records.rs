//! The types of row values (records), and the Arrow structs that carry them.

use crate::SqlType;
use arrow::datatypes::Fields;
use serde::{Deserialize, Serialize};

/// The metadata key on a row's first field that holds the oid of the row type, if the type has a name.
const ROW_TYPE_KEY: &str = "quiver.row";

/// The type of a row value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordType {
    /// The type's oid, if it has a name: a composite type, or the type of a relation's rows.
    pub oid: Option<u32>,
    /// The name and the type of each field.
    #[serde(with = "stored_fields")]
    pub fields: Vec<(String, SqlType)>,
}

impl RecordType {
    /// The Arrow fields. The first field carries the type's oid, because the metadata of the enclosing field can get lost.
    pub(crate) fn arrow_fields(&self) -> Fields {
        let named = |(at, (name, ty)): (usize, &(String, SqlType))| {
            let field = ty.field(name, true);
            let Some(oid) = self.oid.filter(|_| at == 0) else { return field };
            let mut metadata = field.metadata().clone();
            metadata.insert(ROW_TYPE_KEY.to_owned(), oid.to_string());
            field.with_metadata(metadata)
        };
        self.fields.iter().enumerate().map(named).collect()
    }

    pub(crate) fn of_fields(fields: &Fields) -> Option<RecordType> {
        let oid = fields.first().and_then(|first| first.metadata().get(ROW_TYPE_KEY)?.parse().ok());
        let typed = fields.iter().map(|field| Some((field.name().clone(), SqlType::of_field(field)?)));
        Some(RecordType { oid, fields: typed.collect::<Option<_>>()? })
    }
}

/// Serialises the fields with the precisions of their types.
mod stored_fields {
    use crate::SqlType;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Field(String, #[serde(with = "crate::stored_type")] SqlType);

    pub(super) fn serialize<S: Serializer>(
        fields: &[(String, SqlType)],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(fields.iter().map(|(name, ty)| Field(name.clone(), ty.clone())))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<(String, SqlType)>, D::Error> {
        Ok(Vec::<Field>::deserialize(deserializer)?.into_iter().map(|Field(name, ty)| (name, ty)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_from_their_field_and_in_arrays() {
        let fields = vec![("a".to_owned(), SqlType::Jsonb), ("b".to_owned(), SqlType::Varchar(Some(3)))];
        for oid in [None, Some(1_073_774_592)] {
            let row = SqlType::Record(Box::new(RecordType { oid, fields: fields.clone() }));
            let inner = RecordType { oid: None, fields: vec![("r".to_owned(), row.clone())] };
            for ty in [row.clone(), SqlType::Array(Box::new(row)), SqlType::Record(Box::new(inner))] {
                assert_eq!(SqlType::of_field(&ty.field("x", true)), Some(ty));
            }
        }
    }
}
