//! The clock of a simulation, and the tasks that sleep on it.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Tells the simulated time. Clones are handles of the same clock.
#[derive(Clone, Default)]
pub struct SimulatedClock(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    now: Duration,
    /// The sleeping tasks, by wake-up time and then in the order in which they began to sleep.
    waiting: BTreeMap<(Duration, u64), oneshot::Sender<()>>,
    waits: u64,
}

impl SimulatedClock {
    /// The time since the simulation began.
    pub fn now(&self) -> Duration {
        self.0.lock().now
    }

    /// Sleeps for a duration of simulated time.
    pub async fn sleep(&self, time: Duration) {
        let (wake, woken) = oneshot::channel();
        {
            let mut state = self.0.lock();
            state.waits += 1;
            let key = (state.now + time, state.waits);
            state.waiting.insert(key, wake);
        }
        // The sender is dropped only when the simulation is over.
        let _over = woken.await;
    }

    /// Returns the result of `work`, or `None` if it takes longer than `limit`.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut late) = (pin!(work), pin!(self.sleep(limit)));
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending => late.as_mut().poll(context).map(|()| None),
        })
        .await
    }

    pub(super) fn set(&self, now: Duration) {
        self.0.lock().now = now;
    }

    /// Advances the time to the next wake-up and wakes that task, unless an event is planned earlier. Returns whether it did.
    pub(super) fn wake_next(&self, planned: Option<Duration>) -> bool {
        let mut state = self.0.lock();
        let is_next = |at: Duration| planned.is_none_or(|planned| at <= planned);
        let Some(waiter) = state.waiting.first_entry().filter(|waiter| is_next(waiter.key().0)) else {
            return false;
        };
        let ((at, _), wake) = waiter.remove_entry();
        state.now = at;
        let _gave_up = wake.send(());
        true
    }
}
