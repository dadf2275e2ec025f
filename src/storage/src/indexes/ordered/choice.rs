//! Chooses the ordered index that yields a query's first rows, and determines how to read it.

use super::key::{Width, is_lossless};
use super::{KeyRanges, OrderDef, OrderKey};
use crate::filter::all_constraints;
use crate::{Allowed, Constraint, RowFilter, TableLayout};
use quiver_base::{ColumnId, IndexId, Result};
use std::ops::Range;

/// The rows that a query needs: the first rows, in some order, of each of the first groups. `ORDER BY … LIMIT` has one group.
/// `DISTINCT ON` needs one row of each group. `GROUP BY … ORDER BY … LIMIT` needs all rows of some groups.
#[derive(Clone, Debug)]
pub struct FirstRows<Key = OrderKey> {
    /// The keys that distinguish and sort the groups.
    pub group_by: Vec<Key>,
    /// The number of groups, or `usize::MAX` for all groups in any order.
    pub groups: usize,
    /// The keys that sort the rows within a group.
    pub order_by: Vec<Key>,
    /// Whether the sort has further keys, which no index can have.
    pub has_more_keys: bool,
    /// The number of rows from each group, or `usize::MAX` for all.
    pub rows: usize,
}

impl<Key> FirstRows<Key> {
    /// The first rows of a sort without groups.
    pub fn of_sort(order_by: Vec<Key>, rows: usize) -> FirstRows<Key> {
        FirstRows { group_by: Vec::new(), groups: 1, order_by, has_more_keys: false, rows }
    }

    /// Translates the keys with `counterpart`. If only the leading sort keys have a counterpart, the result may describe more
    /// rows. Returns `None` if a group key has none.
    pub fn map<Other>(self, counterpart: impl Fn(&Key) -> Option<Other>) -> Option<FirstRows<Other>> {
        let group_by = self.group_by.iter().map(&counterpart).collect::<Option<_>>()?;
        let order_by: Vec<Other> = self.order_by.iter().map_while(&counterpart).collect();
        let has_more_keys = self.has_more_keys || order_by.len() < self.order_by.len();
        Some(FirstRows { group_by, groups: self.groups, order_by, has_more_keys, rows: self.rows })
    }
}

/// How the keys of an index match the wanted order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fit {
    /// Three positions among the index's keys: the start of the group keys, the start of the row keys, and the end of the row
    /// keys. Ranges that differ in earlier keys are merged.
    pub(super) places: [usize; 3],
    pub(super) backwards: bool,
    /// Whether the NULLs of the first row key are wanted at the opposite end from where the index has them.
    pub(super) moves_nulls: bool,
    /// The number of sort keys that the index lacks.
    missing: usize,
}

/// What a filter implies about a column.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Known {
    Nothing,
    NotNull,
    OneValue,
}

impl FirstRows {
    /// Guesses the index that will yield the rows, and whether it is read backwards, for a filter whose values are not known yet.
    /// `is_filtered` says whether the filter reads a column.
    pub fn likely_index(
        &self,
        layout: &TableLayout,
        is_filtered: &dyn Fn(ColumnId) -> bool,
    ) -> Option<(IndexId, bool)> {
        let fits = layout.orders.iter().filter_map(|order| {
            let equal = order.keys.iter().take_while(|key| is_filtered(key.column)).count();
            self.fit(layout, order, equal, &|_| Known::NotNull).map(|fit| (equal, (order.id, fit.backwards)))
        });
        fits.max_by_key(|(equal, _)| *equal).map(|(_, index)| index)
    }

    /// How an index matches the wanted order, if it is read in ranges in which each of its first `equal` keys has a single value.
    fn fit(
        &self,
        layout: &TableLayout,
        order: &OrderDef,
        equal: usize,
        known: &dyn Fn(ColumnId) -> Known,
    ) -> Option<Fit> {
        let varies = |key: &&OrderKey| known(key.column) != Known::OneValue;
        let groups = self.group_by.iter().filter(varies);
        let is_group = |key: &&OrderKey| self.group_by.iter().any(|group| group.column == key.column);
        let rows = self.order_by.iter().filter(|key| varies(key) && !is_group(key));
        let start = match groups.clone().chain(rows.clone()).next() {
            Some(first) => order.keys.iter().take(equal + 1).position(|key| key.column == first.column)?,
            None => Some(equal).filter(|equal| *equal > 0)?,
        };
        let mut keys = order.keys.iter().enumerate().skip(start).filter(|(_, key)| varies(key));
        let mut backwards = None;
        // Whether values come in the wanted order, and whether NULLs do.
        let mut agrees = |key: &OrderKey, wanted: &OrderKey| {
            let is_turned = key.descending != wanted.descending;
            let has_nulls = known(key.column) == Known::Nothing
                && layout.column(key.column).is_none_or(|column| column.field.is_nullable());
            let nulls_agree = !has_nulls || wanted.nulls_first == (key.nulls_first != is_turned);
            (*backwards.get_or_insert(is_turned) == is_turned, nulls_agree)
        };
        let mut places = [start; 3];
        for wanted in groups {
            let (at, key) = keys.next().filter(|(_, key)| key.column == wanted.column)?;
            let is_in_order = self.groups == usize::MAX || agrees(key, wanted) == (true, true);
            // Statements group numerics by value, as the index does.
            let data_type = layout.column(key.column)?.field.data_type();
            if !is_in_order
                || !(is_lossless(data_type) || matches!(Width::of(data_type), Some(Width::Numeric)))
            {
                return None;
            }
            places = [start, at + 1, at + 1];
        }
        let (mut missing, mut moves_nulls) = (rows.clone().count() + usize::from(self.has_more_keys), false);
        for ((at, key), wanted) in keys.zip(rows).take_while(|((_, key), wanted)| key.column == wanted.column)
        {
            match agrees(key, wanted) {
                (true, true) => {}
                // The NULLs of a key are adjacent within a range if that key directly follows the keys with a single value.
                (true, false) if at == equal && at == places[1] => moves_nulls = true,
                _ => break,
            }
            (places[2], missing) = (at + 1, missing - 1);
        }
        let skips_groups = self.groups < usize::MAX && places[0] < places[1];
        let skips_rows = self.rows < usize::MAX && (places[1] < places[2] || missing == 0);
        let fit = Fit { places, backwards: backwards.unwrap_or(false), moves_nulls, missing };
        (skips_groups || skips_rows).then_some(fit)
    }
}

