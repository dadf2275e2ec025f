//! Passes vectors through a join as views, if a distance between two columns reads them.
//!
//! A join copies its columns for each pair of rows, and copying two vectors takes several times as long as computing their distance.
//! A view takes 16 bytes. It keeps its whole batch in memory, so it is made just below the last join, and ends before an operator that
//! holds rows.
//!
//! ```text
//! Sort: a.v <-> b.v            Sort: distance
//!   Join                =>       Projection: view_1 <-> view_2 AS distance
//!     a                            Join
//!     b                              Projection: vector_view(a.v) AS view_1
//!                                    Projection: vector_view(b.v) AS view_2
//! ```

use super::passed_columns::{among_inputs, columns, named, over, source, with_columns_of};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, ExprSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use quiver_base::SqlType;
use quiver_functions::pgvector::{Distance, vector_view};
use std::sync::Arc;

/// Rewrites an optimised plan. The vectors remain in the joins until unused columns are removed again.
pub(super) fn through_joins(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut names = Names(0);
    plan.transform_up_with_subqueries(|node| {
        let mut has_pair = false;
        node.apply_expressions(|expr| {
            has_pair |= compares_columns(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        let rewritten = match &node {
            _ if !has_pair => None,
            // The distances of a grouping set are its keys, and cannot be renamed.
            LogicalPlan::Aggregate(groups) if matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => None,
            LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Join(_) => reading_views(&node, &mut names)?,
            LogicalPlan::Sort(_) | LogicalPlan::Window(_) => with_distances_below(&node, &mut names)?,
            _ => None,
        };
        match rewritten {
            Some(new) => with_columns_of(new, &node).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        }
    })
}

/// Numbers the columns that are added to one plan.
struct Names(usize);

impl Names {
    fn next(&mut self, kind: &str) -> String {
        self.0 += 1;
        format!("{kind} {}", self.0)
    }
}

/// The operands of a distance between two columns.
fn compared_columns(expr: &Expr) -> Option<[&Column; 2]> {
    match expr {
        Expr::ScalarFunction(call) if call.func.inner().is::<Distance>() => match call.args.as_slice() {
            [Expr::Column(left), Expr::Column(right)] => Some([left, right]),
            _ => None,
        },
        _ => None,
    }
}

fn compares_columns(expr: &Expr) -> bool {
    expr.exists(|part| Ok(compared_columns(part).is_some())).unwrap_or(false)
}

/// Whether views give the same results and errors as two columns. A view does not tell that it stems from a `halfvec`.
fn have_views(columns: [&Column; 2], inputs: &[LogicalPlan]) -> bool {
    let type_of = |column| {
        let field = inputs.iter().find_map(|input| input.schema().field_from_column(column).ok())?;
        SqlType::of_field(field)
    };
    match columns.map(type_of) {
        [Some(SqlType::Vector(_)), Some(SqlType::Vector(_))] => true,
        [Some(SqlType::Halfvec(Some(left))), Some(SqlType::Halfvec(Some(right)))] => left == right,
        _ => false,
    }
}

/// A node whose distances read views, or `None` if none of its vectors comes through a join.
fn reading_views(node: &LogicalPlan, names: &mut Names) -> Result<Option<LogicalPlan>> {
    let mut inputs: Vec<LogicalPlan> = node.inputs().into_iter().cloned().collect();
    let mut views: Vec<(Column, Column)> = Vec::new();
    let mut view_of = |column: &Column, inputs: &mut [LogicalPlan]| -> Result<Expr> {
        if !views.iter().any(|(vector, _)| vector == column) {
            let name = names.next("vector view");
            for input in inputs.iter_mut() {
                let Some(at) = input.schema().maybe_index_of_column(column) else { continue };
                if let Some(wider) = with_view(input, at, &name, matches!(node, LogicalPlan::Join(_)))? {
                    views.push((column.clone(), named(wider.schema(), &name)?));
                    *input = wider;
                }
                break;
            }
        }
        let view = views.iter().find(|(vector, _)| vector == column).map(|(_, view)| view);
        Ok(Expr::Column(view.unwrap_or(column).clone()))
    };
    let preserver = NamePreserver::new(node);
    let changed = node.clone().map_expressions(|expr| {
        let name = preserver.save(&expr);
        let changed = expr.transform_up(|part| match (compared_columns(&part), &part) {
            (Some([left, right]), Expr::ScalarFunction(call))
                if have_views([left, right], &inputs) && meet_in_join(node, [left, right]) =>
            {
                let args = vec![view_of(left, &mut inputs)?, view_of(right, &mut inputs)?];
                Ok(Transformed::yes(call.func.call(args)))
            }
            _ => Ok(Transformed::no(part)),
        })?;
        Ok(changed.update_data(|expr| name.restore(expr)))
    })?;
    if views.is_empty() {
        return Ok(None);
    }
    over(changed.data, inputs).map(Some)
}

/// A sort or a window over a projection that computes its keys with distances from views.
fn with_distances_below(node: &LogicalPlan, names: &mut Names) -> Result<Option<LogicalPlan>> {
    let input = node.inputs()[0];
    let mut outputs = columns(input.schema());
    let mut take = |key: &mut Expr| {
        if compares_columns(key) {
            let name = names.next("distance key");
            outputs.push(std::mem::replace(key, Expr::Column(Column::new_unqualified(&name))).alias(name));
        }
    };
    let mut node = node.clone();
    match &mut node {
        LogicalPlan::Sort(sort) => sort.expr.iter_mut().for_each(|key| take(&mut key.expr)),
        LogicalPlan::Window(window) => {
            // The functions of one node must keep equal keys.
            let mut taken: Vec<(Expr, Expr)> = Vec::new();
            for function in &mut window.window_expr {
                let (table, name) = function.qualified_name();
                let mut call = function.clone().unalias();
                let Expr::WindowFunction(called) = &mut call else { return Ok(None) };
                for key in called.params.order_by.iter_mut().map(|key| &mut key.expr) {
                    match taken.iter().find(|(written, _)| written == key) {
                        Some((_, column)) => *key = column.clone(),
                        None => {
                            let written = key.clone();
                            take(key);
                            taken.push((written, key.clone()));
                        }
                    }
                }
                *function = call.alias_qualified(table, name);
            }
        }
        _ => return Ok(None),
    }
    let distances = LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(input.clone()))?);
    reading_views(&distances, names)?.map(|distances| over(node, vec![distances])).transpose()
}

/// A plan with a view of the column at a position as a further column. It is `None` if that would spare no join a copy.
fn with_view(plan: &LogicalPlan, at: usize, name: &str, is_joined: bool) -> Result<Option<LogicalPlan>> {
    let column = Column::from(plan.schema().qualified_field(at));
    if is_joined {
        let mut outputs = columns(plan.schema());
        // A mark join names its result after the table of its right side's columns.
        let table = column.relation.clone();
        outputs.push(vector_view().call(vec![Expr::Column(column)]).alias_qualified(table, name));
        return Ok(Some(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(plan.clone()))?)));
    }
    let mut inputs: Vec<LogicalPlan> = plan.inputs().into_iter().cloned().collect();
    let Some((side, at)) = source(plan, at) else { return Ok(None) };
    let Some(wider) = with_view(&inputs[side], at, name, matches!(plan, LogicalPlan::Join(_)))? else {
        return Ok(None);
    };
    let mut plan = plan.clone();
    if let LogicalPlan::Projection(list) = &mut plan {
        list.expr.push(Expr::Column(named(wider.schema(), name)?));
    }
    inputs[side] = wider;
    over(plan, inputs).map(Some)
}

/// Whether two columns of a node's inputs come from the two sides of the node, or of the next join below it. Otherwise one of them may
/// be a constant, by which a later rule can search an index.
fn meet_in_join(mut node: &LogicalPlan, columns: [&Column; 2]) -> bool {
    let mut places = columns.map(|column| among_inputs(node, column));
    while let [Some((side, left)), Some((other_side, right))] = places {
        if matches!(node, LogicalPlan::Join(_)) {
            return side != other_side;
        }
        node = node.inputs()[0];
        places = [left, right].map(|at| source(node, at));
    }
    false
}
