//! ORDER BY and DISTINCT ON, which sorts by its keys as PostgreSQL does.

use super::targets::{Targets, output_named};
use crate::bind::analyzer::{AnalyzedQuery, Analyzer};
use crate::bind::build::{column, columns, null};
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::expressions::aggregates::sort;
use crate::bind::expressions::bare;
use crate::bind::functions::vectors;
use crate::bind::names::errors;
use crate::bind::types::collations::Derivation;
use crate::bind::types::keys;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, OrderByExpr};
use quiver_base::{Error, Result, SqlState};
use quiver_functions::equality_key;
use quiver_parser::folded;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A target, and the direction and the collation in which it is sorted.
#[derive(Clone)]
pub(super) struct SortKey {
    pub target: usize,
    asc: bool,
    nulls_first: bool,
    collation: Derivation,
}

impl SortKey {
    pub(super) fn ascending(target: usize) -> SortKey {
        SortKey { target, asc: true, nulls_first: false, collation: Derivation::Default }
    }

    /// A key in the direction of another one, whose values have been brought into their collation already.
    pub(super) fn like(key: &Sort, target: usize) -> SortKey {
        SortKey { asc: key.asc, nulls_first: key.nulls_first, ..SortKey::ascending(target) }
    }

    pub(super) fn sort(&self, expr: Expr) -> Result<Sort> {
        self.collation.check_conflict()?;
        Ok(self.collation.key(expr)?.sort(self.asc, self.nulls_first))
    }
}

impl Analyzer<'_> {
    /// Analyses the keys of an ORDER BY. A repeated key is left out, unless it can break the ties of a nondeterministic
    /// collation.
    pub(super) fn order_by(
        &mut self,
        written: &[OrderByExpr],
        targets: &mut Targets,
    ) -> Result<Vec<SortKey>> {
        let mut order: Vec<SortKey> = Vec::with_capacity(written.len());
        for key in written {
            let (target, collation) = self.target_of(&key.expr, targets, Clause::OrderBy)?;
            keys::check_order(&self.typing().of(&targets.exprs[target])?)?;
            let is_repeated = order.iter().any(|known| {
                known.target == target
                    && (known.collation == collation || !known.collation.is_nondeterministic())
            });
            if !is_repeated {
                let Sort { asc, nulls_first, .. } = sort(null(), &key.options);
                order.push(SortKey { target, asc, nulls_first, collation });
            }
        }
        Ok(order)
    }

    /// Puts the keys of DISTINCT ON at the start of the order, and returns their number. Raises 42P10 if another key precedes one
    /// of them.
    pub(super) fn distinct_on_keys(
        &mut self,
        written: &[ast::Expr],
        order: &mut Vec<SortKey>,
        targets: &mut Targets,
    ) -> Result<usize> {
        let (mut on, mut collations) = (Vec::with_capacity(written.len()), Vec::new());
        for key in written {
            let (target, collation) = self.target_of(key, targets, Clause::DistinctOn)?;
            keys::check_equality(&self.typing().of(&targets.exprs[target])?)?;
            if !on.contains(&target) {
                on.push(target);
                collations.push(collation);
            }
        }
        let mut choosing = order.split_off(order.iter().take_while(|key| on.contains(&key.target)).count());
        if !choosing.is_empty() && !on.iter().all(|target| order.iter().any(|key| key.target == *target)) {
            let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
            return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        // The rows are grouped by their sort keys, and that of a nondeterministic collation is equal for different texts.
        for (target, collation) in on.iter().zip(collations) {
            if order.iter().all(|key| key.target != *target || key.collation.is_nondeterministic()) {
                order.push(SortKey { collation, ..SortKey::ascending(*target) });
            }
        }
        let count = order.len();
        choosing.retain(|key| !on.contains(&key.target));
        order.extend(choosing);
        Ok(count)
    }

    /// The ORDER BY of a set operation, which can name output columns only.
    pub(super) fn ordered_by_columns(
        &self,
        rows: AnalyzedQuery,
        order: &[OrderByExpr],
    ) -> Result<AnalyzedQuery> {
        if order.is_empty() {
            return Ok(rows);
        }
        let targets = Targets {
            exprs: columns(&rows.plan),
            names: rows.names,
            collations: rows.collations,
            domains: rows.domains,
        };
        let mut keys = Vec::with_capacity(order.len());
        for key in order {
            let Some(at) = output_named(&key.expr, &targets, Clause::OrderBy, &self.binder.params)? else {
                if let ast::Expr::Identifier(name) = bare(&key.expr) {
                    return Err(errors::no_column(std::iter::empty(), None, &folded(name), name));
                }
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
                )
                .with_detail("Only result column names can be used, not expressions or functions.")
                .with_hint(
                    "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
                ));
            };
            keys::check_order(&self.binder.typing(rows.plan.schema().as_ref()).of(&targets.exprs[at])?)?;
            let collation = targets.collations.get(at).unwrap_or(&Derivation::Default);
            keys.push(sort(collation.key(column(&rows.plan, at))?, &key.options));
        }
        Ok(AnalyzedQuery {
            plan: sorted(rows.plan, keys, self.binder)?,
            names: targets.names,
            untyped: rows.untyped,
            collations: targets.collations,
            domains: targets.domains,
        })
    }
}

/// A plan sorted as PostgreSQL sorts the values of these keys.
pub(super) fn sorted(input: LogicalPlan, order: Vec<Sort>, binder: &Binder) -> Result<LogicalPlan> {
    if order.is_empty() {
        return Ok(input);
    }
    let typing = binder.typing(input.schema().as_ref());
    let expr = keys::sorted(vectors::sort_keys(order, &typing)?, &typing)?;
    Ok(LogicalPlan::Sort(datafusion::logical_expr::Sort { expr, input: Arc::new(input), fetch: None }))
}

/// Keeps the first row of each group of rows that are equal in the first `count` keys of an order.
pub(super) fn distinct_on(
    input: LogicalPlan,
    outputs: Vec<Expr>,
    mut order: Vec<Sort>,
    count: usize,
    binder: &Binder,
) -> Result<LogicalPlan> {
    let typing = binder.typing(input.schema().as_ref());
    // The group keys stay unchanged, unless equal values differ in their bytes. DataFusion requires them at the start of the
    // order.
    let choosing = keys::sorted_in_group(order.split_off(count), &typing)?;
    for key in &mut order {
        key.expr = typing.in_one_form(std::mem::take(&mut key.expr))?;
        if let Some(grouped) = equality_key(&key.expr, &typing.of(&key.expr)?) {
            key.expr = grouped;
        }
        if !choosing.is_empty() {
            key.expr = keys::with_one_zero(std::mem::take(&mut key.expr), &typing)?;
        }
    }
    // Two output columns may be the same expression, which DataFusion cannot group by twice.
    let mut on: Vec<Expr> = Vec::with_capacity(order.len());
    order.retain(|key| {
        let is_new = !on.contains(&key.expr);
        on.extend(is_new.then(|| key.expr.clone()));
        is_new
    });
    order.extend(choosing);
    let node = DistinctOn::try_new(on, outputs, Some(order), Arc::new(input)).map_err(from_datafusion)?;
    Ok(LogicalPlan::Distinct(Distinct::On(node)))
}

impl Binder {
    /// Sorts a plan as ORDER BY would, except that texts are compared by their bytes.
    pub fn sorted(&self, input: LogicalPlan, order: Vec<Sort>) -> Result<LogicalPlan> {
        sorted(input, order, self)
    }
}
