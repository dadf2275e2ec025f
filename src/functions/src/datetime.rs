//! Functions and operators of dates, times and intervals.

pub(crate) mod date_parse;
pub(crate) mod date_trunc;
pub(crate) mod dates;
pub(crate) mod intervals;
pub(crate) mod make_dates;
pub(crate) mod overlaps;
pub(crate) mod series;
pub(crate) mod time;
pub(crate) mod to_char;
pub(crate) mod zones;
