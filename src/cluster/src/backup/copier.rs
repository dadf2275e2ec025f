//! Copies published objects to the archive, on a thread of its own, so that the log never waits for a large merge.
//!
//! The archiver hands over the objects of each round with a hold that prevents their deletion. Once they are copied, the
//! watermark moves to the end of that round. A restore skips the publishes after the watermark whose objects did not arrive.

use super::archive::next_pause;
use super::piece::Positions;
use crate::archive_monitor::ArchiveMonitor;
use crate::data::DataGroup;
use parking_lot::{Condvar, Mutex};
use quiver_base::{Error, Result, SqlState};
use quiver_storage::objects::{Hold, until_cancelled};
use quiver_storage::{ObjectRef, Objects};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The objects that a range of the log publishes.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) objects: Vec<ObjectRef>,
    /// Prevents the deletion of the objects. It was taken before the first of them was published.
    pub(super) hold: Hold,
    /// The end of the range. `log_bytes` is its size.
    pub(super) ends: Positions,
    pub(super) log_bytes: u64,
    pub(super) since: Instant,
}

/// A handle to the copying thread, which ends when the handle is dropped.
#[derive(Debug)]
pub(super) struct ObjectCopier(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    source: Arc<Objects>,
    archive: Arc<Objects>,
    groups: Vec<Arc<DataGroup>>,
    monitor: Arc<ArchiveMonitor>,
    queue: Mutex<Queue>,
    changed: Condvar,
    is_stopped: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Queue {
    /// All rounds after the batch that is being copied, merged into one batch.
    waiting: Option<Batch>,
    is_copying: bool,
    watermark: Positions,
    /// The size of the archived log after the watermark.
    log_bytes: u64,
}

impl ObjectCopier {
    pub(super) fn start(
        source: Arc<Objects>,
        archive: Arc<Objects>,
        groups: Vec<Arc<DataGroup>>,
        monitor: Arc<ArchiveMonitor>,
        watermark: Positions,
    ) -> Result<ObjectCopier> {
        let queue = Mutex::new(Queue { waiting: None, is_copying: false, watermark, log_bytes: 0 });
        let (changed, is_stopped) = (Condvar::new(), Arc::default());
        let shared = Arc::new(Shared { source, archive, groups, monitor, queue, changed, is_stopped });
        let own = shared.clone();
        let run = move || until_cancelled(Some(own.is_stopped.clone()), || own.run());
        let spawned = std::thread::Builder::new().name("quiver-archive".to_owned()).spawn(run);
        spawned.map_err(|cause| Error::io("could not start a thread", cause))?;
        Ok(ObjectCopier(shared))
    }

    /// Queues a batch. It may block, as it may drop a hold.
    pub(super) fn push(&self, batch: Batch) {
        let mut queue = self.0.queue.lock();
        queue.log_bytes += batch.log_bytes;
        match &mut queue.waiting {
            // The older hold covers everything that the newer one does.
            Some(waiting) => {
                waiting.objects.extend(batch.objects);
                (waiting.ends, waiting.log_bytes) = (batch.ends, waiting.log_bytes + batch.log_bytes);
            }
            None => queue.waiting = Some(batch),
        }
        self.0.changed.notify_all();
    }

    /// The log positions up to which the archive has all objects.
    pub(super) fn watermark(&self) -> Positions {
        self.0.queue.lock().watermark.clone()
    }

    /// Bytes of the archived log whose objects are not all copied yet.
    pub(super) fn log_bytes_ahead(&self) -> u64 {
        self.0.queue.lock().log_bytes
    }

    pub(super) fn is_idle(&self) -> bool {
        let queue = self.0.queue.lock();
        queue.waiting.is_none() && !queue.is_copying
    }
}

impl Drop for ObjectCopier {
    fn drop(&mut self) {
        let _queue = self.0.queue.lock();
        self.0.is_stopped.store(true, Ordering::Release);
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn run(&self) {
        while let Some(batch) = self.next_batch() {
            self.monitor.note_objects_waiting(Some(batch.since));
            let is_copied = self.copy_until_done(&batch.objects);
            self.monitor.note_objects_waiting(None);
            if !is_copied {
                return;
            }
            let mut queue = self.queue.lock();
            (queue.watermark, queue.is_copying) = (batch.ends, false);
            queue.log_bytes -= batch.log_bytes;
            drop(queue);
            drop(batch.hold);
        }
    }

    fn next_batch(&self) -> Option<Batch> {
        let mut queue = self.queue.lock();
        while !self.is_stopped.load(Ordering::Acquire) {
            if let Some(batch) = queue.waiting.take() {
                queue.is_copying = true;
                return Some(batch);
            }
            self.changed.wait(&mut queue);
        }
        None
    }

    /// Returns false if the copier or the server stops first.
    fn copy_until_done(&self, objects: &[ObjectRef]) -> bool {
        let mut pause = Duration::ZERO;
        loop {
            match self.copy(objects) {
                Ok(()) => return true,
                Err(error)
                    if [SqlState::QUERY_CANCELED, SqlState::ADMIN_SHUTDOWN].contains(&error.state()) =>
                {
                    return false;
                }
                Err(error) => tracing::warn!(
                    %error,
                    "log archiving: could not copy objects to the archive; retrying (if this persists, \
                     check the --archive destination)"
                ),
            }
            self.monitor.note_failure("objects".to_owned());
            pause = next_pause(pause);
            let is_running = |_: &mut Queue| !self.is_stopped.load(Ordering::Acquire);
            if !self.changed.wait_while_for(&mut self.queue.lock(), is_running, pause).timed_out() {
                return false;
            }
        }
    }

    /// Copies the objects that the archive lacks, if they still exist. An object that a later publish has replaced is not needed
    /// to restore any later point in time.
    fn copy(&self, objects: &[ObjectRef]) -> Result<()> {
        let is_needed = |path: &str| {
            let shards = self.groups.iter().flat_map(|group| group.shards());
            shards.flat_map(|shard| shard.objects()).any(|object| object.path == path)
        };
        let sent = |bytes| {
            self.monitor.note_object_sent(bytes);
            Ok(())
        };
        let failed = |object: &ObjectRef, error: Error| {
            match error.state() {
                // The same error occurs if no node that has the object responds.
                SqlState::UNDEFINED_FILE if !is_needed(&object.path) => {
                    tracing::debug!(%error, "an object was replaced before it could be archived");
                }
                // The rest of the archive is usable without this object.
                SqlState::DATA_CORRUPTED => {
                    self.monitor.note_failure(object.path.clone());
                    tracing::error!(
                        %error,
                        "log archiving: skipped a damaged object, so the archive lacks it; rebuild the \
                         index or restore the table that it belongs to"
                    );
                }
                _ => return Err(error),
            }
            Ok(())
        };
        self.source.copy_to(&self.archive.absent_among(objects)?, &self.archive, &sent, &failed)
    }
}
