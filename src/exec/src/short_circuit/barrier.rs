//! Security barriers. A query's conditions that are not leakproof must not see the rows that a policy, or a view with
//! `security_barrier`, hides.
//!
//! A barrier has one of two forms in a logical plan, and neither costs anything unless the query has such a condition.
//!
//! - A policy that a scan can evaluate stands in the scan's filters from the start, followed by a mark. Conditions that are pushed
//!   down later arrive behind the mark.
//! - Any other barrier is a subquery alias with a reserved name. Only leakproof conditions are pushed through it.
//!
//! Just before physical planning, a barrier with a leaky condition behind or above it becomes a **fence**: a condition that is always
//! true. A scan with a fence evaluates its conditions strictly one after the other, and no physical rule moves a condition or a join
//! across a filter that is a fence.

use super::failure::Columns;
use super::leakproof::{is_leakproof, is_leakproof_on_row};
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{ScalarValue, TableReference};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Filter, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    SubqueryAlias, TableProviderFilterPushDown, TableScan, TypeSignature, Volatility, lit,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The schema in the name of an alias that is a barrier. The aliases of a statement have no schema.
const BARRIER_SCHEMA: &str = "pg_barrier";

/// The function behind marks and fences. A mark has a column as its argument, so that it is not folded into a constant.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Barrier {
    signature: Signature,
}

impl ScalarUDFImpl for Barrier {
    fn name(&self) -> &str {
        "security_barrier"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))))
    }
}

/// The function whose call without arguments is a fence.
pub(crate) fn fence_function() -> Arc<ScalarUDF> {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
        let forms = vec![TypeSignature::Any(1), TypeSignature::Nullary];
        Arc::new(ScalarUDF::new_from_impl(Barrier {
            signature: Signature::one_of(forms, Volatility::Immutable),
        }))
    });
    FUNCTION.clone()
}

fn call(args: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(fence_function(), args))
}

/// Whether a condition of a scan only says that the table has a policy.
pub(crate) fn is_policy_mark(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.inner().is::<Barrier>() && !call.args.is_empty())
}

pub(super) fn is_fence(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.inner().is::<Barrier>() && call.args.is_empty())
}

/// Whether a physical condition has a fence among its parts.
pub(crate) fn has_fence(condition: &Arc<dyn PhysicalExpr>) -> bool {
    let call = condition.downcast_ref::<ScalarFunctionExpr>();
    call.is_some_and(|call| call.fun().inner().is::<Barrier>())
        || condition.children().into_iter().any(has_fence)
}

/// Whether an alias is a security barrier.
pub(crate) fn is_barrier(alias: &SubqueryAlias) -> bool {
    alias.alias.schema() == Some(BARRIER_SCHEMA)
}

/// The rows of a plan under a name, behind a barrier.
pub fn behind_barrier(plan: LogicalPlan, name: TableReference) -> Result<LogicalPlan> {
    let barrier =
        SubqueryAlias::try_new(Arc::new(plan), TableReference::partial(BARRIER_SCHEMA, name.table()))?;
    SubqueryAlias::try_new(Arc::new(LogicalPlan::SubqueryAlias(barrier)), name)
        .map(LogicalPlan::SubqueryAlias)
}

/// The rows of a scan that pass a policy, behind a barrier.
pub fn with_policy(mut scan: TableScan, policy: Expr) -> Result<LogicalPlan> {
    let mut others = Vec::new();
    for condition in split_conjunction_owned(policy) {
        match scan.source.supports_filters_pushdown(&[&condition])?.as_slice() {
            [TableProviderFilterPushDown::Exact] => scan.filters.push(condition),
            _ => others.push(condition),
        }
    }
    let Some(others) = conjunction(others) else {
        let column = scan.projected_schema.iter().next().map(Expr::from);
        scan.filters.extend(column.map(|column| call(vec![column])));
        return Ok(LogicalPlan::TableScan(scan));
    };
    let name = scan.table_name.clone();
    let visible = Filter::try_new(others, Arc::new(LogicalPlan::TableScan(scan)))?;
    behind_barrier(LogicalPlan::Filter(visible), name)
}

/// Splits the conditions of a filter directly above a barrier into those that must stay above and those that may be pushed
/// through. Returns `None` for other filters.
pub(super) fn split_at_barrier(filter: &Filter) -> Option<[Option<Expr>; 2]> {
    matches!(filter.input.as_ref(), LogicalPlan::SubqueryAlias(alias) if is_barrier(alias)).then(|| {
        let conditions = split_conjunction(&filter.predicate).into_iter().cloned();
        let (below, above): (Vec<_>, Vec<_>) =
            conditions.partition(|it| is_leakproof(it, filter.input.schema()));
        [conjunction(above), conjunction(below)]
    })
}

