//! Resolves `json_populate_record` and `jsonb_populate_record`, which return the type of their first argument.

use super::resolve;
use crate::bind::build::call;
use crate::bind::types::domains::{checked, checked_type};
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlState, SqlType};

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if !matches!(name, "json_populate_record" | "jsonb_populate_record") {
        return Ok(None);
    }
    let args = resolve::arguments(name, args.to_vec(), typing)?.args;
    match typing.of(&args[0])? {
        ty @ SqlType::Record(_) => {
            let declared = checked_type(&args[0]);
            checked(typing.binder, call(quiver_functions::populate(&ty, typing.style), args), &ty, declared)
                .map(Some)
        }
        _ => Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("first argument of {name} must be a row type"),
        )),
    }
}
