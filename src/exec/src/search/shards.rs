//! Reads the shards of a search: takes their snapshots, merges their hits, and fetches the columns of those hits. All
//! functions here block, so callers run them on blocking threads.

use crate::context::{BATCH_ROWS, Statement};
use crate::expressions::columns::ScanColumn;
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use arrow::array::{ArrayRef, Float64Array, Int64Array, UInt32Array};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::physical_expr::expressions::Column;
use quiver_base::{ColumnId, Result, RowId, ShardId, TableId};
use quiver_catalog::Table;
use quiver_cluster::{NodeShare, SpreadSearch, SpreadStats};
use quiver_storage::{
    PartitionLayout, RowFilter, ScanRequest, SearchStats, SearchedShard, ShardHit, ShardHits, SharedQuery,
    Snapshot, TableLayout,
};
use std::cmp::Ordering;
use std::sync::Arc;

/// The table that a search chooses its rows from.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) table: Arc<Table>,
    /// All columns of the table provider.
    pub(crate) table_schema: SchemaRef,
    /// The columns that can be fetched for a hit: those of `table_schema`, and its [score](score_column).
    pub(crate) row_schema: SchemaRef,
    pub(crate) table_columns: Arc<[ScanColumn]>,
    /// The owner of each shard of the other partitions that are searched together with `table`, sorted by shard.
    pub(crate) owners: Vec<(ShardId, TableId)>,
}

/// The extra column after the table's columns, which holds the value by which the search ordered each row.
pub(super) fn score_column(table: &Schema) -> Expression {
    Arc::new(Column::new("score", table.fields().len()))
}

/// A statement's snapshots of one table.
#[derive(Clone, Debug)]
pub(crate) struct TableView {
    pub(crate) shards: Vec<(ShardId, Arc<Snapshot>)>,
    pub(crate) layout: Arc<TableLayout>,
    /// The layout of each shard if they belong to several partitions, and otherwise empty. Rows are fetched by `layout` in both cases.
    pub(crate) partitions: Vec<PartitionLayout>,
}

impl TableView {
    pub(crate) fn new(statement: &dyn Statement, table: &Arc<Table>) -> Result<TableView> {
        let snapshots = statement.unrecorded_snapshots(table)?;
        let shards = table.shards.iter().copied().zip(snapshots).collect();
        Ok(TableView { shards, layout: statement.layout(table), partitions: Vec::new() })
    }

