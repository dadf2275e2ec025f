//! Fires the BEFORE DELETE and BEFORE INSERT triggers for the rows that an UPDATE moves to other partitions.

use super::{Destination, Update, concatenated};
use crate::dml::Router;
use crate::dml::insert::batch_of;
use crate::dml::triggers::BeforeRows;
use arrow::array::ArrayRef;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_catalog::TriggerEvent;
use quiver_cluster::RowRef;

impl Destination<'_> {
    /// Updates rows of a partitioned table that have passed their BEFORE UPDATE triggers, with the result of [`Self::change`].
    pub(super) async fn update_or_move(
        self,
        ctx: &mut StatementContext<'_>,
        router: &Router,
        rows: &[RowRef],
        old: Vec<ArrayRef>,
        update: Update<'_>,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        let [leaving, arriving] = [TriggerEvent::Delete, TriggerEvent::Insert]
            .map(|event| BeforeRows::of(ctx, self.table, event, &[]));
        let partitions = match leaving.is_some() || arriving.is_some() {
            true => router.destinations(ctx, &update.rows).await?,
            false => Vec::new(),
        };
        let moves = |at: usize| !partitions[at].shards.contains(&rows[at].shard);
        if !(0..partitions.len()).any(moves) {
            return Ok(((0..rows.len()).collect(), self.store_change(ctx, rows, old, Some(update)).await?));
        }
        let (old, mut positions, mut groups) =
            (batch_of(self.table, old, rows.len())?, Vec::new(), Vec::new());
        for (at, row) in rows.chunks(1).enumerate() {
            let (old, mut new) = (old.slice(at, 1), update.rows.slice(at, 1));
            if let Some(leaving) = leaving.as_ref().filter(|_| moves(at))
                && leaving.fire_for_stored(ctx, row, [Some(&old), None]).await?.1.is_empty()
            {
                continue;
            }
            if let Some(arriving) = arriving.as_ref().filter(|_| moves(at)) {
                new = arriving.fire(ctx, &partitions[at..=at], [None, Some(&new)]).await?.0;
                new = update.checks.after_triggers(new, update.kept)?;
            }
            // As in PostgreSQL, a row that its new partition skips has still left the old one.
            let arrives = new.num_rows() > 0;
            let update = arrives.then_some(Update { rows: new, ..update });
            let columns = self.store_change(ctx, row, old.columns().to_vec(), update).await?;
            if arrives {
                positions.push(at);
                groups.push(columns);
            }
        }
        Ok((positions, concatenated(&groups)?))
    }
}
