//! Walks partition trees. The partitions of each table are derived from the tables that name it as their parent, and are never
//! stored.

use super::{PartitionBound, PartitionDirectory};
use crate::{Database, KeyColumn, Table};
use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::take;
use imbl::{OrdMap, OrdSet};
use quiver_base::{ColumnId, IndexId, Result, TableId};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The partitions of each table that has some.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionTrees(OrdMap<TableId, Partitions>);

#[derive(Clone, Debug, Default)]
struct Partitions {
    ids: OrdSet<TableId>,
    /// Built on first use, and shared by all versions of the catalog until a partition changes.
    directory: Arc<OnceLock<Arc<PartitionDirectory>>>,
    /// The partitions that have triggers, or partitions of their own.
    may_have_triggers: OrdSet<TableId>,
}

impl PartitionTrees {
    /// Notes a table that has come into the database.
    pub(crate) fn add(&mut self, table: &Table) {
        let Some(place) = &table.partition_of else { return };
        let partitions = self.0.entry(place.parent).or_default();
        partitions.ids.insert(table.id);
        if table.is_partitioned() || !table.triggers.is_empty() {
            partitions.may_have_triggers.insert(table.id);
        }
        partitions.directory = Arc::default();
    }

    /// Forgets a table that is about to be replaced or dropped.
    pub(crate) fn remove(&mut self, table: &Table) {
        let Some(place) = &table.partition_of else { return };
        let Some(mut partitions) = self.0.remove(&place.parent) else { return };
        partitions.ids.remove(&table.id);
        partitions.may_have_triggers.remove(&table.id);
        if !partitions.ids.is_empty() {
            self.0.insert(place.parent, Partitions { directory: Arc::default(), ..partitions });
        }
    }
}

impl Database {
    /// Whether a partition at any level below a table has a trigger of its own that passes a test.
    pub fn has_trigger_below(&self, table: TableId, test: &dyn Fn(&crate::Trigger) -> bool) -> bool {
        let candidates =
            self.partition_trees().0.get(&table).into_iter().flat_map(|it| &it.may_have_triggers);
        candidates
            .filter_map(|id| self.tables.get(id))
            .any(|it| it.triggers.iter().any(|it| test(it)) || self.has_trigger_below(it.id, test))
    }

    /// The partitions of a table by their bounds; `None` if it has none.
    pub fn partition_directory(&self, table: TableId) -> Option<&Arc<PartitionDirectory>> {
        let directory = &self.partition_trees().0.get(&table)?.directory;
        if let Some(built) = directory.get() {
            return Some(built);
        }
        let parent = self.tables.get(&table)?;
        let strategy = parent.partitioning.as_ref()?.strategy;
        let members = || self.partitions(table).cloned().collect();
        Some(directory.get_or_init(|| Arc::new(PartitionDirectory::new(parent, strategy, members()))))
    }

    /// A directory that tells whether a row belongs to a partition. Only that of a default partition needs the siblings.
    pub fn bound_directory(&self, partition: &Arc<Table>) -> Option<Arc<PartitionDirectory>> {
        let place = partition.partition_of.as_ref()?;
        if place.bound == PartitionBound::Default {
            return self.partition_directory(place.parent).cloned();
        }
        let parent = self.tables.get(&place.parent)?;
        Some(Arc::new(PartitionDirectory::new(
            parent,
            parent.partitioning.as_ref()?.strategy,
            vec![partition.clone()],
        )))
    }

    /// The direct partitions of a table, in the order of their oids.
    pub fn partitions(&self, table: TableId) -> impl Iterator<Item = &Arc<Table>> + use<'_> {
        let ids = self.partition_trees().0.get(&table).into_iter().flat_map(|partitions| &partitions.ids);
        ids.filter_map(|id| self.tables.get(id))
    }

    /// The partitions of a table at all levels, level by level.
    pub fn descendants(&self, table: TableId) -> Vec<Arc<Table>> {
        let mut found: Vec<Arc<Table>> = self.partitions(table).cloned().collect();
        let mut next = 0;
        while let Some(id) = found.get(next).map(|partition| partition.id) {
            found.extend(self.partitions(id).cloned());
            next += 1;
        }
        found
    }

    /// The table followed by its partitions at all levels.
    pub fn with_descendants(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        std::iter::once(table.clone()).chain(self.descendants(table.id)).collect()
    }

    /// The tables that store the rows of a table: its leaf partitions, or the table itself if it is not partitioned.
    pub fn leaves(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        self.with_descendants(table).into_iter().filter(|table| !table.is_partitioned()).collect()
    }

    /// The parent of a partition, the parent of that table, and so on.
    pub fn ancestors<'a>(&'a self, table: &Table) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let parent = |table: &Table| self.tables.get(&table.partition_of.as_ref()?.parent);
        std::iter::successors(parent(table), move |table| parent(table))
    }

    /// The index of a partition that belongs to an index of one of its ancestors.
    pub fn inherited_index(&self, partition: &Table, ancestor: TableId, index: IndexId) -> Option<IndexId> {
        let place = partition.partition_of.as_ref()?;
        let of_parent = match place.parent == ancestor {
            true => index,
            false => self.inherited_index(self.tables.get(&place.parent)?, ancestor, index)?,
        };
        place.indexes.iter().find(|(parent, _)| *parent == of_parent).map(|(_, own)| *own)
    }

    /// The leaf partitions that can hold rows with given values in some columns of a table, each with the positions of its
    /// values. At a level whose key is not among the columns, every partition can hold every value.
    pub fn route_keys(
        &self,
        table: &Arc<Table>,
        columns: &[ColumnId],
        values: &[ArrayRef],
    ) -> Result<Vec<(Arc<Table>, UInt32Array)>> {
        let all: UInt32Array = (0..values.first().map_or(0, |values| values.len() as u32)).collect();
        let (mut waiting, mut found) = (vec![(table.clone(), all)], Vec::new());
        while let Some((level, positions)) = waiting.pop() {
            if !level.is_partitioned() {
                found.push((level, positions));
                continue;
            }
            let Some(directory) = self.partition_directory(level.id) else { continue };
            let values_of = |key: &KeyColumn| {
                let column = table.counterpart(&level, key.column)?;
                let values = &values[columns.iter().position(|id| *id == column.id)?];
                (*values.data_type() == column.ty.arrow_type())
                    .then(|| take(values, &positions, None).ok())?
            };
            let Some(keys) = level.partition_keys().iter().map(values_of).collect::<Option<Vec<_>>>() else {
                waiting.extend(directory.members().iter().rev().map(|it| (it.clone(), positions.clone())));
                continue;
            };
            let mut groups: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
            for (number, position) in directory.route(&keys)?.into_iter().zip(positions.values()) {
                number.into_iter().for_each(|number| groups.entry(number).or_default().push(*position));
            }
            let groups = groups.into_iter().rev();
            waiting.extend(groups.map(|(number, own)| (directory.members()[number].clone(), own.into())));
        }
        Ok(found)
    }
}
