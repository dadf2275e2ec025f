//! Derives collations during the walk over an expression.
//!
//! The scope holds the combined collation of the current node's operands so far. The node's operator or function reads it there,
//! and afterwards it is passed to the parent if the node's type is collatable.

use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::types::collations::{Derivation, is_collatable};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlType};
use quiver_pg_catalog::schema_objects::collation_named;

impl Analyzer<'_> {
    /// Runs `read` apart from the current node, and returns the collation of the expressions that it has analysed.
    pub(in crate::bind) fn with_collation<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Derivation)> {
        let around = std::mem::take(&mut self.scope.collation);
        let result = read(self);
        let own = std::mem::replace(&mut self.scope.collation, around);
        Ok((result?, own))
    }

    /// Combines a collation with that of the current node's other operands.
    pub(in crate::bind) fn meet(&mut self, collation: Derivation) -> Result<()> {
        self.scope.collation = std::mem::take(&mut self.scope.collation).merge(collation, self.is_stored)?;
        Ok(())
    }

    /// Ends a node with this value. `siblings` is the collation of the operands before it.
    pub(super) fn pass_collation(&mut self, siblings: Derivation, value: &Result<Expr>) -> Result<()> {
        let own = std::mem::replace(&mut self.scope.collation, siblings);
        match value {
            Ok(value) if !own.is_default() && self.keeps(value, &own) => self.meet(own),
            _ => Ok(()),
        }
    }

    /// Whether a value's type can have the collation of its operands.
    fn keeps(&self, value: &Expr, collation: &Derivation) -> bool {
        self.typing().of(value).is_ok_and(|ty| match collation {
            Derivation::Fields(_) => matches!(ty, SqlType::Record(_)),
            _ => is_collatable(&ty),
        })
    }

    /// An operand of a comparison, or a key of ORDER BY. Only these may have a nondeterministic collation, which goes no further.
    pub(in crate::bind) fn compared_value(&mut self, operand: &ast::Expr) -> Result<Expr> {
        let mut bare = operand;
        while let ast::Expr::Nested(inner) = bare {
            bare = inner;
        }
        if let ast::Expr::Collate { expr, collation } = bare
            && let Some(found) = collation_named(&self.binder.database, &self.binder.search_path, collation)
            && !found.is_deterministic()
            && !matches!(
                self.scope.clause,
                Clause::IndexExpression | Clause::IndexPredicate | Clause::Expiration
            )
        {
            let (value, _) = self.collated(expr)?;
            if is_collatable(&self.typing().of(&value)?) {
                return self.meet(Derivation::Explicit(found)).map(|()| value);
            }
        }
        self.expr(operand)
    }

    /// `operand COLLATE name`.
    pub(super) fn collate(&mut self, operand: &ast::Expr, name: &ast::ObjectName) -> Result<Expr> {
        let value = self.expr(operand)?;
        match self.binder.collation(name, &self.typing().of(&value)?) {
            // Index entries are ordered by bytes, like those that released versions have stored.
            _ if self.is_stored
                && matches!(self.scope.clause, Clause::IndexExpression | Clause::IndexPredicate) => {}
            // This expression is compiled without its database.
            Ok(collation) if self.scope.clause == Clause::Expiration && !collation.is_built_in() => {
                return Err(Error::unsupported("a user-defined collation in a time to live"));
            }
            Ok(collation) => self.scope.collation = Derivation::Explicit(collation),
            // Released versions accepted any name on any type.
            Err(_) if self.is_stored => {}
            Err(error) => return Err(error),
        }
        Ok(value)
    }

    /// The column or the whole row that a path names. The current node gets its collation.
    pub(super) fn collated_column(&mut self, path: &[ast::Ident]) -> Result<Expr> {
        let reference = self.column_or_variable(path)?;
        self.scope.collation = match self.declared_collation(path, &reference) {
            Some(name) => Derivation::Explicit(self.binder.collation(name, &self.typing().of(&reference)?)?)
                .seen_from_outside(),
            None => self.collation_of(&reference),
        };
        Ok(reference)
    }

    /// The collation of a variable that is declared with one.
    fn declared_collation(&self, path: &[ast::Ident], reference: &Expr) -> Option<&ast::ObjectName> {
        let variables = self.variables().filter(|it| !it.program.collations.is_empty())?;
        let path: Vec<String> = path.iter().map(quiver_parser::folded).collect();
        let (name, _) = variables.program.resolve(variables.scope, &path)?;
        let (_, collation) = variables.program.collations.iter().find(|(slot, _)| *slot == name.slot)?;
        (!matches!(reference, Expr::Column(_) | Expr::OuterReferenceColumn(..))).then_some(collation)
    }

    /// The collation of a column, of a column that USING has merged, or of a relation's row.
    pub(in crate::bind) fn collation_of(&self, reference: &Expr) -> Derivation {
        if self.levels().flat_map(|scope| &scope.relations).all(|relation| relation.collations.is_empty()) {
            return Derivation::Default;
        }
        if let Expr::ScalarFunction(row) = reference
            && matches!(self.typing().of(reference), Ok(SqlType::Record(_)))
        {
            return Derivation::of_row(row.args.iter().map(|field| self.collation_of(field)));
        }
        let mut found = Derivation::Default;
        // Neither the closure nor a merge of implicit collations fails.
        let _ = reference.apply(|part| {
            if let Expr::Column(column) | Expr::OuterReferenceColumn(_, column) = part
                && let Some((relation, at)) = self.levels().find_map(|scope| scope.owner(column))
                && let Some(own) = relation.collations.get(at)
            {
                found = std::mem::take(&mut found).merge(own.clone(), self.is_stored).unwrap_or_default();
            }
            Ok(TreeNodeRecursion::Continue)
        });
        found
    }
}
