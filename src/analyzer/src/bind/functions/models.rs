//! Resolves the functions that call a model. They are in no table of functions, so that a user-defined function may have such a
//! name.

use super::extensions::arguments;
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let Some((function, count)) = typing.binder.functions.of_model(name) else { return Ok(None) };
    Ok(Some(call(function, arguments(name, args, &vec![SqlType::Text; count], typing)?)))
}
