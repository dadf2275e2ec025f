//! Strings: PostgreSQL's names and rules where DataFusion's differ.

use super::identifiers::quote_ident;
use crate::SessionContext;
use crate::numeric::numerics;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, ListBuilder, StringArray, StringBuilder};
use datafusion::logical_expr::Volatility;
use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::{CastContext, CastStyle, cast_array, to_text_array};
use std::sync::Arc;

fn rows(args: &Args<'_>, index: usize, value: impl Fn(&str) -> Result<Option<String>>) -> Result<ArrayRef> {
    let texts = args.text(index)?;
    let mut out = StringBuilder::new();
    for text in &texts {
        match text {
            Some(text) => out.append_option(value(text)?),
            None => out.append_null(),
        }
    }
    Ok(Arc::new(out.finish()))
}

fn simple(name: &str, value: fn(&str) -> String) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Text, move |args| {
        rows(args, 0, |text| Ok(Some(value(text))))
    })
}

/// Quotes a text as a SQL literal.
pub fn quote_literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if text.contains('\\') { format!("E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

/// Upper case, one character for each character, as the C library maps them. A character that would expand is unchanged.
fn upper(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_uppercase();
    }
    text.chars().map(upper_character).collect()
}

fn upper_character(c: char) -> char {
    let mut mapped = c.to_uppercase();
    match (mapped.next(), mapped.next()) {
        (Some(only), None) => only,
        _ => match c {
            // Greek letters with an iota subscript, whose capitals have an iota adscript.
            '\u{1f80}'..='\u{1faf}' => char::from_u32(u32::from(c) | 8).unwrap_or(c),
            '\u{1fb3}' => '\u{1fbc}',
            '\u{1fc3}' => '\u{1fcc}',
            '\u{1ff3}' => '\u{1ffc}',
            _ => c,
        },
    }
}

/// Lower case, one character for each character, as the C library maps them; the capital dotted I becomes a plain `i`.
fn lower(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.chars().map(lower_character).collect()
}

fn lower_character(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

/// Capitalizes each run of letters and digits, with the mappings of [`upper`] and [`lower`].
fn initcap(text: &str) -> String {
    let (mut out, mut is_in_word) = (String::with_capacity(text.len()), false);
    for c in text.chars() {
        out.push(if is_in_word { lower_character(c) } else { upper_character(c) });
        is_in_word = c.is_alphanumeric();
    }
    out
}

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let [concat_style, ws_style, format_style, array_style] = [(); 4].map(|()| context.style.clone());
    let quoting = |name: &str, null: Option<&'static str>| {
        let style = context.style.clone();
        Function::new(name, Volatility::Immutable, SqlType::Text, move |args| {
            let texts = match args.ty(0) {
                SqlType::Json | SqlType::Jsonb => args.text(0)?,
                ty => cast_array(args.array(0), ty, &SqlType::Text, CastContext::Explicit, &style)?
                    .as_string()
                    .clone(),
            };
            let quoted = |text: Option<&str>| text.map(quote_literal).or_else(|| null.map(str::to_owned));
            Ok(Arc::new(texts.iter().map(quoted).collect::<StringArray>()))
        })
    };
    vec![
        simple("quote_ident", quote_ident),
        simple("upper", upper),
        simple("lower", lower),
        simple("initcap", initcap),
        quoting("quote_literal", None),
        quoting("quote_nullable", Some("NULL")),
        Function::new("concat", Volatility::Stable, SqlType::Text, move |args| {
            let texts = texts(args, 0, &concat_style)?;
            Ok(join(args.rows(), &texts, |_| Some("")))
        }),
        Function::new("concat_ws", Volatility::Stable, SqlType::Text, move |args| {
            let separators = args.text(0)?;
            let texts = texts(args, 1, &ws_style)?;
            Ok(join(args.rows(), &texts, |row| separators.is_valid(row).then(|| separators.value(row))))
        }),
        Function::new("format", Volatility::Stable, SqlType::Text, move |args| {
            let formats = args.text(0)?;
            let texts = texts(args, 1, &format_style)?;
            let mut out = StringBuilder::new();
            for row in 0..args.rows() {
                if formats.is_null(row) {
                    out.append_null();
                    continue;
                }
                let values: Vec<Option<&str>> =
                    texts.iter().map(|text| text.is_valid(row).then(|| text.value(row))).collect();
                out.append_value(format(formats.value(row), &values)?);
            }
            Ok(Arc::new(out.finish()))
        }),
        Function::new(
            "string_to_array",
            Volatility::Immutable,
            SqlType::Array(Box::new(SqlType::Text)),
            split,
        ),
        Function::new("overlay", Volatility::Immutable, SqlType::Text, overlay),
        Function::new("array_to_string", Volatility::Stable, SqlType::Text, move |args| {
            array_to_string(args, &array_style)
        }),
        Function::new("pg_size_pretty", Volatility::Immutable, SqlType::Text, |args| {
            let sizes = numerics(args, 0)?;
            let texts = (0..args.array(0).len()).map(|row| sizes.get(row).map(size_pretty));
            Ok(Arc::new(texts.collect::<StringArray>()))
        }),
        length("length", |text| text.chars().count()),
        length("char_length", |text| text.chars().count()),
        length("character_length", |text| text.chars().count()),
        length("octet_length", str::len),
        length("bit_length", |text| text.len() * 8),
    ]
}

