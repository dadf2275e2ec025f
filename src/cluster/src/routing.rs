//! Routes sessions to the leader. A client may connect to any node, which forwards the connection unchanged if necessary.

mod session_service;

pub use session_service::SessionService;

use crate::Leadership;
use crate::nodes::ask::{NodeRequest, ask};
use crate::nodes::leaderless::{Leaderless, no_leader};
use crate::nodes::{Nodes, PassedSession, Purpose};
use crate::replica::Replica;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quiver_base::{Error, GroupId, NodeId, Result, SqlState};
use quiver_raft::Status;
use quiver_rpc::{Hello, Stream};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How long a client waits for a cluster that is electing a leader.
const WAIT_MAX: Duration = Duration::from_secs(15);
const RETRY: Duration = Duration::from_millis(50);
/// When a client has waited this long, this node checks whether it is cut off from the others.
const PATIENCE: Duration = Duration::from_millis(300);
/// This node is cut off if too few others respond within this time.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Where a new session is served.
#[derive(Debug)]
pub enum Served {
    /// On this node.
    Here,
    /// On the given node, through this connection.
    There(NodeId, Stream),
}

/// Routes sessions to the leader, and requests about sessions to the other replicas.
pub struct SessionRouter {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    session_service: OnceLock<Arc<dyn SessionService>>,
}

quiver_base::opaque_debug!(SessionRouter);

impl SessionRouter {
    pub(crate) fn new(replica: Arc<Replica>, leadership: Arc<Leadership>) -> SessionRouter {
        SessionRouter { replica, leadership, session_service: Default::default() }
    }

    /// Finds the node that serves sessions, and waits while the nodes can still elect one. Fails with 57P03 if that takes too
    /// long. It fails early if too few nodes respond, so that a client that knows other nodes tries those. `head` is the
    /// information about the client that the serving node needs.
    pub async fn route_session(&self, head: &[u8]) -> Result<Served> {
        let Some(nodes) = &self.replica.nodes else { return Ok(Served::Here) };
        self.unless_cut_off(nodes, self.find_leader(nodes, head)).await
    }

    /// Retries an operation that needs a leader until it returns a value, for as long as [`Self::route_session`] would wait for a
    /// leader.
    pub(crate) async fn retry_until_leader<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<Option<T>>>,
    {
        let Some(nodes) = &self.replica.nodes else { return Err(no_leader()) };
        let deadline = Instant::now() + WAIT_MAX;
        let attempts = async {
            while Instant::now() < deadline {
                tokio::time::sleep(RETRY).await;
                nodes.expelled().map_or_else(|| self.replica.refuse_stopping(), Err)?;
                if let Some(value) = attempt().await? {
                    return Ok(value);
                }
            }
            Err(no_leader())
        };
        self.unless_cut_off(nodes, attempts).await
    }

    async fn unless_cut_off<T>(&self, nodes: &Nodes, wait: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            ended = wait => ended,
            () = self.is_cut_off(nodes) => Err(Leaderless::error("this node cannot reach a majority of the voters")),
        }
    }

    async fn find_leader(&self, nodes: &Nodes, head: &[u8]) -> Result<Served> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            if self.leadership.is_serving() && self.is_followed().await {
                return Ok(Served::Here);
            }
            if let Some(error) = nodes.expelled() {
                return Err(error);
            }
            let leader = nodes.leader.borrow().filter(|leader| *leader != nodes.node);
            let mut last = None;
            if let Some(leader) = leader {
                match nodes.call(leader, Purpose::Session, head.to_vec()).await {
                    Ok(stream) => {
                        stream.wait_for_reader();
                        return Ok(Served::There(leader, stream));
                    }
                    Err(error) => last = Some(error),
                }
            }
            self.replica.refuse_stopping()?;
            if Instant::now() >= deadline {
                let error = no_leader();
                if !nodes.standing.takes_part() {
                    return Err(error.with_detail(nodes.standing.lack()));
                }
                return Err(last
                    .into_iter()
                    .fold(error, |error, cause| error.with_detail(cause.message().to_owned())));
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Whether a quorum still accepts this node as the leader. A leader that was cut off learns only later that it has been
    /// deposed.
    async fn is_followed(&self) -> bool {
        // A single server would check its bucket, but a slow bucket does not mean that there is no leader. Each statement checks
        // for a fence itself.
        let Some(group) = self.replica.data.values().next().filter(|_| !self.replica.is_sole_voter()) else {
            return true;
        };
        matches!(tokio::time::timeout(ANSWER_MAX, self.leadership.wait_readable(group)).await, Ok(Ok(())))
    }

    /// Returns once this node has failed for a while to reach enough other voters to form a majority.
    async fn is_cut_off(&self, nodes: &Nodes) {
        loop {
            // Usually the client's session has been routed by then.
            tokio::time::sleep(PATIENCE).await;
            if tokio::time::timeout(ANSWER_MAX, self.reach_majority(nodes)).await.is_err() {
                return;
            }
        }
    }

    async fn reach_majority(&self, nodes: &Nodes) {
        let status = self.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
        let Some(Status { voters, .. }) = status else { return };
        let members = self.replica.meta.view().members;
        let voting = members.present().filter(|(_, member)| voters.contains(&member.replica));
        let (own, others): (Vec<_>, Vec<_>) = voting.partition(|(node, _)| *node == nodes.node);
        let mut answers: FuturesUnordered<_> = others
            .into_iter()
            .map(|(node, _)| async move {
                loop {
                    if let Some(address) = nodes.book.address(node)
                        && ask(&nodes.endpoint, &address, &NodeRequest::Who).await.is_ok()
                    {
                        return;
                    }
                    tokio::time::sleep(RETRY).await;
                }
            })
            .collect();
        for _ in own.len()..=voters.len() / 2 {
            answers.next().await;
        }
    }

    /// Fails with 57P03 unless a caller is a member of the cluster, at the address that it has proved. The leader trusts the
    /// caller's claims about a client's address and login. A node that has just moved retries until its new address is recorded.
    pub(crate) fn require_member(&self, hello: &Hello) -> Result<()> {
        if self
            .replica
            .meta
            .view()
            .members
            .get(hello.node)
            .is_some_and(|member| member.address == hello.address)
        {
            return Ok(());
        }
        let message = format!("node {} is not a member of the cluster", hello.address);
        Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message))
    }

    /// Waits for the next client that another node forwards. Never returns on a single server.
    pub async fn next_passed_session(&self) -> PassedSession {
        let Some(nodes) = &self.replica.nodes else { return std::future::pending().await };
        match nodes.taken.lock().await.recv().await {
            Some(passed) => passed,
            None => std::future::pending().await,
        }
    }
}
