//! Array functions: ANY and ALL comparisons, subscripts, and PostgreSQL's names for functions that DataFusion names differently.

pub(crate) mod assign;
pub(crate) mod buckets;
pub(crate) mod containment;
pub(crate) mod each_item;
pub(crate) mod empty_array;
pub(crate) mod lists;
mod membership;
pub(crate) mod multi;
pub(crate) mod nested_arrays;

use super::numeric::numeric_keys;
use super::ordering::{comparable, lengths, unsigned_zeros};
use super::{Args, Function};
use crate::recipe::{Recipe, Symbol};
use arrow::array::*;
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::kernels::cmp;
use arrow::compute::kernels::comparison::{ilike, like, nilike, nlike};
use arrow::compute::{SortOptions, and_kleene, not, or_kleene, take};
use arrow::datatypes::{DataType, Field, Int32Type};
use datafusion::logical_expr::Volatility;
use quiver_base::numeric::convert;
use quiver_base::{Error, MultiArrays, Result, SqlState, SqlType};
use quiver_types::without_modifier;
use std::sync::Arc;

/// ANY or ALL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantifier {
    /// True if at least one comparison is true.
    Any,
    /// True if all comparisons are true.
    All,
}

/// `x op ANY (array)` and `x op ALL (array)`; operands are already of matching types.
pub fn compare_array(operator: &'static str, quantifier: Quantifier) -> Function {
    let word = if quantifier == Quantifier::Any { "any" } else { "all" };
    Function::new(&format!("{operator} {word}"), Volatility::Immutable, SqlType::Bool, move |args| {
        let list = match args.array(1).as_list_opt::<i32>() {
            Some(list) => list.clone(),
            None => return Ok(new_null_array(&SqlType::Bool.arrow_type(), args.rows())),
        };
        let left = match args.is_constant(0) {
            true => take(args.array(0), &UInt32Array::from(vec![0; args.rows()]), None)?,
            false => args.array(0).clone(),
        };
        Ok(Arc::new(match args.is_constant(1) {
            true => compare_with_all(&left, &list, operator, quantifier)?,
            false => compare(&left, &list, operator, quantifier)?,
        }))
    })
    .keeping_constants()
    .operator(if quantifier == Quantifier::Any { "= ANY" } else { "<> ALL" })
    .made_by(Recipe::CompareArray(Symbol(operator), quantifier == Quantifier::Any))
}

/// Compares all rows with the items of one list, one item at a time, so that each pattern is compiled once.
fn compare_with_all(
    left: &ArrayRef,
    list: &ListArray,
    operator: &str,
    quantifier: Quantifier,
) -> Result<BooleanArray> {
    if list.is_null(0) {
        return Ok(BooleanArray::new_null(left.len()));
    }
    let items = list.value(0);
    if left.data_type().is_nested() {
        let same = UInt32Array::from(vec![0; left.len()]);
        return compare(left, take(list, &same, None)?.as_list(), operator, quantifier);
    }
    let decisive = quantifier == Quantifier::Any;
    let mut found = BooleanArray::from(vec![!decisive; left.len()]);
    for item in 0..items.len() {
        let holds = compare_items(left, &items.slice(item, 1), operator)?;
        found = if decisive { or_kleene(&found, &holds)? } else { and_kleene(&found, &holds)? };
    }
    Ok(found)
}

