//! Casts of whole columns between SQL types, with PostgreSQL's rounding, limits and error messages.

mod rows;

use crate::calendar::{DAY_US, is_day, is_instant};
use crate::calendar::{Zone, instant_of_local_us, offset_at_s};
use crate::catalog::{Reach, can_coerce};
use crate::decode::{ColumnBuilder, InputStyle, parse_oid, rounded};
use crate::encode::{ColumnEncoder, OutputStyle};
use crate::errors::out_of_range;
use crate::oids::{shows_name, type_oid};
use crate::vector::{cast_vectors, has_cast};
use crate::{
    geometry, hstore, is_integer, is_number, is_oid, is_text, is_vector_like, mac_address, money, network,
    numeric_casts, without_modifier, zoned_time,
};
use arrow::array::*;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int32Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use quiver_base::ranges::Range;
use quiver_base::{Error, MultiArrays, Multirange, Result, SqlState, SqlType};
use rows::{can_cast_rows, cast_rows};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// Finds the oid behind a name in a regclass, regtype, regproc or regnamespace.
pub trait OidLookup: fmt::Debug + Send + Sync {
    /// Returns the oid for a name. Fails with 42P01, 42704 or 42883 if the object does not exist.
    fn oid(&self, ty: &SqlType, name: &str) -> Result<i64>;
    /// Notes that a plan will look names up when it runs, so that it is not reused after the catalog has changed.
    fn note_use(&self);
}

/// When a session's statements began, in microseconds since 1970.
pub trait Clock: fmt::Debug + Send + Sync {
    /// now(): when the transaction began.
    fn transaction_start_us(&self) -> i64;
    /// statement_timestamp().
    fn statement_start_us(&self) -> i64;
}

/// The session settings that affect casts to and from text.
#[derive(Clone, Debug)]
pub struct CastStyle {
    /// The settings for parsing text.
    pub input: InputStyle,
    /// The settings for formatting text.
    pub output: OutputStyle,
    /// Resolves object names to oids.
    pub oids: Option<Arc<dyn OidLookup>>,
    /// The session's clock, which supplies `now` when the cast runs in a later transaction than the one that created this style,
    /// as happens with a prepared statement.
    pub session: Option<Arc<dyn Clock>>,
}

impl CastStyle {
    /// For functions whose arguments do not depend on the session.
    pub fn utc() -> CastStyle {
        CastStyle { input: InputStyle::default(), output: OutputStyle::default(), oids: None, session: None }
    }

    /// This style with [`OutputStyle::portable`].
    pub fn portable(&self) -> CastStyle {
        CastStyle { output: self.output.clone().portable(), ..self.clone() }
    }

    /// The style for a cast that happens now.
    pub fn at_run(&self) -> Cow<'_, CastStyle> {
        let Some(session) = &self.session else { return Cow::Borrowed(self) };
        let input = InputStyle { now_us: session.transaction_start_us(), ..self.input };
        Cow::Owned(CastStyle { input, ..self.clone() })
    }
}

/// How strict a cast is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CastContext {
    /// `CAST(x AS t)`: strings that are too long are truncated.
    Explicit,
    /// INSERT and UPDATE: strings that are too long are rejected (22001).
    Assignment,
}

