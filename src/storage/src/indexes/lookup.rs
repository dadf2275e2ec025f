//! Lookup indexes, which find candidate rows for a filter. This module defines a filter's constraints on a column, encodes values
//! as 64-bit codes, and finds the candidates in a segment. Candidates are a superset, so the caller still evaluates the filter on
//! them.

use crate::lazy::Lazy;
use crate::{Segment, TableLayout};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, IntervalMonthDayNanoType, IntervalUnit, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType, i256,
};
use quiver_base::key::{KeyEncoder, interval_nanos, key_hash};
use quiver_base::numeric::{Fixed, bytes};
use quiver_base::ranges::{Cut, RangeKind};
use quiver_base::{ColumnId, IndexId, Result, SqlState};
use quiver_index::{Metric, VectorIndex, VectorIndexKind, range_segment};
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;

mod codes;
mod file;
mod found;
mod items;
pub(crate) mod key_index;
mod lexemes;
mod term_builder;
mod term_index;
mod term_query;
mod trigrams;

pub(crate) use file::{LookupBuilder, LookupIndex};
use found::Found;
pub(crate) use items::ItemCoder;
pub use lexemes::LexemeQuery;
pub(crate) use lexemes::map_excerpts;
use term_index::TermIndex;

/// An index over one column that finds rows for a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LookupDef {
    /// The index's oid.
    pub id: IndexId,
    /// The index's first column, or any column of a gin index.
    pub column: ColumnId,
    /// What the index has an entry for.
    pub kind: LookupKind,
}

/// What an index over one column has an entry for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    /// Each value: B-trees and hash indexes.
    Values,
    /// Each item of a list; each leaf and top-level key of a document: gin.
    Items,
    /// Each lexeme of a tsvector, with its positions: gin.
    Lexemes,
    /// Each trigram of a text: gin.
    Trigrams,
}