fn compare(
    left: &ArrayRef,
    list: &ListArray,
    operator: &str,
    quantifier: Quantifier,
) -> Result<BooleanArray> {
    if let ("=", Quantifier::Any) | ("<>", Quantifier::All) = (operator, quantifier)
        && let Some(found) = membership::of(left, list, operator == "<>")
    {
        return Ok(found);
    }
    let mut owner = UInt32Builder::new();
    let mut item = UInt32Builder::new();
    for row in 0..list.len() {
        let (start, end) = (list.value_offsets()[row], list.value_offsets()[row + 1]);
        for position in start..end {
            owner.append_value(u32::try_from(row).unwrap_or(u32::MAX));
            item.append_value(u32::try_from(position).unwrap_or(u32::MAX));
        }
    }
    let left_items = take(left, &owner.finish(), None)?;
    let right_items = take(list.values(), &item.finish(), None)?;
    let equal: BooleanArray = match operator {
        "=" | "<>" if left.data_type().is_nested() => {
            let same = same_vectors(&left_items, &right_items)?;
            if operator == "=" { same } else { not(&same)? }
        }
        _ => compare_items(&left_items, &right_items, operator)?,
    };
    let decisive = quantifier == Quantifier::Any;
    let mut out = BooleanBuilder::with_capacity(list.len());
    let mut position = 0;
    for row in 0..list.len() {
        let count = (list.value_offsets()[row + 1] - list.value_offsets()[row]) as usize;
        let results = position..position + count;
        position += count;
        if list.is_null(row) {
            out.append_null();
            continue;
        }
        let mut unknown = false;
        let mut decided = false;
        for index in results {
            match equal.is_null(index) {
                true => unknown = true,
                false => decided |= equal.value(index) == decisive,
            }
        }
        match (decided, unknown) {
            (true, _) => out.append_value(decisive),
            (false, true) => out.append_null(),
            (false, false) => out.append_value(!decisive),
        }
    }
    Ok(out.finish())
}

/// Compares row by row, or all rows with the only item on the right.
fn compare_items(left: &ArrayRef, right: &ArrayRef, operator: &str) -> Result<BooleanArray> {
    let right = convert(right, left.data_type())?;
    let (left, right) = match left.data_type() {
        // Equal intervals can have different representations.
        DataType::Interval(_) => (lengths(left)?, lengths(&right)?),
        DataType::LargeBinary => (numeric_keys(left)?, numeric_keys(&right)?),
        _ => (unsigned_zeros(left), unsigned_zeros(&right)),
    };
    if operator.contains('~') && !operator.contains("~~") {
        return crate::strings::regex::matches(&left, &right, operator);
    }
    let item = (right.len() == 1).then(|| Scalar::new(right.clone()));
    let right: &dyn Datum = item.as_ref().map_or(&right, |item| item);
    Ok(match operator {
        "=" => cmp::eq(&left, right)?,
        "<>" => cmp::neq(&left, right)?,
        "<" => cmp::lt(&left, right)?,
        "<=" => cmp::lt_eq(&left, right)?,
        ">" => cmp::gt(&left, right)?,
        ">=" => cmp::gt_eq(&left, right)?,
        "~~" => like(&left, right)?,
        "!~~" => nlike(&left, right)?,
        "~~*" => ilike(&left, right)?,
        "!~~*" => nilike(&left, right)?,
        other => return Err(Error::unsupported(format!("{other} with ANY or ALL"))),
    })
}

/// Whether vectors are equal, regardless of the dimensions that their types declare.
fn same_vectors(left: &ArrayRef, right: &ArrayRef) -> Result<BooleanArray> {
    let list = |vectors: &ArrayRef| match vectors.data_type() {
        DataType::FixedSizeList(item, _) => arrow::compute::cast(vectors, &DataType::List(item.clone())),
        _ => Ok(vectors.clone()),
    };
    let (left, right) = (list(left)?, list(right)?);
    let equal = make_comparator(&left, &right, SortOptions::default())?;
    let known = NullBuffer::union(left.nulls(), right.nulls());
    Ok(BooleanArray::new(BooleanBuffer::collect_bool(left.len(), |row| equal(row, row).is_eq()), known))
}

/// The common type to which operands of different numeric types are converted.
pub(super) fn common(types: &[SqlType]) -> SqlType {
    let rank = |ty: &SqlType| match ty {
        SqlType::Int2 => 1,
        SqlType::Int4 => 2,
        SqlType::Int8 => 3,
        SqlType::Numeric(_) => 4,
        SqlType::Float4 => 5,
        SqlType::Float8 => 6,
        _ => 0,
    };
    let widest = types.iter().max_by_key(|ty| rank(ty)).cloned().unwrap_or(SqlType::Int4);
    match widest {
        SqlType::Numeric(_) => SqlType::Numeric(None),
        ty if rank(&ty) == 0 => SqlType::Int4,
        ty => ty,
    }
}

