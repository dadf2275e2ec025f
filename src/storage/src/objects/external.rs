//! Accesses buckets that hold users' files for import and export. Their objects have no Quiver checksums and are never cached.

use super::requests::{Patience, RemoteObjects, RequestTarget, Requests, Running};
use super::url::{self, Location};
use bytes::Bytes;
use object_store::list::PaginatedListOptions;
use object_store::path::{Error as PathError, Path as StorePath};
use object_store::{GetOptions, ObjectMeta, ObjectStoreExt};
use quiver_base::{Error, Result, SqlState};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
const PATIENCE: Patience = Patience { tries_min: 3, time: Duration::from_secs(30) };
const PART_BYTES_MIN: u64 = 16 << 20;
/// The keys in one page of S3's listings.
const PAGE_KEYS: usize = 1_000;
/// S3's limit on the parts of an upload.
const PARTS_MAX: u64 = 10_000;

/// A bucket that is reached with the credentials in the environment. Every method blocks.
pub struct ExternalBucket {
    url: String,
    store: Arc<dyn RemoteObjects>,
    requests: Requests,
}

quiver_base::opaque_debug!(ExternalBucket);

/// One version of an object in such a bucket.
#[derive(Clone, Debug)]
pub struct ExternalObject {
    /// The key within the bucket.
    pub key: String,
    /// The object's length in bytes.
    pub bytes: u64,
    tag: Option<String>,
}

/// A key in a listing.
#[derive(Debug)]
pub enum Listed {
    /// An object. A directory marker appears as an empty object without the final slash.
    Object(ExternalObject),
    /// A key that cannot be requested, such as one with two slashes in a row.
    Unreadable(String),
}

/// A read in progress. Dropping it ends the request.
pub struct ExternalRead(Running<Bytes>);

quiver_base::opaque_debug!(ExternalRead);

impl From<ObjectMeta> for ExternalObject {
    fn from(meta: ObjectMeta) -> ExternalObject {
        ExternalObject { key: meta.location.into(), bytes: meta.size, tag: meta.e_tag }
    }
}

impl ExternalBucket {
    /// Opens a URL such as `s3://bucket`, without sending a request.
    pub fn open(url: &str) -> Result<ExternalBucket> {
        match url::parse(url)? {
            Location::Remote { store, .. } => {
                Ok(ExternalBucket { url: url.to_owned(), store, requests: Requests::new()? })
            }
            Location::Local(_) => Err(Error::internal("a directory was opened as a bucket")),
        }
    }

