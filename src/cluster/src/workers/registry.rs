//! Tracks the query and data nodes that are connected to this replica. A node is registered from its first heartbeat until its
//! connection ends or falls silent.

use super::executor::Executor;
use super::protocol::{
    Heartbeat, MESSAGE_BYTES_MAX, PLANS_VERSION, Replicas, SearchReply, SearchRequest, WorkerRole,
};
use super::run::Runs;
use super::spread::{Latencies, QueryNodes};
use crate::Leadership;
use crate::layout::Layouts;
use crate::monitoring::EVENTS;
use crate::nodes::ask::{lost, read, read_up_to, write};
use crate::nodes::clock_offset::ClockOffset;
use crate::nodes::{Nodes, Purpose, SILENCE_MAX};
use crate::read_snapshots::ReadSnapshots;
use crate::replica::Replica;
use parking_lot::{Mutex, RwLock};
use quiver_base::Result;
use quiver_rpc::{Endpoint, Hello, Stream};
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::io::BufReader;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_64;

/// The most idle connections to one query node that are kept between searches.
const IDLE_STREAMS_MAX: usize = 64;
/// The most digests that are remembered as known to one query node.
const DIGESTS_MAX: usize = 16_384;

/// The query and data nodes that work for this replica, and the jobs that it runs for the leader.
pub struct Workers {
    pub(super) replica: Arc<Replica>,
    pub(super) leadership: Arc<Leadership>,
    pub(super) read_snapshots: Arc<ReadSnapshots>,
    pub(super) layouts: Arc<Layouts>,
    /// The connected nodes, by address.
    links: Mutex<BTreeMap<String, Arc<Link>>>,
    /// Lets statements of a cluster without query nodes skip the lock below.
    has_query_nodes: AtomicBool,
    query_nodes: RwLock<Option<Arc<QueryNodes>>>,
    latencies: Arc<Latencies>,
    /// The runs of distributed plans whose gateway this replica is.
    runs: Arc<Runs>,
    /// The address of the node that each job of this leader runs on.
    pub(super) busy: Arc<Mutex<Vec<String>>>,
    pub(crate) executor: Executor,
}

quiver_base::opaque_debug!(Workers);

/// A stateless node, for as long as its heartbeats arrive.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) address: String,
    pub(crate) release: String,
    pub(crate) clock: Mutex<ClockOffset>,
    /// The node's seed for placement. It is derived from the address, so that a node that restarts gets the segments in its
    /// cache.
    pub(super) seed: u64,
    heartbeat: Mutex<Heartbeat>,
    is_gone: watch::Sender<bool>,
    idle: Mutex<Vec<BufReader<Stream>>>,
    /// The digests that the node probably knows. It responds with `UnknownDigest` if it does not.
    pub(super) digests: Mutex<HashSet<u128>>,
}

impl Link {
    /// The worker's latest heartbeat.
    pub(crate) fn heartbeat(&self) -> Heartbeat {
        *self.heartbeat.lock()
    }

    pub(super) fn is_gone(&self) -> bool {
        *self.is_gone.borrow()
    }

    pub(super) fn note_known(&self, digests: impl Iterator<Item = u128>) {
        let mut known = self.digests.lock();
        if known.len() >= DIGESTS_MAX {
            known.clear();
        }
        known.extend(digests);
    }

    /// Sends a request to a query node. There is no timeout while its heartbeats continue, because a cold node fetches gigabytes.
    pub(super) async fn ask(&self, endpoint: &Arc<Endpoint>, request: &SearchRequest) -> Result<SearchReply> {
        let asked = async {
            let idle = self.idle.lock().pop();
            let mut stream = match idle {
                Some(stream) => stream,
                None => BufReader::new(self.connect(endpoint.clone()).await?),
            };
            write(&mut stream, request).await?;
            let reply = read_up_to(&mut stream, MESSAGE_BYTES_MAX)
                .await?
                .ok_or_else(|| lost("the peer closed it"))?;
            let mut idle = self.idle.lock();
            if idle.len() < IDLE_STREAMS_MAX {
                idle.push(stream);
            }
            Ok(reply)
        };
        self.while_heard(asked).await
    }

    /// Opens a connection for searches. The handshake has a task of its own, so that it also ends properly for a hedged request
    /// that is cancelled. The query node would otherwise warn of a failed connection.
    async fn connect(&self, endpoint: Arc<Endpoint>) -> Result<Stream> {
        let address = self.address.clone();
        let call = async move { endpoint.call(&address, Purpose::Search as u8, Vec::new()).await };
        tokio::spawn(call).await.map_err(|_| lost("its handshake was stopped"))?
    }

