//! A query node's side of distributed searches.
//!
//! While a gateway's requests follow each other closely, one thread reads each request, searches, and writes the reply, because a
//! handover between threads takes as long as the search of a small segment. An idle connection has no thread.

use super::protocol::{Failure, MESSAGE_BYTES_MAX, SearchReply, SearchRequest, ShardRequest};
use super::run::TaskDecoder;
use crate::layout::ReceivedTables;
use crate::nodes::ask::{decoded, encoded, lost};
use crate::threads::blocking;
use quiver_base::{Error, InterruptFlag, Result, SqlState};
use quiver_rpc::{BlockingStream, LogThrottle, Stream};
use quiver_storage::{RequestedShard, SegmentCache};
use std::io::{ErrorKind, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most threads that serve connections concurrently. There are more than CPUs, because some wait for the object store.
const THREADS_MAX: usize = 64;
/// How long a thread waits for the next request of its connection.
const LINGER: Duration = Duration::from_millis(10);
/// The interval between checks whether a gateway has closed a connection that a thread serves.
const WATCH_EVERY: Duration = Duration::from_millis(50);
/// The size of the receive buffer between requests. Most requests fit.
const BUFFER_BYTES: usize = 16 << 10;
const LENGTH_BYTES: usize = size_of::<u32>();

/// Answers the search requests of all gateways.
#[derive(Debug)]
pub(crate) struct Searcher {
    segments: Arc<SegmentCache>,
    tables: Arc<ReceivedTables>,
    decoder: Arc<dyn TaskDecoder>,
    threads: Arc<Semaphore>,
    answered: AtomicU64,
    warnings: LogThrottle,
}

impl Searcher {
    pub(crate) fn new(
        (segments, tables): (Arc<SegmentCache>, Arc<ReceivedTables>),
        decoder: Arc<dyn TaskDecoder>,
    ) -> Arc<Searcher> {
        let (threads, answered, warnings) =
            (Arc::new(Semaphore::new(THREADS_MAX)), AtomicU64::new(0), LogThrottle::default());
        Arc::new(Searcher { segments, tables, decoder, threads, answered, warnings })
    }

    /// The number of searches that this node has answered.
    pub(crate) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Answers the requests of one connection in order. A gateway that closes the connection has given up on the search.
    pub(crate) async fn serve(self: &Arc<Self>, stream: Stream) -> Result<()> {
        let (stream, socket) = stream.into_blocking(LINGER).map_err(lost)?;
        let (mut gateway, interrupt) = (Gateway::new(stream), InterruptFlag::default());
        loop {
            socket.readable().await.map_err(lost)?;
            let turn = self.threads.clone().acquire_owned().await;
            let (searcher, flag) = (self.clone(), interrupt.clone());
            let mut serving = std::pin::pin!(blocking(move || {
                let _turn = turn;
                searcher.serve_until_idle(&mut gateway, &flag).map(|()| gateway)
            }));
            gateway = loop {
                match tokio::time::timeout(WATCH_EVERY, &mut serving).await {
                    Ok(served) => break served?,
                    Err(_) if socket.is_closed() => interrupt.store(true, Ordering::Relaxed),
                    Err(_) => {}
                }
            };
        }
    }

    /// Returns when no request has come for a while, or when another connection may be waiting for a thread.
    fn serve_until_idle(
        &self,
        gateway: &mut Gateway<BlockingStream>,
        interrupt: &InterruptFlag,
    ) -> Result<()> {
        while let Some(request) = gateway.next_request()? {
            let answer = catch_unwind(AssertUnwindSafe(|| self.answer(request, interrupt.clone())));
            let answer = answer.unwrap_or_else(|_| Err(Error::internal("a search failed")));
            if interrupt.load(Ordering::Relaxed) {
                return Err(lost("the peer closed it"));
            }
            let reply = encoded(&answer.unwrap_or_else(|error| self.failed(error)))?;
            gateway.stream.write_all(&reply).and_then(|()| gateway.stream.flush()).map_err(lost)?;
            if self.threads.available_permits() == 0 {
                break;
            }
        }
        Ok(())
    }

    fn answer(&self, request: SearchRequest, interrupt: InterruptFlag) -> Result<SearchReply> {
        let found = match request {
            SearchRequest::Search { query, filter, shards } => {
                let mut requested = Vec::with_capacity(shards.len());
                for ShardRequest { position, table, index, segments } in shards {
                    let Some((_, layout)) = self.tables.get(&table)? else {
                        return Ok(SearchReply::UnknownDigest);
                    };
                    requested.push(RequestedShard { position, layout, index, segments });
                }
                let filter = filter.map(|filter| self.decoder.decode_filter(&filter.0)).transpose()?;
                self.segments.search(query, filter, &requested, interrupt)?
            }
            SearchRequest::Load(objects) => {
                return self.segments.load(&objects).map(|()| SearchReply::Loaded);
            }
        };
        match found {
            None => Ok(SearchReply::UnknownDigest),
            Some(answer) if answer.bytes() > MESSAGE_BYTES_MAX / 2 => Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the search result is too large for one RPC response",
            )),
            Some(answer) => {
                self.answered.fetch_add(1, Ordering::Relaxed);
                Ok(SearchReply::Found(answer))
            }
        }
    }

    fn failed(&self, error: Error) -> SearchReply {
        let failure = Failure::from(error.clone());
        if !failure.is_of_data() && self.warnings.is_due(error.state().code()) {
            tracing::warn!(%error, "query node: a search failed; the requesting replica will run it on another node");
        }
        SearchReply::Failed(failure)
    }
}

