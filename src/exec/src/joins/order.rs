//! Reorders inner joins, and the left, semi and anti joins among them. The joins are taken apart into relations and conditions, and
//! put together again by always making the join with the fewest rows next. The written order stays unless the new one is clearly cheaper.

use super::Join;
use super::estimate::Estimator;
use crate::expressions::columns::{Output, outputs_of, shifted, substitute};
use crate::plan_nodes::{Expression, Plan};
use crate::short_circuit::may_fail_on_ordinary_values;
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinSide, JoinType, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExecBuilder, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The time to order relations grows with the cube of their number, so more than these are ordered in several groups.
const RELATIONS_MAX: usize = 16;
/// A new order has to cost less than this share of the written one, and to save at least `SAVING_MIN`.
const COST_SHARE: f64 = 0.9;
const SAVING_MIN: f64 = 1_000.0;

/// A set of relations, with one bit for each.
type Relations = u32;

/// Returns the plan with each group of joins in a good order.
pub(super) fn reordered(plan: Plan, estimator: &mut Estimator) -> Result<Plan> {
    let mut graph = Graph::default();
    if movable(&plan).is_some() {
        let outputs = graph.add(&plan, &mut (RELATIONS_MAX - 1))?;
        let written = if graph.relations.len() > 2 { estimator.of(&plan).cost } else { 0.0 };
        if written > SAVING_MIN {
            for relation in &mut graph.relations {
                relation.plan = reordered(relation.plan.clone(), estimator)?;
            }
            let ordered = graph.ordered(&outputs, estimator)?;
            if estimator.of(&ordered).cost < f64::min(written * COST_SHARE, written - SAVING_MIN) {
                return Ok(ordered);
            }
            return with_relations(plan, &mut graph.relations.into_iter(), &mut (RELATIONS_MAX - 1));
        }
    }
    plan.map_children(|input| reordered(input, estimator).map(Transformed::yes)).data()
}

/// Keeps the written join order, but replaces the plans of its relations. It follows the same path as [`Graph::add`].
fn with_relations(
    plan: Plan,
    relations: &mut impl Iterator<Item = Part>,
    joins_left: &mut usize,
) -> Result<Plan> {
    let join = movable(&plan).filter(|_| *joins_left > 0);
    if join.is_none() && !(*joins_left > 0 && is_between_joins(&plan)) {
        return Ok(relations.next().map_or(plan, |relation| relation.plan));
    }
    *joins_left -= usize::from(join.is_some());
    let mut is_right = [false, true].into_iter();
    plan.map_children(|input| {
        let is_attached =
            is_right.next() == Some(true) && join.as_ref().is_some_and(|it| it.kind != JoinType::Inner);
        let mut none = 0;
        with_relations(input, relations, if is_attached { &mut none } else { joins_left })
            .map(Transformed::yes)
    })
    .data()
}

/// The join, if it may be moved. A condition that can fail must not see rows that the joins below it would have removed.
fn movable(plan: &Plan) -> Option<Join> {
    let join = Join::of(plan)?;
    let keys =
        join.on.iter().flat_map(|(left, right)| [(left, join.left.schema()), (right, join.right.schema())]);
    let mut conditions =
        keys.chain(join.filter.iter().map(|filter| (filter.expression(), filter.schema().clone())));
    let is_safe = !conditions.any(|(expr, schema)| may_fail_on_ordinary_values(expr, &schema));
    let is_plain =
        join.projection.is_none() && !join.matches_nulls && !join.is_null_aware && plan.fetch().is_none();
    let commutes =
        matches!(join.kind, JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti);
    drop(conditions);
    (is_safe && is_plain && commutes).then_some(join)
}

/// Whether a plan is a projection over joins that can be computed above all joins instead.
fn is_between_joins(plan: &Plan) -> bool {
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return false };
    let (input, schema) = (projection.input(), projection.input().schema());
    let may_move = |expr: &Expression, field: &FieldRef| {
        // An expression that reads several columns would grow exponentially when layers of projections are substituted into it.
        column_reads(expr) <= 1
            && !may_fail_on_ordinary_values(expr, &schema)
            && expr.return_field(&schema).is_ok_and(|own| own.metadata() == field.metadata())
    };
    (movable(input).is_some() || is_between_joins(input))
        && projection
            .expr()
            .iter()
            .zip(plan.schema().fields())
            .all(|(output, field)| may_move(&output.expr, field))
}

fn column_reads(expr: &Expression) -> usize {
    usize::from(expr.is::<Column>()) + expr.children().into_iter().map(column_reads).sum::<usize>()
}

/// Relations and the conditions among them. Expressions number the columns of all relations in one sequence.
#[derive(Default)]
struct Graph {
    relations: Vec<Part>,
    /// The conditions of inner joins.
    conditions: Vec<Condition>,
    /// The relation of each column.
    owners: Vec<Relations>,
}

/// A relation, or the join of several.
#[derive(Clone)]
struct Part {
    plan: Plan,
    members: Relations,
    /// The numbers of the plan's columns.
    columns: Vec<usize>,
    /// How the relation has to be joined, if it is the right side of a left, semi or anti join.
    attachment: Option<Attachment>,
}