/// Casts a column. `from` is what the array's field says it is.
pub fn cast_array(
    array: &ArrayRef,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    style: &CastStyle,
) -> Result<ArrayRef> {
    // The fields of an interval type decide how a literal is read. A value of type text is read first and truncated afterwards.
    if *from == SqlType::Unknown && to.interval_fields().is_some() && array.data_type().is_string() {
        return from_text(array, to, style);
    }
    if from.has_time_modifier() || to.has_time_modifier() {
        let (from, all_digits) = (from.clone().with_precision(None), to.clone().with_precision(None));
        return Ok(rounded(cast_array(array, &from, &all_digits, context, style)?, to));
    }
    if from == to && array.data_type() == &to.arrow_type() {
        return Ok(array.clone());
    }
    if array.data_type() == &DataType::Null {
        return Ok(new_null_array(&to.arrow_type(), array.len()));
    }
    match (from, to) {
        _ if has_cast(from, to) => cast_vectors(array, from, to, context == CastContext::Explicit),
        (_, SqlType::Hstore) if from.is_array() => hstore::from_arrays(&MultiArrays::of(array, from)?),
        (_, SqlType::MultiArray(item)) if !is_string(from) => {
            to_multi_arrays(array, from, item, context, style)
        }
        _ if loses_dimensions(from, to) => {
            let lists: ArrayRef = Arc::new(MultiArrays::of(array, from)?.one_dimensional()?);
            cast_array(&lists, &SqlType::Array(Box::new(from.leaf().clone())), to, context, style)
        }
        (SqlType::Array(a), SqlType::Array(b)) => list_to_list(array, a, b, context, style),
        (SqlType::Record(a), SqlType::Record(b)) => match (array.as_struct_opt(), to.arrow_type()) {
            (Some(rows), DataType::Struct(fields)) => cast_rows(rows, a, (b, fields), context, style),
            _ => native(array, to),
        },
        (SqlType::Int2Vector | SqlType::OidVector, SqlType::Array(_))
        | (SqlType::Array(_), SqlType::Int2Vector | SqlType::OidVector) => native(array, to),
        (SqlType::Char, SqlType::Int4) => char_to_integer(array),
        _ if is_string(from) && is_string(to) => string_to_string(array, from, to, context, style),
        // Read as it is written, then cut or padded.
        _ if is_string(from)
            && (has_length(to) || to.leaf().has_time_modifier())
            && without_modifier(to) != *to =>
        {
            let any_length = without_modifier(to);
            let read = from_text(array, &any_length, style)?;
            cast_array(&read, &any_length, to, context, style)
        }
        _ if is_string(from) => from_text(array, to, style),
        (SqlType::Int4, SqlType::Char) => integer_to_char(array),
        // To its canonical form.
        (SqlType::Json, SqlType::Jsonb) => from_text(array, to, style),
        (SqlType::Hstore, SqlType::Json | SqlType::Jsonb) => hstore::to_documents(array, to),
        (SqlType::Time(_), SqlType::Timetz(_)) => zoned_time::from_times(array, &style.input),
        (SqlType::Timestamptz(_), SqlType::Timetz(_)) => zoned_time::from_instants(array, &style.input),
        (SqlType::Timetz(_), SqlType::Time(_)) => Ok(zoned_time::to_times(array)),
        (SqlType::Range(kind), SqlType::Multirange(_)) => {
            map_bytes(array, |bytes| Ok(Multirange::from_iter([Range::decode(kind, bytes)?]).encode()))
        }
        (SqlType::Geometry(from), SqlType::Geometry(to)) => {
            map_bytes(array, |bytes| geometry::converted(*from, *to, bytes))
        }
        (_, SqlType::Macaddr | SqlType::Macaddr8) => {
            map_bytes(array, |bytes| mac_address::converted(to, bytes))
        }
        (_, SqlType::Money) => money::from_numbers(array),
        (SqlType::Money, SqlType::Numeric(_)) => from_text(&money::decimal_texts(array)?, to, style),
        (SqlType::Inet, SqlType::Cidr) => network::to_cidr(array),
        (SqlType::Inet, _) if is_string(to) => limit_length(&network::to_text(array)?, to, context),
        _ if is_string(to) => {
            let text = to_text(array, from, style)?;
            limit_length(&text, to, context)
        }
        (SqlType::Jsonb, SqlType::Bool) => super::json_casts::booleans(array),
        (SqlType::Jsonb, to) if is_number(to) => super::json_casts::numbers(array, to, style),
        (SqlType::Interval(_), SqlType::Time(_)) => Ok(times_of_intervals(array)),
        (SqlType::Time(_), SqlType::Interval(_)) => Ok(intervals_of_times(array)),
        _ if is_oid(to) => to_oids(array, from),
        (from, SqlType::Int4) if is_oid(from) => Ok(same_bits(array)),
        (SqlType::Float8 | SqlType::Float4, SqlType::Numeric(_)) => {
            numeric_casts::from_floats(array, from, to)
        }
        (_, SqlType::Numeric(_)) => numeric_casts::to_numeric(array, to),
        (SqlType::Numeric(_), SqlType::Float8 | SqlType::Float4) => numeric_casts::to_floats(array, to),
        _ if is_integer(to) => to_integer(array, from, to),
        (SqlType::Float8, SqlType::Float4) => reals(array),
        (SqlType::Timestamp(_), SqlType::Timestamptz(_)) => to_utc(array, style.input.time_zone),
        (SqlType::Date, SqlType::Timestamp(_)) => midnights(array),
        (SqlType::Date, SqlType::Timestamptz(_)) => to_utc(&midnights(array)?, style.input.time_zone),
        (SqlType::Timestamptz(_), SqlType::Timestamp(_)) => to_local(array, style.input.time_zone),
        (SqlType::Timestamptz(_), SqlType::Date) => days_of(&to_local(array, style.input.time_zone)?),
        (SqlType::Timestamptz(_), SqlType::Time(_)) => times_of(&to_local(array, style.input.time_zone)?),
        (SqlType::Timestamp(_), SqlType::Date) => days_of(array),
        (SqlType::Timestamp(_), SqlType::Time(_)) => times_of(array),
        _ => native(array, to),
    }
}

