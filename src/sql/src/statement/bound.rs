//! The kinds of statements that are planned, and what all of them can be asked once their names and types are resolved.

use super::explain::ExplainOptions;
use super::modifying_cte::BoundWith;
use crate::dml::{BoundChange, BoundInsert, BoundMerge};
use crate::plan_cache::{CachedPlan, CachedQuery, Reuse};
use arrow::datatypes::SchemaRef;
use quiver_analyzer::bind::BoundCall;
use quiver_catalog::Table;
use std::sync::Arc;

/// A bound statement.
#[derive(Debug)]
pub(crate) enum Bound {
    /// SELECT or another query.
    Query(CachedQuery),
    /// INSERT.
    Insert(BoundInsert),
    /// UPDATE and DELETE.
    Change(BoundChange),
    /// MERGE.
    Merge(BoundMerge),
    /// A statement with data-modifying statements in its WITH clause.
    With(BoundWith),
    /// CALL.
    Call(BoundCall),
    /// EXPLAIN of one of these.
    Explain(ExplainOptions, Box<Bound>),
}

impl Bound {
    /// For how long it means the same.
    pub(super) fn reuse(&self) -> Reuse {
        match self {
            Bound::Query(query) => Reuse::of(&query.plan),
            Bound::Change(change) => change.reuse(),
            Bound::Merge(merge) => merge.reuse(),
            Bound::Insert(insert) => insert.reuse(),
            Bound::With(with) => Reuse::of_all(with.statements().map(Bound::reuse)),
            Bound::Call(_) | Bound::Explain(..) => Reuse::Never,
        }
    }

    /// The cached plan of a query, or of the one that finds the rows of a write.
    pub(super) fn cached_plan(&self) -> Option<&CachedPlan> {
        match self {
            Bound::Query(query) => Some(&query.kept),
            Bound::Change(change) => Some(&change.finder.kept),
            Bound::Merge(merge) => Some(&merge.finder.kept),
            Bound::Insert(insert) => Some(&insert.query()?.kept),
            Bound::With(with) => with.main.cached_plan(),
            Bound::Call(_) | Bound::Explain(..) => None,
        }
    }

    /// The domain of each of the first columns of the result.
    pub(super) fn domains(&self) -> &[Option<u32>] {
        let returning = match self {
            Bound::Query(query) => return &query.domains,
            Bound::With(with) => return with.main.domains(),
            Bound::Insert(insert) => &insert.returning,
            Bound::Change(change) => &change.returning,
            Bound::Merge(_) | Bound::Call(_) | Bound::Explain(..) => return &[],
        };
        returning.as_ref().map(|it| it.domains.as_slice()).unwrap_or_default()
    }

    /// The target of a single write whose rows come from a query.
    pub(super) fn reading_write(&self) -> Option<&Table> {
        match self {
            Bound::Insert(insert) if insert.query().is_some() => Some(&insert.table),
            Bound::Change(change) => Some(&change.table),
            Bound::Merge(merge) => Some(&merge.table),
            _ => None,
        }
    }

    /// The tables that INSERT, UPDATE and DELETE write to.
    pub(super) fn targets(&self) -> Vec<Arc<Table>> {
        match self {
            Bound::Explain(options, explained) if options.analyze => explained.targets(),
            Bound::Call(_) | Bound::Query(_) | Bound::Explain(..) => Vec::new(),
            Bound::Insert(insert) => vec![insert.table.clone()],
            Bound::Change(change) => vec![change.table.clone()],
            Bound::Merge(merge) => vec![merge.table.clone()],
            Bound::With(with) => with.statements().flat_map(Bound::targets).collect(),
        }
    }
}

/// The columns of the result, if the statement returns rows.
pub(super) fn columns(bound: &Bound) -> Option<SchemaRef> {
    match bound {
        Bound::Query(query) => Some(query.schema.clone()),
        Bound::Insert(insert) => insert.returning.as_ref().map(|returning| returning.schema.clone()),
        Bound::Change(change) => change.returning.as_ref().map(|returning| returning.schema.clone()),
        Bound::Merge(_) => None,
        Bound::With(with) => columns(&with.main),
        Bound::Call(call) => (!call.outputs.is_empty()).then(|| call.query.schema.clone()),
        Bound::Explain(options, _) => Some(options.schema()),
    }
}
