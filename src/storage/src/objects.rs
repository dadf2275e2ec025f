//! The interface to object storage: durable puts, verified reads and mapped reads. It handles paths and bytes, not file formats.
//!
//! Every method blocks its thread, so call them from threads that may block. They are safe anywhere else, too: remote
//! requests run on a small runtime of their own, so a blocked worker of another runtime cannot stop them.

mod abandoned;
mod answers;
mod blocks;
mod cache;
mod copies;
mod download;
mod external;
mod holds;
mod integrity;
mod listing;
mod local;
mod maps;
mod profiles;
pub(crate) mod range_cache;
mod ranges;
mod remote;
mod requests;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod transfer;
mod upload;
mod url;
mod writer;

pub use blocks::BlockMap;
pub use copies::Copies;
pub use external::{ExternalBucket, ExternalObject, ExternalRead, Listed};
pub use holds::Hold;
pub(crate) use integrity::CopyState;
pub use local::{LocalFs, RealFs};
pub use maps::ObjectMap;
pub use quiver_base::{has_credentials, redact_store_urls, redact_url, redact_urls};
pub use ranges::RemoteReads;
pub use remote::stored_key;
pub use requests::{RemoteObjects, is_cancelled, until_cancelled};
pub use transfer::{TransferFailure, TransferProgress};
pub use writer::ObjectWriter;
pub(crate) use writer::listing_written;

use bytes::Bytes;
use holds::Holds;
use local::LocalStore;
use maps::MapTable;
use parking_lot::Mutex;
use quiver_base::{DiskSpace, Error, Result, SqlState};
use quiver_index::Mapped;
use remote::RemoteStore;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tempfile::NamedTempFile;

/// A manifest's reference to an object. Reads verify the object against this length and checksum.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ObjectRef {
    /// The object's path under the store's prefix.
    pub path: String,
    /// The object's length in bytes.
    pub bytes: u64,
    /// The checksum of the whole object.
    pub crc32c: u32,
}

/// An object that a listing found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The object's path under the store's prefix.
    pub path: String,
    /// The object's length in bytes.
    pub bytes: u64,
}

/// The default of [`ObjectsOptions::cache_bytes_max`].
pub const CACHE_BYTES_MAX: u64 = 64 << 30;

/// Limits of an [`Objects`].
#[derive(Clone, Debug)]
pub struct ObjectsOptions {
    /// The directory that caches the objects of a remote store for mapping, and in which new objects are built before upload.
    pub cache_dir: PathBuf,
    /// Objects that are not being read are evicted when the cache exceeds this many bytes.
    pub cache_bytes_max: u64,
    /// The minimum number of attempts at a remote request that fails with a transient error.
    pub tries_min: u32,
    /// How long a read is retried. Its caller is waiting, and can do without the result or repeat the request.
    pub read_patience: Duration,
    /// How long a write is retried. A failed write loses the work of a merge or an index build, and a store under heavy load may
    /// throttle requests for minutes, until it has scaled up.
    pub write_patience: Duration,
    /// Deadline of one try of a remote request of at most [`ObjectsOptions::part_bytes`].
    pub request_timeout: Duration,
    /// Larger objects are sent and fetched in pieces of this size.
    pub part_bytes: usize,
}

impl ObjectsOptions {
    /// Defaults for production.
    pub fn new(cache_dir: impl Into<PathBuf>) -> ObjectsOptions {
        ObjectsOptions {
            cache_dir: cache_dir.into(),
            cache_bytes_max: CACHE_BYTES_MAX,
            tries_min: 3,
            read_patience: Duration::from_secs(30),
            write_patience: Duration::from_secs(300),
            request_timeout: Duration::from_secs(30),
            part_bytes: 16 << 20,
        }
    }
}

/// An object store under a prefix.
#[derive(Debug)]
pub struct Objects {
    store: Store,
    maps: Arc<MapTable>,
    copies: OnceLock<Arc<dyn Copies>>,
    holds: Holds,
    /// The paths of the objects that this node has found on its own disk so far. Empty unless other nodes keep copies.
    here: Mutex<HashSet<String>>,
    disk: OnceLock<Arc<DiskSpace>>,
    trim: cache::Trim,
}

#[derive(Debug)]
enum Store {
    Local(LocalStore),
    Remote(Box<RemoteStore>),
}

