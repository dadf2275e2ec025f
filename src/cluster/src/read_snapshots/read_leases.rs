//! Grants read leases. A lease is the leader's promise to a busy follower that a group commits nothing without notifying it
//! first. Under a lease, strong reads on the follower send no request to the leader.
//!
//! A commit revokes the leases of its group, and waits until each holder has confirmed that or its lease has expired. A group
//! grants leases only if there are pauses between its commits, so a steady stream of writes never waits.

use crate::pause::{now, pause};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all, select};
use parking_lot::Mutex;
use quiver_base::{GroupId, NodeId, Result, SqlState, Term};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};

/// How long a lease lasts, and so the longest wait of a commit for a holder that has died.
pub(super) const LEASE: Duration = Duration::from_millis(32);
/// The shortest pause between commits for which leases are granted. In a shorter one, a lease saves less than its revocation
/// costs.
const QUIET_MIN: Duration = Duration::from_millis(2);
/// A longer pause counts as this long in the average, so that leases stop within three commits of a burst.
const QUIET_MAX: Duration = Duration::from_millis(16);
/// A holder that keeps a commit waiting for longer gets no lease for [`BAR_FACTOR`] times that wait.
const SLOW: Duration = Duration::from_millis(10);
const BAR_FACTOR: u32 = 100;

/// A future that completes when a holder has confirmed that its leases are void. It never completes if the holder does not
/// confirm.
pub(super) type Revocation = BoxFuture<'static, ()>;

/// The leases that this node has granted.
#[derive(Debug, Default)]
pub(crate) struct ReadLeases {
    groups: Mutex<BTreeMap<GroupId, Group>>,
    /// For each slow node, the time until which it gets no lease.
    barred: Mutex<BTreeMap<NodeId, Instant>>,
}

/// A node's lease on one group.
#[derive(Clone, Debug)]
struct Lease {
    until: Instant,
    /// The pending revocation, which all commits that wait for the holder share.
    revocation: Option<Shared<Revocation>>,
}

/// The lease state of one group in one term.
#[derive(Debug)]
struct Group {
    term: Term,
    /// The time by which the leases of earlier terms have expired. This leader does not know their holders.
    inherited_until: Instant,
    leases: BTreeMap<NodeId, Lease>,
    quiet_since: Instant,
    /// A moving average of the pauses between commits.
    usual_quiet: Duration,
    /// The number of commits in progress.
    committing: usize,
    /// The number of commits that ended with an unknown outcome, and may still take effect.
    unknown: u64,
    /// How many of the `unknown` commits had ended before the start of a commit that has since been applied. The log is applied
    /// in order, so their outcomes are final.
    settled: u64,
}

impl Group {
    fn new(term: Term) -> Group {
        let now = now();
        Group {
            term,
            inherited_until: now + LEASE,
            leases: BTreeMap::new(),
            quiet_since: now,
            usual_quiet: Duration::ZERO,
            committing: 0,
            unknown: 0,
            settled: 0,
        }
    }

    fn may_grant(&self, now: Instant) -> bool {
        let quiet = self.usual_quiet.max(now.saturating_duration_since(self.quiet_since));
        self.committing == 0 && self.settled >= self.unknown && quiet >= QUIET_MIN
    }
}

fn in_term(groups: &mut BTreeMap<GroupId, Group>, id: GroupId, term: Term) -> &mut Group {
    let group = groups.entry(id).or_insert_with(|| Group::new(term));
    if term > group.term {
        *group = Group { committing: group.committing, ..Group::new(term) };
    }
    group
}

impl ReadLeases {
    /// Records that this node has become a group's leader, so that inherited leases can expire before its first commit.
    pub(crate) fn begin_term(&self, id: GroupId, term: Term) {
        in_term(&mut self.groups.lock(), id, term);
    }

