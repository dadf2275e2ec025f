//! Tells a serializable transaction which rows a scan has depended on: those that pass its filter, that are partners of a join's outer
//! rows, or that come before the end of a page.
//!
//! The record is tested when transactions commit, so it keeps only conditions whose results cannot change until then. Leaving a
//! condition out makes the record wider, which is always safe.

use super::CollectionScanExec;
use super::filter::{ExprFilter, Predicate, is_lasting, passes};
use super::in_order::Found;
use super::ordered::sorts_alike;
use crate::context::Statement;
use crate::expressions::columns::{ScanColumn, shifted};
use crate::expressions::lists::Listed;
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::plan_nodes::Expression;
use crate::short_circuit::{InOrder, inlined};
use arrow::array::{Array, BooleanArray, UInt32Array};
use arrow::compute::{SortOptions, concat, sort_limit, take, take_record_batch};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, IsNullExpr, Literal, lit};
use datafusion::physical_expr::utils::{collect_columns, conjunction, conjunction_opt};
use quiver_base::{ColumnId, Error, Result, ShardId};
use quiver_catalog::Table;
use quiver_functions::{Properties, Reads};
use quiver_storage::{ColumnStats, RowFilter, Snapshot, TableLayout, batch_of};
use quiver_types::from_datafusion;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most outer rows that one record keeps, and the most pairs of these and written rows that it tests.
const OUTER_ROWS_MAX: usize = 2_048;
const PAIRS_MAX: usize = 16_384;

/// Records that a statement has read the rows of a table that pass a predicate, or all rows.
pub(crate) fn note_read(statement: &dyn Statement, table: &Table, predicate: Option<&Predicate>) {
    let Some(view) = statement.view() else { return };
    view.note_read(table, || {
        let (condition, schema, columns) = predicate?.over_own_columns();
        filter_of(lasting(condition, schema), schema, &columns.iter().copied().map(Some).collect::<Vec<_>>())
    });
}

/// Those conjuncts of a condition that can be evaluated after the statement, with the values that they have now.
fn lasting(condition: &Expression, schema: &Schema) -> Vec<Expression> {
    let resolved = Unknowns::of(condition).and_then(|it| it.resolve(condition, schema));
    let (mut left, mut kept) = (Vec::from_iter(resolved.ok()), Vec::new());
    while let Some(part) = left.pop() {
        if let Some(both) = part.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::And) {
            left.extend([both.right().clone(), both.left().clone()]);
        } else if let Some(both) = part.downcast_ref::<InOrder>().filter(|it| !it.either) {
            left.extend([both.right.clone(), both.left.clone()]);
        } else if let Ok(Some(inner)) = inlined(&part) {
            left.push(inner);
        } else {
            // A subquery that has failed has left no value.
            let is_known = |it: &Expression| Unknowns::of(it).is_ok_and(|unknowns| !unknowns.any());
            kept.extend(with_constants(part).filter(|it| is_known(it) && is_lasting(it, schema)));
        }
    }
    kept
}

/// Replaces the calls that read no row and give one result throughout a statement, such as `current_setting('app.tenant')`.
fn with_constants(expr: Expression) -> Option<Expression> {
    let is_fixed = |part: &Expression| {
        part.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| {
            matches!(Properties::of(call.fun()).reads, Reads::Arguments | Reads::Style | Reads::Statement)
                && !Properties::is_user_defined(call.fun())
                && !part.is_volatile_node()
        })
    };
    let replaced = expr.transform_up(|part| {
        let is_constant = |it: &&Expression| it.is::<Literal>();
        if !is_fixed(&part) || !part.children().iter().all(is_constant) {
            return Ok(Transformed::no(part));
        }
        let metadata = part.return_field(&Schema::empty())?.metadata().into();
        Ok(Transformed::yes(Arc::new(Literal::new_with_metadata(without_rows(&part)?, Some(metadata))) as _))
    });
    replaced.ok().map(|it| it.data)
}

