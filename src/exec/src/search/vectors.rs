//! Ranks rows by their distance from a query vector, through an index or exactly.

use super::candidates::{FilteredSearch, for_candidates, widened};
use super::hits::Hits;
use super::index_choice::{LateChoice, choose};
use super::partitions::ShardGroup;
use super::pattern::{Measurement, NearestOrder};
use super::recheck;
use super::run::Execution;
use super::sequence::Stage;
use super::shards::Nearest;
use crate::SearchSettings;
use crate::expressions::columns::same;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use crate::scan::indexed_expressions::{IndexedType, sparse_vector, zeros_and_ones};
use arrow::array::{Array, AsArray};
use arrow::datatypes::DataType;
use datafusion::physical_expr::expressions::Column;
use quiver_base::{Error, IndexId, Result, SqlState};
use quiver_functions::VectorItems;
use quiver_index::{Effort, Element, Metric, SparseVector, VectorIndexKind};
use quiver_storage::{SharedQuery, Traversals, VectorQuery};
use quiver_types::from_datafusion;
use quiver_types::vector::Vectors;
use std::cell::OnceCell;
use std::fmt;
use std::sync::Arc;

/// The index that a search goes through.
#[derive(Clone, Debug)]
pub(crate) struct ChosenIndex {
    pub(crate) id: IndexId,
    pub(crate) name: String,
    pub(crate) kind: VectorIndexKind,
    /// Whether it holds only the rows that meet a condition.
    pub(crate) is_partial: bool,
    /// The type of the indexed values, if they are computed from an expression.
    pub(crate) computed: Option<IndexedType>,
}

/// The order of a distance between vectors.
#[derive(Clone, Debug)]
pub(super) struct VectorRanking {
    /// The query vector; reads no column.
    pub(super) query: Expression,
    /// The vector column, by position in the table's schema; `None` if an expression is measured.
    pub(super) column: Option<usize>,
    /// The index to search through.
    pub(super) index: Option<ChosenIndex>,
    /// Set if the parameters of an execution may allow a better one.
    pub(super) late_choice: Option<LateChoice>,
    pub(super) metric: Metric,
    dim: usize,
    /// The type of the measured values, for error messages.
    values: Values,
}

/// Types of measured values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    Vector,
    Halfvec,
    Bit,
    Sparsevec,
    /// Arrays of vectors with this element type.
    Arrays(Element),
}

/// The vector or vectors with which rows are compared.
#[derive(Clone, Debug)]
pub(crate) enum QueryVector {
    Dense(Vec<f32>),
    Sparse(SparseVector),
    Several(Vec<Vec<f32>>),
}

impl QueryVector {
    /// The number of dimensions. For several vectors, it is the first number that differs from `expected`, if any does.
    fn dim(&self, expected: usize) -> usize {
        match self {
            QueryVector::Dense(values) => values.len(),
            QueryVector::Sparse(vector) => vector.dim as usize,
            QueryVector::Several(all) => {
                all.iter().map(Vec::len).find(|dim| *dim != expected).unwrap_or(expected)
            }
        }
    }
}

impl Values {
    /// Derives the type from the index's computed type, or else from the Arrow type.
    pub(crate) fn of(computed: Option<IndexedType>, ty: &DataType) -> Values {
        match computed {
            Some(IndexedType::Bits(_)) => return Values::Bit,
            Some(IndexedType::Sparse(_)) => return Values::Sparsevec,
            Some(IndexedType::Arrays(_, element)) => return Values::Arrays(element),
            Some(IndexedType::Dense(_) | IndexedType::Half(_)) | None => {}
        }
        match ty {
            DataType::FixedSizeList(item, _) | DataType::List(item)
                if *item.data_type() == DataType::Float16 =>
            {
                Values::Halfvec
            }
            _ => Values::Vector,
        }
    }

    fn check_same(self, a: usize, b: usize) -> Result<()> {
        let what = match self {
            _ if a == b => return Ok(()),
            Values::Halfvec | Values::Arrays(Element::F16) => "halfvec dimensions",
            Values::Vector | Values::Arrays(_) => "vector dimensions",
            Values::Bit => "bit lengths",
            Values::Sparsevec => "sparsevec dimensions",
        };
        Err(Error::new(SqlState::DATA_EXCEPTION, format!("different {what} {a} and {b}")))
    }
}

