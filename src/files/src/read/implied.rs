//! The columns that a file has without storing them: those in the names of its directories, and a pandas index in its metadata.

use crate::errors::malformed;
use crate::file_types::untyped_field;
use arrow::array::{ArrayRef, Int64Array, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use quiver_base::Result;
use std::sync::Arc;

/// The value by which Hive, Spark and pyarrow name the directory of NULL.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

pub(super) struct Implied {
    pub(super) field: Field,
    values: Values,
}

enum Values {
    Constant(Option<String>),
    Counted { start: i64, step: i64, rows: u64 },
}

impl Implied {
    /// The implied columns of a file. A stored column takes precedence over one of the same name.
    pub(super) fn of(path: &str, stored: &Schema, rows: Option<u64>) -> Vec<Implied> {
        let mut found: Vec<Implied> = range_index(stored, rows).into_iter().collect();
        let directories = path.rsplit_once('/').map_or("", |(directories, _)| directories);
        for (name, value) in directories.split('/').filter_map(|directory| directory.split_once('=')) {
            let (name, value) = (decoded(name), (value != NULL_PARTITION).then(|| decoded(value)));
            found.retain(|outer| *outer.field.name() != name);
            found.push(Implied { field: untyped_field(&name), values: Values::Constant(value) });
        }
        let is_stored = |name: &str| stored.fields().iter().any(|it| it.name().eq_ignore_ascii_case(name));
        found.retain(|it| !it.field.name().is_empty() && !is_stored(it.field.name()));
        found
    }

    /// The values of `count` rows that follow `before` others.
    pub(super) fn values(&self, before: u64, count: usize) -> ArrayRef {
        match &self.values {
            Values::Constant(value) => {
                Arc::new(std::iter::repeat_n(value.as_deref(), count).collect::<StringArray>())
            }
            Values::Counted { start, step, .. } => {
                let value = |row: u64| start.wrapping_add(step.wrapping_mul(row.cast_signed()));
                Arc::new(Int64Array::from_iter_values((before..before + count as u64).map(value)))
            }
        }
    }

    /// Fails if the column was meant for another number of rows than the file has turned out to have.
    pub(super) fn check_end(&self, read: u64) -> Result<()> {
        match self.values {
            Values::Counted { rows, .. } if rows != read => {
                let name = self.field.name();
                Err(malformed(format!("the pandas index \"{name}\" has {rows} values for {read} rows"))
                    .with_hint(format!("Leave it out with --ignore {name}.")))
            }
            _ => Ok(()),
        }
    }
}

/// A named `RangeIndex`. Like pandas, this ignores one of the wrong length, which a slice of a table has inherited.
fn range_index(stored: &Schema, stored_rows: Option<u64>) -> Option<Implied> {
    let pandas: serde_json::Value = serde_json::from_str(stored.metadata().get("pandas")?).ok()?;
    let index = pandas.get("index_columns")?.as_array()?.iter().find(|it| it["kind"] == "range")?;
    let (start, stop, step) = (index["start"].as_i64()?, index["stop"].as_i64()?, index["step"].as_i64()?);
    let rows = match (stop > start) == (step > 0) && step != 0 {
        true => stop.abs_diff(start).div_ceil(step.unsigned_abs()),
        false => 0,
    };
    let field = Field::new(index["name"].as_str()?, DataType::Int64, true);
    let values = Values::Counted { start, step, rows };
    stored_rows.is_none_or(|stored| stored == rows).then_some(Implied { field, values })
}

/// Decodes the `%XX` by which writers escape a name. Text that is not valid after decoding was not escaped.
fn decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, tail @ ..] = rest {
        let digit = |at: usize| char::from(*tail.get(at)?).to_digit(16);
        match digit(0).zip(digit(1)).filter(|_| *first == b'%') {
            Some((high, low)) => {
                bytes.push((high * 16 + low) as u8);
                rest = &tail[2..];
            }
            None => {
                bytes.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8(bytes).unwrap_or_else(|_| text.to_owned())
}
