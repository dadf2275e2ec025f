//! Values of `pg_snapshot` and `txid_snapshot`, such as `10:20:12,15`.

use quiver_base::{Error, Result, SqlState};
use std::fmt;

/// Which transactions had ended at some moment.
#[derive(Debug)]
pub struct Snapshot {
    /// All earlier transactions had ended.
    pub xmin: i64,
    /// This transaction and all later ones had not ended.
    pub xmax: i64,
    /// The transactions between the two that were in progress, in ascending order.
    pub active: Vec<i64>,
}

impl Snapshot {
    fn new(xmin: i64, xmax: i64, mut active: Vec<i64>) -> Option<Snapshot> {
        active.dedup();
        // The lower half of a transaction's id is never zero.
        let has_bounds = (1..=xmax).contains(&xmin) && xmin as u32 != 0 && xmax as u32 != 0;
        let is_valid = has_bounds && active.is_sorted() && active.iter().all(|id| (xmin..xmax).contains(id));
        is_valid.then_some(Snapshot { xmin, xmax, active })
    }

    pub(crate) fn parse(text: &str) -> Result<Snapshot> {
        let id = |digits: &str| digits.trim_start().parse().ok();
        let read = |(xmin, rest): (&str, &str)| {
            let (xmax, active) = rest.split_once(':')?;
            Snapshot::new(id(xmin)?, id(xmax)?, active.split_terminator(',').map(id).collect::<Option<_>>()?)
        };
        text.split_once(':').and_then(read).ok_or_else(|| {
            let message = format!("invalid input syntax for type pg_snapshot: \"{text}\"");
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })
    }

    /// Reads the binary form: the number of active transactions in four bytes, and then all ids in eight bytes each.
    pub fn decode(bytes: &[u8]) -> Result<Snapshot> {
        let read = |(count, ids): (&[u8; 4], &[u8])| {
            let ([xmin, xmax, active @ ..], []) = ids.as_chunks::<8>() else { return None };
            let id = |bytes: &[u8; 8]| i64::from_be_bytes(*bytes);
            Snapshot::new(id(xmin), id(xmax), active.iter().map(id).collect())
                .filter(|_| u32::from_be_bytes(*count) as usize == active.len())
        };
        let invalid =
            || Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "invalid external pg_snapshot data");
        bytes.split_first_chunk().and_then(read).ok_or_else(invalid)
    }

    /// Writes the binary form.
    pub fn encode(self) -> Vec<u8> {
        let count = (self.active.len() as u32).to_be_bytes();
        let ids = [self.xmin, self.xmax].into_iter().chain(self.active);
        count.into_iter().chain(ids.flat_map(i64::to_be_bytes)).collect()
    }
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let active: Vec<String> = self.active.iter().map(i64::to_string).collect();
        write!(f, "{}:{}:{}", self.xmin, self.xmax, active.join(","))
    }
}
