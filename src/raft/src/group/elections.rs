//! Leader elections: when a replica campaigns, and how the leadership is claimed or transferred.

use std::hash::{DefaultHasher, Hash, Hasher};

use quiver_base::{Error, GroupId, Result, SqlState};

use super::Group;

/// Generates random election timeouts from a seed. raft-rs would use a thread-local generator, which cannot be seeded.
pub(super) struct ElectionTimeouts {
    seed: u64,
    drawn: u64,
}

impl ElectionTimeouts {
    /// Mixes the group and the replica into the seed. Replicas with equal timeouts would campaign simultaneously for ever.
    pub(super) fn new(seed: u64, group: GroupId, replica: u64) -> Self {
        ElectionTimeouts { seed: hash((seed, group, replica)), drawn: 0 }
    }

    /// Returns a timeout from `election_ticks` up to 50% more. That narrow range is enough because the ticks of different nodes
    /// seldom coincide, so two replicas rarely campaign simultaneously.
    fn draw(&mut self, election_ticks: usize) -> usize {
        self.drawn += 1;
        election_ticks + hash((self.seed, self.drawn)) as usize % election_ticks.div_ceil(2)
    }
}

fn hash(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

impl Group {
    /// Advances Raft's clock by one tick.
    pub(super) fn tick_raft(&mut self) {
        // raft-rs resets the elapsed time whenever it picks a new timeout, and reads the timeout only in a tick. Overriding the
        // timeout here therefore replaces all of its random choices.
        if self.raw.raft.election_elapsed == 0 {
            let timeout = self.election_timeouts.draw(self.config.election_ticks);
            self.raw.raft.set_randomized_election_timeout(timeout);
        }
        self.raw.tick();
    }

    /// Campaigns immediately if this replica is the group's only voter, because it need not wait for a heartbeat.
    pub(crate) fn campaign_if_alone(&mut self) -> Result<()> {
        let voters = &self.raw.store().conf_state.voters;
        if voters.as_slice() == [self.raw.raft.id] { self.campaign() } else { Ok(()) }
    }

    /// Starts an election. Only a voter may do so: a replica that knows no voters yet would consider itself elected.
    pub(crate) fn campaign(&mut self) -> Result<()> {
        if !self.raw.store().conf_state.voters.contains(&self.raw.raft.id) {
            let message = format!("this node does not vote in group {}", self.id);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        // The only voter need not wait, because no other replica can hold a lease.
        let is_sole = self.raw.store().conf_state.voters.as_slice() == [self.raw.raft.id];
        if self.has_promised() && !is_sole {
            let message = format!("group {} may have a leader that this node does not know of", self.id);
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        self.raw.campaign().map_err(|e| self.raft_error(e))
    }

    /// Asks the leader to transfer the leadership to this replica, or campaigns if there is no leader.
    pub(crate) fn claim_leadership(&mut self) -> Result<()> {
        let raft = &self.raw.raft;
        match raft.leader_id {
            leader if leader == raft.id => Ok(()),
            raft::INVALID_ID => self.campaign(),
            _ => {
                // Raft forwards the request to the leader.
                self.raw.transfer_leader(self.raw.raft.id);
                Ok(())
            }
        }
    }

    pub(crate) fn transfer_leader(&mut self, to: u64) -> Result<()> {
        self.require_leader()?;
        if !self.raw.store().conf_state.voters.contains(&to) {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("group {} has no voter {to}", self.id),
            ));
        }
        self.raw.transfer_leader(to);
        Ok(())
    }
}
