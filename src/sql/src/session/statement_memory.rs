//! Reserves memory for a statement's text, tree, plan and parameters. Long statements are charged to the memory limit before
//! these are built.

use super::Session;
use crate::statement::TEXT_COPIES;
use bytes::Bytes;
use quiver_base::{Reservation, Result};

/// Texts and parameters of up to this many bytes are not charged while they run.
const SHORT_BYTES: usize = 64 << 10;
/// The fixed charge for a prepared statement, however short.
const PREPARED_BYTES: usize = 16 << 10;
/// A parameter exists as received, as a value, as a converted value, and as the set or rows built from it.
const PARAMETER_COPIES: usize = 4;

impl Session {
    /// Reserves memory for a text that is about to be parsed and run.
    pub(super) fn reserve_text(&self, text: &str) -> Result<Option<Reservation>> {
        self.reserve("a long statement", text.len(), TEXT_COPIES)
    }

    /// Reserves memory for the parameters of a portal.
    pub(super) fn reserve_parameters(&self, values: &[Option<Bytes>]) -> Result<Option<Reservation>> {
        self.reserve_parameter_bytes(values.iter().flatten().map(Bytes::len).sum())
    }

    /// For parameters of this size.
    pub(super) fn reserve_parameter_bytes(&self, bytes: usize) -> Result<Option<Reservation>> {
        self.reserve("parameters", bytes, PARAMETER_COPIES)
    }

    /// Reserves memory for a prepared statement.
    pub(super) fn reserve_prepared(&self, text: &str) -> Result<Reservation> {
        let bytes = PREPARED_BYTES + text.len() * TEXT_COPIES;
        self.memory_to_prepare(text).try_reserve("a prepared statement", bytes)
    }

    fn reserve(&self, what: &str, bytes: usize, copies: usize) -> Result<Option<Reservation>> {
        let reserve = || self.memory().try_reserve(what, bytes * copies);
        (bytes > SHORT_BYTES).then(reserve).transpose()
    }
}
