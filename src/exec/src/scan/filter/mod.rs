//! Adapts a predicate to storage's `RowFilter`. DataFusion evaluates it, and prunes row groups by their statistics.

mod cache_key;
pub(crate) mod fields;
mod for_indexes;
mod gin;
pub(crate) mod indexed_values;
mod over_dictionary;
mod partitions;
pub(crate) mod path_keys;
mod scores;

use crate::context::Statement;
use crate::expressions::columns::{ScanColumn, same, shifted, under_number_key};
use crate::expressions::implication::implies;
use crate::expressions::lists::Listed;
use crate::expressions::presence::{null_tested, with_presence};
use crate::expressions::resolve::Unknowns;
use crate::scalar::one_row::compared;
use crate::scan::constant_widths::{may_copy, rows_at_once};
use crate::scan::index_conditions::{self, Constraints};
use crate::scan::stored_form::in_stored_form;
use crate::short_circuit::has_fence;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use cache_key::Dependence;
pub(super) use cache_key::is_lasting;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column as ColumnName, ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal, lit};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
pub(crate) use gin::gin_index;
use indexed_values::IndexedValues;
use quiver_base::{ColumnId, Result, check_interrupts};
use quiver_catalog::{Index, IndexMethod, Table};
use quiver_index::VectorIndexKind;
use quiver_storage::{
    Allowed, ColumnStats, ComputedColumn, ComputedValues, Constraint, FieldFilter, LexemeFilter, LookupKind,
    RowFilter, ScoreFilter, TableLayout, ValueConstraints, batch_of,
};
use std::any::Any;
use std::collections::HashSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// A predicate of a plan over a table provider's columns.
#[derive(Debug)]
pub(crate) struct Predicate {
    expr: Arc<dyn PhysicalExpr>,
    narrow: Narrow,
    unknowns: Unknowns,
    dependence: Dependence,
    /// The filter, built once. It is `None` if the predicate needs the value of a scalar subquery or a parameter.
    prepared: Option<Arc<ExprFilter>>,
}

impl Predicate {
    pub(crate) fn new(
        expr: Arc<dyn PhysicalExpr>,
        schema: &SchemaRef,
        columns: &[ScanColumn],
    ) -> DfResult<Arc<Predicate>> {
        let narrow = Narrow::new(&expr, schema, &Self::ids(columns))?;
        let unknowns = Unknowns::of(&expr)?;
        let dependence = Dependence::of(&expr, schema)?;
        let prepared = (!unknowns.any()).then(|| Arc::new(ExprFilter::of(narrow.clone(), None)));
        Ok(Arc::new(Predicate { expr, narrow, unknowns, dependence, prepared }))
    }

    /// The ids of a scan's columns that storage has.
    pub(crate) fn ids(columns: &[ScanColumn]) -> Vec<Option<ColumnId>> {
        columns.iter().map(|column| column.stored_id()).collect()
    }

    pub(crate) fn expr(&self) -> &Arc<dyn PhysicalExpr> {
        &self.expr
    }

    /// The filter, unless it needs a value that is only known at run time.
    pub(crate) fn known(&self) -> Option<&dyn RowFilter> {
        self.prepared.as_deref().map(|prepared| prepared as _)
    }

