//! Tracks how far the archive is behind, for `pg_stat_archiver` and `/metrics`, and slows writers down while it cannot keep up.
//!
//! While a working archive lags, writers may add to the log only a fraction of the bytes that it sends, until it has caught up.
//! An archive that fails or does not respond slows down no writer: an outage of the bucket must not become an outage of the
//! database.

use crate::usage::now_us;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The lag of the log, and that of the objects, beyond which writers are slowed down.
const LOG_LAG_MAX: Duration = Duration::from_secs(5);
const OBJECT_LAG_MAX: Duration = Duration::from_secs(30);
/// The bytes of log that may be written during the archive's first backup before writers are slowed down. This is half of the log
/// that a group retains for the archive.
const FIRST_BACKUP_LOG_BYTES: u64 = 512 << 20;
/// The bytes that the archive must send for each byte that throttled writers may add. A row is sent several times: in the log,
/// after its flush, and after each merge.
const SENT_PER_WRITTEN: u64 = 8;
/// The bytes that writers may add for each archived piece of the log, however small it is. If the lag comes from slow responses,
/// smaller pieces would not arrive sooner.
const CREDIT_PER_PIECE: i64 = 1 << 20;
/// The most credit that writers can accumulate, in bytes.
const CREDIT_MAX: i64 = 16 << 20;
/// An archive that has sent nothing for this long counts as unavailable.
const STALLED_AFTER: Duration = Duration::from_secs(30);
/// The longest that one write waits.
const WAIT_MAX: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// The state of this node's archiver. The counters start at zero when the process starts.
#[derive(Clone, Debug, Default)]
pub struct ArchiveStatus {
    /// Pieces of the log that have been archived.
    pub archived_count: u64,
    /// The name of the last piece that completed a restorable point in time, and that time in microseconds since 1970.
    pub last_archived: Option<(String, u64)>,
    /// Failed attempts to write to the archive or to delete from it.
    pub failed_count: u64,
    /// The operation that failed last, and the time of the failure in microseconds since 1970.
    pub last_failed: Option<(String, u64)>,
    /// Bytes of the log and of objects that have been archived.
    pub sent_bytes: u64,
    /// The age of the newest point in time that can be restored. It is zero on a node that does not archive.
    pub lag: Duration,
    /// How long the oldest object that is not archived yet has waited.
    pub object_lag: Duration,
    /// The time that writes have waited for the archive, summed over all sessions.
    pub throttled: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct ArchiveMonitor {
    state: Mutex<State>,
    is_throttling: AtomicBool,
    /// Bytes that writers may still add while they are slowed down.
    credit: AtomicI64,
    written_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    status: ArchiveStatus,
    /// Everything before this instant is archived; `None` on a node that does not archive.
    log_since: Option<Instant>,
    objects_since: Option<Instant>,
    sent_at: Option<Instant>,
    /// When a part of an object was last sent; `None` after a failure.
    objects_sent_at: Option<Instant>,
}

fn age(since: Option<Instant>) -> Duration {
    since.map_or(Duration::ZERO, |since| since.elapsed())
}

impl State {
    fn is_behind(&self) -> bool {
        // The log may still be archived while uploads of objects fail. Slowing writers down would not help those uploads.
        let objects_move = self.objects_sent_at.is_some_and(|at| at.elapsed() < STALLED_AFTER);
        age(self.log_since) > LOG_LAG_MAX || objects_move && age(self.objects_since) > OBJECT_LAG_MAX
    }
}

impl ArchiveMonitor {
    pub(crate) fn status(&self) -> ArchiveStatus {
        let state = self.state.lock();
        ArchiveStatus {
            lag: age(state.log_since),
            object_lag: age(state.objects_since),
            ..state.status.clone()
        }
    }

    /// Starts or stops measuring the lag when this node becomes the leader or ceases to be.
    pub(crate) fn set_active(&self, is_active: bool) {
        let mut state = self.state.lock();
        if is_active {
            state.log_since.get_or_insert_with(Instant::now);
        } else {
            (state.log_since, state.objects_since) = (None, None);
            self.release_writers();
        }
    }

    /// Notes that everything before an instant is archived.
    pub(crate) fn note_log_archived(&self, before: Instant) {
        self.change(|state| state.log_since = Some(before));
    }

    /// Records the time since which the oldest unarchived object has been waiting.
    pub(crate) fn note_objects_waiting(&self, since: Option<Instant>) {
        self.change(|state| state.objects_since = since);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        if !state.is_behind() {
            self.release_writers();
        }
    }

