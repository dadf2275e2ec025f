//! Makes a temporary copy of a data directory's log, on which `quiver recover` finds out what it would lose before it changes
//! anything.

use super::{DataDirectory, PARTS, cannot};
use quiver_base::Result;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The copy's name within the data directory.
const NAME: &str = "rehearsal";

/// A copy of the data directory without its objects. It is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Rehearsal(PathBuf);

impl Rehearsal {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Rehearsal {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(
                %error, directory = %self.0.display(),
                "recovery: could not remove a temporary copy of the Raft log; you can delete the directory"
            );
        }
    }
}

impl DataDirectory {
    /// Copies everything except the objects and the cache. Replaces a copy that a crash has left behind.
    pub(crate) fn copy_for_rehearsal(&self) -> Result<Rehearsal> {
        let rehearsal = Rehearsal(self.dir.join(NAME));
        let fill = |to: &Path| {
            if to.exists() {
                fs::remove_dir_all(to)?;
            }
            fs::create_dir(to)?;
            let parts = PARTS.into_iter().chain(["VERSION", super::HISTORY_FILE]);
            let mut present = parts.filter(|part| self.dir.join(part).exists());
            present.try_for_each(|part| copy(&self.dir.join(part), &to.join(part)))
        };
        fill(rehearsal.path()).map_err(|cause| cannot("copy the log to", rehearsal.path(), cause))?;
        Ok(rehearsal)
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir(to)?;
    fs::read_dir(from)?.try_for_each(|entry| {
        let entry = entry?;
        copy(&entry.path(), &to.join(entry.file_name()))
    })
}
