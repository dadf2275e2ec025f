//! The contents of PL/pgSQL's variables. Values of simple types are kept in the form that the scalar evaluator reads.

use super::items::Items;
use super::value::Value;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int16Array, Int32Array, Int64Array, StringArray,
};
use parking_lot::Mutex;
use quiver_backends::functions::RandomNumbers;
use quiver_base::numeric::{Numeric, NumericBuilder};
use quiver_base::{SqlType, array_bytes};
use quiver_exec::scalar::{Input, Inputs, Kind, Native, Scalar};
use std::sync::{Arc, LazyLock};

/// The content of a variable.
#[derive(Clone, Debug)]
pub(super) enum Cell {
    /// A `record` before its first assignment.
    Unassigned,
    Array(Value),
    /// A value within the range of its kind.
    Native(Kind, Scalar),
    /// A number within the range of its type.
    Numeric(Arc<SqlType>, Numeric),
    Text(String),
    /// An array that is being changed item by item.
    Items(Box<Items>),
}

impl Cell {
    /// The value of an expression as the content of a variable of some kind, unless it takes DataFusion to compute it.
    #[inline]
    pub(super) fn computed(expr: &Native, inputs: &Cells<'_>, to: Kind) -> Option<Cell> {
        Some(match to {
            Kind::Text => Cell::Text(expr.text(inputs)?.into_owned()),
            Kind::Numeric(None) => Cell::Numeric(type_of(to).clone(), expr.number(inputs)?),
            Kind::Numeric(modifier @ Some((precision, scale))) => Cell::Numeric(
                Arc::new(SqlType::Numeric(modifier)),
                expr.number(inputs)?.constrained(precision, scale).ok()?,
            ),
            _ => Cell::Native(to, expr.evaluate(inputs)?.cast(to)?),
        })
    }

    pub(super) fn ty(&self) -> Option<&Arc<SqlType>> {
        match self {
            Cell::Unassigned => None,
            Cell::Array(value) => Some(&value.ty),
            Cell::Native(kind, _) => Some(type_of(*kind)),
            Cell::Numeric(ty, _) => Some(ty),
            Cell::Text(_) => Some(type_of(Kind::Text)),
            Cell::Items(items) => Some(&items.ty),
        }
    }

    /// The value as the scalar evaluator reads it. An array that is being changed is read only by its items.
    pub(super) fn input(&self) -> Option<Input<'_>> {
        Some(match self {
            Cell::Unassigned | Cell::Items(_) => return None,
            Cell::Array(value) => Input::Array(&value.ty, &value.array),
            Cell::Native(kind, value) => Input::Scalar(*kind, *value),
            Cell::Numeric(_, number) => Input::Number(number),
            Cell::Text(text) => Input::Text(text),
        })
    }

    /// The memory of an item of an array.
    pub(super) fn bytes(&self) -> usize {
        /// What an Arrow array needs besides its values.
        const ARRAY_BYTES: usize = 256;
        size_of::<Cell>()
            + match self {
                Cell::Array(value) => ARRAY_BYTES + array_bytes(&value.array),
                Cell::Text(text) => text.len(),
                _ => 0,
            }
    }

    /// Cells as one array, if they are all native values of a common kind and none is NULL.
    pub(super) fn natives<'c>(kind: Kind, cells: impl Iterator<Item = &'c Cell>) -> Option<ArrayRef> {
        let scalar = |cell: &Cell| if let Cell::Native(_, it) = cell { Some(*it) } else { None };
        let integer = |cell| if let Scalar::Int(it) = scalar(cell)? { Some(it) } else { None };
        let float = |cell| if let Scalar::Float(it) = scalar(cell)? { Some(it) } else { None };
        let text = |cell: &'c Cell| if let Cell::Text(it) = cell { Some(it.as_str()) } else { None };
        Some(match kind {
            Kind::Int4 => {
                let values = cells.map(|it| integer(it)?.try_into().ok());
                Arc::new(Int32Array::from(values.collect::<Option<Vec<i32>>>()?))
            }
            Kind::Int8 => Arc::new(Int64Array::from(cells.map(integer).collect::<Option<Vec<_>>>()?)),
            Kind::Float8 => Arc::new(Float64Array::from(cells.map(float).collect::<Option<Vec<_>>>()?)),
            Kind::Text => Arc::new(StringArray::from(cells.map(text).collect::<Option<Vec<_>>>()?)),
            _ => return None,
        })
    }

    pub(super) fn value(&self) -> Option<Value> {
        let (kind, scalar) = match self {
            Cell::Unassigned => return None,
            Cell::Array(value) => return Some(value.clone()),
            Cell::Items(items) => return items.value().cloned(),
            Cell::Native(kind, scalar) => (*kind, *scalar),
            Cell::Text(text) => return Some(Value::text(Some(text))),
            Cell::Numeric(ty, number) => {
                let mut array = NumericBuilder::new(ty, 1);
                array.push(number).ok()?;
                return Some(Value { ty: ty.clone(), array: array.finish() });
            }
        };
        let array: ArrayRef = match (scalar, kind) {
            (Scalar::Null, _) => return Some(Value::null(type_of(kind))),
            (Scalar::Bool(it), _) => Arc::new(BooleanArray::from(vec![it])),
            (Scalar::Int(it), Kind::Int2) => Arc::new(Int16Array::from_value(it as i16, 1)),
            (Scalar::Int(it), Kind::Int4) => Arc::new(Int32Array::from_value(it as i32, 1)),
            (Scalar::Int(it), _) => Arc::new(Int64Array::from_value(it, 1)),
            (Scalar::Float(it), _) => Arc::new(Float64Array::from_value(it, 1)),
        };
        Some(Value { ty: type_of(kind).clone(), array })
    }
}