fn filter_of(
    conditions: Vec<Expression>,
    schema: &Schema,
    ids: &[Option<ColumnId>],
) -> Option<Arc<dyn RowFilter>> {
    Some(ExprFilter::new(&conjunction_opt(conditions)?, schema, ids).ok()?)
}

impl CollectionScanExec {
    fn note(
        &self,
        statement: &dyn Statement,
        filter: impl FnOnce(Vec<Expression>) -> Option<Arc<dyn RowFilter>>,
    ) {
        let own = || self.predicate.iter().flat_map(|it| lasting(it.expr(), &self.table_schema)).collect();
        if let Some(view) = statement.view() {
            view.note_read(&self.table, || filter(own()));
        }
    }

    fn note_with(&self, statement: &dyn Statement, further: impl FnOnce() -> Option<Expression>) {
        let ids = || Predicate::ids(&self.table_columns);
        self.note(statement, |own| {
            filter_of(own.into_iter().chain(further()).collect(), &self.table_schema, &ids())
        });
    }

    fn table_column(&self, id: ColumnId) -> Option<(Expression, &DataType)> {
        let at = self
            .table_columns
            .iter()
            .position(|it| matches!(it, ScanColumn::Stored(other) if *other == id))?;
        let field = self.table_schema.field(at);
        Some((Arc::new(Column::new(field.name(), at)), field.data_type()))
    }

    /// Records all rows that the scan returns. Rows that it fetches by their ids have been recorded by the scan that found them.
    pub(super) fn note_read(&self, statement: &dyn Statement) {
        let Some(lookup) = &self.lookup else { return self.note_with(statement, || None) };
        let Some(index) = lookup.index else { return };
        // The keys that come from a join are not part of the predicate.
        self.note_with(statement, || {
            let narrows = !lookup.is_all() && !lookup.is_too_long();
            let index = self.table.indexes.iter().find(|it| it.id == index).filter(|_| narrows)?;
            let (key, _) = self.table_column(index.columns.first()?.column)?;
            Listed::of_values(&key, lookup.arrays().ok()??.first()?, &self.table_schema).ok()?
        });
    }

    /// Records the rows up to the last one that an index has named, if these are as many as the query needs.
    pub(super) fn note_first_rows(
        &self,
        statement: &dyn Statement,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        found: &Found,
    ) {
        self.note_with(statement, || {
            let count: usize = found.rows.iter().map(Vec::len).sum();
            let wanted = self.wanted.as_ref().filter(|it| it.group_by.is_empty() && count >= it.rows)?;
            let key = wanted.order_by.first()?;
            let (column, _) =
                self.table_column(key.column).filter(|(_, ty)| sorts_alike(ty) || **ty == DataType::Utf8)?;
            let keys = shards.iter().zip(&found.rows).map(|((_, snapshot), rows)| {
                let places: Vec<_> = rows.iter().map(|(_, at)| *at).collect();
                Some(snapshot.fetch(layout, &places, &[key.column]).ok()?.column(0).clone())
            });
            let keys = keys.collect::<Option<Vec<_>>>()?;
            let keys = concat(&keys.iter().map(AsRef::as_ref).collect::<Vec<_>>()).ok()?;
            let order = SortOptions { descending: key.descending, nulls_first: key.nulls_first };
            let first = sort_limit(&keys, Some(order), Some(wanted.rows)).ok()?;
            let last = ScalarValue::try_from_array(&first, first.len().checked_sub(1)?)
                .ok()
                .filter(|it| !it.is_null())?;
            let operator = if key.descending { Operator::GtEq } else { Operator::LtEq };
            let bound: Expression = Arc::new(BinaryExpr::new(column.clone(), operator, lit(last)));
            Some(if key.nulls_first {
                Arc::new(BinaryExpr::new(bound, Operator::Or, Arc::new(IsNullExpr::new(column))))
            } else {
                bound
            })
        });
    }

