//! Rewrites a subquery that reads no table to run for many outer rows. Each node carries the outer columns after its own.

use super::grouped::of_no_rows;
use super::is_volatile;
use super::join::on;
use super::row_numbers::row_number_within;
use super::scope::reads_no_table;
use super::siblings::{equates, is_independent, reads_only};
use crate::expressions::float_order::with_equal_zeros;
use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType, NullEquality, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Case, Placeholder, Sort as SortExpr};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, FetchType, Filter, Join, JoinConstraint, Limit, LogicalPlan,
    LogicalPlanBuilder, Projection, SkipType, Sort, TableSource, Union, Unnest, Values, Window, lit,
};
use quiver_functions::{group_value, is_collected};
use std::sync::Arc;

/// The column with an outer row's number.
pub(super) const ROW: &str = "$outer_row";
/// The same on the right side of a join.
const RIGHT_ROW: &str = "$right_outer_row";
/// The column with an inner row's number, while a limit is applied.
const NUMBER: &str = "$inner_row";
/// The columns with the positions of the rows of a join's two sides.
const POSITIONS: [&str; 2] = ["$left_row", "$right_row"];

fn named(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

pub(super) fn row_number() -> Expr {
    named(ROW)
}

/// The conditions of all filters and joins of a plan.
fn conditions_of(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut conditions = Vec::new();
    plan.apply(|node| {
        conditions.extend(match node {
            LogicalPlan::Filter(filter) => Some(filter.predicate.clone()),
            LogicalPlan::Join(join) => on(join),
            _ => None,
        });
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(conditions.into_iter().flat_map(split_conjunction_owned).collect())
}

/// Whether a join stands for `EXCEPT` or `INTERSECT`, for which NULLs are equal.
fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
}

/// The outer rows that a subquery is rewritten for.
pub(super) struct Carried<'a> {
    /// The names of the placeholders, which are also the names of the carried columns.
    pub(super) names: &'a [String],
    pub(super) schema: DFSchemaRef,
    pub(super) source: Arc<dyn TableSource>,
    /// If this is set, only the outer rows whose numbers it has take part.
    pub(super) only: Option<Arc<LogicalPlan>>,
}

impl Carried<'_> {
    fn columns(&self) -> impl Iterator<Item = Expr> {
        self.schema.columns().into_iter().map(Expr::Column)
    }

    fn rows(&self) -> Result<LogicalPlan> {
        let scan = LogicalPlanBuilder::scan("$outer_rows", self.source.clone(), None)?.build()?;
        let columns = scan.schema().columns().into_iter().zip(self.schema.columns());
        let columns = columns.map(|(from, to)| Expr::Column(from).alias(to.name)).collect();
        let rows = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(scan))?);
        let Some(only) = &self.only else { return Ok(rows) };
        let numbers = Projection::try_new(vec![row_number().alias(RIGHT_ROW)], only.clone())?;
        let is_among = row_number().eq(named(RIGHT_ROW));
        let rows = LogicalPlanBuilder::from(rows);
        rows.join_on(LogicalPlan::Projection(numbers), JoinType::LeftSemi, [is_among])?.build()
    }

    /// Projects a plan to the columns of `node`, followed by the carried columns.
    fn columns_of(&self, node: &DFSchema, plan: LogicalPlan) -> Result<LogicalPlan> {
        let columns = node.columns().into_iter().map(Expr::Column).chain(self.columns()).collect();
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
    }

    /// Rewrites the subquery for all outer rows. Returns `None` if it reads tables, or must process each outer row separately.
    pub(super) fn of(&self, subquery: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        if !reads_no_table(subquery) {
            return Ok(None);
        }
        let conditions = conditions_of(subquery)?;
        // Its own subqueries and lateral joins read the carried columns as they read any outer row.
        let referring = subquery.clone().transform_up(|node| {
            let node = node.map_subqueries(|inner| self.by_references(inner).map(Transformed::yes))?.data;
            let LogicalPlan::Join(join) = node else { return Ok(Transformed::yes(node)) };
            // An equality pairs the sides faster than a run of the right one for each row of the left one.
            if is_set_operation(&join)
                || conditions.iter().any(|it| equates(it, join.left.schema(), join.right.schema()))
                    && is_independent(&join.right, &join.left)
                    && !is_volatile(&join.left)
                    && self.plan(&join.right)?.is_some()
            {
                return Ok(Transformed::yes(LogicalPlan::Join(join)));
            }
            let right = Arc::new(self.by_references(Arc::unwrap_or_clone(join.right))?);
            Ok(Transformed::yes(LogicalPlan::Join(Join { right, ..join })))
        });
        self.plan(&referring.data()?)
    }

    /// A plan with references to the carried columns in the place of placeholders.
    fn by_references(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let reference = |part: Expr| match part {
            Expr::Placeholder(Placeholder { id, field: Some(field) }) if self.names.contains(&id) => {
                Ok(Transformed::yes(Expr::OuterReferenceColumn(field, Column::new_unqualified(id))))
            }
            other => Ok(Transformed::no(other)),
        };
        let changed = plan.transform_up_with_subqueries(|node| {
            let names = NamePreserver::new(&node);
            node.map_expressions(|expr| {
                let name = names.save(&expr);
                Ok(expr.transform_up(reference)?.update_data(|expr| name.restore(expr)))
            })
        });
        changed.data()
    }

    /// Whether the right side of a join still reads the outer row by a placeholder, and not [by references](Self::by_references).
    fn is_paired(&self, join: &Join) -> Result<bool> {
        let is_one = |part: &Expr| Ok(matches!(part, Expr::Placeholder(it) if self.names.contains(&it.id)));
        let has_one =
            |node: &LogicalPlan| node.expressions().iter().any(|it| it.exists(is_one).unwrap_or(true));
        Ok(matches!(join.join_type, JoinType::Inner | JoinType::Left)
            && join.right.exists(|it| Ok(has_one(it)))?)
    }

    /// A join of two sets of the outer row, with the results of a nested loop: the right set is computed only for the outer rows whose
    /// left set has a candidate, and the pairs keep the order of both sets. `above` is the condition of a filter above the join.
    fn paired(&self, join: &Join, above: Option<&Expr>) -> Result<Option<LogicalPlan>> {
        let Some(left) = self.plan(&join.left)?.map(Arc::new) else { return Ok(None) };
        let conditions = above.cloned().into_iter().chain(on(join)).flat_map(split_conjunction_owned);
        let of_left = conditions.filter(|it| reads_only(it, join.left.schema())).map(|it| self.filled(&it));
        let only = match conjunction(of_left.collect::<Result<Vec<_>>>()?) {
            Some(condition) => Arc::new(LogicalPlan::Filter(Filter::try_new(condition, left.clone())?)),
            None => left.clone(),
        };
        let (schema, source) = (self.schema.clone(), self.source.clone());
        let with_candidates = Carried { names: self.names, schema, source, only: Some(only) };
        let Some(right) = with_candidates.plan(&join.right)?.map(Arc::new) else { return Ok(None) };
        let (left, right) =
            (self.numbered(left, &[], POSITIONS[0])?, self.numbered(right, &[], POSITIONS[1])?);
        let own = join.right.schema().columns().into_iter().map(Expr::Column);
        let columns = own.chain([named(POSITIONS[1]), row_number().alias(RIGHT_ROW)]).collect();
        let right = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(right))?);
        let pairs =
            self.joined(join, Arc::new(left), Arc::new(right), Some((row_number(), named(RIGHT_ROW))))?;
        let expr = [ROW].into_iter().chain(POSITIONS).map(|it| named(it).sort(true, false)).collect();
        let sorted = LogicalPlan::Sort(Sort { expr, input: Arc::new(pairs), fetch: None });
        self.columns_of(&join.schema, sorted).map(Some)
    }

    /// A [set operation](is_set_operation) between the rows of the same outer row.
    fn set_operation(&self, join: &Join) -> Result<Option<LogicalPlan>> {
        let (Some(left), Some(right)) = (self.plan(&join.left)?, self.plan(&join.right)?) else {
            return Ok(None);
        };
        let own = join.right.schema().columns().into_iter().map(Expr::Column);
        let right =
            Projection::try_new(own.chain([row_number().alias(RIGHT_ROW)]).collect(), Arc::new(right))?;
        let (right, key) = (Arc::new(LogicalPlan::Projection(right)), (row_number(), named(RIGHT_ROW)));
        self.joined(join, Arc::new(left), right, Some(key)).map(Some)
    }

    /// A join between rewritten sides, with one more pair of keys if that is given.
    fn joined(
        &self,
        join: &Join,
        left: Arc<LogicalPlan>,
        right: Arc<LogicalPlan>,
        key: Option<(Expr, Expr)>,
    ) -> Result<LogicalPlan> {
        let on = join.on.iter().map(|(left, right)| Ok((self.filled(left)?, self.filled(right)?)));
        let on = on.chain(key.map(Ok)).collect::<Result<_>>()?;
        let filter = join.filter.as_ref().map(|filter| self.filled(filter)).transpose()?;
        let Join { join_type, join_constraint, null_equality, null_aware, .. } = *join;
        Join::try_new(left, right, on, filter, join_type, join_constraint, null_equality, null_aware)
            .map(LogicalPlan::Join)
    }

    fn plan(&self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let mut is_plain = true;
        plan.apply_expressions(|expr| {
            is_plain &= !matches!(expr, Expr::GroupingSet(_));
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !is_plain {
            return Ok(None);
        }
        let input = match plan {
            LogicalPlan::EmptyRelation(empty) => {
                let is_row = empty.produce_one_row && empty.schema.fields().is_empty();
                return is_row.then(|| self.rows()).transpose();
            }
            LogicalPlan::Subquery(lateral) => return self.plan(&lateral.subquery),
            LogicalPlan::Values(values) => return self.values(plan, values).map(Some),
            LogicalPlan::Limit(limit) => return self.limited(limit),
            LogicalPlan::Filter(Filter { predicate, input, .. })
                if let LogicalPlan::Join(join) = input.as_ref()
                    && self.is_paired(join)? =>
            {
                self.paired(join, Some(predicate))?
            }
            LogicalPlan::Join(join) if is_set_operation(join) => return self.set_operation(join),
            LogicalPlan::Join(join) if self.is_paired(join)? => return self.paired(join, None),
            LogicalPlan::Join(join) if matches!(join.join_type, JoinType::Inner | JoinType::Left) => {
                self.plan(&join.left)?
            }
            LogicalPlan::Union(union) => {
                let branches = union.inputs.iter().map(|input| self.plan(input));
                let Some(branches) = branches.collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
                return self.appended(&union.schema, branches).map(Some);
            }
            _ => match plan.inputs().as_slice() {
                [input] => self.plan(input)?,
                _ => None,
            },
        };
        let Some(input) = input.map(Arc::new) else { return Ok(None) };
        Ok(Some(match plan {
            LogicalPlan::Projection(projection) => {
                let own =
                    projection.expr.iter().map(|expr| self.bound(expr, &NamePreserver::new_for_projection()));
                let columns = own.chain(self.columns().map(Ok)).collect::<Result<_>>()?;
                LogicalPlan::Projection(Projection::try_new(columns, input)?)
            }
            LogicalPlan::SubqueryAlias(alias) => {
                let below = alias.input.schema().columns().into_iter();
                let renamed = below.zip(alias.schema.columns());
                let renamed =
                    renamed.map(|(from, to)| Expr::Column(from).alias_qualified(to.relation, to.name));
                let columns = renamed.chain(self.columns()).collect();
                LogicalPlan::Projection(Projection::try_new(columns, input)?)
            }
            LogicalPlan::Filter(filter) => {
                let predicate = self.bound(&filter.predicate, &NamePreserver::new(plan))?;
                LogicalPlan::Filter(Filter::try_new(predicate, input)?)
            }
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
                LogicalPlan::Sort(Sort { expr: self.bound_keys(&sort.expr)?, input, fetch: None })
            }
            LogicalPlan::Join(join) => {
                self.columns_of(&join.schema, self.joined(join, input, join.right.clone(), None)?)?
            }
            LogicalPlan::Window(window) => {
                let [expr] = window.window_expr.as_slice() else { return Ok(None) };
                let Expr::WindowFunction(call) = expr.clone().unalias() else { return Ok(None) };
                if call.fun.name() != "row_number" || !call.params.partition_by.is_empty() {
                    return Ok(None);
                }
                let numbered =
                    self.numbered(input, &call.params.order_by, &expr.schema_name().to_string())?;
                self.columns_of(&window.schema, numbered)?
            }
            LogicalPlan::Distinct(Distinct::All(_)) => {
                let own = plan.schema().columns().into_iter().map(Expr::Column).collect();
                self.grouped(plan.schema(), input, own, Vec::new())?
            }
            LogicalPlan::Unnest(unnest) => {
                let own = unnest.input.schema().fields().len();
                let carried = own..own + self.schema.fields().len();
                LogicalPlan::Unnest(Unnest {
                    schema: Arc::new(unnest.schema.join(&self.schema)?),
                    dependency_indices: unnest.dependency_indices.iter().copied().chain(carried).collect(),
                    input,
                    ..unnest.clone()
                })
            }
            LogicalPlan::Aggregate(aggregate) => return self.aggregate(plan, aggregate, input),
            _ => return Ok(None),
        }))
    }

    /// Applies a limit to the inner rows of each outer row separately.
    fn limited(&self, limit: &Limit) -> Result<Option<LogicalPlan>> {
        let (SkipType::Literal(skip), FetchType::Literal(fetch)) =
            (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return Ok(None);
        };
        let (input, order) = match limit.input.as_ref() {
            // The keys of a sort below may not be available as columns here.
            above @ (LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) => {
                let limited = |input| {
                    Ok(Transformed::yes(LogicalPlan::Limit(Limit {
                        input: Arc::new(input),
                        ..limit.clone()
                    })))
                };
                return self.plan(&above.clone().map_children(limited)?.data);
            }
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => (sort.input.as_ref(), sort.expr.as_slice()),
            other => (other, &[][..]),
        };
        let Some(rows) = self.plan(input)? else { return Ok(None) };
        let number = named(NUMBER);
        let last = fetch.map_or(usize::MAX, |fetch| fetch.saturating_add(skip));
        let is_left = number.clone().gt(lit(skip as u64)).and(number.lt_eq(lit(last as u64)));
        let left = Filter::try_new(is_left, Arc::new(self.numbered(Arc::new(rows), order, NUMBER)?))?;
        self.columns_of(input.schema(), LogicalPlan::Filter(left)).map(Some)
    }

    /// Sorts the rows and adds a column that numbers them within their outer row.
    fn numbered(&self, rows: Arc<LogicalPlan>, order: &[SortExpr], name: &str) -> Result<LogicalPlan> {
        let number =
            row_number_within(row_number(), with_equal_zeros(self.bound_keys(order)?, rows.schema())?)
                .alias(name);
        let numbered = LogicalPlan::Window(Window::try_new(vec![number], rows)?);
        if order.is_empty() {
            return Ok(numbered);
        }
        let expr = vec![named(name).sort(true, false)];
        Ok(LogicalPlan::Sort(Sort { expr, input: Arc::new(numbered), fetch: None }))
    }

    /// Rewrites VALUES as a union with one branch for each row.
    fn values(&self, plan: &LogicalPlan, values: &Values) -> Result<LogicalPlan> {
        let names = NamePreserver::new(plan);
        let typed = |(expr, field): (&Expr, &FieldRef)| {
            let expr = self.bound(expr, &names)?;
            match expr.get_type(&self.schema)? == *field.data_type() {
                true => Ok(expr),
                false => expr.cast_to(field.data_type(), &self.schema),
            }
        };
        let branch = |row: &Vec<Expr>| {
            let own = row.iter().zip(values.schema.fields()).map(typed).enumerate();
            let own = own.map(|(at, expr)| Ok(expr?.alias(format!("column{}", at + 1))));
            let columns = own.chain(self.columns().map(Ok)).collect::<Result<_>>()?;
            Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(self.rows()?))?))
        };
        let branches = values.values.iter().map(branch).collect::<Result<_>>()?;
        self.appended(&values.schema, branches)
    }

    /// The union of several plans, with the column names of `schema`.
    fn appended(&self, schema: &DFSchema, branches: Vec<LogicalPlan>) -> Result<LogicalPlan> {
        let branch = |plan: LogicalPlan| {
            let own = plan.schema().columns().into_iter().zip(schema.columns());
            let own = own.map(|(from, to)| Expr::Column(from).alias_qualified(to.relation, to.name));
            let columns = own.chain(self.columns()).collect();
            Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?)))
        };
        let mut branches = branches.into_iter().map(branch).collect::<Result<Vec<_>>>()?;
        if branches.len() == 1 {
            return Ok(Arc::unwrap_or_clone(branches.remove(0)));
        }
        let schema = Arc::new(schema.join(&self.schema)?);
        Ok(LogicalPlan::Union(Union { inputs: branches, schema }))
    }

    /// [`Self::filled`], under the name that the expression had.
    fn bound(&self, expr: &Expr, names: &NamePreserver) -> Result<Expr> {
        Ok(names.save(expr).restore(self.filled(expr)?))
    }

    fn bound_keys(&self, keys: &[SortExpr]) -> Result<Vec<SortExpr>> {
        keys.iter().map(|key| Ok(key.with_expr(self.filled(&key.expr)?))).collect()
    }

    /// The expression with columns in the place of placeholders.
    fn filled(&self, expr: &Expr) -> Result<Expr> {
        let bound = expr.clone().transform_up(|part| match &part {
            Expr::Placeholder(Placeholder { id, .. }) if self.names.contains(id) => {
                Ok(Transformed::yes(Expr::Column(Column::new_unqualified(id))))
            }
            _ => Ok(Transformed::no(part)),
        });
        bound.data()
    }

    /// Groups within each outer row, with the columns of `schema`. The values of that row are no keys, because they may be long lists.
    /// They are pruned unless a node above reads them.
    fn grouped(
        &self,
        schema: &DFSchema,
        input: Arc<LogicalPlan>,
        mut keys: Vec<Expr>,
        mut calls: Vec<Expr>,
    ) -> Result<LogicalPlan> {
        let mut columns: Vec<Expr> =
            schema.columns().into_iter().map(Expr::Column).chain([row_number()]).collect();
        keys.push(row_number());
        for name in self.names {
            let of_group = format!("{name} of the group");
            calls.push(group_value().call(vec![named(name)]).alias(&of_group));
            columns.push(named(&of_group).alias(name));
        }
        let groups = LogicalPlan::Aggregate(Aggregate::try_new(input, keys, calls)?);
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(groups))?))
    }

    /// Rewrites an aggregate to group within each outer row.
    fn aggregate(
        &self,
        plan: &LogicalPlan,
        aggregate: &Aggregate,
        input: Arc<LogicalPlan>,
    ) -> Result<Option<LogicalPlan>> {
        let names = NamePreserver::new(plan);
        let bound =
            |exprs: &[Expr]| exprs.iter().map(|expr| self.bound(expr, &names)).collect::<Result<Vec<_>>>();
        let (groups, calls) = (bound(&aggregate.group_expr)?, bound(&aggregate.aggr_expr)?);
        if !groups.is_empty() {
            return self.grouped(&aggregate.schema, input, groups, calls).map(Some);
        }
        let (grouped, own) =
            (Aggregate::try_new(input, vec![row_number()], calls)?, aggregate.schema.columns());
        // Without GROUP BY, each outer row has a result, even if it has no inner rows.
        let of_nothing = aggregate.aggr_expr.iter().map(|expr| match expr.clone().unalias() {
            Expr::AggregateFunction(call) if is_collected(call.func.name()) => Some(ScalarValue::Null),
            call => of_no_rows(&call),
        });
        let Some(of_nothing) = of_nothing.collect::<Option<Vec<ScalarValue>>>() else { return Ok(None) };
        let value = |at: usize| format!("$value_{at}");
        let found = "$found";
        let mut values: Vec<Expr> = own
            .iter()
            .enumerate()
            .map(|(at, column)| Expr::Column(column.clone()).alias(value(at)))
            .collect();
        values.push(row_number().alias(found));
        let values = Projection::try_new(values, Arc::new(LogicalPlan::Aggregate(grouped)))?;
        let found = Expr::Column(Column::new_unqualified(found));
        let joined = Join::try_new(
            Arc::new(self.rows()?),
            Arc::new(LogicalPlan::Projection(values)),
            vec![(row_number(), found.clone())],
            None,
            JoinType::Left,
            JoinConstraint::On,
            NullEquality::NullEqualsNothing,
            false,
        )?;
        let columns = own.into_iter().zip(of_nothing).enumerate().map(|(at, (column, of_nothing))| {
            let own = Expr::Column(Column::new_unqualified(value(at)));
            let own = match of_nothing {
                ScalarValue::Null => own,
                of_nothing => {
                    let none = (Box::new(found.clone().is_null()), Box::new(lit(of_nothing)));
                    Expr::Case(Case::new(None, vec![none], Some(Box::new(own))))
                }
            };
            own.alias_qualified(column.relation, column.name)
        });
        let columns = columns.chain(self.columns()).collect();
        Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(LogicalPlan::Join(joined)))?)))
    }
}
