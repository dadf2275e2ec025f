//! Read leases: the leader's promise to a busy follower that a group commits nothing for a few milliseconds, during which strong reads there ask
//! no further question.
//!
//! A lease is never revoked: a commit waits for its end. Only a group that has been quiet gets one, for a hundredth of the time since its last
//! commit, so a steady stream of writes never waits.

use crate::pause::{now, pause};
use parking_lot::Mutex;
use quiver_base::{GroupId, Result, SqlState, Term};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The longest lease, and so the longest wait of a commit.
const LEASE_MAX: Duration = Duration::from_millis(4);
/// Timers are no finer than this.
const LEASE_MIN: Duration = Duration::from_millis(1);
/// A group has been quiet for at least this many times the length of a lease.
const QUIET_FACTOR: u32 = 100;

/// The leases that this node has granted, by group.
#[derive(Debug, Default)]
pub(crate) struct ReadLeases(Mutex<BTreeMap<GroupId, Group>>);

/// One group in one term.
#[derive(Debug)]
struct Group {
    term: Term,
    leased_until: Instant,
    quiet_since: Instant,
    /// Commits that have begun and not ended.
    committing: usize,
    /// Commits that ended with an unknown outcome, and may still take effect.
    unknown: u64,
    /// How many of those had ended when a commit began that has since been applied. The log is applied in order, so these are settled.
    settled: u64,
}

impl Group {
    /// A leader of an earlier term may have granted a lease a moment ago.
    fn new(term: Term) -> Group {
        let now = now();
        Group { term, leased_until: now + LEASE_MAX, quiet_since: now, committing: 0, unknown: 0, settled: 0 }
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
    /// Promises that none of the groups commits anything for the time returned, which may be zero.
    pub(crate) fn grant(&self, led: [(GroupId, Term); 2]) -> Duration {
        let (mut groups, now) = (self.0.lock(), now());
        let mut length = LEASE_MAX;
        for (id, term) in led {
            let group = in_term(&mut groups, id, term);
            if group.committing > 0 || group.settled < group.unknown {
                return Duration::ZERO;
            }
            length = length.min(now.saturating_duration_since(group.quiet_since) / QUIET_FACTOR);
        }
        if length < LEASE_MIN {
            return Duration::ZERO;
        }
        for (id, term) in led {
            let group = in_term(&mut groups, id, term);
            group.leased_until = group.leased_until.max(now + length);
        }
        // The follower's clock may run slower.
        length - length / 16
    }

    /// Waits until the group's leases have ended. It grants no other while the guard lives.
    pub(crate) async fn suspend(&self, id: GroupId, term: Term) -> Suspended<'_> {
        let (leased_until, unknown) = {
            let mut groups = self.0.lock();
            let group = in_term(&mut groups, id, term);
            group.committing += 1;
            (group.leased_until, group.unknown)
        };
        let guard = Suspended { leases: self, id, term, unknown, outcome: CommitOutcome::NoEffect };
        #[cfg(test)]
        let leased_until = match crate::planted::has(crate::planted::Bug::CommitIgnoresLease) {
            true => now(),
            false => leased_until,
        };
        if let Some(left) = leased_until.checked_duration_since(now()).filter(|left| !left.is_zero()) {
            pause(left).await;
        }
        guard
    }
}

/// Keeps a group from granting leases.
#[derive(Debug)]
pub(crate) struct Suspended<'a> {
    leases: &'a ReadLeases,
    id: GroupId,
    term: Term,
    /// [`Group::unknown`] when it began.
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
    /// Awaits a proposal. If its outcome is unknown, or it is abandoned, the group grants no lease until a later one has been applied.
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
        let mut groups = self.leases.0.lock();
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

    fn grant_after_a_quiet_second(leases: &ReadLeases) -> Duration {
        leases.0.lock().values_mut().for_each(|group| group.quiet_since -= Duration::from_secs(1));
        leases.grant(LED)
    }

    #[tokio::test]
    async fn only_a_quiet_group_grants_leases_and_a_commit_waits_for_them() {
        let leases = ReadLeases::default();
        assert!(leases.grant(LED).is_zero(), "the term has just begun");
        let granted_at = Instant::now();
        let length = grant_after_a_quiet_second(&leases);
        assert!(length > LEASE_MIN && length < LEASE_MAX);
        let commit = leases.suspend(DATA, Term(1)).await;
        assert!(granted_at.elapsed() >= LEASE_MAX);
        assert!(grant_after_a_quiet_second(&leases).is_zero(), "a commit is under way");
        commit.during(async { Ok(()) }).await.unwrap();
        assert_eq!(grant_after_a_quiet_second(&leases), length);
    }

    #[tokio::test]
    async fn a_commit_of_unknown_outcome_ends_leases_until_a_later_one_is_applied() {
        let leases = ReadLeases::default();
        leases.grant(LED);
        let earlier = leases.suspend(DATA, Term(1)).await;
        let unknown =
            quiver_base::Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "the leader has changed");
        leases.suspend(DATA, Term(1)).await.during(async { Err::<(), _>(unknown) }).await.unwrap_err();
        earlier.during(async { Ok(()) }).await.unwrap();
        assert!(grant_after_a_quiet_second(&leases).is_zero());
        leases.suspend(DATA, Term(1)).await.during(async { Ok(()) }).await.unwrap();
        assert!(!grant_after_a_quiet_second(&leases).is_zero());
    }
}
