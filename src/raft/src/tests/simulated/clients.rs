//! Clients of a simulated group. They append to a list and read it on any node that claims to be the leader.

use super::history::{History, Outcome};
use super::*;

/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_millis(300);

pub(super) struct Client {
    pub(super) id: u64,
    pub(super) dice: Dice,
    pub(super) clock: SimulatedClock,
    pub(super) directory: Directory,
    pub(super) history: Arc<Mutex<History>>,
}

impl Client {
    /// Appends and reads while faults are injected, and then until one more of its appends has succeeded.
    pub(super) async fn work(mut self) {
        let mut count = 0;
        loop {
            let is_over = self.clock.now() >= TROUBLE;
            let Some((node, journal)) = self.choose() else {
                self.clock.sleep(Duration::from_millis(20 + self.dice.below(100))).await;
                continue;
            };
            let began = self.clock.now();
            if self.dice.chance(40) && !is_over {
                // The only voter needs no quorum to read.
                let reads_alone = node.is_leader(GROUP) && journal.with(|state| state.is_sole_voter);
                if reads_alone
                    || node.holds_lease(GROUP)
                    || matches!(self.clock.timeout(PATIENCE, node.read_index(GROUP)).await, Some(Ok(_)))
                {
                    let seen = journal.texts();
                    self.history.lock().read(began, self.clock.now(), seen);
                }
            } else {
                count += 1;
                let text = format!("c{}-{count}", self.id);
                let outcome = match self.clock.timeout(PATIENCE, node.propose(GROUP, bytes(&text))).await {
                    Some(Ok(_)) => Outcome::Done,
                    Some(Err(e)) if e.state().is_retryable() => Outcome::Refused,
                    _ => Outcome::Unknown,
                };
                self.history.lock().append(began, self.clock.now(), text, outcome);
                if is_over && outcome == Outcome::Done {
                    return;
                }
            }
            self.clock.sleep(Duration::from_millis(self.dice.below(200))).await;
        }
    }

    /// Picks a random node that believes that it is the leader.
    fn choose(&mut self) -> Option<(RaftNode, Journal)> {
        let directory = self.directory.lock();
        let leaders: Vec<_> = directory.values().filter(|(node, _)| node.is_leader(GROUP)).collect();
        if leaders.is_empty() {
            return None;
        }
        Some(leaders[self.dice.below(leaders.len() as u64) as usize].clone())
    }
}
