//! Turns a condition on an `inet` or `cidr` column into ranges of its stored bytes, which begin with the network and its mask.

use super::index_conditions::literal;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::Network;
use quiver_functions::PgCast;
use std::sync::Arc;

/// The column of a condition such as `c << '10/8'` or `c >>= '10.1.2.3'`, and inclusive ranges that hold all passing values.
pub(super) fn ranges(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, Vec<[ScalarValue; 2]>)> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    // The name of an overload is its signature.
    let (operator, [left, right]) = (call.name().strip_suffix("(inet,inet)")?, call.args()) else {
        return None;
    };
    let is_left = column_of(left).is_some();
    let (column, value) = if is_left { (left, right) } else { (right, left) };
    let ScalarValue::Binary(Some(bytes)) = literal(value)? else { return None };
    let given = Network::decode(&bytes).ok()?;
    let (has_subnets, has_supernets) = match operator {
        "<<" | "<<=" => (is_left, !is_left),
        ">>" | ">>=" => (!is_left, is_left),
        "&&" => (true, true),
        _ => return None,
    };
    let last = |network: Network| network.address | network.host_mask();
    let subnets = [given.masked(), Network { address: last(given), prefix: given.width(), ..given }];
    // Each length of the mask has one network around the given one. An `inet` may name any host in it.
    let supernets = (0..=given.prefix).filter(|_| has_supernets).map(|prefix| {
        let around = Network { prefix, ..given };
        [around.masked(), Network { address: last(around), ..around }]
    });
    let stored = |ends: [Network; 2]| ends.map(|end| ScalarValue::Binary(Some(end.encode())));
    let ranges = supernets.chain(has_subnets.then_some(subnets)).map(stored).collect();
    Some((column_of(column)?, ranges))
}

/// Whether a call confines either of its arguments once the other is known.
pub(super) fn confines(call: &ScalarFunctionExpr) -> bool {
    matches!(call.name().strip_suffix("(inet,inet)"), Some("<<" | "<<=" | ">>" | ">>=" | "&&"))
}

fn column_of(operand: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    Some(stored(operand).downcast_ref::<Column>()?.index())
}

/// An operand without its cast from `cidr`, which keeps the bytes.
pub(super) fn stored(operand: &Arc<dyn PhysicalExpr>) -> &Arc<dyn PhysicalExpr> {
    let is_of_cidr =
        |call: &&ScalarFunctionExpr| call.fun().inner().downcast_ref().is_some_and(PgCast::is_of_cidr);
    operand.downcast_ref().filter(is_of_cidr).map_or(operand, |cast| &cast.args()[0])
}
