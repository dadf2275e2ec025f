//! Uses an ordered index to find the first rows that the operators above a scan need.

use super::CollectionScanExec;
use crate::context::Statement;
use crate::expressions::lists::widens;
use crate::plan_nodes::Expression;
use crate::scan::filter::{Predicate, indexed_column};
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use quiver_base::{ColumnId, IndexId, Result, RowId, ShardId};
use quiver_storage::{FirstRows, IndexScan, Locator, OrderKey, RowFilter, Snapshot, TableLayout};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The rows that an index has found.
#[derive(Clone, Debug)]
pub(super) struct Found {
    /// It is `None` if the rows were found at the beginning of the table instead.
    pub(super) index: Option<IndexId>,
    /// The rows of each shard, in the table's order of shards.
    pub(super) rows: Vec<Vec<(RowId, Locator)>>,
}

/// The first rows, which one partition of a scan finds and all partitions share.
#[derive(Clone, Debug, Default)]
pub(super) struct FirstFound(Arc<OnceLock<Option<Found>>>);

/// The stored or indexed column that sorts as an expression over a table does. The table's column `i` is `ids[i]`.
pub(super) fn sort_column(
    expr: &Expression,
    schema: &Schema,
    layout: &TableLayout,
    ids: &[Option<ColumnId>],
) -> Option<ColumnId> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return ids[column.index()];
    }
    indexed_column(expr, layout, ids).or_else(|| {
        // A join of an int with a bigint sorts by the widened column, which has the order of the column's index.
        let cast = expr.downcast_ref::<CastExpr>()?;
        let narrow = cast.expr().data_type(schema).ok()?;
        let keeps_order = narrow == *cast.cast_type() || widens(&narrow, cast.cast_type());
        indexed_column(cast.expr(), layout, ids).filter(|_| keeps_order)
    })
}

impl CollectionScanExec {
    /// The scan restricted to the needed rows, or `None` if no index can find them.
    pub(crate) fn with_first_rows(&self, needed: FirstRows<PhysicalSortExpr>) -> Option<CollectionScanExec> {
        if let ranking @ Some(_) = self.ranking_of(&needed) {
            return Some(CollectionScanExec { ranking, first: FirstFound::default(), ..self.clone() });
        }
        let layout =
            self.layout.as_ref().filter(|layout| self.lookup.is_none() && !layout.orders.is_empty())?;
        let ids = Predicate::ids(&self.table_columns);
        let wanted = needed.map(|key| {
            let expr = self.over_table(key.expr.clone())?;
            let column = sort_column(&expr, &self.table_schema, layout, &ids)?;
            let SortOptions { descending, nulls_first } = key.options;
            Some(OrderKey { column, descending, nulls_first })
        })?;
        Some(CollectionScanExec {
            wanted: Some(Arc::new(wanted)),
            first: FirstFound::default(),
            ..self.clone()
        })
    }

    /// The scan restricted to the needed rows among those with a join partner, or `None` if no index can find them.
    pub(crate) fn with_first_partners(
        &self,
        needed: FirstRows<PhysicalSortExpr>,
    ) -> Option<CollectionScanExec> {
        let wanted_partners = self.with_first_rows(needed).filter(|_| self.limit().is_none())?.wanted;
        Some(CollectionScanExec { wanted_partners, first: FirstFound::default(), ..self.clone() })
    }

