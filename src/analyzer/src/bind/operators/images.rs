//! `*=`, `*<` and their relatives, which compare rows by the binary forms of their fields. Equal values such as 1.0 and 1.00
//! differ for them, and fields need no operators of their own.

use super::records::check_alike;
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{RecordType, Result, SqlType};
use quiver_functions::Function;
use quiver_types::CastStyle;
use quiver_types::encode::ColumnEncoder;
use std::cmp::Ordering;
use std::sync::Arc;

/// For each field, whether it is NULL, which sorts last, and its bytes.
type Image = Vec<(bool, Vec<u8>)>;

pub(super) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    _: &Typing<'_>,
) -> Result<Option<Expr>> {
    let [SqlType::Record(left), SqlType::Record(right)] = types else { return Ok(None) };
    let holds = match symbol {
        "*=" => Ordering::is_eq,
        "*<>" => Ordering::is_ne,
        "*<" => Ordering::is_lt,
        "*<=" => Ordering::is_le,
        "*>" => Ordering::is_gt,
        "*>=" => Ordering::is_ge,
        _ => return Ok(None),
    };
    check_alike(&types[0], &types[1])?;
    let (left, right) = (left.clone(), right.clone());
    let function = Function::new(symbol, Volatility::Immutable, SqlType::Bool, move |args| {
        let pairs = images(args.array(0), &left)?.into_iter().zip(images(args.array(1), &right)?);
        Ok(Arc::new(pairs.map(|(a, b)| Some(holds(a?.cmp(&b?)))).collect::<BooleanArray>()))
    });
    Ok(Some(call(function, operands.to_vec())))
}

fn images(rows: &ArrayRef, ty: &RecordType) -> Result<Vec<Option<Image>>> {
    let style = CastStyle::utc().output;
    let fields = rows.as_struct().columns().iter().zip(&ty.fields);
    let fields =
        fields.map(|(values, (_, ty))| ColumnEncoder::new(ty, values, &style)).collect::<Result<Vec<_>>>()?;
    let image = |row: usize| {
        let of_field = |field: &ColumnEncoder| {
            let mut bytes = Vec::new();
            if !field.is_null(row) {
                field.binary(row, &mut bytes)?;
            }
            Ok((field.is_null(row), bytes))
        };
        fields.iter().map(of_field).collect::<Result<Image>>()
    };
    (0..rows.len()).map(|row| rows.is_valid(row).then(|| image(row)).transpose()).collect()
}
