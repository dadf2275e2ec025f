//! Calls of user-defined functions and procedures. `resolve` chooses the overload, `inline` replaces calls of simple SQL
//! functions with their bodies, and the calls that remain become an `invocation` of the interpreter. A function that an index
//! calls is `compiled`. `aggregates` runs the functions of a user-defined aggregate, and `operators` and `casts` apply those
//! objects.

mod aggregates;
mod casts;
mod compiled;
mod inline;
mod invocation;
mod operators;
mod resolve;
mod types;
mod variables;
mod variadic;

pub use invocation::{callee_of, has_call};
pub(super) use invocation::{is_constant_as_key, trigger_depth};
pub use types::{declared_callee, result_columns};

use super::analyzer::{AnalyzedQuery, Analyzer};
use super::build::{UniqueNames, column, one_row, project};
use super::clause::Clause;
use super::expressions::set_returning::unnested;
use super::functions::resolve::undefined_function;
use super::operators::records;
use super::queries::set_returning::lift_sets;
use super::{Binder, BoundQuery};
use crate::context::{CallKind, Callee};
use arrow::datatypes::Schema;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, DataType, FunctionArguments, Ident};
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_catalog::RoutineVolatility;
use quiver_parser::folded;
use std::sync::Arc;

/// A call whose routine has been chosen.
pub(super) struct RoutineCall {
    callee: Callee,
    /// A value for each input parameter, of that parameter's type.
    args: Vec<Expr>,
    /// For each output parameter of a procedure, its argument as it is written.
    outputs: Vec<Option<ast::Expr>>,
}

impl RoutineCall {
    pub(super) fn result(&self) -> &SqlType {
        &self.callee.result
    }

    pub(super) fn result_oid(&self) -> u32 {
        self.callee.routine.result
    }

    pub(super) fn is_aggregate(&self) -> bool {
        self.callee.routine.aggregate.is_some()
    }

    pub(super) fn gives_records(&self) -> bool {
        matches!(self.callee.result, SqlType::Record(_))
    }
}

/// A bound CALL statement.
#[derive(Debug)]
pub struct BoundCall {
    /// Calls the procedure, and gives one row with its output parameters.
    pub query: BoundQuery,
    /// The argument of each output parameter, as it is written.
    pub outputs: Vec<Option<ast::Expr>>,
}

/// Whether a type is `record` with unknown fields.
fn is_open_record(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Record(row) if row.fields.is_empty())
}

impl Binder {
    /// Fails unless a built-in function can be called with arguments of some types.
    pub fn check_call(&self, name: &str, types: &[SqlType]) -> Result<()> {
        let analyzer = Analyzer::new(self);
        let args = types.iter().map(|ty| analyzer.typing().cast(super::build::null(), ty));
        analyzer.named_call(name, args.collect::<Result<_>>()?).map(drop)
    }

    /// Binds CALL.
    pub fn bind_call(&self, node: &ast::Function) -> Result<BoundCall> {
        let mut analyzer = Analyzer::new(self);
        analyzer.scope.clause = Clause::Values;
        let args = match &node.args {
            FunctionArguments::List(list) => list.args.as_slice(),
            _ => &[],
        };
        let Some(mut call) = analyzer.routine_call(&node.name, args, true)? else {
            if Analyzer::new(self).expression(&ast::Expr::Function(node.clone()), Clause::Select).is_ok() {
                let message = format!("{} is not a procedure", node.name);
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_hint("To call a function, use SELECT."));
            }
            let values: Vec<Expr> = analyzer.given_arguments(args)?.into_iter().map(|it| it.value).collect();
            let error = undefined_function(&node.name.to_string(), &analyzer.typing().all_of(&values)?);
            return Err(Error::new(error.state(), error.message().replacen("function", "procedure", 1)));
        };
        let fields: Vec<_> =
            call.callee.row_type().fields.iter().map(|(name, ty)| ty.field(name, true)).collect();
        let outputs = std::mem::take(&mut call.outputs);
        let plan = analyzer.routine_rows(call, &[], String::new(), false)?.plan;
        Ok(BoundCall {
            query: BoundQuery { plan, schema: Arc::new(Schema::new(fields)), domains: Vec::new() },
            outputs,
        })
    }
}

