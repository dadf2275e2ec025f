//! Replaces the call of an SQL function with its body, so that the planner sees one query. A call that cannot be inlined, for
//! whatever reason, is left to the interpreter, which also reports any error in the body.

use super::RoutineCall;
use super::types::result_columns;
use crate::bind::Binder;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{UniqueNames, columns, contains, has_subquery, null, project, replace};
use crate::bind::clause::Clause;
use crate::bind::types::params::Params;
use crate::context::Variables;
use arrow::datatypes::Schema;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{Cast, Expr, Operator};
use datafusion::sql::sqlparser::ast::{self, Query, SelectItem};
use quiver_catalog::{Language, Routine};
use quiver_functions::{PgCast, Properties};
use quiver_parser::{Statement, parse, plpgsql, writes};
use quiver_types::CastContext;
use std::cell::Cell;
use std::sync::Arc;

/// The maximum depth of inlined calls. The limit also ends the expansion of a recursive function.
pub(super) const NESTING_MAX: u8 = 3;

/// The maximum number of nodes in an argument, which is copied for each use of its parameter.
const ARGUMENT_NODES_MAX: usize = 32;

fn can_be_repeated(arg: &Expr) -> bool {
    let nodes = Cell::new(0);
    !arg.is_volatile()
        && !has_subquery(arg)
        && !contains(arg, |part| {
            nodes.replace(nodes.get() + 1) > ARGUMENT_NODES_MAX
                || matches!(part, Expr::Unnest(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_))
        })
}

/// The arguments for which a call must return NULL without running its body, if they turn out to be NULL.
fn nullable_if_strict<'a>(
    call: &RoutineCall,
    args: &'a [Expr],
    params: &Params,
) -> impl Iterator<Item = &'a Expr> {
    let is_strict = call.callee.routine.is_strict;
    args.iter().filter(move |arg| is_strict && !is_constant_value(arg, params))
}

/// Whether an argument is a constant other than NULL, or a parameter that stands for one.
fn is_constant_value(arg: &Expr, params: &Params) -> bool {
    let operand = match arg {
        Expr::Literal(value, _) => return !value.is_null(),
        Expr::Cast(cast) => &cast.expr,
        Expr::ScalarFunction(call) if call.func.inner().is::<PgCast>() => &call.args[0],
        other => other,
    };
    matches!(operand, Expr::Placeholder(_)) && params.are_constants()
}

/// Whether an expression is known to be NULL whenever `arg` is.
fn is_null_with(expr: &Expr, arg: &Expr) -> bool {
    match expr {
        _ if expr == arg => true,
        Expr::Cast(Cast { expr, .. }) | Expr::Negative(expr) | Expr::Not(expr) => is_null_with(expr, arg),
        Expr::BinaryExpr(it) if it.op.returns_null_on_null() && it.op != Operator::StringConcat => {
            is_null_with(&it.left, arg) || is_null_with(&it.right, arg)
        }
        Expr::ScalarFunction(call) => {
            Properties::is_strict(&call.func) && call.args.iter().any(|it| is_null_with(it, arg))
        }
        _ => false,
    }
}

/// The expression of a query of the form `SELECT expression`.
pub(super) fn only_expression(query: &Query) -> Option<&ast::Expr> {
    let [item @ (SelectItem::UnnamedExpr(body) | SelectItem::ExprWithAlias { expr: body, .. })] =
        query.body.as_select()?.projection.as_slice()
    else {
        return None;
    };
    (query.to_string() == format!("SELECT {item}")).then_some(body)
}

