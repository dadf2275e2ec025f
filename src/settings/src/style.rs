//! The settings that say how values are read and written as text.

use super::value::zone;
use quiver_types::calendar::Zone;
use quiver_types::decode::{DateOrder, InputStyle};
use quiver_types::encode::{DateStyle, IntervalStyle, OutputStyle};

/// Their values as statements use them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Style {
    time_zone: Zone,
    date_order: DateOrder,
    dates: DateStyle,
    intervals: IntervalStyle,
    escape_bytea: bool,
    fewer_float_digits: Option<u32>,
}

impl Style {
    /// `kept` returns the value of a setting.
    pub(super) fn of<'a>(kept: impl Fn(&str) -> &'a str) -> Style {
        let (format, order) = kept("datestyle").split_once(", ").unwrap_or_default();
        Style {
            time_zone: zone("TimeZone", kept("timezone")).unwrap_or(Zone::UTC),
            date_order: match order {
                "DMY" => DateOrder::Dmy,
                "YMD" => DateOrder::Ymd,
                _ => DateOrder::Mdy,
            },
            dates: match (format, order) {
                ("SQL", "DMY") => DateStyle::SqlDmy,
                ("SQL", _) => DateStyle::SqlMdy,
                ("Postgres", "DMY") => DateStyle::PostgresDmy,
                ("Postgres", _) => DateStyle::PostgresMdy,
                ("German", _) => DateStyle::German,
                _ => DateStyle::Iso,
            },
            intervals: match kept("intervalstyle") {
                "postgres_verbose" => IntervalStyle::PostgresVerbose,
                "sql_standard" => IntervalStyle::SqlStandard,
                "iso_8601" => IntervalStyle::Iso8601,
                _ => IntervalStyle::Postgres,
            },
            escape_bytea: kept("bytea_output") == "escape",
            fewer_float_digits: kept("extra_float_digits")
                .parse()
                .ok()
                .and_then(|it: i32| (-it).try_into().ok()),
        }
    }

    pub(super) fn input(self, now_us: i64) -> InputStyle {
        let Style { time_zone, date_order, intervals, .. } = self;
        InputStyle { time_zone, now_us, date_order, spreads_sign: intervals == IntervalStyle::SqlStandard }
    }

    pub(super) fn output(self) -> OutputStyle {
        let Style { time_zone, dates, intervals, escape_bytea, fewer_float_digits, .. } = self;
        OutputStyle { time_zone, dates, intervals, escape_bytea, fewer_float_digits, names: None }
    }
}
