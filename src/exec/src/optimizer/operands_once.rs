//! Computes some operands of aggregates and window functions in a projection below them.
//!
//! These operators evaluate an operand several times: to sort the rows, to find their peers, and for each frame. A volatile operand
//! would have another value each time. DataFusion also loses the order of a key that has a constant array of arrays in it.

use crate::expressions::effects::varies_in_statement;
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{AggregateFunction, Case};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, Window, WindowFunctionDefinition, ident,
};
use datafusion::optimizer::AnalyzerRule;
use quiver_functions::window_filter;
use std::sync::Arc;

/// The rule that moves such operands into a projection.
#[derive(Debug)]
pub(crate) struct OperandsOnce;

impl AnalyzerRule for OperandsOnce {
    fn name(&self) -> &str {
        "operands_once"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |node: LogicalPlan| {
            let rewritten = match &node {
                LogicalPlan::Aggregate(aggregate) => of_aggregate(&node, aggregate)?,
                LogicalPlan::Window(window) => of_window(&node, window)?,
                _ => None,
            };
            Ok(rewritten.map_or_else(|| Transformed::no(node), Transformed::yes))
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}

/// The operands that have been replaced by columns.
#[derive(Default)]
struct Operands {
    /// The volatile conditions of FILTER, which the other operands may read.
    filters: Vec<Expr>,
    values: Vec<Expr>,
}

impl Operands {
    fn name(at: usize) -> String {
        format!("__quiver_operand_{at}")
    }

    fn filter_name(at: usize) -> String {
        format!("__quiver_filter_{at}")
    }

    fn add(&mut self, value: Expr) -> Expr {
        self.values.push(value);
        ident(Operands::name(self.values.len() - 1))
    }

    /// The condition of a FILTER is also evaluated to protect each argument that can fail.
    fn add_filter(&mut self, filter: &mut Expr) {
        if varies_in_statement(filter) {
            self.filters.push(std::mem::replace(filter, ident(Operands::filter_name(self.filters.len()))));
        }
    }

    fn is_empty(&self) -> bool {
        self.filters.is_empty() && self.values.is_empty()
    }

    /// The argument of an aggregate is not evaluated for a row that its filter rejects.
    fn add_argument(&mut self, value: Expr, filter: Option<&Expr>) -> Expr {
        self.add(match filter {
            Some(filter) => {
                Expr::Case(Case::new(None, vec![(Box::new(filter.clone()), Box::new(value))], None))
            }
            None => value,
        })
    }

    /// The functions of one window must have equal keys, so these share a column.
    fn add_key(&mut self, key: Expr) -> Expr {
        match self.values.iter().position(|known| *known == key) {
            Some(at) => ident(Operands::name(at)),
            None => self.add(key),
        }
    }

    fn appended_to(self, input: &Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
        let append = |input: Arc<LogicalPlan>, values: Vec<Expr>, name: fn(usize) -> String| {
            if values.is_empty() {
                return Ok(input);
            }
            let operands = values.into_iter().enumerate().map(|(at, value)| value.alias(name(at)));
            let columns = input.schema().columns().into_iter().map(Expr::Column).chain(operands).collect();
            Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, input)?)))
        };
        let with_filters: Result<_> = append(input.clone(), self.filters, Operands::filter_name);
        append(with_filters?, self.values, Operands::name)
    }
}

/// The calls of a node after `change` has been applied to each, under their former names.
fn changed_calls(node: &LogicalPlan, calls: &[Expr], mut change: impl FnMut(&mut Expr)) -> Vec<Expr> {
    let names = NamePreserver::new(node);
    let changed = |call: &Expr| {
        let mut own = call.clone().unalias();
        change(&mut own);
        names.save(call).restore(own)
    };
    calls.iter().map(changed).collect()
}

fn of_aggregate(node: &LogicalPlan, aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    if !aggregate.aggr_expr.iter().any(varies_in_statement) {
        return Ok(None);
    }
    let mut operands = Operands::default();
    let calls = changed_calls(node, &aggregate.aggr_expr, |call| {
        let Expr::AggregateFunction(AggregateFunction { params, .. }) = call else { return };
        params.filter.iter_mut().for_each(|filter| operands.add_filter(filter));
        for arg in params.args.iter_mut().filter(|arg| varies_in_statement(arg)) {
            let is_in_key =
                params.order_by.iter().any(|key| key.expr.exists(|part| Ok(part == arg)).unwrap_or(false));
            if !is_in_key {
                continue;
            }
            let column = operands.add_argument(arg.clone(), params.filter.as_deref());
            for key in &mut params.order_by {
                let replace = |part: Expr| match part == *arg {
                    true => Ok(Transformed::new(column.clone(), true, TreeNodeRecursion::Jump)),
                    false => Ok(Transformed::no(part)),
                };
                key.expr =
                    key.expr.clone().transform_down(replace).data().unwrap_or_else(|_| key.expr.clone());
            }
            *arg = column;
        }
    });
    if operands.is_empty() {
        return Ok(None);
    }
    let input = operands.appended_to(&aggregate.input)?;
    Ok(Some(LogicalPlan::Aggregate(Aggregate::try_new(input, aggregate.group_expr.clone(), calls)?)))
}

fn of_window(node: &LogicalPlan, window: &Window) -> Result<Option<LogicalPlan>> {
    let is_nested_constant = |part: &Expr| {
        let ty = matches!(part, Expr::Literal(..) | Expr::Placeholder(_))
            .then(|| part.get_type(window.input.schema()));
        Ok(matches!(ty, Some(Ok(DataType::List(item))) if item.data_type().is_nested()))
    };
    let needs_column =
        |key: &Expr| varies_in_statement(key) || key.exists(is_nested_constant).unwrap_or(false);
    if !window.window_expr.iter().any(needs_column) {
        return Ok(None);
    }
    let mut operands = Operands::default();
    let calls = changed_calls(node, &window.window_expr, |call| {
        let Expr::WindowFunction(function) = call else { return };
        let params = &mut function.params;
        let keys = params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr));
        keys.filter(|key| needs_column(key)).for_each(|key| *key = operands.add_key(std::mem::take(key)));
        window_filter(function).into_iter().for_each(|(filter, _)| operands.add_filter(filter));
        // PostgreSQL also evaluates the argument of `first_value` or `lag` for each result.
        if !matches!(function.fun, WindowFunctionDefinition::AggregateUDF(_)) {
            return;
        }
        let mut add = |args: &mut [Expr], filter: Option<&Expr>| {
            let volatile = args.iter_mut().filter(|arg| varies_in_statement(arg));
            volatile.for_each(|arg| *arg = operands.add_argument(std::mem::take(arg), filter));
        };
        match window_filter(function) {
            Some((filter, args)) => add(args, Some(filter)),
            None => add(&mut function.params.args, None),
        }
    });
    if operands.is_empty() {
        return Ok(None);
    }
    let with_operands = LogicalPlan::Window(Window::try_new(calls, operands.appended_to(&window.input)?)?);
    let columns = window.schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(with_operands))?)))
}