fn map_bytes(values: &ArrayRef, map: impl Fn(&[u8]) -> Result<Vec<u8>>) -> Result<ArrayRef> {
    let values = arrow::compute::cast(values, &DataType::Binary)?;
    Ok(Arc::new(
        values
            .as_binary::<i32>()
            .iter()
            .map(|it| it.map(&map).transpose())
            .collect::<Result<BinaryArray>>()?,
    ))
}

/// Whether values may have several dimensions, and the type that they are cast to has room for only one.
fn loses_dimensions(from: &SqlType, to: &SqlType) -> bool {
    match (from, to) {
        (SqlType::MultiArray(_), to) => !is_string(to),
        (SqlType::Array(from), SqlType::Array(to)) => {
            from.is_array() && !to.is_array() && !is_vector_like(to)
        }
        _ => false,
    }
}

fn to_multi_arrays(
    array: &ArrayRef,
    from: &SqlType,
    item: &SqlType,
    context: CastContext,
    style: &CastStyle,
) -> Result<ArrayRef> {
    if !from.is_array() {
        let list = SqlType::Array(Box::new(item.clone()));
        return MultiArrays::of(&cast_array(array, from, &list, context, style)?, &list)?.into_array(item);
    }
    let arrays = MultiArrays::of(array, from)?;
    let lists: ArrayRef = Arc::new(arrays.items().clone());
    let items = list_to_list(&lists, from.leaf(), item, context, style)?;
    arrays.with_items(items.as_list().clone()).into_array(item)
}

/// Rounds doubles to reals. Fails with 22003 on overflow, or if a value would underflow to zero.
fn reals(doubles: &ArrayRef) -> Result<ArrayRef> {
    let real = |double: f64| {
        let real = double as f32;
        let what = match () {
            () if real.is_infinite() && double.is_finite() => "overflow",
            () if real == 0.0 && double != 0.0 => "underflow",
            () => return Ok(real),
        };
        let message = format!("value out of range: {what}");
        Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
    };
    let reals = doubles.as_primitive::<Float64Type>().try_unary::<_, Float32Type, Error>(real)?;
    Ok(Arc::new(reals))
}

/// Whether PostgreSQL has a cast at all.
pub fn can_cast(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Array, Int2Vector, OidVector, Record};
    match (from, to) {
        _ if from == to || has_cast(from, to) => true,
        (Record(a), Record(b)) => can_cast_rows(a, b),
        (Array(a), Array(b)) if matches!(**b, Record(_)) => can_cast(a, b),
        (Int2Vector | OidVector, Array(_)) | (Array(_), Int2Vector | OidVector) => true,
        (from, to) => can_coerce(type_oid(from), type_oid(to), Reach::Explicit),
    }
}

