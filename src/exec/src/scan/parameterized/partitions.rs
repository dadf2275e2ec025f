//! Prunes a partitioned table by the values of each outer row, so that a nested loop searches only the partitions that can have a partner.

use super::{Alternative, ProbedShard};
use crate::context::Statement;
use crate::scan::CollectionScanExec;
use crate::scan::partitions::{Binding, indexed_column_in, prune};
use quiver_base::{Result, TableId};
use quiver_storage::Constraint;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

/// The partitions that outer rows have led to so far.
pub(super) struct OpenPartitions {
    binding: Binding,
    /// The positions of each partition's shards among all that are open.
    positions: HashMap<TableId, Range<usize>>,
}

impl OpenPartitions {
    pub(super) fn new(scan: &CollectionScanExec, statement: &dyn Statement) -> Result<OpenPartitions> {
        let binding = Binding::new(&scan.table_columns, scan.predicate.as_ref(), statement)?;
        Ok(OpenPartitions { binding, positions: HashMap::new() })
    }

    /// For each partition that one outer row's alternatives allow, returns the positions of its shards and the alternatives with
    /// the partition's column ids. Partitions that are not open yet are added to `shards`.
    pub(super) fn open(
        &mut self,
        scan: &CollectionScanExec,
        statement: &dyn Statement,
        alternatives: &[Alternative],
        shards: &mut Vec<ProbedShard>,
    ) -> Result<Vec<(Range<usize>, Vec<Alternative>)>> {
        let mut found: BTreeMap<TableId, (Range<usize>, Vec<Alternative>)> = BTreeMap::new();
        for (number, constraints) in alternatives {
            for selected in prune(statement, &scan.table, self.binding.predicate.as_ref(), constraints)? {
                let partition = selected.table;
                if !self.positions.contains_key(&partition.id) {
                    let (first, bound) =
                        (shards.len(), scan.bound_to(statement, &self.binding, partition.clone())?);
                    shards.extend(ProbedShard::all_of(bound, statement)?);
                    self.positions.insert(partition.id, first..shards.len());
                }
                let renumbered = |it: &Constraint| {
                    let column = indexed_column_in(statement, &partition, &scan.table, it.column)?;
                    Some(Constraint { column, allowed: it.allowed.clone() })
                };
                let positions = self.positions[&partition.id].clone();
                let (_, own) = found.entry(partition.id).or_insert((positions, Vec::new()));
                own.push((*number, constraints.iter().filter_map(renumbered).collect()));
            }
        }
        Ok(found.into_values().collect())
    }
}
