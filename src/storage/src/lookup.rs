//! Indexes that a filter's rows are found by: which values a filter confines a column to, the order of values as 64-bit codes, and
//! the candidates among a segment's rows. Candidates are a superset; whoever asks evaluates the filter on them.

use crate::key::{KeyEncoder, interval_nanos, key_hash};
use crate::lazy::Lazy;
use crate::lookup::key_index::KeyIndex;
use crate::{Segment, TableLayout};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, IntervalMonthDayNanoType, IntervalUnit, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType, i256,
};
use quiver_base::numeric::{Fixed, bytes};
use quiver_base::{ColumnId, IndexId, Result, SqlState};
use quiver_index::{Metric, VectorIndex, VectorIndexKind, range_segment};
use serde::{Deserialize, Serialize};
use std::ops::{Bound, Range};
use std::sync::Arc;

mod items;
pub(crate) mod key_index;

pub(crate) use items::ItemCoder;

/// An index over one column, by which rows are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LookupDef {
    /// The index's oid.
    pub id: IndexId,
    /// The index's first column.
    pub column: ColumnId,
    /// What it has an entry for.
    pub kind: LookupKind,
}

/// What an index over one column has an entry for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    /// Each value: B-trees and hash indexes.
    Values,
    /// Each item of a list; each leaf and top-level key of a document: gin.
    Items,
}

impl LookupKind {
    /// Whether rows of such a constraint are found by it.
    pub fn serves(self, allowed: &Allowed) -> bool {
        match allowed {
            Allowed::Values(_) | Allowed::Between(..) | Allowed::Null => self == LookupKind::Values,
            Allowed::Items(..) | Allowed::Document(_) | Allowed::Keys(..) => self == LookupKind::Items,
            Allowed::NullOr(other) => self == LookupKind::Values && self.serves(other),
            Allowed::Near(_) => false,
        }
    }
}

/// How the values of a lookup file are coded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LookupCode {
    /// Codes are in the values' order; different values may share one.
    Order,
    /// Codes are hashes of the values' key encodings.
    Hash,
    /// Codes are hashes of items, several for a row.
    Items,
}

impl LookupCode {
    /// The files that an index over a column of this type has. Hashes beside the order where many values may share a code.
    pub(crate) fn of(kind: LookupKind, data_type: &DataType) -> &'static [LookupCode] {
        if kind == LookupKind::Items {
            return &[LookupCode::Items];
        }
        match data_type {
            DataType::Boolean
            | DataType::Int16
            | DataType::Int32
            | DataType::Int64
            | DataType::Date32
            | DataType::Time64(TimeUnit::Microsecond)
            | DataType::Timestamp(TimeUnit::Microsecond, _)
            | DataType::Float32
            | DataType::Float64 => &[LookupCode::Order],
            DataType::Utf8
            | DataType::Binary
            | DataType::LargeBinary
            | DataType::FixedSizeBinary(_)
            | DataType::Interval(IntervalUnit::MonthDayNano)
            | DataType::Decimal128(..)
            | DataType::Decimal256(..) => &[LookupCode::Order, LookupCode::Hash],
            _ => &[LookupCode::Hash],
        }
    }
}

/// What a filter confines a column to.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// The column.
    pub column: ColumnId,
    /// The values that it may have, of the column's type.
    pub allowed: Allowed,
}

/// Values that a column may have.
#[derive(Clone, Debug)]
pub enum Allowed {
    /// These; NULLs among them mean nothing.
    Values(ArrayRef),
    /// Values between two bounds, each one row long; never NULL.
    Between(Bound<ArrayRef>, Bound<ArrayRef>),
    /// Lists that have these items: all of them, or one. NULLs are among no list's items.
    Items(ArrayRef, Share),
    /// Documents that contain this one.
    Document(String),
    /// Documents that have these keys at their top, all of them or one.
    Keys(Vec<String>, Share),
    /// Vectors inside a radius.
    Near(Near),
    /// NULL alone.
    Null,
    /// NULL, and what this allows.
    NullOr(Box<Allowed>),
}