    /// Grants a lease, and returns its duration, which may be zero. For that time, none of the groups commits anything unless the
    /// holder has confirmed a revocation.
    pub(super) fn grant(&self, holder: NodeId, led: [(GroupId, Term); 2]) -> Duration {
        let is_barred = self.barred.lock().get(&holder).is_some_and(|until| now() < *until);
        let (mut groups, now) = (self.groups.lock(), now());
        if is_barred || !led.iter().all(|(id, term)| in_term(&mut groups, *id, *term).may_grant(now)) {
            return Duration::ZERO;
        }
        for (id, term) in led {
            in_term(&mut groups, id, term)
                .leases
                .insert(holder, Lease { until: now + LEASE, revocation: None });
        }
        // The follower's clock may run slower.
        LEASE - LEASE / 16
    }

    /// Ends the group's leases. The group grants no new ones while the guard lives.
    pub(super) async fn suspend(
        &self,
        id: GroupId,
        term: Term,
        revoke: impl Fn(NodeId) -> Revocation,
    ) -> Suspended<'_> {
        let (guard, inherited_until, leases) = {
            let (mut groups, now) = (self.groups.lock(), now());
            let group = in_term(&mut groups, id, term);
            if group.committing == 0 {
                let quiet = now.saturating_duration_since(group.quiet_since).min(QUIET_MAX);
                group.usual_quiet = (group.usual_quiet + quiet) / 2;
            }
            group.committing += 1;
            group.leases.retain(|_, lease| lease.until > now);
            let leases: Vec<_> = (group.leases.iter_mut())
                .map(|(holder, lease)| {
                    let revocation = lease.revocation.get_or_insert_with(|| revoke(*holder).shared());
                    (*holder, lease.until, revocation.clone())
                })
                .collect();
            let guard = Suspended {
                leases: self,
                id,
                term,
                unknown: group.unknown,
                outcome: CommitOutcome::NoEffect,
            };
            (guard, group.inherited_until, leases)
        };
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::CommitIgnoresLease) {
            return guard;
        }
        if !leases.is_empty() {
            join_all(
                leases.into_iter().map(|(holder, until, revoked)| self.wait_for(holder, until, revoked)),
            )
            .await;
            // The guard has prevented new leases in the meantime.
            in_term(&mut self.groups.lock(), id, term).leases.clear();
        }
        pause_until(inherited_until).await;
        guard
    }

    /// Waits until a lease is revoked or has expired.
    async fn wait_for(&self, holder: NodeId, until: Instant, revoked: Shared<Revocation>) {
        let began = now();
        select(revoked, pin!(pause_until(until))).await;
        let (now, waited) = (now(), (now() - began).min(LEASE));
        if waited > SLOW {
            let mut barred = self.barred.lock();
            barred.retain(|_, until| now < *until);
            barred.insert(holder, now + waited * BAR_FACTOR);
        }
    }
}

async fn pause_until(end: Instant) {
    if let Some(left) = end.checked_duration_since(now()).filter(|left| !left.is_zero()) {
        pause(left).await;
    }
}

/// Keeps a group from granting leases.
#[derive(Debug)]
pub(crate) struct Suspended<'a> {
    leases: &'a ReadLeases,
    id: GroupId,
    term: Term,
    /// The value of [`Group::unknown`] when this guard was created.
    unknown: u64,
    outcome: CommitOutcome,
}

#[derive(Clone, Copy, Debug)]
enum CommitOutcome {
    NoEffect,
    Unknown,
    Applied,
}

impl Suspended<'_> {
    /// Awaits a proposal. If its outcome is unknown, or it is abandoned, the group grants no lease until a later proposal has
    /// been applied.
    pub(crate) async fn during<T>(mut self, proposal: impl Future<Output = Result<T>>) -> Result<T> {
        self.outcome = CommitOutcome::Unknown;
        let ended = proposal.await;
        self.outcome = match &ended {
            Ok(_) => CommitOutcome::Applied,
            Err(error) if error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN => CommitOutcome::Unknown,
            Err(_) => CommitOutcome::NoEffect,
        };
        ended
    }
}

