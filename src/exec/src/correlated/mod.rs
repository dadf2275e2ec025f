//! Lateral joins and correlated subqueries.
//!
//! Simple ones become joins: EXISTS becomes a semi-join (`semi.rs`), and an aggregate or a value found by a key becomes a join
//! with groups (`grouped.rs`). DataFusion's own rules for this are not used, because they pull filters out of outer joins,
//! aggregates and limits, and find columns by names that are not unique.
//!
//! All others run for each outer row, as a top-k subquery does. The inner query becomes a template with a placeholder for each
//! outer column, and is optimised once. One that reads no table runs for a batch of outer rows (`batched.rs`).

mod batched;
mod carried;
mod flat;
mod grouped;
mod guards;
mod join;
mod on_demand;
mod row_numbers;
mod rule;
mod scope;
mod semi;
mod siblings;
mod values;

pub(crate) use batched::{BatchedQuery, OuterRows};
pub(crate) use guards::{Reach, SubqueryColumns};
pub(crate) use join::{first_for_each, for_one_row, referring, with_outer_row};
pub(crate) use on_demand::SubqueriesOnDemand;
pub(crate) use rule::{CorrelatedToJoins, FiltersBeforeSubqueries};
pub(crate) use scope::with_own_schema;

/// The outer columns that a subquery reads, including those that its own subqueries read.
pub fn outer_columns(subquery: &LogicalPlan) -> Vec<Column> {
    scope::free(subquery)
}

/// Whether a subquery, or one of its own subqueries, reads an outer column.
pub fn is_correlated(subquery: &LogicalPlan) -> bool {
    !scope::free(subquery).is_empty()
}

use crate::expressions::params::Param;
use crate::plan_nodes::{SHARED_QUERY, is_lock_rows};
use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{
    Expr, Extension, Limit, LogicalPlan, Projection, Sort, SortExpr, UserDefinedLogicalNodeCore, lit,
};
use quiver_base::{Error, SqlState};
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering as AtomicOrdering};

/// Runs `inner` for each row of `outer`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LateralApply {
    pub(crate) outer: LogicalPlan,
    /// The inner query, with placeholder `names[i]` for the outer row's value of `bindings[i]`. It is not an input of the node,
    /// because rules that walk the inputs would mistake its columns for outer columns.
    pub(crate) inner: Arc<LogicalPlan>,
    /// The names of the placeholders, one for each binding.
    pub(crate) names: Vec<String>,
    pub(crate) bindings: Vec<Expr>,
    pub(crate) gives: Gives,
    /// A condition over `outer`. An outer row that fails it has no inner rows, and the inner query does not run for it.
    pub(crate) when: Option<Expr>,
    /// The form of the inner query that handles many outer rows at a time, if it has one. It is set during optimisation.
    pub(crate) batched: Option<BatchedQuery>,
    is_optimized: bool,
    pub(crate) schema: DFSchemaRef,
}

/// The result that is appended to each outer row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Gives {
    /// Each inner row; without one the outer row is left out.
    Rows,
    /// Each inner row, or NULLs.
    RowsOrNulls,
    /// The value of the only inner row, or NULL. A second row is an error.
    Value,
    /// Whether there is an inner row.
    Existence,
}

impl LateralApply {
    /// Builds a lateral join. `inner` reads `outer` through outer references, and `schema` has the columns of both.
    fn of_rows(
        outer: LogicalPlan,
        inner: LogicalPlan,
        or_nulls: bool,
        schema: DFSchemaRef,
    ) -> Result<LogicalPlan> {
        let gives = if or_nulls { Gives::RowsOrNulls } else { Gives::Rows };
        Self::node(
            outer,
            inner,
            gives,
            None,
            crate::workarounds::functional_dependencies::without_dependencies(&schema)?,
        )
    }

    /// Adds a column to `outer`: the value of a subquery, or whether it has rows.
    pub(crate) fn of_value(
        outer: LogicalPlan,
        subquery: &LogicalPlan,
        exists: bool,
        when: Option<&Expr>,
        name: &str,
    ) -> Result<LogicalPlan> {
        let (gives, field, inner) = if exists {
            let first =
                Limit { skip: None, fetch: Some(Box::new(lit(1_i64))), input: Arc::new(subquery.clone()) };
            (Gives::Existence, Field::new(name, DataType::Boolean, true), LogicalPlan::Limit(first))
        } else {
            let value = subquery.schema().field(0).as_ref().clone();
            (Gives::Value, value.with_name(name).with_nullable(true), subquery.clone())
        };
        let value = DFSchema::from_unqualified_fields(vec![field].into(), Default::default())?;
        let schema = Arc::new(outer.schema().join(&value)?);
        Self::node(outer, inner, gives, when.cloned(), schema)
    }

