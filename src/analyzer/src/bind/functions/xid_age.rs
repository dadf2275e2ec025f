//! `age(xid)` and `mxid_age(xid)`. Monitoring tools apply them to catalog columns such as `datfrozenxid`, which are 0 or NULL
//! because no id wraps around. The `xmin` of a row does not count transactions, so it has no age.

use crate::bind::types::typing::Typing;
use arrow::array::{AsArray, new_null_array};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::Function;

/// The value of a call, if it is one of these functions.
pub(in crate::bind) fn call(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let ("age" | "mxid_age", [id]) = (name, args) else { return Ok(None) };
    let ty = typing.of(id)?;
    if !(ty == SqlType::Oid || ty == SqlType::Text && is_catalog_id(id)) {
        return Ok(None);
    }
    let function = Function::new(name, Volatility::Stable, SqlType::Int4, |args| {
        let ids = cast(args.array(0), &DataType::Utf8)?;
        match ids.as_string::<i32>().iter().flatten().all(|id| id == "0") {
            true => Ok(new_null_array(&DataType::Int32, args.rows())),
            false => Err(Error::unsupported("the age of a transaction id")),
        }
    });
    Ok(Some(function.udf().call(args.to_vec())))
}

/// Whether a value has the name of a catalog column that holds an id. These columns have the type `text`, on which stored views
/// and released programs depend, so the type does not tell.
fn is_catalog_id(value: &Expr) -> bool {
    let endings = ["xid", "xmin", "transaction", "transactionid"];
    matches!(value, Expr::Column(column) | Expr::OuterReferenceColumn(_, column) if endings.iter().any(|it| column.name.ends_with(it)))
}
