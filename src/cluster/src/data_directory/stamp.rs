//! Detects whether files in a node's log directory were replaced by copies, whichever program copied them.
//!
//! A program can copy contents and modification times, but it cannot choose when a file was created. The file `STAMP` contains
//! its own creation time, and the node replaces it with a new file at each start and stop, and several times a second while the
//! log grows. An older stamp that is put back lands either in a new file or in the file of a later stamp, so it no longer
//! describes the file that it is in. Changes of owner, mode or label, which container platforms make at each start, do not
//! disturb it.
//!
//! `STAMP` is one line of text: `Quiver stamp 1`, the creation time in nanoseconds since 1970 (the inode number if the file
//! system keeps no such time), and the crc32c of the words before it.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

const FILE: &str = "STAMP";
const TEMPORARY: &str = "STAMP.tmp";
const TITLE: &str = "Quiver stamp 1";
/// A file in the same directory that every start of a node rewrites.
const REWRITTEN: &str = "INCARNATIONS";

/// Replaces the stamp. Without `is_durable` a power cut may leave an older or an empty one, which raises no false alarm.
pub(crate) fn renew(dir: &Path, is_durable: bool) -> io::Result<()> {
    let temporary = dir.join(TEMPORARY);
    let mut file = match File::create_new(&temporary) {
        Err(cause) if cause.kind() == ErrorKind::AlreadyExists => {
            fs::remove_file(&temporary)?;
            File::create_new(&temporary)?
        }
        created => created?,
    };
    file.write_all(encode(identity(&file.metadata()?)).as_bytes())?;
    if is_durable {
        file.sync_all()?;
    }
    fs::rename(&temporary, dir.join(FILE))?;
    if is_durable { File::open(dir)?.sync_all() } else { Ok(()) }
}

/// Whether files in the directory were replaced by copies since the node last ran.
pub(crate) fn is_put_back(dir: &Path) -> bool {
    is_in_another_file(&dir.join(FILE)) || has_backdated_file(dir)
}

fn is_in_another_file(stamp: &Path) -> bool {
    let described = fs::read_to_string(stamp).ok().and_then(|text| decode(&text));
    described.zip(stamp.metadata().ok()).is_some_and(|(described, file)| described != identity(&file))
}

/// Whether a file that appeared since the node last ran claims to have been modified before it was created, as copies with
/// preserved times do. This finds a copy of a release that wrote no stamp, and one that is so recent that it has the current
/// stamp.
fn has_backdated_file(dir: &Path) -> bool {
    let Ok(last_run) = dir.join(REWRITTEN).metadata().and_then(|file| file.modified()) else { return false };
    let entries = [dir.to_owned(), dir.join("log")].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let mut files = entries.filter_map(|entry| entry.metadata().ok()).filter(Metadata::is_file);
    files.any(|file| match (file.created(), file.modified()) {
        (Ok(created), Ok(modified)) => created > modified.max(last_run),
        _ => false,
    })
}

fn identity(file: &Metadata) -> u64 {
    let created = file.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
    created.map(|since| since.as_nanos() as u64).filter(|nanos| *nanos != 0).unwrap_or(file.ino())
}

fn encode(identity: u64) -> String {
    let words = format!("{TITLE} {identity}");
    format!("{words} {:08x}\n", crc32c::crc32c(words.as_bytes()))
}

fn decode(text: &str) -> Option<u64> {
    let identity = text.strip_prefix(TITLE)?.split_whitespace().next()?.parse().ok()?;
    (encode(identity) == text).then_some(identity)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::time::Duration;

    /// Renews the stamp after the file system's coarse clock has moved on.
    fn renew_later(dir: &Path) {
        std::thread::sleep(Duration::from_millis(20));
        renew(dir, false).unwrap();
    }

    #[test]
    fn an_older_stamp_is_found_in_a_new_file_and_in_the_existing_one() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, stamp) = (dir.path(), dir.path().join(FILE));
        assert!(!is_put_back(dir));
        renew(dir, true).unwrap();
        let older = fs::read(&stamp).unwrap();
        renew_later(dir);
        assert!(!is_put_back(dir));
        fs::write(&stamp, &older).unwrap();
        assert!(is_put_back(dir));
        renew_later(dir);
        fs::write(dir.join(TEMPORARY), &older).unwrap();
        fs::rename(dir.join(TEMPORARY), &stamp).unwrap();
        assert!(is_put_back(dir));
    }

    #[test]
    fn a_changed_mode_and_the_remains_of_a_power_cut_raise_no_alarm() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, stamp) = (dir.path(), dir.path().join(FILE));
        fs::write(dir.join(TEMPORARY), "Quiver").unwrap();
        renew_later(dir);
        fs::set_permissions(&stamp, fs::Permissions::from_mode(0o660)).unwrap();
        assert!(!is_put_back(dir));
        let whole = fs::read(&stamp).unwrap();
        for length in 0..whole.len() {
            fs::write(&stamp, &whole[..length]).unwrap();
            assert!(!is_put_back(dir), "cut at {length}");
        }
    }
}
