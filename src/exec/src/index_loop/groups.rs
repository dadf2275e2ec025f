//! Aggregates and window functions within the rows of each outer row.

use super::order::SortKeys;
use super::rows::{Node, Operator, Outer, Rows, Run, batch_of, encoded_within, picked, too_much};
use super::scope::{Computed, Scope};
use crate::expressions::columns::Output;
use crate::plan_nodes::{Plan, windows_of};
use crate::windows::{self, Window};
use crate::workarounds::one_group_aggregates::over_raw_rows;
use arrow::array::{ArrayRef, AsArray, UInt32Array, new_empty_array, new_null_array};
use arrow::compute::{concat_batches, interleave, take_arrays};
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::resources_err;
use datafusion::error::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::aggregates::{AggregateExec, PhysicalGroupBy, evaluate_group_by};
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use hashbrown::HashMap;
use quiver_base::batch_bytes;
use quiver_functions::{for_each_group, for_one_group};
use std::sync::Arc;

/// These aggregates need no sort keys once their rows are sorted, and are much faster without them.
const COLLECTORS: [&str; 3] = ["array_agg", "json_collect", "string_agg"];

/// Translates an aggregate or a window operator.
pub(super) fn operator(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    match plan.downcast_ref() {
        Some(last) => {
            let first = over_raw_rows(last)?;
            aggregate(first, scope.translate(first.input())?, plan.schema(), scope)
        }
        None => windows(plan, scope),
    }
}

#[derive(Debug)]
struct Aggregate {
    input: Node,
    keys: Computed,
    /// The grouping sets, over the values of the keys.
    sets: PhysicalGroupBy,
    calls: Vec<Call>,
    schema: SchemaRef,
}

#[derive(Debug)]
struct Call {
    function: Arc<AggregateFunctionExpr>,
    args: Computed,
    order: Option<SortKeys>,
    filter: Option<Computed>,
}

/// Translates the stage of an aggregate that reads raw rows, and gives it the `schema` of the last stage.
pub(super) fn aggregate(
    first: &AggregateExec,
    input: Node,
    schema: SchemaRef,
    scope: &Scope<'_>,
) -> Option<Node> {
    let (groups, over) = (first.group_expr(), first.input().schema());
    let keys = Computed::of(&groups.input_exprs(), &over, scope)?;
    let column = |(at, (_, name)): (usize, &Output)| (Arc::new(Column::new(name, at)) as _, name.clone());
    let columns = groups.expr().iter().enumerate().map(column).collect();
    let sets = match groups.is_true_no_grouping() {
        true => vec![Vec::new()],
        false => groups.groups().to_vec(),
    };
    let sets = PhysicalGroupBy::new(columns, groups.null_expr().to_vec(), sets, !groups.is_single());
    let call = |(call, filter): (&Arc<AggregateFunctionExpr>, &Option<_>)| {
        let (args, order) = (call.expressions(), call.order_bys());
        // An accumulator may evaluate a later argument by itself, such as a delimiter.
        if args.iter().skip(1).any(|arg| scope.is_read_by(arg)) {
            return None;
        }
        Some(Call {
            function: for_each_group(
                &over_sorted_rows(call, &first.input_schema()).ok()?,
                &first.input_schema(),
            )
            .ok()?,
            args: Computed::of(&args, &over, scope)?,
            order: if order.is_empty() { None } else { Some(SortKeys::of(order, &over, scope)?) },
            filter: if let Some(filter) = filter {
                Some(Computed::of([filter], &over, scope)?)
            } else {
                None
            },
        })
    };
    let calls = first.aggr_expr().iter().zip(first.filter_expr()).map(call).collect::<Option<_>>()?;
    Some(Node::of(Aggregate { input, keys, sets, calls, schema }))
}

/// The form of a call that receives its rows in its order.
fn over_sorted_rows(
    call: &Arc<AggregateFunctionExpr>,
    schema: &SchemaRef,
) -> Result<Arc<AggregateFunctionExpr>> {
    let plain = for_one_group(call);
    if call.order_bys().is_empty()
        || call.is_distinct()
        || call.is_reversed()
        || !COLLECTORS.contains(&plain.fun().name())
    {
        return Ok(call.clone());
    }
    let unordered = AggregateExprBuilder::new(Arc::new(plain.fun().clone()), call.expressions());
    Ok(Arc::new(
        unordered.schema(schema.clone()).alias(call.name()).with_ignore_nulls(call.ignore_nulls()).build()?,
    ))
}

impl Operator for Aggregate {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let rows = self.input.rows(outer, run)?;
        let keys = self.keys.values(&rows, outer, run)?;
        let fields = keys.iter().map(|key| Field::new("key", key.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        // A set without keys has a group even for an outer row without inner rows. Its constant keys are computed for each outer row.
        let nulls = keys.iter().map(|key| new_null_array(key.data_type(), outer.rows)).collect();
        let constants = evaluate_group_by(&self.sets, &batch_of(schema.clone(), nulls, outer.rows)?)?;
        let keys = evaluate_group_by(&self.sets, &batch_of(schema, keys, rows.of.len())?)?;
        let (mut of, mut batches) = (Vec::new(), Vec::new());
        for ((keys, constants), is_left_out) in keys.iter().zip(constants).zip(self.sets.groups()) {
            let groups = match is_left_out.iter().all(|it| *it) {
                true => self.totals(&rows, constants, outer, run)?,
                false => self.groups(&rows, keys, outer, run)?,
            };
            of.extend(groups.of);
            batches.push(groups.batch);
            run.check(of.len(), batches.iter().map(batch_bytes).sum())?;
        }
        Rows::grouped(of, concat_batches(&self.schema, &batches)?)
    }
}

impl Aggregate {
    fn groups(&self, rows: &Rows, keys: &[ArrayRef], outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let (groups, first_rows) = numbered(&rows.of, keys)?;
        let (of, count) = (picked(&rows.of, &first_rows), first_rows.len());
        let mut columns = take_arrays(keys, &UInt32Array::from(first_rows), None)?;
        for call in &self.calls {
            columns.push(call.results(rows, (&groups, count), outer, run)?);
        }
        Rows::new(of, self.schema.clone(), columns)
    }

