//! The parameterised index scan: the inner side of a nested loop. It searches an index once for each outer row, and fetches the
//! candidates of many outer rows together. The caller tests its whole condition on them.
//!
//! `first_rows.rs` is the variant for an inner query with `ORDER BY … LIMIT`, which reads the index in order.

mod aggregated;
mod condition;
mod first_rows;

pub(crate) use condition::{IndexCondition, fitted, uncast};
pub(crate) use first_rows::IndexLoop;

use super::CollectionScanExec;
use crate::context::{BATCH_ROWS, Statement};
use arrow::array::Array;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::{Count, MetricBuilder};
use quiver_base::{Result, RowId, batch_bytes};
use quiver_storage::{IndexProbe, Locator, Matches, RowFilter, TableLayout, batch_of};
use std::collections::VecDeque;
use std::sync::Arc;

/// The cost of searching an index, where scanning one row costs 1.
pub(crate) const SEARCH_COST: usize = 40;
/// The cost of following an index entry to its row.
pub(crate) const ENTRY_COST: usize = 10;

/// The rows of the first fetch, which shows how long rows are.
const FIRST_ROWS: usize = 128;
/// The approximate size of later fetches, with the outer row that stands beside each row.
const FETCH_BYTES: usize = 4 << 20;

/// A scan that is open for the outer rows of one execution. Its methods block.
pub(crate) struct ParameterizedScan {
    scan: CollectionScanExec,
    statement: Arc<dyn Statement>,
    layout: Arc<TableLayout>,
    filter: Option<Arc<dyn RowFilter>>,
    /// For each shard, its indexes and the candidates that wait with the number of their outer row.
    shards: Vec<(IndexProbe, VecDeque<(u32, Matches)>)>,
    fetch_rows: usize,
    outer_row_bytes: usize,
    /// The entries and the rows that EXPLAIN ANALYZE shows.
    counts: Option<[Count; 2]>,
    is_counted: bool,
    /// The cost of the work so far.
    pub(crate) spent: usize,
}

/// Rows of one shard that pass the scan's filter, each found for an outer row.
pub(crate) struct Candidates {
    pub(crate) outer_rows: Vec<u32>,
    pub(crate) shard: usize,
    pub(crate) ids: Vec<RowId>,
    pub(crate) rows: RecordBatch,
}

impl ParameterizedScan {
    /// Scalar subqueries must have run.
    pub(crate) fn open(
        scan: &CollectionScanExec,
        statement: Arc<dyn Statement>,
    ) -> Result<ParameterizedScan> {
        let layout = statement.layout(&scan.table);
        let filter = scan.predicate.as_ref().map(|it| it.prepare(statement.as_ref())).transpose()?;
        let open = |snapshot| (IndexProbe::new(snapshot, layout.clone(), filter.as_deref()), VecDeque::new());
        Ok(ParameterizedScan {
            shards: statement.snapshots(&scan.table)?.into_iter().map(open).collect(),
            scan: scan.clone(),
            statement,
            layout,
            filter,
            fetch_rows: FIRST_ROWS,
            outer_row_bytes: 0,
            counts: None,
            is_counted: false,
            spent: 0,
        })
    }

    /// Lets the scan's metrics count the work.
    pub(crate) fn measure(&mut self) {
        let metric = || MetricBuilder::new(&self.scan.metrics);
        self.counts = Some([metric().counter("rows_by_index", 0), metric().output_rows(0)]);
    }

    /// Whether no read can wait for another machine.
    pub(crate) fn is_local(&self) -> bool {
        self.shards.iter().all(|(probe, _)| probe.snapshot().is_local())
    }

    /// The cost of running the scan once without parameters.
    pub(crate) fn cost_of_whole_scan(&self) -> usize {
        self.scan.cost(self.shards.iter().map(|(probe, _)| probe.snapshot().rows_estimate()).sum()) as usize
    }