    /// The names of the table's indexes that can serve the predicate. The list is empty while a value is unknown.
    pub(crate) fn indexes<'a>(&self, table: &'a Table, layout: &TableLayout) -> Vec<&'a str> {
        let Some(prepared) = &self.prepared else { return Vec::new() };
        let on_value = |it: &ComputedColumn| prepared.constraints_on(it.of.as_ref(), it.def.id).all;
        let on_values: Vec<Constraint> = layout.computed.iter().flat_map(on_value).collect();
        let computed_alternatives = prepared.computed_alternatives(layout);
        let serves = |index: &&Index| {
            let lookups = || layout.lookups.iter().filter(|def| def.id == index.id);
            let order = layout.orders.iter().find(|order| order.id == index.id);
            let alternatives = prepared.alternatives().iter().chain(&computed_alternatives).flatten();
            prepared.constraints().iter().chain(&on_values).chain(alternatives).any(|it| {
                match (lookups().next(), &index.method, &it.allowed) {
                    (Some(_), ..) => {
                        lookups().any(|def| def.column == it.column && def.kind.serves(&it.allowed))
                    }
                    (
                        None,
                        IndexMethod::Vector { metric, kind: VectorIndexKind::Hnsw(_) },
                        Allowed::Near(near),
                    ) => {
                        let is_over = index.columns.first().is_some_and(|key| key.column == it.column);
                        is_over && *metric == near.metric && index.predicate.is_none()
                    }
                    (None, _, allowed) => {
                        order.is_some_and(|order| order.keys[0].column == it.column)
                            && LookupKind::Values.serves(allowed)
                    }
                }
            })
        };
        table.indexes.iter().filter(serves).map(|index| index.name.as_str()).collect()
    }

    /// The filter that storage evaluates for a statement. Scalar subqueries must have run.
    pub(crate) fn prepare(&self, statement: &dyn Statement) -> Result<Arc<dyn RowFilter>> {
        Ok(self.filter(statement)?)
    }

    /// Whether its answers depend on the session.
    pub(crate) fn reads_session(&self) -> bool {
        self.dependence != Dependence::Nothing
    }

    /// The condition over the columns that it reads, with their schema and ids.
    pub(super) fn over_own_columns(&self) -> (&Arc<dyn PhysicalExpr>, &Schema, &[ColumnId]) {
        (&self.narrow.predicate, &self.narrow.schema, &self.narrow.columns)
    }

    fn filter(&self, statement: &dyn Statement) -> Result<Arc<ExprFilter>> {
        let seen = self.dependence.text(statement);
        match &self.prepared {
            Some(prepared) if seen.is_none() => Ok(prepared.clone()),
            Some(_) => Ok(Arc::new(ExprFilter::of(self.narrow.clone(), seen))),
            None => {
                let predicate = self.unknowns.resolve(&self.narrow.predicate, &self.narrow.schema);
                let predicate = predicate.map_err(quiver_types::from_datafusion)?;
                Ok(Arc::new(ExprFilter::of(Narrow { predicate, ..self.narrow.clone() }, seen)))
            }
        }
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // DataFusion would show the first bytes of a numeric in the variable-length form.
        let readable = self.expr.clone().transform_up(|expr| {
            let value = expr.downcast_ref::<Literal>().map(Literal::value);
            let Some(ScalarValue::LargeBinary(Some(numeric))) = value else {
                return Ok(Transformed::no(expr));
            };
            Ok(Transformed::yes(lit(quiver_base::numeric::bytes::read(numeric).to_string())))
        });
        readable.map_or_else(|_| self.expr.clone(), |readable| readable.data).fmt(f)
    }
}

/// A predicate over the columns that it reads and no others.
#[derive(Clone, Debug)]
struct Narrow {
    columns: Arc<[ColumnId]>,
    schema: SchemaRef,
    /// The predicate, over `schema`.
    predicate: Arc<dyn PhysicalExpr>,
    /// Whether some conditions must not see the rows that earlier ones reject.
    is_fenced: bool,
    /// Whether the predicate may copy a long constant for each row, so that it has to be measured when it is evaluated.
    may_copy: bool,
}

impl Narrow {
    /// `predicate` is over a table whose column `i` is `ids[i]`, described by `schema`.
    fn new(predicate: &Arc<dyn PhysicalExpr>, schema: &Schema, ids: &[Option<ColumnId>]) -> DfResult<Narrow> {
        let mut used: Vec<usize> = collect_columns(predicate).iter().map(Column::index).collect();
        used.sort_unstable();
        let schema: SchemaRef = Arc::new(schema.project(&used)?);
        let Some(columns) = used.iter().map(|index| ids[*index]).collect::<Option<Arc<[ColumnId]>>>() else {
            return internal_err!("a pushed filter names a row reference");
        };
        Ok(Narrow {
            columns,
            schema,
            is_fenced: has_fence(predicate),
            may_copy: may_copy(predicate),
            predicate: renumber(predicate.clone(), &used)?,
        })
    }
}

