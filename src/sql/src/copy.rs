//! COPY: a table or a query out to the client, rows from the client into a table, in PostgreSQL's text, CSV and binary
//! formats.

mod binary;
mod csv;
mod lines;
mod options;
mod sink;
mod source;
mod text;

#[cfg(test)]
mod tests;

pub(crate) use sink::CopyIn;

use crate::dml::target_columns;
use crate::dml::{all_rows, triggers};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, SelectItem, TableWithJoins};
use options::{Format, Options};
use quiver_analyzer::bind::{Binder, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::live_columns;
use quiver_cluster::Table;
use quiver_parser::{CopySource, CopyStatement, CopyTarget};
use quiver_parser::{bare_select, query_of, table_factor};
use quiver_wire::backend::CopyFormat;

/// Starts a COPY.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, copy: &CopyStatement) -> Result<Outcome> {
    if copy.target == CopyTarget::Server {
        return Err(Error::unsupported("COPY to or from a file of the server")
            .with_hint("Use STDIN and STDOUT, as psql's \\copy does."));
    }
    match (&copy.source, copy.to) {
        (CopySource::Table(name, columns), false) => copy_in(ctx, copy, name, columns).await,
        (CopySource::Table(name, columns), true) => {
            let query = table_query(ctx, name, columns)?;
            copy_out(ctx, copy, &query).await
        }
        (CopySource::Query(statement), _) => match statement.as_ref() {
            ast::Statement::Query(query) => copy_out(ctx, copy, query).await,
            _ => Err(Error::unsupported("COPY of a statement that writes")),
        },
    }
}

async fn copy_in(
    ctx: &mut StatementContext<'_>,
    copy: &CopyStatement,
    name: &ast::ObjectName,
    columns: &[Ident],
) -> Result<Outcome> {
    let options = Options::parse(&copy.options, false, ctx.settings.client_encoding())?;
    let relation = relation_name(name, &ctx.session.database)?;
    let table = loop {
        let target = Binder::new(ctx, &[]).write_target(&relation, quiver_cluster::TriggerEvent::Insert)?;
        if target.is_indirect() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot copy to view \"{}\"", relation.name),
            )
            .with_hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger."));
        }
        let table = target.table.clone();
        target.check_copy(&copied_columns(&table, columns)?)?;
        if !ctx.txn.lock_for_write(&table).await? {
            break table;
        }
    };
    triggers::begin_statement(ctx, &table, quiver_cluster::TriggerEvent::Insert, &[]).await?;
    let binder = Binder::new(ctx, &[]);
    let positions = copied_columns(&table, columns)?;
    let sink =
        CopyIn::new(&binder, table, positions, options, copy.selection.as_deref(), ctx.memory.empty())?;
    Ok(Outcome::CopyIn(Box::new(sink)))
}

/// The columns that are named, or all of them; none that are generated.
fn copied_columns(table: &Table, names: &[Ident]) -> Result<Vec<usize>> {
    let mut positions = target_columns(table, names)?;
    let live = live_columns(table);
    if let Some(generated) =
        positions.iter().find(|at| live[**at].generated.is_some()).filter(|_| !names.is_empty())
    {
        let message = format!("column \"{}\" is a generated column", live[*generated].name);
        return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            .with_detail("Generated columns cannot be used in COPY."));
    }
    positions.retain(|at| live[*at].generated.is_none());
    Ok(positions)
}

/// `SELECT columns FROM table`.
fn table_query(ctx: &StatementContext<'_>, name: &ast::ObjectName, columns: &[Ident]) -> Result<ast::Query> {
    let binder = Binder::new(ctx, &[]);
    let relation = relation_name(name, &ctx.session.database)?;
    let mut select = bare_select();
    match binder.table(&relation) {
        Ok(table) if table.is_partitioned() => {
            let message = format!("cannot copy from partitioned table \"{}\"", table.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("Try the COPY (SELECT ...) TO variant."));
        }
        Ok(table) => {
            let positions = copied_columns(&table, columns)?;
            let live = live_columns(&table);
            select.projection = positions
                .iter()
                .map(|position| {
                    let ident = Ident::with_quote('"', live[*position].name.clone());
                    SelectItem::UnnamedExpr(Expr::Identifier(ident))
                })
                .collect();
        }
        // A system relation: planned like any other, named columns and all.
        Err(error) if error.state() == SqlState::UNDEFINED_TABLE && columns.is_empty() => {
            select.projection = vec![SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
        }
        Err(error) => return Err(error),
    }
    let relation = table_factor(name.clone());
    select.from = vec![TableWithJoins { relation, joins: Vec::new() }];
    Ok(query_of(select))
}

async fn copy_out(
    ctx: &mut StatementContext<'_>,
    copy: &CopyStatement,
    query: &ast::Query,
) -> Result<Outcome> {
    let options = Options::parse(&copy.options, true, ctx.settings.client_encoding())?;
    let binder = Binder::new(ctx, &[]);
    let bound = binder.bind_alone(query)?;
    let _calls = ctx.open_any_calls(binder.reads.calls(|_| true));
    let stream = match ctx.has_open_calls() {
        true => Box::pin(all_rows(ctx, &bound, &[], &[])).await?.into_stream(&bound.schema),
        false => binder.start(&bound.plan).await?,
    };
    let stream = crate::conform::conform_stream(stream, &bound.schema);
    let format =
        CopyFormat { binary: options.format == Format::Binary, columns: bound.schema.fields().len() };
    let style = binder.style.output.clone();
    let stream = source::encode(stream, bound.schema, options, style)?;
    Ok(Outcome::CopyOut { format, stream })
}
