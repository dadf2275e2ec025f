//! A map of lazily computed values. One thread computes each value, while other threads that need it wait.

use hashbrown::{Equivalent, HashMap};
use parking_lot::Mutex;
use quiver_base::Result;
use std::hash::Hash;
use std::sync::{Arc, OnceLock};

/// A map whose values are computed on first use. Errors are not cached, so the next caller tries again.
#[derive(Debug)]
pub(crate) struct Lazy<K, V> {
    slots: Mutex<HashMap<K, Arc<Slot<V>>>>,
}

#[derive(Debug)]
struct Slot<V> {
    making: Mutex<()>,
    value: OnceLock<V>,
}

impl<K, V> Default for Lazy<K, V> {
    fn default() -> Self {
        Lazy { slots: Mutex::default() }
    }
}

impl<K: Eq + Hash, V: Clone> Lazy<K, V> {
    pub(crate) fn get(&self, key: K, make: impl FnOnce() -> Result<V>) -> Result<V> {
        let empty = || Arc::new(Slot { making: Mutex::default(), value: OnceLock::new() });
        let slot = self.slots.lock().entry(key).or_insert_with(empty).clone();
        let _making = slot.making.lock();
        if let Some(value) = slot.value.get() {
            return Ok(value.clone());
        }
        let made = make()?;
        Ok(slot.value.get_or_init(|| made).clone())
    }

    /// The value, if it has been made. Does not wait for a thread that is making it.
    pub(crate) fn made<Q: Hash + Equivalent<K> + ?Sized>(&self, key: &Q) -> Option<V> {
        self.slots.lock().get(key)?.value.get().cloned()
    }

    /// Drops the values whose keys `keep` rejects.
    pub(crate) fn retain(&self, mut keep: impl FnMut(&K) -> bool) {
        self.slots.lock().retain(|key, _| keep(key));
    }
}
