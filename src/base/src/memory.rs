//! The memory budget of the process. Queries, memtables, index builds and caches reserve from it before they allocate. A
//! reservation beyond the limit fails with 53200, and the caller backs off or gives up. A session with quotas uses a budget that
//! shares the same limit and also counts against its quotas. Caches use only spare memory, and are evicted when another
//! reservation needs it.

use crate::{Error, Result, SqlState};
use parking_lot::Mutex;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Weak};

/// The maximum number of times that one reservation evicts caches. Another thread can take the freed memory first.
const EVICTIONS_MAX: usize = 8;

/// The anonymous memory of this process, which a container's limit cannot reclaim. The figure is only available on Linux.
pub fn resident_bytes() -> Option<u64> {
    // The file is read several times a second, and opening it costs more than reading it.
    static STATM: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/statm").ok());
    let mut line = [0; 256];
    let length = STATM.as_ref()?.read_at(&mut line, 0).ok()?;
    let mut pages = str::from_utf8(&line[..length]).ok()?.split(' ').map(|it| it.parse::<u64>().ok());
    let (resident, shared) = (pages.nth(1)??, pages.next()??);
    // SAFETY: the call only returns a number.
    let page_bytes = u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
    // The program's own code counts as shared, so a kernel that reports no shared pages does not tell the two kinds apart.
    (shared > 0).then(|| resident.saturating_sub(shared) * page_bytes)
}

/// A shared limit in bytes.
#[derive(Debug)]
pub struct MemoryBudget {
    limit_bytes: usize,
    /// Statements use temporary files as if this were the limit, but are not refused beyond it.
    spill_limit_bytes: usize,
    used_bytes: Arc<AtomicUsize>,
    caches: Arc<Mutex<Vec<Weak<dyn MemoryCache>>>>,
    quotas: Vec<MemoryQuota>,
    /// The part of `used_bytes` that was reserved [with an overdraft](MemoryBudget::with_overdraft).
    overdrawn_bytes: Arc<AtomicUsize>,
    /// See [`MemoryBudget::set_unreserved`].
    unreserved_bytes: Arc<AtomicUsize>,
    has_overdraft: bool,
}

/// A cache whose entries hold reservations and can be dropped at any time. Any thread that reserves memory may call these
/// methods, so a cache must not reserve memory while it holds its own locks.
pub trait MemoryCache: Send + Sync {
    /// The bytes that the cache's entries have reserved.
    fn reserved_bytes(&self) -> usize;

    /// Drops entries that total at least `bytes`, or all entries if the cache is smaller than that.
    fn evict(&self, bytes: usize);
}

/// A limit for a part of the reservations.
#[derive(Debug)]
pub struct MemoryQuota {
    /// The holder of the quota, as error messages name it.
    pub holder: String,
    /// The name of the setting that defines the limit.
    pub setting: &'static str,
    /// The limit in bytes.
    pub limit_bytes: usize,
    /// The bytes that the holder has reserved, through any budget.
    pub used_bytes: Arc<AtomicUsize>,
}

impl MemoryQuota {
    fn try_add(&self, what: &str, bytes: usize) -> Result<()> {
        add_within(&self.used_bytes, bytes, self.limit_bytes).map_err(|used| {
            let MemoryQuota { holder, setting, limit_bytes, .. } = self;
            Error::new(SqlState::OUT_OF_MEMORY, format!("out of memory for {holder}")).with_detail(format!(
                "{what} needs {bytes} bytes; {used} of the {limit_bytes} bytes of the quota {setting} are in use."
            ))
        })
    }
}

/// Adds to a counter unless it would exceed the limit. In that case, the error is the counter's current value.
fn add_within(used: &AtomicUsize, bytes: usize, limit: usize) -> std::result::Result<(), usize> {
    let mut before = used.load(Ordering::Relaxed);
    loop {
        let wanted = before.saturating_add(bytes);
        if wanted > limit {
            return Err(before);
        }
        match used.compare_exchange_weak(before, wanted, Ordering::Relaxed, Ordering::Relaxed) {
            Ok(_) => return Ok(()),
            Err(now) => before = now,
        }
    }
}

