//! The binary forms of values that are more than their bytes in network order.

use crate::calendar::{POSTGRES_EPOCH_DAYS, POSTGRES_EPOCH_US, is_day, is_instant};
use arrow::datatypes::IntervalMonthDayNano;
use quiver_base::numeric::Numeric;
use quiver_base::{Hstore, ZonedTime};

/// date: days since 2000.
pub(super) fn put_date(days: i32, out: &mut Vec<u8>) {
    let sent = if is_day(days) { days.saturating_sub(POSTGRES_EPOCH_DAYS) } else { days };
    out.extend_from_slice(&sent.to_be_bytes());
}

/// timestamp and timestamptz: microseconds since 2000.
pub(super) fn put_timestamp(timestamp_us: i64, out: &mut Vec<u8>) {
    let sent =
        if is_instant(timestamp_us) { timestamp_us.saturating_sub(POSTGRES_EPOCH_US) } else { timestamp_us };
    out.extend_from_slice(&sent.to_be_bytes());
}

/// interval: microseconds, days, months.
pub(super) fn put_interval(value: IntervalMonthDayNano, out: &mut Vec<u8>) {
    out.extend_from_slice(&(value.nanoseconds / 1_000).to_be_bytes());
    out.extend_from_slice(&value.days.to_be_bytes());
    out.extend_from_slice(&value.months.to_be_bytes());
}

/// timetz: microseconds, and seconds west of UTC.
pub(super) fn put_timetz(value: ZonedTime, out: &mut Vec<u8>) {
    out.extend(value.time_us.to_be_bytes());
    out.extend((-value.offset_s()).to_be_bytes());
}

/// hstore: the number of pairs, and each key and value after its length.
pub(super) fn put_hstore(value: &Hstore, out: &mut Vec<u8>) {
    out.extend((value.pairs().len() as i32).to_be_bytes());
    for string in value.pairs().flat_map(|(key, value)| [Some(key), value]) {
        out.extend(string.map_or(-1, |it| it.len() as i32).to_be_bytes());
        out.extend_from_slice(string.unwrap_or_default().as_bytes());
    }
}

/// numeric: groups of four decimal digits around the point.
pub(super) fn put_numeric(value: &Numeric, out: &mut Vec<u8>) {
    match value {
        // The scale of an infinity means nothing, but this is what PostgreSQL sends.
        Numeric::NegativeInfinity => return out.extend_from_slice(&[0, 0, 0, 0, 0xF0, 0, 0, 0x20]),
        Numeric::Infinity => return out.extend_from_slice(&[0, 0, 0, 0, 0xD0, 0, 0, 0x20]),
        Numeric::NaN => return out.extend_from_slice(&[0, 0, 0, 0, 0xC0, 0, 0, 0]),
        Numeric::Small(..) | Numeric::Large(..) => {}
    }
    let text = value.to_string();
    let digits = text.trim_start_matches(['-', '0']);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let display_scale = fraction.len() as i16;
    let mut groups = Vec::with_capacity(whole.len() / 4 + fraction.len() / 4 + 2);
    let lead = whole.len() % 4;
    if lead > 0 {
        groups.push(group(&whole.as_bytes()[..lead]));
    }
    groups.extend(whole.as_bytes()[lead..].chunks(4).map(group));
    let mut weight = (groups.len() as i32 - 1) as i16;
    for chunk in fraction.as_bytes().chunks(4) {
        let padding = 10_i16.pow(4 - chunk.len() as u32);
        groups.push(group(chunk) * padding);
    }
    let zeros = groups.iter().take_while(|group| **group == 0).count();
    groups.drain(..zeros);
    weight -= zeros as i16;
    while groups.last() == Some(&0) {
        groups.pop();
    }
    if groups.is_empty() {
        weight = 0;
    }
    let sign: u16 = if value.is_negative() { 0x4000 } else { 0 };
    out.extend_from_slice(&(groups.len() as i16).to_be_bytes());
    out.extend_from_slice(&weight.to_be_bytes());
    out.extend_from_slice(&sign.to_be_bytes());
    out.extend_from_slice(&display_scale.to_be_bytes());
    for group in groups {
        out.extend_from_slice(&group.to_be_bytes());
    }
}

fn group(digits: &[u8]) -> i16 {
    digits.iter().fold(0, |value, digit| value * 10 + i16::from(digit - b'0'))
}
