//! Binds `WITH … INSERT | UPDATE | DELETE` and data-modifying statements inside WITH. The common table expressions are attached
//! to the statement's own query, and each one that writes is replaced with a query over its returned rows.

use super::modifying_cte::{BoundWith, Part};

use crate::dml::{bind_delete, bind_insert, bind_merge, bind_update};
use crate::statement::Bound;
use arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast::{
    Cte, Ident, Query, SetExpr, Statement, TableAlias, TableFactor, TableWithJoins, VisitMut, Visitor,
    VisitorMut, With,
};
use datafusion::sql::sqlparser::ast::{Insert, Visit};
use quiver_analyzer::bind::{Binder, INTERMEDIATE_SCHEMA, with_unique_names};
use quiver_base::{Error, Result, SqlState};
use quiver_exec::WorkTable;
use quiver_parser::folded;
use quiver_parser::is_write;
use quiver_parser::refuse_writes;
use quiver_parser::{query_of, select_all, table_factor};
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Binds a query that [`writes`](quiver_parser::writes).
pub(crate) fn bind_with(binder: &Binder, query: &Query) -> Result<Bound> {
    let binder = &binder.for_parts_of(query);
    let mut query = query.clone();
    let Some(mut with) = query.with.take() else { return bind_one(binder, &query, None) };
    if !with.cte_tables.iter().any(|cte| is_write(&cte.query)) {
        return bind_one(binder, &query, Some(&with));
    }
    check_names(&with)?;
    if with.recursive
        && let Some(ordered) = quiver_parser::in_dependency_order(&with)
    {
        with.cte_tables = ordered.into_iter().cloned().collect();
    }
    let mut binder = binder.clone();
    let mut parts = Vec::new();
    // The WITH clause as later parts see it.
    let mut visible = With { cte_tables: Vec::new(), ..with.clone() };
    let mut silent = HashSet::new();
    let reading: Vec<_> =
        with.cte_tables.iter().map(|cte| (folded(&cte.alias.name), relations(&cte.query))).collect();
    for (number, mut cte) in with.cte_tables.into_iter().enumerate() {
        let name = folded(&cte.alias.name);
        if !is_write(&cte.query) {
            refuse_silent(&cte.query, &silent)?;
            visible.cte_tables.push(cte);
            continue;
        }
        if with.recursive && reads(&cte.query, &HashSet::from([name.clone()])).is_some() {
            let message = format!("recursive query \"{name}\" must not contain data-modifying statements");
            return Err(Error::new(SqlState::INVALID_RECURSION, message));
        }
        refuse_writes(&cte.query)?;
        refuse_silent(&cte.query, &silent)?;
        let scope = inner_with(&visible, &mut cte.query);
        let bound = bind_one(&binder, &cte.query, Some(&scope))?;
        match returned(&bound) {
            None => drop(silent.insert(name.clone())),
            Some(schema) => {
                check_aliases(&cte.alias, &name, schema.fields().len())?;
                let rows = Arc::new(WorkTable::intermediate(parts.len(), with_unique_names(&schema)));
                let made = format!("returned_{number}");
                binder.add_intermediate(made.clone(), rows, &schema);
                visible.cte_tables.push(Cte { query: Box::new(select_all_of(&made)), ..cte });
            }
        }
        parts.push(Part { name, bound, is_read: false });
    }
    refuse_silent(&query, &silent)?;
    let main = bind_one(&binder, &query, Some(&visible))?;
    let read = read_by(&query, &reading);
    for part in &mut parts {
        part.is_read = read.contains(&part.name);
    }
    Ok(Bound::With(BoundWith { main: Box::new(main), parts }))
}

/// The WITH queries that a statement reads, directly or indirectly. `reading` lists the relations that each WITH query reads.
fn read_by(query: &Query, reading: &[(String, Vec<String>)]) -> HashSet<String> {
    let mut read: HashSet<String> = relations(query).into_iter().collect();
    for (name, theirs) in reading.iter().rev() {
        if read.contains(name) {
            read.extend(theirs.iter().cloned());
        }
    }
    read
}

/// The outermost WITH with that of a part appended.
fn inner_with(visible: &With, query: &mut Query) -> With {
    let mut with = visible.clone();
    if let Some(own) = query.with.take() {
        with.recursive |= own.recursive;
        with.cte_tables.extend(own.cte_tables);
    }
    with
}

