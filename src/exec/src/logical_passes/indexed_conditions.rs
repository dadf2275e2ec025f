//! Lets a condition go down to its table if an index has computed every part of it that can fail. An index on `(meta->>'year')::int`
//! proves that the cast succeeds for all current rows, so the condition need not wait for the conditions on other tables. A snapshot that is
//! older than the index may still have a row on which it fails, as in PostgreSQL.

use crate::scan::table::CollectionTable;
use crate::short_circuit::{Failure, failure, is_mark, of_part, reads_rows};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, plan_err};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};

/// Removes the guards from the marks of such conditions. The rules then have to run again.
pub(super) fn release_indexed_conditions(
    state: &SessionState,
    plan: LogicalPlan,
) -> Result<Transformed<LogicalPlan>> {
    plan.transform_down_with_subqueries(|node| {
        let inputs: Vec<_> = match &node {
            LogicalPlan::Filter(filter) => vec![filter.input.clone()],
            LogicalPlan::Join(join) => vec![join.left.clone(), join.right.clone()],
            _ => return Ok(Transformed::no(node)),
        };
        let release = |part: Expr| match part {
            Expr::ScalarFunction(mut mark)
                if is_mark(&mark)
                    && mark.args.len() > 1
                    && inputs.iter().any(|input| cannot_fail(&mark.args[0], input, state)) =>
            {
                mark.args.truncate(1);
                Ok(Transformed::yes(Expr::ScalarFunction(mark)))
            }
            other => Ok(Transformed::no(other)),
        };
        node.map_expressions(|expr| expr.transform_down(release))
    })
}

/// Whether an expression over the rows of a plan can fail only in parts that are indexed, or that are the same for all rows.
fn cannot_fail(expr: &Expr, rows: &LogicalPlan, state: &SessionState) -> bool {
    if failure(expr, rows.schema()) < Failure::Common || !reads_rows(expr) || is_indexed(expr, rows, state) {
        return true;
    }
    let mut is_safe = of_part(expr, rows.schema()) < Failure::Common;
    let visited = expr.apply_children(|operand| {
        is_safe = is_safe && cannot_fail(operand, rows, state);
        Ok(TreeNodeRecursion::Continue)
    });
    visited.is_ok() && is_safe
}

fn is_indexed(expr: &Expr, rows: &LogicalPlan, state: &SessionState) -> bool {
    let mut table: Option<&TableScan> = None;
    let over_table = expr.clone().transform_up(|part| match &part {
        Expr::Column(column) => match stored_column(column, rows) {
            Some((scan, name)) if std::ptr::eq(*table.get_or_insert(scan), scan) => {
                Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))))
            }
            _ => plan_err!("{column} is not a column of the same table"),
        },
        _ => Ok(Transformed::no(part)),
    });
    let provider = table.and_then(|scan| source_as_provider(&scan.source).ok());
    let table = provider.as_ref().and_then(|it| it.downcast_ref::<CollectionTable>());
    table.zip(over_table.ok()).is_some_and(|(table, expr)| table.computes_for_all_rows(expr.data, state))
}

/// The scan that a column comes from, and its name there. An outer join must not have padded it, because no index has seen that row.
fn stored_column<'a>(column: &Column, plan: &'a LogicalPlan) -> Option<(&'a TableScan, &'a str)> {
    let at = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::TableScan(scan) => Some((scan, plan.schema().field(at).name())),
        LogicalPlan::Filter(filter) => stored_column(column, &filter.input),
        LogicalPlan::Projection(list) => stored_column(list.expr[at].try_as_col()?, &list.input),
        LogicalPlan::SubqueryAlias(alias) => {
            stored_column(&Column::from(alias.input.schema().qualified_field(at)), &alias.input)
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner => {
                stored_column(column, &join.left).or_else(|| stored_column(column, &join.right))
            }
            JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark | JoinType::LeftSemi => {
                stored_column(column, &join.left)
            }
            _ => None,
        },
        _ => None,
    }
}
