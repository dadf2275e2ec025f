//! The text forms of `money`, `pg_lsn` and MAC addresses, which depend on no setting. The messages about duplicate keys
//! need them too.

use crate::{Error, Result, SqlState};

/// Reads a position in PostgreSQL's log, such as `16/B374D848`.
pub fn parse_lsn(text: &str) -> Result<u64> {
    let half =
        |text: &str| u64::from_str_radix(text, 16).ok().filter(|_| text.len() <= 8 && !text.starts_with('+'));
    text.split_once('/').and_then(|(high, low)| Some(half(high)? << 32 | half(low)?)).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type pg_lsn: \"{text}\""),
        )
    })
}

/// Formats a position in PostgreSQL's log.
pub fn show_lsn(lsn: u64) -> String {
    format!("{:X}/{:X}", lsn >> 32, lsn & 0xffff_ffff)
}

/// The position that the bytes of a `pg_lsn` stand for.
pub fn lsn_of_bytes(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |lsn, byte| lsn << 8 | u64::from(*byte))
}

/// An amount of cents as the locale `C` writes it, such as `-$1,234.50`.
pub fn money_text(cents: i64) -> String {
    let whole = (cents.unsigned_abs() / 100).to_string();
    let mut text = String::from(if cents < 0 { "-$" } else { "$" });
    for (at, digit) in whole.char_indices() {
        text.extend((at > 0 && (whole.len() - at).is_multiple_of(3)).then_some(','));
        text.push(digit);
    }
    format!("{text}.{:02}", cents.unsigned_abs() % 100)
}

/// Formats a `macaddr` or a `macaddr8`, such as `08:00:2b:01:02:03`.
pub fn mac_address_text(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}
