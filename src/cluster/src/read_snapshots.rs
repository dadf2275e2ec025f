//! Provides the **read snapshot** ([`Cut`]) that a statement reads on a follower: a catalog version and a timestamp of the
//! database's group. The leader chooses these snapshots as it chooses its own. The follower waits until it has applied both
//! parts, and then reads exactly that state.
//!
//! A log position would not be enough, because the logs of the meta group and of a data group are applied independently.

mod known;
mod read_leases;
mod refresh;
mod requests;
mod revocations;

use crate::Leadership;
use crate::data::DataGroup;
use crate::nodes::Nodes;
use crate::nodes::ask::Answer;
use crate::nodes::leaderless::no_leader;
use crate::replica::Replica;
use crate::routing::SessionRouter;
use known::{Known, KnownCut};
use parking_lot::Mutex;
use quiver_base::{Cut, DatabaseId, Error, GroupId, NodeId, Result, SqlState, Timestamp};
use quiver_catalog::Catalog;
use read_leases::ReadLeases;
use requests::Requests;
use revocations::Revocations;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How fresh the reads of a statement on a follower must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Reads see every write that any node acknowledged before the statement began.
    #[default]
    Strong,
    /// Reads see everything that the session has written or seen.
    Session,
    /// Reads see every write that is older than this duration.
    Bounded(Duration),
    /// Reads see the newest snapshot that this node knows and has applied.
    Eventual,
}

/// A transaction's requirements for its read snapshots.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// How fresh the snapshots must be.
    pub consistency: Consistency,
    /// The newest snapshot that the session has seen. It must not read an older one.
    pub seen: Cut,
    /// The time at which the statement arrived. A strong read may use a snapshot that was requested later, or was leased until
    /// then. With `None`, each strong read requests a new snapshot.
    pub since: Option<Instant>,
}

impl Reads {
    /// Strong reads, each of which requests a new snapshot.
    pub const STRONG: Reads = Reads {
        consistency: Consistency::Strong,
        seen: Cut { catalog: 0, ts: Timestamp::ZERO },
        since: None,
    };

    /// Whether a known snapshot meets these requirements. `revocations` is the number of revocations that this node has received
    /// so far.
    fn allow(&self, known: &KnownCut, revocations: u64) -> bool {
        let lease = if known.revocations == revocations { known.lease } else { Duration::ZERO };
        let is_new = match self.consistency {
            Consistency::Strong => self.since.is_some_and(|since| known.asked_at.is_within(lease, since)),
            Consistency::Session | Consistency::Eventual => true,
            Consistency::Bounded(bound) => known.asked_at.elapsed() <= bound,
        };
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::LevelForgetsSeen)
            && self.consistency != Consistency::Session
        {
            return is_new;
        }
        is_new && known.cut.catalog >= self.seen.catalog && known.cut.ts >= self.seen.ts
    }
}

impl Default for Reads {
    fn default() -> Reads {
        Reads::STRONG
    }
}

/// Hands out read snapshots on the leader, and requests and caches them on a follower.
pub struct ReadSnapshots {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    router: Arc<SessionRouter>,
    known: Mutex<BTreeMap<GroupId, Known>>,
    requests: Requests,
    /// The read leases that this node has granted to followers as the leader.
    pub(crate) read_leases: ReadLeases,
    revocations: Revocations,
    /// The number of statements that have read on this node as a follower.
    follower_reads: AtomicU64,
}

quiver_base::opaque_debug!(ReadSnapshots);

/// How long this node may take to apply a snapshot.
const APPLY_MAX: Duration = Duration::from_secs(10);
/// How long a login waits for this node to catch up before it is relayed to the leader.
const LOGIN_WAIT_MAX: Duration = Duration::from_millis(250);
const STREAMING_LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);
/// The time between the attempts of a streaming node, which may still be starting or looking for the leader.
const LOGIN_RETRY: Duration = Duration::from_millis(20);

impl ReadSnapshots {
    pub(crate) fn new(
        replica: Arc<Replica>,
        leadership: Arc<Leadership>,
        router: Arc<SessionRouter>,
    ) -> ReadSnapshots {
        let (known, requests, read_leases, revocations, follower_reads) = Default::default();
        ReadSnapshots {
            replica,
            leadership,
            router,
            known,
            requests,
            read_leases,
            revocations,
            follower_reads,
        }
    }