/// Carried by strings and read with an input function.
fn is_string(ty: &SqlType) -> bool {
    is_text(ty) || matches!(ty, SqlType::Unknown | SqlType::Citext)
}

/// Types whose input function refuses a value that an explicit cast cuts to their length, and arrays of them.
fn has_length(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) | SqlType::MultiArray(item) => has_length(item),
        ty => matches!(ty, SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Varchar(_) | SqlType::Bpchar(_)),
    }
}

fn native(array: &ArrayRef, to: &SqlType) -> Result<ArrayRef> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    Ok(cast_with_options(array, &to.arrow_type(), &strict)?)
}

fn strings(array: &ArrayRef) -> Result<StringArray> {
    let array = arrow::compute::cast(array, &DataType::Utf8)?;
    Ok(array.as_string::<i32>().clone())
}

/// Reads every value with the type's input function.
pub fn from_text(array: &ArrayRef, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let strings = strings(array)?;
    if is_oid(to) {
        return oids_from_text(&strings, to, style);
    }
    if is_oid(to.leaf()) || shows_name(to) {
        // A builder cannot look names up, so it reads them as texts, which are then cast.
        let read = with_oids_as_texts(to);
        return cast_array(&from_text(array, &read, style)?, &read, to, CastContext::Assignment, style);
    }
    let mut builder = ColumnBuilder::new(to, strings.len());
    for value in &strings {
        match value {
            Some(text) => builder.append_text(text, &style.input)?,
            None => builder.append_null(),
        }
    }
    Ok(builder.finish())
}

/// A type with `text` in place of `oid`, `regclass` and their relatives, at any depth.
fn with_oids_as_texts(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::Array(Box::new(with_oids_as_texts(item))),
        SqlType::MultiArray(item) => SqlType::MultiArray(Box::new(with_oids_as_texts(item))),
        SqlType::Record(row) => {
            let mut row = row.clone();
            row.fields.iter_mut().for_each(|(_, field)| *field = with_oids_as_texts(field));
            SqlType::Record(row)
        }
        ty if is_oid(ty) => SqlType::Text,
        ty => ty.clone(),
    }
}

fn oids_from_text(strings: &StringArray, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let mut values = Int64Builder::with_capacity(strings.len());
    for value in strings {
        let Some(text) = value else {
            values.append_null();
            continue;
        };
        let trimmed = text.trim();
        match (trimmed.parse::<u32>(), &style.oids) {
            (Ok(oid), _) => values.append_value(i64::from(oid)),
            (Err(_), _) if trimmed == "-" => values.append_value(0),
            (Err(_), Some(oids)) if *to != SqlType::Oid => values.append_value(oids.oid(to, text)?),
            (Err(_), _) => values.append_value(parse_oid(text)?),
        }
    }
    Ok(Arc::new(values.finish()))
}

/// Writes every value with the type's output function.
pub fn to_text(array: &ArrayRef, from: &SqlType, style: &CastStyle) -> Result<StringArray> {
    let encoder = ColumnEncoder::new(from, array, &style.output)?;
    let mut strings = StringBuilder::with_capacity(array.len(), array.len() * 8);
    let mut bytes = Vec::new();
    for row in 0..array.len() {
        if encoder.is_null(row) {
            strings.append_null();
            continue;
        }
        bytes.clear();
        // A cast to text says true and false; the output function t and f.
        if *from == SqlType::Bool {
            let value = array.as_boolean_opt().is_some_and(|array| array.value(row));
            strings.append_value(if value { "true" } else { "false" });
            continue;
        }
        quiver_base::check_interrupts()?;
        encoder.text(row, &mut bytes)?;
        strings.append_value(String::from_utf8_lossy(&bytes));
    }
    Ok(strings.finish())
}

fn string_to_string(
    array: &ArrayRef,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    style: &CastStyle,
) -> Result<ArrayRef> {
    let mut strings = strings(array)?;
    if matches!(from, SqlType::Bpchar(_)) && !matches!(to, SqlType::Bpchar(_) | SqlType::Char) {
        strings = strings.iter().map(|value| value.map(|text| text.trim_end_matches(' '))).collect();
    }
    if matches!(to, SqlType::Char | SqlType::Name) {
        return from_text(&(Arc::new(strings) as ArrayRef), to, style);
    }
    limit_length(&strings, to, context)
}

