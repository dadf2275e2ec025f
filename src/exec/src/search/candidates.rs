//! Chooses how a search applies its filter. The search either tests the filter on the nearest rows, in growing rounds, or has
//! storage turn the filter into a bitmap of the whole table first. Testing is chosen while it costs less than the bitmap would.

use super::shards::{Nearest, TableView};
use crate::expressions::resolve::with_values;
use crate::operators::rounds::{candidates_for, next_round};
use crate::scan::filter::Predicate;
use crate::scan::filter::fields::document_of;
use crate::scan::filter::path_keys::with_reduced_documents;
use crate::short_circuit::all_inlined;
use arrow::array::Array;
use arrow::datatypes::Schema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::expressions::{Column, InListExpr, LikeExpr};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::Result;
use quiver_index::Effort;
use quiver_storage::{FilterMethod, FilterSample, FilteredQuery, RowFilter, SearchStats};
use std::sync::Arc;

/// The estimated time to evaluate a simple filter for one row of a bitmap, in nanoseconds.
const ROW_NANOS: u64 = 10;
/// The part of that which remains if the filter is evaluated only for the distinct values of fields.
const DICTIONARY_ROW_NANOS: u64 = 3;
/// The time that each function call or set lookup adds to `ROW_NANOS`.
const CALL_NANOS: u64 = 15;
/// The same for a call on a text, an array or a JSON document.
const LONG_CALL_NANOS: u64 = 100;
/// The same for a call that evaluates a JSON path.
const PATH_CALL_NANOS: u64 = 600;
/// The time that each byte of a row's texts and documents adds, if a call reads one of them.
const TEXT_BYTE_NANOS: u64 = 2;
/// The time to find one more candidate in an index and to read its columns.
const CANDIDATE_NANOS: u64 = 2_000;
/// That time grows in proportion for vectors of more dimensions than these.
const CANDIDATE_DIMENSIONS: u64 = 384;
/// It also grows with the table, because each segment is searched for all candidates. A segment adds that time once for every this
/// many rows, up to a maximum.
const CANDIDATE_ROWS: u64 = 1 << 17;
const SEGMENT_WEIGHT_MAX: u64 = 6;
/// A bitmap that takes less than this is always built. Each round is also charged this much on top of its candidates, so
/// that a repeated filter soon gets its bitmap.
const ROUND_NANOS: u64 = 200_000;
/// The larger samples that follow an inconclusive one, as their rows in each place, and the time of a bitmap that is worth each.
const LARGER_SAMPLES: [(u32, u64); 2] = [(8, 4_000_000), (32, 20_000_000)];
/// The most candidates of one round.
pub(super) const CANDIDATES_MAX: usize = 8_192;
/// Candidates are tested in batches, until enough have passed. A batch takes about this long, within these numbers of rows.
const TESTED_NANOS: u64 = 100_000;
const TESTED_ROWS_MIN: u64 = 16;
const TESTED_ROWS_MAX: u64 = 256;

/// The same recall of more rows needs an `ef` that grows with this power of their number. On WordNet, 0.75 holds it from 10 to 320 rows.
const EF_EXPONENT: f64 = 0.8;

/// The effort with which a search for `candidates` rows finds them as reliably as `effort` finds `k` rows.
pub(super) fn widened(effort: Effort, k: usize, candidates: usize) -> Effort {
    // The constant damps the factor for a small k, for which the default effort is ample.
    let factor = (candidates as f64 + 4.0) / (k as f64 + 4.0);
    let scaled = |value: usize, factor: f64| (value as f64 * factor).ceil() as usize;
    Effort::new(
        scaled(effort.ef, factor.powf(EF_EXPONENT)).max(candidates),
        scaled(effort.probes, factor.sqrt()),
    )
}

/// The effort of a search for `candidates` rows, of which the first k that pass are wanted. The last third of them is only a margin.
pub(super) fn for_candidates(effort: Effort, k: usize, candidates: usize) -> Effort {
    let expected = (candidates - candidates / 3).saturating_sub(2).max(k);
    Effort { ef: widened(effort, k, expected).ef.max(candidates), ..widened(effort, k, candidates) }
}

/// A search with a filter that an index over all rows serves.
pub(super) struct FilteredSearch<'a> {
    pub(super) view: &'a TableView,
    /// Whether query nodes share the search, and so may have the filter's bitmaps.
    pub(super) is_spread: bool,
    /// The predicate from which the query's filter was prepared, and the schema of its columns.
    pub(super) predicate: (&'a Predicate, &'a Schema),
    pub(super) k: usize,
    /// The query of an approximate search, whose answer may differ between the two ways.
    pub(super) vector: Option<&'a [f32]>,
    /// Searches all shards: for a number of candidates without the filter, or for k rows with it.
    pub(super) search: &'a dyn Fn(Option<usize>) -> Result<Nearest>,
}