impl VectorRanking {
    /// Returns `None` if the measured value is neither a `vector(n)` column nor indexed.
    pub(super) fn new(
        order: &NearestOrder,
        metric: Metric,
        scan: &CollectionScanExec,
        filters: &[Expression],
    ) -> datafusion::error::Result<Option<VectorRanking>> {
        let table = &scan.table_schema;
        let column = order.measured.downcast_ref::<Column>().map(Column::index);
        let stored = column.and_then(|column| scan.table_columns[column].stored_id());
        let measured = (&order.measured, metric);
        let index =
            scan.layout.as_ref().and_then(|layout| choose(&scan.table, layout, measured, stored, filters));
        let computed = index.as_ref().and_then(|index| index.computed);
        let dim = match (computed, column.map(|column| table.field(column).data_type())) {
            (Some(of), _) => of.dim() as usize,
            (None, Some(DataType::FixedSizeList(item, dim))) if *item.data_type() == DataType::Float32 => {
                *dim as usize
            }
            (None, _) => return Ok(None),
        };
        let (query, values) = (order.query.clone(), Values::of(computed, &order.measured.data_type(table)?));
        let column = column.filter(|_| computed.is_none());
        let layout = scan.layout.as_ref().filter(|_| !scan.table.is_partitioned());
        let late_choice = layout.and_then(|layout| LateChoice::new(layout, measured, stored, filters));
        Ok(Some(VectorRanking { query, column, index, late_choice, metric, dim, values }))
    }

    /// The query vector, once scalar subqueries have run.
    pub(super) fn query(&self) -> Result<Option<QueryVector>> {
        let value = without_rows(&self.query).map_err(from_datafusion)?;
        if let Values::Arrays(_) = self.values {
            let items = VectorItems::of(&value.to_array().map_err(from_datafusion)?, 0)?;
            return Ok(items.map(|items| QueryVector::Several(items.iter().map(<[f32]>::to_vec).collect())));
        }
        if matches!(self.values, Values::Bit | Values::Sparsevec) {
            let array = value.to_array().map_err(from_datafusion)?;
            let Some(stored) = array.as_binary_opt::<i32>().filter(|stored| stored.is_valid(0)) else {
                return Ok(None);
            };
            let vector = match self.values {
                Values::Bit => zeros_and_ones(stored.value(0)).map(QueryVector::Dense),
                _ => sparse_vector(stored.value(0)).map(QueryVector::Sparse),
            };
            return vector.map(Some);
        }
        Ok(Vectors::from_scalar(&value)?.row(0).map(|vector| QueryVector::Dense(vector.to_vec())))
    }

    /// The nearest rows of all groups, which must have been made for this ranking. `page` is the number of rows that the session's
    /// effort is meant for.
    pub(super) fn hits(
        &self,
        run: &Execution<'_>,
        query: &QueryVector,
        page: usize,
        stage: Stage,
    ) -> Result<Hits> {
        run.reserve_first(stage.rows)?;
        let mut hits = Hits::default();
        for group in run.groups {
            let index = group.index.as_ref().filter(|_| run.statement.search().use_index);
            run.add(
                &mut hits,
                group,
                self.nearest(run, group, query, page, &stage)?,
                index.map(|index| index.id),
            );
        }
        if let Some(traversals) = &stage.traversals {
            run.reserve_stage(stage.rows, traversals.bytes())?;
        }
        if run.groups.len() > 1 {
            hits.keep_first(stage.rows, false);
        }
        Ok(hits)
    }

    /// Whether a call computes the distance that the hits of this ranking have.
    pub(super) fn computes(&self, order: &NearestOrder) -> bool {
        self.column.is_some()
            && order.measured.downcast_ref().map(Column::index) == self.column
            && order.by == Measurement::Distance(self.metric)
            && same(&order.query, &self.query)
    }

