//! The parameters of `CREATE TABLE AS` and `SELECT INTO`. No other DDL takes any. The query is analysed again when the statement runs,
//! and then sees their values as constants, in the same way as the variables of a function.

use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, literal};
use quiver_analyzer::context::{ParamValue, StatementContext, Variables};
use quiver_base::{Result, SqlType};
use quiver_catalog::{Language, ParameterMode, Routine, RoutineParameter};
use quiver_parser::ddl::{Ddl, TableKind, TableSource};
use quiver_parser::{Parsed, Statement, plpgsql};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The query of a statement that makes a table of its rows, if it has a parameter.
fn query_of(parsed: &Parsed) -> Option<&ast::Query> {
    let Statement::Ddl(ddl) = &parsed.statement else { return None };
    let Ddl::CreateTable(create) = &**ddl else { return None };
    let TableSource::Query(query) = &create.query.as_ref()?.source else { return None };
    let parameter = ast::visit_expressions(&**query, |expr| match expr {
        ast::Expr::Value(it) if matches!(it.value, ast::Value::Placeholder(_)) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    (parameter.is_break() && create.kind != TableKind::MaterializedView).then_some(query)
}

/// The types of the parameters of a statement that is not planned.
pub(super) fn types(
    ctx: &mut StatementContext<'_>,
    parsed: &Parsed,
    declared: &[Option<SqlType>],
) -> Result<Vec<SqlType>> {
    // In the static statements of a function, `$1` is a variable.
    let Some(query) = query_of(parsed).filter(|_| ctx.variables.as_ref().is_none_or(|it| it.is_dynamic))
    else {
        return Ok(declared.iter().map(|ty| ty.clone().unwrap_or(SqlType::Text)).collect());
    };
    ctx.extensions = parsed.extensions.clone();
    let binder = Binder::new(ctx, declared);
    binder.or_with_untyped_columns(|binder| binder.bind(query))?;
    binder.params.settle_deferred();
    binder.param_types()
}

/// Variables that have the names and the values of the statement's parameters, if it has any.
pub(super) fn variables(
    parsed: &Parsed,
    values: &[ParamValue],
    types: &[SqlType],
) -> Result<Option<Arc<Variables>>> {
    if types.is_empty() || query_of(parsed).is_none() {
        return Ok(None);
    }
    let unnamed = RoutineParameter { name: String::new(), mode: ParameterMode::In, ty: 0, default: None };
    let routine =
        Routine { language: Language::Sql, parameters: vec![unnamed; types.len()], ..Routine::default() };
    let program = plpgsql::parse(&routine, &[])?;
    Ok(Some(Arc::new(Variables {
        scope: program.names.len().checked_sub(1),
        program: Arc::new(program),
        types: types.iter().map(|ty| Some(Arc::new(ty.clone()))).collect(),
        values: Some(values.iter().zip(types).map(|(value, ty)| literal(value.clone(), ty)).collect()),
        ..Variables::default()
    })))
}
