//! Uploads objects to a remote store. Large objects are sent in parts, and each part is retried separately. A store keeps the
//! parts of an interrupted upload, and bills for them, until the upload is aborted. Each multipart upload is therefore recorded
//! in a *note* file, so that this process or a later one can abort it.

use super::remote::{RemoteStore, in_steps};
use super::requests::RequestTarget;
use super::{ObjectRef, damaged};
use bytes::Bytes;
use futures::future::try_join_all;
use object_store::multipart::PartId;
use object_store::{ObjectStoreExt, PutMode, PutPayload};
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState};
use quiver_index::Mapped;
use std::collections::HashSet;
use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The subdirectory of the cache that holds the notes. Each upload has a file with two lines: the object's path and the upload
/// id.
const NOTES_DIR: &str = ".uploads";
/// The number of parts of one object that are sent concurrently, if they have the usual size.
const PARTS_IN_FLIGHT: usize = 4;
/// The maximum number of parts in one upload on S3 and Google Cloud Storage.
pub(super) const PARTS_MAX: u64 = 10_000;
/// The factor by which the usual deadline is multiplied for the request that completes an upload.
const JOIN_TIMEOUTS: u32 = 10;

/// The notes of multipart uploads that have been neither completed nor aborted.
#[derive(Debug)]
pub(super) struct Notes {
    dir: PathBuf,
    /// The notes of uploads that are under way.
    active: Mutex<HashSet<PathBuf>>,
}

/// An upload under way, and its note.
struct Upload {
    id: String,
    note: PathBuf,
}

impl Notes {
    pub(super) fn open(cache_dir: &Path) -> Result<Arc<Notes>> {
        let dir = cache_dir.join(NOTES_DIR);
        fs::create_dir_all(&dir).map_err(|e| Error::io(format!("making {}", dir.display()), e))?;
        Ok(Arc::new(Notes { dir, active: Mutex::default() }))
    }

    /// Writes the note of a new upload. The upload continues even if that fails. If it is then interrupted, only a lifecycle rule
    /// of the bucket removes its parts.
    fn begin(&self, path: &str, id: String) -> Upload {
        let note = self.dir.join(uuid::Uuid::new_v4().simple().to_string());
        self.active.lock().insert(note.clone());
        if let Err(error) = fs::write(&note, format!("{path}\n{id}\n")) {
            tracing::warn!(
                object = path, %error,
                "object store: could not record a multipart upload in the cache directory; the upload \
                 continues, but if it is interrupted, only a lifecycle rule of the bucket removes its \
                 parts"
            );
        }
        Upload { id, note }
    }

    /// Marks an upload as inactive. Its note is removed if `ended` says that the upload was completed or aborted.
    fn end(&self, note: &Path, ended: bool) {
        if ended {
            // A leftover note is harmless, because the store no longer knows its upload.
            let _ = fs::remove_file(note);
        }
        self.active.lock().remove(note);
    }

    /// The object path, the upload id and the note of each inactive upload. Incomplete notes are useless, and are removed.
    fn left(&self) -> Vec<(String, String, PathBuf)> {
        let mut left = Vec::new();
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let note = entry.path();
            if self.active.lock().contains(&note) {
                continue;
            }
            let text = fs::read_to_string(&note).unwrap_or_default();
            match text.split('\n').collect::<Vec<_>>()[..] {
                [path, id, ""] => left.push((path.to_owned(), id.to_owned(), note)),
                _ => self.end(&note, true),
            }
        }
        left
    }
}

/// A multipart upload. It is aborted if it is dropped before it is complete.
pub(super) struct Multipart<'a> {
    store: &'a RemoteStore,
    path: String,
    upload: Upload,
    is_complete: AtomicBool,
}

impl Drop for Multipart<'_> {
    fn drop(&mut self) {
        let is_complete = *self.is_complete.get_mut();
        self.store.notes.end(&self.upload.note, is_complete);
        if !is_complete {
            self.store.end_left_uploads();
        }
    }
}

impl Multipart<'_> {
    /// Sends one part. Its deadline allows for `shared_bytes` that are in flight together with it.
    pub(super) fn put_part(&self, number: usize, content: Bytes, shared_bytes: u64) -> Result<PartId> {
        self.store.requests.wait(self.part_request(number, content, shared_bytes))
    }

    fn part_request(
        &self,
        number: usize,
        content: Bytes,
        shared_bytes: u64,
    ) -> impl Future<Output = Result<PartId>> + use<> {
        let asked = self.store.writing(&self.path).with_timeouts(self.store.timeouts(shared_bytes));
        let id = self.upload.id.clone();
        asked.answer(move |store, at| {
            let (content, id) = (PutPayload::from_bytes(content.clone()), id.clone());
            async move { store.put_part(&at, &id, number, content).await }
        })
    }

    /// Completes the upload, which joins the parts into an object of `bytes` bytes.
    pub(super) fn complete(&self, parts: Vec<PartId>, bytes: u64) -> Result<()> {
        let (asked, id) =
            (self.store.writing(&self.path).with_timeouts(JOIN_TIMEOUTS), self.upload.id.clone());
        let joined = self.store.ask(asked, move |store, at| {
            let (parts, id) = (parts.clone(), id.clone());
            async move { store.complete_multipart(&at, &id, parts).await.map(drop) }
        });
        match joined {
            // An earlier attempt completed the upload, and its response was lost. No other upload has this path.
            Err(error)
                if error.state() == SqlState::UNDEFINED_FILE
                    && self.store.size(&self.path).ok() == Some(bytes) => {}
            joined => joined?,
        }
        self.is_complete.store(true, Ordering::Release);
        Ok(())
    }
}

