//! Takes a part of a long value below the operator that expands its row, and not above it. That operator repeats its row for each item,
//! so that it would copy the whole value each time.
//!
//! ```text
//! Projection: j ->> 'name', item        Projection: part, item
//!   LateralApply: items of j       =>     LateralApply: items of j
//!     t                                     Projection: j, j ->> 'name' AS part
//!                                             t
//! ```

use super::passed_columns::{among_inputs, columns, named, over, source, with_columns_of};
use crate::correlated::{Gives, applied};
use crate::expressions::presence::is_vector;
use crate::short_circuit::{Failure, failure, is_barrier};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection};
use quiver_functions::LABEL;
use std::sync::Arc;

/// The functions that return a part or a measure of a value. They are cheap, so little is lost on a row that has no items or is rejected
/// later. A costly function stays where it is, because the copy hardly adds to its time.
#[rustfmt::skip]
const ACCESSORS: [&str; 19] = [
    "array_length", "array_subscript", "array_upper", "cardinality", "char_length", "character_length", "json_get",
    "json_get_text", "json_path", "json_path_text", "jsonb_exists", "jsonb_extract_path", "jsonb_extract_path_text",
    "jsonb_typeof", "left", "length", "octet_length", "right", "vector_dims",
];

/// Rewrites an optimised plan. The whole values remain in it until unused columns are removed again.
pub(super) fn below_expansions(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let search = plan.apply_with_subqueries(|node| {
        Ok(if expands(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(plan));
    }
    let mut count = 0;
    plan.transform_up_with_subqueries(|node| {
        let rewritten = match &node {
            // The keys of a grouping set cannot be renamed.
            LogicalPlan::Aggregate(groups) if matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => None,
            LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Sort(_) => reading_parts(&node, &mut count)?,
            _ => None,
        };
        match rewritten {
            Some(new) => with_columns_of(new, &node).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        }
    })
}

/// Whether a node repeats each row of its input for the items of a list.
fn expands(node: &LogicalPlan) -> bool {
    let is_unnest = |node: &LogicalPlan| matches!(node, LogicalPlan::Unnest(_));
    is_unnest(node)
        || applied(node).is_some_and(|apply| {
            matches!(apply.gives, Gives::Rows | Gives::RowsOrNulls)
                && apply.inner.exists(|inner| Ok(is_unnest(inner))).unwrap_or(false)
        })
}

/// The column of which an expression takes a part, if it reads no other and cannot fail.
fn accessed_column(expr: &Expr, schema: &DFSchema) -> Option<Column> {
    // The simplifier turns `vector_dims` into this test if the type declares the dimensions.
    if let Expr::IsNotNull(value) = expr {
        return value.try_as_col().filter(|_| value.get_type(schema).is_ok_and(|ty| is_vector(&ty))).cloned();
    }
    let is_accessor =
        |part: &Expr| matches!(part, Expr::ScalarFunction(call) if ACCESSORS.contains(&call.func.name()));
    let is_other = |part: &Expr| {
        Ok(match part {
            Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) | Expr::Cast(_) => false,
            Expr::ScalarFunction(call) if call.func.name() == LABEL => false,
            // A cast of the value may be slow, as that of a vector to text is, or may exceed a type's precision.
            Expr::ScalarFunction(call) if call.func.name() == "cast" => part.any_column_refs(),
            _ => !is_accessor(part),
        })
    };
    if !is_accessor(expr) || expr.exists(is_other).unwrap_or(true) || failure(expr, schema) != Failure::Never
    {
        return None;
    }
    let read = expr.column_refs();
    if read.len() == 1 { read.into_iter().next().cloned() } else { None }
}

/// A node with one input that reads its parts from new columns, or `None` if it has no such part. `count` numbers these columns.
fn reading_parts(node: &LogicalPlan, count: &mut usize) -> Result<Option<LogicalPlan>> {
    let mut input = node.inputs()[0].clone();
    let mut parts: Vec<(Expr, Column)> = Vec::new();
    let mut column_for = |part: &Expr| -> Result<Option<Column>> {
        if let Some((_, column)) = parts.iter().find(|(known, _)| known == part) {
            return Ok(Some(column.clone()));
        }
        let whole = accessed_column(part, input.schema());
        let Some(at) = whole.and_then(|it| input.schema().maybe_index_of_column(&it)) else {
            return Ok(None);
        };
        let name = format!("part of a value {count}");
        let Some(wider) = with_part(&input, at, part, &name)? else { return Ok(None) };
        let column = named(wider.schema(), &name)?;
        parts.push((part.clone(), column.clone()));
        input = wider;
        *count += 1;
        Ok(Some(column))
    };
    let preserver = NamePreserver::new(node);
    let changed = node.clone().map_expressions(|expr| {
        let name = preserver.save(&expr);
        let changed = expr.transform_down(|part| {
            Ok(match column_for(&part)? {
                Some(column) => Transformed::yes(Expr::Column(column)),
                None => Transformed::no(part),
            })
        })?;
        Ok(changed.update_data(|expr| name.restore(expr)))
    })?;
    if parts.is_empty() { Ok(None) } else { over(changed.data, vec![input]).map(Some) }
}

/// A plan with a part of the column at a position as a further column. The part is taken below the first expansion that the column
/// passes. Returns `None` if it passes none.
fn with_part(plan: &LogicalPlan, at: usize, part: &Expr, name: &str) -> Result<Option<LogicalPlan>> {
    let Some((side, at)) = unchanged_source(plan, at) else { return Ok(None) };
    let mut inputs: Vec<LogicalPlan> = plan.inputs().into_iter().cloned().collect();
    let input = &inputs[side];
    let wider = match with_part(input, at, part, name)? {
        Some(wider) => wider,
        None if expands(plan) && is_cheap_below(plan, at, part) => {
            let whole = Column::from(input.schema().qualified_field(at));
            let part = part.clone().transform_up(|expr| match expr {
                Expr::Column(_) => Ok(Transformed::yes(Expr::Column(whole.clone()))),
                other => Ok(Transformed::no(other)),
            })?;
            let mut outputs = columns(input.schema());
            outputs.push(part.data.alias(name));
            LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(input.clone()))?)
        }
        None => return Ok(None),
    };
    let mut plan = plan.clone();
    if let LogicalPlan::Projection(list) = &mut plan {
        list.expr.push(Expr::Column(named(wider.schema(), name)?));
    }
    inputs[side] = wider;
    over(plan, inputs).map(Some)
}

