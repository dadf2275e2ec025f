//! Resolves references to columns and whole rows. A name resolves in the innermost query level that has it.

use super::errors;
use super::scope::{Item, Match, Reference, Relation, Scope, Source};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, replace};
use crate::bind::clause::Clause;
use crate::bind::operators::{choices, records};
use datafusion::common::ExprSchema;
use datafusion::logical_expr::{Case, Expr};
use datafusion::sql::sqlparser::ast::Ident;
use quiver_base::{Error, Result, SqlState};
use quiver_pg_catalog::live_columns;

use quiver_parser::folded;
use std::sync::Arc;

impl Analyzer<'_> {
    /// The query levels from the innermost outwards. A level's position is its distance.
    pub(in crate::bind) fn levels(&self) -> impl Iterator<Item = &Scope> + Clone {
        std::iter::once(&self.scope).chain(self.outer.iter().rev())
    }

    pub(in crate::bind) fn level(&self, distance: usize) -> &Scope {
        if distance == 0 { &self.scope } else { &self.outer[self.outer.len() - distance] }
    }

    /// Resolves a path to a column: `column` or `relation.column`, optionally with a schema and a database.
    pub(in crate::bind) fn column(&self, path: &[Ident]) -> Result<Expr> {
        if self.scope.clause == Clause::Default {
            let message = "cannot use column reference in DEFAULT expression";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        match path {
            [] => Err(Error::internal("a column without a name")),
            [ident] => self.bare_column(ident),
            [qualifier @ .., column] => self.qualified_column(qualifier, column),
        }
    }

    fn bare_column(&self, ident: &Ident) -> Result<Expr> {
        let name = folded(ident);
        for (distance, scope) in self.levels().enumerate() {
            match scope.column(&name) {
                Match::One(reference) => return self.permitted(distance, &reference, ident),
                Match::Many => return Err(errors::ambiguous(ident, &name)),
                Match::None => {
                    match scope
                        .visible
                        .relations
                        .iter()
                        .filter_map(|at| self.system_column(distance, &scope.relations[*at], &name))
                        .collect()
                    {
                        Match::One(value) => return value,
                        Match::Many => return Err(errors::ambiguous(ident, &name)),
                        Match::None => {}
                    }
                }
            }
        }
        // A name that matches no column may name a relation.
        match self.relation(std::slice::from_ref(ident)) {
            Ok((distance, relation)) => self.whole_row(distance, relation),
            Err(_) => Err(errors::no_column(self.levels(), None, &name, ident)),
        }
    }

    fn qualified_column(&self, qualifier: &[Ident], column: &Ident) -> Result<Expr> {
        let name = folded(column);
        let (distance, at) = self.relation(qualifier)?;
        let relation = &self.level(distance).relations[at];
        match relation.find(&name).collect() {
            Match::One(position) => self.permitted(distance, &Reference::Column(at, position), column),
            Match::Many => Err(errors::ambiguous(column, &name)),
            Match::None => match self.system_column(distance, relation, &name) {
                Some(value) => value,
                None => Err(errors::no_column(self.levels(), Some(relation.label()), &name, &qualifier[0])),
            },
        }
    }

    /// The relation that a path names: the distance of its level, and its position there.
    pub(in crate::bind) fn relation(&self, path: &[Ident]) -> Result<(usize, usize)> {
        let (schema, last) = match path {
            [last] => (None, last),
            [schema, last] => (Some(folded(schema)), last),
            [database, schema, last] if folded(database) == self.binder.database.name => {
                (Some(folded(schema)), last)
            }
            _ => return Err(errors::other_database(path)),
        };
        let name = folded(last);
        for (distance, scope) in self.levels().enumerate() {
            let is_meant = |at: &usize| {
                let relation = &scope.relations[*at];
                relation.name.as_ref() == Some(&name)
                    && schema.as_ref().is_none_or(|schema| self.is_in_schema(relation, schema))
            };
            match scope.visible.relations.iter().copied().filter(is_meant).collect() {
                Match::One(relation) => {
                    self.note_reference(last, &scope.relations[relation]);
                    return Ok((distance, relation));
                }
                Match::Many => return Err(errors::ambiguous_relation(last, &name)),
                Match::None => {}
            }
        }
        Err(errors::no_relation(self.levels(), &name, &path[0]))
    }

    /// Whether a relation may be named with this schema before it.
    fn is_in_schema(&self, relation: &Relation, schema: &str) -> bool {
        let id = match (&relation.source, &relation.stored) {
            _ if relation.has_alias => return false,
            (Source::Table(table), _) => table.schema,
            (Source::View(view), _) => view.schema,
            (_, stored) => {
                return stored
                    .as_ref()
                    .is_some_and(|it| it.schema.as_deref().unwrap_or("pg_catalog") == schema);
            }
        };
        self.binder.database.schemas.get(&id).is_some_and(|it| it.name == schema)
    }

    /// The value of a column, unless a RIGHT or FULL JOIN bars its relation.
    fn permitted(&self, distance: usize, reference: &Reference, ident: &Ident) -> Result<Expr> {
        self.note_column(ident, distance, reference);
        let scope = self.level(distance);
        match reference {
            Reference::Column(at, _) if scope.barred.contains(at) => {
                Err(errors::barred(scope.relations[*at].label(), ident))
            }
            _ => self.value_of(distance, reference),
        }
    }

    /// A column of a level as an expression of the innermost one.
    pub(in crate::bind) fn value_of(&self, distance: usize, reference: &Reference) -> Result<Expr> {
        let scope = self.level(distance);
        let value = match reference {
            Reference::Column(relation, at) => {
                let relation = &scope.relations[*relation];
                if let Some((used, position)) = relation.origin(*at) {
                    self.binder.reads.requirements.select_column(used, position);
                }
                self.note_read(relation, *at);
                let untyped = relation.untyped.iter().find(|(position, _)| position == at);
                untyped.map_or_else(|| Expr::Column(relation.column(*at)), |(_, value)| value.clone())
            }
            Reference::Merged(merged) => merged.1.clone(),
        };
        if distance == 0 { Ok(value) } else { seen_from_within(value, scope) }
    }

    /// The names and values of the columns that `relation.*` stands for.
    pub(in crate::bind) fn columns_of(
        &self,
        distance: usize,
        relation: usize,
    ) -> Result<Vec<(String, Expr)>> {
        self.named_values(distance, &[Item::All(relation)])
    }

    /// The names and values of the columns that `*` expands to, for the given items of a query level.
    pub(in crate::bind) fn named_values(
        &self,
        distance: usize,
        items: &[Item],
    ) -> Result<Vec<(String, Expr)>> {
        let scope = self.level(distance);
        let named =
            |column: Reference| Ok((scope.name_of(&column).to_owned(), self.value_of(distance, &column)?));
        scope.listed(items).into_iter().map(named).collect()
    }

    /// A relation's row as one value.
    pub(in crate::bind) fn whole_row(&self, distance: usize, at: usize) -> Result<Expr> {
        let relation = &self.level(distance).relations[at];
        let id = match &relation.source {
            Source::Value => return self.value_of(distance, &Reference::Column(at, 0)),
            Source::Table(table) => Some(table.id),
            Source::View(view) => Some(view.id),
            Source::System | Source::Query => None,
        };
        let oid = id.map(|id| quiver_types::oids::row_type(id.0));
        let mut columns = self.noting_whole_row(Some(relation), || self.columns_of(distance, at))?;
        // The row has the type of its table or view, so column aliases do not rename its fields.
        let stored: Vec<&str> = match &relation.source {
            Source::Table(table) => live_columns(table).into_iter().map(|it| it.name.as_str()).collect(),
            Source::View(view) => view.columns.iter().map(|(name, _)| name.as_str()).collect(),
            _ => Vec::new(),
        };
        for ((name, _), stored) in columns.iter_mut().zip(stored).take(relation.names.len()) {
            stored.clone_into(name);
        }
        let typing = self.typing();
        match relation.never_null().filter(|at| relation.is_nullable && relation.is_hidden(*at)) {
            Some(witness) => {
                let is_present = boxed(self.hidden_column(distance, relation, witness)?.is_not_null());
                let row = boxed(records::row(columns, oid, false, &typing)?);
                choices::case(Case::new(None, vec![(is_present, row)], None), &typing)
            }
            None => records::row(columns, oid, relation.is_nullable, &typing),
        }
    }

    /// A column that needs no privilege, and that no definition records.
    pub(in crate::bind) fn hidden_column(
        &self,
        distance: usize,
        relation: &Relation,
        at: usize,
    ) -> Result<Expr> {
        let column = Expr::Column(relation.column(at));
        if distance == 0 { Ok(column) } else { seen_from_within(column, self.level(distance)) }
    }
}

/// An expression over the columns of a level, as a subquery of that level reads it.
pub(in crate::bind) fn seen_from_within(mut expr: Expr, level: &dyn ExprSchema) -> Result<Expr> {
    replace(&mut expr, |part| {
        let column = part.try_as_col()?;
        // Outer joins and grouping sets above the relation may put NULL there.
        let field = level.field_from_column(column).ok()?.as_ref().clone().with_nullable(true);
        Some(Expr::OuterReferenceColumn(Arc::new(field), column.clone()))
    })?;
    Ok(expr)
}
