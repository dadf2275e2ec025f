//! The disk tier of the block cache: one file for each block, in the room that whole objects leave in the cache directory.
//! Readers verify a block like one from the store, so a file needs no fsync, and any failure is only a miss.

use super::block_lru::{Access, BlockId, BlockLru};
use parking_lot::Mutex;
use std::fs;
use std::path::{Path, PathBuf};

/// Bounds the inodes, and the memory of the index to about 50 MB.
const FILES_MAX: usize = 1 << 18;
/// A file occupies a multiple of this.
const PAGE_BYTES: u64 = 4096;

/// The blocks that this process has written to disk.
pub(crate) struct DiskBlocks {
    directory: PathBuf,
    index: Mutex<BlockLru<()>>,
}

quiver_base::opaque_debug!(DiskBlocks);

impl DiskBlocks {
    /// Uses a new directory in `parent`, because the numbers of objects are valid in one process only.
    pub(crate) fn new(parent: &Path) -> DiskBlocks {
        DiskBlocks {
            directory: parent.join(uuid::Uuid::new_v4().simple().to_string()),
            index: Mutex::default(),
        }
    }

    /// Removes the blocks of earlier processes.
    pub(crate) fn remove_stale(&self) {
        let Some(Ok(entries)) = self.directory.parent().map(fs::read_dir) else { return };
        for stale in entries.flatten().map(|entry| entry.path()).filter(|path| *path != self.directory) {
            if let Err(error) = fs::remove_dir_all(&stale) {
                tracing::warn!(
                    directory = %stale.display(), %error,
                    "block cache: could not remove the cached blocks of an earlier run; the next start \
                     tries again"
                );
            }
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.index.lock().bytes()
    }

    pub(crate) fn blocks_of(&self, object: u64) -> Vec<BlockId> {
        self.index.lock().blocks_of(object)
    }

    /// The unverified content of a block.
    pub(crate) fn read(&self, id: BlockId, access: Access) -> Option<Vec<u8>> {
        self.index.lock().get(id, access)?;
        fs::read(self.path(id)).ok().filter(|bytes| bytes.len() as u64 == id.2 - id.1)
    }

    /// Stores a block, and evicts others so that all take at most `bytes_max`.
    pub(crate) fn write(&self, id: BlockId, block: &[u8], access: Access, bytes_max: u64) {
        let (path, bytes) = (self.path(id), (block.len() as u64).next_multiple_of(PAGE_BYTES));
        let Some(others_max) = bytes_max.checked_sub(bytes) else { return };
        self.shrink(others_max);
        match fs::create_dir_all(&self.directory).and_then(|()| fs::write(&path, block)) {
            Ok(()) => self.index.lock().insert(id, (), bytes, access),
            Err(error) => {
                tracing::debug!(%error, "cannot write a block to the cache");
                self.remove(&[id]);
            }
        }
    }

    pub(crate) fn shrink(&self, bytes_max: u64) {
        let evicted = self.index.lock().shrink(bytes_max, FILES_MAX);
        self.remove(&evicted);
    }

    pub(crate) fn forget(&self, object: u64) {
        let removed = self.index.lock().forget(object);
        self.remove(&removed);
    }

    fn remove(&self, ids: &[BlockId]) {
        // A file that cannot be removed now is removed after the next start.
        ids.iter().for_each(|id| drop(fs::remove_file(self.path(*id))));
    }

    fn path(&self, (object, start, end): BlockId) -> PathBuf {
        self.directory.join(format!("{object}-{start}-{end}"))
    }
}
