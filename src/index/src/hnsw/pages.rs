//! Memory for the large arrays of a build.

use memmap2::MmapMut;
use quiver_base::{Error, Result};

/// Maps zeroed memory that is aligned to cache lines and returns to the system when it is dropped.
pub(super) fn zeroed_pages(bytes: usize) -> Result<MmapMut> {
    let pages = MmapMut::map_anon(bytes).map_err(|e| Error::io("allocating memory for an hnsw build", e))?;
    // Huge pages save page faults and TLB misses. A kernel without them refuses the advice, which does no harm.
    #[cfg(target_os = "linux")]
    let _ = pages.advise(memmap2::Advice::HugePage);
    Ok(pages)
}
