//! Comparison keys for types whose stored form does not have the order or equality of their values: intervals, jsonb, tsquery,
//! arrays, and numerics in the variable-length form.

pub(crate) mod collation;
pub(crate) mod locale;

use super::numeric::{NUMERIC_KEY, numeric_key, numeric_keys};
use super::{Args, Function};
use crate::json::sort_key::push_document_key;
use crate::recipe::{Recipe, Type};
use crate::text_search::query_keys;
use crate::vectors::order_keys;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, Decimal128Builder, Float64Array, ListArray,
    StringArray, StructArray, UInt32Array, make_comparator,
};
use arrow::compute::{SortOptions, take};
use arrow::datatypes::{Float32Type, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use arrow::row::{RowConverter, SortField};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ScalarUDF, Volatility};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::numeric::trimmed_documents;
use quiver_base::ranges::Range;
use quiver_base::{MultiArrays, Result, SqlType};
use quiver_types::nan::{canonical_float4, canonical_float8};
use quiver_types::{CastContext, CastStyle, cast_array};
use std::sync::{Arc, LazyLock};

const INTERVAL_KEY: &str = "interval_key";
const JSONB_KEY: &str = "jsonb_key";
const ARRAY_KEY: &str = "array_key";
const QUERY_KEY: &str = "tsquery_key";
const ROW_KEY: &str = "row_key";
const CITEXT_KEY: &str = "citext_key";
const RANGE_KEY: &str = "numrange_key";

/// greatest or least of values that compare by their keys.
pub fn extreme(greatest: bool, ty: &SqlType) -> Function {
    let name = format!("{} of {ty}", if greatest { "greatest" } else { "least" });
    let returned = ty.clone();
    Function::typed(
        &name,
        Volatility::Immutable,
        move |_| Ok(returned.clone()),
        move |args| choose(args, greatest),
    )
    .made_by(Recipe::Extreme(greatest, Type::of(ty)))
}

/// Whether values of the type compare by keys.
pub fn has_key(ty: &SqlType) -> bool {
    match ty {
        SqlType::Interval(_) | SqlType::Jsonb | SqlType::Tsquery | SqlType::Record(_) | SqlType::Array(_) => {
            true
        }
        ty => ty.is_variable_numeric() || ty.has_canonical_form(),
    }
}

/// Whether even equal values of the type may be stored in different forms.
pub fn has_several_forms(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => {
            has_two_zeros(item) || matches!(**item, SqlType::Bpchar(_)) || has_several_forms(item)
        }
        ty => has_key(ty),
    }
}

fn has_two_zeros(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Vector(_) | SqlType::Halfvec(_))
}

/// Returns the comparison key of a value, or `None` if values of the type compare directly.
pub fn key(ty: &SqlType, value: Expr) -> Option<Expr> {
    Some(Expr::ScalarFunction(ScalarFunction::new_udf(key_function(ty)?.udf(), vec![value])))
}

pub(crate) fn key_function(ty: &SqlType) -> Option<Function> {
    let function = match ty {
        SqlType::Interval(_) => interval_key(),
        SqlType::Jsonb => jsonb_key(),
        SqlType::Citext => canonical(CITEXT_KEY, ty, SqlType::Text),
        SqlType::Range(kind) | SqlType::Multirange(kind) if kind.has_scales() => {
            canonical(RANGE_KEY, ty, SqlType::Bytea)
        }
        SqlType::Tsquery => {
            Function::new(QUERY_KEY, Volatility::Immutable, SqlType::Bytea, |args| query_keys(args.array(0)))
        }
        ty if ty.is_variable_numeric() => numeric_key(),
        SqlType::Record(_) => Function::new(ROW_KEY, Volatility::Immutable, SqlType::Bytea, |args| {
            row_keys(args.array(0), args.ty(0))
        }),
        ty if has_key(ty) => array_key(),
        _ => return None,
    };
    Some(function.made_by(Recipe::Key(Type::of(ty))))
}

fn canonical(name: &str, ty: &SqlType, result: SqlType) -> Function {
    let ty = ty.clone();
    Function::new(name, Volatility::Immutable, result, move |args| in_one_form(args.array(0), &ty))
}

