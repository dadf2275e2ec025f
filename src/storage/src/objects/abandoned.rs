//! Keeps remote reads running after the statement that began them was cancelled. The next statement that needs the same bytes
//! takes the read over. Without this, sessions whose `statement_timeout` is shorter than one fetch could never read a table.

use super::requests::{Requests, Running};
use parking_lot::Mutex;
use quiver_base::{Result, SqlState};
use std::collections::VecDeque;

/// Reads that no statement waits for, keyed by the data that they read. Their number and their total size are limited.
pub(super) struct Abandoned<K, T> {
    /// The key, the size and the request of each read, oldest first.
    reads: Mutex<VecDeque<(K, u64, Running<T>)>>,
    count_max: usize,
    bytes_max: u64,
}

impl<K: PartialEq, T> Abandoned<K, T> {
    pub(super) fn new(count_max: usize, bytes_max: u64) -> Abandoned<K, T> {
        Abandoned { reads: Mutex::default(), count_max, bytes_max }
    }

    /// Takes over an abandoned read, which may have finished in the meantime.
    pub(super) fn take(&self, key: &K) -> Option<Running<T>> {
        let mut reads = self.reads.lock();
        let at = reads.iter().position(|(other, ..)| other == key)?;
        reads.remove(at).map(|(.., read)| read)
    }

    /// Waits for a read of `bytes` bytes. If the caller is cancelled first, the read continues, as far as the limits allow.
    pub(super) fn wait(&self, requests: &Requests, key: K, bytes: u64, read: Running<T>) -> Result<T> {
        let answer = requests.wait_for(&read);
        if answer.as_ref().is_err_and(|error| error.state() == SqlState::QUERY_CANCELED) {
            self.keep(key, bytes, read);
        }
        answer
    }

    /// Keeps a read running. Finished reads are evicted to make room. Running reads are not, because they would displace each
    /// other and none would ever finish.
    fn keep(&self, key: K, bytes: u64, read: Running<T>) {
        if bytes > self.bytes_max {
            return;
        }
        let mut reads = self.reads.lock();
        while reads.len() >= self.count_max
            || reads.iter().map(|(_, bytes, _)| bytes).sum::<u64>() > self.bytes_max - bytes
        {
            let Some(ended) = reads.iter().position(|(.., read)| read.has_ended()) else { return };
            reads.remove(ended);
        }
        reads.push_back((key, bytes, read));
    }

    /// Stops all reads.
    pub(super) fn clear(&self) {
        self.reads.lock().clear();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn only_so_many_reads_go_on() {
        let (requests, abandoned) = (Requests::new().unwrap(), Abandoned::<&str, ()>::new(2, 100));
        for (key, bytes) in [("first", 60), ("too large", 50), ("second", 30), ("one too many", 1)] {
            abandoned.keep(key, bytes, requests.start(std::future::pending()).unwrap());
        }
        let kept = ["first", "too large", "second", "one too many"].map(|key| abandoned.take(&key).is_some());
        assert_eq!(kept, [true, false, true, false]);
    }
}
