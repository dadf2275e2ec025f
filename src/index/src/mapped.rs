//! The raw bytes of an object, mapped from a file or held in memory, at an address that is a multiple of 64.

use crate::bus_errors::Watched;
use crate::read_ahead::RecentMisses;
use memmap2::{Advice, Mmap};
use quiver_base::{Error, Result};
use std::fmt;
use std::fs::File;
use std::ops::{Deref, Range};
use std::path::Path;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};

#[cfg(target_endian = "big")]
compile_error!("vector and graph files are little-endian and read in place");

/// A file is preloaded in pieces of this size, so that one that exceeds the page cache is read only once.
const PRELOAD_BYTES: usize = 32 << 20;

/// Immutable bytes, 64-byte aligned; a clone shares them.
///
/// A mapped file must not be changed while it is mapped. Quiver never does so: objects are written once under a name that is
/// never reused, and deleting one leaves its mapping intact. If another program truncates the file, or the disk fails, the
/// missing bytes read as zeros, and [`Mapped::is_whole`] returns false.
#[derive(Clone)]
pub struct Mapped {
    owner: Arc<Bytes>,
    /// All of the owner's bytes, or a part of them.
    bytes: *const [u8],
}

// SAFETY: the pointer is only read, and the bytes behind it belong to `owner`, which can be sent and shared.
unsafe impl Send for Mapped {}
// SAFETY: as for `Send`.
unsafe impl Sync for Mapped {}

enum Bytes {
    File(MappedFile),
    Memory(AlignedBytes),
}

struct MappedFile {
    // This field must be dropped before `map`.
    watched: Watched,
    map: Mmap,
    /// The offset and the value of the last byte that is not 0. In the page in which a file is truncated, missing bytes read as
    /// zeros without a signal. If a truncation has removed anything other than zeros, it has removed this byte too.
    last: Option<(usize, u8)>,
    /// Whether a verification has found that the bytes differ from those that were written.
    is_marked: AtomicBool,
    misses: RecentMisses,
}

impl MappedFile {
    fn is_whole(&self) -> bool {
        // The caller's earlier reads must be ordered before this check.
        fence(Ordering::Acquire);
        let is_there = self.last.is_none_or(|(at, byte)| {
            // SAFETY: the byte is within the mapping. The read is volatile because the file may have changed.
            let found = unsafe { ptr::from_ref(&self.map[at]).read_volatile() };
            found == byte
        });
        is_there && !self.watched.is_damaged() && !self.is_marked.load(Ordering::Relaxed)
    }
}

impl Mapped {
    fn of(owner: Bytes) -> Mapped {
        let owner = Arc::new(owner);
        let bytes: *const [u8] = match &*owner {
            Bytes::File(file) => &*file.map,
            Bytes::Memory(bytes) => bytes.as_slice(),
        };
        Mapped { owner, bytes }
    }

    /// A part of the bytes, which shares them. Returns `None` if the range is out of bounds or does not start at a multiple of
    /// 64.
    pub fn part(&self, range: Range<usize>) -> Option<Mapped> {
        let is_aligned = range.start.is_multiple_of(align_of::<Line>());
        let bytes: *const [u8] = self.get(range).filter(|_| is_aligned)?;
        Some(Mapped { owner: self.owner.clone(), bytes })
    }

    /// Maps a file.
    pub fn from_file(path: &Path) -> Result<Mapped> {
        File::open(path)
            .and_then(|file| Mapped::from_open_file(&file))
            .map_err(|e| Error::io(path.display(), e))
    }

    /// Maps a file, whose descriptor may be closed afterwards.
    pub fn from_open_file(file: &File) -> std::io::Result<Mapped> {
        // SAFETY: the file is not changed while it is mapped, as the type's documentation demands.
        let map = unsafe { Mmap::map(file) }?;
        let watched = Watched::new(map.as_ptr() as usize, map.len());
        let last = map.iter().rposition(|byte| *byte != 0).map(|at| (at, map[at]));
        let (is_marked, misses) = Default::default();
        Ok(Mapped::of(Bytes::File(MappedFile { watched, map, last, is_marked, misses })))
    }

    /// Whether all reads so far have returned the file's true bytes. If not, any result computed from them is wrong.
    pub fn is_whole(&self) -> bool {
        match &*self.owner {
            Bytes::File(file) => file.is_whole(),
            Bytes::Memory(_) => true,
        }
    }

