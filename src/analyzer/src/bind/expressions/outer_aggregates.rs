//! An aggregate belongs to the innermost query level whose columns it reads. If that is an outer level, the aggregate is computed
//! over the groups of that level, and the subquery reads the result as an outer column.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::{replace, subquery_of};
use crate::bind::clause::Clause;
use crate::bind::names::columns::seen_from_within;
use crate::bind::names::scope::{Relation, Source};
use datafusion::common::Column;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable};
use quiver_base::{Error, Result, SqlState};
use quiver_types::from_datafusion;

/// The columns of any level that an expression reads, itself or in its subqueries.
fn columns_read(expr: &Expr) -> Vec<Column> {
    let mut found = Vec::new();
    // The closure never fails.
    let _ = expr.apply(|part| {
        match part {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => found.push(column.clone()),
            _ => found.extend(
                subquery_of(part).into_iter().flat_map(|it| quiver_exec::outer_columns(&it.subquery)),
            ),
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

impl Analyzer<'_> {
    /// The distance of the innermost level whose columns these expressions read, or 0 if they read none.
    pub(super) fn innermost_level<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> usize {
        let level = |column| self.levels().position(|scope| scope.owner(&column).is_some());
        exprs.into_iter().flat_map(columns_read).filter_map(level).min().unwrap_or(0)
    }

    /// Whether an expression reads an aggregate that a subquery has passed to the level at a distance.
    pub(in crate::bind) fn reads_passed_aggregate(&self, expr: &Expr, distance: usize) -> bool {
        self.level(distance).passed_aggregates.iter().any(|(column, _)| columns_read(expr).contains(column))
    }

    /// Gives an aggregate to the level at a distance, and returns its value as this level sees it.
    pub(super) fn aggregate_of_level(&mut self, mut aggregate: Expr, distance: usize) -> Result<Expr> {
        if self.reads_passed_aggregate(&aggregate, distance) {
            Clause::AggregateArgument.allow_aggregate()?;
        }
        if distance == 0 {
            self.scope.clause.allow_aggregate()?;
            self.scope.has.aggregates = true;
            return Ok(aggregate);
        }
        let refused = |message: &str| Err(Error::new(SqlState::GROUPING_ERROR, message));
        if self.innermost_level([&aggregate]) < distance {
            return refused(
                "outer-level aggregate cannot contain a lower-level variable in its direct arguments",
            );
        }
        let (qualifier, at) = (self.qualifier("groups"), self.outer.len() - distance);
        let level = &mut self.outer[at];
        if level.clause == Clause::FromFunction {
            return refused("aggregate functions are not allowed in FROM clause of their own query level");
        }
        level.clause.allow_aggregate()?;
        level.has.aggregates = true;
        replace(&mut aggregate, |part| match part {
            Expr::OuterReferenceColumn(_, column) => {
                level.owner(column).map(|_| Expr::Column(column.clone()))
            }
            _ => None,
        })?;
        let (_, field) = aggregate.to_field(&*level).map_err(from_datafusion)?;
        let field = field.as_ref().clone().with_name(format!("aggregate of {qualifier}"));
        let relation = Relation::new(None, Some(qualifier), vec![field].into(), Source::Query);
        let column = relation.column(0);
        level.relations.push(relation);
        level.passed_aggregates.push((column.clone(), aggregate));
        seen_from_within(Expr::Column(column), &*level)
    }
}
