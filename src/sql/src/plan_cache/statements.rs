//! Statements that a session analysed lately, by their text: drivers send the same one again and again without preparing it. Only
//! what means the same each time is kept, and only as long as it does.

use super::Shapes;
use hashbrown::HashMap;
use quiver_parser::{Parsed, Statement};
use std::collections::VecDeque;
use std::sync::Arc;

/// Statements kept.
const STATEMENTS_MAX: usize = 64;
/// Longer ones are not kept, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 10;

/// Texts that are kept as they were parsed, and the length of the longest, in bytes.
const PARSED_MAX: usize = 16;
const PARSED_BYTES_MAX: usize = 1024;

/// The statements, with the types that the client declared.
#[derive(Debug)]
pub(crate) struct KnownStatements<T> {
    /// Short texts that came lately as they were parsed, which depends on nothing else: COPY of one batch after the other, BEGIN, COMMIT.
    parsed: VecDeque<(String, Vec<Arc<Parsed>>)>,
    entries: HashMap<(String, Vec<u64>), Entry<T>>,
    uses: u64,
    /// Which constants of the session's statements vary.
    pub(crate) shapes: Shapes,
}

#[derive(Debug)]
struct Entry<T> {
    analyzed: T,
    used: u64,
}

impl<T> Default for KnownStatements<T> {
    fn default() -> Self {
        KnownStatements {
            parsed: VecDeque::new(),
            entries: HashMap::new(),
            uses: 0,
            shapes: Shapes::default(),
        }
    }
}

impl<T: Clone> KnownStatements<T> {
    /// Texts, and what they were found to be.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|((text, _), entry)| (text.as_str(), &entry.analyzed))
    }

    pub(crate) fn parsed(&mut self, text: &str) -> Option<Vec<Arc<Parsed>>> {
        let place = self.parsed.iter().position(|(known, _)| known == text)?;
        self.parsed.make_contiguous()[..=place].rotate_right(1);
        self.parsed.front().map(|(_, parsed)| parsed.clone())
    }

    /// Not what may name a password.
    pub(crate) fn keep_parsed(&mut self, text: &str, parsed: &[Arc<Parsed>]) {
        let is_admin = |parsed: &Arc<Parsed>| matches!(parsed.statement, Statement::Admin(_));
        if text.len() <= PARSED_BYTES_MAX && !parsed.iter().any(is_admin) {
            self.parsed.truncate(PARSED_MAX - 1);
            self.parsed.push_front((text.to_owned(), parsed.to_vec()));
        }
    }

    pub(crate) fn find(&mut self, key: &(String, Vec<u64>)) -> Option<T> {
        self.uses += 1;
        let entry = self.entries.get_mut(key)?;
        entry.used = self.uses;
        Some(entry.analyzed.clone())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn remove(&mut self, key: &(String, Vec<u64>)) {
        self.entries.remove(key);
    }

    pub(crate) fn put(&mut self, key: (String, Vec<u64>), analyzed: T) {
        self.uses += 1;
        let entry = Entry { analyzed, used: self.uses };
        self.entries.insert(key, entry);
        if self.entries.len() > STATEMENTS_MAX {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.used);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                self.entries.remove(&oldest);
            }
        }
    }
}
