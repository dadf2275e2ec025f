//! Writes values of any Arrow type as JSON, which is the way from structs, maps and nested lists to SQL types.

use crate::arrays::strict_cast;
use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::datatypes::{DataType, Field, FieldRef, Float32Type, Float64Type};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder};
use quiver_base::{Error, Result, SqlState};
use std::sync::Arc;

pub(crate) fn to_json(array: &ArrayRef) -> Result<ArrayRef> {
    let field = with_text_keys(&Arc::new(Field::new("", array.data_type().clone(), true)));
    let array = strict_cast(array, field.data_type())?;
    let options = EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(Floats));
    let mut encoder = make_encoder(&field, array.as_ref(), &options)
        .map_err(|cause| Error::new(SqlState::FEATURE_NOT_SUPPORTED, cause.to_string()))?;
    let text = |row: usize| {
        let mut bytes = Vec::new();
        (!encoder.is_null(row)).then(|| {
            encoder.encode(row, &mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        })
    };
    Ok(Arc::new((0..array.len()).map(text).collect::<StringArray>()))
}

/// The keys of JSON are strings.
fn with_text_keys(field: &FieldRef) -> FieldRef {
    let retyped = |field: &FieldRef, ty: DataType| Arc::new(field.as_ref().clone().with_data_type(ty));
    let ty = match field.data_type() {
        DataType::List(item) => DataType::List(with_text_keys(item)),
        DataType::LargeList(item) => DataType::LargeList(with_text_keys(item)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(with_text_keys(item), *size),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(with_text_keys).collect()),
        DataType::Map(entries, is_sorted) => match entries.data_type() {
            DataType::Struct(pair) if pair.len() == 2 => {
                let pair = vec![retyped(&pair[0], DataType::Utf8), with_text_keys(&pair[1])];
                DataType::Map(retyped(entries, DataType::Struct(pair.into())), *is_sorted)
            }
            _ => return field.clone(),
        },
        _ => return field.clone(),
    };
    retyped(field, ty)
}

/// Writes NaN and the infinities as strings, as PostgreSQL's `to_json` does. The library would write `null`.
#[derive(Debug)]
struct Floats;

impl EncoderFactory for Floats {
    fn make_default_encoder<'a>(
        &self,
        _: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        if !array.data_type().is_floating() {
            return Ok(None);
        }
        let doubles = arrow::compute::cast(array, &DataType::Float64)?;
        if doubles.as_primitive::<Float64Type>().values().iter().all(|value| value.is_finite()) {
            return Ok(None);
        }
        let singles = (*array.data_type() != DataType::Float64)
            .then(|| arrow::compute::cast(array, &DataType::Float32));
        let encoder = FloatEncoder { doubles, singles: singles.transpose()? };
        Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())))
    }
}

struct FloatEncoder {
    doubles: ArrayRef,
    /// A narrower float is written with its own shortest digits.
    singles: Option<ArrayRef>,
}

impl Encoder for FloatEncoder {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let text = match (self.doubles.as_primitive::<Float64Type>().value(row), &self.singles) {
            (value, _) if value.is_nan() => "\"NaN\"".to_owned(),
            (f64::INFINITY, _) => "\"Infinity\"".to_owned(),
            (f64::NEG_INFINITY, _) => "\"-Infinity\"".to_owned(),
            (_, Some(singles)) => format!("{:?}", singles.as_primitive::<Float32Type>().value(row)),
            (value, None) => format!("{value:?}"),
        };
        out.extend_from_slice(text.as_bytes());
    }
}
