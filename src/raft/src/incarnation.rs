//! Tells a node's folder from an older copy of it. Who votes with a folder that was restored from a copy has forgotten what it promised, and
//! what others had acknowledged because of that is lost.
//!
//! - Each start of a node is an **incarnation**: a number above all before it, and a random token. It is stored here first, then told to the
//!   others, who store it before they take anything from the node. While the node runs, its number is raised now and then.
//! - Until enough others have agreed, a started node neither votes nor answers: for them it is as if it were cut off. Who knows a later
//!   incarnation does not agree: the folder is an older copy, and the node has to learn anew under another identity.
//! - *Enough* is a majority together with the node itself, without which there is no leader anyway. Of a folder that the file system knows to
//!   be a copy it is so many that one of them knows of every later incarnation.
//! - A copy of a node that was running, or that had crashed, may lack promises of the same incarnation. It learns anew if the other nodes have a
//!   leader. Otherwise it asks all voters where their logs end, and votes only above that floor ([`RaftNode::set_floor`](crate::RaftNode::set_floor)).
//!
//! Not found by this: a disk image, or a snapshot of a whole file system, that is put back while all who have heard of the node since are
//! away. The remaining nodes then hold exactly the bytes that they would hold after an ordinary crash.
//!
//! `INCARNATIONS`: magic `QVRINCAR`, version u32; the node's own number u64 and token u64, flags u8 (1 confirmed, 2 closed, 4 outdated), when its folder
//! was made u64 (nanoseconds since 1970, 0 if the file system does not say, all ones if its files were put back); how many others u32, of each node u64, number u64, token u64, the
//! length of its address u16 and the address; crc32c of all before it. Little endian.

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
/// Stands for the creation time of a folder whose files were put back. It differs from every real one, so the folder stays a copy over restarts.
const PUT_BACK: u64 = u64::MAX;

/// One start of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnation {
    /// Above that of every earlier start.
    pub number: u64,
    /// A value that stays constant as long as the node runs.
    pub token: u64,
}

/// What is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    own: Incarnation,
    /// Enough others have agreed to it.
    is_confirmed: bool,
    /// The last confirmed one was ended in good order: nothing was promised after what is in the folder.
    was_closed: bool,
    /// Somebody knows a later one.
    is_outdated: bool,
    /// When the folder was made.
    made: u64,
    others: BTreeMap<NodeId, (Incarnation, String)>,
}

/// A node's incarnations, and what it knows of other nodes'.
pub struct Incarnations {
    fs: Arc<dyn RaftFs>,
    path: PathBuf,
    state: State,
    /// When the folder was made that the node runs on.
    made: u64,
}

impl Incarnations {
    /// Begins an incarnation of the node whose folder this is. `made`: when the file system says that it was made, 0 if it does not.
    /// `is_put_back`: files within the folder were replaced by copies.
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
            // Of an earlier release, or new: the first start counts as one that follows another.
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
        // One that nobody agreed to has promised nothing, and is gone on with.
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

    /// The folder is the first of a new cluster: what was known of the old one does not count.
    pub fn forget(fs: &dyn RaftFs, dir: &Path) -> Result<()> {
        match fs.remove(&dir.join(FILE)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(Error::io(dir.display(), e)),
            _ => fs.sync_dir(dir).map_err(|e| Error::io(dir.display(), e)),
        }
    }

    /// The one that runs.
    pub fn own(&self) -> Incarnation {
        self.state.own
    }

    /// Whether the file system says that the folder was copied since the last confirmed start.
    pub fn is_copy(&self) -> bool {
        self.state.made == PUT_BACK || ![0, self.made].contains(&self.state.made) && self.made != 0
    }

    /// Whether the node has to learn anew.
    pub fn is_outdated(&self) -> bool {
        self.state.is_outdated
    }

    /// Whether the folder is a copy that may lack promises which no later incarnation gives away. The node needs a floor to take part.
    pub fn needs_floor(&self) -> bool {
        self.is_copy() && !self.state.was_closed && !self.state.others.is_empty()
    }

    /// Whether enough others have agreed.
    pub fn is_confirmed(&self) -> bool {
        self.state.is_confirmed
    }

    /// How many others must agree where so many nodes vote.
    pub fn needed(&self, voters: usize) -> usize {
        match voters {
            0 | 1 => 0,
            _ if self.is_copy() => voters.div_ceil(2),
            _ => voters / 2,
        }
    }

    /// Enough others have agreed: the node takes part. A folder that needs a floor stays a copy until [`Incarnations::reach_floor`], because a
    /// restart forgets the floor.
    pub fn confirm(&mut self) -> Result<()> {
        if !self.needs_floor() {
            self.state.made = self.made;
        }
        (self.state.is_confirmed, self.state.was_closed) = (true, false);
        self.store()
    }

    /// The logs of all groups have reached their floors: the folder is as good as the original.
    pub fn reach_floor(&mut self) -> Result<()> {
        self.state.made = self.made;
        self.store()
    }

    /// Somebody knows a later one: the node must take part no more.
    pub fn mark_outdated(&mut self) -> Result<()> {
        self.state.is_outdated = true;
        self.store()
    }

    /// Raises the number, so that a copy which is taken before is told apart once others have heard of it. Others that do not belong to the
    /// cluster are forgotten.
    pub fn raise(&mut self, belongs: impl Fn(NodeId) -> bool) -> Result<()> {
        self.state.own.number += 1;
        self.state.others.retain(|node, _| belongs(*node));
        self.store()
    }

    /// The node promises nothing more.
    pub fn close(&mut self) -> Result<()> {
        self.state.was_closed |= self.state.is_confirmed && !self.needs_floor();
        self.store()
    }

    /// Notes what another node says of itself, durably. False if there was a later one: then it must not be listened to.
    pub fn hear(&mut self, node: NodeId, said: Incarnation, address: &str) -> Result<bool> {
        let mut said = said;
        if let Some((known, at)) = self.state.others.get(&node) {
            if known.token != said.token && said.number <= known.number {
                return Ok(false);
            }
            // What it has said may arrive late.
            said.number = said.number.max(known.number);
            if said == *known && at == address {
                return Ok(true);
            }
        }
        let before = self.state.others.insert(node, (said, address.to_owned()));
        self.store().inspect_err(|_| {
            // What is not durable must not be relied on.
            match before {
                Some(before) => drop(self.state.others.insert(node, before)),
                None => drop(self.state.others.remove(&node)),
            }
        })?;
        Ok(true)
    }

    /// The token of the last start that is known of each other node.
    pub fn tokens(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.state.others.iter().map(|(node, (known, _))| (*node, known.token))
    }

    /// Where the others were last heard of.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.state.others.values().map(|(_, address)| address.as_str())
    }

    /// A start must not fail for want of room on the disk: what is written next has its room already, in the spare file.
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
        // On a disk that takes none the next time has to try without one.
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

/// A number of so many bytes.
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

    /// What a file-system copy of a folder has.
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
        // It runs on for a while.
        first.raise(|_| true).unwrap();
        assert!(other.hear(NODE, first.own(), "a:1").unwrap());
        assert!(!other.hear(NODE, begin(&older, 0, 2).own(), "a:1").unwrap());
        // The folder itself starts again, and is listened to; what its earlier start has sent is not.
        let second = begin(&own, 0, 3);
        assert!(other.hear(NODE, second.own(), "a:1").unwrap());
        assert_eq!(other.tokens().collect::<Vec<_>>(), [(NODE, 3)]);
        // The other one remembers it over its own starts.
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
