//! `EXECUTE name` as a part of something else: in `CREATE TABLE AS`, in EXPLAIN, and in a query string of PL/pgSQL. It stands for the prepared
//! statement with the arguments in place of its parameters.

use datafusion::sql::sqlparser::ast::{self, Expr};
use quiver_analyzer::bind::TypeNames;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Parsed, Statement, parse, parse_expression, with_parameters_replaced};
use quiver_types::without_modifier;
use std::ops::ControlFlow;

pub(crate) fn executed_statement(
    ctx: &StatementContext<'_>,
    name: &str,
    arguments: &[String],
) -> Result<Parsed> {
    let missing = || {
        Error::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )
    };
    let listed =
        ctx.session.listed_statements().into_iter().find(|it| it.name == name).ok_or_else(missing)?;
    check_argument_count(name, listed.params.len(), arguments.len())?;
    // The text of a PREPARE is the whole query string that contained it.
    let prepared = parse(&listed.statement)?.into_iter().rev().find_map(|parsed| match parsed.statement {
        _ if !listed.from_sql => Some(parsed),
        Statement::Session(command) => match *command {
            SessionCommand::Prepare { name: own, statement, .. } if own == name => Some(*statement),
            _ => None,
        },
        _ => None,
    });
    let mut values = Vec::new();
    for (argument, ty) in arguments.iter().zip(&listed.params) {
        check_constant(argument)?;
        values.push(format!("CAST(({argument}\n) AS {})", type_name(ty)?));
    }
    parse(&with_parameters_replaced(&prepared.ok_or_else(missing)?.sql, &values))?.pop().ok_or_else(missing)
}

/// The query of `CREATE TABLE AS EXECUTE`.
pub(crate) fn executed_query(
    ctx: &StatementContext<'_>,
    name: &str,
    arguments: &[String],
) -> Result<ast::Query> {
    if let Statement::Plannable(tree) = executed_statement(ctx, name, arguments)?.statement
        && let ast::Statement::Query(query) = *tree
    {
        return Ok(*query);
    }
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT"))
}

pub(crate) fn check_argument_count(name: &str, expected: usize, given: usize) -> Result<()> {
    if expected == given {
        return Ok(());
    }
    let message = format!("wrong number of parameters for prepared statement \"{name}\"");
    let detail = format!("Expected {expected} parameters but got {given}.");
    Err(Error::new(SqlState::SYNTAX_ERROR, message).with_detail(detail))
}

/// The name of a parameter's type in a cast that keeps the whole value.
fn type_name(ty: &SqlType) -> Result<String> {
    let brackets = if ty.leaf() == ty { "" } else { "[]" };
    match ty.leaf() {
        it if matches!(it, SqlType::Enum(_) | SqlType::Record(_)) || it.defined_range().is_some() => {
            Err(Error::unsupported("a parameter of a user-defined type in a nested EXECUTE"))
        }
        // The usual names would mean one character and one bit.
        SqlType::Bpchar(_) => Ok(format!("bpchar{brackets}")),
        SqlType::Bit(_) => Ok(format!("varbit{brackets}")),
        _ => Ok(TypeNames::stable_name(&without_modifier(ty))),
    }
}

/// An argument is evaluated wherever its parameter stands, which only a constant can bear.
fn check_constant(argument: &str) -> Result<()> {
    let visit = |part: &Expr| match part {
        Expr::Value(value) if matches!(value.value, ast::Value::Placeholder(_)) => ControlFlow::Break(()),
        Expr::Value(_)
        | Expr::TypedString(_)
        | Expr::Cast { .. }
        | Expr::Array(_)
        | Expr::Nested(_)
        | Expr::UnaryOp { .. }
        | Expr::BinaryOp { .. } => ControlFlow::Continue(()),
        _ => ControlFlow::Break(()),
    };
    match ast::visit_expressions(&parse_expression(argument)?, visit) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(()) => {
            Err(Error::unsupported("an argument of a nested EXECUTE that is not a constant"))
        }
    }
}
