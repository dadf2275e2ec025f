//! Runs one nearest-neighbour search over all shards of a table, and reads the columns of the result rows. It blocks, so callers
//! run it on blocking threads.

use super::candidates::{FilteredSearch, widened};
use crate::context::Statement;
use crate::expressions::columns::ScanColumn;
use crate::scan::filter::Predicate;
use crate::scan::indexed_expressions::IndexedType;
use arrow::array::{ArrayRef, Int64Array, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quiver_base::{ColumnId, Error, IndexId, Result, ShardId, SqlState, TableId};
use quiver_cluster::{NodeShare, SpreadSearch, Table};
use quiver_index::{Effort, Metric, SparseVector, VectorIndexKind};
use quiver_storage::{
    Hit, PartitionLayout, RowFilter, ScanRequest, SearchStats, Snapshot, TableLayout, VectorQuery,
    search_each, search_partitions,
};
use std::cmp::Ordering;
use std::sync::Arc;

/// Rows asked for beyond k when equals of the k-th are wanted too; doubled until one is farther.
const TIES_GUESS: usize = 16;

/// The index that a search goes through.
#[derive(Clone, Debug)]
pub(crate) struct ChosenIndex {
    pub(crate) id: IndexId,
    pub(crate) name: String,
    pub(crate) kind: VectorIndexKind,
    /// Whether it holds only the rows that meet a condition.
    pub(crate) is_partial: bool,
    /// What it holds, if that is computed.
    pub(crate) computed: Option<IndexedType>,
}

/// Which rows a search chooses from and how it measures them.
#[derive(Clone, Debug)]
pub(crate) struct VectorSource {
    pub(crate) table: Arc<Table>,
    /// All columns of the table provider.
    pub(crate) table_schema: SchemaRef,
    pub(crate) table_columns: Arc<[ScanColumn]>,
    /// The further partitions whose shards are searched with those of `table`, by shard in ascending order.
    pub(crate) owners: Vec<(ShardId, TableId)>,
    /// The vector column, by position in `table_schema`; `None` if an expression is measured.
    pub(crate) column: Option<usize>,
    /// The index to search through.
    pub(crate) index: Option<ChosenIndex>,
    pub(crate) metric: Metric,
    pub(crate) dim: usize,
    /// What is measured, as errors name it.
    pub(crate) values: Values,
}

/// Types of measured values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    Vector,
    Halfvec,
    Bit,
    Sparsevec,
}

/// What rows are compared with.
#[derive(Clone, Debug)]
pub(crate) enum QueryVector {
    Dense(Vec<f32>),
    Sparse(SparseVector),
}

impl QueryVector {
    fn dim(&self) -> usize {
        match self {
            QueryVector::Dense(values) => values.len(),
            QueryVector::Sparse(vector) => vector.dim as usize,
        }
    }
}

impl Values {
    /// By what an index holds, or by how Arrow carries them.
    pub(crate) fn of(computed: Option<IndexedType>, ty: &DataType) -> Values {
        match computed {
            Some(IndexedType::Bits(_)) => return Values::Bit,
            Some(IndexedType::Sparse(_)) => return Values::Sparsevec,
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
            Values::Vector => "vector dimensions",
            Values::Halfvec => "halfvec dimensions",
            Values::Bit => "bit lengths",
            Values::Sparsevec => "sparsevec dimensions",
        };
        Err(Error::new(SqlState::DATA_EXCEPTION, format!("different {what} {a} and {b}")))
    }
}

/// A hit and its shard's position in the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardHit {
    pub(crate) shard: usize,
    pub(crate) hit: Hit,
}

/// A statement's snapshots of one table.
#[derive(Debug)]
pub(crate) struct TableView {
    pub(crate) shards: Vec<(ShardId, Arc<Snapshot>)>,
    pub(crate) layout: Arc<TableLayout>,
    /// The layout of each shard if they belong to several partitions, and otherwise empty. Rows are fetched by `layout` in both cases.
    pub(crate) partitions: Vec<PartitionLayout>,
}

impl TableView {
    pub(crate) fn new(statement: &dyn Statement, table: &Arc<Table>) -> Result<TableView> {
        let snapshots = statement.snapshots(table)?;
        let shards = table.shards.iter().copied().zip(snapshots).collect();
        Ok(TableView { shards, layout: statement.layout(table), partitions: Vec::new() })
    }

