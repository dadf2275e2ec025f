//! The search of one lookup index for one constraint. It first gives a cheap upper bound on the number of rows, and then the
//! rows.

use super::codes::Codes;
use super::term_index::TermIndex;
use super::term_query::TermQuery;
use super::{
    Allowed, Coded, Coder, Formula, LexemeQuery, LookupCode, LookupDef, LookupIndex, LookupKind,
    ROWS_PER_CANDIDATE, Share, hash, items, term_index, trigrams,
};
use crate::TableLayout;
use arrow::array::{Array, ArrayRef};
use arrow::datatypes::DataType;
use quiver_base::Result;
use std::ops::{Bound, Range};
use std::sync::Arc;

/// A list of up to this many values is looked up however small the segment is, because most of them may be absent.
const VALUES_MAX: usize = 1_000;

/// A search in one file.
pub(super) enum Found {
    Entries(Entries),
    /// Rows that have some combination of codes.
    Codes(Codes, Formula<Range<usize>>),
    Trigrams(Arc<TermIndex>, TermQuery),
    Lexemes(Arc<TermIndex>, Arc<LexemeQuery>),
}

impl Found {
    /// Begins a search. Returns `None` if the index cannot serve the constraint.
    pub(super) fn of(
        rows: &dyn Coded,
        layout: &TableLayout,
        def: LookupDef,
        allowed: &Allowed,
    ) -> Result<Option<Found>> {
        Ok(match allowed {
            _ if !def.kind.serves(allowed) => None,
            _ if def.kind == LookupKind::Trigrams => {
                let Some(query) = trigrams::required(allowed) else { return Ok(None) };
                term_index(rows, layout, def)?
                    .inspect(|index| query.prefetch(index))
                    .map(|index| Found::Trigrams(index, query))
            }
            Allowed::Lexemes(query) => {
                term_index(rows, layout, def)?.map(|index| Found::Lexemes(index, query.clone()))
            }
            Allowed::Documents(documents) => {
                key_index(rows, layout, def, LookupCode::Items)?.and_then(|index| {
                    let leaves = std::iter::once_with(|| documents.conditions())
                        .flatten()
                        .filter_map(|it| items::leaves(it));
                    index.prefetch(leaves.flatten().chain([items::UNREADABLE]));
                    let unreadable = Formula::One(index.between(items::UNREADABLE, items::UNREADABLE));
                    let entries = Formula::Any(vec![with_leaves(&index, documents)?, unreadable]);
                    Some(Found::Codes(index, entries))
                })
            }
            _ => entries(rows, layout, def, allowed)?.map(Found::Entries),
        })
    }

    /// An upper bound of the number of rows.
    pub(super) fn bound(&self) -> usize {
        match self {
            Found::Entries(entries) => entries.len(),
            Found::Codes(_, entries) => entries.bound(),
            Found::Trigrams(index, query) => query.bound(index),
            Found::Lexemes(index, query) => query.bound(index),
        }
    }

    /// The greatest bound at which the index is faster than a scan. JSON paths and similarities are slow to evaluate, and the
    /// bounds of their searches are loose.
    pub(super) fn bound_max(&self, rows: usize) -> usize {
        match self {
            Found::Entries(_) => rows / ROWS_PER_CANDIDATE,
            Found::Trigrams(_, TermQuery::AtLeast(..)) | Found::Lexemes(..) => rows,
            Found::Codes(..) | Found::Trigrams(..) => rows / 2,
        }
    }

    /// The rows, ascending.
    pub(super) fn positions(self) -> Result<Vec<u32>> {
        match self {
            Found::Entries(entries) => {
                let (index, rows) = (entries.index.clone(), entries.positions());
                index.intact().map(|()| rows)
            }
            Found::Codes(index, entries) => {
                let rows = entries.positions(&index);
                index.intact().map(|()| rows)
            }
            Found::Trigrams(index, query) => {
                query.rows(&index).and_then(|rows| index.intact().map(|()| rows))
            }
            Found::Lexemes(index, query) => query.rows(&index, None),
        }
    }
}

