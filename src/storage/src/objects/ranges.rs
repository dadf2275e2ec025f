//! Reads ranges of an object concurrently, for callers that need only a small part of an object that is too large to download.
//! The bytes are not verified here, so the caller must check them.

use super::remote::RemoteStore;
use super::{ObjectRef, Objects, Store, check_path};
use bytes::Bytes;
use quiver_base::{Error, Result};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Two ranges that are at most this far apart are coalesced, because reading the gap costs less than another request.
const GAP_BYTES: u64 = 16 * 1024;

/// Counts the reads from a remote store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteReads {
    /// The number of requests that were answered.
    pub requests: u64,
    /// The number of bytes received.
    pub bytes: u64,
}

impl Objects {
    /// Whether an object can be read without a request, because the store is local or the cache has a copy.
    pub fn is_at_hand(&self, path: &str) -> bool {
        self.is_local() || self.maps.is_cached(path)
    }

    /// Verifies a newly written object of a local store against its checksum, so that no search has to.
    pub(crate) fn check_written(&self, object: &ObjectRef) -> Result<()> {
        if self.is_local() { self.map(object).map(drop) } else { Ok(()) }
    }

    /// Reads ranges of one object without verifying them, and returns them in the given order. A cached copy is used if there is
    /// one. Otherwise all requests run concurrently, within the limits on requests in flight. If one fails, the whole read fails.
    pub fn read_parts(&self, path: &str, parts: &[Range<u64>]) -> Result<(Vec<Bytes>, RemoteReads)> {
        check_path(path)?;
        let none = RemoteReads::default();
        let store = match &self.store {
            Store::Local(store) => return Ok((read_file(&store.file_path(path), parts)?, none)),
            Store::Remote(store) => store,
        };
        if self.maps.is_cached(path)
            && let Ok(read) = read_file(&store.cache_path(path), parts)
        {
            return Ok((read, none));
        }
        let runs = join(parts, GAP_BYTES);
        let wanted: Vec<Range<u64>> = runs.iter().map(|(run, _)| run.clone()).collect();
        let read = store.get_ranges(path, &wanted)?;
        let reads = RemoteReads {
            requests: store.requests_for(&wanted),
            bytes: wanted.iter().map(|run| run.end - run.start).sum(),
        };
        let mut answer = vec![Bytes::new(); parts.len()];
        for ((run, members), bytes) in runs.iter().zip(&read) {
            for at in members {
                let part = &parts[*at];
                let inside = (part.start - run.start) as usize..(part.end - run.start) as usize;
                answer[*at] = bytes.slice(inside);
            }
        }
        Ok((answer, reads))
    }
}

/// Coalesces ranges that lie near each other. Each result comes with the indexes of its members in `parts`.
fn join(parts: &[Range<u64>], gap: u64) -> Vec<(Range<u64>, Vec<usize>)> {
    let mut order: Vec<usize> = (0..parts.len()).filter(|at| !parts[*at].is_empty()).collect();
    order.sort_unstable_by_key(|at| parts[*at].start);
    let mut runs: Vec<(Range<u64>, Vec<usize>)> = Vec::new();
    for at in order {
        let part = &parts[at];
        match runs.last_mut() {
            Some((run, members)) if part.start <= run.end.saturating_add(gap) => {
                run.end = run.end.max(part.end);
                members.push(at);
            }
            _ => runs.push((part.clone(), vec![at])),
        }
    }
    runs
}

fn read_file(path: &Path, parts: &[Range<u64>]) -> Result<Vec<Bytes>> {
    let failed = |e| Error::io(format!("reading {}", path.display()), e);
    let file = File::open(path).map_err(failed)?;
    let read = |part: &Range<u64>| {
        let mut bytes = vec![0; (part.end - part.start) as usize];
        file.read_exact_at(&mut bytes, part.start).map_err(failed)?;
        Ok(Bytes::from(bytes))
    };
    parts.iter().map(read).collect()
}

impl RemoteStore {
    /// How many requests [`RemoteStore::get_ranges`] makes if none fails.
    fn requests_for(&self, ranges: &[Range<u64>]) -> u64 {
        ranges.iter().map(|range| self.parts(range.clone()).len() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_near_is_read_at_once() {
        let parts = [100..110, 0..10, 12..20, 5..8, 300..300, 121..130];
        assert_eq!(join(&parts, 10), vec![(0..20, vec![1, 3, 2]), (100..110, vec![0]), (121..130, vec![5])]);
        assert_eq!(join(&parts, 11).len(), 2);
        assert!(join(&[], 5).is_empty());
    }
}
