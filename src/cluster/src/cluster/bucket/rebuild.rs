//! Fills a data directory from the newest checkpoint in the bucket and the log after it. No segment is downloaded.

use super::RECEIPT_FILE;
use super::lease::Lease;
use super::store::{CheckpointName, Ends, Header, Listing, LogObject, RecoveryStore, encode_piece};
use super::takeover::Head;
use crate::ClusterConfig;
use crate::backup::{Records, now_micros};
use crate::cluster::history::Receipt;
use crate::cluster::open::FIRST_REPLICA;
use crate::cluster::ownership;
use crate::config::Durability;
use crate::data::{DataGroup, DataMachine};
use crate::data_directory::{DataDirectory, Joined, new_node};
use crate::meta::{MetaGroup, MetaMachine};
use crate::oracle::Oracle;
use crate::threads::blocking;
use quiver_base::{Error, GroupId, Result, SqlState, Term, redact_url};
use quiver_raft::{
    DiskFs, FileCheckpoints, Peer, RaftConfig, RaftFs, ReplayedGroup, StateMachine, write_node,
};
use quiver_rpc::Endpoint;
use quiver_storage::objects::ObjectsOptions;
use quiver_storage::{Objects, StorageEnv};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Limits on the number and the bytes of the pieces that are read concurrently.
const PIECES_AT_ONCE: usize = 64;
const PIECE_BYTES_AT_ONCE: u64 = 64 << 20;
/// How often a read is attempted, each time with a new listing, if a checkpoint of the fenced server replaces the objects.
const TRIES: usize = 3;

impl ClusterConfig {
    /// Whether this server takes its state from the bucket. A node whose `--join` names other nodes takes it from them.
    pub(super) fn can_start_from_bucket(&self) -> bool {
        let names_others =
            self.nodes.as_ref().is_some_and(|it| it.join.iter().any(|to| *to != it.rpc.address));
        self.durability == Durability::Bucket && !names_others
    }
}

/// Rebuilds the data directory of a single server with bucket durability, if it is empty or another server has written the log
/// since.
pub(in crate::cluster) async fn start_from_bucket(config: &ClusterConfig) -> Result<()> {
    if !config.can_start_from_bucket() {
        return Ok(());
    }
    // A server that cannot open its port must not fence the one that runs.
    if let Some(nodes) = &config.nodes {
        Endpoint::bind(&nodes.rpc, new_node()).await?;
    }
    let config = config.clone();
    blocking(move || {
        let mut source = Source::open(config)?;
        let (listing, head) = source.read_head()?;
        let directory = &source.directory;
        match head.filter(|head| head.is_alone) {
            Some(head) if directory.groups == 0 => source.rebuild(listing, Some(head)).map(drop),
            Some(head) if (directory.cluster(), directory.node) == (head.cluster, head.node) => {
                match Receipt::open(&source.config.data_dir, RECEIPT_FILE)?.has(head.token) {
                    true => Ok(()),
                    false => source.rebuild(listing, Some(head)).map(drop),
                }
            }
            None if directory.groups == 0 && !listing.checkpoints.is_empty() => Err(needs_recovery(head)),
            None if directory.groups == 0 && directory.joined.is_none() => source.found(),
            _ => Ok(()),
        }
    })
    .await
}

/// Fills an empty data directory from its object store. Returns the time of that state, in microseconds since 1970.
/// [`recover_as_single_node`](crate::recover_as_single_node) must follow.
pub async fn fill_from_bucket(config: ClusterConfig) -> Result<u64> {
    blocking(move || {
        let mut source = Source::open(config)?;
        if source.directory.groups > 0 {
            let message = format!("data directory \"{}\" is not empty", source.config.data_dir.display());
            let hint = "--from-bucket fills a new data directory. Set --data-dir to an empty directory.";
            return Err(Error::new(SqlState::OBJECT_IN_USE, message).with_hint(hint));
        }
        let (listing, head) = source.read_head()?;
        source.rebuild(listing, head)
    })
    .await
}

/// A locked data directory and its bucket.
struct Source {
    config: ClusterConfig,
    directory: DataDirectory,
    objects: Arc<Objects>,
    store: RecoveryStore,
}

impl Source {
    fn open(config: ClusterConfig) -> Result<Source> {
        let Some(url) = &config.object_store else {
            return Err(Error::new(SqlState::CONFIG_FILE_ERROR, "object-store must be set")
                .with_hint("Pass the URL of the database's bucket with --object-store."));
        };
        let directory = DataDirectory::open(&config.data_dir)?;
        let options = ObjectsOptions {
            cache_bytes_max: config.cache_bytes_max,
            ..ObjectsOptions::new(directory.cache())
        };
        let objects = Objects::open_to_append(url, options)?;
        let store = RecoveryStore::open(&objects, &config.data_dir, None)?;
        Ok(Source { config, directory, objects, store })
    }

