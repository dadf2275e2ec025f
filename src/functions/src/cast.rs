//! The function that casts by PostgreSQL's rules, and the function that only labels its argument with a SQL type.

use super::Function;
use crate::recipe::{Recipe, Style, Type};
use arrow::array::{Array, ArrayRef, AsArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Date32Type, FieldRef, TimestampMicrosecondType};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quiver_base::SqlType;
use quiver_types::calendar::DAY_US;
use quiver_types::oids::shows_name;
use quiver_types::{CastContext, CastStyle, cast_array, is_oid, to_datafusion};
use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// `CAST(x AS t)` by PostgreSQL's rules.
#[derive(Debug)]
pub struct PgCast {
    from: SqlType,
    to: SqlType,
    context: CastContext,
    style: Arc<CastStyle>,
    signature: Signature,
}

impl PartialEq for PgCast {
    fn eq(&self, other: &Self) -> bool {
        self.from == other.from && self.to == other.to && self.context == other.context
    }
}

impl Eq for PgCast {}

impl Hash for PgCast {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.from.hash(state);
        self.to.hash(state);
        self.context.hash(state);
    }
}

impl ScalarUDFImpl for PgCast {
    fn name(&self) -> &str {
        "cast"
    }

    fn display_name(&self, args: &[Expr]) -> DfResult<String> {
        Ok(format!("CAST({} AS {})", args[0], self.to))
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        Ok(format!("CAST({} AS {})", args[0].schema_name(), self.to))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Ok(self.to.arrow_type())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(self.to.field("cast", true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let scalar = matches!(args.args[0], ColumnarValue::Scalar(_));
        let rows = if scalar { 1 } else { args.number_rows };
        let array = args.args[0].to_array(rows)?;
        let style = if is_time(&self.to) { self.style.at_run() } else { Cow::Borrowed(&*self.style) };
        let result = cast_array(&array, &self.from, &self.to, self.context, &style).map_err(to_datafusion)?;
        if scalar {
            return Ok(ColumnarValue::Scalar(quiver_types::only_value(&result)?));
        }
        Ok(ColumnarValue::Array(result))
    }
}

impl PgCast {
    /// The cast as a function.
    pub fn udf(from: &SqlType, to: &SqlType, context: CastContext, style: &Arc<CastStyle>) -> Arc<ScalarUDF> {
        if let Some(names) = style.oids.as_ref().filter(|_| shows_name(from) || shows_name(to)) {
            names.note_use();
        }
        let volatility = if from == to { Volatility::Immutable } else { volatility(from, to) };
        let (from, to, style, signature) =
            (from.clone(), to.clone(), style.clone(), Signature::any(1, volatility));
        Arc::new(ScalarUDF::new_from_impl(PgCast { from, to, context, style, signature }))
    }

    /// Whether the cast at most forgets a modifier of its type, such as a length.
    pub fn keeps_value(&self) -> bool {
        self.from == self.to || quiver_types::without_modifier(&self.from) == self.to
    }

    /// Whether the cast only forgets the dimensions of a vector.
    pub(crate) fn drops_dimensions(&self) -> bool {
        matches!(
            (&self.from, &self.to),
            (SqlType::Vector(_), SqlType::Vector(None)) | (SqlType::Halfvec(_), SqlType::Halfvec(None))
        )
    }

    /// Whether the cast is that of a `cidr` to an `inet`, which has the same bytes.
    pub fn is_of_cidr(&self) -> bool {
        (&self.from, &self.to) == (&SqlType::Cidr, &SqlType::Inet)
    }

    /// Whether the cast converts a number to a number.
    pub fn is_between_numbers(&self) -> bool {
        quiver_types::is_number(&self.from) && quiver_types::is_number(&self.to)
    }

    /// Whether the cast reads a string with the input function of another type, which may reject it.
    pub fn parses(&self) -> bool {
        let is_string = |ty: &SqlType| quiver_types::is_text(ty.leaf()) || *ty.leaf() == SqlType::Citext;
        is_string(&self.from) && !is_string(&self.to)
    }

    /// A cast of an array to its own type, which labels the items with their SQL type.
    pub fn relabelling(ty: &SqlType, style: &Arc<CastStyle>) -> Arc<ScalarUDF> {
        PgCast::udf(ty, ty, CastContext::Explicit, style)
    }

    pub(crate) fn recipe(&self) -> Recipe {
        let is_explicit = self.context == CastContext::Explicit;
        Recipe::Cast(Type::of(&self.from), Type::of(&self.to), is_explicit, Style(self.style.clone()))
    }

    /// Whether its result may be a time with the offset that the session's zone has today.
    pub(crate) fn reads_date(&self) -> bool {
        matches!(self.to.leaf(), SqlType::Timetz(_))
    }

    /// Whether the cast depends only on its argument and on the settings and catalog used to analyse the statement. This holds
    /// for casts from a time to another time type or to text, and between oids and their names. It does not hold for text that
    /// may name the current time, or for enums, whose labels can change.
    pub fn is_by_style(&self) -> bool {
        let is_one_time = |ty: &SqlType| is_time(ty) && !ty.is_array();
        let has_oids = |ty: &SqlType| is_oid(if let SqlType::Array(item) = ty { item } else { ty });
        // The offset that a time gets depends on the current date.
        if matches!((&self.from, &self.to), (SqlType::Time(_), SqlType::Timetz(_))) {
            return false;
        }
        has_oids(&self.from)
            || has_oids(&self.to)
            || is_one_time(&self.from) && (is_one_time(&self.to) || self.to.arrow_type().is_string())
    }
}

/// The text forms of dates, times and oid names depend on the session, as does a date in a time zone. Enum labels can be renamed.
fn volatility(from: &SqlType, to: &SqlType) -> Volatility {
    let is_fixed = |ty: &SqlType| {
        matches!(ty, SqlType::Date | SqlType::Time(_) | SqlType::Timestamp(_) | SqlType::Interval(_))
    };
    if is_fixed(from) && is_fixed(to)
        || matches!((from, to), (SqlType::Timetz(_), SqlType::Time(_) | SqlType::Timetz(_)))
    {
        return Volatility::Immutable;
    }
    let depends = |ty: &SqlType| is_oid(ty) || shows_name(ty) || is_time(ty) || has_enum(ty);
    if depends(from) || depends(to) { Volatility::Stable } else { Volatility::Immutable }
}

fn has_enum(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => has_enum(item),
        ty => matches!(ty, SqlType::Enum(_)),
    }
}

/// Whether the text form of a type depends on the session: dates, times, and arrays of those or of oids.
pub fn is_time(ty: &SqlType) -> bool {
    match ty {
        SqlType::Date
        | SqlType::Time(_)
        | SqlType::Timetz(_)
        | SqlType::Timestamp(_)
        | SqlType::Timestamptz(_)
        | SqlType::Interval(_) => true,
        SqlType::Range(kind) | SqlType::Multirange(kind) => is_time(&kind.element()),
        SqlType::Array(item) | SqlType::MultiArray(item) => is_time(item) || is_oid(item),
        _ => false,
    }
}

/// Labels its argument with a SQL type where DataFusion's expressions would lose it. The value is unchanged.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Label {
    pub(crate) ty: SqlType,
    signature: Signature,
}

