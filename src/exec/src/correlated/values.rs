//! Turns each correlated subquery inside an expression into a column of the plan below. A subquery that can fail runs only for the
//! rows that reach it.

use super::grouped::only_value;
use super::guards::{Reach, SubqueryColumns};
use super::scope::{bound, free};
use super::{LateralApply, semi};
use crate::expressions::subqueries::{has_subquery, subquery_of};
use crate::plan_nodes::{LOCK_ROWS_IN_ORDER, is_lock_rows};
use crate::short_circuit::{Failure, failure};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Case, Exists};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Subquery};
use std::sync::Arc;

/// Whether a subquery is correlated with this row only. If it reads a row further out, that row must be bound first.
pub(super) fn reads_only(subquery: &LogicalPlan, row: &LogicalPlan) -> bool {
    let read = free(subquery);
    !read.is_empty() && read.iter().all(|column| row.schema().has_column(column))
}

/// Whether an expression over `input` holds a subquery that reads the input's row.
pub(super) fn has_correlated(expr: &Expr, input: &LogicalPlan) -> bool {
    let correlated = |part: &Expr| match part {
        Expr::ScalarSubquery(subquery) | Expr::Exists(Exists { subquery, .. }) => {
            reads_only(&subquery.subquery, input)
        }
        _ => false,
    };
    has_subquery(expr) && expr.exists(|part| Ok(correlated(part))).unwrap_or(false)
}

/// A plan that grows by a column for each subquery.
pub(super) struct Wider {
    pub(super) plan: LogicalPlan,
    /// The prefix of the new columns' names.
    prefix: &'static str,
}

impl SubqueryColumns for Wider {
    fn is_replaced_in(&self, expr: &Expr) -> bool {
        has_correlated(expr, &self.plan)
    }

    fn columns(&self) -> &DFSchema {
        self.plan.schema()
    }

    fn column_for(&mut self, subquery: Expr, reach: &Reach) -> Result<Expr> {
        // A guard that may itself fail on a row which never reaches it is worth that only for a subquery that may fail too.
        let is_safe = |when: &Expr| reach.is_exact || failure(when, self.columns()) < Failure::Common;
        let is_needed = subquery_of(&subquery).map_or(Ok(false), |it| may_fail_on_outer(&it.subquery))?;
        let when = reach.when.as_ref().filter(|when| is_needed || is_safe(when));
        match &subquery {
            Expr::ScalarSubquery(value) => self.value(value, when),
            Expr::Exists(exists) => self.existence(exists, when),
            _ => Ok(subquery),
        }
    }
}

impl Wider {
    pub(super) fn new(plan: LogicalPlan, prefix: &'static str) -> Wider {
        Wider { plan, prefix }
    }

    /// A name for a new column, made unique by the column's position.
    fn next_name(&self) -> String {
        format!("{}_{}", self.prefix, self.plan.schema().fields().len())
    }

