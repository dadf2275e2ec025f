//! Fault injection for tests: a file layer that loses all unsynced data at a simulated power cut, and a remote store whose
//! requests fail or hang on demand.

use super::{LocalFs, RealFs};
use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::memory::InMemory;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path as StorePath;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartId, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Entry {
    Dir,
    /// A file, identified by the number that it got when it was created. A rename keeps the number.
    File(u64),
}

#[derive(Debug, Default)]
struct State {
    files_made: u64,
    /// The entries that are currently visible.
    current: BTreeMap<PathBuf, Entry>,
    /// The entries of each directory as of its last sync. These survive a power cut.
    durable_entries: HashMap<PathBuf, BTreeMap<OsString, Entry>>,
    /// The content of each file as of its last sync. This survives a power cut.
    durable_content: HashMap<u64, Vec<u8>>,
    fail: Option<io::ErrorKind>,
}

/// A file layer that can lose unsynced data. Its root must exist and counts as durable. See [`LossyFs::power_cut`].
#[derive(Debug)]
pub struct LossyFs {
    root: PathBuf,
    state: Mutex<State>,
}

impl LossyFs {
    /// A layer under `root`, which must be empty.
    pub fn new(root: &Path) -> LossyFs {
        LossyFs { root: root.to_owned(), state: Mutex::default() }
    }

    /// Makes every change fail with `kind` from now on. `None` makes changes succeed again.
    pub fn fail(&self, kind: Option<io::ErrorKind>) {
        self.state.lock().fail = kind;
    }

    /// Puts the directory into the state that a disk would show after a power cut now. Unsynced directory entries and unsynced
    /// file content are lost.
    pub fn power_cut(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        for entry in fs::read_dir(&self.root)? {
            let path = entry?.path();
            if path.is_dir() { fs::remove_dir_all(&path)? } else { fs::remove_file(&path)? }
        }
        let mut current = BTreeMap::new();
        rebuild(&state, &self.root, &mut current)?;
        state.current = current;
        Ok(())
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.lock();
        match state.fail {
            Some(kind) => Err(kind.into()),
            None => change(&mut state),
        }
    }
}

fn rebuild(state: &State, dir: &Path, current: &mut BTreeMap<PathBuf, Entry>) -> io::Result<()> {
    for (name, entry) in state.durable_entries.get(dir).into_iter().flatten() {
        let path = dir.join(name);
        current.insert(path.clone(), *entry);
        match entry {
            Entry::Dir => {
                fs::create_dir(&path)?;
                rebuild(state, &path, current)?;
            }
            Entry::File(id) => {
                fs::write(&path, state.durable_content.get(id).map_or(&[][..], Vec::as_slice))?;
            }
        }
    }
    Ok(())
}

