//! The leader's side of a job that runs on another node: finds a node with a free slot, sends the job, and tracks it to its end.

use super::Workers;
use super::protocol::{Accept, JobNews, JobOrder, MESSAGE_BYTES_MAX, WorkerRole};
use super::registry::Link;
use crate::nodes::ask::{lost, read_up_to, write};
use crate::nodes::{Nodes, Purpose, SILENCE_MAX};
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, Result, SqlState};
use quiver_storage::{Building, JobControl, Publish};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A node that has not reported on its job for this long is considered frozen.
const NEWS_MAX: Duration = Duration::from_secs(5);

/// Where a job can run.
pub(crate) enum Vacancy {
    /// On the node of this slot.
    At(Slot),
    /// On a data node, once one of its jobs has ended.
    Soon,
    /// On the leader only.
    None,
}

/// The right to run one job on a node, until it is dropped.
pub(crate) struct Slot {
    address: String,
    is_data_node: bool,
    nodes: Arc<Nodes>,
    busy: Arc<Mutex<Vec<String>>>,
}

impl Workers {
    /// Takes a slot on the least busy data node, or else on a follower with CPU time to spare, skipping the nodes that were
    /// `tried`. The node must run this release, so that all nodes can read what it writes.
    pub(crate) fn vacancy(&self, on_data_nodes: bool, may_wait: bool, tried: &[String]) -> Vacancy {
        let Some(nodes) = &self.replica.nodes else { return Vacancy::None };
        let fits = |address: &String, release: &str| {
            release == env!("CARGO_PKG_VERSION") && !tried.contains(address)
        };
        let mut data_nodes = self.links();
        data_nodes.retain(|it| {
            on_data_nodes && it.heartbeat().role == WorkerRole::Data && fits(&it.address, &it.release)
        });
        let followers = self.followers_with_time(nodes);
        let mut busy = self.busy.lock();
        let jobs = |address: &String| busy.iter().filter(|other| *other == address).count();
        let free = data_nodes.iter().filter(|link| jobs(&link.address) < link.heartbeat().slots);
        // Consecutive jobs would otherwise all go to the first node.
        let load = |link: &&Arc<Link>| (jobs(&link.address), link.heartbeat().jobs);
        let (address, is_data_node) = match free.min_by_key(load) {
            Some(link) => (link.address.clone(), true),
            None if may_wait && !data_nodes.is_empty() => return Vacancy::Soon,
            None => match followers
                .into_iter()
                .find(|(address, release)| fits(address, release) && jobs(address) == 0)
            {
                Some((address, _)) => (address, false),
                None => return Vacancy::None,
            },
        };
        busy.push(address.clone());
        Vacancy::At(Slot { address, is_data_node, nodes: nodes.clone(), busy: self.busy.clone() })
    }

    /// The address and the release of each follower that accepts jobs. Only voters qualify, because a node counts itself as a
    /// part of the majority that stores its objects.
    fn followers_with_time(&self, nodes: &Nodes) -> Vec<(String, String)> {
        let status = self.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
        let (voters, members) =
            (status.map(|status| status.voters).unwrap_or_default(), self.replica.meta.view().members);
        let followers = members
            .present()
            .filter(|(node, member)| *node != nodes.node && voters.contains(&member.replica));
        let reports = nodes.reports.lock();
        let willing = followers
            .filter_map(|(node, _)| reports.get(&node))
            .filter(|(at, report)| at.elapsed() < SILENCE_MAX && report.takes_jobs);
        willing.map(|(_, report)| (report.address.clone(), report.release.clone())).collect()
    }
}

impl Slot {
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn is_data_node(&self) -> bool {
        self.is_data_node
    }

    /// Runs a job on the node, and shows its progress in `control`. Fails with 57014 once `control` is cancelled or this node is
    /// no longer the leader. Blocks.
    pub(crate) fn run(
        &self,
        order: &JobOrder,
        control: &JobControl,
        leads: &dyn Fn() -> bool,
    ) -> Result<Publish> {
        self.nodes.threads().block_on(async {
            let mut stream = self.nodes.endpoint.call(&self.address, Purpose::Job as u8, Vec::new()).await?;
            write(&mut stream, order).await?;
            let mut finished = None;
            loop {
                let news = tokio::time::timeout(NEWS_MAX, read_up_to(&mut stream, MESSAGE_BYTES_MAX)).await;
                if control.cancel.load(Ordering::Acquire) || !leads() {
                    return Err(Error::new(SqlState::QUERY_CANCELED, "background job was cancelled"));
                }
                match news
                    .map_err(|_| lost("the request timed out"))??
                    .ok_or_else(|| lost("the peer closed it"))?
                {
                    JobNews::Progress { done_rows, total_rows, building } => {
                        control.done_rows.store(done_rows, Ordering::Relaxed);
                        control.total_rows.store(total_rows, Ordering::Relaxed);
                        *control.building.lock() = building.map(|(index, kind, done, total_rows)| Building {
                            index,
                            kind,
                            done_rows: Arc::new(AtomicU64::new(done)),
                            total_rows,
                        });
                    }
                    JobNews::Finished(publish) => {
                        finished = Some(publish);
                        write(&mut stream, &Accept {}).await?;
                    }
                    JobNews::HandedOver => {
                        return finished.ok_or_else(|| lost("a job has ended without a result"));
                    }
                    JobNews::Failed(failure) => return Err(failure.into()),
                }
            }
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut busy = self.busy.lock();
        if let Some(at) = busy.iter().position(|address| *address == self.address) {
            busy.swap_remove(at);
        }
    }
}
