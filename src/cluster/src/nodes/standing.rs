//! Tracks whether this node and the others may participate in the cluster. A data directory that was restored from an older copy
//! must not vote. The rules are those of [`Incarnations`].

use crate::data_directory::{DataDirectory, stamp};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_raft::{DiskFs, Incarnation, Incarnations};
use quiver_rpc::{Endpoint, Hello};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether this node may participate, and the incarnations of the other nodes.
pub(crate) struct Standing {
    incarnations: Mutex<Incarnations>,
    /// The token of each other node's last start. It has its own lock, because it is checked for every frame, which must not wait
    /// while a start is written to disk.
    last: RwLock<BTreeMap<NodeId, u64>>,
    takes_part: AtomicBool,
    /// The directory with the stamp, locked while the stamp is renewed. It is `None` once the node has stopped.
    stamped: Mutex<Option<PathBuf>>,
    /// Why the node cannot continue.
    failure: Mutex<Option<Error>>,
}

impl std::fmt::Debug for Standing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Standing").field("takes_part", &self.takes_part).finish_non_exhaustive()
    }
}

impl Standing {
    /// Begins a new incarnation of the node with this data directory, and makes the endpoint announce it.
    pub(crate) fn begin(directory: &DataDirectory, endpoint: &Endpoint) -> Result<Standing> {
        let token = uuid::Uuid::new_v4().as_u64_pair().0;
        let is_put_back = stamp::is_put_back(&directory.raft());
        let begin =
            || Incarnations::begin(Arc::new(DiskFs), &directory.raft(), directory.made(), is_put_back, token);
        let incarnations = match begin() {
            // A start may use the space that is reserved for the log. The log reserves it again once there is room.
            Err(error) if error.state() == SqlState::DISK_FULL => {
                directory.give_up_reserve()?;
                begin()?
            }
            begun => begun?,
        };
        let standing = Standing {
            last: RwLock::new(incarnations.tokens().collect()),
            incarnations: Mutex::new(incarnations),
            takes_part: AtomicBool::new(false),
            stamped: Mutex::new(Some(directory.raft())),
            failure: Mutex::default(),
        };
        standing.tell(endpoint);
        Ok(standing)
    }

    fn tell(&self, endpoint: &Endpoint) {
        let own = self.incarnations.lock().own();
        endpoint.set_incarnation(own.number, own.token);
    }

    /// Whether the other nodes have agreed that this one participates. Until they have, it sends and receives no Raft messages.
    pub(crate) fn takes_part(&self) -> bool {
        self.takes_part.load(Ordering::Acquire)
    }

    /// Whether the data directory is known to be an older copy.
    pub(crate) fn is_outdated(&self) -> bool {
        self.incarnations.lock().is_outdated()
    }

    /// Whether the data directory is a copy of a running or crashed node: see `membership::floors`.
    pub(crate) fn needs_floor(&self) -> bool {
        self.incarnations.lock().needs_floor()
    }

    /// Records that the logs have reached their floors.
    pub(crate) fn reach_floor(&self) -> Result<()> {
        self.incarnations.lock().reach_floor()
    }

    /// Renews the stamp, so that earlier copies of the data directory can be recognised. Blocks.
    pub(crate) fn renew_stamp(&self, is_durable: bool) {
        if let Some(dir) = &*self.stamped.lock()
            && let Err(error) = stamp::renew(dir, is_durable)
        {
            // A full disk must not stop the node, and its log does not grow then either.
            tracing::debug!(%error, "the data directory's stamp could not be renewed");
        }
    }

    /// Explains what a node that has started, but does not participate yet, is waiting for.
    pub(crate) fn lack(&self) -> &'static str {
        if self.needs_floor() {
            "This node's data directory was copied from a running or crashed node, so it may lack votes \
             and log entries that the node acknowledged. The node rejoins once all voters are running, or \
             once the others have a leader. If nodes are permanently lost or their copies were made at \
             different times, stop all nodes, run \"quiver recover\" on the newest data directory, and \
             let the others join it with empty data directories."
        } else if self.incarnations.lock().is_copy() {
            "This node's data directory was copied and may be outdated. The node rejoins once enough \
             other nodes are running to confirm that it is current. If they are permanently lost, use \
             \"quiver recover\"."
        } else {
            "This node has started and rejoins the cluster once enough other nodes are running. If they \
             are permanently lost, use \"quiver recover\"."
        }
    }

    /// How many other nodes have to agree in a group with this many voters.
    pub(crate) fn needed(&self, voters: usize) -> usize {
        self.incarnations.lock().needed(voters)
    }

    /// The last known addresses of the other nodes.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.incarnations.lock().addresses().map(str::to_owned).collect()
    }

    /// Records that enough other nodes have agreed.
    pub(crate) fn confirm(&self) -> Result<()> {
        self.renew_stamp(true);
        self.incarnations.lock().confirm()?;
        self.takes_part.store(self.failure.lock().is_none(), Ordering::Release);
        Ok(())
    }

    /// Raises the incarnation number, so that earlier copies are detected once other nodes have seen it. Forgets the nodes that
    /// do not belong to the cluster.
    pub(crate) fn raise(&self, endpoint: &Endpoint, belongs: impl Fn(NodeId) -> bool) -> Result<()> {
        let mut incarnations = self.incarnations.lock();
        incarnations.raise(belongs)?;
        *self.last.write() = incarnations.tokens().collect();
        drop(incarnations);
        self.tell(endpoint);
        Ok(())
    }

    /// Records that the node has stopped, and will acknowledge nothing more.
    pub(crate) fn close(&self) -> Result<()> {
        if self.takes_part() {
            self.renew_stamp(true);
        }
        *self.stamped.lock() = None;
        self.incarnations.lock().close()
    }

    /// Stops participating, for this reason. If the data directory is an older copy, the next start copies the state from the
    /// leader.
    pub(crate) fn fail(&self, cause: Error) {
        self.takes_part.store(false, Ordering::Release);
        if cause.state() == SqlState::SNAPSHOT_TOO_OLD
            && let Err(error) = self.incarnations.lock().mark_outdated()
        {
            tracing::warn!(
                %error,
                "cluster membership: could not mark the data directory as outdated; the next start will \
                 check it with the other nodes again"
            );
        }
        self.failure.lock().get_or_insert(cause);
    }

    /// Why the node cannot continue, if it has failed.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Records the incarnation of a calling node. Fails with 72000 if a later one is known.
    pub(crate) fn hear(&self, hello: &Hello) -> Result<()> {
        let Some((number, token)) = hello.incarnation else { return Ok(()) };
        let said = Incarnation { number, token };
        // A node that cannot store the incarnation must not admit the caller, but its error must not blame the caller.
        let unable = |error: Error| match error.state() {
            SqlState::DISK_FULL => error,
            _ => Error::new(SqlState::CANNOT_CONNECT_NOW, error.message().to_owned()),
        };
        let mut incarnations = self.incarnations.lock();
        if incarnations.hear(hello.node, said, &hello.address).map_err(unable)? {
            self.last.write().insert(hello.node, token);
            return Ok(());
        }
        let message = format!("the data directory of node {} is an outdated copy", hello.address);
        Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, message))
    }

    /// Whether the caller is the latest known incarnation of its node.
    pub(crate) fn is_last(&self, hello: &Hello) -> bool {
        let Some((_, token)) = hello.incarnation else { return true };
        self.last.read().get(&hello.node).is_none_or(|last| *last == token)
    }
}
