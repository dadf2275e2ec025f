//! Recognises the operators that may lie between a sort and a scan, and the sort keys that order rows as a distance does.

use super::members::Members;
use crate::bm25::Score;
use crate::expressions::columns::{Output, outputs_of, same, substitute};
use crate::operators::rounds::may_vary;
use crate::scan::CollectionScanExec;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{JoinType, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, Literal, NegativeExpr, is_not_null, is_null, not,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_functions::pgvector::{Distance, Measure};
use quiver_functions::{MAXSIM, PgCast, under_one_zero};
use quiver_index::Metric;
use std::sync::Arc;

/// A scan under projections and filters, with everything in terms of the table's columns.
#[derive(Clone, Debug)]
pub(crate) struct Pipeline {
    pub(crate) scan: CollectionScanExec,
    /// The output expressions of the top operator.
    pub(crate) outputs: Vec<Output>,
    /// The conditions that a row must pass, including the scan's own predicate.
    pub(crate) filters: Vec<Arc<dyn PhysicalExpr>>,
    /// A subquery whose test `filters` and `outputs` may read.
    pub(crate) members: Option<Members>,
}

impl Pipeline {
    /// The pipeline of a plan. Returns `None` if it has anything but a scan, filters, projections and one join with a subquery.
    pub(crate) fn below(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Pipeline>> {
        if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
            return Ok(Self::of_scan(scan).filter(|_| scan.limit().is_none()));
        }
        if let Some(partitions) = plan.downcast_ref::<CoalescePartitionsExec>() {
            return if partitions.fetch().is_none() { Self::below(partitions.input()) } else { Ok(None) };
        }
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let Some(below) = Self::below(projection.input())? else { return Ok(None) };
            return below.projected(&outputs_of(projection));
        }
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            return Self::of_join(join);
        }
        let Some(filter) = plan.downcast_ref::<FilterExec>() else { return Ok(None) };
        if is_volatile(filter.predicate()) || filter.fetch().is_some() {
            return Ok(None);
        }
        let Some(mut below) = Self::below(filter.input())? else { return Ok(None) };
        let predicate = below.over_table(filter.predicate().clone())?;
        // The filter would test another value of a volatile output than the one that is returned.
        if may_vary(&predicate) {
            return Ok(None);
        }
        below.filters.extend(split_conjunction(&predicate).into_iter().cloned());
        if let Some(kept) = filter.projection() {
            below.outputs = kept.iter().map(|index| below.outputs[*index].clone()).collect();
        }
        Ok(Some(below))
    }

    fn of_join(join: &HashJoinExec) -> Result<Option<Pipeline>> {
        let kind = *join.join_type();
        let tests = matches!(kind, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark);
        let Some(members) = Members::of(join, 0).filter(|_| tests && !join.contains_projection()) else {
            return Ok(None);
        };
        Ok(Self::below(join.left())?.map(|below| below.joined(members, kind)).transpose()?.flatten())
    }

    /// The pipeline below a semi-join, an anti-join or a mark join. `None` if it has such a join already, or if the key is volatile.
    pub(super) fn joined(mut self, mut members: Members, kind: JoinType) -> Result<Option<Pipeline>> {
        if self.members.is_some() {
            return Ok(None);
        }
        members.key = self.over_table(members.key)?;
        if may_vary(&members.key) {
            return Ok(None);
        }
        let (key, test) = (members.key.clone(), members.column(&self.scan.table_schema));
        let both = |left, op, right| Arc::new(BinaryExpr::new(left, op, right)) as Arc<dyn PhysicalExpr>;
        // The test is NULL for a NULL key, as IN is. EXISTS is false for it.
        match kind {
            JoinType::LeftAnti if members.null_aware => self.filters.push(not(test)?),
            JoinType::LeftAnti => self.filters.push(both(is_null(key)?, Operator::Or, not(test)?)),
            JoinType::LeftMark => {
                self.outputs.push((both(is_not_null(key)?, Operator::And, test), "mark".into()))
            }
            _ => self.filters.push(test),
        }
        Ok(Some(Pipeline { members: Some(members), ..self }))
    }

    /// The pipeline of a bare scan, ignoring its limit.
    pub(super) fn of_scan(scan: &CollectionScanExec) -> Option<Pipeline> {
        // Rows found by key are few: sorting them is exact and quicker than any search.
        if scan.lookup.is_some() {
            return None;
        }
        let outputs = scan.projection.iter().map(|index| {
            let name = scan.table_schema.field(*index).name();
            (Arc::new(Column::new(name, *index)) as Arc<dyn PhysicalExpr>, name.clone())
        });
        let filters = scan.predicate.iter().flat_map(|predicate| split_conjunction(predicate.expr()));
        Some(Pipeline {
            scan: scan.clone(),
            outputs: outputs.collect(),
            filters: filters.into_iter().cloned().collect(),
            members: None,
        })
    }

    /// Puts a projection on top. Returns `None` if it [repeats a volatile output](repeats_volatile).
    pub(super) fn projected(mut self, outputs: &[Output]) -> Result<Option<Pipeline>> {
        if repeats_volatile(outputs, &self.outputs)? {
            return Ok(None);
        }
        let outputs = outputs.iter().map(|(expr, name)| Ok((self.over_table(expr.clone())?, name.clone())));
        self.outputs = outputs.collect::<Result<_>>()?;
        Ok(Some(self))
    }

    /// Rewrites an expression over the pipeline's outputs as an expression over the table's columns.
    pub(super) fn over_table(&self, expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        substitute(expr, &self.outputs)
    }
}

