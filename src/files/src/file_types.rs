//! Maps the columns of a file to SQL types, using field metadata where the Arrow type is not specific enough.

use arrow::datatypes::{DataType, Field, FieldRef};
use quiver_base::SqlType;
use std::collections::HashMap;

/// The key of a field's metadata under which an export records the SQL type.
const DECLARED_KEY: &str = "quiver.sql_type";
/// The key that marks strings as the `json` values of JSON Lines or the `untyped` fields of CSV.
const CONTENT_KEY: &str = "quiver.content";

fn marked(name: &str, ty: DataType, key: &str, value: &str) -> Field {
    Field::new(name, ty, true).with_metadata(HashMap::from([(key.to_owned(), value.to_owned())]))
}

pub(crate) fn json_field(name: &str) -> Field {
    marked(name, DataType::Utf8, CONTENT_KEY, "json")
}

pub(crate) fn untyped_field(name: &str) -> Field {
    marked(name, DataType::Utf8, CONTENT_KEY, "untyped")
}

pub(crate) fn has_json_values(field: &Field) -> bool {
    field.metadata().get(CONTENT_KEY).is_some_and(|content| content == "json")
}

/// Whether the file's format gives the column no type.
pub(crate) fn is_untyped(field: &Field) -> bool {
    field.metadata().contains_key(CONTENT_KEY)
}

pub(crate) fn exported_field(name: &str, stored: DataType, ty: &SqlType) -> Field {
    if is_portable(ty) {
        marked(name, stored, DECLARED_KEY, &ty.to_string())
    } else {
        Field::new(name, stored, true)
    }
}

/// The type that an export has recorded.
pub(crate) fn declared_type(field: &Field) -> Option<SqlType> {
    field
        .metadata()
        .get(DECLARED_KEY)
        .filter(|text| text.len() < 100)
        .and_then(|text| SqlType::parse(text))
        .filter(is_portable)
}

/// Whether a type is valid and means the same in every database.
fn is_portable(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => !matches!(**item, SqlType::Array(_)) && is_portable(item),
        SqlType::Vector(Some(size)) | SqlType::Halfvec(Some(size)) => {
            (1..=SqlType::VECTOR_DIM_MAX).contains(size)
        }
        SqlType::Numeric(Some((precision, scale))) => {
            (1..=1_000).contains(precision) && (-1_000..=1_000).contains(scale)
        }
        // Without a length, these names mean a length of one in SQL.
        SqlType::Bpchar(length) => length.is_some_and(|length| (1..=10_000).contains(&length)),
        SqlType::Bit(length) => length.is_some(),
        _ if ty.defined_range().is_some() => false,
        SqlType::Enum(_)
        | SqlType::Record(_)
        | SqlType::MultiArray(_)
        | SqlType::Citext
        | SqlType::Hstore
        | SqlType::Unknown
        | SqlType::Void => false,
        _ => !quiver_types::oids::shows_name(ty) && ty.precision().is_none_or(|digits| digits <= 6),
    }
}

/// The items of any kind of list.
pub(crate) fn list_item(ty: &DataType) -> Option<&FieldRef> {
    use DataType::{FixedSizeList, LargeList, LargeListView, List, ListView};
    let (List(item) | LargeList(item) | FixedSizeList(item, _) | ListView(item) | LargeListView(item)) = ty
    else {
        return None;
    };
    Some(item)
}

/// The SQL type of a column, as far as the file's schema tells it.
pub(crate) fn column_type(field: &Field) -> SqlType {
    match field.extension_type_name() {
        Some("arrow.json") => SqlType::Jsonb,
        _ => declared_type(field).unwrap_or_else(|| natural_type(field.data_type())),
    }
}

/// The SQL type that holds the values of an Arrow type.
pub(crate) fn natural_type(ty: &DataType) -> SqlType {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256};
    match ty {
        DataType::Dictionary(_, values) => natural_type(values),
        DataType::RunEndEncoded(_, values) => natural_type(values.data_type()),
        DataType::Null => SqlType::Text,
        DataType::LargeBinary => SqlType::Bytea,
        Decimal32(precision, scale)
        | Decimal64(precision, scale)
        | Decimal128(precision, scale)
        | Decimal256(precision, scale) => {
            SqlType::Numeric((*precision > 0).then_some(((*precision).into(), (*scale).into())))
        }
        DataType::FixedSizeList(item, size)
            if item.data_type().is_floating() && (1..=SqlType::VECTOR_DIM_MAX.into()).contains(size) =>
        {
            SqlType::Vector(Some(*size as u16))
        }
        _ if ty.is_nested() => match list_item(ty).map(|item| natural_type(item.data_type())) {
            None | Some(SqlType::Array(_) | SqlType::Jsonb) => SqlType::Jsonb,
            Some(item) => SqlType::Array(Box::new(item)),
        },
        _ => SqlType::from_arrow(ty).unwrap_or(SqlType::Text),
    }
}
