//! The traits through which storage evaluates predicates and indexed expressions without depending on the query engine.

use crate::{Constraint, LexemeQuery, LookupDef, TableLayout};
use arrow::array::{ArrayRef, BooleanArray, Float64Array};
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, ComputedValues, IndexId, Result};
use quiver_index::bm25::Scorer;
use quiver_index::{Element, RowSet};
use std::any::Any;
use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

/// A predicate over rows, evaluated inside a scan before any top-k is taken.
pub trait RowFilter: Any + Send + Sync + Debug {
    /// The input columns of [`RowFilter::evaluate`], in the order in which it expects them.
    fn columns(&self) -> &[ColumnId];
    /// Those of its columns that it only tests for NULL. It may get their [presence](crate::presence_of) in their places.
    fn null_tested(&self) -> &[ColumnId] {
        &[]
    }
    /// True for rows that pass; NULL counts as false. The batch has exactly the columns asked for.
    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanArray>;
    /// Whether any row of a container with these statistics can pass. True when in doubt. One answer per container.
    fn may_match(&self, stats: &dyn ColumnStats) -> Vec<bool>;
    /// The constraints that the predicate puts on columns. A row that passes meets all of them.
    fn constraints(&self) -> &[Constraint] {
        &[]
    }
    /// The constraints that the predicate puts on an indexed expression, as if its value were a column.
    fn constraints_on(&self, _value: &dyn ComputedValues, _column: ColumnId) -> ValueConstraints {
        ValueConstraints::default()
    }
    /// Whether every row that meets the [constraints](RowFilter::constraints) passes.
    fn is_exact(&self) -> bool {
        false
    }
    /// The sides of an OR: a row that passes meets all constraints of one of them. Empty if nothing is known.
    fn alternatives(&self) -> &[Vec<Constraint>] {
        &[]
    }
    /// The [alternatives](RowFilter::alternatives) if the expressions of indexes count as columns. Empty if the predicate has
    /// none of these expressions.
    fn computed_alternatives(&self, _layout: &TableLayout) -> Vec<Vec<Constraint>> {
        Vec::new()
    }
    /// The predicate divided into the conditions that gin indexes of tsvectors answer and the rest; `None` if they answer none.
    fn lexemes(&self, _layout: &TableLayout) -> Option<LexemeFilter> {
        None
    }
    /// The predicate divided into a condition that BM25 indexes answer and the rest; `None` if they answer none. It blocks.
    fn scores(&self, _layout: &TableLayout) -> Option<ScoreFilter> {
        None
    }
    /// Whether every row that passes meets the condition of a partial index. False when in doubt.
    fn implies(&self, _condition: &dyn ComputedValues) -> bool {
        false
    }
    /// The predicate over fields that it extracts from documents; `None` if it extracts none.
    fn over_fields(&self) -> Option<&FieldFilter> {
        None
    }
    /// Equal keys mean equal predicates: results may be cached under it. `None`: do not cache (volatile).
    fn cache_key(&self) -> Option<&str>;
}

/// The constraints that a filter puts on an indexed expression.
#[derive(Debug, Default)]
pub struct ValueConstraints {
    /// A row that passes meets all of these.
    pub all: Vec<Constraint>,
    /// Whether every row that meets them passes.
    pub is_exact: bool,
}

/// A filter that reads fields of documents as if they were columns. Segments keep their values, so that the next filter on a
/// field parses no document.
#[derive(Debug)]
pub struct FieldFilter {
    /// The fields.
    pub fields: Vec<DocumentField>,
    /// The predicate. Its batches have the fields behind the columns that it asks for, as dictionaries with `UInt32` keys.
    pub test: Arc<dyn RowFilter>,
}

/// A value that depends on nothing but one column of its row.
pub struct DocumentField {
    /// The column.
    pub column: ColumnId,
    /// Equal names mean equal values.
    pub name: String,
    /// Computes the text of the field from values of the column.
    pub extract: Box<dyn Fn(ArrayRef) -> Result<ArrayRef> + Send + Sync>,
}

quiver_base::opaque_debug!(DocumentField);

/// A filter that has conditions of the form `vector @@ query`. Gin indexes answer these exactly, so that they need no recheck.
#[derive(Debug)]
pub struct LexemeFilter {
    /// The conditions, each with the index of its tsvector.
    pub matches: Vec<(LookupDef, Arc<LexemeQuery>)>,
    /// The filter's other conditions.
    pub rest: Option<Arc<dyn RowFilter>>,
}