    /// Awaits an exchange with the node, unless the node's heartbeats end first.
    pub(super) async fn while_heard<T>(&self, asked: impl Future<Output = Result<T>>) -> Result<T> {
        let mut is_gone = self.is_gone.subscribe();
        tokio::select! {
            biased;
            reply = asked => reply,
            _ = is_gone.wait_for(|is_gone| *is_gone) => Err(lost("its heartbeats have stopped")),
        }
    }
}

impl Workers {
    pub(crate) fn new(
        replica: Arc<Replica>,
        leadership: Arc<Leadership>,
        read_snapshots: Arc<ReadSnapshots>,
        layouts: Arc<Layouts>,
    ) -> Workers {
        let (links, has_query_nodes, query_nodes, latencies, runs, busy, executor) = Default::default();
        Workers {
            replica,
            leadership,
            read_snapshots,
            layouts,
            links,
            has_query_nodes,
            query_nodes,
            latencies,
            runs,
            busy,
            executor,
        }
    }

    /// All stateless nodes, ordered by address.
    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().cloned().collect()
    }

    /// The query nodes that are connected to this replica now, if there are any.
    pub fn query_nodes(&self) -> Option<Arc<QueryNodes>> {
        self.has_query_nodes.load(Ordering::Relaxed).then(|| self.query_nodes.read().clone()).flatten()
    }

    /// Serves a stateless node: its heartbeats, or its request for the rows of a task of this gateway.
    pub(crate) async fn serve_worker(
        workers: Weak<Workers>,
        nodes: &Nodes,
        hello: &Hello,
        mut stream: Stream,
    ) -> Result<()> {
        if hello.head == [PLANS_VERSION] {
            let runs = workers.upgrade().map(|workers| workers.runs.clone());
            return runs.ok_or_else(|| lost("the node is stopping"))?.serve_reader(stream).await;
        }
        let (mut link, address) = (None::<Arc<Link>>, hello.address.as_str());
        let heard = async {
            while let Ok(heartbeat) = tokio::time::timeout(SILENCE_MAX, read::<Heartbeat>(&mut stream)).await
            {
                let (Some(heartbeat), Some(workers)) = (heartbeat?, workers.upgrade()) else { break };
                let link = link.get_or_insert_with(|| {
                    let link = Arc::new(Link {
                        address: hello.address.clone(),
                        release: hello.release.clone(),
                        clock: Mutex::default(),
                        seed: xxh3_64(hello.address.as_bytes()),
                        heartbeat: Mutex::new(heartbeat),
                        is_gone: watch::Sender::new(false),
                        idle: Mutex::default(),
                        digests: Mutex::default(),
                    });
                    workers
                        .change_links(nodes, |links| drop(links.insert(link.address.clone(), link.clone())));
                    link.clock.lock().observe(hello.clock);
                    tracing::info!(target: EVENTS, address, role = heartbeat.role.name(), "a node joined");
                    link
                });
                *link.heartbeat.lock() = heartbeat;
                link.clock.lock().observe(heartbeat.clock);
                let members = workers.replica.meta.view().members;
                drop(workers);
                let replicas = members.present().map(|(_, member)| member.address.clone());
                write(&mut stream, &Replicas(replicas.collect())).await?;
            }
            Ok(())
        };
        let ended = heard.await;
        if let (Some(link), Some(workers)) = (link, workers.upgrade()) {
            link.is_gone.send_replace(true);
            tracing::info!(target: EVENTS, address, role = link.heartbeat().role.name(), "a node left");
            // The node may have connected again meanwhile.
            workers.change_links(nodes, |links| links.retain(|_, other| !Arc::ptr_eq(other, &link)));
        }
        ended
    }

    fn change_links(&self, nodes: &Nodes, change: impl FnOnce(&mut BTreeMap<String, Arc<Link>>)) {
        let mut all = self.links.lock();
        change(&mut all);
        // Another release may be unable to read these requests or the segments.
        let searches = |link: &&Arc<Link>| {
            let Heartbeat { role, plans, .. } = link.heartbeat();
            role == WorkerRole::Query && plans == PLANS_VERSION && link.release == env!("CARGO_PKG_VERSION")
        };
        let links: Vec<_> = all.values().filter(searches).cloned().collect();
        self.has_query_nodes.store(!links.is_empty(), Ordering::Relaxed);
        *self.query_nodes.write() = (!links.is_empty()).then(|| {
            Arc::new(QueryNodes {
                links,
                endpoint: nodes.endpoint.clone(),
                threads: nodes.threads().clone(),
                memory: self.replica.config.memory.clone(),
                latencies: self.latencies.clone(),
                runs: self.runs.clone(),
                layouts: self.layouts.clone(),
            })
        });
    }
}
