//! Finds the stored rows that conflict with some keys of an exclusion constraint.
//!
//! If a set of ranges has an overlap, two that are adjacent in the order of their lower bounds overlap. The usual constraint
//! therefore needs only the neighbours of each key in its index. Any other constraint reads the keys' whole groups.

use super::rule::{Key, Keys, Rule, Span};
use crate::RowRef;
use arrow::array::{ArrayRef, BinaryArray, BooleanArray, UInt32Array};
use arrow::compute::take;
use arrow::record_batch::RecordBatch;
use hashbrown::HashMap;
use quiver_base::ranges::Range;
use quiver_base::{ColumnId, Result, RowId, ShardId, SqlState, check_interrupts};
use quiver_storage::{
    Allowed, ColumnStats, ComputedValues, Constraint, FirstRows, IndexScan, Locator, OrderKey, RowFilter,
    ScanRequest, Snapshot,
};
use std::ops::Bound;
use std::sync::Arc;

/// Looking up the neighbours of a key takes as long as scanning this many rows.
const ROWS_PER_LOOKUP: u64 = 24;
const SCAN_BATCH_ROWS: usize = 8_192;
/// A search for more keys than this runs on a blocking thread.
const INLINE_KEYS_MAX: usize = 256;

/// A distinct key, and the rows that have been found for it.
#[derive(Debug)]
pub(super) struct Sought {
    spans: Vec<Span>,
    /// The greatest end of an overlapped span among this key and those before it in its group.
    reach: Vec<u8>,
    /// A row of the batch that has the key: the second one if there are several.
    pub position: usize,
    /// A stored row that has the key, if the batch has been written.
    pub holder: Option<RowRef>,
    /// Another stored row, which conflicts with the key.
    pub conflicting: Option<RowRef>,
}

#[derive(Debug)]
pub(super) struct Search {
    rule: Arc<Rule>,
    keys: Arc<Keys>,
    is_written: bool,
    /// The keys of each group, in ascending order.
    groups: HashMap<Vec<u8>, Vec<Sought>>,
}

impl Search {
    /// `is_written` says whether the rows that have the keys are stored already, and must not conflict with themselves.
    pub(super) fn new(rule: Arc<Rule>, keys: Arc<Keys>, is_written: bool) -> Search {
        let rows = keys.rows.iter().enumerate().filter_map(|(position, key)| Some((key.as_ref()?, position)));
        let mut rows: Vec<(&Key, usize)> = rows.collect();
        rows.sort_by(|(a, _), (b, _)| (&a.group, &a.spans).cmp(&(&b.group, &b.spans)));
        let mut groups: HashMap<Vec<u8>, Vec<Sought>> = HashMap::new();
        for equal in rows.chunk_by(|(a, _), (b, _)| a.group == b.group && a.spans == b.spans) {
            let (key, position) = *equal.get(1).unwrap_or(&equal[0]);
            let group = groups.entry(key.group.clone()).or_default();
            let end = rule.overlapped(&key.spans).map(|[_, end]| end);
            let reach = end.max(group.last().map(|last| &last.reach)).cloned().unwrap_or_default();
            group.push(Sought { spans: key.spans.clone(), reach, position, holder: None, conflicting: None });
        }
        Search { rule, keys, is_written, groups }
    }

    /// The keys that are in conflict. A written key whose row has been deleted since is not.
    pub(super) fn conflicts(&self) -> impl Iterator<Item = &Sought> {
        self.groups
            .values()
            .flatten()
            .filter(|it| it.conflicting.is_some() && it.holder.is_some() == self.is_written)
    }

    /// The stored row that conflicts with one of the keys.
    pub(super) fn conflicting_row(&self, key: &Key) -> Option<RowRef> {
        let group = self.groups.get(&key.group)?;
        group[group.binary_search_by(|it| it.spans.cmp(&key.spans)).ok()?].conflicting
    }

    /// Whether the search is short enough to run on an async thread.
    pub(super) fn is_short(&self) -> bool {
        self.rule.keeps_rows_disjoint() && self.keys.rows.len() <= INLINE_KEYS_MAX
    }

    /// Searches the snapshots of the table's shards. It may read from disk.
    pub(super) fn run(mut self, shards: &[(ShardId, Arc<Snapshot>)]) -> Result<Search> {
        let count = self.groups.values().map(Vec::len).sum::<usize>() as u64;
        for (shard, snapshot) in shards.iter().filter(|_| count > 0) {
            let is_worth_it =
                self.rule.keeps_rows_disjoint() && snapshot.rows_estimate() > count * ROWS_PER_LOOKUP;
            let neighbours = if is_worth_it { self.neighbours(snapshot)? } else { None };
            match neighbours {
                Some(rows) if rows.is_empty() => {}
                Some(rows) => {
                    let (ids, places): (Vec<RowId>, Vec<Locator>) = rows.into_iter().unzip();
                    let inputs = snapshot.fetch(&self.rule.layout, &places, &self.rule.input_columns())?;
                    self.compare(*shard, &ids, &inputs)?;
                }
                None => self.scan(*shard, snapshot)?,
            }
        }
        Ok(self)
    }