/// What a search expects of its filter.
struct Estimate {
    /// The candidates of the first round.
    candidates: usize,
    /// The time to test one row, and to build the bitmap.
    row_nanos: u64,
    bitmap_nanos: u64,
}

impl FilteredSearch<'_> {
    /// The nearest rows that pass `filter`, which is the query's own.
    pub(super) fn run(&self, filter: &dyn RowFilter) -> Result<Nearest> {
        // The next page repeats this search, and needs the same answer even if a bitmap has been cached or evicted by then.
        let query = self.vector.and_then(|vector| FilteredQuery::new(filter, vector, self.k));
        let Some((query, (_, first))) = query.zip(self.view.shards.first()) else {
            return self.by_cheaper_method(filter, false);
        };
        match first.filter_method(query) {
            Some(FilterMethod::Bitmap) => (self.search)(None),
            Some(FilterMethod::Candidates) => self.by_cheaper_method(filter, true),
            None => {
                let nearest = self.by_cheaper_method(filter, false)?;
                let method = if nearest.by_bitmap { FilterMethod::Bitmap } else { FilterMethod::Candidates };
                first.note_filter_method(query, method);
                Ok(nearest)
            }
        }
    }

    /// `is_repeated` tells that candidates have answered the same search before, and so have to answer it again.
    fn by_cheaper_method(&self, filter: &dyn RowFilter, is_repeated: bool) -> Result<Nearest> {
        let (k, shards) = (self.k, &self.view.shards);
        let Some(Estimate { candidates: mut wanted, row_nanos, bitmap_nanos }) =
            self.estimate(filter, is_repeated)
        else {
            return (self.search)(None);
        };
        let (mut stats, mut rounds) = (SearchStats::default(), Vec::new());
        let segments = shards.iter().flat_map(|(_, snapshot)| snapshot.segments());
        let rows = segments.map(|(_, size, _)| u64::from(size.rows));
        let nanos = self.vector.map_or(CANDIDATE_NANOS, |vector| candidate_nanos(vector.len(), rows));
        // The first shard tracks the cost for the whole table.
        let is_cheaper = |wanted: usize| {
            let cost = ROUND_NANOS + wanted as u64 * (nanos + row_nanos);
            is_repeated
                || shards[0].1.charge_filter(&self.view.layout, filter, cost, ROUND_NANOS + bitmap_nanos)
        };
        let mut found = None;
        while found.is_none() && wanted <= CANDIDATES_MAX && is_cheaper(wanted) {
            let mut nearest = (self.search)(Some(wanted))?;
            let is_all = nearest.hits.len() < wanted;
            rounds.push(wanted);
            // An index may rule out the row on which the filter has failed, so the bitmap decides whether that is an error.
            if self.keep_passing(&mut nearest, filter, row_nanos).is_err() {
                break;
            }
            if nearest.hits.len() == k || is_all {
                found = Some(Nearest { by_bitmap: false, ..nearest });
            } else {
                stats.add(&nearest.stats);
                wanted = next_round(k, nearest.hits.len(), wanted);
            }
        }
        let mut nearest = found.map_or_else(|| (self.search)(None), Ok)?;
        nearest.stats.add(&stats);
        Ok(Nearest { rounds, ..nearest })
    }

    /// Returns `None` if the bitmap is cached or cheap, or if the filter is too selective for a sample to tell how many candidates it needs.
    fn estimate(&self, filter: &dyn RowFilter, is_repeated: bool) -> Option<Estimate> {
        let (layout, snapshots) = (&self.view.layout, || self.view.snapshots().map(|(snapshot, _)| snapshot));
        let without_bitmap =
            || snapshots().map(|snapshot| snapshot.rows_without_bitmap(layout, filter)).sum();
        let rows: u64 = if is_repeated { self.view.row_count() } else { without_bitmap() };
        if rows == 0
            || self.is_spread && !is_repeated && snapshots().take(1).any(|first| first.has_sent(filter))
            || filter.columns().is_empty()
            || is_volatile(self.predicate.0.expr())
            || filter.scores(layout).is_some_and(|scores| scores.otherwise.is_none())
        {
            return None;
        }
        // A repeated search must decide as it did before the fields were cached.
        let share =
            snapshots().next().filter(|_| !is_repeated).map_or(1.0, |it| it.tested_share(layout, filter));
        // A path may be a parameter, and its value decides whether it reads a field or whole documents.
        let predicate = all_inlined(self.predicate.0.expr().clone()).and_then(with_values).ok()?;
        let predicate = with_reduced_documents(predicate).ok()?;
        let nanos_with = |text_bytes| row_nanos(&predicate, self.predicate.1, share, text_bytes);
        let least_nanos = nanos_with(0);
        let pays = |rows: &u64| rows * least_nanos > ROUND_NANOS;
        let by_index =
            || self.view.snapshots().map(|(it, own)| it.passing_rows(own, filter).ok()?).sum::<Option<u64>>();
        let rows = Some(rows).filter(pays).map(|rows| by_index().map_or(rows, |found| found.min(rows)));
        let rows = rows.filter(pays)?;
        let sample = |run| snapshots().next()?.sample(layout, filter, run).ok();
        let first = sample(2)?;
        let row_nanos = nanos_with(first.text_bytes);
        let bitmap_nanos = rows * row_nanos;
        let larger = LARGER_SAMPLES.iter().filter(|(_, worth)| bitmap_nanos > *worth);
        let mut samples = std::iter::once(first).chain(larger.map_while(|(run, _)| sample(*run)));
        let FilterSample { passed, tested, .. } = samples.find(|it| it.passed > 1)?;
        Some(Estimate { candidates: candidates_for(self.k, passed, tested), row_nanos, bitmap_nanos })
    }

    /// Keeps the first k hits that pass.
    fn keep_passing(&self, nearest: &mut Nearest, filter: &dyn RowFilter, row_nanos: u64) -> Result<()> {
        let batch_rows = (TESTED_NANOS / row_nanos).clamp(TESTED_ROWS_MIN, TESTED_ROWS_MAX) as usize;
        let view = nearest.spread.as_ref().map_or(self.view, |spread| &spread.view);
        let mut kept = Vec::new();
        for hits in nearest.hits.chunks(batch_rows) {
            let passes = filter.evaluate(&view.fetch(hits, filter.columns())?)?;
            let passing = (0..hits.len()).filter(|at| passes.is_valid(*at) && passes.value(*at));
            kept.extend(passing.map(|at| hits[at]).take(self.k - kept.len()));
            if kept.len() == self.k {
                break;
            }
        }
        nearest.hits = kept;
        Ok(())
    }
}

