//! Downloads an object of a remote store into the cache directory. Its parts are written to the file while they arrive, so a
//! download holds a few megabytes of memory, whatever the size of a part.

use super::ObjectRef;
use super::local::TempFile;
use super::maps::MapTable;
use super::remote::{PARTS_IN_FLIGHT, RemoteStore, hedged_if_small, move_file};
use super::requests::{RemoteObjects, RequestTarget};
use super::writer::PIECE_BYTES;
use futures::{StreamExt, TryStreamExt};
use object_store::GetOptions;
use object_store::path::Path as StorePath;
use quiver_base::{Error, Result};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

impl RemoteStore {
    /// Fetches an object into the cache directory and registers it in `maps`. The download continues if the caller is cancelled.
    pub(super) fn download(&self, object: &ObjectRef, maps: &Arc<MapTable>) -> Result<()> {
        let download = match self.downloads.take(&object.path).filter(|download| !download.has_ended()) {
            Some(download) => download,
            // An abandoned download has finished since the caller checked the cache.
            None if maps.is_cached(&object.path) => return Ok(()),
            None => self.requests.start(self.fetch(object.clone(), maps.clone())?)?,
        };
        self.downloads.wait(&self.requests, object.path.clone(), object.bytes, download)
    }

    fn fetch(
        &self,
        object: ObjectRef,
        maps: Arc<MapTable>,
    ) -> Result<impl Future<Output = Result<()>> + use<>> {
        let (temp, target) = (Arc::new(self.create_temp()?), self.cache_path(&object.path));
        let (asked, parts) = (self.asking("reading", &object.path), self.parts(0..object.bytes));
        Ok(async move {
            let fetched =
                futures::stream::iter(parts).map(|part| fetch_part(asked.clone(), part, temp.clone()));
            fetched.buffer_unordered(PARTS_IN_FLIGHT).try_collect::<()>().await?;
            move_file(&temp.path, &target).map_err(|cause| caching_error(&object.path, cause))?;
            maps.add_cached(&object.path, object.bytes);
            Ok(())
        })
    }
}

fn caching_error(path: &str, cause: io::Error) -> Error {
    Error::io(format!("caching object \"{path}\""), cause)
}

/// Downloads a part of an object to its offset in the file. Attempts may overlap, because all of them write the same bytes.
async fn fetch_part(asked: RequestTarget, part: Range<u64>, file: Arc<TempFile>) -> Result<()> {
    let (wanted, request) = (part.end - part.start, asked.clone());
    let attempt = move |store: Arc<dyn RemoteObjects>, at: StorePath| {
        let copy = || copy_range(store.clone(), at.clone(), part.clone(), file.clone());
        hedged_if_small(wanted, copy(), copy())
    };
    let received = request.answer(attempt).await?.map_err(|cause| caching_error(&asked.path, cause))?;
    if received != wanted {
        return Err(asked.failed(&format_args!("got {received} of {wanted} bytes")));
    }
    Ok(())
}

/// Makes one attempt, and returns the number of bytes that the store sent. The inner error is a disk error, and is not retried.
async fn copy_range(
    store: Arc<dyn RemoteObjects>,
    at: StorePath,
    range: Range<u64>,
    file: Arc<TempFile>,
) -> object_store::Result<io::Result<u64>> {
    let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
    let mut body = store.get_opts(&at, options).await?.into_stream();
    let (wanted, mut received) = (range.end - range.start, 0);
    let mut piece = Vec::with_capacity(PIECE_BYTES.min(wanted as usize));
    while let Some(mut chunk) = body.try_next().await? {
        if received + chunk.len() as u64 > wanted {
            // The excess would overwrite the next part.
            return Ok(Ok(received + chunk.len() as u64));
        }
        while !chunk.is_empty() {
            let taken = chunk.split_to(chunk.len().min(PIECE_BYTES - piece.len()));
            piece.extend_from_slice(&taken);
            received += taken.len() as u64;
            if piece.len() == PIECE_BYTES || received == wanted {
                let offset = range.start + received - piece.len() as u64;
                piece = match write_piece(file.clone(), piece, offset).await {
                    Ok(emptied) => emptied,
                    Err(cause) => return Ok(Err(cause)),
                };
            }
        }
    }
    Ok(Ok(received))
}

/// Writes a piece on a thread that may block, and returns its buffer empty.
async fn write_piece(file: Arc<TempFile>, mut piece: Vec<u8>, offset: u64) -> io::Result<Vec<u8>> {
    let write = move || {
        file.file.write_all_at(&piece, offset)?;
        piece.clear();
        Ok(piece)
    };
    tokio::task::spawn_blocking(write).await?
}
