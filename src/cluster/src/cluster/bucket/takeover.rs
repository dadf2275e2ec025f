//! Takes over the bucket before a new leader serves, and closes the log in the bucket at shutdown.

use super::lease::Lease;
use super::store::{Ends, Header, Listing, Piece, RecoveryStore};
use super::writer::{OpenLog, Writer, is_alone};
use super::{Bucket, BucketSync, RECEIPT_FILE};
use crate::backup::now_micros;
use crate::cluster::history::Receipt;
use crate::config::Durability;
use crate::replica::ServingTerms;
use crate::threads::blocking;
use quiver_base::{Error, GroupId, LogIndex, Result, SqlState, Term};
use quiver_raft::{RaftNode, boot_time};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// How long a shutdown waits for the last piece.
const CLOSE_WAIT: Duration = Duration::from_secs(3);

/// The end of a log that continues the newest checkpoint.
pub(super) struct Head {
    /// The header of the last piece or fence.
    pub(super) last: Header,
    /// The log positions at which the last piece ends. It is empty if there is no piece yet.
    ends: Ends,
}

impl Head {
    pub(super) fn read(store: &RecoveryStore, listing: &Listing) -> Result<Option<Head>> {
        let (Some(base), Some(last)) = (listing.base(), listing.log.last()) else { return Ok(None) };
        let Piece { header, mut ends, .. } = store.read_log(*last)?;
        if let Some(piece) = listing.last_piece().filter(|piece| last.is_fence() && piece.number >= base.log)
        {
            ends = store.read_log(piece)?.ends;
        }
        Ok((header.cluster == base.cluster).then_some(Head { last: header, ends }))
    }
}

impl BucketSync {
    /// Checks the object store before this node serves in these terms. With bucket durability, it also becomes the writer of the
    /// log.
    pub(in crate::cluster) async fn take_store(self: &Arc<Self>, terms: &ServingTerms) -> Result<()> {
        let Some(bucket) = self.bucket.get() else { return self.history.begin_term(terms).await };
        bucket.checkpoints.begin_term();
        if self.replica.config.durability == Durability::Bucket {
            return Box::pin(self.take_log(bucket, terms)).await;
        }
        self.history.begin_term(terms).await?;
        // The log in the bucket ends here. A checkpoint without a log keeps a later start from treating that log as complete.
        let receipt = self.replica.config.data_dir.join(RECEIPT_FILE);
        if receipt.exists() {
            self.upload_checkpoint(bucket, None).await?;
            std::fs::remove_file(&receipt).map_err(|cause| Error::io(receipt.display(), cause))?;
        }
        Ok(())
    }

    async fn take_log(self: &Arc<Self>, bucket: &Arc<Bucket>, terms: &ServingTerms) -> Result<()> {
        if let Some(earlier) = bucket.log() {
            earlier.stop().await;
        }
        let (raft, store) = (self.replica.proposer.raft()?, bucket.store.clone());
        let (listing, head, founder) = blocking(move || {
            let listing = store.list()?;
            let (head, founder) = (Head::read(&store, &listing)?, store.unfinished_founder(&listing)?);
            Ok((listing, head, founder))
        })
        .await?;
        // Other directories may have begun the same database and written history records, but none has served.
        let is_first = founder.is_some_and(|founder| founder.cluster == self.replica.cluster_id())
            && self.replica.meta.catalog().version == 0;
        let head = head.filter(|head| head.last.cluster == self.replica.cluster_id());
        let mut receipt = Receipt::open(&self.replica.config.data_dir, RECEIPT_FILE)?;
        match &head {
            Some(head) => self.check_head(&raft, head, &receipt)?,
            None if is_first => {}
            // Nothing may be written before the history records have shown that this directory is the newest.
            None => {
                self.history.begin_term(terms).await?;
                self.history.renew_record().await?;
            }
        }
        let number = listing.log.last().map_or(0, |last| last.number) + 1;
        let token = receipt.prepare(number, head.as_ref().map_or(0, |head| head.last.token))?;
        let (header, store) = (Header { token, ..self.header(&raft)? }, bucket.store.clone());
        let known = listing.last_piece().map(|piece| piece.number);
        let (pieces, bytes) = listing.unpruned();
        let (fence, later, has_only_fences) = blocking(move || {
            let (fence, listing) = store.fence(&listing, &header)?;
            let later = listing.last_piece().filter(|piece| Some(piece.number) != known);
            Ok((fence, later.map(|piece| store.read_log(piece)).transpose()?, listing.has_only_fences()))
        })
        .await?;
        if is_first && !has_only_fences {
            return Err(self.rebuild_at_next_start());
        }
        let fenced_at = Instant::now();
        let head = head.map(|head| later.map_or(head, |it| Head { last: it.header, ends: it.ends }));
        if let Some(head) = &head {
            self.check_head(&raft, head, &receipt)?;
        }
        let proves_history = is_first || head.as_ref().is_some_and(|head| head.last.is_alone);
        let log = Arc::new(OpenLog::new(fence, proves_history, boot_time));
        *bucket.log.write() = Some(log.clone());
        if is_first || head.is_some() {
            self.history.begin_term(terms).await?;
        }
        let has_lease = head.as_ref().is_some_and(|head| head.last.is_alone && !head.last.is_closed);
        let ends = match head.map(|head| head.ends).filter(|ends| reaches(&raft, ends)) {
            Some(ends) => {
                // Without the earlier counts, a server that restarts often would never prune the log.
                log.unpruned.0.store(pieces, Ordering::Relaxed);
                log.unpruned.1.store(bytes, Ordering::Relaxed);
                ends
            }
            None => self.upload_checkpoint(bucket, Some(fence)).await?,
        };
        log.end.lock().1 = ends;
        let terms = self.replica.groups().zip(terms.iter().copied()).collect();
        Writer { bucket: bucket.clone(), log, raft, header, terms }.start().await?;
        if has_lease {
            tokio::time::sleep_until(fenced_at + Lease::wait()).await;
        }
        Ok(())
    }