/// An index, and the ranges of it that are read for a query's first rows.
#[derive(Debug)]
pub struct IndexScan<'a> {
    pub(crate) layout: &'a TableLayout,
    pub(crate) wanted: &'a FirstRows,
    pub(crate) order: &'a OrderDef,
    pub(super) ranges: KeyRanges,
    pub(super) fit: Fit,
    /// The width of each key of the index.
    pub(super) widths: Vec<Width>,
    filter: Option<&'a dyn RowFilter>,
    /// The constraints of an outer row, then those of the filter.
    constraints: Vec<Constraint>,
    /// The number of constraints that come from the outer row.
    outer: usize,
    /// The sets of constraints that are sufficient for a row to pass the filter.
    sufficient: Vec<Range<usize>>,
}

impl<'a> IndexScan<'a> {
    /// Chooses the best index for the first rows that pass a filter and meet the constraints of an `outer` row. Returns `None` if
    /// no index fits.
    pub fn choose(
        layout: &'a TableLayout,
        wanted: &'a FirstRows,
        filter: Option<&'a dyn RowFilter>,
        outer: &[Constraint],
    ) -> Result<Option<IndexScan<'a>>> {
        let mut constraints = outer.to_vec();
        let mut sufficient: Vec<Range<usize>> = Vec::new();
        if let Some(filter) = filter {
            let (own, sets) = all_constraints(filter, layout);
            constraints.extend_from_slice(&own);
            sufficient.extend(sets.into_iter().map(|set| outer.len() + set.start..outer.len() + set.end));
        }
        let alternatives = filter.filter(|_| outer.is_empty()).map_or(&[][..], RowFilter::alternatives);
        let known = |column: ColumnId| {
            let own = constraints.iter().filter(|constraint| constraint.column == column);
            let known = own.map(|constraint| match &constraint.allowed {
                Allowed::Null => Known::OneValue,
                Allowed::Values(values) if values.len() <= 1 => Known::OneValue,
                Allowed::Values(_) | Allowed::Between(..) => Known::NotNull,
                _ => Known::Nothing,
            });
            known.max().unwrap_or(Known::Nothing)
        };
        let mut fits = Vec::new();
        for order in layout.orders.iter().filter(|order| order.covers(layout, filter)) {
            let ranges = KeyRanges::of(layout, order, &constraints, alternatives)?;
            if let Some(fit) = wanted.fit(layout, order, ranges.equal, &known)
                && ranges.meets(0..outer.len())
            {
                fits.push((order, ranges, fit));
            }
        }
        let best = fits.into_iter().max_by_key(|(order, ranges, fit)| {
            (ranges.narrowness(), order.condition.is_some(), usize::MAX - fit.missing)
        });
        Ok(best.and_then(|(order, ranges, fit)| {
            let width = |key: &OrderKey| Width::of(layout.column(key.column)?.field.data_type());
            let widths = order.keys.iter().map(width).collect::<Option<_>>()?;
            Some(IndexScan {
                layout,
                wanted,
                order,
                ranges,
                fit,
                widths,
                filter,
                constraints,
                outer: outer.len(),
                sufficient,
            })
        }))
    }

    /// Moves on to another outer row, whose constraints differ only in their values. Returns false if the index cannot be read in
    /// the same way for these values.
    pub fn rebind(&mut self, outer: impl IntoIterator<Item = Constraint>) -> Result<bool> {
        self.constraints[..self.outer].iter_mut().zip(outer).for_each(|(old, new)| *old = new);
        let ranges = KeyRanges::of(self.layout, self.order, &self.constraints, &[])?;
        let is_alike = ranges.equal == self.ranges.equal && ranges.meets(0..self.outer);
        self.ranges = ranges;
        Ok(is_alike)
    }

    /// The index's oid.
    pub fn index(&self) -> IndexId {
        self.order.id
    }

    /// Whether the index is read backwards.
    pub fn is_backwards(&self) -> bool {
        self.fit.backwards
    }

    /// Whether the index has all keys of the sort: then a snapshot's rows come in the wanted order, and no more than are wanted.
    pub fn is_sorted(&self) -> bool {
        self.fit.missing == 0
    }

    /// The filter, unless all rows in the ranges pass it.
    pub(crate) fn residual(&self) -> Option<&'a dyn RowFilter> {
        self.filter.filter(|_| !self.ranges.meets_any(&self.sufficient))
    }
}

impl OrderDef {
    /// Whether the index has every row that passes a filter.
    pub(crate) fn covers(&self, layout: &TableLayout, filter: Option<&dyn RowFilter>) -> bool {
        self.condition.is_none_or(|column| {
            let both = filter.zip(layout.computed(column));
            both.is_some_and(|(filter, condition)| filter.implies(condition.of.as_ref()))
        })
    }
}
