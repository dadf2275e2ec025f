//! Finds the pipeline below an operator, describes it to another node, and rebuilds it there.

use super::Plan;
use super::expr::{Decoder, Encoder, Expr};
use super::ipc::{self, Constants};
use crate::expressions::columns::ScanColumn;
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::joins::index_join::{IndexJoinExec, IndexJoins};
use crate::operators::cancel::Stops;
use crate::plan_nodes::{Role, is_transparent, role};
use crate::scan::CollectionScanExec;
use crate::workarounds::one_group_aggregates::AggregatesForEachGroup;
use crate::{CollectionTable, Engine};
use arrow::compute::SortOptions;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::{
    JoinSide, JoinType, NullEquality, internal_datafusion_err, internal_err, not_impl_err,
};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::joins::{HashJoinExec, HashJoinExecBuilder, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};
use quiver_catalog::Table;
use quiver_functions::{PortableAggregate, for_one_group};
use quiver_storage::{Blob, TableLayout};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Joins whose result for a probe row does not depend on other probe rows.
const JOIN_TYPES: [JoinType; 5] =
    [JoinType::Inner, JoinType::Right, JoinType::RightSemi, JoinType::RightAnti, JoinType::RightMark];
const JOIN_SIDES: [JoinSide; 3] = [JoinSide::Left, JoinSide::Right, JoinSide::None];

/// A scan that reads many rows, and the operators that each of its rows passes by itself.
pub(super) struct Pipeline<'a> {
    pub(super) scan: &'a CollectionScanExec,
    /// From the scan upwards, without those that only move rows. The last one may be a partial aggregate or a sort.
    steps: Vec<&'a Plan>,
}

impl<'a> Pipeline<'a> {
    /// The pipeline that ends at `root`, if there is one.
    pub(super) fn of(root: &'a Plan) -> Option<Pipeline<'a>> {
        let (mut node, mut steps) = (root, Vec::new());
        let is_partial = |it: &AggregateExec| {
            *it.mode() == AggregateMode::Partial && *it.input_order_mode() == InputOrderMode::Linear
        };
        if root.is::<SortExec>() || root.downcast_ref().is_some_and(is_partial) {
            steps.push(root);
            node = root.children()[0];
        }
        while !node.is::<CollectionScanExec>() {
            let splits = |join: &HashJoinExec| JOIN_TYPES.contains(join.join_type()) && !join.null_aware;
            let computes =
                matches!(role(node), Role::Projects | Role::Filters) || hash_join(node).is_some_and(splits);
            if node.fetch().is_some() || !(computes || is_transparent(node)) {
                return None;
            }
            steps.extend(computes.then_some(node));
            node = node.children().pop()?;
        }
        steps.reverse();
        let pipeline = Pipeline { scan: node.downcast_ref()?, steps };
        let (scan, has_join) = (pipeline.scan, pipeline.build_sides().next().is_some());
        // Rows without columns are counted, not read. Keys that a join further up tells may be few.
        let reads = (scan.predicate.is_some() || !scan.projection.is_empty())
            && (scan.join_keys.is_none() || has_join);
        (reads && scan.reads_many_rows()).then_some(pipeline)
    }

    /// The build sides of its joins, from the scan upwards.
    pub(super) fn build_sides(&self) -> impl Iterator<Item = &'a Plan> {
        self.steps.iter().filter_map(|step| hash_join(step).map(HashJoinExec::left))
    }

    /// Whether it does more than to return a table's rows.
    pub(super) fn filters_or_joins(&self) -> bool {
        self.scan.predicate.is_some() || self.steps.iter().any(|step| !step.is::<ProjectionExec>())
    }
}

/// The hash join that an operator is or stands in for.
pub(super) fn hash_join(plan: &Plan) -> Option<&HashJoinExec> {
    plan.downcast_ref::<IndexJoinExec>().map_or(plan, |it| &it.join).downcast_ref()
}

/// A pipeline as it is sent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Fragment {
    /// The scan's columns, by position among the table's.
    columns: Vec<usize>,
    filter: Option<Expr>,
    steps: Vec<Step>,
    constants: Constants,
}

type Named = Vec<(Expr, String)>;

