//! Functions that return the first value, the last value or a range of the values of an enum type.

use super::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, ListBuilder, PrimitiveBuilder};
use arrow::datatypes::Int64Type;
use datafusion::logical_expr::Volatility;
use quiver_base::{EnumType, Error, Result, SqlState, SqlType};
use std::sync::Arc;

pub(super) fn functions() -> Vec<Function> {
    let of_first = |types: &[SqlType]| Ok(types.first().cloned().unwrap_or(SqlType::Unknown));
    let of_array = move |types: &[SqlType]| Ok(SqlType::Array(Box::new(of_first(types)?)));
    vec![
        Function::typed("enum_first", Volatility::Stable, of_first, |args| end(args, |ty| ty.labels.first())),
        Function::typed("enum_last", Volatility::Stable, of_first, |args| end(args, |ty| ty.labels.last())),
        Function::typed("enum_range", Volatility::Stable, of_array, range),
    ]
}

fn enum_type<'a>(args: &'a Args<'_>) -> Result<&'a EnumType> {
    match args.ty(0) {
        SqlType::Enum(ty) => Ok(ty),
        _ => Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "could not determine actual enum type")),
    }
}

fn end(args: &Args<'_>, of: impl Fn(&EnumType) -> Option<&quiver_base::EnumLabel>) -> Result<ArrayRef> {
    let ty = enum_type(args)?;
    let label = of(ty).ok_or_else(|| {
        let message = format!("enum {} contains no values", ty.name);
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })?;
    Ok(Arc::new(Int64Array::from(vec![label.value; args.rows()])))
}

/// All values, or those from one to another; NULL leaves a side open.
fn range(args: &Args<'_>) -> Result<ArrayRef> {
    let ty = enum_type(args)?;
    let field = SqlType::Enum(Box::new(ty.clone())).field("item", true);
    let mut lists = ListBuilder::new(PrimitiveBuilder::<Int64Type>::new()).with_field(field);
    let bound = |index: usize, row: usize| {
        let values = (index < args.count()).then(|| args.array(index).as_primitive_opt::<Int64Type>());
        values.flatten().filter(|values| values.is_valid(row)).map(|values| values.value(row))
    };
    for row in 0..args.rows() {
        let (from, to) = if args.count() == 2 { (bound(0, row), bound(1, row)) } else { (None, None) };
        let inside = ty.labels.iter().map(|label| label.value);
        let inside = inside.filter(|it| from.is_none_or(|from| from <= *it) && to.is_none_or(|to| *it <= to));
        lists.append_value(inside.map(Some));
    }
    Ok(Arc::new(lists.finish()))
}