impl ScalarUDFImpl for Label {
    fn name(&self) -> &str {
        LABEL
    }

    fn display_name(&self, args: &[Expr]) -> DfResult<String> {
        Ok(args[0].to_string())
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        Ok(args[0].schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        Ok(args[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let label = [(quiver_base::SQL_TYPE_KEY.to_owned(), self.ty.metadata())];
        Ok(Arc::new(args.arg_fields[0].as_ref().clone().with_nullable(true).with_metadata(label.into())))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(args.args[0].clone())
    }
}

/// The name of the function that only labels a value with its type.
pub const LABEL: &str = "label";

/// Returns the function that labels its argument with the type `ty`.
pub fn label(ty: &SqlType) -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::new_from_impl(Label {
        ty: ty.clone(),
        signature: Signature::any(1, Volatility::Immutable),
    }))
}

/// Casts dates to their first instant, including dates outside the range of timestamps.
pub fn first_instant(to: &SqlType, style: &Arc<CastStyle>) -> Function {
    let recipe = Recipe::FirstInstant(Type::of(to), Style(style.clone()));
    let (style, ty) = (style.clone(), to.clone());
    let volatility =
        if matches!(to, SqlType::Timestamptz(_)) { Volatility::Stable } else { Volatility::Immutable };
    Function::new(&format!("first instant as {to}"), volatility, to.clone(), move |args| {
        let days = args.array(0).as_primitive::<Date32Type>();
        let first = |day: i32| i64::from(day).checked_mul(DAY_US).unwrap_or_else(|| beyond_timestamps(day));
        let times: ArrayRef = Arc::new(days.unary::<_, TimestampMicrosecondType>(first));
        let instants = cast_array(&times, &SqlType::Timestamp(None), &ty, CastContext::Explicit, &style)?;
        // The offset of a zone must not move a day that is beyond the timestamps to infinity.
        let mut instants = instants.as_primitive::<TimestampMicrosecondType>().values().to_vec();
        for (instant, day) in instants.iter_mut().zip(days.values()) {
            if i64::from(*day).checked_mul(DAY_US).is_none() {
                *instant = beyond_timestamps(*day);
            }
        }
        let instants = TimestampMicrosecondArray::new(instants.into(), days.nulls().cloned());
        Ok(Arc::new(instants.with_data_type(ty.arrow_type())))
    })
    .made_by(recipe)
}

/// The instant that represents a date outside the range of timestamps. An infinite date maps to the same infinity, and any other
/// date to the value next to that infinity.
pub fn beyond_timestamps(day: i32) -> i64 {
    match day {
        i32::MAX => i64::MAX,
        i32::MIN => i64::MIN,
        1.. => i64::MAX - 1,
        _ => i64::MIN + 1,
    }
}
