//! Runs a search, from the evaluation of its query vector to its rows. It blocks.

use super::members::Members;
use super::metrics::SearchMetrics;
use super::partitions::{ShardGroup, merged};
use crate::context::Statement;
use crate::expressions::resolve::without_rows;
use crate::scan::filter::Predicate;
use crate::scan::indexed_expressions::{sparse_vector, zeros_and_ones};
use crate::search::shards::{Nearest, QueryVector, Values, VectorSource, Wanted};
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::conjunction;
use quiver_index::Metric;
use quiver_types::to_datafusion;
use quiver_types::vector::Vectors;
use std::sync::Arc;

/// What a hit takes in memory until its columns are fetched.
const HIT_BYTES: usize = 64;

/// What to search for.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub(super) source: VectorSource,
    /// The query vector; reads no column.
    pub(super) query: Arc<dyn PhysicalExpr>,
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
    pub(super) fn is_local(&self, statement: &dyn Statement) -> quiver_base::Result<bool> {
        // The values of a subquery prune only once it has run.
        if self.members.is_some() && self.source.table.is_partitioned() {
            return Ok(false);
        }
        Ok(self.groups(statement)?.iter().all(|group| group.is_local(statement)))
    }

    /// This search with the `values` of its subquery as a part of its filters.
    pub(super) fn among(mut self, values: &[ArrayRef]) -> Result<Search> {
        let Some((members, waiting)) = self.members.take() else { return Ok(self) };
        let VectorSource { table_schema, table_columns, .. } = &self.source;
        let rest = members.resolve(&waiting, values, table_schema)?;
        let whole = |own: Option<&Arc<Predicate>>| {
            let all = own.map(|own| own.expr().clone()).into_iter().chain([rest.clone()]);
            Predicate::new(conjunction(all), table_schema, table_columns)
        };
        let predicate = Some(whole(self.predicate.as_ref())?);
        let null_predicate = self.null_predicate.as_ref().map(|nulls| whole(Some(nulls))).transpose()?;
        Ok(Search { predicate, null_predicate, ..self })
    }

    /// Columns `fetched` of the rows found, in order.
    pub(super) fn rows(
        &self,
        statement: &dyn Statement,
        memory: &Arc<dyn MemoryPool>,
        metrics: Option<&SearchMetrics>,
        fetched: &[usize],
    ) -> Result<RecordBatch> {
        self.rows_of(&self.groups(statement).map_err(to_datafusion)?, statement, memory, metrics, fetched)
    }

    /// As [`Self::rows`], for a caller that has the [groups](Self::groups) already.
    pub(super) fn rows_of(
        &self,
        groups: &[ShardGroup<'_>],
        statement: &dyn Statement,
        memory: &Arc<dyn MemoryPool>,
        metrics: Option<&SearchMetrics>,
        fetched: &[usize],
    ) -> Result<RecordBatch> {
        statement.check_cancel().map_err(to_datafusion)?;
        let memory = MemoryConsumer::new("VectorTopK").register(memory);
        let hits = groups.iter().map(|group| self.wanted.k.min(group.view.row_count() as usize));
        memory.try_grow(hits.sum::<usize>() * HIT_BYTES)?;
        let query = query_vector(&self.query, self.source.values)?;
        let Some(query) = &query else {
            // All distances are NULL, so any rows are the nearest.
            return self.any_rows(statement, groups, |group| group.predicate.clone(), fetched);
        };
        let mut wanted = self.wanted;
        let nulls = match &self.null_predicate {
            Some(_) => {
                Some(self.any_rows(statement, groups, |group| group.null_predicate.clone(), fetched)?)
            }
            None => None,
        };
        let null_rows = nulls.as_ref().map_or(0, RecordBatch::num_rows);
        if null_rows >= wanted.k {
            return Ok(nulls.unwrap_or_else(|| RecordBatch::new_empty(Arc::new(Schema::empty()))));
        }
        wanted.k -= null_rows;
        let search = |ShardGroup { source, view, predicate, .. }: &ShardGroup<'_>| {
            let nearest = source.nearest(view, statement, query, wanted, predicate.as_deref(), fetched)?;
            if let Some(metrics) = metrics {
                metrics.record(&nearest);
            }
            let Nearest { mut hits, stats, spread, .. } = nearest;
            let index = source.index.as_ref().filter(|_| statement.search().use_index);
            statement.count_scan(&source.table, index.map(|index| index.id));
            if stats.filtered_by.is_some() {
                statement.count_scan(&source.table, stats.filtered_by);
            }
            if nulls.is_some() {
                hits.retain(|hit| hit.hit.distance.is_some());
            }
            let rows = source.fetch(spread.as_ref().map_or(view, |spread| &spread.view), &hits, fetched)?;
            quiver_base::Result::Ok((rows, hits))
        };
        let rows = match groups {
            [only] => search(only).map_err(to_datafusion)?.0,
            _ => {
                let found = groups.iter().map(|group| {
                    search(group)
                        .map(|(rows, hits)| (rows, hits.iter().map(|hit| hit.hit.distance).collect()))
                });
                let found = found.collect::<quiver_base::Result<_>>().map_err(to_datafusion)?;
                merged(Arc::new(self.source.table_schema.project(fetched)?), found, wanted)
                    .map_err(to_datafusion)?
            }
        };
        let rows = self.in_exact_order(rows, query, fetched)?;
        Ok(match nulls {
            Some(nulls) => concat_batches(&rows.schema(), [&nulls, &rows])?,
            None => rows,
        })
    }

    fn any_rows(
        &self,
        statement: &dyn Statement,
        groups: &[ShardGroup<'_>],
        predicate: impl Fn(&ShardGroup<'_>) -> Option<Arc<Predicate>>,
        fetched: &[usize],
    ) -> Result<RecordBatch> {
        let (mut left, mut batches) = (if self.wanted.ties { usize::MAX } else { self.wanted.k }, Vec::new());
        for group in groups {
            let filter =
                predicate(group).map(|it| it.prepare(statement)).transpose().map_err(to_datafusion)?;
            let rows = group.source.any_rows(&group.view, fetched, left, filter).map_err(to_datafusion)?;
            left -= rows.num_rows();
            batches.push(rows);
            if left == 0 {
                break;
            }
        }
        Ok(concat_batches(&Arc::new(self.source.table_schema.project(fetched)?), &batches)?)
    }

    /// A cosine's search score has fewer digits than the distance function's result: rows that are shown with it are put in
    /// its order.
    fn in_exact_order(
        &self,
        rows: RecordBatch,
        query: &QueryVector,
        fetched: &[usize],
    ) -> Result<RecordBatch> {
        let QueryVector::Dense(query) = query else { return Ok(rows) };
        let vectors = self.source.column.and_then(|column| fetched.binary_search(&column).ok());
        let Some(at) = vectors.filter(|_| self.source.metric == Metric::Cosine) else { return Ok(rows) };
        let vectors = Vectors::from_array(rows.column(at)).map_err(to_datafusion)?;
        let distances: Vec<f64> = (0..rows.num_rows())
            .map_while(|row| {
                vectors.row(row).map(|vector| self.source.metric.distance_between(vector, query))
            })
            .take_while(|distance| !distance.is_nan())
            .collect();
        if distances.is_sorted() {
            return Ok(rows);
        }
        let mut order: Vec<u32> = (0..rows.num_rows() as u32).collect();
        order[..distances.len()].sort_by(|a, b| distances[*a as usize].total_cmp(&distances[*b as usize]));
        Ok(take_record_batch(&rows, &UInt32Array::from(order))?)
    }
}

/// The query vector, once scalar subqueries have run.
fn query_vector(query: &Arc<dyn PhysicalExpr>, values: Values) -> Result<Option<QueryVector>> {
    let value = without_rows(query)?;
    if matches!(values, Values::Bit | Values::Sparsevec) {
        let array = value.to_array()?;
        let Some(stored) = array.as_binary_opt::<i32>().filter(|stored| stored.is_valid(0)) else {
            return Ok(None);
        };
        let vector = match values {
            Values::Bit => zeros_and_ones(stored.value(0)).map(QueryVector::Dense),
            _ => sparse_vector(stored.value(0)).map(QueryVector::Sparse),
        };
        return vector.map(Some).map_err(to_datafusion);
    }
    let vectors = Vectors::from_scalar(&value).map_err(to_datafusion)?;
    Ok(vectors.row(0).map(|vector| QueryVector::Dense(vector.to_vec())))
}
