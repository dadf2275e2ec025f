//! Casts between row types.

use super::{CastContext, CastStyle, can_cast, cast_array};
use arrow::array::{Array, ArrayRef, StructArray};
use arrow::datatypes::Fields;
use quiver_base::{Error, RecordType, Result, SqlState};
use std::sync::Arc;

/// For each field of `to`, the position of its value in `from`. Returns `None` if the rows do not fit.
///
/// Fields are matched by position, with two exceptions for types with names. A partition may have the columns of its parent in
/// another order, so equal sets of names are matched by name. An outdated copy of a table's row type does not fit once a field
/// has moved.
fn sources(from: &RecordType, to: &RecordType) -> Option<Vec<usize>> {
    if from.fields.len() != to.fields.len() {
        return None;
    }
    let in_order = || (0..to.fields.len()).collect();
    let has_same_names = from.fields.iter().zip(&to.fields).all(|((one, _), (other, _))| one == other);
    if has_same_names || from.oid.is_none() || to.oid.is_none() {
        return Some(in_order());
    }
    let by_name = to.fields.iter().map(|(name, _)| from.fields.iter().position(|(own, _)| own == name));
    if from.oid != to.oid {
        return Some(by_name.collect::<Option<_>>().unwrap_or_else(in_order));
    }
    by_name.enumerate().all(|(at, source)| source.is_none_or(|it| it == at)).then(in_order)
}

/// Whether each field can be cast to its counterpart.
pub(super) fn can_cast_rows(from: &RecordType, to: &RecordType) -> bool {
    sources(from, to).is_some_and(|sources| {
        sources.into_iter().zip(&to.fields).all(|(at, (_, ty))| can_cast(&from.fields[at].1, ty))
    })
}

/// Casts rows field by field to a type, which is given with its Arrow fields.
pub(super) fn cast_rows(
    rows: &StructArray,
    from: &RecordType,
    (to, fields): (&RecordType, Fields),
    context: CastContext,
    style: &CastStyle,
) -> Result<ArrayRef> {
    let sources = sources(from, to)
        .ok_or_else(|| Error::new(SqlState::CANNOT_COERCE, "cannot cast type record to record"))?;
    let columns = sources.into_iter().zip(&to.fields);
    let columns =
        columns.map(|(at, (_, ty))| cast_array(rows.column(at), &from.fields[at].1, ty, context, style));
    let (columns, nulls) = (columns.collect::<Result<_>>()?, rows.nulls().cloned());
    Ok(Arc::new(StructArray::try_new_with_length(fields, columns, nulls, rows.len())?))
}
