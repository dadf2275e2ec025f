//! Identifies the set of definitions in a catalog, which decides whether a cached plan is still valid.

use std::sync::atomic::{AtomicU64, Ordering};

/// An identifier that catalogs in this process share if they have the same definitions. Advancing a sequence does not change it.
/// The catalog's version cannot serve this purpose, because an uncommitted transaction also uses the next version number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Definitions(u64);

impl Definitions {
    /// Returns an identifier that no other catalog has.
    pub(super) fn new() -> Definitions {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Definitions(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A catalog that was just decoded gets a new identifier.
impl Default for Definitions {
    fn default() -> Definitions {
        Definitions::new()
    }
}
