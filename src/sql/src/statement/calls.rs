//! Statements that call routines, and the shortcut by which a routine evaluates an expression without planning a query.

use super::{Analyzed, Bound, Plan};
use crate::conform::conform;
use crate::dml::all_rows;
use crate::outcome::{Outcome, Tag};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan, ident};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, BoundCall, has_subquery};
use quiver_analyzer::context::{CallKind, Callee, ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use quiver_cluster::{Routine, Table};
use quiver_functions::Properties;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// DO.
pub(super) async fn run_block(ctx: &mut StatementContext<'_>, body: &str) -> Result<Outcome> {
    let routine = Routine {
        name: "inline_code_block".to_owned(),
        result: Routine::VOID,
        body: body.to_owned(),
        ..Routine::default()
    };
    let callee = Arc::new(Callee::new(Arc::new(routine), CallKind::Block, SqlType::Void));
    ctx.calls.interpreter.call(ctx, &callee, &[], 1).await?;
    Ok(Outcome::Done("DO".to_owned()))
}

/// CALL.
pub(super) async fn run_call(
    ctx: &mut StatementContext<'_>,
    call: &BoundCall,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    let (rows, schema, tag) =
        (all_rows(ctx, &call.query, params, types).await?, call.query.schema.clone(), "CALL".to_owned());
    Ok(if call.outputs.is_empty() {
        Outcome::Done(tag)
    } else {
        Outcome::Rows { rows: rows.into_rows(&schema), schema, tag: Tag::Fixed(tag) }
    })
}

/// A query of the form `SELECT expression`, compiled over a row of its parameters.
#[derive(Debug)]
pub(super) struct Expression {
    value: Arc<dyn PhysicalExpr>,
    row: SchemaRef,
    result: SchemaRef,
}

impl Expression {
    fn of(ctx: &StatementContext<'_>, bound: &Bound, types: &[SqlType]) -> Option<Expression> {
        let Bound::Query(query) = bound else { return None };
        let LogicalPlan::Projection(list) = &query.plan else { return None };
        let ([value], LogicalPlan::EmptyRelation(input)) = (list.expr.as_slice(), list.input.as_ref()) else {
            return None;
        };
        let row = Schema::new(
            types.iter().zip(1..).map(|(ty, at)| ty.field(&format!("${at}"), true)).collect::<Vec<_>>(),
        );
        let needs_plan = |part: &Expr| {
            Ok(match part {
                Expr::Placeholder(it) => it.field.as_deref() != row.field_with_name(&it.id).ok(),
                Expr::ScalarFunction(call) => Properties::of(&call.func).waits,
                _ => false,
            })
        };
        if !input.produce_one_row || has_subquery(value) || value.exists(needs_plan).ok()? {
            return None;
        }
        let value = value.clone().unalias().transform_up(|part| {
            Ok(match part {
                Expr::Placeholder(it) => Transformed::yes(ident(it.id)),
                other => Transformed::no(other),
            })
        });
        let row = DFSchema::try_from(row).ok()?;
        let value = ctx.engine.bind_expr(&Binder::new(ctx, &[]).state, value.ok()?.data, &row).ok()?;
        Some(Expression { value, row: row.inner().clone(), result: query.schema.clone() })
    }

    fn evaluate(&self, params: &[ArrayRef]) -> Result<ArrayRef> {
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(self.row.clone(), params.to_vec(), &one)?;
        let value = self.value.evaluate(&row).and_then(|it| it.into_array(1)).map_err(from_datafusion)?;
        if value.data_type() == self.result.field(0).data_type() {
            return Ok(value);
        }
        Ok(conform(&RecordBatch::try_from_iter([("", value)])?, &self.result)?.column(0).clone())
    }
}

impl Plan {
    /// Whether an expression of the statement may call a routine. The checks of partitions and of referring tables are bound only later.
    pub(super) fn may_call(&self) -> bool {
        let reaches_others = |table: &Arc<Table>| {
            table.is_partitioned() || table.partition_of.is_some() || !table.referrers.is_empty()
        };
        !self.database.routines.is_empty()
            && (self.reads.calls(|_| true) || self.bound.targets().iter().any(reaches_others))
    }
}

impl Analyzed {
    /// Whether the statement is known to be an expression that reads no table, even through a function.
    pub(crate) fn needs_no_snapshot(&self) -> bool {
        self.plan
            .lock()
            .as_ref()
            .is_some_and(|plan| matches!(plan.expression.get(), Some(Some(_))) && !plan.may_call())
    }

    /// The value of a current statement of the form `SELECT expression`. `None` if it has to be executed as a query.
    pub(crate) fn evaluate(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ArrayRef],
    ) -> Result<Option<ArrayRef>> {
        let Some(plan) = self.plan.lock().clone() else { return Ok(None) };
        let Some(expression) = plan.expression.get_or_init(|| Expression::of(ctx, &plan.bound, &self.params))
        else {
            return Ok(None);
        };
        plan.authorize(ctx)?;
        let _calls = ctx.open_calls(plan.may_call());
        let _loan = ctx.lend();
        expression.evaluate(params).map(Some)
    }

    /// The arguments for the output parameters, if the statement is a CALL.
    pub(crate) fn call_outputs(&self) -> Vec<Option<ast::Expr>> {
        match self.plan.lock().as_ref().map(|plan| &plan.bound) {
            Some(Bound::Call(call)) => call.outputs.clone(),
            _ => Vec::new(),
        }
    }
}
