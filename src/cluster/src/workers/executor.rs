//! Runs merges and index builds for the leader, on a data node or a follower. A job ends with its connection, and deletes what it
//! has written unless the leader has accepted it.

use super::Workers;
use super::protocol::{Accept, JobNews, JobOrder, MESSAGE_BYTES_MAX};
use crate::layout::Layouts;
use crate::nodes::ask::{lost, read, read_up_to, write};
use crate::threads::{blocking, yielding};
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Table;
use quiver_rpc::Stream;
use quiver_storage::{JobControl, JobOutput, StorageEnv};
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};

/// The interval between a job's progress messages. They also show each side that the other is alive.
const NEWS_EVERY: Duration = Duration::from_millis(100);
/// How long a finished job waits for the leader to accept it.
const ACCEPT_MAX: Duration = Duration::from_secs(30);
/// A follower has time to spare while its own work takes less than this share of its CPUs.
const SPARE_BELOW: f64 = 0.5;

/// Runs the jobs that are sent to this node, and counts them.
#[derive(Debug, Default)]
pub(crate) struct Executor {
    begun: AtomicU64,
    ended: AtomicU64,
    done: AtomicU64,
    load: Mutex<Option<LoadSample>>,
}

/// The CPU time that this process had used at some moment.
#[derive(Clone, Copy, Debug)]
struct LoadSample {
    at: Instant,
    cpu_time: Duration,
    jobs_ended: u64,
    has_time: bool,
}

impl Executor {
    /// The number of jobs whose results a leader has accepted.
    pub(crate) fn jobs_done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Whether this process has been mostly idle since the last call. While jobs run, the result from before them is kept.
    pub(crate) fn has_time_to_spare(&self) -> bool {
        let cpu_time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        let (at, jobs_ended) = (Instant::now(), self.ended.load(Ordering::Relaxed));
        let mut load = self.load.lock();
        let has_time = load.is_none_or(|last| {
            if self.begun.load(Ordering::Relaxed) != last.jobs_ended {
                return last.has_time;
            }
            let busy = cpu_time.saturating_sub(last.cpu_time).div_duration_f64(at - last.at);
            busy < SPARE_BELOW
                || busy < SPARE_BELOW * std::thread::available_parallelism().map_or(1, usize::from) as f64
        });
        *load = Some(LoadSample { at, cpu_time, jobs_ended, has_time });
        has_time
    }

    /// Serves the connection of one job, and returns the objects that its accepted result replaces. Index builds use up to
    /// `threads` threads.
    async fn serve(
        &self,
        env: &Arc<StorageEnv>,
        layouts: &Arc<Layouts>,
        threads: usize,
        stream: Stream,
    ) -> Result<Vec<String>> {
        let (mut from, mut to) = tokio::io::split(stream);
        let order: JobOrder =
            read_up_to(&mut from, MESSAGE_BYTES_MAX).await?.ok_or_else(|| lost("the peer closed it"))?;
        let control = JobControl { threads, ..JobControl::default() };
        let (env, layouts, own, yields) = (env.clone(), layouts.clone(), control.clone(), order.yields);
        let replaced = order.inputs.replaced_objects();
        let work = move || {
            let table: Table = serde_json::from_str(&order.table)
                .map_err(|cause| Error::internal(format!("a job's table cannot be read: {cause}")))?;
            let (id, layout) = (table.id, layouts.of(&Arc::new(table)));
            if layouts.table_of(id, &layout).is_none() {
                return Err(Error::internal("cannot compile the table's index expressions on this node"));
            }
            Ok(order.inputs.run(&env, &layout, &own))
        };
        self.begun.fetch_add(1, Ordering::Relaxed);
        let mut working =
            std::pin::pin!(async { if yields { yielding(work).await } else { blocking(work).await } });
        let output = loop {
            if let Ok(output) = tokio::time::timeout(NEWS_EVERY, &mut working).await {
                break output;
            }
            if write(&mut to, &progress(&control)).await.is_err() {
                control.cancel.store(true, Ordering::Release);
            }
        };
        self.ended.fetch_add(1, Ordering::Relaxed);
        let is_accepted = match output {
            Ok(output) => self.offer(output, &mut from, &mut to).await?,
            Err(error) => write(&mut to, &JobNews::Failed(error.into())).await.map(|()| false)?,
        };
        Ok(if is_accepted { replaced } else { Vec::new() })
    }

    /// Like [`Self::serve`], for a data node. It has no manifest that tells it which of its cached objects have become garbage,
    /// so it evicts the input of each merge.
    pub(crate) async fn serve_and_evict(
        &self,
        env: &Arc<StorageEnv>,
        layouts: &Arc<Layouts>,
        threads: usize,
        stream: Stream,
    ) -> Result<()> {
        let (replaced, objects) = (self.serve(env, layouts, threads, stream).await?, env.objects.clone());
        blocking(move || {
            objects.drop_cached(&replaced);
            Ok(())
        })
        .await
    }

    /// Offers a job's result to the leader, and returns whether it accepted. The objects are deleted otherwise, because the sweep
    /// for leftover objects may already be over if the leader has died or been replaced.
    async fn offer(
        &self,
        output: JobOutput,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<bool> {
        let accepted = async {
            write(to, &JobNews::Finished(output.publish.clone()?)).await?;
            let answer = tokio::time::timeout(ACCEPT_MAX, read::<Accept>(from)).await;
            answer.map_err(|_| lost("the request timed out"))??.ok_or_else(|| lost("the peer closed it"))
        };
        if let Err(error) = accepted.await {
            let told = write(to, &JobNews::Failed(error.into())).await;
            let delete = move || {
                drop(output);
                Ok(())
            };
            return blocking(delete).await.and(told).map(|()| false);
        }
        output.hand_over();
        self.done.fetch_add(1, Ordering::Relaxed);
        write(to, &JobNews::HandedOver).await.map(|()| true)
    }
}

fn progress(control: &JobControl) -> JobNews {
    let building = control.building.lock().clone();
    JobNews::Progress {
        done_rows: control.done_rows.load(Ordering::Relaxed),
        total_rows: control.total_rows.load(Ordering::Relaxed),
        building: building.map(|it| (it.index, it.kind, it.done_rows.load(Ordering::Relaxed), it.total_rows)),
    }
}

impl Workers {
    /// Whether this replica can run a job for the leader now.
    pub(crate) fn takes_jobs(&self) -> bool {
        self.read_snapshots.serves_follower_reads()
            && !self.leadership.is_serving()
            && !self.replica.is_stopping()
            && !self.replica.disk.is_short()
    }

    /// Runs a job for the leader.
    pub(crate) async fn serve_job(&self, stream: Stream) -> Result<()> {
        let group = self.replica.data.values().next().filter(|_| self.takes_jobs());
        let group = group
            .ok_or_else(|| Error::new(SqlState::CANNOT_CONNECT_NOW, "the node is not accepting jobs now"))?;
        // A replica reads the replaced objects until it applies the publish, and evicts them then.
        let threads = self.replica.config.background_threads;
        self.executor.serve(&group.env, &self.layouts, threads, stream).await.map(drop)
    }
}