    /// Looks up an object. Fails with 58P01 if it does not exist.
    pub fn find(&self, key: &str) -> Result<ExternalObject> {
        let found = self.ask("reading", key, |store, at| async move {
            match store.head(&at).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                other => other.map(Some),
            }
        })?;
        found.map(Into::into).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_FILE, format!("file \"{}/{key}\" does not exist", self.url))
        })
    }

    /// Visits the keys that begin with `prefix`.
    pub fn list(&self, prefix: &str, mut visit: impl FnMut(Listed) -> Result<()>) -> Result<()> {
        let mut options = PaginatedListOptions::default();
        loop {
            let (prefix, sent) = (prefix.to_owned(), options.clone());
            let page = self.ask("listing", "", move |store, _| {
                let (prefix, options) = (prefix.clone(), sent.clone());
                async move {
                    let prefix = Some(prefix.as_str()).filter(|it| !it.is_empty());
                    match store.list_paginated(prefix, options).await {
                        Err(object_store::Error::InvalidPath {
                            source: PathError::EmptySegment { path } | PathError::BadSegment { path, .. },
                        }) => Ok(Err(path)),
                        page => page.map(Ok),
                    }
                }
            })?;
            // The library refuses a whole page for one such key. Shorter pages lead up to the key, and the listing then resumes
            // after it.
            let keys = options.max_keys.unwrap_or(PAGE_KEYS);
            match page {
                Err(_) if keys > 1 => options.max_keys = Some(keys / 2),
                Err(key) if options.offset.as_ref() == Some(&key) => {
                    let message = format!("could not list \"{}\" past the invalid key \"{key}\"", self.url);
                    return Err(Error::new(SqlState::INVALID_NAME, message));
                }
                Err(key) => {
                    (options.offset, options.page_token) = (Some(key.clone()), None);
                    visit(Listed::Unreadable(key))?;
                }
                Ok(page) => {
                    page.result
                        .objects
                        .into_iter()
                        .try_for_each(|meta| visit(Listed::Object(meta.into())))?;
                    options.page_token = page.page_token.filter(|token| !token.is_empty());
                    options.max_keys = Some(2 * keys).filter(|keys| *keys < PAGE_KEYS);
                    if options.page_token.is_none() {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Starts to read a range, without blocking. The read fails if the object has been replaced since it was found.
    pub fn start_read(&self, object: &ExternalObject, range: Range<u64>) -> Result<ExternalRead> {
        let options =
            GetOptions { range: Some(range.into()), if_match: object.tag.clone(), ..Default::default() };
        let read = self.asking("reading", &object.key)?.answer(move |store, at| {
            let options = options.clone();
            async move { store.get_opts(&at, options).await?.bytes().await }
        });
        self.requests.start(read).map(ExternalRead)
    }

    /// Waits for the bytes of a read.
    pub fn finish_read(&self, read: &ExternalRead) -> Result<Bytes> {
        self.requests.wait_for(&read.0)
    }

    /// Uploads a file. The object appears whole or not at all.
    pub fn upload(&self, key: &str, file: &File) -> Result<()> {
        let unreadable = |cause| Error::io("could not read a temporary file", cause);
        let length = file.metadata().map_err(unreadable)?.len();
        let part_bytes = PART_BYTES_MIN.max(length.div_ceil(PARTS_MAX));
        let part = |number: u64| -> Result<Bytes> {
            let mut bytes = vec![0; part_bytes.min(length - number * part_bytes) as usize];
            file.read_exact_at(&mut bytes, number * part_bytes).map_err(unreadable)?;
            Ok(bytes.into())
        };
        if length <= part_bytes {
            let bytes = part(0)?;
            return self.ask("writing", key, move |store, at| {
                let bytes = bytes.clone();
                async move { store.put(&at, bytes.into()).await.map(drop) }
            });
        }
        let id = self.ask("writing", key, |store, at| async move { store.create_multipart(&at).await })?;
        self.upload_parts(key, id.clone(), (0..length.div_ceil(part_bytes)).map(part)).inspect_err(|_| {
            // This request has its own cancellation flag, so that it is also sent for a cancelled statement.
            let aborted = super::until_cancelled(Some(Arc::default()), || {
                self.ask("deleting", key, move |store, at| {
                    let id = id.clone();
                    async move { store.abort_multipart(&at, &id).await }
                })
            });
            if let Err(error) = aborted {
                tracing::warn!(
                    %error,
                    "export: could not abort the multipart upload of a failed export; its parts stay in \
                     the bucket until you or a lifecycle rule abort it"
                );
            }
        })
    }

    fn upload_parts(&self, key: &str, id: String, parts: impl Iterator<Item = Result<Bytes>>) -> Result<()> {
        let mut sent = Vec::new();
        for (number, bytes) in parts.enumerate() {
            let (id, bytes) = (id.clone(), bytes?);
            sent.push(self.ask("writing", key, move |store, at| {
                let (id, bytes) = (id.clone(), bytes.clone());
                async move { store.put_part(&at, &id, number, bytes.into()).await }
            })?);
        }
        self.ask("writing", key, move |store, at| {
            let (id, sent) = (id.clone(), sent.clone());
            async move { store.complete_multipart(&at, &id, sent).await.map(drop) }
        })
    }

    fn ask<T, F>(
        &self,
        doing: &'static str,
        key: &str,
        request: impl Fn(Arc<dyn RemoteObjects>, StorePath) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        self.requests.wait(self.asking(doing, key)?.answer(request))
    }

    fn asking(&self, doing: &'static str, key: &str) -> Result<RequestTarget> {
        let at =
            StorePath::parse(key).map_err(|cause| Error::new(SqlState::INVALID_NAME, cause.to_string()))?;
        let (store, path) = (self.store.clone(), format!("{}/{key}", self.url));
        Ok(RequestTarget {
            store,
            at,
            doing,
            path,
            timeout: TIMEOUT,
            patience: PATIENCE,
            hides_refusal: false,
        })
    }
}