    /// A snapshot that contains every write acknowledged before the call. Fails with 57P03 if this node is not the leader.
    pub(crate) async fn newest(&self, group: &DataGroup) -> Result<Cut> {
        let readable = self.leadership.wait_readable(group);
        #[cfg(test)]
        let readable = async {
            if crate::planted::has(crate::planted::Bug::DeposedLeaderAnswers) {
                Ok(())
            } else {
                readable.await
            }
        };
        readable.await?;
        loop {
            let view = self.replica.meta.view();
            for (txn, _) in view.decisions.iter().filter(|(_, of)| **of == group.id) {
                group.wait_resolved(*txn).await;
            }
            let cut = Cut { catalog: view.catalog.version, ts: group.last_commit() };
            // A transaction that changed both the catalog and rows in the meantime must be seen whole.
            if self.replica.meta.catalog().version == cut.catalog {
                return Ok(cut);
            }
        }
    }

    /// Answers a follower's request for a snapshot.
    pub(crate) async fn serve_follower(&self, asker: NodeId, group: GroupId, wants_lease: bool) -> Answer {
        match self.replica.data.get(&group) {
            Some(group) if self.leadership.is_serving() => {
                // The lease is granted first, so that nothing commits between the choice of the snapshot and the start of the
                // lease.
                let lease = match (self.replica.meta.leader_term(), group.leader_term()) {
                    (Ok(meta), Ok(data)) if wants_lease => {
                        self.read_leases.grant(asker, [(GroupId::META, meta), (group.id, data)])
                    }
                    _ => Duration::ZERO,
                };
                match self.newest(group).await {
                    Ok(cut) => Answer::Cut(cut.catalog, cut.ts, lease),
                    // The only replica cannot reach its bucket, and no other node will become the leader.
                    Err(error) if error.state() == SqlState::IO_ERROR && self.replica.reads_alone(group) => {
                        Answer::Never(error.message().to_owned())
                    }
                    Err(_) => Answer::AskLeader(None),
                }
            }
            _ => Answer::AskLeader(None),
        }
    }

    /// The snapshot that a session of a database counts as seen once the leader has answered its statement.
    pub fn seen_now(&self, database: DatabaseId) -> Cut {
        let catalog = self.replica.meta.catalog();
        let group = catalog.databases.get(&database).map(|database| self.replica.data_group(database.group));
        Cut { catalog: catalog.version, ts: group.map_or(Timestamp::ZERO, |group| group.last_commit()) }
    }

    /// Waits until this node has applied the leader's current catalog, for a new login. Fails with 57P03 if there is no leader.
    pub(crate) async fn catch_up(self: &Arc<Self>) -> Result<()> {
        let Some(group) = self.replica.data.values().next() else { return Ok(()) };
        self.fetch(group).await?.map(drop).ok_or_else(no_leader)
    }

    /// Catches up for a login, and returns whether the session can begin on this node. Otherwise its whole connection is relayed
    /// to the leader. That would defeat a streaming node, which therefore waits much longer, and also for the end of its own
    /// start. A session that `accepts_stale_reads` begins here even if the node has not caught up.
    pub async fn catch_up_for_login(self: &Arc<Self>, accepts_stale_reads: bool) -> bool {
        let is_draining = || self.replica.nodes.as_ref().is_some_and(|nodes| nodes.is_draining());
        let needs_no_leader = || accepts_stale_reads && self.serves_follower_reads();
        let is_patient = self.replica.is_streaming() && !needs_no_leader();
        let caught_up = async {
            while !(self.serves_follower_reads() && self.catch_up().await.is_ok()) {
                if !is_patient || needs_no_leader() || is_draining() || self.replica.has_failed() {
                    return false;
                }
                tokio::time::sleep(LOGIN_RETRY).await;
            }
            true
        };
        let patience = if is_patient { STREAMING_LOGIN_WAIT_MAX } else { LOGIN_WAIT_MAX };
        tokio::time::timeout(patience, caught_up).await.unwrap_or(false) || needs_no_leader()
    }

    /// Whether this node can serve reads locally while another node is the leader.
    pub fn serves_follower_reads(&self) -> bool {
        let takes_part = |nodes: &Arc<Nodes>| nodes.standing.takes_part() && !nodes.is_draining();
        self.replica.has_other_nodes()
            && self.replica.nodes.as_ref().is_none_or(takes_part)
            && self.replica.meta.catalog().version > 0
            && !self.replica.has_failed()
    }