/// Vectors inside a radius of a point.
#[derive(Clone, Debug)]
pub struct Near {
    /// The distance.
    pub metric: Metric,
    /// The point.
    pub query: Vec<f32>,
    /// How far they may be, as SQL shows distances.
    pub radius: Bound<f64>,
}

/// How much of a list of items has to be there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Every item.
    All,
    /// At least one.
    Any,
}

/// Codes of a column's values by row; `None` for NULL.
pub(crate) struct Coder<'a> {
    column: &'a ArrayRef,
    code: Box<dyn Fn(usize) -> u64 + 'a>,
}

impl<'a> Coder<'a> {
    /// For the values of a column. `None` if its type has no such codes.
    pub(crate) fn new(column: &'a ArrayRef, code: LookupCode) -> Result<Option<Coder<'a>>> {
        let code = match code {
            LookupCode::Order => order(column),
            LookupCode::Hash => Some(hash(column)?),
            LookupCode::Items => None,
        };
        Ok(code.map(|code| Coder { column, code }))
    }

    pub(crate) fn at(&self, row: usize) -> Option<u64> {
        self.column.is_valid(row).then(|| (self.code)(row))
    }
}

fn hash<'a>(column: &'a ArrayRef) -> Result<Box<dyn Fn(usize) -> u64 + 'a>> {
    let encoder = KeyEncoder::new(std::slice::from_ref(column))?;
    Ok(Box::new(move |row| {
        let mut bytes = Vec::new();
        encoder.encode(row, &mut bytes);
        key_hash(&bytes)
    }))
}

fn order<'a>(column: &'a ArrayRef) -> Option<Box<dyn Fn(usize) -> u64 + 'a>> {
    macro_rules! integers {
        ($type:ty) => {{
            let values = column.as_primitive::<$type>();
            Box::new(move |row| of_integer(i64::from(values.value(row))))
        }};
    }
    Some(match column.data_type() {
        DataType::Boolean => Box::new(move |row| u64::from(column.as_boolean().value(row))),
        DataType::Int16 => integers!(Int16Type),
        DataType::Int32 => integers!(Int32Type),
        DataType::Int64 => integers!(Int64Type),
        DataType::Date32 => integers!(Date32Type),
        DataType::Time64(TimeUnit::Microsecond) => integers!(Time64MicrosecondType),
        DataType::Timestamp(TimeUnit::Microsecond, _) => integers!(TimestampMicrosecondType),
        DataType::Float32 => {
            let values = column.as_primitive::<Float32Type>();
            Box::new(move |row| of_float(values.value(row).into()))
        }
        DataType::Float64 => {
            let values = column.as_primitive::<Float64Type>();
            Box::new(move |row| of_float(values.value(row)))
        }
        DataType::Decimal128(..) => {
            let values = column.as_primitive::<Decimal128Type>();
            Box::new(move |row| of_float(values.value(row) as f64))
        }
        DataType::Decimal256(..) => {
            let values = column.as_primitive::<Decimal256Type>();
            Box::new(move |row| of_float(rounded(values.value(row))))
        }
        DataType::LargeBinary => {
            let values = column.as_binary::<i64>();
            Box::new(move |row| of_float(rounded(Fixed::RELEASED.floor(&bytes::read(values.value(row))))))
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let values = column.as_primitive::<IntervalMonthDayNanoType>();
            Box::new(move |row| of_float(interval_nanos(values.value(row)) as f64))
        }
        DataType::Utf8 => {
            let values = column.as_string::<i32>();
            Box::new(move |row| of_bytes(values.value(row).as_bytes()))
        }
        DataType::Binary => {
            let values = column.as_binary::<i32>();
            Box::new(move |row| of_bytes(values.value(row)))
        }
        DataType::FixedSizeBinary(_) => {
            let values = column.as_fixed_size_binary();
            Box::new(move |row| of_bytes(values.value(row)))
        }
        _ => return None,
    })
}

fn of_integer(value: i64) -> u64 {
    (value ^ i64::MIN) as u64
}

/// Zeros are equal; otherwise the total order, which Arrow compares floats by.
pub(crate) fn of_float(value: f64) -> u64 {
    let bits = (if value == 0.0 { 0.0 } else { value }).to_bits();
    if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }
}

