//! Key lookups in a key file that stays in a remote store. The file has only one checksum, so the footer of the segment's Parquet
//! object holds the range of its keys and a directory of its pages. The range also lets large writes skip lookups in local files.

use super::Segment;
use super::keys::KeyMatch;
use super::remote_object::Reading;
use crate::KeyDef;
use crate::caches::block_lru::Access;
use crate::encoded_keys::{EncodedKeys, key_prefix};
use crate::indexes::lookup::key_index::{HASH_BYTES, POSITION_BYTES, entry_ranges};
use crate::objects::ObjectRef;
use parquet::file::metadata::KeyValue;
use quiver_base::{Error, Result};
use std::ops::Range;

const PAGE_ENTRIES: u64 = 4096;
/// The hexadecimal digits of a page's directory entry: its first hash, and the checksums of its hashes and of its positions.
const PAGE_DIGITS: usize = 32;
/// A smaller file is downloaded whole. So is any file if a lookup of more than `KEYS_MAX` keys needs over half of its pages.
const RANGED_BYTES_MIN: u64 = 256 << 10;
const KEYS_MAX: usize = 32;

/// A smaller file gets no key range, because downloading it takes no longer than downloading the footer that holds the range.
const BOUNDED_BYTES_MIN: u64 = 16 << 10;

fn property_name(kind: &str, file: &ObjectRef) -> String {
    format!("quiver.{kind}.{}", file.path.rsplit('/').next().unwrap_or_default())
}

fn directory_name(file: &ObjectRef) -> String {
    property_name("key_pages", file)
}

/// The least and the greatest prefix of some encoded keys. Serial numbers, times and UUIDs of version 7 ascend in that order, so
/// new ones lie outside of the ranges of all older segments.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyRange {
    least: u128,
    greatest: u128,
}

impl KeyRange {
    pub(super) const EMPTY: KeyRange = KeyRange { least: u128::MAX, greatest: 0 };

    pub(super) fn add(&mut self, key: &[u8]) {
        let prefix = key_prefix(key);
        (self.least, self.greatest) = (self.least.min(prefix), self.greatest.max(prefix));
    }

    pub(super) fn contains(self, prefix: u128) -> bool {
        (self.least..=self.greatest).contains(&prefix)
    }

    /// The footer's entry for the file of these keys, if that is large enough to need one.
    pub(super) fn property(self, file: &ObjectRef) -> Option<KeyValue> {
        let text = format!("{:x}-{:x}", self.least, self.greatest);
        (file.bytes >= BOUNDED_BYTES_MIN).then(|| KeyValue::new(property_name("key_range", file), text))
    }

    fn parse(text: &str) -> Option<KeyRange> {
        let (least, greatest) = text.split_once('-')?;
        let [least, greatest] = [least, greatest].map(|it| u128::from_str_radix(it, 16).ok());
        Some(KeyRange { least: least?, greatest: greatest? })
    }
}

/// The byte ranges of the hashes and of the positions of a page. Both are empty past the last page.
fn page_ranges(file_bytes: u64, page: usize) -> [Range<u64>; 2] {
    entry_ranges(file_bytes, page as u64 * PAGE_ENTRIES..(page as u64 + 1) * PAGE_ENTRIES)
}

/// The directory of a key file with this content, if the file is large enough to need one.
pub(super) fn key_directory(file: &ObjectRef, content: &[u8]) -> Option<KeyValue> {
    let describe = |page| {
        let [hashes, positions] =
            page_ranges(file.bytes, page).map(|it| &content[it.start as usize..it.end as usize]);
        let first = u64::from_le_bytes(*hashes.first_chunk()?);
        Some(format!("{first:016x}{:08x}{:08x}", crc32c::crc32c(hashes), crc32c::crc32c(positions)))
    };
    (file.bytes >= RANGED_BYTES_MIN)
        .then(|| KeyValue::new(directory_name(file), (0..).map_while(describe).collect::<String>()))
}

/// Parses a directory entry into the first hash and the two checksums of its page.
fn parse_page(digits: &[u8]) -> Option<(u64, [u32; 2])> {
    let page = u128::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
    Some(((page >> 64) as u64, [(page >> 32) as u32, page as u32]))
}