    /// Makes [`Mapped::is_whole`] return false for every user of this file mapping.
    pub fn mark_damaged(&self) {
        if let Bytes::File(file) = &*self.owner {
            file.is_marked.store(true, Ordering::Relaxed);
        }
    }

    /// The recent misses of the page cache, if the bytes are those of a file.
    pub(crate) fn recent_misses(&self) -> Option<&RecentMisses> {
        match &*self.owner {
            Bytes::File(file) => Some(&file.misses),
            Bytes::Memory(_) => None,
        }
    }

    /// Starts to read the pages of some of the bytes from the disk, and does not wait for them.
    pub(crate) fn will_need(&self, piece: &[u8]) {
        if let Bytes::File(MappedFile { map, .. }) = &*self.owner
            && map.as_ptr_range().contains(&piece.as_ptr())
        {
            // If the advice fails, a page fault reads the pages.
            let _ =
                map.advise_range(Advice::WillNeed, piece.as_ptr().addr() - map.as_ptr().addr(), piece.len());
        }
    }

    /// Computes the CRC-32C of the bytes. What this reads from the disk enters the page cache in huge pages, as a new file does.
    pub fn crc32c(&self) -> u32 {
        self.chunks(PRELOAD_BYTES).fold(0, |crc, piece| {
            #[cfg(target_os = "linux")]
            if matches!(*self.owner, Bytes::File(_)) {
                preload(piece);
            }
            crc32c::crc32c_append(crc, piece)
        })
    }

    /// Copies bytes into aligned memory.
    pub fn from_bytes(bytes: impl AsRef<[u8]>) -> Mapped {
        Mapped::of(Bytes::Memory(AlignedBytes::copy(bytes.as_ref())))
    }
}

/// Reads a piece of a mapped file into huge pages, if the kernel and the file system can.
///
/// The advice goes to a second, temporary mapping. On the lasting one, it would make each later miss read megabytes for a single
/// vector.
#[cfg(target_os = "linux")]
fn preload(piece: &[u8]) {
    const HUGE_PAGE_BYTES: usize = 2 << 20;
    if piece.len() < HUGE_PAGE_BYTES {
        return;
    }
    // SAFETY: with an old size of 0, `mremap` duplicates a shared mapping and leaves it as it is. Only the kernel touches the
    // duplicate, and it reports a failed read as an error instead of a signal.
    unsafe {
        let second = libc::mremap(piece.as_ptr().cast_mut().cast(), 0, piece.len(), libc::MREMAP_MAYMOVE);
        if second != libc::MAP_FAILED {
            libc::madvise(second, piece.len(), libc::MADV_HUGEPAGE);
            libc::madvise(second, piece.len(), libc::MADV_POPULATE_READ);
            libc::munmap(second, piece.len());
        }
    }
}

impl Deref for Mapped {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: `owner` keeps the bytes alive, and never moves or changes them.
        unsafe { &*self.bytes }
    }
}

impl AsRef<[u8]> for Mapped {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl fmt::Debug for Mapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match &*self.owner {
            Bytes::File(_) => "file",
            Bytes::Memory(_) => "memory",
        };
        write!(f, "Mapped({kind}, {} bytes)", self.len())
    }
}

#[derive(Clone, Copy)]
#[repr(C, align(64))]
struct Line([u8; 64]);

struct AlignedBytes {
    lines: Vec<Line>,
    len: usize,
}

impl AlignedBytes {
    fn copy(bytes: &[u8]) -> AlignedBytes {
        let lines = bytes
            .chunks(64)
            .map(|chunk| {
                let mut line = Line([0; 64]);
                line.0[..chunk.len()].copy_from_slice(chunk);
                line
            })
            .collect();
        AlignedBytes { lines, len: bytes.len() }
    }

    fn as_slice(&self) -> &[u8] {
        // SAFETY: the lines are `len` initialised bytes or more, without padding between them.
        unsafe { std::slice::from_raw_parts(self.lines.as_ptr().cast(), self.len) }
    }
}

/// Types for which every bit pattern is a valid value, so that bytes may be reinterpreted as them.
///
/// # Safety
/// Implementors have no padding and no invalid bit patterns.
pub(crate) unsafe trait Plain: Copy {}
// SAFETY: plain numbers.
unsafe impl Plain for u8 {}
// SAFETY: plain numbers.
unsafe impl Plain for u16 {}
// SAFETY: plain numbers.
unsafe impl Plain for u32 {}
// SAFETY: plain numbers.
unsafe impl Plain for u64 {}
// SAFETY: plain numbers; any pattern is some f32.
unsafe impl Plain for f32 {}
// SAFETY: plain numbers; any pattern is some f64.
unsafe impl Plain for f64 {}

