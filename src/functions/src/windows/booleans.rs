//! `bool_and` and `bool_or` over a moving frame. They count the true and the false values, so that a row can leave the frame.

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::Accumulator;

/// The accumulator.
#[derive(Debug)]
pub(super) struct Counted {
    /// The value of which a single one decides the result.
    decisive: bool,
    /// The number of rows that are false, and of those that are true.
    counts: [usize; 2],
}

impl Counted {
    /// The accumulator for the aggregate with a name, if it is one of the two.
    pub(super) fn of(name: &str) -> Option<Counted> {
        matches!(name, "bool_and" | "bool_or")
            .then(|| Counted { decisive: name == "bool_or", counts: [0; 2] })
    }

    fn change(&mut self, values: &dyn Array, by: fn(usize, usize) -> usize) -> Result<()> {
        let values = values.as_boolean();
        self.counts = [by(self.counts[0], values.false_count()), by(self.counts[1], values.true_count())];
        Ok(())
    }
}

impl Accumulator for Counted {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change(&values[0], usize::saturating_add)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change(&values[0], usize::saturating_sub)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let is_decided = self.counts[usize::from(self.decisive)] > 0;
        Ok(ScalarValue::Boolean((self.counts != [0; 2]).then_some(is_decided == self.decisive)))
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window is not put together from parts")
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window is not put together from parts")
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}
