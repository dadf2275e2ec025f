//! Asks Linux to map the binary's code in huge pages. A short statement runs a few instructions on each of thousands of small
//! pages, which is more than the CPU's TLB holds.
//!
//! The pages remain those of the file, so processes share them and the kernel can reclaim them. `build.rs` gives the code
//! the alignment that this needs.

use std::ops::Range;
use std::thread;
use std::time::Duration;

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// The `libc` crate defines this advice only for glibc.
const MADV_COLLAPSE: libc::c_int = 25;
/// The request may read all of the code from the disk, which would delay the start and the first statements.
const DELAY: Duration = Duration::from_secs(3);

/// Makes the request soon. The small pages remain if the kernel or the file system refuses it, or if the process has turned
/// huge pages off because of a low memory limit.
pub(crate) fn request_in_background() {
    let thread = thread::Builder::new().name("quiver-code".to_owned()).spawn(|| {
        thread::sleep(DELAY);
        request_huge_pages();
    });
    if let Err(error) = thread {
        tracing::debug!(%error, "could not request huge pages for the program's code");
    }
}

fn request_huge_pages() {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let Some(code) = mapping_with(&maps, (request_huge_pages as *const ()).addr()) else { return };
    // One busy page fails a whole request, so each huge page is requested separately.
    for page in code.start.div_ceil(HUGE_PAGE_BYTES)..code.end / HUGE_PAGE_BYTES {
        let start = std::ptr::without_provenance_mut(page * HUGE_PAGE_BYTES);
        // SAFETY: the range is mapped, and the advice changes neither its contents nor its protection.
        unsafe { libc::madvise(start, HUGE_PAGE_BYTES, MADV_COLLAPSE) };
    }
}

/// The range in the text of `/proc/self/maps` that contains an address.
fn mapping_with(maps: &str, address: usize) -> Option<Range<usize>> {
    let range = |line: &str| {
        let (start, end) = line.split_once(' ')?.0.split_once('-')?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    };
    maps.lines().filter_map(range).find(|range| range.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mapping_of_an_address_is_found() {
        let maps =
            "1000-3000 r--p 0 fe:00 7 /opt/a-b c/quiver\n3000-a000 r-xp 2000 fe:00 7 /opt/a-b c/quiver\n";
        assert_eq!(mapping_with(maps, 0x3000), Some(0x3000..0xa000));
        assert_eq!(mapping_with(maps, 0xa000), None);
    }
}