impl LocalFs for LossyFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.change(|state| {
            RealFs.create_dir(path)?;
            state.current.insert(path.to_owned(), Entry::Dir);
            Ok(())
        })
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        self.change(|state| {
            let file = RealFs.create(path)?;
            state.files_made += 1;
            state.current.insert(path.to_owned(), Entry::File(state.files_made));
            Ok(file)
        })
    }

    fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        self.change(|_| RealFs.write(file, bytes))
    }

    fn sync_file(&self, path: &Path, _file: &File) -> io::Result<()> {
        self.change(|state| {
            if let Some(Entry::File(id)) = state.current.get(path) {
                state.durable_content.insert(*id, fs::read(path)?);
            }
            Ok(())
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|state| {
            RealFs.rename(from, to)?;
            if let Some(entry) = state.current.remove(from) {
                state.current.insert(to.to_owned(), entry);
            }
            Ok(())
        })
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|state| {
            RealFs.link(from, to)?;
            if let Some(entry) = state.current.get(from).copied() {
                state.current.insert(to.to_owned(), entry);
            }
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change(|state| {
            RealFs.remove(path)?;
            state.current.remove(path);
            Ok(())
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.change(|state| {
            let inside = |child: &&PathBuf| child.parent() == Some(path);
            let name = |child: &PathBuf| child.file_name().map(OsString::from).unwrap_or_default();
            let entries = state
                .current
                .keys()
                .filter(inside)
                .map(|child| (name(child), state.current[child]))
                .collect();
            state.durable_entries.insert(path.to_owned(), entries);
            Ok(())
        })
    }
}

/// A fault that can be injected into the next requests of a [`FaultyStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Fails with a transient server error.
    Fail,
    /// Fails with a permission error.
    Deny,
    /// Fails as if the bucket did not exist.
    NoBucket,
    /// Never responds.
    Hang,
    /// Performs the request, but loses the response.
    LoseAnswer,
    /// Performs the request normally. This lets some requests through before other faults apply.
    Pass,
}

/// A remote store in memory.
#[derive(Debug, Default)]
pub struct FaultyStore {
    store: InMemory,
    /// The parts of unfinished uploads, by upload id.
    uploads: Mutex<HashMap<MultipartId, BTreeMap<usize, Bytes>>>,
    faults: Mutex<Vec<Fault>>,
    requests: Mutex<u64>,
    reads: Mutex<Reads>,
    is_paused: Mutex<bool>,
}

/// Counts the reads of a [`FaultyStore`].
#[derive(Debug, Default)]
struct Reads {
    in_flight: u64,
    rounds: u64,
}

impl FaultyStore {
    /// The most objects on one page of a listing.
    pub const PAGE: usize = 7;

    /// Pauses or resumes all requests.
    pub fn pause(&self, is_paused: bool) {
        *self.is_paused.lock() = is_paused;
    }

    /// Applies a fault to the next `count` requests, ahead of any faults that were injected earlier.
    pub fn inject(&self, fault: Fault, count: usize) {
        self.faults.lock().extend(std::iter::repeat_n(fault, count));
    }

    /// Discards the injected faults that have not been used.
    pub fn clear(&self) {
        self.faults.lock().clear();
    }

    /// The number of requests so far.
    pub fn requests(&self) -> u64 {
        *self.requests.lock()
    }

    /// The number of sequential round trips, counted as the reads that began while no other read was in flight.
    pub fn rounds(&self) -> u64 {
        self.reads.lock().rounds
    }

    /// The number of multipart uploads that have been neither completed nor aborted.
    pub fn uploads(&self) -> usize {
        self.uploads.lock().len()
    }

    /// Corrupts the bytes of an object from the offset `from` to its end.
    pub async fn damage(&self, path: &str, from: usize) -> object_store::Result<()> {
        let path = StorePath::from(path);
        let mut bytes = self.store.get(&path).await?.bytes().await?.to_vec();
        bytes.iter_mut().skip(from).for_each(|byte| *byte ^= 0x10);
        self.store.put(&path, PutPayload::from(bytes)).await.map(drop)
    }

    /// Counts a request and applies the next fault. Returns whether the response is to be lost.
    async fn request(&self, path: &StorePath) -> object_store::Result<bool> {
        *self.requests.lock() += 1;
        while *self.is_paused.lock() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        let fault = self.faults.lock().pop();
        let path = path.to_string();
        let source = "injected".into();
        match fault {
            None | Some(Fault::Pass) => Ok(false),
            Some(Fault::LoseAnswer) => Ok(true),
            Some(Fault::Fail) => Err(failure("injected")),
            Some(Fault::Deny) => Err(object_store::Error::PermissionDenied { path, source }),
            Some(Fault::NoBucket) => Err(object_store::Error::NotFound { path, source }),
            Some(Fault::Hang) => std::future::pending().await,
        }
    }
}

fn failure(why: &'static str) -> object_store::Error {
    object_store::Error::Generic { store: "faulty", source: why.into() }
}

fn answer<T>(done: object_store::Result<T>, is_lost: bool) -> object_store::Result<T> {
    if is_lost { Err(failure("the connection was lost")) } else { done }
}

fn no_upload(id: &MultipartId) -> object_store::Error {
    object_store::Error::NotFound { path: id.clone(), source: "NoSuchUpload".into() }
}

#[async_trait]
impl MultipartStore for FaultyStore {
    async fn create_multipart(&self, path: &StorePath) -> object_store::Result<MultipartId> {
        let is_lost = self.request(path).await?;
        let id = uuid::Uuid::new_v4().to_string();
        self.uploads.lock().insert(id.clone(), BTreeMap::new());
        answer(Ok(id), is_lost)
    }

    async fn put_part(
        &self,
        path: &StorePath,
        id: &MultipartId,
        part: usize,
        data: PutPayload,
    ) -> object_store::Result<PartId> {
        let is_lost = self.request(path).await?;
        assert!(part < 10_000, "S3 takes no more parts");
        let mut uploads = self.uploads.lock();
        uploads.get_mut(id).ok_or_else(|| no_upload(id))?.insert(part, received(data));
        answer(Ok(PartId { content_id: part.to_string() }), is_lost)
    }

    async fn complete_multipart(
        &self,
        path: &StorePath,
        id: &MultipartId,
        parts: Vec<PartId>,
    ) -> object_store::Result<PutResult> {
        let is_lost = self.request(path).await?;
        let stored = self.uploads.lock().remove(id).ok_or_else(|| no_upload(id))?;
        let named: Vec<String> = parts.into_iter().map(|part| part.content_id).collect();
        let has: Vec<String> = stored.keys().map(usize::to_string).collect();
        assert_eq!(named, has, "all parts are named, in order");
        let content: Vec<u8> = stored.into_values().flatten().collect();
        answer(self.store.put(path, PutPayload::from(content)).await, is_lost)
    }

    async fn abort_multipart(&self, path: &StorePath, id: &MultipartId) -> object_store::Result<()> {
        let is_lost = self.request(path).await?;
        let aborted = self.uploads.lock().remove(id).map(drop).ok_or_else(|| no_upload(id));
        answer(aborted, is_lost)
    }
}

#[async_trait]
impl PaginatedListStore for FaultyStore {
    async fn list_paginated(
        &self,
        prefix: Option<&str>,
        options: PaginatedListOptions,
    ) -> object_store::Result<PaginatedListResult> {
        let prefix = prefix.unwrap_or_default();
        let is_lost = self.request(&StorePath::from(prefix)).await?;
        let after = options.page_token.or(options.offset).unwrap_or_default();
        let mut objects: Vec<ObjectMeta> = self.store.list(None).try_collect().await?;
        objects.retain(|meta| {
            meta.location.as_ref().starts_with(prefix) && meta.location.as_ref() > after.as_str()
        });
        let page_token = (objects.len() > Self::PAGE).then(|| objects[Self::PAGE - 1].location.to_string());
        let mut result = ListResult { common_prefixes: Vec::new(), objects: Vec::new() };
        for meta in objects.into_iter().take(Self::PAGE) {
            let key: &str = meta.location.as_ref();
            match key[prefix.len()..].find('/').filter(|_| options.delimiter.is_some()) {
                Some(end) => result.common_prefixes.push(StorePath::parse(&key[..prefix.len() + end])?),
                None => result.objects.push(meta),
            }
        }
        answer(Ok(PaginatedListResult { result, page_token }), is_lost)
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FaultyStore")
    }
}

/// Copies a payload as a network does, because it may refer to the mapping of a file that a test later damages.
fn received(payload: PutPayload) -> Bytes {
    Bytes::copy_from_slice(&Bytes::from(payload))
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(
        &self,
        location: &StorePath,
        payload: PutPayload,
        options: PutOptions,
    ) -> object_store::Result<PutResult> {
        let is_lost = self.request(location).await?;
        answer(self.store.put_opts(location, received(payload).into(), options).await, is_lost)
    }

    async fn put_multipart_opts(
        &self,
        location: &StorePath,
        options: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        let is_lost = self.request(location).await?;
        answer(self.store.put_multipart_opts(location, options).await, is_lost)
    }

    async fn get_opts(&self, location: &StorePath, options: GetOptions) -> object_store::Result<GetResult> {
        {
            let mut reads = self.reads.lock();
            reads.rounds += u64::from(reads.in_flight == 0);
            reads.in_flight += 1;
        }
        // Yield, so that reads which were issued together are in flight together.
        tokio::task::yield_now().await;
        let requested = self.request(location).await;
        let read = match requested {
            Ok(is_lost) => answer(self.store.get_opts(location, options).await, is_lost),
            Err(error) => Err(error),
        };
        self.reads.lock().in_flight -= 1;
        read
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, object_store::Result<StorePath>>,
    ) -> BoxStream<'static, object_store::Result<StorePath>> {
        self.store.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&StorePath>) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.store.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&StorePath>) -> object_store::Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(
        &self,
        from: &StorePath,
        to: &StorePath,
        options: CopyOptions,
    ) -> object_store::Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}