/// A float near the number: never smaller than that of a smaller number.
fn rounded(value: i256) -> f64 {
    /// Up to here the upper half and what the lower half adds are exact enough to be added.
    const HIGH_MAX: u128 = 1 << 52;
    let (low, high) = value.to_parts();
    let low = if high.unsigned_abs() > HIGH_MAX { 0.0 } else { low as f64 };
    high as f64 * 2f64.powi(128) + low
}

/// The first eight bytes.
fn of_bytes(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    let len = bytes.len().min(8);
    first[..len].copy_from_slice(&bytes[..len]);
    u64::from_be_bytes(first)
}

/// Of this many rows of a segment one may be a candidate; if more are, reading all rows is no slower.
pub(crate) const ROWS_PER_CANDIDATE: usize = 16;
/// So many values are looked for in any segment: most may be in none.
const VALUES_MAX: usize = 1_000;

/// Codes by index, column and kind.
pub(crate) type Lookups = Lazy<(IndexId, ColumnId, LookupCode), Arc<KeyIndex>>;

/// Rows that may have indexes of codes.
pub(crate) trait Coded {
    /// How many rows.
    fn rows(&self) -> usize;

    /// The codes of an index's column; `None` if it is better to look at the rows.
    fn codes(&self, layout: &TableLayout, def: LookupDef, code: LookupCode) -> Result<Option<Arc<KeyIndex>>>;
}

impl Coded for Segment {
    fn rows(&self) -> usize {
        Segment::rows(self) as usize
    }

    fn codes(&self, layout: &TableLayout, def: LookupDef, code: LookupCode) -> Result<Option<Arc<KeyIndex>>> {
        self.lookup_index(layout, def, code).map(Some)
    }
}

/// Rows that can pass a filter.
pub(crate) struct Candidates {
    /// Their positions, ascending.
    pub(crate) rows: Vec<u32>,
    /// The index that names them; `None` if all vectors were compared.
    pub(crate) index: Option<IndexId>,
}

/// How many rows can pass a filter with these constraints; `None` if no index of values says.
pub(crate) fn count_candidates(
    rows: &dyn Coded,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<usize>> {
    let mut least: Option<usize> = None;
    for constraint in constraints {
        for def in layout.lookups.iter().filter(|def| def.column == constraint.column) {
            if let Some(found) = find(rows, layout, *def, &constraint.allowed)? {
                least = Some(least.map_or(found.len(), |least| least.min(found.len())));
            }
        }
    }
    Ok(least)
}

/// The rows that can pass a filter with these constraints; `None` if no index of values says.
pub(crate) fn candidates(
    rows: &dyn Coded,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<Candidates>> {
    let enough = rows.rows() / ROWS_PER_CANDIDATE;
    let mut best: Option<(IndexId, Found)> = None;
    for constraint in constraints {
        for def in layout.lookups.iter().filter(|def| def.column == constraint.column) {
            let found = match find(rows, layout, *def, &constraint.allowed) {
                // What there is no memory for is read instead.
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => None,
                found => found?,
            };
            let Some(found) = found else { continue };
            if best.as_ref().is_none_or(|(_, best)| found.len() < best.len()) {
                best = Some((def.id, found));
            }
        }
    }
    let Some((id, best)) = best.filter(|(_, best)| best.len() <= enough) else { return Ok(None) };
    let index = best.index.clone();
    let rows = best.positions();
    index.intact().map(|()| Some(Candidates { rows, index: Some(id) }))
}

/// The values to which some constraints confine the table's partition key, if they list any.
pub(crate) fn listed_keys<'a>(layout: &TableLayout, constraints: &'a [Constraint]) -> Option<&'a ArrayRef> {
    let column = layout.column(layout.partition_key?)?;
    constraints.iter().filter(|constraint| constraint.column == column.id).find_map(|it| match &it.allowed {
        Allowed::Values(keys) if keys.data_type() == column.field.data_type() => Some(keys),
        _ => None,
    })
}