    /// One row for each outer row, which begins with these columns.
    fn totals(&self, rows: &Rows, mut columns: Vec<ArrayRef>, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let (groups, first_rows) = numbered(&rows.of, &[])?;
        let mut places = vec![(1, 0); outer.rows];
        first_rows.iter().enumerate().for_each(|(at, row)| places[rows.of[*row as usize] as usize] = (0, at));
        for call in &self.calls {
            let results = call.results(rows, (&groups, first_rows.len()), outer, run)?;
            columns.push(match first_rows.len() == outer.rows {
                true => results,
                false => interleave(
                    &[&results, &call.function.create_accumulator()?.evaluate()?.to_array()?],
                    &places,
                )?,
            });
        }
        Rows::new((0..outer.rows as u32).collect(), self.schema.clone(), columns)
    }
}

/// Numbers the groups in the order of their first rows. Returns the group of each row, and the first row of each group.
fn numbered(of: &[u32], keys: &[ArrayRef]) -> Result<(Vec<usize>, Vec<u32>)> {
    let (mut groups, mut first_rows) = (Vec::with_capacity(of.len()), Vec::new());
    if keys.is_empty() {
        for own in of.chunk_by(u32::eq) {
            first_rows.push(groups.len() as u32);
            groups.resize(groups.len() + own.len(), first_rows.len() - 1);
        }
        return Ok((groups, first_rows));
    }
    let (keys, mut known) = (encoded_within(of, keys)?, HashMap::new());
    for (at, key) in (0..).zip(&keys) {
        groups.push(*known.entry(key.data()).or_insert_with(|| {
            first_rows.push(at);
            first_rows.len() - 1
        }));
    }
    Ok((groups, first_rows))
}

impl Call {
    /// The result for each of `count` groups, all of which have rows.
    fn results(
        &self,
        rows: &Rows,
        (groups, count): (&[usize], usize),
        outer: &Outer,
        run: &Run<'_>,
    ) -> Result<ArrayRef> {
        if count == 0 {
            return Ok(new_empty_array(self.function.field().data_type()));
        }
        let (mut args, mut groups) = (self.args.values(rows, outer, run)?, groups.to_vec());
        let mut filter = self.filter.as_ref().map_or(Ok(Vec::new()), |it| it.values(rows, outer, run))?;
        if let Some(order) = &self.order {
            let keys = order.values.values(rows, outer, run)?;
            let order = UInt32Array::from(order.order(&rows.of, &keys)?);
            args.extend(keys.into_iter().filter(|_| !self.function.order_bys().is_empty()));
            (args, filter) = (take_arrays(&args, &order, None)?, take_arrays(&filter, &order, None)?);
            groups = picked(&groups, order.values());
        }
        let filter = filter.first().map(|it| it.as_boolean_opt().ok_or_else(too_much)).transpose()?;
        let mut accumulator = self.function.create_groups_accumulator()?;
        accumulator.update_batch(&args, &groups, filter, count)?;
        accumulator.evaluate(EmitTo::All)
    }
}

#[derive(Debug)]
struct Windows {
    input: Node,
    /// Each function with its `PARTITION BY` and its `ORDER BY`, by which the rows are sorted.
    functions: Vec<(Arc<windows::Call>, Computed, Vec<PhysicalSortExpr>)>,
    schema: SchemaRef,
}

fn windows(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>();
    let windows = windows_of(plan)
        .filter(|_| bounded.is_none_or(|it| it.input_order_mode == InputOrderMode::Sorted))?;
    let input = plan.children()[0];
    let function = |window: &Arc<dyn WindowExpr>| {
        let all = window.all_expressions();
        if all.args.iter().chain(&all.order_by_exprs).any(|expr| scope.is_read_by(expr)) {
            return None;
        }
        let call = Arc::new(windows::Call::of(window, &input.schema()).ok()?);
        Some((call, Computed::of(window.partition_by(), &input.schema(), scope)?, window.order_by().to_vec()))
    };
    let functions = windows.iter().map(function).collect::<Option<_>>()?;
    Some(Node::of(Windows { input: scope.translate(input)?, functions, schema: plan.schema() }))
}

impl Operator for Windows {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let rows = self.input.rows(outer, run)?;
        let mut columns = rows.batch.columns().to_vec();
        for (call, partition_by, order_by) in &self.functions {
            let (_, starts) = numbered(&rows.of, &partition_by.values(&rows, outer, run)?)?;
            if starts.is_empty() {
                columns.push(new_empty_array(self.schema.field(columns.len()).data_type()));
                continue;
            }
            let starts: Vec<usize> = starts.into_iter().map(|at| at as usize).collect();
            match Window::new(std::slice::from_ref(call), order_by).of_all(&rows.batch, &starts)? {
                Some(results) => columns.extend(results),
                None => return resources_err!("the results of a window are too large for an index loop"),
            }
        }
        Rows::new(rows.of, self.schema.clone(), columns)
    }
}