fn length(name: &str, count: fn(&str) -> usize) -> Function {
    let (in_bits, in_bytes) = (name == "bit_length", name == "octet_length");
    Function::new(name, Volatility::Immutable, SqlType::Int4, move |args| {
        // Only octet_length counts the blanks at the end of a `char(n)`.
        if *args.ty(0) == SqlType::Bytea || in_bytes && matches!(args.ty(0), SqlType::Bpchar(_)) {
            let bytes = match in_bits {
                true => arrow::compute::kernels::length::bit_length(args.array(0))?,
                false => arrow::compute::kernels::length::length(args.array(0))?,
            };
            return Ok(arrow::compute::cast(&bytes, &SqlType::Int4.arrow_type())?);
        }
        let texts = args.text(0)?;
        let counts = texts.iter().map(|text| text.map(|text| i32::try_from(count(text)).unwrap_or(i32::MAX)));
        Ok(Arc::new(counts.collect::<Int32Array>()))
    })
}

fn texts(args: &Args<'_>, from: usize, style: &CastStyle) -> Result<Vec<StringArray>> {
    (from..args.count()).map(|index| output_texts(args.array(index), args.ty(index), style)).collect()
}

/// Values as their type's output function writes them. It differs from a cast to text for booleans, which that spells out.
fn output_texts(values: &ArrayRef, ty: &SqlType, style: &CastStyle) -> Result<StringArray> {
    match values.as_any().downcast_ref::<arrow::array::BooleanArray>() {
        Some(values) => {
            Ok(values.iter().map(|value| value.map(|value| if value { "t" } else { "f" })).collect())
        }
        None => to_text_array(values, ty, style),
    }
}

/// NULLs are left out; a NULL separator gives NULL.
fn join<'a>(rows: usize, texts: &[StringArray], separator: impl Fn(usize) -> Option<&'a str>) -> ArrayRef {
    let mut out = StringBuilder::new();
    for row in 0..rows {
        let Some(separator) = separator(row) else {
            out.append_null();
            continue;
        };
        let parts: Vec<&str> =
            texts.iter().filter(|text| text.is_valid(row)).map(|text| text.value(row)).collect();
        out.append_value(parts.join(separator));
    }
    Arc::new(out.finish())
}

/// Removes a leading `n$` from a format specifier, and returns the index of the argument that it names.
fn take_position(rest: &mut &str) -> Result<Option<usize>> {
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    let Some(after) = rest[digits..].strip_prefix('$').filter(|_| digits > 0) else { return Ok(None) };
    let position = rest[..digits].parse::<usize>().unwrap_or(usize::MAX).checked_sub(1);
    *rest = after;
    position.map(Some).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "format specifies argument 0, but arguments are numbered from 1",
        )
    })
}

/// `%s`, `%I`, `%L` and `%%`, with positions and widths.
fn format(text: &str, values: &[Option<&str>]) -> Result<String> {
    let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let mut out = String::with_capacity(text.len());
    let mut next = 0;
    let mut argument = |position: Option<usize>| {
        next = position.unwrap_or(next) + 1;
        values.get(next - 1).copied().ok_or_else(|| invalid("too few arguments for format()".to_owned()))
    };
    let mut rest = text;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('%') {
            out.push('%');
            rest = after;
            continue;
        }
        let position = take_position(&mut rest)?;
        let mut flush_left = rest.starts_with('-');
        rest = rest.trim_start_matches('-');
        let width = if let Some(after) = rest.strip_prefix('*') {
            rest = after;
            let given = argument(take_position(&mut rest)?)?.unwrap_or("0");
            let width: isize = given.trim().parse().map_err(|_| {
                Error::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("invalid input syntax for type integer: \"{given}\""),
                )
            })?;
            flush_left |= width < 0;
            width.unsigned_abs()
        } else {
            let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
            rest = after;
            if digits.is_empty() { 0 } else { digits.parse().unwrap_or(usize::MAX) }
        };
        if width > 1_000_000 {
            return Err(invalid("number is out of range".to_owned()));
        }
        let kind =
            rest.chars().next().ok_or_else(|| invalid("unterminated format() type specifier".to_owned()))?;
        rest = &rest[kind.len_utf8()..];
        let value = argument(position)?;
        let shown = match kind {
            's' => value.unwrap_or_default().to_owned(),
            'I' => quote_ident(value.ok_or_else(|| {
                Error::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "null values cannot be formatted as an SQL identifier",
                )
            })?),
            'L' => value.map_or_else(|| "NULL".to_owned(), quote_literal),
            other => {
                return Err(invalid(format!("unrecognized format() type specifier \"{other}\"")));
            }
        };
        let padding = " ".repeat(width.saturating_sub(shown.chars().count()));
        out.extend(if flush_left { [shown, padding] } else { [padding, shown] });
    }
    out.push_str(rest);
    Ok(out)
}

