//! The functions and operators that edit values of type tsvector and take them apart.

use super::rows::{self, Argument, Lists, array_of, set_of};
use crate::{Args, Function};
use arrow::array::{Array, ArrayBuilder, ArrayRef, Int16Builder, Int32Array, ListBuilder, StringBuilder};
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_text::{Vector, Weight};
use std::sync::Arc;

pub(super) fn functions() -> Vec<Function> {
    let function =
        |name, ty, body: fn(&Args<'_>) -> Result<ArrayRef>| Function::new(name, Immutable, ty, body);
    let entry = [
        ("lexeme", SqlType::Text),
        ("positions", array_of(SqlType::Int2)),
        ("weights", array_of(SqlType::Text)),
    ];
    vec![
        function("tsvector_length", SqlType::Int4, |args| {
            let vectors = Argument::carriers(args, 0)?;
            rows::values::<Int32Array, _>(args, |row| Ok(vectors.vector(row).len() as i32))
        }),
        function("tsvector_cmp", SqlType::Int4, |args| {
            let (left, right) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
            rows::values::<Int32Array, _>(args, |row| Ok(left.bytes(row).cmp(right.bytes(row)) as i32))
        }),
        function("tsvector_concat", SqlType::Tsvector, |args| {
            let (left, right) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
            rows::carriers(args, |row, out| left.vector(row).concat(right.vector(row), out))
        })
        .operator("||"),
        function("strip", SqlType::Tsvector, |args| {
            let vectors = Argument::carriers(args, 0)?;
            rows::carriers(args, |row, out| vectors.vector(row).strip(out))
        }),
        function("tsvectorsend", SqlType::Bytea, |args| {
            let vectors = Argument::carriers(args, 0)?;
            rows::carriers(args, |row, out| {
                vectors.vector(row).send(out);
                Ok(())
            })
        }),
        function("setweight", SqlType::Tsvector, set_weight),
        function("ts_delete", SqlType::Tsvector, delete),
        function("ts_filter", SqlType::Tsvector, filter),
        function("array_to_tsvector", SqlType::Tsvector, from_array),
        function("tsvector_to_array", array_of(SqlType::Text), to_array),
        function("tsvector_entries_list", set_of(&entry), entries),
    ]
}

fn weight(letter: &str) -> Option<Weight> {
    letter.bytes().next().and_then(Weight::from_letter)
}

fn set_weight(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, letters) = (Argument::carriers(args, 0)?, Argument::texts(args, 1)?);
    let lexemes = (args.count() > 2).then(|| Argument::items(args, 2));
    rows::carriers(args, |row, out| {
        let letter = letters.text(row);
        let weight = weight(letter).ok_or_else(|| {
            Error::internal(format!("unrecognized weight: {}", letter.bytes().next().unwrap_or(0)))
        })?;
        let only = lexemes.as_ref().map(|all| all.strings(row)).transpose()?;
        let only: Option<Vec<&str>> = only.as_ref().map(|only| only.iter().flatten().collect());
        vectors.vector(row).set_weight(weight, only.as_deref(), out)
    })
}

fn delete(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, lexemes) = (Argument::carriers(args, 0)?, Argument::items(args, 1));
    rows::carriers(args, |row, out| {
        vectors.vector(row).delete(&lexemes.strings(row)?.iter().flatten().collect::<Vec<_>>(), out)
    })
}

fn filter(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, letters) = (Argument::carriers(args, 0)?, Argument::items(args, 1));
    let read = |letter: Option<&str>| {
        let letter = letter.ok_or_else(|| has_nulls("weight"))?;
        weight(letter).ok_or_else(|| {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized weight: \"{letter}\""))
        })
    };
    rows::carriers(args, |row, out| {
        vectors.vector(row).filter(&letters.strings(row)?.iter().map(read).collect::<Result<Vec<_>>>()?, out)
    })
}

fn has_nulls(item: &str) -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{item} array may not contain nulls"))
}

fn from_array(args: &Args<'_>) -> Result<ArrayRef> {
    let arrays = Argument::items(args, 0);
    rows::carriers(args, |row, out| match arrays.strings(row)? {
        lexemes if lexemes.null_count() > 0 => Err(has_nulls("lexeme")),
        lexemes => Vector::from_lexemes(lexemes.iter().flatten(), out),
    })
}

fn to_array(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, mut lexemes) = (Argument::carriers(args, 0)?, StringBuilder::new());
    let lists = Lists::new(args, |row| {
        vectors.vector(row).entries().for_each(|entry| lexemes.append_value(entry.lexeme()));
        Ok(lexemes.len())
    })?;
    lists.of(Arc::new(lexemes.finish()))
}

/// The rows of `unnest(tsvector)`.
fn entries(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, mut lexemes) = (Argument::carriers(args, 0)?, StringBuilder::new());
    let (mut numbers, mut weights) =
        (ListBuilder::new(Int16Builder::new()), ListBuilder::new(StringBuilder::new()));
    let lists = Lists::new(args, |row| {
        for entry in vectors.vector(row).entries() {
            lexemes.append_value(entry.lexeme());
            for position in entry.positions() {
                numbers.values().append_value(position.number().cast_signed());
                weights.values().append_value(position.weight().letter().encode_utf8(&mut [0; 4]));
            }
            let has_positions = entry.positions().len() > 0;
            numbers.append(has_positions);
            weights.append(has_positions);
        }
        Ok(lexemes.len())
    })?;
    lists.of_records(vec![Arc::new(lexemes.finish()), Arc::new(numbers.finish()), Arc::new(weights.finish())])
}
