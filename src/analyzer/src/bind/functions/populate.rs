//! Resolves `json_populate_record` and `jsonb_populate_record`, which return the type of their first argument.

use super::resolve;
use crate::bind::build::{call, contains};
use crate::bind::types::domains::{checked, checked_type, table_of};
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::Function;

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if !matches!(name, "json_populate_record" | "jsonb_populate_record") {
        return Ok(None);
    }
    let args = resolve::arguments(name, args.to_vec(), typing)?.args;
    match typing.of(&args[0])? {
        ty @ SqlType::Record(_) => {
            with_checks(quiver_functions::populate(&ty, typing.style), args, &ty, typing).map(Some)
        }
        _ => Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("first argument of {name} must be a row type"),
        )),
    }
}

/// Calls a function that sets fields of its first argument, a row of type `ty`, and checks the domains of the result.
pub(super) fn with_checks(
    function: Function,
    args: Vec<Expr>,
    ty: &SqlType,
    typing: &Typing<'_>,
) -> Result<Expr> {
    let declared = checked_type(&args[0]);
    // The fields of a stored row are not checked again.
    let is_variable = |part: &Expr| {
        matches!(
            part,
            Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Placeholder(_) | Expr::ScalarSubquery(_)
        )
    };
    let may_be_stored = table_of(typing.binder, ty).is_some() && contains(&args[0], is_variable);
    let row = call(function, args);
    if may_be_stored { Ok(row) } else { checked(typing.binder, row, ty, declared) }
}