/// The variables of a call, by their slots.
pub(super) struct Cells<'a> {
    pub values: &'a [Cell],
    /// The session's numbers. An attempt to run calls in lockstep has none, because it must have no effects.
    pub random: Option<&'a RandomNumbers>,
    /// The numbers that the current statement has drawn.
    pub drawn: &'a Mutex<Vec<f64>>,
}

impl Inputs for Cells<'_> {
    fn get(&self, slot: usize) -> Option<Input<'_>> {
        self.values[slot].input()
    }

    fn scalar(&self, slot: usize, kind: Kind) -> Option<Scalar> {
        match self.values[slot] {
            Cell::Native(own, value) if own == kind => Some(value),
            _ => None,
        }
    }

    fn length(&self, slot: usize) -> Option<usize> {
        match &self.values[slot] {
            Cell::Items(items) => Some(items.len()),
            Cell::Array(Value { ty, array }) if matches!(&**ty, SqlType::Array(item) if !item.is_array()) => {
                array.as_list_opt::<i32>().filter(|it| it.is_valid(0)).map(|it| it.value_length(0) as usize)
            }
            _ => None,
        }
    }

    fn item(&self, slot: usize, at: usize) -> Option<Input<'_>> {
        match &self.values[slot] {
            Cell::Items(items) => items.get(at),
            Cell::Array(Value { ty, array }) if let SqlType::Array(item) = &**ty => {
                let list = array.as_list_opt::<i32>()?;
                Some(Input::Item(item, list.values(), list.value_offsets()[0] as usize + at))
            }
            _ => None,
        }
    }

    fn random(&self) -> Option<f64> {
        let fraction = self.random?.fraction();
        self.drawn.lock().push(fraction);
        Some(fraction)
    }
}

/// The type of a kind, without its modifier.
fn type_of(kind: Kind) -> &'static Arc<SqlType> {
    use SqlType::{Bool, Float8, Int2, Int4, Int8, Numeric, Text};
    static TYPES: LazyLock<[Arc<SqlType>; 7]> =
        LazyLock::new(|| [Bool, Int2, Int4, Int8, Float8, Numeric(None), Text].map(Arc::new));
    &TYPES[match kind {
        Kind::Bool => 0,
        Kind::Int2 => 1,
        Kind::Int4 => 2,
        Kind::Int8 => 3,
        Kind::Float8 => 4,
        Kind::Numeric(_) => 5,
        Kind::Text => 6,
    }]
}
