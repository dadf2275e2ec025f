//! The parameterised index scan: the inner side of a nested loop. It searches an index once for each outer row, and fetches the
//! candidates of many outer rows together. The caller tests its whole condition on them.
//!
//! `first_rows.rs` is the variant for an inner query with `ORDER BY … LIMIT`, which reads the index in order.

mod condition;
mod first_rows;
mod partitions;

pub(crate) use condition::{IndexCondition, fitted, uncast};
pub(crate) use first_rows::FirstRowsScan;

use self::partitions::OpenPartitions;
use super::CollectionScanExec;
use crate::context::{BATCH_ROWS, Statement};
use arrow::array::Array;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::{Count, MetricBuilder};
use quiver_base::{Result, RowId, ShardId, batch_bytes};
use quiver_storage::{
    Constraint, IndexProbe, Locator, Matches, RowFilter, TableLayout, batch_of, values_decoded_without_room,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// The cost of searching an index, where scanning one row costs 1.
pub(crate) const SEARCH_COST: usize = 40;
/// The cost of following an index entry to its row.
pub(crate) const ENTRY_COST: usize = 10;

/// The number of rows in the first fetch, which measures the size of a row.
const FIRST_ROWS: usize = 128;
/// The approximate size of later fetches, including the outer row that is paired with each row.
const FETCH_BYTES: usize = 4 << 20;

/// A scan that is open for the outer rows of one execution. Its methods block.
pub(crate) struct ParameterizedScan {
    scan: CollectionScanExec,
    statement: Arc<dyn Statement>,
    shards: Vec<ProbedShard>,
    /// Set for a partitioned table, whose partitions are opened when an outer row first leads to them.
    partitions: Option<OpenPartitions>,
    fetch_rows: usize,
    outer_row_bytes: usize,
    /// The entries and the rows that EXPLAIN ANALYZE shows.
    counts: Option<[Count; 2]>,
    is_counted: bool,
    /// The cost of the work so far.
    pub(crate) spent: usize,
}

/// The constraints of one side of an OR, with the number of that side.
type Alternative = (usize, Vec<Constraint>);

/// A table that stores rows, with the scan and the filter that are bound to it.
struct ProbedTable {
    scan: CollectionScanExec,
    layout: Arc<TableLayout>,
    filter: Option<Arc<dyn RowFilter>>,
}

/// A shard with its indexes.
struct ProbedShard {
    table: Arc<ProbedTable>,
    id: ShardId,
    probe: IndexProbe,
    /// The candidates that have not been fetched, with the number of their outer row.
    waiting: VecDeque<(u32, Matches)>,
}

impl ProbedShard {
    /// Opens the shards of a table that stores rows.
    fn all_of(scan: CollectionScanExec, statement: &dyn Statement) -> Result<Vec<ProbedShard>> {
        let (layout, snapshots) = (statement.layout(&scan.table), scan.snapshots(statement)?);
        let filter = scan.predicate.as_ref().map(|it| it.prepare(statement)).transpose()?;
        let table = Arc::new(ProbedTable { scan, layout, filter });
        let open = |(id, snapshot): (&ShardId, _)| {
            let keys =
                table.scan.table.indexes.iter().filter(|it| it.is_strict_key()).map(|it| it.id).collect();
            let probe = IndexProbe::new(snapshot, table.layout.clone(), table.filter.as_deref(), keys);
            ProbedShard { table: table.clone(), id: *id, probe, waiting: VecDeque::new() }
        };
        Ok(table.scan.table.shards.iter().zip(snapshots).map(open).collect())
    }
}

/// Rows of one shard that pass the scan's filter, each found for an outer row.
pub(crate) struct Candidates {
    pub(crate) outer_rows: Vec<u32>,
    pub(crate) shard: usize,
    pub(crate) ids: Vec<RowId>,
    pub(crate) rows: RecordBatch,
}

impl ParameterizedScan {
    /// Opens the scan. Scalar subqueries must have run.
    pub(crate) fn open(
        scan: &CollectionScanExec,
        statement: Arc<dyn Statement>,
    ) -> Result<ParameterizedScan> {
        let (shards, partitions) = match scan.table.is_partitioned() {
            true => (Vec::new(), Some(OpenPartitions::new(scan, statement.as_ref())?)),
            false => (ProbedShard::all_of(scan.clone(), statement.as_ref())?, None),
        };
        Ok(ParameterizedScan {
            shards,
            partitions,
            scan: scan.clone(),
            statement,
            fetch_rows: FIRST_ROWS,
            outer_row_bytes: 0,
            counts: None,
            is_counted: false,
            spent: 0,
        })
    }

    /// Enables counting in the scan's metrics.
    pub(crate) fn measure(&mut self) {
        let metric = || MetricBuilder::new(&self.scan.metrics);
        self.counts = Some([metric().counter("rows_by_index", 0), metric().output_rows(0)]);
    }

    /// Whether all data is local, so that no read can wait for the network.
    pub(crate) fn is_local(&self) -> bool {
        self.partitions.is_none() && self.shards.iter().all(|shard| shard.probe.snapshot().is_local())
    }

    /// The cost of running the scan once without parameters.
    pub(crate) fn cost_of_whole_scan(&self) -> usize {
        let stored = || self.shards.iter().map(|shard| shard.probe.snapshot().rows_estimate()).sum();
        self.scan.cost(self.scan.table_rows().filter(|_| self.partitions.is_some()).unwrap_or_else(stored))
            as usize
    }

    /// The rows that indexes name for the scan's own filter; `None` if it has none that they serve.
    pub(crate) fn rows_by_own_filter(&self) -> Result<Option<u64>> {
        let named = |ProbedShard { table, probe, .. }: &ProbedShard| match &table.filter {
            Some(filter) => probe.snapshot().passing_rows(&table.layout, filter.as_ref()),
            None => Ok(None),
        };
        if self.is_local() { self.shards.iter().map(named).sum() } else { Ok(None) }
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
        self.shards.iter_mut().for_each(|shard| shard.waiting.clear());
        self.outer_row_bytes = batch_bytes(outer) / outer.num_rows().max(1);
        let (alternatives_of, mut rows, mut entries) = (condition.bind(outer), 0, 0);
        while rows < outer.num_rows() && entries <= entries_max {
            let alternatives = alternatives_of(rows);
            let mut search = |shards: &mut [ProbedShard], alternatives: &[Alternative]| -> Result<()> {
                for ProbedShard { probe, waiting, .. } in shards.iter_mut() {
                    let matches = probe.search(alternatives)?;
                    entries += matches.len();
                    waiting.extend((!matches.is_empty()).then_some((rows as u32, matches)));
                }
                self.spent += SEARCH_COST * alternatives.len() * shards.len();
                Ok(())
            };
            match &mut self.partitions {
                None => search(&mut self.shards, &alternatives)?,
                Some(partitions) => {
                    let statement = self.statement.as_ref();
                    for (shards, own) in
                        partitions.open(&self.scan, statement, &alternatives, &mut self.shards)?
                    {
                        search(&mut self.shards[shards], &own)?;
                    }
                }
            }
            rows += 1;
        }
        if self.statement.view().is_some_and(|view| view.records_reads()) {
            for shards in self.shards.chunk_by(|a, b| Arc::ptr_eq(&a.table, &b.table)) {
                shards[0].table.scan.note_partners(
                    self.statement.as_ref(),
                    &condition.conjuncts,
                    &outer.slice(0, rows),
                );
            }
        }
        if !std::mem::replace(&mut self.is_counted, true) {
            for shards in self.shards.chunk_by(|a, b| Arc::ptr_eq(&a.table, &b.table)) {
                let index = shards.iter().find_map(|shard| shard.probe.used_index());
                self.statement.count_scan(&shards[0].table.scan.table, index);
            }
        }
        Ok((rows, entries))
    }

    /// Fetches some of the waiting candidates, at most `each` of one outer row. Returns `None` if no wanted outer row has any left.
    pub(crate) fn fetch(
        &mut self,
        each: usize,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Result<Option<Candidates>> {
        let Some(shard) = self.shards.iter().position(|shard| !shard.waiting.is_empty()) else {
            return Ok(None);
        };
        self.statement.check_cancel()?;
        let ProbedShard { table, id, probe, waiting } = &mut self.shards[shard];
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
        let (snapshot, layout) = (probe.snapshot(), &table.layout);
        let (mut ids, mut locators): (Vec<RowId>, Vec<Locator>) = found.into_iter().unzip();
        let (mut bytes, mut columns_read, decoded_before) = (0, 0, values_decoded_without_room());
        if let Some(filter) = table.filter.as_ref().filter(|_| !ids.is_empty()) {
            let inputs = snapshot.fetch(layout, &locators, filter.columns())?;
            bytes += batch_bytes(&inputs) / ids.len();
            columns_read += inputs.num_columns();
            let passes = filter.evaluate(&inputs)?;
            let kept: Vec<usize> =
                (0..ids.len()).filter(|at| passes.is_valid(*at) && passes.value(*at)).collect();
            (outer_rows, ids, locators) =
                (picked(&outer_rows, &kept), picked(&ids, &kept), picked(&locators, &kept));
        }
        let stored = snapshot.fetch(layout, &locators, &table.scan.stored_columns())?;
        // A scan decodes one value of each of these columns for a row.
        columns_read += stored.num_columns();
        self.spent += values_decoded_without_room().wrapping_sub(decoded_before) / columns_read.max(1);
        bytes += batch_bytes(&stored) / ids.len().max(1) + self.outer_row_bytes;
        self.fetch_rows = (FETCH_BYTES / bytes.max(1)).clamp(1, BATCH_ROWS.min(self.fetch_rows * 8));
        if let Some([entries, rows]) = &self.counts {
            entries.add(taken);
            rows.add(ids.len());
        }
        let columns = table.scan.output_columns(&stored, *id, &ids);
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
