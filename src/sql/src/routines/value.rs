//! The values that the interpreter works with, and the casts of PL/pgSQL's assignments.

use arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatch, StringArray, StructArray, UInt32Array, new_null_array,
};
use arrow::buffer::NullBuffer;
use arrow::compute::{is_null, nullif, take};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use quiver_analyzer::bind::{can_assign, cast_style};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ArrayPicks, Error, MultiArrays, Result, SqlState, SqlType, array_bytes};
use quiver_catalog::{CastUse, UserCast};
use quiver_types::{CastContext, cast_array, from_datafusion, is_text, only_value, to_text_array};
use std::sync::Arc;

/// Values of one type. A variable holds exactly one, unless many calls run together.
#[derive(Clone, Debug)]
pub(super) struct Value {
    pub ty: Arc<SqlType>,
    pub array: ArrayRef,
}

/// Whether PostgreSQL would call a function for an assignment that otherwise converts through text.
fn has_cast_function(ctx: &StatementContext<'_>, from: &SqlType, to: &SqlType) -> bool {
    let types = [from, to].map(|ty| quiver_types::oids::told_oid(ty.leaf()));
    let applies =
        |it: &UserCast| it.types == types && it.context <= CastUse::Assignment && it.function.is_some();
    ctx.txn.database().casts().any(|(_, it)| applies(it))
}

pub(super) fn mismatch(message: impl Into<String>) -> Error {
    Error::new(SqlState::DATATYPE_MISMATCH, message)
}

/// The fields of a record type. Any other type has none.
pub(super) fn fields_of(ty: &SqlType) -> &[(String, SqlType)] {
    match ty {
        SqlType::Record(row) => &row.fields,
        _ => &[],
    }
}

impl Value {
    pub(super) fn new(ty: SqlType, array: ArrayRef) -> Value {
        Value { ty: Arc::new(ty), array }
    }

    pub(super) fn null(ty: &Arc<SqlType>) -> Value {
        Value { ty: ty.clone(), array: new_null_array(&ty.arrow_type(), 1) }
    }

    pub(super) fn text(text: Option<&str>) -> Value {
        Value::new(SqlType::Text, Arc::new(StringArray::from(vec![text])))
    }

    /// Records from the values of their fields.
    pub(super) fn records(
        ty: &Arc<SqlType>,
        columns: Vec<ArrayRef>,
        nulls: Option<NullBuffer>,
        rows: usize,
    ) -> Result<Value> {
        let DataType::Struct(fields) = ty.arrow_type() else {
            return Err(Error::internal(format!("{ty} is not a record type")));
        };
        Ok(Value {
            ty: ty.clone(),
            array: Arc::new(StructArray::try_new_with_length(fields, columns, nulls, rows)?),
        })
    }

    /// The record that a target receives if there is no row. Its fields are NULL, but it is not.
    pub(super) fn without_row(ty: &Arc<SqlType>) -> Result<Value> {
        Value::records(ty, Value::null(ty).array.as_struct().columns().to_vec(), None, 1)
    }

    pub(super) fn of_batch(ty: &Arc<SqlType>, rows: &RecordBatch) -> Result<Value> {
        Value::records(
            ty,
            rows.columns().iter().take(fields_of(ty).len()).cloned().collect(),
            None,
            rows.num_rows(),
        )
    }

    /// Whether all values are NULL.
    pub(super) fn is_null(&self) -> bool {
        self.array.logical_null_count() == self.array.len()
    }

    pub(super) fn is_record(&self) -> bool {
        matches!(*self.ty, SqlType::Record(_))
    }

    pub(super) fn row(&self, at: usize) -> Value {
        Value { ty: self.ty.clone(), array: self.array.slice(at, 1) }
    }

    pub(super) fn each(self) -> impl Iterator<Item = Value> {
        (0..self.array.len()).map(move |at| self.row(at))
    }

    /// The field of a record at a position. A record with fewer fields gives NULL.
    pub(super) fn field(&self, at: usize) -> Result<Value> {
        let Some((_, ty)) = fields_of(&self.ty).get(at) else {
            return Ok(Value::new(SqlType::Text, new_null_array(&DataType::Utf8, self.array.len())));
        };
        let column = self.array.as_struct().column(at);
        Ok(Value::new(
            ty.clone(),
            if self.array.null_count() == 0 {
                column.clone()
            } else {
                nullif(column, &is_null(&self.array)?)?
            },
        ))
    }

    /// The record with another value in one field.
    pub(super) fn with_field(&self, at: usize, value: &Value, ctx: &StatementContext<'_>) -> Result<Value> {
        let rows = self.array.len().max(value.array.len());
        let record = Value { ty: self.ty.clone(), array: repeated(&self.array, rows)? };
        let (fields, mut columns, nulls) = record.array.as_struct().clone().into_parts();
        if nulls.is_some_and(|it| it.null_count() > 0) {
            columns = (0..columns.len()).map(|at| Ok(record.field(at)?.array)).collect::<Result<_>>()?;
        }
        columns[at] = repeated(&value.cast(&fields_of(&self.ty)[at].1, ctx)?, rows)?;
        Ok(Value { ty: self.ty.clone(), array: Arc::new(StructArray::try_new(fields, columns, None)?) })
    }

