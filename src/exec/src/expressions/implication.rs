//! Decides whether a query's filter implies the condition of a partial index.

use crate::expressions::columns::same;
use crate::expressions::lists::Listed;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, InListExpr, IsNotNullExpr, LikeExpr, Literal, NotExpr,
};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

/// Whether every row that passes `filters` passes `wanted`. The test is conservative, and returns false when in doubt.
pub fn implies(filters: &[Arc<dyn PhysicalExpr>], wanted: &[Arc<dyn PhysicalExpr>]) -> bool {
    let is_implied = |wanted: &Arc<dyn PhysicalExpr>| filters.iter().any(|filter| follows(filter, wanted));
    wanted.iter().all(|wanted| {
        is_implied(wanted) || inequalities(wanted).is_some_and(|all| all.iter().all(is_implied))
    })
}

/// The comparisons for which `NOT IN` stands.
fn inequalities(condition: &Arc<dyn PhysicalExpr>) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let list = condition.downcast_ref::<InListExpr>().filter(|it| it.negated() && it.len() <= LISTED_MAX)?;
    let differs =
        |item: &_| Arc::new(BinaryExpr::new(list.expr().clone(), Operator::NotEq, Arc::clone(item))) as _;
    Some(list.list().iter().map(differs).collect())
}

fn follows(filter: &Arc<dyn PhysicalExpr>, wanted: &Arc<dyn PhysicalExpr>) -> bool {
    let ((tested, has), (needed, needs)) = (truth_test(filter), truth_test(wanted));
    if has == needs && same(tested, needed) {
        return true;
    }
    if let Some(either) = filter.downcast_ref::<BinaryExpr>()
        && *either.op() == Operator::Or
    {
        return follows(either.left(), wanted) && follows(either.right(), wanted);
    }
    if let Some(both) = wanted.downcast_ref::<BinaryExpr>() {
        match both.op() {
            Operator::Or if follows(filter, both.left()) || follows(filter, both.right()) => return true,
            Operator::And if follows(filter, both.left()) && follows(filter, both.right()) => return true,
            _ => {}
        }
    }
    if inequalities(filter).is_some_and(|all| all.iter().any(|filter| follows(filter, wanted))) {
        return true;
    }
    if inequalities(wanted).is_some_and(|all| all.iter().all(|wanted| follows(filter, wanted))) {
        return true;
    }
    if let Some(not_null) = wanted.downcast_ref::<IsNotNullExpr>() {
        return rejects_null(filter, not_null.arg());
    }
    let (Some(has), Some(needs)) = (Range::of(filter), Range::of(wanted)) else { return false };
    same(has.of, needs.of) && has.is_within(&needs)
}

/// The boolean that a condition tests, and the value that passes. A parameter leaves `x = true`, which the planner simplifies to `x`.
fn truth_test(condition: &Arc<dyn PhysicalExpr>) -> (&Arc<dyn PhysicalExpr>, bool) {
    if let Some(not) = condition.downcast_ref::<NotExpr>() {
        return (not.arg(), false);
    }
    let comparison =
        condition.downcast_ref::<BinaryExpr>().filter(|it| matches!(it.op(), Operator::Eq | Operator::NotEq));
    let test = comparison.and_then(|it| {
        [(it.left(), it.right()), (it.right(), it.left())].into_iter().find_map(|(tested, other)| {
            let ScalarValue::Boolean(Some(value)) = constant(other)? else { return None };
            Some((tested, *value == (*it.op() == Operator::Eq)))
        })
    });
    test.unwrap_or((condition, true))
}

/// Whether a filter is not true where an expression is NULL.
fn rejects_null(filter: &Arc<dyn PhysicalExpr>, arg: &Arc<dyn PhysicalExpr>) -> bool {
    if let Some(comparison) = filter.downcast_ref::<BinaryExpr>() {
        let strict = matches!(
            comparison.op(),
            Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq
        );
        return strict && (same(comparison.left(), arg) || same(comparison.right(), arg));
    }
    if let Some(list) = filter.downcast_ref::<InListExpr>() {
        return same(list.expr(), arg);
    }
    if let Some((value, _)) = Listed::of(filter) {
        return same(value, arg);
    }
    filter.downcast_ref::<LikeExpr>().is_some_and(|like| same(like.expr(), arg))
}