#[derive(Clone)]
struct Attachment {
    kind: JoinType,
    conditions: Vec<Condition>,
    /// The relations that the other side must contain.
    required: Relations,
}

#[derive(Clone)]
struct Condition {
    expr: Expression,
    reads: Relations,
    /// Whether it is an equality that was a key of a hash join.
    is_key: bool,
}

impl Graph {
    /// Takes a plan apart and returns its columns.
    fn add(&mut self, plan: &Plan, joins_left: &mut usize) -> Result<Vec<Output>> {
        if let Some(projection) =
            plan.downcast_ref::<ProjectionExec>().filter(|_| *joins_left > 0 && is_between_joins(plan))
        {
            let below = self.add(projection.input(), joins_left)?;
            let over_relations = |(expr, name): Output| Ok((substitute(expr, &below)?, name));
            return outputs_of(projection).into_iter().map(over_relations).collect();
        }
        let Some(join) = movable(plan).filter(|_| *joins_left > 0) else {
            return Ok(self.add_relation(plan));
        };
        *joins_left -= 1;
        let first = self.relations.len();
        let left = self.add(&join.left, joins_left)?;
        let on_left: Relations = (1 << self.relations.len()) - (1 << first);
        let right = if join.kind == JoinType::Inner {
            self.add(&join.right, joins_left)?
        } else {
            self.add_relation(&join.right)
        };
        let mut conditions = Vec::new();
        for (of_left, of_right) in join.on {
            let equality =
                BinaryExpr::new(substitute(of_left, &left)?, Operator::Eq, substitute(of_right, &right)?);
            conditions.push(self.condition(Arc::new(equality), true));
        }
        if let Some(filter) = &join.filter {
            let column =
                |it: &ColumnIndex| if it.side == JoinSide::Left { &left } else { &right }[it.index].clone();
            let all = substitute(
                filter.expression().clone(),
                &filter.column_indices().iter().map(column).collect::<Vec<_>>(),
            )?;
            conditions
                .extend(split_conjunction(&all).into_iter().map(|it| self.condition(it.clone(), false)));
        }
        match self.relations.last_mut().filter(|_| join.kind != JoinType::Inner) {
            Some(attached) => {
                let read = conditions.iter().fold(0, |all, condition| all | condition.reads) & on_left;
                let required = if read == 0 { on_left } else { read };
                attached.attachment = Some(Attachment { kind: join.kind, conditions, required });
            }
            None => self.conditions.extend(conditions),
        }
        Ok(if matches!(join.kind, JoinType::Inner | JoinType::Left) { [left, right].concat() } else { left })
    }

    fn add_relation(&mut self, plan: &Plan) -> Vec<Output> {
        let (schema, members) = (plan.schema(), 1 << self.relations.len());
        let columns: Vec<usize> = (self.owners.len()..).take(schema.fields().len()).collect();
        self.owners.extend(columns.iter().map(|_| members));
        let output = |(field, at): (&FieldRef, &usize)| {
            (Arc::new(Column::new(field.name(), *at)) as _, field.name().clone())
        };
        let outputs = schema.fields().iter().zip(&columns).map(output).collect();
        self.relations.push(Part { plan: plan.clone(), members, columns, attachment: None });
        outputs
    }

    fn condition(&self, expr: Expression, is_key: bool) -> Condition {
        Condition { reads: self.reads(&expr), expr, is_key }
    }

    fn reads(&self, expr: &Expression) -> Relations {
        collect_columns(expr).iter().fold(0, |all, column| all | self.owners[column.index()])
    }

    /// Joins all relations greedily.
    fn ordered(&self, outputs: &[Output], estimator: &mut Estimator) -> Result<Plan> {
        let (mut parts, mut open) = (self.relations.clone(), self.conditions.clone());
        while parts.len() > 1 {
            check_interrupts().map_err(to_datafusion)?;
            let mut best: Option<((bool, f64), [usize; 2], Join)> = None;
            for (left, right) in
                (0..parts.len()).flat_map(|left| (0..parts.len()).map(move |right| (left, right)))
            {
                let is_repeated = left >= right && parts[right].attachment.is_none();
                let Some(join) = (!is_repeated)
                    .then(|| self.join(&parts[left], &parts[right], &open))
                    .transpose()?
                    .flatten()
                else {
                    continue;
                };
                let is_cross = join.kind == JoinType::Inner && join.on.is_empty() && join.filter.is_none();
                let rank = (is_cross, estimator.rows_of(&join));
                if best.as_ref().is_none_or(|(least, ..)| rank < *least) {
                    best = Some((rank, [left, right], join));
                }
            }
            let (_, sides, join) =
                best.ok_or_else(|| internal_datafusion_err!("relations cannot be joined"))?;
            let [left, right] = sides.map(|at| parts[at].clone());
            let members = left.members | right.members;
            parts.retain(|part| part.members & members == 0);
            let has_both = matches!(join.kind, JoinType::Inner | JoinType::Left);
            let columns = if has_both { [left.columns, right.columns].concat() } else { left.columns };
            let (is_inner, mut part) = (
                join.kind == JoinType::Inner,
                Part { plan: built(join)?, members, columns, attachment: None },
            );
            let met: Vec<Condition> =
                open.extract_if(.., |condition| condition.reads & !members == 0).collect();
            // These belong to inner joins, so they apply to the padded rows of a left join as well.
            if let Some(above) = conjunction_opt(met.into_iter().map(|it| it.expr)).filter(|_| !is_inner) {
                part.plan = Arc::new(FilterExec::try_new(renumbered(&above, &part.columns)?, part.plan)?);
            }
            let attached =
                parts.iter().filter_map(|part| part.attachment.as_ref()).flat_map(|it| &it.conditions);
            let later =
                open.iter().chain(attached).map(|it| &it.expr).chain(outputs.iter().map(|(expr, _)| expr));
            let needed: BTreeSet<usize> =
                later.flat_map(collect_columns).map(|column| column.index()).collect();
            parts.push(part.with_only(&needed)?);
        }
        let Part { plan, columns, .. } = parts.swap_remove(0);
        let outputs = outputs.iter().map(|(expr, name)| Ok((renumbered(expr, &columns)?, name.clone())));
        Ok(Arc::new(ProjectionExec::try_new(outputs.collect::<Result<Vec<Output>>>()?, plan)?))
    }