/// A conjunction over a table's stored columns. It is analysed lazily, because a filter whose matching rows are cached
/// needs only its cache key.
#[derive(Debug)]
pub(crate) struct ExprFilter {
    of: Narrow,
    /// A fingerprint of the session state that the filter's functions read.
    seen: Option<String>,
    volatile: bool,
    pruning: OnceLock<Option<Arc<PruningPredicate>>>,
    cache_key: OnceLock<Option<String>>,
    for_indexes: OnceLock<Arc<dyn PhysicalExpr>>,
    constraints: OnceLock<Constraints>,
    over_fields: OnceLock<Option<FieldFilter>>,
    null_tested: OnceLock<Vec<ColumnId>>,
    /// The filter as query nodes receive it, if they can evaluate it.
    pub(crate) encoded: OnceLock<Option<Vec<u8>>>,
    /// Whether conjuncts are evaluated with short-circuiting. It is set from the start for a fenced predicate, and otherwise
    /// once a conjunct fails on a row that an earlier one might have rejected.
    in_turn: AtomicBool,
}

impl ExprFilter {
    /// `predicate` is over a table whose column `i` is `ids[i]`, described by `schema`.
    pub(crate) fn new(
        predicate: &Arc<dyn PhysicalExpr>,
        schema: &Schema,
        ids: &[Option<ColumnId>],
    ) -> DfResult<Arc<ExprFilter>> {
        Ok(Arc::new(ExprFilter::of(Narrow::new(predicate, schema, ids)?, None)))
    }

    fn of(of: Narrow, seen: Option<String>) -> ExprFilter {
        let volatile = datafusion::physical_expr_common::physical_expr::is_volatile(&of.predicate);
        let (pruning, cache_key, for_indexes, constraints, over_fields, encoded) = Default::default();
        let in_turn = AtomicBool::new(of.is_fenced);
        ExprFilter {
            of,
            seen,
            volatile,
            pruning,
            cache_key,
            for_indexes,
            constraints,
            over_fields,
            null_tested: OnceLock::new(),
            encoded,
            in_turn,
        }
    }

    /// A filter that a gateway has sent, with the parts that [`ExprFilter::condition`] and [`RowFilter`] give.
    pub(crate) fn received(
        predicate: Arc<dyn PhysicalExpr>,
        schema: Schema,
        columns: Vec<ColumnId>,
        cache_key: Option<String>,
    ) -> Arc<ExprFilter> {
        let (columns, schema, is_fenced) = (columns.into(), Arc::new(schema), has_fence(&predicate));
        let may_copy = may_copy(&predicate);
        let filter = ExprFilter::of(Narrow { columns, schema, predicate, is_fenced, may_copy }, None);
        Arc::new(ExprFilter { cache_key: cache_key.into(), ..filter })
    }

    /// The condition, and the schema of the columns that it reads.
    pub(crate) fn condition(&self) -> (&Arc<dyn PhysicalExpr>, &Schema) {
        (&self.of.predicate, &self.of.schema)
    }

    fn understood(&self) -> &Constraints {
        // Without constraints, every row is tested.
        self.constraints.get_or_init(|| match self.volatile {
            true => Constraints::default(),
            false => index_conditions::of(self.for_indexes(), &self.of.schema, &self.of.columns)
                .unwrap_or_default(),
        })
    }

    fn pruning(&self) -> Option<&PruningPredicate> {
        let build = || {
            let builder = PruningPredicateBuilder::new().with_file_schema(self.of.schema.clone());
            builder.build(in_stored_form(&self.of.predicate, &self.of.schema).ok()?)
        };
        self.pruning.get_or_init(build).as_deref()
    }
}

/// The column under which an index stores the values of an expression. The expression's column `i` is `ids[i]`.
pub(crate) fn indexed_column(
    expr: &Arc<dyn PhysicalExpr>,
    layout: &TableLayout,
    ids: &[Option<ColumnId>],
) -> Option<ColumnId> {
    let expr = under_number_key(expr).unwrap_or(expr);
    let has_index = |id: &ColumnId| {
        layout.lookups.iter().any(|def| def.column == *id && def.kind == LookupKind::Values)
            || layout.orders.iter().flat_map(|order| &order.keys).any(|key| key.column == *id)
    };
    if let Some(column) = expr.downcast_ref::<Column>() {
        return ids.get(column.index()).copied().flatten().filter(has_index);
    }
    let place = |id| ids.iter().position(|other| *other == Some(id));
    let is_same = |computed: &&ComputedColumn| {
        let value = (computed.of.as_ref() as &dyn Any).downcast_ref::<IndexedValues>();
        value.and_then(|value| value.over(place)).is_some_and(|value| same(&value, expr))
    };
    layout.computed.iter().filter(is_same).map(|computed| computed.def.id).find(has_index)
}

