//! Conditions: boolean operands, BETWEEN, IN, LIKE, ANY and ALL, CASE.

use super::{bare, calls, literals, rows, subquery_forms};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, has_subquery, native, null, untyped};
use crate::bind::clause::Clause;
use crate::bind::functions::vectors::equality_operand;
use crate::bind::operators::binary::binary;
use crate::bind::operators::quantified::quantified;
use crate::bind::operators::{between, choices, conditions};
use crate::bind::types::keys::check_equality;
use datafusion::logical_expr::expr::{Case, InList, Like};
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{Expr, Operator, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator};
use quiver_base::{Error, Result, SqlState};
use quiver_functions::Quantifier;
use quiver_types::is_integer;

/// The operands of an operator and of the same operators in its left operand, from left to right.
fn chained<'e>(
    mut left: &'e ast::Expr,
    op: &BinaryOperator,
    right: &'e ast::Expr,
) -> impl Iterator<Item = &'e ast::Expr> + use<'e> {
    let mut operands = vec![right];
    while let ast::Expr::BinaryOp { left: before, op: inner, right } = left
        && inner == op
    {
        operands.push(right);
        left = before;
    }
    operands.push(left);
    operands.into_iter().rev()
}

fn no_operand() -> Error {
    Error::internal("a logical operator has no operand")
}

