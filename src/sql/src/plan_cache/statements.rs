//! Caches a session's recently analysed statements by text, because drivers often repeat a statement without preparing it. A
//! statement is cached only if its meaning is the same in every execution, and only while that holds.
//!
//! The cache grows beyond its base size only for statements that return after they were evicted, so those that never repeat do not
//! use up the allowance that all sessions share.

use super::{Shapes, statement_bytes};
use hashbrown::{HashMap, HashSet};
use quiver_base::{MemoryBudget, Reservation, SqlType};
use quiver_exec::{RecentPlans, is_favoured_entry};
use quiver_parser::{Parsed, Statement};
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::Arc;

/// Every session may cache this many statements, whatever the others have taken.
const STATEMENTS_BASE: usize = 64;
/// The limit for the estimated memory of those statements.
const BASE_BYTES_MAX: usize = 32 << 20;
/// The maximum number of cached statements.
const STATEMENTS_MAX: usize = 1024;
/// The maximum number of analyses of one text, all of which a look-up may have to test. Each counts as a statement.
const ANALYSES_MAX: usize = 128;
/// The maximum number of evicted statements whose return is noticed.
const EVICTED_MAX: usize = 2 * STATEMENTS_MAX;
/// The maximum length of a cached statement, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 10;

/// The maximum number of cached parse results, and the maximum length of their texts in bytes.
const PARSED_MAX: usize = 16;
const PARSED_BYTES_MAX: usize = 1024;

/// The text of a statement, and how it was given.
type Key = (String, Usage);

/// How a text was given, with the declared types of its parameters. Different usages never share an analysis.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Usage {
    /// As a statement of its own, with the oids that the client declared or the kinds of the constants that became parameters.
    Statement(Vec<u64>),
    /// In PREPARE.
    Prepared(Vec<Option<SqlType>>),
    /// In DECLARE. The query of a cursor may have hidden columns, and locks and searches its rows in another way.
    Cursor(Vec<Option<SqlType>>),
    /// In DECLARE, with the kinds of the constants that became parameters.
    SharedCursor(Vec<u64>),
}

/// The cached statements.
#[derive(Debug)]
pub(crate) struct KnownStatements<T> {
    /// The parse results of recent short texts, such as a repeated COPY, BEGIN or COMMIT. They depend only on the text.
    parsed: VecDeque<(String, Vec<Arc<Parsed>>)>,
    /// A text has an analysis for each search path, set of policies or time zone under which it runs. No list is empty.
    entries: HashMap<Key, RecentPlans<Entry<T>, ANALYSES_MAX>>,
    /// The hashes of the keys that were evicted.
    evicted: HashSet<u64>,
    uses: u64,
    /// Which constants of the session's statements vary.
    pub(crate) shapes: Shapes,
}

#[derive(Debug)]
struct Entry<T> {
    analyzed: T,
    used: u64,
    /// Its estimated memory.
    bytes: usize,
    /// The entry's part of the allowance. `None` if it counts towards the base size.
    memory: Option<Reservation>,
}

impl<T> Default for KnownStatements<T> {
    fn default() -> Self {
        KnownStatements {
            parsed: VecDeque::new(),
            entries: HashMap::new(),
            evicted: HashSet::new(),
            uses: 0,
            shapes: Shapes::default(),
        }
    }
}

