//! Turns each correlated subquery inside an expression into a column of the plan below. A subquery under a CASE runs only for the
//! rows of its branch.

use super::grouped::only_value;
use super::scope::{bound, free};
use super::{LateralApply, semi};
use crate::expressions::subqueries::{has_subquery, subquery_of};
use crate::short_circuit::{Failure, failure};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Case, Exists};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Projection, Subquery, lit};
use std::sync::Arc;

/// Whether a subquery is correlated, and with this row alone: what reads a row further out waits until that one is dealt with.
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
    /// What the names of the columns begin with.
    prefix: &'static str,
}

impl Wider {
    pub(super) fn new(plan: LogicalPlan, prefix: &'static str) -> Wider {
        Wider { plan, prefix }
    }

    /// A name for a new column: no other column of the row has its number.
    fn next_name(&self) -> String {
        format!("{}_{}", self.prefix, self.plan.schema().fields().len())
    }

    /// The expression with subqueries replaced by columns. `when` holds wherever the expression is evaluated at all.
    pub(super) fn with_values(&mut self, expr: Expr, when: Option<&Expr>) -> Result<Expr> {
        if !has_correlated(&expr, &self.plan) {
            return Ok(expr);
        }
        match expr {
            Expr::Alias(mut alias) => {
                *alias.expr = self.with_values(*alias.expr, when)?;
                Ok(Expr::Alias(alias))
            }
            // A function of one argument always evaluates it; others may not.
            Expr::ScalarFunction(mut function) if function.args.len() == 1 => {
                let argument = function.args.remove(0);
                function.args.push(self.with_values(argument, when)?);
                Ok(Expr::ScalarFunction(function))
            }
            Expr::Case(case) if case.expr.is_none() => self.in_branches(case, when),
            Expr::Not(operand) => Ok(Expr::Not(Box::new(self.with_values(*operand, when)?))),
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                self.in_turn(both, when)
            }
            other => {
                let replaced = other.transform_down(|part| {
                    let value = match &part {
                        Expr::ScalarSubquery(subquery) if reads_only(&subquery.subquery, &self.plan) => {
                            self.value(subquery, when)?
                        }
                        Expr::Exists(exists) if reads_only(&exists.subquery.subquery, &self.plan) => {
                            self.existence(exists, when)?
                        }
                        _ => return Ok(Transformed::no(part)),
                    };
                    Ok(Transformed::new(value, true, TreeNodeRecursion::Jump))
                })?;
                Ok(replaced.data)
            }
        }
    }

    /// `CASE WHEN a THEN x WHEN b THEN y END`: `y` matters where `a` does not hold and `b` does, and where `when` holds.
    fn in_branches(&mut self, mut case: Case, when: Option<&Expr>) -> Result<Expr> {
        let mut before: Vec<(Box<Expr>, Box<Expr>)> = Vec::new();
        let mut repeatable = true;
        let (truth, falsehood) = (Box::new(lit(true)), Box::new(lit(false)));
        let chosen = |branches: Vec<(Box<Expr>, Box<Expr>)>, otherwise: &Expr| {
            let chosen = Expr::Case(Case::new(None, branches, Some(Box::new(otherwise.clone()))));
            match when {
                Some(when) => {
                    let inner = vec![(Box::new(when.clone()), Box::new(chosen))];
                    Expr::Case(Case::new(None, inner, Some(Box::new(lit(false)))))
                }
                None => chosen,
            }
        };
        for (condition, value) in &mut case.when_then_expr {
            **condition = self.with_values(condition.as_ref().clone(), when)?;
            // A subquery would be run again.
            repeatable &= !condition.is_volatile() && !has_subquery(condition);
            let branches = before.iter().cloned().chain([(condition.clone(), truth.clone())]).collect();
            let own = chosen(branches, &falsehood);
            **value = self.with_values(value.as_ref().clone(), if repeatable { Some(&own) } else { when })?;
            before.push((condition.clone(), falsehood.clone()));
        }
        if let Some(otherwise) = case.else_expr.take() {
            let own = chosen(before, &truth);
            let otherwise = self.with_values(*otherwise, if repeatable { Some(&own) } else { when })?;
            case.else_expr = Some(Box::new(otherwise));
        }
        Ok(Expr::Case(case))
    }

    /// `a AND b`, `a OR b`: a subquery in `b` that can fail runs only for the rows that `a` leaves undecided.
    fn in_turn(&mut self, mut both: BinaryExpr, when: Option<&Expr>) -> Result<Expr> {
        *both.left = self.with_values(*both.left, when)?;
        let can_fail =
            |part: &Expr| subquery_of(part).map_or(Ok(false), |it| may_fail_on_outer(&it.subquery));
        let is_guard =
            !both.left.is_volatile() && !has_subquery(&both.left) && both.right.exists(can_fail)?;
        let undecided = is_guard.then(|| {
            let left = both.left.as_ref().clone();
            let own = if both.op == Operator::And { left.is_not_false() } else { left.is_not_true() };
            match when {
                Some(when) => {
                    let branch = (Box::new(when.clone()), Box::new(own));
                    Expr::Case(Case::new(None, vec![branch], Some(Box::new(lit(false)))))
                }
                None => own,
            }
        });
        *both.right = self.with_values(*both.right, undecided.as_ref().or(when))?;
        Ok(Expr::BinaryExpr(both))
    }

    fn value(&mut self, subquery: &Subquery, when: Option<&Expr>) -> Result<Expr> {
        let plan = &subquery.subquery;
        let prefix = format!("__row{}", self.plan.schema().fields().len());
        // A join looks at all rows, including those that a CASE keeps from the subquery.
        let may_join = when.is_none() || !may_fail_on_outer(plan)?;
        if may_join
            && let Some((joined, mut values)) = only_value(&self.plan, plan, &prefix)?
            && !values.is_empty()
        {
            let name = self.next_name();
            let metadata = plan.schema().field(0).metadata();
            let metadata = (!metadata.is_empty()).then(|| FieldMetadata::from(metadata));
            let mut columns: Vec<Expr> = self.plan.schema().columns().into_iter().map(Expr::Column).collect();
            columns.push(values.swap_remove(0).alias_with_metadata(&name, metadata));
            self.plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(joined))?);
            return Ok(Expr::Column(Column::new_unqualified(name)));
        }
        self.run(plan, false, when)
    }

    fn existence(&mut self, exists: &Exists, when: Option<&Expr>) -> Result<Expr> {
        let plan = &exists.subquery.subquery;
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
            let branch = (Box::new(when.clone()), Box::new(Expr::Column(column.clone())));
            columns.push(
                Expr::Case(Case::new(None, vec![branch], None)).alias_with_metadata(name(at), metadata),
            );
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

/// Whether a subquery works something out of the outer row that fails on ordinary values.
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

/// The subqueries of an expression that it has the values of, each with the columns that it reads of rows outside.
pub(super) fn reads(expr: &Expr) -> Vec<Vec<Column>> {
    let mut found = Vec::new();
    // The closure never fails.
    let _ = expr.apply(|part| {
        found.extend(subquery_of(part).map(|subquery| free(&subquery.subquery)));
        Ok(TreeNodeRecursion::Continue)
    });
    found
}
