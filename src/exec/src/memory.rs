//! DataFusion's memory pool, which draws on the memory budget of the process and tells large operators when to spill.

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, Reservation};
use std::fmt;
use std::sync::Arc;

/// The operators that can spill get this share of the limit together.
const SPILLING_SHARE: usize = 2;
/// An operator below this share of the limit spills only if no memory is left at all. Its files would be too small to be of use.
pub(crate) const SMALL_SHARE: usize = 64;

/// All queries' memory, as one reservation that grows and shrinks.
#[derive(Debug)]
pub(crate) struct BudgetPool {
    pub(crate) budget: Arc<MemoryBudget>,
    /// Whether its statements have temporary files.
    may_spill: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    held: Reservation,
    /// The operators that can spill and hold some memory, by their ids.
    spilling: HashMap<usize, Spiller>,
    spilling_bytes: usize,
}

#[derive(Debug, Default)]
struct Spiller {
    bytes: usize,
    /// The size at which it was told to spill, or 0 once it has done so. It may take a quarter more meanwhile, because it fails if the
    /// memory for sorting its rows is refused.
    told_at: usize,
}

impl BudgetPool {
    pub(crate) fn new(budget: Arc<MemoryBudget>, may_spill: bool) -> Self {
        let state = State { held: budget.empty(), spilling: HashMap::new(), spilling_bytes: 0 };
        BudgetPool { budget, may_spill, state: Mutex::new(state) }
    }

    /// The id of a reservation's operator, if that can spill.
    fn spiller(&self, reservation: &MemoryReservation) -> Option<usize> {
        (self.may_spill && reservation.consumer().can_spill()).then(|| reservation.consumer().id())
    }

    /// When memory is short, the operators that hold more than the average spill first.
    fn should_spill(&self, state: &mut State, spiller: usize, additional: usize) -> bool {
        let (limit, all) = (self.budget.spill_limit_bytes(), state.spilling_bytes + additional);
        let average = all / state.spilling.len().max(1);
        let Some(own) = state.spilling.get_mut(&spiller) else { return false };
        let wanted = own.bytes + additional;
        let should_spill = wanted > (limit / SMALL_SHARE).max(own.told_at + own.told_at / 4)
            && wanted >= average
            && (all > limit / SPILLING_SHARE || self.budget.is_tight_with(additional));
        if should_spill && own.told_at == 0 {
            own.told_at = wanted;
        }
        should_spill
    }
}

impl State {
    fn count(&mut self, spiller: Option<usize>, change: impl Fn(usize) -> usize) {
        let Some(spiller) = spiller else { return };
        self.spilling_bytes = change(self.spilling_bytes);
        let Spiller { bytes, told_at } = self.spilling.remove(&spiller).unwrap_or_default();
        let bytes = change(bytes);
        let told_at = if bytes < told_at / 4 { 0 } else { told_at };
        self.spilling.extend((bytes > 0).then_some((spiller, Spiller { bytes, told_at })));
    }
}

/// The budget behind a pool.
pub(crate) fn budget_of(pool: &Arc<dyn MemoryPool>) -> Arc<MemoryBudget> {
    pool.downcast_ref::<BudgetPool>().map_or_else(MemoryBudget::unlimited, |it| it.budget.clone())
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

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        let mut state = self.state.lock();
        state.held.grow_unchecked(additional);
        state.count(self.spiller(reservation), |bytes| bytes + additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        let mut state = self.state.lock();
        state.held.shrink(shrink);
        state.count(self.spiller(reservation), |bytes| bytes.saturating_sub(shrink));
    }

    /// Operators answer `ResourcesExhausted` by spilling. The others get the budget's own error, which names the limit.
    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let (mut state, spiller) = (self.state.lock(), self.spiller(reservation));
        let name = reservation.consumer().name();
        // An operator collects its input in one reservation. With several, it is merging its files, and would fail if it were refused.
        let is_collecting =
            |it: &usize| state.spilling.get(it).is_some_and(|own| own.bytes == reservation.size());
        if spiller.filter(is_collecting).is_some_and(|it| self.should_spill(&mut state, it, additional)) {
            return Err(DataFusionError::ResourcesExhausted(format!(
                "{name} has used its share of the memory."
            )));
        }
        state.held.try_grow(name, additional).map_err(|refusal| match spiller {
            Some(_) => DataFusionError::ResourcesExhausted(refusal.detail().unwrap_or_default().to_owned()),
            None => quiver_types::to_datafusion(refusal),
        })?;
        state.count(spiller, |bytes| bytes + additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.state.lock().held.bytes()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.budget.least_limit_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::execution::memory_pool::MemoryConsumer;

    #[test]
    fn an_operator_is_told_to_spill_only_while_it_collects_its_input() {
        let pool: Arc<dyn MemoryPool> = Arc::new(BudgetPool::new(MemoryBudget::new(1_000), true));
        let merge = MemoryConsumer::new("aggregate").with_can_spill(true).register(&pool);
        assert!(merge.try_grow(490).is_ok());
        let groups = merge.new_empty();
        assert!(groups.try_grow(5).is_ok() && groups.try_grow(100).is_ok());
        assert!(groups.try_grow(500).is_err(), "the limit itself still holds");
        drop(groups);
        assert!(merge.try_grow(100).is_err());
    }
}
