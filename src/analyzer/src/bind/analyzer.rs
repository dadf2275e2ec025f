//! The state of the walk over one statement: a scope for each query level, and the WITH queries that can be read.

use super::access::target::WriteTarget;
use super::build::UniqueNames;
use super::clause::Clause;
use super::context::Binder;
use super::expressions::declared_domains::Domains;
use super::names::scope::{Cte, Relation, Scope, Source, Visible, collations_in};
use super::queries::locking::Locked;
use super::types::collations::Derivation;
use super::types::typing::Typing;
use arrow::datatypes::FieldRef;
use datafusion::common::{DFSchema, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_base::Result;
use quiver_catalog::Table;
use quiver_exec::LockedScan;
use std::collections::HashMap;
use std::sync::Arc;

/// Analyses one statement, or one expression that stands alone.
pub struct Analyzer<'a> {
    /// The catalog and session against which the statement is analysed.
    pub binder: &'a Binder,
    /// The query level that is being read.
    pub(super) scope: Scope,
    /// The levels around it, the outermost first.
    pub(super) outer: Vec<Scope>,
    /// The WITH queries that can be read here, the latest last.
    pub(super) ctes: Vec<Cte>,
    /// The names that the plan has for relations.
    pub(super) qualifiers: UniqueNames,
    /// The volatile scalar subqueries of all query levels so far.
    pub(super) volatile_subqueries: Vec<LogicalPlan>,
    /// The target of a write, if it is the next relation of the FROM clause.
    pub(super) target: Option<&'a WriteTarget>,
    /// The relations that are locked in the next query.
    pub(super) next_locked: Locked,
    /// The scans that the last subquery has left for its outer query to lock.
    pub(super) passed_scans: Vec<LockedScan>,
    /// Whether the text is a definition that the catalog stores already, possibly since a version that checked less.
    pub(super) is_stored: bool,
    /// The domains that calls and subqueries return, by the addresses of their nodes.
    pub(super) result_domains: HashMap<usize, u32>,
    /// The types of the values that JSON aggregates collect, by the addresses of their calls.
    pub(super) collected_types: HashMap<usize, quiver_base::SqlType>,
}

/// A query after analysis.
#[derive(Clone, Debug)]
pub(super) struct AnalyzedQuery {
    pub(super) plan: LogicalPlan,
    /// The name of each column in the statement. The plan's names may differ, because they must be unique.
    pub(super) names: Vec<String>,
    /// By position, the literals and parameters that were left without a type. The plan has a NULL in their place.
    pub(super) untyped: Vec<(usize, Expr)>,
    /// The collations of the first columns. The others have the default.
    pub(super) collations: Vec<Derivation>,
    pub(super) domains: Domains,
}

impl AnalyzedQuery {
    /// A query whose columns all have a type, and the default collation.
    pub(super) fn new(plan: LogicalPlan, names: Vec<String>) -> AnalyzedQuery {
        AnalyzedQuery { plan, names, untyped: Vec::new(), collations: Vec::new(), domains: Vec::new() }
    }

    pub(super) fn domain_at(&self, at: usize) -> Option<u32> {
        *self.domains.get(at)?
    }

    pub(super) fn collation_at(&self, at: usize) -> &Derivation {
        self.collations.get(at).unwrap_or(&Derivation::Default)
    }

    /// The collations of the columns as a query that reads these rows sees them. The list is empty if all have the default.
    pub(super) fn outer_collations(&self) -> Vec<Derivation> {
        let has_any = !self.collations.iter().all(Derivation::is_default);
        self.collations.iter().filter(|_| has_any).map(Derivation::seen_from_outside).collect()
    }
}

/// How to treat an output column that is an untyped literal or parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Untyped {
    /// The column becomes text.
    AsText,
    /// The column stays untyped. The set operation or the INSERT that reads it gives it a type.
    Kept,
}

impl<'a> Analyzer<'a> {
    /// An analyser with no columns in scope.
    pub fn new(binder: &'a Binder) -> Analyzer<'a> {
        Analyzer {
            binder,
            scope: Scope::default(),
            outer: Vec::new(),
            ctes: Vec::new(),
            qualifiers: UniqueNames::default(),
            volatile_subqueries: Vec::new(),
            target: None,
            next_locked: Locked::default(),
            passed_scans: Vec::new(),
            is_stored: false,
            result_domains: HashMap::new(),
            collected_types: HashMap::new(),
        }
    }

    /// An analyser with the columns of a schema in scope, each qualifier being a relation.
    pub(crate) fn over(binder: &'a Binder, schema: &DFSchema) -> Analyzer<'a> {
        let mut relations: Vec<(Option<&TableReference>, Vec<FieldRef>)> = Vec::new();
        for (qualifier, field) in schema.iter() {
            match relations.iter_mut().find(|(known, _)| *known == qualifier) {
                Some((_, fields)) => fields.push(field.clone()),
                None => relations.push((qualifier, vec![field.clone()])),
            }
        }
        let mut analyzer = Analyzer::new(binder);
        for (at, (qualifier, fields)) in relations.into_iter().enumerate() {
            let name = qualifier.map(|qualifier| analyzer.qualifiers.claim(qualifier.table()));
            analyzer.scope.relations.push(Relation::new(
                name,
                qualifier.cloned(),
                fields.into(),
                Source::Query,
            ));
            analyzer.scope.visible.append(Visible::of(at));
        }
        analyzer
    }

    /// An analyser with the columns of a schema in scope, of which one relation is a table under its own name.
    pub fn over_table(binder: &'a Binder, table: &Arc<Table>, schema: &DFSchema) -> Analyzer<'a> {
        let mut analyzer = Analyzer::over(binder, schema).with_collations_of(table);

        if let Some(own) =
            analyzer.scope.relations.iter_mut().find(|it| it.name.as_ref() == Some(&table.name))
        {
            (own.source, own.has_alias) = (Source::Table(table.clone()), false);
        }
        analyzer
    }

    /// Gives the columns in scope the collations that a table's columns of the same names have.
    pub(super) fn with_collations_of(mut self, table: &Table) -> Analyzer<'a> {
        for relation in &mut self.scope.relations {
            relation.collations = collations_in(table, &relation.fields);
        }
        self
    }

    /// Returns the typing rules for the operands of the current node, over the columns of this query level.
    pub(super) fn typing(&self) -> Typing<'_> {
        Typing {
            collation: &self.scope.collation,
            is_stored: self.is_stored,
            clause: self.scope.clause,
            ..self.binder.typing(&self.scope)
        }
    }

    /// Runs `read` in a new query level within this one.
    pub(super) fn in_new_scope<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.outer.push(std::mem::take(&mut self.scope));
        let result = read(self);
        self.scope = self.outer.pop().unwrap_or_default();
        result
    }

    /// Runs `read` as a part of a clause of this level.
    pub(super) fn in_clause<T>(
        &mut self,
        clause: Clause,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let around = std::mem::replace(&mut self.scope.clause, clause);
        let result = read(self);
        self.scope.clause = around;
        result
    }

    /// A qualifier that no other relation of the statement has.
    pub(super) fn qualifier(&mut self, name: &str) -> TableReference {
        TableReference::bare(self.qualifiers.claim(name))
    }
}
