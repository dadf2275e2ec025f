//! Ranks rows by `<@>` through a bm25 index. The order is that of a sort: rows with a query word, then rows without one, whose score
//! is zero, and then NULL texts.

mod binding;
mod bounds;
mod weighted;

pub(crate) use binding::with_bound_scores;
pub(super) use bounds::matching_rows;
pub(super) use weighted::WeightedWords;

use super::candidates::FilteredSearch;
use super::hits::{Hits, TIES_GUESS};
use super::partitions::ShardGroup;
use super::run::Execution;
use super::shards::{Nearest, TableView, Wanted};
use crate::bm25::{Corpus, PreparedQuery, Score};
use crate::context::BATCH_ROWS;
use crate::expressions::columns::{same, shifted};
use crate::expressions::implication::implies;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use crate::scan::filter::indexed_values::IndexedValues;
use crate::scan::filter::renumber;
use crate::scan::partitions::index_in;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use quiver_base::{ColumnId, IndexId, Result};
use quiver_catalog::{Index, Table};
use quiver_storage::{SharedQuery, TableLayout, TextQuery};
use quiver_types::from_datafusion;
use std::any::Any;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// A bm25 index, with its document and conditions as expressions over the table's columns.
#[derive(Clone, Debug)]
struct IndexedText {
    id: IndexId,
    name: String,
    document: Expression,
    /// The condition of a partial index.
    conditions: Vec<Expression>,
}

impl IndexedText {
    fn all(table: &Table, layout: &TableLayout) -> Vec<IndexedText> {
        table.indexes.iter().filter_map(|index| IndexedText::of(index, layout)).collect()
    }

    fn of(index: &Index, layout: &TableLayout) -> Option<IndexedText> {
        let definition = layout.text_index(index.id)?;
        let place = |id: ColumnId| layout.columns.iter().position(|column| column.id == id);
        let computed =
            |id: ColumnId| (layout.computed(id)?.of.as_ref() as &dyn Any).downcast_ref::<IndexedValues>();
        let over_table = |values: &IndexedValues, expr: &Expression| {
            let places = values.columns.iter().map(|id| place(*id)).collect::<Option<Vec<usize>>>()?;
            shifted(expr, |at| places[at]).ok()
        };
        let document: Expression = match place(definition.column) {
            Some(at) => Arc::new(Column::new(layout.columns[at].field.name(), at)),
            None => computed(definition.column).and_then(|it| over_table(it, it.values.first()?))?,
        };
        let conditions = match definition.condition {
            Some(condition) => {
                let values = computed(condition)?;
                let conditions = values.rows.iter().flat_map(split_conjunction);
                conditions.map(|condition| over_table(values, condition)).collect::<Option<_>>()?
            }
            None => Vec::new(),
        };
        Some(IndexedText { id: index.id, name: index.name.clone(), document, conditions })
    }
}

/// The order of `document <@> query`.
#[derive(Clone, Debug)]
pub(super) struct WordRanking {
    pub(super) score: Score,
    /// The scored text, over the table's columns.
    pub(super) document: Expression,
    /// The query, which reads no column.
    pub(super) query: Expression,
    /// Whether the rows without a query word are wanted. It is an expression without columns, because a bound may be a parameter.
    pub(super) wants_all: Expression,
    /// The indexes that have the document of every row that the filter accepts. The query of an execution selects one of them.
    indexes: Vec<IndexedText>,
}

impl WordRanking {
    /// `None` if no index can serve the search.
    pub(super) fn new(
        score: Score,
        [document, query, wants_all]: [Expression; 3],
        scan: &CollectionScanExec,
        filters: &[Expression],
    ) -> Option<WordRanking> {
        let mut indexes = IndexedText::all(&scan.table, scan.layout.as_ref()?);
        indexes.retain(|index| same(&index.document, &document) && implies(filters, &index.conditions));
        (!indexes.is_empty()).then_some(WordRanking { score, document, query, wants_all, indexes })
    }

    /// The index and the words of this execution's query. `None` if the query is NULL.
    pub(super) fn resolved(&self) -> Result<Option<(Corpus, String)>> {
        let query = without_rows(&self.query).map_err(from_datafusion)?;
        let Some(query) = query.try_as_str().flatten() else { return Ok(None) };
        self.score.resolved(query).map(|(corpus, words)| Some((corpus, words.to_owned())))
    }

