//! Chooses the type of a new table's column from the schemas and the values of files.

use crate::convert::{compact_list, strict_cast, vector_content};
use crate::file_types::{column_type, declared_type, has_json_values, is_untyped, list_item};
use crate::json;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field};
use quiver_base::{Result, SqlType};
use quiver_types::{is_integer, is_number};

/// Shorter lists are more often coordinates, which would lose digits as vectors.
const UNNAMED_DIMENSIONS_MIN: usize = 3;

/// What is known about one column.
#[derive(Clone, Debug, Default)]
pub struct Guess {
    /// The type that holds every value so far.
    ty: Option<SqlType>,
    /// The length of the first list of numbers, and whether another differed from it.
    length: Option<usize>,
    is_ragged: bool,
    has_fractions: bool,
    /// Whether `double precision` would round one of the integers.
    has_long_integers: bool,
    /// The values that are lists of numbers, and the others.
    lists: u64,
    others: u64,
}

impl Guess {
    /// Takes the schema of a file into account.
    pub fn see_field(&mut self, field: &Field) {
        if !is_untyped(field) && *field.data_type() != DataType::Null {
            self.widen(column_type(field));
        }
    }

    /// Whether more values of a file could change the choice. A typed column needs only enough of them to recognise vectors.
    pub fn needs_values(&self, field: &Field) -> bool {
        is_untyped(field) || (may_hold_vectors(field) && self.lists + self.others == 0)
    }

    /// Takes values into account.
    pub fn see_values(&mut self, field: &Field, values: &ArrayRef) -> Result<()> {
        if !may_hold_vectors(field) {
            return Ok(());
        }
        if let Some(item) = list_item(field.data_type()) {
            let lists = compact_list(values)?;
            for (_, length) in lists.offsets().lengths().enumerate().filter(|(row, _)| lists.is_valid(*row)) {
                self.see_list(length, item.data_type().is_floating());
            }
            return Ok(());
        }
        let (is_json, is_untyped) = (has_json_values(field), is_untyped(field));
        for value in strict_cast(values, &DataType::Utf8)?.as_string::<i32>().iter().flatten() {
            // A string that cannot be read is reported later, with its line.
            let text = if is_json { json::unquoted(value).unwrap_or_default() } else { value.into() };
            let text = text.trim();
            if text.is_empty() {
                continue;
            }
            match number_list(text) {
                Some(length) => self.see_list(length, text.contains(['.', 'e', 'E'])),
                None => self.others += 1,
            }
            if is_untyped {
                self.has_long_integers |=
                    text.parse::<i64>().is_ok_and(|it| it.unsigned_abs() > 1 << f64::MANTISSA_DIGITS);
                self.widen(if is_json { json_type(value) } else { text_type(text) });
            }
        }
        Ok(())
    }

    /// The type for a column of this name.
    pub fn choose(&self, name: &str) -> SqlType {
        let name = name.to_lowercase();
        let is_named = name.contains("embedding")
            || name.contains("vector")
            || name
                .split(|c: char| !c.is_alphabetic())
                .any(|word| ["v", "vec", "emb", "embed"].contains(&word));
        // A damaged value among embeddings must cause an error, and not a column of another type.
        let is_vector = |length: &usize| match is_named
            || (self.has_fractions && *length >= 64 && !self.is_ragged)
        {
            true => self.lists >= self.others,
            false => {
                self.has_fractions && *length >= UNNAMED_DIMENSIONS_MIN && !self.is_ragged && self.others == 0
            }
        };
        match (self.length.filter(is_vector), &self.ty) {
            (Some(length), _) if length <= SqlType::VECTOR_DIM_MAX.into() => {
                SqlType::Vector(Some(length as u16))
            }
            (_, Some(SqlType::Array(item))) if **item == SqlType::Unknown => SqlType::Jsonb,
            (_, Some(SqlType::Float8)) if self.has_long_integers => SqlType::Numeric(None),
            (_, ty) => ty.clone().unwrap_or(SqlType::Text),
        }
    }

    fn see_list(&mut self, length: usize, has_fractions: bool) {
        self.is_ragged |= length == 0 || *self.length.get_or_insert(length) != length;
        self.has_fractions |= has_fractions;
        self.lists += 1;
    }

    fn widen(&mut self, ty: SqlType) {
        self.ty = Some(common_type(self.ty.take().unwrap_or(SqlType::Unknown), ty));
    }
}