    /// Searches for the outer rows in turn, until they have more than `entries_max` candidates. Returns the numbers of outer rows and
    /// of candidates. Candidates of an earlier call are dropped.
    pub(crate) fn search(
        &mut self,
        condition: &IndexCondition,
        outer: &RecordBatch,
        entries_max: usize,
    ) -> Result<(usize, usize)> {
        self.statement.check_cancel()?;
        self.shards.iter_mut().for_each(|(_, waiting)| waiting.clear());
        self.outer_row_bytes = batch_bytes(outer) / outer.num_rows().max(1);
        let (alternatives_of, mut rows, mut entries) = (condition.bind(outer), 0, 0);
        while rows < outer.num_rows() && entries <= entries_max {
            let alternatives = alternatives_of(rows);
            for (probe, waiting) in &mut self.shards {
                let matches = probe.search(&alternatives)?;
                entries += matches.len();
                waiting.extend((!matches.is_empty()).then_some((rows as u32, matches)));
            }
            self.spent += SEARCH_COST * alternatives.len() * self.shards.len();
            rows += 1;
        }
        if !std::mem::replace(&mut self.is_counted, true) {
            self.statement
                .count_scan(&self.scan.table, self.shards.iter().find_map(|(it, _)| it.used_index()));
        }
        Ok((rows, entries))
    }

    /// Fetches some of the waiting candidates, at most `each` of one outer row. Returns `None` if no wanted outer row has any left.
    pub(crate) fn fetch(
        &mut self,
        each: usize,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Result<Option<Candidates>> {
        let Some(shard) = self.shards.iter().position(|(_, waiting)| !waiting.is_empty()) else {
            return Ok(None);
        };
        self.statement.check_cancel()?;
        let (probe, waiting) = &mut self.shards[shard];
        let (mut outer_rows, mut found, mut taken) = (Vec::new(), Vec::new(), 0);
        for _ in 0..waiting.len() {
            let Some((row, mut matches)) = waiting.pop_front().filter(|(row, _)| is_wanted(*row)) else {
                continue;
            };
            taken += probe.take(&mut matches, each.min(self.fetch_rows - taken), &mut found)?;
            outer_rows.resize(found.len(), row);
            match matches.is_empty() {
                true => {}
                false if taken == self.fetch_rows => waiting.push_front((row, matches)),
                false => waiting.push_back((row, matches)),
            }
            if taken == self.fetch_rows {
                break;
            }
        }
        self.spent += taken * ENTRY_COST;
        let (snapshot, layout) = (probe.snapshot(), &self.layout);
        let (mut ids, mut locators): (Vec<RowId>, Vec<Locator>) = found.into_iter().unzip();
        let mut bytes = 0;
        if let Some(filter) = self.filter.as_ref().filter(|_| !ids.is_empty()) {
            let inputs = snapshot.fetch(layout, &locators, filter.columns())?;
            bytes += batch_bytes(&inputs) / ids.len();
            let passes = filter.evaluate(&inputs)?;
            let kept: Vec<usize> =
                (0..ids.len()).filter(|at| passes.is_valid(*at) && passes.value(*at)).collect();
            (outer_rows, ids, locators) =
                (picked(&outer_rows, &kept), picked(&ids, &kept), picked(&locators, &kept));
        }
        let stored = snapshot.fetch(layout, &locators, &self.scan.stored_columns())?;
        bytes += batch_bytes(&stored) / ids.len().max(1) + self.outer_row_bytes;
        self.fetch_rows = (FETCH_BYTES / bytes.max(1)).clamp(1, BATCH_ROWS.min(self.fetch_rows * 8));
        if let Some([entries, rows]) = &self.counts {
            entries.add(taken);
            rows.add(ids.len());
        }
        let columns = self.scan.output_columns(&stored, self.scan.table.shards[shard], &ids);
        Ok(Some(Candidates {
            rows: batch_of(self.scan.schema(), columns, ids.len())?,
            outer_rows,
            shard,
            ids,
        }))
    }
}

fn picked<T: Copy>(items: &[T], places: &[usize]) -> Vec<T> {
    places.iter().map(|at| items[*at]).collect()
}
