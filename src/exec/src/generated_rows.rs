//! Retains the system relations that a statement has generated in full. A correlated subquery or a recursive step may scan one many times.

use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quiver_base::Result;
use std::fmt::Debug;
use std::sync::Arc;

/// A relation, which is identified by its address. Holding it keeps that address from being reused.
type Relation = Arc<dyn Debug + Send + Sync>;

/// The rows of one statement. There is an entry for each system relation that it names and each set of columns that it reads.
#[derive(Clone, Debug, Default)]
pub struct GeneratedRows(Arc<Mutex<Vec<Entry>>>);

#[derive(Debug)]
struct Entry {
    relation: Relation,
    columns: Vec<usize>,
    rows: RecordBatch,
}

impl GeneratedRows {
    /// Some columns of all rows of a relation. `generate` is called only the first time.
    pub(crate) fn get_or_generate(
        &self,
        relation: Relation,
        columns: &[usize],
        generate: impl FnOnce() -> Result<RecordBatch>,
    ) -> Result<RecordBatch> {
        let mut entries = self.0.lock();
        let is_it = |entry: &&Entry| Arc::ptr_eq(&entry.relation, &relation) && entry.columns == columns;
        if let Some(entry) = entries.iter().find(is_it) {
            return Ok(entry.rows.clone());
        }
        let rows = generate()?;
        entries.push(Entry { relation, columns: columns.to_vec(), rows: rows.clone() });
        Ok(rows)
    }
}
