//! A bounded set of the plans that one query keeps, such as those for different values of its LIMIT or for different search paths,
//! and the rule by which a full cache takes in new entries.

/// Whether an entry that replaces another counts as used when it is added, given a number that grows with each such entry. A cycle that
/// is longer than a cache would evict each entry just before it is needed, so seven of eight are the next to go unless they are found.
pub fn is_favoured_entry(number: u64) -> bool {
    // Multiples of the golden ratio have no period that could coincide with that of a workload.
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15) < u64::MAX / 8
}

/// At most `MAX` plans, of which a new one replaces the least recently used. `MAX` must not be zero.
#[derive(Debug)]
pub struct RecentPlans<P, const MAX: usize> {
    /// The most recently used plan comes first.
    plans: Vec<P>,
    replaced: u64,
}

impl<P, const MAX: usize> Default for RecentPlans<P, MAX> {
    fn default() -> Self {
        RecentPlans { plans: Vec::new(), replaced: 0 }
    }
}

impl<P, const MAX: usize> RecentPlans<P, MAX> {
    /// The plans, beginning with the most recently used.
    pub fn all(&self) -> &[P] {
        &self.plans
    }

    /// As [`Self::all`]. A change does not count as a use.
    pub(super) fn all_mut(&mut self) -> &mut [P] {
        &mut self.plans
    }

    /// The most recently used of the plans that suit. It becomes the first.
    pub fn find(&mut self, suits: impl Fn(&P) -> bool) -> Option<&mut P> {
        let place = self.plans.iter().position(suits)?;
        self.plans[..=place].rotate_right(1);
        self.plans.first_mut()
    }

    /// Drops the plans that fail a test.
    pub fn retain(&mut self, stays: impl Fn(&P) -> bool) {
        self.plans.retain(stays);
    }

    /// Drops the plan at a position of [`Self::all`].
    pub fn remove(&mut self, place: usize) {
        self.plans.remove(place);
    }

    /// Adds a plan. In a full set, it stays last until it is found, unless it is [favoured](is_favoured_entry).
    pub fn add(&mut self, plan: P) {
        let is_full = self.plans.len() >= MAX;
        if is_full {
            self.plans.pop();
            self.replaced += 1;
        }
        match is_full && !is_favoured_entry(self.replaced) {
            true => self.plans.push(plan),
            false => self.plans.insert(0, plan),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Counts = RecentPlans<usize, 32>;

    /// How many of these counts need a new plan.
    fn planned(plans: &mut Counts, counts: impl Iterator<Item = usize>) -> usize {
        let mut planned = 0;
        for count in counts {
            if plans.find(|plan| *plan == count).is_none() {
                plans.add(count);
                planned += 1;
            }
            assert!(plans.all().len() <= 32);
        }
        planned
    }

    #[test]
    fn counts_that_fit_are_planned_once() {
        assert_eq!(planned(&mut Counts::default(), (0..1000).map(|run| run % 32)), 32);
        assert_eq!(planned(&mut Counts::default(), (0..1000).map(|run| run / 10)), 100);
    }

    #[test]
    fn a_frequent_count_outlasts_those_that_never_repeat() {
        let counts = (0..1000).map(|run| if run % 2 == 0 { 0 } else { run });
        assert_eq!(planned(&mut Counts::default(), counts), 501);
    }

    #[test]
    fn a_cycle_that_is_too_long_keeps_most_plans() {
        assert!(planned(&mut Counts::default(), (0..4000).map(|run| run % 40)) < 1200);
    }

    #[test]
    fn a_full_set_takes_in_new_counts_that_alternate() {
        let mut plans = Counts::default();
        planned(&mut plans, 100..200);
        // At most 13 new plans pass until one is favoured, and the other count then keeps the last place.
        assert!(planned(&mut plans, (0..1000).map(|run| run % 2)) <= 14);
    }
}