    /// Lists the bucket, and reads the header of the last object in its log.
    fn read_head(&self) -> Result<(Listing, Option<Header>)> {
        self.with_listing(self.store.list()?, |listing| Head::read(&self.store, listing))
            .map(|(listing, head)| (listing, head.map(|head| head.last)))
    }

    /// Calls `read` with a listing, and retries with a new listing if objects are missing. A checkpoint of the last writer may
    /// delete them meanwhile, or between two pages of the listing.
    fn with_listing<T>(
        &self,
        mut listing: Listing,
        read: impl Fn(&Listing) -> Result<T>,
    ) -> Result<(Listing, T)> {
        for _ in 1..TRIES {
            match read(&listing) {
                Err(error)
                    if matches!(error.state(), SqlState::UNDEFINED_FILE | SqlState::DATA_CORRUPTED) =>
                {
                    listing = self.store.list()?;
                }
                result => return result.map(|value| (listing, value)),
            }
        }
        read(&listing).map(|value| (listing, value))
    }

    /// Prepares the start of a new database. The directory takes the identity of the first server that has tried this, because
    /// that one may have marked the store and then lost its directory before its first checkpoint.
    fn found(&mut self) -> Result<()> {
        let url = redact_url(self.config.object_store.as_deref().unwrap_or_default());
        let (owner, node) = (ownership::read_owner(&self.objects, &url)?, self.directory.node);
        if owner == 0 {
            // The receipt makes a later start in the default mode upload a checkpoint, so that the store is not mistaken for an
            // unused one.
            let token = Receipt::open(&self.config.data_dir, RECEIPT_FILE)?.prepare(1, 0)?;
            self.store.found(&Header {
                cluster: node.0,
                node,
                replica: FIRST_REPLICA,
                term: Term(0),
                token,
                at: now_micros(),
                is_alone: true,
                is_closed: false,
            })?;
        }
        match self.store.unfinished_founder(&self.store.list()?)? {
            Some(founder)
                if [0, founder.cluster].contains(&owner) && self.objects.list("shards")?.is_empty() =>
            {
                self.directory.set_node(founder.node)
            }
            _ => Ok(()),
        }
    }

    /// Fences the writer that has this header, and writes the data directory. Returns the time of the restored state.
    fn rebuild(&mut self, mut listing: Listing, writer: Option<Header>) -> Result<u64> {
        let mut fence = None;
        if let Some(writer) = writer {
            let number = listing.log.last().map_or(0, |last| last.number) + 1;
            let token = Receipt::open(&self.config.data_dir, RECEIPT_FILE)?.prepare(number, 0)?;
            // `is_alone` tells the leader of a cluster that this is not a late fence from one of its own nodes.
            let header = Header { token, is_alone: true, is_closed: false, ..writer };
            // Only the closing piece has the receipt's token. With that token, the fence would vouch for the old content of the
            // directory, which stays in place until the bucket has been read.
            let (own_number, later) = self.store.fence(&listing, &Header { token: !token, ..header })?;
            // Another server may have started between the first listing and the fence.
            let is_closed =
                writer.is_closed && later.last_piece().is_some_and(|last| last.number + 1 == number);
            let lease = if is_closed { Duration::ZERO } else { Lease::wait() };
            (fence, listing) = (Some((own_number, header, Instant::now() + lease)), later);
        }
        let (_, (last, mut groups)) = self.with_listing(listing, |listing| self.replay(listing))?;
        let ends: Ends = groups.iter().map(|(id, group)| (*id, (group.index(), Term(0)))).collect();
        let own = writer.unwrap_or(last);
        self.directory.begin_anew(own.node, Joined { cluster: own.cluster, replica: own.replica })?;
        groups.values_mut().for_each(|group| group.keep_only(Peer { replica: own.replica, node: own.node }));
        let (fs, count): (Arc<dyn RaftFs>, _) = (Arc::new(DiskFs), groups.len() as u64);
        let checkpoints = FileCheckpoints::open(self.directory.checkpoints(), fs.clone())?;
        let raft = RaftConfig::new(own.node, self.directory.raft());
        write_node(&raft, &fs, &checkpoints, own.replica, groups.into_values().collect())?;
        if let Some((number, header, lease_end)) = fence {
            std::thread::sleep(lease_end.saturating_duration_since(Instant::now()));
            // This piece tells the start that follows where the log ends, and that no lease is left.
            let piece =
                encode_piece(&Header { is_closed: true, at: last.at, ..header }, &ends, &Records::new());
            if !self.store.create(number + 1, &piece)? {
                return Err(Error::new(
                    SqlState::OBJECT_IN_USE,
                    "another server is taking over the object store",
                ));
            }
        }
        self.directory.set_groups(count)?;
        Ok(last.at)
    }

