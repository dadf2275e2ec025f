//! The table that a statement writes to: its columns in order, and which of them the statement names.

use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{DFSchema, DFSchemaRef, TableReference};
use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Ident, ObjectName, TableFactor};
use quiver_analyzer::bind::{Analyzer, Binder, WriteTarget, relation_name};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Table, TriggerEvent};
use quiver_parser::{folded, idents};
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The Arrow schema of the table's rows.
pub(crate) fn row_schema(table: &Table) -> SchemaRef {
    let fields: Vec<_> =
        live_columns(table).into_iter().map(|column| column.ty.field(&column.name, true)).collect();
    Arc::new(Schema::new(fields))
}

/// The schema of the table's rows with a qualifier, for expressions over a row.
pub(crate) fn qualified(table: &Table, qualifier: &str) -> Result<DFSchemaRef> {
    let schema =
        DFSchema::try_from_qualified_schema(TableReference::bare(qualifier), row_schema(table).as_ref())
            .map_err(from_datafusion)?;
    Ok(Arc::new(schema))
}

/// A row of VALUES with the columns or fields of each `relation.*` spelled out.
pub(super) fn with_stars_expanded(analyzer: &Analyzer<'_>, row: &[Expr]) -> Result<Vec<Expr>> {
    let mut values = Vec::with_capacity(row.len());
    for item in row {
        let Expr::QualifiedWildcard(name, _) = item else {
            values.push(item.clone());
            continue;
        };
        for (field, _) in analyzer.fields_named(name)? {
            values
                .push(Expr::CompoundIdentifier([idents(name), vec![Ident::with_quote('"', field)]].concat()));
        }
    }
    Ok(values)
}

/// The target of a write; system relations cannot be written.
pub(super) fn target(binder: &Binder, name: &ObjectName, event: TriggerEvent) -> Result<WriteTarget> {
    let name = relation_name(name, &binder.database.name)?;
    match binder.write_target(&name, event) {
        Ok(target) => Ok(target),
        Err(error) => match name.schema.as_deref() {
            Some("pg_catalog" | "information_schema") => Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for relation {}", name.name),
            )),
            _ => Err(error),
        },
    }
}

/// The target of an UPDATE, a DELETE or a MERGE.
pub(super) fn target_in(binder: &Binder, factor: &TableFactor, event: TriggerEvent) -> Result<WriteTarget> {
    match factor {
        TableFactor::Table { name, args: None, .. } => target(binder, name, event),
        other => Err(Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
    }
}

/// Positions, among live columns, of the columns that a statement names; all of them if it names none.
pub(crate) fn target_columns(table: &Table, names: &[Ident]) -> Result<Vec<usize>> {
    let live = live_columns(table);
    if names.is_empty() {
        return Ok((0..live.len()).collect());
    }
    let mut positions = Vec::with_capacity(names.len());
    for ident in names {
        let position = column_position(table, &folded(ident))?;
        if positions.contains(&position) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", folded(ident)),
            ));
        }
        positions.push(position);
    }
    Ok(positions)
}

/// Returns the position of a live column, or fails with 42703.
pub(crate) fn column_position(table: &Table, name: &str) -> Result<usize> {
    live_columns(table).iter().position(|column| quiver_parser::cut(&column.name) == name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
        )
    })
}

/// The name of a column that is assigned to, and the path to the part that is replaced. The path is empty for the whole column.
pub(super) fn assigned_part(table: &Table, name: &ObjectName) -> Result<(Ident, Vec<AccessExpr>)> {
    let (first, path) = quiver_parser::assigned_path(name)?;
    let is_row = || {
        live_columns(table)
            .iter()
            .any(|it| it.name == folded(&first) && quiver_catalog::row_within(&it.ty).is_some())
    };
    match path.last() {
        // Released versions accept `table.column`.
        Some(AccessExpr::Dot(Expr::Identifier(last)))
            if path.iter().all(|it| matches!(it, AccessExpr::Dot(_))) && !is_row() =>
        {
            Ok((last.clone(), Vec::new()))
        }
        _ => Ok((first, path)),
    }
}

/// The name of a column that the INSERT of a MERGE fills.
pub(super) fn assigned_column(table: &Table, name: &ObjectName) -> Result<Ident> {
    let (column, path) = assigned_part(table, name)?;
    if path.is_empty() {
        Ok(column)
    } else {
        Err(Error::unsupported("an element or a field in the INSERT of a MERGE"))
    }
}

/// A column's name from `a` or `t.a`.
pub(crate) fn last_ident(name: &ObjectName) -> Result<Ident> {
    name.0
        .last()
        .and_then(|part| part.as_ident())
        .cloned()
        .ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, format!("invalid column name: {name}")))
}