/// Binds a statement without the WITH that stands before it.
fn bind_one(binder: &Binder, query: &Query, with: Option<&With>) -> Result<Bound> {
    let with = with.filter(|with| !with.cte_tables.is_empty());
    match query.body.as_ref() {
        SetExpr::Update(Statement::Update(update)) => Ok(Bound::Change(bind_update(binder, update, with)?)),
        SetExpr::Delete(Statement::Delete(delete)) => Ok(Bound::Change(bind_delete(binder, delete, with)?)),
        SetExpr::Merge(Statement::Merge(merge)) => Ok(Bound::Merge(bind_merge(binder, merge, with)?)),
        SetExpr::Insert(Statement::Insert(insert)) => {
            let mut insert = insert.clone();
            if let Some(with) = with {
                prepare_insert(&mut insert, with)?;
            }
            Ok(Bound::Insert(bind_insert(binder, &insert)?))
        }
        SetExpr::Insert(other) | SetExpr::Update(other) | SetExpr::Delete(other) => {
            Err(Error::unsupported(other))
        }
        _ => {
            let mut query = query.clone();
            query.with = with.cloned();
            Ok(Bound::Query(binder.bind(&query)?.into()))
        }
    }
}

fn prepare_insert(insert: &mut Insert, with: &With) -> Result<()> {
    give_with(&mut insert.on, with);
    give_with(&mut insert.returning, with);
    if let Some(source) = &mut insert.source {
        if source.with.is_some() {
            refuse_writes(source)?;
            return Err(Error::unsupported("WITH before INSERT and again in its query"));
        }
        source.with = Some(with.clone());
    }
    Ok(())
}

/// Attaches the WITH clause to the subqueries of a tree that is planned without it.
fn give_with(tree: &mut impl VisitMut, with: &With) {
    struct Giver<'a> {
        with: &'a With,
        depth: usize,
    }
    impl VisitorMut for Giver<'_> {
        type Break = ();

        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            if self.depth == 0 {
                query.with = Some(inner_with(self.with, query));
            }
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }
    }
    let _ = tree.visit(&mut Giver { with, depth: 0 });
}

/// The query that reads the intermediate rows of this name.
fn select_all_of(name: &str) -> Query {
    let relation = table_factor(vec![Ident::new(INTERMEDIATE_SCHEMA), Ident::new(name)].into());
    query_of(select_all(vec![TableWithJoins { relation, joins: Vec::new() }]))
}

/// The columns of RETURNING.
fn returned(bound: &Bound) -> Option<SchemaRef> {
    let returning = match bound {
        Bound::Insert(insert) => &insert.returning,
        Bound::Change(change) => &change.returning,
        _ => return None,
    };
    returning.as_ref().map(|returning| returning.schema.clone())
}

fn check_names(with: &With) -> Result<()> {
    let mut names = HashSet::new();
    for cte in &with.cte_tables {
        let name = folded(&cte.alias.name);
        if names.contains(&name) {
            let message = format!("WITH query name \"{name}\" specified more than once");
            return Err(Error::new(SqlState::DUPLICATE_ALIAS, message));
        }
        names.insert(name);
    }
    Ok(())
}

fn check_aliases(alias: &TableAlias, name: &str, available: usize) -> Result<()> {
    let given = alias.columns.len();
    if given <= available {
        return Ok(());
    }
    let message =
        format!("WITH query \"{name}\" has {available} columns available but {given} columns specified");
    Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message))
}

/// Fails with 0A000 if the query reads a WITH query that has no RETURNING clause.
fn refuse_silent(query: &Query, silent: &HashSet<String>) -> Result<()> {
    let Some(name) = reads(query, silent) else { return Ok(()) };
    let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// Returns one of `names` that the query reads in FROM or USING.
fn reads(query: &Query, names: &HashSet<String>) -> Option<String> {
    relations(query).into_iter().find(|name| names.contains(name))
}

/// The unqualified relation names that a query reads from, excluding its write target.
fn relations(query: &Query) -> Vec<String> {
    struct Names(Vec<String>);
    impl Visitor for Names {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, .. } = factor
                && let [part] = name.0.as_slice()
            {
                self.0.extend(part.as_ident().map(folded));
            }
            ControlFlow::Continue(())
        }
    }
    let mut names = Names(Vec::new());
    let _ = match query.body.as_ref() {
        SetExpr::Update(Statement::Update(update)) => {
            let _ = query.with.visit(&mut names);
            let _ = update.from.visit(&mut names);
            let _ = update.assignments.visit(&mut names);
            let _ = update.selection.visit(&mut names);
            update.returning.visit(&mut names)
        }
        SetExpr::Delete(Statement::Delete(delete)) => {
            let _ = query.with.visit(&mut names);
            let _ = delete.using.visit(&mut names);
            let _ = delete.selection.visit(&mut names);
            delete.returning.visit(&mut names)
        }
        _ => query.visit(&mut names),
    };
    names.0
}