impl Segment {
    /// The file of a key, if it is in a remote store and the cache has no copy.
    pub(crate) fn cold_key_file(&self, key: &KeyDef) -> Option<&ObjectRef> {
        if self.is_local() {
            return None;
        }
        let (.., file) =
            self.meta.keys.iter().find(|(id, columns, _)| *id == key.id && *columns == key.columns)?;
        (!self.parts.env.objects.is_at_hand(&file.path)).then_some(file)
    }

    /// The range of the keys in a file. Small files have no range, and neither do local files written before version 0.3.0.
    pub(super) fn key_range(&self, file: &ObjectRef) -> Result<Option<KeyRange>> {
        if file.bytes < BOUNDED_BYTES_MIN {
            return Ok(None);
        }
        Ok(self.data()?.property(&property_name("key_range", file)).and_then(KeyRange::parse))
    }

    /// The rows that have the hash of a wanted key. Returns `None` if the whole file has to be opened instead.
    pub(super) fn cold_key_candidates(
        &self,
        key: &KeyDef,
        keys: &EncodedKeys,
    ) -> Result<Option<Vec<KeyMatch>>> {
        let Some(file) = self.cold_key_file(key).filter(|file| file.bytes >= BOUNDED_BYTES_MIN) else {
            return Ok(None);
        };
        if keys.wanted().next().is_none() {
            return Ok(Some(Vec::new()));
        }
        let data = self.data()?;
        let range = self.key_range(file)?;
        let possible = keys.wanted().filter(|(_, key)| range.is_none_or(|it| it.contains(key.prefix)));
        let possible: Vec<(usize, u64)> = possible.map(|(at, key)| (at, key.hash)).collect();
        if possible.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let parse =
            |text: &str| text.as_bytes().chunks(PAGE_DIGITS).map(parse_page).collect::<Option<Vec<_>>>();
        let Some(directory) = data.property(&directory_name(file)).and_then(parse) else { return Ok(None) };
        let mut probes = Vec::new();
        for &(wanted, hash) in &possible {
            // The entries of one hash may begin at the end of a page and continue over the next ones.
            let start = directory.partition_point(|(first, _)| *first < hash).saturating_sub(1);
            let end = directory.partition_point(|(first, _)| *first <= hash);
            probes.extend((start..end).map(|page| (page, wanted, hash)));
        }
        probes.sort_unstable();
        let pages: Vec<_> = probes.chunk_by(|one, next| one.0 == next.0).collect();
        if possible.len() > KEYS_MAX && 2 * pages.len() > directory.len() {
            return Ok(None);
        }
        let ranges: Vec<_> = pages.iter().flat_map(|probes| page_ranges(file.bytes, probes[0].0)).collect();
        let check = |at: usize, bytes: &[u8]| {
            let (page, ..) = pages[at / 2][0];
            if crc32c::crc32c(bytes) == directory[page].1[at % 2] {
                return Ok(());
            }
            Err(Error::corrupt(format!("key index: checksum mismatch in page {page}")))
        };
        let remote = self.remote_object(file)?;
        remote.note_use(Access::Point);
        let (read, mut found) =
            (remote.read(&ranges, check, Access::Point, &Reading::default())?, Vec::new());
        let pages = pages.iter().zip(read.as_chunks::<2>().0);
        for (&(_, wanted, hash), [hashes, positions]) in
            pages.flat_map(|(probes, page)| probes.iter().map(move |probe| (probe, page)))
        {
            let (hashes, positions) =
                (hashes.as_chunks::<HASH_BYTES>().0, positions.as_chunks::<POSITION_BYTES>().0);
            let start = hashes.partition_point(|other| u64::from_le_bytes(*other) < hash);
            let end = hashes.partition_point(|other| u64::from_le_bytes(*other) <= hash);
            found.extend(
                positions[start..end].iter().map(|it| KeyMatch { wanted, position: u32::from_le_bytes(*it) }),
            );
        }
        Ok(Some(found))
    }
}
