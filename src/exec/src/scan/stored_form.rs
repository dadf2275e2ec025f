//! Restates a predicate in terms of stored values, for indexes, statistics and the bounds of partitions.

use super::index_conditions::{VALUES_MAX, literal};
use crate::expressions::columns::under_number_key;
use crate::expressions::lists::Listed;
use crate::plan_nodes::Expression;
use arrow::array::ArrayRef;
use arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, in_list, is_not_null, lit};
use datafusion::physical_expr::utils::conjunction;
use quiver_functions::Widening;
use std::sync::Arc;

/// A predicate that every row passes which passes the given one. It must not be evaluated on rows.
///
/// Numeric and float columns take the place of their keys, because indexes and statistics compare numbers by value. A comparison of a
/// [widened](Widening) column becomes one of the column itself.
pub(super) fn in_stored_form(predicate: &Expression, schema: &Schema) -> Result<Expression> {
    let plain = predicate.clone().transform_up(|expr| {
        let column = under_number_key(&expr).filter(|value| value.is::<Column>()).cloned();
        Ok(column.map_or(Transformed::no(expr), Transformed::yes))
    })?;
    // Below NOT, a condition that passes more rows would make the whole pass fewer.
    let narrowed = plain.data.transform_down(|part| {
        if part.downcast_ref().is_some_and(|it: &BinaryExpr| it.op().is_logic_operator()) {
            return Ok(Transformed::no(part));
        }
        let implied = of_widened(&part, schema);
        Ok(Transformed::new(implied.clone().unwrap_or(part), implied.is_some(), TreeNodeRecursion::Jump))
    })?;
    Ok(narrowed.data)
}

/// What a comparison of a widened column with constants implies for the column.
fn of_widened(condition: &Expression, schema: &Schema) -> Option<Expression> {
    let (widened, op, constants) = compared(condition)?;
    let (widening, column) = Widening::of(widened).filter(|(_, column)| column.is::<Column>())?;
    let values = match constants {
        Constants::Written(items) => {
            ScalarValue::iter_to_array(items.iter().map(literal).collect::<Option<Vec<_>>>()?).ok()?
        }
        Constants::Set(values) => values.clone(),
    };
    let constant = |values: &ArrayRef, row| ScalarValue::try_from_array(values, row).ok().map(lit);
    let compare =
        |op, bound| Some(Arc::new(BinaryExpr::new(column.clone(), op, constant(bound, 0)?)) as Expression);
    // No index understands this last part, so none takes the others for the whole condition.
    let rest = is_not_null(widened.clone()).ok()?;
    if op == Operator::Eq
        && values.len() <= VALUES_MAX
        && let Some(sources) = widening.sources(&values).filter(|it| !it.is_empty())
    {
        let items = (0..sources.len()).map(|row| constant(&sources, row)).collect::<Option<_>>()?;
        return Some(conjunction([in_list(column.clone(), items, &false, schema).ok()?, rest]));
    }
    let [low, high] = widening.bounds(op, &values).filter(|_| values.len() == 1)?;
    let (above, below) = (compare(Operator::GtEq, &low)?, compare(Operator::LtEq, &high)?);
    match op {
        Operator::Gt | Operator::GtEq => Some(conjunction([above, rest])),
        Operator::Lt | Operator::LtEq => Some(conjunction([below, rest])),
        Operator::Eq => Some(conjunction([above, below, rest])),
        _ => None,
    }
}

enum Constants<'a> {
    Written(&'a [Expression]),
    Set(&'a ArrayRef),
}

/// The operand, the operator and the other side of a comparison. `=` also stands for IN.
fn compared(condition: &Expression) -> Option<(&Expression, Operator, Constants<'_>)> {
    if let Some(list) = condition.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        return Some((list.expr(), Operator::Eq, Constants::Written(list.list())));
    }
    if let Some((operand, members)) = Listed::of(condition) {
        return Some((operand, Operator::Eq, Constants::Set(members.values())));
    }
    let binary = condition.downcast_ref::<BinaryExpr>()?;
    let (operand, op, value) = match Widening::of(binary.left()) {
        Some(_) => (binary.left(), *binary.op(), binary.right()),
        None => (binary.right(), binary.op().swap()?, binary.left()),
    };
    Some((operand, op, Constants::Written(std::slice::from_ref(value))))
}
