//! Describes how a function was built. Most functions here are closures, so a recipe names the constructor and its arguments for
//! [`crate::PortableFunction`].

use quiver_base::{IntervalFields, IntervalModifier, SqlType};
use quiver_types::calendar::Zone;
use quiver_types::decode::{DateOrder, InputStyle};
use quiver_types::encode::{DateStyle, IntervalStyle, OutputStyle};
use quiver_types::{CastStyle, Clock};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// Where a function comes from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Recipe {
    Fixed,
    Extension,
    Engine,
    /// A built-in function of DataFusion, which its simplifier substitutes for the one that the engine registers.
    DataFusion,
    /// A [`crate::session_function`], with the start time of the server.
    Session(Style, i64),
    /// The source type, the target type, whether the cast is explicit, and the session's text formats.
    Cast(Type, Type, bool, Style),
    FirstInstant(Type, Style),
    Label(Type),
    TypedAs(Type),
    IntMath(Symbol, Type),
    DateMath(Symbol, Type, Type),
    IntervalMath(Symbol, Type, ZoneName),
    /// A [`crate::numeric_function`].
    Numeric,
    Neighbour(crate::Neighbour, Type),
    Extract(String, ZoneName),
    Regex(Symbol),
    Json(String),
    /// The operator, and true for ANY or false for ALL.
    CompareArray(Symbol, bool),
    Extreme(bool, Type),
    Key(Type),
    TrimmedJsonb,
    OneZero,
    KeyDigits,
    /// A function that reads user-defined text search objects with this fingerprint. Nodes without a catalog cannot make it.
    TextSearch(u64),
}

/// A type with the precision of its seconds and the fields of an interval, which its own serialised form leaves out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Type(
    SqlType,
    Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<IntervalFields>,
);

impl Type {
    pub(crate) fn of(ty: &SqlType) -> Type {
        Type(ty.clone(), ty.leaf().precision(), ty.leaf().interval_fields())
    }

    pub(crate) fn get(&self) -> SqlType {
        let of_items = |item: &SqlType| Box::new(Type(item.clone(), self.1, self.2).get());
        match &self.0 {
            SqlType::Array(item) => SqlType::Array(of_items(item)),
            SqlType::MultiArray(item) => SqlType::MultiArray(of_items(item)),
            SqlType::Interval(_) => SqlType::Interval(IntervalModifier::new(self.2, self.1)),
            ty => ty.clone().with_precision(self.1),
        }
    }
}

/// An operator.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Symbol(pub(crate) &'static str);

const SYMBOLS: [&str; 19] = [
    "+", "-", "*", "/", "%", "=", "<>", "<", "<=", ">", ">=", "~", "!~", "~*", "!~*", "~~", "!~~", "~~*",
    "!~~*",
];

impl<'de> Deserialize<'de> for Symbol {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Symbol, D::Error> {
        let text = String::deserialize(deserializer)?;
        let known = SYMBOLS.into_iter().find(|symbol| *symbol == text);
        known.map(Symbol).ok_or_else(|| D::Error::custom(format!("unknown operator {text}")))
    }
}

/// A time zone, serialised by its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ZoneName(pub(crate) Zone);

impl Serialize for ZoneName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.name().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ZoneName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ZoneName, D::Error> {
        let name = String::deserialize(deserializer)?;
        Zone::named(&name).map(ZoneName).ok_or_else(|| D::Error::custom(format!("no time zone {name}")))
    }
}

/// A session's text forms. Serialising it reads the session's clock, and leaves out the names behind oids.
#[derive(Clone, Debug)]
pub(crate) struct Style(pub(crate) Arc<CastStyle>);

#[derive(Debug, Serialize, Deserialize)]
struct StyleValues {
    zones: [ZoneName; 2],
    /// A position in [`DATE_ORDERS`].
    date_order: usize,
    /// A position in [`DateStyle::ALL`].
    dates: usize,
    /// A position in [`IntervalStyle::ALL`].
    intervals: usize,
    spreads_sign: bool,
    escape_bytea: bool,
    fewer_float_digits: Option<u32>,
    transaction_start_us: i64,
    statement_start_us: i64,
}

const DATE_ORDERS: [DateOrder; 3] = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd];

impl Clock for StyleValues {
    fn transaction_start_us(&self) -> i64 {
        self.transaction_start_us
    }

    fn statement_start_us(&self) -> i64 {
        self.statement_start_us
    }
}

impl Serialize for Style {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let style = self.0.at_run();
        let CastStyle { input, output, session, .. } = style.as_ref();
        let values = StyleValues {
            zones: [ZoneName(input.time_zone), ZoneName(output.time_zone)],
            date_order: DATE_ORDERS.iter().position(|order| *order == input.date_order).unwrap_or_default(),
            dates: output.dates as usize,
            intervals: output.intervals as usize,
            spreads_sign: input.spreads_sign,
            escape_bytea: output.escape_bytea,
            fewer_float_digits: output.fewer_float_digits,
            transaction_start_us: input.now_us,
            statement_start_us: session.as_ref().map_or(input.now_us, |clock| clock.statement_start_us()),
        };
        values.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Style {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Style, D::Error> {
        let values = StyleValues::deserialize(deserializer)?;
        let StyleValues { zones: [input, output], spreads_sign, escape_bytea, fewer_float_digits, .. } =
            values;
        let unknown = || D::Error::custom("unknown style");
        let date_order = *DATE_ORDERS.get(values.date_order).ok_or_else(unknown)?;
        Ok(Style(Arc::new(CastStyle {
            input: InputStyle {
                time_zone: input.0,
                now_us: values.transaction_start_us,
                date_order,
                spreads_sign,
            },
            output: OutputStyle {
                time_zone: output.0,
                dates: *DateStyle::ALL.get(values.dates).ok_or_else(unknown)?,
                intervals: *IntervalStyle::ALL.get(values.intervals).ok_or_else(unknown)?,
                escape_bytea,
                fewer_float_digits,
                names: None,
            },
            oids: None,
            session: Some(Arc::new(values)),
        })))
    }
}
