//! Statements that call routines, and the shortcut by which a routine evaluates an expression without planning a query.

use super::{Analyzed, Bound, Plan, rows_of};
use crate::conform::conform;
use crate::dml::{Held, all_rows};
use crate::outcome::{Outcome, Tag};
use crate::over_params::OverParams;
use crate::plan_cache::{CachedQuery, Caller};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, FetchType, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, BoundCall, BoundQuery, callee_of, has_call, has_subquery};
use quiver_analyzer::context::{CallKind, Callee, ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::{Routine, Table};
use quiver_parser::{folded, idents, plpgsql};
use quiver_types::{from_datafusion, only_value};
use std::ops::ControlFlow;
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
    let (rows, schema, tag) = (
        all_rows(ctx, &call.query.clone().into(), params, types).await?,
        call.query.schema.clone(),
        "CALL".to_owned(),
    );
    Ok(if call.outputs.is_empty() {
        Outcome::Done(tag)
    } else {
        Outcome::Rows { rows: rows.into_rows(&schema), schema, tag: Tag::Fixed(tag) }
    })
}

/// The expression of a query of the form `SELECT expression`.
fn only_expression(bound: &Bound) -> Option<(&Expr, &BoundQuery)> {
    let Bound::Query(query) = bound else { return None };
    Some((only_value_of(&query.plan)?, query))
}

fn only_value_of(plan: &LogicalPlan) -> Option<&Expr> {
    let LogicalPlan::Projection(list) = plan else { return None };
    match (list.expr.as_slice(), list.input.as_ref()) {
        ([value], LogicalPlan::EmptyRelation(input)) if input.produce_one_row => Some(value),
        _ => None,
    }
}

/// A statement whose only source of rows is one call, as in `SELECT * FROM f($1)` and CALL. The call runs first, without blocking a
/// thread. Its result is then a parameter of the remaining query, which can therefore have a generic plan.
#[derive(Debug)]
pub(super) struct LeadingCall {
    callee: Arc<Callee>,
    args: Vec<Expression>,
    /// `None` for a CALL without output parameters.
    rest: Option<CachedQuery>,
}

impl LeadingCall {
    fn of(ctx: &StatementContext<'_>, bound: &Bound, types: &[SqlType]) -> Option<LeadingCall> {
        let (query, has_rows) = match bound {
            Bound::Query(query) => (&**query, true),
            Bound::Call(call) => (&call.query, !call.outputs.is_empty()),
            _ => return None,
        };
        let mut source = &query.plan;
        while only_value_of(source).is_none() {
            source = source.inputs().pop().filter(|_| always_reads_input(source))?;
        }
        let call = only_value_of(source)?.clone().unalias();
        let (callee, args) = callee_of(&call)?;
        // The column of a subquery is not computed unless it is used.
        if callee.kind != CallKind::Rows && !std::ptr::eq(source, &query.plan) {
            return None;
        }
        let inputs =
            callee.routine.parameters.iter().zip(&callee.parameters).filter(|(it, _)| it.mode.is_input());
        let args = args.iter().zip(inputs).map(|(arg, (_, ty))| {
            let field = quiver_types::without_modifier(ty).field("", true);
            Expression::new(ctx, arg, Arc::new(Schema::new(vec![field])), types)
        });
        let id = format!("${}", types.len() + 1);
        let field = Arc::new(callee.value_type().field(&id, true));
        let result = Expr::Placeholder(Placeholder::new_with_field(id, Some(field)));
        let plan = query.plan.clone().transform_up(|node| match node {
            LogicalPlan::Projection(list) if matches!(*list.input, LogicalPlan::EmptyRelation(_)) => {
                let value = result.clone().alias(list.schema.field(0).name());
                Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(vec![value], list.input)?)))
            }
            other => Ok(Transformed::no(other)),
        });
        let rest = has_rows.then_some(BoundQuery {
            plan: plan.ok()?.data,
            schema: query.schema.clone(),
            domains: Vec::new(),
        });
        Some(LeadingCall {
            callee: callee.clone(),
            args: args.collect::<Option<_>>()?,
            rest: rest.map(CachedQuery::from),
        })
    }

    pub(super) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ParamValue],
        types: &[SqlType],
    ) -> Result<Outcome> {
        let row = params.iter().zip(types).map(|(it, ty)| {
            quiver_base::numeric::convert(&it.to_array().map_err(from_datafusion)?, &ty.arrow_type())
        });
        let row = row.collect::<Result<Vec<_>>>()?;
        let loan = ctx.lend();
        let args = self.args.iter().map(|it| it.evaluate(&row, 1)).collect::<Result<Vec<_>>>()?;
        drop(loan);
        let result = ctx.calls.interpreter.call(ctx, &self.callee, &args, 1).await?;
        let Some(rest) = &self.rest else { return Ok(Outcome::Done("CALL".to_owned())) };
        let params = [&params[..types.len()], &[only_value(&result).map_err(from_datafusion)?]].concat();
        let types = [types, &[self.callee.value_type()]].concat();
        let mut held = ctx.row_store("rows of a query that calls functions");
        held.extend(rest.rows(Caller::Statement(ctx), (&params, &types)).await?).await?;
        let mut outcome = rows_of(rest, held.into_rows(&rest.schema));
        if let (true, Outcome::Rows { tag, .. }) = (self.callee.routine.is_procedure, &mut outcome) {
            *tag = Tag::Fixed("CALL".to_owned());
        }
        Ok(outcome)
    }
}