    /// Records the partners of some outer rows. The conditions are over the table's columns followed by those of the outer rows.
    pub(super) fn note_partners(
        &self,
        statement: &dyn Statement,
        conditions: &[Expression],
        outer: &RecordBatch,
    ) {
        self.note(statement, |own| {
            let ids = Predicate::ids(&self.table_columns);
            match Partners::new(&own, conditions, (&self.table_schema, &ids), outer) {
                Some(partners) => Some(Arc::new(partners)),
                None => filter_of(own, &self.table_schema, &ids),
            }
        });
    }
}

/// A filter that passes the rows which meet a condition together with any of some outer rows.
#[derive(Debug)]
struct Partners {
    columns: Vec<ColumnId>,
    outer: RecordBatch,
    /// The columns of the table that the condition reads, followed by those of `outer`.
    schema: SchemaRef,
    condition: Expression,
    /// No two of these filters count as equal.
    key: String,
}

impl Partners {
    fn new(
        own: &[Expression],
        conditions: &[Expression],
        (table, ids): (&Schema, &[Option<ColumnId>]),
        outer: &RecordBatch,
    ) -> Option<Partners> {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let fields = table.fields().iter().chain(outer.schema_ref().fields());
        let both = Schema::new(fields.map(|it| it.as_ref().clone().with_nullable(true)).collect::<Vec<_>>());
        let is_stored =
            |it: &Expression| collect_columns(it).iter().all(|column| ids.get(column.index()) != Some(&None));
        let condition = conjunction(
            conditions.iter().flat_map(|it| lasting(it, &both)).filter(is_stored).chain(own.iter().cloned()),
        );
        let mut used: Vec<usize> = collect_columns(&condition).iter().map(Column::index).collect();
        used.sort_unstable();
        used.dedup();
        let (of_table, of_outer) = used.split_at(used.partition_point(|at| *at < ids.len()));
        if of_table.is_empty() || of_outer.is_empty() || outer.num_rows() > OUTER_ROWS_MAX {
            return None;
        }
        let outer = outer.project(&of_outer.iter().map(|at| at - ids.len()).collect::<Vec<_>>()).ok()?;
        Some(Partners {
            columns: of_table.iter().map(|at| ids[*at]).collect::<Option<_>>()?,
            // A copy does not keep the larger batch that the rows may be a slice of.
            outer: take_record_batch(&outer, &(0..outer.num_rows() as u32).collect::<UInt32Array>()).ok()?,
            schema: Arc::new(both.project(&used).ok()?),
            condition: shifted(&condition, |at| used.partition_point(|other| *other < at)).ok()?,
            key: format!("partners {}", MADE.fetch_add(1, Ordering::Relaxed)),
        })
    }
}

impl RowFilter for Partners {
    fn columns(&self) -> &[ColumnId] {
        &self.columns
    }

    fn evaluate(&self, rows: &RecordBatch) -> Result<BooleanArray> {
        let each = self.outer.num_rows();
        let pairs = Some(rows.num_rows() * each)
            .filter(|it| *it <= PAIRS_MAX)
            .ok_or_else(|| Error::internal("too many pairs to test"))?;
        let own: UInt32Array = (0..pairs).map(|pair| (pair / each) as u32).collect();
        let other: UInt32Array = (0..pairs).map(|pair| (pair % each) as u32).collect();
        let columns = rows
            .columns()
            .iter()
            .map(|it| take(it, &own, None))
            .chain(self.outer.columns().iter().map(|it| take(it, &other, None)));
        let pairs = batch_of(self.schema.clone(), columns.collect::<Result<_, _>>()?, pairs)?;
        let passing = passes(&self.condition, &pairs).map_err(from_datafusion)?;
        Ok((0..rows.num_rows()).map(|row| Some(passing.slice(row * each, each).true_count() > 0)).collect())
    }

    fn may_match(&self, stats: &dyn ColumnStats) -> Vec<bool> {
        vec![true; stats.containers()]
    }

    fn cache_key(&self) -> Option<&str> {
        Some(&self.key)
    }
}