    /// A superset of the needed rows, found once for all partitions. `None` if no index can find them.
    pub(super) fn first_found(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Option<&Found> {
        if self.wanted.is_none() && self.ranking.is_none() && self.limit().is_none() {
            return None;
        }
        self.first.0.get_or_init(|| self.find_first(shards, layout, filter)).as_ref()
    }

    /// Looks up a superset of the needed rows. Returns `None` if no index can find them.
    pub(super) fn find_first(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Option<Found> {
        if let Some(page) = &self.page {
            return Some(Found::clone(page));
        }
        if let found @ Some(_) = filter.and_then(|filter| self.find_near_at_start(shards, layout, filter)) {
            return found;
        }
        let Some(wanted) = &self.wanted else { return self.find_best(shards, layout, filter) };
        let scan = IndexScan::choose(layout, wanted, filter, &[]).ok()??;
        if shards.len() > 1 {
            Snapshot::prefetch_order(shards.iter().map(|(_, snapshot)| &**snapshot), &scan).ok()?;
        }
        let rows = |(_, snapshot): &(ShardId, Arc<Snapshot>)| snapshot.index_reader(&scan)?.first_rows(&scan);
        // The filter may fail on a row that would not be looked at otherwise.
        let rows = shards.iter().map(rows).collect::<Result<Option<_>>>().ok()??;
        Some(Found { index: Some(scan.index()), rows })
    }

    /// The number of rows that a sort with a limit needs, if the scan looks for them in the only shard of its table.
    pub(crate) fn sorted_rows(&self) -> Option<usize> {
        let is_one_shard = !self.table.is_partitioned() && self.table.shards.len() == 1;
        let is_plain = is_one_shard && self.limit().is_none() && self.join_keys.is_none();
        self.wanted.as_ref().filter(|it| is_plain && it.group_by.is_empty()).map(|it| it.rows)
    }

    /// Whether all data is local, so that no read can wait for the network.
    pub(crate) fn is_local(&self, statement: &dyn Statement) -> Result<bool> {
        Ok(self.local_shards(statement)?.is_some())
    }

    /// The scan for a page of its [sorted rows](Self::sorted_rows), and the number of rows before the page that it leaves out. Blocks.
    pub(crate) fn of_page(
        &self,
        statement: &dyn Statement,
        page: Range<usize>,
    ) -> Result<(CollectionScanExec, usize)> {
        let whole = CollectionScanExec { wanted: None, first: FirstFound::default(), ..self.clone() };
        let (snapshots, layout) = (self.snapshots(statement)?, statement.layout(&self.table));
        let ([snapshot], Some(wanted)) = (&snapshots[..], &self.wanted) else { return Ok((whole, 0)) };
        let wanted = &FirstRows { rows: page.end, ..FirstRows::clone(wanted) };
        let filter = self.predicate.as_ref().map(|it| it.prepare(statement)).transpose()?;
        // As in `find_first`, an error is left to the scan of the whole table.
        let found =
            IndexScan::choose(&layout, wanted, filter.as_deref(), &[]).ok().flatten().and_then(|scan| {
                Some((scan.index(), snapshot.index_reader(&scan).ok()?.rows_after(&scan, page.start).ok()??))
            });
        let Some((index, (skipped, rows))) = found else { return Ok((whole, 0)) };
        let wanted = Some(Arc::new(FirstRows { rows: page.end - skipped, ..wanted.clone() }));
        let page = Some(Arc::new(Found { index: Some(index), rows: vec![rows] }));
        Ok((CollectionScanExec { wanted, page, ..whole }, skipped))
    }

    /// The index that provides the needed rows in order, and whether it is read backwards, as far as is known at planning time.
    pub(crate) fn order_index(&self) -> Option<(IndexId, bool)> {
        let (layout, wanted) = (self.layout.as_ref()?, self.wanted.as_ref()?);
        let filter = self.predicate.as_ref().and_then(|predicate| predicate.known());
        let Some(predicate) = self.predicate.as_ref().filter(|_| filter.is_none()) else {
            let scan = IndexScan::choose(layout, wanted, filter, &[]).ok()??;
            return Some((scan.index(), scan.is_backwards()));
        };
        let (ids, read) = (Predicate::ids(&self.table_columns), collect_columns(predicate.expr()));
        wanted.likely_index(layout, &|id| read.iter().any(|column| ids[column.index()] == Some(id)))
    }
}
