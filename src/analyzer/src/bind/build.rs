//! Constructors and searches for DataFusion's expressions and plan nodes. Columns are resolved already, so nothing here
//! normalises names as DataFusion's plan builder does.

use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType, NullEquality, ScalarValue, TableReference};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    BinaryExpr, EmptyRelation, Expr, Filter, Join, JoinConstraint, LogicalPlan, Operator, Projection,
    Subquery, SubqueryAlias, Union,
};
use quiver_base::Result;
use quiver_functions::{Function, Properties};
use quiver_types::from_datafusion;
use std::collections::HashMap;
use std::sync::Arc;

pub(super) fn boxed(expr: Expr) -> Box<Expr> {
    Box::new(expr)
}

/// A call of a function whose arguments have the types that it takes.
pub(super) fn call(function: Function, args: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(function.udf(), args))
}

/// Whether an expression calls user-defined functions that are declared STABLE, and nothing else that is volatile.
pub(super) fn calls_only_stable(expr: &Expr) -> bool {
    let is_stable = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if Properties::is_declared_stable(&call.func));
    contains(expr, is_stable) && !quiver_exec::varies_in_statement(expr)
}

/// One of DataFusion's own operators.
pub(super) fn native(left: Expr, op: Operator, right: Expr) -> Expr {
    Expr::BinaryExpr(BinaryExpr::new(boxed(left), op, boxed(right)))
}

/// A string literal that has no type yet.
pub(super) fn untyped(text: impl Into<String>) -> Expr {
    Expr::Literal(ScalarValue::Utf8(Some(text.into())), None)
}

/// A NULL that has no type yet.
pub(super) fn null() -> Expr {
    Expr::Literal(ScalarValue::Null, None)
}

/// Whether any part of an expression, outside of its subqueries, passes a test.
pub(super) fn contains(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(test(part))).unwrap_or(true)
}

/// Returns the subquery of an expression that is a subquery node.
pub fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        _ => None,
    }
}

/// Whether an expression needs rows of other tables: it cannot be evaluated on its own.
pub fn has_subquery(expr: &Expr) -> bool {
    contains(expr, |part| subquery_of(part).is_some())
}

/// Whether two expressions are equal, apart from the names that make repeated volatile subqueries run separately.
pub(super) fn is_written_alike(one: &Expr, other: &Expr) -> bool {
    let unnamed = |expr: &Expr| {
        let mut expr = expr.clone();
        let replaced = replace(&mut expr, |part| {
            let Expr::ScalarSubquery(query) = part else { return None };
            let LogicalPlan::SubqueryAlias(named) = query.subquery.as_ref() else { return None };
            Some(Expr::ScalarSubquery(subquery(named.input.as_ref().clone())))
        });
        replaced.ok().map(|()| expr)
    };
    one == other
        || has_subquery(one)
            && has_subquery(other)
            && unnamed(one).is_some_and(|it| Some(it) == unnamed(other))
}

/// Adds to `found` the outermost parts of an expression that pass a test: each once, unless it is volatile.
pub(super) fn collect(expr: &Expr, test: impl Fn(&Expr) -> bool, found: &mut Vec<Expr>) {
    // The closure never fails.
    let _ = expr.apply(|part| {
        if !test(part) {
            return Ok(TreeNodeRecursion::Continue);
        }
        if !found.contains(part) || part.is_volatile() {
            found.push(part.clone());
        }
        Ok(TreeNodeRecursion::Jump)
    });
}

/// Finds the position of a part among those that [`collect`] has found. Volatile calls that look alike get one each, in order.
pub(super) fn position_among(found: &[Expr]) -> impl FnMut(&Expr) -> Option<usize> + '_ {
    let mut is_used = vec![false; found.len()];
    move |part| {
        let mut equal = (0..found.len()).filter(|at| found[*at] == *part).peekable();
        let first = *equal.peek()?;
        let at = equal.find(|at| !is_used[*at]).unwrap_or(first);
        is_used[at] = true;
        Some(at)
    }
}

/// Replaces the outermost parts of an expression for which `replacement` returns a new expression.
pub(super) fn replace(expr: &mut Expr, mut replacement: impl FnMut(&Expr) -> Option<Expr>) -> Result<()> {
    let replaced = std::mem::take(expr).transform_down(|part| {
        Ok(match replacement(&part) {
            Some(other) => Transformed::new(other, true, TreeNodeRecursion::Jump),
            None => Transformed::no(part),
        })
    });
    *expr = replaced.map_err(from_datafusion)?.data;
    Ok(())
}

