//! BETWEEN. As in PostgreSQL it is two comparisons, and each of them chooses its own operator for the types of its operands.

use crate::bind::build::native;
use crate::bind::functions::vectors;
use crate::bind::types::collations::Derivation;
use crate::bind::types::typing::Typing;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, Operator};
use quiver_base::{Error, Result, SqlState};
use quiver_types::is_vector_like;

/// The largest operand, in nodes, that is copied into both comparisons. Without a limit, each nested BETWEEN would double the
/// expression.
const COPIED_NODES_MAX: usize = 128;

/// The limit for the few types that `between_once` cannot compare.
const NODES_MAX: usize = 1 << 17;

/// `operand [NOT] BETWEEN low AND high`, with the collation of each comparison.
pub(in crate::bind) fn between(
    operand: Expr,
    negated: bool,
    [low, high]: [Expr; 2],
    collations: &[Derivation; 2],
    typing: &Typing<'_>,
) -> Result<Expr> {
    let (nodes, is_vector) = (count_nodes(&operand), is_vector_like(&typing.of(&operand)?));
    if nodes > COPIED_NODES_MAX
        && !is_vector
        && collations.iter().all(Derivation::is_default)
        && let Ok(args) = typing.unify(vec![operand.clone(), low.clone(), high.clone()], "BETWEEN")
    {
        // This refuses a type that has no order.
        typing.pair(args[0].clone(), args[1].clone(), ">=")?;
        let inside = typing.call("between_once", args)?;
        return Ok(if negated { Expr::Not(Box::new(inside)) } else { inside });
    }
    if nodes > NODES_MAX {
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .with_hint("The statement nests BETWEEN too deeply; write it in smaller parts."));
    }
    let compare = |op: Operator, bound: Expr, side: usize| -> Result<Expr> {
        if is_vector {
            return vectors::comparison(op, operand.clone(), typing.settle(bound), typing);
        }
        let (operand, bound, ..) =
            typing.collating(&collations[side]).pair(operand.clone(), bound, &op.to_string())?;
        Ok(native(operand, op, bound))
    };
    Ok(match negated {
        false => compare(Operator::GtEq, low, 0)?.and(compare(Operator::LtEq, high, 1)?),
        true => compare(Operator::Lt, low, 0)?.or(compare(Operator::Gt, high, 1)?),
    })
}

fn count_nodes(expr: &Expr) -> usize {
    let mut nodes = 0;
    // The closure never fails.
    let _ = expr.apply(|_| {
        nodes += 1;
        Ok(TreeNodeRecursion::Continue)
    });
    nodes
}
