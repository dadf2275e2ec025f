//! Divides the search of a table into searches over groups of shards. A plain table is one group. The partitions that a filter allows form one
//! group as long as they store their columns alike and have the same kind of index, so that they are searched, and spread over query nodes,
//! as the shards of one table are. The results of several groups are merged.

use super::ranking::Ranking;
use super::run::Search;
use super::shards::{Source, TableView};
use super::vectors::{ChosenIndex, VectorRanking};
use crate::context::Statement;
use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::scan::partitions::{Binding, column_in, index_in, prune, stores_alike};
use crate::scan::recorded_reads::note_read;
use quiver_base::Result;
use quiver_catalog::{Index, IndexMethod, Table};
use quiver_index::VectorIndexKind;
use quiver_storage::{PartitionLayout, RowFilter};
use std::borrow::Cow;
use std::sync::Arc;

/// The shards that one search covers, with the source and the filters bound to their column ids.
pub(super) struct ShardGroup<'a> {
    pub(super) source: Cow<'a, Source>,
    /// The partitions after that of `source`, in the order of their shards.
    pub(super) others: Vec<Arc<Table>>,
    /// The vector index of the first partition.
    pub(super) index: Option<ChosenIndex>,
    pub(super) view: TableView,
    pub(super) predicate: Option<Arc<Predicate>>,
    pub(super) null_predicate: Option<Arc<Predicate>>,
}

/// A search depends on all rows that pass its filters, however far from the query they are.
fn note_reads(
    statement: &dyn Statement,
    table: &Table,
    filter: &Option<Arc<Predicate>>,
    nulls: &Option<Arc<Predicate>>,
) {
    note_read(statement, table, filter.as_deref());
    nulls.iter().for_each(|nulls| note_read(statement, table, Some(nulls)));
}

impl Search {
    /// The groups that this execution searches.
    pub(super) fn groups(&self, statement: &dyn Statement) -> Result<Vec<ShardGroup<'_>>> {
        match &self.ranking {
            Ranking::Vectors(vectors) => self.groups_for(statement, Some(vectors)),
            _ => self.groups_for(statement, None),
        }
    }

    /// The groups for a search by `vectors`, or for a search that uses no vector index if that is `None`.
    pub(super) fn groups_for(
        &self,
        statement: &dyn Statement,
        vectors: Option<&VectorRanking>,
    ) -> Result<Vec<ShardGroup<'_>>> {
        if self.source.table.is_partitioned() {
            return self.partition_groups(statement, vectors);
        }
        note_reads(statement, &self.source.table, &self.predicate, &self.null_predicate);
        let view = TableView::new(statement, &self.source.table)?;
        Ok(vec![ShardGroup {
            source: Cow::Borrowed(&self.source),
            others: Vec::new(),
            index: vectors
                .and_then(|vectors| self.late_index(vectors, &view).or_else(|| vectors.index.clone())),
            view,
            predicate: self.predicate.clone(),
            null_predicate: self.null_predicate.clone(),
        }])
    }

    /// The index for this execution's parameters. It must hold the same kind of values as the one that was planned.
    fn late_index(&self, vectors: &VectorRanking, view: &TableView) -> Option<ChosenIndex> {
        let filter = (self.predicate.as_ref()?.expr(), self.source.table_schema.as_ref());
        let index = vectors.late_choice.as_ref()?.choose(&self.source.table, &view.layout, filter)?;
        (index.computed == vectors.index.as_ref().and_then(|planned| planned.computed)).then_some(index)
    }

    /// The groups of the partitions that have rows and that the filter allows in this execution.
    fn partition_groups(
        &self,
        statement: &dyn Statement,
        vectors: Option<&VectorRanking>,
    ) -> Result<Vec<ShardGroup<'_>>> {
        let (root, columns) = (&self.source.table, &self.source.table_columns);
        let binding = Binding::new(columns, self.predicate.as_ref(), statement)?;
        let nulls = self.null_predicate.as_ref().map(|it| it.resolved(statement)).transpose()?;
        let mut selected = prune(statement, root, binding.predicate.as_ref(), &[])?;
        // Storage breaks ties by the position of a shard, and `Hits` by its id. The shards of one table have consecutive ids.
        selected.sort_by_key(|partition| partition.table.shards.first().copied());
        // A partial index may be searched only with a filter.
        let is_partial = match vectors {
            Some(vectors) => vectors.index.as_ref().is_some_and(|index| index.is_partial),
            None => self.has_partial_text_index(),
        };
        let needs_filter = is_partial || selected.iter().any(|partition| !partition.is_covered);
        let binding = Binding { predicate: binding.predicate.filter(|_| needs_filter), ..binding };
        let mut groups: Vec<ShardGroup<'_>> = Vec::new();
        for partition in selected.into_iter().map(|partition| partition.table) {
            let view = TableView::new(statement, &partition)?;
            let filters = || -> Result<_> {
                let nulls = nulls.as_ref().map(|it| it.renumbered(|id| column_in(&partition, root, id)));
                Ok((binding.to(root, &partition)?, nulls.transpose()?))
            };
            if statement.view().is_some_and(|view| view.records_reads()) {
                let (own, nulls) = filters()?;
                note_reads(statement, &partition, &own.predicate, &nulls);
            }
            if view.row_count() == 0 {
                continue;
            }
            let index =
                vectors.map(|it| it.index_of(statement, &self.source, &partition)).transpose()?.flatten();
            let kind = |index: &Option<ChosenIndex>| index.as_ref().map(|index| index.kind);
            let fits = |group: &&mut ShardGroup<'_>| {
                kind(&group.index) == kind(&index) && stores_alike(&group.source.table, &partition)
            };
            if let Some(group) = groups.iter_mut().find(fits) {
                group.add(partition, view, index.as_ref());
                continue;
            }
            let (Binding { columns, predicate }, null_predicate) = filters()?;
            let source =
                Cow::Owned(Source { table: partition, table_columns: columns, ..self.source.clone() });
            groups.push(ShardGroup { source, others: Vec::new(), index, view, predicate, null_predicate });
        }
        groups.iter_mut().for_each(|group| group.source.to_mut().owners.sort_unstable());
        Ok(groups)
    }

    /// Whether the table has a bm25 index over only some of its rows.
    pub(super) fn has_partial_text_index(&self) -> bool {
        self.source
            .table
            .indexes
            .iter()
            .any(|index| index.text_index().is_some() && index.predicate.is_some())
    }
}

