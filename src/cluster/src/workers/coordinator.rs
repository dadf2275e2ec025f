//! The gateway's side of one run of a distributed plan. It keeps a connection to each query node of the run, sends the tasks, and
//! tracks the nodes' reports. The caller decides what to do about a node that has failed, is silent or makes no progress.

use super::protocol::{PLANS_VERSION, RunNews, RunStart, TaskCall, TaskOrder};
use super::registry::Link;
use super::run::{Resources, Run, RunGuard};
use super::scan::{ScanShare, Site};
use super::spread::{NodeShare, QueryNodes};
use crate::nodes::Purpose;
use crate::nodes::ask::{lost, read, write};
use crate::threads::blocking;
use quiver_base::{Error, MemoryBudget, Result, TemporaryFiles};
use quiver_rpc::Endpoint;
use quiver_storage::Blob;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::BufReader;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use uuid::Uuid;

/// A node reports ten times a second. A node that is silent for this long is frozen, or busy with other statements.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A run that has done nothing for this long, plus the time to fetch its largest segment, is stalled.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The upper limit of that time, however large the segment is.
const STALL_MAX: Duration = Duration::from_secs(4);
/// The rate at which a node is expected to fetch segments.
const FETCH_BYTES_PER_SECOND: f64 = 20e6;

/// A run on the gateway. Dropping it stops the run on all nodes.
#[derive(Debug)]
pub struct Coordinator {
    guard: RunGuard,
    stages: Vec<Vec<Site>>,
    /// The tasks that wait to be sent to each node, of which there is at most one for each stage.
    orders: BTreeMap<String, mpsc::UnboundedSender<Order>>,
    health: watch::Sender<Health>,
    _connections: JoinSet<()>,
}

/// A task whose segments are not described yet.
type Order = (TaskOrder, Option<Arc<ScanShare>>);

#[derive(Debug)]
struct Health {
    /// The health of each node, by address.
    nodes: BTreeMap<String, NodeHealth>,
    /// When a node last reported some work.
    worked_at: Instant,
    /// The first reason why the run cannot finish.
    failure: Option<Error>,
}

#[derive(Debug)]
struct NodeHealth {
    heard_at: Instant,
    has_begun: bool,
    has_failed: bool,
    awaits_scan: bool,
    cached: usize,
}

impl QueryNodes {
    /// Begins a run whose stages have their tasks at these sites. The gateway's tasks run on the caller's runtime.
    pub fn begin(
        &self,
        stages: Vec<Vec<Site>>,
        memory: &Arc<MemoryBudget>,
        files: Option<TemporaryFiles>,
    ) -> Coordinator {
        let start = RunStart {
            id: Uuid::new_v4().as_u128(),
            gateway: self.endpoint.address().to_owned(),
            addresses: stages.iter().map(|it| it.iter().map(|site| site.address.clone()).collect()).collect(),
            quotas: memory.quotas().iter().map(|quota| (quota.holder.clone(), quota.limit_bytes)).collect(),
            temporary_bytes_max: files.as_ref().and_then(|files| files.limit_bytes),
        };
        let (endpoint, network, memory) = (self.endpoint.clone(), self.threads.clone(), memory.clone());
        let resources = Resources { endpoint, network, executor: Handle::current(), memory, files };
        let guard = self.runs.begin(&start, resources);
        let has_task = |link: &&Arc<Link>| start.addresses.iter().flatten().any(|it| *it == link.address);
        let (links, now) = (self.links.iter().filter(has_task), Instant::now());
        let unheard = || NodeHealth {
            heard_at: now,
            has_begun: false,
            has_failed: false,
            awaits_scan: false,
            cached: 0,
        };
        let nodes = links.clone().map(|link| (link.address.clone(), unheard())).collect();
        let health = watch::Sender::new(Health { nodes, worked_at: now, failure: None });
        let (mut orders, mut connections) = (BTreeMap::new(), JoinSet::new());
        for link in links {
            let (sender, ordered) = mpsc::unbounded_channel();
            orders.insert(link.address.clone(), sender);
            let (endpoint, link, health) = (self.endpoint.clone(), link.clone(), health.clone());
            connections
                .spawn_on(Connection { endpoint, link, health }.run(start.clone(), ordered), &self.threads);
        }
        Coordinator { guard, stages, orders, health, _connections: connections }
    }
}

impl Coordinator {
    /// The gateway's own part in the run.
    pub fn run(&self) -> &Arc<Run> {
        &self.guard.run
    }

    /// Waits until all nodes know the run. Only then may they request rows from each other.
    pub async fn begun(&self) -> Result<()> {
        let mut health = self.health.subscribe();
        let is_decided = |it: &Health| it.failure.is_some() || it.nodes.values().all(|node| node.has_begun);
        let failure = health.wait_for(is_decided).await.ok().and_then(|health| health.failure.clone());
        failure.map_or(Ok(()), Err)
    }

    /// The site of a task.
    pub fn site(&self, stage: usize, index: usize) -> Result<&Site> {
        let site = self.stages.get(stage).and_then(|sites| sites.get(index));
        site.ok_or_else(|| Error::internal(format!("stage {stage} has no task {index}")))
    }

