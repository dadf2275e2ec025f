//! The binder's entry points: they analyse a query or an expression, substitute its parameters, and start its plan.

use super::analyzer::{Analyzer, Untyped};
use super::clause::Clause;
use super::context::Binder;
use super::queries::limits::check_counts;
use super::queries::locking::Locked;
use super::types::casts::{can_assign, cast_expr, literal};
use super::types::typing::fixed_size;
use super::types::{modifiers, params};
use crate::bind::operators::records;
use crate::context::ExplainedPlan;
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::expr::{Exists, InSubquery, Placeholder};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::Table;
use quiver_exec::{in_task_of_its_own, may_wait};
use quiver_parser::first_parameter;
use quiver_types::{CastContext, from_datafusion, literal_type, to_datafusion, without_modifier};
use std::sync::Arc;

/// A query whose names and types are known.
#[derive(Clone, Debug)]
pub struct BoundQuery {
    /// The unoptimised plan, which still contains parameters.
    pub plan: LogicalPlan,
    /// The result columns as they are described to the client.
    pub schema: SchemaRef,
    /// For each of the first columns, the oid of its type if that is a domain or an array of one.
    pub domains: Vec<Option<u32>>,
}

impl Binder {
    /// Plans a query.
    pub fn bind(&self, query: &ast::Query) -> Result<BoundQuery> {
        self.bind_as(query, &[])
    }

    /// Plans a query that runs immediately and without parameter values. Raises 42P02 if it has a parameter, and 42501 if the
    /// current role may not run it.
    pub fn bind_alone(&self, query: &ast::Query) -> Result<BoundQuery> {
        let bind_once = || self.or_with_untyped_columns(|binder| binder.bind(query));
        let bound = self.functions.assuming_fixed_settings(bind_once);
        let may_have_one = match &bound {
            Ok(_) => true,
            Err(error) => error.state() == SqlState::INDETERMINATE_DATATYPE,
        };
        // In a routine, `$1` is a variable.
        let may_have_one = may_have_one && self.variables.is_none();
        match may_have_one.then(|| first_parameter(&query.to_string(), 0)).flatten() {
            Some(id) => Err(no_parameter(&id)),
            None => bound.and_then(|bound| self.check_privileges().map(|()| bound)),
        }
    }

    /// Plans a query whose rows go into columns of these types. Untyped constants and parameters take the types of the columns.
    pub fn bind_as(&self, query: &ast::Query, columns: &[SqlType]) -> Result<BoundQuery> {
        let untyped = if columns.is_empty() { Untyped::AsText } else { Untyped::Kept };
        let mut rows =
            Analyzer { next_locked: Locked::of_statement(), ..Analyzer::new(self) }.query(query, untyped)?;
        let (names, domains) = (std::mem::take(&mut rows.names), std::mem::take(&mut rows.domains));
        let mut collations = rows.outer_collations().into_iter();
        let plan = rows.stored_in(columns, self)?;
        let fields = plan.schema().fields().iter().zip(&names).map(|(field, name)| {
            collations.next().unwrap_or_default().mark(shown_type(field).field(name, true))
        });
        let schema = modifiers::marked(Arc::new(Schema::new(fields.collect::<Vec<_>>())), &plan);
        Ok(BoundQuery { plan, schema, domains })
    }

    /// Analyses a standalone expression over the columns of a schema. Outside VALUES, as in a default or an index, it is treated
    /// as a stored definition.
    pub fn expression(&self, expr: &ast::Expr, schema: &DFSchema, clause: Clause) -> Result<Expr> {
        let is_stored = clause != Clause::Values;
        Analyzer { is_stored, ..Analyzer::over(self, schema) }.expression(expr, clause)
    }

    /// Analyses an expression of a statement over a row of a table, whose columns are in `schema`.
    pub fn row_expression(
        &self,
        expr: &ast::Expr,
        table: &Table,
        schema: &DFSchema,
        clause: Clause,
    ) -> Result<Expr> {
        Analyzer::over(self, schema).with_collations_of(table).expression(expr, clause)
    }

    /// As [`Binder::row_expression`], for an expression that the catalog stores.
    pub fn stored_row_expression(
        &self,
        expr: &ast::Expr,
        table: &Table,
        schema: &DFSchema,
        clause: Clause,
    ) -> Result<Expr> {
        Analyzer { is_stored: true, ..Analyzer::over(self, schema) }
            .with_collations_of(table)
            .expression(expr, clause)
    }