/// The estimated time to find one more candidate in the vector indexes of segments with these numbers of rows.
fn candidate_nanos(dimensions: usize, segments: impl Iterator<Item = u64>) -> u64 {
    let rows: u64 = segments.map(|rows| rows.min(SEGMENT_WEIGHT_MAX * CANDIDATE_ROWS)).sum();
    let dimensions = (dimensions as u64).max(CANDIDATE_DIMENSIONS);
    (rows / CANDIDATE_ROWS).max(1) * CANDIDATE_NANOS * dimensions / CANDIDATE_DIMENSIONS
}

/// The estimated time to evaluate a predicate for one row, if its conditions on fields are evaluated for a `share` of the rows, and
/// it reads `text_bytes` of texts and documents in a row.
fn row_nanos(predicate: &Arc<dyn PhysicalExpr>, table: &Schema, share: f64, text_bytes: u64) -> u64 {
    let is_text = |column: &Column| table.field(column.index()).data_type().is_string();
    let mut reads_whole_text = false;
    let call_nanos = |column: &Column| match table.field(column.index()).data_type().is_primitive() {
        true => CALL_NANOS,
        false => LONG_CALL_NANOS,
    };
    let scaled = |expr: &Arc<dyn PhysicalExpr>, nanos: u64| match reads_only_fields(expr) {
        true => (nanos as f64 * share) as u64,
        false => nanos,
    };
    let mut nanos = DICTIONARY_ROW_NANOS + scaled(predicate, ROW_NANOS - DICTIONARY_ROW_NANOS);
    // The closure never fails.
    let _ = predicate.apply(|expr| {
        // Segments cache the fields of documents, which then cost as much as columns.
        if document_of(expr).is_some() {
            return Ok(TreeNodeRecursion::Jump);
        }
        if expr.is::<ScalarFunctionExpr>() || expr.is::<LikeExpr>() || expr.is::<InListExpr>() {
            let usual = collect_columns(expr).iter().map(call_nanos).max().unwrap_or(0);
            nanos += scaled(expr, if usual > 0 && evaluates_path(expr) { PATH_CALL_NANOS } else { usual });
            reads_whole_text |= expr.children().into_iter().any(|it| it.downcast_ref().is_some_and(is_text));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    nanos + if reads_whole_text { text_bytes * TEXT_BYTE_NANOS } else { 0 }
}

fn evaluates_path(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.name().starts_with("jsonb_path_"))
}

fn reads_only_fields(expr: &Arc<dyn PhysicalExpr>) -> bool {
    document_of(expr).is_some() || !expr.is::<Column>() && expr.children().into_iter().all(reads_only_fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_candidates_from_many_large_segments_cost_more_than_a_bitmap() {
        assert_eq!(candidate_nanos(128, [100_000, 15_000].into_iter()), CANDIDATE_NANOS);
        let (nanos, bitmap) = (candidate_nanos(384, [580_000; 17].into_iter()), 10_000_000 * ROW_NANOS);
        assert!((40 * nanos..1_000 * nanos).contains(&bitmap));
    }
}
