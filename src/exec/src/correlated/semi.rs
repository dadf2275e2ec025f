//! Turns EXISTS over a correlated subquery into a semi-join if it filters rows, and into a join that adds a boolean column
//! elsewhere.

use super::flat::{Needed, flat, joined, renamed};
use datafusion::common::{Column, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Join, JoinConstraint, LogicalPlan, Projection, SubqueryAlias};
use std::sync::Arc;

/// The rows of `outer` for which the subquery has rows, or has none. `None` if it cannot be joined.
pub(super) fn rows_with(
    outer: &LogicalPlan,
    subquery: &LogicalPlan,
    negated: bool,
) -> Result<Option<LogicalPlan>> {
    join(outer, subquery, if negated { JoinType::LeftAnti } else { JoinType::LeftSemi })
}

/// `outer` with a column that says whether the subquery has rows.
pub(super) fn marked(outer: &LogicalPlan, subquery: &LogicalPlan, name: &str) -> Result<Option<LogicalPlan>> {
    let Some(join) = join(outer, subquery, JoinType::LeftMark)? else { return Ok(None) };
    let mut columns: Vec<Expr> = outer.schema().columns().into_iter().map(Expr::Column).collect();
    columns.push(Expr::Column(Column::new(Some(MARKS), "mark")).alias(name));
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(join))?)))
}

/// The qualifier of a join's mark column, which is the name of the join's right side.
const MARKS: &str = "__inner";

fn join(outer: &LogicalPlan, subquery: &LogicalPlan, join_type: JoinType) -> Result<Option<LogicalPlan>> {
    let Some(rows) = flat(subquery, Needed::Existence).filter(|rows| !rows.conditions.is_empty()) else {
        return Ok(None);
    };
    let prefix = format!("__row{}", outer.schema().fields().len());
    let source = rows.source.schema().clone();
    let mut inner = renamed(rows.source, &prefix)?;
    if join_type == JoinType::LeftMark {
        // The mark takes its qualifier from the columns of that side.
        if source.fields().is_empty() {
            return Ok(None);
        }
        inner = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(inner), MARKS)?);
    }
    // DataFusion finds a computed key by its text, in which the columns have their qualifiers.
    let column = |at| Expr::from(inner.schema().qualified_field(at));
    let on = rows.conditions.into_iter().map(|condition| joined(condition, &source, &column));
    let on = on.collect::<Result<Vec<_>>>()?;
    let join = Join::try_new(
        Arc::new(outer.clone()),
        Arc::new(inner),
        Vec::new(),
        conjunction(on),
        join_type,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    )?;
    Ok(Some(LogicalPlan::Join(join)))
}
