//! Runs a search, from the evaluation of its query to its rows. It blocks.

use super::hits::Hits;
use super::members::Members;
use super::metrics::SearchMetrics;
use super::partitions::ShardGroup;
use super::ranking::Ranking;
use super::shards::{Nearest, ShardHit, Source, Wanted};
use crate::context::{BATCH_ROWS, Statement};
use crate::scan::filter::Predicate;
use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::conjunction;
use quiver_base::{IndexId, Result};
use quiver_storage::Hit;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// What a hit takes in memory until its columns are fetched.
const HIT_BYTES: usize = 64;
/// The rows of a text search that are fetched at once. It may find a whole table, because all texts without a query word tie.
const FETCHED_ROWS: usize = 1_024;

/// What to search for.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub(super) source: Source,
    pub(super) ranking: Ranking,
    pub(super) wanted: Wanted,
    /// Which rows to choose from.
    pub(super) predicate: Option<Arc<Predicate>>,
    /// Set if NULL distances come first: which of the rows those are.
    pub(super) null_predicate: Option<Arc<Predicate>>,
    /// A bound on the distance, over the table's columns. The rows within it are the nearest ones, so it can wait until they are known.
    pub(super) within: Option<Arc<dyn PhysicalExpr>>,
    /// A subquery, and the rest of the filter, which waits for its values.
    pub(super) members: Option<(Members, Arc<dyn PhysicalExpr>)>,
}

impl Search {
    /// Whether all that it reads is in memory or in files of this machine.
    pub(super) fn is_local(&self, statement: &dyn Statement) -> Result<bool> {
        // The values of a subquery prune only once it has run.
        if self.members.is_some() && self.source.table.is_partitioned() {
            return Ok(false);
        }
        Ok(self.are_local(&self.groups(statement)?, statement))
    }

    /// As [`Self::is_local`], for a caller that has the [groups](Self::groups) already. Texts that are yet to be parsed count as remote.
    pub(super) fn are_local(&self, groups: &[ShardGroup<'_>], statement: &dyn Statement) -> bool {
        let reads_texts = !matches!(self.ranking, Ranking::Vectors(_));
        groups.iter().all(|group| group.is_local(statement) && (!reads_texts || group.has_parsed_texts()))
    }

    /// This search with the `values` of its subquery as a part of its filters.
    pub(super) fn among(mut self, values: &[ArrayRef]) -> datafusion::error::Result<Search> {
        let Some((members, waiting)) = self.members.take() else { return Ok(self) };
        let Source { table_schema, table_columns, .. } = &self.source;
        let rest = members.resolve(&waiting, values, table_schema)?;
        let whole = |own: Option<&Arc<Predicate>>| {
            let all = own.map(|own| own.expr().clone()).into_iter().chain([rest.clone()]);
            Predicate::new(conjunction(all), table_schema, table_columns)
        };
        let predicate = Some(whole(self.predicate.as_ref())?);
        let null_predicate = self.null_predicate.as_ref().map(|nulls| whole(Some(nulls))).transpose()?;
        Ok(Search { predicate, null_predicate, ..self })
    }
}

/// One execution of a search.
#[derive(Clone, Copy)]
pub(super) struct Execution<'a> {
    pub(super) search: &'a Search,
    pub(super) statement: &'a dyn Statement,
    pub(super) groups: &'a [ShardGroup<'a>],
    pub(super) metrics: Option<&'a SearchMetrics>,
    /// The columns that will be fetched.
    pub(super) fetched: &'a [usize],
}

/// The hits of a search whose columns are yet to be fetched.
pub(super) struct Remaining {
    hits: Hits,
    next: usize,
    _memory: MemoryReservation,
}

impl Remaining {
    /// Columns `fetched` of the next hits, and the hits after them.
    pub(super) fn fetch(
        mut self,
        table: &Source,
        fetched: &[usize],
    ) -> Result<(RecordBatch, Option<Remaining>)> {
        let end = self.hits.len().min(self.next + FETCHED_ROWS);
        let rows = self.hits.fetch(table, self.next..end, fetched)?;
        self.next = end;
        Ok((rows, (end < self.hits.len()).then_some(self)))
    }
}