/// Records that an index has answered some conditions of a filter exactly, which therefore need no recheck.
#[derive(Clone, Debug)]
pub struct Matched {
    /// The filter's other conditions.
    pub(crate) rest: Option<Arc<dyn RowFilter>>,
    /// Set if only these rows of the part meet those conditions, with the filter for all others.
    pub(crate) only: Option<(Arc<RowSet>, Arc<dyn RowFilter>)>,
}

/// A filter with a condition on BM25 scores that only texts with a query word can meet.
pub struct ScoreFilter {
    /// The sides of that condition, of which a row must meet one.
    pub any_of: Vec<ScoreCondition>,
    /// The whole filter for the rows that meet none of them, if the condition has further sides that no BM25 index answers.
    pub otherwise: Option<Arc<dyn RowFilter>>,
    /// The filter's other conditions.
    pub rest: Option<Arc<dyn RowFilter>>,
}

/// A condition on the score of the texts of one index.
pub struct ScoreCondition {
    /// The index, which has all rows.
    pub index: IndexId,
    /// The query.
    pub scorer: Arc<Scorer>,
    /// Tests negated scores.
    pub test: Box<dyn Fn(Float64Array) -> Result<BooleanArray> + Send + Sync>,
}

quiver_base::opaque_debug!(ScoreFilter);
quiver_base::opaque_debug!(ScoreCondition);

/// A filter's constraints on stored columns, followed by those on computed columns. Also returns the *sufficient* sets among
/// them, by position: a row that meets all constraints of one such set passes the filter.
pub(crate) fn all_constraints<'a>(
    filter: &'a dyn RowFilter,
    layout: &TableLayout,
) -> (Cow<'a, [Constraint]>, Vec<Range<usize>>) {
    let mut constraints = Cow::Borrowed(filter.constraints());
    let mut sufficient = Vec::new();
    if filter.is_exact() {
        sufficient.push(0..constraints.len());
    }
    for computed in &layout.computed {
        let more = filter.constraints_on(computed.of.as_ref(), computed.def.id);
        if more.is_exact {
            sufficient.push(constraints.len()..constraints.len() + more.all.len());
        }
        if !more.all.is_empty() {
            constraints.to_mut().extend(more.all);
        }
    }
    (constraints, sufficient)
}

/// The limits on the bytes and on the number of vectors that are computed in one batch.
const COMPUTED_BYTES: u64 = 8 << 20;
const COMPUTED_ROWS_MAX: u32 = 4096;

/// An indexed expression that returns vectors. The index stores them, and no column does.
pub trait ComputedVectors: Any + Send + Sync + Debug {
    /// The input columns of [`ComputedVectors::evaluate`], in the order in which it expects them.
    fn columns(&self) -> &[ColumnId];
    /// Dimensions of every vector.
    fn dim(&self) -> u32;
    /// The element type in which dense vectors are stored.
    fn element(&self) -> Element;
    /// The form of each row's value.
    fn form(&self) -> VectorForm;
    /// The number of rows to compute in one batch, so that their vectors take little memory.
    fn batch_rows(&self) -> u32 {
        let row_bytes = match self.form() {
            VectorForm::Dense => u64::from(self.dim()) * 4,
            VectorForm::Sparse => 1024,
            VectorForm::Several => u64::from(self.dim()) * 4 * 64,
        };
        u32::try_from(COMPUTED_BYTES / row_bytes.max(1)).unwrap_or(u32::MAX).clamp(1, COMPUTED_ROWS_MAX)
    }
    /// Returns the value of each row, in its [`VectorForm`]. The value is NULL for rows that are not in the index, and for rows
    /// on which the expression fails, which may be dead or not yet visible. The batch has exactly the requested columns.
    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef>;
}

/// The form of a row's value in a vector index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VectorForm {
    /// One vector, as a fixed-size list of floats.
    Dense,
    /// One vector, as the bytes of [`quiver_base::sparse`].
    Sparse,
    /// A list of dense vectors, which is compared by MaxSim.
    Several,
}

/// Statistics of a list of containers (row groups of a segment), one array element each.
pub trait ColumnStats {
    /// How many containers there are.
    fn containers(&self) -> usize;
    /// Smallest values; NULL where unknown.
    fn min(&self, column: ColumnId) -> Option<ArrayRef>;
    /// Largest values; NULL where unknown.
    fn max(&self, column: ColumnId) -> Option<ArrayRef>;
    /// NULLs per container, as UInt64.
    fn null_counts(&self, column: ColumnId) -> Option<ArrayRef>;
    /// Rows per container, as UInt64.
    fn row_counts(&self) -> ArrayRef;
}