    /// Fails unless the log in the bucket is a part of this node's log.
    fn check_head(&self, raft: &RaftNode, head: &Head, receipt: &Receipt) -> Result<()> {
        if !head.last.is_alone && head.last.term > self.replica.meta.leader_term()? {
            let message = "a leader of a later term has written the log in the object store";
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        let is_own = !head.last.is_alone || receipt.has(head.last.token);
        if is_own && head.ends.iter().all(|(group, end)| has_entry(raft, *group, *end)) {
            return Ok(());
        }
        if is_own && head.last.is_alone && self.replica.config.can_start_from_bucket() {
            // This is an older copy of the writer's directory.
            return Err(self.rebuild_at_next_start());
        }
        Err(self.lacks_commits(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE).with_hint(
            "Another server may be using the store. If none is, run \"quiver recover --from-bucket\" with an \
             empty data directory.",
        ))
    }

    /// Removes the receipt, without which a start rebuilds the directory, and returns the error that makes the server start
    /// again.
    fn rebuild_at_next_start(&self) -> Error {
        let receipt = self.replica.config.data_dir.join(RECEIPT_FILE);
        match std::fs::remove_file(&receipt) {
            Ok(()) => self.lacks_commits(SqlState::SNAPSHOT_TOO_OLD),
            Err(cause) => Error::io(receipt.display(), cause),
        }
    }

    fn lacks_commits(&self, state: SqlState) -> Error {
        let dir = self.replica.config.data_dir.display();
        Error::new(state, format!("data directory \"{dir}\" lacks commits that are in its object store"))
    }

    /// The header for an object that this node writes now.
    pub(super) fn header(&self, raft: &RaftNode) -> Result<Header> {
        Ok(Header {
            cluster: self.replica.cluster_id(),
            node: raft.node(),
            replica: raft.status(GroupId::META).map(|status| status.replica).unwrap_or_default(),
            term: self.replica.meta.leader_term()?,
            token: 0,
            at: now_micros(),
            is_alone: is_alone(raft),
            is_closed: false,
        })
    }

    /// Runs the last steps of a shutdown that need the log, and closes the log in the bucket. If the bucket does not respond,
    /// Raft is stopped, so that nothing waits for it. Returns whether Raft still runs.
    pub(in crate::cluster) async fn close_after(&self, steps: impl Future<Output = ()>) -> bool {
        let Some((bucket, log)) = self.bucket.get().zip(self.bucket.log()) else {
            steps.await;
            return true;
        };
        let mut steps = Box::pin(steps);
        let is_done = tokio::select! {
            () = &mut steps => true,
            () = log.stall() => false,
        };
        if is_done && tokio::time::timeout(CLOSE_WAIT, log.stop()).await.is_ok() {
            return bucket.failure().is_none();
        }
        bucket.store.close();
        log.stop().await;
        if let Ok(raft) = self.replica.proposer.raft() {
            let _stopped = tokio::task::spawn_blocking(move || raft.stop()).await;
        }
        if !is_done {
            steps.await;
        }
        false
    }
}

/// Whether this node has committed an entry. An entry that has been truncated from the log is older than the node's checkpoint.
fn has_entry(raft: &RaftNode, group: GroupId, (index, term): (LogIndex, Term)) -> bool {
    let is_committed = raft.status(group).is_some_and(|status| status.commit >= index);
    let found = raft.read_log(group, LogIndex(index.0.saturating_sub(1)), index, 1).ok().flatten();
    is_committed && (term.0 == 0 || found.is_none_or(|entries| entries.iter().all(|it| it.term == term)))
}

/// Whether the log of this node has all entries after those in the bucket.
fn reaches(raft: &RaftNode, ends: &Ends) -> bool {
    let has_next =
        |group, index: LogIndex| raft.status(group).is_some_and(|it| it.first_index.0 <= index.0 + 1);
    !ends.is_empty() && ends.iter().all(|(group, (index, _))| has_next(*group, *index))
}
