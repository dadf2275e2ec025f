//! Traces a column of a logical plan to the column of an input that it copies.

use crate::correlated::applied;
use arrow::datatypes::Field;
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, Join, LogicalPlan};
use quiver_base::SqlType;
use quiver_functions::LABEL;
use quiver_types::is_oid;

/// A column of a node's input. Each value of the node's column is one of its values, or NULL.
pub(super) struct Origin<'a> {
    pub(super) input: &'a LogicalPlan,
    pub(super) column: usize,
    /// Whether removing the input rows with some value only removes the output rows with that value. This does not hold below a limit or a
    /// window function, nor on the nullable side of an outer join.
    pub(super) may_restrict: bool,
}

/// The origin of the column at position `column` of `node`, if it has exactly one.
pub(super) fn origin(node: &LogicalPlan, column: usize) -> Option<Origin<'_>> {
    let (input, column, may_restrict): (&LogicalPlan, _, _) = match node {
        LogicalPlan::Filter(filter) => (&filter.input, column, true),
        LogicalPlan::SubqueryAlias(alias) => (&alias.input, column, true),
        LogicalPlan::Distinct(Distinct::All(input)) => (input, column, true),
        LogicalPlan::Sort(sort) => (&sort.input, column, sort.fetch.is_none()),
        LogicalPlan::Limit(limit) => (&limit.input, column, false),
        LogicalPlan::Window(window) => (&window.input, column, false),
        LogicalPlan::Projection(list) => (&list.input, column_of(list.expr.get(column)?, &list.input)?, true),
        LogicalPlan::Aggregate(groups) => {
            if groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) {
                return None;
            }
            (&groups.input, column_of(groups.group_expr.get(column)?, &groups.input)?, true)
        }
        LogicalPlan::Unnest(unnest) => {
            let at = *unnest.dependency_indices.get(column)?;
            if unnest.list_type_columns.iter().any(|(list, _)| *list == at)
                || unnest.struct_type_columns.contains(&at)
            {
                return None;
            }
            (&unnest.input, at, true)
        }
        LogicalPlan::Join(join) => side_of(join, column),
        _ => (&applied(node)?.outer, column, true),
    };
    // Window functions, lateral joins and mark joins add columns behind those of their input.
    (column < input.schema().fields().len()).then_some(Origin { input, column, may_restrict })
}

fn side_of(join: &Join, column: usize) -> (&LogicalPlan, usize, bool) {
    let on_right = column.checked_sub(join.left.schema().fields().len());
    match (join.join_type, on_right) {
        (JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark, _) => (&join.left, column, true),
        (JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark, _) => (&join.right, column, true),
        (kind, None) => (&join.left, column, matches!(kind, JoinType::Inner | JoinType::Left)),
        (kind, Some(column)) => (&join.right, column, matches!(kind, JoinType::Inner | JoinType::Right)),
    }
}

/// The position of the column of `input` whose value `expr` always has.
pub(super) fn column_of(expr: &Expr, input: &LogicalPlan) -> Option<usize> {
    match uncast(expr, input.schema()) {
        Expr::Column(column) => input.schema().maybe_index_of_column(column),
        _ => None,
    }
}

/// An expression without the aliases, labels and casts that leave its value as it is.
pub(super) fn uncast<'a>(mut expr: &'a Expr, schema: &DFSchema) -> &'a Expr {
    type Preserves = fn(&Field, &Field) -> bool;
    loop {
        let (operand, preserves): (&Expr, Preserves) = match expr {
            Expr::Alias(alias) => (&alias.expr, |_, _| true),
            Expr::Cast(cast) => (&cast.expr, is_widening),
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("cast", [operand]) => (operand, is_relabelling),
                (name, [operand]) if name == LABEL || name.starts_with("as ") => (operand, is_widening),
                _ => return expr,
            },
            _ => return expr,
        };
        match (operand.to_field(schema), expr.to_field(schema)) {
            (Ok((_, from)), Ok((_, to))) if preserves(&from, &to) => expr = operand,
            _ => return expr,
        }
    }
}

fn is_widening(from: &Field, to: &Field) -> bool {
    let (from, to) = (from.data_type(), to.data_type());
    from == to
        || from.is_signed_integer() && to.is_signed_integer() && from.primitive_width() < to.primitive_width()
}

/// Whether a cast by PostgreSQL's rules only changes the type.
fn is_relabelling(from: &Field, to: &Field) -> bool {
    match (SqlType::of_field(from), SqlType::of_field(to)) {
        (Some(SqlType::Name | SqlType::Char | SqlType::Text | SqlType::Varchar(_)), Some(to)) => {
            matches!(to, SqlType::Text | SqlType::Varchar(None))
        }
        (Some(from), Some(to)) => is_oid(&from) && (is_oid(&to) || to == SqlType::Int8),
        _ => false,
    }
}
