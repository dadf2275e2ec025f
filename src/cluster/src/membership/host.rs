//! Accepts connections from other nodes: decides which callers are admitted, and dispatches their requests.

use super::copies;
use super::floors::replica_logs;
use super::keeper::SILENCE_MAX;
use crate::Cluster;
use crate::bypass::Bypass;
use crate::nodes::ask::{Answer, NodeRequest, read, write};
use crate::nodes::{Nodes, PassedSession, Purpose, wire};
use crate::workers::Workers;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use quiver_base::{Error, Result, SqlState};
use quiver_rpc::{Hello, Host, Stream};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Instant;
use tokio::io::BufReader;

/// The server for RPCs from other nodes. It starts before the cluster is open, so that nodes that start together find each other.
pub(crate) struct NodeHost {
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) cluster: RwLock<Weak<Cluster>>,
}

impl NodeHost {
    fn cluster(&self) -> Result<Arc<Cluster>> {
        let starting = || Error::new(SqlState::CANNOT_CONNECT_NOW, "the node is starting or stopping");
        self.cluster.read().upgrade().ok_or_else(starting)
    }

    /// Of several processes with one node's identity, admits only the last to start, and none whose data directory is an older
    /// copy.
    fn check_incarnation(&self, hello: &Hello) -> Result<()> {
        let standing = &self.nodes.standing;
        if !standing.is_last(hello)
            && let Some(alive) =
                self.nodes.reported_address(hello.node).filter(|alive| *alive != hello.address)
        {
            // The node may just have changed its address.
            let message =
                format!("nodes {alive} and {} run on copies of the same data directory", hello.address);
            if self.nodes.said.is_due(&message) {
                tracing::warn!(
                    "cluster membership: {message}; stop one of them, unless the node has just changed \
                     its address"
                );
            }
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        standing.hear(hello)
    }

    async fn answer(&self, hello: &Hello, request: NodeRequest) -> Answer {
        // This is answered even while the log is being read, because a node that starts at the same time needs this one's
        // consent.
        if matches!(request, NodeRequest::Who) && self.nodes.endpoint.cluster() != 0 {
            return Answer::I(self.nodes.node);
        }
        let Ok(cluster) = self.cluster() else {
            return if self.nodes.endpoint.cluster() == 0 {
                Answer::NoCluster
            } else {
                Answer::AskLeader(None)
            };
        };
        match request {
            NodeRequest::Join { node, address, release, store, instead_of } => {
                cluster.membership.admit(&self.nodes, node, address, release, store, instead_of).await
            }
            NodeRequest::Report(_) if cluster.membership.has_left(hello.node) => {
                Answer::Never(format!("node {} was removed from the cluster", hello.address))
            }
            NodeRequest::Report(mut report) => {
                self.nodes.compare_clocks(hello, report.clock);
                for (oid, scans) in
                    std::mem::take(&mut report.scans).into_iter().filter(|(_, scans)| *scans > 0)
                {
                    cluster.usage().scanned(oid, scans);
                }
                if report.is_streaming {
                    report.missing_objects = 0;
                }
                let wanted = std::mem::take(&mut report.wanted_cuts);
                let mut reports = self.nodes.reports.lock();
                if let Some((at, known)) = reports.get(&hello.node)
                    && known.address != report.address
                    && at.elapsed() < SILENCE_MAX
                {
                    return Answer::Never(format!(
                        "nodes at {} and {} run on copies of the same data directory",
                        known.address, report.address
                    ));
                }
                reports.insert(hello.node, (Instant::now(), report));
                drop(reports);
                if wanted.is_empty() {
                    Answer::Done
                } else {
                    Answer::Cuts(cluster.read_snapshots.ready_snapshots(&wanted))
                }
            }
            NodeRequest::Who => Answer::I(self.nodes.node),
            NodeRequest::Logs => replica_logs(&cluster.replica),
            NodeRequest::TestStore => match cluster.bucket.test_write().await {
                Some(true) => Answer::Done,
                _ => Answer::Never("this node cannot write to the object store".to_owned()),
            },
            NodeRequest::Kept(objects) => copies::kept(cluster.replica.objects(), objects).await,
            NodeRequest::Unneeded(paths) => cluster.maintenance().unneeded_among(paths).await,
            NodeRequest::AmINeeded if cluster.leadership.is_serving() => {
                Answer::Needed(cluster.membership.why_needed(hello.node))
            }
            NodeRequest::AmINeeded => Answer::AskLeader(None),
            NodeRequest::Sessions(request) => cluster.router.answer_about_sessions(&request),
            NodeRequest::Cut(group, wants_lease) => {
                cluster.read_snapshots.serve_follower(hello.node, group, wants_lease).await
            }
            NodeRequest::GiveUpReadLeases => {
                cluster.read_snapshots.give_up_read_leases();
                Answer::I(self.nodes.node)
            }
            NodeRequest::Drain(is_on) => {
                self.nodes.is_draining.store(is_on, Ordering::Release);
                if is_on {
                    cluster.membership.hand_over().await;
                }
                Answer::Done
            }
        }
    }
}

impl Host for NodeHost {
    fn admit(&self, hello: &Hello) -> Result<()> {
        let (own, endpoint) = (self.nodes.endpoint.cluster(), &self.nodes.endpoint);
        let is_request = hello.purpose == Purpose::Ask as u8;
        if own == 0 || hello.cluster == 0 {
            let not_yet = || {
                Error::new(SqlState::CANNOT_CONNECT_NOW, "one of the two nodes has not joined a cluster yet")
            };
            return if is_request { Ok(()) } else { Err(not_yet()) };
        }
        if hello.cluster != own {
            let message =
                format!("node {} belongs to another cluster than node {}", hello.address, endpoint.address());
            return Err(Error::new(SqlState::CONFIG_FILE_ERROR, message));
        }
        // A stateless node has no data directory that could be outdated, and is not on the member list.
        if hello.purpose == Purpose::Heartbeats as u8 {
            let message = "query and data nodes need a cluster that shares an object store";
            let is_shared = self.cluster()?.replica.config.object_store.is_some();
            return if is_shared { Ok(()) } else { Err(Error::new(SqlState::CONFIG_FILE_ERROR, message)) };
        }
        if hello.node == self.nodes.node && hello.address != endpoint.address() {
            let message = format!(
                "node {} has a copy of the data directory of node {}",
                hello.address,
                endpoint.address()
            );
            // While this node may not participate itself, the other nodes decide which of the two may.
            let takes_part = self.nodes.standing.takes_part();
            let state = if takes_part { SqlState::OBJECT_IN_USE } else { SqlState::CONFIG_FILE_ERROR };
            return Err(Error::new(state, message));
        }
        let cluster = self.cluster();
        if hello.purpose == Purpose::Session as u8
            && !cluster.as_ref().is_ok_and(|it| it.leadership.is_serving())
        {
            let message = format!("node {} is not the leader of the cluster", endpoint.address());
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        if hello.purpose == Purpose::Session as u8 {
            self.cluster()?.router.require_member(hello)?;
        }
        // A removed node is admitted while any group still has it, because it has to take part in its own removal.
        if cluster.is_ok_and(|cluster| cluster.membership.has_left(hello.node)) {
            let message = format!("node {} was removed from the cluster", hello.address);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if hello.node != self.nodes.node {
            self.nodes.compare_clocks(hello, hello.clock);
            self.check_incarnation(hello)?;
        }
        if hello.purpose == Purpose::Frames as u8 && !self.nodes.standing.takes_part() {
            let message = format!("node {} is starting", endpoint.address());
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        self.nodes.book.learn(hello.node, &hello.address);
        Ok(())
    }

    fn serve(self: Arc<Self>, hello: Hello, mut stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let served = async {
                match hello.purpose {
                    purpose if purpose == Purpose::Ask as u8 => {
                        let (mut stream, mut reported_at) = (BufReader::new(stream), None);
                        let asked = async {
                            while let Some(request) = read(&mut stream).await? {
                                let is_report = matches!(request, NodeRequest::Report(_));
                                let answer = self.answer(&hello, request).await;
                                if is_report {
                                    reported_at = self.nodes.reported_at(hello.node);
                                }
                                write(&mut stream, &answer).await?;
                            }
                            Ok(())
                        };
                        let ended = asked.await;
                        self.nodes.note_silence(hello.node, reported_at);
                        ended
                    }
                    purpose if purpose == Purpose::Frames as u8 => {
                        let raft = self.cluster()?.replica.proposer.raft()?;
                        // The peer opens a new connection when it has more frames to send.
                        drop(wire::receive(stream, &raft, || self.nodes.standing.is_last(&hello)).await);
                        Ok(())
                    }
                    purpose if purpose == Purpose::Session as u8 => {
                        stream.wait_for_reader();
                        let passed = PassedSession { head: hello.head.clone(), stream };
                        self.nodes.passed.try_send(passed).map_err(|_| {
                            Error::new(
                                SqlState::TOO_MANY_CONNECTIONS,
                                "too many forwarded sessions are waiting to be served",
                            )
                        })
                    }
                    purpose if purpose == Purpose::PutObject as u8 => {
                        copies::receive(&self.cluster()?, &hello.head, stream).await
                    }
                    purpose if purpose == Purpose::GetObject as u8 => {
                        copies::give(self.cluster()?.replica.objects(), &hello.head, stream).await
                    }
                    purpose if purpose == Purpose::Heartbeats as u8 => {
                        Workers::serve_worker(
                            Arc::downgrade(&self.cluster()?.workers),
                            &self.nodes,
                            &hello,
                            stream,
                        )
                        .await
                    }
                    purpose if purpose == Purpose::Job as u8 => {
                        self.cluster()?.workers.serve_job(stream).await
                    }
                    purpose if purpose == Purpose::Bypass as u8 => {
                        let bypass = Arc::downgrade(&self.cluster()?.bypass);
                        Bypass::serve(bypass, hello.node, stream).await
                    }
                    purpose if purpose == Purpose::Metrics as u8 => {
                        let metrics = self.cluster()?.monitoring().metrics();
                        write(&mut stream, &metrics).await
                    }
                    purpose => Err(Error::internal(format!("unknown RPC connection type {purpose}"))),
                }
            };
            if let Err(error) = served.await {
                tracing::debug!(address = hello.address, purpose = hello.purpose, %error, "a call failed");
            }
        })
    }
}
