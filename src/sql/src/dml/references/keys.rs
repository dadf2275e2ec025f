//! Operations on foreign key values held as arrays: type conversion, index order, formatting and lookup.

use arrow::array::{Array, ArrayRef, BooleanArray, StringArray, make_comparator, new_null_array};
use arrow::compute::kernels::cmp::distinct;
use arrow::compute::{SortOptions, concat, nullif, or};
use hashbrown::HashMap;
use quiver_base::{ColumnId, Error, Result, SqlType};
use quiver_catalog::{ForeignKey, Table};
use quiver_exec::{KeyEncoder, one_key};
use quiver_functions::in_one_form;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, CastStyle, cast_array, is_text, to_text_array};

fn column_type(table: &Table, column: ColumnId) -> Result<SqlType> {
    let found = table.columns.iter().find(|found| found.id == column);
    found.map(|column| column.ty.clone()).ok_or_else(|| Error::internal("a key over no column"))
}

/// Converts keys from one table's column types to another's. A value with no equal in the target type becomes NULL.
pub(super) fn converted(
    from: &Table,
    columns: &[ColumnId],
    keys: &[ArrayRef],
    to: &Table,
    others: &[ColumnId],
    style: &CastStyle,
) -> Result<Vec<ArrayRef>> {
    let convert = |((array, column), other): ((&ArrayRef, &ColumnId), &ColumnId)| {
        let (own, wanted) = (column_type(from, *column)?, column_type(to, *other)?);
        if own == wanted || (is_text(&own) && is_text(&wanted) && !is_padded(&own) && !is_padded(&wanted)) {
            return Ok(array.clone());
        }
        let there = cast_or_null(array, &own, &wanted, style)?;
        if is_padded(&wanted) {
            let bare = |array: &ArrayRef, ty: &SqlType| {
                let padded = cast_or_null(array, ty, &SqlType::Bpchar(None), style)?;
                cast_or_null(&padded, &SqlType::Bpchar(None), &SqlType::Text, style)
            };
            return Ok(nullif(&there, &distinct(&bare(&there, &wanted)?, &bare(array, &own)?)?)?);
        }
        let back = cast_or_null(&there, &wanted, &own, style)?;
        Ok(nullif(&there, &unequal(&in_one_form(&back, &own)?, &in_one_form(array, &own)?)?)?)
    };
    keys.iter().zip(columns).zip(others).map(convert).collect()
}

/// Which values of two arrays differ. Arrow's kernel does not compare lists and rows.
fn unequal(one: &ArrayRef, other: &ArrayRef) -> Result<BooleanArray> {
    if !one.data_type().is_nested() {
        return Ok(distinct(one, other)?);
    }
    let compare = make_comparator(one, other, SortOptions::default())?;
    Ok((0..one.len()).map(|at| Some(compare(at, at).is_ne())).collect())
}

/// Whether trailing spaces are insignificant in this type.
fn is_padded(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Bpchar(_))
}

