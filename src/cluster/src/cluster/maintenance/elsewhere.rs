//! Offloads a merge or an index build to a data node or a follower. If none is available, or they fail, the leader runs the job.

use super::RunningJob;
use super::jobs::TableShard;
use crate::cluster::Cluster;
use crate::threads::on_own_thread;
use crate::workers::{JobOrder, Vacancy};
use quiver_base::{Error, Result, SqlState, Timestamp};
use quiver_storage::Publish;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// A job runs locally if its segments are smaller than a full memtable divided by this. Moving them would take longer than the
/// job.
const SMALL_SHARE: u64 = 16;
/// The most nodes that are tried for one job, because the job itself may cause the failure.
const TRIES: usize = 2;
/// How long a job waits for a busy data node, if no statement waits for the job.
const WAIT_MAX: Duration = Duration::from_secs(10);
const WAIT_POLL: Duration = Duration::from_millis(50);

/// Returns the job's result, or `None` if the job has to run locally. `permit` is the job's thread on this node, which is
/// released for other jobs while a data node works.
pub(super) async fn run_elsewhere(
    cluster: &Arc<Cluster>,
    place: &TableShard,
    running: &RunningJob,
    oldest_read_ts: Timestamp,
    permit: &mut Option<OwnedSemaphorePermit>,
) -> Result<Option<Publish>> {
    let is_large = place.shard.input_bytes(&running.job)
        > cluster.replica.config.storage.memtable_bytes_max as u64 / SMALL_SHARE;
    let Some(table) = cluster.layouts.table_of(place.table, &place.layout).filter(|_| is_large) else {
        return Ok(None);
    };
    let (layouts, own, layout) = (cluster.layouts.clone(), table.clone(), place.layout.clone());
    let on_data_nodes = on_own_thread(move || layouts.definition(&own, &layout)).await?.left_out.is_empty();
    let threads = permit.as_ref().map(|permit| permit.semaphore().clone());
    let (begun, mut tried) = (Instant::now(), Vec::new());
    while tried.len() < TRIES {
        let may_wait = running.yields && begun.elapsed() < WAIT_MAX;
        match cluster.workers.vacancy(on_data_nodes, may_wait, &tried) {
            Vacancy::None => break,
            Vacancy::Soon => tokio::time::sleep(WAIT_POLL).await,
            Vacancy::At(slot) => {
                if slot.is_data_node() && permit.take().is_some() {
                    cluster.scheduler.wake();
                }
                let address = slot.address().to_owned();
                let (cluster, shard, running, table) =
                    (cluster.clone(), place.shard.clone(), running.clone(), table.clone());
                let work = move || {
                    let searches = cluster.mirror.searches_here(shard.id());
                    shard.run_job_elsewhere(
                        &running.job,
                        oldest_read_ts,
                        &running.control,
                        searches,
                        |inputs| {
                            let order = JobOrder::new(&table, inputs, running.yields)?;
                            let publish =
                                slot.run(&order, &running.control, &|| cluster.leadership.is_serving())?;
                            // A node of an earlier release ignores the partition key, so the job would become due again and
                            // again.
                            if !publish.is_grouped_by(table.partition_key()) {
                                return Err(Error::internal(
                                    "the node has not grouped the rows by their partition key",
                                ));
                            }
                            // Such a node also sees no reason to replace a graph.
                            if publish.is_empty_index_build() {
                                return Err(Error::internal("the node has built no index"));
                            }
                            Ok(publish)
                        },
                    )
                };
                match on_own_thread(work).await {
                    Ok(publish) => return Ok(Some(publish)),
                    Err(error) if error.state() == SqlState::QUERY_CANCELED => {}
                    Err(error) => {
                        tracing::warn!(
                            node = address, %error,
                            "background job: a data node did not finish a job; running it on another node"
                        )
                    }
                }
                tried.push(address);
            }
        }
        if running.control.cancel.load(Ordering::Acquire) || !cluster.leadership.is_serving() {
            return Err(Error::new(SqlState::QUERY_CANCELED, "background job was cancelled"));
        }
    }
    if let (None, Some(threads)) = (&permit, threads) {
        *permit = threads.acquire_owned().await.ok();
    }
    running.control.done_rows.store(0, Ordering::Relaxed);
    running.control.total_rows.store(0, Ordering::Relaxed);
    Ok(None)
}
