//! CREATE TABLE, in all its forms: columns, LIKE, AS.

use super::constraint::{TableMaker, skipping};
use super::done;
use super::names::{creation_schema, is_taken, split, table};
use crate::ddl::names::check_row_type;
use crate::outcome::Outcome;
use arrow::datatypes::Field;
use datafusion::sql::sqlparser::ast::{self, CreateTable, CreateTableLikeKind, CreateTableOptions};
use futures::StreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::live_columns;
use quiver_cluster::{CatalogEdit, Column, ConflictMode, ConstraintKind, Table};
use quiver_parser::folded;
use quiver_types::{CastContext, cast_array, from_datafusion, without_modifier};
use quiver_wire::backend::is_told;
use std::sync::Arc;

/// CREATE TABLE.
pub(super) async fn create_table(ctx: &mut StatementContext<'_>, create: &CreateTable) -> Result<Outcome> {
    if create.temporary {
        return Err(Error::unsupported("CREATE TEMPORARY TABLE"));
    }
    if create.partition_by.is_some() || create.partition_of.is_some() {
        return Err(Error::unsupported("PARTITION BY"));
    }
    if create.inherits.is_some() {
        return Err(Error::unsupported("INHERITS"));
    }
    // The parser has taken the first WITH out.
    if let CreateTableOptions::With(_) = create.table_options {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"WITH\""));
    }
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?;
    if is_taken(&ctx.txn.database(), schema.id, &name.name) {
        if create.if_not_exists {
            let message = format!("relation \"{}\" already exists, skipping", name.name);
            skipping(ctx, SqlState::DUPLICATE_TABLE, message);
            return done("CREATE TABLE");
        }
        return Err(Error::new(
            SqlState::DUPLICATE_TABLE,
            format!("relation \"{}\" already exists", name.name),
        ));
    }
    check_row_type(&ctx.txn.database(), schema.id, &name.name)?;
    let (shards, options) = super::storage::of_new_table(&ctx.extensions.storage.parameters)?;
    let table = Table {
        id: TableId(ctx.txn.new_oid()),
        schema: schema.id,
        name: name.name.clone(),
        owner: ctx.current_role(),
        columns: Vec::new(),
        constraints: Vec::new(),
        indexes: Vec::new(),
        shards: ctx.txn.new_shards(shards),
        shard_key: Vec::new(),
        options,
        version: 0,
        referrers: Vec::new(),
    };
    let mut maker = TableMaker::new(ctx, table);
    if let Some(CreateTableLikeKind::Parenthesized(like) | CreateTableLikeKind::Plain(like)) = &create.like {
        copy_columns(ctx, &mut maker, like)?;
    }
    let query = match &create.query {
        Some(query) => Some(query_columns(ctx, &mut maker, query, &create.columns)?),
        None => None,
    };
    if query.is_none() {
        for column in &create.columns {
            maker.add_column(ctx, column)?;
        }
        maker.bind_generated(ctx)?;
    }
    for constraint in &create.constraints {
        maker.add_constraint(ctx, constraint)?;
    }
    maker.add_later_foreign_keys(ctx)?;
    maker.table.shard_key = shard_key(&maker.table);
    let id = maker.table.id;
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    match query {
        Some(bound) => fill(ctx, id, bound).await,
        None => done("CREATE TABLE"),
    }
}

/// Rows go to shards by the hash of their primary key.
fn shard_key(table: &Table) -> Vec<quiver_base::ColumnId> {
    let primary = table.constraints.iter().find_map(|constraint| match constraint.kind {
        ConstraintKind::PrimaryKey { index } => Some(index),
        _ => None,
    });
    let index = table.indexes.iter().find(|index| Some(index.id) == primary);
    index.map(|index| index.columns.iter().map(|key| key.column).collect()).unwrap_or_default()
}

/// LIKE: names, types and NOT NULL, and defaults if they are asked for.
fn copy_columns(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    like: &ast::CreateTableLike,
) -> Result<()> {
    let source = table(ctx, &split(ctx, &like.name)?)?;
    let has_defaults = like.defaults == Some(ast::CreateTableLikeDefaults::Including);
    for column in live_columns(&source) {
        let id = quiver_base::ColumnId(u16::try_from(maker.table.columns.len() + 1).unwrap_or(u16::MAX));
        maker.table.columns.push(Column {
            id,
            default: column.default.clone().filter(|_| has_defaults),
            identity: None,
            missing: None,
            dropped: false,
            generated: None,
            domain: None,
            ..column.clone()
        });
    }
    Ok(())
}

/// CREATE TABLE AS: the query's columns, perhaps renamed.
fn query_columns(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    query: &ast::Query,
    names: &[ast::ColumnDef],
) -> Result<quiver_analyzer::bind::BoundQuery> {
    let bound = Binder::new(ctx, &[]).bind_alone(query)?;
    if names.len() > bound.schema.fields().len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "too many column names were specified"));
    }
    for (position, field) in bound.schema.fields().iter().enumerate() {
        let name = names.get(position).map_or_else(|| field.name().clone(), |column| folded(&column.name));
        if maker.column(&name).is_some() {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        maker.table.columns.push(Column {
            id: quiver_base::ColumnId(u16::try_from(position + 1).unwrap_or(u16::MAX)),
            name,
            ty: own_type(field),
            not_null: false,
            default: None,
            identity: None,
            missing: None,
            dropped: false,
            generated: None,
            domain: None,
        });
    }
    Ok(bound)
}

/// The type of a column that is made from a query's: with the modifier that a client is told, which what is computed has none of.
fn own_type(field: &Field) -> SqlType {
    let ty = SqlType::of_field(field).unwrap_or(SqlType::Text);
    if is_told(field) { ty } else { without_modifier(&ty) }
}

async fn fill(
    ctx: &mut StatementContext<'_>,
    id: TableId,
    bound: quiver_analyzer::bind::BoundQuery,
) -> Result<Outcome> {
    let database = ctx.txn.database();
    let table = database
        .tables
        .get(&id)
        .cloned()
        .ok_or_else(|| Error::internal("a table that was just created is gone"))?;
    let binder = Binder::new(ctx, &[]);
    let mut stream = binder.start(&bound.plan).await?;
    let mut rows = 0;
    while let Some(batch) = stream.next().await {
        let batch = crate::conform::conform(&batch.map_err(from_datafusion)?, &bound.schema)?;
        let columns = batch.columns().iter().zip(bound.schema.fields()).zip(&table.columns);
        let columns = columns.map(|((values, field), column)| {
            let from = SqlType::of_field(field).unwrap_or(SqlType::Text);
            match from == column.ty {
                true => Ok(values.clone()),
                false => cast_array(values, &from, &column.ty, CastContext::Assignment, &binder.style),
            }
        });
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let schema = crate::dml::row_schema(&table);
        let batch = arrow::array::RecordBatch::try_new_with_options(schema, columns, &options)?;
        rows += ctx.txn.insert(&table, &batch, ConflictMode::Error).await?.inserted.len();
    }
    Ok(Outcome::Done(format!("SELECT {rows}")))
}

/// Puts a changed table.
pub(super) fn put(ctx: &StatementContext<'_>, mut table: Table) -> CatalogEdit {
    table.version += 1;
    CatalogEdit::PutTable(ctx.session.database_id, Arc::new(table))
}
