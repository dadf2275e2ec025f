//! Binds a scan of a partitioned table to the leaf partitions that one execution reads. Under a sort by the key of range partitions, the
//! leaves are read in that order, and those that cannot have any of the first rows are skipped.

use super::pruning::prune_for_sort;
use super::{Binding, Selected, index_in};
use crate::context::Statement;
use crate::scan::CollectionScanExec;
use crate::scan::key_lookup::KeyLookup;
use arrow::compute::take;
use quiver_base::{ColumnId, IndexId, Result};
use quiver_storage::FirstRows;
use quiver_types::from_datafusion;
use std::ops::Range;
use std::sync::Arc;

/// The leaf partitions that a scan may have to read, numbered in the order in which it reads them.
pub(crate) struct Leaves<'a> {
    scan: &'a CollectionScanExec,
    statement: &'a dyn Statement,
    binding: Binding,
    /// Each leaf with the keys to look up in it.
    selected: Vec<(Selected, Option<Arc<KeyLookup>>)>,
}

impl<'a> Leaves<'a> {
    pub(crate) fn of(scan: &'a CollectionScanExec, statement: &'a dyn Statement) -> Result<Self> {
        let lookup = scan.lookup.as_ref().filter(|lookup| !lookup.is_too_long());
        let predicate = scan.predicate.as_ref().filter(|_| !lookup.is_some_and(|lookup| lookup.is_all()));
        let binding = Binding::new(&scan.table_columns, predicate, statement)?;
        let selected = match lookup.and_then(|lookup| Some((lookup, lookup.index?))) {
            Some((lookup, index)) => route(scan, statement, lookup, index)?,
            None => {
                let sort = first_of_sort(scan).map_or(&[][..], |wanted| &wanted.order_by);
                let selected = prune_for_sort(statement, &scan.table, binding.predicate.as_ref(), &[], sort)?;
                selected.into_iter().map(|leaf| (leaf, lookup.cloned())).collect()
            }
        };
        Ok(Leaves { scan, statement, binding, selected })
    }

    pub(crate) fn count(&self) -> usize {
        self.selected.len()
    }

    /// The number of leaves that are read however many rows the others have.
    pub(crate) fn always_read(&self) -> usize {
        self.selected.iter().filter(|(leaf, _)| leaf.preceding.is_empty()).count()
    }

    /// A copy of the scan that reads one leaf.
    pub(crate) fn scan(&self, number: usize) -> Result<CollectionScanExec> {
        let (leaf, lookup) = &self.selected[number];
        let scan = self.scan.bound_to(self.statement, &self.binding, leaf.table.clone())?;
        // An index that has the first rows may need the filter to fix its leading keys.
        let predicate = scan.predicate.clone().filter(|_| !leaf.is_covered || self.scan.wanted.is_some());
        Ok(CollectionScanExec { lookup: lookup.clone(), predicate, ..scan })
    }

    /// An empty record of the rows that these leaves have yielded.
    pub(crate) fn progress(&self) -> Progress {
        Progress {
            needed: first_of_sort(self.scan).map_or(usize::MAX, |wanted| wanted.rows),
            preceding: self.selected.iter().map(|(leaf, _)| leaf.preceding.clone()).collect(),
            totals: vec![0],
        }
    }
}

/// What the scan is asked for, if that is the first rows of one sort.
fn first_of_sort(scan: &CollectionScanExec) -> Option<&FirstRows> {
    scan.wanted.as_deref().filter(|wanted| wanted.group_by.is_empty())
}

/// A unique key includes the partition key, so each key is looked up in one partition only.
fn route(
    scan: &CollectionScanExec,
    statement: &dyn Statement,
    lookup: &KeyLookup,
    index: IndexId,
) -> Result<Vec<(Selected, Option<Arc<KeyLookup>>)>> {
    let (Some(view), Some(keys)) = (statement.view(), lookup.arrays().map_err(from_datafusion)?) else {
        return Ok(Vec::new());
    };
    let root = &scan.table;
    let indexed = root.indexes.iter().filter(|it| it.id == index).flat_map(|it| &it.columns);
    let columns: Vec<ColumnId> = indexed.map(|key| key.column).collect();
    let mut routed = Vec::new();
    for (table, positions) in view.database_with_partitions(root)?.route_keys(root, &columns, &keys)? {
        let own = keys.iter().map(|values| Ok(take(values, &positions, None)?)).collect::<Result<_>>()?;
        let lookup = lookup.in_partition(index_in(statement, &table, root, index)?, own);
        routed.push((Selected { table, is_covered: false, preceding: 0..0 }, Some(Arc::new(lookup))));
    }
    Ok(routed)
}

/// Counts the rows that one task finds in the leaves, which it visits in ascending order of their numbers.
pub(crate) struct Progress {
    /// The number of first rows that the sort needs.
    needed: usize,
    /// [`Selected::preceding`] of each leaf.
    preceding: Vec<Range<usize>>,
    /// `totals[n]` is the number of rows found in the leaves before leaf `n`.
    totals: Vec<usize>,
}

impl Progress {
    /// Whether the leaf may have one of the first rows.
    pub(crate) fn needs(&self, number: usize) -> bool {
        let Range { start, end } = self.preceding[number];
        self.found_before(end) - self.found_before(start) < self.needed
    }

    pub(crate) fn add(&mut self, number: usize, rows: usize) {
        let before = self.found_before(number);
        self.totals.resize(number + 1, before);
        self.totals.push(before + rows);
    }

    fn found_before(&self, number: usize) -> usize {
        self.totals[number.min(self.totals.len() - 1)]
    }
}