/// The optimised plan with a fence for each barrier that needs one, and without marks. `None` if it has no barrier.
pub(crate) fn with_fences(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let found = plan.apply_with_subqueries(|node| {
        Ok(match node {
            LogicalPlan::SubqueryAlias(alias) if is_barrier(alias) => TreeNodeRecursion::Stop,
            LogicalPlan::TableScan(scan) if scan.filters.iter().any(is_policy_mark) => {
                TreeNodeRecursion::Stop
            }
            _ => TreeNodeRecursion::Continue,
        })
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(None);
    }
    let fenced = plan.clone().transform_down_with_subqueries(|node| match node {
        LogicalPlan::TableScan(_) => Ok(without_mark(node, false)),
        // A physical rule may move such a condition through the projection, and then into any scan below it.
        node if reads_leaky_value(&node) => {
            node.map_children(|input| input.transform_down(|it| without_mark(it, true).transform_data(fence)))
        }
        node if has_leaky_condition(&node) => {
            // A physical rule may still move a filter into the scan below it.
            let is_filter = matches!(node, LogicalPlan::Filter(_));
            node.map_children(|input| {
                without_mark(input, is_filter).transform_data(|it| it.transform_down(fence))
            })
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(Some(fenced.data))
}

fn has_leaky_condition(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) && {
        let columns = Columns::of(node);
        node.expressions().iter().any(|it| !is_fence(it) && !is_leakproof(it, &columns))
    }
}

/// Whether a filter or a join reads a column that a projection below it computes by a leaky expression. The elimination of common
/// subexpressions turns a leaky condition into this form.
fn reads_leaky_value(node: &LogicalPlan) -> bool {
    fn names_in(expr: &Expr) -> impl Iterator<Item = String> {
        expr.column_refs().into_iter().map(|column| column.name.clone())
    }
    if !matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) {
        return false;
    }
    let mut read: HashSet<String> = node.expressions().iter().flat_map(names_in).collect();
    let found = node.apply(|below| {
        match below {
            // No condition moves below a limit.
            LogicalPlan::Limit(_) => return Ok(TreeNodeRecursion::Jump),
            LogicalPlan::Sort(sort) if sort.fetch.is_some() => return Ok(TreeNodeRecursion::Jump),
            LogicalPlan::Projection(list) => {
                let columns = Columns::of(below);
                for (expr, field) in list.expr.iter().zip(list.schema.fields()) {
                    if !read.contains(field.name()) {
                        continue;
                    }
                    if !is_leakproof(expr, &columns) {
                        return Ok(TreeNodeRecursion::Stop);
                    }
                    read.extend(names_in(expr));
                }
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    !matches!(found, Ok(TreeNodeRecursion::Continue | TreeNodeRecursion::Jump))
}

/// Puts a fence into a node that is a barrier.
fn fence(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_fenced =
        |plan: &LogicalPlan| matches!(plan, LogicalPlan::Filter(filter) if is_fence(&filter.predicate));
    match node {
        LogicalPlan::SubqueryAlias(mut alias) if is_barrier(&alias) && !is_fenced(&alias.input) => {
            alias.input = Arc::new(LogicalPlan::Filter(Filter::try_new(call(Vec::new()), alias.input)?));
            Ok(Transformed::yes(LogicalPlan::SubqueryAlias(alias)))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Orders the filters of a scan with a mark: the policy, the leakproof conditions, and behind a fence all others.
fn without_mark(node: LogicalPlan, expects_more: bool) -> Transformed<LogicalPlan> {
    let LogicalPlan::TableScan(scan) = &node else { return Transformed::no(node) };
    let Some(mark) = scan.filters.iter().position(is_policy_mark) else { return Transformed::no(node) };
    let columns = Columns::of(&node);
    let (safe, leaky): (Vec<&Expr>, Vec<&Expr>) =
        scan.filters[mark + 1..].iter().partition(|it| is_leakproof_on_row(it, &columns));
    // The simplifier may have turned one condition of the policy into several, or into a constant.
    let policy = scan.filters[..mark].iter().flat_map(split_conjunction).filter(|it| **it != lit(true));
    let fence = (expects_more || !leaky.is_empty()).then(|| call(Vec::new()));
    let filters = policy.chain(safe).chain(&fence).chain(leaky).cloned().collect();
    Transformed::yes(LogicalPlan::TableScan(TableScan { filters, ..scan.clone() }))
}

/// Wraps a physical rule that moves filters, so that it sees only the parts of a plan that have no fence in them.
#[derive(Debug)]
pub(crate) struct BelowFences<R>(pub(crate) R);

impl<R: PhysicalOptimizerRule> PhysicalOptimizerRule for BelowFences<R> {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let is_fence = |filter: &FilterExec| has_fence(filter.predicate());
        if !plan.exists(|node| Ok(node.downcast_ref().is_some_and(is_fence)))? {
            return self.0.optimize(plan, config);
        }
        plan.map_children(|input| self.optimize(input, config).map(Transformed::yes)).data()
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