impl Objects {
    /// Opens `file:///path`, `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix` and checks that it can be
    /// listed, written, read and deleted from. Credentials, endpoint and the like come from the environment, under the names
    /// that each cloud's own tools use (`AWS_ACCESS_KEY_ID`, `AWS_ENDPOINT_URL`, `AWS_ALLOW_HTTP`, …).
    /// Must be awaited on a tokio runtime.
    pub async fn open(url: &str, cache_dir: &Path) -> Result<Arc<Objects>> {
        Objects::open_async(url, ObjectsOptions::new(cache_dir)).await
    }

    /// [`Objects::open`] with limits of the caller's choice.
    pub async fn open_async(url: &str, options: ObjectsOptions) -> Result<Arc<Objects>> {
        let url = url.to_owned();
        tokio::task::spawn_blocking(move || Objects::open_with(&url, options))
            .await
            .map_err(|e| Error::internal(format!("opening the object store: {e}")))?
    }

    /// [`Objects::open`] for a thread that may block.
    pub fn open_with(url: &str, options: ObjectsOptions) -> Result<Arc<Objects>> {
        let objects = Objects::open_unprobed(url, options, |root| LocalStore::open(root, Arc::new(RealFs)))?;
        objects.probe().map_err(|error| unusable(url, error))?;
        if let Store::Remote(store) = &objects.store {
            store.hide_refusals();
        }
        Ok(objects)
    }

    /// [`Objects::open_with`] for a store that may refuse to delete or overwrite objects. It checks only that listing works.
    pub fn open_to_append(url: &str, options: ObjectsOptions) -> Result<Arc<Objects>> {
        let objects = Objects::open_unprobed(url, options, |root| LocalStore::open(root, Arc::new(RealFs)))?;
        if let Store::Remote(store) = &objects.store {
            // Some S3 servers create a bucket that is written to, but none lists a bucket that does not exist.
            store.has_objects().map_err(|error| unusable(url, error))?;
        }
        Ok(objects)
    }

    /// [`Objects::open_with`] for a caller that only reads. The store may refuse every other operation.
    pub fn open_to_read(url: &str, options: ObjectsOptions) -> Result<Arc<Objects>> {
        Objects::open_unprobed(url, options, |root| match root.is_dir() {
            true => Ok(LocalStore::read_only(root)),
            false => Err(missing(&redact_url(url))
                .with_hint("The path refers to a directory on the machine that reads it.")),
        })
    }

    fn open_unprobed(
        url: &str,
        options: ObjectsOptions,
        open_local: impl FnOnce(&Path) -> Result<LocalStore>,
    ) -> Result<Arc<Objects>> {
        // Earlier releases took a query for a part of the path. What they stored under such a path has to stay readable.
        let check_query = |is_in_use: &dyn Fn() -> Result<bool>| {
            if has_credentials(url) {
                if !is_in_use()? {
                    return Err(url::credentials_refused(url));
                }
                tracing::warn!(
                    url = %redact_url(url),
                    "object store: an earlier release included the query string of this URL in the object \
                     keys; if it contains a secret, revoke the secret and move to a URL without a query \
                     string"
                );
            }
            Ok(())
        };
        match url::parse(url)? {
            url::Location::Local(root) => {
                check_query(&|| Ok(root.is_dir()))?;
                Ok(Objects::of_local(open_local(&root)?))
            }
            url::Location::Remote { store, prefix } => {
                let objects = Objects::remote(store, &prefix, options)?;
                if let Store::Remote(store) = &objects.store {
                    check_query(&|| store.has_objects_under_query())?;
                }
                Ok(objects)
            }
        }
    }

    /// Opens a directory of this store as a store of its own, with the same credentials and the same right to write.
    pub fn below(&self, path: &str, options: ObjectsOptions) -> Result<Arc<Objects>> {
        check_path(path)?;
        match &self.store {
            Store::Local(store) => Ok(Objects::of_local(store.below(path)?)),
            Store::Remote(store) => {
                Objects::remote(store.store.clone(), &format!("{}/{path}", store.prefix), options)
            }
        }
    }

    /// A store in a local directory, over a given file layer. Not probed.
    pub fn local(root: &Path, fs: Arc<dyn LocalFs>) -> Result<Arc<Objects>> {
        Ok(Objects::of_local(LocalStore::open(root, fs)?))
    }

    fn of_local(store: LocalStore) -> Arc<Objects> {
        Arc::new(Objects {
            store: Store::Local(store),
            maps: Arc::new(MapTable::new(u64::MAX)),
            copies: OnceLock::new(),
            holds: Holds::default(),
            here: Mutex::default(),
            disk: OnceLock::new(),
            trim: cache::Trim::default(),
        })
    }