    /// Joins two parts by the conditions that read no other part. Returns `None` if they cannot be joined yet.
    fn join(&self, left: &Part, right: &Part, open: &[Condition]) -> Result<Option<Join>> {
        let (kind, conditions) = match (&left.attachment, &right.attachment) {
            (None, None) => (JoinType::Inner, open),
            (None, Some(it)) if it.required & !left.members == 0 => (it.kind, &it.conditions[..]),
            _ => return Ok(None),
        };
        let is_of =
            |expr: &Expression, part: &Part| self.reads(expr) != 0 && self.reads(expr) & !part.members == 0;
        let (mut on, mut others) = (Vec::new(), Vec::new());
        for condition in conditions.iter().filter(|it| it.reads & !(left.members | right.members) == 0) {
            let equality = condition.expr.downcast_ref::<BinaryExpr>().filter(|_| condition.is_key);
            let mut sides =
                equality.into_iter().flat_map(|it| [(it.left(), it.right()), (it.right(), it.left())]);
            match sides.find(|(one, other)| is_of(one, left) && is_of(other, right)) {
                Some((one, other)) => {
                    on.push((renumbered(one, &left.columns)?, renumbered(other, &right.columns)?))
                }
                None => others.push(condition.expr.clone()),
            }
        }
        let filter = conjunction_opt(others).map(|all| filter_over(&all, left, right)).transpose()?;
        Ok(Some(Join::new(&left.plan, &right.plan, kind, on, filter)))
    }
}

impl Part {
    /// Drops the columns that are not needed, which later joins would otherwise copy.
    fn with_only(mut self, needed: &BTreeSet<usize>) -> Result<Part> {
        let schema = self.plan.schema();
        let kept = schema.fields().iter().enumerate().filter(|(at, _)| needed.contains(&self.columns[*at]));
        let kept: Vec<Output> =
            kept.map(|(at, it)| (Arc::new(Column::new(it.name(), at)) as _, it.name().clone())).collect();
        if kept.len() < self.columns.len() {
            self.columns.retain(|column| needed.contains(column));
            self.plan = Arc::new(ProjectionExec::try_new(kept, self.plan)?);
        }
        Ok(self)
    }
}

/// Rewrites an expression over the columns of all relations as an expression over the columns with these numbers.
fn renumbered(expr: &Expression, columns: &[usize]) -> Result<Expression> {
    shifted(expr, |number| columns.iter().position(|it| *it == number).unwrap_or(usize::MAX))
}

fn filter_over(condition: &Expression, left: &Part, right: &Part) -> Result<JoinFilter> {
    let read: BTreeSet<usize> = collect_columns(condition).iter().map(Column::index).collect();
    let (mut numbers, mut fields, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for (side, part) in [(JoinSide::Left, left), (JoinSide::Right, right)] {
        for (index, number) in part.columns.iter().enumerate().filter(|(_, number)| read.contains(number)) {
            numbers.push(*number);
            fields.push(part.plan.schema().fields()[index].clone());
            places.push(ColumnIndex { index, side });
        }
    }
    Ok(JoinFilter::new(renumbered(condition, &numbers)?, places, Arc::new(Schema::new(fields))))
}

/// The operator of a join without a projection, whose keys match no NULL.
pub(super) fn built(Join { left, right, kind, on, filter, .. }: Join) -> Result<Plan> {
    Ok(if !on.is_empty() {
        HashJoinExecBuilder::new(left, right, on, kind).with_filter(filter).build_exec()?
    } else if kind == JoinType::Inner && filter.is_none() {
        Arc::new(CrossJoinExec::new(left, right))
    } else {
        Arc::new(NestedLoopJoinExec::try_new(left, right, filter, &kind, None)?)
    })
}