fn item_type(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => (**item).clone(),
        SqlType::Int2Vector => SqlType::Int2,
        SqlType::OidVector => SqlType::Oid,
        _ => SqlType::Text,
    }
}

/// Fails with 42804 for pgvector's types and bit strings, which cannot be subscripted in PostgreSQL.
fn check_subscriptable(ty: &SqlType) -> Result<()> {
    if !quiver_types::is_vector_like(ty) {
        return Ok(());
    }
    let ty = without_modifier(ty);
    let message = format!("cannot subscript type {ty} because it does not support subscripting");
    Err(Error::new(SqlState::DATATYPE_MISMATCH, message))
}

/// int2vector and oidvector count from 0, as in PostgreSQL.
fn first_subscript(ty: &SqlType) -> i64 {
    if matches!(ty, SqlType::Int2Vector | SqlType::OidVector) { 0 } else { 1 }
}

fn list(args: &Args<'_>, index: usize) -> Result<Option<ListArray>> {
    let array = match args.ty(index) {
        SqlType::Unknown => args.cast(index, &SqlType::Array(Box::new(SqlType::Text)))?,
        _ => args.array(index).clone(),
    };
    Ok(array.as_list_opt::<i32>().cloned())
}

/// The length of each dimension of an array. An empty array has no dimensions.
fn dimensions(list: &ListArray, ty: &SqlType, row: usize) -> Vec<i64> {
    let length = i64::from(list.value_length(row));
    if length == 0 {
        return Vec::new();
    }
    let mut found = vec![length];
    let first = usize::try_from(list.value_offsets()[row]).unwrap_or(0);
    let item: &SqlType = if let SqlType::Array(item) = ty { item } else { ty };
    // A vector without declared dimensions is an Arrow list too, but it is one item.
    if let Some(inner) = list.values().as_list_opt::<i32>().filter(|_| !quiver_types::is_vector_like(item)) {
        found.extend(dimensions(inner, item, first));
    }
    found
}

/// The dimensions of the first argument in each row in which it is not NULL.
fn shapes(args: &Args<'_>) -> Result<Vec<Option<Vec<i64>>>> {
    let rows = 0..args.rows();
    if let SqlType::MultiArray(_) = args.ty(0) {
        let arrays = MultiArrays::of(args.array(0), args.ty(0))?;
        let shape = |row| arrays.dimensions(row).iter().copied().map(i64::from).collect();
        return Ok(rows.map(|row| arrays.is_valid(row).then(|| shape(row))).collect());
    }
    let list = list(args, 0)?;
    Ok(rows
        .map(|row| list.as_ref().filter(|it| it.is_valid(row)).map(|it| dimensions(it, args.ty(0), row)))
        .collect())
}

fn of_dimension(args: &Args<'_>, value: impl Fn(i64, &SqlType) -> i64) -> Result<ArrayRef> {
    let wanted = args.int8(1)?;
    integers(args, |row, dimensions| {
        let wanted = if wanted.is_valid(row) { usize::try_from(wanted.value(row)).ok()? } else { 0 };
        let length = dimensions.get(wanted.checked_sub(1)?)?;
        Some(value(*length, args.ty(0)))
    })
}

fn integers(args: &Args<'_>, value: impl Fn(usize, &[i64]) -> Option<i64>) -> Result<ArrayRef> {
    let found = |(row, shape): (usize, Option<Vec<i64>>)| i32::try_from(value(row, &shape?)?).ok();
    Ok(Arc::new(shapes(args)?.into_iter().enumerate().map(found).collect::<Int32Array>()))
}

