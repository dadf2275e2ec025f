//! Keeps a follower's cached snapshots fresh, for the statements that read without contacting the leader. The follower asks for
//! them in its status report, so that the number of idle messages does not grow with the number of groups.

use super::ReadSnapshots;
use super::known::KnownCut;
use crate::data::DataGroup;
use crate::pause::BootTime;
use futures::FutureExt;
use quiver_base::{Cut, GroupId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The state of a follower just before it asks for new snapshots. See [`KnownCut`] for the fields.
pub(crate) struct Refresh {
    asked_at: BootTime,
    revocations: u64,
    installs: BTreeMap<GroupId, u64>,
}

impl Refresh {
    /// The groups that need a new snapshot.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.installs.keys().copied().collect()
    }
}

impl ReadSnapshots {
    fn stale_groups(&self, max_age: Duration) -> Vec<&Arc<DataGroup>> {
        if self.leadership.is_serving() || !self.serves_follower_reads() {
            return Vec::new();
        }
        let is_fresh = |known: KnownCut| known.asked_at.elapsed() <= max_age;
        self.replica.data.values().filter(|group| !self.newest_known(group).is_some_and(is_fresh)).collect()
    }

    /// Prepares a request for new snapshots in place of those older than `max_age`. The request must be sent after this call.
    pub(crate) fn begin_refresh(&self, max_age: Duration) -> Refresh {
        let installs = self.stale_groups(max_age).iter().map(|group| (group.id, group.installs())).collect();
        Refresh { asked_at: BootTime::now(), revocations: self.revocations.received(), installs }
    }

    /// The leader's newest snapshots of these groups, each as a catalog version and a timestamp. A report must not wait for a
    /// quorum or a commit, so a snapshot that is not ready at once is left out.
    pub(crate) fn ready_snapshots(&self, groups: &[GroupId]) -> Vec<(GroupId, u64, Timestamp)> {
        if !self.leadership.is_serving() {
            return Vec::new();
        }
        let ready = |id: &GroupId| {
            let cut = self.newest(self.replica.data.get(id)?).now_or_never()?.ok()?;
            Some((*id, cut.catalog, cut.ts))
        };
        groups.iter().filter_map(ready).collect()
    }

    /// Caches the leader's response to a refresh.
    pub(crate) fn finish_refresh(&self, refresh: &Refresh, cuts: &[(GroupId, u64, Timestamp)]) {
        let (asked_at, revocations) = (refresh.asked_at, refresh.revocations);
        for &(id, catalog, ts) in cuts {
            if let Some((group, &installs)) = self.replica.data.get(&id).zip(refresh.installs.get(&id)) {
                let cut = Cut { catalog, ts };
                self.learn(group, KnownCut { cut, asked_at, lease: Duration::ZERO, revocations, installs });
            }
        }
    }

    /// Sends a request of its own for each snapshot that is still older than `max_age`. The leader may have left it out, and a
    /// leader of an earlier release answers a report with none.
    pub(crate) async fn refresh(self: &Arc<Self>, max_age: Duration) {
        for group in self.stale_groups(max_age) {
            match self.request(group).await {
                Ok(known) => known.into_iter().for_each(|known| self.learn(group, known)),
                Err(error) => tracing::debug!(%error, "the leader was not asked what is new"),
            }
        }
    }
}
