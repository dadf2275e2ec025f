//! The walk over an expression. Operands are analysed first, then the operator or function is chosen for their types.

pub(super) mod aggregates;
mod assignment;
pub(super) mod calls;
mod casts;
mod collate;
mod conditions;
pub(super) mod declared_domains;
mod fusion;
mod json_constructors;
pub(super) mod literals;
mod outer_aggregates;
pub(super) mod rows;
pub(super) mod set_returning;
mod subqueries;
pub(super) mod subquery_forms;
mod trigger_arguments;
mod windows;

use super::analyzer::Analyzer;
use super::build::{boxed, call};
use super::clause::Clause;
use super::operators::binary::binary;
use super::operators::{records, unary};
use super::types::collations::Derivation;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, Operator, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind, UnaryOperator};
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use quiver_parser::{at_end_of, folded, row_call};

impl Analyzer<'_> {
    /// Analyses an expression that stands in a clause.
    pub fn expression(&mut self, expr: &ast::Expr, clause: Clause) -> Result<Expr> {
        Ok(self.collated_expression(expr, clause)?.0)
    }

    /// Analyses an expression that stands in a clause, and derives its collation.
    pub(super) fn collated_expression(
        &mut self,
        expr: &ast::Expr,
        clause: Clause,
    ) -> Result<(Expr, Derivation)> {
        self.in_clause(clause, |this| this.collated(expr))
    }

    /// Analyses an operand whose collation is not combined with those of the other operands.
    pub(super) fn collated(&mut self, expr: &ast::Expr) -> Result<(Expr, Derivation)> {
        self.with_collation(|this| this.expr(expr))
    }

    /// Analyses an expression of the clause that is being read.
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> Result<Expr> {
        check_interrupts()?;
        let siblings = std::mem::take(&mut self.scope.collation);
        let value = self.node(expr);
        self.pass_collation(siblings, &value)?;
        value.map_err(|error| literals::placed(error, expr))
    }

    pub(super) fn exprs<'e>(&mut self, exprs: impl IntoIterator<Item = &'e ast::Expr>) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    fn node(&mut self, expr: &ast::Expr) -> Result<Expr> {
        use ast::Expr as Ast;
        match expr {
            Ast::Identifier(ident) if calls::is_function_word(ident) => {
                self.typing().call(&ident.value.to_ascii_lowercase(), Vec::new())
            }
            Ast::Identifier(ident) => self.collated_column(std::slice::from_ref(ident)),
            Ast::CompoundIdentifier(path) => self.column_or_row_call(path),
            Ast::QualifiedWildcard(name, _) => self.row_named(name),
            Ast::CompoundFieldAccess { root, access_chain } => self.accessed(root, access_chain),
            Ast::Value(value) => self.literal(&value.value),
            Ast::Interval(interval) => self.interval_literal(interval),
            Ast::TypedString(typed) => self.typed_literal(typed),
            Ast::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            } => self.cast(expr, data_type),
            Ast::Cast { kind: CastKind::TryCast, expr, data_type, .. } => self.try_cast(expr, data_type),
            Ast::Nested(inner) => self.expr(inner),
            Ast::Collate { expr, collation } => self.collate(expr, collation),
            Ast::Array(array) => self.array(&array.elem, None),
            Ast::Tuple(items) => self.row(items.iter()),
            Ast::UnaryOp { op, expr } => self.unary(*op, expr),
            Ast::BinaryOp { left, op, right } if let Some(test) = quiver_parser::JsonTest::of(op, right) => {
                self.json_test(left, &test)
            }
            Ast::BinaryOp { left, op, right }
                if let Some(suffix) = quiver_parser::JsonSuffix::of(op, right) =>
            {
                self.json_value(left, &suffix)
            }
            Ast::BinaryOp { left, op, right } => self.binary(left, op, right),
            Ast::IsNull(operand) => self.null_test(operand, false),
            Ast::IsNotNull(operand) => self.null_test(operand, true),
            Ast::IsTrue(operand) => self.truth_test(operand, "IS TRUE", Expr::IsTrue),
            Ast::IsNotTrue(operand) => self.truth_test(operand, "IS NOT TRUE", Expr::IsNotTrue),
            Ast::IsFalse(operand) => self.truth_test(operand, "IS FALSE", Expr::IsFalse),
            Ast::IsNotFalse(operand) => self.truth_test(operand, "IS NOT FALSE", Expr::IsNotFalse),
            Ast::IsUnknown(operand) => self.truth_test(operand, "IS UNKNOWN", Expr::IsNull),
            Ast::IsNotUnknown(operand) => self.truth_test(operand, "IS NOT UNKNOWN", Expr::IsNotNull),
            Ast::IsDistinctFrom(left, right) => self.distinct_test(left, Operator::IsDistinctFrom, right),
            Ast::IsNotDistinctFrom(left, right) => {
                self.distinct_test(left, Operator::IsNotDistinctFrom, right)
            }
            Ast::Between { expr, negated, low, high } => self.between(expr, *negated, low, high),
            Ast::InList { expr, list, negated } => self.in_list(expr, list, *negated),
            Ast::Like { .. } | Ast::ILike { .. } | Ast::SimilarTo { .. } => self.pattern_match(expr),
            Ast::AnyOp { left, compare_op, right, .. } => {
                self.quantified(left, &compare_op.to_string(), false, right)
            }
            Ast::AllOp { left, compare_op, right } => {
                self.quantified(left, &compare_op.to_string(), true, right)
            }
            Ast::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Ast::Subquery(query) => self.scalar_subquery(query),
            Ast::Exists { subquery, negated } => self.exists(subquery, *negated),
            Ast::InSubquery { expr, subquery, negated } => self.in_subquery(expr, subquery, *negated),
            Ast::Function(function) => match rows::items(expr) {
                Some(items) => self.row(items),
                None => self.function(function),
            },
            Ast::Extract { field, expr, .. } => self.extract(field, expr),
            other => self.special_form(other),
        }
    }

    /// A qualified name. If its relation has no such column, it may call a function with the relation's row.
    fn column_or_row_call(&mut self, path: &[ast::Ident]) -> Result<Expr> {
        let is_function = |name| self.binder.database.routines.named(&folded(name)).next().is_some();
        let may_be_call = !self.binder.database.routines.is_empty() && path.last().is_some_and(is_function);
        match self.collated_column(path) {
            Err(error) if may_be_call && error.state() == SqlState::UNDEFINED_COLUMN => {
                let call = self.function(&row_call(path));
                call.map_err(
                    |other| if other.state() == SqlState::UNDEFINED_FUNCTION { error } else { other },
                )
            }
            column => column,
        }
    }

    fn unary(&mut self, op: UnaryOperator, operand: &ast::Expr) -> Result<Expr> {
        if op == UnaryOperator::Not {
            return self.truth_test(operand, "NOT", Expr::Not);
        }
        // The sign is part of the literal: the smallest integer is valid, although its digits alone are out of range.
        if let (UnaryOperator::Minus, Some(digits)) = (op, literals::number_text(operand)) {
            return self
                .number(&digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned));
        }
        let operand = self.expr(operand)?;
        let typing = self.typing();
        match op {
            UnaryOperator::Minus => unary::negative(operand, &typing),
            UnaryOperator::Plus => unary::positive(operand, &typing),
            UnaryOperator::BitwiseNot => unary::bit_not(operand, &typing),
            UnaryOperator::PGPrefixFactorial => unary::query_not(operand, &typing),
            UnaryOperator::PGAbs => typing.call("abs", vec![operand]),
            UnaryOperator::PGSquareRoot => typing.call("sqrt", vec![typing.cast(operand, &SqlType::Float8)?]),
            UnaryOperator::PGCubeRoot => typing.call("cbrt", vec![operand]),
            other => unary::geometric(&other.to_string(), operand, &typing),
        }
    }

    fn binary(&mut self, left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Result<Expr> {
        match op {
            BinaryOperator::And | BinaryOperator::Or => self.logical_chain(left, op, right),
            // These clauses are evaluated on new rows, without the statistics of a query.
            BinaryOperator::Custom(symbol)
                if symbol == "<@>"
                    && matches!(
                        self.scope.clause,
                        Clause::Check | Clause::Default | Clause::Generation | Clause::Policy
                    ) =>
            {
                Err(Error::unsupported(format!("the operator <@> in {}", self.scope.clause.name())))
            }
            _ if rows::items(left).is_some() => self.row_operator(left, op, right),
            _ => {
                use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
                let read = if matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
                    Self::compared_value
                } else {
                    Self::expr
                };
                let operands = (read(self, left)?, read(self, right)?);
                if let Some(value) = self.defined_operator(op, [left, right], [&operands.0, &operands.1])? {
                    return Ok(value);
                }
                // `~<~` and its relatives compare bytes under any collation.
                if !self.scope.collation.is_default() && op.to_string().contains('~') {
                    self.scope.collation = Derivation::Default;
                }
                // The syntax tree has no source position for an operator, so the error points just after the left operand.
                binary(op, operands.0, operands.1, &self.typing()).map_err(|error| match error.state() {
                    SqlState::UNDEFINED_FUNCTION | SqlState::AMBIGUOUS_FUNCTION => at_end_of(error, left),
                    _ => error,
                })
            }
        }
    }

    fn null_test(&mut self, operand: &ast::Expr, negated: bool) -> Result<Expr> {
        let operand = self.expr(operand)?;
        let typing = self.typing();
        if let Some(test) = records::null_test(&operand, negated, &typing)? {
            return Ok(test);
        }
        if let Expr::Placeholder(Placeholder { id, field: None }) = &typing.settle(operand.clone())
            && !typing.params.are_constants()
        {
            // In `$1 IS NULL OR a = $1` a later use gives the type; the statement is analysed again with it.
            self.binder.params.defer(id);
            return Ok(lit(negated));
        }
        let operand = boxed(typing.adapt(operand, &SqlType::Text)?);
        Ok(if negated { Expr::IsNotNull(operand) } else { Expr::IsNull(operand) })
    }

    fn extract(&mut self, field: &ast::DateTimeField, operand: &ast::Expr) -> Result<Expr> {
        let function = quiver_functions::extract(
            field.to_string().trim_matches(['\'', '"']),
            self.binder.style.input.time_zone,
        );
        let operand = self.expr(operand)?;
        Ok(call(function, vec![self.typing().adapt(operand, &SqlType::Text)?]))
    }
}

/// An expression without the parentheses around it.
pub(in crate::bind) fn bare(expr: &ast::Expr) -> &ast::Expr {
    match expr {
        ast::Expr::Nested(inner) => bare(inner),
        other => other,
    }
}
