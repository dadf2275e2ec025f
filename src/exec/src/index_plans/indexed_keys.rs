//! Finds the sort keys that may be indexed expressions, and their parameters, as in `ORDER BY meta ->> $1`. A filter chooses its index
//! in each execution, but an order is part of the plan, so the values of those parameters have to be too.

use crate::CollectionTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use quiver_catalog::IndexMethod;
use std::collections::BTreeSet;

/// The parameters of the sort keys, and of the arguments of `min` and `max`, that read the same columns as an indexed expression.
pub fn parameters_of_indexed_keys(plan: &LogicalPlan) -> Result<Vec<String>> {
    let mut found = Vec::new();
    plan.apply_with_subqueries(|node| {
        let (keys, input): (Vec<&Expr>, _) = match node {
            LogicalPlan::Sort(sort) => (sort.expr.iter().map(|key| &key.expr).collect(), &sort.input),
            LogicalPlan::Aggregate(groups) => {
                (groups.aggr_expr.iter().filter_map(extreme_of).collect(), &groups.input)
            }
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        for (key, _) in keys.into_iter().filter_map(|key| over_indexed_columns(key, input)) {
            key.apply(|part| {
                if let Expr::Placeholder(parameter) = part {
                    found.push(parameter.id.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn extreme_of(call: &Expr) -> Option<&Expr> {
    match call {
        Expr::Alias(alias) => extreme_of(&alias.expr),
        Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max") => {
            call.params.args.first()
        }
        _ => None,
    }
}

/// A key over the rows of a plan as an expression over those of a scan, if it reads the same columns as an indexed expression of that
/// table. The expressions themselves may differ, as `meta ->> 'a'` and `meta ->> $1` do.
pub(super) fn over_indexed_columns<'a>(key: &Expr, plan: &'a LogicalPlan) -> Option<(Expr, &'a TableScan)> {
    let columns = key.column_refs();
    if columns.is_empty() || !columns.iter().all(|column| plan.schema().has_column(column)) {
        return None;
    }
    let below = |value: &dyn Fn(usize) -> Expr| {
        let replace = |part: Expr| match &part {
            Expr::Column(column) => Ok(Transformed::yes(value(plan.schema().index_of_column(column)?))),
            _ => Ok(Transformed::no(part)),
        };
        key.clone().transform_up(replace).data().ok()
    };
    match plan {
        LogicalPlan::TableScan(scan) => reads_indexed_columns(key, scan).then(|| (key.clone(), scan)),
        LogicalPlan::Projection(projection) => {
            over_indexed_columns(&below(&|at| projection.expr[at].clone())?, &projection.input)
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let column = |at| Expr::Column(alias.input.schema().qualified_field(at).into());
            over_indexed_columns(&below(&column)?, &alias.input)
        }
        _ => plan.inputs().into_iter().find_map(|input| over_indexed_columns(key, input)),
    }
}

fn reads_indexed_columns(key: &Expr, scan: &TableScan) -> bool {
    let provider = source_as_provider(&scan.source).ok();
    let Some(CollectionTable { table, .. }) = provider.as_ref().and_then(|it| it.downcast_ref()) else {
        return false;
    };
    let id = |name: &str| table.columns.iter().find(|it| !it.dropped && it.name == name).map(|it| it.id);
    let read: BTreeSet<_> = key.column_refs().iter().filter_map(|column| id(&column.name)).collect();
    let keys =
        table.indexes.iter().filter(|index| index.method == IndexMethod::BTree).flat_map(|it| &it.columns);
    keys.filter_map(|key| key.expression.as_ref()).any(|text| read == text.columns.iter().copied().collect())
}
