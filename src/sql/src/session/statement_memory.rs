//! What statements take beside their rows: text, tree, plan and parameters. Long ones are counted against the memory limit before they are made.

use super::Session;
use crate::statement::TEXT_COPIES;
use bytes::Bytes;
use quiver_base::{Reservation, Result};

/// Texts and parameters up to this long are not counted while they run, in bytes.
const SHORT_BYTES: usize = 64 << 10;
/// What one that is kept takes, however short it is.
const PREPARED_BYTES: usize = 16 << 10;
/// A parameter as it came, as a value, as one of another type, and the set or the rows that are made of it.
const PARAMETER_COPIES: usize = 4;

impl Session {
    /// For a text that is about to be read and run.
    pub(super) fn reserve_text(&self, text: &str) -> Result<Option<Reservation>> {
        self.reserve("a long statement", text.len(), TEXT_COPIES)
    }

    /// For the parameters of a portal.
    pub(super) fn reserve_parameters(&self, values: &[Option<Bytes>]) -> Result<Option<Reservation>> {
        self.reserve_parameter_bytes(values.iter().flatten().map(Bytes::len).sum())
    }

    /// For parameters of this size.
    pub(super) fn reserve_parameter_bytes(&self, bytes: usize) -> Result<Option<Reservation>> {
        self.reserve("parameters", bytes, PARAMETER_COPIES)
    }

    /// For a statement that is kept by name.
    pub(super) fn reserve_prepared(&self, text: &str) -> Result<Reservation> {
        let bytes = PREPARED_BYTES + text.len() * TEXT_COPIES;
        self.memory_to_prepare(text).try_reserve("a prepared statement", bytes)
    }

    fn reserve(&self, what: &str, bytes: usize, copies: usize) -> Result<Option<Reservation>> {
        let reserve = || self.memory().try_reserve(what, bytes * copies);
        (bytes > SHORT_BYTES).then(reserve).transpose()
    }
}
