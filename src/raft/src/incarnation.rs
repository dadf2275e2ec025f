//! Detects that a node's directory is an older copy. A node that votes with a restored directory has forgotten its promises
//! (votes and acknowledged entries), so commits that were acknowledged on the strength of those promises could be lost.
//!
//! - Each start of a node is an **incarnation**: a number greater than all earlier ones, and a random token. The node stores it
//!   first and then announces it to the other nodes, which store it before they accept anything from the node. While the node
//!   runs, it raises its number from time to time.
//! - Until enough other nodes have confirmed the incarnation, the node neither votes nor responds, as if it were partitioned.
//!   A node that knows of a later incarnation refuses to confirm: the directory is an older copy, and the node has to rejoin
//!   as a learner under a new identity.
//! - *Enough* normally means a majority that includes the node itself, without which there is no leader anyway. If the file
//!   system shows that the directory is a copy, it means enough nodes that one of them must know of any later incarnation.
//! - A copy of a node that was running, or that had crashed, may lack promises of the same incarnation. It rejoins as a learner
//!   if the other nodes have a leader. Otherwise it asks all voters where their logs end, and votes only above that floor
//!   ([`RaftNode::set_floor`](crate::RaftNode::set_floor)).
//!
//! One case is not detected: a disk image, or a snapshot of a whole file system, that is restored while all nodes that have
//! heard from the node since are down. The remaining nodes then hold exactly the bytes they would hold after an ordinary crash.
//!
//! The file `INCARNATIONS` is little endian and contains, in order:
//! - the magic `QVRINCAR` and the version u32;
//! - the node's own number u64 and token u64, and flags u8 (1 confirmed, 2 closed, 4 outdated);
//! - the directory's creation time u64 (nanoseconds since 1970, 0 if unknown, all ones if its files were restored);
//! - the number of other nodes u32, and for each one: node u64, number u64, token u64, address length u16 and the address;
//! - the crc32c of all preceding bytes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quiver_base::{Error, NodeId, Result, SqlState};

use crate::fs::{RaftFs, read_all};

const FILE: &str = "INCARNATIONS";
const SPARE: &str = "spare";
const MAGIC: &[u8; 8] = b"QVRINCAR";
const VERSION: u32 = 1;
/// Stands for the creation time of a directory whose files were restored. It differs from every real time, so the directory
/// still counts as a copy after a restart.
const PUT_BACK: u64 = u64::MAX;

/// One start of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnation {
    /// A number that is greater than that of every earlier start.
    pub number: u64,
    /// A value that stays constant as long as the node runs.
    pub token: u64,
}

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    own: Incarnation,
    /// Enough other nodes have confirmed the current incarnation.
    is_confirmed: bool,
    /// The last confirmed incarnation shut down cleanly, so the directory contains every promise that it made.
    was_closed: bool,
    /// Another node knows of a later incarnation.
    is_outdated: bool,
    /// The recorded creation time of the directory.
    made: u64,
    others: BTreeMap<NodeId, (Incarnation, String)>,
}

/// A node's incarnations, and what it knows of other nodes'.
pub struct Incarnations {
    fs: Arc<dyn RaftFs>,
    path: PathBuf,
    state: State,
    /// The creation time of the directory that the node is running on now.
    made: u64,
}

