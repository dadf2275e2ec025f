//! Limits the nesting of calls whose size would grow exponentially during planning.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlState};
use quiver_types::{from_datafusion, to_datafusion};

/// The maximum number of enclosing calls that duplicate an argument during planning. A `coalesce` that is not itself an argument
/// of one duplicates all but its last argument, and a `nullif` duplicates its first.
const MAX_DOUBLED: usize = 10;

/// Flattens nested `coalesce` calls into one equivalent argument list. Two levels stay as they are written, because the inner
/// call may be a key of GROUP BY.
pub(in crate::bind) fn flat_coalesce(args: Vec<Expr>) -> Result<Vec<Expr>> {
    let mut flat = Vec::with_capacity(args.len());
    for arg in args {
        match arg {
            Expr::ScalarFunction(call)
                if call.func.name() == "coalesce" && call.args.iter().any(is_coalesce) =>
            {
                for inner in call.args {
                    match inner {
                        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => {
                            flat.extend(call.args)
                        }
                        other => flat.push(other),
                    }
                }
            }
            other => flat.push(other),
        }
    }
    for arg in &flat {
        check(arg, "coalesce", MAX_DOUBLED, is_coalesce)?;
    }
    Ok(flat)
}

/// Refuses a `nullif` over too many nested CASE expressions, because it expands to a CASE that contains its first argument twice.
pub(in crate::bind) fn check_nullif(value: &Expr) -> Result<()> {
    check(value, "nullif", MAX_DOUBLED, |expr| matches!(expr, Expr::Case(_)))
}

fn is_coalesce(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name() == "coalesce")
}

fn check(expr: &Expr, name: &str, most: usize, counts: fn(&Expr) -> bool) -> Result<()> {
    if depth(expr, counts)? < most {
        return Ok(());
    }
    Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint(format!("The statement nests {name} too deeply; write it in smaller parts.")))
}

/// The largest number of nodes that pass `counts` on any path from the root to a leaf.
fn depth(expr: &Expr, counts: fn(&Expr) -> bool) -> Result<usize> {
    let mut inner = 0;
    let visited = expr.apply_children(|child| {
        inner = inner.max(depth(child, counts).map_err(to_datafusion)?);
        Ok(TreeNodeRecursion::Continue)
    });
    visited.map_err(from_datafusion)?;
    Ok(usize::from(counts(expr)) + inner)
}
