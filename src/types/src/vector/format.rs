//! A vector's text form, as pgvector prints it: each number is the shortest that reads back as the same float4, laid out
//! as PostgreSQL does.

use crate::encode::scalar::{put_float4, put_int};

/// `[1,2.5,-3e+10]`.
pub fn format(values: &[f32]) -> String {
    let mut out = String::with_capacity(values.len() * 12 + 2);
    write(&mut out, values);
    out
}

/// Appends the text form.
pub fn write(out: &mut String, values: &[f32]) {
    out.push('[');
    let mut scratch = Vec::with_capacity(24);
    for (index, value) in values.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write_float4(out, &mut scratch, *value);
    }
    out.push(']');
}

fn write_float4(out: &mut String, scratch: &mut Vec<u8>, value: f32) {
    scratch.clear();
    // Small whole numbers are common and need no search for the shortest form.
    match value == value.trunc() && value.abs() < 1e6 && value != 0.0 {
        true => put_int(value as i64, scratch),
        false => put_float4(value, scratch),
    }
    out.push_str(str::from_utf8(scratch).expect("a number is written in ASCII"));
}
