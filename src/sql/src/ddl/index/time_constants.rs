//! Fixes the constants of a new index expression that the session's time zone would otherwise convert.
//!
//! An index is compiled in UTC. The analyser converts a constant at once, so a comparison of a `timestamptz` with a `date`
//! constant leaves no call behind that would make the expression count as not immutable.

use super::key::row;
use crate::index_compiler::server_binder;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, visit_expressions_mut};
use quiver_analyzer::bind::{Binder, Clause, cast_scalar};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType, check_interrupts};
use quiver_catalog::Table;
use quiver_functions::is_time;
use quiver_parser::{parse_expression, text_of};
use quiver_types::{CastContext, CastStyle, from_datafusion, is_oid};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// The text of an expression in which each such constant is written as the value that it has in this session.
pub(super) fn with_fixed_times(ctx: &StatementContext<'_>, table: &Table, sql: String) -> Result<String> {
    let (session, schema, tree) = (Binder::new(ctx, &[]), row(table)?, parse_expression(&sql)?);
    let bind = |binder: &Binder, expr: &ast::Expr| {
        binder.stored_row_expression(expr, table, &schema, Clause::IndexExpression).ok()
    };
    let Some(whole) = bind(&session, &tree) else { return Ok(sql) };
    // A constant can only be converted to one of the types with a time zone that occur in the expression.
    let mut precisions = BTreeSet::new();
    let visited = whole.apply(|part| {
        if let Ok(ty) = session.type_of(part, &schema)
            && let SqlType::Timestamptz(precision) = ty.leaf()
        {
            precisions.insert(*precision);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.map_err(from_datafusion)?;
    let server = server_binder(Some(ctx.cluster.clone()), ctx.engine, table, &[])?;
    let (mut candidates, meaning) = (Vec::new(), whole.to_string());
    visit_numbered(&mut tree.clone(), |at, part| {
        if matches!(part, ast::Expr::Cast { .. } | ast::Expr::TypedString(_) | ast::Expr::Function(_))
            && let Some(bound) = bind(&session, part)
            && let Expr::Literal(value, _) = &bound
            && let Ok(ty) = session.type_of(&bound, &schema)
            && is_time(&ty)
            && !is_oid(ty.leaf())
        {
            // The constant may convert its own operand, and the expression around it may convert the constant.
            let own = bind(&server, part).filter(|it| *it != bound).map(|_| ty.clone());
            let zoned = precisions.iter().rev().filter_map(|precision| with_zone(&ty, *precision));
            for to in own.into_iter().chain(zoned) {
                candidates.extend(constant(value, &ty, &to, &session.style).map(|new| (at, new)));
            }
        }
    });
    // A candidate is right if the analyser has made the same conversion, so that it builds the same expression from it.
    let mut accepted = BTreeMap::new();
    for (at, new) in candidates {
        check_interrupts()?;
        let mut tried = accepted.clone();
        tried.insert(at, new);
        if bind(&session, &replaced(&tree, &tried)).is_some_and(|it| it.to_string() == meaning) {
            accepted = tried;
        }
    }
    Ok(if accepted.is_empty() { sql } else { text_of(&replaced(&tree, &accepted)) })
}

/// The type with a time zone to which values of a type are converted implicitly.
fn with_zone(ty: &SqlType, precision: Option<u8>) -> Option<SqlType> {
    match ty {
        SqlType::Date | SqlType::Timestamp(_) => Some(SqlType::Timestamptz(precision)),
        SqlType::Array(item) => with_zone(item, precision).map(|it| SqlType::Array(Box::new(it))),
        _ => None,
    }
}

/// A value after its conversion to the type `to`, as a constant that means the same in every session.
fn constant(value: &ScalarValue, from: &SqlType, to: &SqlType, style: &CastStyle) -> Option<ast::Expr> {
    let converted = cast_scalar(value, from, to, CastContext::Explicit, style).ok()?;
    let text = cast_scalar(&converted, to, &SqlType::Text, CastContext::Explicit, &style.portable()).ok()?;
    parse_expression(&format!("'{}'::{to}", text.try_as_str().flatten()?)).ok()
}

/// The tree with new expressions in place of the parts that have some numbers.
fn replaced(tree: &ast::Expr, parts: &BTreeMap<usize, ast::Expr>) -> ast::Expr {
    let mut tree = tree.clone();
    visit_numbered(&mut tree, |at, part| {
        if let Some(new) = parts.get(&at) {
            part.clone_from(new);
        }
    });
    tree
}

/// Visits each part of a tree after its operands, so that a replacement does not change the numbers of later parts.
fn visit_numbered(tree: &mut ast::Expr, mut visit: impl FnMut(usize, &mut ast::Expr)) {
    let mut at = 0;
    let _ = visit_expressions_mut(tree, |part| {
        visit(at, part);
        at += 1;
        ControlFlow::<()>::Continue(())
    });
}
