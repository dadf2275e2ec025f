//! Objects that may not be deleted for a while, whatever the manifests say: a backup still reads them. Who deletes one meanwhile is done with it; it
//! goes when nobody holds it. After a crash it is found as any other object that nothing names.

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
    /// What each hold is of; `None`: of everything that is deleted while it lasts.
    live: BTreeMap<u64, Option<HashSet<String>>>,
    /// Objects that are to go, and the newest hold at the time when they were to.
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

    /// Deferred objects that nobody holds any more.
    fn take_free(&mut self) -> Vec<String> {
        let deferred = std::mem::take(&mut self.deferred);
        let (held, free) = deferred.into_iter().partition(|(path, at)| self.is_held(path, *at));
        self.deferred = held;
        HashMap::into_keys(free).collect()
    }
}

impl Holds {
    /// Whether an object that is to be deleted has to stay for now.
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

/// Keeps objects from being deleted until it is dropped. Dropping it deletes what was to go meanwhile, and blocks for that.
#[derive(Debug)]
pub struct Hold {
    objects: Arc<Objects>,
    id: u64,
}

impl Hold {
    /// From now on it is of these objects only.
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
    /// Keeps every object that is there now, until the hold is narrowed or dropped.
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

    /// Deletes the objects that were to go and are no longer held. Blocks.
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
        // One that begins later keeps nothing of that.
        let third = objects.hold();
        drop(first);
        assert_eq!(left(), "");
        drop(third);
    }
}
