//! Whether this node may take part in its cluster, and which others may: a folder that was restored from an older copy must not vote. The rules
//! are those of [`Incarnations`].

use crate::folder::{Folder, stamp};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_raft::{DiskFs, Incarnation, Incarnations};
use quiver_rpc::{Endpoint, Hello};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// This node's standing, and what it knows of others'.
pub(crate) struct Standing {
    incarnations: Mutex<Incarnations>,
    /// The token of each other node's last start: asked for every frame, which must not wait until a start is written down.
    last: RwLock<BTreeMap<NodeId, u64>>,
    takes_part: AtomicBool,
    /// The folder with the stamp, locked while the stamp is renewed; `None` once the node has stopped.
    stamped: Mutex<Option<PathBuf>>,
    /// Why the node cannot go on.
    failure: Mutex<Option<Error>>,
}

impl std::fmt::Debug for Standing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Standing").field("takes_part", &self.takes_part).finish_non_exhaustive()
    }
}

impl Standing {
    /// Begins another start of the node whose folder this is, and has the endpoint tell it.
    pub(crate) fn begin(folder: &Folder, endpoint: &Endpoint) -> Result<Standing> {
        let token = uuid::Uuid::new_v4().as_u64_pair().0;
        let is_put_back = stamp::is_put_back(&folder.raft());
        let begin =
            || Incarnations::begin(Arc::new(DiskFs), &folder.raft(), folder.made(), is_put_back, token);
        let incarnations = match begin() {
            // What is kept for the log is there for a start, too. The log keeps as much again once there is room.
            Err(error) if error.state() == SqlState::DISK_FULL => {
                folder.give_up_reserve()?;
                begin()?
            }
            begun => begun?,
        };
        let standing = Standing {
            last: RwLock::new(incarnations.tokens().collect()),
            incarnations: Mutex::new(incarnations),
            takes_part: AtomicBool::new(false),
            stamped: Mutex::new(Some(folder.raft())),
            failure: Mutex::default(),
        };
        standing.tell(endpoint);
        Ok(standing)
    }

    fn tell(&self, endpoint: &Endpoint) {
        let own = self.incarnations.lock().own();
        endpoint.set_incarnation(own.number, own.token);
    }

    /// Whether the others have agreed that the node votes and answers. As long as they have not, nothing of Raft's comes in or goes out.
    pub(crate) fn takes_part(&self) -> bool {
        self.takes_part.load(Ordering::Acquire)
    }

    /// Whether the folder is an older copy, as far as is known here.
    pub(crate) fn is_outdated(&self) -> bool {
        self.incarnations.lock().is_outdated()
    }

    /// Whether the folder is a copy of a running or crashed node: see `membership::floors`.
    pub(crate) fn needs_floor(&self) -> bool {
        self.incarnations.lock().needs_floor()
    }

    /// The logs have reached their floors.
    pub(crate) fn reach_floor(&self) -> Result<()> {
        self.incarnations.lock().reach_floor()
    }

    /// Makes copies of the folder that were taken before now recognisable. Blocks.
    pub(crate) fn renew_stamp(&self, is_durable: bool) {
        if let Some(dir) = &*self.stamped.lock()
            && let Err(error) = stamp::renew(dir, is_durable)
        {
            // A full disk must not stop the node, and its log does not grow then either.
            tracing::debug!(%error, "the data directory's stamp could not be renewed");
        }
    }

    /// What a started node waits for.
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

    /// How many others have to agree where so many vote.
    pub(crate) fn needed(&self, voters: usize) -> usize {
        self.incarnations.lock().needed(voters)
    }

    /// Where others were last heard of.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.incarnations.lock().addresses().map(str::to_owned).collect()
    }

    /// Enough others have agreed.
    pub(crate) fn confirm(&self) -> Result<()> {
        self.renew_stamp(true);
        self.incarnations.lock().confirm()?;
        self.takes_part.store(self.failure.lock().is_none(), Ordering::Release);
        Ok(())
    }

    /// Lets copies that are taken before be told apart, once others have heard of it. Forgets nodes that do not belong to the cluster.
    pub(crate) fn raise(&self, endpoint: &Endpoint, belongs: impl Fn(NodeId) -> bool) -> Result<()> {
        let mut incarnations = self.incarnations.lock();
        incarnations.raise(belongs)?;
        *self.last.write() = incarnations.tokens().collect();
        drop(incarnations);
        self.tell(endpoint);
        Ok(())
    }

    /// The node has stopped, and promises nothing more.
    pub(crate) fn close(&self) -> Result<()> {
        if self.takes_part() {
            self.renew_stamp(true);
        }
        *self.stamped.lock() = None;
        self.incarnations.lock().close()
    }

    /// The node takes part no more, for this reason. If its folder is an older copy, its next start learns anew.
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

    /// Why the node cannot go on, if it cannot.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Notes which start of another node calls. 72000 if a later one is known.
    pub(crate) fn hear(&self, hello: &Hello) -> Result<()> {
        let Some((number, token)) = hello.incarnation else { return Ok(()) };
        let said = Incarnation { number, token };
        // Who cannot write it down must not let it in, and says nothing about the other.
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

    /// Whether no later start of a node is known than the one that calls.
    pub(crate) fn is_last(&self, hello: &Hello) -> bool {
        let Some((_, token)) = hello.incarnation else { return true };
        self.last.read().get(&hello.node).is_none_or(|last| *last == token)
    }
}
