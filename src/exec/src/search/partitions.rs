//! Divides the search of a table into searches over groups of shards. A plain table is one group. The partitions that a filter allows form one
//! group as long as they store their columns alike and have the same kind of index, so that they are searched, and spread over query nodes,
//! as the shards of one table are. The results of several groups are merged.

use super::run::Search;
use super::shards::{ChosenIndex, TableView, VectorSource, Wanted, compare_distances};
use crate::context::Statement;
use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::scan::partitions::{Binding, column_in, index_in, prune, stores_alike};
use arrow::array::UInt32Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use quiver_base::Result;
use quiver_cluster::{Index, IndexMethod, Table};
use quiver_index::VectorIndexKind;
use quiver_storage::PartitionLayout;
use std::borrow::Cow;
use std::sync::Arc;

/// Shards that one search covers, with the source and the filters by the ids of their columns.
pub(super) struct ShardGroup<'a> {
    pub(super) source: Cow<'a, VectorSource>,
    pub(super) view: TableView,
    pub(super) predicate: Option<Arc<Predicate>>,
    pub(super) null_predicate: Option<Arc<Predicate>>,
}

impl Search {
    /// The groups that this execution searches.
    pub(super) fn groups(&self, statement: &dyn Statement) -> Result<Vec<ShardGroup<'_>>> {
        if self.source.table.is_partitioned() {
            return self.partition_groups(statement);
        }
        Ok(vec![ShardGroup {
            source: Cow::Borrowed(&self.source),
            view: TableView::new(statement, &self.source.table)?,
            predicate: self.predicate.clone(),
            null_predicate: self.null_predicate.clone(),
        }])
    }

    /// The groups of the partitions that have rows and that the filter allows in this execution.
    fn partition_groups(&self, statement: &dyn Statement) -> Result<Vec<ShardGroup<'_>>> {
        let (root, columns) = (&self.source.table, &self.source.table_columns);
        let binding = Binding::new(columns, self.predicate.as_ref(), statement)?;
        let nulls = self.null_predicate.as_ref().map(|it| it.resolved(statement)).transpose()?;
        let selected = prune(statement, root, binding.predicate.as_ref(), &[]);
        // A partial index may be searched only with a filter.
        let needs_filter = selected.iter().any(|partition| !partition.is_covered)
            || self.source.index.as_ref().is_some_and(|index| index.is_partial);
        let binding = Binding { predicate: binding.predicate.filter(|_| needs_filter), ..binding };
        let mut groups: Vec<ShardGroup<'_>> = Vec::new();
        for partition in selected.into_iter().map(|partition| partition.table) {
            let view = TableView::new(statement, &partition)?;
            if view.row_count() == 0 {
                continue;
            }
            let index = self.source.index_of(statement, &partition)?;
            let kind = |index: &Option<ChosenIndex>| index.as_ref().map(|index| index.kind);
            let fits = |group: &&mut ShardGroup<'_>| {
                kind(&group.source.index) == kind(&index) && stores_alike(&group.source.table, &partition)
            };
            if let Some(group) = groups.iter_mut().find(fits) {
                group.add(&partition, view, index.as_ref());
                continue;
            }
            let Binding { columns, predicate } = binding.to(root, &partition)?;
            let null_predicate =
                nulls.as_ref().map(|it| it.renumbered(|id| column_in(&partition, root, id))).transpose()?;
            let source = VectorSource {
                table: partition,
                table_schema: self.source.table_schema.clone(),
                table_columns: columns,
                index,
                owners: Vec::new(),
                ..self.source
            };
            groups.push(ShardGroup { source: Cow::Owned(source), view, predicate, null_predicate });
        }
        groups.iter_mut().for_each(|group| group.source.to_mut().owners.sort_unstable());
        Ok(groups)
    }
}

impl ShardGroup<'_> {
    /// Whether the group is searched on this machine, in memory or in local files.
    pub(super) fn is_local(&self, statement: &dyn Statement) -> bool {
        let snapshots = || self.view.shards.iter().map(|(_, snapshot)| snapshot);
        let nodes = statement.query_nodes();
        !nodes.is_some_and(|(nodes, mode)| nodes.spreads(&snapshots().cloned().collect::<Vec<_>>(), mode))
            && snapshots().all(|snapshot| snapshot.is_local())
    }

    /// Adds the shards of a further partition.
    fn add(&mut self, partition: &Table, view: TableView, index: Option<&ChosenIndex>) {
        let own = &mut self.view;
        if own.partitions.is_empty() {
            let first = PartitionLayout {
                layout: own.layout.clone(),
                index: self.source.index.as_ref().map(|it| it.id),
            };
            own.partitions = vec![first; own.shards.len()];
        }
        own.shards.extend(view.shards);
        own.partitions
            .resize(own.shards.len(), PartitionLayout { layout: view.layout, index: index.map(|it| it.id) });
        self.source.to_mut().owners.extend(partition.shards.iter().map(|shard| (*shard, partition.id)));
    }
}

impl VectorSource {
    /// The index through which a partition is searched: the one that belongs to the parent's, or else one of its own over the whole column.
    pub(super) fn index_of(
        &self,
        statement: &dyn Statement,
        partition: &Table,
    ) -> Result<Option<ChosenIndex>> {
        let kind_of = |index: &Index| match index.method {
            IndexMethod::Vector { metric, kind } if metric == self.metric => Some(kind),
            _ => None,
        };
        let indexes = partition.indexes.iter().filter_map(|index| Some((index, kind_of(index)?)));
        let found = match (&self.index, self.column.map(|at| self.table_columns[at])) {
            (Some(parent), _) => {
                let id = index_in(statement, partition, &self.table, parent.id)?;
                indexes.clone().find(|(index, _)| index.id == id)
            }
            (None, Some(ScanColumn::Stored(column))) => {
                let column = column_in(partition, &self.table, column)?;
                let whole =
                    indexes.filter(|(index, _)| index.is_plain() && index.columns[0].column == column);
                whole.min_by_key(|(_, kind)| !matches!(kind, VectorIndexKind::Hnsw(_)))
            }
            (None, _) => None,
        };
        Ok(found.map(|(index, kind)| ChosenIndex {
            id: index.id,
            name: index.name.clone(),
            kind,
            is_partial: index.predicate.is_some(),
            computed: self.index.as_ref().and_then(|parent| parent.computed),
        }))
    }
}

/// The nearest rows of one group, nearest first, with their distances.
pub(super) type GroupRows = (RecordBatch, Vec<Option<f64>>);

/// The wanted rows among those of any number of groups.
pub(super) fn merged(schema: SchemaRef, groups: Vec<GroupRows>, wanted: Wanted) -> Result<RecordBatch> {
    let (batches, distances): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
    let (rows, distances) = (concat_batches(&schema, &batches)?, distances.concat());
    let compare = |a: &u32, b: &u32| compare_distances(distances[*a as usize], distances[*b as usize]);
    let mut order: Vec<u32> = (0..distances.len() as u32).collect();
    order.sort_by(compare);
    let count = match order.get(wanted.k - 1) {
        Some(last) if wanted.ties => order.partition_point(|row| compare(row, last).is_le()),
        _ => wanted.k,
    };
    order.truncate(count);
    match rows.num_columns() {
        0 => Ok(rows.slice(0, order.len())),
        _ => Ok(take_record_batch(&rows, &UInt32Array::from(order))?),
    }
}