fn key_index(
    rows: &dyn Coded,
    layout: &TableLayout,
    def: LookupDef,
    code: LookupCode,
) -> Result<Option<Codes>> {
    Ok(match rows.lookup(layout, def, code)?.as_deref() {
        Some(LookupIndex::Codes(index)) => Some(index.clone()),
        _ => None,
    })
}

/// The entries of the leaves that some documents have; `None` if a row needs none of them.
fn with_leaves(index: &Codes, documents: &Formula<String>) -> Option<Formula<Range<usize>>> {
    let all: Vec<_> = match documents {
        Formula::One(document) => {
            items::leaves(document)?.into_iter().map(|code| Formula::One(index.between(code, code))).collect()
        }
        Formula::All(operands) => operands.iter().filter_map(|it| with_leaves(index, it)).collect(),
        Formula::Any(operands) => {
            return operands.iter().map(|it| with_leaves(index, it)).collect::<Option<_>>().map(Formula::Any);
        }
    };
    (!all.is_empty()).then_some(Formula::All(all))
}

impl<T> Formula<T> {
    fn conditions(&self) -> Vec<&T> {
        match self {
            Formula::One(condition) => vec![condition],
            Formula::All(operands) | Formula::Any(operands) => {
                operands.iter().flat_map(Self::conditions).collect()
            }
        }
    }
}

impl Formula<Range<usize>> {
    fn bound(&self) -> usize {
        match self {
            Formula::One(entries) => entries.len(),
            Formula::All(operands) => operands.iter().map(Self::bound).min().unwrap_or(0),
            Formula::Any(operands) => operands.iter().map(Self::bound).sum(),
        }
    }

    fn positions(&self, index: &Codes) -> Vec<u32> {
        match self {
            Formula::One(entries) => index.positions(std::slice::from_ref(entries)),
            Formula::All(operands) => {
                let rarest = operands.iter().min_by_key(|it| it.bound());
                let mut rows = rarest.map_or_else(Vec::new, |it| it.positions(index));
                index.prefetch_rows(&Vec::from_iter(self.conditions().into_iter().cloned()), &rows);
                rows.retain(|row| operands.len() == 1 || self.has(index, *row));
                rows
            }
            Formula::Any(operands) => {
                let mut rows: Vec<u32> = operands.iter().flat_map(|it| it.positions(index)).collect();
                rows.sort_unstable();
                rows.dedup();
                rows
            }
        }
    }

    fn has(&self, index: &Codes, row: u32) -> bool {
        match self {
            Formula::One(entries) => index.has(entries, row),
            Formula::All(operands) => operands.iter().all(|it| it.has(index, row)),
            Formula::Any(operands) => operands.iter().any(|it| it.has(index, row)),
        }
    }
}

/// The entries of one file that match a constraint.
pub(super) struct Entries {
    index: Codes,
    entries: Vec<Range<usize>>,
    /// Rows without an entry.
    absent: Option<Arc<[u32]>>,
    /// Further ranges of entries, each of which must also contain a row for it to match. Positions ascend within each range.
    also: Vec<Range<usize>>,
}

impl Entries {
    fn of(index: Codes, entries: Vec<Range<usize>>) -> Entries {
        Entries { index, entries, absent: None, also: Vec::new() }
    }

    fn len(&self) -> usize {
        self.entries.iter().map(Range::len).sum::<usize>() + self.absent.as_ref().map_or(0, |rows| rows.len())
    }

    fn positions(self) -> Vec<u32> {
        let mut positions = self.index.positions(&self.entries);
        self.index.prefetch_rows(&self.also, &positions);
        for other in &self.also {
            positions.retain(|row| self.index.has(other, *row));
        }
        positions.extend(self.absent.iter().flat_map(|rows| rows.iter()));
        positions.sort_unstable();
        positions.dedup();
        positions
    }
}

