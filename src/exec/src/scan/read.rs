//! The blocking half of a scan. It runs on a blocking thread, except for a look-up of a few keys, which costs less than waking
//! one.

use super::CollectionScanExec;
use super::in_order::Found;
use super::inline::at_hand;
use super::partitions::Leaves;
use crate::context::{BATCH_ROWS, Statement, running_statement};
use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::scan::key_lookup::KeyLookup;
use crate::scan::sort_bound::without_nulls;
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Int64Type;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::utils::conjunction;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, RecordOutput, Time,
};
use datafusion::physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use futures::{StreamExt, stream};
use quiver_base::{ColumnId, Error, Result, RowId, ShardId, batch_bytes};
use quiver_storage::{RowFilter, ScanPart, ScanRequest, Snapshot, TableLayout, presence_of};
use quiver_types::{from_datafusion, to_datafusion};
use std::borrow::Cow;
use std::sync::Arc;
use tokio::sync::mpsc::Sender;

/// The most batches that wait for the consumer of a scan.
const BATCHES_QUEUED_MAX: usize = 2;
/// With this many table partitions for each task, differences in their sizes even out.
const PARTITIONS_PER_TASK_MIN: usize = 4;

pub(super) fn start(
    scan: &CollectionScanExec,
    partition: usize,
    context: &TaskContext,
    metrics: &ExecutionPlanMetricsSet,
) -> datafusion::error::Result<SendableRecordBatchStream> {
    let query = running_statement(context)?;
    let measured = Measured {
        baseline: BaselineMetrics::new(metrics, partition),
        parts: MetricBuilder::new(metrics).counter("parts_scanned", partition),
        found: MetricBuilder::new(metrics).counter("rows_by_index", partition),
    };
    let reader = |query, out| Reader {
        left: scan.limit().unwrap_or(usize::MAX),
        scan: Cow::Owned(scan.clone()),
        partition,
        tasks: scan.partitions(),
        query,
        snapshots: None,
        out,
        measured: Some(measured),
        batch_rows: context.session_config().batch_size(),
        room: usize::MAX,
        is_full: false,
        has_begun: false,
    };
    if let Some(snapshots) = at_hand(scan, query.as_ref()).map_err(to_datafusion)? {
        let reader = Reader { snapshots: Some(snapshots), ..reader(query, Out::Kept(Vec::new())) };
        let found = stream::once(async move { reader.run() }).map(|batches| match batches {
            Ok(batches) => stream::iter(batches.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(error) => stream::iter(vec![Err(to_datafusion(error))]),
        });
        return Ok(Box::pin(RecordBatchStreamAdapter::new(scan.schema(), found.flatten())));
    }
    let mut builder = RecordBatchReceiverStreamBuilder::new(scan.schema(), BATCHES_QUEUED_MAX);
    let reader = reader(query, Out::Sent(builder.tx()));
    builder.spawn_blocking(move || reader.run().map(drop).map_err(to_datafusion));
    Ok(builder.build())
}

/// The approximate size of a batch of rows in index order. The first batch has `FIRST_ROWS` rows and measures their size.
const BATCH_BYTES: usize = 16 << 20;
const FIRST_ROWS: usize = 64;

/// Copies a slice of a much larger array, which an operator that keeps it would count whole.
fn detached(column: ArrayRef) -> Result<ArrayRef> {
    if column.get_buffer_memory_size() <= 2 * quiver_base::array_bytes(&column) {
        return Ok(column);
    }
    let all = arrow::array::UInt32Array::from_iter_values(0..column.len() as u32);
    Ok(arrow::compute::take(&column, &all, None)?)
}

/// Merges adjacent pieces with few candidates, because starting on a piece takes longer than reading a row.
pub(super) fn joined(parts: Vec<ScanPart>) -> Vec<ScanPart> {
    let mut groups: Vec<(usize, Vec<ScanPart>)> = Vec::with_capacity(parts.len());
    for part in parts {
        let more = part.candidates.as_ref().map_or(usize::MAX, |rows| rows.len());
        match groups.last_mut() {
            Some((rows, group)) if group[0].part == part.part && rows.saturating_add(more) <= BATCH_ROWS => {
                *rows += more;
                group.push(part);
            }
            _ => groups.push((more, vec![part])),
        }
    }
    let join = |(_, mut group): (usize, Vec<ScanPart>)| {
        let end = group.last().map_or(0, |last| last.start + last.rows);
        let rows = group.iter().filter_map(|part| part.candidates.as_deref()).flatten().copied().collect();
        let first = group.swap_remove(0);
        match group.is_empty() {
            true => first,
            false => ScanPart { rows: end - first.start, candidates: Some(rows), ..first },
        }
    };
    groups.into_iter().map(join).collect()
}

/// The least rows on which a scan with a limit first tests its filter, and the factor by which the tested rows then grow.
const FIRST_SLICE_ROWS: usize = 32;
const SLICE_GROWTH: usize = 8;

/// Some of the rows of a part, or of its candidates if it has any.
fn sliced(part: &ScanPart, rows: std::ops::Range<usize>) -> ScanPart {
    match &part.candidates {
        Some(candidates) => ScanPart { candidates: Some(candidates[rows].into()), ..part.clone() },
        None => ScanPart { start: part.start + rows.start as u32, rows: rows.len() as u32, ..part.clone() },
    }
}

/// The destination of a reader's batches.
pub(super) enum Out {
    Sent(Sender<datafusion::error::Result<RecordBatch>>),
    Kept(Vec<RecordBatch>),
}

pub(super) struct Reader<'a> {
    pub(super) scan: Cow<'a, CollectionScanExec>,
    pub(super) partition: usize,
    /// The number of tasks that share the rows of `scan`.
    pub(super) tasks: usize,
    pub(super) query: Arc<dyn Statement>,
    /// The snapshots, if the caller has already taken them.
    pub(super) snapshots: Option<Vec<Arc<Snapshot>>>,
    pub(super) out: Out,
    /// The number of rows that the limit still allows.
    pub(super) left: usize,
    pub(super) measured: Option<Measured>,
    /// The most rows of a batch. They are fewer than usual if they are wide and memory is short.
    pub(super) batch_rows: usize,
    /// The number of bytes that may still be collected.
    pub(super) room: usize,
    /// Whether the rows exceeded `room`.
    pub(super) is_full: bool,
    /// Whether it has read a part.
    pub(super) has_begun: bool,
}

