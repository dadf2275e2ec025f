//! The text forms of single values, digit for digit as PostgreSQL prints them.

pub use super::float::{put_float4, put_float8};
use crate::calendar::Zone;
use crate::calendar::{DAY_US, civil_from_days, is_day, is_instant, offset_at_s};
use std::io::Write;

/// Writing to a `Vec` cannot fail.
pub(super) const VEC_WRITES: &str = "a Vec takes all bytes";

/// An integer.
pub fn put_int(value: i64, out: &mut Vec<u8>) {
    write!(out, "{value}").expect(VEC_WRITES);
}

/// date, from days since 1970.
pub fn put_date(days: i32, out: &mut Vec<u8>) {
    if !is_day(days) {
        return put_infinity(days > 0, out);
    }
    let before_christ = put_day(i64::from(days), out);
    put_era(before_christ, out);
}

fn put_infinity(late: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(if late { b"infinity" } else { b"-infinity" });
}

fn put_day(days: i64, out: &mut Vec<u8>) -> bool {
    let (year, month, day) = civil_from_days(days);
    let shown = year_of_era(year);
    write!(out, "{shown:04}-{month:02}-{day:02}").expect(VEC_WRITES);
    year <= 0
}

/// The year 0 is 1 BC.
pub(super) fn year_of_era(year: i64) -> i64 {
    if year <= 0 { 1 - year } else { year }
}

pub(super) fn put_era(before_christ: bool, out: &mut Vec<u8>) {
    if before_christ {
        out.extend_from_slice(b" BC");
    }
}

/// time, from microseconds since midnight.
pub fn put_time(time_us: i64, out: &mut Vec<u8>) {
    let seconds = time_us / 1_000_000;
    write!(out, "{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60).expect(VEC_WRITES);
    put_fraction(time_us % 1_000_000, out);
}

pub(super) fn put_fraction(micros: i64, out: &mut Vec<u8>) {
    if micros != 0 {
        write!(out, ".{micros:06}").expect(VEC_WRITES);
        while out.last() == Some(&b'0') {
            out.pop();
        }
    }
}

/// timestamp, from microseconds since 1970.
pub fn put_timestamp(timestamp_us: i64, out: &mut Vec<u8>) {
    if !is_instant(timestamp_us) {
        return put_infinity(timestamp_us > 0, out);
    }
    let before_christ = put_moment(timestamp_us, out);
    put_era(before_christ, out);
}

fn put_moment(timestamp_us: i64, out: &mut Vec<u8>) -> bool {
    let before_christ = put_day(timestamp_us.div_euclid(DAY_US), out);
    out.push(b' ');
    put_time(timestamp_us.rem_euclid(DAY_US), out);
    before_christ
}

/// timestamptz in a zone, from microseconds since 1970.
pub fn put_timestamptz(timestamp_us: i64, zone: Zone, out: &mut Vec<u8>) {
    if !is_instant(timestamp_us) {
        return put_infinity(timestamp_us > 0, out);
    }
    let offset_s = offset_at_s(zone, timestamp_us);
    let before_christ = put_moment(timestamp_us.saturating_add(i64::from(offset_s) * 1_000_000), out);
    let (sign, ahead_s) = if offset_s < 0 { ('-', -offset_s) } else { ('+', offset_s) };
    write!(out, "{sign}{:02}", ahead_s / 3_600).expect(VEC_WRITES);
    if ahead_s % 3_600 != 0 {
        write!(out, ":{:02}", ahead_s / 60 % 60).expect(VEC_WRITES);
    }
    if ahead_s % 60 != 0 {
        write!(out, ":{:02}", ahead_s % 60).expect(VEC_WRITES);
    }
    put_era(before_christ, out);
}

/// interval in the `postgres` style.
pub fn put_interval(months: i32, days: i32, time_us: i64, out: &mut Vec<u8>) {
    let mut writer = IntervalWriter { out, first: true, after_negative: false };
    writer.unit(months / 12, "year");
    writer.unit(months % 12, "mon");
    writer.unit(days, "day");
    let IntervalWriter { out, first, after_negative } = writer;
    if time_us == 0 && !first {
        return;
    }
    if !first {
        out.push(b' ');
    }
    if time_us < 0 {
        out.push(b'-');
    } else if after_negative {
        out.push(b'+');
    }
    let size_us = time_us.unsigned_abs();
    let seconds = size_us / 1_000_000;
    write!(out, "{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60).expect(VEC_WRITES);
    put_fraction((size_us % 1_000_000) as i64, out);
}

struct IntervalWriter<'a> {
    out: &'a mut Vec<u8>,
    first: bool,
    after_negative: bool,
}

impl IntervalWriter<'_> {
    /// Writes a count with its unit. The sign is written for a negative count, and for a positive one after a negative one.
    fn unit(&mut self, count: i32, name: &str) {
        if count == 0 {
            return;
        }
        let space = if self.first { "" } else { " " };
        let plus = if self.after_negative && count > 0 { "+" } else { "" };
        let plural = if count == 1 { "" } else { "s" };
        write!(self.out, "{space}{plus}{count} {name}{plural}").expect(VEC_WRITES);
        self.first = false;
        self.after_negative = count < 0;
    }
}

