//! Manages a node's membership in its cluster. The node joins, serves RPCs, reconciles the replicas of each group with the member
//! list, keeps copies of objects, and reports its status. This module also founds a new cluster from one node or from a backup.

mod consent;
mod copies;
mod cut_off;
mod floors;
mod host;
mod join;
mod keeper;
mod recover;
mod restarts;
mod restore;
mod start;
mod status;
mod transfer;

pub use recover::{recover_as_single_node, refuse_lossy_recovery};
pub use restore::{RestoreReport, restore};
pub use status::NodeStatus;

use crate::Leadership;
use crate::log::ReplicatedLog;
use crate::read_snapshots::ReadSnapshots;
use crate::replica::Replica;
use crate::workers::Workers;
use std::sync::Arc;

/// Adds, removes and lists the nodes of the cluster, and transfers the leadership between them.
pub struct Membership {
    replica: Arc<Replica>,
    log: Arc<ReplicatedLog>,
    leadership: Arc<Leadership>,
    read_snapshots: Arc<ReadSnapshots>,
    workers: Arc<Workers>,
}

quiver_base::opaque_debug!(Membership);

impl Membership {
    pub(crate) fn new(
        replica: Arc<Replica>,
        log: Arc<ReplicatedLog>,
        leadership: Arc<Leadership>,
        read_snapshots: Arc<ReadSnapshots>,
        workers: Arc<Workers>,
    ) -> Membership {
        Membership { replica, log, leadership, read_snapshots, workers }
    }
}
