//! The send functions of types, such as `int8send` and `vector_send`, which return a value in the binary format of the wire
//! protocol, and `pg_column_size`, which measures that format.

use super::extensions::{argument_types, arguments};
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use arrow::array::{AsArray, BinaryArray, Int32Array};
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{Result, SqlType};
use quiver_functions::Function;
use quiver_types::catalog::{Choice, chosen_function};
use quiver_types::encode::ColumnEncoder;
use quiver_types::oids::{type_of_oid, type_oid};
use std::sync::Arc;

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if let ("pg_column_size", [value]) = (name, args) {
        return size(typing.adapt(value.clone(), &SqlType::Text)?, typing).map(Some);
    }
    if !name.ends_with("send") || args.len() != 1 {
        return Ok(None);
    }
    let given = argument_types(args, typing)?.swap_remove(0);
    let Some(Choice::One(signature)) = chosen_function(name, &[type_oid(&given)]) else { return Ok(None) };
    let ty = match name {
        "array_send" | "enum_send" | "record_send" | "range_send" => given,
        _ if let Some(ty) = type_of_oid(signature.args[0]) => ty,
        _ => return Ok(None),
    };
    let args = arguments(name, args, std::slice::from_ref(&ty), typing)?;
    Ok(Some(call(send(name, ty), args)))
}

/// The length of a fixed-length type. Any other value has the bytes of its binary format, and four for their number.
fn size(value: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let ty = typing.of(&value)?;
    let length = i32::from(quiver_types::oids::type_len(&ty));
    let function = Function::new(
        &format!("pg_column_size of {ty}"),
        Volatility::Immutable,
        SqlType::Int4,
        move |args| {
            let values = args.array(0).as_binary::<i32>().iter();
            let size = |bytes: &[u8]| {
                if length > 0 { length } else { i32::try_from(bytes.len() + 4).unwrap_or(i32::MAX) }
            };
            Ok(Arc::new(values.map(|bytes| bytes.map(size)).collect::<Int32Array>()))
        },
    );
    Ok(call(function, vec![call(send("send", ty), vec![value])]))
}

fn send(name: &str, ty: SqlType) -> Function {
    let style = quiver_types::CastStyle::utc().output;
    // Functions of the same name count as equal, and a polymorphic one differs by its type.
    Function::new(&format!("{name} of {ty}"), Volatility::Immutable, SqlType::Bytea, move |args| {
        let encoder = ColumnEncoder::new(&ty, args.array(0), &style)?;
        let bytes = |row| {
            let mut out = Vec::new();
            (!encoder.is_null(row)).then(|| encoder.binary(row, &mut out).map(|()| out)).transpose()
        };
        Ok(Arc::new((0..args.rows()).map(bytes).collect::<Result<BinaryArray>>()?))
    })
}