/// The metrics that EXPLAIN ANALYZE shows.
pub(super) struct Measured {
    baseline: BaselineMetrics,
    parts: Count,
    /// The number of rows that indexes found.
    found: Count,
}

/// The parts that remain to be read under a sort's current bound.
struct Tighter {
    bound: Arc<dyn PhysicalExpr>,
    request: ScanRequest,
    parts: Vec<ScanPart>,
}

/// Whether the consumer wants more rows.
#[derive(PartialEq)]
pub(super) enum Flow {
    GoOn,
    Stop,
}

impl Reader<'_> {
    /// Runs the scan. Returns the batches that were collected instead of sent.
    pub(super) fn run(mut self) -> Result<Vec<RecordBatch>> {
        let elapsed = self.measured.as_ref().map(|measured| measured.baseline.elapsed_compute().clone());
        let timer = elapsed.as_ref().map(Time::timer);
        match self.scan.table.is_partitioned() {
            true => self.read_partitions()?,
            false => self.read_table()?,
        }
        drop(timer);
        Ok(self.found())
    }

    /// Reads the leaf partitions one after the other. The scan's tasks take whole partitions round-robin if there are many,
    /// or if each yields only its first rows. Otherwise they share every partition as they would share a table.
    fn read_partitions(&mut self) -> Result<()> {
        let leaves = Leaves::of(&self.scan, self.query.as_ref())?;
        let mut own = (0..leaves.count()).step_by(1);
        if self.scan.wanted.is_some()
            || self.scan.ranking.is_some()
            || leaves.count() >= self.tasks * PARTITIONS_PER_TASK_MIN
        {
            own = (self.partition..leaves.count()).step_by(self.tasks);
            (self.partition, self.tasks) = (0, 1);
        }
        // The snapshots keep the rows of a partition that is dropped while an earlier one is read.
        let bind = |number| {
            let scan = leaves.scan(number)?;
            Ok((number, scan.snapshots(self.query.as_ref())?, scan))
        };
        let (scans, mut progress) = (own.map(bind).collect::<Result<Vec<_>>>()?, leaves.progress());
        for (number, snapshots, scan) in scans {
            if self.left == 0 || self.is_full || matches!(&self.out, Out::Sent(out) if out.is_closed()) {
                break;
            }
            if !progress.needs(number) {
                continue;
            }
            self.query.check_cancel()?;
            (self.scan, self.snapshots) = (Cow::Owned(scan), Some(snapshots));
            let left = self.left;
            self.read_table()?;
            progress.add(number, left - self.left);
        }
        Ok(())
    }

    fn read_table(&mut self) -> Result<()> {
        let snapshots = match self.snapshots.take() {
            Some(snapshots) => snapshots,
            None => self.scan.snapshots(self.query.as_ref())?,
        };
        let layout = self.query.layout(&self.scan.table);
        let lookup = self.scan.lookup.clone().filter(|lookup| !lookup.is_too_long());
        let is_all = lookup.as_ref().is_some_and(|lookup| lookup.is_all());
        let filter = match &self.scan.predicate {
            Some(predicate) if !is_all => Some(predicate.prepare(self.query.as_ref())?),
            _ => None,
        };
        let shards: Vec<(ShardId, Arc<Snapshot>)> =
            self.scan.table.shards.iter().copied().zip(snapshots).collect();
        let only_counts = lookup.is_none()
            && filter.is_none()
            && self.stored_columns().is_empty()
            && self.row_columns_unused();
        if lookup.is_none() && !only_counts && self.read_first(&shards, &layout, filter.as_deref())? {
            return Ok(());
        }
        self.scan.note_read(self.query.as_ref());
        match lookup {
            Some(lookup) => self.look_up(&lookup, &shards, &layout, filter),
            None if only_counts => self.count(&shards),
            None => self.scan_parts(&shards, &layout, filter),
        }
    }

    /// The batches that were not sent.
    pub(super) fn found(self) -> Vec<RecordBatch> {
        match self.out {
            Out::Kept(batches) => batches,
            Out::Sent(_) => Vec::new(),
        }
    }

    /// Sends rows without columns, which is all that COUNT(*) needs. No data is read.
    fn count(&mut self, shards: &[(ShardId, Arc<Snapshot>)]) -> Result<()> {
        if self.partition != 0 {
            return Ok(());
        }
        self.query.count_scan(&self.scan.table, None);
        for (_, snapshot) in shards {
            let mut rows = snapshot.row_count() as usize;
            while rows > 0 {
                let batch_rows = rows.min(BATCH_ROWS);
                rows -= batch_rows;
                if self.send(vec![], batch_rows)? == Flow::Stop {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn scan_parts(
        &mut self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Result<()> {
        let batch_rows = self.batch_rows.min(self.left.max(1));
        let request = ScanRequest { columns: self.stored_columns(), filter, batch_rows };
        let newest_first = self.scan.sort_bound.as_ref().is_some_and(|bound| bound.descending);
        if shards.len() > 1 {
            Snapshot::prefetch_scan(shards.iter().map(|(_, snapshot)| &**snapshot), layout, &request)?;
        }
        for (place, (shard, snapshot)) in shards.iter().enumerate() {
            let (mut parts, index) = snapshot.scan_parts_by(layout, &request)?;
            // All tasks share the same scan, so only the first counts it.
            if place == 0 && self.partition == 0 {
                self.query.count_scan(&self.scan.table, index);
            }
            // Assign parts by numbers that no filter affects: another task may have used other indexes, or none.
            parts.retain(|it| (it.part + it.piece) as usize % self.tasks == self.partition);
            if newest_first {
                parts.reverse();
            }
            if self.scan.sort_bound.is_none() {
                parts = joined(parts);
            }
            let mut tighter: Option<Tighter> = None;
            for part in parts {
                self.query.check_cancel()?;
                self.tighten(&mut tighter, &request, snapshot, layout)?;
                let (request, part) = match &tighter {
                    None => (&request, part),
                    Some(tighter) => {
                        match tighter.parts.iter().find(|it| (it.part, it.start) == (part.part, part.start)) {
                            Some(part) => (&tighter.request, part.clone()),
                            None => continue,
                        }
                    }
                };
                if let Some(Measured { parts, found, .. }) = &self.measured {
                    parts.add(1);
                    found.add(part.candidates.as_ref().map_or(0, |rows| rows.len()));
                }
                if self.read_part(layout, request, *shard, snapshot, &part)? == Flow::Stop {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Sends the rows of a part. Under a limit, the filter is tested on growing slices of the first part, which may have enough rows.
    pub(super) fn read_part(
        &mut self,
        layout: &TableLayout,
        request: &ScanRequest,
        shard: ShardId,
        snapshot: &Snapshot,
        part: &ScanPart,
    ) -> Result<Flow> {
        let (is_first, wanted) = (!std::mem::replace(&mut self.has_begun, true), self.left);
        let rows = part.candidates.as_ref().map_or(part.rows as usize, |it| it.len());
        let mut slice = 0..wanted.saturating_mul(2).max(FIRST_SLICE_ROWS);
        if !is_first || request.filter.is_none() || slice.end >= rows / 2 {
            return self.send_part(layout, request, shard, snapshot, part);
        }
        while !slice.is_empty() {
            if self.send_part(layout, request, shard, snapshot, &sliced(part, slice.clone()))? == Flow::Stop {
                return Ok(Flow::Stop);
            }
            // A filter that rejects nearly all rows is faster on whole parts, for which JSON fields are cached.
            let is_promising = slice.start == 0 || self.left < wanted;
            slice = slice.end..if is_promising { rows.min(slice.end * SLICE_GROWTH) } else { rows };
        }
        Ok(Flow::GoOn)
    }

    fn send_part(
        &mut self,
        layout: &TableLayout,
        request: &ScanRequest,
        shard: ShardId,
        snapshot: &Snapshot,
        part: &ScanPart,
    ) -> Result<Flow> {
        let batches = snapshot.read_part(layout, request, part)?.with_row_ids(!self.row_columns_unused());
        for rows in batches.with_null_tested(self.scan.null_tested_ids()) {
            let rows = rows?;
            let mut columns = self.scan.output_columns(&rows.batch, shard, &rows.row_ids);
            if self.batch_rows < BATCH_ROWS {
                columns = columns.into_iter().map(detached).collect::<Result<_>>()?;
            }
            if self.send(columns, rows.batch.num_rows())? == Flow::Stop {
                return Ok(Flow::Stop);
            }
        }
        Ok(Flow::GoOn)
    }

    /// Sends the rows that the sort above needs, if an index provides them in that order. Returns whether it did.
    fn read_first(
        &mut self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Result<bool> {
        let scan = self.scan.clone();
        let Some(found) = scan.first_found(shards, layout, filter) else { return Ok(false) };
        if self.partition == 0 {
            scan.note_first_rows(self.query.as_ref(), shards, layout, found);
            self.send_first(shards, layout, found)?;
        }
        Ok(true)
    }

    pub(super) fn send_first(
        &mut self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        found: &Found,
    ) -> Result<()> {
        self.query.count_scan(&self.scan.table, found.index);
        let wanted = self.stored_columns();
        for ((shard, snapshot), rows) in shards.iter().zip(&found.rows) {
            if let Some(Measured { found, .. }) = &self.measured {
                found.add(rows.len());
            }
            let (mut left, mut batch_rows) = (rows.as_slice(), FIRST_ROWS);
            while !left.is_empty() {
                let (rows, later) = left.split_at(batch_rows.min(left.len()));
                left = later;
                let (row_ids, locators): (Vec<RowId>, Vec<_>) = rows.iter().copied().unzip();
                let batch = snapshot.fetch(layout, &locators, &wanted)?;
                let row_bytes = batch_bytes(&batch) / rows.len();
                batch_rows = (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS);
                let columns = self.scan.output_columns(&batch, *shard, &row_ids);
                if self.send(columns, row_ids.len())? == Flow::Stop {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The scan's own condition combined with the bound of a sort.
    fn with_bound(&self, bound: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn RowFilter>> {
        let (schema, columns) = (&self.scan.table_schema, &self.scan.table_columns);
        let own = self.scan.predicate.iter().map(|predicate| predicate.expr().clone());
        let all = conjunction(own.chain([without_nulls(bound, &self.scan.table, columns)]));
        Predicate::new(all, schema, columns).map_err(from_datafusion)?.prepare(self.query.as_ref())
    }

    /// Prunes the remaining parts again after the sort above has tightened its bound.
    fn tighten(
        &self,
        tighter: &mut Option<Tighter>,
        request: &ScanRequest,
        snapshot: &Snapshot,
        layout: &TableLayout,
    ) -> Result<()> {
        let Some(bound) = &self.scan.sort_bound else { return Ok(()) };
        let Some(now) = bound.current().map_err(from_datafusion)? else { return Ok(()) };
        let is_known = tighter.as_ref().is_some_and(|tighter| Arc::ptr_eq(&tighter.bound, &now));
        if is_known || now.is::<Literal>() {
            return Ok(());
        }
        let filter = Some(self.with_bound(now.clone())?);
        let request =
            ScanRequest { columns: request.columns.clone(), filter, batch_rows: request.batch_rows };
        let parts = snapshot.scan_parts(layout, &request)?;
        *tighter = Some(Tighter { bound: now, request, parts });
        Ok(())
    }

    fn look_up(
        &mut self,
        lookup: &KeyLookup,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Result<()> {
        if self.partition != 0 {
            return Ok(());
        }
        let Some(values) = lookup.arrays().map_err(from_datafusion)? else { return Ok(()) };
        let key = |id| {
            self.query.count_scan(&self.scan.table, Some(id));
            let key = layout.keys.iter().find(|key| key.id == id);
            key.ok_or_else(|| Error::internal(format!("no key index {}", lookup.name)))
        };
        let key = lookup.index.map(key).transpose()?;
        let wanted = self.stored_columns();
        for (shard, snapshot) in shards {
            let mut found: Vec<_> = match key {
                Some(key) => snapshot.lookup(layout, key, &values)?.into_iter().flatten().collect(),
                None => {
                    let ids = values[0].as_primitive::<Int64Type>().values();
                    let ids: Vec<RowId> = ids.iter().map(|id| RowId(*id as u64)).collect();
                    ids.iter().zip(snapshot.find(&ids)?).filter_map(|(id, at)| Some((*id, at?))).collect()
                }
            };
            if lookup.rows() > 1 {
                // Different values can be the same key, for example 0 and -0.
                found.sort_unstable_by_key(|(row, _)| *row);
                found.dedup_by_key(|(row, _)| *row);
            }
            if found.is_empty() {
                continue;
            }
            let (row_ids, locators): (Vec<RowId>, Vec<_>) = found.into_iter().unzip();
            let batch = snapshot.fetch(layout, &locators, &wanted)?;
            let columns = self.scan.output_columns(&batch, *shard, &row_ids);
            let options = RecordBatchOptions::new().with_row_count(Some(row_ids.len()));
            let mut batch = RecordBatch::try_new_with_options(self.scan.schema(), columns, &options)?;
            if let Some(filter) = &filter {
                let inputs = snapshot.fetch(layout, &locators, filter.columns())?;
                batch = filter_record_batch(&batch, &filter.evaluate(&inputs)?)?;
            }
            if self.send_batch(batch) == Flow::Stop {
                break;
            }
        }
        Ok(())
    }

    /// Sends as many of the rows as the limit still allows.
    fn send(&mut self, columns: Vec<ArrayRef>, rows: usize) -> Result<Flow> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(self.send_batch(RecordBatch::try_new_with_options(self.scan.schema(), columns, &options)?))
    }

    fn send_batch(&mut self, mut batch: RecordBatch) -> Flow {
        if batch.num_rows() > self.left {
            batch = batch.slice(0, self.left);
        }
        self.left -= batch.num_rows();
        if batch.num_rows() > 0 {
            let batch = match &self.measured {
                Some(measured) => batch.record_output(&measured.baseline),
                None => batch,
            };
            match &mut self.out {
                Out::Kept(batches) => {
                    let Some(room) = self.room.checked_sub(batch_bytes(&batch)) else {
                        self.is_full = true;
                        return Flow::Stop;
                    };
                    self.room = room;
                    batches.push(batch);
                }
                Out::Sent(out) if out.blocking_send(Ok(batch)).is_err() => return Flow::Stop,
                Out::Sent(_) => {}
            }
        }
        if self.left == 0 { Flow::Stop } else { Flow::GoOn }
    }

    /// The columns to request from storage, in output order.
    pub(super) fn stored_columns(&self) -> Vec<ColumnId> {
        self.scan.stored_columns()
    }

    fn row_columns_unused(&self) -> bool {
        self.scan.outputs().all(|column| matches!(column, ScanColumn::Stored(_)))
    }
}

impl CollectionScanExec {
    fn outputs(&self) -> impl Iterator<Item = ScanColumn> {
        self.projection.iter().map(|index| self.table_columns[*index])
    }

    /// The ids of the output columns that storage has, in output order.
    pub(super) fn stored_columns(&self) -> Vec<ColumnId> {
        self.outputs().filter_map(ScanColumn::stored_id).collect()
    }

    /// Builds the output columns from the stored columns and the rows' shard and ids.
    pub(super) fn output_columns(
        &self,
        stored: &RecordBatch,
        shard: ShardId,
        row_ids: &[RowId],
    ) -> Vec<ArrayRef> {
        let mut stored = stored.columns().iter();
        self.outputs()
            .zip(self.projection.iter())
            .map(|(column, at)| match column {
                ScanColumn::Stored(_) => {
                    let values = stored.next().expect("a column for each asked for");
                    if self.null_tested.contains(at) { presence_of(values) } else { values.clone() }
                }
                ScanColumn::Shard => {
                    Arc::new(Int64Array::from(vec![shard.0 as i64; row_ids.len()])) as ArrayRef
                }
                ScanColumn::Table => Arc::new(Int64Array::from_value(self.table.id.0.into(), row_ids.len())),
                ScanColumn::Row => Arc::new(row_ids.iter().map(|row| row.0 as i64).collect::<Int64Array>()),
            })
            .collect()
    }
}