    /// For each key, the row before it and the first two rows from it on. Returns `None` if the index cannot find them, as for a
    /// key that it holds only in part.
    fn neighbours(&self, snapshot: &Snapshot) -> Result<Option<Vec<(RowId, Locator)>>> {
        let (rule, filter) = (&*self.rule, WithinConstraint::default());
        let range = rule.order.keys.get(rule.equal).map(|key| key.column);
        let mut found = Vec::new();
        for (descending, rows) in [(false, 2), (true, 1)].into_iter().take(1 + usize::from(range.is_some())) {
            let order_by = range.map(|column| OrderKey { column, descending, nulls_first: descending });
            let wanted = FirstRows::of_sort(Vec::from_iter(order_by), rows);
            let mut lookups = self.groups.values().flatten().map(|it| self.beside(it, descending)).peekable();
            let Some(first) = lookups.peek() else { break };
            let Some(mut scan) = IndexScan::choose(&rule.layout, &wanted, Some(&filter), first)? else {
                return Ok(None);
            };
            let reader = match snapshot.index_reader(&scan) {
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => return Ok(None),
                reader => reader?,
            };
            for constraints in lookups {
                check_interrupts()?;
                let rows = if scan.rebind(constraints)? { reader.first_rows(&scan)? } else { None };
                let Some(rows) = rows else { return Ok(None) };
                found.extend(rows);
            }
        }
        found.sort_unstable_by_key(|(_, place)| (place.part, place.row));
        found.dedup();
        Ok(Some(found))
    }

    /// The part of the index that lies before a key in its group, or between the key and the end of its range.
    fn beside(&self, key: &Sought, is_before: bool) -> Vec<Constraint> {
        let bytes = |bytes: &[u8]| -> ArrayRef { Arc::new(BinaryArray::from_vec(vec![bytes])) };
        let columns = self.rule.order.keys.iter().zip(&self.keys.values).enumerate();
        let constraints = columns.map(|(at, (column, values))| {
            let value = values.slice(key.position, 1);
            let allowed = match key.spans.first().filter(|_| at == self.rule.equal) {
                None => Allowed::Values(value),
                Some(_) if is_before => {
                    Allowed::Between(Bound::Excluded(bytes(&Range(None).key())), Bound::Excluded(value))
                }
                Some([_, end]) => Allowed::Between(Bound::Included(value), Bound::Excluded(bytes(end))),
            };
            Constraint { column: column.column, allowed }
        });
        constraints.collect()
    }

    /// Compares the keys with all rows that an index does not rule out by their groups.
    fn scan(&mut self, shard: ShardId, snapshot: &Snapshot) -> Result<()> {
        let rule = self.rule.clone();
        let positions = UInt32Array::from_iter_values(self.groups.values().map(|it| it[0].position as u32));
        let mut constraints = Vec::new();
        for (key, values) in rule.order.keys.iter().zip(&self.keys.values).take(rule.equal) {
            let allowed = Allowed::Values(take(values, &positions, None)?);
            constraints.push(Constraint { column: key.column, allowed });
        }
        let columns = rule.input_columns();
        let filter = WithinConstraint { columns: columns.iter().copied().take(1).collect(), constraints };
        let filter = (rule.equal > 0 && !columns.is_empty()).then(|| Arc::new(filter) as Arc<dyn RowFilter>);
        let request = ScanRequest { columns, filter, batch_rows: SCAN_BATCH_ROWS };
        for part in snapshot.scan_parts(&rule.layout, &request)? {
            for rows in snapshot.read_part(&rule.layout, &request, &part)? {
                let rows = rows?;
                self.compare(shard, &rows.row_ids, &rows.batch)?;
            }
        }
        Ok(())
    }

    /// Records stored rows as the holders of keys, or as conflicting with them.
    fn compare(&mut self, shard: ShardId, ids: &[RowId], inputs: &RecordBatch) -> Result<()> {
        for (id, key) in ids.iter().zip(self.rule.keys(inputs)?.rows) {
            let Some(key) = key else { continue };
            let Some(group) = self.groups.get_mut(&key.group) else { continue };
            check_interrupts()?;
            let near = match self.rule.overlapped(&key.spans) {
                Some([start, end]) => {
                    group.partition_point(|it| it.reach <= *start)
                        ..group.partition_point(|it| it.spans[0][0] < *end)
                }
                None => 0..group.len(),
            };
            let row = RowRef { shard, row: *id };
            for sought in group.get_mut(near).into_iter().flatten() {
                if self.is_written && sought.holder.is_none() && sought.spans == key.spans {
                    sought.holder = Some(row);
                } else if self.rule.conflicts(&sought.spans, &key.spans) {
                    sought.conflicting = Some(sought.conflicting.map_or(row, |earlier| earlier.min(row)));
                }
            }
        }
        Ok(())
    }
}

/// Tells indexes which rows matter, among them the constraint's own partial index. It passes every row that they name, because
/// the search compares the rows itself.
#[derive(Debug, Default)]
struct WithinConstraint {
    columns: Vec<ColumnId>,
    constraints: Vec<Constraint>,
}

impl RowFilter for WithinConstraint {
    fn columns(&self) -> &[ColumnId] {
        &self.columns
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        Ok(BooleanArray::from(vec![true; batch.num_rows()]))
    }

    fn may_match(&self, stats: &dyn ColumnStats) -> Vec<bool> {
        vec![true; stats.containers()]
    }

    fn constraints(&self) -> &[Constraint] {
        &self.constraints
    }

    fn is_exact(&self) -> bool {
        self.constraints.is_empty()
    }

    fn implies(&self, _condition: &dyn ComputedValues) -> bool {
        true
    }

    fn cache_key(&self) -> Option<&str> {
        None
    }
}
