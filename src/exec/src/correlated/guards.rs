//! Replaces the subqueries of an expression with columns, and tells each of them for which rows it is evaluated at all: those that
//! reach its branch of CASE, COALESCE, AND or OR, and pass the FILTER of its aggregate.

use crate::expressions::subqueries::subquery_of;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, Operator, lit};
use quiver_functions::window_filter;

/// The rows of a plan for which a part of an expression is evaluated.
pub(crate) struct Reach {
    /// A condition that holds for all these rows, unless any row may be one.
    pub(crate) when: Option<Expr>,
    /// Whether it holds for no other rows. If it does, it may fail on one of those.
    pub(super) is_exact: bool,
}

impl Reach {
    pub(crate) const ALL_ROWS: Reach = Reach { when: None, is_exact: true };
    pub(super) const UNKNOWN_ROWS: Reach = Reach { when: None, is_exact: false };
}

/// A plan that gains a column for each subquery.
pub(crate) trait SubqueryColumns {
    /// Whether an expression has a subquery that is to be replaced.
    fn is_replaced_in(&self, expr: &Expr) -> bool;

    /// The columns that a guard can read.
    fn columns(&self) -> &DFSchema;

    /// The column for a scalar subquery or for EXISTS. Its value matters only for the rows that reach it.
    fn column_for(&mut self, subquery: Expr, reach: &Reach) -> Result<Expr>;

    /// The expression with columns in the place of its subqueries.
    fn with_values(&mut self, mut expr: Expr, reach: &Reach) -> Result<Expr> {
        if !self.is_replaced_in(&expr) {
            return Ok(expr);
        }
        let (is_coalesce, mut guard) =
            (is_coalesce(&expr), Guard { whole: reach, earlier: Vec::new(), is_exact: true });
        match &mut expr {
            Expr::ScalarSubquery(_) | Expr::Exists(_) => return self.column_for(expr, reach),
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                let left = guard.replace(self, &mut both.left, None)?;
                guard.ends_with(self, if both.op == Operator::And { left.is_false() } else { left });
                guard.replace(self, &mut both.right, None)?;
            }
            Expr::ScalarFunction(call) if is_coalesce => {
                for argument in &mut call.args {
                    let value = guard.replace(self, argument, None)?;
                    guard.ends_with(self, value.is_not_null());
                }
            }
            Expr::Case(case) => {
                let operand = case.expr.as_mut().map(|it| guard.replace(self, it, None)).transpose()?;
                for (condition, value) in &mut case.when_then_expr {
                    let mut holds = guard.replace(self, condition, None)?;
                    if let Some(operand) = &operand {
                        holds = operand.clone().eq(holds);
                    }
                    guard.replace(self, value, Some(&holds))?;
                    guard.ends_with(self, holds);
                }
                if let Some(otherwise) = &mut case.else_expr {
                    guard.replace(self, otherwise, None)?;
                }
            }
            Expr::AggregateFunction(call) => {
                let filter =
                    call.params.filter.as_mut().map(|it| guard.replace(self, it, None)).transpose()?;
                let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
                for argument in call.params.args.iter_mut().chain(keys) {
                    guard.replace(self, argument, filter.as_ref())?;
                }
            }
            other => {
                // A window has all rows in its order and partitions, whether they pass its filter or not.
                if let Expr::WindowFunction(call) = other
                    && let Some((filter, args)) = window_filter(call)
                {
                    let filter = guard.replace(self, filter, None)?;
                    for argument in args {
                        guard.replace(self, argument, Some(&filter))?;
                    }
                }
                return expr.map_children(|part| self.with_values(part, reach).map(Transformed::yes)).data();
            }
        }
        Ok(expr)
    }
}

pub(super) fn is_coalesce(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name().starts_with("coalesce"))
}

/// The rows that reach the next part of a conditional expression.
struct Guard<'a> {
    /// The rows that reach the whole expression.
    whole: &'a Reach,
    /// The conditions on which the expression has its value from an earlier part.
    earlier: Vec<Expr>,
    /// Whether none of these had to be left out.
    is_exact: bool,
}

impl Guard<'_> {
    /// Replaces the subqueries of the next part, which also needs the condition `own`. Returns a copy of the result.
    fn replace<T: SubqueryColumns + ?Sized>(
        &self,
        plan: &mut T,
        part: &mut Expr,
        own: Option<&Expr>,
    ) -> Result<Expr> {
        if plan.is_replaced_in(part) {
            let usable = own.filter(|it| can_repeat(it, plan.columns()));
            let is_exact = self.whole.is_exact && self.is_exact && usable.is_some() == own.is_some();
            *part =
                plan.with_values(std::mem::take(part), &Reach { when: self.condition(usable), is_exact })?;
        }
        Ok(part.clone())
    }

    /// Notes that the later parts are not evaluated where a condition holds.
    fn ends_with<T: SubqueryColumns + ?Sized>(&mut self, plan: &T, condition: Expr) {
        match can_repeat(&condition, plan.columns()) {
            true => self.earlier.push(condition),
            false => self.is_exact = false,
        }
    }

    /// A condition that evaluates those of the expression in their order, and is never NULL.
    fn condition(&self, own: Option<&Expr>) -> Option<Expr> {
        let branch = |condition: &Expr, value: Expr| (Box::new(condition.clone()), Box::new(value));
        let earlier = self.earlier.iter().map(|condition| branch(condition, lit(false)));
        let branches: Vec<_> = earlier.chain(own.map(|own| branch(own, lit(true)))).collect();
        if branches.is_empty() {
            return self.whole.when.clone();
        }
        let inner = Expr::Case(Case::new(None, branches, Some(Box::new(lit(own.is_none())))));
        Some(match &self.whole.when {
            Some(when) => Expr::Case(Case::new(None, vec![branch(when, inner)], Some(Box::new(lit(false))))),
            None => inner,
        })
    }
}

/// Whether a guard over some columns can evaluate a condition a second time. That of a join may read the other side.
fn can_repeat(condition: &Expr, columns: &DFSchema) -> bool {
    let prevents = |part: &Expr| {
        Ok(match part {
            Expr::Column(column) => !columns.has_column(column),
            _ => part.is_volatile_node() && !is_coalesce(part) || subquery_of(part).is_some(),
        })
    };
    !condition.exists(prevents).unwrap_or(true)
}