fn entries(
    rows: &dyn Coded,
    layout: &TableLayout,
    def: LookupDef,
    allowed: &Allowed,
) -> Result<Option<Entries>> {
    let Some(column) = layout.column(def.column) else {
        return Ok(None);
    };
    let codes = LookupCode::of(def.kind, column.field.data_type());
    let has_type = |array: &ArrayRef| array.data_type() == column.field.data_type();
    match allowed {
        // This many values would yield too many candidates.
        Allowed::Values(values) if values.len() > VALUES_MAX.max(rows.rows() / ROWS_PER_CANDIDATE) => {
            Ok(None)
        }
        Allowed::Values(values) if has_type(values) => {
            // Use the hash file if there is one. Otherwise the order codes are distinct enough to find the values.
            let Some(code) = codes.last().copied() else { return Ok(None) };
            let Some(index) = key_index(rows, layout, def, code)? else { return Ok(None) };
            let Some(coder) = Coder::new(values, code)? else { return Ok(None) };
            let wanted = (0..values.len()).filter_map(|row| coder.at(row));
            index.prefetch(wanted.clone());
            let entries = wanted.map(|code| index.between(code, code)).collect();
            Ok(Some(Entries::of(index, entries)))
        }
        Allowed::Between(low, high) if codes.contains(&LookupCode::Order) => {
            let bound = |bound: &Bound<ArrayRef>, otherwise: u64| -> Result<Option<u64>> {
                // An excluded bound is treated as included, because other values may share its code.
                let (Bound::Included(value) | Bound::Excluded(value)) = bound else {
                    return Ok(Some(otherwise));
                };
                Ok(Coder::new(value, LookupCode::Order)?
                    .and_then(|coder| coder.at(0))
                    .filter(|_| has_type(value)))
            };
            let (Some(low), Some(high)) = (bound(low, 0)?, bound(high, u64::MAX)?) else { return Ok(None) };
            let Some(index) = key_index(rows, layout, def, LookupCode::Order)? else { return Ok(None) };
            let entries = vec![index.between(low, high)];
            Ok(Some(Entries::of(index, entries)))
        }
        Allowed::NullOr(other) => {
            let Some(found) = entries(rows, layout, def, other)? else { return Ok(None) };
            let absent = found.index.absent(rows.rows() / ROWS_PER_CANDIDATE)?;
            Ok(absent.map(|rows| Entries { absent: Some(rows), ..found }))
        }
        Allowed::Null => {
            let Some(code) = codes.first().copied() else { return Ok(None) };
            let Some(index) = key_index(rows, layout, def, code)? else { return Ok(None) };
            let absent = index.absent(rows.rows() / ROWS_PER_CANDIDATE)?;
            Ok(absent.map(|rows| Entries { absent: Some(rows), ..Entries::of(index, Vec::new()) }))
        }
        Allowed::Items(..) | Allowed::Document(_) | Allowed::Keys(..) => {
            let Some((codes, share)) = item_codes(column.field.data_type(), allowed)? else {
                return Ok(None);
            };
            let index = key_index(rows, layout, def, LookupCode::Items)?;
            Ok(index.map(|index| with_items(index, &codes, share)))
        }
        _ => Ok(None),
    }
}

/// The item codes for a constraint, and whether a row needs all or any of them. Returns `None` if the index cannot serve it.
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

fn with_items(index: Codes, codes: &[u64], share: Share) -> Entries {
    index.prefetch(codes.iter().copied().chain([items::UNREADABLE]));
    let mut entries: Vec<Range<usize>> = codes.iter().map(|code| index.between(*code, *code)).collect();
    let unreadable = index.between(items::UNREADABLE, items::UNREADABLE);
    if share == Share::Any || !unreadable.is_empty() {
        entries.push(unreadable);
        return Entries::of(index, entries);
    }
    entries.sort_by_key(Range::len);
    let also = entries.split_off(1);
    Entries { also, ..Entries::of(index, entries) }
}
