//! Prepares the objects of a shard before queries need them: downloads them on request, and verifies the files of new vector
//! indexes.

use crate::jobs::publish::Change;
use crate::objects::ObjectRef;
use crate::{Publish, SegmentMeta, Shard};
use quiver_base::{IndexId, Result, SqlState};

/// A search verifies a smaller file within a few milliseconds.
const SLOW_TO_VERIFY_BYTES: u64 = 16 << 20;

impl Shard {
    /// Verifies the large local files that searches will use once a merge or an index build is published. Otherwise all searches
    /// of the shard would wait for that, and the files might have left the page cache by then. Blocks.
    pub fn verify_searched_files(&self, publish: &Publish) -> Result<()> {
        let searched: Vec<&ObjectRef> = match &publish.change {
            Change::Merge { add, .. } => add
                .iter()
                .filter(|meta| !meta.graphs.is_empty())
                .flat_map(SegmentMeta::vector_search_objects)
                .collect(),
            Change::Graphs { add, vectors, .. } => {
                add.iter().chain(vectors).map(|(_, object)| object).collect()
            }
            // These jobs free memory, and must not be delayed.
            Change::Flush { .. } | Change::Spill { .. } | Change::Deletes { .. } => Vec::new(),
        };
        let objects = &self.env.objects;
        let mut slow =
            searched.into_iter().filter(|it| objects.is_local() && it.bytes >= SLOW_TO_VERIFY_BYTES);
        slow.try_for_each(|object| objects.map(object).map(drop))
    }

    /// Downloads all objects, or those that one index needs. `loaded` counts the bytes that the same request has already cached.
    /// An object that would evict them is skipped. Blocks.
    pub fn prewarm(&self, index: Option<IndexId>, loaded: &mut u64) -> Result<()> {
        for sealed in &self.version().segments {
            let objects = &sealed.segment.env().objects;
            for object in objects_of(sealed.meta(), index) {
                if *loaded + object.bytes > objects.cache_bytes_max() {
                    continue;
                }
                quiver_base::check_interrupts()?;
                match objects.map(object) {
                    Ok(_) => *loaded += object.bytes,
                    // A follower holds no lease here, so the leader may have merged the segment away.
                    Err(error) if error.state() == SqlState::UNDEFINED_FILE && !self.names(object) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn names(&self, object: &ObjectRef) -> bool {
        self.version().segments.iter().any(|sealed| sealed.meta().objects().any(|own| own == object))
    }
}

fn objects_of(meta: &SegmentMeta, index: Option<IndexId>) -> Vec<&ObjectRef> {
    let Some(index) = index else { return meta.objects().collect() };
    let own = meta.index_objects().filter(|(id, _)| *id == index).map(|(_, object)| object);
    // A vector index without its own copy of the vectors also needs the table's vectors.
    let needs_vectors = meta.graph(index).is_some() && meta.index_vector_file(index).is_none();
    own.chain(meta.vector_objects().filter(|_| needs_vectors)).collect()
}
