//! Requests read snapshots from the leader. A follower sends one request at a time for each group. All statements that were
//! waiting when a request was sent share its response.

use super::ReadSnapshots;
use super::known::KnownCut;
use crate::data::DataGroup;
use crate::nodes::Purpose;
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::pause::BootTime;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quiver_base::{Cut, Error, GroupId, NodeId, Result, SqlState};
use quiver_rpc::Stream;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::BufReader;

/// A follower requests a read lease if its strong reads are at most this far apart. An idle holder would only delay commits.
const BUSY_WITHIN: Duration = Duration::from_millis(10);

/// The snapshot requests of this node.
#[derive(Default)]
pub(super) struct Requests {
    queues: Mutex<BTreeMap<GroupId, Arc<Queue>>>,
    #[cfg(test)]
    simulated: std::sync::OnceLock<SimulatedLine>,
}

impl std::fmt::Debug for Requests {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}

/// The idle connection to the leader, which is kept between two requests.
type Line = Option<(NodeId, BufReader<Stream>)>;

/// A request that several statements wait for.
type SharedRequest = Shared<BoxFuture<'static, Result<Option<KnownCut>>>>;

/// The requests for one group.
#[derive(Default)]
struct Queue {
    /// The request that has not been sent yet. A statement must not join a request that has already been sent.
    waiting: Mutex<Option<SharedRequest>>,
    /// The connection to the leader. The request in progress holds this lock.
    line: tokio::sync::Mutex<Line>,
    answered_at: Mutex<Option<BootTime>>,
}

impl ReadSnapshots {
    /// Requests a snapshot from the leader, and shares the request with the other waiting statements. Returns `None` if there is
    /// no leader to answer.
    pub(super) async fn request(self: &Arc<Self>, group: &Arc<DataGroup>) -> Result<Option<KnownCut>> {
        let queue = self.requests.queues.lock().entry(group.id).or_default().clone();
        let request = {
            let mut waiting = queue.waiting.lock();
            let new =
                || ReadSnapshots::shared_request(self.clone(), group.clone(), queue.clone()).boxed().shared();
            waiting.get_or_insert_with(new).clone()
        };
        request.await
    }

    async fn shared_request(
        snapshots: Arc<ReadSnapshots>,
        group: Arc<DataGroup>,
        queue: Arc<Queue>,
    ) -> Result<Option<KnownCut>> {
        let mut line = queue.line.lock().await;
        // A statement that arrives from here on waits for the next request.
        let sent = queue.waiting.lock().take();
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::JoinsSentRequest) {
            queue.waiting.lock().clone_from(&sent);
        }
        // This future must not hold a handle to itself, or it would keep the connection locked after its last waiter has gone.
        drop(sent);
        let (asked_at, installs, revocations) =
            (BootTime::now(), group.installs(), snapshots.revocations.received());
        let reads = std::mem::take(&mut snapshots.known.lock().entry(group.id).or_default().strong_reads);
        let wants_lease = queue.answered_at.lock().is_some_and(|last| last.elapsed() < BUSY_WITHIN * reads);
        let answer = snapshots.send_request(&mut line, group.id, wants_lease).await;
        *queue.answered_at.lock() = Some(BootTime::now());
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::JoinsSentRequest) {
            queue.waiting.lock().take();
        }
        #[cfg(test)]
        let revocations = match crate::planted::has(crate::planted::Bug::RevokedLeaseArrives) {
            true => snapshots.revocations.received(),
            false => revocations,
        };
        match answer? {
            Answer::Cut(catalog, ts, lease) => {
                Ok(Some(KnownCut { cut: Cut { catalog, ts }, asked_at, lease, revocations, installs }))
            }
            Answer::Never(reason) => Err(Error::new(SqlState::IO_ERROR, reason).with_hint(
                "Retry when the store is available again. The log of the leader has the details.",
            )),
            _ => Ok(None),
        }
    }

    async fn send_request(&self, line: &mut Line, group: GroupId, wants_lease: bool) -> Result<Answer> {
        #[cfg(test)]
        if let Some(ask) = self.requests.simulated.get() {
            return Ok(ask(group, wants_lease).await);
        }
        let nobody = Answer::AskLeader(None);
        let Some(nodes) = &self.replica.nodes else { return Ok(nobody) };
        let mut leaders = nodes.leader.subscribe();
        let Some(leader) = *leaders.borrow_and_update() else { return Ok(nobody) };
        // The stream is taken out of `line`, because an abandoned request would leave its response unread on it.
        let kept = line.take().filter(|(node, _)| *node == leader).map(|(_, stream)| stream);
        let asked = async {
            let is_new = kept.is_none();
            let mut stream = match kept {
                Some(stream) => stream,
                None => match nodes.call_on_threads(leader, Purpose::Ask).await {
                    Ok(stream) => BufReader::new(stream),
                    Err(_) => return Ok(None),
                },
            };
            match ask_on(&mut stream, &NodeRequest::Cut(group, wants_lease)).await {
                Ok(answer) => Ok(Some((answer, stream))),
                // A leader of an earlier release accepts the connection and closes it. That leader can run the statement itself.
                Err(error) if is_new => {
                    Err(Error::new(SqlState::CANNOT_CONNECT_NOW, error.message().to_owned()))
                }
                Err(_) => Ok(None),
            }
        };
        // A frozen leader never responds, but another node will replace it.
        let answered = tokio::select! {
            biased;
            answered = asked => answered?,
            _ = leaders.changed() => None,
        };
        let Some((answer, stream)) = answered else { return Ok(nobody) };
        *line = Some((leader, stream));
        Ok(answer)
    }
}

/// Carries a request to the leader in a simulation, and its response back.
#[cfg(test)]
type SimulatedLine = Box<dyn Fn(GroupId, bool) -> BoxFuture<'static, Answer> + Send + Sync>;

#[cfg(test)]
impl ReadSnapshots {
    /// Makes this node send its requests through a simulated connection.
    pub(crate) fn simulate_requests(&self, line: SimulatedLine) {
        assert!(self.requests.simulated.set(line).is_ok(), "a node has one line");
        self.replica.has_simulated_nodes.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}
