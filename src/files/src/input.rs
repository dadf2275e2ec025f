//! The bytes of a file on disk or in a bucket, by range or as a decompressed stream.

use crate::errors::{cannot_open, truncated, unreadable, within};
use crate::prefetch::Prefetcher;
use crate::{Compression, Scratch};
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Result, SqlState, check_interrupts};
use quiver_storage::objects::{ExternalBucket, ExternalObject};
use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// So many files after the current one are requested ahead.
const FILES_AHEAD: usize = 8;
/// The size of the pieces in which a stream is read.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

pub(crate) type Stream = Box<dyn Read + Send>;

/// A file that has been found. It is opened anew for each pass over it.
#[derive(Clone, Debug)]
pub struct Input {
    name: String,
    bytes: u64,
    origin: Origin,
}

#[derive(Clone, Debug)]
enum Origin {
    Path(PathBuf),
    Temporary(Arc<File>),
    Object(Arc<ExternalBucket>, ExternalObject),
    /// An object whose first requests have been sent.
    Requested(Arc<Prefetcher>),
}

/// Returns the files in order, and meanwhile sends the first requests for the next ones, so that small files in a bucket do not
/// each wait for their own round trips. Each file has to be read before the next one is taken. Does not block.
pub fn prefetched(files: Vec<Input>, memory: Arc<MemoryBudget>) -> impl Iterator<Item = Input> + Send {
    let (mut files, mut ahead, mut last) = (files.into_iter(), VecDeque::new(), None::<Input>);
    std::iter::from_fn(move || {
        let wanted = FILES_AHEAD + 1 - ahead.len();
        ahead.extend(files.by_ref().take(wanted).map(|file| match &file.origin {
            Origin::Object(bucket, object) => {
                Input { origin: Origin::Requested(Prefetcher::new(bucket, object, &memory)), ..file.clone() }
            }
            _ => file,
        }));
        // A statement reads the same columns of all its files.
        if last.as_ref().and_then(Input::prefetcher).is_some_and(Prefetcher::was_read_whole) {
            ahead.iter().filter_map(Input::prefetcher).for_each(Prefetcher::plan_if_small);
        }
        last = ahead.pop_front();
        last.clone()
    })
}

impl Input {
    pub(crate) fn local(path: &Path) -> Result<Input> {
        let name = path.display().to_string();
        let metadata = path.metadata().map_err(|cause| cannot_open(&name, cause))?;
        if !metadata.is_file() {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a regular file")));
        }
        Ok(Input { name, bytes: metadata.len(), origin: Origin::Path(path.to_owned()) })
    }

    pub(crate) fn remote(url: &str, bucket: &Arc<ExternalBucket>, object: ExternalObject) -> Input {
        Input {
            name: format!("{url}/{}", object.key),
            bytes: object.bytes,
            origin: Origin::Object(bucket.clone(), object),
        }
    }

    /// A temporary file that has been written to its end.
    pub fn temporary(name: &str, file: File) -> Result<Input> {
        let bytes = file.metadata().map_err(|cause| cannot_open(name, cause))?.len();
        Ok(Input { name: name.to_owned(), bytes, origin: Origin::Temporary(Arc::new(file)) })
    }

    /// Copies a stream to a temporary file, so that it can be read twice and from its end. Blocks.
    pub fn spool(name: &str, mut stream: impl Read, scratch: &Scratch) -> Result<Input> {
        let mut file = scratch.file()?;
        loop {
            match read_up_to(&mut stream, PIECE_BYTES)? {
                piece if piece.is_empty() => return Input::temporary(name, file),
                piece => scratch.append(&mut file, &piece)?,
            }
        }
    }

    /// The path or the URL.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The length of the file as it is stored.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    fn prefetcher(&self) -> Option<&Prefetcher> {
        if let Origin::Requested(prefetcher) = &self.origin { Some(prefetcher) } else { None }
    }

    /// Adds the file's name to the context of an error.
    pub fn locate(&self, error: Error) -> Error {
        within(error, format_args!("file \"{}\"", self.name))
    }

    /// Returns a function that yields the decompressed content piece by piece. This method and that function both block.
    pub fn pieces(
        &self,
        memory: &Arc<MemoryBudget>,
    ) -> Result<impl FnMut() -> Result<Option<Bytes>> + Send + use<>> {
        let mut stream = self.open(memory)?.stream()?;
        Ok(move || {
            Ok(Some(Bytes::from(read_up_to(&mut stream, PIECE_BYTES)?)).filter(|piece| !piece.is_empty()))
        })
    }

    pub(crate) fn open(&self, memory: &Arc<MemoryBudget>) -> Result<Arc<OpenFile>> {
        let handle = match &self.origin {
            Origin::Path(path) => {
                Handle::File(Arc::new(File::open(path).map_err(|cause| cannot_open(&self.name, cause))?))
            }
            Origin::Temporary(file) => Handle::File(file.clone()),
            Origin::Object(bucket, object) => Handle::Object(Prefetcher::new(bucket, object, memory)),
            Origin::Requested(prefetcher) => Handle::Object(prefetcher.clone()),
        };
        Ok(Arc::new(OpenFile {
            bytes: self.bytes,
            handle,
            streamed: AtomicU64::new(0),
            failure: Mutex::default(),
        }))
    }
}

