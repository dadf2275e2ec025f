//! Replaces a part of a value, as in `SET a[1] = …`, `SET a[1:2] = …`, `SET c.field = …` and `SET js['key'] = …`.

use crate::json::edit::position;
use crate::{Args, Function, relabelled};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, ListArray, StringArray, StructArray, new_null_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{Float64Type, Int32Type};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Hstore, Result, SqlState, SqlType, check_interrupts};
use quiver_types::decode::Json;
use quiver_types::from_datafusion;
use quiver_types::geometry::{Figure, Point};
use std::sync::Arc;

/// The most memory that one call may fill with the NULLs between the ends of arrays and their new items.
const PADDING_BYTES_MAX: usize = 256 << 20;

/// A step from a value to one of its parts. Subscripts are given as positions among the arguments of the call.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The field at a position of a row.
    Field(usize),
    /// An item of an array.
    Item(usize),
    /// A slice of an array, whose bounds may be omitted. No step follows it.
    Slice(Option<usize>, Option<usize>),
    /// A part of a jsonb document, by this argument and all later ones. No step follows it.
    Path(usize),
    /// The value of a key in an hstore. No step follows it.
    Key(usize),
    /// A coordinate of a point. No step follows it.
    Coordinate(usize),
}

/// The function of an old value, a new part and subscripts that returns the changed value.
pub fn assign_part(ty: SqlType, steps: Vec<Step>) -> Function {
    // Functions with the same name compare equal, so the name includes the steps.
    let path = steps.iter().map(|step| match step {
        Step::Field(at) => format!(".{at}"),
        Step::Slice(lower, upper) => format!("[{}:{}]", lower.map_or("", |_| "i"), upper.map_or("", |_| "j")),
        Step::Item(_) | Step::Path(_) | Step::Key(_) | Step::Coordinate(_) => "[i]".to_owned(),
    });
    Function::new(
        &format!("assign {ty}{}", path.collect::<String>()),
        Volatility::Immutable,
        ty,
        move |args| {
            let mut assignment = Assignment { args, row: 0, padding_bytes: 0 };
            let mut rows = vec![args.array(0).slice(0, 0)];
            for row in 0..args.rows() {
                check_interrupts()?;
                assignment.row = row;
                rows.push(assignment.changed(&args.array(0).slice(row, 1), &steps)?);
            }
            Ok(concat(&rows.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
        },
    )
}

struct Assignment<'a> {
    args: &'a Args<'a>,
    row: usize,
    padding_bytes: usize,
}

impl Assignment<'_> {
    /// `old` and the result have one row, and the same type.
    fn changed(&mut self, old: &ArrayRef, steps: &[Step]) -> Result<ArrayRef> {
        let new = match steps {
            [] => self.args.array(1).slice(self.row, 1),
            [Step::Field(at), rest @ ..] => {
                let known = if old.is_null(0) { new_null_array(old.data_type(), 1) } else { old.clone() };
                let (fields, mut values, _) = known.as_struct().clone().into_parts();
                values[*at] = self.changed(&values[*at], rest)?;
                Arc::new(StructArray::try_new(fields, values, None)?)
            }
            [Step::Item(subscript), rest @ ..] => {
                let items = items_of(old);
                let at = offset(self.subscript(*subscript)?, &items)?;
                let item =
                    if at < items.len() { items.slice(at, 1) } else { new_null_array(items.data_type(), 1) };
                let item = self.changed(&item, rest)?;
                self.spliced(old, at, &item)?
            }
            [Step::Slice(lower, upper), ..] => self.with_slice(old, *lower, *upper)?,
            [Step::Path(first), ..] => self.with_path(old, *first)?,
            [Step::Key(key), ..] => self.with_key(old, *key)?,
            [Step::Coordinate(at), ..] => self.with_coordinate(old, self.subscript(*at)?)?,
        };
        relabelled(new, old.data_type()).map_err(from_datafusion)
    }

    fn subscript(&self, argument: usize) -> Result<i64> {
        let values = self.args.array(argument).as_primitive::<Int32Type>();
        values
            .is_valid(self.row)
            .then(|| values.value(self.row).into())
            .ok_or_else(|| null_subscript("array"))
    }

    fn with_slice(&mut self, old: &ArrayRef, lower: Option<usize>, upper: Option<usize>) -> Result<ArrayRef> {
        let invalid = |message: &str| Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        let (items, source) = (items_of(old), self.changed(old, &[])?);
        let first = lower.map_or(Ok(1), |it| self.subscript(it))?;
        let last = upper.map_or(Ok(i64::try_from(items.len()).unwrap_or(0)), |it| self.subscript(it))?;
        if source.is_null(0) {
            return self.spliced(old, 0, &items);
        }
        if items.is_empty() && lower.and(upper).is_none() {
            return invalid("array slice subscript must provide both boundaries");
        }
        let source = items_of(&source);
        match usize::try_from(last - first) {
            Err(_) => invalid("upper bound cannot be less than lower bound"),
            Ok(distance) if distance >= source.len() => invalid("source array too small"),
            Ok(distance) => self.spliced(old, offset(first, &items)?, &source.slice(0, distance + 1)),
        }
    }

    /// The array with other items from an offset on.
    fn spliced(&mut self, old: &ArrayRef, at: usize, new: &ArrayRef) -> Result<ArrayRef> {
        let items = items_of(old);
        let (start, end) = (at.min(items.len()), (at + new.len()).min(items.len()));
        self.pad(at - start, new_null_array(items.data_type(), 1).get_buffer_memory_size())?;
        let padding = new_null_array(items.data_type(), at - start);
        let all = concat(&[&items.slice(0, start), &padding, new, &items.slice(end, items.len() - end)])?;
        let (field, ..) = old.as_list::<i32>().clone().into_parts();
        Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths([all.len()]), all, None)?))
    }

    fn pad(&mut self, items: usize, item_bytes: usize) -> Result<()> {
        self.padding_bytes = self.padding_bytes.saturating_add(items.saturating_mul(item_bytes));
        if self.padding_bytes > PADDING_BYTES_MAX {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "array size exceeds the maximum allowed",
            ));
        }
        Ok(())
    }

    fn with_coordinate(&self, old: &ArrayRef, at: i64) -> Result<ArrayRef> {
        let values = self.args.array(1).as_primitive::<Float64Type>();
        if old.is_null(0) || values.is_null(self.row) {
            return Ok(old.clone());
        }
        let mut point = Point::decode(old.as_binary::<i32>().value(0))?;
        match at {
            0 => point.x = values.value(self.row),
            1 => point.y = values.value(self.row),
            _ => return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range")),
        }
        Ok(Arc::new(BinaryArray::from_iter_values([point.encode()])))
    }

    fn with_key(&self, old: &ArrayRef, key: usize) -> Result<ArrayRef> {
        let key = text_at(self.args.array(key), self.row)?.ok_or_else(|| null_subscript("hstore"))?;
        let value = text_at(self.args.array(1), self.row)?;
        let old = old.is_valid(0).then(|| Hstore::decode(old.as_binary::<i32>().value(0))).transpose()?;
        let pairs =
            std::iter::once((key.as_str(), value.as_deref())).chain(old.iter().flat_map(Hstore::pairs));
        Ok(Arc::new(BinaryArray::from_iter_values([pairs.collect::<Hstore>().encode()])))
    }

    fn with_path(&mut self, old: &ArrayRef, first: usize) -> Result<ArrayRef> {
        let (args, row) = (self.args, self.row);
        let container = |is_array| Json::parse(if is_array { "[]" } else { "{}" });
        let mut document = match text_at(old, 0)? {
            Some(text) => Json::parse(&text)?,
            None => container(*args.ty(first) == SqlType::Int4)?,
        };
        let (mut part, mut is_new) = (&mut document, false);
        for (depth, argument) in (1..).zip(first..args.count()) {
            let step = text_at(args.array(argument), row)?.ok_or_else(|| null_subscript("jsonb"))?;
            if is_new {
                *part = container(step.parse::<i32>().is_ok())?;
            }
            part = match part {
                Json::Object(members) => {
                    is_new = !members.contains_key(&step);
                    members.entry(step).or_insert(Json::Null)
                }
                Json::Array(items) => {
                    let at = position(&step, items.len(), depth)?;
                    let at = usize::try_from(if is_new { at.max(0) } else { at }).map_err(|_| {
                        let message = format!("path element at position {depth} is out of range: {step}");
                        Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                    })?;
                    is_new = at >= items.len();
                    if is_new {
                        self.pad(at - items.len(), size_of::<Json>())?;
                        items.resize(at + 1, Json::Null);
                    }
                    &mut items[at]
                }
                _ => {
                    return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "cannot replace existing key")
                        .with_detail(
                            "The path assumes key is a composite object, but it is a scalar value.",
                        ));
                }
            };
        }
        *part = text_at(args.array(1), row)?.map_or(Ok(Json::Null), |text| Json::parse(&text))?;
        Ok(Arc::new(StringArray::from(vec![document.written()])))
    }
}

fn text_at(values: &ArrayRef, row: usize) -> Result<Option<String>> {
    let text = arrow::compute::cast(&values.slice(row, 1), &SqlType::Text.arrow_type())?;
    Ok(text.is_valid(0).then(|| text.as_string::<i32>().value(0).to_owned()))
}

/// The items of a single array. NULL has none.
fn items_of(array: &ArrayRef) -> ArrayRef {
    let items = array.as_list::<i32>().value(0);
    if array.is_null(0) { items.slice(0, 0) } else { items }
}

/// The offset of a subscript. In PostgreSQL, the first subscript assigned in an empty array becomes its lower bound.
fn offset(subscript: i64, items: &ArrayRef) -> Result<usize> {
    let at = usize::try_from(subscript - 1).ok().filter(|at| *at == 0 || !items.is_empty());
    at.ok_or_else(|| Error::unsupported("an array whose first subscript is not 1"))
}

pub(super) fn null_subscript(kind: &str) -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{kind} subscript in assignment must not be null"))
}