/// interval in the `iso_8601` style.
pub fn put_interval_iso(months: i32, days: i32, time_us: i64, out: &mut Vec<u8>) {
    if months == 0 && days == 0 && time_us == 0 {
        out.extend_from_slice(b"PT0S");
        return;
    }
    out.push(b'P');
    for (count, letter) in [(months / 12, 'Y'), (months % 12, 'M'), (days, 'D')] {
        if count != 0 {
            write!(out, "{count}{letter}").expect(VEC_WRITES);
        }
    }
    if time_us == 0 {
        return;
    }
    out.push(b'T');
    let (hours, minutes) = (time_us / 3_600_000_000, time_us / 60_000_000 % 60);
    for (count, letter) in [(hours, 'H'), (minutes, 'M')] {
        if count != 0 {
            write!(out, "{count}{letter}").expect(VEC_WRITES);
        }
    }
    let left_us = time_us % 60_000_000;
    if left_us != 0 {
        let sign = if left_us < 0 { "-" } else { "" };
        write!(out, "{sign}{}", left_us.abs() / 1_000_000).expect(VEC_WRITES);
        put_fraction(left_us.abs() % 1_000_000, out);
        out.push(b'S');
    }
}

/// bytea in the `hex` form.
pub fn put_bytea(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(2 + bytes.len() * 2);
    out.extend_from_slice(b"\\x");
    put_hex(bytes, out);
}

fn put_hex(bytes: &[u8], out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        out.push(DIGITS[usize::from(byte >> 4)]);
        out.push(DIGITS[usize::from(byte & 15)]);
    }
}

/// bytea in the `escape` form.
pub fn put_bytea_escape(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        match byte {
            b'\\' => out.extend_from_slice(b"\\\\"),
            0x20..=0x7e => out.push(*byte),
            _ => write!(out, "\\{byte:03o}").expect(VEC_WRITES),
        }
    }
}

/// uuid.
pub fn put_uuid(bytes: &[u8], out: &mut Vec<u8>) {
    let mut start = 0;
    for length in [4, 2, 2, 2, 6] {
        if start > 0 {
            out.push(b'-');
        }
        put_hex(&bytes[start..start + length], out);
        start += length;
    }
}

/// Puts the array item that `out[start..]` holds into quotes if its text needs them.
pub fn quote_array_item(out: &mut Vec<u8>, start: usize) {
    let text = &out[start..];
    let special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'{' | b'}' | b',' | b' ' | 9..=13);
    if !text.is_empty() && !text.iter().any(special) && !text.eq_ignore_ascii_case(b"null") {
        return;
    }
    let text = out.split_off(start);
    out.push(b'"');
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(byte);
    }
    out.push(b'"');
}
