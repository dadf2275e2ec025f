//! `age(xid)` and `mxid_age(xid)`. Monitoring tools apply them to catalog columns such as `datfrozenxid`, which are 0 or NULL because
//! no id wraps around. The `xmin` of a row does not count transactions, so it has no age.

use crate::bind::types::typing::Typing;
use arrow::array::{AsArray, new_null_array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::Function;

/// The value of a call, if it is one of these functions.
pub(in crate::bind) fn call(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if !matches!((name, args), ("age" | "mxid_age", [id]) if typing.of(id)? == SqlType::Oid) {
        return Ok(None);
    }
    let function = Function::new(name, Volatility::Stable, SqlType::Int4, |args| {
        match args.array(0).as_primitive::<Int64Type>().iter().flatten().all(|id| id == 0) {
            true => Ok(new_null_array(&DataType::Int32, args.rows())),
            false => Err(Error::unsupported("the age of a transaction id")),
        }
    });
    Ok(Some(function.udf().call(args.to_vec())))
}
