//! The settings of a session that change how its statements are planned and executed.

/// Which rules plan a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleSet {
    /// The rules without which a plan is wrong, cannot run, or reads every pair of rows of a join.
    Basic,
    /// The optional rules as well.
    All,
}

impl RuleSet {
    /// Whether this set contains all rules of `other`.
    pub(crate) fn includes(self, other: RuleSet) -> bool {
        self >= other
    }

    /// Selects from a list of rules those that belong to this set.
    pub(crate) fn choose<R>(self, rules: Vec<(RuleSet, R)>) -> Vec<R> {
        rules.into_iter().filter(|(set, _)| self.includes(*set)).map(|(_, rule)| rule).collect()
    }
}

/// The planning and execution methods that a session allows. All give the same results, so a user can turn one off to
/// work around a bug in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Methods {
    /// The rules that plan the statement.
    pub rules: RuleSet,
    /// Whether short plans are executed inline, without streams and tasks.
    pub inline_execution: bool,
}

impl Default for Methods {
    fn default() -> Self {
        Methods { rules: RuleSet::All, inline_execution: true }
    }
}

/// Settings that change how a vector search runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SearchSettings {
    /// hnsw.ef_search.
    pub ef_search: usize,
    /// ivfflat.probes.
    pub probes: usize,
    /// `enable_indexscan`. If it is off, searches are exact.
    pub use_index: bool,
    /// Whether the statement declares a cursor, of which only the first rows may be read.
    pub is_for_cursor: bool,
}

impl Default for SearchSettings {
    fn default() -> Self {
        SearchSettings { ef_search: 40, probes: 1, use_index: true, is_for_cursor: false }
    }
}

/// How a session's vector searches are rechecked in the background.
#[derive(Clone, Copy, Debug)]
pub struct RecheckSettings {
    /// `quiver.recall_sample_rate`.
    pub sample_rate: f64,
    /// `quiver.recall_cpu_budget`, which is above 0 and at most 1.
    pub cpu_budget: f64,
}

/// When the session wants merge joins, by `enable_hashjoin` and `enable_mergejoin`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MergeJoins {
    /// Never.
    Never,
    /// Where a hash table would be too large.
    #[default]
    WhenLarge,
    /// Wherever indexes allow one.
    Always,
}