/// `array_dims`, whose result looks like `[1:2][1:3]`.
fn array_dims(args: &Args<'_>) -> Result<ArrayRef> {
    let first = first_subscript(args.ty(0));
    let dims = shapes(args)?.into_iter().map(|dimensions| {
        let shown: String =
            dimensions?.iter().map(|length| format!("[{first}:{}]", length - 1 + first)).collect();
        (!shown.is_empty()).then_some(shown)
    });
    Ok(Arc::new(dims.collect::<StringArray>()))
}

/// What is made of the places at which each row's array has an item; an item that is NULL is found where one is. The first
/// place has the number `lowest`.
fn places<T>(
    args: &Args<'_>,
    lowest: i64,
    of: impl Fn(&mut dyn Iterator<Item = i32>) -> Result<T>,
) -> Result<Vec<Option<T>>> {
    let Some(list) = list(args, 0)? else { return Ok((0..args.rows()).map(|_| None).collect()) };
    // The modifier of the array's type must not round or refuse the value that is searched for.
    // The analyser does not widen an `int2vector` to the type of that value, because it would no longer count from 0.
    let item = if lowest == 0 { SqlType::Int8 } else { without_modifier(&item_type(args.ty(0))) };
    let wanted = args.cast(1, &item)?;
    let items = convert(list.values(), wanted.data_type())?;
    let starts = if args.count() > 2 { Some(args.int8(2)?) } else { None };
    let (items, wanted) = match item {
        // Equal values of these types can be stored in different forms.
        SqlType::Interval(_)
        | SqlType::Jsonb
        | SqlType::Tsquery
        | SqlType::Bpchar(_)
        | SqlType::Record(_)
        | SqlType::Citext
        | SqlType::Range(_)
        | SqlType::Multirange(_)
        | SqlType::Vector(_)
        | SqlType::Halfvec(_)
        | SqlType::Numeric(_) => (comparable(items, &item)?, comparable(wanted, &item)?),
        _ => (unsigned_zeros(&items), unsigned_zeros(&wanted)),
    };
    let equal = make_comparator(&items, &wanted, SortOptions::default())?;
    let row = |row: usize| {
        if list.is_null(row) {
            return Ok(None);
        }
        let first = match &starts {
            Some(starts) if starts.is_null(row) => {
                let message = "initial position must not be null";
                return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
            Some(starts) => usize::try_from(starts.value(row) - lowest).unwrap_or(0),
            None => 0,
        };
        let start = usize::try_from(list.value_offsets()[row]).unwrap_or(0);
        let length = usize::try_from(list.value_length(row)).unwrap_or(0);
        let found = (first..length).filter(|at| equal(start + at, row).is_eq());
        of(&mut found.filter_map(|at| i32::try_from(at as i64 + lowest).ok())).map(Some)
    };
    (0..args.rows()).map(row).collect()
}

/// `array_remove`: the arrays without the items that are not distinct from a value, which may be NULL.
fn remove(args: &Args<'_>) -> Result<ArrayRef> {
    let Some(list) = list(args, 0)? else { return Ok(args.array(0).clone()) };
    if matches!(item_type(args.ty(0)), SqlType::Array(_)) {
        let message = "removing elements from multidimensional arrays is not supported";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let (mut kept, mut lengths) = (Vec::new(), Vec::with_capacity(args.rows()));
    for (row, found) in places(args, 1, |places| Ok(places.collect::<Vec<i32>>()))?.into_iter().enumerate() {
        let (start, before) = (list.value_offsets()[row], kept.len());
        if let Some(found) = found {
            kept.extend(
                (0..list.value_length(row))
                    .filter(|at| found.binary_search(&(at + 1)).is_err())
                    .map(|at| start + at),
            );
        }
        lengths.push(kept.len() - before);
    }
    let items = take(list.values(), &Int32Array::from(kept), None)?;
    let (field, _, _, nulls) = list.into_parts();
    Ok(Arc::new(ListArray::try_new(field, arrow::buffer::OffsetBuffer::from_lengths(lengths), items, nulls)?))
}

/// `array_replace`: the arrays with another value in place of the items that are not distinct from a value.
fn replace(args: &Args<'_>) -> Result<ArrayRef> {
    let Some(list) = list(args, 0)? else { return Ok(args.array(0).clone()) };
    let item = item_type(args.ty(0));
    if matches!(item, SqlType::Array(_)) {
        return Err(Error::unsupported("replacing elements of multidimensional arrays"));
    }
    let replacements = args.cast(2, &without_modifier(&item))?;
    let items = convert(list.values(), replacements.data_type())?;
    let mut sources: Vec<(usize, usize)> = (0..list.values().len()).map(|at| (0, at)).collect();
    let search = Args { arrays: &args.arrays[..2], types: &args.types[..2], rows: args.rows() };
    for (row, found) in places(&search, 1, |places| Ok(places.collect::<Vec<i32>>()))?.into_iter().enumerate()
    {
        for place in found.into_iter().flatten() {
            sources[(list.value_offsets()[row] + place - 1) as usize] = (1, row);
        }
    }
    let items = arrow::compute::interleave(&[&items, &replacements], &sources)?;
    let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    let (_, offsets, _, nulls) = list.into_parts();
    Ok(Arc::new(ListArray::try_new(field, offsets, items, nulls)?))
}

/// `array[n]`.
fn subscript(args: &Args<'_>) -> Result<ArrayRef> {
    let item = item_type(args.ty(0));
    let Some(list) = list(args, 0)? else {
        return Ok(new_null_array(&item.arrow_type(), args.rows()));
    };
    let subscripts = args.int8(1)?;
    let first = first_subscript(args.ty(0));
    let mut indices = UInt32Builder::with_capacity(args.rows());
    let place = |argument, row| if args.is_constant(argument) { 0 } else { row };
    for (row, at) in (0..args.rows()).map(|row| (place(0, row), place(1, row))) {
        let position = if subscripts.is_valid(at) { subscripts.value(at).saturating_sub(first) } else { -1 };
        let inside = list.is_valid(row) && position >= 0 && position < i64::from(list.value_length(row));
        let index = i64::from(list.value_offsets()[row]).saturating_add(position);
        indices.append_option(if inside { u32::try_from(index).ok() } else { None });
    }
    Ok(take(list.values(), &indices.finish(), None)?)
}

/// `array[a:b]`.
fn slice(args: &Args<'_>) -> Result<ArrayRef> {
    let Some(list) = list(args, 0)? else {
        return Ok(args.array(0).clone());
    };
    let (from, to, shift) = (args.int8(1)?, args.int8(2)?, 1 - first_subscript(args.ty(0)));
    let mut indices = UInt32Builder::new();
    let mut lengths = Vec::with_capacity(list.len());
    let nulls = NullBuffer::union(list.nulls(), NullBuffer::union(from.nulls(), to.nulls()).as_ref());
    for row in 0..list.len() {
        let count = i64::from(list.value_length(row));
        let mut length = 0;
        if list.is_valid(row) && from.is_valid(row) && to.is_valid(row) {
            let start = from.value(row).saturating_add(shift).max(1);
            let end = to.value(row).saturating_add(shift).min(count);
            for position in start..=end {
                let index = i64::from(list.value_offsets()[row]) + position - 1;
                indices.append_value(u32::try_from(index).unwrap_or(0));
                length += 1;
            }
        }
        lengths.push(length);
    }
    let items = take(list.values(), &indices.finish(), None)?;
    let field = match list.data_type() {
        DataType::List(field) => field.clone(),
        _ => return Err(Error::internal("expected a list array")),
    };
    let offsets = arrow::buffer::OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(ListArray::try_new(field, offsets, items, nulls)?))
}

/// The subscripts of a dimension as a list, optionally reversed. `generate_subscripts` unnests this list.
fn subscripts(args: &Args<'_>) -> Result<ArrayRef> {
    let wanted = args.int8(1)?;
    let backwards = if args.count() > 2 { Some(args.bool(2)?) } else { None };
    let mut out = ListBuilder::new(PrimitiveBuilder::<Int32Type>::new())
        .with_field(Arc::new(SqlType::Int4.field("item", true)));
    let first = i32::try_from(first_subscript(args.ty(0))).unwrap_or(1);
    for (row, dimensions) in shapes(args)?.into_iter().map(Option::unwrap_or_default).enumerate() {
        let place = usize::try_from(wanted.value(row)).ok().and_then(|wanted| wanted.checked_sub(1));
        let length = place.and_then(|place| dimensions.get(place)).map_or(0, |length| *length);
        let end = i32::try_from(length).unwrap_or(i32::MAX).saturating_add(first);
        match backwards.as_ref().is_some_and(|it| it.value(row)) {
            true => out.values().append_slice(&(first..end).rev().collect::<Vec<_>>()),
            false => out.values().append_slice(&(first..end).collect::<Vec<_>>()),
        }
        out.append(true);
    }
    Ok(Arc::new(out.finish()))
}

pub(super) fn functions() -> Vec<Function> {
    let of_dimension = |name: &str, value: fn(i64, &SqlType) -> i64| {
        Function::new(name, Volatility::Immutable, SqlType::Int4, move |args| of_dimension(args, value))
    };
    let mut all = vec![
        of_dimension("array_length", |length, _| length),
        of_dimension("array_upper", |length, ty| length - 1 + first_subscript(ty)),
        of_dimension("array_lower", |_, ty| first_subscript(ty)),
        Function::new("cardinality", Volatility::Immutable, SqlType::Int4, |args| {
            integers(args, |_, dimensions| {
                Some(if dimensions.is_empty() { 0 } else { dimensions.iter().product() })
            })
        }),
        Function::new("array_ndims", Volatility::Immutable, SqlType::Int4, |args| {
            integers(args, |_, dimensions| i64::try_from(dimensions.len()).ok().filter(|count| *count > 0))
        }),
        Function::typed("array_remove", Volatility::Immutable, |types| Ok(types[0].clone()), remove),
        Function::typed(
            "array_replace",
            Volatility::Immutable,
            |types| Ok(without_modifier(&types[0])),
            replace,
        ),
        Function::new("array_dims", Volatility::Immutable, SqlType::Text, array_dims),
        Function::new("array_position", Volatility::Immutable, SqlType::Int4, |args| {
            let found = places(args, first_subscript(args.ty(0)), |places| Ok(places.next()))?;
            Ok(Arc::new(found.into_iter().map(Option::flatten).collect::<Int32Array>()))
        }),
        Function::new(
            "array_positions",
            Volatility::Immutable,
            SqlType::Array(Box::new(SqlType::Int4)),
            |args| {
                let item = Arc::new(SqlType::Int4.field("item", true));
                let mut out = ListBuilder::new(PrimitiveBuilder::<Int32Type>::new()).with_field(item);
                for found in
                    places(args, first_subscript(args.ty(0)), |places| Ok(places.collect::<Vec<i32>>()))?
                {
                    found.iter().flatten().for_each(|place| out.values().append_value(*place));
                    out.append(found.is_some());
                }
                Ok(Arc::new(out.finish()))
            },
        ),
        Function::typed(
            "array_subscript",
            Volatility::Immutable,
            |types| check_subscriptable(&types[0]).map(|()| item_type(&types[0])),
            subscript,
        )
        .keeping_constants(),
        Function::typed(
            "array_slice_pg",
            Volatility::Immutable,
            |types| match first_subscript(&types[0]) {
                0 => Ok(SqlType::Array(Box::new(item_type(&types[0])))),
                _ => check_subscriptable(&types[0]).map(|()| types[0].clone()),
            },
            slice,
        ),
        Function::new(
            "generate_subscripts_list",
            Volatility::Immutable,
            SqlType::Array(Box::new(SqlType::Int4)),
            subscripts,
        ),
    ];
    all.extend(multi::functions());
    all
}