impl Execution<'_> {
    /// The first rows found, in order, and the hits that follow them.
    pub(super) fn rows(&self, memory: &Arc<dyn MemoryPool>) -> Result<(RecordBatch, Option<Remaining>)> {
        let (search, source) = (self.search, &self.search.source);
        self.statement.check_cancel()?;
        let memory = MemoryConsumer::new("VectorTopK").register(memory);
        // How many rows a bound accepts is known only afterwards.
        let k = search.wanted.limit().unwrap_or(0);
        let hits = self.groups.iter().map(|group| k.min(group.view.row_count() as usize));
        memory.try_grow(hits.sum::<usize>() * HIT_BYTES).map_err(from_datafusion)?;
        let vector = match &search.ranking {
            Ranking::Vectors(vectors) => vectors.query()?,
            Ranking::Words(_) | Ranking::Fusion(_) => None,
        };
        let mut wanted = search.wanted;
        // With a NULL query all distances are NULL, so any rows are the nearest.
        let any_rows = || Ok((self.any_rows(|group| group.predicate.as_ref())?, None));
        let nulls = match (&search.ranking, &search.null_predicate) {
            (Ranking::Vectors(_), _) if vector.is_none() => return any_rows(),
            (Ranking::Words(words), Some(_)) if words.resolved()?.is_none() => return any_rows(),
            (_, Some(_)) => Some(self.any_rows(|group| group.null_predicate.as_ref())?),
            (_, None) => None,
        };
        match &nulls {
            Some(nulls) if wanted.stops_at_nulls && nulls.num_rows() > 0 => {
                return Ok((nulls.slice(0, 0), None));
            }
            Some(nulls) if nulls.num_rows() >= wanted.k => return Ok((nulls.clone(), None)),
            Some(nulls) => wanted.k -= nulls.num_rows(),
            None => {}
        }
        let in_batches = |hits: Hits| {
            memory.try_resize(hits.len() * HIT_BYTES).map_err(from_datafusion)?;
            Remaining { hits, next: 0, _memory: memory }.fetch(source, self.fetched)
        };
        let (rows, remaining) = match (&search.ranking, &vector) {
            (Ranking::Vectors(vectors), Some(query)) => {
                let hits = vectors.hits(self, query, wanted)?;
                let rows = hits.fetch(source, 0..hits.len(), self.fetched)?;
                (vectors.in_exact_order(rows, query, self.fetched)?, None)
            }
            (Ranking::Words(words), _) if let Some(hits) = words.hits(self, wanted)? => in_batches(hits)?,
            (Ranking::Fusion(fusion), _) => in_batches(fusion.hits(self, wanted)?)?,
            _ => return any_rows(),
        };
        match nulls {
            Some(nulls) => Ok((concat_batches(&rows.schema(), [&nulls, &rows])?, remaining)),
            None => Ok((rows, remaining)),
        }
    }

    /// Counts the search of one group, which has gone through `index`, and adds its hits.
    pub(super) fn add(
        &self,
        hits: &mut Hits,
        group: &ShardGroup<'_>,
        nearest: Nearest,
        index: Option<IndexId>,
    ) {
        if let Some(metrics) = self.metrics {
            metrics.record(&nearest);
        }
        self.statement.count_scan(&group.source.table, index);
        if nearest.stats.filtered_by.is_some() {
            self.statement.count_scan(&group.source.table, nearest.stats.filtered_by);
        }
        let view = nearest.spread.as_ref().map_or(&group.view, |spread| &spread.view);
        // NULLs that come first have been found already.
        let is_new = |hit: &ShardHit| hit.hit.distance.is_some() || self.search.null_predicate.is_none();
        hits.extend(&group.source, view, nearest.hits.into_iter().filter(is_new));
    }

    /// Adds the rows that pass the filter to `hits`, until `goes_on` returns false after a batch. `distances` computes their distances
    /// from `columns`.
    pub(super) fn scan(
        &self,
        hits: &mut Hits,
        columns: &[usize],
        distances: &dyn Fn(&RecordBatch) -> Result<Vec<Option<f64>>>,
        mut goes_on: impl FnMut(&mut Hits) -> bool,
    ) -> Result<()> {
        for group in self.groups {
            let (ShardGroup { source, view, .. }, mut is_open) = (group, true);
            self.statement.count_scan(&source.table, None);
            source.scan(view, columns, BATCH_ROWS, group.filter(self.statement)?, |shard, rows, ids| {
                self.statement.check_cancel()?;
                let rows = view.shards[shard].1.find(ids)?.into_iter().zip(ids).zip(distances(&rows)?);
                let found = rows.filter_map(|((locator, row_id), distance)| {
                    Some(ShardHit { shard, hit: Hit { distance, row_id: *row_id, locator: locator? } })
                });
                hits.extend(source, view, found);
                is_open = goes_on(hits);
                Ok(is_open)
            })?;
            if !is_open {
                break;
            }
        }
        Ok(())
    }

    /// As many rows that pass a predicate as the search wants.
    fn any_rows(
        &self,
        predicate: for<'a> fn(&'a ShardGroup<'_>) -> Option<&'a Arc<Predicate>>,
    ) -> Result<RecordBatch> {
        let wanted = self.search.wanted;
        let (mut left, mut batches) = (if wanted.ties { usize::MAX } else { wanted.k }, Vec::new());
        for group in self.groups {
            let filter = predicate(group).map(|it| it.prepare(self.statement)).transpose()?;
            let rows = group.source.any_rows(&group.view, self.fetched, left, filter)?;
            left -= rows.num_rows();
            batches.push(rows);
            if left == 0 {
                break;
            }
        }
        Ok(concat_batches(&Arc::new(self.search.source.row_schema.project(self.fetched)?), &batches)?)
    }
}