    /// Whether objects are files of this machine.
    pub fn is_local(&self) -> bool {
        matches!(self.store, Store::Local(_))
    }

    /// Sets the disk space monitor, so that later writes to this disk leave room for the log.
    pub fn set_disk(&self, disk: Arc<DiskSpace>) {
        if self.disk.set(disk).is_err() {
            tracing::warn!(
                "object store: the disk space monitor was set twice; keeping the first one (this is a \
                 bug, please report it)"
            );
        }
    }

    /// Whether the disk has room to rewrite segments of this size before the old ones are deleted.
    pub(crate) fn has_room_for_merge(&self, bytes: u64) -> bool {
        self.disk.get().is_none_or(|disk| disk.has_room_for_merge(bytes))
    }

    /// Whether this many bytes can be written without using the disk's reserve.
    pub(crate) fn has_room_beside_reserve(&self, bytes: u64) -> bool {
        self.disk.get().is_none_or(|disk| disk.shortage(bytes) == 0)
    }

    /// Fails with `StorageFull`, before the disk is really full, if an object of `written` bytes may not grow by `more`.
    pub(crate) fn check_room(&self, written: u64, more: usize) -> std::io::Result<()> {
        match self.disk.get().is_none_or(|disk| disk.takes_object_bytes(written, more as u64)) {
            true => Ok(()),
            false => Err(std::io::ErrorKind::StorageFull.into()),
        }
    }

    /// Any store, under a prefix. Not probed.
    pub fn remote(
        store: Arc<dyn RemoteObjects>,
        prefix: &str,
        options: ObjectsOptions,
    ) -> Result<Arc<Objects>> {
        let maps = Arc::new(MapTable::new(options.cache_bytes_max));
        let store = RemoteStore::open(store, prefix, options)?;
        for (path, bytes) in store.cached_files()? {
            maps.add_cached(&path, bytes);
        }
        store.end_left_uploads();
        let objects = Objects {
            store: Store::Remote(Box::new(store)),
            maps,
            copies: OnceLock::new(),
            holds: Holds::default(),
            here: Mutex::default(),
            disk: OnceLock::new(),
            trim: cache::Trim::default(),
        };
        objects.make_room(0);
        Ok(Arc::new(objects))
    }

    /// Writes, reads and deletes a small object.
    fn probe(self: &Arc<Self>) -> Result<()> {
        let path = format!("probe-{}", uuid::Uuid::new_v4().simple());
        // List first: some S3 servers create a bucket that is written to, but none lists a bucket that does not exist.
        self.list(&path)?;
        let written = self.put(&path, b"quiver")?;
        let read = self.read(&written);
        self.delete(&path)?;
        read.map(drop)
    }

    /// Writes an object; when this returns it survives a power cut. Paths are not used twice.
    pub fn put(self: &Arc<Self>, path: &str, bytes: &[u8]) -> Result<ObjectRef> {
        let mut writer = self.create(path)?;
        writer.append(bytes)?;
        writer.finish()
    }

    /// Writes a small object durably, unless one exists at this path. Among concurrent callers in any processes, only one gets
    /// `true`. Fails with 0A000 if the store does not support conditional writes.
    pub fn put_new(&self, path: &str, bytes: &[u8]) -> Result<bool> {
        check_path(path)?;
        match &self.store {
            Store::Local(store) => store.put_new(path, bytes),
            Store::Remote(store) => store.put_new(path, Bytes::copy_from_slice(bytes)),
        }
    }

    /// Stops retries and refuses new requests, because the process is shutting down.
    pub fn close(&self) {
        if let Store::Remote(store) = &self.store {
            store.close();
        }
    }

    /// Begins an object that is written piece by piece. It exists once [`ObjectWriter::finish`] has returned.
    pub fn create(self: &Arc<Self>, path: &str) -> Result<ObjectWriter> {
        check_path(path)?;
        let temp = match &self.store {
            Store::Local(store) => store.create_temp()?,
            Store::Remote(store) => store.create_temp()?,
        };
        Ok(ObjectWriter::new(self.clone(), path, temp))
    }

    /// Creates a temporary file in the directory where objects are built. The file is removed when dropped.
    pub fn scratch_file(&self) -> Result<NamedTempFile> {
        let dir = match &self.store {
            Store::Local(store) => store.temp_dir(),
            Store::Remote(store) => store.temp_dir(),
        };
        let file = NamedTempFile::new_in(&dir)
            .map_err(|e| Error::io(format!("creating a file in {}", dir.display()), e))?;
        local::mark_in_use(file.as_file());
        Ok(file)
    }