/// A plan's column by its position.
pub(super) fn column(plan: &LogicalPlan, at: usize) -> Expr {
    Expr::from(plan.schema().qualified_field(at))
}

/// All columns of a plan.
pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().iter().map(Expr::from).collect()
}

/// Gives an expression the name of the plan's column that it replaces.
pub(super) fn in_place_of(expr: Expr, plan: &LogicalPlan, at: usize) -> Expr {
    let (qualifier, field) = plan.schema().qualified_field(at);
    expr.alias_qualified(qualifier.cloned(), field.name())
}

/// One row without columns.
pub(super) fn one_row() -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) })
}

pub(super) fn project(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Projection::try_new(exprs, Arc::new(input)).map(LogicalPlan::Projection).map_err(from_datafusion)
}

/// Adds an expression to a plan as a column of this name, and replaces the expression by that column.
pub(super) fn computed_once(input: LogicalPlan, expr: &mut Expr, name: &str) -> Result<LogicalPlan> {
    let outputs = [columns(&input), vec![std::mem::take(expr).alias(name)]].concat();
    let plan = project(input, outputs)?;
    *expr = column(&plan, plan.schema().fields().len() - 1);
    Ok(plan)
}

pub(super) fn filter(input: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter).map_err(from_datafusion)
}

/// A plan whose columns are qualified by a name.
pub(super) fn alias(input: LogicalPlan, name: TableReference) -> Result<LogicalPlan> {
    SubqueryAlias::try_new(Arc::new(input), name).map(LogicalPlan::SubqueryAlias).map_err(from_datafusion)
}

pub(super) fn join(
    left: LogicalPlan,
    kind: JoinType,
    right: LogicalPlan,
    on: Option<Expr>,
) -> Result<LogicalPlan> {
    let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    let join = Join::try_new(left, right, Vec::new(), on, kind, JoinConstraint::On, nulls, false);
    join.map(LogicalPlan::Join).map_err(from_datafusion)
}

/// UNION ALL of plans whose columns have the same types.
pub(super) fn union(arms: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    let arms = arms.into_iter().map(Arc::new).collect();
    Union::try_new_with_loose_types(arms).map(LogicalPlan::Union).map_err(from_datafusion)
}

/// A plan as a subquery, with the outer columns that it reads.
pub(super) fn subquery(plan: LogicalPlan) -> Subquery {
    Subquery {
        outer_ref_columns: plan.all_out_ref_exprs(),
        subquery: Arc::new(plan),
        spans: Default::default(),
    }
}

/// Gives out each name once: `t`, then `t_1`, `t_2`.
#[derive(Clone, Debug, Default)]
pub(super) struct UniqueNames {
    /// The names that are taken, each with the last numeric suffix that was tried.
    taken: HashMap<String, usize>,
}

impl UniqueNames {
    /// Creates a set in which the plan's column names are already taken.
    pub(super) fn beside(plan: &LogicalPlan) -> UniqueNames {
        UniqueNames { taken: plan.schema().fields().iter().map(|field| (field.name().clone(), 0)).collect() }
    }

    /// The name itself if it is free, or else the name with a number.
    pub(super) fn claim(&mut self, name: &str) -> String {
        self.claim_unless(name, |_| false)
    }

    /// As [`claim`](UniqueNames::claim), passing over the names that `is_reserved` accepts.
    pub(super) fn claim_unless(&mut self, name: &str, is_reserved: impl Fn(&str) -> bool) -> String {
        let (mut free, mut number) = (name.to_owned(), self.taken.get(name).copied().unwrap_or(0));
        while self.taken.contains_key(&free) || is_reserved(&free) {
            number += 1;
            free = format!("{name}_{number}");
        }
        if let Some(last) = self.taken.get_mut(name) {
            *last = number;
        }
        self.taken.insert(free.clone(), 0);
        free
    }

    /// An expression of a plan node, with an alias if DataFusion's name for it is taken.
    pub(super) fn distinguish(&mut self, expr: Expr) -> Expr {
        let own = expr.schema_name().to_string();
        let name = self.claim(&own);
        if name == own { expr } else { expr.alias(name) }
    }
}

/// Returns the schema with unique column names, which DataFusion requires.
pub fn with_unique_names(schema: &Schema) -> SchemaRef {
    let mut names = UniqueNames::default();
    let fields =
        schema.fields().iter().map(|field| field.as_ref().clone().with_name(names.claim(field.name())));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}
