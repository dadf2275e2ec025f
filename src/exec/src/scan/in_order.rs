//! Uses an ordered index to find the first rows that the operators above a scan need.

use super::CollectionScanExec;
use crate::expressions::lists::widens;
use crate::scan::filter::{Predicate, indexed_column};
use arrow::compute::SortOptions;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use quiver_base::{IndexId, Result, RowId, ShardId};
use quiver_storage::{FirstRows, IndexScan, Locator, OrderKey, RowFilter, Snapshot, TableLayout};
use std::sync::{Arc, OnceLock};

/// Rows that an index has named.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) index: IndexId,
    /// The rows of each shard, in the table's order of shards.
    pub(super) rows: Vec<Vec<(RowId, Locator)>>,
}

/// What the partitions of a scan know of the rows that come first: one finds them for all.
#[derive(Clone, Debug, Default)]
pub(super) struct FirstFound(Arc<OnceLock<Option<Found>>>);

impl CollectionScanExec {
    /// The scan for some of its rows; `None` if no index can find them.
    pub(crate) fn with_first_rows(&self, needed: FirstRows<PhysicalSortExpr>) -> Option<CollectionScanExec> {
        if let ranking @ Some(_) = self.ranking_of(&needed) {
            return Some(CollectionScanExec { ranking, first: FirstFound::default(), ..self.clone() });
        }
        let layout =
            self.layout.as_ref().filter(|layout| self.lookup.is_none() && !layout.orders.is_empty())?;
        let ids = Predicate::ids(&self.table_columns);
        let wanted = needed.map(|key| {
            let expr = self.over_table(key.expr.clone())?;
            let column = match expr.downcast_ref::<Column>() {
                Some(column) => ids[column.index()]?,
                None => indexed_column(&expr, layout, &ids).or_else(|| {
                    // A join of an int with a bigint sorts by the widened column, which has the order of the column's index.
                    let cast = expr.downcast_ref::<CastExpr>()?;
                    let narrow = cast.expr().data_type(&self.table_schema).ok()?;
                    let keeps_order = narrow == *cast.cast_type() || widens(&narrow, cast.cast_type());
                    indexed_column(cast.expr(), layout, &ids).filter(|_| keeps_order)
                })?,
            };
            let SortOptions { descending, nulls_first } = key.options;
            Some(OrderKey { column, descending, nulls_first })
        })?;
        Some(CollectionScanExec {
            wanted: Some(Arc::new(wanted)),
            first: FirstFound::default(),
            ..self.clone()
        })
    }

    /// The scan for some of the rows that the join above has partners for; `None` if no index can find them.
    pub(crate) fn with_first_partners(
        &self,
        needed: FirstRows<PhysicalSortExpr>,
    ) -> Option<CollectionScanExec> {
        let wanted_partners = self.with_first_rows(needed).filter(|_| self.limit().is_none())?.wanted;
        Some(CollectionScanExec { wanted_partners, first: FirstFound::default(), ..self.clone() })
    }

    /// The rows that are needed, and perhaps more, found once for all partitions; `None` if no index tells them.
    pub(super) fn first_found(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Option<&Found> {
        if self.wanted.is_none() && self.ranking.is_none() {
            return None;
        }
        self.first.0.get_or_init(|| self.find_first(shards, layout, filter)).as_ref()
    }

    /// Looks up the rows that are needed, and perhaps more; `None` if no index tells them.
    pub(super) fn find_first(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Option<Found> {
        let Some(wanted) = &self.wanted else { return self.find_best(shards, layout, filter) };
        let scan = IndexScan::choose(layout, wanted, filter, &[]).ok()??;
        if shards.len() > 1 {
            Snapshot::prefetch_order(shards.iter().map(|(_, snapshot)| &**snapshot), &scan).ok()?;
        }
        let rows = |(_, snapshot): &(ShardId, Arc<Snapshot>)| snapshot.index_reader(&scan)?.first_rows(&scan);
        // The filter may fail on a row that would not be looked at otherwise.
        let rows = shards.iter().map(rows).collect::<Result<Option<_>>>().ok()??;
        Some(Found { index: scan.index(), rows })
    }

    /// The index in whose order the needed rows are read and whether from its end, as far as is known when it is planned.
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