/// The form in which an index holds a value; see [`SqlType::has_canonical_form`]. For scalars it is the key that queries compare.
pub fn canonical_form(value: Expr, ty: &SqlType) -> Expr {
    match ty {
        _ if !ty.has_canonical_form() => value,
        SqlType::Array(_) | SqlType::MultiArray(_) | SqlType::Record(_) => {
            canonical("canonical_form", ty, ty.clone()).udf().call(vec![value])
        }
        _ => key(ty, value.clone()).unwrap_or(value),
    }
}

/// Maps each character to one in lower case, whatever its neighbours are.
fn folded(text: &str) -> String {
    match text.is_ascii() {
        true => text.to_ascii_lowercase(),
        false => text.chars().filter_map(|it| it.to_lowercase().next()).collect(),
    }
}

/// Whether an expression is the key of another.
pub fn is_key(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if is_key_function(call.name()))
}

pub(crate) fn is_key_function(name: &str) -> bool {
    matches!(
        name,
        CITEXT_KEY | INTERVAL_KEY | JSONB_KEY | QUERY_KEY | ARRAY_KEY | ROW_KEY | NUMERIC_KEY | RANGE_KEY
    )
}

/// The key by which values are grouped if equal ones can differ in their bytes, as 1.0 and 1.00, or `1 day` and `24:00:00` do.
/// Returns `None` for a type that DataFusion can group by itself.
pub fn grouping_key(value: &Expr, ty: &SqlType) -> Option<Expr> {
    fn needs_key(ty: &SqlType) -> bool {
        match ty {
            SqlType::Array(item) => needs_key_inside(item),
            SqlType::Record(record) => record.fields.iter().any(|(_, ty)| needs_key_inside(ty)),
            ty => has_key(ty),
        }
    }
    // DataFusion knows that a float has two zeros only where the float is the whole key.
    fn needs_key_inside(ty: &SqlType) -> bool {
        has_two_zeros(ty) || *ty == SqlType::Bpchar(None) || needs_key(ty)
    }
    match ty {
        // Groups need no order, so the documents are not parsed.
        SqlType::Jsonb => Some(trimmed_jsonb().udf().call(vec![value.clone()])),
        ty if needs_key(ty) => key(ty, value.clone()),
        _ => None,
    }
}

/// Like [`grouping_key`], but with a key for vectors too. Plain groups get that key from the optimizer, after it has planned searches.
pub fn equality_key(value: &Expr, ty: &SqlType) -> Option<Expr> {
    match ty {
        SqlType::Vector(_) | SqlType::Halfvec(_) => Some(crate::vector_key().call(vec![value.clone()])),
        ty => grouping_key(value, ty),
    }
}

pub(crate) fn trimmed_jsonb() -> Function {
    let body = |args: &Args<'_>| in_one_form(args.array(0), &SqlType::Jsonb);
    Function::new("trimmed_jsonb", Volatility::Immutable, SqlType::Text, body).made_by(Recipe::TrimmedJsonb)
}

/// Normalises values for equality tests only, keeping their Arrow type. Numerics lose their scales, also inside jsonb, arrays and
/// rows, and citext loses its case.
pub fn in_one_form(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    Ok(match ty {
        ty if ty.is_variable_numeric() => numeric_keys(values)?,
        SqlType::Tsquery => query_keys(values)?,
        SqlType::Citext => {
            let texts = arrow::compute::cast(values, &ty.arrow_type())?;
            Arc::new(texts.as_string::<i32>().iter().map(|it| it.map(folded)).collect::<StringArray>())
        }
        SqlType::Range(kind)
            if kind.has_scales()
                && let Some(ranges) = values.as_binary_opt::<i32>() =>
        {
            let key = |bytes| Range::decode(kind, bytes).map(|range| range.key());
            Arc::new(ranges.iter().map(|it| it.map(key).transpose()).collect::<Result<BinaryArray>>()?)
        }
        SqlType::Multirange(kind)
            if kind.has_scales()
                && let Some(sets) = values.as_binary_opt::<i32>() =>
        {
            let key = |bytes| quiver_base::Multirange::decode(kind, bytes).map(|set| set.key());
            Arc::new(sets.iter().map(|it| it.map(key).transpose()).collect::<Result<BinaryArray>>()?)
        }
        SqlType::Jsonb if let Some(documents) = values.as_string_opt() => {
            Arc::new(trimmed_documents(documents))
        }
        SqlType::Array(item) if let Some(lists) = values.as_list_opt::<i32>() => {
            let (field, offsets, items, nulls) = lists.clone().into_parts();
            Arc::new(ListArray::try_new(field, offsets, in_one_form(&items, item)?, nulls)?)
        }
        SqlType::MultiArray(item) => {
            let arrays = MultiArrays::of(values, ty)?;
            let lists: ArrayRef = Arc::new(arrays.items().clone());
            let items = in_one_form(&lists, &SqlType::Array(item.clone()))?;
            arrays.with_items(items.as_list().clone()).into_array(item)?
        }
        SqlType::Record(record) if let Some(rows) = values.as_struct_opt() => {
            let columns =
                rows.columns().iter().zip(&record.fields).map(|(column, (_, ty))| in_one_form(column, ty));
            let (fields, nulls) = (rows.fields().clone(), rows.nulls().cloned());
            Arc::new(StructArray::try_new_with_length(
                fields,
                columns.collect::<Result<_>>()?,
                nulls,
                rows.len(),
            )?)
        }
        _ => values.clone(),
    })
}

