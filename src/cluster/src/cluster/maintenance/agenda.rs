//! Tracks which shards a round of background maintenance examines, and how many bytes they hold in memory.
//!
//! A shard is on the agenda from a change until a round finds that it needs nothing more. The cost of a round therefore depends
//! on the writes, and not on the number of tables.

use crate::cluster::Cluster;
use crate::data::DataGroup;
use quiver_base::{GroupId, ShardId};
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

/// The shortest pause before a shard that waits for time to pass, or for a reader to end, is examined again.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause grows to the time since the shard changed divided by this, up to `PAUSE_MAX`.
const QUIET_SHARE: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The most shards that a round examines in addition to those that have just changed.
const QUEUED_PER_ROUND: usize = 500;
/// The number of shards that are examined each second, in rotation, even if they have not changed. This patrol finds work that
/// has become possible without a change of the shard, such as a merge for which the disk had no room.
const PATROLLED_PER_SECOND: usize = 10;

/// When a shard has to be examined again if it does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Again {
    NextRound,
    AfterPause,
    Never,
}

/// The shards that have to be examined.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    /// Shards that have changed since the last round. They do not wait in the queue.
    changed: BTreeSet<ShardId>,
    entries: HashMap<ShardId, Entry>,
    /// The entries, ordered by when they are due. Each stays here until it has been examined, so a round that fails loses none.
    queue: BTreeSet<(Instant, ShardId)>,
    /// When the patrol last advanced, and the shard that it reached.
    patrol: Option<(Instant, ShardId)>,
    pub(super) unflushed: Unflushed,
    /// How many shards each round has examined.
    #[cfg(test)]
    pub(super) looks: Vec<usize>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    changed_at: Instant,
    due: Instant,
}

impl Agenda {
    /// Adds the changes that were applied since the last call.
    pub(super) fn catch_up(&mut self, cluster: &Cluster) {
        let now = Instant::now();
        let of_catalog = cluster.replica.meta.changes.take();
        for group in cluster.replica.data.values() {
            let of_rows = group.changes.take();
            if of_rows.all || of_catalog.all {
                self.unflushed.forget_group(group.id);
                for shard in group.shards() {
                    self.note_change(group, shard.id(), now);
                }
            }
            let in_group = of_catalog.shards.iter().copied().filter(|id| group.shard(*id).is_some());
            for id in of_rows.shards.into_iter().chain(in_group) {
                self.note_change(group, id, now);
                self.changed.insert(id);
            }
        }
    }

    fn note_change(&mut self, group: &DataGroup, id: ShardId, now: Instant) {
        let stats = group.shard(id).map(|shard| shard.stats()).unwrap_or_default();
        self.unflushed
            .set(id, Bytes { group: group.id, committed: stats.memtable_bytes, staged: stats.staged_bytes });
        self.put(id, Some(Entry { changed_at: now, due: now }));
    }

    fn put(&mut self, id: ShardId, entry: Option<Entry>) {
        if let Some(before) = self.entries.remove(&id) {
            self.queue.remove(&(before.due, id));
        }
        if let Some(entry) = entry {
            self.entries.insert(id, entry);
            self.queue.insert((entry.due, id));
        }
    }

    /// The shards that a round examines. The round reports on each with [`Agenda::looked_at`].
    pub(super) fn due(&mut self, cluster: &Cluster) -> BTreeSet<ShardId> {
        self.catch_up(cluster);
        let now = Instant::now();
        let mut due = std::mem::take(&mut self.changed);
        let queued = self.queue.iter().take_while(|(at, _)| *at <= now);
        due.extend(queued.take(QUEUED_PER_ROUND).map(|(_, id)| *id));
        if self.patrol.is_none_or(|(at, _)| now - at >= Duration::from_secs(1)) {
            let last = self.patrol.map_or(ShardId(0), |(_, last)| last);
            let next: Vec<ShardId> =
                cluster.catalog().shards_after(last).take(PATROLLED_PER_SECOND).collect();
            self.patrol = Some((now, next.last().copied().unwrap_or(ShardId(0))));
            due.extend(next);
        }
        #[cfg(test)]
        self.looks.push(due.len());
        due
    }

    /// Records the result of examining a shard, which began at `begun`.
    pub(super) fn looked_at(&mut self, id: ShardId, begun: Instant, again: Again) {
        let changed_at = self.entries.get(&id).map_or(begun, |entry| entry.changed_at);
        // A writer that waits for memory may have added a change that the round has not seen.
        if changed_at > begun {
            return;
        }
        let due = match again {
            Again::NextRound => Some(begun),
            Again::AfterPause => {
                Some(begun + ((begun - changed_at) / QUIET_SHARE).clamp(PAUSE_MIN, PAUSE_MAX))
            }
            Again::Never => None,
        };
        self.put(id, due.map(|due| Entry { changed_at, due }));
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

/// The bytes of rows that are in memory only, as of the last [`Agenda::catch_up`].
#[derive(Debug, Default)]
pub(super) struct Unflushed {
    shards: HashMap<ShardId, Bytes>,
    by_size: BTreeSet<(u64, ShardId)>,
    committed: HashMap<GroupId, u64>,
    total: u64,
}

#[derive(Clone, Copy, Debug)]
struct Bytes {
    group: GroupId,
    committed: u64,
    staged: u64,
}

impl Unflushed {
    /// The bytes of committed and staged rows in all groups.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// The bytes of committed rows in the group that has the most.
    pub(super) fn of_fullest_group(&self) -> u64 {
        self.committed.values().copied().max().unwrap_or(0)
    }

    /// The bytes of staged rows in the shard that has the most.
    pub(super) fn most_staged(&self) -> u64 {
        self.shards.values().map(|bytes| bytes.staged).max().unwrap_or(0)
    }

    /// The bytes of staged rows in all shards.
    pub(super) fn all_staged(&self) -> u64 {
        self.total - self.committed.values().sum::<u64>()
    }

    /// The shards with the most staged rows in descending order, down to an eighth of the first.
    pub(super) fn largest_staged(&self) -> Vec<ShardId> {
        let mut staged: Vec<_> =
            self.shards.iter().map(|(id, it)| (it.staged, *id)).filter(|it| it.0 > 0).collect();
        staged.sort_unstable();
        let least = staged.last().map_or(0, |(most, _)| most / 8);
        staged.into_iter().rev().take_while(|(bytes, _)| *bytes >= least).map(|(_, id)| id).collect()
    }

    /// The shards that have committed rows in memory, the one with the most first.
    pub(super) fn largest(&self) -> impl Iterator<Item = ShardId> + use<'_> {
        self.by_size.iter().rev().take_while(|(bytes, _)| *bytes > 0).map(|(_, id)| *id)
    }

    fn set(&mut self, id: ShardId, bytes: Bytes) {
        self.forget(id);
        if bytes.committed + bytes.staged > 0 {
            self.shards.insert(id, bytes);
            self.by_size.insert((bytes.committed, id));
            *self.committed.entry(bytes.group).or_default() += bytes.committed;
            self.total += bytes.committed + bytes.staged;
        }
    }

    fn forget(&mut self, id: ShardId) {
        let Some(bytes) = self.shards.remove(&id) else { return };
        self.by_size.remove(&(bytes.committed, id));
        *self.committed.entry(bytes.group).or_default() -= bytes.committed;
        self.total -= bytes.committed + bytes.staged;
    }

    fn forget_group(&mut self, group: GroupId) {
        let of_group = self.shards.iter().filter(|(_, bytes)| bytes.group == group);
        for id in of_group.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.forget(id);
        }
    }
}