    /// Reads an object whole, unchecked.
    pub fn get(&self, path: &str) -> Result<Bytes> {
        check_path(path)?;
        match &self.store {
            Store::Local(store) => store.get(path),
            Store::Remote(store) => store.get(path),
        }
    }

    /// Reads a part of an object, unchecked. Reading past the end fails.
    pub fn get_range(&self, path: &str, range: Range<u64>) -> Result<Bytes> {
        check_path(path)?;
        match &self.store {
            Store::Local(store) => store.get_range(path, range),
            Store::Remote(store) => store.get_range(path, range),
        }
    }

    /// Reads a whole object and verifies it. Damage causes error XX001, which names the object.
    pub fn read(&self, object: &ObjectRef) -> Result<Bytes> {
        self.repairing(object, || {
            self.fetch_missing(object)?;
            let bytes = self.get(&object.path)?;
            check_len(object, &bytes)?;
            check_crc(object, crc32c::crc32c(&bytes))?;
            Ok(bytes)
        })
    }

    /// Maps an object into memory: in place if it is local, otherwise from the cache after one download that all callers share.
    /// The whole object is verified the first time that this process maps it. Damage causes error XX001, which names the object.
    ///
    /// A cached file is kept as long as the returned map lives, regardless of what has been cloned out of the map.
    pub fn map(&self, object: &ObjectRef) -> Result<Arc<ObjectMap>> {
        self.repairing(object, || self.map_verified(object))
    }

    /// [`Objects::map`] for large objects of which little may be read: a local one is checked block by block, as it is read.
    /// `blocks` are from [`ObjectWriter::finish_with_blocks`].
    pub fn map_blocks(&self, object: &ObjectRef, blocks: &[u32]) -> Result<BlockMap> {
        // An object that came through the cache has already been read in full.
        let lazily = matches!(self.store, Store::Local(_)) && blocks::count(object.bytes) == blocks.len();
        if !lazily || self.maps.is_verified(&object.path) {
            return Ok(BlockMap::checked(object, self.map(object)?));
        }
        Ok(BlockMap::unchecked(object, self.repairing(object, || self.map_unchecked(object))?, blocks))
    }

    /// Maps an object; its length is right, its content checked only if it came through the cache.
    fn map_unchecked(&self, object: &ObjectRef) -> Result<Arc<ObjectMap>> {
        check_path(&object.path)?;
        if let Some(map) = self.maps.live(&object.path) {
            return Ok(map);
        }
        let _flight = self.maps.enter(&object.path);
        if let Some(map) = self.maps.live(&object.path) {
            return Ok(map);
        }
        let mapped = match &self.store {
            Store::Local(store) => {
                self.fetch_missing(object)?;
                map_file(object, &store.file_path(&object.path))?
            }
            Store::Remote(store) => self.map_cached(object, store)?,
        };
        Ok(self.maps.add_live(&object.path, mapped))
    }

    fn map_checked(&self, object: &ObjectRef, file: &Path) -> Result<Mapped> {
        let mapped = map_file(object, file)?;
        if !self.maps.is_verified(&object.path) {
            check_mapped(object, &mapped)?;
            self.maps.set_verified(&object.path);
        }
        Ok(mapped)
    }

