//! Counts the references to each object, so that shards can share objects.
//!
//! Every manifest entry in this process pins the objects that it names, whether a shard or a snapshot holds it. The deletion of a
//! pinned object is deferred until its last pin has gone. A clone is made only from a manifest that the log has produced, so a
//! published object without a pin can never be named again. The counts are not stored, because decoding the manifests rebuilds
//! them.

use crate::SegmentMeta;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;

/// The pinned objects of a process.
#[derive(Debug, Default)]
pub(crate) struct Pins(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    pinned: HashMap<String, Pinned>,
    /// Objects whose deletion was deferred, and whose last pin has gone since.
    released: Vec<String>,
}

#[derive(Debug, Default)]
struct Pinned {
    count: usize,
    is_deferred: bool,
}

/// Keeps the objects of one manifest entry from being deleted.
pub(crate) struct Pin {
    pins: Arc<Pins>,
    meta: Arc<SegmentMeta>,
}

quiver_base::opaque_debug!(Pin);

impl Pins {
    pub(crate) fn pin(self: &Arc<Self>, meta: Arc<SegmentMeta>) -> Arc<Pin> {
        let mut state = self.0.lock();
        for object in meta.objects() {
            state.pinned.entry(object.path.clone()).or_default().count += 1;
        }
        Arc::new(Pin { pins: self.clone(), meta })
    }

    pub(crate) fn defer(&self, paths: &mut Vec<String>) {
        let mut state = self.0.lock();
        paths.retain(|path| match state.pinned.get_mut(path) {
            Some(pinned) => {
                pinned.is_deferred = true;
                false
            }
            None => true,
        });
    }

    pub(crate) fn has_released(&self) -> bool {
        !self.0.lock().released.is_empty()
    }

    pub(crate) fn take_released(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().released)
    }

    pub(crate) fn put_back(&self, paths: Vec<String>) {
        self.0.lock().released.extend(paths);
    }
}

impl Pin {
    /// A pin for another manifest entry in the same process.
    pub(crate) fn beside(&self, meta: Arc<SegmentMeta>) -> Arc<Pin> {
        self.pins.pin(meta)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut state = self.pins.0.lock();
        for object in self.meta.objects() {
            let Some(pinned) = state.pinned.get_mut(&object.path) else { continue };
            pinned.count -= 1;
            if pinned.count == 0 && state.pinned.remove(&object.path).is_some_and(|it| it.is_deferred) {
                state.released.push(object.path.clone());
            }
        }
    }
}
