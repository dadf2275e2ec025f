//! One memory limit for the process. Queries, memtables, index builds and caches reserve from it before they
//! allocate; past it a reservation fails with 53200 and the caller backs off or gives up. Sessions with quotas see the same
//! limit through a budget that counts against their quotas, too.

use crate::{Error, Result, SqlState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A shared limit in bytes.
#[derive(Debug)]
pub struct MemoryBudget {
    limit_bytes: usize,
    used_bytes: Arc<AtomicUsize>,
    quotas: Vec<MemoryQuota>,
}

/// A limit for a part of the reservations.
#[derive(Debug)]
pub struct MemoryQuota {
    /// Whose it is, as an error names them.
    pub holder: String,
    /// The setting that has the limit.
    pub setting: &'static str,
    /// The limit in bytes.
    pub limit_bytes: usize,
    /// What the holder has reserved, through any budget.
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

/// Adds to a counter unless it would pass the limit. The error is its value then.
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
        Arc::new(MemoryBudget { limit_bytes, used_bytes: Arc::default(), quotas: Vec::new() })
    }

    /// A budget that shares this one's memory, for reservations that also count against `quotas`.
    pub fn with_quotas(&self, quotas: Vec<MemoryQuota>) -> Arc<Self> {
        Arc::new(MemoryBudget { limit_bytes: self.limit_bytes, used_bytes: self.used_bytes.clone(), quotas })
    }

    /// The quotas that its reservations count against.
    pub fn quotas(&self) -> &[MemoryQuota] {
        &self.quotas
    }

    /// The least of the limit and the quotas, in bytes.
    pub fn least_limit_bytes(&self) -> usize {
        self.quotas.iter().map(|quota| quota.limit_bytes).fold(self.limit_bytes, usize::min)
    }

    /// No limit, for tests and tools.
    pub fn unlimited() -> Arc<Self> {
        Self::new(usize::MAX)
    }

    /// The limit in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// What is reserved now, in bytes.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Reserves `bytes`, or fails with 53200 naming `what`.
    pub fn try_reserve(self: &Arc<Self>, what: &str, bytes: usize) -> Result<Reservation> {
        let mut reservation = self.empty();
        reservation.try_grow(what, bytes)?;
        Ok(reservation)
    }

    /// A reservation of nothing, to grow later.
    pub fn empty(self: &Arc<Self>) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }

    /// A reservation that may pass the limit: for what has been accepted already and must not fail, such as
    /// applying a committed entry. New work is refused until it is given back.
    pub fn reserve_unchecked(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.add(bytes);
        Reservation { budget: self.clone(), bytes }
    }

    fn add(&self, bytes: usize) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        for quota in &self.quotas {
            quota.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn try_add(&self, what: &str, bytes: usize) -> Result<()> {
        for (at, quota) in self.quotas.iter().enumerate() {
            quota.try_add(what, bytes).inspect_err(|_| give_back(&self.quotas[..at], bytes))?;
        }
        add_within(&self.used_bytes, bytes, self.limit_bytes).map_err(|used| {
            give_back(&self.quotas, bytes);
            Error::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(format!(
                "{what} needs {bytes} bytes; {used} of {} bytes are in use.",
                self.limit_bytes
            ))
        })
    }
}

/// Reserved bytes; given back when dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl Reservation {
    /// Reserves `bytes` more, or fails with 53200 and keeps what it had.
    pub fn try_grow(&mut self, what: &str, bytes: usize) -> Result<()> {
        self.budget.try_add(what, bytes)?;
        self.bytes += bytes;
        Ok(())
    }

    /// Takes `bytes` more even past the limit; see [`MemoryBudget::reserve_unchecked`].
    pub fn grow_unchecked(&mut self, bytes: usize) {
        self.budget.add(bytes);
        self.bytes += bytes;
    }

    /// Where it was reserved.
    pub fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }

    /// Gives back `bytes`, at most what is held.
    pub fn shrink(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        if bytes == 0 {
            return;
        }
        self.bytes -= bytes;
        self.budget.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
        give_back(&self.budget.quotas, bytes);
    }

    /// What is held, in bytes.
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