/// Whether a node reads its only input in every execution, and runs no other query or routine.
fn always_reads_input(node: &LogicalPlan) -> bool {
    use LogicalPlan as P;
    let reads = match node {
        P::Projection(_) | P::SubqueryAlias(_) | P::Unnest(_) | P::Sort(_) | P::Aggregate(_) => true,
        P::Filter(filter) => split_conjunction(&filter.predicate).iter().all(|it| it.any_column_refs()),
        P::Limit(limit) => matches!(limit.get_fetch_type(), Ok(FetchType::Literal(None | Some(1..)))),
        _ => false,
    };
    // A cast to a domain can hide a call, and is volatile then.
    reads && !node.expressions().iter().any(|it| has_subquery(it) || has_call(it) || it.is_volatile())
}

/// An expression, compiled over a row of its parameters.
#[derive(Debug)]
pub(super) struct Expression {
    value: OverParams,
    result: SchemaRef,
}

impl Expression {
    fn of(ctx: &StatementContext<'_>, bound: &Bound, types: &[SqlType]) -> Option<Expression> {
        let (value, query) = only_expression(bound)?;
        Expression::new(ctx, value, query.schema.clone(), types)
    }

    fn new(
        ctx: &StatementContext<'_>,
        value: &Expr,
        result: SchemaRef,
        types: &[SqlType],
    ) -> Option<Expression> {
        Some(Expression { value: OverParams::new(&Binder::new(ctx, &[]), value, types)?, result })
    }

    fn evaluate(&self, params: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let value = self.value.evaluate_rows(params, rows)?;
        if value.data_type() == self.result.field(0).data_type() {
            return Ok(value);
        }
        Ok(conform(&RecordBatch::try_from_iter([("", value)])?, &self.result)?.column(0).clone())
    }
}

/// Whether any part of an expression, including its subqueries, passes a test.
pub(super) fn has_part(tree: &impl ast::Visit, test: impl Fn(&ast::Expr) -> bool) -> bool {
    ast::visit_expressions(
        tree,
        |it| if test(it) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) },
    )
    .is_break()
}

