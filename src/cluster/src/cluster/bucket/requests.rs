//! The requests that the log and the checkpoints make of an object store. The simulation puts its own store behind them. Every
//! method blocks.

use bytes::Bytes;
use quiver_base::Result;
use quiver_storage::Objects;
use std::fmt::Debug;
use std::sync::Arc;

/// An object store, addressed by paths below `recovery/`.
pub(super) trait Requests: Debug + Send + Sync {
    /// The sorted paths and sizes of the objects below a directory, after the path `after`.
    fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<(String, u64)>>;
    /// Reads an object. Passing its size in `bytes` saves a request.
    fn get(&self, path: &str, bytes: Option<u64>) -> Result<Bytes>;
    fn put(&self, path: &str, bytes: &[u8]) -> Result<()>;
    /// Creates an object, or returns false if it exists. The first attempt of a retried request may have created it.
    fn put_new(&self, path: &str, bytes: &[u8]) -> Result<bool>;
    fn delete(&self, paths: &[String]) -> Result<()>;
    /// Whether the objects are files of this machine.
    fn is_local(&self) -> bool {
        false
    }
    /// Aborts the requests in progress.
    fn close(&self) {}
}

impl Requests for Arc<Objects> {
    fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<(String, u64)>> {
        Ok(self.list_after(directory, after)?.into_iter().map(|it| (it.path, it.bytes)).collect())
    }

    fn get(&self, path: &str, bytes: Option<u64>) -> Result<Bytes> {
        bytes.map_or_else(|| Objects::get(self, path), |bytes| self.get_range(path, 0..bytes))
    }

    fn put(&self, path: &str, bytes: &[u8]) -> Result<()> {
        Objects::put(self, path, bytes).map(drop)
    }

    fn put_new(&self, path: &str, bytes: &[u8]) -> Result<bool> {
        Objects::put_new(self, path, bytes)
    }

    fn delete(&self, paths: &[String]) -> Result<()> {
        self.delete_all(paths)
    }

    fn is_local(&self) -> bool {
        Objects::is_local(self)
    }

    fn close(&self) {
        Objects::close(self);
    }
}