    /// Each snapshot with the layout that has its indexes.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = (&Snapshot, &TableLayout)> {
        let layout = |at: usize| self.partitions.get(at).map_or(&*self.layout, |own| &*own.layout);
        self.shards.iter().enumerate().map(move |(at, (_, snapshot))| (&**snapshot, layout(at)))
    }

    /// Searches all shards on this node.
    pub(super) fn search(&self, query: SharedQuery<'_>) -> Result<Nearest> {
        let index = |at: usize| self.partitions.get(at).map_or(query.index(), |own| own.index);
        let shard = |(at, (snapshot, layout))| SearchedShard { snapshot, layout, index: index(at) };
        let ShardHits { hits, stats } =
            query.search(&self.snapshots().enumerate().map(shard).collect::<Vec<_>>())?;
        Ok(Nearest { hits, stats, ..Nearest::default() })
    }

    pub(crate) fn row_count(&self) -> u64 {
        self.shards.iter().map(|(_, snapshot)| snapshot.row_count()).sum()
    }

    /// Fetches stored columns of the hits, in the order of the hits.
    pub(super) fn fetch(&self, hits: &[ShardHit], columns: &[ColumnId]) -> Result<RecordBatch> {
        let (mut wanted, mut places, mut fetched) = (vec![], vec![0; hits.len()], 0);
        for (at, (_, snapshot)) in self.shards.iter().enumerate() {
            let mut locators = vec![];
            for (place, hit) in hits.iter().enumerate().filter(|(_, hit)| hit.shard == at) {
                places[place] = fetched + locators.len() as u32;
                locators.push(hit.hit.locator);
            }
            fetched += locators.len() as u32;
            if !locators.is_empty() && !columns.is_empty() {
                wanted.push((&**snapshot, locators));
            }
        }
        Ok(match Snapshot::fetch_each(&wanted, &self.layout, columns)?.as_slice() {
            [] => RecordBatch::new_empty(Arc::new(Schema::empty())),
            [one] => one.clone(),
            all @ [first, ..] => quiver_storage::take_batch(
                &concat_batches(&first.schema(), all)?,
                &UInt32Array::from(places),
            )?,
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

/// The results, besides the hits, of a search that was distributed over query nodes.
#[derive(Debug)]
pub(crate) struct Spread {
    /// The hits refer to this view instead of the statement's, because it holds the rows that came with the responses.
    pub(crate) view: TableView,
    pub(crate) nodes: Vec<NodeShare>,
    pub(crate) asked_again: usize,
    pub(crate) has_sent_filter: bool,
}

/// How many rows a search must return, and in what manner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) k: usize,
    /// Whether to include all rows that tie with the k-th.
    pub(crate) ties: bool,
    /// Whether that includes the rows with a score of zero or without a distance, which may be the whole table. Without them,
    /// the pages among these rows are disjoint only if the sort above breaks ties by shard and row id.
    pub(crate) unranked_rows_tie: bool,
    /// The statement's LIMIT without its OFFSET.
    pub(crate) page: usize,
    /// The rows that the first stage of a vector search finds. They are more than a page if operators above may reject them.
    pub(crate) first_stage: usize,
    /// Whether the search goes on for as long as its rows are read.
    pub(crate) is_on_demand: bool,
    /// Whether it must miss no row.
    pub(crate) is_exhaustive: bool,
    /// Whether the rows are useless as candidates if any row has a NULL distance. The search then returns none.
    pub(crate) stops_at_nulls: bool,
}

impl Wanted {
    /// The first k rows, or all rows if k is `usize::MAX`.
    pub(super) fn first(k: usize, ties: bool) -> Wanted {
        Wanted::paged(k, k, ties)
    }

    /// The first k rows, of which the last `page` are returned.
    pub(super) fn paged(k: usize, page: usize, ties: bool) -> Wanted {
        Wanted {
            k,
            ties,
            unranked_rows_tie: true,
            page,
            first_stage: page,
            is_on_demand: false,
            is_exhaustive: false,
            stops_at_nulls: false,
        }
    }

    /// All rows, of which about `page` are expected to be read.
    pub(super) fn on_demand(page: usize) -> Wanted {
        Wanted { is_on_demand: true, ..Wanted::paged(usize::MAX, page, false) }
    }

    /// The same rows with all their ties.
    pub(super) fn with_all_ties(self) -> Wanted {
        Wanted { ties: true, unranked_rows_tie: true, ..self }
    }

    /// The number of rows that are wanted if the k-th has no rank.
    pub(super) fn rows_if_unranked(self) -> usize {
        if self.ties && self.unranked_rows_tie { usize::MAX } else { self.k }
    }

    /// The number of rows, unless all are wanted.
    pub(super) fn limit(self) -> Option<usize> {
        (self.k < usize::MAX).then_some(self.k)
    }
}

impl Source {
    pub(super) fn of(scan: &CollectionScanExec) -> Source {
        let score = Arc::new(Field::new("score", DataType::Float64, true));
        let fields: Vec<_> = scan.table_schema.fields().iter().cloned().chain([score]).collect();
        Source {
            table: scan.table.clone(),
            table_schema: scan.table_schema.clone(),
            row_schema: Arc::new(Schema::new(fields)),
            table_columns: scan.table_columns.clone(),
            owners: Vec::new(),
        }
    }

    /// Has query nodes share a search of this table and of the partitions `others`, if there are any nodes and it is one to spread.
    /// Their answers have the columns of `projection`, and those that a filter is to be `tested` on.
    pub(super) fn spread(
        &self,
        (view, others): (&TableView, &[Arc<Table>]),
        statement: &dyn Statement,
        query: SharedQuery<'_>,
        projection: &[usize],
        tested: &[ColumnId],
    ) -> Result<Option<Nearest>> {
        let Some((nodes, mode)) = statement.query_nodes() else { return Ok(None) };
        let snapshots: &[_] = &view.shards.iter().map(|(_, snapshot)| snapshot).collect::<Vec<_>>();
        let tables: &[_] = &std::iter::once(&self.table).chain(others).map(Arc::as_ref).collect::<Vec<_>>();
        let stored = self.stored(projection);
        let fetched = stored.iter().chain(tested.iter().filter(|column| !stored.contains(column)));
        let (layout, fetched) = (&view.layout, &fetched.copied().collect::<Vec<_>>());
        let search =
            SpreadSearch { tables, layout, snapshots, partitions: &view.partitions, query, fetched, mode };
        let encode_filter = || statement.encode_filter(query.filter()?);
        let Some((found, stats)) = nodes.search(search, encode_filter)? else { return Ok(None) };
        let (mut hits, mut shards) = (Vec::new(), Vec::new());
        let positions: Vec<usize> = found.iter().map(|found| found.shard).collect();
        for (shard, found) in found.into_iter().enumerate() {
            hits.extend(found.hits.into_iter().map(|hit| ShardHit { shard, hit }));
            shards.push((view.shards[found.shard].0, found.rows));
        }
        // Ties are ordered as in a local search, regardless of which response arrived first.
        let place = |hit: &ShardHit| (positions[hit.shard], hit.hit.row_id);
        hits.sort_by(|a, b| {
            compare_distances(a.hit.distance, b.hit.distance).then_with(|| place(a).cmp(&place(b)))
        });
        hits.truncate(query.k());
        let view = TableView { shards, layout: layout.clone(), partitions: Vec::new() };
        let SpreadStats { search, nodes, asked_again, has_sent_filter } = stats;
        let spread = Some(Spread { view, nodes, asked_again, has_sent_filter });
        Ok(Some(Nearest { hits, stats: search, spread, ..Nearest::default() }))
    }

    /// Calls `visit` with each batch of passing rows, the position of its shard and its row ids, until `visit` returns false.
    pub(super) fn scan(
        &self,
        view: &TableView,
        projection: &[usize],
        batch_rows: usize,
        filter: Option<Arc<dyn RowFilter>>,
        mut visit: impl FnMut(usize, RecordBatch, &[RowId]) -> Result<bool>,
    ) -> Result<()> {
        let schema = Arc::new(self.row_schema.project(projection)?);
        let request = ScanRequest { columns: self.stored(projection), filter, batch_rows };
        for (at, (snapshot, layout)) in view.snapshots().enumerate() {
            for part in snapshot.scan_parts(layout, &request)? {
                for rows in snapshot.read_part(layout, &request, &part)? {
                    let rows = rows?;
                    let ids = rows.row_ids.iter().map(|row| (view.shards[at].0, row.0, None));
                    if !visit(at, self.assemble(&schema, projection, &rows.batch, ids)?, &rows.row_ids)? {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Any `limit` rows that pass the filter. This is the result for a NULL query, for which all distances are NULL.
    pub(crate) fn any_rows(
        &self,
        view: &TableView,
        projection: &[usize],
        limit: usize,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Result<RecordBatch> {
        let (mut batches, mut left) = (vec![], limit);
        self.scan(view, projection, BATCH_ROWS.min(limit.max(1)), filter, |_, rows, _| {
            let taken = rows.num_rows().min(left);
            batches.push(rows.slice(0, taken));
            left -= taken;
            Ok(left > 0)
        })?;
        Ok(concat_batches(&Arc::new(self.row_schema.project(projection)?), &batches)?)
    }

    /// Fetches the projected columns of the hits, in the order of the hits.
    pub(crate) fn fetch(
        &self,
        view: &TableView,
        hits: &[ShardHit],
        projection: &[usize],
    ) -> Result<RecordBatch> {
        let schema = Arc::new(self.row_schema.project(projection)?);
        if hits.is_empty() {
            return Ok(RecordBatch::new_empty(schema));
        }
        let rows = view.fetch(hits, &self.stored(projection))?;
        let ids = hits.iter().map(|hit| (view.shards[hit.shard].0, hit.hit.row_id.0, hit.hit.distance));
        self.assemble(&schema, projection, &rows, ids)
    }

    /// The oid of the table that owns a shard.
    fn owner(&self, shard: ShardId) -> i64 {
        let found = self.owners.binary_search_by_key(&shard, |(shard, _)| *shard);
        found.map_or(self.table.id, |at| self.owners[at].1).0.into()
    }

    pub(super) fn stored(&self, projection: &[usize]) -> Vec<ColumnId> {
        projection.iter().filter_map(|index| self.table_columns.get(*index)?.stored_id()).collect()
    }

    /// Puts stored columns, row references and scores into the order of `projection`.
    fn assemble(
        &self,
        schema: &SchemaRef,
        projection: &[usize],
        stored: &RecordBatch,
        rows: impl Iterator<Item = (ShardId, u64, Option<f64>)> + Clone,
    ) -> Result<RecordBatch> {
        let mut stored = stored.columns().iter();
        let mut columns = Vec::with_capacity(projection.len());
        for index in projection {
            let number = |of: &dyn Fn(ShardId, u64) -> i64| -> ArrayRef {
                Arc::new(rows.clone().map(|(shard, row, _)| of(shard, row)).collect::<Int64Array>())
            };
            columns.push(match self.table_columns.get(*index) {
                Some(ScanColumn::Stored(_)) => stored.next().expect("a column for each asked for").clone(),
                Some(ScanColumn::Shard) => number(&|shard, _| shard.0 as i64),
                Some(ScanColumn::Table) => number(&|shard, _| self.owner(shard)),
                Some(ScanColumn::Row) => number(&|_, row| row as i64),
                None => {
                    // A sort above would put a NaN with the sign bit first.
                    let plain = |score: f64| if score.is_nan() { f64::NAN } else { score };
                    Arc::new(rows.clone().map(|(.., score)| score.map(plain)).collect::<Float64Array>())
                }
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.count()));
        Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
    }
}

/// Orders distances ascending, with NaN after all numbers and NULL last, as in PostgreSQL.
pub(super) fn compare_distances(a: Option<f64>, b: Option<f64>) -> Ordering {
    let rank = |distance: Option<f64>| match distance {
        Some(distance) if distance.is_nan() => 1,
        Some(_) => 0,
        None => 2,
    };
    rank(a).cmp(&rank(b)).then_with(|| a.partial_cmp(&b).unwrap_or(Ordering::Equal))
}
