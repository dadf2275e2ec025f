//! Finds the domain that is the type of an expression.
//!
//! A plan has only base types, and so has the result of every operator. A domain survives in columns, casts, results of
//! user-defined functions, and choices among values of that one domain. It matters to `pg_typeof`, and to the views and tables
//! that a query defines.

use super::bare;
use super::calls::{arguments_of, plain_argument};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, untyped};
use crate::bind::names::scope::{Match, Reference, Scope};
use crate::bind::operators::choices;
use datafusion::logical_expr::{Case, Expr};
use datafusion::sql::sqlparser::ast::{self, Ident};
use quiver_base::{Result, SqlType};
use quiver_catalog::domain_of;
use quiver_parser::folded;

/// For each of the first columns of some rows, the oid of its type if that is a domain or an array of one.
pub(in crate::bind) type Domains = Vec<Option<u32>>;

/// The domain that all of several values have.
pub(in crate::bind) fn common_domain(values: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    values.into_iter().reduce(|all, next| all.filter(|_| all == next))?
}

pub(super) fn address<T>(node: &T) -> usize {
    std::ptr::from_ref(node).addr()
}

impl Analyzer<'_> {
    /// Records the result type of a call or a subquery, which only its analysis reveals.
    pub(super) fn note_result_type<T>(&mut self, node: &T, oid: Option<u32>) {
        if let Some(oid) = oid.filter(|it| self.binder.database.domains.contains_key(&domain_of(*it))) {
            self.result_domains.insert(address(node), oid);
        }
    }

    /// The domain of an expression that has been analysed in the current scope.
    pub(in crate::bind) fn declared_domain(&self, expr: &ast::Expr) -> Option<u32> {
        if self.binder.database.domains.is_empty() {
            return None;
        }
        let of_argument = |arg| self.declared_domain(plain_argument(arg)?);
        let choice =
            |expr| ["coalesce", "greatest", "least"].into_iter().find_map(|it| arguments_of(expr, it));
        match bare(expr) {
            ast::Expr::Identifier(name) => self.domain_of_name(None, name),
            ast::Expr::CompoundIdentifier(path) => {
                path.last_chunk().and_then(|[relation, name]| self.domain_of_name(Some(relation), name))
            }
            ast::Expr::Cast { data_type, .. } => self.binder.type_names().declared_domain(data_type),
            ast::Expr::Collate { expr, .. } => self.declared_domain(expr),
            ast::Expr::Case { conditions, else_result, .. } => {
                let results = conditions.iter().map(|branch| &branch.result).chain([else_result.as_deref()?]);
                common_domain(results.map(|result| self.declared_domain(result)))
            }
            call if let Some(args) = choice(call) => common_domain(args.iter().map(of_argument)),
            ast::Expr::Function(call) => self.result_domains.get(&address(call)).copied(),
            ast::Expr::Subquery(query) => self.result_domains.get(&address(&**query)).copied(),
            _ => None,
        }
    }

    fn domain_of_name(&self, relation: Option<&Ident>, column: &Ident) -> Option<u32> {
        let (relation, column) = (relation.map(folded), folded(column));
        let find = |scope: &Scope| match &relation {
            None => scope.column(&column),
            Some(_) => {
                let named =
                    scope.visible.relations.iter().filter(|of| scope.relations[**of].name == relation);
                named
                    .flat_map(|of| scope.relations[*of].find(&column).map(|at| Reference::Column(*of, at)))
                    .collect()
            }
        };
        match self.levels().map(|scope| (scope, find(scope))).find(|(_, it)| !matches!(it, Match::None))? {
            (scope, Match::One(reference)) => scope.domain_of(&reference),
            _ => None,
        }
    }

    /// The domain of a value that `relation.*` stands for.
    pub(in crate::bind) fn domain_of_column(&self, value: &Expr) -> Option<u32> {
        match value {
            _ if self.binder.database.domains.is_empty() => None,
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                let (relation, at) = self.levels().find_map(|scope| scope.owner(column))?;
                relation.domain(at)
            }
            _ => None,
        }
    }

    /// Corrects the value of a call of `pg_typeof` whose argument has a domain. The argument is still evaluated.
    pub(super) fn with_domain_as_type(&self, args: &[ast::FunctionArg], base_type: Expr) -> Result<Expr> {
        let Some(oid) = args.first().and_then(plain_argument).and_then(|it| self.declared_domain(it)) else {
            return Ok(base_type);
        };
        let typing = self.typing();
        let domain = typing.cast(untyped(oid.to_string()), &SqlType::Regtype)?;
        choices::case(Case::new(None, vec![(boxed(base_type.is_not_null()), boxed(domain))], None), &typing)
    }
}
