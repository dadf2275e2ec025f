//! Executes `ORDER BY distance LIMIT k` over a collection as a search. A rule recognises this shape in the physical plan:
//!
//! ```text
//! SortExec: [distance(column, constant) …] fetch=k      SearchExec: k, query, filter, output expressions
//!   ProjectionExec, FilterExec, …                   =>
//!     CollectionScanExec: filter
//! ```
//!
//! Filters become part of the search, and projections are computed for the result rows only. The measured value may be an
//! expression if there is an index over it. A bound on the same distance needs no filter, because the nearest rows are the ones
//! within it. If more sort keys follow the distance, the sort stays, over the k nearest rows and all that tie with the last.
//!
//! A BM25 score and the result of `rrf` count as distances, and go through the same operator.
//!
//! | file | job |
//! |---|---|
//! | `rule.rs` | finds the sorts and ranks that need only their first rows |
//! | `row_ids.rs`, `tie_breakers.rs` | give the sorts that remain above a search the same order on every page |
//! | `branches.rs` | finds the tables to search below joins and UNION ALL |
//! | `carried_distance.rs` | passes distances instead of vectors through those joins |
//! | `groups.rs` | traces a search through `DISTINCT ON`, aggregates and windows |
//! | `keys.rs` | traces keys to the table that they stem from |
//! | `pattern.rs`, `ranking.rs`, `index_choice.rs`, `members.rs` | describe the search of one table |
//! | `exec.rs`, `run.rs`, `shards.rs`, `hits.rs` | run that search |
//! | `sort_keys.rs` | chooses among many ties before their columns are fetched |
//! | `sequence.rs` | extends a search on demand, for pages, rounds and cursors |
//! | `vectors.rs`, `words`, `fusion` | find the first rows by a distance, by BM25 and by `rrf` |
//! | `partitions.rs` | groups the partitions that the search has to read |
//! | `candidates.rs` | tests its filter on candidates, unless a bitmap is cheaper |
//! | `unused_indexes.rs` | explains why a sort by a distance is no search |
//! | `recheck.rs` | measures the recall of some searches in the background |

mod branches;
mod candidates;
mod carried_distance;
mod cpu_time;
mod exec;
mod fusion;
mod groups;
mod hits;
mod index_choice;
mod keys;
mod members;
mod metrics;
mod output;
mod partitions;
mod pattern;
mod ranking;
mod recheck;
mod row_ids;
mod rule;
mod run;
mod sequence;
mod shards;
mod sort_keys;
mod tie_breakers;
mod unused_indexes;
mod vectors;
mod words;

pub(crate) use exec::SearchExec;
pub(crate) use fusion::{FirstRowsOfFusion, FusionCandidatesExec};
pub use fusion::{FusionOptions, is_rank_fusion, rank_fusion, with_fusion_limit};
pub(crate) use keys::{computed, is_ranking, sorts_looked_up_rows};
pub(crate) use pattern::Pipeline;
pub(crate) use rule::VectorTopK;
pub use unused_indexes::unused_indexes;
pub(crate) use words::with_bound_scores;

use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::search::shards::{Source, Wanted};
use arrow::compute::SortOptions;
use arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column, IsNullExpr, lit};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt};
use members::{expected_rows, reads_test};
use pattern::NearestOrder;
use ranking::Ranking;
use run::Search;
use std::sync::Arc;

/// The rows that a sort with a limit asks for.
#[derive(Clone, Copy, Debug)]
struct Goal {
    /// The options of the first sort key.
    options: SortOptions,
    wanted: Wanted,
    /// Whether a text search may leave out the rows without a query word.
    matches_only: bool,
}

impl Goal {
    /// The search for the first rows of a pipeline with the output columns `schema`; `None` if `key` is no distance.
    fn search(
        self,
        pipeline: Pipeline,
        key: &Arc<dyn PhysicalExpr>,
        schema: SchemaRef,
    ) -> Result<Option<SearchExec>> {
        let order = NearestOrder::of(&pipeline.over_table(key.clone())?, self.options.descending);
        let Some(order) = order else { return Ok(None) };
        let Some((order, ranking)) = pipeline.ranking(order, self.matches_only)? else { return Ok(None) };
        self.planned(pipeline, ranking, Some(&order), schema).map(Some)
    }

