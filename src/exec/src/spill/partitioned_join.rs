//! The Grace hash join. It divides both inputs into temporary files by the hashes of their keys, and runs DataFusion's hash join on each
//! pair of files. Equal keys are in the same pair, so this is right for inner, outer, semi and anti joins alike.

use super::join::HASH_ENTRY_BYTES;
use crate::context::{row_store, running_statement};
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::{Expression, Plan};
use arrow::array::UInt32Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::{RowStore, batch_bytes};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The number of parts into which an input is divided. A part that is still too large is divided again.
const PARTS: usize = 32;
/// A part is written in pieces of this size, unless the buffers of all parts would then take too much of the join's memory.
const PIECE_BYTES: usize = 512 << 10;

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// One execution of a join.
#[derive(Clone)]
pub(super) struct PartitionedJoin {
    /// The hash join, whose own inputs are not executed.
    pub(super) join: Plan,
    /// The largest part that is joined in memory.
    pub(super) bytes_max: usize,
    pub(super) task: Arc<TaskContext>,
    pub(super) metrics: SpillMetrics,
}

/// The rows of one input whose keys have similar hashes.
struct Part {
    written: RowStore,
    rows: usize,
    unwritten: Vec<RecordBatch>,
    unwritten_bytes: usize,
}

impl Part {
    fn write(&mut self) -> Result<()> {
        let Some(first) = self.unwritten.first() else { return Ok(()) };
        let piece = concat_batches(first.schema_ref(), &self.unwritten)?;
        (self.unwritten, self.unwritten_bytes, self.rows) = (Vec::new(), 0, self.rows + piece.num_rows());
        self.written.push(piece).map_err(to_datafusion)
    }

    /// The memory that it takes as a build side.
    fn table_bytes(&self) -> usize {
        self.written.bytes() + self.rows * HASH_ENTRY_BYTES
    }

    fn into_batches(self) -> Batches {
        stream::iter(self.written.into_batches()).map_err(to_datafusion).boxed()
    }
}

impl PartitionedJoin {
    /// The rows of the join, in any order.
    pub(super) fn rows(self, build: Batches, probe: Batches) -> Batches {
        self.rows_at_depth(build, probe, 0)
    }

    fn hash_join(&self) -> Result<&HashJoinExec> {
        self.join.downcast_ref().ok_or_else(|| internal_datafusion_err!("only hash joins spill"))
    }

    fn rows_at_depth(self, build: Batches, probe: Batches, depth: u64) -> Batches {
        let pairs = async move {
            let (build_keys, probe_keys): (Vec<_>, Vec<_>) = self.hash_join()?.on().iter().cloned().unzip();
            let builds = self.divided(build, &build_keys, depth).await?;
            let probes = self.divided(probe, &probe_keys, depth).await?;
            let all_rows: usize = builds.iter().map(|part| part.rows).sum();
            let joined = builds.into_iter().zip(probes).map(move |(build, probe)| {
                // Rows that one division has left together all have the same key.
                match build.table_bytes().min(probe.table_bytes()) > self.bytes_max && build.rows < all_rows {
                    true => {
                        Ok(self.clone().rows_at_depth(build.into_batches(), probe.into_batches(), depth + 1))
                    }
                    false => self.in_memory(build, probe),
                }
            });
            Result::<_>::Ok(stream::iter(joined).try_flatten())
        };
        stream::once(pairs).try_flatten().boxed()
    }

    /// Joins two parts, with a hash table of the smaller one if the build side is too large.
    fn in_memory(&self, build: Part, probe: Part) -> Result<Batches> {
        let hash = self.hash_join()?;
        let is_swapped = build.table_bytes() > self.bytes_max.max(probe.table_bytes());
        let side = |part: Part, of: &Plan| without_promises(part.into_batches(), of.schema());
        let sides = vec![side(build, hash.left()), side(probe, hash.right())];
        let builder = hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft);
        // The limit applies only after the order of all rows has been restored.
        let join = builder.with_fetch(None).with_new_children(sides)?.recompute_properties().build()?;
        let join = match is_swapped && hash.join_type().supports_swap() {
            true => join.swap_inputs(PartitionMode::CollectLeft)?,
            false => Arc::new(join),
        };
        Ok(join.execute(0, self.task.clone())?.boxed())
    }

    async fn divided(&self, mut input: Batches, keys: &[Expression], depth: u64) -> Result<Vec<Part>> {
        let (statement, hasher) = (running_statement(&self.task)?, QualityRandomState::with_seed(depth + 1));
        let new_part = |_| {
            let written = row_store(&self.task, "a part of a join").keeping(0);
            Part { written, rows: 0, unwritten: Vec::new(), unwritten_bytes: 0 }
        };
        let mut parts: Vec<Part> = (0..PARTS).map(new_part).collect();
        while let Some(batch) = input.try_next().await? {
            statement.check_cancel().map_err(to_datafusion)?;
            let values = keys.iter().map(|key| key.evaluate(&batch)?.into_array(batch.num_rows()));
            let (mut hashes, mut positions) = (vec![0; batch.num_rows()], vec![Vec::new(); PARTS]);
            create_hashes(&values.collect::<Result<Vec<_>>>()?, &hasher, &mut hashes)?;
            hashes.iter().zip(0u32..).for_each(|(hash, row)| positions[*hash as usize % PARTS].push(row));
            for (part, positions) in parts.iter_mut().zip(positions).filter(|(_, it)| !it.is_empty()) {
                let rows = take_record_batch(&batch, &UInt32Array::from(positions))?;
                part.unwritten_bytes += rows.get_array_memory_size().max(batch_bytes(&rows));
                part.unwritten.push(rows);
                if part.unwritten_bytes >= PIECE_BYTES.min(self.bytes_max / PARTS) {
                    part.write()?;
                }
            }
            // Files are always ready, so nothing else would let other tasks run.
            tokio::task::coop::consume_budget().await;
        }
        for part in &mut parts {
            part.write()?;
            self.metrics.spill_file_count.add(part.written.has_spilled().into());
            self.metrics.spilled_bytes.add(part.written.bytes());
            self.metrics.spilled_rows.add(part.rows);
        }
        Ok(parts)
    }
}
