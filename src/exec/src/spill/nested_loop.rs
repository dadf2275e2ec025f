//! The block nested loop, for a large join without keys. It takes one side into memory a block at a time, and reads the other side from
//! a temporary file for each block. The blocks come from the side whose rows the join keeps or tests, so that each of those rows meets
//! all its partners in one run of DataFusion's join.
//!
//! DataFusion's own method for this is not used. It executes its left input twice, and repeats unmatched rows in each partition.

use super::parts::Divider;
use super::stand_in::Batches;
use crate::context::row_store;
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::Plan;
use crate::workarounds::item_labels::joins_keeping_labels;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::JoinType;
use datafusion::error::Result;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{RowStore, batch_bytes};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// A block, and each store of rows, takes this share of the join's memory.
const BLOCK_SHARE: usize = 2;

/// One execution of a join.
#[derive(Clone)]
pub(super) struct BlockLoop {
    pub(super) kind: JoinType,
    pub(super) filter: Option<JoinFilter>,
    projection: Option<Vec<usize>>,
    /// The schemas of the left and the right input.
    pub(super) inputs: [SchemaRef; 2],
    output: SchemaRef,
    pub(super) divider: Divider,
}

/// The position of the input that is read in blocks.
pub(super) fn outer_side(kind: JoinType) -> usize {
    usize::from(matches!(
        kind,
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark
    ))
}

/// Reads stored rows without removing them.
pub(super) fn replayed(rows: &Arc<RowStore>) -> Batches {
    let rows = rows.clone();
    let positions = stream::iter(0..rows.len()).then(|at| async move {
        // Files are always ready, so nothing else would let other tasks run.
        tokio::task::coop::consume_budget().await;
        at
    });
    positions.map(move |at| rows.get(at).map_err(to_datafusion)).boxed()
}

/// Copies the batches of a block, because DataFusion's join would reserve a buffer that they share once for each column.
fn compacted(block: &[RecordBatch]) -> Result<RecordBatch> {
    // A single batch would be returned as it is.
    let empty = block[0].slice(0, 0);
    Ok(concat_batches(empty.schema_ref(), block.iter().chain([&empty]))?)
}

impl BlockLoop {
    pub(super) fn of(join: &NestedLoopJoinExec, divider: Divider) -> BlockLoop {
        BlockLoop {
            kind: *join.join_type(),
            filter: join.filter().cloned(),
            projection: join.projection().as_deref().map(<[usize]>::to_vec),
            inputs: [join.left().schema(), join.right().schema()],
            output: join.schema(),
            divider,
        }
    }

    /// The rows of the join, in any order.
    pub(super) async fn rows(self, outer: Batches, inner: Batches) -> Result<Batches> {
        let inner = self.stored(inner).await?;
        if self.kind != JoinType::Full {
            return Ok(self.in_blocks(outer, inner));
        }
        let (outer, output) = (self.stored(outer).await?, self.output.clone());
        let anti_join = BlockLoop { kind: JoinType::RightAnti, projection: None, ..self.clone() };
        let unmatched = anti_join.in_blocks(replayed(&inner), outer.clone());
        let padded = self.in_memory(stream::empty().boxed(), unmatched)?;
        let left_join = BlockLoop { kind: JoinType::Left, ..self }.in_blocks(replayed(&outer), inner);
        Ok(left_join.map(move |rows| Ok(rows?.with_schema(output.clone())?)).chain(padded).boxed())
    }

    pub(super) fn new_store(&self) -> RowStore {
        row_store(&self.divider.task, self.divider.what).keeping(self.divider.bytes_max / BLOCK_SHARE)
    }

    /// Counts the file of a store that has all its rows.
    pub(super) fn completed(&self, rows: RowStore) -> Arc<RowStore> {
        if rows.has_spilled() {
            self.divider.metrics.spill_file_count.add(1);
            self.divider.metrics.spilled_bytes.add(rows.bytes());
        }
        Arc::new(rows)
    }

    pub(super) async fn stored(&self, mut input: Batches) -> Result<Arc<RowStore>> {
        let mut store = self.new_store();
        while let Some(rows) = input.try_next().await? {
            if rows.num_rows() > 0 {
                store.push(rows).map_err(to_datafusion)?;
            }
        }
        Ok(self.completed(store))
    }

    /// Runs any kind of join but a full one.
    pub(super) fn in_blocks(self, outer: Batches, inner: Arc<RowStore>) -> Batches {
        let bytes_max = self.divider.bytes_max / BLOCK_SHARE;
        let blocks = stream::try_unfold(outer.fuse(), move |mut outer| async move {
            let (mut block, mut bytes) = (Vec::new(), 0);
            while bytes <= bytes_max
                && let Some(rows) = outer.try_next().await?
            {
                bytes += batch_bytes(&rows);
                block.push(rows);
            }
            Result::<_>::Ok((!block.is_empty()).then_some((block, outer)))
        });
        let joined = blocks.map(move |block: Result<Vec<RecordBatch>>| {
            self.in_memory(stream::iter([compacted(&block?)]).boxed(), replayed(&inner))
        });
        joined.try_flatten().boxed()
    }

    /// Runs DataFusion's join with the outer rows in memory.
    fn in_memory(&self, outer: Batches, inner: Batches) -> Result<Batches> {
        let is_swapped = outer_side(self.kind) == 1;
        let (left, right) = if is_swapped { (inner, outer) } else { (outer, inner) };
        let join = NestedLoopJoinExec::try_new(
            without_promises(left, self.inputs[0].clone()),
            without_promises(right, self.inputs[1].clone()),
            self.filter.clone(),
            &self.kind,
            self.projection.clone(),
        )?;
        let join: Plan = if is_swapped { joins_keeping_labels(join.swap_inputs()?)? } else { Arc::new(join) };
        Ok(join.execute(0, self.divider.task.clone())?.boxed())
    }
}
