//! Computes the ranges of an index's keys that a filter allows: values for its leading keys, then bounds for the next key.

use super::key::{KEY_BYTES_MAX, NULL_LAST, PAST, VALUE, Width, encode, encode_null, is_lossless};
use super::reach::Reach;
use super::{OrderDef, OrderKey};
use crate::columns::definition;
use crate::{Allowed, Constraint, TableLayout};
use arrow::array::Array;
use arrow::datatypes::DataType;
use quiver_base::Result;
use std::ops::{Bound, Range};

/// Lists of values that would make more ranges are left to the filter.
const RANGES_MAX: usize = 4_096;

/// The key ranges of an index that hold the rows that may meet some constraints.
#[derive(Debug)]
pub(crate) struct KeyRanges {
    /// The ranges in ascending order. They do not overlap.
    pub(crate) ranges: Vec<Range<Vec<u8>>>,
    /// The number of leading keys that have a single value within each range.
    pub(super) equal: usize,
    /// Whether the key after these has a bound.
    pub(super) is_bounded: bool,
    /// A bit mask of the constraints that all rows in the ranges meet. Only the first 64 constraints have a bit.
    met: u64,
    /// The point that the key after the equal ones must reach, if that key has a range type.
    pub(super) reach: Option<Reach>,
}

impl KeyRanges {
    /// The ranges for the rows that meet `all` constraints, and one of the `alternatives` if there are any.
    pub(crate) fn of(
        layout: &TableLayout,
        order: &OrderDef,
        all: &[Constraint],
        alternatives: &[Vec<Constraint>],
    ) -> Result<KeyRanges> {
        let common = Self::of_all(layout, order, all)?;
        let mut ranges = Vec::new();
        for alternative in alternatives {
            let own = Self::of_all(layout, order, &[all, alternative].concat())?;
            if own.narrowness() < common.narrowness().max((0, true)) {
                return Ok(common);
            }
            ranges.extend(own.ranges);
        }
        if alternatives.is_empty() || ranges.len() > RANGES_MAX {
            return Ok(common);
        }
        let ranges = merged(ranges);
        let is_bounded = common.is_bounded || ranges != common.ranges;
        Ok(KeyRanges { ranges, equal: common.equal, is_bounded, met: 0, reach: common.reach })
    }

