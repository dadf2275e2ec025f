//! Finds the rows that have outlived their table's time to live. Each chunk and segment keeps its rows sorted by expiration time, so
//! that a reader only pays for the rows that have expired since the previous reader.

use crate::columns::{batch_of, schema_of};
use crate::{ColumnDef, ComputedValues, TableLayout};
use arrow::array::{ArrayRef, AsArray, TimestampMicrosecondArray};
use arrow::datatypes::TimestampMicrosecondType;
use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, MemoryBudget, Reservation, Result};
use quiver_index::RowSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Expiration times are computed for this many rows at once.
const BATCH_ROWS: u32 = 16 * 1024;

/// Computes when the rows of a table expire.
#[derive(Debug)]
pub struct ExpiryRule {
    /// No other rule of this process has this number.
    number: u64,
    layout: TableLayout,
    times: Arc<dyn ComputedValues>,
}

impl ExpiryRule {
    /// A rule for a table with these columns. `times` returns a timestamp for each row, or NULL if the row never expires.
    pub fn new(columns: Vec<ColumnDef>, times: Arc<dyn ComputedValues>) -> Arc<ExpiryRule> {
        static RULES: AtomicU64 = AtomicU64::new(0);
        let layout = TableLayout { columns, ..TableLayout::default() };
        Arc::new(ExpiryRule { number: RULES.fetch_add(1, Ordering::Relaxed), layout, times })
    }

    /// The columns that the rule reads.
    pub fn columns(&self) -> &[ColumnId] {
        self.times.columns()
    }

    /// Whether each of some rows has expired at `now_us`. `inputs` are the values of [`ExpiryRule::columns`].
    pub fn are_expired(&self, inputs: Vec<ArrayRef>, rows: usize, now_us: i64) -> Result<Vec<bool>> {
        let times = self.times(&batch_of(schema_of(&self.layout, self.columns())?, inputs, rows)?)?;
        Ok(times.iter().map(|time| time.is_some_and(|time| time <= now_us)).collect())
    }

    fn times(&self, inputs: &RecordBatch) -> Result<TimestampMicrosecondArray> {
        let times = self.times.evaluate(inputs)?;
        let times = times.as_primitive_opt::<TimestampMicrosecondType>().cloned();
        times.ok_or_else(|| Error::internal("an expiration time is not a timestamp"))
    }
}

/// A rule, and the time at which a reader applies it.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The table's rule.
    pub rule: Arc<ExpiryRule>,
    /// The reader's time, in microseconds since 1970.
    pub now_us: i64,
}

/// The rows of a chunk or a segment, as a schedule reads them.
pub(crate) trait Expiring {
    /// The number of rows, including deleted ones.
    fn row_count(&self) -> u32;
    /// Some columns of a range of rows.
    fn inputs(&self, layout: &TableLayout, columns: &[ColumnId], rows: Range<u32>) -> Result<RecordBatch>;
    /// Where the schedule is kept, and the budget that counts its memory.
    fn cache(&self) -> (&ExpiryCache, &Arc<MemoryBudget>);
}

impl Expiry {
    /// The expired rows of a part, including deleted ones. Returns `None` if there are none.
    pub(crate) fn rows_of(&self, part: &impl Expiring) -> Result<Option<Arc<RowSet>>> {
        let mut cached = part.cache().0.schedule.lock();
        let schedule = match cached.take().filter(|schedule| schedule.rule == self.rule.number) {
            Some(schedule) => schedule,
            None => Box::new(Schedule::new(part, &self.rule)?),
        };
        Ok(cached.insert(schedule).expired_at(self.now_us))
    }
}

/// The schedule of one chunk or segment, under the rule that was used last.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCache {
    schedule: Mutex<Option<Box<Schedule>>>,
}

/// The order in which the rows of one chunk or segment expire.
#[derive(Debug)]
struct Schedule {
    rule: u64,
    /// The expiration times in ascending order, and the row of each.
    times: Vec<i64>,
    rows: Vec<u32>,
    /// A prefix of `rows`, as a set.
    expired: Arc<RowSet>,
    _memory: Reservation,
}

impl Schedule {
    fn new(part: &impl Expiring, rule: &ExpiryRule) -> Result<Schedule> {
        let mut entries: Vec<(i64, u32)> = Vec::new();
        for start in (0..part.row_count()).step_by(BATCH_ROWS as usize) {
            let range = start..part.row_count().min(start.saturating_add(BATCH_ROWS));
            let times = rule.times(&part.inputs(&rule.layout, rule.columns(), range.clone())?)?;
            entries.extend(times.iter().zip(range).filter_map(|(time, row)| Some((time?, row))));
        }
        entries.sort_unstable();
        let (_, budget) = part.cache();
        // Expired rows could not be deleted without the schedule, so its memory is counted but never refused.
        let bytes = entries.len() * (size_of::<i64>() + size_of::<u32>()) + part.row_count() as usize / 8;
        let memory = budget.reserve_unchecked(bytes);
        let (times, rows) = entries.into_iter().unzip();
        Ok(Schedule {
            rule: rule.number,
            times,
            rows,
            expired: Arc::new(RowSet::new(part.row_count())),
            _memory: memory,
        })
    }

    /// Moves the cached set to a time, which is earlier than the previous one for a reader with an old snapshot.
    fn expired_at(&mut self, now_us: i64) -> Option<Arc<RowSet>> {
        let (wanted, cached) =
            (self.times.partition_point(|time| *time <= now_us), self.expired.len() as usize);
        if wanted == 0 {
            return None;
        }
        if wanted > cached {
            Arc::make_mut(&mut self.expired).extend(self.rows[cached..wanted].iter().copied());
        } else if wanted < cached {
            let expired = Arc::make_mut(&mut self.expired);
            for row in &self.rows[wanted..cached] {
                expired.remove(*row);
            }
        }
        Some(self.expired.clone())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::chunk::{Born, Chunk};
    use crate::snapshot::part::Part;
    use crate::testing::{KEY, Row, layout, rows};
    use arrow::datatypes::Int64Type;
    use quiver_base::Timestamp;

    /// A row expires at the time of its key.
    #[derive(Debug)]
    struct AtKey;

    impl ComputedValues for AtKey {
        fn columns(&self) -> &[ColumnId] {
            &[KEY]
        }

        fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef> {
            Ok(Arc::new(
                batch.column(0).as_primitive::<Int64Type>().reinterpret_cast::<TimestampMicrosecondType>(),
            ))
        }
    }

    #[test]
    fn readers_in_any_order_of_time_get_their_own_rows() {
        let own: Vec<Row> = (0..).zip([30, 10, 20, 10]).map(|(id, key)| Row::new(id, key)).collect();
        let chunk = Chunk::new(rows(&own), Born::All(Timestamp(1)), &MemoryBudget::unlimited());
        let (part, rule) = (Part::own(Arc::new(chunk)), ExpiryRule::new(layout().columns, Arc::new(AtKey)));
        let at = |now_us| Expiry { rule: rule.clone(), now_us }.rows_of(&part).unwrap();
        let listed = |rows: Option<Arc<RowSet>>| rows.unwrap().iter().collect::<Vec<_>>();
        assert!(at(9).is_none());
        let held = at(20);
        assert_eq!(listed(at(30)), [0, 1, 2, 3]);
        assert_eq!(listed(at(10)), [1, 3]);
        assert_eq!(listed(held), [1, 2, 3]);
    }
}