    /// Deletes an object, or defers the deletion until nobody [holds](Objects::hold) it. A missing object is not an error.
    /// Existing mappings stay readable.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.delete_unless_held([path.to_owned()])
    }

    /// As [`Objects::delete`] for several objects, in few requests if the store allows it. After an error, any may remain.
    pub fn delete_unless_held(&self, paths: impl IntoIterator<Item = String>) -> Result<()> {
        let mut paths = Vec::from_iter(paths);
        paths.iter().try_for_each(|path| check_path(path))?;
        paths.retain(|path| !self.holds.defer(path));
        self.delete_garbage(&paths)
    }

    /// Garbage in a bucket that no longer exists counts as deleted.
    fn delete_garbage(&self, paths: &[String]) -> Result<()> {
        match self.delete_all(paths) {
            Err(error) if error.state() == SqlState::UNDEFINED_FILE => Ok(()),
            other => other,
        }
    }

    /// Deletes objects regardless of holds, with few requests where the store allows it.
    pub fn delete_all(&self, paths: &[String]) -> Result<()> {
        paths.iter().try_for_each(|path| check_path(path))?;
        self.drop_cached(paths);
        for path in paths {
            self.here.lock().remove(path);
        }
        match &self.store {
            Store::Local(store) => paths.iter().try_for_each(|path| store.delete(path)),
            Store::Remote(store) => store.delete_all(paths),
        }
    }

    /// Reads an object from the store, bypassing the cache, and verifies it. Damage causes error XX001, which names the object.
    pub fn verify(&self, object: &ObjectRef) -> Result<()> {
        const STEP_BYTES: u64 = 8 << 20;
        self.fetch_missing(object)?;
        let (mut at, mut crc) = (0, 0);
        while at < object.bytes {
            let end = object.bytes.min(at + STEP_BYTES);
            crc = crc32c::crc32c_append(crc, &self.get_range(&object.path, at..end)?);
            at = end;
        }
        check_crc(object, crc)
    }

    /// Turns a writer's temporary file into an object.
    fn finish(&self, written: &ObjectRef, temp: &Path, file: &File) -> Result<()> {
        writer::note_written(&written.path);
        match &self.store {
            Store::Local(store) => {
                store.publish(&written.path, temp, file)?;
                self.note_here(&written.path);
                self.spread(written)
            }
            Store::Remote(store) => {
                store.upload(written, file)?;
                if store.adopt(&written.path, temp) {
                    self.maps.add_cached(&written.path, written.bytes);
                    self.make_room(0);
                }
                Ok(())
            }
        }
    }
}

/// Paths are relative, without empty, `.` or `..` parts; parts that begin with a dot are the store's own.
fn check_path(path: &str) -> Result<()> {
    let plain = |part: &str| {
        !part.is_empty()
            && !part.starts_with('.')
            && !part.contains(|c: char| c == '\\' || c.is_ascii_control())
    };
    if path.split('/').all(plain) {
        return Ok(());
    }
    Err(Error::internal(format!("\"{path}\" is not a valid object path")))
}

fn unusable(url: &str, error: Error) -> Error {
    error.context(format!("cannot use object store \"{}\"", redact_url(url)))
}

fn map_file(object: &ObjectRef, file: &Path) -> Result<Mapped> {
    let mapped = Mapped::from_file(file).map_err(|e| missing_or(&object.path, file, e))?;
    check_len(object, &mapped)?;
    Ok(mapped)
}

fn check_len(object: &ObjectRef, bytes: &[u8]) -> Result<()> {
    if bytes.len() as u64 != object.bytes {
        return Err(damaged(object, &format!("it has {} bytes, not {}", bytes.len(), object.bytes)));
    }
    Ok(())
}

/// Verifies a mapped file. Its rows or full vectors then become the first pages that the kernel evicts. A pass over a table that
/// exceeds the page cache would otherwise displace its indexes, of which a search reads a hundred times as many pages.
fn check_mapped(object: &ObjectRef, mapped: &Mapped) -> Result<()> {
    let crc = mapped.crc32c();
    #[cfg(target_os = "linux")]
    if object.path.ends_with(".parquet") || object.path.ends_with(".vectors") {
        // SAFETY: the range is mapped, and the advice changes no contents. A kernel that refuses it does no harm.
        unsafe { libc::madvise(mapped.as_ptr().cast_mut().cast(), mapped.len(), libc::MADV_COLD) };
    }
    check_crc(object, crc)
}

fn check_crc(object: &ObjectRef, crc: u32) -> Result<()> {
    if crc != object.crc32c {
        return Err(damaged(object, "its checksum is wrong"));
    }
    Ok(())
}

fn damaged(object: &ObjectRef, how: &str) -> Error {
    Error::corrupt(format!("object \"{}\": {how}", object.path))
}

/// The source of the error for an object that does not exist.
#[derive(Debug)]
pub struct MissingObject;

impl MissingObject {
    /// Whether this is the source of an error.
    pub fn has_caused(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|source| source.is::<MissingObject>())
    }
}

impl std::fmt::Display for MissingObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the object was not found")
    }
}

impl std::error::Error for MissingObject {}

fn missing(path: &str) -> Error {
    Error::new(SqlState::UNDEFINED_FILE, format!("object \"{path}\" does not exist"))
        .with_source(MissingObject)
}

fn missing_or(path: &str, file: &Path, error: Error) -> Error {
    if file.exists() { error.context(format!("object \"{path}\"")) } else { missing(path) }
}

#[cfg(test)]
mod tests;