    /// Each snapshot with the layout that has its indexes.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = (&Snapshot, &TableLayout)> {
        let layout = |at: usize| self.partitions.get(at).map_or(&*self.layout, |own| &*own.layout);
        self.shards.iter().enumerate().map(move |(at, (_, snapshot))| (&**snapshot, layout(at)))
    }

    pub(crate) fn row_count(&self) -> u64 {
        self.shards.iter().map(|(_, snapshot)| snapshot.row_count()).sum()
    }

    /// Stored columns of hits, in the hits' order.
    pub(super) fn fetch(&self, hits: &[ShardHit], columns: &[ColumnId]) -> Result<RecordBatch> {
        let (mut batches, mut places, mut fetched) = (vec![], vec![0; hits.len()], 0);
        for (at, (_, snapshot)) in self.shards.iter().enumerate() {
            let mut locators = vec![];
            for (place, hit) in hits.iter().enumerate().filter(|(_, hit)| hit.shard == at) {
                places[place] = fetched + locators.len() as u32;
                locators.push(hit.hit.locator);
            }
            if !locators.is_empty() && !columns.is_empty() {
                batches.push(snapshot.fetch(&self.layout, &locators, columns)?);
            }
            fetched += locators.len() as u32;
        }
        Ok(match batches.as_slice() {
            [] => RecordBatch::new_empty(Arc::new(Schema::empty())),
            [one] => one.clone(),
            [first, ..] => {
                take_record_batch(&concat_batches(&first.schema(), &batches)?, &UInt32Array::from(places))?
            }
        })
    }
}

/// The nearest rows of all shards, nearest first, NULL and NaN distances last.
#[derive(Debug, Default)]
pub(crate) struct Nearest {
    pub(crate) hits: Vec<ShardHit>,
    pub(crate) stats: SearchStats,
    /// Set if query nodes have shared the search.
    pub(crate) spread: Option<Spread>,
    /// The number of candidates in each round that has tested the filter on them.
    pub(crate) rounds: Vec<usize>,
    /// Whether the hits were found with a bitmap of the filter.
    pub(crate) by_bitmap: bool,
}

/// What a search that was spread over query nodes has beside its hits.
#[derive(Debug)]
pub(crate) struct Spread {
    /// The hits refer to this view in place of the statement's: it has the rows that came with the answers.
    pub(crate) view: TableView,
    pub(crate) nodes: Vec<NodeShare>,
    pub(crate) asked_again: usize,
}

/// How many neighbours.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) k: usize,
    /// Also all rows as far as the k-th.
    pub(crate) ties: bool,
    /// The statement's own limit. It is below k if the rows are candidates that operators above the search may reject.
    pub(crate) results: usize,
}

impl VectorSource {
    fn column_id(&self) -> Option<ColumnId> {
        match self.table_columns[self.column?] {
            ScanColumn::Stored(id) => Some(id),
            ScanColumn::Shard | ScanColumn::Row | ScanColumn::Table => None,
        }
    }

