//! Bugs that tests inject to check that the simulation finds them. Production builds contain neither this file nor its callers.

use raft::prelude::{Message, MessageType};

use super::Group;

/// A bug that a test injects into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Writes to the log count as durable before they are synced.
    UnsyncedLog,
    /// A candidate also requests votes from learners, and counts their votes as those of voters.
    LearnersVote,
    /// A leader's lease lasts longer than the other replicas' election timeout.
    LongLease,
    /// A replica votes immediately, even if it may recently have heard from a leader, for example before a restart.
    EagerVoter,
    /// A leader keeps its lease during a leadership transfer.
    KeptLease,
}

impl Group {
    pub(super) fn has_bug(&self, bug: Bug) -> bool {
        self.config.bug == Some(bug)
    }

    /// Sends requests for votes to learners, too.
    pub(super) fn ask_learners(&self, mut messages: Vec<Message>) -> Vec<Message> {
        let asks = |message: &Message| {
            matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
        };
        if self.has_bug(Bug::LearnersVote)
            && let Some(request) = messages.iter().find(|message| asks(message)).cloned()
        {
            let learners = self.raw.store().conf_state.learners.iter();
            messages.extend(learners.map(|learner| Message { to: *learner, ..request.clone() }));
        }
        messages
    }

    /// Counts a learner's vote as a voter's.
    pub(super) fn count_learner(&self, mut message: Message) -> Message {
        let is_vote = matches!(
            message.get_msg_type(),
            MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse
        );
        let members = &self.raw.store().conf_state;
        if is_vote
            && !message.reject
            && self.has_bug(Bug::LearnersVote)
            && members.learners.contains(&message.from)
            && let Some(voter) = members.voters.iter().find(|voter| **voter != self.raw.raft.id)
        {
            message.from = *voter;
        }
        message
    }
}
