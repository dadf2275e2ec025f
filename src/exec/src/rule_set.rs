//! The two sets of rules that a session can plan with.

/// Which rules plan a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleSet {
    /// The rules without which a plan is wrong, cannot run, or reads every pair of rows of a join.
    Basic,
    /// The optional rules as well.
    All,
}

impl RuleSet {
    /// Whether this set has the rules of another.
    pub(crate) fn includes(self, other: RuleSet) -> bool {
        self >= other
    }

    /// The rules of a table that are in this set.
    pub(crate) fn choose<R>(self, rules: Vec<(RuleSet, R)>) -> Vec<R> {
        rules.into_iter().filter(|(set, _)| self.includes(*set)).map(|(_, rule)| rule).collect()
    }
}
