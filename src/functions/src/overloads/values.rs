//! Makes a function over columns from a closure over values. The result is NULL for a NULL argument, unless the closure takes an `Option`.

use crate::{Args, Function};
use arrow::array::{
    ArrayRef, AsArray, BinaryArray, BooleanArray, Float64Array, Int64Array, IntervalMonthDayNanoArray,
    ListArray, ListBuilder, StringArray, StringBuilder,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::logical_expr::Volatility;
use quiver_base::numeric::{Numeric, NumericBuilder, Numerics};
use quiver_base::ranges::{Element, Range};
use quiver_base::{
    Error, Hstore, MultiArrays, Multirange, Network, Result, SqlType, ZonedTime, check_interrupts,
};
use quiver_types::geometry::{Circle, Figure, Line, Path, Point, Polygon, Rectangle, Segment};
use quiver_types::nan::canonical_float8;
use std::sync::Arc;

/// The Rust type of an argument or a result.
pub(super) trait Value: Sized {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>>;
    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef>;
}

pub(super) fn signature(name: &str, types: &[SqlType]) -> String {
    // A user-defined type goes by its oid, because it may have the name of a built-in one.
    let shown = |ty: &SqlType| match ty.leaf().defined_range() {
        Some(_) => quiver_types::oids::type_oid(ty).to_string(),
        None => ty.metadata(),
    };
    format!("{name}({})", types.iter().map(shown).collect::<Vec<_>>().join(","))
}

/// The name and the types that [`signature`] has put together.
pub(super) fn parameters(signature: &str) -> Option<(&str, Vec<SqlType>)> {
    let (name, types) = signature.strip_suffix(')')?.split_once('(')?;
    Some((name, types.split(',').map(SqlType::parse).collect::<Option<_>>()?))
}

/// A function of one argument. Here and below, the last of `types` is that of the result.
pub(super) fn unary<A: Value, R: Value>(
    name: &str,
    types: [&SqlType; 2],
    body: impl Fn(&A) -> Result<R> + Send + Sync + 'static,
) -> Function {
    function(name, &types, move |args, types| {
        A::read(args.array(0), &types[0])?.iter().map(|a| a.as_ref().map(&body).transpose()).collect()
    })
}

pub(super) fn binary<A: Value, B: Value, R: Value>(
    name: &'static str,
    types: [&SqlType; 3],
    body: impl Fn(&A, &B) -> Result<R> + Send + Sync + 'static,
) -> Function {
    let function = function(name, &types, move |args, types| {
        let (a, b) = (A::read(args.array(0), &types[0])?, B::read(args.array(1), &types[1])?);
        let row = |row| Some(body(at(&a, row)?, at(&b, row)?));
        (0..args.rows()).map(row).map(Option::transpose).collect()
    });
    if name.starts_with(char::is_alphabetic) { function } else { function.operator(name) }
}

pub(super) fn ternary<A: Value, B: Value, R: Value>(
    name: &str,
    types: [&SqlType; 4],
    body: impl Fn(&A, &A, &B) -> Result<R> + Send + Sync + 'static,
) -> Function {
    function(name, &types, move |args, types| {
        let (a, b) = (A::read(args.array(0), &types[0])?, A::read(args.array(1), &types[1])?);
        let c = B::read(args.array(2), &types[2])?;
        let row = |row| Some(body(at(&a, row)?, at(&b, row)?, at(&c, row)?));
        (0..args.rows()).map(row).map(Option::transpose).collect()
    })
}

fn function<R: Value>(
    name: &str,
    types: &[&SqlType],
    body: impl Fn(&Args<'_>, &[SqlType]) -> Result<Vec<Option<R>>> + Send + Sync + 'static,
) -> Function {
    let mut types: Vec<SqlType> = types.iter().copied().cloned().collect();
    let result = types.pop().expect("every signature has a result");
    let name = signature(name, &types);
    Function::new(&name, Volatility::Immutable, result.clone(), move |args| {
        let values = body(args, &types)?;
        // A long computation ends early if its statement is cancelled.
        check_interrupts()?;
        R::write(values, &result)
    })
    .keeping_constants()
}

/// A constant is a single value that stands for all rows.
fn at<T>(values: &[Option<T>], row: usize) -> Option<&T> {
    values.get(row).or(values.first())?.as_ref()
}

fn decoded<T>(values: &ArrayRef, decode: impl Fn(&[u8]) -> Result<T>) -> Result<Vec<Option<T>>> {
    cast(values, &DataType::Binary)?
        .as_binary::<i32>()
        .iter()
        .map(|bytes| bytes.map(&decode).transpose())
        .collect()
}

impl<T: Value> Value for Option<T> {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(T::read(values, ty)?.into_iter().map(Some).collect())
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        T::write(values.into_iter().map(Option::flatten).collect(), ty)
    }
}

impl Value for bool {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(cast(values, &DataType::Boolean)?.as_boolean().iter().collect())
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(BooleanArray::from(values)))
    }
}

