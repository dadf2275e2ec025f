//! A driver without threads or timers. The test that holds it runs the node's steps and jobs manually.

use std::sync::Arc;

use parking_lot::Mutex;
use quiver_base::Result;

use crate::checkpoint::CheckpointStore;
use crate::config::RaftConfig;
use crate::driver::{Driver, Parts};
use crate::fs::RaftFs;
use crate::node::RaftNode;
use crate::wire::Wire;

/// Replaces the node's threads. Async calls of the [`RaftNode`] get no reply before the next step. Blocking calls step the node
/// themselves.
#[derive(Clone, Default)]
pub struct Stepped(Arc<Mutex<Option<Parts>>>);

impl Stepped {
    /// Like [`RaftNode::open`].
    pub fn open(
        config: RaftConfig,
        fs: Arc<dyn RaftFs>,
        checkpoints: Arc<dyn CheckpointStore>,
        wire: Arc<dyn Wire>,
    ) -> Result<(RaftNode, Stepped)> {
        let stepped = Stepped::default();
        let driver = stepped.clone();
        let node = RaftNode::open_driven(config, fs, checkpoints, wire, move |parts| {
            *driver.0.lock() = Some(parts);
            Ok(Box::new(driver))
        })?;
        Ok((node, stepped))
    }

    /// Whether a step would do anything without a tick.
    pub fn has_input(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|parts| parts.event_loop.has_input())
    }

    /// Runs one step of the event loop. Returns false if the loop has ended.
    pub fn step(&self, is_tick_due: bool) -> bool {
        let mut parts = self.0.lock();
        let goes_on =
            parts.as_mut().is_some_and(|it| it.event_loop.attempt(|event_loop| event_loop.step(is_tick_due)));
        if !goes_on {
            *parts = None;
        }
        goes_on
    }

    /// Whether a job is queued.
    pub fn has_job(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|parts| !parts.jobs.is_empty())
    }

    /// Runs one queued job.
    pub fn work(&self) {
        if let Some(parts) = &*self.0.lock()
            && let Ok(job) = parts.jobs.try_recv()
        {
            parts.worker.run(job, |job| parts.worker.store(job));
        }
    }
}

impl Driver for Stepped {
    fn attend(&self) {
        self.step(false);
    }

    fn join(&self) {
        // The lock is held if the node's last handle is dropped during a step. The loop then ends with that step.
        while !self.0.is_locked() && self.step(false) {}
    }
}
