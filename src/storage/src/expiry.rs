//! Finds the rows that have outlived their table's time to live. Each chunk and segment records, for each block of rows, how long
//! its set of expired rows stays valid. A reader examines only the blocks in which a row has expired since the previous reader.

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

/// The number of rows in a block.
const BLOCK_ROWS: u32 = 4096;

/// Computes when the rows of a table expire.
#[derive(Debug)]
pub struct ExpiryRule {
    /// No other rule of this process has this number.
    number: u64,
    /// The name of its results in the column cache.
    name: String,
    layout: TableLayout,
    times: Arc<dyn ComputedValues>,
}

impl ExpiryRule {
    /// A rule for a table with these columns. `times` returns a timestamp for each row, or NULL if the row never expires.
    pub fn new(columns: Vec<ColumnDef>, times: Arc<dyn ComputedValues>) -> Arc<ExpiryRule> {
        static RULES: AtomicU64 = AtomicU64::new(0);
        let layout = TableLayout { columns, ..TableLayout::default() };
        let number = RULES.fetch_add(1, Ordering::Relaxed);
        // No field of a document has a zero byte in its name.
        Arc::new(ExpiryRule { number, name: format!("\0expiry {number}"), layout, times })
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
        timestamps(&self.times.evaluate(inputs)?)
    }

    fn times_of(&self, part: &impl Expiring, rows: Range<u32>) -> Result<ArrayRef> {
        self.times.evaluate(&part.inputs(&self.layout, self.columns(), rows)?)
    }
}

fn timestamps(times: &ArrayRef) -> Result<TimestampMicrosecondArray> {
    let times = times.as_primitive_opt::<TimestampMicrosecondType>().cloned();
    times.ok_or_else(|| Error::internal("an expiration time is not a timestamp"))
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
    /// Returns the result of `compute` through the column cache, or `None` if the part does not use that cache.
    fn derived(
        &self,
        name: &str,
        rows: Range<u32>,
        compute: impl FnOnce() -> Result<ArrayRef>,
    ) -> Option<Result<ArrayRef>>;
    /// Where the schedule is kept, and the budget that counts its memory.
    fn cache(&self) -> (&ExpiryCache, &Arc<MemoryBudget>);
}

impl Expiry {
    /// The expired rows of a part, including deleted ones. Returns `None` if there are none.
    pub(crate) fn rows_of(&self, part: &impl Expiring) -> Result<Option<Arc<RowSet>>> {
        let mut cached = part.cache().0.schedule.lock();
        let schedule = match cached.take().filter(|schedule| schedule.rule == self.rule.number) {
            Some(schedule) => schedule,
            None => Box::new(Schedule::new(part, &self.rule)),
        };
        cached.insert(schedule).expired_at(part, self)
    }
}

/// The schedule of one chunk or segment, under the rule that was used last.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCache {
    schedule: Mutex<Option<Box<Schedule>>>,
}

/// The expired rows of one chunk or segment, at the time of its last reader.
#[derive(Debug)]
struct Schedule {
    rule: u64,
    blocks: Vec<Block>,
    /// The period in which the state of every block is valid.
    valid_us: Range<i64>,
    /// The expired rows. The set is allocated when the first row expires.
    expired: Option<Arc<RowSet>>,
    /// Expired rows could not be deleted without the schedule, so its memory is counted but never refused.
    memory: Reservation,
}

#[derive(Clone, Debug, Default)]
struct Block {
    /// The period from the block's latest expiration to its next one. `None` before the block is first read.
    valid_us: Option<Range<i64>>,
    /// The expiration times. They are kept only for rows in memory, once the block has been read a second time.
    times: Option<ArrayRef>,
}

impl Schedule {
    fn new(part: &impl Expiring, rule: &ExpiryRule) -> Schedule {
        let blocks = vec![Block::default(); part.row_count().div_ceil(BLOCK_ROWS) as usize];
        let memory = part.cache().1.reserve_unchecked(size_of_val(blocks.as_slice()));
        Schedule { rule: rule.number, blocks, valid_us: 0..0, expired: None, memory }
    }

    /// Updates the set to the reader's time. For a reader with an old snapshot, that time is earlier than the previous one.
    fn expired_at(&mut self, part: &impl Expiring, expiry: &Expiry) -> Result<Option<Arc<RowSet>>> {
        if !self.valid_us.contains(&expiry.now_us) {
            // After an error, some blocks have moved and others have not.
            self.valid_us = 0..0;
            let mut all = i64::MIN..i64::MAX;
            for at in 0..self.blocks.len() {
                let own = match self.blocks[at].valid_us.clone().filter(|own| own.contains(&expiry.now_us)) {
                    Some(own) => own,
                    None => self.move_block(at, part, expiry)?,
                };
                all = all.start.max(own.start)..all.end.min(own.end);
            }
            self.valid_us = all;
        }
        Ok(self.expired.clone().filter(|expired| !expired.is_empty()))
    }

    /// Updates one block to the reader's time, and returns the period in which the result is valid.
    fn move_block(&mut self, at: usize, part: &impl Expiring, expiry: &Expiry) -> Result<Range<i64>> {
        let first = at as u32 * BLOCK_ROWS;
        let rows = first..part.row_count().min(first.saturating_add(BLOCK_ROWS));
        let times = timestamps(&self.block_times(at, rows.clone(), part, &expiry.rule)?)?;
        let (mut valid_us, mut changed) = (i64::MIN..i64::MAX, Vec::new());
        let before = self.blocks[at].valid_us.as_ref().map(|before| before.start);
        for (time, row) in times.iter().zip(rows).filter_map(|(time, row)| Some((time?, row))) {
            let is_expired = time <= expiry.now_us;
            match is_expired {
                true => valid_us.start = valid_us.start.max(time),
                false => valid_us.end = valid_us.end.min(time),
            }
            if is_expired != before.is_some_and(|last| time <= last) {
                changed.push((row, is_expired));
            }
        }
        if !changed.is_empty() {
            let expired = Arc::make_mut(self.expired.get_or_insert_with(|| {
                self.memory.grow_unchecked(part.row_count() as usize / 8);
                Arc::new(RowSet::new(part.row_count()))
            }));
            for (row, is_expired) in changed {
                match is_expired {
                    true => expired.insert(row),
                    false => expired.remove(row),
                };
            }
        }
        self.blocks[at].valid_us = Some(valid_us.clone());
        Ok(valid_us)
    }

    /// Keeps the times of a block from its second reading on, because most blocks are read only once for a long time.
    fn block_times(
        &mut self,
        at: usize,
        rows: Range<u32>,
        part: &impl Expiring,
        rule: &ExpiryRule,
    ) -> Result<ArrayRef> {
        let compute = || rule.times_of(part, rows.clone());
        let block = &mut self.blocks[at];
        if let Some(times) = &block.times {
            return Ok(times.clone());
        }
        if block.valid_us.is_none() {
            return compute();
        }
        if let Some(times) = part.derived(&rule.name, rows.clone(), compute) {
            return times;
        }
        let times = block.times.insert(compute()?);
        self.memory.grow_unchecked(rows.len() * size_of::<i64>());
        Ok(times.clone())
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