    /// Records an archived piece. `until` is the point in time that it makes restorable, or 0.
    pub(crate) fn note_piece(&self, name: String, until: u64) {
        if self.is_throttling.load(Ordering::Relaxed) {
            self.add_credit(CREDIT_PER_PIECE);
        }
        let status = &mut self.state.lock().status;
        status.archived_count += 1;
        if until > 0 {
            status.last_archived = Some((name, until));
        }
    }

    pub(crate) fn note_object_sent(&self, bytes: u64) {
        self.state.lock().objects_sent_at = Some(Instant::now());
        self.note_sent(bytes);
    }

    pub(crate) fn note_sent(&self, bytes: u64) {
        let mut state = self.state.lock();
        let is_behind = state.is_behind();
        self.grant(&mut state, bytes, is_behind);
    }

    /// As [`ArchiveMonitor::note_sent`] for the archive's first backup, which began when the log had `written_before` bytes.
    pub(crate) fn note_backup_sent(&self, bytes: u64, written_before: u64) {
        let is_behind = self.written_bytes() - written_before > FIRST_BACKUP_LOG_BYTES;
        self.grant(&mut self.state.lock(), bytes, is_behind);
    }

    fn grant(&self, state: &mut State, sent_bytes: u64, is_behind: bool) {
        state.status.sent_bytes += sent_bytes;
        state.sent_at = Some(Instant::now());
        if !is_behind {
            return self.release_writers();
        }
        self.add_credit((sent_bytes / SENT_PER_WRITTEN) as i64);
        self.is_throttling.store(true, Ordering::Relaxed);
    }

    fn add_credit(&self, bytes: i64) {
        let room = CREDIT_MAX - self.credit.load(Ordering::Relaxed);
        self.credit.fetch_add(room.min(bytes), Ordering::Relaxed);
    }

    pub(crate) fn note_failure(&self, what: String) {
        let mut state = self.state.lock();
        state.status.failed_count += 1;
        state.status.last_failed = Some((what, now_us().cast_unsigned()));
        state.objects_sent_at = None;
        self.release_writers();
    }

    fn release_writers(&self) {
        self.is_throttling.store(false, Ordering::Relaxed);
        self.credit.store(0, Ordering::Relaxed);
    }

    /// Bytes that this process has proposed to the logs of the data groups.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Counts an entry that is proposed to the log of a data group.
    pub(crate) fn note_written(&self, bytes: usize) {
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if self.is_throttling.load(Ordering::Relaxed) {
            self.credit.fetch_sub(bytes as i64, Ordering::Relaxed);
        }
    }

    fn must_wait(&self) -> bool {
        self.is_throttling.load(Ordering::Relaxed)
            && self.credit.load(Ordering::Relaxed) < 0
            && age(self.state.lock().sent_at) < STALLED_AFTER
    }

    /// Delays a write while the archive catches up. It never refuses one.
    pub(crate) async fn admit_write(&self) {
        let mut waited = Duration::ZERO;
        while waited < WAIT_MAX && self.must_wait() {
            tokio::time::sleep(POLL).await;
            waited += POLL;
            self.state.lock().status.throttled += POLL;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_wait_only_for_an_archive_that_works_and_lags() {
        let monitor = ArchiveMonitor::default();
        let long_ago = Instant::now() - 2 * LOG_LAG_MAX;
        monitor.note_log_archived(long_ago);
        monitor.note_written(1 << 30);
        assert!(!monitor.must_wait(), "the archive has sent nothing, as in an outage");
        monitor.note_sent(800);
        monitor.note_written(100);
        assert!(!monitor.must_wait());
        monitor.note_written(100);
        assert!(monitor.must_wait());
        monitor.note_sent(800);
        assert!(!monitor.must_wait());
        monitor.note_piece("a piece".to_owned(), 0);
        monitor.note_written(CREDIT_PER_PIECE as usize);
        assert!(!monitor.must_wait());
        monitor.note_written(100);
        monitor.note_failure("a piece".to_owned());
        assert!(!monitor.must_wait());
        monitor.note_sent(8);
        monitor.note_written(100);
        assert!(monitor.must_wait());
        monitor.note_log_archived(Instant::now());
        assert!(!monitor.must_wait(), "the archive has caught up");
    }

    #[test]
    fn objects_that_fail_slow_no_writer_down() {
        let monitor = ArchiveMonitor::default();
        monitor.note_objects_waiting(Some(Instant::now() - 2 * OBJECT_LAG_MAX));
        monitor.note_object_sent(8);
        monitor.note_written(100);
        assert!(monitor.must_wait());
        monitor.note_failure("objects".to_owned());
        monitor.note_sent(8);
        monitor.note_written(100);
        assert!(!monitor.must_wait());
    }
}