    /// Builds the operator for a ranking of a pipeline's rows. `order` is the ranking's order, if it has a single one.
    fn planned(
        self,
        pipeline: Pipeline,
        mut ranking: Ranking,
        order: Option<&NearestOrder>,
        schema: SchemaRef,
    ) -> Result<SearchExec> {
        let own = pipeline.own_filters().len();
        let Pipeline { scan, outputs, mut filters, members } = pipeline;
        let (table, waiting) = (&scan.table_schema, filters.split_off(own));
        let bounded = order.filter(|_| !self.wanted.is_on_demand);
        let (within, filters): (Vec<_>, Vec<_>) =
            filters.into_iter().partition(|it| bounded.is_some_and(|order| order.is_bounded_by(it)));
        let predicate = |filters: Vec<Arc<dyn PhysicalExpr>>| {
            let all = conjunction_opt(filters);
            all.map(|all| Predicate::new(all, table, &scan.table_columns)).transpose()
        };
        // A NULL distance never satisfies a bound.
        let null_filters = order.filter(|_| self.options.nulls_first && within.is_empty()).map(|order| {
            let is_null = Arc::new(IsNullExpr::new(order.measured.clone()));
            filters.iter().cloned().chain([is_null as Arc<dyn PhysicalExpr>]).collect()
        });
        let within = conjunction_opt(within);
        if let Some(at_zero) = within.clone().map(|it| ranking.with_score(it, &lit(0.0))).transpose()?
            && let Ranking::Words(words) = &mut ranking
            && !self.matches_only
        {
            words.wants_all = at_zero;
        }
        let search = Search {
            ranking,
            wanted: self.wanted,
            predicate: predicate(filters)?,
            null_predicate: null_filters.map(predicate).transpose()?.flatten(),
            within,
            members: members.zip(conjunction_opt(waiting)),
            source: Source::of(&scan),
            resumption: None,
            sort_keys: None,
        };
        SearchExec::new(search, outputs, schema, &scan)
    }
}

impl Pipeline {
    /// The filters before the first that reads the subquery's test. Conditions keep their order, so that filter and all
    /// later ones must wait for the subquery's values.
    fn own_filters(&self) -> &[Arc<dyn PhysicalExpr>] {
        let own = self.filters.iter().position(|filter| reads_test(filter, &self.scan.table_schema));
        &self.filters[..own.unwrap_or(self.filters.len())]
    }

    /// The ranking that finds the pipeline's rows in `order`, and that order in the form that indexes use. Returns `None` if
    /// no search can find them.
    fn ranking(
        &self,
        mut order: NearestOrder,
        matches_only: bool,
    ) -> Result<Option<(NearestOrder, Ranking)>> {
        let (Pipeline { scan, outputs, filters, members }, table) = (self, &self.scan.table_schema);
        // Storage cannot test `tableoid`, or any other column that it does not store.
        let is_hidden = |column: &Column| {
            scan.table_columns.get(column.index()).is_some_and(|it| !matches!(it, ScanColumn::Stored(_)))
        };
        let mut tests = filters.iter().chain(members.as_ref().map(|it| &it.key));
        if tests.any(|it| collect_columns(it).iter().any(is_hidden)) {
            return Ok(None);
        }
        // A join sees each value once, which is quicker than building a set of more values than there are rows to search.
        let has_too_many =
            members.as_ref().is_some_and(|it| expected_rows(scan).is_some_and(|rows| it.expected() > rows));
        let values = || outputs.iter().map(|(expr, _)| expr).chain([&order.measured]);
        if has_too_many || values().any(|it| reads_test(it, table)) {
            return Ok(None);
        }
        // A union casts a column that is nullable in only some of its branches.
        while let Some(cast) = order.measured.downcast_ref::<CastExpr>()
            && cast.expr().data_type(table)? == *cast.cast_type()
        {
            order.measured = cast.expr().clone();
        }
        Ok(Ranking::of(&order, scan, self.own_filters(), matches_only)?.map(|ranking| (order, ranking)))
    }
}

#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod tests;