impl Value for i64 {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().iter().collect())
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        Ok(cast(&Int64Array::from(values), &ty.arrow_type())?)
    }
}

impl Value for Numeric {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        let numerics = Numerics::new(values)?;
        Ok((0..values.len()).map(|row| numerics.get(row)).collect())
    }

    fn write(mut values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        NumericBuilder::collect(ty, values.len(), |row| Ok(values[row].take()))
    }
}

impl Value for String {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(cast(values, &DataType::Utf8)?.as_string::<i32>().iter().map(|it| it.map(str::to_owned)).collect())
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(StringArray::from(values)))
    }
}

impl Value for Network {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        decoded(values, Network::decode)
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.into_iter().map(|it| it.map(Network::encode)).collect::<BinaryArray>()))
    }
}

impl Value for Hstore {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        decoded(values, Hstore::decode)
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.iter().map(|it| it.as_ref().map(Hstore::encode)).collect::<BinaryArray>()))
    }
}

/// The items of an array of text.
pub(super) type Texts = Vec<Option<String>>;

/// A result of type [`SqlType::MultiArray`] has two items in each row.
impl Value for Texts {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        let texts = |items: ArrayRef| String::read(&items, &SqlType::Text);
        MultiArrays::of(values, ty)?.items().iter().map(|items| items.map(texts).transpose()).collect()
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        let mut lists = ListBuilder::new(StringBuilder::new());
        lists.extend(values);
        let lists = lists.finish();
        let SqlType::MultiArray(item) = ty else { return Ok(Arc::new(lists)) };
        let shape = |length: usize| if length == 0 { Vec::new() } else { vec![length as i32 / 2, 2] };
        MultiArrays::new(lists.clone(), lists.offsets().lengths().map(shape)).into_array(item)
    }
}

impl Value for ZonedTime {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(i64::read(values, ty)?.into_iter().map(|it| it.map(ZonedTime::decode)).collect())
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        i64::write(values.into_iter().map(|it| it.map(ZonedTime::encode)).collect(), ty)
    }
}

impl Value for IntervalMonthDayNano {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(cast(values, &ty.arrow_type())?.as_primitive::<IntervalMonthDayNanoType>().iter().collect())
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(IntervalMonthDayNanoArray::from(values)))
    }
}

impl Value for Range {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        let SqlType::Range(kind) = ty else { return Err(Error::internal("expected a range type")) };
        decoded(values, |bytes| Range::decode(kind, bytes))
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.iter().map(|it| it.as_ref().map(Range::encode)).collect::<BinaryArray>()))
    }
}

impl Value for Element {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        Element::from_array(values, ty)
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        Element::to_array(values.iter().map(Option::as_ref), ty)
    }
}

impl Value for Multirange {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        let kind = ty.range_kind().ok_or_else(|| Error::internal("expected a multirange type"))?;
        decoded(values, |bytes| Multirange::decode(kind, bytes))
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.iter().map(|it| it.as_ref().map(Multirange::encode)).collect::<BinaryArray>()))
    }
}

impl Value for f64 {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        Ok(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().iter().collect())
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.into_iter().map(|it| it.map(canonical_float8)).collect::<Float64Array>()))
    }
}

/// The stored bytes of a value.
impl Value for Vec<u8> {
    fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
        decoded(values, |bytes| Ok(bytes.to_vec()))
    }

    fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
        Ok(Arc::new(values.into_iter().collect::<BinaryArray>()))
    }
}

macro_rules! figures {
    ($($figure:ty),*) => {$(
        impl Value for $figure {
            fn read(values: &ArrayRef, _: &SqlType) -> Result<Vec<Option<Self>>> {
                decoded(values, Self::decode)
            }

            fn write(values: Vec<Option<Self>>, _: &SqlType) -> Result<ArrayRef> {
                Ok(Arc::new(values.iter().map(|it| it.as_ref().map(Self::encode)).collect::<BinaryArray>()))
            }
        }
    )*};
}

figures!(Point, Segment, Line, Rectangle, Path, Polygon, Circle);

/// The items of an array.
pub(super) struct Items<T>(pub Vec<Option<T>>);

impl<T: Value> Value for Items<T> {
    fn read(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Self>>> {
        let items = |items: ArrayRef| T::read(&items, ty.leaf()).map(Items);
        MultiArrays::of(values, ty)?.items().iter().map(|it| it.map(items).transpose()).collect()
    }

    fn write(values: Vec<Option<Self>>, ty: &SqlType) -> Result<ArrayRef> {
        let nulls: NullBuffer = values.iter().map(Option::is_some).collect();
        let offsets =
            OffsetBuffer::from_lengths(values.iter().map(|it| it.as_ref().map_or(0, |it| it.0.len())));
        let items = T::write(values.into_iter().flatten().flat_map(|it| it.0).collect(), ty.leaf())?;
        Ok(Arc::new(ListArray::try_new(
            Arc::new(ty.leaf().field("item", true)),
            offsets,
            items,
            Some(nulls),
        )?))
    }
}
