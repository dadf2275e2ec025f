//! Chooses the type of a new table's column from the schemas and the values of files.

use crate::arrays::{compact_list, strict_cast};
use crate::convert::vector_content;
use crate::file_types::{column_type, declared_type, has_json_values, is_untyped, list_item};
use crate::json;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field, Float64Type};
use quiver_base::{Result, SqlType};
use quiver_types::{is_integer, is_number};

/// Shorter lists are more often coordinates, which would lose digits as vectors.
const UNNAMED_DIMENSIONS_MIN: usize = 3;
/// Lists of floats with this length are taken for embeddings, whatever their column is called.
const EMBEDDING_DIMENSIONS_MIN: usize = 64;
/// Larger numbers are measurements, times or ids, and no embedding.
const EMBEDDING_VALUE_MAX: f64 = 1_000.0;

/// The evidence collected so far about one column's type.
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
    /// Whether a vector would round a number of a list, and whether one is too large for an embedding.
    is_rounded: bool,
    has_large_items: bool,
    /// Whether a field of CSV is a number beyond doubt, a float beyond doubt, or looks like 12e3, which may be a code.
    has_digits: bool,
    has_floats: bool,
    has_codes: bool,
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

    /// Whether more values of a file could change the choice. A typed column needs only enough of them to recognise vectors,
    /// and to find a number that a vector would round.
    pub fn needs_values(&self, field: &Field) -> bool {
        let may_round = self.lists > 0
            && !self.is_rounded
            && !self.is_embedding(field.name())
            && list_item(field.data_type()).is_none_or(|item| !fits_vectors(item.data_type()));
        is_untyped(field) || (may_hold_vectors(field) && (self.lists + self.others == 0 || may_round))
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
            if !fits_vectors(item.data_type()) {
                let items = strict_cast(lists.values(), &DataType::Float64)?;
                items.as_primitive::<Float64Type>().iter().flatten().for_each(|item| self.see_item(item));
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
                Some(items) => {
                    self.see_list(items.len(), text.contains(['.', 'e', 'E']));
                    items.into_iter().for_each(|item| self.see_item(item));
                }
                None => self.others += 1,
            }
            if is_untyped {
                let is_long = |text: &str| {
                    text.trim().parse::<i64>().is_ok_and(|it| it.unsigned_abs() > 1 << f64::MANTISSA_DIGITS)
                };
                self.has_long_integers |= vector_content(text).unwrap_or(text).split(',').any(is_long);
                let is_float =
                    is_json || text.contains('.') || text.bytes().skip(1).any(|it| b"+-".contains(&it));
                let has_digits = text.contains(|c: char| c.is_ascii_digit());
                self.has_digits |= is_json || has_digits;
                self.has_floats |= is_float;
                self.has_codes |= has_digits && !is_float && text.contains(['e', 'E']);
                self.widen(if is_json { json_type(value) } else { text_type(text) });
            }
        }
        Ok(())
    }

    /// The type for a column of this name.
    pub fn choose(&self, name: &str) -> SqlType {
        // A damaged value among embeddings must cause an error, and not a column of another type.
        let is_vector = |length: &usize| match self.has_vector_shape(name) {
            true => self.lists >= self.others,
            false => {
                self.has_fractions && *length >= UNNAMED_DIMENSIONS_MIN && !self.is_ragged && self.others == 0
            }
        };
        let may_be_vector = !self.is_rounded || self.is_embedding(name);
        match (self.length.filter(is_vector).filter(|_| may_be_vector), &self.ty) {
            (Some(length), _) if length <= SqlType::VECTOR_DIM_MAX.into() => {
                SqlType::Vector(Some(length as u16))
            }
            (_, Some(SqlType::Array(item))) if **item == SqlType::Unknown => SqlType::Jsonb,
            (_, Some(SqlType::Vector(_))) if !may_be_vector => SqlType::Array(Box::new(SqlType::Float8)),
            (_, Some(SqlType::Float8))
                if self.others > 0 && (!self.has_digits || (self.has_codes && !self.has_floats)) =>
            {
                SqlType::Text
            }
            (_, Some(SqlType::Float8)) if self.has_long_integers => SqlType::Numeric(None),
            (_, Some(SqlType::Array(item))) if **item == SqlType::Float8 && self.has_long_integers => {
                SqlType::Array(Box::new(SqlType::Numeric(None)))
            }
            // Milvus stores its dynamic fields as JSON in a string.
            (_, Some(SqlType::Text)) if name == "$meta" => SqlType::Jsonb,
            (_, ty) => ty.clone().unwrap_or(SqlType::Text),
        }
    }

    /// Whether the name or the length of the lists says that they are vectors.
    fn has_vector_shape(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        name.contains("embedding")
            || name.contains("vector")
            || name
                .split(|c: char| !c.is_alphabetic())
                .any(|word| ["v", "vec", "emb", "embed"].contains(&word))
            || (self.has_fractions && self.length >= Some(EMBEDDING_DIMENSIONS_MIN) && !self.is_ragged)
    }

    /// Only an embedding may be rounded to 32 bits.
    fn is_embedding(&self, name: &str) -> bool {
        self.has_vector_shape(name) && !self.has_large_items
    }

    fn see_item(&mut self, item: f64) {
        // A value beyond the range of a vector is damage, which the load has to report.
        self.has_large_items |= (item as f32).is_finite() && item.abs() > EMBEDDING_VALUE_MAX;
        // 0.1 has no exact form in either width, but a vector prints it unchanged.
        self.is_rounded = self.is_rounded
            || (f64::from(item as f32) != item && (item as f32).to_string().parse() != Ok(item));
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

/// Whether a 32-bit float holds every value of a type.
fn fits_vectors(item: &DataType) -> bool {
    *item == DataType::Float32 || item.primitive_width().is_some_and(|bytes| bytes <= 2)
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

/// The items of a list of numbers in any spelling that a vector column accepts.
fn number_list(text: &str) -> Option<Vec<f64>> {
    let items = vector_content(text)?.split([',', ' ', '\n', '\r', '\t']).filter(|item| !item.is_empty());
    // NumPy prints "..." for the middle of a long array. Such a value has to fail as a vector.
    items.map(|item| if item == "..." { Some(0.0) } else { item.parse().ok() }).collect()
}

fn json_type(value: &str) -> SqlType {
    match value.as_bytes().first() {
        Some(b'{') => SqlType::Jsonb,
        Some(b'"') => time_type(value.trim_matches('"')).unwrap_or(SqlType::Text),
        Some(b'[') => match json::items(value) {
            Ok(items) if !items.iter().any(|item| item.starts_with(['[', '{'])) => {
                let items = items.into_iter().filter(|item| *item != "null");
                match items.clone().map(json_type).fold(SqlType::Unknown, common_type) {
                    SqlType::Text if items.clone().any(|item| !item.starts_with('"')) => SqlType::Jsonb,
                    item => SqlType::Array(Box::new(item)),
                }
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
        // 1.10 is not the version 1.1. Floats are written with a zero at the end only if it is the sole digit of the fraction.
        Ok(_)
            if text.ends_with('0')
                && !text.contains(['e', 'E'])
                && text.split_once('.').is_some_and(|it| it.1.len() > 1) =>
        {
            SqlType::Numeric(None)
        }
        Ok(value) if digits() > f64::DIGITS as usize && !has_digits_of(value, unsigned, digits()) => {
            SqlType::Numeric(None)
        }
        Ok(_) => SqlType::Float8,
        Err(_) if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => SqlType::Bool,
        Err(_) => time_type(text).unwrap_or(SqlType::Text),
    }
}

/// Whether the first `count` significant digits of a text are those of the float that it was read as.
fn has_digits_of(value: f64, text: &str, count: usize) -> bool {
    let printed = format!("{:.*e}", count - 1, value.abs());
    let digits = |text: &str| -> Vec<u8> {
        text.trim_start_matches(['0', '.']).bytes().filter(u8::is_ascii_digit).take(count).collect()
    };
    digits(&printed) == digits(text) || digits(&format!("{:e}", value.abs())) == digits(text)
}

/// The type of a date or a timestamp in ISO 8601.
fn time_type(text: &str) -> Option<SqlType> {
    let shape: String = text.chars().take(40).map(|c| if c.is_ascii_digit() { '9' } else { c }).collect();
    let time = shape.strip_prefix("9999-99-99")?;
    if time.is_empty() {
        return Some(SqlType::Date);
    }
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    // A timestamp keeps six digits of the second.
    if fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|digit| digit != b'0') {
        return None;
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