    /// The best rows. `None` if the query is NULL.
    pub(super) fn hits(&self, run: &Execution<'_>, wanted: Wanted) -> Result<Option<Hits>> {
        let Some((corpus, words)) = self.resolved()? else { return Ok(None) };
        let query = self.score.prepared(&corpus, &words)?;
        let fills = without_rows(&self.wants_all).map_err(from_datafusion)? == ScalarValue::from(true);
        let index = self.indexes.iter().find(|index| index.id == corpus.index);
        let Some(index) = index.filter(|_| run.statement.search().use_index) else {
            return self.scanned(run, &query, wanted, fills).map(Some);
        };
        let search = |k: usize| {
            let mut hits = Hits::default();
            for group in run.groups {
                let (own, view) = with_indexes(run, group, index.id)?;
                let filter = group.filter(run.statement)?;
                let query = TextQuery { index: own, scorer: query.scorer.clone(), k, filter, fills };
                let best = best_of(run, (group, &view), &query, index.conditions.is_empty())?;
                run.add(&mut hits, group, best, Some(own));
            }
            hits.keep_first(k, false);
            Ok(hits)
        };
        match wanted.ties {
            true => Hits::with_tied_scores(wanted, TIES_GUESS, search).map(Some),
            false => search(wanted.k).map(Some),
        }
    }

    /// Finds the best rows by a scan, because the query's index does not hold these texts or the session disables indexes.
    fn scanned(
        &self,
        run: &Execution<'_>,
        query: &PreparedQuery,
        wanted: Wanted,
        fills: bool,
    ) -> Result<Hits> {
        let mut columns: Vec<usize> = collect_columns(&self.document).iter().map(Column::index).collect();
        columns.sort_unstable();
        let document = renumber(self.document.clone(), &columns).map_err(from_datafusion)?;
        let scores = |rows: &RecordBatch| {
            let documents = document.evaluate(rows).and_then(|it| it.into_array(rows.num_rows()));
            let documents = documents.map_err(from_datafusion)?;
            (0..rows.num_rows()).map(|row| query.negated_score(&documents, row)).collect()
        };
        let (mut hits, mut room) = (Hits::default(), BATCH_ROWS);
        let wants_nulls = fills && run.search.null_predicate.is_none();
        let is_wanted = |score: Option<f64>| score.map_or(wants_nulls, |score| fills || score < 0.0);
        run.scan(&mut hits, &columns, &scores, |hits| {
            if hits.len() > room {
                hits.retain(is_wanted);
                hits.keep_best_scores(wanted);
                room = 2 * hits.len() + BATCH_ROWS;
            }
            true
        })?;
        hits.retain(is_wanted);
        hits.keep_best_scores(wanted);
        Ok(hits)
    }

    /// Writes how the rows are found, for EXPLAIN.
    pub(super) fn describe(&self, f: &mut fmt::Formatter<'_>, use_index: bool) -> fmt::Result {
        // The query may be known only when the plan runs.
        let named = self.resolved().ok().flatten().map(|(corpus, _)| corpus.index);
        let used = self.indexes.iter().filter(|index| use_index && named.is_none_or(|id| id == index.id));
        match used.map(|index| index.name.as_str()).collect::<Vec<_>>().as_slice() {
            [] => write!(f, "exact"),
            names => write!(f, "index={}", names.join(" or ")),
        }
    }
}

/// The child of `index` in a group's first partition, and the group's view with the child index of each partition.
fn with_indexes<'a>(
    run: &Execution<'_>,
    group: &'a ShardGroup<'_>,
    index: IndexId,
) -> Result<(IndexId, Cow<'a, TableView>)> {
    let (root, first) = (&run.search.source.table, &group.source.table);
    let own = |table: &Table| {
        if table.id == root.id { Ok(index) } else { index_in(run.statement, table, root, index) }
    };
    let mut view = Cow::Borrowed(&group.view);
    if !group.others.is_empty() {
        let mut shards = view.to_mut().partitions.iter_mut();
        for table in std::iter::once(first).chain(&group.others) {
            let own = own(table)?;
            shards.by_ref().take(table.shards.len()).for_each(|shard| shard.index = Some(own));
        }
    }
    Ok((own(first)?, view))
}

/// The best rows of one group. `is_whole` says that the index has all rows, so that it can be searched without the filter.
fn best_of(
    run: &Execution<'_>,
    (group, view): (&ShardGroup<'_>, &TableView),
    query: &TextQuery,
    is_whole: bool,
) -> Result<Nearest> {
    let search = |candidates: Option<usize>| {
        run.statement.check_cancel()?;
        // Candidates from query nodes come with the columns that the filter reads.
        let (query, tested) = match candidates.zip(query.filter.as_ref()) {
            Some((k, filter)) => (&TextQuery { k, filter: None, ..query.clone() }, filter.columns()),
            None => (query, [].as_slice()),
        };
        let spread = group.source.spread(
            (view, &group.others),
            run.statement,
            SharedQuery::Text(query),
            run.outputs.fetched(),
            tested,
        )?;
        let nearest = spread.map_or_else(|| view.search(SharedQuery::Text(query)), Ok)?;
        Ok(Nearest { by_bitmap: query.filter.is_some(), ..nearest })
    };
    match group.predicate.as_deref().zip(query.filter.as_deref()) {
        Some((predicate, filter)) if is_whole => {
            let predicate = (predicate, group.source.table_schema.as_ref());
            FilteredSearch {
                view,
                is_spread: group.is_spread(run.statement),
                predicate,
                k: query.k,
                vector: None,
                search: &search,
            }
            .run(filter)
        }
        _ => search(None),
    }
}