impl ShardGroup<'_> {
    /// Whether the group is searched on this machine, in memory or in local files.
    pub(super) fn is_local(&self, statement: &dyn Statement) -> bool {
        !self.is_spread(statement) && self.view.shards.iter().all(|(_, snapshot)| snapshot.is_local())
    }

    /// Whether query nodes share its searches.
    pub(super) fn is_spread(&self, statement: &dyn Statement) -> bool {
        let snapshots = self.view.shards.iter().map(|(_, snapshot)| snapshot);
        statement.query_nodes().is_some_and(|(nodes, mode)| nodes.spreads(snapshots, mode))
    }

    /// Whether the bm25 indexes have all but a few rows, so that a search need not parse many texts first.
    pub(super) fn has_parsed_texts(&self) -> bool {
        self.view.snapshots().all(|(snapshot, layout)| {
            layout.text_indexes.iter().all(|index| snapshot.is_text_indexed(index.id))
        })
    }

    /// The filter of this execution.
    pub(super) fn filter(&self, statement: &dyn Statement) -> Result<Option<Arc<dyn RowFilter>>> {
        self.predicate.as_ref().map(|predicate| predicate.prepare(statement)).transpose()
    }

    /// Adds the shards of a further partition.
    fn add(&mut self, partition: Arc<Table>, view: TableView, index: Option<&ChosenIndex>) {
        let own = &mut self.view;
        if own.partitions.is_empty() {
            let first =
                PartitionLayout { layout: own.layout.clone(), index: self.index.as_ref().map(|it| it.id) };
            own.partitions = vec![first; own.shards.len()];
        }
        own.shards.extend(view.shards);
        own.partitions
            .resize(own.shards.len(), PartitionLayout { layout: view.layout, index: index.map(|it| it.id) });
        self.source.to_mut().owners.extend(partition.shards.iter().map(|shard| (*shard, partition.id)));
        self.others.push(partition);
    }
}

impl VectorRanking {
    /// The index through which a partition is searched: the child of the parent's index, or else the partition's own index
    /// over the whole column.
    pub(super) fn index_of(
        &self,
        statement: &dyn Statement,
        root: &Source,
        partition: &Table,
    ) -> Result<Option<ChosenIndex>> {
        let kind_of = |index: &Index| match index.method {
            IndexMethod::Vector { metric, kind } if metric == self.metric => Some(kind),
            _ => None,
        };
        let indexes = partition.indexes.iter().filter_map(|index| Some((index, kind_of(index)?)));
        let found = match (&self.index, self.column.map(|at| root.table_columns[at])) {
            (Some(parent), _) => {
                let id = index_in(statement, partition, &root.table, parent.id)?;
                indexes.clone().find(|(index, _)| index.id == id)
            }
            (None, Some(ScanColumn::Stored(column))) => {
                let column = column_in(partition, &root.table, column)?;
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
