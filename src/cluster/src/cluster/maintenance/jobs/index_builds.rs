//! Builds a committed index at full priority, for a statement that waits for it.

use super::{Awaited, TableShard};
use crate::cluster::maintenance::{Maintenance, RunningJob, Scheduler};
use crate::data::DataGroup;
use quiver_base::{DatabaseId, IndexId, Result, ShardId, TableId};
use quiver_storage::Job;
use std::sync::Arc;

/// The part of an index that lies in one shard, as the newest catalog defines it.
struct IndexPart {
    group: Arc<DataGroup>,
    place: TableShard,
    index: IndexId,
    is_vector: bool,
    retained_from: quiver_base::Timestamp,
}

impl IndexPart {
    fn is_built(&self) -> bool {
        let TableShard { shard, layout, .. } = &self.place;
        match self.is_vector {
            true => shard.is_indexed(layout, self.index),
            false => shard.value_index_jobs(layout, self.index).is_empty(),
        }
    }

    /// Segments are merged before they get graphs, because a search walks every graph. An index of values does not wait for
    /// merges.
    fn next_job(&self, running: &[Job]) -> Option<Job> {
        let TableShard { shard, layout, .. } = &self.place;
        if !self.is_vector {
            return shard.next_value_index_job(layout, self.index, running);
        }
        let oldest = self.group.leases.oldest(|| self.group.last_commit()).min(self.retained_from);
        shard.pending_work_now(layout, running, oldest)
    }
}

impl Maintenance<'_> {
    /// Waits until an index covers the rows that its table has now. Small segments need no index files, and rows that arrive
    /// meanwhile are indexed in the background. The wait also ends if the index or its table is dropped.
    pub async fn wait_indexed(self, database: DatabaseId, table: TableId, index: IndexId) -> Result<()> {
        let catalog = self.cluster.catalog();
        let Some(found) = catalog.databases.get(&database).and_then(|it| it.tables.get(&table)) else {
            return Ok(());
        };
        for &shard in &found.shards {
            let built = self.build_part(shard, index).await;
            // A job fails if its shard is dropped while it runs.
            if built.is_err() && self.index_part(shard, index).is_some() {
                return built;
            }
        }
        Ok(())
    }

    async fn build_part(self, shard: ShardId, index: IndexId) -> Result<()> {
        let Some(IndexPart { group, place, is_vector, .. }) = self.index_part(shard, index) else {
            return Ok(());
        };
        let _awaited = Awaited::new(&self.cluster.scheduler, shard);
        if is_vector || place.layout.text_index(index).is_some() {
            let flush = |running: &[Job]| {
                if running.iter().any(Job::is_flush) { None } else { place.shard.index_flush_job() }
            };
            self.cluster.scheduler.drive(self.cluster, &group, &place, flush).await?;
        }
        if !is_vector {
            self.cluster.scheduler.wait_for_flush(shard).await;
        }
        // The catalog is read again for each job: one that ran with an outdated layout would remove the files of a newer index.
        while let Some(part) = self.index_part(shard, index).filter(|part| !part.is_built()) {
            if !self
                .cluster
                .scheduler
                .drive(self.cluster, &part.group, &part.place, |running| part.next_job(running))
                .await?
            {
                break;
            }
        }
        Ok(())
    }

    /// Returns `None` if the index or the shard has been dropped, or if the shard has never been written to.
    fn index_part(self, shard: ShardId, index: IndexId) -> Option<IndexPart> {
        let catalog = self.cluster.catalog();
        let (database, table) = catalog.owner_of(shard)?;
        let is_vector = table.indexes.iter().find(|it| it.id == index)?.is_vector();
        let (group, shard) = self.cluster.replica.locate(shard)?;
        let place = TableShard {
            database,
            table: table.id,
            shard,
            layout: self.cluster.layouts.of(&catalog.with_retained_columns(database, table)),
        };
        Some(IndexPart {
            group,
            place,
            index,
            is_vector,
            retained_from: catalog.retained_from(database, crate::oracle::clock()),
        })
    }
}

impl Scheduler {
    /// Waits for the flush of a shard that is running now. It may have begun before the index existed, so its segment may lack
    /// the files.
    async fn wait_for_flush(&self, shard: ShardId) {
        let mut ended = self.ended.subscribe();
        let newest = self.state.lock().next_id;
        let is_awaited = |it: &RunningJob| it.id <= newest && it.job.shard == shard && it.job.is_flush();
        let is_running = || self.state.lock().running.iter().any(is_awaited);
        while is_running() && ended.changed().await.is_ok() {}
    }
}
