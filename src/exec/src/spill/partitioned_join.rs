//! The Grace hash join. It divides both inputs into temporary files by the hashes of their keys, and runs DataFusion's hash join on each
//! pair of files. Equal keys are in the same pair, so this is right for inner, outer, semi and anti joins alike.

use super::parts::{Divider, Part};
use super::stand_in::Batches;
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::Plan;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// One execution of a join.
#[derive(Clone)]
pub(super) struct PartitionedJoin {
    /// The hash join, whose own inputs are not executed.
    pub(super) join: Plan,
    pub(super) divider: Divider,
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
            let builds = self.divider.divided(build, &build_keys, depth).await?;
            let probes = self.divider.divided(probe, &probe_keys, depth).await?;
            let all_rows: usize = builds.iter().map(|part| part.rows).sum();
            let joined = builds.into_iter().zip(probes).map(move |(build, probe)| {
                // Rows that one division has left together all have the same key.
                match build.table_bytes().min(probe.table_bytes()) > self.divider.bytes_max
                    && build.rows < all_rows
                {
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
        let is_swapped = build.table_bytes() > self.divider.bytes_max.max(probe.table_bytes());
        let side = |part: Part, of: &Plan| without_promises(part.into_batches(), of.schema());
        let sides = vec![side(build, hash.left()), side(probe, hash.right())];
        let builder = hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft);
        // The limit applies only after the order of all rows has been restored.
        let join = builder.with_fetch(None).with_new_children(sides)?.recompute_properties().build()?;
        let join = match is_swapped && hash.join_type().supports_swap() {
            true => join.swap_inputs(PartitionMode::CollectLeft)?,
            false => Arc::new(join),
        };
        Ok(join.execute(0, self.divider.task.clone())?.boxed())
    }
}
