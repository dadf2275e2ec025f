//! Turns a join with a single row of constants, such as `FROM docs, (SELECT $1::vector AS v) q`, into a projection. A comparison
//! with `q.v` is then one with a constant, which indexes can serve.

use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan, Projection};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule that turns a join with a row of constants into a projection.
#[derive(Debug)]
pub(crate) struct ConstantsBesideRows;

impl OptimizerRule for ConstantsBesideRows {
    fn name(&self) -> &str {
        "constants_beside_rows"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let changed = match &plan {
            LogicalPlan::Join(join) => beside(join)?,
            _ => None,
        };
        Ok(changed.map_or_else(|| Transformed::no(plan), Transformed::yes))
    }
}

fn beside(join: &Join) -> Result<Option<LogicalPlan>> {
    if join.join_type != JoinType::Inner || !join.on.is_empty() {
        return Ok(None);
    }
    let (constants, rows, is_left) = match (constants(&join.left)?, constants(&join.right)?) {
        (Some(constants), _) => (constants, &join.right, true),
        (None, Some(constants)) => (constants, &join.left, false),
        (None, None) => return Ok(None),
    };
    let own = rows.schema().columns().into_iter().map(Expr::Column);
    let exprs: Vec<Expr> = match is_left {
        true => constants.into_iter().chain(own).collect(),
        false => own.chain(constants).collect(),
    };
    let named = exprs.into_iter().zip(join.schema.iter()).map(|(expr, (relation, field))| match expr {
        Expr::Column(_) => expr,
        value => {
            let metadata = (!field.metadata().is_empty()).then(|| FieldMetadata::from(field.as_ref()));
            value.alias_qualified_with_metadata(relation.cloned(), field.name(), metadata)
        }
    });
    let projection = LogicalPlan::Projection(Projection::try_new(named.collect(), rows.clone())?);
    Ok(Some(match &join.filter {
        // The next pass moves the condition to the scan.
        Some(condition) => LogicalPlan::Filter(Filter::try_new(condition.clone(), Arc::new(projection))?),
        None => projection,
    }))
}

/// The values of a plan that returns exactly one row of constants.
fn constants(plan: &LogicalPlan) -> Result<Option<Vec<Expr>>> {
    match plan {
        LogicalPlan::EmptyRelation(empty) => {
            Ok((empty.produce_one_row && empty.schema.fields().is_empty()).then(Vec::new))
        }
        LogicalPlan::SubqueryAlias(alias) => constants(&alias.input),
        LogicalPlan::Projection(projection) => {
            let Some(below) = constants(&projection.input)? else { return Ok(None) };
            if projection.expr.iter().any(|expr| expr.is_volatile() || matches!(expr, Expr::Unnest(_))) {
                return Ok(None);
            }
            let of = projection.input.schema();
            let exprs = projection.expr.iter().map(|expr| over(expr.clone().unalias(), of, &below));
            exprs.collect::<Result<_>>().map(Some)
        }
        _ => Ok(None),
    }
}

/// The expression with values in the place of columns.
fn over(expr: Expr, schema: &DFSchema, values: &[Expr]) -> Result<Expr> {
    let replaced = expr.transform_down(|part| match &part {
        Expr::Column(column) => {
            let value = values[schema.index_of_column(column)?].clone();
            Ok(Transformed::new(value, true, TreeNodeRecursion::Jump))
        }
        _ => Ok(Transformed::no(part)),
    })?;
    Ok(replaced.data)
}
