//! The form in which the catalog stores the condition of a policy. Relations get their schemas, and columns in subqueries their
//! relations. A table or a column that somebody adds later then cannot take over a name, and renamed ones can be followed.

use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::names::scope::{Reference, Relation, Source};
use datafusion::common::{DFSchema, TableReference};
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName, visit_expressions_mut, visit_relations_mut};
use datafusion::sql::sqlparser::tokenizer::Span;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, Result, SqlState, TableId};
use quiver_catalog::live_columns;
use quiver_cluster::{Database, PolicyCondition, Table};
use quiver_functions::quote_ident;
use quiver_parser::{cut, first_parameter, folded, idents, parse_expression, text_of};
use quiver_types::from_datafusion;
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;

/// What the names in a condition stand for, by their positions in its text.
#[derive(Debug, Default)]
pub(in crate::bind) struct ResolvedNames {
    reads: BTreeSet<(TableId, ColumnId)>,
    relations: HashMap<Span, TableId>,
    columns: HashMap<Span, ResolvedColumn>,
}

#[derive(Debug)]
struct ResolvedColumn {
    /// The stored column, unless an alias has given it another name.
    stored: Option<(TableId, ColumnId)>,
    /// The alias of its relation; `None` if the relation goes by its own name.
    alias: Option<String>,
    /// Where the name of the relation stands before it, if it does.
    qualifier: Option<Span>,
    is_in_subquery: bool,
}

/// The column of a table or a view at a position, with its name.
fn stored_column(relation: &Relation, at: usize) -> Option<((TableId, ColumnId), &str)> {
    match &relation.source {
        Source::Table(table) => live_columns(table).get(at).map(|it| ((table.id, it.id), it.name.as_str())),
        Source::View(view) => {
            Some(((view.id, ColumnId(u16::try_from(at + 1).ok()?)), &view.columns.get(at)?.0))
        }
        _ => None,
    }
}

impl Analyzer<'_> {
    /// Notes that a condition reads a column.
    pub(in crate::bind) fn note_read(&self, relation: &Relation, at: usize) {
        if let Some(names) = &self.resolved_names {
            names.lock().reads.extend(stored_column(relation, at).map(|(column, _)| column));
        }
    }

    /// Notes what the name of a column in a condition stands for.
    pub(in crate::bind) fn note_column(
        &self,
        distance: usize,
        reference: &Reference,
        path: (Option<&Ident>, &Ident),
    ) {
        let (Some(names), Reference::Column(relation, at)) = (&self.resolved_names, reference) else {
            return;
        };
        let (relation, (qualifier, column)) = (&self.level(distance).relations[*relation], path);
        let stored = stored_column(relation, *at).filter(|(_, name)| cut(name) == folded(column));
        let resolved = ResolvedColumn {
            alias: relation.name.clone().filter(|_| relation.has_alias || stored.is_none()),
            stored: stored.map(|(column, _)| column),
            qualifier: qualifier.map(|ident| ident.span),
            is_in_subquery: !self.outer.is_empty(),
        };
        names.lock().columns.insert(column.span, resolved);
    }

    /// Notes what the name of a relation in a condition stands for.
    pub(in crate::bind) fn note_relation(&self, name: &ObjectName, source: &Source) {
        let (names, id) = match (&self.resolved_names, source) {
            (Some(names), Source::Table(table)) => (names, table.id),
            (Some(names), Source::View(view)) => (names, view.id),
            _ => return,
        };
        let mut names = names.lock();
        names.reads.insert((id, ColumnId(0)));
        names.relations.extend(idents(name).last().map(|ident| (ident.span, id)));
    }
}

impl Binder {
    /// Checks the condition that CREATE POLICY or ALTER POLICY gives, and returns it as the catalog stores it.
    pub fn define_condition(&self, table: &Arc<Table>, written: &ast::Expr) -> Result<PolicyCondition> {
        let binder = self.clone().for_definition();
        let mut qualified = written.clone();
        self.type_names().with_schemas(&mut qualified);
        let sql = text_of(&qualified);
        if let Some(id) = first_parameter(&sql, 0) {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {id}")));
        }
        // Errors refer to positions in the statement.
        binder.resolve_names(table, written)?;
        let condition = binder.requalified(table, &sql, &self.database)?;
        match self.still_resolves(table, &condition) {
            true => Ok(condition),
            false => Err(Error::unsupported(
                "a subquery of a policy in which another relation has the name of the policy's table",
            )),
        }
    }

