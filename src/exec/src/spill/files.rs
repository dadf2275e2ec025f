//! Lets DataFusion's operators spill to the temporary files of a session, so that its limit, the disk reserve and the metrics apply.

use bytes::Bytes;
use datafusion::error::Result;
use datafusion::execution::disk_manager::DiskManager;
use datafusion::execution::spill_file::{SpillFile, SpillWriter, TempFileFactory};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use quiver_base::{Error, TemporaryFile, TemporaryFiles};
use quiver_types::to_datafusion;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

/// The bytes that are written or read at once.
const BLOCK_BYTES: usize = 128 << 10;
/// A merge of sorted files would otherwise take all memory that it can get.
const MERGED_FILES_MAX: usize = 16;

/// Returns the temporary files of a session. Most statements never ask.
pub(crate) type Files = Box<dyn Fn() -> Option<TemporaryFiles> + Send + Sync>;

/// The disk manager of one statement.
pub(crate) fn disk_manager(files: Files) -> Result<DiskManager> {
    let builder = DiskManager::builder().with_max_spill_merge_fan_in(MERGED_FILES_MAX);
    builder.with_temp_file_factory(Arc::new(Factory(files))).build()
}

struct Factory(Files);

impl TempFileFactory for Factory {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        let without_files = || {
            Error::new(quiver_base::SqlState::OUT_OF_MEMORY, "out of memory").with_detail(format!(
                "{description} needs a temporary file, and this part of the statement has none."
            ))
        };
        let file = self.0().ok_or_else(without_files).and_then(|files| files.create());
        Ok(Arc::new(File(Arc::new(file.map_err(to_datafusion)?))))
    }
}

struct File(Arc<TemporaryFile>);

impl SpillFile for File {
    fn size(&self) -> Option<u64> {
        Some(self.0.size())
    }

    /// A repartition reads a file while it still grows, so the size is looked at for each block.
    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let (file, mut start) = (self.0.clone(), 0);
        let blocks = std::iter::from_fn(move || {
            let block = start..file.size().min(start + BLOCK_BYTES as u64);
            start = block.end;
            (!block.is_empty()).then(|| file.read(block).map(Bytes::from).map_err(to_datafusion))
        });
        Ok(stream::iter(blocks).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Writer(BufWriter::with_capacity(BLOCK_BYTES, File(self.0.clone())))))
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map(|_| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Writer(BufWriter<File>);

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl SpillWriter for Writer {
    fn finish(&mut self) -> Result<()> {
        Ok(self.0.flush()?)
    }
}