impl Analyzer<'_> {
    /// The only query of a function that may be inlined, and a binder in which `args` stand for its parameters.
    fn inlined_body(&self, call: &RoutineCall, args: Vec<Expr>) -> Option<(Binder, Box<Query>)> {
        let routine = &call.callee.routine;
        let database = &self.binder.database;
        let needs_call = routine.language != Language::Sql
            || routine.is_definer
            || !routine.settings.is_empty()
            || routine.result == Routine::VOID
            || routine.types().any(|ty| database.domains.contains_key(&quiver_catalog::domain_of(ty)))
            || (call.callee.parameters.iter().chain([&call.callee.result]))
                .any(|ty| !database.inner_domains(ty, None).is_empty());
        if needs_call
            || self.binder.nesting >= NESTING_MAX
            || self.binder.is_for_definition()
            || self.is_checked_at_call()
            || self.binder.must_see_new_setting(routine)
            || !call.args.iter().all(can_be_repeated)
        {
            return None;
        }
        let program = plpgsql::parse(routine, &[]).ok()?;
        let [fragment] = program.fragments.as_slice() else { return None };
        let (scope, parsed) = (fragment.scope, parse(&fragment.text).ok()?.pop()?);
        let Statement::Plannable(statement) = parsed.statement else { return None };
        let ast::Statement::Query(query) = *statement else { return None };
        // The plan holds the moment at which such a literal is read, so it serves only one execution.
        if crate::bind::has_time_literal(&routine.body) {
            self.binder.reads.note_snapshot();
        }
        let mut args = args.into_iter();
        let values = routine
            .parameters
            .iter()
            .map(|it| if it.mode.is_input() { args.next() } else { Some(null()) })
            .collect();
        let types = call.callee.parameters.iter().map(|ty| Some(Arc::new(ty.clone()))).collect();
        let mut binder = self.binder.for_function_body();
        // A prepared statement keeps the values of its own literals, but not those of a function.
        (binder.extensions, binder.literal_style) = (parsed.extensions, None);
        binder.variables = Some(Arc::new(Variables {
            program: Arc::new(program),
            scope,
            types,
            values,
            standard_owner: routine.is_standard.then_some(routine.owner),
            ..Variables::default()
        }));
        (!writes(&query) && query.locks.is_empty()).then_some((binder, query))
    }

    /// The value of a function whose body is `SELECT expression`.
    pub(super) fn inlined_value(&self, call: &RoutineCall) -> Option<Expr> {
        // The body must not see the caller's columns, so it is analysed over a row of its arguments.
        let names: Vec<String> = (0..call.args.len()).map(|at| format!("argument {at}")).collect();
        let stand_in = |(arg, name): (&Expr, &String)| match arg {
            Expr::Literal(..) | Expr::Placeholder(_) => arg.clone(),
            _ => Expr::Column(Column::new_unqualified(name)),
        };
        let args: Vec<Expr> = call.args.iter().zip(&names).map(stand_in).collect();
        let (binder, query) = self.inlined_body(call, args.clone())?;
        let body = only_expression(&query)?;
        let types = self.typing().all_of(&call.args).ok()?;
        let row = DFSchema::try_from(Schema::new(
            types.iter().zip(&names).map(|(ty, name)| ty.field(name, true)).collect::<Vec<_>>(),
        ))
        .ok()?;
        let value = Analyzer::over(&binder, &row)
            .expression(body, Clause::Values)
            .ok()
            .filter(|it| !has_subquery(it))
            .filter(|it| {
                nullable_if_strict(call, &args, &self.binder.params)
                    .all(|arg| !it.is_volatile() && is_null_with(it, arg))
            })?;
        let mut value =
            binder.assigned(value, &row, &call.callee.result, "", CastContext::Assignment).ok()?;
        replace(&mut value, |part| {
            let column = part.try_as_col()?;
            Some(call.args[names.iter().position(|name| *name == column.name)?].clone())
        })
        .ok()?;
        Some(value)
    }

    /// The rows of a function that returns a set and does not write.
    pub(super) fn inlined_rows(&mut self, call: &RoutineCall) -> Option<AnalyzedQuery> {
        let routine = &call.callee.routine;
        if !routine.returns_set
            || routine.is_volatile()
            || nullable_if_strict(call, &call.args, &self.binder.params).next().is_some()
        {
            return None;
        }
        let (binder, query) = self.inlined_body(call, call.args.clone())?;
        let mut inside = Analyzer { qualifiers: self.qualifiers.clone(), ..Analyzer::new(&binder) };
        let plan = inside.query(&query, Untyped::AsText).ok()?.plan;
        self.qualifiers = inside.qualifiers;
        let (names, wanted): (Vec<_>, Vec<_>) = call.callee.row_type().fields.into_iter().unzip();
        let given = binder.typing(plan.schema().as_ref()).all_of(&columns(&plan)).ok()?;
        result_columns(&call.callee, &given).ok().filter(|types| *types == wanted)?;
        let mut taken = UniqueNames::beside(&plan);
        let values = columns(&plan).into_iter().zip(names.iter().zip(&wanted)).map(|(value, (name, ty))| {
            Some(
                binder
                    .assigned(value, plan.schema(), ty, name, CastContext::Assignment)
                    .ok()?
                    .alias(taken.claim(name)),
            )
        });
        let values = values.collect::<Option<_>>()?;
        Some(AnalyzedQuery::new(project(plan, values).ok()?, names))
    }
}
