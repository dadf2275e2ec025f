//! Decodes composite values from text and binary form into one column per field.

use super::binary::{Reader, is_other_type, too_short};
use super::builder::{ColumnBuilder, InputStyle};
use super::vector::nulls;
use crate::oids;
use arrow::array::{ArrayRef, StructArray, new_null_array};
use arrow::datatypes::DataType;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use std::sync::Arc;

/// Builds a column of composite values.
#[derive(Debug)]
pub(super) struct RecordBuilder {
    pub(super) fields: Vec<ColumnBuilder>,
    pub(super) valid: Vec<bool>,
    /// Whether the type has a name. Anonymous records cannot be read from text.
    named: bool,
}

impl RecordBuilder {
    pub(super) fn new(record: &RecordType, rows: usize) -> RecordBuilder {
        let fields = record.fields.iter().map(|(_, ty)| ColumnBuilder::new(ty, rows));
        RecordBuilder {
            fields: fields.collect(),
            valid: Vec::with_capacity(rows),
            named: record.oid.is_some(),
        }
    }

    pub(super) fn append_null(&mut self) {
        self.fields.iter_mut().for_each(ColumnBuilder::append_null);
        self.valid.push(false);
    }

    pub(super) fn append_text(&mut self, text: &str, style: &InputStyle) -> Result<()> {
        if !self.named {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "input of anonymous composite types is not implemented",
            ));
        }
        let values = split(text, self.fields.len())?;
        self.append(|at, field| match &values[at] {
            Some(value) => field.append_text(value, style),
            None => {
                field.append_null();
                Ok(())
            }
        })
    }

    /// Appends a value in binary form. This also works for anonymous records, because each field carries its type.
    pub(super) fn append_binary(&mut self, bytes: &[u8]) -> Result<()> {
        let mut reader = Reader::new(bytes);
        let count = reader.i32()?;
        if usize::try_from(count) != Ok(self.fields.len()) {
            let message = format!("wrong number of columns: {count}, expected {}", self.fields.len());
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let mut values = Vec::with_capacity(self.fields.len());
        for (at, field) in self.fields.iter().enumerate() {
            let (found, wanted) = (reader.i32()? as u32, oids::told_oid(field.ty()));
            if is_other_type(found, wanted) {
                let message = format!(
                    "binary data has type {found} instead of expected {wanted} in record column {}",
                    at + 1
                );
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
            }
            values.push(match reader.i32()? {
                -1 => None,
                length => Some(reader.take(usize::try_from(length).map_err(|_| too_short())?)?),
            });
        }
        reader.end()?;
        self.append(|at, field| match values[at] {
            Some(value) => field.append_binary(value),
            None => {
                field.append_null();
                Ok(())
            }
        })
    }

    /// The array; the builder is empty again.
    pub(super) fn finish(&mut self, ty: &SqlType) -> ArrayRef {
        let rows = self.valid.len();
        let columns: Vec<ArrayRef> = self.fields.iter_mut().map(ColumnBuilder::finish).collect();
        let DataType::Struct(fields) = ty.arrow_type() else { return new_null_array(&DataType::Null, rows) };
        match columns.is_empty() {
            true => Arc::new(StructArray::new_empty_fields(rows, nulls(&mut self.valid))),
            false => Arc::new(StructArray::new(fields, columns, nulls(&mut self.valid))),
        }
    }

    fn append(&mut self, mut one: impl FnMut(usize, &mut ColumnBuilder) -> Result<()>) -> Result<()> {
        let rows = self.valid.len();
        for at in 0..self.fields.len() {
            if let Err(error) = one(at, &mut self.fields[at]) {
                self.fields.iter_mut().for_each(|field| field.truncate(rows));
                return Err(error);
            }
        }
        self.valid.push(true);
        Ok(())
    }
}

fn malformed(text: &str, detail: &str) -> Error {
    let message = format!("malformed record literal: \"{text}\"");
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
}

/// Splits `(1,"a b",)` into its fields. An empty, unquoted field is NULL.
fn split(text: &str, count: usize) -> Result<Vec<Option<String>>> {
    let space = |c: char| c.is_ascii_whitespace() || c == '\x0b';
    let inside = text.trim_start_matches(space).strip_prefix('(');
    let inside = inside.ok_or_else(|| malformed(text, "Missing left parenthesis."))?;
    let mut rest = inside.chars();
    let mut values = Vec::with_capacity(count);
    let mut value = String::new();
    let (mut quoted, mut is_null) = (false, true);
    loop {
        let Some(c) = rest.next() else { return Err(malformed(text, "Unexpected end of input.")) };
        match c {
            ',' | ')' if !quoted => {
                // For a type without fields, `()` holds no value, not one NULL.
                if count > 0 {
                    values.push((!is_null).then(|| std::mem::take(&mut value)));
                }
                is_null = true;
                if c == ')' {
                    break;
                }
                if values.len() == count {
                    return Err(malformed(text, "Too many columns."));
                }
                continue;
            }
            '"' if quoted && rest.as_str().starts_with('"') => value.extend(rest.next()),
            '"' => quoted = !quoted,
            '\\' => match rest.next() {
                Some(c) => value.push(c),
                None => return Err(malformed(text, "Unexpected end of input.")),
            },
            c => value.push(c),
        }
        is_null = false;
    }
    if values.len() < count {
        return Err(malformed(text, "Too few columns."));
    }
    match rest.as_str().trim_start_matches(space).is_empty() {
        true => Ok(values),
        false => Err(malformed(text, "Junk after right parenthesis.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_told_apart_as_postgresql_tells_them() {
        let of = |text: &str| split(text, 3).map_err(|error| error.detail().unwrap_or_default().to_owned());
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(of(" ( 1 , \"x y\" ,) "), Ok(vec![some(" 1 "), some(" x y "), None]));
        assert_eq!(of("(1,\"a\"\"b\\\"c\\d\",\"\")"), Ok(vec![some("1"), some("a\"b\"cd"), some("")]));
        assert_eq!(of("1,2,3"), Err("Missing left parenthesis.".to_owned()));
        assert_eq!(of("(1,2"), Err("Unexpected end of input.".to_owned()));
        assert_eq!(of("(1,2)"), Err("Too few columns.".to_owned()));
        assert_eq!(of("(1,2,3,4)"), Err("Too many columns.".to_owned()));
        assert_eq!(of("(1,2,3)x"), Err("Junk after right parenthesis.".to_owned()));
    }
}