    fn of_all(layout: &TableLayout, order: &OrderDef, all: &[Constraint]) -> Result<KeyRanges> {
        let mut found = KeyRanges { ranges: Vec::new(), equal: 0, is_bounded: false, met: 0, reach: None };
        let (mut prefixes, mut last) = (vec![Vec::new()], Vec::new()..vec![PAST]);
        'keys: for key in &order.keys {
            let ty = definition(layout, key.column)?.field.data_type();
            let room = KEY_BYTES_MAX - prefixes.iter().map(Vec::len).max().unwrap_or(0);
            let bit = |at: usize| u64::from(is_lossless(ty)).unbounded_shl(at as u32);
            let own = all.iter().enumerate().filter(|(_, constraint)| constraint.column == key.column);
            for (at, constraint) in own.clone() {
                let values = points(key, ty, &constraint.allowed, RANGES_MAX / prefixes.len().max(1))?;
                let Some(mut values) = values.filter(|values| values.iter().all(|it| it.len() < room)) else {
                    continue;
                };
                // In `a = 1 AND (a, b) > (1, 2)`, the alternative `a > 1` leaves no value.
                for (_, other) in own.clone() {
                    let bounds = bounds(key, ty, &other.allowed)?;
                    if let Some(bounds) = bounds.filter(|it| it.start.len().max(it.end.len()) < room) {
                        values.retain(|value| {
                            *value < bounds.end && bounds.start < [&value[..], &[PAST]].concat()
                        });
                    }
                }
                let longer = |prefix: Vec<u8>| values.iter().map(move |value| [&prefix[..], value].concat());
                prefixes = prefixes.into_iter().flat_map(longer).collect();
                found.equal += 1;
                found.met |= bit(at);
                continue 'keys;
            }
            for (at, constraint) in own {
                if let (Allowed::Reaching(kind, cut), false) = (&constraint.allowed, key.descending) {
                    let width = |key: &OrderKey| {
                        Some((Width::of(layout.column(key.column)?.field.data_type())?, key.descending))
                    };
                    let preceding = order.keys[..found.equal].iter().map(width).collect::<Option<_>>();
                    found.reach =
                        preceding.map(|preceding| Reach { preceding, kind: kind.clone(), cut: cut.clone() });
                }
                let bounds = bounds(key, ty, &constraint.allowed)?;
                if let Some(bounds) = bounds.filter(|it| it.start.len().max(it.end.len()) < room) {
                    last = last.start.max(bounds.start)..last.end.min(bounds.end);
                    found.is_bounded = true;
                    found.met |= bit(at);
                }
            }
            break;
        }
        let range = |prefix: &Vec<u8>| [&prefix[..], &last.start].concat()..[&prefix[..], &last.end].concat();
        found.ranges = merged(prefixes.iter().map(range).collect());
        Ok(found)
    }

    /// A measure that is greater if the filter restricts more of the keys.
    pub(super) fn narrowness(&self) -> (usize, bool) {
        (self.equal, self.is_bounded)
    }

    /// The number of leading keys that have a single value or a bound.
    pub(crate) fn confined_keys(&self) -> usize {
        self.equal + usize::from(self.is_bounded)
    }

    /// Whether the ranges leave out any keys.
    pub(crate) fn is_confined(&self) -> bool {
        self.equal > 0 || self.is_bounded
    }

    /// Whether all rows in the ranges meet the constraints with these numbers.
    pub(super) fn meets(&self, mut constraints: Range<usize>) -> bool {
        constraints.all(|at| self.met.unbounded_shr(at as u32) & 1 == 1)
    }

    /// Whether all rows in the ranges meet the constraints of one of these sets.
    pub(crate) fn meets_any(&self, sets: &[Range<usize>]) -> bool {
        sets.iter().any(|set| self.meets(set.clone()))
    }
}

/// The values that a constraint allows, encoded; `None` if it lists none, or too many.
fn points(key: &OrderKey, ty: &DataType, allowed: &Allowed, most: usize) -> Result<Option<Vec<Vec<u8>>>> {
    match allowed {
        Allowed::Values(values) if values.data_type() == ty && values.len() <= most => {
            let rows = (0..values.len()).filter(|row| values.is_valid(*row));
            rows.map(|row| encoded(key, values, row)).collect::<Result<_>>().map(Some)
        }
        Allowed::Null => {
            let mut null = Vec::new();
            encode_null(key, ty, &mut null);
            Ok(Some(vec![null]))
        }
        _ => Ok(None),
    }
}

/// The bounds of a constraint, encoded; `None` if it has none.
fn bounds(key: &OrderKey, ty: &DataType, allowed: &Allowed) -> Result<Option<Range<Vec<u8>>>> {
    let Allowed::Between(low, high) = allowed else { return Ok(None) };
    let (first, last) = if key.descending { (high, low) } else { (low, high) };
    let mut range = vec![VALUE]..vec![NULL_LAST];
    for (bound, bytes, is_end) in [(first, &mut range.start, false), (last, &mut range.end, true)] {
        let (Bound::Included(value) | Bound::Excluded(value)) = bound else { continue };
        if value.data_type() != ty || value.is_null(0) {
            return Ok(None);
        }
        *bytes = encoded(key, value, 0)?;
        let is_included = matches!(bound, Bound::Included(_)) || !is_lossless(ty);
        if is_included == is_end {
            bytes.push(PAST);
        }
    }
    Ok(Some(range))
}

fn encoded(key: &OrderKey, values: &dyn Array, row: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(32);
    encode(key, values, row, &mut bytes).map(|()| bytes)
}

/// Sorts the ranges and merges those that overlap.
fn merged(mut ranges: Vec<Range<Vec<u8>>>) -> Vec<Range<Vec<u8>>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    ranges.dedup_by(|later, earlier| {
        let overlaps = later.start <= earlier.end;
        if overlaps && later.end > earlier.end {
            earlier.end = std::mem::take(&mut later.end);
        }
        overlaps
    });
    ranges
}
