//! Binds each `<@>` of a statement to the index over its left operand. The operand is traced through subqueries, views and
//! joins to the table that it comes from.

use super::IndexedText;
use crate::bm25::{Corpus, Score, Scorers, is_bm25_score};
use crate::context::statement;
use crate::expressions::columns::same;
use crate::plan_nodes::Expression;
use crate::scan::table::CollectionTable;
use crate::search::fusion::{is_rank_fusion, with_score_keys};
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{BinaryExpr, Distinct, Expr, LogicalPlan, Operator, TableScan};
use quiver_base::{IndexId, TableId};
use quiver_functions::{LABEL, NUMERIC_KEY, PgCast, called};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// Plans an expression over the columns of a table, as the expressions of indexes were planned.
type Compile<'a> = &'a dyn Fn(Expr, &DFSchema) -> Option<Expression>;

/// The analysed plan with its scores bound, and the state that they share. `None` if it has no score.
pub(crate) fn with_bound_scores(
    plan: &LogicalPlan,
    state: &SessionState,
    compile: Compile<'_>,
) -> Result<Option<(LogicalPlan, Arc<Scorers>)>> {
    let found = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            let has_score = expr.exists(|part| Ok(is_bm25_score(part)))?;
            Ok(if has_score { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(None);
    }
    let scorers = Arc::new(Scorers::default());
    let bound = plan.clone().transform_up_with_subqueries(|node| {
        // The condition of a policy is in the scan itself, and reads the scan's own columns.
        let inputs: Vec<LogicalPlan> = match &node {
            LogicalPlan::TableScan(_) => vec![node.clone()],
            _ => node.inputs().into_iter().cloned().collect(),
        };
        let inputs: Vec<&LogicalPlan> = inputs.iter().collect();
        node.map_expressions(|expr| {
            expr.transform_up(|expr| {
                if is_rank_fusion(&expr) {
                    return Ok(Transformed::yes(with_score_keys(expr, |key| is_score(key, &inputs))));
                }
                let Expr::ScalarFunction(call) = &expr else { return Ok(Transformed::no(expr)) };
                let Some(score) = Score::of(&call.func) else { return Ok(Transformed::no(expr)) };
                let origin = traced(&call.args[0], &inputs, plan);
                let (corpus, indexes) =
                    origin.and_then(|origin| origin.corpus(state, compile)).unwrap_or_default();
                let function = score.bound(corpus, indexes, &scorers).map_err(to_datafusion)?;
                Ok(Transformed::yes(function.call(call.args.clone())))
            })
        })
    });
    Ok(Some((bound.data()?, scorers)))
}

/// Whether a value over the columns of `inputs` is a score, wherever it has been computed. So is a value that combines scores and is
/// zero if no text has a query word, such as a weighted sum. The answer does not depend on the values of constants, because these are
/// parameters in a cached plan.
fn is_score(value: &Expr, inputs: &[&LogicalPlan]) -> bool {
    let is_part = |part: &Expr| is_score(part, inputs);
    match value {
        Expr::Alias(alias) => is_part(&alias.expr),
        Expr::AggregateFunction(call) => {
            matches!(called(call.func.name()), "min" | "max" | "sum" | "avg")
                && call.params.args.first().is_some_and(is_part)
        }
        // This is how a float is negated.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, .. }) => is_part(left),
        Expr::Cast(cast) => is_part(&cast.expr),
        Expr::ScalarFunction(call) if let Some(cast) = call.func.inner().downcast_ref::<PgCast>() => {
            cast.is_between_numbers() && call.args.first().is_some_and(is_part)
        }
        Expr::ScalarFunction(call) => match call.func.name() {
            "double_precision_+" | "double_precision_-" | "least" | "greatest" => {
                call.args.iter().all(is_part)
            }
            "double_precision_*" => call.args.iter().any(is_part),
            "double_precision_/" | "coalesce" | "round" | "round_even" | LABEL | NUMERIC_KEY => {
                call.args.first().is_some_and(is_part)
            }
            _ => is_bm25_score(value),
        },
        Expr::Column(column) => inputs.iter().any(|input| {
            input.schema().maybe_index_of_column(column).is_some_and(|at| is_score_column(input, at))
        }),
        _ => false,
    }
}

fn is_score_column(plan: &LogicalPlan, at: usize) -> bool {
    let inputs = plan.inputs();
    match plan {
        LogicalPlan::Projection(list) => is_score(&list.expr[at], &inputs),
        LogicalPlan::Distinct(Distinct::On(first)) => is_score(&first.select_expr[at], &inputs),
        LogicalPlan::Aggregate(groups)
            if let Some(call) = (at + groups.aggr_expr.len()).checked_sub(plan.schema().fields().len()) =>
        {
            is_score(&groups.aggr_expr[call], &inputs)
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) | LogicalPlan::Union(_) => {
            inputs.iter().all(|input| is_score_column(input, at))
        }
        _ => is_score(&Expr::Column(plan.schema().qualified_field(at).into()), &inputs),
    }
}

/// A value as an expression over the unqualified columns of one scanned table.
struct Origin {
    scan: TableScan,
    value: Expr,
}

impl Origin {
    fn table(&self) -> Option<TableId> {
        Some(source_as_provider(&self.scan.source).ok()?.downcast_ref::<CollectionTable>()?.table.id)
    }

    /// The oldest non-partial bm25 index on the value, and all bm25 indexes on it, including partial ones.
    fn corpus(self, state: &SessionState, compile: Compile<'_>) -> Option<(Option<Corpus>, Vec<IndexId>)> {
        let provider = source_as_provider(&self.scan.source).ok()?;
        let provider: &CollectionTable = provider.downcast_ref()?;
        let value = compile(self.value, &DFSchema::try_from(provider.schema()).ok()?)?;
        let layout = statement(state.config())?.layout(&provider.table);
        let mut indexes = IndexedText::all(&provider.table, &layout);
        indexes.retain(|index| same(&index.document, &value));
        let whole = indexes.iter().find(|index| index.conditions.is_empty());
        let corpus = whole.map(|index| Corpus { table: provider.table.clone(), index: index.id });
        Some((corpus, indexes.iter().map(|index| index.id).collect()))
    }
}

/// The origin of an expression over the columns of `inputs`, which are a part of the plan of the whole `statement`.
fn traced(expr: &Expr, inputs: &[&LogicalPlan], statement: &LogicalPlan) -> Option<Origin> {
    let (mut scan, mut is_of_one_table) = (None::<TableScan>, true);
    let value = expr.clone().unalias().transform_up(|part| {
        let origin = match &part {
            Expr::Column(column) => of_named(column, inputs, statement),
            Expr::OuterReferenceColumn(_, column) => of_outer(column, statement),
            _ => return Ok(Transformed::no(part)),
        };
        let Some(origin) = origin else {
            is_of_one_table = false;
            return Ok(Transformed::no(part));
        };
        is_of_one_table &= scan.as_ref().is_none_or(|scan| scan.table_name == origin.scan.table_name);
        scan = Some(origin.scan);
        Ok(Transformed::yes(origin.value))
    });
    Some(Origin { value: value.ok()?.data, scan: scan.filter(|_| is_of_one_table)? })
}

fn of_named(column: &Column, inputs: &[&LogicalPlan], statement: &LogicalPlan) -> Option<Origin> {
    let place = |input: &LogicalPlan| input.schema().maybe_index_of_column(column);
    let (input, at) = inputs.iter().find_map(|input| Some((*input, place(input)?)))?;
    of_output(input, at, statement)
}

/// The origin of an outer column. It is found by its relation's name, which is unique within a statement.
fn of_outer(column: &Column, statement: &LogicalPlan) -> Option<Origin> {
    let mut origin = None;
    let visited = statement.apply_with_subqueries(|node| {
        let name = match node {
            LogicalPlan::TableScan(scan) => Some(&scan.table_name),
            LogicalPlan::SubqueryAlias(alias) => Some(&alias.alias),
            _ => None,
        };
        if name.is_none() || name != column.relation.as_ref() {
            return Ok(TreeNodeRecursion::Continue);
        }
        origin = of_named(column, &[node], statement);
        Ok(TreeNodeRecursion::Stop)
    });
    visited.ok().and(origin)
}

/// The origin of a plan's column.
fn of_output(plan: &LogicalPlan, at: usize, statement: &LogicalPlan) -> Option<Origin> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            let value = Expr::Column(Column::new_unqualified(plan.schema().field(at).name()));
            Some(Origin { scan: scan.clone(), value })
        }
        LogicalPlan::Projection(list) => traced(&list.expr[at], &[&list.input], statement),
        LogicalPlan::Distinct(Distinct::On(first)) => {
            traced(&first.select_expr[at], &[&first.input], statement)
        }
        LogicalPlan::Aggregate(groups) if groups.group_expr_len().ok()? == groups.group_expr.len() => {
            traced(groups.group_expr.get(at)?, &[&groups.input], statement)
        }
        LogicalPlan::SubqueryAlias(alias) => of_output(&alias.input, at, statement),
        LogicalPlan::Subquery(lateral) => of_output(&lateral.subquery, at, statement),
        // Searches of one table are united before they are ranked.
        LogicalPlan::Union(union) => {
            let mut origins = union.inputs.iter().map(|input| of_output(input, at, statement));
            let first = origins.next()??;
            let is_same = |other: Origin| other.table() == first.table() && other.value == first.value;
            (first.table().is_some() && origins.all(|other| other.is_some_and(is_same))).then_some(first)
        }
        LogicalPlan::RecursiveQuery(_) => None,
        _ => of_named(&plan.schema().qualified_field(at).into(), &plan.inputs(), statement),
    }
}