/// A gateway's connection, with the part of its request that has arrived. A gateway sends no request before it has the last
/// reply.
struct Gateway<S> {
    stream: S,
    buffer: Vec<u8>,
    received: usize,
}

impl<S: Read> Gateway<S> {
    fn new(stream: S) -> Gateway<S> {
        Gateway { stream, buffer: vec![0; BUFFER_BYTES], received: 0 }
    }

    /// Returns `None` if the stream pauses before a request is complete.
    fn next_request(&mut self) -> Result<Option<SearchRequest>> {
        loop {
            if let Some(length) = self.buffer[..self.received].first_chunk::<LENGTH_BYTES>() {
                let end = LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
                if end > LENGTH_BYTES + MESSAGE_BYTES_MAX || self.received > end {
                    return Err(lost("an RPC message is too long"));
                } else if self.received == end {
                    let request = decoded(&self.buffer[LENGTH_BYTES..end]);
                    self.received = 0;
                    self.buffer.truncate(BUFFER_BYTES);
                    self.buffer.shrink_to_fit();
                    return request.map(Some);
                }
                self.buffer.resize(end.max(BUFFER_BYTES), 0);
            }
            match self.stream.read(&mut self.buffer[self.received..]) {
                Ok(0) => return Err(lost("the peer closed it")),
                Ok(bytes) => self.received += bytes,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(lost(error)),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use quiver_storage::ObjectRef;
    use std::collections::VecDeque;

    /// Returns its bytes a few at a time, and pauses after each read.
    struct Trickle {
        bytes: VecDeque<u8>,
        step: usize,
        pauses: bool,
    }

    impl Read for Trickle {
        fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
            self.pauses = !self.pauses;
            let most = self.step.min(into.len());
            if self.pauses { Err(ErrorKind::WouldBlock.into()) } else { self.bytes.read(&mut into[..most]) }
        }
    }

    fn load(objects: usize) -> Vec<u8> {
        let object = |at| ObjectRef { path: format!("segments/{at}"), bytes: 1, crc32c: 2 };
        encoded(&SearchRequest::Load((0..objects).map(object).collect())).unwrap()
    }

    #[test]
    fn a_request_may_pause_at_any_byte() {
        for step in [1, 3, 5_000] {
            let mut gateway = Gateway::new(Trickle { bytes: VecDeque::new(), step, pauses: false });
            for objects in [0, 2_000, 1] {
                gateway.stream.bytes.extend(load(objects));
                let request = std::iter::repeat_with(|| gateway.next_request().unwrap()).flatten().next();
                assert!(matches!(request, Some(SearchRequest::Load(all)) if all.len() == objects));
                assert_eq!(gateway.buffer.capacity(), BUFFER_BYTES);
            }
        }
    }

    #[test]
    fn a_cut_or_oversized_request_ends_the_connection() {
        let whole = load(3);
        for bytes in [&whole[..whole.len() - 1], &[0xff; 8], &[]] {
            let error = Gateway::new(bytes).next_request().unwrap_err();
            assert_eq!(error.state(), SqlState::CONNECTION_FAILURE);
        }
    }
}