impl Incarnations {
    /// Begins an incarnation of the node that owns `dir`. `made` is the directory's creation time according to the file system,
    /// or 0 if unknown. `is_put_back` means that files within the directory were replaced by copies.
    pub fn begin(
        fs: Arc<dyn RaftFs>,
        dir: &Path,
        made: u64,
        is_put_back: bool,
        token: u64,
    ) -> Result<Incarnations> {
        fs.create_dir(dir).map_err(|e| Error::io(dir.display(), e))?;
        let path = dir.join(FILE);
        let state = match fs.open(&path, false).and_then(|file| read_all(file.as_ref())) {
            Ok(bytes) => decode(&bytes, &path)?,
            // The directory is new or from an earlier release. Treat this start as if it followed a confirmed one.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                State { is_confirmed: true, made, ..State::default() }
            }
            Err(e) => return Err(Error::io(path.display(), e)),
        };
        let mut begun = Incarnations { fs, path, state, made };
        let found = begun.state.clone();
        if is_put_back {
            begun.state.made = PUT_BACK;
        }
        // An unconfirmed incarnation has promised nothing, so it is continued rather than replaced.
        if begun.state.is_confirmed {
            begun.state.own = Incarnation { number: begun.state.own.number + 1, token };
            begun.state.is_confirmed = false;
        } else if begun.is_copy() {
            // The original may have gone on with the same incarnation, so its number proves nothing.
            begun.state.was_closed = false;
        }
        if begun.state != found {
            begun.store()?;
        }
        Ok(begun)
    }

    /// Removes the file when the directory starts a new cluster, because the incarnations of the old cluster no longer matter.
    pub fn forget(fs: &dyn RaftFs, dir: &Path) -> Result<()> {
        match fs.remove(&dir.join(FILE)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(Error::io(dir.display(), e)),
            _ => fs.sync_dir(dir).map_err(|e| Error::io(dir.display(), e)),
        }
    }

    /// The node's current incarnation.
    pub fn own(&self) -> Incarnation {
        self.state.own
    }

    /// Whether the file system shows that the directory was copied since the last confirmed start.
    pub fn is_copy(&self) -> bool {
        self.state.made == PUT_BACK || ![0, self.made].contains(&self.state.made) && self.made != 0
    }

    /// Whether the directory is outdated, so that the node has to rejoin as a learner.
    pub fn is_outdated(&self) -> bool {
        self.state.is_outdated
    }

    /// Whether the directory is a copy that may lack promises even though no node knows of a later incarnation. The node then
    /// needs a floor to take part.
    pub fn needs_floor(&self) -> bool {
        self.is_copy() && !self.state.was_closed && !self.state.others.is_empty()
    }

    /// Whether enough other nodes have confirmed the current incarnation.
    pub fn is_confirmed(&self) -> bool {
        self.state.is_confirmed
    }

    /// How many other nodes must confirm the incarnation in a cluster with this many voters.
    pub fn needed(&self, voters: usize) -> usize {
        match voters {
            0 | 1 => 0,
            _ if self.is_copy() => voters.div_ceil(2),
            _ => voters / 2,
        }
    }

    /// Records that enough other nodes have confirmed the incarnation, so the node may take part. A directory that needs a floor
    /// still counts as a copy until [`Incarnations::reach_floor`], because a restart forgets the floor.
    pub fn confirm(&mut self) -> Result<()> {
        if !self.needs_floor() {
            self.state.made = self.made;
        }
        (self.state.is_confirmed, self.state.was_closed) = (true, false);
        self.store()
    }

    /// Records that the logs of all groups have reached their floors, so the directory is as good as the original.
    pub fn reach_floor(&mut self) -> Result<()> {
        self.state.made = self.made;
        self.store()
    }

    /// Records that another node knows of a later incarnation, so this node must no longer take part.
    pub fn mark_outdated(&mut self) -> Result<()> {
        self.state.is_outdated = true;
        self.store()
    }

    /// Raises the number, so that a copy taken earlier is detected once other nodes have heard the new number. Also forgets
    /// nodes that no longer belong to the cluster.
    pub fn raise(&mut self, belongs: impl Fn(NodeId) -> bool) -> Result<()> {
        self.state.own.number += 1;
        self.state.others.retain(|node, _| belongs(*node));
        self.store()
    }

    /// Records a clean shutdown. The node must make no promises after this call.
    pub fn close(&mut self) -> Result<()> {
        self.state.was_closed |= self.state.is_confirmed && !self.needs_floor();
        self.store()
    }

    /// Durably records the incarnation that another node announces. Returns false if a later one is known; the node's messages
    /// must then be ignored.
    pub fn hear(&mut self, node: NodeId, said: Incarnation, address: &str) -> Result<bool> {
        let mut said = said;
        if let Some((known, at)) = self.state.others.get(&node) {
            if known.token != said.token && said.number <= known.number {
                return Ok(false);
            }
            // Announcements of the same start may arrive out of order.
            said.number = said.number.max(known.number);
            if said == *known && at == address {
                return Ok(true);
            }
        }
        let before = self.state.others.insert(node, (said, address.to_owned()));
        self.store().inspect_err(|_| {
            // An incarnation that is not durable must not be relied on.
            match before {
                Some(before) => drop(self.state.others.insert(node, before)),
                None => drop(self.state.others.remove(&node)),
            }
        })?;
        Ok(true)
    }

    /// The token of the last known start of each other node.
    pub fn tokens(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.state.others.iter().map(|(node, (known, _))| (*node, known.token))
    }

    /// The last known addresses of the other nodes.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.state.others.values().map(|(_, address)| address.as_str())
    }

    /// Writes the file atomically. A start must not fail on a full disk, so a spare file preallocates space for the next write.
    fn store(&self) -> Result<()> {
        let bytes = encode(&self.state);
        let (fs, spare) = (self.fs.as_ref(), self.path.with_extension(SPARE));
        let write = || -> io::Result<()> {
            let file = fs.create(&spare)?;
            file.write_at(0, &bytes)?;
            file.set_len(bytes.len() as u64)?;
            file.sync()?;
            fs.rename(&spare, &self.path)?;
            fs.sync_dir(self.path.parent().unwrap_or(&self.path))
        };
        write().map_err(|e| Error::io(self.path.display(), e))?;
        // If the disk has no space for a new spare file, the next write has to try without one.
        let _none = fs.create(&spare).and_then(|file| file.write_at(0, &bytes));
        Ok(())
    }
}