/// The rows in memory that have the partition keys which some constraints list; `None` if it is better to look at all rows.
pub(crate) fn partition_key_candidates(
    rows: &dyn Coded,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<Candidates>> {
    let Some((column, keys)) = layout.partition_key.zip(listed_keys(layout, constraints)) else {
        return Ok(None);
    };
    // No index has the oid 0.
    let def = LookupDef { id: IndexId(0), column, kind: LookupKind::Values };
    let found = match find(rows, layout, def, &Allowed::Values(keys.clone())) {
        Err(error) if error.state() == SqlState::OUT_OF_MEMORY => None,
        found => found?.filter(|found| found.len() <= rows.rows() / ROWS_PER_CANDIDATE),
    };
    Ok(found.map(|found| Candidates { rows: found.positions(), index: None }))
}

/// The rows of a segment that can pass a filter with these constraints on vectors; `None` if no index narrows them down enough.
pub(crate) fn near_candidates(
    segment: &Segment,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<Candidates>> {
    let enough = segment.rows() as usize / ROWS_PER_CANDIDATE;
    for constraint in constraints {
        let Allowed::Near(near) = &constraint.allowed else { continue };
        let found = inside(segment, layout, constraint.column, near)?;
        if let Some(found) = found.filter(|found| found.rows.len() <= enough) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Rows whose vector is inside a radius: all of them, since a graph's codes only rule out what cannot be. `None` if they are to be looked for
/// by reading.
fn inside(
    segment: &Segment,
    layout: &TableLayout,
    column: ColumnId,
    near: &Near,
) -> Result<Option<Candidates>> {
    let Some(vectors) = segment.vectors(column)? else { return Ok(None) };
    if usize::from(vectors.dim()) != near.query.len() {
        // Whoever compares says so.
        return Ok(None);
    }
    let mut graph = None;
    for def in layout.vector_indexes.iter().filter(|def| def.metric == near.metric) {
        let is_whole = def.whole_column() == Some(column) && matches!(def.kind, VectorIndexKind::Hnsw(_));
        if graph.is_none() && is_whole {
            graph = segment.graph(def.id)?.map(|graph| (def.id, graph));
        }
    }
    let index: Option<&VectorIndex> = graph.as_ref().map(|(_, graph)| &***graph);
    let found = range_segment(&vectors, index, near.metric, &near.query, near.radius, None);
    graph.as_ref().map_or(Ok(()), |(_, graph)| graph.intact()).and_then(|()| vectors.intact())?;
    let mut rows: Vec<u32> = found.into_iter().map(|neighbor| neighbor.row).collect();
    rows.sort_unstable();
    Ok(Some(Candidates { rows, index: graph.map(|(id, _)| id) }))
}

/// Entries of one file.
struct Found {
    index: Arc<KeyIndex>,
    entries: Vec<Range<usize>>,
    /// Rows without an entry.
    absent: Option<Arc<[u32]>>,
    /// Each of these has to have a row too; positions ascend within one.
    also: Vec<Range<usize>>,
}

impl Found {
    fn of(index: Arc<KeyIndex>, entries: Vec<Range<usize>>) -> Found {
        Found { index, entries, absent: None, also: Vec::new() }
    }

    fn len(&self) -> usize {
        self.entries.iter().map(Range::len).sum::<usize>() + self.absent.as_ref().map_or(0, |rows| rows.len())
    }

    fn positions(self) -> Vec<u32> {
        let at = |at| self.index.position(at);
        let mut positions: Vec<u32> = self.entries.iter().cloned().flatten().map(at).collect();
        for other in &self.also {
            positions.retain(|row| self.index.has(other, *row));
        }
        positions.extend(self.absent.iter().flat_map(|rows| rows.iter()));
        positions.sort_unstable();
        positions.dedup();
        positions
    }
}

fn find(rows: &dyn Coded, layout: &TableLayout, def: LookupDef, allowed: &Allowed) -> Result<Option<Found>> {
    let Some(column) = layout.column(def.column).filter(|_| def.kind.serves(allowed)) else {
        return Ok(None);
    };
    let codes = LookupCode::of(def.kind, column.field.data_type());
    let has_type = |array: &ArrayRef| array.data_type() == column.field.data_type();
    match allowed {
        // As many values as that would have too many candidates.
        Allowed::Values(values) if values.len() > VALUES_MAX.max(rows.rows() / ROWS_PER_CANDIDATE) => {
            Ok(None)
        }
        Allowed::Values(values) if has_type(values) => {
            // Values that share no code with others are found by the order as well.
            let Some(code) = codes.last().copied() else { return Ok(None) };
            let Some(index) = rows.codes(layout, def, code)? else { return Ok(None) };
            let Some(coder) = Coder::new(values, code)? else { return Ok(None) };
            let wanted = (0..values.len()).filter_map(|row| coder.at(row));
            let entries = wanted.map(|code| index.between(code, code)).collect();
            Ok(Some(Found::of(index, entries)))
        }
        Allowed::Between(low, high) if codes.contains(&LookupCode::Order) => {
            let bound = |bound: &Bound<ArrayRef>, otherwise: u64| -> Result<Option<u64>> {
                // Other values may share the code of one that is excluded.
                let (Bound::Included(value) | Bound::Excluded(value)) = bound else {
                    return Ok(Some(otherwise));
                };
                Ok(Coder::new(value, LookupCode::Order)?
                    .and_then(|coder| coder.at(0))
                    .filter(|_| has_type(value)))
            };
            let (Some(low), Some(high)) = (bound(low, 0)?, bound(high, u64::MAX)?) else { return Ok(None) };
            let Some(index) = rows.codes(layout, def, LookupCode::Order)? else { return Ok(None) };
            let entries = vec![index.between(low, high)];
            Ok(Some(Found::of(index, entries)))
        }
        Allowed::NullOr(other) => {
            let Some(found) = find(rows, layout, def, other)? else { return Ok(None) };
            let absent = found.index.absent(rows.rows() / ROWS_PER_CANDIDATE)?;
            Ok(absent.map(|rows| Found { absent: Some(rows), ..found }))
        }
        Allowed::Null => {
            let Some(code) = codes.first().copied() else { return Ok(None) };
            let Some(index) = rows.codes(layout, def, code)? else { return Ok(None) };
            let absent = index.absent(rows.rows() / ROWS_PER_CANDIDATE)?;
            Ok(absent.map(|rows| Found { absent: Some(rows), ..Found::of(index, Vec::new()) }))
        }
        Allowed::Values(_) | Allowed::Between(..) | Allowed::Near(_) => Ok(None),
        Allowed::Items(..) | Allowed::Document(_) | Allowed::Keys(..) => {
            let Some((codes, share)) = item_codes(column.field.data_type(), allowed)? else {
                return Ok(None);
            };
            let index = rows.codes(layout, def, LookupCode::Items)?;
            Ok(index.map(|index| with_items(index, &codes, share)))
        }
    }
}

/// The codes of which rows must have a share; `None` if nothing can be said.
fn item_codes(data_type: &DataType, allowed: &Allowed) -> Result<Option<(Vec<u64>, Share)>> {
    let found = match (data_type, allowed) {
        (DataType::List(item), Allowed::Items(items, share)) if item.data_type() == items.data_type() => {
            let code = hash(items)?;
            let codes = (0..items.len()).filter(|row| items.is_valid(*row)).map(code);
            Some((codes.collect::<Vec<_>>(), *share))
        }
        (DataType::Utf8, Allowed::Document(text)) => items::leaves(text).map(|codes| (codes, Share::All)),
        (DataType::Utf8, Allowed::Keys(names, share)) => {
            Some((names.iter().map(|name| items::key(name)).collect(), *share))
        }
        _ => None,
    };
    Ok(found.filter(|(codes, _)| !codes.is_empty()))
}

fn with_items(index: Arc<KeyIndex>, codes: &[u64], share: Share) -> Found {
    let mut entries: Vec<Range<usize>> = codes.iter().map(|code| index.between(*code, *code)).collect();
    let unreadable = index.between(items::UNREADABLE, items::UNREADABLE);
    if share == Share::Any || !unreadable.is_empty() {
        entries.push(unreadable);
        return Found::of(index, entries);
    }
    entries.sort_by_key(Range::len);
    let also = entries.split_off(1);
    Found { also, ..Found::of(index, entries) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