    /// Casts a typed expression to the type of the column that stores it. Raises 42804 if PostgreSQL has no such assignment cast.
    pub fn assigned(
        &self,
        expr: Expr,
        schema: &DFSchema,
        to: &SqlType,
        column: &str,
        context: CastContext,
    ) -> Result<Expr> {
        let typing = self.typing(schema);
        let from = typing.of(&expr)?;
        if from == SqlType::Unknown {
            let base =
                if matches!(expr, Expr::Literal(..)) { literal_type(to) } else { without_modifier(to) };
            let expr = typing.adapt(expr, &base)?;
            let from = typing.of(&expr)?;
            return cast_expr(expr, &from, to, context, &self.style);
        }
        if !can_assign(&from, to) {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "column \"{column}\" is of type {} but expression is of type {}",
                    without_modifier(to),
                    without_modifier(&from)
                ),
            )
            .with_hint("You will need to rewrite or cast the expression."));
        }
        cast_expr(expr, &from, to, context, &self.style)
    }

    /// The values of the fields of a row. One without a type is a text, as the column of a subquery is.
    pub fn fields(&self, row: Expr, schema: &DFSchema) -> Result<Vec<Expr>> {
        let typing = self.typing(schema);
        let typed = |(_, value): (String, Expr)| match typing.of(&value)? {
            SqlType::Unknown => typing.cast(value, &SqlType::Text),
            _ => Ok(value),
        };
        records::fields(row, &typing)?.into_iter().map(typed).collect()
    }

    /// Raises 42804 unless the expression is a boolean.
    pub fn boolean(&self, expr: Expr, schema: &DFSchema, clause: &str) -> Result<Expr> {
        self.typing(schema).boolean(expr, clause)
    }

    /// As [`Self::boolean`], for a condition of which it matters only whether it is true. As in WHERE, an operand of AND that is
    /// NULL then keeps the later ones from being evaluated.
    pub fn condition(&self, expr: Expr, schema: &DFSchema, clause: &str) -> Result<Expr> {
        let tests = split_conjunction_owned(self.boolean(expr, schema, clause)?).into_iter();
        Ok(tests.reduce(|earlier, test| earlier.is_true().and(test)).unwrap_or_default())
    }

    /// The type of a bound expression.
    pub fn type_of(&self, expr: &Expr, schema: &DFSchema) -> Result<SqlType> {
        self.typing(schema).of(expr)
    }

    /// The parameter types that are reported to the client, without modifiers.
    pub fn param_types(&self) -> Result<Vec<SqlType>> {
        Ok(self.params.finish()?.iter().map(without_modifier).collect())
    }

    /// Puts values in the place of parameters.
    pub fn fill(&self, plan: LogicalPlan, values: &[ScalarValue], types: &[SqlType]) -> Result<LogicalPlan> {
        if values.is_empty() {
            return Ok(plan);
        }
        let filled = plan.transform_up_with_subqueries(|node| {
            // Parent nodes refer to an expression by its name, which mentions the parameter, so the name must be preserved.
            let names = NamePreserver::new(&node);
            let changed = node.map_expressions(|expr| {
                let name = names.save(&expr);
                let filled = expr.transform_up(|expr| {
                    Ok(match self.fill_expr(expr, values, types).map_err(to_datafusion)? {
                        (expr, true) => Transformed::yes(expr),
                        (expr, false) => Transformed::no(expr),
                    })
                })?;
                Ok(filled.update_data(|expr| name.restore(expr)))
            })?;
            if let LogicalPlan::Limit(limit) = &changed.data {
                check_counts(limit).map_err(to_datafusion)?;
            }
            match changed.transformed {
                true => changed.map_data(LogicalPlan::recompute_schema),
                false => Ok(changed),
            }
        });
        Ok(filled.map_err(from_datafusion)?.data)
    }

    /// Replaces a parameter with its value as a literal. Other expressions are returned unchanged.
    pub fn fill_expr(&self, expr: Expr, values: &[ScalarValue], types: &[SqlType]) -> Result<(Expr, bool)> {
        let Expr::Placeholder(Placeholder { id, field }) = &expr else { return Ok((expr, false)) };
        let index = params::index(id).unwrap_or(usize::MAX);
        let (Some(value), Some(ty)) = (values.get(index), types.get(index)) else {
            return Err(no_parameter(id));
        };
        let wanted = field.as_ref().and_then(|field| SqlType::of_field(field));
        let filled = match (ty, &wanted) {
            (SqlType::Vector(_), Some(SqlType::Vector(Some(dim)))) => {
                literal(fixed_size(value.clone(), *dim)?, &SqlType::Vector(Some(*dim)))
            }
            (ty, Some(wanted)) if without_modifier(ty) != without_modifier(wanted) => {
                cast_expr(literal(value.clone(), ty), ty, wanted, CastContext::Explicit, &self.style)?
            }
            (ty, _) => quiver_exec::hide_if_large(literal(value.clone(), ty)),
        };
        Ok((filled, true))
    }

    /// Puts values in the place of the parameters of an expression that stands alone.
    pub fn fill_in(&self, expr: Expr, values: &[ScalarValue], types: &[SqlType]) -> Result<Expr> {
        if values.is_empty() {
            return Ok(expr);
        }
        let filled = expr.transform_up(|mut expr| {
            if let Expr::ScalarSubquery(inner)
            | Expr::Exists(Exists { subquery: inner, .. })
            | Expr::InSubquery(InSubquery { subquery: inner, .. }) = &mut expr
            {
                let plan = self.fill(inner.subquery.as_ref().clone(), values, types);
                inner.subquery = Arc::new(plan.map_err(to_datafusion)?);
                return Ok(Transformed::yes(expr));
            }
            Ok(match self.fill_expr(expr, values, types).map_err(to_datafusion)? {
                (expr, true) => Transformed::yes(expr),
                (expr, false) => Transformed::no(expr),
            })
        });
        Ok(filled.map_err(from_datafusion)?.data)
    }

    /// All rows of a table, its live columns in order.
    pub fn scan(&self, table: &Arc<Table>) -> Result<LogicalPlan> {
        let provider = quiver_exec::CollectionTable::new(table.clone(), false);
        let source = datafusion::datasource::provider_as_source(provider);
        LogicalPlanBuilder::scan(table.name.replace('"', ""), source, None)
            .and_then(LogicalPlanBuilder::build)
            .map_err(from_datafusion)
    }

    /// Scans all rows of a table, with each row's storage location in two extra columns at the end.
    pub fn scan_with_places(&self, table: &Arc<Table>) -> Result<LogicalPlan> {
        let provider = quiver_exec::CollectionTable::new(table.clone(), true);
        let source = datafusion::datasource::provider_as_source(provider);
        LogicalPlanBuilder::scan("rows", source, None)
            .and_then(LogicalPlanBuilder::build)
            .map_err(from_datafusion)
    }

    /// Optimises, plans and starts a query whose parameters are filled in.
    pub async fn start(&self, plan: &LogicalPlan) -> Result<SendableRecordBatchStream> {
        self.start_showing(plan, None).await
    }

    /// Fills in the parameters of a query and starts it. `shown` receives the plan.
    pub async fn start_query(
        &self,
        plan: &LogicalPlan,
        (values, types): (&[ScalarValue], &[SqlType]),
        shown: Option<&ExplainedPlan>,
    ) -> Result<SendableRecordBatchStream> {
        self.start_showing(&self.fill(plan.clone(), values, types)?, shown).await
    }

    async fn start_showing(
        &self,
        plan: &LogicalPlan,
        shown: Option<&ExplainedPlan>,
    ) -> Result<SendableRecordBatchStream> {
        let physical = self.engine.for_one_run(&self.state, self.engine.plan(&self.state, plan).await?)?;
        if let Some(shown) = shown {
            *shown.lock() = Some((physical.clone(), self.state.clone()));
        }
        let stream = self.engine.run(&self.state, physical)?;
        Ok(if may_wait(plan) { in_task_of_its_own(stream) } else { stream })
    }
}

/// The type that a client is told for a column of a plan.
pub(super) fn shown_type(field: &Field) -> SqlType {
    SqlType::of_field(field).filter(|ty| *ty != SqlType::Unknown).unwrap_or(SqlType::Text)
}

fn no_parameter(id: &str) -> Error {
    Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {id}"))
}