/// Encodes a binary sort key as text with the same order, because the bounds of a window frame need text or a number.
pub fn frame_key(expr: Expr) -> Expr {
    match &expr {
        Expr::ScalarFunction(function)
            if matches!(
                function.func.name(),
                JSONB_KEY | QUERY_KEY | ARRAY_KEY | ROW_KEY | NUMERIC_KEY | RANGE_KEY
            ) =>
        {
            Expr::ScalarFunction(ScalarFunction::new_udf(key_digits().udf(), vec![expr]))
        }
        _ => expr,
    }
}

pub(crate) fn key_digits() -> Function {
    Function::new("key_digits", Volatility::Immutable, SqlType::Text, |args| {
        let keys = arrow::compute::cast(args.array(0), &SqlType::Bytea.arrow_type())?;
        let digits = |byte: &u8| [byte >> 4, byte & 15].map(|digit| char::from(b'a' + digit));
        let text = |key: &[u8]| key.iter().flat_map(digits).collect::<String>();
        Ok(Arc::new(keys.as_binary::<i32>().iter().map(|key| key.map(text)).collect::<StringArray>()))
    })
    .made_by(Recipe::KeyDigits)
}

/// The length of an interval in nanoseconds, counting a month as 30 days and a day as 24 hours.
pub(super) fn length(value: IntervalMonthDayNano) -> i128 {
    const DAY: i128 = 86_400_000_000_000;
    (i128::from(value.months) * 30 + i128::from(value.days)) * DAY + i128::from(value.nanoseconds)
}

fn interval_key() -> Function {
    let ty = SqlType::Numeric(Some((38, 0)));
    Function::new(INTERVAL_KEY, Volatility::Immutable, ty, |args| lengths(args.array(0)))
}

pub(super) fn lengths(intervals: &ArrayRef) -> Result<ArrayRef> {
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    let mut out = Decimal128Builder::with_capacity(intervals.len()).with_precision_and_scale(38, 0)?;
    for value in intervals {
        out.append_option(value.map(length));
    }
    Ok(Arc::new(out.finish()))
}

fn jsonb_key() -> Function {
    Function::new(JSONB_KEY, Volatility::Immutable, SqlType::Bytea, |args| documents(args.array(0)))
}

fn documents(texts: &ArrayRef) -> Result<ArrayRef> {
    let (mut out, mut key) = (BinaryBuilder::new(), Vec::new());
    for text in texts.as_string::<i32>() {
        key.clear();
        text.map(|text| push_document_key(text, &mut key)).transpose()?;
        out.append_option(text.map(|_| &key));
    }
    Ok(Arc::new(out.finish()))
}

fn array_key() -> Function {
    Function::new(ARRAY_KEY, Volatility::Immutable, SqlType::Bytea, |args| {
        array_keys(args.array(0), args.ty(0))
    })
}

