//! Turns `SELECT … INTO table` into the CREATE TABLE AS that it stands for.

use crate::Statement;
use crate::ddl::{CreateTable, Ddl, TableKind, TableQuery, TableSource, temporary_name};
use datafusion::sql::sqlparser::ast::{self, SelectInto, SetExpr};
use quiver_base::Result;

/// The CREATE TABLE AS of a query with INTO. Any other statement stays one that is planned.
pub(crate) fn classified(statement: ast::Statement) -> Result<Statement> {
    let ast::Statement::Query(mut query) = statement else {
        return Ok(Statement::Plannable(Box::new(statement)));
    };
    let Some(into) = take_into(&mut query.body) else {
        return Ok(Statement::Plannable(Box::new(ast::Statement::Query(query))));
    };

    let create = CreateTable {
        name: if into.temporary { temporary_name(&into.name)? } else { into.name },
        kind: if into.unlogged { TableKind::Unlogged } else { TableKind::Ordinary },
        on_commit: None,
        if_not_exists: false,
        elements: Vec::new(),
        partition_of: None,
        of_type: None,
        partition_by: None,
        parameters: Vec::new(),
        query: Some(TableQuery {
            column_names: Vec::new(),
            source: TableSource::Query(query),
            with_data: true,
        }),
    };
    Ok(Ddl::CreateTable(create).into())
}

/// INTO belongs to the first SELECT of a set operation.
fn take_into(mut body: &mut SetExpr) -> Option<SelectInto> {
    loop {
        body = match body {
            SetExpr::Select(select) => return select.into.take(),
            SetExpr::SetOperation { left, .. } => left,
            SetExpr::Query(inner) => &mut inner.body,
            _ => return None,
        };
    }
}