    fn node(
        outer: LogicalPlan,
        inner: LogicalPlan,
        gives: Gives,
        when: Option<Expr>,
        schema: DFSchemaRef,
    ) -> Result<LogicalPlan> {
        let (inner, names, bindings) = template(inner, outer.schema())?;
        let (inner, batched, is_optimized) = (Arc::new(inner), None, false);
        let node = LateralApply { outer, inner, names, bindings, gives, when, batched, is_optimized, schema };
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(node) }))
    }

    /// This lateral join over only the first `k` outer rows in `order`, if the order is by outer columns alone.
    pub(crate) fn over_first(&self, order: Vec<SortExpr>, k: usize) -> Option<LogicalPlan> {
        let is_theirs = |key: &SortExpr| {
            !key.expr.is_volatile()
                && key.expr.column_refs().iter().all(|column| self.outer.schema().has_column(column))
        };
        let is_done = matches!(&self.outer, LogicalPlan::Sort(Sort { fetch: Some(rows), .. }) if *rows <= k);
        if is_done || !order.iter().all(is_theirs) {
            return None;
        }
        let outer =
            LogicalPlan::Sort(Sort { expr: order, input: Arc::new(self.outer.clone()), fetch: Some(k) });
        let node = Arc::new(LateralApply { outer, ..self.clone() });
        Some(LogicalPlan::Extension(Extension { node }))
    }

    /// Whether a plan adds the value of a subquery to each row of its input.
    pub(crate) fn adds_value(plan: &LogicalPlan) -> bool {
        let LogicalPlan::Extension(Extension { node }) = plan else { return false };
        node.as_any()
            .downcast_ref()
            .is_some_and(|it: &LateralApply| matches!(it.gives, Gives::Value | Gives::Existence))
    }

    /// The inner query.
    fn inner(&self) -> &LogicalPlan {
        &self.inner
    }

    /// A copy of the node with its inner queries optimised.
    pub(crate) fn optimized(
        &self,
        optimize: impl Fn(&LogicalPlan) -> Result<LogicalPlan>,
    ) -> Result<LateralApply> {
        if self.is_optimized {
            return Ok(self.clone());
        }
        let batched = match BatchedQuery::of(self)? {
            Some(batched) => Some(BatchedQuery { plan: optimize(&batched.plan)? }),
            None => None,
        };
        let inner = Arc::new(optimize(&self.inner)?);
        Ok(LateralApply { inner, batched, is_optimized: true, ..self.clone() })
    }
}

/// Whether a query may give other rows when it runs again in the same statement.
pub fn is_volatile(plan: &LogicalPlan) -> bool {
    has_call(plan, true, Expr::is_volatile)
}

/// As the opposite of [`is_volatile`], but trusts the user-defined functions that are declared STABLE.
pub fn is_repeatable(plan: &LogicalPlan) -> bool {
    !has_call(plan, true, crate::expressions::effects::varies_in_statement)
}

/// Whether a query calls a volatile function when it runs again in the same statement.
pub(crate) fn calls_volatile(plan: &LogicalPlan) -> bool {
    has_call(plan, false, Expr::is_volatile)
}

/// Whether a query locks rows or changes something when it runs again in the same statement.
pub(crate) fn has_effects(plan: &LogicalPlan) -> bool {
    has_call(plan, true, crate::expressions::effects::may_change)
}

