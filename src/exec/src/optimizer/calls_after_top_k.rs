//! Calls the functions of a select list only for the rows that a sort with a limit keeps, unless the sort needs their results.
//! `SELECT ts_headline(body, query) … ORDER BY rank LIMIT 10` then makes ten headlines instead of one for each row.

use crate::context::BATCH_ROWS;
use crate::expressions::columns::{Output, outputs_of, shifted};
use crate::plan_nodes::{Expression, Plan};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The rule. It follows the last pushdown of projections, which would undo it.
#[derive(Debug)]
pub(crate) struct CallsAfterTopK;

impl PhysicalOptimizerRule for CallsAfterTopK {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_down(|node| {
            let better = node.downcast_ref().map(postponed).transpose()?.flatten();
            Ok(better
                .filter(|it| it.schema() == node.schema())
                .map_or(Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "calls_after_top_k"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn positions(expr: &Expression) -> impl Iterator<Item = usize> + use<> {
    collect_columns(expr).into_iter().map(|column| column.index())
}

/// The calls of the projection below a sort, above a sort of their operands and of the other columns.
fn postponed(sort: &SortExec) -> Result<Option<Plan>> {
    // The operands may be far wider than the results, so the sort must not have to hold many rows.
    let projection = sort.input().downcast_ref::<ProjectionExec>();
    let Some(projection) = projection.filter(|_| sort.fetch().is_some_and(|k| k <= BATCH_ROWS)) else {
        return Ok(None);
    };
    let outputs = outputs_of(projection);
    let keys: BTreeSet<usize> = sort.expr().iter().flat_map(|key| positions(&key.expr)).collect();
    let is_call = |part: &Expression| Ok(part.is::<ScalarFunctionExpr>() && positions(part).next().is_some());
    let (late, early): (Vec<usize>, Vec<usize>) = (0..outputs.len())
        .partition(|at| !keys.contains(at) && outputs[*at].0.exists(is_call).unwrap_or(false));
    if late.is_empty() || outputs.iter().any(|(expr, _)| is_volatile(expr)) {
        return Ok(None);
    }
    let operands: BTreeSet<usize> = late.iter().flat_map(|at| positions(&outputs[*at].0)).collect();
    let (input, rows) = (projection.input(), projection.input().schema());
    let column = |name: &str, at: usize| Arc::new(Column::new(name, at)) as Expression;
    let operand = |at: &usize| (column(rows.field(*at).name(), *at), rows.field(*at).name().clone());
    let below: Vec<Output> =
        early.iter().map(|at| outputs[*at].clone()).chain(operands.iter().map(operand)).collect();

    let early_place = |at: usize| early.partition_point(|it| *it < at);
    let key =
        |key: &PhysicalSortExpr| Ok(PhysicalSortExpr::new(shifted(&key.expr, early_place)?, key.options));
    let Some(order) = LexOrdering::new(sort.expr().iter().map(key).collect::<Result<Vec<_>>>()?) else {
        return Ok(None);
    };
    let sorted = SortExec::new(order, Arc::new(ProjectionExec::try_new(below, input.clone())?))
        .with_preserve_partitioning(sort.preserve_partitioning())
        .with_fetch(sort.fetch());
    let above = outputs.iter().enumerate().map(|(at, (expr, name))| {
        let expr = match late.contains(&at) {
            true => shifted(expr, |at| early.len() + operands.range(..at).count())?,
            false => column(name, early_place(at)),
        };
        Ok((expr, name.clone()))
    });
    Ok(Some(Arc::new(ProjectionExec::try_new(above.collect::<Result<Vec<Output>>>()?, Arc::new(sorted))?)))
}