    /// The items of an array of one dimension.
    pub(super) fn items(&self) -> Result<Value> {
        let SqlType::Array(item) = &*self.ty else {
            return Err(mismatch(format!("an array is required, not type {}", self.ty)));
        };
        let items = self.array.as_list::<i32>().value(0);
        Ok(Value::new(SqlType::clone(item), if self.is_null() { items.slice(0, 0) } else { items }))
    }

    /// The parts of an array that have its last `depth` dimensions, or its items if that is 0.
    pub(super) fn slices(&self, depth: usize) -> Result<Value> {
        if !self.ty.is_array() {
            return Err(mismatch(format!("FOREACH expression must yield an array, not type {}", self.ty)));
        }
        let (arrays, item) = (MultiArrays::of(&self.array, &self.ty)?, self.ty.leaf());
        let (places, all) = (arrays.places(0), arrays.dimensions(0));
        if depth == 0 {
            return Ok(Value::new(item.clone(), arrays.values().slice(places.start, places.len())));
        }
        let outer = all.len().checked_sub(depth).ok_or_else(|| {
            let message = format!("slice dimension ({depth}) is out of the valid range 0..{}", all.len());
            Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
        })?;
        let size: usize = all[outer..].iter().map(|length| *length as usize).product();
        let picks =
            |first| ArrayPicks { places: (first..first + size).collect(), dimensions: all[outer..].to_vec() };
        let slices =
            MultiArrays::gather(arrays.values(), places.step_by(size).map(|first| Ok(Some(picks(first)))))?;
        Ok(Value::new(SqlType::MultiArray(Box::new(item.clone())), slices.into_array(item)?))
    }

    /// The values as another type: by an assignment cast if there is one, and otherwise by way of their text.
    pub(super) fn cast(&self, to: &SqlType, ctx: &StatementContext<'_>) -> Result<ArrayRef> {
        let (from, rows) = (&*self.ty, self.array.len());
        match to {
            _ if std::ptr::eq(from, to) || from == to => Ok(self.array.clone()),
            _ if self.is_null() => Ok(new_null_array(&to.arrow_type(), rows)),
            SqlType::Record(row) if self.is_record() => {
                let columns =
                    row.fields.iter().enumerate().map(|(at, (_, ty))| self.field(at)?.cast(ty, ctx));
                Ok(Value::records(
                    &Arc::new(to.clone()),
                    columns.collect::<Result<_>>()?,
                    self.array.nulls().cloned(),
                    rows,
                )?
                .array)
            }
            // A composite type can be read from text, like any other.
            SqlType::Record(row) if row.oid.is_none() || !is_text(from) => {
                Err(mismatch("cannot assign non-composite value to a record variable"))
            }
            _ if (is_text(to) || !can_assign(from, to)) && has_cast_function(ctx, from, to) => Err(
                Error::unsupported("an assignment to a variable through the function of a user-defined cast")
                    .with_hint("Cast the value explicitly."),
            ),
            _ if can_assign(from, to) => {
                cast_array(&self.array, from, to, CastContext::Assignment, &cast_style(ctx))
            }
            _ => {
                let style = cast_style(ctx);
                let text: ArrayRef = Arc::new(to_text_array(&self.array, from, &style)?);
                cast_array(&text, &SqlType::Text, to, CastContext::Assignment, &style)
            }
        }
    }

    /// The value as its output function prints it.
    pub(super) fn shown(&self, ctx: &StatementContext<'_>) -> Result<Option<String>> {
        let text = to_text_array(&self.array, &self.ty, &cast_style(ctx))?;
        Ok(text
            .is_valid(0)
            .then(|| if *self.ty == SqlType::Bool { &text.value(0)[..1] } else { text.value(0) }.to_owned()))
    }
}

/// An array that has so many values already, or as many copies of its only one.
pub(super) fn repeated(array: &ArrayRef, rows: usize) -> Result<ArrayRef> {
    if array.len() == rows {
        return Ok(array.clone());
    }
    check_size(array_bytes(array) * rows)?;
    Ok(take(array, &UInt32Array::from_value(0, rows), None)?)
}

/// Fails if the values of calls that run together are too large. The calls then run one by one.
pub(super) fn check_size(bytes: usize) -> Result<()> {
    const BYTES_MAX: usize = 32 << 20;
    match bytes > BYTES_MAX {
        true => Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the values of many calls are too large")),
        false => Ok(()),
    }
}

/// A copy of a single value that no longer holds the buffers of the batch that it came from.
pub(super) fn detached(array: &ArrayRef) -> Result<ArrayRef> {
    Ok(take(array, &UInt32Array::from(vec![0]), None)?)
}

/// A single value as a parameter of a plan.
pub(super) fn scalar(array: &ArrayRef) -> Result<ScalarValue> {
    // A copy of a long array would make a loop over its items quadratic.
    let is_whole = |list: &ListArray| list.value_length(0) as usize == list.values().len();
    let is_shared = array.data_type().is_nested() && !array.as_list_opt().is_some_and(is_whole);
    if is_shared { only_value(&detached(array)?) } else { only_value(array) }.map_err(from_datafusion)
}
