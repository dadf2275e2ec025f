//! Decides whether an INSERT can run with the placeholders of the vector bypass in its parameters, and fetches their vectors if not.

use super::{BoundInsert, Source};
use crate::dml::values::Cell;
use datafusion::scalar::ScalarValue;
use quiver_base::{Result, SqlType};
use quiver_cluster::{Parcel, Txn, single_placeholders, ticket_of};
use quiver_types::vector::dense_column;
use quiver_types::{from_datafusion, only_value};
use std::sync::Arc;

/// The placeholders for parameters of type `vector` or `halfvec` with these dimensions, in the order of their tickets. They have a fixed
/// size, because the cast of any other list refuses NaN.
pub(crate) fn placeholder_params<'a>(
    params: impl Iterator<Item = (&'a SqlType, u16)>,
) -> Result<Vec<ScalarValue>> {
    let sized = |(ty, dim): (&SqlType, u16)| match ty {
        SqlType::Halfvec(_) => SqlType::Halfvec(Some(dim)),
        _ => SqlType::Vector(Some(dim)),
    };
    let types: Vec<SqlType> = params.map(sized).collect();
    let mut values = Vec::with_capacity(types.len());
    // Neighbours of one type share an array.
    for alike in types.chunk_by(|a, b| a == b) {
        let tickets = values.len() as u32..(values.len() + alike.len()) as u32;
        let singles = single_placeholders(&alike[0].arrow_type(), tickets)?;
        values.extend(singles.into_iter().map(|it| ScalarValue::FixedSizeList(Arc::new(it))));
    }
    Ok(values)
}

fn vector_value(ty: &SqlType, elements: &[f32]) -> Result<ScalarValue> {
    only_value(&dense_column(&ty.arrow_type(), 1, |_| Ok(Some(elements.to_vec())))?).map_err(from_datafusion)
}

fn ticket(value: &ScalarValue, ty: &SqlType) -> Option<u32> {
    match (value, ty) {
        (ScalarValue::FixedSizeList(list), SqlType::Vector(_) | SqlType::Halfvec(_)) => ticket_of(list, 0),
        _ => None,
    }
}

impl BoundInsert {
    /// Returns the parameters with their vectors, or `None` if the statement can run with them as they are.
    pub(super) async fn filled_params(
        &self,
        txn: &Txn,
        parcel: &Parcel,
        params: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Option<Vec<ScalarValue>>> {
        let tickets: Vec<Option<u32>> =
            params.iter().zip(types).map(|(value, ty)| ticket(value, ty)).collect();
        let (positions, wanted): (Vec<usize>, Vec<u32>) =
            tickets.iter().enumerate().filter_map(|(at, ticket)| Some((at, (*ticket)?))).unzip();
        if wanted.is_empty()
            || self.only_stores(txn, &|param| tickets.get(param).is_some_and(Option::is_some))
        {
            return Ok(None);
        }
        let mut params = params.to_vec();
        for (at, vector) in positions.into_iter().zip(parcel.vectors(&wanted).await?) {
            params[at] = vector_value(&types[at], &vector)?;
        }
        Ok(Some(params))
    }

    /// Whether the statement does nothing with some parameters but store them in columns that nothing reads on the way.
    fn only_stores(&self, txn: &Txn, is_withheld: &dyn Fn(usize) -> bool) -> bool {
        let Source::Values(rows) = &self.source else { return false };
        let mut columns = self.checks.bypassed_columns(txn);
        columns.retain(|at| {
            self.returning.as_ref().is_none_or(|returning| !returning.may_read(*at, is_withheld))
                && self.conflict.as_ref().is_none_or(|conflict| conflict.only_stores(*at, is_withheld))
        });
        let is_stored = |(cell, position): (&Cell, &usize)| match cell {
            Cell::Param(param) => !is_withheld(*param) || columns.contains(position),
            Cell::Expression(expr) => !expr.may_read_param(is_withheld),
            Cell::Text(_) | Cell::Null | Cell::Default => true,
        };
        !columns.is_empty()
            && !self.is_row_by_row
            && !self.reads_after_write()
            && rows.iter().all(|row| row.iter().zip(&self.positions).all(is_stored))
    }
}