/// Whether a query with slots, or one of its subqueries, reads one of these parameters.
pub(crate) fn reads_parameters(plan: &LogicalPlan, names: &[String]) -> bool {
    let is_named =
        |part: &Expr| Ok(Param::of_call(part).is_some_and(|it| names.iter().any(|name| name == it.id())));
    let visited = plan.apply_with_subqueries(|node| {
        let mut found = applied(node).is_some_and(|apply| reads_parameters(&apply.inner, names));
        node.apply_expressions(|expr| {
            found |= expr.exists(is_named)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    !matches!(visited, Ok(TreeNodeRecursion::Continue))
}

fn has_call(plan: &LogicalPlan, counts_locks: bool, test: fn(&Expr) -> bool) -> bool {
    let visited = plan.apply_with_subqueries(|node| {
        let mut found = applied(node).is_some_and(|apply| has_call(&apply.inner, counts_locks, test));
        match node {
            LogicalPlan::Extension(it) if it.node.name() == SHARED_QUERY => {
                return Ok(TreeNodeRecursion::Jump);
            }
            LogicalPlan::Extension(_) => found |= counts_locks && is_lock_rows(node),
            _ => {}
        }
        node.apply_expressions(|expr| {
            found |= test(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(visited, Ok(TreeNodeRecursion::Stop) | Err(_))
}

pub(crate) fn applied(node: &LogicalPlan) -> Option<&LateralApply> {
    match node {
        LogicalPlan::Extension(Extension { node }) => node.as_any().downcast_ref(),
        _ => None,
    }
}

/// Applies `change` to the inner queries of a lateral node, and returns other nodes unchanged. `change` also receives the
/// names of the placeholders that stand for outer values.
pub(crate) fn with_queries_of_rows(
    node: LogicalPlan,
    change: &mut dyn FnMut(LogicalPlan, &[String]) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let Some(apply) = applied(&node) else { return Ok(node) };
    let inner = Arc::new(change(apply.inner().clone(), &apply.names)?);
    let batched = match &apply.batched {
        Some(batched) => Some(BatchedQuery { plan: change(batched.plan.clone(), &apply.names)? }),
        None => None,
    };
    let node = Arc::new(LateralApply { inner, batched, ..apply.clone() });
    Ok(LogicalPlan::Extension(Extension { node }))
}

impl PartialOrd for LateralApply {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for LateralApply {
    fn name(&self) -> &str {
        "LateralApply"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.outer]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.bindings.iter().chain(&self.when).cloned().collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bindings: Vec<String> = self.bindings.iter().map(ToString::to_string).collect();
        write!(f, "LateralApply: {:?}, bindings=[{}]", self.gives, bindings.join(", "))
    }

    fn with_exprs_and_inputs(&self, mut exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let one_input = || quiver_types::to_datafusion(Error::internal("LateralApply has one input"));
        let [outer] = inputs.try_into().map_err(|_| one_input())?;
        let when = exprs.split_off(self.bindings.len()).pop();
        let inner = self.schema.iter().skip(self.outer.schema().fields().len());
        let fields = outer.schema().iter().chain(inner).map(|(of, field)| (of.cloned(), field.clone()));
        let schema = DFSchema::new_with_metadata(fields.collect(), self.schema.metadata().clone())?;
        Ok(LateralApply { outer, bindings: exprs, when, schema: Arc::new(schema), ..self.clone() })
    }

    /// The outer columns that the operators above need. DataFusion adds those that the bindings read.
    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        let outer = self.outer.schema().fields().len();
        Some(vec![output_columns.iter().copied().filter(|at| *at < outer).collect()])
    }
}

/// Replaces a subquery's outer references with placeholders. Also returns their names and the columns that they stand for.
fn template(subquery: LogicalPlan, outer: &DFSchema) -> Result<(LogicalPlan, Vec<String>, Vec<Expr>)> {
    // Templates can be nested, so each needs placeholder names of its own.
    static TEMPLATES: AtomicU64 = AtomicU64::new(0);
    let template = TEMPLATES.fetch_add(1, AtomicOrdering::Relaxed);
    let mut bindings: Vec<Expr> = Vec::new();
    let inner = scope::bound(subquery, &mut |reference| {
        let Expr::OuterReferenceColumn(field, column) = reference else { return None };
        let index = if outer.has_column(column) { bind(&mut bindings, column) } else { return None };
        let name = placeholder(template, index);
        Some(Expr::Placeholder(Placeholder::new_with_field(name, Some(field.clone()))))
    })?;
    let names = (0..bindings.len()).map(|index| placeholder(template, index)).collect();
    Ok((inner, names, bindings))
}

fn bind(bindings: &mut Vec<Expr>, column: &Column) -> usize {
    let column = Expr::Column(column.clone());
    bindings.iter().position(|bound| *bound == column).unwrap_or_else(|| {
        bindings.push(column);
        bindings.len() - 1
    })
}

/// The name of a binding's placeholder. It is not a number, so it cannot collide with the statement's parameters.
fn placeholder(template: u64, index: usize) -> String {
    format!("{OUTER_PREFIX}{template}_{index}")
}

const OUTER_PREFIX: &str = "$outer_";

/// Whether an expression stands for a value of an outer row, of whichever subquery.
pub(crate) fn is_outer_value(expr: &Expr) -> bool {
    match expr {
        Expr::OuterReferenceColumn(..) => true,
        Expr::Placeholder(placeholder) => placeholder.id.starts_with(OUTER_PREFIX),
        _ => Param::of_call(expr).is_some_and(|param| param.id().starts_with(OUTER_PREFIX)),
    }
}

/// Projects a wider plan to the columns of `schema`.
pub(crate) fn columns_of(schema: &DFSchema, wider: LogicalPlan) -> Result<LogicalPlan> {
    if wider.schema().fields().len() == schema.fields().len() {
        return Ok(wider);
    }
    let columns = schema.columns().into_iter().map(Expr::Column).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(wider))?))
}

pub(crate) fn several_rows() -> DataFusionError {
    let message = "more than one row returned by a subquery used as an expression";
    quiver_types::to_datafusion(Error::new(SqlState::CARDINALITY_VIOLATION, message))
}

#[cfg(test)]
mod tests;
