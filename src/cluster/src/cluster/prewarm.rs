//! Loads a table or an index into this node's cache on request.

use super::Cluster;
use quiver_base::{IndexId, Result};
use quiver_catalog::Table;

impl Cluster {
    /// Downloads a table with all its indexes, or one index, as far as the cache holds it. Returns the bytes that are now local. Blocks.
    pub fn prewarm(&self, table: &Table, index: Option<IndexId>) -> Result<u64> {
        let mut loaded = 0;
        for shard in
            table.shards.iter().filter_map(|id| self.data.values().find_map(|group| group.shard(*id)))
        {
            shard.prewarm(index, &mut loaded)?;
        }
        Ok(loaded)
    }
}
