//! Encodes composite values in text form, such as `(1,"a b",)`, and in binary form.

use super::column::ColumnEncoder;
use super::list::put_sized;
use crate::oids;
use quiver_base::Result;

/// Writes the text form, in which a NULL field is empty.
pub(super) fn text(fields: &[ColumnEncoder], row: usize, out: &mut Vec<u8>) -> Result<()> {
    out.push(b'(');
    for (position, field) in fields.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        if !field.is_null(row) {
            let start = out.len();
            field.text(row, out)?;
            quote(out, start);
        }
    }
    out.push(b')');
    Ok(())
}

/// Puts the value that `out[start..]` holds into quotes if its text needs them.
fn quote(out: &mut Vec<u8>, start: usize) {
    let special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'(' | b')' | b',' | b' ' | 9..=13);
    if out.len() > start && !out[start..].iter().any(special) {
        return;
    }
    let text = out.split_off(start);
    out.push(b'"');
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(byte);
        }
        out.push(byte);
    }
    out.push(b'"');
}

/// Writes the binary form: the number of fields, then each field's type oid, length and value.
pub(super) fn binary(fields: &[ColumnEncoder], row: usize, out: &mut Vec<u8>) -> Result<()> {
    out.extend_from_slice(&(fields.len() as i32).to_be_bytes());
    for field in fields {
        out.extend_from_slice(&oids::told_oid(&field.ty).to_be_bytes());
        match field.is_null(row) {
            true => out.extend_from_slice(&(-1_i32).to_be_bytes()),
            false => put_sized(out, |out| field.binary(row, out))?,
        }
    }
    Ok(())
}