    /// A stored condition of a table in `before`, with the names that its relations and columns have now.
    pub fn renamed_condition(
        &self,
        before: &Arc<Database>,
        table: &Arc<Table>,
        condition: &PolicyCondition,
    ) -> Result<PolicyCondition> {
        let earlier = self.for_stored_condition().for_definition().with_database(before.clone());
        earlier.requalified(table, &condition.sql, &self.database)
    }

    /// Whether a stored condition is valid and reads all that it read when it was defined.
    pub fn still_resolves(&self, table: &Arc<Table>, condition: &PolicyCondition) -> bool {
        let binder = self.for_stored_condition().for_definition();
        let names = parse_expression(&condition.sql).and_then(|expr| binder.resolve_names(table, &expr));
        names.is_ok_and(|names| condition.reads.iter().all(|read| names.reads.contains(read)))
    }

    fn resolve_names(&self, table: &Arc<Table>, condition: &ast::Expr) -> Result<ResolvedNames> {
        let fields: Vec<_> = live_columns(table).iter().map(|it| it.ty.field(&it.name, true)).collect();
        let mut analyzer = Analyzer { resolved_names: Some(Mutex::default()), ..Analyzer::new(self) };
        let qualifier: TableReference = analyzer.qualifier(&table.name);
        let row = DFSchema::try_from_qualified_schema(qualifier, &arrow::datatypes::Schema::new(fields));
        let mut analyzer = analyzer.with_row_of(table, &row.map_err(from_datafusion)?);
        analyzer.in_clause(Clause::Policy, |this| this.boolean(condition, "POLICY"))?;
        Ok(analyzer.resolved_names.unwrap_or_default().into_inner())
    }

    /// Resolves a condition with this binder, and writes its names as they are in `now`.
    fn requalified(&self, table: &Arc<Table>, sql: &str, now: &Database) -> Result<PolicyCondition> {
        let mut condition = parse_expression(sql)?;
        let names = self.resolve_names(table, &condition)?;
        let _ = visit_relations_mut(&mut condition, |name| {
            let id = idents(name).last().and_then(|ident| names.relations.get(&ident.span).copied());
            if let Some((schema, own)) = id.and_then(|id| relation_name(now, id)) {
                *name = vec![ident(schema), ident(own)].into();
            }
            ControlFlow::<()>::Continue(())
        });
        let mut qualifiers = HashMap::new();
        for column in names.columns.values() {
            qualifiers.extend(column.qualifier.zip(column.relation(now)));
        }
        let renamed = |written: &Ident| {
            let column = names.columns.get(&written.span).and_then(|it| column_name(now, it.stored?));
            column.or_else(|| qualifiers.get(&written.span).copied()).map_or_else(|| written.clone(), ident)
        };
        let _ = visit_expressions_mut(&mut condition, |expr| {
            match expr {
                ast::Expr::Identifier(written) => {
                    let column = names
                        .columns
                        .get(&written.span)
                        .filter(|it| it.is_in_subquery && it.qualifier.is_none());
                    *expr = match column.and_then(|column| column.relation(now)) {
                        Some(relation) => {
                            ast::Expr::CompoundIdentifier(vec![ident(relation), renamed(written)])
                        }
                        None => ast::Expr::Identifier(renamed(written)),
                    };
                }
                // A schema before the relation would not follow the relation to another schema.
                ast::Expr::CompoundIdentifier(path) => {
                    *path = path[path.len().saturating_sub(2)..].iter().map(renamed).collect()
                }
                _ => {}
            }
            ControlFlow::<()>::Continue(())
        });
        Ok(PolicyCondition { sql: text_of(&condition), reads: names.reads.into_iter().collect() })
    }
}

impl ResolvedColumn {
    /// The name by which the condition can refer to the column's relation.
    fn relation<'a>(&'a self, now: &'a Database) -> Option<&'a str> {
        self.alias.as_deref().or_else(|| Some(relation_name(now, self.stored?.0)?.1))
    }
}

/// The names of the schema and of the table or view.
fn relation_name(database: &Database, id: TableId) -> Option<(&str, &str)> {
    let table = database.tables.get(&id).map(|it| (it.schema, &it.name));
    let (schema, name) = table.or_else(|| database.views.get(&id).map(|it| (it.schema, &it.name)))?;
    Some((&database.schemas.get(&schema)?.name, name))
}

fn column_name(database: &Database, (relation, column): (TableId, ColumnId)) -> Option<&str> {
    let at = usize::from(column.0).checked_sub(1)?;
    match database.tables.get(&relation) {
        Some(table) => Some(&table.columns.get(at)?.name),
        None => Some(&database.views.get(&relation)?.columns.get(at)?.0),
    }
}

fn ident(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}
