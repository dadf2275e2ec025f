//! Holds, which postpone the deletion of objects regardless of the manifests, because a backup still reads them. Deleting a held
//! object succeeds immediately for the caller, and the object is removed when its last hold ends. After a crash, garbage
//! collection finds it like any other unreferenced object.

use super::Objects;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause before deletions that have failed are tried again.
const RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Holds {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    next: u64,
    /// The paths that each hold covers. `None` covers every object that is deleted while the hold lasts.
    live: BTreeMap<u64, Option<HashSet<String>>>,
    /// The objects whose deletion is deferred, each with the id of the newest hold at the time of the deletion.
    deferred: HashMap<String, u64>,
    /// After a failed deletion, when the next attempt is due.
    retry_at: Option<Instant>,
}

impl State {
    fn is_held(&self, path: &str, deleted_at: u64) -> bool {
        self.live.iter().any(|(id, of)| match of {
            None => *id <= deleted_at,
            Some(paths) => paths.contains(path),
        })
    }

    /// Removes and returns the deferred objects that are no longer held.
    fn take_free(&mut self) -> Vec<String> {
        let deferred = std::mem::take(&mut self.deferred);
        let (held, free) = deferred.into_iter().partition(|(path, at)| self.is_held(path, *at));
        self.deferred = held;
        HashMap::into_keys(free).collect()
    }
}

impl Holds {
    /// Defers the deletion of an object if it is held, and returns whether it did.
    pub(super) fn defer(&self, path: &str) -> bool {
        let mut state = self.state.lock();
        let at = state.next;
        let is_held = state.is_held(path, at);
        if is_held {
            state.deferred.insert(path.to_owned(), at);
        }
        is_held
    }
}

/// Keeps objects from being deleted until the hold is dropped. Dropping it performs the deferred deletions, which blocks.
#[derive(Debug)]
pub struct Hold {
    objects: Arc<Objects>,
    id: u64,
}

impl Hold {
    /// Restricts the hold to these objects.
    pub fn narrow(&self, paths: impl IntoIterator<Item = String>) {
        self.objects.holds.state.lock().live.insert(self.id, Some(paths.into_iter().collect()));
        self.objects.delete_free();
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.objects.holds.state.lock().live.remove(&self.id);
        self.objects.delete_free();
    }
}

impl Objects {
    /// Holds every object that exists now, until the hold is narrowed or dropped.
    pub fn hold(self: &Arc<Self>) -> Hold {
        let mut state = self.holds.state.lock();
        state.next += 1;
        let id = state.next;
        state.live.insert(id, None);
        Hold { objects: self.clone(), id }
    }

    /// Whether [`Objects::delete_free`] should be called, because the store has refused a deletion. Does not block.
    pub fn is_deletion_due(&self) -> bool {
        self.holds.state.lock().retry_at.take_if(|at| *at <= Instant::now()).is_some()
    }

    /// Performs the deferred deletions of objects that are no longer held. Blocks.
    pub fn delete_free(&self) {
        let free = {
            let mut state = self.holds.state.lock();
            if state.retry_at.is_some() {
                return;
            }
            state.take_free()
        };
        if let Err(error) = self.delete_garbage(&free) {
            tracing::warn!(%error, "object store: could not delete an unused object; retrying later");
            let mut state = self.holds.state.lock();
            // No hold that began after the deletion needs these objects.
            state.deferred.extend(free.into_iter().map(|path| (path, 0)));
            state.retry_at = Some(Instant::now() + RETRY_AFTER);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::objects::RealFs;

    #[test]
    fn what_is_held_goes_when_the_last_hold_does() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        for path in ["a", "b", "c", "d"] {
            objects.put(path, b"x").unwrap();
        }
        let left = || objects.list("").unwrap().into_iter().map(|object| object.path).collect::<String>();
        let first = objects.hold();
        objects.delete("a").unwrap();
        let second = objects.hold();
        objects.delete("b").unwrap();
        assert_eq!(left(), "abcd");
        first.narrow(["a".to_owned(), "c".to_owned()]);
        assert_eq!(left(), "abcd", "the second one began before `b` was deleted");
        drop(second);
        assert_eq!(left(), "acd");
        objects.delete("d").unwrap();
        objects.delete("c").unwrap();
        assert_eq!(left(), "ac");
        // A hold that begins later does not cover objects that were already deleted.
        let third = objects.hold();
        drop(first);
        assert_eq!(left(), "");
        drop(third);
    }
}
