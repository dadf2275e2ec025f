//! The time and the bucket of a simulation. Each server has a thread, but only the one whose turn has come runs, so a seed
//! determines the run.

use crate::cluster::bucket::requests::Requests;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use quiver_base::{Error, Result, SqlState};
use quiver_raft::testing::Dice;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

thread_local! {
    static OWN: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// The simulated time of this thread's server.
pub(super) fn now() -> Duration {
    OWN.with_borrow(|turn| turn.as_ref().unwrap().world.state.lock().now)
}

pub(super) struct World {
    state: Mutex<State>,
    turn_ended: Condvar,
    ignores_conditions: bool,
}

struct State {
    now: Duration,
    dice: Dice,
    /// When each running server continues. The earliest has the turn.
    wakes: BTreeMap<usize, Duration>,
    objects: BTreeMap<String, Bytes>,
}

impl World {
    /// Server `n` begins at `starts[n]`.
    pub(super) fn new(dice: Dice, starts: &[Duration], ignores_conditions: bool) -> Arc<World> {
        let wakes = starts.iter().copied().enumerate().collect();
        let state = State { now: Duration::ZERO, dice, wakes, objects: BTreeMap::new() };
        Arc::new(World { state: Mutex::new(state), turn_ended: Condvar::new(), ignores_conditions })
    }

    /// Runs a server on this thread.
    pub(super) fn run(self: &Arc<Self>, server: usize, work: impl FnOnce(&Turn)) {
        /// Lets the others go on even if this server panics.
        struct Ended(Turn);
        impl Drop for Ended {
            fn drop(&mut self) {
                self.0.world.state.lock().wakes.remove(&self.0.server);
                self.0.world.turn_ended.notify_all();
            }
        }
        let ended = Ended(Turn { world: self.clone(), server });
        OWN.set(Some(ended.0.clone()));
        drop(ended.0.wait(self.state.lock()));
        work(&ended.0);
    }
}

/// A server's handle to the simulated world, and its connection to the bucket.
#[derive(Clone)]
pub(super) struct Turn {
    world: Arc<World>,
    server: usize,
}

quiver_base::opaque_debug!(Turn);

impl Turn {
    fn wait<'a>(&self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let next = |state: &State| state.wakes.iter().map(|(server, at)| (*at, *server)).min().unwrap();
        if next(&state).1 != self.server {
            self.world.turn_ended.notify_all();
            self.world.turn_ended.wait_while(&mut state, |state| next(state).1 != self.server);
        }
        state.now = next(&state).0;
        state
    }

    pub(super) fn sleep(&self, time: Duration) {
        let mut state = self.world.state.lock();
        let at = state.now + time;
        state.wakes.insert(self.server, at);
        drop(self.wait(state));
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.world.state.lock().dice.below(bound)
    }

    /// Simulates the latency of a message, or occasionally a pause of the server.
    pub(super) fn delay(&self) {
        let millis = if self.below(60) == 0 { 500 + self.below(4_000) } else { 1 + self.below(20) };
        self.sleep(Duration::from_millis(millis));
    }

    fn request<T>(&self, effect: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        self.delay();
        let answer = effect(&mut self.world.state.lock().objects);
        self.delay();
        answer
    }
}

impl Requests for Turn {
    fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<(String, u64)>> {
        let is_listed = |path: &str| path.starts_with(directory) && Some(path) > after;
        Ok(self.request(|objects| {
            let listed = objects.iter().filter(|(path, _)| is_listed(path));
            listed.map(|(path, bytes)| (path.clone(), bytes.len() as u64)).collect()
        }))
    }

    fn get(&self, path: &str, _bytes: Option<u64>) -> Result<Bytes> {
        let found = self.request(|objects| objects.get(path).cloned());
        found.ok_or_else(|| Error::new(SqlState::UNDEFINED_FILE, format!("{path} does not exist")))
    }

    fn put(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.request(|objects| objects.insert(path.to_owned(), Bytes::copy_from_slice(bytes)));
        Ok(())
    }

    fn put_new(&self, path: &str, bytes: &[u8]) -> Result<bool> {
        loop {
            let is_created = self.request(|objects| {
                let is_free = self.world.ignores_conditions || !objects.contains_key(path);
                is_free.then(|| objects.insert(path.to_owned(), Bytes::copy_from_slice(bytes))).is_some()
            });
            // Otherwise the response is lost, and the client repeats the request.
            if self.below(10) > 0 {
                return Ok(is_created);
            }
        }
    }

    fn delete(&self, paths: &[String]) -> Result<()> {
        for some in paths.chunks(3) {
            self.request(|objects| objects.retain(|path, _| !some.contains(path)));
        }
        Ok(())
    }
}