    /// The snapshot and the catalog that a statement reads on this follower. If no cached snapshot is fresh enough, this waits
    /// for a leader, requests a snapshot, and waits until it has been applied.
    pub(crate) async fn for_follower_read(
        self: &Arc<Self>,
        group: &Arc<DataGroup>,
        reads: &Reads,
    ) -> Result<(KnownCut, Arc<Catalog>)> {
        self.replica.meta.check()?;
        group.check()?;
        let known = {
            let mut known = self.known.lock();
            let known = known.entry(group.id).or_default();
            let is_strong = reads.consistency == Consistency::Strong;
            known.strong_reads = known.strong_reads.saturating_add(is_strong.into());
            known.newest(|cut| self.is_applied(group, cut))
        };
        let revocations = self.revocations.received();
        let known = match known
            .filter(|known| reads.allow(known, revocations) && known.installs == group.installs())
        {
            Some(known) => known,
            None => match self.fetch(group).await? {
                Some(known) => known,
                None => Box::pin(self.router.retry_until_leader(|| self.fetch(group))).await?,
            },
        };
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::CatalogOutsideCut) {
            return Ok((known, self.replica.meta.catalog()));
        }
        let catalog = self.replica.meta.catalog_at(known.cut.catalog).ok_or_else(outdated)?;
        Ok((known, catalog))
    }

    /// The newest snapshot that this node has received and applied.
    fn newest_known(&self, group: &DataGroup) -> Option<KnownCut> {
        self.known.lock().get_mut(&group.id)?.newest(|cut| self.is_applied(group, cut))
    }

    fn learn(&self, group: &DataGroup, new: KnownCut) {
        self.known.lock().entry(group.id).or_default().learn(new, |cut| self.is_applied(group, cut));
    }

    /// Asks the leader for a snapshot, and waits until this node has applied it. `None` if there is no leader to answer.
    async fn fetch(self: &Arc<Self>, group: &Arc<DataGroup>) -> Result<Option<KnownCut>> {
        let Some(known) = self.request(group).await? else { return Ok(None) };
        self.wait_applied(group, known.cut).await?;
        self.learn(group, known);
        Ok(Some(known))
    }

    fn is_applied(&self, group: &DataGroup, cut: Cut) -> bool {
        // A commit takes two timestamps.
        #[cfg(test)]
        let cut = match crate::planted::has(crate::planted::Bug::WaitEndsEarly) {
            true => Cut { ts: Timestamp(cut.ts.0.saturating_sub(2)), ..cut },
            false => cut,
        };
        group.last_commit() >= cut.ts && self.replica.meta.catalog().version >= cut.catalog
    }

    async fn wait_applied(&self, group: &DataGroup, cut: Cut) -> Result<()> {
        let has = || self.is_applied(group, cut);
        if has() {
            return Ok(());
        }
        let applied = async {
            loop {
                let (mut rows, mut catalog) = (
                    std::pin::pin!(group.applied.notified()),
                    std::pin::pin!(self.replica.meta.applied.notified()),
                );
                // Any entry that is applied from here on wakes this task.
                rows.as_mut().enable();
                catalog.as_mut().enable();
                if has() {
                    return;
                }
                futures::future::select(rows, catalog).await;
            }
        };
        tokio::time::timeout(APPLY_MAX, applied).await.map_err(|_| {
            Error::new(SqlState::CANNOT_CONNECT_NOW, "this follower is too far behind the leader")
        })
    }

    pub(crate) fn note_follower_read(&self) {
        self.follower_reads.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn follower_reads(&self) -> u64 {
        self.follower_reads.load(Ordering::Relaxed)
    }
}

/// The error of a statement on a follower as its client should see it. The leader deletes the inputs of a merge without waiting
/// for readers on other nodes, so a missing object means that the snapshot is too old. If it is really lost, the leader will say
/// so.
pub fn as_follower_error(error: &Error) -> Option<Error> {
    quiver_storage::MissingObject::has_caused(error).then(outdated)
}

/// The error 72000, after which the statement may be restarted.
pub(crate) fn outdated() -> Error {
    Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old").with_detail(
        "The segments that the statement reads were merged or dropped on this node in the meantime.",
    )
}