/// The bytes as numbers, in place; `None` when they are not aligned for them or not a whole number of them.
pub(crate) fn as_numbers<T: Plain>(bytes: &[u8]) -> Option<&[T]> {
    // SAFETY: any bytes are valid values of a `Plain` type; `align_to` takes care of alignment.
    let (before, numbers, after) = unsafe { bytes.align_to::<T>() };
    (before.is_empty() && after.is_empty()).then_some(numbers)
}

/// The numbers as the little-endian bytes a file holds.
pub(crate) fn as_bytes<T: Plain>(numbers: &[T]) -> &[u8] {
    // SAFETY: `Plain` types have no padding, and bytes need no alignment.
    unsafe { std::slice::from_raw_parts(numbers.as_ptr().cast(), size_of_val(numbers)) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn the_checksum_covers_every_piece_and_leaves_the_mapping_readable() {
        let bytes = Vec::from_iter(0..251u8).repeat((PRELOAD_BYTES + (3 << 20)) / 251);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &bytes).unwrap();
        let mapped = Mapped::from_file(file.path()).unwrap();
        assert_eq!(mapped.crc32c(), crc32c::crc32c(&bytes));
        assert_eq!(mapped.part(64..4 << 20).unwrap().crc32c(), crc32c::crc32c(&bytes[64..4 << 20]));
        assert!(*mapped == *bytes && mapped.is_whole());
        file.as_file().set_len(1 << 20).unwrap();
        assert_ne!(mapped.crc32c(), crc32c::crc32c(&bytes));
        assert!(!mapped.is_whole());
    }

    #[test]
    fn memory_and_file_hold_the_same() {
        let bytes: Vec<u8> = (0..200u8).collect();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        std::fs::write(&path, &bytes).unwrap();
        let (file, memory) = (Mapped::from_file(&path).unwrap(), Mapped::from_bytes(&bytes));
        assert_eq!(&*file, &bytes[..]);
        assert_eq!(&*memory, &bytes[..]);
        assert_eq!(memory.as_ptr() as usize % 64, 0);
        assert_eq!(file.as_ptr() as usize % 64, 0);
        assert!(Mapped::from_bytes([]).is_empty());
        assert!(Mapped::from_file(&dir.path().join("none")).is_err());
    }

    #[test]
    fn a_file_that_becomes_shorter_is_noticed_and_harms_nobody() {
        const BYTES: usize = 100_000;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        let other = dir.path().join("other");
        std::fs::write(&other, vec![5; BYTES]).unwrap();
        let other = Mapped::from_file(&other).unwrap();
        // By nothing; in the last page; in the middle of a page; at the border of one; to nothing. With zeros at the end, and
        // without.
        for end in [0, 10] {
            for left in [BYTES, BYTES - 1, BYTES - end - 1, 50_000, 40_960, 1, 0] {
                let mut content = vec![7; BYTES];
                content[BYTES - end..].fill(0);
                std::fs::write(&path, &content).unwrap();
                let mapped = Mapped::from_file(&path).unwrap();
                assert!(mapped.is_whole());
                File::options().write(true).open(&path).unwrap().set_len(left as u64).unwrap();
                let is_same = std::thread::scope(|scope| {
                    let read = || mapped[..] == content[..];
                    let both = [scope.spawn(read), scope.spawn(read)];
                    both.map(|read| read.join().unwrap())
                });
                assert_eq!(is_same, [left + end >= BYTES; 2], "{left} bytes are left");
                assert_eq!(mapped.is_whole(), left + end >= BYTES, "{left} bytes are left");
                // Without a look at anything that is missing.
                let again = Mapped::from_file(&path).unwrap();
                assert_eq!((again.len(), again.is_whole()), (left, true));
            }
        }
        assert!(other.is_whole() && other.iter().all(|byte| *byte == 5));
    }

    #[test]
    fn numbers_need_alignment_and_whole_words() {
        let memory = Mapped::from_bytes([1, 0, 0, 0, 2, 0, 0, 0]);
        assert_eq!(as_numbers::<u32>(&memory), Some(&[1u32, 2][..]));
        assert_eq!(as_numbers::<u32>(&memory[1..5]), None);
        assert_eq!(as_numbers::<u32>(&memory[..6]), None);
        assert_eq!(as_bytes(&[1u32, 2]), &memory[..]);
    }
}