/// A cast that gives NULL for a value that is out of the other type's range.
fn cast_or_null(array: &ArrayRef, from: &SqlType, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let cast = |array: &ArrayRef| cast_array(array, from, to, CastContext::Explicit, style);
    if let Ok(found) = cast(array) {
        return Ok(found);
    }
    let none = new_null_array(&to.arrow_type(), 1);
    let each = (0..array.len()).map(|row| cast(&array.slice(row, 1)).unwrap_or_else(|_| none.clone()));
    Ok(concat(&each.collect::<Vec<_>>().iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
}

/// Casts a parent's new keys for assignment to the referencing columns. A value that does not fit is an error.
pub(super) fn assigned(
    from: &Table,
    columns: &[ColumnId],
    keys: &[ArrayRef],
    to: &Table,
    others: &[ColumnId],
    style: &CastStyle,
) -> Result<Vec<ArrayRef>> {
    let assign = |((array, column), other): ((&ArrayRef, &ColumnId), &ColumnId)| {
        let (own, wanted) = (column_type(from, *column)?, column_type(to, *other)?);
        cast_array(array, &own, &wanted, CastContext::Assignment, style)
    };
    keys.iter().zip(columns).zip(others).map(assign).collect()
}

/// Reorders the values of the referenced columns to match the index's column order.
pub(super) fn in_order(parent: &Table, key: &ForeignKey, values: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let index = parent.indexes.iter().find(|index| index.id == key.index);
    let index = index.ok_or_else(|| Error::internal("a foreign key without its index"))?;
    let place = |column: ColumnId| key.referenced.iter().position(|referenced| *referenced == column);
    let ordered: Option<Vec<ArrayRef>> =
        index.columns.iter().map(|column| place(column.column).map(|at| values[at].clone())).collect();
    let ordered =
        ordered.ok_or_else(|| Error::internal("a foreign key to other columns than its index has"))?;
    match index.nulls_equal {
        true => {
            let canonical = ordered.iter().zip(&index.columns).map(|(values, key)| {
                match column_type(parent, key.column)? {
                    ty if ty.has_canonical_form() => in_one_form(values, &ty),
                    _ => Ok(values.clone()),
                }
            });
            Ok(vec![one_key(&canonical.collect::<Result<Vec<_>>>()?)?])
        }
        false => as_keys(parent, index.columns.iter().map(|key| key.column), &ordered),
    }
}

/// The values of some columns as unique keys hold them: in their canonical forms, and jsonb without the scales of its numbers.
pub(super) fn as_keys(
    table: &Table,
    columns: impl Iterator<Item = ColumnId>,
    values: &[ArrayRef],
) -> Result<Vec<ArrayRef>> {
    let key = |(values, column): (&ArrayRef, ColumnId)| match column_type(table, column)? {
        SqlType::Jsonb => in_one_form(values, &SqlType::Jsonb),
        ty if ty.has_canonical_form() => in_one_form(values, &ty),
        _ => Ok(values.clone()),
    };
    values.iter().zip(columns).map(key).collect()
}

/// Which rows differ in any column. Arrays and composite values are compared item by item, and two NULLs are equal.
pub(super) fn differing(one: &[ArrayRef], other: &[ArrayRef]) -> Result<BooleanArray> {
    let mut differ = BooleanArray::from(vec![false; one.first().map_or(0, |array| array.len())]);
    for (a, b) in one.iter().zip(other) {
        differ = or(&differ, &unequal(a, b)?)?;
    }
    Ok(differ)
}

/// Formats a key as `(a, b)=(1, x)`.
pub(super) fn shown(
    table: &Table,
    columns: &[ColumnId],
    keys: &[ArrayRef],
    row: usize,
    style: &CastStyle,
) -> String {
    let live = live_columns(table);
    let column = |id: &ColumnId| live.iter().find(|column| column.id == *id);
    let names: Vec<&str> = columns.iter().map(|id| column(id).map_or("?", |it| it.name.as_str())).collect();
    let value = |(array, id): (&ArrayRef, &ColumnId)| {
        let text: Option<StringArray> =
            column(id).and_then(|column| to_text_array(&array.slice(row, 1), &column.ty, style).ok());
        match text {
            Some(text) if text.is_null(0) => "null".to_owned(),
            Some(text) => text.value(0).to_owned(),
            None => "?".to_owned(),
        }
    };
    let values: Vec<String> = keys.iter().zip(columns).map(value).collect();
    format!("({})=({})", names.join(", "), values.join(", "))
}

/// Maps encoded key values to their positions.
pub(super) struct KeySet(HashMap<Vec<u8>, usize>);

impl KeySet {
    /// Builds the set from one array per key column. Among equal keys, the first wins.
    pub(super) fn new(keys: &[ArrayRef]) -> Result<KeySet> {
        let encoder = KeyEncoder::new(keys)?;
        let rows = keys.first().map_or(0, |array| array.len());
        let mut places = HashMap::with_capacity(rows);
        for row in 0..rows {
            let mut key = Vec::new();
            if encoder.encode(row, &mut key) {
                places.entry(key).or_insert(row);
            }
        }
        Ok(KeySet(places))
    }

    /// For each row, the position of its key in the set, if present.
    pub(super) fn find(&self, values: &[ArrayRef]) -> Result<Vec<Option<usize>>> {
        let encoder = KeyEncoder::new(values)?;
        let mut key = Vec::new();
        let find = |row| {
            key.clear();
            encoder.encode(row, &mut key).then(|| self.0.get(&key).copied()).flatten()
        };
        Ok((0..values.first().map_or(0, |array| array.len())).map(find).collect())
    }
}
