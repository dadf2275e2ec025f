//! The data directory's proof that it wrote the newest history record.
//!
//! The token of a record is stored here before the record is written. After a crash between the two steps, the directory accepts
//! the store with or without that record, while an older copy of the directory knows neither token.
//!
//! The file `HISTORY` is little endian. It has the magic `QVHR`, the version (u32), the record's number (u64), its token (u64),
//! the token of the previous record (u64), and the crc32c of all that. It is overwritten in place, because it fits into one
//! sector and a full disk must not keep objects from being deleted.

use quiver_base::{Error, Result};
use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const HEAD: &[u8; 8] = b"QVHR\x01\0\0\0";

/// The record that this directory wrote last, or was about to write.
#[derive(Debug)]
pub(in crate::cluster) struct Receipt {
    dir: PathBuf,
    file: &'static str,
    /// The record's number, or 0 if the directory has written none.
    pub(in crate::cluster) number: u64,
    token: u64,
    previous: u64,
}

impl Receipt {
    /// Reads the receipt from a file in the data directory.
    pub(in crate::cluster) fn open(dir: &Path, file: &'static str) -> Result<Receipt> {
        let path = dir.join(file);
        let bytes = match std::fs::read(&path) {
            Err(cause) if cause.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|cause| Error::io(path.display(), cause))?,
        };
        // A crash while the file was created leaves it empty or zeroed.
        let [number, token, previous] = match bytes.iter().all(|byte| *byte == 0) {
            true => [0; 3],
            false => decode(&bytes).ok_or_else(|| {
                Error::corrupt(format!(
                    "\"{}\" is not a history receipt that this version can read",
                    path.display()
                ))
                .with_hint("Unless a newer Quiver wrote it, remove the file and run \"quiver recover\".")
            })?,
        };
        Ok(Receipt { dir: dir.to_owned(), file, number, token, previous })
    }

    /// Whether this directory knows the record with this token.
    pub(in crate::cluster) fn has(&self, token: u64) -> bool {
        [self.token, self.previous].contains(&token)
    }

    /// Stores a token for record `number` durably, and returns it. `previous` is the token of the store's newest record.
    pub(in crate::cluster) fn prepare(&mut self, number: u64, previous: u64) -> Result<u64> {
        // An earlier attempt to write this record may still arrive, so it keeps its token.
        if (self.number, self.previous) == (number, previous) {
            return Ok(self.token);
        }
        let (token, path) = (uuid::Uuid::new_v4().as_u64_pair().1, self.dir.join(self.file));
        let write = || {
            let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path)?;
            file.write_all_at(&encode([number, token, previous]), 0)?;
            file.sync_data()?;
            if self.number == 0 { File::open(&self.dir)?.sync_all() } else { Ok(()) }
        };
        write().map_err(|cause| Error::io(path.display(), cause))?;
        (self.number, self.token, self.previous) = (number, token, previous);
        Ok(token)
    }
}

fn encode(numbers: [u64; 3]) -> Vec<u8> {
    let mut bytes = HEAD.to_vec();
    bytes.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<[u64; 3]> {
    let number = |at: usize| Some(u64::from_le_bytes(*bytes.get(HEAD.len() + at * 8..)?.first_chunk()?));
    let numbers = [number(0)?, number(1)?, number(2)?];
    (encode(numbers) == bytes).then_some(numbers)
}
