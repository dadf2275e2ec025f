//! Rewrites of function calls. Only selected functions may simplify their own calls. DataFusion's `log` and `power`, for
//! example, would cancel each other out and lose errors and rounding.

use super::Simplifier;
use crate::expressions::lists::OneOf;
use crate::expressions::subqueries::has_subquery;
use arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::simplify::ExprSimplifyResult;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use quiver_base::SqlType;
use quiver_functions::chosen_value;
use quiver_functions::pgvector::Distance;

/// DataFusion's functions that cannot be evaluated, and stand for a CASE, a cast or the time of the statement.
const PLACEHOLDER_FUNCTIONS: [&str; 10] = [
    "arrow_cast",
    "arrow_try_cast",
    "cast_to_type",
    "coalesce",
    "current_date",
    "current_time",
    "now",
    "nvl",
    "nvl2",
    "try_cast_to_type",
];

/// Replaces a call of one of the [`PLACEHOLDER_FUNCTIONS`] with the expression that it stands for.
pub(super) fn expand_placeholder_function(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    match expr {
        Expr::ScalarFunction(call) if PLACEHOLDER_FUNCTIONS.contains(&call.name()) => ask(expr, simplifier),
        _ => Ok(None),
    }
}

/// `x = ANY` of a constant array becomes a set, a distance parses a constant vector once, and `starts_with` a constant becomes a LIKE
/// that indexes serve.
pub(super) fn simplify_own_function(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let function = call.func.inner();
    match function.is::<OneOf>() || function.is::<Distance>() || call.name() == "starts_with" {
        true => ask(expr, simplifier),
        false => Ok(None),
    }
}

/// `(ROW(a, b)).a` becomes `a`. An inlined function of a table's whole row then reads only its columns, and can use their indexes.
pub(super) fn field_of_new_row(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Some(value) = chosen_value(expr).filter(|_| !expr.is_volatile() && !has_subquery(expr)) else {
        return Ok(None);
    };
    let type_of = |it: &Expr| {
        let field = it.to_field(simplifier.context.schema().as_ref()).ok()?.1;
        Some((field.data_type().clone(), SqlType::of_field(&field)))
    };
    Ok((type_of(value).is_some() && type_of(value) == type_of(expr)).then(|| value.clone()))
}

/// `vector_dims(v)` of a `vector(3)` column becomes `CASE WHEN v IS NOT NULL THEN 3 END`, for which a scan reads no vectors.
pub(super) fn declared_dimensions(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let ("vector_dims", [column @ Expr::Column(_)]) = (call.func.name(), call.args.as_slice()) else {
        return Ok(None);
    };
    let Ok(DataType::FixedSizeList(_, dimensions)) = column.get_type(simplifier.context.schema().as_ref())
    else {
        return Ok(None);
    };
    let branch = (Box::new(column.clone().is_not_null()), Box::new(lit(dimensions)));
    Ok(Some(Expr::Case(Case::new(None, vec![branch], None))))
}

/// `first_value(x ORDER BY a, a)`, which DISTINCT ON can produce, sorts by `a` once. DataFusion's aggregates fail on a repeated key.
pub(super) fn remove_repeated_sort_keys(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::AggregateFunction(call) = expr else { return Ok(None) };
    let keys = &mut call.params.order_by;
    let count = keys.len();
    let mut seen: Vec<Expr> = Vec::with_capacity(count);
    keys.retain(|key| {
        let key = key.expr.clone().unalias();
        let is_new = !seen.contains(&key);
        seen.push(key);
        is_new
    });
    Ok((keys.len() < count).then(|| std::mem::take(expr)))
}

fn ask(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    if !simplifier.may_call(&call.func) {
        return Ok(None);
    }
    match call.func.simplify(std::mem::take(&mut call.args), &simplifier.context)? {
        ExprSimplifyResult::Simplified(simplified) => Ok(Some(simplified)),
        ExprSimplifyResult::Original(args) => {
            call.args = args;
            Ok(None)
        }
    }
}
