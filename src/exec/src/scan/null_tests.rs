//! Lets a scan skip the vectors of a column that is only tested for NULL, as in `count(v)` and `v IS NOT NULL`.
//!
//! The scan returns the column's [presence](quiver_storage::presence_of) in its place. These tests work on values of any type, so
//! the operators above keep their expressions, and only their schemas change.

use super::CollectionScanExec;
use crate::plan_nodes::{Expression, Plan};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::JoinSide;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{Column, IsNotNullExpr, IsNullExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{Partitioning, replace_children_if_necessary};
use quiver_base::ColumnId;
use quiver_storage::presence_field;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct PresenceForNullTests;

impl PhysicalOptimizerRule for PresenceForNullTests {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        let reads_vectors = |node: &Plan| {
            Ok(node.is::<CollectionScanExec>()
                && node.schema().fields().iter().any(|field| is_vector(field.data_type())))
        };
        if !plan.exists(reads_vectors)? {
            return Ok(plan);
        }
        let all = Values::all(&plan.schema());
        narrowed(plan, &all)
    }

    fn name(&self) -> &str {
        "presence_for_null_tests"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn is_vector(ty: &DataType) -> bool {
    matches!(ty, DataType::FixedSizeList(..))
}

/// For each column of a schema, whether its values are needed.
#[derive(Clone)]
struct Values(Vec<bool>);

impl Values {
    fn all(schema: &Schema) -> Values {
        Values(vec![true; schema.fields().len()])
    }

    fn none(schema: &Schema) -> Values {
        Values(vec![false; schema.fields().len()])
    }

    /// Adds the columns that an expression reads other than in a test for NULL.
    fn add(&mut self, expr: &Expression) {
        let is_null_test = expr.is::<IsNullExpr>() || expr.is::<IsNotNullExpr>();
        match expr.downcast_ref::<Column>() {
            Some(column) => self.0[column.index()] = true,
            None => expr.children().into_iter().for_each(|part| self.add_unless_column(part, !is_null_test)),
        }
    }

    /// Like [`Values::add`], but a bare column counts only if `is_needed`.
    fn add_unless_column(&mut self, expr: &Expression, is_needed: bool) {
        if is_needed || !expr.is::<Column>() {
            self.add(expr);
        }
    }

    /// The positions in an operator's input of the outputs whose values are needed. `kept` is its projection.
    fn below<'a>(&'a self, kept: Option<&'a [usize]>) -> impl Iterator<Item = usize> + 'a {
        (0..self.0.len()).filter(|at| self.0[*at]).map(move |at| kept.map_or(at, |kept| kept[at]))
    }
}

/// The positions of the vector columns that a condition only tests for NULL. It reads all columns of `schema`.
pub(super) fn null_tested(condition: &Expression, schema: &Schema) -> Vec<usize> {
    let vectors = (0..schema.fields().len()).filter(|at| is_vector(schema.field(*at).data_type()));
    let mut vectors: Vec<usize> = vectors.collect();
    if !vectors.is_empty() {
        let mut values = Values::none(schema);
        values.add(condition);
        vectors.retain(|at| !values.0[*at]);
    }
    vectors
}

/// A schema in which some columns are replaced by their presence.
pub(super) fn with_presence(schema: &Schema, is_replaced: impl Fn(usize) -> bool) -> SchemaRef {
    let fields = schema.fields().iter().enumerate();
    let fields =
        fields.map(|(at, field)| if is_replaced(at) { presence_field(field) } else { field.clone() });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

/// A plan that may return the presence of each column whose values are not needed.
fn narrowed(plan: Plan, needed: &Values) -> Result<Plan> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let mut values = Values::none(&scan.table_schema);
        needed.below(Some(&scan.projection)).for_each(|at| values.0[at] = true);
        // An index loop tests a part of the predicate on the scan's output.
        scan.predicate.iter().for_each(|predicate| values.add(predicate.expr()));
        let is_tested = |at: &usize| !values.0[*at] && is_vector(scan.table_schema.field(*at).data_type());
        let tested: Vec<usize> = scan.projection.iter().copied().filter(is_tested).collect();
        return if tested.is_empty() {
            Ok(plan)
        } else {
            Ok(Arc::new(scan.clone().with_null_tested(tested)?))
        };
    }
    let all = || plan.children().iter().map(|input| Values::all(&input.schema())).collect();
    let of_inputs: Vec<Values> = needed_of_inputs(&plan, needed).unwrap_or_else(all);
    let inputs = plan.children().into_iter().zip(&of_inputs);
    let inputs = inputs.map(|(input, needed)| narrowed(input.clone(), needed)).collect::<Result<Vec<_>>>()?;
    match plan.downcast_ref::<ProjectionExec>() {
        // DataFusion would keep the old types of the outputs.
        Some(projection) if inputs[0].schema() != projection.input().schema() => {
            Ok(Arc::new(ProjectionExec::try_new(projection.expr().to_vec(), inputs[0].clone())?))
        }
        _ => replace_children_if_necessary(plan, inputs),
    }
}

/// The values that an operator needs of each input. Returns `None` if the operator is not known to work without some.
fn needed_of_inputs(plan: &Plan, needed: &Values) -> Option<Vec<Values>> {
    let mut values = Values::none(&plan.children().first()?.schema());
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return Some(needed_of_sides(join, needed));
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        for (output, is_needed) in projection.expr().iter().zip(&needed.0) {
            values.add_unless_column(&output.expr, *is_needed);
        }
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        needed.below(filter.projection().as_deref()).for_each(|at| values.0[at] = true);
        values.add(filter.predicate());
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && aggregate.mode().input_mode() == AggregateInputMode::Raw
    {
        aggregate.group_expr().expr().iter().for_each(|(key, _)| values.add(key));
        aggregate.filter_expr().iter().flatten().for_each(|condition| values.add(condition));
        for call in aggregate.aggr_expr() {
            let only_counts = call.fun().name() == "count" && !call.is_distinct();
            call.expressions().iter().for_each(|argument| values.add_unless_column(argument, !only_counts));
            call.order_bys().iter().for_each(|key| values.add(&key.expr));
        }
    } else if let Some(repartition) = plan.downcast_ref::<RepartitionExec>()
        && !repartition.preserve_order()
    {
        values = needed.clone();
        match repartition.partitioning() {
            Partitioning::Hash(keys, _) => keys.iter().for_each(|key| values.add(key)),
            Partitioning::RoundRobinBatch(_) => {}
            _ => return None,
        }
    } else if plan.is::<CoalescePartitionsExec>() {
        values = needed.clone();
    } else {
        return None;
    }
    Some(vec![values])
}

fn needed_of_sides(join: &HashJoinExec, needed: &Values) -> Vec<Values> {
    let (left, right) = (join.left().schema(), join.right().schema());
    let (_, outputs) = build_join_schema(&left, &right, join.join_type());
    let (mut left, mut right) = (Values::none(&left), Values::none(&right));
    for (left_key, right_key) in join.on() {
        left.add(left_key);
        right.add(right_key);
    }
    // The join's filter has a schema of its own, which stays as it is.
    let filtered = join.filter().into_iter().flat_map(|filter| filter.column_indices());
    for column in needed.below(join.projection.as_deref()).map(|at| &outputs[at]).chain(filtered) {
        match column.side {
            JoinSide::Left => left.0[column.index] = true,
            JoinSide::Right => right.0[column.index] = true,
            JoinSide::None => {}
        }
    }
    vec![left, right]
}

impl CollectionScanExec {
    /// The scan with the presence of some columns in their places. The columns are given by their positions in the table.
    pub(crate) fn with_null_tested(mut self, columns: Vec<usize>) -> Result<Self> {
        self.long_columns.retain(|(at, _)| !columns.contains(at));
        self.null_tested = columns;
        let projection = self.projection.to_vec();
        self.with_columns(projection)
    }

    /// The ids of the columns whose presence the scan returns.
    pub(super) fn null_tested_ids(&self) -> Vec<ColumnId> {
        self.null_tested.iter().filter_map(|at| self.table_columns[*at].stored_id()).collect()
    }
}