/// Longer lists are not compared value by value with those of an index's condition.
const LISTED_MAX: usize = 1_000;

/// The values that a comparison with constants lets through: a few, or all on one side of a bound.
struct Range<'a> {
    of: &'a Arc<dyn PhysicalExpr>,
    values: Values<'a>,
}

enum Values<'a> {
    /// Any of these.
    Of(Vec<Cow<'a, ScalarValue>>),
    /// On one side of a bound.
    Beyond(Operator, &'a ScalarValue),
}

impl<'a> Range<'a> {
    fn of(expr: &'a Arc<dyn PhysicalExpr>) -> Option<Range<'a>> {
        if let Some(list) = expr.downcast_ref::<InListExpr>() {
            let values = list.list().iter().map(|item| constant(item).map(Cow::Borrowed));
            let values = values.collect::<Option<Vec<_>>>()?;
            return (!list.negated()).then_some(Range { of: list.expr(), values: Values::Of(values) });
        }
        if let Some((of, members)) = Listed::of(expr).filter(|(_, members)| members.len() <= LISTED_MAX) {
            let value = |row| ScalarValue::try_from_array(members.values(), row).ok().map(Cow::Owned);
            let values = (0..members.len()).map(value).collect::<Option<Vec<_>>>()?;
            return Some(Range { of, values: Values::Of(values) });
        }
        let comparison = expr.downcast_ref::<BinaryExpr>()?;
        let (of, op, value) = match (constant(comparison.left()), constant(comparison.right())) {
            (None, Some(value)) => (comparison.left(), *comparison.op(), value),
            (Some(value), None) => (comparison.right(), comparison.op().swap()?, value),
            _ => return None,
        };
        match op {
            Operator::Eq => Some(Range { of, values: Values::Of(vec![Cow::Borrowed(value)]) }),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq | Operator::NotEq => {
                Some(Range { of, values: Values::Beyond(op, value) })
            }
            _ => None,
        }
    }

    fn is_within(&self, other: &Range<'_>) -> bool {
        match (&self.values, &other.values) {
            (Values::Of(own), Values::Of(others)) => own.iter().all(|value| others.contains(value)),
            (Values::Of(own), Values::Beyond(op, bound)) => own.iter().all(|value| holds(value, *op, bound)),
            (Values::Beyond(own, value), Values::Beyond(op, bound)) => beyond(*own, value, *op, bound),
            (Values::Beyond(..), Values::Of(_)) => false,
        }
    }
}

fn constant(expr: &Arc<dyn PhysicalExpr>) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value).filter(|value| !value.is_null())
}

/// Whether `value op bound` holds. It is false for incomparable values and for floats, because SQL sorts NaN above all numbers.
fn holds(value: &ScalarValue, op: Operator, bound: &ScalarValue) -> bool {
    let floats = matches!(value.data_type(), DataType::Float16 | DataType::Float32 | DataType::Float64);
    let Some(order) = value.partial_cmp(bound).filter(|_| !floats) else { return false };
    match op {
        Operator::Lt => order == Ordering::Less,
        Operator::LtEq => order != Ordering::Greater,
        Operator::Gt => order == Ordering::Greater,
        Operator::GtEq => order != Ordering::Less,
        Operator::NotEq => order != Ordering::Equal,
        _ => false,
    }
}

/// Whether `x own value` implies `x op bound`.
fn beyond(own: Operator, value: &ScalarValue, op: Operator, bound: &ScalarValue) -> bool {
    match (own, op) {
        (Operator::Lt, Operator::Lt | Operator::LtEq) | (Operator::LtEq, Operator::LtEq) => {
            holds(value, Operator::LtEq, bound)
        }
        (Operator::LtEq, Operator::Lt) => holds(value, Operator::Lt, bound),
        (Operator::Gt, Operator::Gt | Operator::GtEq) | (Operator::GtEq, Operator::GtEq) => {
            holds(value, Operator::GtEq, bound)
        }
        (Operator::GtEq, Operator::Gt) => holds(value, Operator::Gt, bound),
        (Operator::Lt, Operator::NotEq) => holds(bound, Operator::GtEq, value),
        (Operator::Gt, Operator::NotEq) => holds(bound, Operator::LtEq, value),
        _ => false,
    }
}