fn encode(state: &State) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&state.own.number.to_le_bytes());
    bytes.extend_from_slice(&state.own.token.to_le_bytes());
    let flags = [state.is_confirmed, state.was_closed, state.is_outdated];
    bytes.push(flags.iter().rev().fold(0, |bits, flag| bits << 1 | u8::from(*flag)));
    bytes.extend_from_slice(&state.made.to_le_bytes());
    bytes.extend_from_slice(&(state.others.len() as u32).to_le_bytes());
    for (node, (incarnation, address)) in &state.others {
        for number in [node.0, incarnation.number, incarnation.token] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        let address = &address.as_bytes()[..address.len().min(u16::MAX.into())];
        bytes.extend_from_slice(&(address.len() as u16).to_le_bytes());
        bytes.extend_from_slice(address);
    }
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8], path: &Path) -> Result<State> {
    let damaged = || Error::corrupt(format!("{} is not a valid node incarnation file", path.display()));
    let mut rest = bytes.strip_prefix(MAGIC).ok_or_else(damaged)?;
    let version = take(&mut rest, 4).ok_or_else(damaged)?;
    if version > VERSION.into() {
        let message = format!(
            "{} has version {version}, but this binary reads only up to version {VERSION}",
            path.display()
        );
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Run the version of Quiver that wrote it, or a newer one."));
    }
    let (body, crc) = bytes.split_at(bytes.len() - 4);
    if crc32c::crc32c(body).to_le_bytes() != crc {
        return Err(damaged());
    }
    read(&mut rest).ok_or_else(damaged)
}

fn read(rest: &mut &[u8]) -> Option<State> {
    let own = Incarnation { number: take(rest, 8)?, token: take(rest, 8)? };
    let flags = take(rest, 1)?;
    let (made, count) = (take(rest, 8)?, take(rest, 4)?);
    let mut others = BTreeMap::new();
    for _ in 0..count {
        let node = NodeId(take(rest, 8)?);
        let incarnation = Incarnation { number: take(rest, 8)?, token: take(rest, 8)? };
        let length = take(rest, 2)? as usize;
        let (address, after) = rest.split_at_checked(length)?;
        *rest = after;
        others.insert(node, (incarnation, String::from_utf8(address.to_vec()).ok()?));
    }
    let is = |bit: u64| flags & bit != 0;
    Some(State { own, is_confirmed: is(1), was_closed: is(2), is_outdated: is(4), made, others })
}