    /// Searches all shards. `projection` has the columns that will be fetched.
    pub(crate) fn nearest(
        &self,
        view: &TableView,
        statement: &dyn Statement,
        query: &QueryVector,
        wanted: Wanted,
        predicate: Option<&Predicate>,
        projection: &[usize],
    ) -> Result<Nearest> {
        let filter = predicate.map(|predicate| predicate.prepare(statement)).transpose()?;
        let (rows, settings) = (view.row_count() as usize, statement.search());
        if rows == 0 {
            return Ok(Nearest::default());
        }
        self.values.check_same(self.dim, query.dim())?;
        let (dense, sparse) = match query {
            QueryVector::Dense(values) => (values.clone(), None),
            QueryVector::Sparse(vector) => (Vec::new(), Some(vector.clone())),
        };
        let (k, results) = (wanted.k.min(rows), wanted.results.min(wanted.k).min(rows));
        let mut query = VectorQuery {
            column: self.column_id().unwrap_or_default(),
            index: self.index.as_ref().map(|index| index.id),
            metric: self.metric,
            query: dense,
            sparse,
            k,
            effort: widened(Effort::new(settings.ef_search.max(results), settings.probes), results, k),
            exact: !settings.use_index,
            filter,
        };
        // Candidates from query nodes come with the columns that the filter reads.
        let tested = query.filter.clone();
        let all_shards = |query: &VectorQuery| {
            statement.check_cancel()?;
            let tested = tested.as_ref().filter(|_| query.filter.is_none()).map(|filter| filter.columns());
            let spread = self.spread(view, statement, query, projection, tested.unwrap_or_default())?;
            let nearest = spread.map_or_else(|| search_shards(view, query), Ok)?;
            Ok(Nearest { by_bitmap: query.filter.is_some(), ..nearest })
        };
        // An exact search compares fewer vectors with a bitmap, and a partial index may only be searched with one.
        let has_candidates = settings.use_index && self.index.as_ref().is_some_and(|index| !index.is_partial);
        let search = |query: &VectorQuery| match predicate.zip(query.filter.as_deref()) {
            Some((predicate, filter)) if has_candidates => {
                let predicate = (predicate, self.table_schema.as_ref());
                FilteredSearch { view, predicate, query, search: &all_shards }.run(filter)
            }
            _ => all_shards(query),
        };
        if !wanted.ties {
            return search(&query);
        }
        query.k = wanted.k.saturating_add(TIES_GUESS).min(rows);
        loop {
            query.effort.ef = query.effort.ef.max(query.k);
            let nearest = search(&query)?;
            let hits = &nearest.hits;
            let complete = hits.len() < query.k || query.k == rows;
            let boundary = hits.get(wanted.k - 1);
            let passed_it = boundary
                .zip(hits.last())
                .is_some_and(|(kth, last)| compare_distances(kth.hit.distance, last.hit.distance).is_lt());
            if complete || passed_it {
                return Ok(nearest);
            }
            query.k = query.k.saturating_mul(2).min(rows);
        }
    }

    /// Has query nodes share a search, if there are any and it is one to spread.
    fn spread(
        &self,
        view: &TableView,
        statement: &dyn Statement,
        query: &VectorQuery,
        projection: &[usize],
        tested: &[ColumnId],
    ) -> Result<Option<Nearest>> {
        let Some((nodes, mode)) = statement.query_nodes() else { return Ok(None) };
        let snapshots: &[_] = &view.shards.iter().map(|(_, snapshot)| snapshot).collect::<Vec<_>>();
        let stored = self.stored(projection);
        let fetched = stored.iter().chain(tested.iter().filter(|column| !stored.contains(column)));
        let (table, layout, fetched) = (&self.table, &view.layout, &fetched.copied().collect::<Vec<_>>());
        let Some((found, stats)) = nodes.search(SpreadSearch {
            table,
            layout,
            snapshots,
            partitions: &view.partitions,
            query,
            fetched,
            mode,
        })?
        else {
            return Ok(None);
        };
        let (mut hits, mut shards) = (Vec::new(), Vec::new());
        for (shard, found) in found.into_iter().enumerate() {
            hits.extend(found.hits.into_iter().map(|hit| ShardHit { shard, hit }));
            shards.push((view.shards[found.shard].0, found.rows));
        }
        // Equal distances come in the order that they have without query nodes, whichever answer came first.
        let place = |hit: &ShardHit| (shards[hit.shard].0, hit.hit.row_id);
        hits.sort_by(|a, b| {
            compare_distances(a.hit.distance, b.hit.distance).then_with(|| place(a).cmp(&place(b)))
        });
        hits.truncate(query.k);
        let view = TableView { shards, layout: layout.clone(), partitions: Vec::new() };
        let spread = Some(Spread { view, nodes: stats.nodes, asked_again: stats.asked_again });
        Ok(Some(Nearest { hits, stats: stats.search, spread, ..Nearest::default() }))
    }

    /// Some `limit` rows that pass: what a search with a NULL query vector finds, all distances being NULL.
    pub(crate) fn any_rows(
        &self,
        view: &TableView,
        projection: &[usize],
        limit: usize,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Result<RecordBatch> {
        let schema = Arc::new(self.table_schema.project(projection)?);
        let request = ScanRequest {
            columns: self.stored(projection),
            filter,
            batch_rows: crate::context::BATCH_ROWS.min(limit.max(1)),
        };
        let (mut batches, mut left) = (vec![], limit);
        'all: for ((shard, _), (snapshot, layout)) in view.shards.iter().zip(view.snapshots()) {
            for part in snapshot.scan_parts(layout, &request)? {
                for rows in snapshot.read_part(layout, &request, &part)? {
                    let rows = rows?;
                    let taken = rows.batch.num_rows().min(left);
                    let ids = rows.row_ids[..taken].iter().map(|row| (*shard, row.0));
                    batches.push(self.assemble(&schema, projection, &rows.batch.slice(0, taken), ids)?);
                    left -= taken;
                    if left == 0 {
                        break 'all;
                    }
                }
            }
        }
        Ok(concat_batches(&schema, &batches)?)
    }

