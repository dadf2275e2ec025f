//! Uploads the committed entries of all groups as pieces, with one request in flight, and lets Raft apply them afterwards.

use super::lease::Lease;
use super::store::{Ends, Header, RecoveryStore, encode_piece};
use super::{Bucket, STALL};
use crate::backup::{Records, now_micros};
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, LogIndex, Result, SqlState, Term};
use quiver_raft::{ApplyLimit, RaftNode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The bytes of one group's entries in a piece. A single entry may be larger.
const PIECE_BYTES: usize = 8 << 20;
/// The time between checks whether the term has ended, and between attempts after a failure.
const ROUND: Duration = Duration::from_millis(200);
/// The next piece waits for the sessions that the last piece has released, for at most that request's duration divided by this.
const LINGER_PART: u32 = 8;

/// The log in the bucket, while one leader writes it.
#[derive(Debug)]
pub(super) struct OpenLog {
    /// The number of the last object that this writer has created, and the entries up to which the log reaches with it.
    pub(super) end: Mutex<(u64, Ends)>,
    /// The number and the bytes of the pieces since the last checkpoint.
    pub(super) unpruned: (AtomicU64, AtomicU64),
    pub(super) lease: Lease,
    /// The clock that times the lease.
    pub(super) clock: fn() -> Duration,
    /// Whether the log has shown that this data directory has the newest history of a single server.
    pub(super) proves_history: bool,
    /// When the first attempt to write the current piece began.
    writing_since: Mutex<Option<Instant>>,
    is_stopping: AtomicBool,
    thread: OnceLock<Thread>,
    /// Resolves when the thread has ended.
    ended: Mutex<Option<oneshot::Receiver<()>>>,
}

impl OpenLog {
    pub(super) fn new(fence: u64, proves_history: bool, clock: fn() -> Duration) -> OpenLog {
        OpenLog {
            end: Mutex::new((fence, Ends::new())),
            unpruned: Default::default(),
            lease: Lease::default(),
            clock,
            proves_history,
            writing_since: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            thread: OnceLock::new(),
            ended: Mutex::default(),
        }
    }

    /// Creates the next piece, which reaches up to `ends`. Returns false if another writer has its number. Blocks.
    pub(super) fn append(&self, store: &RecoveryStore, bytes: &[u8], ends: &Ends) -> Result<bool> {
        let (number, asked) = (self.end.lock().0 + 1, (self.clock)());
        if !store.create(number, bytes)? {
            return Ok(false);
        }
        // An earlier attempt may have created the piece, and a fence may have followed it since.
        if self.waited() < Lease::TIME / 2 {
            self.lease.extend(asked.saturating_sub(self.waited()));
        }
        *self.end.lock() = (number, ends.clone());
        self.unpruned.0.fetch_add(1, Ordering::Relaxed);
        self.unpruned.1.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(true)
    }

    /// How long the current piece has waited for the bucket.
    pub(super) fn waited(&self) -> Duration {
        self.writing_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Whether the bucket has not accepted the current piece for a long time.
    pub(super) fn is_stalled(&self) -> bool {
        self.waited() >= STALL
    }

    /// Resolves when the log is stalled.
    pub(super) async fn stall(&self) {
        while !self.is_stalled() {
            tokio::time::sleep(STALL.saturating_sub(self.waited())).await;
        }
    }

    /// Tells the writer to end, and waits until it has.
    pub(super) async fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.thread.get().inspect(|thread| thread.unpark());
        let ended = self.ended.lock().take();
        if let Some(ended) = ended {
            let _thread_ended = ended.await;
        }
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }
}

/// The thread that writes an [`OpenLog`].
pub(super) struct Writer {
    pub(super) bucket: Arc<Bucket>,
    pub(super) log: Arc<OpenLog>,
    pub(super) raft: RaftNode,
    pub(super) header: Header,
    /// The term in which this node leads each group.
    pub(super) terms: Vec<(GroupId, Term)>,
}

impl Writer {
    /// Starts the thread, and returns when the bucket has all committed entries. Later entries are applied only once it has them,
    /// too.
    pub(super) async fn start(self) -> Result<()> {
        let (log, (caught_up, started), (ends, ended)) =
            (self.log.clone(), oneshot::channel(), oneshot::channel());
        *log.ended.lock() = Some(ended);
        let run = move || {
            let _ends: oneshot::Sender<()> = ends;
            let first = self.catch_up();
            let goes_on = first.is_ok();
            drop(caught_up.send(first));
            if goes_on && let Err(error) = self.run() {
                self.end(&error);
            }
        };
        let spawned = thread::Builder::new().name("bucket-log".to_owned()).spawn(run);
        let spawned = spawned.map_err(|cause| Error::io("could not start a thread", cause))?;
        log.thread.get_or_init(|| spawned.thread().clone());
        started.await.unwrap_or_else(|_| Err(Error::internal("the writer of the log in the bucket failed")))
    }

    fn catch_up(&self) -> Result<()> {
        self.release()?;
        // Raft responds to this only after it has accepted the apply limits, so nothing is applied that the pieces below lack.
        futures::executor::block_on(self.raft.positions())?;
        loop {
            let (bytes, ends) = self.next_piece(false)?;
            if !self.create(&bytes, &ends)? {
                return Err(Error::new(
                    SqlState::OBJECT_IN_USE,
                    "another server is taking over the object store",
                ));
            }
            if self.pending() == 0 {
                return Ok(());
            }
        }
    }

    fn run(&self) -> Result<()> {
        while self.leads() && self.bucket.failure().is_none() {
            let released = self.pending();
            if released > 0 {
                let begun = Instant::now();
                self.write()?;
                self.linger(released, begun.elapsed() / LINGER_PART);
            } else if self.log.is_stopping() {
                let (bytes, ends) = self.next_piece(true)?;
                return self.create(&bytes, &ends).map(drop);
            } else {
                thread::park_timeout(ROUND);
            }
        }
        self.bucket.failure().map_or(Ok(()), Err)
    }

    /// Stops Raft if entries would wait for this writer forever. Their proposers learn that the outcome is unknown.
    fn end(&self, error: &Error) {
        if !self.log.is_stopping() && self.leads() {
            self.bucket.failure.get_or_init(|| error.clone());
            self.raft.stop();
        }
    }

    /// Writes the next piece. An attempt that has failed may still arrive, so all attempts have the same bytes.
    fn write(&self) -> Result<()> {
        let (bytes, ends) = self.next_piece(false)?;
        *self.log.writing_since.lock() = Some(Instant::now());
        let written = loop {
            let attempt = self.create(&bytes, &ends).and_then(|is_created| match is_created {
                true => Ok(true),
                false => self.fence_again().map(|()| false),
            });
            match attempt {
                Ok(true) => break Ok(()),
                Ok(false) => {}
                Err(error) if self.log.is_stopping() || !self.leads() || self.bucket.failure().is_some() => {
                    break Err(error);
                }
                Err(error) => {
                    tracing::warn!(%error, "object store: could not write the log; commits wait until it succeeds");
                    thread::sleep(ROUND);
                }
            }
        };
        *self.log.writing_since.lock() = None;
        written
    }

    /// Creates the next piece and releases its entries. Returns false if another writer has its number.
    fn create(&self, bytes: &[u8], ends: &Ends) -> Result<bool> {
        Ok(self.log.append(&self.bucket.store, bytes, ends)? && self.release().map(|()| true)?)
    }

    /// Handles a fence at the next number. In a cluster it may be a late write of a deposed leader, and a new fence is then
    /// placed after it.
    fn fence_again(&self) -> Result<()> {
        let store = &self.bucket.store;
        if self.log.is_stopping() {
            return Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the log in the bucket is closed"));
        }
        if is_alone(&self.raft) {
            return Err(self.bucket.fenced());
        }
        let number = store.fence_again(&store.list()?, &self.header)?.ok_or_else(|| self.bucket.fenced())?;
        self.log.end.lock().0 = number;
        Ok(())
    }

    fn release(&self) -> Result<()> {
        let ends = self.log.end.lock().1.clone();
        self.terms.iter().try_for_each(|(group, term)| {
            let through = ends.get(group).map_or(LogIndex(0), |(index, _)| *index);
            self.raft.limit_apply(*group, ApplyLimit { term: *term, through, raiser: thread::current() })
        })
    }

    /// Waits briefly for the next commits of the sessions that were just released. Sessions that commit in a loop would otherwise
    /// form two groups, each waiting for the other's request.
    fn linger(&self, released: u64, time: Duration) {
        let (waiting, deadline) = (self.pending(), Instant::now() + time);
        let expected = waiting + released;
        while (waiting > 0 || released > 1) && self.pending() < expected && Instant::now() < deadline {
            thread::park_timeout(deadline.saturating_duration_since(Instant::now()));
        }
    }

    /// The number of committed entries that the bucket lacks.
    fn pending(&self) -> u64 {
        let end = self.log.end.lock();
        let behind = |(group, (index, _)): (&GroupId, &(LogIndex, Term))| {
            self.raft.status(*group).map_or(0, |status| status.commit.0.saturating_sub(index.0))
        };
        end.1.iter().map(behind).sum()
    }

    fn next_piece(&self, is_closed: bool) -> Result<(Vec<u8>, Ends)> {
        let (mut ends, mut records) = (self.log.end.lock().1.clone(), Records::new());
        for (group, end) in &mut ends {
            let commit = self.raft.status(*group).map_or(end.0, |status| status.commit);
            let read = self.raft.read_log(*group, end.0, commit, PIECE_BYTES)?.ok_or_else(|| {
                let message = format!("the log of group {group} was truncated before it was in the bucket");
                Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            })?;
            let after = end.0;
            *end = read.last().map_or(*end, |last| (last.index, last.term));
            records.push((*group, after, read));
        }
        let header = Header { at: now_micros(), is_alone: is_alone(&self.raft), is_closed, ..self.header };
        Ok((encode_piece(&header, &ends, &records), ends))
    }

    fn leads(&self) -> bool {
        self.raft.leader_term(GroupId::META) == Some(self.header.term)
    }
}

/// Whether no group has another replica, not even a learner.
pub(super) fn is_alone(raft: &RaftNode) -> bool {
    raft.statuses().iter().all(|status| status.voters.len() + status.learners.len() == 1)
}