fn may_hold_vectors(field: &Field) -> bool {
    let ty = field.data_type();
    let is_list = list_item(ty).is_some_and(|item| item.data_type().is_numeric());
    declared_type(field).is_none()
        && (is_list || (column_type(field) == SqlType::Text && *ty != DataType::Null))
}

fn common_type(one: SqlType, other: SqlType) -> SqlType {
    use SqlType::{Array, Date, Float8, Int8, Jsonb, Numeric, Text, Timestamp, Unknown, Vector};
    match (one, other) {
        (one, other) if one == other => one,
        (Unknown, ty) | (ty, Unknown) | (ty @ Vector(_), _) | (_, ty @ Vector(_)) => ty,
        (one, other) if is_integer(&one) && is_integer(&other) => Int8,
        (Numeric(_), other) | (other, Numeric(_)) if is_number(&other) => Numeric(None),
        (one, other) if is_number(&one) && is_number(&other) => Float8,
        (Date, ty @ Timestamp(_)) | (ty @ Timestamp(_), Date) => ty,
        (Array(one), Array(other)) => Array(Box::new(common_type(*one, *other))),
        (Jsonb | Array(_), _) | (_, Jsonb | Array(_)) => Jsonb,
        _ => Text,
    }
}

/// The length of a list of numbers in any spelling that a vector column accepts.
fn number_list(text: &str) -> Option<usize> {
    let items = vector_content(text)?.split([',', ' ', '\n', '\r', '\t']).filter(|item| !item.is_empty());
    // NumPy prints "..." for the middle of a long array. Such a value has to fail as a vector.
    items.map(|item| (item == "..." || item.parse::<f32>().is_ok()).then_some(1)).sum()
}

fn json_type(value: &str) -> SqlType {
    match value.as_bytes().first() {
        Some(b'{') => SqlType::Jsonb,
        Some(b'"') => time_type(value.trim_matches('"')).unwrap_or(SqlType::Text),
        Some(b'[') => match json::items(value) {
            Ok(items) if !items.iter().any(|item| item.starts_with(['[', '{'])) => {
                let types = items.into_iter().filter(|item| *item != "null").map(json_type);
                SqlType::Array(Box::new(types.fold(SqlType::Unknown, common_type)))
            }
            _ => SqlType::Jsonb,
        },
        _ => text_type(value),
    }
}

fn text_type(text: &str) -> SqlType {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    // Postal codes and telephone numbers would lose their first characters as numbers.
    let is_code = matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+', ..]);
    let digits = || {
        unsigned
            .trim_start_matches(['0', '.'])
            .bytes()
            .take_while(|it| !it.is_ascii_alphabetic())
            .filter(u8::is_ascii_digit)
            .count()
    };
    match text.parse::<f64>() {
        Ok(_) if is_code => SqlType::Text,
        Ok(_) if text.parse::<i64>().is_ok() => SqlType::Int8,
        // A hexadecimal hash such as 12e45678 reads as a number that is out of range.
        Ok(value) if !value.is_normal() && digits() > 0 => SqlType::Text,
        Ok(_) if digits() > 17 && !text.contains(['e', 'E']) => SqlType::Numeric(None),
        Ok(_) => SqlType::Float8,
        Err(_) if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => SqlType::Bool,
        Err(_) => time_type(text).unwrap_or(SqlType::Text),
    }
}

/// The type of a date or a timestamp in ISO 8601.
fn time_type(text: &str) -> Option<SqlType> {
    let shape: String = text.chars().take(40).map(|c| if c.is_ascii_digit() { '9' } else { c }).collect();
    let time = shape.strip_prefix("9999-99-99")?;
    if time.is_empty() {
        return Some(SqlType::Date);
    }
    match time.strip_prefix([' ', 'T'])?.strip_prefix("99:99")?.trim_start_matches([':', '.', '9']) {
        "" => Some(SqlType::Timestamp(None)),
        "Z" | "+99" | "-99" | "+9999" | "-9999" | "+99:99" | "-99:99" => Some(SqlType::Timestamptz(None)),
        _ => None,
    }
}

/// Whether a text begins with a date such as 01/02/2024, whose meaning depends on the order of day and month.
pub fn is_ambiguous_date(text: &str) -> bool {
    let parts: Vec<&str> = text.trim_start_matches(['"', ' ']).splitn(3, ['/', '.', '-']).collect();
    parts.len() == 3 && parts[..2].iter().all(|part| part.len() <= 2 && part.parse::<u8>().is_ok())
}
