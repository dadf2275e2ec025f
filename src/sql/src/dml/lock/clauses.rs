//! What the locking clauses of a query say: whose rows are locked, and how.

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, LockType, NonBlock, Query, SelectItem, SetExpr, TableFactor, TableWithJoins,
};
use quiver_analyzer::bind::{Binder, find_table, relation_name};
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{RowLock, Table};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use quiver_parser::folded;
use std::sync::Arc;

/// A table of FROM whose rows are locked.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) table: Arc<Table>,
    pub(super) lock: RowLock,
    pub(super) nonblock: Option<NonBlock>,
    /// What the query calls it.
    qualifier: String,
}

impl Target {
    /// SKIP LOCKED.
    pub(super) fn skips(&self) -> bool {
        self.nonblock == Some(NonBlock::SkipLocked)
    }
}

/// The query with a shard and a row id for each target behind its columns, and the targets: one that skips rows comes first.
pub(super) fn with_places(binder: &Binder, query: &Query) -> Result<(Query, Vec<Target>)> {
    let mut targets = Vec::new();
    for factor in lockable(query)?.from.iter().flat_map(factors) {
        let TableFactor::Table { name, alias, args: None, .. } = factor else { continue };
        let name = relation_name(name, &binder.database.name)?;
        let mut commons = query.with.iter().flat_map(|with| &with.cte_tables);
        if name.schema.is_none() && commons.any(|common| folded(&common.alias.name) == name.name) {
            continue;
        }
        let qualifier = alias.as_ref().map_or_else(|| name.name.clone(), |alias| folded(&alias.name));
        let both =
            find_table(&binder.database, &binder.search_path, &name).zip(clause_for(query, &qualifier));
        targets.extend(both.map(|(table, (lock, nonblock))| Target {
            table: table.clone(),
            lock,
            nonblock,
            qualifier,
        }));
    }
    targets.sort_by_key(|target| !target.skips());
    if targets.get(1).is_some_and(Target::skips) {
        return Err(Error::unsupported("SKIP LOCKED of more than one table"));
    }
    let mut query = query.clone();
    if let SetExpr::Select(select) = query.body.as_mut() {
        let places = targets
            .iter()
            .flat_map(|target| [SHARD_COLUMN, ROW_COLUMN].map(|column| [&target.qualifier, column]));
        select.projection.extend(places.enumerate().map(|(at, parts)| SelectItem::ExprWithAlias {
            expr: Expr::CompoundIdentifier(parts.map(|part| Ident::with_quote('"', part)).to_vec()),
            alias: Ident::with_quote('"', format!("{ROW_COLUMN}_{at}")),
        }));
    }
    Ok((query, targets))
}

/// The query for the rows that an aggregate without GROUP BY reads.
pub(super) fn aggregated_rows(query: &Query) -> Query {
    let mut rows = Query { order_by: None, limit_clause: None, fetch: None, ..query.clone() };
    if let SetExpr::Select(select) = rows.body.as_mut() {
        select.projection.clear();
    }
    rows
}

/// What an item of FROM joins, within parentheses too.
fn factors(item: &TableWithJoins) -> Vec<&TableFactor> {
    let mut found = Vec::new();
    for factor in std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation)) {
        match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                found.extend(factors(table_with_joins))
            }
            other => found.push(other),
        }
    }
    found
}

/// The SELECT of a query whose rows are rows of tables.
fn lockable(query: &Query) -> Result<&ast::Select> {
    let SetExpr::Select(select) = query.body.as_ref() else {
        return Err(refused(query, "UNION/INTERSECT/EXCEPT"));
    };
    if select.distinct.is_some() {
        return Err(refused(query, "DISTINCT clause"));
    }
    if !matches!(&select.group_by, ast::GroupByExpr::Expressions(exprs, _) if exprs.is_empty()) {
        return Err(refused(query, "GROUP BY clause"));
    }
    if select.having.is_some() {
        return Err(refused(query, "HAVING clause"));
    }
    Ok(select)
}

pub(super) fn refused(query: &Query, what: &str) -> Error {
    let strength = match query.locks.first().map(|lock| lock.lock_type) {
        Some(LockType::Share) => "SHARE",
        _ => "UPDATE",
    };
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("FOR {strength} is not allowed with {what}"))
}

/// How a table's rows are locked: by the strongest clause that names it or no table. One that does not wait counts for all.
fn clause_for(query: &Query, qualifier: &str) -> Option<(RowLock, Option<NonBlock>)> {
    let named = |lock: &&ast::LockClause| {
        lock.of.as_ref().is_none_or(|of| {
            let ident = of.0.last().and_then(|part| part.as_ident());
            ident.is_some_and(|ident| folded(ident) == qualifier)
        })
    };
    let clauses: Vec<_> = query.locks.iter().filter(named).collect();
    let exclusive = clauses.iter().any(|lock| matches!(lock.lock_type, LockType::Update));
    let nowait = clauses.iter().any(|lock| matches!(lock.nonblock, Some(NonBlock::Nowait)));
    let skips = clauses.iter().any(|lock| matches!(lock.nonblock, Some(NonBlock::SkipLocked)));
    let nonblock = match (nowait, skips) {
        (true, _) => Some(NonBlock::Nowait),
        (false, true) => Some(NonBlock::SkipLocked),
        (false, false) => None,
    };
    let lock = if exclusive { RowLock::Exclusive } else { RowLock::Shared };
    (!clauses.is_empty()).then_some((lock, nonblock))
}
