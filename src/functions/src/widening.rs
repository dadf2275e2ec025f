//! The conversions that a comparison applies to a column of another type, and their inverses. `run_at > now()` converts a `timestamp` to
//! a `timestamptz`, and a `char(n)` loses its padding. Indexes hold the stored values, so they need bounds on those.

use crate::recipe::Recipe;
use crate::{Function, PgCast};
use arrow::array::{ArrayRef, AsArray, Date32Array, StringArray, TimestampMicrosecondArray};
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::SqlType;
use quiver_types::calendar::{DAY_US, Zone, offset_at_s};
use std::sync::Arc;

/// Instants beyond this one stand for infinity, or for dates that no timestamp can hold.
const INSTANT_MAX_US: u64 = i64::MAX as u64 / 2;

/// A conversion that keeps the order of values, at least roughly.
#[derive(Clone, Copy, Debug)]
pub enum Widening {
    /// A `date` or a `timestamp` is read as a time in a zone.
    Local {
        /// Whether the stored value is a date.
        is_date: bool,
        /// The session's zone, or UTC if the result has no zone either.
        zone: Zone,
    },
    /// A `char` of this length loses its trailing blanks.
    Unpadded(Option<usize>),
}

impl Widening {
    /// The conversion that an expression is, and its operand.
    pub fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<(Widening, &Arc<dyn PhysicalExpr>)> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let ([operand], function) = (call.args(), call.fun().inner()) else { return None };
        let recipe = function.downcast_ref().map(PgCast::recipe);
        let (from, to, style) =
            match recipe.as_ref().or_else(|| function.downcast_ref::<Function>()?.recipe.as_ref())? {
                Recipe::Cast(from, to, _, style) => (from.get(), to.get(), style),
                Recipe::FirstInstant(to, style) => (SqlType::Date, to.get(), style),
                _ => return None,
            };
        let is_date = from == SqlType::Date;
        let widening = match (from, to) {
            (SqlType::Date, SqlType::Timestamp(None)) => Widening::Local { is_date, zone: Zone::UTC },
            (SqlType::Date | SqlType::Timestamp(_), SqlType::Timestamptz(None)) => {
                Widening::Local { is_date, zone: style.0.input.time_zone }
            }
            (SqlType::Bpchar(length), SqlType::Text) => Widening::Unpadded(length.map(|it| it as usize)),
            _ => return None,
        };
        Some((widening, operand))
    }

    /// Inclusive bounds for `conversion op value`, with the one value in an array. The stored values that pass `>`, `>=` or `=` are at
    /// least the first bound, and those that pass `<`, `<=` or `=` are at most the second.
    pub fn bounds(self, op: Operator, value: &ArrayRef) -> Option<[ArrayRef; 2]> {
        match self {
            Widening::Local { is_date, zone } => {
                let instant = value.as_primitive_opt::<TimestampMicrosecondType>()?.iter().next()??;
                // The bounds are tight, because an ordered scan would otherwise begin with a whole day of rows that fail.
                let step = i64::from(matches!(op, Operator::Gt | Operator::Lt));
                let [first, last] = local_times(instant, zone)?;
                let rounding = if is_date { DAY_US - 1 } else { 0 };
                Some([first + step + rounding, last - step].map(|local| stored_times([local], is_date)))
            }
            Widening::Unpadded(_) => {
                let text = value.as_string_opt::<i32>()?.iter().next()??;
                // A blank sorts after a control character, and before `!`.
                let last = format!("{}!", text.split(|c| c < ' ').next()?);
                Some([text, &last].map(|bound| Arc::new(StringArray::from(vec![bound])) as ArrayRef))
            }
        }
    }

    /// Stored values that include all whose conversion is among `values`. Returns `None` if only [bounds](Self::bounds) describe them.
    pub fn sources(self, values: &ArrayRef) -> Option<ArrayRef> {
        match self {
            Widening::Local { is_date, zone } => {
                let instants = values.as_primitive_opt::<TimestampMicrosecondType>()?.iter().flatten();
                let mut times =
                    instants.map(|it| local_times(it, zone)).collect::<Option<Vec<_>>>()?.concat();
                times.dedup();
                times.retain(|local| !is_date || local % DAY_US == 0);
                Some(stored_times(times, is_date))
            }
            Widening::Unpadded(length) => {
                let (length, texts) = (length?, values.as_string_opt::<i32>()?.iter().flatten());
                let padded =
                    |text: &str| text.to_owned() + &" ".repeat(length.saturating_sub(text.chars().count()));
                Some(Arc::new(StringArray::from_iter_values(texts.map(padded))))
            }
        }
    }
}

/// The earliest and the latest local time that can mean an instant. They differ within a day of a change of the clocks.
fn local_times(instant: i64, zone: Zone) -> Option<[i64; 2]> {
    let local = |probed| instant + i64::from(offset_at_s(zone, probed)) * 1_000_000;
    let mut times =
        (instant.unsigned_abs() < INSTANT_MAX_US).then(|| [instant - DAY_US, instant + DAY_US].map(local))?;
    times.sort_unstable();
    Some(times)
}

fn stored_times(times: impl IntoIterator<Item = i64>, is_date: bool) -> ArrayRef {
    match is_date {
        true => {
            Arc::new(Date32Array::from_iter_values(times.into_iter().map(|it| it.div_euclid(DAY_US) as i32)))
        }
        false => Arc::new(TimestampMicrosecondArray::from_iter_values(times)),
    }
}
