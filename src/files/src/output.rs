//! Files that are being written. An export takes its name only when it is complete, and scratch files have no name at all.

use crate::errors::cannot_open;
use crate::{Compression, Location};
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::Cluster;
use quiver_storage::objects::ExternalBucket;
use std::fs::{File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempPath;

/// Where temporary files go: the system's temporary directory by default, and the data directory on a server.
#[derive(Clone, Default)]
pub struct Scratch(Option<Arc<Cluster>>);

quiver_base::opaque_debug!(Scratch);

impl Scratch {
    /// A server's scratch space, which never uses the disk's reserved space.
    pub fn of_server(cluster: &Arc<Cluster>) -> Scratch {
        Scratch(Some(cluster.clone()))
    }

    /// A file that disappears when it is closed, even by a crash.
    pub fn file(&self) -> Result<File> {
        let directory =
            self.0.as_ref().map_or_else(std::env::temp_dir, |cluster| cluster.config().data_dir.clone());
        tempfile::tempfile_in(directory)
            .map_err(|cause| Error::io("could not create a temporary file", cause))
    }

    /// Writes to a file if the disk has room.
    pub fn append(&self, file: &mut dyn Write, bytes: &[u8]) -> Result<()> {
        if let Some((free, reserve)) = self.0.as_ref().map(|cluster| cluster.replica().disk_bytes())
            && free < reserve + bytes.len() as u64
        {
            return Err(Error::new(
                SqlState::DISK_FULL,
                "could not write the file: the server's disk is nearly full",
            ));
        }
        file.write_all(bytes).map_err(unwritable)
    }
}

/// An exported file. If it is dropped before [`Output::finish`], its destination stays as it was. Every method blocks.
pub struct Output {
    writer: Writer,
    destination: Destination,
    scratch: Scratch,
}

quiver_base::opaque_debug!(Output);

enum Writer {
    Plain(File),
    Gzip(Box<flate2::write::GzEncoder<File>>),
    Zstd(zstd::Encoder<'static, File>),
}

enum Destination {
    Path { temporary: TempPath, path: PathBuf },
    Object { bucket: ExternalBucket, key: String },
}

impl Output {
    /// Begins a file.
    pub fn create(location: Location, compression: Option<Compression>, scratch: Scratch) -> Result<Output> {
        let name = location.to_string();
        let is_special = matches!(&location, Location::Local(path) if path.exists() && !path.is_file());
        if is_special || name.contains('*') || name.ends_with('/') {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{name}\" does not name one regular file"),
            ));
        }
        let (file, destination) = match location {
            Location::Local(path) => {
                let path = path.canonicalize().unwrap_or(path);
                let permissions =
                    path.metadata().map_or(Permissions::from_mode(0o644), |it| it.permissions());
                let created = tempfile::Builder::new()
                    .prefix(".quiver-")
                    .permissions(permissions)
                    .tempfile_in(directory_of(&path));
                let (file, temporary) = created.map_err(|cause| cannot_open(&name, cause))?.into_parts();
                (file, Destination::Path { temporary, path })
            }
            Location::Remote { bucket, key } => {
                (scratch.file()?, Destination::Object { bucket: ExternalBucket::open(&bucket)?, key })
            }
        };
        let writer = match compression {
            None => Writer::Plain(file),
            Some(Compression::Gzip) => {
                Writer::Gzip(Box::new(flate2::write::GzEncoder::new(file, Default::default())))
            }
            Some(Compression::Zstd) => Writer::Zstd(zstd::Encoder::new(file, 0).map_err(unwritable)?),
        };
        Ok(Output { writer, destination, scratch })
    }

    /// Appends bytes, without buffering them.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let writer: &mut dyn Write = match &mut self.writer {
            Writer::Plain(file) => file,
            Writer::Gzip(encoder) => encoder,
            Writer::Zstd(encoder) => encoder,
        };
        self.scratch.append(writer, bytes)
    }

    /// Makes the file durable under its name, in place of any earlier one.
    pub fn finish(self) -> Result<()> {
        let file = match self.writer {
            Writer::Plain(file) => file,
            Writer::Gzip(encoder) => encoder.finish().map_err(unwritable)?,
            Writer::Zstd(encoder) => encoder.finish().map_err(unwritable)?,
        };
        match self.destination {
            Destination::Object { bucket, key } => bucket.upload(&key, &file),
            Destination::Path { temporary, path } => {
                file.sync_all().map_err(unwritable)?;
                temporary.persist(&path).map_err(|cause| cannot_open(path.display(), cause.error))?;
                File::open(directory_of(&path)).and_then(|directory| directory.sync_all()).map_err(unwritable)
            }
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn unwritable(cause: std::io::Error) -> Error {
    Error::io("could not write the file", cause)
}
