//! The text forms of `money` and of MAC addresses, which depend on no setting. The messages about duplicate keys need them too.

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

/// The bytes of a `macaddr` or a `macaddr8`, such as `08:00:2b:01:02:03`.
pub fn mac_address_text(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}
