//! Holds the locks of large transactions on rows and keys in a few bytes each.
//!
//! An uncontended lock can move from its slot in the lock table into a pack. The next request for that resource moves it back, so
//! waits and deadlocks never involve packs. A resource is in a slot or in one pack, but never in both.

use super::modes::Mode;
use super::{Owner, Resource};
use crate::row_refs::RowRefSet;
use hashbrown::{HashMap, HashSet};
use quiver_base::IndexId;

/// The locks that one set has packed between two savepoints.
#[derive(Debug)]
pub(super) struct Pack {
    pub(super) owner: Owner,
    /// The position among the packs of the owner.
    pub(super) number: usize,
    rows: Vec<(Mode, RowRefSet)>,
    /// The hashes of keys, which are locked exclusively.
    keys: HashMap<IndexId, HashSet<u64>>,
    /// The locks that have moved back into slots.
    pub(super) unpacked: Vec<(Resource, Mode)>,
}

/// The memory that a lock takes in a pack, in bytes. `None` if it cannot be packed.
pub(super) fn packed_bytes(resource: Resource, mode: Mode) -> Option<usize> {
    match resource {
        Resource::Row(_) => Some(2),
        Resource::Key(..) if mode == Mode::EXCLUSIVE => Some(20),
        _ => None,
    }
}

impl Pack {
    pub(super) fn new(owner: Owner, number: usize) -> Pack {
        Pack { owner, number, rows: Vec::new(), keys: HashMap::new(), unpacked: Vec::new() }
    }

    pub(super) fn add(&mut self, resource: Resource, mode: Mode) {
        match resource {
            Resource::Row(row) => {
                let at = self.rows.iter().position(|(it, _)| *it == mode).unwrap_or_else(|| {
                    self.rows.push((mode, RowRefSet::default()));
                    self.rows.len() - 1
                });
                self.rows[at].1.insert(row)
            }
            Resource::Key(index, hash) => self.keys.entry(index).or_default().insert(hash),
            _ => false,
        };
    }

    /// The mode in which this pack holds a resource.
    pub(super) fn mode_of(&self, resource: Resource) -> Option<Mode> {
        match resource {
            Resource::Row(row) => {
                self.rows.iter().find(|(_, rows)| rows.contains(row)).map(|(mode, _)| *mode)
            }
            Resource::Key(index, hash) => self.keys.get(&index)?.contains(&hash).then_some(Mode::EXCLUSIVE),
            _ => None,
        }
    }

    /// Takes a lock out of the pack, because it gets a slot again.
    pub(super) fn unpack(&mut self, resource: Resource, mode: Mode) {
        match resource {
            Resource::Row(row) => self.rows.iter_mut().any(|(_, rows)| rows.remove(row)),
            Resource::Key(index, hash) => self.keys.get_mut(&index).is_some_and(|keys| keys.remove(&hash)),
            _ => false,
        };
        self.unpacked.push((resource, mode));
    }
}