impl Analyzer<'_> {
    /// A call in an expression.
    pub(super) fn routine_value(&mut self, call: RoutineCall) -> Result<Expr> {
        if is_open_record(&call.callee.result) {
            return Err(Error::unsupported(
                "calling a function that returns record without a column definition list",
            ));
        }
        let (binder, routine) = (self.binder, &call.callee.routine);
        if !routine.returns_set && binder.is_resolving() {
            return Ok(self.binder.invocation(call, CallKind::Value));
        }
        if !routine.returns_set {
            let is_immutable = routine.volatility == RoutineVolatility::Immutable;
            if matches!(self.scope.clause, Clause::IndexExpression | Clause::IndexPredicate) {
                return if is_immutable {
                    binder.compiled_call(&call)
                } else {
                    Ok(self.binder.invocation(call, CallKind::Value))
                };
            }
            if is_immutable
                && !binder.is_for_definition()
                && binder.database.is_indexed(routine.oid)
                && let Ok(value) = binder.compiled_call(&call)
            {
                return Ok(value);
            }
            return Ok(self.inlined_value(&call).unwrap_or_else(|| self.value_invocation(call)));
        }
        self.scope.clause.allow_set()?;
        self.scope.has.sets = true;
        let (typing, gives_rows) = (self.typing(), call.gives_records());
        let row = unnested(self.binder.invocation(call, CallKind::Rows), &typing)?;
        if gives_rows { Ok(row) } else { Ok(records::fields(row, &typing)?.swap_remove(0).1) }
    }

    /// Gives a call in FROM its column definitions. Returns the name of its only column, unless it returns records.
    fn define_columns(
        &self,
        call: &mut RoutineCall,
        definitions: &[(&Ident, &DataType)],
        relation: String,
    ) -> Result<Option<String>> {
        if call.is_aggregate() {
            return Err(Error::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in functions in FROM",
            ));
        }
        if is_open_record(&call.callee.result) == definitions.is_empty() {
            let rule = if definitions.is_empty() { "required" } else { "only allowed" };
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!("a column definition list is {rule} for functions returning \"record\""),
            ));
        }
        if !definitions.is_empty() {
            let types = self.binder.type_names();
            let fields = definitions.iter().map(|(name, ty)| Ok((folded(name), types.sql_type(ty)?)));
            call.callee.result =
                SqlType::Record(Box::new(RecordType { oid: None, fields: fields.collect::<Result<_>>()? }));
        }
        let output = call.callee.routine.outputs().map(|it| it.name.clone()).find(|name| !name.is_empty());
        Ok((!call.gives_records()).then(|| output.unwrap_or(relation)))
    }

    /// A call beside others in ROWS FROM: the array of its rows, and the name of its only column.
    pub(super) fn routine_array(
        &self,
        mut call: RoutineCall,
        definitions: &[(&Ident, &DataType)],
    ) -> Result<(Expr, Option<String>)> {
        let name = call.callee.routine.name.clone();
        let only_name = self.define_columns(&mut call, definitions, name)?;
        Ok((self.binder.invocation(call, CallKind::Rows), only_name))
    }

    /// A call in FROM, which the query knows as `relation`.
    pub(super) fn routine_rows(
        &mut self,
        mut call: RoutineCall,
        definitions: &[(&Ident, &DataType)],
        relation: String,
        ordinality: bool,
    ) -> Result<AnalyzedQuery> {
        let only_name = self.define_columns(&mut call, definitions, relation)?;
        let mut rows =
            match (!ordinality && !self.binder.is_resolving()).then(|| self.inlined_rows(&call)).flatten() {
                Some(rows) => rows,
                None => self.rows_of_array(self.binder.invocation(call, CallKind::Rows), ordinality)?,
            };
        if let Some(name) = only_name {
            rows.names[0] = name;
        }
        Ok(rows)
    }

    /// A relation with the records of an array, which is computed once.
    fn rows_of_array(&self, array: Expr, ordinality: bool) -> Result<AnalyzedQuery> {
        let input = project(one_row(), vec![array.alias("returned rows")])?;
        let (array, typing) = (column(&input, 0), self.binder.typing(input.schema().as_ref()));
        let mut columns = records::fields(unnested(array.clone(), &typing)?, &typing)?;
        if ordinality {
            columns.push((
                "ordinality".to_owned(),
                unnested(typing.call("ordinals_list", vec![array])?, &typing)?,
            ));
        }
        let (names, mut values): (Vec<String>, Vec<Expr>) = columns.into_iter().unzip();
        let input = lift_sets(input, &mut values)?;
        let mut taken = UniqueNames::beside(&input);
        let values =
            values.into_iter().zip(&names).map(|(value, name)| value.alias(taken.claim(name))).collect();
        Ok(AnalyzedQuery::new(project(input, values)?, names))
    }
}