impl Drop for Suspended<'_> {
    fn drop(&mut self) {
        let mut groups = self.leases.groups.lock();
        let Some(group) = groups.get_mut(&self.id) else { return };
        group.committing -= 1;
        group.quiet_since = now();
        // A node serves in a later term only after it has applied all entries of earlier ones.
        match self.outcome {
            CommitOutcome::Unknown if group.term == self.term => group.unknown += 1,
            CommitOutcome::Applied if group.term == self.term => {
                group.settled = group.settled.max(self.unknown)
            }
            _ => {}
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    const DATA: GroupId = GroupId(1);
    const LED: [(GroupId, Term); 2] = [(GroupId::META, Term(1)), (DATA, Term(1))];
    const NODE: NodeId = NodeId(2);

    fn confirms(_: NodeId) -> Revocation {
        std::future::ready(()).boxed()
    }

    fn is_dead(_: NodeId) -> Revocation {
        std::future::pending().boxed()
    }

    fn holds_none(node: NodeId) -> Revocation {
        panic!("node {node} has no lease to revoke")
    }

    /// Requests a lease as if the term had begun, and the last commit had ended, a second earlier.
    fn grant_after_a_quiet_second(leases: &ReadLeases, holder: NodeId) -> Duration {
        LED.iter().for_each(|(id, term)| leases.begin_term(*id, *term));
        for group in leases.groups.lock().values_mut() {
            group.quiet_since -= Duration::from_secs(1);
            group.inherited_until -= Duration::from_secs(1);
        }
        leases.grant(holder, LED)
    }

    #[tokio::test]
    async fn the_first_commit_of_a_term_waits_for_inherited_leases() {
        let began = Instant::now();
        ReadLeases::default().suspend(DATA, Term(1), holds_none).await;
        assert!(began.elapsed() >= LEASE);
    }

    #[tokio::test]
    async fn a_commit_goes_on_once_the_holder_has_confirmed() {
        let leases = ReadLeases::default();
        assert!(!grant_after_a_quiet_second(&leases, NODE).is_zero());
        let commit = leases.suspend(DATA, Term(1), confirms).now_or_never().unwrap();
        assert!(grant_after_a_quiet_second(&leases, NODE).is_zero(), "a commit is under way");
        commit.during(async { Ok(()) }).await.unwrap();
        leases.suspend(DATA, Term(1), holds_none).now_or_never().unwrap();
        assert!(!grant_after_a_quiet_second(&leases, NODE).is_zero());
    }

    #[tokio::test]
    async fn a_commit_waits_out_the_lease_of_a_dead_holder_once() {
        let leases = ReadLeases::default();
        let began = Instant::now();
        grant_after_a_quiet_second(&leases, NODE);
        // Extends the lease, so that a delay of this thread cannot have let it expire.
        let until = Instant::now() + LEASE * 8;
        leases.groups.lock().get_mut(&DATA).unwrap().leases.get_mut(&NODE).unwrap().until = until;
        let abandoned = leases.suspend(DATA, Term(1), is_dead).now_or_never();
        assert!(abandoned.is_none());
        leases.suspend(DATA, Term(1), holds_none).await;
        assert!(began.elapsed() >= LEASE * 8);
        assert!(grant_after_a_quiet_second(&leases, NODE).is_zero());
        assert!(!grant_after_a_quiet_second(&leases, NodeId(3)).is_zero());
    }

    #[test]
    fn a_group_grants_leases_if_its_commits_leave_pauses() {
        let mut group = Group::new(Term(1));
        let ended = group.quiet_since;
        assert!(!group.may_grant(ended) && group.may_grant(ended + QUIET_MIN));
        group.usual_quiet = QUIET_MIN;
        assert!(group.may_grant(ended));
    }

    #[tokio::test]
    async fn a_commit_of_unknown_outcome_ends_leases_until_a_later_one_is_applied() {
        let leases = ReadLeases::default();
        let begin = || leases.suspend(DATA, Term(1), holds_none);
        let earlier = begin().await;
        let unknown =
            quiver_base::Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "the leader has changed");
        begin().await.during(async { Err::<(), _>(unknown) }).await.unwrap_err();
        earlier.during(async { Ok(()) }).await.unwrap();
        assert!(grant_after_a_quiet_second(&leases, NODE).is_zero());
        begin().await.during(async { Ok(()) }).await.unwrap();
        assert!(!grant_after_a_quiet_second(&leases, NODE).is_zero());
    }
}
