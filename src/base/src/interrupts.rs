//! Tracks which statement a thread is working for, and whether that statement must stop. Long computations check here between
//! their steps, so no flag has to be passed down to them. The session decides when to set the flag. The work for a statement also
//! has a [memo](with_memo), which is dropped when that work ends.

use super::{Error, Result, SqlState};
use std::any::Any;
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

/// Set when a statement is to stop.
pub type InterruptFlag = Arc<AtomicBool>;

type Memo = Option<Box<dyn Any + Send>>;

thread_local! {
    static CURRENT: RefCell<Option<InterruptFlag>> = const { RefCell::new(None) };
    static MEMO: RefCell<Memo> = const { RefCell::new(None) };
}

/// Fails with 57014 if the statement that this thread works for is to stop. Costs a nanosecond or two.
pub fn check_interrupts() -> Result<()> {
    match CURRENT.with_borrow(|flag| flag.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed))) {
        true => Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")),
        false => Ok(()),
    }
}

/// The flag of the statement that this thread works for, which the caller can pass to helper threads and tasks.
pub fn interrupt_flag() -> Option<InterruptFlag> {
    CURRENT.with_borrow(Clone::clone)
}

/// Calls `act` with the value that the previous call within the same future or [piece of work](interruptible) left. The memo
/// holds one value, so a call with another type starts from the default. Outside of a statement, nothing is kept.
pub fn with_memo<M: Any + Default + Send, T>(act: impl FnOnce(&mut M) -> T) -> T {
    let mut memo: Box<M> = MEMO.take().and_then(|it| it.downcast().ok()).unwrap_or_default();
    let result = act(&mut memo);
    if CURRENT.with_borrow(Option::is_some) {
        MEMO.set(Some(memo));
    }
    result
}

/// Runs `work` on behalf of the statement that has this flag.
pub fn interruptible<T>(flag: Option<InterruptFlag>, work: impl FnOnce() -> T) -> T {
    let _entered = Entered(CURRENT.replace(flag), MEMO.take());
    work()
}

/// A guard that restores the previous statement's flag and memo when it is dropped, even during a panic.
struct Entered(Option<InterruptFlag>, Memo);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
        MEMO.set(self.1.take());
    }
}

/// A future that runs on behalf of a statement, on whichever thread polls it.
#[derive(Debug)]
pub struct Interruptible<F> {
    flag: Option<InterruptFlag>,
    future: F,
    memo: Memo,
}

impl<F> Interruptible<F> {
    /// Wraps a future so that it runs on behalf of the statement that has this flag.
    pub fn new(flag: Option<InterruptFlag>, future: F) -> Interruptible<F> {
        Interruptible { flag, future, memo: None }
    }
}

impl<F: Future + Unpin> Future for Interruptible<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        interruptible(self.flag.clone(), || {
            MEMO.set(self.memo.take());
            let polled = Pin::new(&mut self.future).poll(cx);
            self.memo = MEMO.take();
            polled
        })
    }
}

/// Checks for interrupts once in a fixed number of steps, for loops whose steps are cheaper than the check.
#[derive(Debug, Default)]
pub struct InterruptPace(u32);

impl InterruptPace {
    const STEPS: u32 = 1024;

    /// Counts a step.
    pub fn step(&mut self) -> Result<()> {
        self.0 = self.0.wrapping_add(1);
        if self.0.is_multiple_of(Self::STEPS) { check_interrupts() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_works_for_one_statement_at_a_time() {
        let (outer, inner) = (InterruptFlag::default(), InterruptFlag::default());
        outer.store(true, Ordering::Relaxed);
        assert!(check_interrupts().is_ok());
        interruptible(Some(outer.clone()), || {
            assert!(check_interrupts().is_err());
            interruptible(Some(inner), || assert!(check_interrupts().is_ok()));
            let mut pace = InterruptPace::default();
            assert!((0..InterruptPace::STEPS).any(|_| pace.step().is_err()));
            assert!(interrupt_flag().is_some_and(|flag| Arc::ptr_eq(&flag, &outer)));
        });
        assert!(check_interrupts().is_ok() && interrupt_flag().is_none());
    }

    #[test]
    fn a_memo_lasts_as_long_as_its_work() {
        let count = || {
            with_memo(|calls: &mut u32| {
                *calls += 1;
                *calls
            })
        };
        let flag = || Some(InterruptFlag::default());
        assert_eq!([count(), count()], [1, 1]);
        assert_eq!(interruptible(flag(), || [count(), interruptible(flag(), count), count()]), [1, 1, 2]);
        let third_poll = std::future::poll_fn(|_| if count() < 3 { Poll::Pending } else { Poll::Ready(()) });
        let mut future = Interruptible::new(flag(), third_poll);
        let mut poll =
            || Pin::new(&mut future).poll(&mut Context::from_waker(std::task::Waker::noop())).is_ready();
        assert_eq!([poll(), poll(), poll()], [false, false, true]);
        assert_eq!(count(), 1);
    }

    #[test]
    fn a_panic_leaves_no_statement_behind() {
        let flag = InterruptFlag::new(AtomicBool::new(true));
        let panicked = std::panic::catch_unwind(|| interruptible(Some(flag), || panic!("a bug")));
        assert!(panicked.is_err() && check_interrupts().is_ok());
    }
}