    /// Returns the state of each group, with the header of the last object that went into it.
    fn replay(&self, listing: &Listing) -> Result<(Header, BTreeMap<GroupId, ReplayedGroup>)> {
        let base = listing.checkpoints.last().ok_or_else(|| self.no_checkpoint())?;
        let (mut last, states) = self.store.read_checkpoint(base)?;
        let env =
            StorageEnv::new(self.objects.clone(), self.config.memory.clone(), self.config.storage.clone());
        let oracle = Arc::new(Oracle::default());
        let (meta, mut data, mut groups) = (MetaGroup::new(oracle.clone()), Vec::new(), BTreeMap::new());
        for (id, state) in states {
            let machine: Box<dyn StateMachine> = match id {
                GroupId::META => MetaMachine::new(meta.clone()),
                _ => DataMachine::new(data.push_mut(DataGroup::new(id, env.clone(), oracle.clone())).clone()),
            };
            groups.insert(id, ReplayedGroup::open(id, state, machine)?);
        }
        for batch in batches(listing, base)? {
            let pieces: Vec<_> = std::thread::scope(|scope| {
                let store = &self.store;
                let threads: Vec<_> =
                    batch.iter().map(|it| scope.spawn(move || store.read_log(*it))).collect();
                let panicked = |_| Err(Error::internal("a thread that reads the log panicked"));
                threads.into_iter().map(|thread| thread.join().unwrap_or_else(panicked)).collect()
            });
            for piece in pieces {
                let piece = piece?;
                for (id, _, entries) in piece.entries.into_iter().flat_map(|it| it.groups) {
                    let group =
                        groups.get_mut(&id).ok_or_else(|| Error::corrupt(format!("unknown group {id}")))?;
                    entries.iter().try_for_each(|(_, entry)| group.apply(entry))?;
                }
                last = piece.header;
            }
        }
        meta.check()?;
        data.iter().try_for_each(|group| group.check())?;
        Ok((last, groups))
    }

    fn no_checkpoint(&self) -> Error {
        let url = redact_url(self.config.object_store.as_deref().unwrap_or_default());
        Error::new(SqlState::UNDEFINED_OBJECT, format!("object store \"{url}\" has no checkpoint"))
            .with_hint("Check the URL, or restore a backup with \"quiver restore\".")
    }
}

/// The pieces after a checkpoint, in the batches in which they are read. Fails if a number is missing among them.
pub(super) fn batches(listing: &Listing, base: &CheckpointName) -> Result<Vec<Vec<LogObject>>> {
    let (mut batches, mut bytes) = (Vec::<Vec<LogObject>>::new(), 0);
    let end = listing.last_piece().filter(|_| base.log > 0).map_or(0, |piece| piece.number);
    let later = listing.log.iter().filter(|it| it.number > base.log && it.number <= end);
    for (number, object) in (base.log + 1..).zip(later) {
        if object.number != number {
            return Err(Error::corrupt(format!("object \"recovery/log/{number:020}\" is missing")));
        }
        match batches.last_mut() {
            _ if object.is_fence() => continue,
            Some(batch) if batch.len() < PIECES_AT_ONCE && bytes < PIECE_BYTES_AT_ONCE => batch.push(*object),
            _ => {
                batches.push(vec![*object]);
                bytes = 0;
            }
        }
        bytes += object.bytes;
    }
    Ok(batches)
}

/// The error for an empty directory whose bucket has a database that a start may not take over by itself.
fn needs_recovery(head: Option<Header>) -> Error {
    let (message, hint) = match head {
        Some(_) => (
            "the object store belongs to a cluster of several nodes",
            "Start this node with --join. If all voters are lost, run \"quiver recover --from-bucket\", and start \
             the streaming nodes again with empty data directories.",
        ),
        None => (
            "the object store has a checkpoint, but not the commits after it",
            "The last server did not use --durability bucket. Start on its data directory, or run \"quiver \
             recover --from-bucket\" to continue from the checkpoint.",
        ),
    };
    Error::new(SqlState::OBJECT_IN_USE, message).with_hint(hint)
}