    fn value(&mut self, subquery: &Subquery, when: Option<&Expr>) -> Result<Expr> {
        let plan = &subquery.subquery;
        let prefix = format!("__row{}", self.plan.schema().fields().len());
        // A join looks at all rows, including those that a CASE keeps from the subquery.
        let may_join = !is_locked_in_order(&self.plan) && (when.is_none() || !may_fail_on_outer(plan)?);
        if may_join
            && let Some((joined, mut values)) = only_value(&self.plan, plan, &prefix)?
            && !values.is_empty()
        {
            let name = self.next_name();
            let metadata = plan.schema().field(0).metadata();
            let metadata = (!metadata.is_empty()).then(|| FieldMetadata::from(metadata));
            let mut columns: Vec<Expr> = self.plan.schema().columns().into_iter().map(Expr::Column).collect();
            // The value fails if the row has several partners, or through an expression over its aggregates.
            let value = match (values.swap_remove(0), when) {
                (value, Some(when)) if failure(&value, joined.schema()) == Failure::Common => {
                    only_where(when, value)
                }
                (value, _) => value,
            };
            columns.push(value.alias_with_metadata(&name, metadata));
            self.plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(joined))?);
            return Ok(Expr::Column(Column::new_unqualified(name)));
        }
        self.run(plan, false, when)
    }

    fn existence(&mut self, exists: &Exists, when: Option<&Expr>) -> Result<Expr> {
        let plan = &exists.subquery.subquery;
        if is_locked_in_order(&self.plan) {
            let found = self.run(plan, true, when)?;
            return Ok(if exists.negated { !found } else { found });
        }
        let (outer, joinable) = match when {
            Some(when) if may_fail_on_outer(plan)? => self.masked(plan, when)?,
            _ => (self.plan.clone(), plan.as_ref().clone()),
        };
        let outer = Wider::new(outer, self.prefix);
        let found = match semi::marked(&outer.plan, &joinable, &outer.next_name())? {
            Some(wider) => {
                let mark = Expr::Column(Column::new_unqualified(outer.next_name()));
                self.plan = wider;
                mark
            }
            None => self.run(plan, true, when)?,
        };
        Ok(if exists.negated { Expr::Not(Box::new(found)) } else { found })
    }

    /// The plan with copies of the columns that a subquery reads, and the subquery over these copies. They are NULL unless `when`
    /// holds, so a join, which looks at all rows, computes nothing from the rows that the condition keeps from the subquery.
    fn masked(&self, subquery: &LogicalPlan, when: &Expr) -> Result<(LogicalPlan, LogicalPlan)> {
        let (schema, read) = (self.plan.schema(), free(subquery));
        let name = |at: usize| format!("{}_{}", self.prefix, schema.fields().len() + at);
        let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
        for (at, column) in read.iter().enumerate() {
            let metadata = schema.qualified_field_from_column(column)?.1.metadata();
            let metadata = (!metadata.is_empty()).then(|| FieldMetadata::from(metadata));
            columns
                .push(only_where(when, Expr::Column(column.clone())).alias_with_metadata(name(at), metadata));
        }
        let subquery = bound(subquery.clone(), &mut |reference| {
            let Expr::OuterReferenceColumn(field, column) = reference else { return None };
            let copy = Column::new_unqualified(name(read.iter().position(|it| it == column)?));
            Some(Expr::OuterReferenceColumn(Arc::new(field.as_ref().clone().with_nullable(true)), copy))
        })?;
        Ok((LogicalPlan::Projection(Projection::try_new(columns, Arc::new(self.plan.clone()))?), subquery))
    }

    /// Runs the subquery for each row.
    fn run(&mut self, subquery: &LogicalPlan, exists: bool, when: Option<&Expr>) -> Result<Expr> {
        let name = self.next_name();
        let outer = std::mem::take(&mut self.plan);
        self.plan = LateralApply::of_value(outer, subquery, exists, when, &name)?;
        Ok(Expr::Column(Column::new_unqualified(name)))
    }
}

/// Whether rows are locked as they are read. A join would lose their order, and might lock all of them first.
fn is_locked_in_order(rows: &LogicalPlan) -> bool {
    match rows {
        LogicalPlan::Extension(it) if is_lock_rows(rows) => it.node.name() == LOCK_ROWS_IN_ORDER,
        LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_) => false,
        _ => matches!(rows.inputs()[..], [input] if is_locked_in_order(input)),
    }
}

/// A value that is NULL, and is not computed, unless a condition holds.
fn only_where(when: &Expr, value: Expr) -> Expr {
    Expr::Case(Case::new(None, vec![(Box::new(when.clone()), Box::new(value))], None))
}

/// Whether a subquery has an expression over the outer row that can fail on ordinary values.
fn may_fail_on_outer(subquery: &LogicalPlan) -> Result<bool> {
    let nothing = DFSchema::empty();
    let fails = |part: &Expr| {
        let computes = matches!(part, Expr::Cast(_) | Expr::ScalarFunction(_) | Expr::BinaryExpr(_));
        computes
            && part.contains_outer()
            && !part.any_column_refs()
            && failure(part, &nothing) >= Failure::Common
    };
    let mut found = false;
    subquery.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.exists(|part| Ok(fails(part)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

/// The outer columns that each subquery of an expression reads.
pub(super) fn reads(expr: &Expr) -> Vec<Vec<Column>> {
    let mut found = Vec::new();
    // The closure never fails.
    let _ = expr.apply(|part| {
        found.extend(subquery_of(part).map(|subquery| free(&subquery.subquery)));
        Ok(TreeNodeRecursion::Continue)
    });
    found
}
