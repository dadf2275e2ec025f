//! DataFusion's memory pool, which draws on the memory budget of the process.

use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Reservation, SqlState};
use std::fmt;
use std::sync::Arc;

/// All queries' memory, as one reservation that grows and shrinks.
#[derive(Debug)]
pub(crate) struct BudgetPool {
    pub(crate) budget: Arc<MemoryBudget>,
    held: Mutex<Reservation>,
    last_refusal: Mutex<Option<Error>>,
}

impl BudgetPool {
    pub(crate) fn new(budget: Arc<MemoryBudget>) -> Self {
        let held = Mutex::new(budget.empty());
        BudgetPool { budget, held, last_refusal: Mutex::default() }
    }

    /// A sort drops a refusal, tries to spill, and reports only that it cannot. For such an error this returns the pool's last refusal, which
    /// names the limit that was reached.
    pub(crate) fn refusal_behind(&self, error: &Error) -> Option<Error> {
        let is_spill = error.state() == SqlState::OUT_OF_MEMORY
            && error.detail().is_some_and(|detail| detail.contains("DiskManager is disabled"));
        is_spill.then(|| self.last_refusal.lock().clone()).flatten()
    }
}

impl fmt::Display for BudgetPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}(used: {})", self.name(), self.reserved())
    }
}

impl MemoryPool for BudgetPool {
    fn name(&self) -> &str {
        "budget"
    }

    fn grow(&self, _reservation: &MemoryReservation, additional: usize) {
        self.held.lock().grow_unchecked(additional);
    }

    fn shrink(&self, _reservation: &MemoryReservation, shrink: usize) {
        self.held.lock().shrink(shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.held
            .lock()
            .try_grow(reservation.consumer().name(), additional)
            .inspect_err(|refusal| *self.last_refusal.lock() = Some(refusal.clone()))
            // Not ResourcesExhausted: operators answer that by spilling, and there is nowhere to spill to.
            .map_err(quiver_types::to_datafusion)
    }

    fn reserved(&self) -> usize {
        self.held.lock().bytes()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.budget.limit_bytes())
    }
}
