//! RETURNING: expressions over the rows that were written.

use super::evaluate::{RowExpr, Run, evaluate_over};
use crate::plan_cache::Reuse;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{Column, DFSchemaRef};
use datafusion::logical_expr::ExprSchemable;

use datafusion::sql::sqlparser::ast::SelectItem;
use quiver_analyzer::bind::{Analyzer, Clause, of_expression};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A RETURNING clause over rows of a known schema.
#[derive(Debug)]
pub(crate) struct Returning {
    /// The result columns, as described to the client.
    pub schema: SchemaRef,
    /// The domain of each result column that has one.
    pub domains: Vec<Option<u32>>,
    exprs: Vec<RowExpr>,
    /// The columns that it is evaluated over.
    pub input: DFSchemaRef,
}

impl Returning {
    /// Binds the clause over the relations that an analyser has in scope, whose columns are `input`.
    pub(crate) fn bind(
        analyzer: &mut Analyzer<'_>,
        items: &[SelectItem],
        input: &DFSchemaRef,
    ) -> Result<Returning> {
        let outputs = analyzer.select_list(items, Clause::Returning)?;
        let fields = outputs
            .iter()
            .map(|output| {
                let (_, field) = output.value.to_field(input.as_ref()).map_err(from_datafusion)?;
                let ty = match SqlType::of_field(&field) {
                    Some(SqlType::Unknown) | None => SqlType::Text,
                    Some(ty) => ty,
                };
                Ok(of_expression(output.field(&ty), &output.value))
            })
            .collect::<Result<Vec<_>>>()?;
        let domains = outputs.iter().map(|output| output.domain).collect();
        let exprs = outputs.into_iter().map(|output| RowExpr::new(output.value)).collect();
        Ok(Returning { schema: Arc::new(Schema::new(fields)), domains, exprs, input: input.clone() })
    }

    pub(super) fn has_subquery(&self) -> bool {
        self.exprs.iter().any(RowExpr::has_subquery)
    }

    pub(super) fn reuse(&self) -> Reuse {
        Reuse::of_all(self.exprs.iter().map(RowExpr::reuse))
    }

    /// Whether it may read the column at a position, or one of some parameters.
    pub(super) fn may_read(&self, position: usize, params: &dyn Fn(usize) -> bool) -> bool {
        self.may_read_column(&Column::from(self.input.qualified_field(position)))
            || self.exprs.iter().any(|expr| expr.may_read_param(params))
    }

    pub(super) fn may_read_column(&self, column: &Column) -> bool {
        self.exprs.iter().any(|expr| expr.may_read(column))
    }

    /// Evaluates over written rows.
    pub(super) async fn evaluate(
        &self,
        ctx: &mut StatementContext<'_>,
        run: Run<'_>,
        rows: &RecordBatch,
    ) -> Result<RecordBatch> {
        if rows.num_rows() == 0 {
            return Ok(RecordBatch::new_empty(self.schema.clone()));
        }
        let _loan = ctx.lend();
        let columns = evaluate_over(run, self.exprs.iter(), &self.input, rows).await?;
        let fields: Vec<_> = columns
            .iter()
            .enumerate()
            .map(|(index, column)| {
                arrow::datatypes::Field::new(index.to_string(), column.data_type().clone(), true)
            })
            .collect();
        let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?;
        crate::conform::conform(&batch, &self.schema)
    }
}
