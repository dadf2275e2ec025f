//! What a statement reads on a node that follows: a **cut**, which is a version of the catalog and a timestamp of its database's group. The leader
//! hands cuts out as it makes them for itself; this node waits until it has applied both, and reads exactly them.
//!
//! A position of the log would not do: the logs of the meta group and of a data group are applied independently.

mod known;
mod questions;
mod read_leases;
mod revocations;

use crate::Cluster;
use crate::data::DataGroup;
use crate::nodes::Nodes;
use crate::nodes::ask::Answer;
use crate::nodes::leaderless::no_leader;
use known::{Known, KnownCut};
use parking_lot::Mutex;
use questions::Questions;
use quiver_base::Cut;
use quiver_base::{DatabaseId, Error, GroupId, NodeId, Result, SqlState, Timestamp};
use quiver_catalog::Catalog;
use read_leases::ReadLeases;
use revocations::Revocations;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

/// How new what a statement reads is, on a node that follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Everything that was acknowledged before the statement began, by any node.
    #[default]
    Strong,
    /// Everything that the session has written or seen.
    Session,
    /// Everything that is older than this.
    Bounded(Duration),
    /// What is known here.
    Eventual,
}

/// What a transaction wants of its cuts.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// How new they are.
    pub consistency: Consistency,
    /// The session has seen this one: none before it.
    pub seen: Cut,
    /// When the statement came: a cut that was asked for later, or was leased until then, will do. `None`: each asks anew.
    pub since: Option<Instant>,
}

impl Reads {
    /// The newest, asked for anew.
    pub const STRONG: Reads = Reads {
        consistency: Consistency::Strong,
        seen: Cut { catalog: 0, ts: Timestamp::ZERO },
        since: None,
    };

    /// Whether a cut will do, on a node that has received so many revocations by now.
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

/// The cuts of this node.
#[derive(Debug, Default)]
pub(crate) struct Cuts {
    known: Mutex<BTreeMap<GroupId, Known>>,
    questions: Questions,
    /// What this node has promised followers while it leads.
    pub(crate) read_leases: ReadLeases,
    revocations: Revocations,
    /// Statements that have read here.
    pub(crate) reads: AtomicU64,
}

/// How long this node may take to apply a cut.
const APPLY_MAX: Duration = Duration::from_secs(10);

impl Cluster {
    /// A cut with everything that was acknowledged before the call. 57P03 if this node does not lead.
    pub(crate) async fn newest_cut(&self, group: &DataGroup) -> Result<Cut> {
        let readable = self.wait_readable(group);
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
            let view = self.meta.view();
            for (txn, _) in view.decisions.iter().filter(|(_, of)| **of == group.id) {
                group.wait_resolved(*txn).await;
            }
            let cut = Cut { catalog: view.catalog.version, ts: group.last_commit() };
            // A transaction that changed both the catalog and rows in the meantime must be seen whole.
            if self.meta.catalog().version == cut.catalog {
                return Ok(cut);
            }
        }
    }

    /// Answers another node.
    pub(crate) async fn cut_for_others(&self, asker: NodeId, group: GroupId, wants_lease: bool) -> Answer {
        match self.data.get(&group) {
            Some(group) if self.is_serving() => {
                // The lease comes first, so that nothing commits between the cut and its promise.
                let lease = match (self.meta.leader_term(), group.leader_term()) {
                    (Ok(meta), Ok(data)) if wants_lease => {
                        self.cuts.read_leases.grant(asker, [(GroupId::META, meta), (group.id, data)])
                    }
                    _ => Duration::ZERO,
                };
                let cut = self.newest_cut(group).await;
                cut.map_or(Answer::AskLeader(None), |cut| Answer::Cut(cut.catalog, cut.ts, lease))
            }
            _ => Answer::AskLeader(None),
        }
    }

    /// What a session of a database has seen at the least once it has been answered on the node that leads.
    pub fn seen_now(&self, database: DatabaseId) -> Cut {
        let catalog = self.catalog();
        let group = catalog.databases.get(&database).map(|database| self.data_group(database.group));
        Cut { catalog: catalog.version, ts: group.map_or(Timestamp::ZERO, |group| group.last_commit()) }
    }

    /// This node's number in its cluster; 0 if it has no other nodes.
    pub fn own_number(&self) -> u64 {
        let members = self.meta.view().members;
        let own = self.nodes.as_ref().and_then(|nodes| members.get(nodes.node));
        own.map_or(0, |member| member.replica.0)
    }

    /// Whether that node leads, as far as this one knows.
    pub fn is_led_by(&self, node: NodeId) -> bool {
        self.nodes.as_ref().is_some_and(|nodes| *nodes.leader.borrow() == Some(node))
    }

