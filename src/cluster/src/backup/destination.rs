//! Checks a backup destination before anything is written. It must be well-formed, and a directory must outlive the server.

use quiver_base::{Error, Result, SqlState};
use quiver_storage::Objects;
use quiver_storage::objects::{ObjectsOptions, has_credentials, redact_url};
use std::path::{Component, Path, PathBuf};

/// Returns the URL of a destination. `/directory` is short for `file:///directory`.
pub(super) fn url_of(place: &str) -> Result<String> {
    if place.starts_with('/') {
        return Ok(format!("file://{}", place.trim_end_matches('/')));
    }
    if place.contains("://") {
        return Ok(place.trim_end_matches('/').to_owned());
    }
    let message = format!("\"{}\" is not a valid backup destination", redact_url(place));
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_hint("Use an absolute path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix."))
}

/// Refuses an archive whose URL can never work. An archive that is only unavailable does not keep a server from starting.
pub(crate) async fn check_archive(place: &str) -> Result<()> {
    let url = url_of(place)?;
    if !has_credentials(&url) {
        return Ok(());
    }
    let opened = tokio::task::spawn_blocking(move || {
        let scratch = std::env::temp_dir().join(format!("quiver-{}", uuid::Uuid::new_v4().simple()));
        let opened = Objects::open_to_read(&url, ObjectsOptions::new(&scratch)).map(drop);
        // The scratch directory exists only if the URL names a bucket.
        drop(std::fs::remove_dir_all(&scratch));
        opened
    });
    match opened.await {
        Ok(Err(error)) if error.state() == SqlState::INVALID_PARAMETER_VALUE => Err(error),
        _ => Ok(()),
    }
}

/// Refuses a directory that would be lost together with the data directory or the server's process. Returns whether the directory
/// is kept in memory, so that it is lost with a restart of the machine. Blocks.
pub(super) fn check_destination(url: &str, data_dir: &Path) -> Result<bool> {
    let Some(directory) = url.strip_prefix("file://").map(|path| resolved(Path::new(path))) else {
        return Ok(false);
    };
    let data_dir = std::path::absolute(data_dir).map_err(|cause| Error::io("data directory", cause))?;
    if directory.starts_with(resolved(&data_dir)) {
        let message =
            "cannot write a backup inside the data directory, because it would be lost with that directory";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    // Systems other than Linux have no such file, and no private temporary directories either.
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let Some(mount) = mount_of(&mounts, &directory) else { return Ok(false) };
    if mount.is_private() {
        let message = format!("a backup in \"{}\" would be deleted when the service stops", mount.point);
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_detail("systemd gives this service temporary directories of its own (PrivateTmp).")
            .with_hint("Choose another directory, such as one below /var/backups, or a bucket."));
    }
    Ok(matches!(mount.kind, "tmpfs" | "ramfs"))
}

/// Resolves symbolic links and `..` in a path. Its last components need not exist yet.
fn resolved(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut path, component| {
        if component == Component::ParentDir {
            path.pop();
        } else {
            path.push(component);
        }
        path.canonicalize().unwrap_or(path)
    })
}

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    /// The directory of the file system that is mounted.
    root: &'a str,
    point: String,
    kind: &'a str,
}

impl Mount<'_> {
    fn is_private(&self) -> bool {
        // The second name is that of `PrivateTmp=disconnected`.
        self.root.contains("/systemd-private-") || self.root.contains("/unit-private-tmp")
    }
}

/// The mount that contains a path: the innermost one, and the last one if several share a mount point.
fn mount_of<'a>(mounts: &'a str, path: &Path) -> Option<Mount<'a>> {
    let parse = |line: &'a str| {
        let (own, file_system) = line.split_once(" - ")?;
        let mut fields = own.split(' ').skip(3);
        let (root, point) = (fields.next()?, fields.next()?.replace("\\040", " "));
        Some(Mount { root, point, kind: file_system.split(' ').next()? })
    };
    mounts
        .lines()
        .filter_map(parse)
        .filter(|mount| path.starts_with(&mount.point))
        .max_by_key(|mount| mount.point.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_temporary_directories_are_recognised() {
        let mounts = "\
            20 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            21 20 0:30 / /tmp rw - tmpfs tmpfs rw\n\
            22 21 0:30 /systemd-private-0a-quiver.service-Xy/tmp /tmp rw master:5 - tmpfs tmpfs rw\n\
            23 20 8:1 /var/tmp/systemd-private-0a-quiver.service-Zw/tmp /var/tmp rw - ext4 /dev/sda1 rw\n\
            24 23 8:2 / /var/tmp/a\\040disk rw - xfs /dev/sdb1 rw\n";
        let is_private = |path: &str| mount_of(mounts, Path::new(path)).map(|mount| mount.is_private());
        assert_eq!(["/tmp/a", "/var/tmp"].map(is_private), [Some(true); 2]);
        assert_eq!(["/var/tmpfiles", "/var/tmp/a disk/b"].map(is_private), [Some(false); 2]);
    }
}
