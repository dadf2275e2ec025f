//! The random numbers in the ids of segments and the names of objects. A simulation can make them repeat, because they end up in
//! its log.

/// A random number that is almost certainly unique.
pub(crate) fn unique() -> u64 {
    #[cfg(feature = "testing")]
    if let Some(last) = LAST.get() {
        // An odd factor permutes the numbers and spreads a counter over all bits.
        LAST.set(Some(last + 1));
        return (last + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
    uuid::Uuid::new_v4().as_u64_pair().0
}

#[cfg(feature = "testing")]
thread_local! {
    static LAST: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
}

/// Restarts the ids and names that this thread draws, so that they are the same after each call.
#[cfg(feature = "testing")]
pub fn repeat_ids() {
    LAST.set(Some(0));
}
