//! Caches a session's recently analysed statements by text, because drivers often repeat a statement without preparing it. A
//! statement is cached only if its meaning is the same in every execution, and only while that holds.

use super::Shapes;
use hashbrown::HashMap;
use quiver_parser::{Parsed, Statement};
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of cached statements.
const STATEMENTS_MAX: usize = 64;
/// The maximum length of a cached statement, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 10;

/// The maximum number of cached parse results, and the maximum length of their texts in bytes.
const PARSED_MAX: usize = 16;
const PARSED_BYTES_MAX: usize = 1024;

/// The cached statements, keyed by text and by the parameter types that the client declared.
#[derive(Debug)]
pub(crate) struct KnownStatements<T> {
    /// The parse results of recent short texts, such as a repeated COPY, BEGIN or COMMIT. They depend only on the text.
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
    /// Iterates over the cached texts and their analyses.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|((text, _), entry)| (text.as_str(), &entry.analyzed))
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
