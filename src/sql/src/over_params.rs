//! Compiles an expression that reads no table over a row of its parameters, so that each execution only has to evaluate it.

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, ident};
use datafusion::physical_plan::PhysicalExpr;
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::{Binder, has_subquery};
use quiver_base::{Result, SqlType};
use quiver_functions::Properties;
use std::sync::Arc;

/// A compiled expression.
#[derive(Debug)]
pub(crate) struct OverParams {
    value: Arc<dyn PhysicalExpr>,
    /// The positions and types of the parameters that it reads, which are the columns of `row`.
    read: Vec<(usize, SqlType)>,
    row: SchemaRef,
}

impl OverParams {
    /// Returns `None` if the expression needs a plan, or was analysed for parameters of other types.
    pub(crate) fn new(binder: &Binder, value: &Expr, types: &[SqlType]) -> Option<OverParams> {
        let (mut read, mut fields, mut needs_plan) = (Vec::new(), Vec::new(), has_subquery(value));
        let value = value.clone().unalias().transform_up(|part| {
            let Expr::Placeholder(param) = part else {
                needs_plan |= matches!(&part, Expr::ScalarFunction(call) if Properties::of(&call.func).waits);
                return Ok(Transformed::no(part));
            };
            let at = param.id.strip_prefix('$').and_then(|it| it.parse::<usize>().ok()?.checked_sub(1));
            let typed = at.and_then(|at| Some((at, types.get(at)?.field(&param.id, true))));
            match typed.filter(|(_, field)| param.field.as_deref() == Some(field)) {
                Some((at, _)) if read.iter().any(|(known, _)| *known == at) => {}
                Some((at, field)) => {
                    read.push((at, types[at].clone()));
                    fields.push(field);
                }
                None => needs_plan = true,
            }
            Ok(Transformed::yes(ident(param.id)))
        });
        let row = DFSchema::try_from(Schema::new(fields)).ok().filter(|_| !needs_plan)?;
        let value = binder.engine.bind_expr(&binder.state, value.ok()?.data, &row).ok()?;
        Some(OverParams { value, read, row: row.inner().clone() })
    }

    /// The values for several executions. Each parameter is an array with an item for each of them.
    pub(crate) fn evaluate_rows(&self, params: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.over(self.read.iter().map(|(at, _)| params[*at].clone()).collect(), rows)
    }

    /// The value for one execution. Returns `None` if a parameter has another type, or another Arrow layout, than was compiled for.
    pub(crate) fn evaluate_scalars(
        &self,
        params: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Option<ArrayRef>> {
        let column = |((at, ty), field): (&(usize, SqlType), &FieldRef)| {
            let values = params.get(*at).filter(|_| types.get(*at) == Some(ty))?.to_array().ok()?;
            (values.data_type() == field.data_type()).then_some(values)
        };
        let columns: Option<Vec<ArrayRef>> = self.read.iter().zip(self.row.fields()).map(column).collect();
        columns.map(|columns| self.over(columns, 1)).transpose()
    }

    fn over(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.row.clone(), columns, &options)?;
        Ok(quiver_exec::evaluate(std::slice::from_ref(&self.value), &batch)?.swap_remove(0))
    }
}