    /// Sends the encoded plan of a task to its query node.
    pub fn order(&self, stage: usize, index: usize, plan: Vec<u8>) -> Result<()> {
        let site = self.site(stage, index)?;
        let orders =
            self.orders.get(&site.address).ok_or_else(|| Error::internal("a task has no query node"))?;
        // A connection that has ended has recorded its failure.
        drop(orders.send((TaskOrder { stage, index, plan: Blob(plan), scan: None }, site.scan.clone())));
        Ok(())
    }

    /// Records that the run cannot finish.
    pub fn fail(&self, error: Error) {
        self.health.send_modify(|health| _ = health.failure.get_or_insert(error));
    }

    /// Waits until the run cannot finish, and returns why.
    pub async fn failure(&self) -> Error {
        let mut health = self.health.subscribe();
        let failure = health.wait_for(|it| it.failure.is_some()).await.ok().and_then(|it| it.failure.clone());
        failure.unwrap_or_else(|| lost("the statement has ended"))
    }

    /// The addresses of the nodes that have failed or are silent.
    pub fn unresponsive(&self) -> Vec<String> {
        let health = self.health.borrow();
        let nodes =
            health.nodes.iter().filter(|(_, it)| it.has_failed || it.heard_at.elapsed() > SILENCE_MAX);
        nodes.map(|(address, _)| address.clone()).collect()
    }

    /// Whether no node makes progress while one waits for a scan, which usually means that it waits for the object store.
    pub fn is_stalled(&self) -> bool {
        let largest = self.scans().map(|(_, scan)| scan.largest_segment_bytes()).max().unwrap_or(0);
        let fetching = Duration::from_secs_f64(largest as f64 / FETCH_BYTES_PER_SECOND);
        let health = self.health.borrow();
        health.worked_at.elapsed() > STALL_MAX.min(STALL_MIN + fetching)
            && health.nodes.values().any(|node| node.awaits_scan)
    }

    /// The nodes that scan segments, by address.
    pub fn shares(&self) -> Vec<NodeShare> {
        let share = |(address, node): (&String, &NodeHealth)| {
            let segments =
                self.scans().filter(|(at, _)| *at == address).map(|(_, scan)| scan.segments()).sum();
            NodeShare { address: address.clone(), segments, cached: node.cached }
        };
        self.health.borrow().nodes.iter().map(share).filter(|share| share.segments > 0).collect()
    }

    fn scans(&self) -> impl Iterator<Item = (&String, &Arc<ScanShare>)> {
        self.stages.iter().flatten().filter_map(|site| Some((&site.address, site.scan.as_ref()?)))
    }
}

/// The connection to one node of a run.
struct Connection {
    endpoint: Arc<Endpoint>,
    link: Arc<Link>,
    health: watch::Sender<Health>,
}

impl Connection {
    async fn run(self, start: RunStart, orders: mpsc::UnboundedReceiver<Order>) {
        let Err(error) = self.link.while_heard(Box::pin(self.converse(start, orders))).await else { return };
        let address = &self.link.address;
        tracing::debug!(address, %error, "a query node has left a run");
        self.health.send_modify(|health| {
            health.nodes.get_mut(address).into_iter().for_each(|node| node.has_failed = true);
            health.failure.get_or_insert_with(|| lost(format!("query node {address}: {}", error.message())));
        });
    }

    async fn converse(&self, start: RunStart, mut orders: mpsc::UnboundedReceiver<Order>) -> Result<()> {
        let stream = self.endpoint.call(&self.link.address, Purpose::Scan as u8, vec![PLANS_VERSION]).await?;
        let (mut from, mut to) = tokio::io::split(BufReader::new(stream));
        let send = async {
            write(&mut to, &TaskCall::Begin(start)).await?;
            while let Some((mut order, scan)) = orders.recv().await {
                if let Some(scan) = scan {
                    order.scan = Some(blocking(move || scan.request()).await?);
                }
                write(&mut to, &order).await?;
            }
            Ok(())
        };
        let listen = async {
            while let Some(news) = read(&mut from).await? {
                match news {
                    RunNews::Alive { has_worked, awaits_scan, cached } => {
                        self.note(has_worked, awaits_scan, cached)
                    }
                    RunNews::Failed(failure) => return Err(failure.into()),
                }
            }
            Err(lost("the peer closed it"))
        };
        tokio::select! {
            ended = send => ended,
            ended = listen => ended,
        }
    }

    fn note(&self, has_worked: bool, awaits_scan: bool, cached: usize) {
        let heard_at = Instant::now();
        let node = NodeHealth { heard_at, has_begun: true, has_failed: false, awaits_scan, cached };
        self.health.send_modify(|health| {
            let before = health.nodes.insert(self.link.address.clone(), node);
            // The wait for a scan counts from its beginning.
            if has_worked || before.is_some_and(|it| !it.awaits_scan && awaits_scan) {
                health.worked_at = heard_at;
            }
        });
    }
}