/// Whether an index checks an expression, whose own column `i` is `ids[i]`, for every row that is written. A partial index does not.
pub(crate) fn is_computed_for_all_rows(
    expr: &Arc<dyn PhysicalExpr>,
    (table, layout): (&Table, &TableLayout),
    ids: &[Option<ColumnId>],
) -> bool {
    let place = |id| ids.iter().position(|other| *other == Some(id));
    // A computed column has the name of its index.
    let is_complete = |column: &&ComputedColumn| {
        table.indexes.iter().any(|index| index.name == *column.def.field.name() && index.predicate.is_none())
    };
    let key = |column: &ComputedColumn| {
        (column.of.as_ref() as &dyn Any).downcast_ref::<IndexedValues>()?.over(place)
    };
    layout.computed.iter().filter(is_complete).filter_map(key).any(|key| same(&key, expr))
}

/// Rewrites the predicate so that column `used[i]` becomes column `i`.
pub(crate) fn renumber(predicate: Arc<dyn PhysicalExpr>, used: &[usize]) -> DfResult<Arc<dyn PhysicalExpr>> {
    shifted(&predicate, |at| used.binary_search(&at).unwrap_or_default())
}

impl RowFilter for ExprFilter {
    fn columns(&self) -> &[ColumnId] {
        &self.of.columns
    }

    fn null_tested(&self) -> &[ColumnId] {
        self.null_tested.get_or_init(|| {
            let tested = null_tested(&self.of.predicate, &self.of.schema);
            tested.into_iter().filter_map(|at| self.of.columns.get(at).copied()).collect()
        })
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        let is_presence = |at: usize| {
            batch.column(at).as_boolean_opt().is_some() && self.of.schema.field(at).data_type().is_nested()
        };
        let schema = match (0..batch.num_columns()).any(is_presence) {
            true => with_presence(&self.of.schema, is_presence),
            false => self.of.schema.clone(),
        };
        let batch = batch_of(schema, batch.columns().to_vec(), batch.num_rows())?;
        let test: Test = if self.of.may_copy { passes_in_pieces } else { passes };
        if !self.in_turn.load(Ordering::Relaxed) {
            match test(&self.of.predicate, &batch) {
                Err(_) if split_conjunction(&self.of.predicate).len() > 1 => {
                    self.in_turn.store(true, Ordering::Relaxed);
                }
                passes => return passes.map_err(quiver_types::from_datafusion),
            }
        }
        passes_in_turn(&self.of.predicate, batch, test).map_err(quiver_types::from_datafusion)
    }

    fn may_match(&self, stats: &dyn ColumnStats) -> Vec<bool> {
        let named = Statistics { stats, schema: &self.of.schema, columns: &self.of.columns };
        let pruned = self.pruning().and_then(|pruning| pruning.prune(&named).ok());
        let mut may_match = pruned.unwrap_or_else(|| vec![true; stats.containers()]);
        // DataFusion prunes by short lists only.
        for (value, members) in split_conjunction(&self.of.predicate).into_iter().filter_map(Listed::of) {
            let column = value.downcast_ref::<Column>().and_then(|it| self.of.columns.get(it.index()));
            let bounds = column.and_then(|column| stats.min(*column).zip(stats.max(*column)));
            if let Some((least, greatest)) = bounds {
                members.rule_out(&least, &greatest, &mut may_match);
            }
        }
        may_match
    }

    fn constraints(&self) -> &[Constraint] {
        &self.understood().all
    }

    fn is_exact(&self) -> bool {
        self.understood().is_exact
    }

    fn alternatives(&self) -> &[Vec<Constraint>] {
        &self.understood().alternatives
    }

    fn computed_alternatives(&self, layout: &TableLayout) -> Vec<Vec<Constraint>> {
        self.alternatives_over_keys(layout).unwrap_or_default()
    }

    fn lexemes(&self, layout: &TableLayout) -> Option<LexemeFilter> {
        self.split_at_lexemes(layout)
    }

    fn scores(&self, layout: &TableLayout) -> Option<ScoreFilter> {
        self.split_at_scores(layout)
    }

    fn implies(&self, condition: &dyn ComputedValues) -> bool {
        let place = |id| self.of.columns.iter().position(|other| *other == id);
        let condition = (condition as &dyn Any).downcast_ref::<IndexedValues>();
        let condition = condition.and_then(|it| it.moved(it.rows.as_ref()?, place));
        let conjuncts = |expr| split_conjunction(expr).into_iter().cloned().collect::<Vec<_>>();
        condition.as_ref().is_some_and(|it| implies(&conjuncts(&self.of.predicate), &conjuncts(it)))
    }