/// The byte of that number, as `"char"` shows it.
fn integer_to_char(array: &ArrayRef) -> Result<ArrayRef> {
    let one = |value: i32| match i8::try_from(value) {
        Ok(0) => Ok(String::new()),
        Ok(byte) if byte > 0 => Ok(char::from(byte.cast_unsigned()).to_string()),
        Ok(byte) => Ok(format!("\\{:03o}", byte.cast_unsigned())),
        Err(_) => Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"char\" out of range")),
    };
    let values = array.as_primitive::<Int32Type>();
    let texts = values.iter().map(|value| value.map(one).transpose()).collect::<Result<StringArray>>()?;
    Ok(Arc::new(texts))
}

/// The byte of a `"char"` as a signed number.
fn char_to_integer(array: &ArrayRef) -> Result<ArrayRef> {
    let one = |text: &str| {
        let escaped = text.strip_prefix('\\').and_then(|digits| u8::from_str_radix(digits, 8).ok());
        i32::from(escaped.or(text.bytes().next()).unwrap_or(0).cast_signed())
    };
    Ok(Arc::new(strings(array)?.iter().map(|text| text.map(one)).collect::<Int32Array>()))
}

/// varchar(n) and char(n).
fn limit_length(strings: &StringArray, to: &SqlType, context: CastContext) -> Result<ArrayRef> {
    let (limit, pad) = match to {
        SqlType::Varchar(Some(n)) => (*n as usize, false),
        SqlType::Bpchar(Some(n)) => (*n as usize, true),
        _ => return Ok(Arc::new(strings.clone())),
    };
    let mut out = StringBuilder::with_capacity(strings.len(), strings.value_data().len());
    for value in strings {
        let Some(text) = value else {
            out.append_null();
            continue;
        };
        // A text has no more characters than bytes, so a short one need not be counted unless it is padded.
        let count = if text.len() <= limit && !pad { text.len() } else { text.chars().count() };
        if count <= limit {
            out.append_value(if pad {
                format!("{text}{}", " ".repeat(limit - count))
            } else {
                text.to_owned()
            });
            continue;
        }
        let cut = text.char_indices().nth(limit).map_or(text.len(), |(byte, _)| byte);
        if context == CastContext::Assignment && text[cut..].chars().any(|c| c != ' ') {
            return Err(Error::new(
                SqlState::STRING_DATA_RIGHT_TRUNCATION,
                format!("value too long for type {to}"),
            ));
        }
        out.append_value(&text[..cut]);
    }
    Ok(Arc::new(out.finish()))
}

/// Casts integers to oids. An int8 out of range fails with 22003. The smaller types map to the oid with the same bits.
fn to_oids(array: &ArrayRef, from: &SqlType) -> Result<ArrayRef> {
    let numbers = arrow::compute::cast(array, &DataType::Int64)?;
    let numbers = numbers.as_primitive::<Int64Type>();
    let oid = |number: i64| match u32::try_from(number) {
        Ok(oid) => Ok(i64::from(oid)),
        Err(_) if matches!(from, SqlType::Int2 | SqlType::Int4) => Ok(i64::from(number as u32)),
        Err(_) => Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "OID out of range")),
    };
    Ok(Arc::new(numbers.try_unary::<_, Int64Type, Error>(oid)?))
}

/// Reinterprets oids as int4, so that large ones become negative.
fn same_bits(oids: &ArrayRef) -> ArrayRef {
    Arc::new(oids.as_primitive::<Int64Type>().unary::<_, Int32Type>(|oid| oid as i32))
}

