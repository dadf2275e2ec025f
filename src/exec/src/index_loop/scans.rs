//! The scan that finds the rows of a table for each outer row by an index.

use super::rows::{Node, Operator, Outer, Rows, Run, picked, too_much};
use super::scope::{Inputs, Scope, passing};
use crate::expressions::columns::shifted;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::CollectionScanExec;
use crate::scan::parameterized::{FirstRowsScan, IndexCondition, ParameterizedScan};
use arrow::compute::concat_batches;
use arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::error::Result;
use datafusion::logical_expr::Operator::Eq;
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use quiver_base::batch_bytes;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// A scan with a limit takes only the first of its candidates, so it may have this many times as many as other scans.
const LIMITED_CANDIDATES: usize = 16;

#[derive(Debug)]
struct Scan {
    /// The scan with the conditions that read no outer value. It also returns the columns that the other conditions read.
    table: CollectionScanExec,
    condition: Option<IndexCondition>,
    /// The other conditions, over the columns of `table` followed by `inputs`.
    tests: Vec<Expression>,
    inputs: Inputs,
    /// Set if the operators above need only the first rows in the order of an index.
    first_rows: Option<FirstRowsScan>,
    limit: Option<usize>,
    schema: SchemaRef,
}

pub(super) fn scan(plan: &Plan, scan: &CollectionScanExec, scope: &Scope<'_>) -> Option<Node> {
    // The predicate does not repeat the row ids of such a look-up, as it does the values of a key.
    if scan.lookup.as_ref().is_some_and(|lookup| lookup.index.is_none()) {
        return None;
    }
    match scan.predicate.as_ref().is_some_and(|predicate| scope.is_read_by(predicate.expr())) {
        true => with_keys(scan, &[], scope),
        false => Some(Node::Fixed(plan.clone())),
    }
}

/// The scan for outer rows that have further values behind those of `scope`. Each of these must equal an expression over the table.
pub(super) fn with_keys(
    scan: &CollectionScanExec,
    keys: &[(Expression, FieldRef)],
    scope: &Scope<'_>,
) -> Option<Node> {
    let (width, mut inputs) = (scan.table_schema.fields().len(), Inputs::default());
    let (mut own, mut correlated) = (Vec::new(), Vec::new());
    for condition in scan.predicate.iter().flat_map(|predicate| split_conjunction(predicate.expr())) {
        match scope.is_read_by(condition) {
            true => correlated.push(inputs.rewritten(condition, width, scope)?),
            false => own.push(condition.clone()),
        }
    }
    for (at, (key, field)) in (scope.width()..).zip(keys) {
        let key = inputs.rewritten(key, width, scope)?;
        correlated.push(Arc::new(BinaryExpr::new(key, Eq, inputs.column(at, field, width))));
    }
    let table = scan.clone().with_predicate(conjunction_opt(own)).ok()?.with_lookup(None);
    let first_rows = FirstRowsScan::of(&table, &correlated).filter(|_| keys.is_empty());
    let condition = IndexCondition::of(&correlated, &table);
    if scan.table.is_partitioned() || first_rows.is_none() && condition.is_none() {
        return None;
    }
    let mut columns = scan.projection.to_vec();
    for column in correlated.iter().flat_map(collect_columns) {
        if column.index() < width && !columns.contains(&column.index()) {
            columns.push(column.index());
        }
    }
    let place = |at| columns.iter().position(|it| *it == at).unwrap_or_else(|| at - width + columns.len());
    let tests = correlated.iter().map(|test| shifted(test, place).ok()).collect::<Option<_>>()?;
    let (table, limit, schema) = (table.with_columns(columns).ok()?, scan.limit(), scan.schema());
    Some(Node::of(Scan { table, condition, tests, inputs, first_rows, limit, schema }))
}

impl Operator for Scan {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let values = self.inputs.of(outer)?;
        if let Some(first) = &self.first_rows
            && let Some((of, batch)) =
                first.find(&values, run.statement.clone(), run.rows_max).map_err(to_datafusion)?
        {
            return Rows::grouped(of, batch);
        }
        let condition = self.condition.as_ref().ok_or_else(too_much)?;
        let mut scan = ParameterizedScan::open(&self.table, run.statement.clone()).map_err(to_datafusion)?;
        let candidates_max = run.rows_max * self.limit.map_or(1, |_| LIMITED_CANDIDATES);
        if !scan.is_local()
            || scan.search(condition, &values, candidates_max).map_err(to_datafusion)?.1 > candidates_max
        {
            return Err(too_much());
        }
        self.fetched(scan, outer, run)
    }
}

impl Scan {
    /// Fetches the candidates and tests them. With a limit, it takes few for each outer row at first, and more for those that need more.
    fn fetched(&self, mut scan: ParameterizedScan, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let limit = self.limit.unwrap_or(usize::MAX);
        let (mut quota, mut counts) = (limit.max(1), vec![0; outer.rows]);
        let (mut keys, mut batches, mut tested, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        let own: Vec<usize> = (0..self.schema.fields().len()).collect();
        while let Some(found) =
            scan.fetch(quota, |row| counts[row as usize] < limit).map_err(to_datafusion)?
        {
            tested += found.ids.len();
            let (mut rows, mut ids) = (Rows { of: found.outer_rows, batch: found.rows }, found.ids);
            for test in &self.tests {
                let passing = passing(test, &self.inputs.beside(&rows, outer, run)?)?;
                (ids, rows) = (picked(&ids, &passing), rows.picked(passing)?);
            }
            rows.of.iter().for_each(|row| counts[*row as usize] += 1);
            keys.extend(rows.of.iter().zip(ids).map(|(row, id)| (*row, found.shard, id)));
            batches.push(rows.batch.project(&own)?);
            bytes += batches.last().map_or(0, batch_bytes);
            run.check(tested, bytes)?;
            quota = quota.saturating_mul(2);
        }
        // A scan for a single outer row has the order in which the rows were written, and not that of the index.
        let mut order: Vec<u32> = (0..keys.len() as u32).collect();
        order.sort_by_key(|at| keys[*at as usize]);
        let of = keys.iter().map(|(row, ..)| *row).collect();
        Rows { of, batch: concat_batches(&self.schema, &batches)? }.picked(order)
    }
}