/// Whether a part of the input column at a position adds little to the time of an expansion, even if a filter rejects nearly all items.
/// A look-up in a document has to parse it, which is cheap only beside a lateral query that reads the same document.
fn is_cheap_below(expansion: &LogicalPlan, at: usize, part: &Expr) -> bool {
    let Some(apply) = applied(expansion) else { return true };
    let parses = |expr: &Expr| {
        Ok(matches!(expr, Expr::ScalarFunction(call)
            if call.func.name().starts_with("json") && call.func.name() != "jsonb_typeof"))
    };
    let mut read = apply.bindings.iter().filter_map(Expr::try_as_col);
    read.any(|column| apply.outer.schema().maybe_index_of_column(column) == Some(at))
        || !part.exists(parses).unwrap_or(true)
}

/// Like [`source`], but also through expansions and sorts, and not from a side that a join pads with NULLs.
fn unchanged_source(plan: &LogicalPlan, at: usize) -> Option<(usize, usize)> {
    match plan {
        LogicalPlan::Join(join) => source(plan, at).filter(|(side, _)| {
            matches!((join.join_type, *side), (JoinType::Inner, _) | (JoinType::Left, 0))
        }),
        LogicalPlan::Unnest(unnest) => {
            let column = Column::from(unnest.schema.qualified_field(at));
            let is_list = unnest.exec_columns.iter().any(|list| list.name == column.name);
            if is_list { None } else { among_inputs(plan, &column) }
        }
        LogicalPlan::Sort(_) => Some((0, at)),
        // Not all accessors are leakproof.
        LogicalPlan::SubqueryAlias(alias) if is_barrier(alias) => None,
        // Such an alias may give the column another SQL type than it has below.
        LogicalPlan::Projection(list) if matches!(&list.expr[at], Expr::Alias(it) if it.metadata.is_some()) => {
            None
        }
        _ => match applied(plan) {
            Some(apply) => (at < apply.outer.schema().fields().len()).then_some((0, at)),
            None => source(plan, at),
        },
    }
}