impl Analyzer<'_> {
    /// AND or OR, together with the same operators in its left operand.
    pub(super) fn logical_chain(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> Result<Expr> {
        let is_and = *op == BinaryOperator::And;
        let tests = chained(left, op, right).map(|it| self.boolean(it, if is_and { "AND" } else { "OR" }));
        conditions::in_turns(tests.collect::<Result<_>>()?, if is_and { conjunction } else { disjunction })
            .ok_or_else(no_operand)
    }

    /// Analyses the condition of a WHERE or a HAVING. Subqueries among its conjuncts get the forms that can become joins.
    pub(in crate::bind) fn filter_condition(
        &mut self,
        condition: &ast::Expr,
        clause: Clause,
    ) -> Result<Expr> {
        let condition = self.in_clause(clause, |this| this.conjuncts(condition, clause.name()))?;
        match has_subquery(&condition) {
            true => subquery_forms::in_condition(condition, &self.scope),
            false => Ok(condition),
        }
    }

    /// Analyses a condition in which NULL and false are equivalent.
    fn conjuncts(&mut self, condition: &ast::Expr, construct: &str) -> Result<Expr> {
        match bare(condition) {
            ast::Expr::BinaryOp { left, op: op @ BinaryOperator::And, right } => {
                let tests = chained(left, op, right).map(|it| self.conjuncts(it, "AND"));
                conditions::in_turns(tests.collect::<Result<_>>()?, conjunction).ok_or_else(no_operand)
            }
            ast::Expr::InSubquery { expr, subquery, negated } if let Some(items) = rows::items(expr) => {
                Ok(self.with_collation(|this| this.row_in_subquery_as_filter(&items, subquery, *negated))?.0)
            }
            other => self.boolean(other, construct),
        }
    }

    /// Analyses an operand of `construct` that must be a boolean, or raises 42804.
    pub(in crate::bind) fn boolean(&mut self, operand: &ast::Expr, construct: &str) -> Result<Expr> {
        let value = self.expr(operand)?;
        self.typing().boolean(value, construct).map_err(|error| literals::placed(error, operand))
    }

    /// Analyses NOT, IS TRUE and similar tests.
    pub(super) fn truth_test(
        &mut self,
        operand: &ast::Expr,
        words: &str,
        test: fn(Box<Expr>) -> Expr,
    ) -> Result<Expr> {
        Ok(test(boxed(self.boolean(operand, words)?)))
    }

    /// IS DISTINCT FROM. Two row constructors are compared item by item.
    pub(super) fn distinct_test(
        &mut self,
        left: &ast::Expr,
        op: Operator,
        right: &ast::Expr,
    ) -> Result<Expr> {
        let pairs = match (rows::items(left), rows::items(right)) {
            (Some(left), Some(right)) => rows::paired(self.row_items(left)?, self.row_items(right)?)?,
            _ => vec![(self.expr(left)?, self.expr(right)?)],
        };
        let typing = self.typing();
        let is_distinct = op == Operator::IsDistinctFrom;
        let test = |(left, right): (Expr, Expr)| -> Result<Expr> {
            // A value can be tested against NULL even if its type has no equality operator.
            for (value, other) in [(&left, &right), (&right, &left)] {
                if *other == null() && check_equality(&typing.of(value)?).is_err() {
                    let value = boxed(value.clone());
                    return Ok(if is_distinct { Expr::IsNotNull(value) } else { Expr::IsNull(value) });
                }
            }
            let (left, right, ..) = typing.pair(left, right, "=")?;
            Ok(native(equality_operand(left, &typing)?, op, equality_operand(right, &typing)?))
        };
        let tests = pairs.into_iter().map(test).collect::<Result<Vec<_>>>()?;
        let all = conditions::in_turns(tests, if is_distinct { disjunction } else { conjunction });
        Ok(all.unwrap_or_else(|| lit(!is_distinct)))
    }

    pub(super) fn between(
        &mut self,
        operand: &ast::Expr,
        negated: bool,
        low: &ast::Expr,
        high: &ast::Expr,
    ) -> Result<Expr> {
        if rows::items(operand).is_some() {
            let low = self.row_operator(operand, &BinaryOperator::GtEq, low)?;
            let inside = low.and(self.row_operator(operand, &BinaryOperator::LtEq, high)?);
            return Ok(if negated { !inside } else { inside });
        }
        let ((operand, own), (low, of_low)) = (self.collated(operand)?, self.collated(low)?);
        // A parameter gets its type from the first comparison, before the upper bound uses it again.
        if [&operand, &low].iter().any(|it| matches!(it, Expr::Placeholder(_))) {
            self.typing().pair(operand.clone(), low.clone(), ">=")?;
        }
        let (high, of_high) = self.collated(high)?;
        let collations = [own.clone().merge(of_low, self.is_stored)?, own.merge(of_high, self.is_stored)?];
        between::between(operand, negated, [low, high], &collations, &self.typing())
    }

    pub(super) fn in_list(&mut self, operand: &ast::Expr, list: &[ast::Expr], negated: bool) -> Result<Expr> {
        if rows::items(operand).is_some() {
            let equal = |item| self.row_operator(operand, &BinaryOperator::Eq, item);
            let any = conditions::any_of(list.iter().map(equal).collect::<Result<_>>()?);
            return Ok(if negated { !any } else { any });
        }
        let (operand, list) = (self.expr(operand)?, self.exprs(list)?);
        conditions::in_list(InList::new(boxed(operand), list, negated), &self.typing())
    }

    /// LIKE, ILIKE and SIMILAR TO.
    pub(super) fn pattern_match(&mut self, node: &ast::Expr) -> Result<Expr> {
        let (negated, operand, pattern, escape, any) = match node {
            ast::Expr::Like { negated, expr, pattern, escape_char, any }
            | ast::Expr::ILike { negated, expr, pattern, escape_char, any } => {
                (*negated, expr, pattern, escape_char, *any)
            }
            ast::Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                (*negated, expr, pattern, escape_char, false)
            }
            _ => return Err(Error::internal("expected a pattern match")),
        };
        let folds = matches!(node, ast::Expr::ILike { .. });
        // The parser reads `ALL (…)` as a function call.
        let all = calls::arguments_of(pattern, "all").and_then(|args| calls::plain_argument(args.first()?));
        if any || all.is_some() {
            let symbol = format!("{}~~{}", if negated { "!" } else { "" }, if folds { "*" } else { "" });
            return self.quantified(operand, &symbol, !any, all.unwrap_or(pattern));
        }
        let (operand, mut pattern) = (self.expr(operand)?, self.expr(pattern)?);
        let escape = match escape.as_ref().map(|escape| (escape, literals::string(&escape.value))) {
            None | Some((_, Some("\\"))) => None,
            // There is no escape character, so a backslash matches itself.
            Some((_, Some(""))) => {
                pattern = self.typing().call("replace", vec![pattern, untyped("\\"), untyped("\\\\")])?;
                None
            }
            Some((_, Some(text))) => Some(untyped(escape_character(text)?)),
            Some((parameter, None)) => {
                // With a constant, an index can serve the pattern's prefix.
                self.binder.params.note_difference();
                Some(self.expr(&ast::Expr::Value(parameter.clone()))?)
            }
        };
        let like = Like::new(negated, boxed(operand), boxed(pattern), None, folds);
        match node {
            ast::Expr::SimilarTo { .. } => conditions::similar_to(like, escape, &self.typing()),
            _ => conditions::like(like, escape, &self.typing()),
        }
    }

    /// `left symbol ANY (right)`, or ALL.
    pub(super) fn quantified(
        &mut self,
        left: &ast::Expr,
        symbol: &str,
        all: bool,
        right: &ast::Expr,
    ) -> Result<Expr> {
        let (left, array) = match (bare(right), symbol, all) {
            (ast::Expr::Subquery(query), "=", false) | (ast::Expr::Subquery(query), "<>", true) => {
                return self.in_subquery(left, query, all);
            }
            (ast::Expr::Subquery(query), ..) => {
                if let Some(test) = self.quantified_row(left, symbol, all, query)? {
                    return Ok(test);
                }
                let left = self.expr(left)?;
                let items = self.compared_items(&left, symbol, query)?;
                (left, items)
            }
            _ => (self.expr(left)?, self.expr(right)?),
        };
        quantified(left, symbol, if all { Quantifier::All } else { Quantifier::Any }, array, &self.typing())
    }

    /// Analyses the condition of a branch. Released versions accepted an integer column here, and stored definitions may contain
    /// one.
    fn when(&mut self, condition: &ast::Expr) -> Result<Expr> {
        let (value, typing) = (self.expr(condition)?, self.typing());
        match value.any_column_refs() && is_integer(&typing.of(&value)?) {
            true => binary(&BinaryOperator::NotEq, value, lit(0), &typing),
            false => typing.boolean(value, "CASE/WHEN").map_err(|error| literals::placed(error, condition)),
        }
    }

    pub(super) fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        branches: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> Result<Expr> {
        // Only the results determine the collation of a CASE.
        let operand =
            operand.map(|operand| self.collated(operand)).transpose()?.map(|(value, _)| boxed(value));
        let mut when_then = Vec::with_capacity(branches.len());
        for ast::CaseWhen { condition, result } in branches {
            let when = if operand.is_some() { self.collated(condition)?.0 } else { self.when(condition)? };
            when_then.push((boxed(when), boxed(self.expr(result)?)));
        }
        let otherwise = otherwise.map(|result| self.expr(result).map(boxed)).transpose()?;
        let case = Case::new(operand, when_then, otherwise);
        if self.scope.has.sets {
            choices::refuse_sets(&Expr::Case(case.clone()), "CASE")?;
        }
        choices::case(case, &self.typing())
    }
}

/// Returns the ESCAPE character of a pattern. Raises 22025 unless it is exactly one character.
fn escape_character(text: &str) -> Result<char> {
    text.parse().map_err(|_| {
        Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Escape string must be empty or one character.")
    })
}