    /// Columns of hits, in the hits' order.
    pub(crate) fn fetch(
        &self,
        view: &TableView,
        hits: &[ShardHit],
        projection: &[usize],
    ) -> Result<RecordBatch> {
        let schema = Arc::new(self.table_schema.project(projection)?);
        if hits.is_empty() {
            return Ok(RecordBatch::new_empty(schema));
        }
        let rows = view.fetch(hits, &self.stored(projection))?;
        let ids = hits.iter().map(|hit| (view.shards[hit.shard].0, hit.hit.row_id.0));
        self.assemble(&schema, projection, &rows, ids)
    }

    /// The oid of the table that has a shard.
    fn owner(&self, shard: ShardId) -> i64 {
        let found = self.owners.binary_search_by_key(&shard, |(shard, _)| *shard);
        found.map_or(self.table.id, |at| self.owners[at].1).0.into()
    }

    fn stored(&self, projection: &[usize]) -> Vec<ColumnId> {
        let stored = |index: &usize| match self.table_columns[*index] {
            ScanColumn::Stored(id) => Some(id),
            ScanColumn::Shard | ScanColumn::Row | ScanColumn::Table => None,
        };
        projection.iter().filter_map(stored).collect()
    }

    /// Puts stored columns and row references into the order of `projection`.
    fn assemble(
        &self,
        schema: &SchemaRef,
        projection: &[usize],
        stored: &RecordBatch,
        rows: impl Iterator<Item = (ShardId, u64)> + Clone,
    ) -> Result<RecordBatch> {
        let mut stored = stored.columns().iter();
        let mut columns = Vec::with_capacity(projection.len());
        for index in projection {
            columns.push(match self.table_columns[*index] {
                ScanColumn::Stored(_) => stored.next().expect("a column for each asked for").clone(),
                ScanColumn::Shard => {
                    Arc::new(rows.clone().map(|(shard, _)| shard.0 as i64).collect::<Int64Array>())
                        as ArrayRef
                }
                ScanColumn::Table => {
                    Arc::new(rows.clone().map(|(shard, _)| self.owner(shard)).collect::<Int64Array>())
                }
                ScanColumn::Row => Arc::new(rows.clone().map(|(_, row)| row as i64).collect::<Int64Array>()),
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.count()));
        Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
    }
}

fn search_shards(view: &TableView, query: &VectorQuery) -> Result<Nearest> {
    if let [(_, snapshot)] = view.shards.as_slice() {
        let found = snapshot.search(&view.layout, query)?;
        let hits = found.hits.into_iter().map(|hit| ShardHit { shard: 0, hit }).collect();
        return Ok(Nearest { hits, stats: found.stats, ..Nearest::default() });
    }
    let snapshots: Vec<&Snapshot> = view.shards.iter().map(|(_, snapshot)| snapshot.as_ref()).collect();
    let found = match view.partitions.as_slice() {
        [] => search_each(&snapshots, &view.layout, query)?,
        partitions => search_partitions(&snapshots.into_iter().zip(partitions).collect::<Vec<_>>(), query)?,
    };
    let (mut hits, mut stats) = (vec![], SearchStats::default());
    for (shard, result) in found.into_iter().enumerate() {
        hits.extend(result.hits.into_iter().map(|hit| ShardHit { shard, hit }));
        stats.add(&result.stats);
    }
    hits.sort_by(|a, b| compare_distances(a.hit.distance, b.hit.distance));
    hits.truncate(query.k);
    Ok(Nearest { hits, stats, ..Nearest::default() })
}

/// Ascending; NaN after numbers and NULL after all, as in PostgreSQL.
pub(super) fn compare_distances(a: Option<f64>, b: Option<f64>) -> Ordering {
    let rank = |distance: Option<f64>| match distance {
        Some(distance) if distance.is_nan() => 1,
        Some(_) => 0,
        None => 2,
    };
    rank(a).cmp(&rank(b)).then_with(|| a.partial_cmp(&b).unwrap_or(Ordering::Equal))
}
