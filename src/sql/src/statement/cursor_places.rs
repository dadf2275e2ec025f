//! Makes the query of a cursor that scans one table also return where each row is stored, for `WHERE CURRENT OF`.

use arrow::datatypes::Schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use quiver_analyzer::bind::BoundQuery;
use quiver_analyzer::context::CursorPlace;
use quiver_base::SqlType;
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use std::sync::Arc;

const PLACE: [&str; 2] = [SHARD_COLUMN, ROW_COLUMN];

/// The query with the shard and the row id as two last columns, if each of its rows is one stored row.
pub(super) fn with_places(query: BoundQuery) -> BoundQuery {
    let has_two_more = |plan: &LogicalPlan| plan.schema().fields().len() == query.schema.fields().len() + 2;
    let Some(plan) = passing_places(&query.plan).filter(has_two_more) else { return query };
    let mut fields = query.schema.fields().to_vec();
    fields.extend(CursorPlace::COLUMNS.map(|name| Arc::new(SqlType::Int8.field(name, true))));
    BoundQuery { plan, schema: Arc::new(Schema::new(fields)), domains: query.domains }
}

fn passing_places(plan: &LogicalPlan) -> Option<LogicalPlan> {
    let has_places = plan.schema().has_column_with_unqualified_name(ROW_COLUMN);
    let input = match (plan, plan.inputs().as_slice()) {
        (LogicalPlan::TableScan(_), _) => return has_places.then(|| plan.clone()),
        // A sort by a computed key may become a search, whose plan must stay as it is.
        (LogicalPlan::Sort(sort), _)
            if sort.expr.iter().any(|key| key.expr.try_as_col().is_none_or(|it| it.relation.is_none())) =>
        {
            return None;
        }
        (LogicalPlan::Window(_) | LogicalPlan::Unnest(_), _) => return None,
        (_, [input]) => passing_places(input)?,
        _ => return None,
    };
    match plan {
        _ if has_places => Some(plan.clone()),
        LogicalPlan::Projection(list) => {
            let places = input.schema().columns().into_iter().filter(|it| PLACE.contains(&it.name()));
            let outputs = list.expr.iter().cloned().chain(places.map(Expr::Column)).collect();
            Projection::try_new(outputs, Arc::new(input)).ok().map(LogicalPlan::Projection)
        }
        LogicalPlan::Limit(_) | LogicalPlan::Sort(_) => {
            plan.with_new_exprs(plan.expressions(), vec![input]).ok()
        }
        _ => None,
    }
}
