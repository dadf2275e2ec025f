//! The text of a float: the fewest digits that read back as the same value, in PostgreSQL's notation.
//!
//! PostgreSQL finds the same digits with another algorithm, Ryū. A decimal that lies exactly half way to the next float (`3e10`
//! as a float4) is printed as released versions of Quiver print it, although PostgreSQL prints more digits.

/// Appends a float4.
pub fn put_float4(value: f32, out: &mut Vec<u8>) {
    match special(f64::from(value)) {
        Some(text) => out.extend_from_slice(text.as_bytes()),
        None => put_digits(zmij::Buffer::new().format_finite(value), (1e-4..1e6).contains(&value.abs()), out),
    }
}

/// Appends a float8.
pub fn put_float8(value: f64, out: &mut Vec<u8>) {
    match special(value) {
        Some(text) => out.extend_from_slice(text.as_bytes()),
        None => {
            put_digits(zmij::Buffer::new().format_finite(value), (1e-4..1e15).contains(&value.abs()), out)
        }
    }
}

/// Appends a float with at most some significant digits, as C's `%g` does.
pub(super) fn put_rounded(value: f64, digits: u32, out: &mut Vec<u8>) {
    if let Some(text) = special(value) {
        return out.extend_from_slice(text.as_bytes());
    }
    let digits = digits.max(1) as usize;
    let scientific = format!("{value:.*e}", digits - 1);
    let exponent = scientific.split_once('e').and_then(|(_, it)| it.parse::<isize>().ok()).unwrap_or(0);
    match (digits - 1).checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(0) => out.extend(format!("{value:.0}").bytes()),
        Some(decimals) => {
            out.extend(format!("{value:.decimals$}").trim_end_matches('0').trim_end_matches('.').bytes())
        }
        None => put_digits(&scientific, false, out),
    }
}

fn special(value: f64) -> Option<&'static str> {
    match value {
        _ if value.is_nan() => Some("NaN"),
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        0.0 => Some(if value.is_sign_negative() { "-0" } else { "0" }),
        _ => None,
    }
}

/// `text` has a form such as `-0.0125`, `100.0` or `1.25e-7`. The library writes no exponent wherever PostgreSQL writes none
/// (`is_plain`).
fn put_digits(text: &str, is_plain: bool, out: &mut Vec<u8>) {
    if is_plain {
        return out.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
    }
    let (sign, text) = text.split_at(usize::from(text.starts_with('-')));
    let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_start_matches('0');
    let exponent = exponent.parse().unwrap_or(0) + significant.len() as i32 - fraction.len() as i32 - 1;
    let (first, rest) = significant.trim_end_matches('0').split_at(1);
    let point = if rest.is_empty() { "" } else { "." };
    out.extend_from_slice(format!("{sign}{first}{point}{rest}e{exponent:+03}").as_bytes());
}
