//! Calls a function on a batch in smaller pieces. This bounds memory, because constants are repeated for each row and a large one
//! would be multiplied by the row count. It also lets a slow function check for cancellation between pieces.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::concat;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDFImpl};
use quiver_base::{Error, MemoryBudget, SqlState};
use quiver_types::to_datafusion;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The target size of one piece's arguments, counting constants once per row.
const BYTES_AT_ONCE: usize = 8 << 20;
/// Results of at least this size count against the memory limit.
pub(super) const COUNTED_BYTES_MIN: usize = 1 << 20;
/// The limit on the total size of a batch's list results when no memory budget accounts for them.
const LIST_BYTES_MAX: usize = 400_000_000;
/// Fewer rows than this are not worth timing, or splitting to bound their time.
const TIMED_ROWS_MIN: usize = 256;
/// How long a function may run between checks for cancellation.
const TURN: Duration = Duration::from_millis(20);

/// The number of rows per piece that keeps repeated constants and long values within the target size.
pub(super) fn rows_at_once(args: &[ColumnarValue], rows: usize) -> usize {
    if rows <= 1 {
        return 1;
    }
    let bytes = |arg: &ColumnarValue| match arg {
        ColumnarValue::Scalar(ScalarValue::Utf8(Some(text))) => text.len(),
        ColumnarValue::Scalar(ScalarValue::Binary(Some(bytes))) => bytes.len(),
        ColumnarValue::Scalar(ScalarValue::List(list)) => {
            list.to_data().get_slice_memory_size().unwrap_or_default()
        }
        ColumnarValue::Scalar(_) => 0,
        ColumnarValue::Array(array) => value_bytes(array) / rows,
    };
    let bytes: usize = args.iter().map(bytes).sum();
    (BYTES_AT_ONCE / bytes.max(1)).max(1)
}

/// The total bytes of an array of texts, byte strings or lists. Other types count as 0.
fn value_bytes(array: &ArrayRef) -> usize {
    let length = |offsets: &[i32]| {
        offsets.last().zip(offsets.first()).map_or(0, |(end, start)| (end - start) as usize)
    };
    match array.data_type() {
        DataType::Utf8 => length(array.as_string::<i32>().value_offsets()),
        DataType::Binary => length(array.as_binary::<i32>().value_offsets()),
        DataType::List(_) => array.to_data().get_slice_memory_size().unwrap_or_default(),
        _ => 0,
    }
}

/// The measured time that a function takes per row, in nanoseconds, or 0 before the first measurement.
#[derive(Debug, Default)]
pub(super) struct Pace(AtomicU64);

impl Pace {
    /// The number of rows to pass in the next call.
    pub(super) fn rows_at_once(&self) -> usize {
        match self.0.load(Ordering::Relaxed) {
            0 => TIMED_ROWS_MIN,
            nanos => usize::try_from(TURN.as_nanos() as u64 / nanos).unwrap_or(usize::MAX).max(1),
        }
    }

    /// Runs `work`, which processes `rows` rows, and records its time per row.
    pub(super) fn timed<T>(&self, rows: usize, work: impl FnOnce() -> T) -> T {
        let nanos = self.0.load(Ordering::Relaxed);
        let is_slow = nanos > TURN.as_nanos() as u64 / TIMED_ROWS_MIN as u64;
        if rows < TIMED_ROWS_MIN && !is_slow {
            return work();
        }
        let began = Instant::now();
        let done = work();
        let taken = began.elapsed().as_nanos() as u64 / rows.max(1) as u64;
        // The estimate rises immediately, but falls by at most half per measurement.
        self.0.store(taken.max(nanos / 2).max(1), Ordering::Relaxed);
        done
    }
}

/// Evaluates a function for all rows, piece by piece. `at_once` returns the size of the next piece. Large results count against
/// the memory limit until they are concatenated.
pub(super) fn in_pieces(
    function: &dyn ScalarUDFImpl,
    args: &ScalarFunctionArgs,
    at_once: impl Fn() -> usize,
    memory: Option<&Arc<MemoryBudget>>,
) -> Result<ColumnarValue> {
    let mut results: Vec<ArrayRef> = Vec::new();
    let mut held = memory.map(|memory| memory.empty());
    let mut total = 0;
    let mut start = 0;
    while start < args.number_rows {
        let rows = at_once().min(args.number_rows - start);
        let piece = |arg: &ColumnarValue| match arg {
            ColumnarValue::Array(array) => ColumnarValue::Array(array.slice(start, rows)),
            constant => constant.clone(),
        };
        let piece = ScalarFunctionArgs {
            args: args.args.iter().map(piece).collect(),
            arg_fields: args.arg_fields.clone(),
            number_rows: rows,
            return_field: args.return_field.clone(),
            config_options: args.config_options.clone(),
        };
        let result = function.invoke_with_args(piece)?.into_array(rows)?;
        let bytes = value_bytes(&result);
        total += bytes;
        // A batch of values has 32-bit offsets.
        if total > i32::MAX as usize {
            let detail = format!("{} needs more than {total} bytes for a batch of rows.", function.name());
            return Err(to_datafusion(
                Error::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(detail),
            ));
        }
        if memory.is_none() && total > LIST_BYTES_MAX && matches!(result.data_type(), DataType::List(_)) {
            let message = format!("{} gives too many items for a batch of rows", function.name());
            return Err(to_datafusion(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)));
        }
        if let Some(held) = held.as_mut().filter(|_| bytes >= COUNTED_BYTES_MIN) {
            // Reserve twice the size, because concatenation copies the results.
            held.try_grow(function.name(), 2 * bytes).map_err(to_datafusion)?;
        }
        results.push(result);
        start += rows;
    }
    let results: Vec<&dyn Array> = results.iter().map(AsRef::as_ref).collect();
    Ok(ColumnarValue::Array(concat(&results)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_function_is_asked_for_few_rows() {
        let pace = Pace::default();
        assert_eq!(pace.rows_at_once(), TIMED_ROWS_MIN);
        pace.timed(TIMED_ROWS_MIN, || std::thread::sleep(TURN * 2));
        assert!(pace.rows_at_once() <= TIMED_ROWS_MIN / 2);
        for _ in 0..64 {
            pace.timed(TIMED_ROWS_MIN, || ());
        }
        assert!(pace.rows_at_once() > TIMED_ROWS_MIN);
    }
}