fn split(args: &Args<'_>) -> Result<ArrayRef> {
    let (texts, separators) = (args.text(0)?, args.text(1)?);
    let nulls = if args.count() > 2 { Some(args.text(2)?) } else { None };
    let mut out =
        ListBuilder::new(StringBuilder::new()).with_field(Arc::new(SqlType::Text.field("item", true)));
    for row in 0..args.rows() {
        if texts.is_null(row) {
            out.append(false);
            continue;
        }
        let null = nulls.as_ref().filter(|nulls| nulls.is_valid(row)).map(|nulls| nulls.value(row));
        let text = texts.value(row);
        let mut push = |part: &str| match null == Some(part) {
            true => out.values().append_null(),
            false => out.values().append_value(part),
        };
        if text.is_empty() {
            // An empty text has no parts, rather than one empty part.
        } else if separators.is_null(row) {
            text.chars().for_each(|c| push(c.encode_utf8(&mut [0; 4])));
        } else if separators.value(row).is_empty() {
            push(text);
        } else {
            text.split(separators.value(row)).for_each(push);
        }
        out.append(true);
    }
    Ok(Arc::new(out.finish()))
}

fn array_to_string(args: &Args<'_>, style: &CastStyle) -> Result<ArrayRef> {
    let item = match args.ty(0) {
        SqlType::Array(item) => (**item).clone(),
        SqlType::Int2Vector => SqlType::Int2,
        SqlType::OidVector => SqlType::Oid,
        _ => SqlType::Text,
    };
    let array = match args.ty(0) {
        SqlType::Unknown => args.cast(0, &SqlType::Array(Box::new(SqlType::Text)))?,
        _ => args.array(0).clone(),
    };
    let Some(list) = array.as_any().downcast_ref::<arrow::array::ListArray>() else {
        return Ok(arrow::array::new_null_array(&arrow::datatypes::DataType::Utf8, args.rows()));
    };
    let separators = args.text(1)?;
    let nulls = if args.count() > 2 { Some(args.text(2)?) } else { None };
    let items = output_texts(list.values(), &item, style)?;
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        if list.is_null(row) || separators.is_null(row) {
            out.append_null();
            continue;
        }
        let null = nulls.as_ref().filter(|nulls| nulls.is_valid(row)).map(|nulls| nulls.value(row));
        let range = list.value_offsets()[row]..list.value_offsets()[row + 1];
        let parts: Vec<&str> = range
            .filter_map(|index| usize::try_from(index).ok())
            .filter_map(|index| if items.is_null(index) { null } else { Some(items.value(index)) })
            .collect();
        out.append_value(parts.join(separators.value(row)));
    }
    Ok(Arc::new(out.finish()))
}

/// `overlay`: replaces characters from a position on. Their number defaults to the length of the new text.
fn overlay(args: &Args<'_>) -> Result<ArrayRef> {
    let (texts, news, starts) = (args.text(0)?, args.text(1)?, args.int8(2)?);
    let counts = if args.count() > 3 { Some(args.int8(3)?) } else { None };
    let replaced = (0..args.rows()).map(|row| {
        let is_null = counts.as_ref().is_some_and(|counts| counts.is_null(row));
        if texts.is_null(row) || news.is_null(row) || starts.is_null(row) || is_null {
            return Ok(None);
        }
        let (text, new, start) = (texts.value(row), news.value(row), starts.value(row));
        if start <= 0 {
            return Err(Error::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
        }
        let own = || i64::try_from(new.chars().count()).unwrap_or(i64::MAX);
        let count = counts.as_ref().map_or_else(own, |counts| counts.value(row));
        let end = i32::try_from(start.saturating_add(count))
            .map_err(|_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))?;
        let place = |at: i64| {
            let at = usize::try_from(at - 1).unwrap_or(0);
            text.char_indices().nth(at).map_or(text.len(), |(byte, _)| byte)
        };
        Ok(Some([&text[..place(start)], new, &text[place(end.into())..]].concat()))
    });
    Ok(Arc::new(replaced.collect::<Result<StringArray>>()?))
}

/// Writes a size in the smallest unit in which it is below 10,240.
fn size_pretty(bytes: Numeric) -> String {
    const LIMIT: i64 = 10 * 1024;
    if !bytes.is_finite() || bytes.abs() < Numeric::from(LIMIT) {
        return format!("{bytes} bytes");
    }
    let divided = |size: &Numeric, by: i64| size.quotient(&Numeric::from(by), 0, Rounding::Truncate);
    // The size is counted in halves of the unit, so that it can be rounded at the end.
    let (mut halves, mut unit) = (divided(&bytes, 512), "kB");
    for larger in ["MB", "GB", "TB", "PB"] {
        if halves.abs() >= Numeric::from(2 * LIMIT - 1) {
            (halves, unit) = (divided(&halves, 1024), larger);
        }
    }
    format!("{} {unit}", halves.quotient(&Numeric::from(2), 0, Rounding::Nearest))
}