/// Reads a little-endian integer of `count` bytes.
fn take(rest: &mut &[u8], count: usize) -> Option<u64> {
    let (bytes, after) = rest.split_at_checked(count)?;
    *rest = after;
    Some(bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use crate::DiskFs;

    const NODE: NodeId = NodeId(2);

    fn begin(dir: &Path, made: u64, token: u64) -> Incarnations {
        Incarnations::begin(Arc::new(DiskFs), dir, made, false, token).unwrap()
    }

    /// Copies the incarnation file, as a file-system copy of the directory would.
    fn copy(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        std::fs::copy(from.join(FILE), to.join(FILE)).unwrap();
    }

    #[test]
    fn an_older_copy_is_not_listened_to() {
        let dir = tempfile::tempdir().unwrap();
        let (own, older, other) =
            (dir.path().join("own"), dir.path().join("older"), dir.path().join("other"));
        let mut other = begin(&other, 0, 9);
        let mut first = begin(&own, 0, 1);
        assert_eq!(first.needed(3), 1);
        assert!(other.hear(NODE, first.own(), "a:1").unwrap());
        first.confirm().unwrap();
        copy(&own, &older);
        // The node keeps running for a while.
        first.raise(|_| true).unwrap();
        assert!(other.hear(NODE, first.own(), "a:1").unwrap());
        assert!(!other.hear(NODE, begin(&older, 0, 2).own(), "a:1").unwrap());
        // The original directory starts again and is accepted.
        let second = begin(&own, 0, 3);
        assert!(other.hear(NODE, second.own(), "a:1").unwrap());
        assert_eq!(other.tokens().collect::<Vec<_>>(), [(NODE, 3)]);
        // The other node remembers the incarnation across its own restarts.
        let mut other = begin(&dir.path().join("other"), 0, 10);
        assert!(!other.hear(NODE, begin(&older, 0, 2).own(), "a:1").unwrap());
        assert_eq!(other.addresses().collect::<Vec<_>>(), ["a:1"]);
    }

    #[test]
    fn a_start_that_nobody_agreed_to_is_gone_on_with() {
        let dir = tempfile::tempdir().unwrap();
        let first = begin(dir.path(), 0, 1).own();
        assert_eq!(begin(dir.path(), 0, 2).own(), first);
        begin(dir.path(), 0, 2).confirm().unwrap();
        assert_eq!(begin(dir.path(), 0, 3).own(), Incarnation { number: first.number + 1, token: 3 });
    }

    #[test]
    fn a_copy_needs_more_others_and_a_good_end() {
        let dir = tempfile::tempdir().unwrap();
        let (own, other) = (dir.path().join("own"), dir.path().join("other"));
        let mut node = begin(&own, 77, 1);
        node.hear(NodeId(3), Incarnation { number: 1, token: 1 }, "").unwrap();
        node.confirm().unwrap();
        copy(&own, &other);
        assert!(begin(&other, 78, 2).needs_floor(), "it was running");
        node.close().unwrap();
        copy(&own, &other);
        let mut copied = begin(&other, 78, 2);
        assert!(copied.is_copy() && !copied.needs_floor());
        assert_eq!([1, 2, 3, 5].map(|voters| copied.needed(voters)), [0, 1, 2, 3]);
        assert_eq!([1, 2, 3, 5].map(|voters| begin(&own, 77, 3).needed(voters)), [0, 1, 1, 2]);
        copied.confirm().unwrap();
        assert!(!begin(&other, 78, 4).is_copy());
    }

    #[test]
    fn files_that_were_put_back_need_a_floor_until_the_log_has_reached_it() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = begin(dir.path(), 77, 1);
        node.hear(NODE, Incarnation { number: 1, token: 1 }, "").unwrap();
        node.confirm().unwrap();
        let mut node = Incarnations::begin(Arc::new(DiskFs), dir.path(), 77, true, 2).unwrap();
        node.confirm().unwrap();
        node.close().unwrap();
        let mut node = begin(dir.path(), 77, 3);
        assert!(node.needs_floor());
        node.confirm().unwrap();
        node.reach_floor().unwrap();
        assert!(!begin(dir.path(), 77, 4).is_copy());
    }

    #[test]
    fn a_copy_of_a_start_that_was_still_waiting_needs_a_floor() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = begin(dir.path(), 77, 1);
        node.hear(NODE, Incarnation { number: 1, token: 1 }, "").unwrap();
        node.confirm().unwrap();
        node.close().unwrap();
        assert!(!begin(dir.path(), 77, 2).needs_floor());
        assert!(begin(dir.path(), 78, 3).needs_floor());
    }

    #[test]
    fn damage_and_a_newer_version_are_told() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = begin(dir.path(), 5, 1);
        node.hear(NODE, Incarnation { number: 7, token: 8 }, "host:1").unwrap();
        assert_eq!(decode(&encode(&node.state), dir.path()).unwrap(), node.state);
        let path = dir.path().join(FILE);
        let bytes = std::fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(decode(&changed, &path).is_err(), "byte {at}");
            assert!(decode(&bytes[..at], &path).is_err(), "cut at {at}");
        }
    }
}