/// The sort key of each array: its items in order with NULLs last, then a terminator, then its dimensions.
fn array_keys(arrays: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    if let SqlType::MultiArray(item) = ty {
        return multi_array_keys(&MultiArrays::of(arrays, ty)?, item);
    }
    let Some(lists) = arrays.as_list_opt::<i32>() else {
        return Ok(arrow::array::new_null_array(&SqlType::Bytea.arrow_type(), arrays.len()));
    };
    let (mut leaves, mut leaf_type) = (lists.values().clone(), ty);
    let mut levels = vec![lists.clone()];
    loop {
        if let SqlType::Array(item) = leaf_type {
            leaf_type = item;
        }
        // A vector without dimensions is an Arrow list too, but it is one item.
        let inner = leaves.as_list_opt::<i32>().filter(|_| !quiver_types::is_vector_like(leaf_type));
        let Some(inner) = inner.cloned() else { break };
        leaves = inner.values().clone();
        levels.push(inner);
    }
    // A slice of lists, such as the rows of one group, still has the items of all.
    let used = levels.iter().fold(0..lists.len(), |range, level| items(level, range));
    let leaves = comparable(leaves.slice(used.start, used.len()), leaf_type)?;
    let options = SortOptions { descending: false, nulls_first: false };
    let converter =
        RowConverter::new(vec![SortField::new_with_options(leaves.data_type().clone(), options)])?;
    let rows = converter.convert_columns(&[leaves])?;
    let mut out = BinaryBuilder::new();
    for row in 0..lists.len() {
        if lists.is_null(row) {
            out.append_null();
            continue;
        }
        let mut key = Vec::new();
        let mut range = row..row + 1;
        let mut dimensions = Vec::with_capacity(levels.len());
        for level in &levels {
            let count = range.len().max(1);
            range = items(level, range);
            dimensions.push(range.len() / count);
        }
        for leaf in range {
            // A row begins with a byte that is not 0, also for NULL.
            key.extend(rows.row(leaf - used.start).as_ref());
        }
        key.push(0);
        key.push(u8::try_from(dimensions.len()).unwrap_or(u8::MAX));
        for dimension in dimensions {
            key.extend(u32::try_from(dimension).unwrap_or(u32::MAX).to_be_bytes());
        }
        out.append_value(key);
    }
    Ok(Arc::new(out.finish()))
}

/// The key of the items in one dimension, and then the dimensions.
fn multi_array_keys(arrays: &MultiArrays, item: &SqlType) -> Result<ArrayRef> {
    let lists: ArrayRef = Arc::new(arrays.items().clone());
    let of_items = array_keys(&lists, &SqlType::Array(Box::new(item.clone())))?;
    let key = |(row, of_items): (usize, Option<&[u8]>)| {
        let dimensions = arrays.dimensions(row);
        let lengths = dimensions.iter().flat_map(|length| length.to_be_bytes());
        Some(of_items?.iter().copied().chain([dimensions.len() as u8]).chain(lengths).collect::<Vec<u8>>())
    };
    Ok(Arc::new(of_items.as_binary::<i32>().iter().enumerate().map(key).collect::<BinaryArray>()))
}