impl RemoteStore {
    /// Uploads the content of a file as an object.
    pub(super) fn upload(&self, object: &ObjectRef, file: &File) -> Result<()> {
        let (path, bytes, mut crc) = (object.path.as_str(), object.bytes, 0);
        // Sending from a mapping saves a copy, and the memory of the parts that are in flight.
        let mapped =
            Mapped::from_open_file(file).map_err(|e| Error::io(format!("writing object \"{path}\""), e))?;
        let content = Bytes::from_owner(mapped.clone());
        let check = |is_intact: bool| match is_intact {
            true => Ok(()),
            false => Err(damaged(object, "its temporary file was damaged before the upload")),
        };
        check(content.len() as u64 == bytes)?;
        // The parts are read in order, and the last one is sent only if the checksum of the whole file is right.
        let mut read = |part: &Range<u64>| -> Result<Bytes> {
            let piece = content.slice(part.start as usize..part.end as usize);
            crc = crc32c::crc32c_append(crc, &piece);
            check(part.end < bytes || crc == object.crc32c).map(|()| piece)
        };
        let part_bytes = bytes.div_ceil(PARTS_MAX).max(self.part_bytes());
        let parts = in_steps(0..bytes, part_bytes);
        if parts.len() <= 1 {
            self.put_among(path, read(&(0..bytes))?, bytes)?;
            return check(mapped.is_whole());
        }
        let upload = self.begin_multipart(path)?;
        let mut sent = Vec::with_capacity(parts.len());
        // A very large object has larger parts, so fewer of them are held in memory at a time.
        let at_once = PARTS_IN_FLIGHT / self.timeouts(part_bytes) as usize;
        for batch in parts.chunks(at_once.max(1)) {
            // The parts of a batch share the network bandwidth.
            let shared_bytes = part_bytes * batch.len() as u64;
            let mut requests = Vec::with_capacity(batch.len());
            for (number, part) in (sent.len()..).zip(batch) {
                requests.push(upload.part_request(number, read(part)?, shared_bytes));
            }
            sent.extend(self.requests.wait(try_join_all(requests))?);
        }
        // The kernel may have dropped a page after its check, and failed to read it again.
        check(mapped.is_whole())?;
        upload.complete(sent, bytes)
    }

    /// Writes an object with one request, whose deadline allows for `shared_bytes` that are in flight together with it.
    pub(super) fn put_among(&self, path: &str, content: Bytes, shared_bytes: u64) -> Result<()> {
        self.ask(self.writing(path).with_timeouts(self.timeouts(shared_bytes)), move |store, at| {
            let content = PutPayload::from_bytes(content.clone());
            async move { store.put(&at, content).await.map(drop) }
        })
    }

    pub(super) fn begin_multipart(&self, path: &str) -> Result<Multipart<'_>> {
        let id =
            self.ask(self.writing(path), |store, at| async move { store.create_multipart(&at).await })?;
        let upload = self.notes.begin(path, id);
        Ok(Multipart { store: self, path: path.to_owned(), upload, is_complete: AtomicBool::new(false) })
    }

    /// Writes a small object unless it already exists. Among concurrent callers, only one gets `true`. Fails with 0A000 if the
    /// store does not support conditional writes.
    pub(super) fn put_new(&self, path: &str, content: Bytes) -> Result<bool> {
        let asked = RequestTarget { patience: self.reading_patience(), ..self.writing(path) };
        self.ask(asked.with_timeouts(self.timeouts(content.len() as u64)), move |store, at| {
            let content = PutPayload::from_bytes(content.clone());
            async move {
                match store.put_opts(&at, content, PutMode::Create.into()).await {
                    Ok(_) => Ok(true),
                    // Azure answers 409 or 412.
                    Err(
                        object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. },
                    ) => Ok(false),
                    Err(error) => Err(error),
                }
            }
        })
    }

    /// Aborts interrupted uploads in the background, and leaves active uploads alone. An abort that fails is retried the next
    /// time that an upload fails or the store is opened.
    pub(super) fn end_left_uploads(&self) {
        let left = self.notes.left();
        if left.is_empty() {
            return;
        }
        let asked: Vec<RequestTarget> = left.iter().map(|(path, ..)| self.writing(path)).collect();
        let notes = self.notes.clone();
        let work = async move {
            for (asked, (path, id, note)) in asked.into_iter().zip(left) {
                let aborted = asked.answer(move |store, at| {
                    let id = id.clone();
                    async move { store.abort_multipart(&at, &id).await }
                });
                match aborted.await {
                    Ok(()) => notes.end(&note, true),
                    Err(error) if error.state() == SqlState::UNDEFINED_FILE => notes.end(&note, true),
                    Err(error) => tracing::warn!(
                        object = path, %error,
                        "object store: could not abort an interrupted multipart upload; its parts stay in \
                         the bucket until a later attempt succeeds"
                    ),
                }
            }
        };
        if let Err(error) = self.requests.spawn(work) {
            tracing::debug!(%error, "uploads that were cut off stay for now");
        }
    }
}