    /// Searches all shards of one group.
    fn nearest(
        &self,
        run: &Execution<'_>,
        group: &ShardGroup<'_>,
        query: &QueryVector,
        page: usize,
        stage: &Stage,
    ) -> Result<Nearest> {
        let (ShardGroup { source, view, index, .. }, statement) = (group, run.statement);
        let filter = group.filter(statement)?;
        let (rows, settings) = (view.row_count() as usize, statement.search());
        if rows == 0 {
            return Ok(Nearest::default());
        }
        self.values.check_same(self.dim, query.dim(self.dim))?;
        let (dense, sparse) = match query {
            QueryVector::Dense(values) => (values.clone(), None),
            QueryVector::Sparse(vector) => (Vec::new(), Some(vector.clone())),
            QueryVector::Several(all) => (all.concat(), None),
        };
        let (k, results) = (stage.rows.min(rows), (stage.rows - stage.spare).min(rows));
        let page = page.min(results);
        // A first stage is longer than a page if operators above may reject its rows.
        let widen = if stage.is_first { for_candidates } else { widened };
        let effort = widen(Effort::new(settings.ef_search.max(page), settings.probes), page, results);
        let column = source.stored(self.column.as_slice()).first().copied().unwrap_or_default();
        // The codes of a remote segment give estimates and no bounds, which would break the order of a cursor.
        let is_remote =
            |index: &ChosenIndex| !view.snapshots().all(|(it, _)| it.has_vectors_at_hand(column, index.id));
        // Which node searches a segment depends on timing, and must not change the answer.
        let is_spread = group.is_spread(statement);
        let query = VectorQuery {
            column,
            index: index.as_ref().map(|index| index.id),
            metric: self.metric,
            query: dense,
            sparse,
            k,
            effort: if stage.is_exhaustive {
                Effort::EXHAUSTIVE
            } else {
                Effort { ef: effort.ef.max(k), ..effort }
            },
            exact: !settings.use_index
                || run.search.wanted.is_exhaustive && index.as_ref().is_some_and(is_remote),
            fetched: if filter.is_some() { source.stored(run.outputs.fetched()) } else { Vec::new() },
            filter,
            traversals: stage.traversals.clone().filter(|_| !is_spread),
        };
        // Candidates from query nodes come with the columns that the filter reads.
        let tested = query.filter.clone();
        let all_shards = |query: &VectorQuery| {
            statement.check_cancel()?;
            let tested = tested.as_ref().filter(|_| query.filter.is_none()).map(|filter| filter.columns());
            let (tested, fetched) = (tested.unwrap_or_default(), run.outputs.fetched());
            let spread = source.spread(
                (view, &group.others),
                statement,
                SharedQuery::Vector(query),
                fetched,
                tested,
            )?;
            let nearest = spread.map_or_else(|| view.search(SharedQuery::Vector(query)), Ok)?;
            Ok(Nearest { by_bitmap: query.filter.is_some(), ..nearest })
        };
        // An exact search compares fewer vectors with a bitmap, and a partial index may only be searched with one.
        let has_candidates = settings.use_index
            && !stage.is_exhaustive
            && index.as_ref().is_some_and(|index| !index.is_partial);
        let search = |query: &VectorQuery| match group.predicate.as_deref().zip(query.filter.as_deref()) {
            Some((predicate, filter)) if has_candidates => {
                let own = OnceCell::<Arc<Traversals>>::new();
                let search = |candidates: Option<usize>| match candidates {
                    Some(k) => {
                        let effort = for_candidates(query.effort, query.k, k);
                        let of_rounds = || (!is_spread).then(|| own.get_or_init(Arc::default).clone());
                        let traversals = query.traversals.clone().or_else(of_rounds);
                        all_shards(&VectorQuery { k, effort, filter: None, traversals, ..query.clone() })
                    }
                    None => all_shards(query),
                };
                let predicate = (predicate, source.table_schema.as_ref());
                FilteredSearch {
                    view,
                    is_spread,
                    predicate,
                    k: query.k,
                    vector: Some(&query.query),
                    search: &search,
                }
                .run(filter)
            }
            _ => all_shards(query),
        };
        let found = search(&query)?;
        // A repetition of this stage will not try candidates first, and has to leave the same traversals to the next one.
        if let Some(traversals) = query.traversals.as_ref().filter(|_| found.by_bitmap) {
            traversals.forget_unfiltered();
        }
        let planned = self.index.as_ref().filter(|_| self.late_choice.is_none());
        if let Some(index) = planned.or(index.as_ref()).filter(|_| stage.is_first && !stage.is_exhaustive) {
            recheck::sample(
                statement,
                group,
                index.id,
                &VectorQuery { k: k.min(stage.rows - stage.spare), traversals: None, ..query },
                &found,
            );
        }
        Ok(found)
    }

    /// Writes how the rows are found, for EXPLAIN.
    pub(super) fn describe(
        &self,
        f: &mut fmt::Formatter<'_>,
        settings: Option<SearchSettings>,
        has_own_indexes: bool,
    ) -> fmt::Result {
        match (&self.index, settings) {
            (None, Some(settings)) if settings.use_index && has_own_indexes => {
                write!(f, "indexes of partitions")?
            }
            (Some(_), Some(settings)) if !settings.use_index => write!(f, "exact")?,
            (Some(index), Some(settings)) => match index.kind {
                VectorIndexKind::Hnsw(_) => {
                    write!(f, "index={}, ef_search={}", index.name, settings.ef_search)?
                }
                VectorIndexKind::IvfFlat(_) => write!(f, "index={}, probes={}", index.name, settings.probes)?,
            },
            (Some(index), None) => write!(f, "index={}", index.name)?,
            (None, _) => write!(f, "exact")?,
        }
        match (self.values, self.metric) {
            // Bits are indexed as zeros and ones, for which L2 stands in for the Hamming distance.
            (Values::Bit, Metric::L2) => write!(f, ", metric=hamming")?,
            (Values::Arrays(_), _) => write!(f, ", metric=maxsim")?,
            (_, metric) => write!(f, ", metric={metric}")?,
        }
        Ok(())
    }
}