    fn constraints_on(&self, value: &dyn ComputedValues, column: ColumnId) -> ValueConstraints {
        let value = (value as &dyn Any).downcast_ref::<IndexedValues>();
        match value.filter(|_| !self.volatile) {
            Some(value) => self.on_value(value, column).unwrap_or_default(),
            None => ValueConstraints::default(),
        }
    }

    fn over_fields(&self) -> Option<&FieldFilter> {
        self.over_fields.get_or_init(|| self.split_at_fields()).as_ref()
    }

    fn cache_key(&self) -> Option<&str> {
        let name = || match self.volatile {
            true => None,
            false => cache_key::name(&self.of.predicate, &self.of.columns, self.seen.as_deref()),
        };
        self.cache_key.get_or_init(name).as_deref()
    }
}

/// Which rows of a batch satisfy a predicate. An untyped NULL passes no row.
pub(crate) fn passes(predicate: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> DfResult<BooleanArray> {
    if let Some(passes) = compared(predicate, batch) {
        return Ok(BooleanArray::new(BooleanBuffer::collect_bool(1, |_| passes), None));
    }
    let rows = batch.num_rows();
    let evaluated = predicate.evaluate(batch)?.into_array(rows)?;
    match evaluated.as_boolean_opt() {
        Some(passes) => Ok(passes.clone()),
        None if evaluated.data_type().is_null() => Ok(BooleanArray::from(vec![false; rows])),
        None => internal_err!("a predicate of type {}", evaluated.data_type()),
    }
}

/// As [`passes`], for a few rows at a time if the predicate copies a long constant for each row.
fn passes_in_pieces(predicate: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> DfResult<BooleanArray> {
    let (rows, at_once) = (batch.num_rows(), rows_at_once(predicate));
    if rows <= at_once {
        return passes(predicate, batch);
    }
    let mut all: Vec<Option<bool>> = Vec::with_capacity(rows);
    for start in (0..rows).step_by(at_once) {
        check_interrupts().map_err(quiver_types::to_datafusion)?;
        all.extend(passes(predicate, &batch.slice(start, at_once.min(rows - start)))?.iter());
    }
    Ok(BooleanArray::from(all))
}

/// Either [`passes`] or [`passes_in_pieces`].
type Test = fn(&Arc<dyn PhysicalExpr>, &RecordBatch) -> DfResult<BooleanArray>;

/// Which rows of a batch satisfy a predicate, evaluating each conjunct only for the rows that passed the preceding ones.
fn passes_in_turn(
    predicate: &Arc<dyn PhysicalExpr>,
    mut batch: RecordBatch,
    test: Test,
) -> DfResult<BooleanArray> {
    let rows = batch.num_rows();
    let mut left: Vec<usize> = (0..rows).collect();
    for condition in split_conjunction(predicate) {
        if left.is_empty() {
            break;
        }
        let passes = test(condition, &batch)?;
        batch = filter_record_batch(&batch, &passes)?;
        let mut at = 0..passes.len();
        left.retain(|_| at.next().is_some_and(|at| passes.is_valid(at) && passes.value(at)));
    }
    let mut all = BooleanBufferBuilder::new(rows);
    all.append_n(rows, false);
    left.into_iter().for_each(|row| all.set_bit(row, true));
    Ok(BooleanArray::new(all.finish(), None))
}

/// Adapts storage's statistics so that columns are found by name instead of by id.
struct Statistics<'a> {
    stats: &'a dyn ColumnStats,
    schema: &'a Schema,
    columns: &'a [ColumnId],
}

impl Statistics<'_> {
    fn id(&self, column: &ColumnName) -> Option<ColumnId> {
        let index = self.schema.index_of(&column.name).ok()?;
        self.columns.get(index).copied()
    }
}

impl PruningStatistics for Statistics<'_> {
    fn min_values(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.stats.min(self.id(column)?)
    }

    fn max_values(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.stats.max(self.id(column)?)
    }

    fn num_containers(&self) -> usize {
        self.stats.containers()
    }

    fn null_counts(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.stats.null_counts(self.id(column)?)
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(self.stats.row_counts())
    }

    fn contained(&self, _column: &ColumnName, _values: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