    /// Returns once this node has the catalog of now, for a login that begins; 57P03 if there is no leader.
    pub async fn catch_up(self: &Arc<Self>) -> Result<()> {
        let Some(group) = self.data.values().next() else { return Ok(()) };
        self.fresh_cut(group).await?.map(drop).ok_or_else(no_leader)
    }

    /// Whether sessions of this node read what it has while another one leads.
    pub fn reads_here(&self) -> bool {
        let takes_part = |nodes: &Arc<Nodes>| nodes.standing.takes_part() && !nodes.is_draining();
        self.has_other_nodes()
            && self.nodes.as_ref().is_none_or(takes_part)
            && self.catalog().version > 0
            && !self.has_failed()
    }

    /// What a statement reads here, with its catalog. Waits for a leader if it has to ask one, and until the cut has been applied.
    pub(crate) async fn cut_here(
        self: &Arc<Self>,
        group: &Arc<DataGroup>,
        reads: &Reads,
    ) -> Result<(KnownCut, Arc<Catalog>)> {
        self.meta.check()?;
        group.check()?;
        let known = {
            let mut known = self.cuts.known.lock();
            let known = known.entry(group.id).or_default();
            let is_strong = reads.consistency == Consistency::Strong;
            known.strong_reads = known.strong_reads.saturating_add(is_strong.into());
            known.newest(|cut| self.is_applied(group, cut))
        };
        let revocations = self.cuts.revocations.received();
        let known = match known
            .filter(|known| reads.allow(known, revocations) && known.installs == group.installs())
        {
            Some(known) => known,
            None => match self.fresh_cut(group).await? {
                Some(known) => known,
                None => Box::pin(self.until_led(|| self.fresh_cut(group))).await?,
            },
        };
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::CatalogOutsideCut) {
            return Ok((known, self.meta.catalog()));
        }
        let catalog = self.meta.catalog_at(known.cut.catalog).ok_or_else(outdated)?;
        Ok((known, catalog))
    }

    /// The newest cut that this node has heard of and applied.
    fn known_cut(&self, group: &DataGroup) -> Option<KnownCut> {
        self.cuts.known.lock().get_mut(&group.id)?.newest(|cut| self.is_applied(group, cut))
    }

    fn learn_cut(&self, group: &DataGroup, new: KnownCut) {
        self.cuts.known.lock().entry(group.id).or_default().learn(new, |cut| self.is_applied(group, cut));
    }

    /// Asks the leader for a cut, and waits until this node has applied it. `None` if there is no leader to answer.
    async fn fresh_cut(self: &Arc<Self>, group: &Arc<DataGroup>) -> Result<Option<KnownCut>> {
        let Some(known) = self.ask_cut(group).await? else { return Ok(None) };
        self.wait_applied(group, known.cut).await?;
        self.learn_cut(group, known);
        Ok(Some(known))
    }

    fn is_applied(&self, group: &DataGroup, cut: Cut) -> bool {
        // A commit takes two timestamps.
        #[cfg(test)]
        let cut = match crate::planted::has(crate::planted::Bug::WaitEndsEarly) {
            true => Cut { ts: Timestamp(cut.ts.0.saturating_sub(2)), ..cut },
            false => cut,
        };
        group.last_commit() >= cut.ts && self.meta.catalog().version >= cut.catalog
    }

    async fn wait_applied(&self, group: &DataGroup, cut: Cut) -> Result<()> {
        let has = || self.is_applied(group, cut);
        if has() {
            return Ok(());
        }
        let applied = async {
            loop {
                let (mut rows, mut catalog) =
                    (std::pin::pin!(group.applied.notified()), std::pin::pin!(self.meta.applied.notified()));
                // What is applied from here on wakes this up.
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

    /// Keeps what is known here from growing old, for those who ask nobody.
    pub(crate) async fn renew_cuts(self: &Arc<Self>, max_age: Duration) {
        if self.is_serving() || !self.reads_here() {
            return;
        }
        for group in self.data.values() {
            if self.known_cut(group).is_some_and(|known| known.asked_at.elapsed() <= max_age) {
                continue;
            }
            match self.ask_cut(group).await {
                Ok(known) => known.into_iter().for_each(|known| self.learn_cut(group, known)),
                Err(error) => tracing::debug!(%error, "the leader was not asked what is new"),
            }
        }
    }
}

/// 72000: the statement may begin again.
pub(crate) fn outdated() -> Error {
    Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old").with_detail(
        "The segments that the statement reads were merged or dropped on this node in the meantime.",
    )
}