fn to_integer(array: &ArrayRef, from: &SqlType, to: &SqlType) -> Result<ArrayRef> {
    let target = to.arrow_type();
    let lenient = CastOptions { safe: true, ..CastOptions::default() };
    let rounded: ArrayRef = match from {
        SqlType::Float4 | SqlType::Float8 => {
            let floats = arrow::compute::cast(array, &DataType::Float64)?;
            // rint: halves go to the even neighbour, as the C library rounds.
            Arc::new(floats.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even))
        }
        SqlType::Numeric(_) => numeric_casts::to_bigints(array, to)?,
        _ => array.clone(),
    };
    let result = cast_with_options(&rounded, &target, &lenient)?;
    if result.null_count() > array.null_count() {
        return Err(out_of_range(to));
    }
    Ok(result)
}

/// Days as their first instant; 22008 past the range of timestamps.
fn midnights(array: &ArrayRef) -> Result<ArrayRef> {
    let days = native(array, &SqlType::Date)?;
    let midnight = |day: i32| {
        if !is_day(day) {
            return Ok(if day > 0 { i64::MAX } else { i64::MIN });
        }
        i64::from(day)
            .checked_mul(DAY_US)
            .ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp"))
    };
    let times =
        days.as_primitive::<Date32Type>().try_unary::<_, TimestampMicrosecondType, Error>(midnight)?;
    Ok(Arc::new(times))
}

/// The day that each timestamp is in.
fn days_of(array: &ArrayRef) -> Result<ArrayRef> {
    let times = native(array, &SqlType::Timestamp(None))?;
    let day = |us: i64| match us {
        i64::MAX => i32::MAX,
        i64::MIN => i32::MIN,
        // Timestamps reach less far than dates.
        us => us.div_euclid(DAY_US) as i32,
    };
    Ok(Arc::new(times.as_primitive::<TimestampMicrosecondType>().unary::<_, Date32Type>(day)))
}

/// The time of day of each timestamp; infinity has none.
fn times_of(array: &ArrayRef) -> Result<ArrayRef> {
    let times = native(array, &SqlType::Timestamp(None))?;
    let time = |us: i64| is_instant(us).then(|| us.rem_euclid(DAY_US));
    let times = times.as_primitive::<TimestampMicrosecondType>().iter().map(|us| us.and_then(time));
    Ok(Arc::new(times.collect::<Time64MicrosecondArray>()))
}

/// The time of day that an interval ends at, months and days apart.
fn intervals_of_times(array: &ArrayRef) -> ArrayRef {
    let of_time = |us: i64| IntervalMonthDayNano::new(0, 0, us * 1_000);
    let times = array.as_primitive::<Time64MicrosecondType>();
    Arc::new(times.unary::<_, IntervalMonthDayNanoType>(of_time))
}

fn times_of_intervals(array: &ArrayRef) -> ArrayRef {
    let intervals = array.as_primitive::<IntervalMonthDayNanoType>();
    let times = intervals.iter().map(|it| it.map(|it| (it.nanoseconds / 1_000).rem_euclid(DAY_US)));
    Arc::new(times.collect::<Time64MicrosecondArray>())
}

fn to_utc(array: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let local = native(array, &SqlType::Timestamp(None))?;
    let utc: TimestampMicrosecondArray = local
        .as_primitive::<TimestampMicrosecondType>()
        .iter()
        .map(|value| value.map(|us| instant_of_local_us(zone, us)))
        .collect();
    Ok(Arc::new(utc.with_timezone("+00:00")))
}

fn to_local(array: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    let local: TimestampMicrosecondArray = array
        .as_primitive::<TimestampMicrosecondType>()
        .iter()
        .map(|value| {
            value.map(|us| {
                if is_instant(us) {
                    us.saturating_add(i64::from(offset_at_s(zone, us)) * 1_000_000)
                } else {
                    us
                }
            })
        })
        .collect();
    Ok(Arc::new(local))
}

fn list_to_list(
    array: &ArrayRef,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    style: &CastStyle,
) -> Result<ArrayRef> {
    let array = crate::with_own_items(array)?;
    let Some(list) = array.as_list_opt::<i32>() else {
        return native(&array, &SqlType::Array(Box::new(to.clone())));
    };
    let items = cast_array(list.values(), from, to, context, style)?;
    let field = Arc::new(to.field("item", true));
    Ok(Arc::new(ListArray::try_new(field, list.offsets().clone(), items, list.nulls().cloned())?))
}