fn give_back(quotas: &[MemoryQuota], bytes: usize) {
    for quota in quotas {
        quota.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl MemoryBudget {
    /// A budget of `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        MemoryBudget::spilling_early(limit_bytes, limit_bytes)
    }

    /// A budget of `limit_bytes` whose statements use temporary files as they would under a limit of `spill_limit_bytes`.
    pub fn spilling_early(limit_bytes: usize, spill_limit_bytes: usize) -> Arc<Self> {
        Arc::new(MemoryBudget {
            limit_bytes,
            spill_limit_bytes,
            used_bytes: Arc::default(),
            caches: Arc::default(),
            overdrawn_bytes: Arc::default(),
            unreserved_bytes: Arc::default(),
            has_overdraft: false,
            quotas: Vec::new(),
        })
    }

    /// A budget that shares this one's memory, for reservations that also count against `quotas`.
    pub fn with_quotas(&self, quotas: Vec<MemoryQuota>) -> Arc<Self> {
        Arc::new(MemoryBudget {
            limit_bytes: self.limit_bytes,
            spill_limit_bytes: self.spill_limit_bytes,
            used_bytes: self.used_bytes.clone(),
            caches: self.caches.clone(),
            overdrawn_bytes: self.overdrawn_bytes.clone(),
            unreserved_bytes: self.unreserved_bytes.clone(),
            has_overdraft: false,
            quotas,
        })
    }

    /// A budget that shares this one's memory, and may exceed its limit by a quarter. It is for flushes, which free more memory
    /// than they use, and must proceed even when other work has reserved everything.
    pub fn with_overdraft(&self) -> Arc<Self> {
        Arc::new(MemoryBudget {
            limit_bytes: self.limit_bytes.saturating_add(self.limit_bytes / 4),
            spill_limit_bytes: self.spill_limit_bytes,
            used_bytes: self.used_bytes.clone(),
            caches: self.caches.clone(),
            overdrawn_bytes: self.overdrawn_bytes.clone(),
            unreserved_bytes: self.unreserved_bytes.clone(),
            has_overdraft: true,
            quotas: Vec::new(),
        })
    }

    /// Whether `bytes` more would leave less than a quarter of the limit or of a quota to others. Caches do not count.
    pub fn is_tight_with(&self, bytes: usize) -> bool {
        let is_tight = |used: usize, limit: usize| used.saturating_add(bytes) > limit / 4 * 3;
        let cached = || self.live_caches().iter().map(|cache| cache.reserved_bytes()).sum::<usize>();
        self.quotas.iter().any(|quota| is_tight(quota.used_bytes.load(Ordering::Relaxed), quota.limit_bytes))
            || is_tight(self.used_bytes(), self.soft_limit_bytes())
                && is_tight(self.used_bytes().saturating_sub(cached()), self.soft_limit_bytes())
    }

    /// Records how much memory the process holds without a reservation. Caches shrink and operators spill to compensate, by
    /// at most half of the limit. No reservation is refused because of this memory.
    pub fn set_unreserved(&self, bytes: usize) {
        self.unreserved_bytes.store(bytes.min(self.limit_bytes / 2), Ordering::Relaxed);
        self.evict_excess();
    }

    /// The limit for work that can manage with less memory, such as caches and operators that can spill.
    fn soft_limit_bytes(&self) -> usize {
        self.limit_bytes - self.unreserved_bytes.load(Ordering::Relaxed)
    }

    /// Registers a cache, which is then evicted whenever another reservation would not fit beside it.
    pub fn add_cache(&self, cache: &Arc<impl MemoryCache + 'static>) {
        let cache = Arc::downgrade(cache);
        self.caches.lock().push(cache);
    }

    /// The quotas that this budget's reservations count against.
    pub fn quotas(&self) -> &[MemoryQuota] {
        &self.quotas
    }

    /// The limit by which statements decide to use temporary files, in bytes.
    pub fn spill_limit_bytes(&self) -> usize {
        self.least_limit_bytes().min(self.spill_limit_bytes)
    }

    /// The smallest of the limit and the quotas, in bytes.
    pub fn least_limit_bytes(&self) -> usize {
        self.quotas.iter().map(|quota| quota.limit_bytes).fold(self.limit_bytes, usize::min)
    }

    /// A budget without a limit, for tests and tools.
    pub fn unlimited() -> Arc<Self> {
        Self::new(usize::MAX)
    }

    /// The limit in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// The bytes that are currently reserved.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Reserves `bytes`, or fails with 53200 naming `what`.
    pub fn try_reserve(self: &Arc<Self>, what: &str, bytes: usize) -> Result<Reservation> {
        let mut reservation = self.empty();
        reservation.try_grow(what, bytes)?;
        Ok(reservation)
    }

    /// Reserves `bytes` for an entry of a cache if they are free. It evicts nothing. The caller
    /// calls [`MemoryBudget::evict_excess`] after it has stored the entry.
    pub fn reserve_spare(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        debug_assert!(self.quotas.is_empty(), "caches belong to the process, not to a session");
        add_within(&self.used_bytes, bytes, self.soft_limit_bytes()).ok()?;
        self.note_overdrawn(bytes);
        Some(Reservation { budget: self.clone(), bytes })
    }

    /// Evicts caches while more than the limit is reserved. An unchecked reservation does so itself, but it cannot evict an
    /// entry that another thread has reserved and not yet stored.
    pub fn evict_excess(&self) {
        if self.used_bytes() > self.soft_limit_bytes() {
            self.evict_for(self.unreserved_bytes.load(Ordering::Relaxed), &self.live_caches());
        }
    }

    /// The limit for the next reservation. Overdrafts use their extra quarter first, so that they take no memory from other work.
    fn ceiling_bytes(&self) -> usize {
        let overdrawn = if self.has_overdraft { 0 } else { self.overdrawn_bytes.load(Ordering::Relaxed) };
        self.limit_bytes.saturating_add(overdrawn.min(self.limit_bytes / 4))
    }

    fn note_overdrawn(&self, bytes: usize) {
        if self.has_overdraft {
            self.overdrawn_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn live_caches(&self) -> Vec<Arc<dyn MemoryCache>> {
        self.caches.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// The number of bytes by which a reservation of `bytes` would exceed the limit.
    fn shortfall(&self, bytes: usize) -> usize {
        self.used_bytes().saturating_add(bytes).saturating_sub(self.ceiling_bytes())
    }

    fn evict_for(&self, bytes: usize, caches: &[Arc<dyn MemoryCache>]) {
        for cache in caches {
            match self.shortfall(bytes) {
                0 => return,
                shortfall => cache.evict(shortfall),
            }
        }
    }

    /// Adds `bytes` to the used bytes if they fit, after evicting caches if that helps. Otherwise, the error is the used bytes.
    fn add_evicting(&self, bytes: usize) -> std::result::Result<(), usize> {
        for _ in 0..EVICTIONS_MAX {
            let Err(used) = add_within(&self.used_bytes, bytes, self.ceiling_bytes()) else { return Ok(()) };
            let caches = self.live_caches();
            // Do not evict the caches of other sessions for a request that would fail anyway.
            if self.shortfall(bytes) > caches.iter().map(|cache| cache.reserved_bytes()).sum() {
                return Err(used);
            }
            self.evict_for(bytes, &caches);
        }
        add_within(&self.used_bytes, bytes, self.ceiling_bytes())
    }

    /// An empty reservation, which can grow later.
    pub fn empty(self: &Arc<Self>) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }

    /// A reservation that may exceed the limit, for work that has already been accepted and must not fail, such as applying a
    /// committed entry. It exceeds the limit only when the caches are empty, and new work is then refused until it is released.
    pub fn reserve_unchecked(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.add(bytes);
        Reservation { budget: self.clone(), bytes }
    }

    fn add(&self, bytes: usize) {
        self.note_overdrawn(bytes);
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        for quota in &self.quotas {
            quota.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        self.evict_excess();
    }

    fn try_add(&self, what: &str, bytes: usize) -> Result<()> {
        for (at, quota) in self.quotas.iter().enumerate() {
            quota.try_add(what, bytes).inspect_err(|_| give_back(&self.quotas[..at], bytes))?;
        }
        self.add_evicting(bytes).map(|()| self.note_overdrawn(bytes)).map_err(|used| {
            give_back(&self.quotas, bytes);
            Error::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(format!(
                "{what} needs {bytes} bytes; {used} of {} bytes are in use.",
                self.limit_bytes
            ))
        })
    }
}

/// Reserved memory, which is released when this value is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl Reservation {
    /// Reserves another `bytes`, or fails with 53200 and leaves the reservation unchanged.
    pub fn try_grow(&mut self, what: &str, bytes: usize) -> Result<()> {
        // Unchecked reservations may have exceeded the limit, but that is no reason to refuse work that needs no memory.
        if bytes == 0 {
            return Ok(());
        }
        self.budget.try_add(what, bytes)?;
        self.bytes += bytes;
        Ok(())
    }

    /// Reserves another `bytes`, even beyond the limit; see [`MemoryBudget::reserve_unchecked`].
    pub fn grow_unchecked(&mut self, bytes: usize) {
        self.budget.add(bytes);
        self.bytes += bytes;
    }

    /// Resizes the reservation to exactly `bytes`, even beyond the limit.
    pub fn resize_unchecked(&mut self, bytes: usize) {
        match bytes.checked_sub(self.bytes) {
            Some(0) => {}
            Some(more) => self.grow_unchecked(more),
            None => self.shrink(self.bytes - bytes),
        }
    }

    /// The budget from which the memory was reserved.
    pub fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }

    /// Releases `bytes`, or the whole reservation if it is smaller.
    pub fn shrink(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        if bytes == 0 {
            return;
        }
        self.bytes -= bytes;
        self.budget.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
        give_back(&self.budget.quotas, bytes);
        if self.budget.has_overdraft {
            self.budget.overdrawn_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// The size of the reservation, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn resident_bytes_are_the_anonymous_pages() {
        let agrees = |_| {
            let status = std::fs::read_to_string("/proc/self/status").expect("Linux has the file");
            let field = status.split("RssAnon:").nth(1).and_then(|rest| rest.split_whitespace().next());
            let kilobytes: u64 = field.and_then(|it| it.parse().ok()).expect("the file has the field");
            resident_bytes().is_some_and(|bytes| bytes.abs_diff(kilobytes << 10) < 1 << 20)
        };
        // Other tests may allocate between the two readings.
        assert!((0..1_000).any(agrees));
    }

    #[test]
    fn a_reservation_is_refused_past_the_limit_and_given_back_on_drop() {
        let budget = MemoryBudget::new(100);
        let held = budget.try_reserve("test", 80).expect("fits");
        let refused = budget.try_reserve("test", 21).expect_err("does not fit");
        assert_eq!(refused.state(), SqlState::OUT_OF_MEMORY);
        drop(held);
        assert_eq!(budget.used_bytes(), 0);
        assert_eq!(budget.try_reserve("test", 100).expect("fits again").bytes(), 100);
    }

    #[test]
    fn an_empty_reservation_succeeds_beyond_the_limit() {
        let budget = MemoryBudget::new(100);
        let _unchecked = budget.reserve_unchecked(120);
        assert!(budget.try_reserve("test", 0).is_ok() && budget.try_reserve("test", 1).is_err());
    }

    #[test]
    fn an_overdraft_takes_no_memory_from_other_work() {
        let budget = MemoryBudget::new(100);
        let _statement = budget.try_reserve("test", 90).expect("fits");
        let flush = budget.with_overdraft().try_reserve("test", 25).expect("may pass the limit");
        let other = budget.try_reserve("test", 10).expect("still fits");
        assert!(budget.try_reserve("test", 1).is_err());
        drop((flush, other));
        assert!(budget.try_reserve("test", 11).is_err());
    }

    struct Entries(Mutex<Vec<Reservation>>);

    impl MemoryCache for Entries {
        fn reserved_bytes(&self) -> usize {
            self.0.lock().iter().map(Reservation::bytes).sum()
        }

        fn evict(&self, bytes: usize) {
            let rest = self.reserved_bytes().saturating_sub(bytes);
            while self.reserved_bytes() > rest {
                self.0.lock().pop();
            }
        }
    }

    /// A budget of 100 bytes, which a cache has filled with entries of 10.
    fn filled_by_a_cache() -> (Arc<MemoryBudget>, Arc<Entries>) {
        let budget = MemoryBudget::new(100);
        let cache = Arc::new(Entries(Mutex::new(std::iter::from_fn(|| budget.reserve_spare(10)).collect())));
        budget.add_cache(&cache);
        assert_eq!(cache.reserved_bytes(), 100);
        (budget, cache)
    }

    #[test]
    fn unreserved_memory_shrinks_caches_and_refuses_nothing() {
        let (budget, cache) = filled_by_a_cache();
        assert!(!budget.is_tight_with(60));
        budget.set_unreserved(30);
        assert!(
            cache.reserved_bytes() == 70 && budget.reserve_spare(1).is_none() && budget.is_tight_with(60)
        );
        budget.set_unreserved(1_000);
        assert_eq!(cache.reserved_bytes(), 50);
        assert!(budget.try_reserve("test", 100).is_ok());
    }

    #[test]
    fn a_cache_gives_way_to_other_reservations() {
        let (budget, cache) = filled_by_a_cache();
        assert!(budget.reserve_spare(1).is_none());
        let _checked = budget.with_quotas(Vec::new()).try_reserve("test", 25).expect("the cache gives way");
        assert_eq!((cache.reserved_bytes(), budget.used_bytes()), (70, 95));
        let _unchecked = budget.reserve_unchecked(20);
        assert_eq!((cache.reserved_bytes(), budget.used_bytes()), (50, 95));
        budget.try_reserve("test", 56).expect_err("does not fit beside the other two");
        assert_eq!(cache.reserved_bytes(), 50, "a hopeless request evicts nothing");
    }

    #[test]
    fn an_entry_that_is_stored_after_the_limit_was_passed_is_evicted() {
        let (budget, cache) = filled_by_a_cache();
        let unstored = cache.0.lock().pop().expect("an entry");
        let _unchecked = budget.reserve_unchecked(95);
        assert_eq!(budget.used_bytes(), 105);
        cache.0.lock().push(unstored);
        budget.evict_excess();
        assert_eq!(budget.used_bytes(), 95);
    }

    #[test]
    fn a_reservation_counts_against_all_limits_or_none() {
        let (process, used) = (MemoryBudget::new(100), [Arc::<AtomicUsize>::default(), Arc::default()]);
        let quota = |at: usize, holder: &str, limit_bytes| MemoryQuota {
            holder: holder.to_owned(),
            setting: "limit",
            limit_bytes,
            used_bytes: used[at].clone(),
        };
        let budget = process.with_quotas(vec![quota(0, "a", 60), quota(1, "b", 50)]);
        let counts =
            || [used[0].load(Ordering::Relaxed), used[1].load(Ordering::Relaxed), process.used_bytes()];
        let refusal =
            |bytes| budget.try_reserve("test", bytes).expect_err("does not fit").message().to_owned();
        let (mut own, other) = (budget.try_reserve("test", 20).expect("fits"), process.reserve_unchecked(70));
        assert_eq!(
            [41, 31, 11].map(refusal),
            ["out of memory for a", "out of memory for b", "out of memory"]
        );
        assert_eq!(counts(), [20, 20, 90]);
        own.grow_unchecked(100);
        assert_eq!(counts(), [120, 120, 190]);
        drop((own, other));
        assert_eq!(counts(), [0, 0, 0]);
    }
}