pub(crate) struct OpenFile {
    pub(crate) bytes: u64,
    handle: Handle,
    /// Where the last read ended.
    streamed: AtomicU64,
    /// The last failed read. The Parquet library passes on only its text.
    pub(crate) failure: Mutex<Option<Error>>,
}

enum Handle {
    File(Arc<File>),
    Object(Arc<Prefetcher>),
}

impl OpenFile {
    pub(crate) fn read(&self, start: u64, length: usize) -> Result<Bytes> {
        self.read_range(start, length).inspect_err(|error| *self.failure.lock() = Some(error.clone()))
    }

    fn read_range(&self, start: u64, length: usize) -> Result<Bytes> {
        check_interrupts()?;
        let end = start.checked_add(length as u64).filter(|end| *end <= self.bytes).ok_or_else(truncated)?;
        let mut bytes = vec![0; length];
        match &self.handle {
            Handle::File(file) => file
                .read_exact_at(&mut bytes, start)
                .map_err(|cause| Error::io("could not read the file", cause))?,
            Handle::Object(object) => object.fill(&mut bytes, start)?,
        }
        self.streamed.store(end, Ordering::Relaxed);
        Ok(bytes.into())
    }

    /// Announces what will be read: the stages one after another, and the ranges of one stage side by side.
    pub(crate) fn plan(&self, stages: impl FnOnce() -> Vec<Vec<Range<u64>>>) {
        if let Handle::Object(object) = &self.handle {
            object.plan(&stages());
        }
    }

    /// The approximate fraction of the file that has been read, from 0 to 1.
    pub(crate) fn share_read(&self) -> f64 {
        self.streamed.load(Ordering::Relaxed) as f64 / self.bytes.max(1) as f64
    }

    pub(crate) fn compression(&self) -> Result<Option<Compression>> {
        Compression::of_content(&self.read(0, self.bytes.min(8) as usize)?)
    }

    pub(crate) fn cursor(self: &Arc<Self>, start: u64, piece_bytes: usize) -> Cursor {
        Cursor { file: self.clone(), next: start, piece: Bytes::new(), piece_bytes }
    }

    /// The decompressed content from its beginning, for a reader of all of it.
    pub(crate) fn stream(self: &Arc<Self>) -> Result<Stream> {
        self.plan(|| vec![vec![0..self.bytes; 1]]);
        self.beginning()
    }

    /// As [`OpenFile::stream`], for a reader of the first bytes.
    pub(crate) fn beginning(self: &Arc<Self>) -> Result<Stream> {
        let stored = self.cursor(0, PIECE_BYTES);
        Ok(match self.compression()? {
            None => Box::new(stored),
            Some(Compression::Gzip) => Box::new(flate2::read::MultiGzDecoder::new(stored)),
            Some(Compression::Zstd) => Box::new(zstd::Decoder::new(stored).map_err(unreadable)?),
        })
    }
}

/// Reads the stored bytes from a position on.
pub(crate) struct Cursor {
    file: Arc<OpenFile>,
    next: u64,
    piece: Bytes,
    piece_bytes: usize,
}

impl Read for Cursor {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        if self.piece.is_empty() {
            let end = match &self.file.handle {
                Handle::File(_) => self.file.bytes,
                Handle::Object(object) => object.piece_end(self.next).min(self.file.bytes),
            };
            let length = end.saturating_sub(self.next).min(self.piece_bytes as u64);
            self.piece = self.file.read(self.next, length as usize).map_err(std::io::Error::other)?;
            self.next += length;
        }
        let length = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}

/// The next bytes of a stream, which are fewer only at its end. A length from a damaged header takes no more memory than the data
/// does.
pub(crate) fn read_up_to(stream: &mut impl Read, length: usize) -> Result<Vec<u8>> {
    check_interrupts()?;
    let mut bytes = Vec::with_capacity(length.min(8 << 20));
    stream.take(length as u64).read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(bytes)
}