/// Whether a projection reads a volatile output of the one below it twice. Merging the two would give that output two values.
pub(super) fn repeats_volatile(above: &[Output], below: &[Output]) -> Result<bool> {
    let mut is_read = vec![false; below.len()];
    for (expr, _) in above {
        let repeats = expr.exists(|part| {
            let Some(at) = part.downcast_ref::<Column>().map(Column::index) else { return Ok(false) };
            Ok(std::mem::replace(&mut is_read[at], true) && may_vary(&below[at].0))
        })?;
        if repeats {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A sort key that puts nearest rows first.
#[derive(Debug)]
pub(super) struct NearestOrder {
    /// The value that is compared with the query: a column, or an expression over the table.
    pub(super) measured: Arc<dyn PhysicalExpr>,
    pub(super) by: Measurement,
    /// The query, which reads no column.
    pub(super) query: Arc<dyn PhysicalExpr>,
}

/// How a row is compared with a query.
#[derive(Debug, PartialEq)]
pub(super) enum Measurement {
    Distance(Metric),
    /// The distance between arrays of vectors, which is not symmetric.
    MaxSim,
    /// The negated BM25 score.
    Score(Score),
}

impl NearestOrder {
    /// The order of a sort key, if it is that of a distance.
    pub(super) fn of(key: &Arc<dyn PhysicalExpr>, descending: bool) -> Option<NearestOrder> {
        let (call, descending) = under_order(key, descending);
        Self::of_call(call, descending)
    }

    /// As [`Self::of`], for a key that is the distance itself.
    pub(super) fn of_call(key: &Arc<dyn PhysicalExpr>, descending: bool) -> Option<NearestOrder> {
        let call = key.downcast_ref::<ScalarFunctionExpr>()?;
        let function = call.fun().inner();
        let (by, falls) = if let Some(distance) = function.downcast_ref::<Distance>() {
            (Measurement::Distance(distance.metric()), distance.is_negated())
        } else if let Some(measure) = function.downcast_ref::<Measure>() {
            (Measurement::Distance(measure.of_zeros_and_ones()?), false)
        } else if call.name() == MAXSIM {
            (Measurement::MaxSim, false)
        } else {
            (Measurement::Score(Score::of(call.fun())?.clone()), false)
        };
        let [left, right] = call.args() else { return None };
        let (measured, query) = match (is_constant(left), is_constant(right), &by) {
            (false, true, _) => (left, right),
            (true, false, Measurement::Distance(_)) => (right, left),
            _ => return None,
        };
        let order = NearestOrder { measured: measured.clone(), by, query: query.clone() };
        (falls == descending && !is_volatile(measured)).then_some(order)
    }

    pub(super) fn is_score(&self) -> bool {
        matches!(self.by, Measurement::Score(_))
    }

    /// Whether both measure the same values against the same query.
    pub(super) fn is_same(&self, other: &NearestOrder) -> bool {
        same(&other.measured, &self.measured) && other.by == self.by && other.query.eq(&self.query)
    }

    /// Whether a filter is an upper bound on the same distance.
    pub(super) fn is_bounded_by(&self, filter: &Arc<dyn PhysicalExpr>) -> bool {
        Self::of_bound(filter).is_some_and(|other| self.is_same(&other))
    }

    /// The order whose first rows a filter accepts: `a <-> b < 1`, `round((1 - (a <=> b))::numeric, 2) >= 0.8`.
    pub(super) fn of_bound(filter: &Arc<dyn PhysicalExpr>) -> Option<NearestOrder> {
        let comparison = filter.downcast_ref::<BinaryExpr>()?;
        let (left, right) = (comparison.left(), comparison.right());
        let (measured, bound, falls) = match (comparison.op(), is_constant(left), is_constant(right)) {
            (Operator::Lt | Operator::LtEq, false, true) => (left, right, false),
            (Operator::Gt | Operator::GtEq, false, true) => (left, right, true),
            (Operator::Gt | Operator::GtEq, true, false) => (right, left, false),
            (Operator::Lt | Operator::LtEq, true, false) => (right, left, true),
            _ => return None,
        };
        // A bound that has to wait for a subquery is left to the filter.
        let waits = bound.exists(|part| Ok(part.is::<ScalarSubqueryExpr>())).unwrap_or(true);
        let (mut measured, mut falls) = under_order(measured, falls);
        while let Some(exact) = under_rounding(measured) {
            (measured, falls) = under_order(exact, falls);
        }
        Self::of_call(measured, falls).filter(|_| !waits)
    }
}

/// The number that an expression rounds or converts to another type. Different numbers may become equal, but they keep their order.
fn under_rounding(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return cast.cast_type().is_numeric().then(|| cast.expr());
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let (number, scale) = call.args().split_first()?;
    let rounds = match call.fun().inner().downcast_ref::<PgCast>() {
        Some(cast) => cast.is_between_numbers(),
        None => matches!(call.name(), "round" | "round_even" | "trunc" | "floor" | "ceil" | "ceiling"),
    };
    (rounds && scale.iter().all(is_constant)).then_some(number)
}

/// Strips operations that preserve or reverse an order, such as `1 - d`, `-d`, `d * 2` and casts between floats. Returns the
/// inner expression and whether its order is descending.
pub(super) fn under_order(key: &Arc<dyn PhysicalExpr>, descending: bool) -> (&Arc<dyn PhysicalExpr>, bool) {
    if let Some(negative) = key.downcast_ref::<NegativeExpr>() {
        return under_order(negative.arg(), !descending);
    }
    if let Some(cast) = key.downcast_ref::<CastExpr>()
        && matches!(cast.cast_type(), DataType::Float64 | DataType::Float32)
    {
        return under_order(cast.expr(), descending);
    }
    // This call makes -0 equal to 0, as a search does.
    if let Some(value) = under_one_zero(key) {
        return under_order(value, descending);
    }
    let Some((op, left, right)) = operands(key) else { return (key, descending) };
    match (op, number(left), number(right)) {
        // Users of pgvector write this to keep the index out.
        (Operator::Plus, None, Some(0.0)) => (key, descending),
        (Operator::Plus | Operator::Minus, None, Some(_)) => under_order(left, descending),
        (Operator::Plus, Some(_), None) => under_order(right, descending),
        (Operator::Minus, Some(_), None) => under_order(right, !descending),
        (Operator::Multiply | Operator::Divide, None, Some(factor)) if factor != 0.0 => {
            under_order(left, descending ^ (factor < 0.0))
        }
        (Operator::Multiply, Some(factor), None) if factor != 0.0 => {
            under_order(right, descending ^ (factor < 0.0))
        }
        // 1 / (1 + d): falls as d rises, where the divisor stays positive.
        (Operator::Divide, Some(numerator), None) if numerator > 0.0 && is_positive(right) => {
            under_order(right, !descending)
        }
        _ => (key, descending),
    }
}

pub(super) fn is_constant(expr: &Arc<dyn PhysicalExpr>) -> bool {
    collect_columns(expr).is_empty() && !is_volatile(expr)
}

pub(super) type Operands<'a> = (Operator, &'a Arc<dyn PhysicalExpr>, &'a Arc<dyn PhysicalExpr>);

/// The operator and operands of an arithmetic expression. Arithmetic on doubles appears as function calls, which check for
/// overflow and division by zero.
pub(super) fn operands(expr: &Arc<dyn PhysicalExpr>) -> Option<Operands<'_>> {
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        return Some((*binary.op(), binary.left(), binary.right()));
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    match (call.name(), call.args()) {
        ("double_precision_+", [left, right]) => Some((Operator::Plus, left, right)),
        ("double_precision_-", [left, right]) => Some((Operator::Minus, left, right)),
        ("double_precision_/", [left, right]) => Some((Operator::Divide, left, right)),
        ("double_precision_*", [left, right]) => Some((Operator::Multiply, left, right)),
        _ => None,
    }
}

/// The value of a constant, if it is a finite number.
pub(super) fn number(expr: &Arc<dyn PhysicalExpr>) -> Option<f64> {
    let value = expr.downcast_ref::<Literal>()?.value().cast_to(&DataType::Float64).ok()?;
    match value {
        ScalarValue::Float64(Some(number)) if number.is_finite() => Some(number),
        _ => None,
    }
}

/// Whether an expression is `c + d`, where `c` is a positive constant and `d` is a distance that is never negative.
fn is_positive(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let Some((op, left, right)) = operands(expr) else { return false };
    let is_distance = |expr: &Arc<dyn PhysicalExpr>| {
        let distance = expr.downcast_ref::<ScalarFunctionExpr>();
        let distance = distance.and_then(|call| call.fun().inner().downcast_ref::<Distance>());
        distance.is_some_and(|distance| distance.metric() != Metric::InnerProduct)
    };
    let positive = |expr| number(expr).is_some_and(|number| number > 0.0);
    op == Operator::Plus && (positive(left) && is_distance(right) || positive(right) && is_distance(left))
}
