//! The lookup indexes and ordered indexes of a memtable chunk. They hold what a segment has in its index files, and are built
//! once they are worth their cost.

use super::Chunk;
use crate::indexes::lookup::{Coded, LookupBuilder, LookupIndex, Lookups};
use crate::indexes::ordered::{OrderBuilder, OrderIndex, Orders};
use crate::{LookupCode, LookupDef, LookupKind, OrderDef, TableLayout};
use quiver_base::Result;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// A chunk with fewer rows is scanned instead of indexed.
const ROWS_MIN: usize = if cfg!(test) { 16 } else { 128 };
/// Indexing a column takes as long as scanning it this many times.
const LOOKS_PER_INDEX: u32 = 32;

/// The indexes that have been built over a chunk's rows.
#[derive(Debug, Default)]
pub(crate) struct ChunkLookups {
    made: OnceLock<Box<Lookups>>,
    orders: OnceLock<Box<Orders>>,
    /// How often the rows have been scanned for lack of an index.
    looks: AtomicU32,
}

impl Coded for Chunk {
    fn rows(&self) -> usize {
        self.len()
    }

    fn lookup(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<Option<Arc<LookupIndex>>> {
        // Even a few texts take longer to parse than an index takes to search.
        let is_parsed = code == LookupCode::Lexemes && layout.computed(def.column).is_some();
        if self.len() < ROWS_MIN && !is_parsed {
            return Ok(None);
        }
        // Scanning a computed column takes longer than indexing it, so only stored values wait for repeated scans.
        let is_cheap = def.kind == LookupKind::Values && layout.computed(def.column).is_none();
        if is_cheap && self.lookups.looks.fetch_add(1, Ordering::Relaxed) < LOOKS_PER_INDEX {
            return Ok(None);
        }
        let made = self.lookups.made.get_or_init(Box::default);
        let index = made.get((def.id, def.column, code), || {
            let mut builder = LookupBuilder::new(self.budget(), code);
            builder.add(&self.column(layout, def.column, 0..self.len())?, 0)?;
            Ok(Arc::new(builder.build(self.len() as u32)?))
        });
        index.map(Some)
    }
}

impl Chunk {
    /// Counts a scan, and returns whether the rows have been scanned often enough to justify an ordered index.
    pub(crate) fn is_worth_sorting(&self) -> bool {
        self.len() >= ROWS_MIN && self.lookups.looks.fetch_add(1, Ordering::Relaxed) >= LOOKS_PER_INDEX
    }

    /// The rows in an index's order.
    pub(crate) fn order(&self, layout: &TableLayout, def: &OrderDef) -> Result<Arc<OrderIndex>> {
        self.lookups.orders.get_or_init(Box::default).get(def.id, || {
            let columns = def.columns().map(|id| self.column(layout, id, 0..self.len()));
            let mut builder = OrderBuilder::new(self.budget());
            builder.add(def, &columns.collect::<Result<Vec<_>>>()?)?;
            Ok(Arc::new(builder.build()?))
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::LOOKS_PER_INDEX;
    use crate::chunk::{Born, Chunk};
    use crate::indexes::lookup::{Allowed, Constraint, candidates};
    use crate::testing::{KEY, Row, layout, rows};
    use arrow::array::{ArrayRef, Int64Array};
    use quiver_base::{MemoryBudget, Timestamp};
    use std::ops::Bound;
    use std::sync::Arc;

    fn keys(values: Vec<Option<i64>>) -> ArrayRef {
        Arc::new(Int64Array::from(values))
    }

    #[test]
    fn an_index_is_made_for_many_looks() {
        let budget = MemoryBudget::new(1 << 20);
        let own: Vec<Row> = (0..400).map(|id| Row::new(id, (id % 100) as i64)).collect();
        let chunk = Chunk::new(rows(&own), Born::All(Timestamp(1)), &budget);
        let used = budget.used_bytes();
        let find = |allowed| {
            let found = candidates(&chunk, &layout(), &[Constraint { column: KEY, allowed }]).unwrap();
            found.map(|found| found.rows)
        };
        for _ in 0..LOOKS_PER_INDEX {
            assert_eq!(find(Allowed::Values(keys(vec![Some(7)]))), None);
        }
        assert_eq!(budget.used_bytes(), used);
        assert_eq!(find(Allowed::Values(keys(vec![Some(7)]))), Some(vec![7, 107, 207, 307]));
        assert!(budget.used_bytes() > used, "it counts against the limit");
        assert_eq!(find(Allowed::Values(keys(vec![Some(307), None]))), Some(vec![]));
        assert_eq!(
            find(Allowed::Between(Bound::Included(keys(vec![Some(95)])), Bound::Unbounded)).unwrap().len(),
            20
        );
        assert_eq!(
            find(Allowed::Between(Bound::Included(keys(vec![Some(9)])), Bound::Unbounded)),
            None,
            "too many"
        );
        assert_eq!(find(Allowed::Null), Some(vec![]));
    }
}
