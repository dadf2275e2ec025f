//! Prepares the queries of one execution: it finds their indexes, and sums the statistics of their words over the statement's snapshots.

use crate::context::{QueryContext, off_the_runtime};
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, split_name};
use quiver_catalog::{Access, Privileges, Securable, Table, TextIndex};
use quiver_index::bm25::{QueryTerms, Scorer, Statistics};
use quiver_storage::Snapshot;
use std::collections::HashMap;
use std::sync::Arc;

/// The prepared queries that an execution keeps have at most this many bytes of words.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The bytes that a prepared query is charged besides its words.
const QUERY_BYTES: usize = 128;

/// A bm25 index and its table, whose statistics a score uses.
#[derive(Clone, Debug)]
pub(crate) struct Corpus {
    pub(crate) table: Arc<Table>,
    pub(crate) index: IndexId,
}

/// How the index names of `bm25query` values are resolved at one place of a statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IndexScope {
    /// The schemas of unqualified names, in order.
    pub search_path: Vec<String>,
    /// The role that needs the privileges, unless it is the current one.
    pub role: Option<u32>,
}

/// The words of a query with their statistics.
#[derive(Debug)]
pub(crate) struct PreparedQuery {
    pub(crate) definition: Arc<TextIndex>,
    pub(crate) scorer: Arc<Scorer>,
}

/// The state that all scores of one plan share. A cached plan has a statement only while it runs.
#[derive(Default)]
pub(crate) struct Scorers(Mutex<State>);

quiver_base::opaque_debug!(Scorers);

#[derive(Default)]
struct State {
    statement: Option<Arc<QueryContext>>,
    prepared: HashMap<(IndexId, String), Arc<PreparedQuery>>,
    bytes: usize,
}

impl Scorers {
    /// Begins an execution, or ends it with `None`.
    pub(crate) fn set_statement(&self, statement: Option<Arc<QueryContext>>) {
        *self.0.lock() = State { statement, ..State::default() };
    }

    fn statement(&self) -> Result<Arc<QueryContext>> {
        let statement = self.0.lock().statement.clone();
        statement.ok_or_else(|| Error::internal("a score was computed outside of a statement"))
    }

    /// The index with this name. Its statistics tell about the table's texts, so the role must be allowed to read them. `of_text`
    /// has the indexes over the scored text.
    pub(super) fn named(&self, name: &str, scope: &IndexScope, of_text: &[IndexId]) -> Result<Corpus> {
        let statement = self.statement()?;
        let (catalog, database) = (statement.view.catalog(), statement.view.database());
        let role = scope.role.or_else(|| statement.session_inputs.role(catalog));
        let role = role.ok_or_else(|| Error::internal("an index was named outside of a session"))?;
        let access = Access::new(catalog.clone(), database.clone(), role);
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("index \"{name}\" does not exist"));
        let parts = split_name(name)?;
        let (schemas, own) = match parts.as_slice() {
            [own] => (scope.search_path.as_slice(), own),
            [schema, own] => (std::slice::from_ref(schema), own),
            _ => return Err(missing()),
        };
        let mut schemas = schemas.iter().filter_map(|schema| database.schema_named(schema));
        let (table, at) =
            schemas.find_map(|schema| database.index_named(schema.id, own)).ok_or_else(missing)?;
        if parts.len() > 1 {
            access.require(Securable::Schema(table.schema), Privileges::USAGE)?;
        }
        let index = &table.indexes[at];
        if index.text_index().is_none() {
            let message = format!("\"{}\" is not a bm25 index", index.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let read: Vec<ColumnId> =
            table.columns.iter().map(|it| it.id).filter(|id| index.reads(*id)).collect();
        access.require_on_columns(table.id, &read, Privileges::SELECT)?;
        // The score of an arbitrary text would reveal whether hidden rows contain its words.
        if access.is_restricted_on(table) && !of_text.contains(&index.id) {
            let message = format!("permission denied for index {}", index.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_detail(
                "Under row-level security, an index can score only the expression that it is defined on.",
            ));
        }
        Ok(Corpus { table: table.clone(), index: index.id })
    }

    /// The query with the statistics of all partitions, whichever of them the statement reads.
    pub(super) fn prepared(&self, corpus: &Corpus, words: &str) -> Result<Arc<PreparedQuery>> {
        let key = (corpus.index, words.to_owned());
        if let Some(prepared) = self.0.lock().prepared.get(&key) {
            return Ok(prepared.clone());
        }
        let prepared = Arc::new(prepare(&*self.statement()?, corpus, words)?);
        let mut state = self.0.lock();
        if state.bytes > KEPT_BYTES_MAX {
            state.prepared.clear();
            state.bytes = 0;
        }
        state.bytes += words.len() + QUERY_BYTES;
        state.prepared.insert(key, prepared.clone());
        Ok(prepared)
    }
}

fn prepare(statement: &QueryContext, corpus: &Corpus, words: &str) -> Result<PreparedQuery> {
    let (view, root) = (&statement.view, &corpus.table);
    let index = root.indexes.iter().find(|index| index.id == corpus.index);
    let definition = index.and_then(|index| Some((index, index.text_index()?.clone())));
    let (index, definition) = definition.ok_or_else(|| Error::internal("a corpus has no bm25 index"))?;
    let terms = QueryTerms::new(definition.as_ref(), words)?;
    let mut statistics = Statistics::default();
    for leaf in view.database().leaves(root) {
        let own = match leaf.id == root.id {
            true => Some(index.id),
            false => view.database().inherited_index(&leaf, root.id, index.id),
        };
        let own = own.ok_or_else(|| {
            let message = format!("partition \"{}\" lacks index \"{}\"", leaf.name, index.name);
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })?;
        let layout = view.layout(&leaf);
        let snapshots = view.snapshots(&leaf)?;
        if snapshots.len() > 1 && !snapshots.iter().all(|snapshot| snapshot.is_local()) {
            off_the_runtime(|| {
                Snapshot::prefetch_terms(snapshots.iter().map(|it| &**it), &layout, own, &terms)
            })?;
        }
        for snapshot in snapshots {
            let read = || snapshot.text_statistics(&layout, own, &terms);
            // A request to a remote store needs a free thread of the runtime.
            let is_quick = snapshot.is_local() && snapshot.is_text_indexed(own);
            statistics.add(&if is_quick { read() } else { off_the_runtime(read) }?);
        }
    }
    let scorer = Arc::new(Scorer::new(terms, &statistics, definition.parameters));
    Ok(PreparedQuery { definition, scorer })
}