#[derive(Debug, Serialize, Deserialize)]
enum Step {
    /// A condition, and the columns that go on if not all do.
    Filter(Expr, Option<Vec<usize>>),
    Project(Named),
    Join(Join),
    Aggregate(Aggregate),
    /// Keys with whether each is descending and has NULLs first, and a limit.
    Sort(Vec<(Expr, bool, bool)>, Option<usize>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Join {
    /// A position in [`JOIN_TYPES`].
    kind: usize,
    on: Vec<(Expr, Expr)>,
    nulls_are_equal: bool,
    /// A further condition, and its columns: a field, a position in [`JOIN_SIDES`], and a column of that side.
    filter: Option<(Expr, Vec<[usize; 3]>)>,
    columns: Option<Vec<usize>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Aggregate {
    keys: Named,
    /// The rest of a [`PhysicalGroupBy`], for grouping sets.
    sets: (Named, Vec<Vec<bool>>, bool),
    calls: Vec<Call>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Call {
    function: PortableAggregate,
    name: String,
    args: Vec<Expr>,
    filter: Option<Expr>,
    is_distinct: bool,
    ignores_nulls: bool,
}

/// The rows of a join's build side.
pub(super) type BuildSide = (SchemaRef, Vec<RecordBatch>);

impl Fragment {
    /// Whether another node can rebuild the pipeline, with a result of the same types.
    pub(super) fn can_describe(pipeline: &Pipeline<'_>, engine: &Engine) -> bool {
        let (scan, builds) = (pipeline.scan, pipeline.build_sides().map(|it| (it.schema(), Vec::new())));
        let rebuilt = Fragment::of(pipeline, engine, false)
            .and_then(|fragment| Fragment::decode(&fragment.encode(&builds.collect::<Vec<_>>())?))
            .and_then(|(fragment, builds)| fragment.plan(engine, &scan.table, None, &builds));
        let types =
            |schema: SchemaRef| schema.fields().iter().map(|it| it.data_type().clone()).collect::<Vec<_>>();
        let own = pipeline.steps.last().map_or_else(|| scan.schema(), |root| root.schema());
        let rebuilt = rebuilt.inspect_err(|error| tracing::debug!(%error, "a scan stays on the gateway"));
        rebuilt.is_ok_and(|plan| types(plan.schema()) == types(own))
    }

    /// Describes a pipeline. `is_running`: the statement's scalar subqueries have run.
    pub(super) fn of(pipeline: &Pipeline<'_>, engine: &Engine, is_running: bool) -> Result<Fragment> {
        let mut encoder = Encoder { engine: engine.functions(), constants: Constants::default(), is_running };
        let scan = pipeline.scan;
        if scan.projection.iter().any(|at| !matches!(scan.table_columns[*at], ScanColumn::Stored(_))) {
            return not_impl_err!("the rows of a query node cannot be changed or locked");
        }
        let filter =
            scan.predicate.as_ref().map(|it| encoder.condition(it.expr(), &scan.table_schema)).transpose()?;
        let steps = pipeline.steps.iter().map(|step| encoder.step(step)).collect::<Result<_>>()?;
        Ok(Fragment { columns: scan.projection.to_vec(), filter, steps, constants: encoder.constants })
    }

    /// The message for a query node.
    pub(super) fn encode(&self, builds: &[BuildSide]) -> Result<Vec<u8>> {
        let builds = builds.iter().map(|(schema, batches)| ipc::encode(schema, batches).map(Blob));
        rmp_serde::to_vec(&(self, builds.collect::<Result<Vec<_>>>()?))
            .map_err(|cause| internal_datafusion_err!("cannot write a fragment: {cause}"))
    }

    /// Reads the message back.
    pub(super) fn decode(bytes: &[u8]) -> Result<(Fragment, Vec<BuildSide>)> {
        let (fragment, builds): (Fragment, Vec<Blob>) = rmp_serde::from_slice(bytes)
            .map_err(|cause| internal_datafusion_err!("cannot read a fragment: {cause}"))?;
        Ok((fragment, builds.into_iter().map(|build| ipc::decode(&build.0)).collect::<Result<_>>()?))
    }

    /// Rebuilds the pipeline over a table, with the rows of each join's build side.
    pub(super) fn plan(
        &self,
        engine: &Engine,
        table: &Arc<Table>,
        layout: Option<Arc<TableLayout>>,
        builds: &[BuildSide],
    ) -> Result<Plan> {
        let state = engine.functions();
        let decoder = Decoder { engine: state, constants: &self.constants };
        let scan = CollectionTable::new(table.clone(), false)
            .plain_scan(self.columns.clone(), state.config().target_partitions())?;
        let filter =
            self.filter.as_ref().map(|filter| decoder.expr(filter, &scan.table_schema)).transpose()?;
        let mut plan: Plan = Arc::new(scan.with_predicate(filter)?.with_layout(layout));
        let mut builds = builds.iter();
        for step in &self.steps {
            plan = decoder.step(step, plan, &mut builds)?;
        }
        let plan = AggregatesForEachGroup.optimize(with_sort_bounds(plan)?, state.config_options())?;
        IndexJoins.optimize(Stops.optimize(plan, state.config_options())?, state.config_options())
    }
}

impl Encoder<'_> {
    fn step(&mut self, step: &Plan) -> Result<Step> {
        let input = step.children().pop().map_or_else(|| step.schema(), |input| input.schema());
        if let Some(filter) = step.downcast_ref::<FilterExec>() {
            let columns = filter.projection().as_deref().map(<[usize]>::to_vec);
            Ok(Step::Filter(self.condition(filter.predicate(), &input)?, columns))
        } else if let Some(projection) = step.downcast_ref::<ProjectionExec>() {
            let outputs = projection.expr().iter().map(|it| (it.expr.clone(), it.alias.clone()));
            Ok(Step::Project(self.named(&outputs.collect::<Vec<_>>(), &input)?))
        } else if let Some(join) = hash_join(step) {
            self.join(join).map(Step::Join)
        } else if let Some(aggregate) = step.downcast_ref::<AggregateExec>() {
            self.aggregate(aggregate, &input).map(Step::Aggregate)
        } else if let Some(sort) = step.downcast_ref::<SortExec>() {
            let key = |it: &PhysicalSortExpr| {
                Ok((self.expr(&it.expr, &input)?, it.options.descending, it.options.nulls_first))
            };
            Ok(Step::Sort(sort.expr().iter().map(key).collect::<Result<_>>()?, sort.fetch()))
        } else {
            internal_err!("{} is no step of a pipeline", step.name())
        }
    }

    fn named(&mut self, exprs: &[(Arc<dyn PhysicalExpr>, String)], input: &Schema) -> Result<Named> {
        exprs.iter().map(|(expr, name)| Ok((self.expr(expr, input)?, name.clone()))).collect()
    }

    fn join(&mut self, join: &HashJoinExec) -> Result<Join> {
        let (build, probe) = (join.left().schema(), join.right().schema());
        let on =
            join.on().iter().map(|(left, right)| Ok((self.expr(left, &build)?, self.expr(right, &probe)?)));
        let on = on.collect::<Result<_>>()?;
        let filter = join.filter().map(|filter| {
            let condition = self.expr(filter.expression(), filter.schema())?;
            let columns =
                filter.schema().fields().iter().zip(filter.column_indices()).map(|(field, column)| {
                    let side = JOIN_SIDES.iter().position(|side| *side == column.side).unwrap_or_default();
                    [self.constants.add_field(field.clone()), side, column.index]
                });
            Result::<_>::Ok((condition, columns.collect()))
        });
        Ok(Join {
            kind: JOIN_TYPES.iter().position(|kind| kind == join.join_type()).unwrap_or(JOIN_TYPES.len()),
            on,
            nulls_are_equal: join.null_equality() == NullEquality::NullEqualsNull,
            filter: filter.transpose()?,
            columns: join.projection.as_deref().map(<[usize]>::to_vec),
        })
    }

    fn aggregate(&mut self, aggregate: &AggregateExec, input: &Schema) -> Result<Aggregate> {
        let (groups, mut calls) = (aggregate.group_expr(), Vec::new());
        for (call, filter) in aggregate.aggr_expr().iter().zip(aggregate.filter_expr()) {
            let own = for_one_group(call);
            let is_unordered = own.order_bys().is_empty() && !own.is_reversed();
            let Some(function) = PortableAggregate::of(own.fun(), self.engine).filter(|_| is_unordered)
            else {
                return not_impl_err!("no other node can compute {}", call.name());
            };
            calls.push(Call {
                function,
                name: call.name().to_owned(),
                args: call.expressions().iter().map(|arg| self.expr(arg, input)).collect::<Result<_>>()?,
                filter: filter.as_ref().map(|filter| self.expr(filter, input)).transpose()?,
                is_distinct: call.is_distinct(),
                ignores_nulls: call.ignore_nulls(),
            });
        }
        let sets =
            (self.named(groups.null_expr(), input)?, groups.groups().to_vec(), groups.has_grouping_set());
        Ok(Aggregate { keys: self.named(groups.expr(), input)?, sets, calls })
    }
}

impl Decoder<'_> {
    fn step<'a>(
        &self,
        step: &Step,
        input: Plan,
        builds: &mut impl Iterator<Item = &'a BuildSide>,
    ) -> Result<Plan> {
        let schema = input.schema();
        Ok(match step {
            Step::Filter(condition, columns) => {
                let filter = FilterExecBuilder::new(self.expr(condition, &schema)?, input);
                Arc::new(filter.apply_projection(columns.clone())?.build()?)
            }
            Step::Project(outputs) => {
                Arc::new(ProjectionExec::try_new(self.named(outputs, &schema)?, input)?)
            }
            Step::Join(join) => {
                let Some(build) = builds.next() else { return internal_err!("a join lacks its build side") };
                self.join(join, build, input)?
            }
            Step::Aggregate(aggregate) => self.aggregate(aggregate, input)?,
            Step::Sort(keys, limit) => {
                let key = |(expr, descending, nulls_first): &(Expr, bool, bool)| {
                    Ok(PhysicalSortExpr::new(
                        self.expr(expr, &schema)?,
                        SortOptions::new(*descending, *nulls_first),
                    ))
                };
                let keys = LexOrdering::new(keys.iter().map(key).collect::<Result<Vec<_>>>()?);
                let Some(keys) = keys else { return internal_err!("a sort has no keys") };
                let runs =
                    SortExec::new(keys.clone(), input).with_preserve_partitioning(true).with_fetch(*limit);
                Arc::new(SortPreservingMergeExec::new(keys, Arc::new(runs)).with_fetch(*limit))
            }
        })
    }

    fn named(&self, exprs: &Named, input: &Schema) -> Result<Vec<(Arc<dyn PhysicalExpr>, String)>> {
        exprs.iter().map(|(expr, name)| Ok((self.expr(expr, input)?, name.clone()))).collect()
    }

    fn join(&self, join: &Join, (schema, rows): &BuildSide, probe: Plan) -> Result<Plan> {
        let unknown = || internal_datafusion_err!("an unknown kind of join");
        let on = join
            .on
            .iter()
            .map(|(left, right)| Ok((self.expr(left, schema)?, self.expr(right, &probe.schema())?)));
        let on = on.collect::<Result<_>>()?;
        let filter = join.filter.as_ref().map(|(condition, columns)| {
            let column = |&[field, side, index]: &[usize; 3]| {
                Ok((
                    self.constants.field(field)?,
                    ColumnIndex { index, side: *JOIN_SIDES.get(side).ok_or_else(unknown)? },
                ))
            };
            let (fields, columns): (Vec<_>, Vec<_>) = columns.iter().map(column).collect::<Result<_>>()?;
            let schema = Arc::new(Schema::new(fields));
            Result::<_>::Ok(JoinFilter::new(self.expr(condition, &schema)?, columns, schema))
        });
        let build = MemorySourceConfig::try_new_exec(std::slice::from_ref(rows), schema.clone(), None)?;
        let nulls =
            if join.nulls_are_equal { NullEquality::NullEqualsNull } else { NullEquality::NullEqualsNothing };
        HashJoinExecBuilder::new(build, probe, on, *JOIN_TYPES.get(join.kind).ok_or_else(unknown)?)
            .with_filter(filter.transpose()?)
            .with_projection(join.columns.clone())
            .with_null_equality(nulls)
            .with_partition_mode(PartitionMode::CollectLeft)
            .build_exec()
    }

    fn aggregate(&self, aggregate: &Aggregate, input: Plan) -> Result<Plan> {
        let (schema, Aggregate { keys, sets: (nulls, sets, has_sets), calls }) = (input.schema(), aggregate);
        let groups = PhysicalGroupBy::new(
            self.named(keys, &schema)?,
            self.named(nulls, &schema)?,
            sets.clone(),
            *has_sets,
        );
        let call = |call: &Call| {
            let function = call.function.make(self.engine);
            let function = function.ok_or_else(|| internal_datafusion_err!("cannot make {}", call.name))?;
            let args = call.args.iter().map(|arg| self.expr(arg, &schema)).collect::<Result<_>>()?;
            let built = AggregateExprBuilder::new(function, args)
                .schema(schema.clone())
                .alias(&call.name)
                .with_distinct(call.is_distinct)
                .with_ignore_nulls(call.ignores_nulls)
                .build()?;
            Ok((Arc::new(built), call.filter.as_ref().map(|filter| self.expr(filter, &schema)).transpose()?))
        };
        let (calls, filters): (Vec<_>, Vec<_>) = calls.iter().map(call).collect::<Result<_>>()?;
        Ok(Arc::new(AggregateExec::try_new(AggregateMode::Partial, groups, calls, filters, input, schema)?))
    }
}