impl Plan {
    /// A subquery may run although its branch of CASE or COALESCE is not taken, so it must not call a function that evidently writes.
    pub(super) fn refuse_conditional_writes(&self, statement: &ast::Statement) -> Result<()> {
        use ast::Expr as E;
        let is_named =
            |call: &ast::Function, name: &str| idents(&call.name).last().is_some_and(|it| folded(it) == name);
        let is_write = |word: &String| matches!(word.as_str(), "insert" | "update" | "delete" | "merge");
        let writes = |it: &Routine| {
            it.is_volatile() && plpgsql::words(&it.body).is_ok_and(|all| all.iter().any(is_write))
        };
        let is_writing_call = |part: &E| matches!(part, E::Function(call) if self.reads.calls(|it| is_named(call, &it.name) && writes(it)));
        let is_writing_query = |part: &E| match part {
            E::Subquery(subquery) | E::Exists { subquery, .. } | E::InSubquery { subquery, .. } => {
                has_part(subquery, is_writing_call)
            }
            _ => false,
        };
        let is_refused = |part: &E| match part {
            E::Case { conditions, else_result, .. } => {
                let results = conditions.iter().map(|it| &it.result).chain(else_result.as_deref());
                results
                    .chain(conditions.iter().skip(1).map(|it| &it.condition))
                    .any(|it| has_part(it, is_writing_query))
            }
            E::Function(call @ ast::Function { args: ast::FunctionArguments::List(list), .. }) => {
                is_named(call, "coalesce")
                    && list.args.iter().skip(1).any(|it| has_part(it, is_writing_query))
            }
            _ => false,
        };
        if self.reads.calls(Routine::is_volatile) && has_part(statement, is_refused) {
            return Err(Error::unsupported("a function that writes in a subquery within CASE or COALESCE")
                .with_hint("Call the function directly, without a subquery."));
        }
        Ok(())
    }

    pub(super) fn leading_call(&self, ctx: &StatementContext<'_>, types: &[SqlType]) -> Option<&LeadingCall> {
        self.leading_call.get_or_init(|| LeadingCall::of(ctx, &self.bound, types)).as_ref()
    }

    /// Whether an expression of the statement may call a routine. The checks of partitions and of referring tables are bound only later.
    pub(super) fn may_call(&self) -> bool {
        let reaches_others = |table: &Arc<Table>| {
            table.is_partitioned() || table.partition_of.is_some() || !table.referrers.is_empty()
        };
        self.reads.calls(|_| true)
            || (!self.database.routines.is_empty() && self.bound.targets().iter().any(reaches_others))
    }
}

impl Analyzed {
    /// The expression of a statement of the form `SELECT expression`.
    pub(crate) fn only_expression(&self) -> Option<Expr> {
        Some(only_expression(&self.plan.lock().as_ref()?.bound)?.0.clone())
    }

    /// Whether the statement calls a routine that may write.
    pub(crate) fn calls_volatile(&self) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.reads.calls(Routine::is_volatile))
    }

    /// Whether the statement calls a user-defined function that was not inlined.
    pub(crate) fn calls_routine(&self) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.reads.calls(|_| true))
    }

    /// Whether the statement calls a built-in function with an effect.
    pub(crate) fn has_effects(&self) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.reads.has_effects())
    }

    /// Whether the statement is known to be an expression that reads no table, even through a function.
    pub(crate) fn needs_no_snapshot(&self) -> bool {
        self.plan
            .lock()
            .as_ref()
            .is_some_and(|plan| matches!(plan.expression.get(), Some(Some(_))) && !plan.may_call())
    }

    /// The values of a current statement of the form `SELECT expression` for so many rows of parameters. `None` if it has to be executed as a query.
    pub(crate) fn evaluate(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ArrayRef],
        rows: usize,
    ) -> Result<Option<ArrayRef>> {
        let Some(plan) = self.plan.lock().clone() else { return Ok(None) };
        let Some(expression) = plan.expression.get_or_init(|| Expression::of(ctx, &plan.bound, &self.params))
        else {
            return Ok(None);
        };
        plan.authorize(ctx)?;
        let _calls = ctx.open_any_calls(plan.may_call());
        let _loan = ctx.lend();
        expression.evaluate(params, rows).map(Some)
    }

    /// The arguments for the output parameters, if the statement is a CALL.
    pub(crate) fn call_outputs(&self) -> Vec<Option<ast::Expr>> {
        match self.plan.lock().as_ref().map(|plan| &plan.bound) {
            Some(Bound::Call(call)) => call.outputs.clone(),
            _ => Vec::new(),
        }
    }
}
