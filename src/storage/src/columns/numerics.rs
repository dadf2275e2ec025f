//! How a numeric in the variable-length form is stored. Releases up to 2da26a9 had a decimal of 76 digits with a scale of 20 in
//! its place, and read the same log and segments during a rolling upgrade. Such a column is therefore written twice: as that
//! decimal under its own id, and exactly as a companion column that those releases ignore.

use super::{batch_of, column_id};
use arrow::array::{Array, ArrayRef, AsArray, Decimal256Array, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use quiver_base::numeric::{Fixed, NumericBuilder, Numerics, Rounding};
use quiver_base::{ColumnId, FIELD_ID_KEY, Result, SqlType};
use std::borrow::Cow;
use std::sync::Arc;

/// In the log and in checkpoints, a companion follows its column and has this id, which no column has.
const COMPANION: ColumnId = ColumnId(0);

/// A type with `to` in the place of `from`, also as the item of lists; `None` if it has no `from`.
fn replaced(ty: &DataType, from: &DataType, to: DataType) -> Option<DataType> {
    match ty {
        DataType::List(item) => {
            let inner = replaced(item.data_type(), from, to)?;
            Some(DataType::List(Arc::new(item.as_ref().clone().with_data_type(inner))))
        }
        ty => (ty == from).then_some(to),
    }
}

/// The type in which earlier releases read a column; `None` if the column needs no companion.
pub(crate) fn released_type(ty: &DataType) -> Option<DataType> {
    replaced(ty, &DataType::LargeBinary, Fixed::RELEASED.arrow_type())
}

/// Converts numerics, or lists of them, between the variable-length form and the decimal of earlier releases. Returns `None` for
/// any other pair of types.
pub(crate) fn converted(array: &ArrayRef, to: &DataType) -> Result<Option<ArrayRef>> {
    let released = Fixed::RELEASED.arrow_type();
    Ok(Some(match (array.data_type(), to) {
        (DataType::List(_), DataType::List(item)) => {
            let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            let Some(items) = converted(&items, item.data_type())? else { return Ok(None) };
            Arc::new(ListArray::try_new(item.clone(), offsets, items, nulls)?)
        }
        // Those releases showed no zeros at the end.
        (from, DataType::LargeBinary) if *from == released => {
            let values = Numerics::new(array)?;
            let value = |row| Ok(values.get(row).map(|value| value.trimmed()));
            NumericBuilder::collect(&SqlType::Numeric(None), array.len(), value)?
        }
        (DataType::LargeBinary, to) if *to == released => {
            let (values, scale) = (Numerics::new(array)?, Fixed::RELEASED.scale.into());
            let digits =
                |row| Some(Fixed::RELEASED.floor(&values.get(row)?.rounded(scale, Rounding::Nearest)));
            Arc::new((0..array.len()).map(digits).collect::<Decimal256Array>().with_data_type(released))
        }
        _ => return Ok(None),
    }))
}

/// A column in the variable-length form if it has the decimal of earlier releases, and otherwise as it is.
pub(crate) fn upgraded(array: ArrayRef) -> Result<ArrayRef> {
    match replaced(array.data_type(), &Fixed::RELEASED.arrow_type(), DataType::LargeBinary) {
        Some(ty) => Ok(converted(&array, &ty)?.unwrap_or(array)),
        None => Ok(array),
    }
}

fn retyped(field: &Field, array: &ArrayRef) -> FieldRef {
    Arc::new(field.clone().with_data_type(array.data_type().clone()))
}

/// Rows as the log and checkpoints store them.
pub(crate) fn with_companions(batch: &RecordBatch) -> Result<Cow<'_, RecordBatch>> {
    if batch.columns().iter().all(|column| released_type(column.data_type()).is_none()) {
        return Ok(Cow::Borrowed(batch));
    }
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        let released = released_type(column.data_type()).map(|ty| converted(column, &ty)).transpose()?;
        let Some(released) = released.flatten() else {
            fields.push(field.clone());
            columns.push(column.clone());
            continue;
        };
        // The row format of earlier releases has no `LargeBinary`.
        let exact =
            if column.data_type().is_nested() { column.clone() } else { cast(column, &DataType::Binary)? };
        let id = [(FIELD_ID_KEY.to_owned(), COMPANION.to_string())];
        let companion = Field::new("", exact.data_type().clone(), true).with_metadata(id.into());
        fields.extend([retyped(field, &released), Arc::new(companion)]);
        columns.extend([released, exact]);
    }
    batch_of(Arc::new(Schema::new(fields)), columns, batch.num_rows()).map(Cow::Owned)
}

/// Undoes [`with_companions`].
pub(crate) fn without_companions(batch: RecordBatch) -> Result<RecordBatch> {
    let stored = batch.schema_ref().fields();
    let follows_decimal = |pair: &[FieldRef]| {
        matches!(pair[0].data_type(), DataType::Decimal256(..) | DataType::List(_))
            && column_id(&pair[1]) == Some(COMPANION)
    };
    if !stored.windows(2).any(follows_decimal) {
        return Ok(batch);
    }
    let (mut fields, mut columns) = (Vec::<FieldRef>::new(), Vec::new());
    for (field, column) in stored.iter().zip(batch.columns()) {
        match fields.last_mut().zip(columns.last_mut()) {
            Some((own, values)) if column_id(field) == Some(COMPANION) => {
                let is_list = column.data_type().is_nested();
                *values = if is_list { column.clone() } else { cast(column, &DataType::LargeBinary)? };
                *own = retyped(own, values);
            }
            _ => {
                fields.push(field.clone());
                columns.push(column.clone());
            }
        }
    }
    batch_of(Arc::new(Schema::new(fields)), columns, batch.num_rows())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
pub(crate) mod tests {
    use super::*;
    use crate::testing::column;
    use crate::{RowBatch, ShardWrite};
    use quiver_base::RowId;

    /// Numerics in the variable-length form.
    pub(crate) fn numerics(texts: &[&str]) -> ArrayRef {
        let value = |row: usize| texts[row].parse().map(Some);
        NumericBuilder::collect(&SqlType::Numeric(None), texts.len(), value).unwrap()
    }

    #[test]
    fn the_log_has_the_exact_values_and_the_decimals_of_earlier_releases() {
        let values = numerics(&["12.50", "-0.000000000000000000015", "NaN"]);
        let schema = Schema::new(vec![column(ColumnId(1), "n", &SqlType::Numeric(None)).field]);
        let batch = RecordBatch::try_new(Arc::new(schema), vec![values.clone()]).unwrap();
        let released = with_companions(&batch).unwrap().column(0).clone();
        assert_eq!(&upgraded(released).unwrap(), &numerics(&["12.5", "-0.00000000000000000002", "NaN"]));

        let rows = RowBatch { batch, row_ids: vec![RowId(1), RowId(2), RowId(3)] };
        let bytes = ShardWrite { inserts: vec![Arc::new(rows)], deletes: Vec::new() }.encode().unwrap();
        assert!(bytes.starts_with(b"QVSR"));
        assert_eq!(ShardWrite::decode(&bytes).unwrap().inserts[0].batch.columns(), [values]);
    }
}
