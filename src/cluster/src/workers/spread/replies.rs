//! Passes the replies of query nodes to the thread that runs a search. Waking that thread costs more than processing a reply, and
//! the search needs all replies, so they are delivered in batches.

use crate::workers::protocol::SearchReply;
use parking_lot::{Condvar, Mutex};
use quiver_base::Result;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// This many waiting replies wake the thread although more are to come, so that little work is left after the last one.
const WAITING_MAX: usize = 16;

/// A reply, with the position of its call and the time of its arrival.
type Answered = (usize, Result<SearchReply>, Instant);

/// The replies to the calls of one search.
#[derive(Debug, Default)]
pub(super) struct Replies {
    state: Mutex<State>,
    ready: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Answered>,
    outstanding: usize,
    /// Whether two calls cover the same segment, so that any reply may be the last one that is needed.
    is_hedged: bool,
}

impl Replies {
    /// Counts a call that is about to be sent.
    pub(super) fn expect(&self, is_hedge: bool) {
        let mut state = self.state.lock();
        state.outstanding += 1;
        state.is_hedged |= is_hedge;
    }

    /// Adds the outcome of a call. A failure wakes the thread immediately, because it has to ask another node.
    pub(super) fn add(&self, call: usize, reply: Result<SearchReply>) {
        let is_found = matches!(reply, Ok(SearchReply::Found(_)));
        let mut state = self.state.lock();
        state.waiting.push_back((call, reply, Instant::now()));
        state.outstanding -= 1;
        if !is_found || state.is_hedged || state.outstanding == 0 || state.waiting.len() >= WAITING_MAX {
            drop(state);
            self.ready.notify_one();
        }
    }

    /// Returns the next reply, or `None` if none has come within `patience`.
    pub(super) fn next(&self, patience: Duration) -> Option<Answered> {
        let mut state = self.state.lock();
        if state.waiting.is_empty() {
            self.ready.wait_for(&mut state, patience);
        }
        state.waiting.pop_front()
    }
}
