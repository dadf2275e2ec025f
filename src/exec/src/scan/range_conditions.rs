//! Turns a condition on a range into bounds of its stored bytes, which sort by the lower bound of the range, and into a
//! point that its upper bound must reach.

use super::index_conditions::literal;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::ranges::{Cut, DefinedRange, Element, Range, RangeKind};
use quiver_storage::Allowed;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

/// What a condition such as `c && '[1,5)'` or `c @> 3` tells of the values that pass.
pub(super) struct RangeCondition {
    pub(super) column: usize,
    pub(super) bounds: [Bound<ScalarValue>; 2],
    pub(super) reach: Option<Allowed>,
}

/// The operator and the operand types of a call. The name of an overload is its signature.
fn signature(call: &ScalarFunctionExpr) -> Option<(&str, (&str, &str))> {
    let (operator, types) = call.name().strip_suffix(')')?.split_once('(')?;
    Some((operator, types.split_once(',')?))
}

fn kind_named(name: &str) -> Option<RangeKind> {
    match name.parse() {
        Ok(oid) if DefinedRange::pair(oid)?[0] == oid => {
            Some(RangeKind::Defined(Box::new(DefinedRange { oid, names: Default::default() })))
        }
        _ => RangeKind::ALL.into_iter().find(|kind| kind.name() == name),
    }
}

/// Whether a call confines the range at a position among its two arguments on both sides, once the other argument is known.
pub(super) fn confines(call: &ScalarFunctionExpr, at: usize) -> bool {
    let Some((operator, (left, right))) = signature(call) else { return false };
    let (operator, own, other) =
        if at == 0 { (Some(operator), left, right) } else { (commuted(operator), right, left) };
    matches!(operator, Some("&&" | "@>" | "-|-"))
        && kind_named(own).is_some_and(|kind| other == own || other == kind.element().metadata())
}

/// Recognises a condition between a column and a constant.
pub(super) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<RangeCondition> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let [left, right] = call.args() else { return None };
    let (operator, (left_type, right_type)) = signature(call)?;
    let (column, operator, own_type, value, value_type) = match left.downcast_ref::<Column>() {
        Some(column) => (column, operator, left_type, literal(right)?, right_type),
        None => (right.downcast_ref::<Column>()?, commuted(operator)?, right_type, literal(left)?, left_type),
    };
    let kind = &kind_named(own_type)?;
    let [lower, upper] = match value {
        ScalarValue::Binary(Some(bytes)) if value_type == own_type => Range::decode(kind, &bytes).ok()?.0?,
        _ if value_type != kind.element().metadata() => return None,
        element => {
            let element = Element::from_array(&element.to_array().ok()?, &kind.element()).ok()?.pop()??;
            [Cut::At(element.clone(), false), Cut::At(element, true)]
        }
    };
    let bytes = |bytes: Vec<u8>| ScalarValue::Binary(Some(bytes));
    let at = |cut: &Cut| bytes(cut.key());
    // This follows all ranges that begin at the cut.
    let past = |cut: &Cut| bytes([cut.key(), vec![u8::MAX]].concat());
    let not_empty = Excluded(bytes(Range(None).key()));
    let bounds = match operator {
        "&&" | "&<" => [not_empty, Excluded(at(&upper))],
        "@>" => [not_empty, Excluded(past(&lower))],
        "<@" => [Unbounded, Excluded(at(&upper))],
        "<<" => [not_empty, Excluded(at(&lower))],
        ">>" => [Included(at(&upper)), Unbounded],
        "&>" => [Included(at(&lower)), Unbounded],
        "-|-" => [not_empty, Excluded(past(&upper))],
        _ => return None,
    };
    let reach = match operator {
        "&&" | "-|-" => Some(lower),
        "@>" => Some(upper),
        _ => None,
    };
    Some(RangeCondition {
        column: column.index(),
        bounds,
        reach: reach.map(|cut| Allowed::Reaching(kind.clone(), cut)),
    })
}

/// The operator that has the same result with its operands exchanged.
fn commuted(operator: &str) -> Option<&str> {
    Some(match operator {
        "&&" | "-|-" => operator,
        "@>" => "<@",
        "<@" => "@>",
        "<<" => ">>",
        ">>" => "<<",
        _ => return None,
    })
}
