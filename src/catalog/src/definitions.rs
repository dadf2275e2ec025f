//! Tells catalogs apart by what they define: plans go by it.

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that catalogs of this process share if they define the same: a sequence's move leaves it. The version does not tell that, as
/// a transaction that has not committed has the next one, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Definitions(u64);

impl Definitions {
    /// Of a catalog that nobody has seen yet.
    pub(super) fn new() -> Definitions {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Definitions(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A catalog that has just been read is one of its own.
impl Default for Definitions {
    fn default() -> Definitions {
        Definitions::new()
    }
}
