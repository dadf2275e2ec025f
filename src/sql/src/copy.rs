//! COPY between tables and the client or the server's files, in PostgreSQL's text, CSV and binary formats and in those of `quiver_files`.

mod binary;
mod bypass;
mod csv;
mod export;
mod file_options;
mod import;
mod lines;
mod options;
mod sink;
mod source;
mod text;
mod writer;

#[cfg(test)]
mod tests;

pub(crate) use bypass::{CopyRewriter, Rewritten};
pub(crate) use sink::CopyIn;

use crate::dml::target_columns;
use crate::dml::{Held, all_rows, triggers};
use crate::outcome::Outcome;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, SelectItem, TableWithJoins};
use file_options::Layout;
use options::Format;
use quiver_analyzer::bind::{Binder, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Table;
use quiver_files::ServerFiles;
use quiver_parser::{CopySource, CopyStatement, CopyTarget};
use quiver_parser::{bare_select, query_of, table_factor};
use quiver_pg_catalog::live_columns;
use quiver_wire::backend::CopyFormat;
use writer::TableWriter;

/// Starts a COPY.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, copy: &CopyStatement) -> Result<Outcome> {
    refuse_program(copy)?;
    match (&copy.source, copy.to) {
        (CopySource::Table(name, columns), false) => copy_in(ctx, copy, name, columns).await,
        (CopySource::Table(name, columns), true) => {
            let query = table_query(ctx, name, columns)?;
            copy_out(ctx, copy, &query).await
        }
        (CopySource::Query(statement), _) => match statement.as_ref() {
            ast::Statement::Query(query) => copy_out(ctx, copy, query).await,
            _ => Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"EXPLAIN\"")),
        },
    }
}

fn refuse_program(copy: &CopyStatement) -> Result<()> {
    if copy.target == CopyTarget::Program {
        return Err(Error::unsupported("COPY to or from a program")
            .with_hint("Use STDIN and STDOUT, as psql's \\copy does."));
    }
    Ok(())
}

async fn copy_in(
    ctx: &mut StatementContext<'_>,
    copy: &CopyStatement,
    name: &ast::ObjectName,
    columns: &[Ident],
) -> Result<Outcome> {
    let layout = Layout::of(copy, ctx.settings.client_encoding())?;
    let files = match copy.target.clone() {
        CopyTarget::Location(pattern) => {
            let files = ServerFiles::for_reading(ctx.cluster, &ctx.txn.access(ctx.current_role()))?;
            Some(quiver_files::blocking(move || files.find(&pattern)).await?)
        }
        _ => None,
    };
    let relation = relation_name(name, &ctx.session.database)?;
    let table = loop {
        let target = Binder::new(ctx, &[]).write_target(&relation, quiver_catalog::TriggerEvent::Insert);
        let is_not_updatable = |error: &Error| error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
        if target.as_ref().map_or_else(is_not_updatable, |it| it.is_indirect()) {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot copy to view \"{}\"", relation.name),
            )
            .with_hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger."));
        }
        let target = target?;
        let table = target.table.clone();
        target.check_copy(&copied_columns(&table, columns)?, matches!(layout, Layout::File(_)))?;
        if !ctx.txn.lock_for_write(&table).await? {
            break table;
        }
    };
    triggers::begin_statement(ctx, &table, quiver_catalog::TriggerEvent::Insert, &[]).await?;
    let positions = copied_columns(&table, columns)?;
    let writer = {
        let binder = Binder::new(ctx, &[]);
        let target = binder.write_target(&relation, quiver_catalog::TriggerEvent::Insert)?;
        TableWriter::new(&binder, &target, &positions, copy.selection.as_deref())?
    };
    let rows = match (layout, files) {
        (Layout::Postgres(options), None) => {
            return Ok(Outcome::CopyIn(Box::new(CopyIn::new(
                writer,
                positions,
                options,
                ctx.memory.empty(),
            ))));
        }
        (Layout::Postgres(options), Some(files)) => {
            Box::pin(import::text_files(ctx, writer, positions, options, files)).await?
        }
        (Layout::File(options), files) => {
            let import = import::Import::begin(ctx, writer, positions, !columns.is_empty(), &options);
            match files {
                Some(files) => Box::pin(import.files(ctx, files)).await?,
                None => return import.into_sink(ctx).map(Outcome::CopyIn),
            }
        }
    };
    Ok(Outcome::Done(format!("COPY {rows}")))
}

/// The positions of the named columns, or of all columns. Generated columns cannot be copied.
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
        // A system relation is planned like any other query.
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
    let output = CopyOut::begin(ctx, copy).await?;
    let binder = Binder::new(ctx, &[]);
    let bound = binder.bind_alone(query)?;
    let _calls = ctx.open_any_calls(binder.reads.calls(|_| true));
    let stream = match ctx.has_open_calls() {
        true => Box::pin(all_rows(ctx, &bound.clone().into(), &[], &[])).await?.into_stream(&bound.schema),
        false => binder.start(&bound.plan).await?,
    };
    output.send(ctx, crate::conform::conform_stream(stream, &bound.schema)).await
}

/// The format and the destination of a COPY TO.
pub(crate) struct CopyOut {
    layout: Layout,
    /// The file, unless the rows go to the client.
    output: Option<quiver_files::Output>,
}

impl CopyOut {
    pub(crate) async fn begin(ctx: &StatementContext<'_>, copy: &CopyStatement) -> Result<CopyOut> {
        refuse_program(copy)?;
        let layout = Layout::of(copy, ctx.settings.client_encoding())?;
        let output = match copy.target.clone() {
            CopyTarget::Location(name) => {
                let files = ServerFiles::for_writing(ctx.cluster, &ctx.txn.access(ctx.current_role()))?;
                let compression = layout.outer_compression(&name);
                Some(quiver_files::blocking(move || files.create(&name, compression)).await?)
            }
            _ => None,
        };
        Ok(CopyOut { layout, output })
    }

    pub(crate) async fn send(
        self,
        ctx: &StatementContext<'_>,
        stream: SendableRecordBatchStream,
    ) -> Result<Outcome> {
        let (CopyOut { layout, output }, schema, style) =
            (self, stream.schema(), Binder::new(ctx, &[]).style);
        let binary = !matches!(&layout, Layout::Postgres(options) if options.format != Format::Binary);
        let format = CopyFormat { binary, columns: schema.fields().len() };
        let stream = match layout {
            Layout::Postgres(options) => source::encode(stream, schema, options, style.output.clone())?,
            Layout::File(options) => {
                let encoder = quiver_files::Encoder::new(
                    options.format,
                    &schema,
                    &options.write,
                    std::sync::Arc::new(style.portable()),
                    ctx.memory,
                )?;
                export::encode(stream, encoder)
            }
        };
        match output {
            Some(output) => Ok(Outcome::Done(format!("COPY {}", export::save(stream, output).await?))),
            None => Ok(Outcome::CopyOut { format, stream }),
        }
    }
}
