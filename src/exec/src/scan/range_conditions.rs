//! Turns a condition on a range into bounds of its stored bytes, which sort by the lower bound of the range.

use super::index_conditions::literal;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::ranges::{Cut, DefinedRange, Element, Range, RangeKind};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

/// The column of a condition such as `c && '[1,5)'` or `c @> 3`, and bounds between which all passing values lie.
pub(super) fn bounds(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, [Bound<ScalarValue>; 2])> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let [left, right] = call.args() else { return None };
    // The name of an overload is its signature.
    let (operator, types) = call.name().strip_suffix(')')?.split_once('(')?;
    let (left_type, right_type) = types.split_once(',')?;
    let (column, operator, own_type, value, value_type) = match left.downcast_ref::<Column>() {
        Some(column) => (column, operator, left_type, literal(right)?, right_type),
        None => (right.downcast_ref::<Column>()?, commuted(operator)?, right_type, literal(left)?, left_type),
    };
    let kind = &match own_type.parse() {
        Ok(oid) if DefinedRange::pair(oid)?[0] == oid => {
            RangeKind::Defined(Box::new(DefinedRange { oid, names: Default::default() }))
        }
        _ => RangeKind::ALL.into_iter().find(|kind| kind.name() == own_type)?,
    };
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
    Some((column.index(), bounds))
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
