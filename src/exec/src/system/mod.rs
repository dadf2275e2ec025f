//! Scans of system relations, which generate only the rows that a query can use.
//!
//! The rows of a system relation are generated from the catalog, so a scan of all of them costs time for each table of the database. The
//! conditions of a query restrict columns to constants, to parameters, or to the values that another system relation has in a join column
//! (`restrictions.rs`). When the query runs, the relations are read from the cheapest to the most expensive one, and each supplies keys for
//! the lookups in the others (`reduction.rs`). This is a semi-join reduction: the joins themselves run afterwards, in any order, on few rows.

mod keys;
mod origins;
mod reduction;
mod restrictions;
mod scan;

pub use keys::KeySet;
pub(crate) use restrictions::with_lookups;
pub(crate) use scan::{SystemScanExec, whole_scan};

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use quiver_base::Result;
use std::fmt::Debug;

/// A relation whose rows are generated from the catalog by which a statement was analysed.
pub trait SystemRelation: Debug + Send + Sync {
    /// The name that EXPLAIN shows.
    fn name(&self) -> &str;

    /// All columns.
    fn schema(&self) -> SchemaRef;

    /// The number of rows in a small database. Plans do not depend on the size of the catalog.
    fn typical_rows(&self) -> usize;

    /// About how many objects and stored rows a scan of the whole relation visits.
    fn scan_cost(&self) -> usize;

    /// The cost of a lookup, in the same unit. `None` if no index finds these keys.
    fn lookup_cost(&self, lookup: Lookup<'_>) -> Option<usize>;

    /// A superset of the values of `column` that begin with `prefix`. `None` if no index has the values in order.
    fn values_with_prefix(&self, column: usize, prefix: &str) -> Option<Vec<String>>;

    /// Generates `columns` of at least the rows that `lookup` asks for, in the order of the whole relation. `schema` describes these columns.
    fn read(&self, lookup: Option<Lookup<'_>>, columns: &[usize], schema: &SchemaRef) -> Result<RecordBatch>;
}

/// A request for the rows in which a column has one of some values.
#[derive(Clone, Copy, Debug)]
pub struct Lookup<'a> {
    /// The position of the column among all columns of the relation.
    pub column: usize,
    /// The values.
    pub keys: &'a KeySet,
}
