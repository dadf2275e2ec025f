//! Estimates the rows of a partitioned table from a few of its partitions, so that planning takes no snapshot of all of them.

use super::{Binding, prune};
use crate::context::Statement;
use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use quiver_base::Result;
use quiver_catalog::Table;
use std::sync::Arc;

/// The most partitions that planning looks at.
const PLANNED_MAX: usize = 8;
/// The most partitions of one level that the check of a cached plan looks at.
const RECHECKED_MAX: usize = 3;

/// Up to `most` evenly spaced items.
fn spaced<T>(items: &[T], most: usize) -> impl Iterator<Item = &T> {
    let count = items.len().min(most);
    (0..count).map(move |at| &items[(2 * at + 1) * items.len() / (2 * count)])
}

/// The approximate number of rows of any table, in a time that does not depend on the number of its partitions.
pub(crate) fn rough_rows(statement: &dyn Statement, table: &Table) -> Result<u64> {
    if !table.is_partitioned() {
        return Ok(statement
            .unrecorded_snapshots(table)?
            .iter()
            .map(|snapshot| snapshot.rows_estimate())
            .sum());
    }
    let directory = statement.view().and_then(|view| view.database().partition_directory(table.id));
    let Some(members) = directory.map(|directory| directory.members()) else { return Ok(0) };
    let rows = spaced(members, RECHECKED_MAX).map(|it| rough_rows(statement, it)).sum::<Result<u64>>()?;
    Ok(rows * members.len() as u64 / members.len().min(RECHECKED_MAX) as u64)
}

/// Some of the leaf partitions that a scan is expected to read.
#[derive(Debug)]
pub(crate) struct SampledPartitions {
    /// The partitions, each with the scan's predicate bound to it, or `None` if its bounds imply the predicate.
    pub(crate) tables: Vec<(Arc<Table>, Option<Arc<Predicate>>)>,
    selected: usize,
    /// Whether the predicate's values are known.
    pub(crate) is_resolved: bool,
}

impl SampledPartitions {
    pub(crate) fn new(
        statement: &dyn Statement,
        root: &Table,
        columns: &[ScanColumn],
        predicate: Option<&Arc<Predicate>>,
    ) -> Result<SampledPartitions> {
        let columns: Arc<[ScanColumn]> = columns.into();
        let resolved = Binding::new(&columns, predicate, statement).ok();
        let is_resolved = resolved.is_some();
        let binding = resolved.unwrap_or(Binding { columns, predicate: None });
        let selected = prune(statement, root, binding.predicate.as_ref(), &[])?;
        let mut tables = Vec::new();
        for partition in spaced(&selected, PLANNED_MAX) {
            let predicate = binding.to(root, &partition.table)?.predicate.filter(|_| !partition.is_covered);
            tables.push((partition.table.clone(), predicate));
        }
        Ok(SampledPartitions { tables, selected: selected.len(), is_resolved })
    }

    /// Scales a count over the sample up to all selected partitions.
    pub(crate) fn scaled(&self, count: u64) -> u64 {
        count * self.selected as u64 / self.tables.len().max(1) as u64
    }
}
