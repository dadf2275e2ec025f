//! ANY and ALL with an operator that is a function, as in `meta @> ANY (filters)`. The operator is applied to the value and each
//! item.

use super::binary::binary;
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Quantifier, compare_array, each_pair};
use quiver_types::catalog::{Choice, chosen_operator};
use quiver_types::oids::{type_of_oid, type_oid};
use std::sync::Arc;

/// `value symbol ANY (array)`, or ALL.
pub(in crate::bind) fn quantified(
    value: Expr,
    symbol: &str,
    quantifier: Quantifier,
    array: Expr,
    typing: &Typing<'_>,
) -> Result<Expr> {
    let item_of = |ty| match ty {
        SqlType::Array(item) => Ok(*item),
        SqlType::Unknown => Ok(SqlType::Unknown),
        _ => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "op ANY/ALL (array) requires array on right side")),
    };
    let written = [typing.of(&value)?, item_of(typing.of(&array)?)?];
    let wanted = |at: usize| match chosen_operator(symbol, &written.each_ref().map(type_oid)) {
        Some(Choice::One(signature)) => type_of_oid(signature.args[at]).unwrap_or(SqlType::Text),
        _ => SqlType::Text,
    };
    let value = typing.adapt(value, &wanted(0))?;
    let array = typing.adapt(array, &SqlType::Array(Box::new(wanted(1))))?;
    let fields =
        [typing.of(&value)?.field("$value", true), item_of(typing.of(&array)?)?.field("$item", true)];
    let [left, right] = fields.each_ref().map(|field| {
        Expr::Placeholder(Placeholder::new_with_field(field.name().clone(), Some(Arc::new(field.clone()))))
    });
    let test = binary(&BinaryOperator::PGCustomBinaryOperator(vec![symbol.to_owned()]), left, right, typing)?;
    if typing.of(&test)? != SqlType::Bool {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            "op ANY/ALL (array) requires operator to yield boolean",
        ));
    }
    let results = call(each_pair(test, fields)?, vec![value, array]);
    Ok(call(compare_array("=", quantifier), vec![lit(true), results]))
}
