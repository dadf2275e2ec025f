//! Steps through the values of a sequence.

use crate::Sequence;
use quiver_base::{Error, SqlState};

impl Sequence {
    /// The value after `value`; `None` past the end.
    pub fn after(&self, value: i64) -> Option<i64> {
        let next = value.checked_add(self.increment).filter(|next| (self.min..=self.max).contains(next));
        let start_over = if self.increment > 0 { self.min } else { self.max };
        next.or(self.cycle.then_some(start_over))
    }

    /// The next value, or `None` if the sequence is exhausted.
    pub fn position(&self) -> Option<i64> {
        (!self.exhausted).then_some(self.next)
    }

    /// Sets the next value. `None` marks the sequence as exhausted.
    pub fn set_position(&mut self, position: Option<i64>) {
        self.exhausted = position.is_none();
        self.next = position.unwrap_or(self.next);
    }

    /// The error for a sequence that has no further value.
    pub fn used_up(&self) -> Error {
        let (end, limit) = if self.increment > 0 { ("maximum", self.max) } else { ("minimum", self.min) };
        Error::new(
            SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
            format!("nextval: reached {end} value of sequence \"{}\" ({limit})", self.name),
        )
    }
}