impl LookupKind {
    /// Whether an index of this kind can find the rows for a constraint.
    pub fn serves(self, allowed: &Allowed) -> bool {
        match allowed {
            Allowed::Values(_) => matches!(self, LookupKind::Values | LookupKind::Trigrams),
            Allowed::Between(..) | Allowed::Null => self == LookupKind::Values,
            Allowed::Items(..) | Allowed::Document(_) | Allowed::Documents(_) | Allowed::Keys(..) => {
                self == LookupKind::Items
            }
            Allowed::Lexemes(_) => self == LookupKind::Lexemes,
            Allowed::Patterns(_) | Allowed::Similar(..) => self == LookupKind::Trigrams,
            Allowed::NullOr(other) => self == LookupKind::Values && self.serves(other),
            Allowed::Near(_) | Allowed::Reaching(..) => false,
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
    /// The file is an inverted index of lexemes.
    Lexemes,
    /// The file is an inverted index of trigrams.
    Trigrams,
}

impl LookupCode {
    /// The files that an index over a column of this type has. If many values may share an order code, it has a hash file too.
    pub(crate) fn of(kind: LookupKind, data_type: &DataType) -> &'static [LookupCode] {
        match kind {
            LookupKind::Items => return &[LookupCode::Items],
            LookupKind::Lexemes => return &[LookupCode::Lexemes],
            LookupKind::Trigrams => return &[LookupCode::Trigrams],
            LookupKind::Values => {}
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

/// A restriction that a filter puts on the values of a column.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// The column.
    pub column: ColumnId,
    /// The allowed values, in the column's type.
    pub allowed: Allowed,
}

/// Values that a column may have.
#[derive(Clone, Debug)]
pub enum Allowed {
    /// One of these values. NULLs among them are ignored.
    Values(ArrayRef),
    /// Values between two bounds, each one row long; never NULL.
    Between(Bound<ArrayRef>, Bound<ArrayRef>),
    /// Ranges of this kind whose upper bound is not before the cut.
    Reaching(RangeKind, Cut),
    /// Lists that contain all of these items, or any of them. A NULL matches no item.
    Items(ArrayRef, Share),
    /// Documents that contain this one.
    Document(String),
    /// Documents that have all of these top-level keys, or any of them.
    Keys(Vec<String>, Share),
    /// Documents that contain some combination of these.
    Documents(Formula<String>),
    /// Tsvectors that match a query.
    Lexemes(Arc<LexemeQuery>),
    /// Texts that match some combination of these patterns of ILIKE.
    Patterns(Formula<String>),
    /// Texts whose trigram similarity to this text, as a whole or for some of their words, reaches this threshold.
    Similar(String, f64),
    /// Vectors inside a radius.
    Near(Near),
    /// Only NULL.
    Null,
    /// NULL, or a value that the inner constraint allows.
    NullOr(Box<Allowed>),
}

/// Conditions that are joined by AND and OR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formula<T> {
    /// One condition.
    One(T),
    /// All of these.
    All(Vec<Formula<T>>),
    /// At least one of these.
    Any(Vec<Formula<T>>),
}

/// Vectors inside a radius of a point.
#[derive(Clone, Debug)]
pub struct Near {
    /// The distance metric.
    pub metric: Metric,
    /// The point.
    pub query: Vec<f32>,
    /// The greatest allowed distance, as SQL shows distances.
    pub radius: Bound<f64>,
}

/// Whether all items of a list must be present, or any of them.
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
    /// Creates a coder for a column. Returns `None` if its type has no codes of this kind.
    pub(crate) fn new(column: &'a ArrayRef, code: LookupCode) -> Result<Option<Coder<'a>>> {
        let code = match code {
            LookupCode::Order => order(column),
            LookupCode::Hash => Some(hash(column)?),
            LookupCode::Items | LookupCode::Lexemes | LookupCode::Trigrams => None,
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

/// The order code of a float. Both zeros get the same code, and other values follow the total order by which Arrow compares
/// floats.
pub(crate) fn of_float(value: f64) -> u64 {
    let bits = (if value == 0.0 { 0.0 } else { value }).to_bits();
    if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }
}

/// Converts to a nearby float. The conversion is monotonic: a greater number never gets a smaller float.
fn rounded(value: i256) -> f64 {
    /// Up to this magnitude of the upper half, the sum of both halves is exact enough. Above it, the lower half is ignored.
    const HIGH_MAX: u128 = 1 << 52;
    let (low, high) = value.to_parts();
    let low = if high.unsigned_abs() > HIGH_MAX { 0.0 } else { low as f64 };
    high as f64 * 2f64.powi(128) + low
}

/// The order code of a byte string: its first eight bytes.
fn of_bytes(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    let len = bytes.len().min(8);
    first[..len].copy_from_slice(&bytes[..len]);
    u64::from_be_bytes(first)
}

/// An index is used only if at most one in this many rows is a candidate. Beyond that, reading all rows is no slower.
pub(crate) const ROWS_PER_CANDIDATE: usize = 16;

/// Opened lookup files by index, column and kind of code.
pub(crate) type Lookups = Lazy<(IndexId, ColumnId, LookupCode), Arc<LookupIndex>>;

/// A segment or chunk whose rows may have lookup indexes.
pub(crate) trait Coded {
    /// The number of rows.
    fn rows(&self) -> usize;

    /// The lookup file of an index's column. Returns `None` if scanning the rows is cheaper.
    fn lookup(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<Option<Arc<LookupIndex>>>;
}

impl Coded for Segment {
    fn rows(&self) -> usize {
        Segment::rows(self) as usize
    }

    fn lookup(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<Option<Arc<LookupIndex>>> {
        open_lookup(self, layout, def, code).map(Some)
    }
}

/// Opens a segment's file, by range if this node has no copy of it.
fn open_lookup(
    segment: &Segment,
    layout: &TableLayout,
    def: LookupDef,
    code: LookupCode,
) -> Result<Arc<LookupIndex>> {
    match segment.ranged_index(|meta| meta.lookup(def.id, def.column, code))? {
        Some(file) => LookupIndex::ranged(file, code, segment.rows()).map(Arc::new),
        None => segment.lookup_index(layout, def, code),
    }
}

/// A segment whose files stay open over many searches, so that those read by range keep their pages and begin to read ahead.
pub(crate) struct KeptOpen<'a>(pub(crate) &'a Segment, pub(crate) &'a Lookups);

impl Coded for KeptOpen<'_> {
    fn rows(&self) -> usize {
        self.0.rows() as usize
    }

    fn lookup(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<Option<Arc<LookupIndex>>> {
        self.1.get((def.id, def.column, code), || open_lookup(self.0, layout, def, code)).map(Some)
    }
}

/// The inverted file of an index of lexemes or trigrams. Returns `None` if the rows have to be scanned.
pub(crate) fn term_index(
    rows: &dyn Coded,
    layout: &TableLayout,
    def: LookupDef,
) -> Result<Option<Arc<TermIndex>>> {
    let code = if def.kind == LookupKind::Lexemes { LookupCode::Lexemes } else { LookupCode::Trigrams };
    Ok(match unless_out_of_memory(rows.lookup(layout, def, code))?.as_deref() {
        Some(LookupIndex::Terms(index)) => Some(index.clone()),
        _ => None,
    })
}

/// Turns a lack of memory for an index into `None`, so that the rows are scanned instead.
fn unless_out_of_memory<T>(found: Result<Option<T>>) -> Result<Option<T>> {
    found.or_else(|error| if error.state() == SqlState::OUT_OF_MEMORY { Ok(None) } else { Err(error) })
}

/// Rows that can pass a filter.
pub(crate) struct Candidates {
    /// Their positions, ascending.
    pub(crate) rows: Vec<u32>,
    /// The index that found the rows, or `None` if they were found without one of the table's indexes.
    pub(crate) index: Option<IndexId>,
    /// Whether all of these rows are known to pass.
    pub(crate) is_exact: bool,
}

/// An upper bound on the number of rows that meet these constraints. Returns `None` if no lookup index applies.
pub(crate) fn count_candidates(
    rows: &dyn Coded,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<usize>> {
    let mut least: Option<usize> = None;
    for constraint in constraints {
        for def in layout.lookups.iter().filter(|def| def.column == constraint.column) {
            if let Some(found) = Found::of(rows, layout, *def, &constraint.allowed)? {
                least = Some(found.bound().min(least.unwrap_or(usize::MAX)));
            }
        }
    }
    Ok(least)
}

/// The rows that may meet these constraints. Returns `None` if no lookup index is selective enough.
pub(crate) fn candidates(
    rows: &dyn Coded,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<Candidates>> {
    let mut best: Option<(usize, IndexId, Found)> = None;
    for constraint in constraints {
        for def in layout.lookups.iter().filter(|def| def.column == constraint.column) {
            let found = unless_out_of_memory(Found::of(rows, layout, *def, &constraint.allowed))?;
            let Some((bound, found)) = found.map(|found| (found.bound(), found)) else { continue };
            if bound <= found.bound_max(rows.rows()) && best.as_ref().is_none_or(|best| bound < best.0) {
                best = Some((bound, def.id, found));
            }
        }
    }
    best.map(|(_, id, found)| Ok(Candidates { rows: found.positions()?, index: Some(id), is_exact: false }))
        .transpose()
}

/// The values to which some constraints confine the table's partition key, if they list any.
pub(crate) fn listed_keys<'a>(layout: &TableLayout, constraints: &'a [Constraint]) -> Option<&'a ArrayRef> {
    let column = layout.column(layout.partition_key?)?;
    constraints.iter().filter(|constraint| constraint.column == column.id).find_map(|it| match &it.allowed {
        Allowed::Values(keys) if keys.data_type() == column.field.data_type() => Some(keys),
        _ => None,
    })
}

/// The rows in memory that have the partition keys that the constraints list. Returns `None` if scanning all rows is cheaper.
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
    let found = unless_out_of_memory(Found::of(rows, layout, def, &Allowed::Values(keys.clone())))?;
    let found = found.filter(|found| found.bound() <= found.bound_max(rows.rows()));
    found.map(|found| Ok(Candidates { rows: found.positions()?, index: None, is_exact: false })).transpose()
}

/// The rows of a segment that can pass a filter with these constraints on vectors; `None` if no index narrows them down enough.
pub(crate) fn near_candidates(
    segment: &Segment,
    layout: &TableLayout,
    constraints: &[Constraint],
) -> Result<Option<Candidates>> {
    let enough = segment.rows() as usize / ROWS_PER_CANDIDATE;
    for constraint in constraints {
        let found = match &constraint.allowed {
            Allowed::Near(near) => inside(segment, layout, constraint.column, near)?,
            Allowed::Null => without_vector(segment, constraint.column)?,
            _ => continue,
        };
        if let Some(found) = found.filter(|found| found.rows.len() <= enough) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The rows whose vector is NULL, which are known without reading any vector. `None` if that would download the vectors.
fn without_vector(segment: &Segment, column: ColumnId) -> Result<Option<Candidates>> {
    if !segment.meta().vector_file(column).is_some_and(|file| segment.env().objects.is_at_hand(&file.path)) {
        return Ok(None);
    }
    let Some(vectors) = segment.vectors(column)? else { return Ok(None) };
    let all = if vectors.present() == vectors.rows() { 0..0 } else { 0..vectors.rows() };
    let rows = all.filter(|row| !vectors.is_present(*row)).collect();
    vectors.intact().map(|()| Some(Candidates { rows, index: None, is_exact: false }))
}

/// The rows whose vector is inside a radius. The result is complete, because a graph's codes rule out only rows that cannot
/// qualify. Returns `None` if the rows have to be found by a scan.
fn inside(
    segment: &Segment,
    layout: &TableLayout,
    column: ColumnId,
    near: &Near,
) -> Result<Option<Candidates>> {
    let Some(vectors) = segment.vectors(column)? else { return Ok(None) };
    if usize::from(vectors.dim()) != near.query.len() {
        // The scan reports the mismatch when it compares the vectors.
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
    Ok(Some(Candidates { rows, index: graph.map(|(id, _)| id), is_exact: false }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
