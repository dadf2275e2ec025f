//! Allocates oids, shard ids and row ids on the leader, above all ids that the replicated state has used.

use crate::data::DataGroup;
use crate::replica::Replica;
use parking_lot::Mutex;
use quiver_base::{RowId, ShardId};
use quiver_catalog::{CatalogEdit, FIRST_USER_OID};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// The next id of each kind.
pub(crate) struct IdAllocator {
    replica: Arc<Replica>,
    next_oid: AtomicU32,
    next_shard: AtomicU64,
    next_rows: Mutex<HashMap<ShardId, u64>>,
}

impl IdAllocator {
    pub(crate) fn new(replica: Arc<Replica>) -> IdAllocator {
        IdAllocator {
            replica,
            next_oid: AtomicU32::new(FIRST_USER_OID),
            next_shard: AtomicU64::new(1),
            next_rows: Default::default(),
        }
    }

    /// Raises the next oid and shard id above those in the catalog, and above the shards that a crash has left in a data group.
    pub(crate) fn raise_counters(&self) {
        let catalog = self.replica.meta.catalog();
        self.next_oid.fetch_max(catalog.next_oid.max(FIRST_USER_OID), Ordering::Relaxed);
        let shards = self.replica.data.values().flat_map(|group| group.shards());
        let used = shards.map(|shard| shard.id().0 + 1).max().unwrap_or(1);
        self.next_shard.fetch_max(catalog.next_shard.max(used), Ordering::Relaxed);
    }

    /// Returns the first of `count` consecutive row ids that no other row of the shard has or will have.
    pub(crate) fn allocate_rows(&self, group: &DataGroup, shard: ShardId, count: u64) -> RowId {
        let used = group.shard(shard).map_or(RowId(0), |shard| shard.max_row_id());
        let mut next_rows = self.next_rows.lock();
        let next = next_rows.entry(shard).or_insert(1);
        let first = (*next).max(used.0 + 1);
        *next = first + count;
        RowId(first)
    }

    pub(crate) fn forget_rows(&self, shard: ShardId) {
        self.next_rows.lock().remove(&shard);
    }

    pub(crate) fn allocate_oid(&self) -> u32 {
        self.next_oid.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the first of `count` consecutive shard ids.
    pub(crate) fn allocate_shards(&self, count: u64) -> u64 {
        self.next_shard.fetch_add(count, Ordering::Relaxed)
    }

    /// The edit that records in the catalog which oids and shard ids are used.
    pub(crate) fn counters_edit(&self) -> CatalogEdit {
        CatalogEdit::RaiseCounters {
            next_oid: self.next_oid.load(Ordering::Relaxed),
            next_shard: self.next_shard.load(Ordering::Relaxed),
        }
    }

    /// Forgets the next row ids, because another leader may have allocated some since this node was last the leader.
    pub(crate) fn forget_all_rows(&self) {
        self.next_rows.lock().clear();
    }
}