/// The sort key of each row: its fields in order. NULL sorts last and equals itself.
fn row_keys(rows: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    let (SqlType::Record(record), Some(all)) = (ty, rows.as_struct_opt()) else {
        return Ok(arrow::array::new_null_array(&SqlType::Bytea.arrow_type(), rows.len()));
    };
    if record.fields.is_empty() {
        return Ok(Arc::new(BinaryArray::from_iter(
            (0..all.len()).map(|row| all.is_valid(row).then_some([])),
        )));
    }
    let columns = all.columns().iter().zip(&record.fields);
    let columns =
        columns.map(|(column, (_, ty))| comparable(column.clone(), ty)).collect::<Result<Vec<_>>>()?;
    let options = SortOptions { descending: false, nulls_first: false };
    let field = |column: &ArrayRef| SortField::new_with_options(column.data_type().clone(), options);
    let keys = RowConverter::new(columns.iter().map(field).collect())?.convert_columns(&columns)?;
    let mut out = BinaryBuilder::new();
    for row in 0..all.len() {
        match all.is_null(row) {
            true => out.append_null(),
            false => out.append_value(keys.row(row).as_ref()),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// The range of the items that belong to a range of lists.
fn items(lists: &ListArray, range: std::ops::Range<usize>) -> std::ops::Range<usize> {
    let at = |row: usize| usize::try_from(lists.value_offsets()[row]).unwrap_or(0);
    at(range.start)..at(range.end)
}

/// Converts values to a representation that compares as the values do.
pub(super) fn comparable(values: ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    let wider = |to: SqlType| cast_array(&values, ty, &to, CastContext::Explicit, &CastStyle::utc());
    Ok(match ty {
        SqlType::Interval(_) => lengths(&values)?,
        SqlType::Jsonb => documents(&values)?,
        SqlType::Tsquery => query_keys(&values)?,
        SqlType::Numeric(_) => numeric_keys(&values)?,
        SqlType::Citext | SqlType::Range(_) | SqlType::Multirange(_) => in_one_form(&values, ty)?,
        SqlType::Bpchar(_) => wider(SqlType::Text)?,
        SqlType::Float4 | SqlType::Float8 => {
            let floats = wider(SqlType::Float8)?;
            let floats: Float64Array = floats.as_primitive::<Float64Type>().unary(one_form);
            Arc::new(floats)
        }
        ty if quiver_types::is_vector_like(ty) => order_keys(&values, ty)?,
        SqlType::Record(_) => row_keys(&values, ty)?,
        SqlType::Array(_) | SqlType::MultiArray(_) => array_keys(&values, ty)?,
        _ => values,
    })
}

/// Values that have the same bytes if they are equal. They need not sort as the values do.
pub fn equality_keys(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    match ty {
        // Documents need not be parsed to find the equal ones.
        SqlType::Jsonb => in_one_form(values, ty),
        ty => comparable(values.clone(), ty),
    }
}

/// Wraps a float expression so that negative zero becomes zero.
pub fn one_zero(value: Expr) -> ScalarFunction {
    ScalarFunction::new_udf(one_zero_function(), vec![value])
}

/// The function that [`one_zero`] calls.
pub fn one_zero_function() -> Arc<ScalarUDF> {
    static UDF: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| unsigned_zero().udf());
    UDF.clone()
}

/// The argument of a call of [`one_zero`].
pub fn under_one_zero(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == "one_zero")?.args().first()
}

pub(crate) fn unsigned_zero() -> Function {
    let returns = |types: &[SqlType]| Ok(types[0].clone());
    let body = |args: &Args<'_>| Ok(unsigned_zeros(args.array(0)));
    Function::typed("one_zero", Volatility::Immutable, returns, body).made_by(Recipe::OneZero)
}

/// Clears the sign of zeros and NaNs in floats, and leaves other types unchanged. Earlier releases stored NaNs of both signs.
pub fn unsigned_zeros(values: &ArrayRef) -> ArrayRef {
    if let Some(reals) = values.as_primitive_opt::<Float32Type>() {
        return Arc::new(reals.unary::<_, Float32Type>(|value| canonical_float4(value + 0.0)));
    }
    match values.as_primitive_opt::<Float64Type>() {
        Some(doubles) => Arc::new(doubles.unary::<_, Float64Type>(one_form)),
        None => values.clone(),
    }
}

/// Maps both zeros to one zero, and all NaNs to one NaN.
fn one_form(value: f64) -> f64 {
    canonical_float8(value + 0.0)
}

/// The keys by which these values are compared.
fn keys_of(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    match ty {
        SqlType::Interval(_) => lengths(values),
        SqlType::Jsonb => documents(values),
        SqlType::Tsquery => query_keys(values),
        SqlType::Record(_) => row_keys(values, ty),
        SqlType::Numeric(_) => numeric_keys(values),
        SqlType::Citext | SqlType::Range(_) | SqlType::Multirange(_) => in_one_form(values, ty),
        ty => array_keys(values, ty),
    }
}

fn choose(args: &Args<'_>, greatest: bool) -> Result<ArrayRef> {
    let mut best = args.array(0).clone();
    for at in 1..args.count() {
        let candidate = arrow::compute::cast(args.array(at), best.data_type())?;
        let (old, new) = (keys_of(&best, args.ty(0))?, keys_of(&candidate, args.ty(0))?);
        let compare = make_comparator(&new, &old, SortOptions::default())?;
        let count = args.rows();
        let picks = (0..count).map(|row| {
            let better = match (old.is_valid(row), new.is_valid(row)) {
                (_, false) => false,
                (false, true) => true,
                (true, true) if greatest => compare(row, row).is_gt(),
                (true, true) => compare(row, row).is_lt(),
            };
            u32::try_from(if better { count + row } else { row }).unwrap_or(u32::MAX)
        });
        let picks = UInt32Array::from_iter_values(picks);
        let both = arrow::compute::concat(&[best.as_ref(), candidate.as_ref()])?;
        best = take(&both, &picks, None)?;
    }
    Ok(best)
}