impl<T: Clone> KnownStatements<T> {
    /// Iterates over the cached texts and their analyses.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().flat_map(|((text, _), list)| {
            list.all().iter().map(move |entry| (text.as_str(), &entry.analyzed))
        })
    }

    pub(crate) fn parsed(&mut self, text: &str) -> Option<Vec<Arc<Parsed>>> {
        let place = self.parsed.iter().position(|(known, _)| known == text)?;
        self.parsed.make_contiguous()[..=place].rotate_right(1);
        self.parsed.front().map(|(_, parsed)| parsed.clone())
    }

    /// Caches the parse result of a short text. Administrative statements are skipped because they may contain a password.
    pub(crate) fn keep_parsed(&mut self, text: &str, parsed: &[Arc<Parsed>]) {
        let is_admin = |parsed: &Arc<Parsed>| matches!(parsed.statement, Statement::Admin(_));
        if text.len() <= PARSED_BYTES_MAX && !parsed.iter().any(is_admin) {
            self.parsed.truncate(PARSED_MAX - 1);
            self.parsed.push_front((text.to_owned(), parsed.to_vec()));
        }
    }

    /// The analysis of a text that was last found or added, which is usually the current one.
    pub(crate) fn latest(&mut self, key: &Key) -> Option<T> {
        self.uses += 1;
        let entry = self.entries.get_mut(key)?.find(|_| true)?;
        entry.used = self.uses;
        Some(entry.analyzed.clone())
    }

    /// Finds the analysis that is current, and drops those that are outdated for good.
    pub(crate) fn find(
        &mut self,
        key: &Key,
        is_current: impl Fn(&T) -> bool,
        is_outdated: impl Fn(&T) -> bool,
    ) -> Option<T> {
        self.uses += 1;
        let list = self.entries.get_mut(key)?;
        list.retain(|entry| !is_outdated(&entry.analyzed));
        if list.all().is_empty() {
            self.entries.remove(key);
            return None;
        }
        let entry = list.find(|entry| is_current(&entry.analyzed))?;
        entry.used = self.uses;
        Some(entry.analyzed.clone())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds an analysis that [`Self::find`] has not found.
    pub(crate) fn put(&mut self, key: Key, analyzed: T, allowance: &Arc<MemoryBudget>) {
        self.uses += 1;
        let has_returned = self.evicted.contains(&self.entries.hasher().hash_one(&key));
        let bytes = statement_bytes(&key.0);
        let mut has_evicted = false;
        let memory = loop {
            let (mut count, mut base_count, mut base_bytes) = (0, 0, 0);
            for entry in self.entries.values().flat_map(|list| list.all()) {
                count += 1;
                if entry.memory.is_none() {
                    base_count += 1;
                    base_bytes += entry.bytes;
                }
            }
            if base_count == 0 || base_count < STATEMENTS_BASE && base_bytes + bytes <= BASE_BYTES_MAX {
                break None;
            }
            if (has_returned || has_evicted)
                && count < STATEMENTS_MAX
                && let Ok(memory) = allowance.try_reserve("a cached statement", bytes)
            {
                break Some(memory);
            }
            self.evict();
            has_evicted = true;
        };
        let used = if has_returned && has_evicted && !is_favoured_entry(self.uses) { 0 } else { self.uses };
        self.entries.entry(key).or_default().add(Entry { analyzed, used, bytes, memory });
    }

    /// Drops the least recently used entry.
    fn evict(&mut self) {
        let uses = self.entries.iter().flat_map(|(key, list)| {
            list.all().iter().enumerate().map(move |(place, entry)| (entry.used, key, place))
        });
        let Some((_, key, place)) = uses.min_by_key(|(used, ..)| *used) else { return };
        let key = key.clone();
        if let Some(list) = self.entries.get_mut(&key).filter(|list| list.all().len() > 1) {
            list.remove(place);
        } else {
            self.entries.remove(&key);
        }
        if self.evicted.len() >= EVICTED_MAX {
            self.evicted.clear();
        }
        self.evicted.insert(self.entries.hasher().hash_one(&key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of these statements are not found.
    fn misses(
        known: &mut KnownStatements<usize>,
        allowance: &Arc<MemoryBudget>,
        numbers: impl Iterator<Item = usize>,
    ) -> usize {
        let mut misses = 0;
        for number in numbers {
            let key = (number.to_string(), Usage::Statement(Vec::new()));
            if known.latest(&key).is_none() {
                known.put(key, number, allowance);
                misses += 1;
            }
        }
        misses
    }

    #[test]
    fn the_cache_grows_only_for_statements_that_return() {
        let (mut known, allowance) = (KnownStatements::default(), MemoryBudget::unlimited());
        assert_eq!(misses(&mut known, &allowance, 0..400), 400);
        assert_eq!((known.iter().count(), allowance.used_bytes()), (STATEMENTS_BASE, 0));
        assert_eq!(misses(&mut known, &allowance, 0..400), 400 - STATEMENTS_BASE);
        assert_eq!(misses(&mut known, &allowance, 0..400), 0);
        drop(known);
        assert_eq!(allowance.used_bytes(), 0);
    }

    #[test]
    fn a_text_keeps_a_bounded_number_of_analyses_until_they_are_outdated() {
        let (mut known, allowance) = (KnownStatements::<usize>::default(), MemoryBudget::unlimited());
        let key: Key = (String::new(), Usage::Statement(Vec::new()));
        (0..200).for_each(|number| known.put(key.clone(), number, &allowance));
        assert_eq!(known.iter().count(), ANALYSES_MAX);
        assert_eq!(known.find(&key, |it| *it == 100, |_| false), Some(100));
        assert_eq!(known.find(&key, |_| false, |_| true), None);
        assert!(known.is_empty());
    }

    #[test]
    fn long_statements_fill_the_base_size_sooner() {
        let (mut known, allowance) = (KnownStatements::<usize>::default(), MemoryBudget::new(0));
        let text = "a".repeat(TEXT_BYTES_MAX);
        for number in 0..20 {
            known.put((text.clone(), Usage::Statement(vec![number])), 0, &allowance);
        }
        assert_eq!(known.iter().count(), BASE_BYTES_MAX / statement_bytes(&text));
    }

    #[test]
    fn a_cycle_that_exceeds_the_allowance_mostly_hits() {
        let (mut known, allowance) =
            (KnownStatements::default(), MemoryBudget::new(16 * statement_bytes("99")));
        assert!(misses(&mut known, &allowance, (0..5000).map(|run| run % 100)) < 1750);
        assert_eq!(known.iter().count(), STATEMENTS_BASE + 16);
    }
}
