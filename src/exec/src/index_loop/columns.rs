//! The operators that look at one inner row at a time: projections, filters, and the subqueries within the subquery.

use super::rows::{Node, Operator, Outer, Rows, Run, or_nulls, picked, too_much};
use super::scope::{Computed, Scope};
use crate::correlated::reads_parameters;
use crate::operators::apply::{LateralApplyExec, ROWS_AT_ONCE};
use crate::operators::subqueries::SubqueriesExec;
use crate::plan_nodes::{Expression, Plan};
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use quiver_base::batch_bytes;
use std::sync::Arc;

#[derive(Debug)]
struct Projection {
    input: Node,
    outputs: Computed,
    schema: SchemaRef,
}

pub(super) fn projection(projection: &ProjectionExec, input: Node, scope: &Scope<'_>) -> Option<Node> {
    let exprs = projection.expr().iter().map(|output| &output.expr);
    let outputs = Computed::of(exprs, &projection.input().schema(), scope)?;
    Some(Node::of(Projection { input, outputs, schema: projection.schema() }))
}

impl Operator for Projection {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let rows = self.input.rows(outer, run)?;
        let columns = self.outputs.values(&rows, outer, run)?;
        Rows::new(rows.of, self.schema.clone(), columns)
    }
}

#[derive(Debug)]
struct Filter {
    input: Node,
    condition: Computed,
    kept: Option<Arc<[usize]>>,
}

pub(super) fn filter(filter: &FilterExec, input: Node, scope: &Scope<'_>) -> Option<Node> {
    let condition = Computed::of([filter.predicate()], &filter.input().schema(), scope)?;
    Some(Node::of(Filter { input, condition, kept: filter.projection().clone() }))
}

impl Operator for Filter {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let mut rows = self.input.rows(outer, run)?;
        let passing = self.condition.passing(&rows, outer, run)?;
        if let Some(kept) = &self.kept {
            rows.batch = rows.batch.project(kept)?;
        }
        rows.picked(passing)
    }
}

/// Translates an operator that runs subqueries.
pub(super) fn subqueries(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    match plan.downcast_ref::<SubqueriesExec>() {
        Some(operator) => scalar_subqueries(&operator.parts, scope),
        None => lateral(plan.downcast_ref()?, scope),
    }
}

/// Scalar subqueries that read no inner row. The value of one that reads the outer row becomes another column of that row.
#[derive(Debug)]
struct ScalarSubqueries {
    input: Node,
    subqueries: Vec<Node>,
    parts: Arc<ScalarSubqueryExec>,
}

fn scalar_subqueries(parts: &Arc<ScalarSubqueryExec>, scope: &Scope<'_>) -> Option<Node> {
    let (mut wider, mut subqueries) = (scope.clone(), Vec::new());
    for link in parts.subqueries() {
        let subquery = scope.translate(&link.plan)?;
        if let Node::Correlated(_) = subquery {
            let ty = link.plan.schema().field(0).data_type().clone();
            wider.subqueries.push(Arc::new(ScalarSubqueryExpr::new(
                ty,
                true,
                link.index,
                parts.results().clone(),
            )));
        }
        subqueries.push(subquery);
    }
    Some(Node::of(ScalarSubqueries {
        input: wider.translate(parts.input())?,
        subqueries,
        parts: parts.clone(),
    }))
}

impl Operator for ScalarSubqueries {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let (mut wider, results) = (outer.clone(), self.parts.results());
        results.clear();
        for (subquery, link) in self.subqueries.iter().zip(self.parts.subqueries()) {
            if let Node::Correlated(_) = subquery {
                wider.columns.push(only_values(&subquery.rows(outer, run)?, outer.rows)?);
                continue;
            }
            let value = only_values(&subquery.rows(&Outer { columns: Vec::new(), rows: 1 }, run)?, 1)?;
            results.set(link.index, ScalarValue::try_from_array(&value, 0)?)?;
        }
        self.input.rows(&wider, run)
    }
}

/// The value of the only inner row of each outer row, or NULL.
fn only_values(rows: &Rows, outer_rows: usize) -> Result<ArrayRef> {
    let mut places = vec![None; outer_rows];
    for (at, row) in (0_u32..).zip(&rows.of) {
        // A second row is an error only if the value is needed.
        if places[*row as usize].replace(at).is_some() {
            return Err(too_much());
        }
    }
    or_nulls(rows.batch.column(0), &UInt32Array::from(places))
}

/// A subquery that runs for each inner row, with a loop of its own.
#[derive(Debug)]
struct Lateral {
    input: Node,
    apply: LateralApplyExec,
}

fn lateral(apply: &LateralApplyExec, scope: &Scope<'_>) -> Option<Node> {
    let check = &mut |expr: &Expression| {
        Ok(if scope.is_read_by(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    // The operator would read the outer values of this loop as parameters, which are not set.
    if apply.apply_expressions(check).ok()? == TreeNodeRecursion::Stop
        || reads_parameters(apply.inner(), scope.names)
    {
        return None;
    }
    Some(Node::of(Lateral { input: scope.translate(apply.children()[0])?, apply: apply.clone() }))
}

impl Operator for Lateral {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let (rows, schema) = (self.input.rows(outer, run)?, self.apply.schema());
        let (mut of, mut batches, mut bytes) = (Vec::new(), Vec::new(), 0);
        let runs = self.apply.runs(run.task.clone());
        for (start, own) in (0..).step_by(ROWS_AT_ONCE).zip(rows.of.chunks(ROWS_AT_ONCE)) {
            let pairs = self.apply.pairs_inline(rows.batch.slice(start, own.len()), runs.as_ref())?;
            let pairs = pairs.ok_or_else(too_much)?;
            of.extend(
                pairs.outer_rows.as_ref().map_or_else(|| own.to_vec(), |rows| picked(own, rows.values())),
            );
            for batch in pairs.batches(schema.clone()) {
                batches.push(batch?);
                bytes += batches.last().map_or(0, batch_bytes);
                run.check(of.len(), bytes)?;
            }
        }
        Ok(Rows { of, batch: concat_batches(&schema, &batches)? })
    }
}
