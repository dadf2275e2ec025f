//! Preserves the SQL type label on array items, such as those of `varchar[]`, through aggregates and window functions. DataFusion
//! drops the label from values that it stores, and then rejects the result because it differs from the declared type.

use crate::typed_as;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use quiver_base::SqlType;

/// Rewrites a call whose first argument has type `first`. If the call returns such an array, the labels are removed from its
/// argument and restored on its result. Any other call is returned unchanged.
pub fn keeping_item_labels(mut call: Expr, first: Option<&SqlType>) -> Expr {
    let (name, args, is_window) = match &mut call {
        Expr::AggregateFunction(it) => (it.func.name(), &mut it.params.args, false),
        Expr::WindowFunction(it) => (it.fun.name(), &mut it.params.args, true),
        _ => return call,
    };
    let Some(ty) = first else { return call };
    let item = match ty {
        SqlType::Array(item) => &**item,
        SqlType::OidVector if name != "array_agg" => &SqlType::Oid,
        _ => {
            return match is_window && name == "array_agg" && plain(ty).is_some() {
                true => typed(call, &SqlType::Array(Box::new(quiver_types::without_modifier(ty)))),
                false => call,
            };
        }
    };
    let Some(plain) = plain(item).map(|item| SqlType::Array(Box::new(item))) else { return call };
    let values: &[usize] = match name {
        "any_value" | "first_value" | "last_value" | "nth_value" => &[0],
        "lag" | "lead" => &[0, 2],
        // These compare the values themselves, and only these types have the same order without their labels.
        "min" | "max"
            if matches!(item, SqlType::Varchar(_))
                || item.precision().is_some() && !matches!(item, SqlType::Interval(_)) =>
        {
            &[0]
        }
        _ => return call,
    };
    for at in values {
        if let Some(value) = args.get_mut(*at) {
            *value = typed(std::mem::take(value), &plain);
        }
    }
    typed(call, ty)
}

/// The type that remains when the label is removed, or `None` if the type needs no label.
fn plain(ty: &SqlType) -> Option<SqlType> {
    SqlType::from_arrow(&ty.arrow_type()).filter(|plain| plain != ty && *ty != SqlType::Unknown)
}

fn typed(value: Expr, ty: &SqlType) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(typed_as(ty).udf(), vec![value]))
}
