//! Rewrites the tests of JSON paths that read one top-level key, such as `meta @@ '$.year > 2020'`, so that they read a field that
//! storage can cache. That field is the document without its other members.

use super::for_indexes::may_fold;
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::plan_nodes::Expression;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::collect_columns;
use quiver_base::SqlType;
use quiver_functions::{ONLY_MEMBER, only_key_of_path, only_member};
use std::sync::{Arc, LazyLock};

/// The functions that evaluate a path without returning its items, including those behind `@?` and `@@`.
const PATH_TESTS: [&str; 6] = [
    "jsonb_path_exists",
    "jsonb_path_exists_opr",
    "jsonb_path_exists_tz",
    "jsonb_path_match",
    "jsonb_path_match_opr",
    "jsonb_path_match_tz",
];

/// The predicate in which each such test gets only the member that it reads.
pub(crate) fn with_reduced_documents(predicate: Expression) -> Result<Expression> {
    let reduce = |expr: Expression| {
        Ok(over_only_member(&expr).map_or_else(|| Transformed::no(expr), Transformed::yes))
    };
    Ok(predicate.transform_up(reduce)?.data)
}

fn over_only_member(expr: &Expression) -> Option<Expression> {
    // The function never reads the options, and creating them for each run is slow.
    static CONFIG: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| PATH_TESTS.contains(&call.name()))?;
    let [document, path, ..] = call.args() else { return None };
    if !document.is::<Column>() || !is_constant(path) {
        return None;
    }
    let path = without_rows(path).ok()?;
    let key = only_key_of_path(path.try_as_str().flatten()?)?;
    let (inputs, field) =
        (vec![document.clone(), lit(key)], Arc::new(SqlType::Jsonb.field(ONLY_MEMBER, true)));
    let mut args = call.args().to_vec();
    args[0] = Arc::new(ScalarFunctionExpr::new(ONLY_MEMBER, only_member(), inputs, field, CONFIG.clone()));
    expr.clone().with_new_children(args).ok()
}

/// Whether an expression always has the same value. It need not be a literal, because a lazy function keeps the cast of a parameter.
fn is_constant(expr: &Expression) -> bool {
    collect_columns(expr).is_empty()
        && Unknowns::of(expr).is_ok_and(|unknowns| !unknowns.any())
        && may_fold(expr)
}
