//! Finds the outline of an index file in the manifest, and connects the file to the block cache.

use super::parts::named;
use super::remote_object::{Reading, RemoteObject};
use super::{LookupFile, Segment, SegmentMeta};
use crate::caches::block_lru::Access;
use crate::indexes::ranged::{
    Block, BlockSource, OUTLINE_COLUMN, OUTLINE_SUFFIX, RangedFile, if_memory_allows,
};
use crate::objects::ObjectRef;
use quiver_base::{Error, Result};
use quiver_index::Mapped;
use std::ops::Range;

/// Whether an entry among the index files of a manifest is the outline of another file.
pub(super) fn is_outline(file: &LookupFile) -> bool {
    file.1 == OUTLINE_COLUMN
}

impl SegmentMeta {
    /// The outline of an index file. Small files, local files and those of earlier releases have none.
    pub(crate) fn outline(&self, file: &ObjectRef) -> Option<&ObjectRef> {
        let mut outlines = self.lookups.iter().filter(|it| is_outline(it)).map(|(.., object)| object);
        outlines.find(|outline| outline.path.strip_suffix(OUTLINE_SUFFIX) == Some(&file.path))
    }
}

impl Segment {
    /// Whether reading a file may have to wait for a remote store.
    pub(crate) fn is_remote_only(&self, file: &ObjectRef) -> bool {
        !self.parts.env.objects.is_at_hand(&file.path)
    }

    /// Opens the index file that `find` names for reading by range. Returns `None` if the index has to be opened whole.
    #[inline]
    pub(crate) fn ranged_index(
        &self,
        find: impl FnOnce(&SegmentMeta) -> Option<&ObjectRef>,
    ) -> Result<Option<RangedFile>> {
        if self.is_local() {
            return Ok(None);
        }
        let file = find(&self.meta).filter(|file| self.is_remote_only(file));
        match file.zip(file.and_then(|file| self.meta.outline(file))) {
            Some((file, outline)) => if_memory_allows(self.open_ranged(file, outline)),
            None => Ok(None),
        }
    }

    fn open_ranged(&self, file: &ObjectRef, outline: &ObjectRef) -> Result<RangedFile> {
        // The outline is cached as a single block, so the limits of the block cache apply to it.
        let (content, _) =
            self.remote_object(outline)?.blocks(&[(0..outline.bytes, outline.crc32c)], false)?;
        let remote = self.remote_object(file)?;
        // A mapped file is faster than cached blocks, so cache hits also count towards promoting the file.
        remote.note_opening();
        RangedFile::open(&self.parts.env, file, remote, &content[0]).map_err(|error| named(outline, error))
    }
}

impl BlockSource for RemoteObject {
    fn blocks(&self, blocks: &[Block], is_scan: bool) -> Result<(Vec<Mapped>, bool)> {
        let ranges: Vec<Range<u64>> = blocks.iter().map(|(range, _)| range.clone()).collect();
        let check = |at: usize, bytes: &[u8]| {
            let (Range { start, end }, crc32c) = blocks[at];
            if bytes.len() as u64 == end - start && crc32c::crc32c(bytes) == crc32c {
                return Ok(());
            }
            Err(Error::corrupt(format!("the checksum of bytes {start} to {end} is wrong")))
        };
        let (access, reading) = (if is_scan { Access::Scan } else { Access::Point }, Reading::default());
        let contents = self.read(&ranges, check, access, &reading)?;
        let has_waited = reading.total().requests > 0;
        if has_waited {
            self.note_use(access);
        }
        Ok((contents, has_waited))
    }

    fn has(&self, (range, _): &Block) -> bool {
        self.is_in_memory(range)
    }
}
