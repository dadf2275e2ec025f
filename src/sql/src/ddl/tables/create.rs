//! CREATE TABLE, in all its forms: columns, LIKE, AS.

use crate::ddl::constraint::{TableMaker, skipping};
use crate::ddl::done;
use crate::ddl::names::check_row_type;
use crate::ddl::names::{creation_schema, is_taken, split};
use crate::dml::RowChecks;
use crate::nested_execute::executed_query;
use crate::outcome::Outcome;
use arrow::array::RecordBatch;
use arrow::datatypes::Field;
use futures::StreamExt;
use quiver_analyzer::bind::{Binder, BoundQuery};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{
    CatalogEdit, ConstraintKind, MATERIALIZED_OPTION, ON_COMMIT_OPTION, TEMPORARY_SCHEMA, Table,
    UNLOGGED_OPTION,
};
use quiver_cluster::ConflictMode;
use quiver_parser::ddl::{
    ColumnConstraint, ConstraintDefinition, CreateTable, TableConstraint, TableElement, TableKind,
    TableQuery, TableSource,
};
use quiver_parser::folded;
use quiver_types::{CastContext, cast_array, from_datafusion, without_modifier};
use quiver_wire::backend::is_told;
use std::sync::Arc;

/// CREATE TABLE.
pub(in crate::ddl) async fn create_table(
    ctx: &mut StatementContext<'_>,
    create: &CreateTable,
) -> Result<Outcome> {
    let tag = if create.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" };
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?;
    if is_skipped(ctx, create)? {
        return done(tag);
    }
    check_row_type(&ctx.txn.database(), schema.id, &name.name)?;
    let (shards, mut options) = super::storage::of_new_table(&create.parameters)?;
    options.extend(kind_option(create, schema.id)?.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let table = Table {
        id: TableId(ctx.txn.new_oid()),
        schema: schema.id,
        name: name.name.clone(),
        owner: ctx.current_role(),
        columns: Vec::new(),
        constraints: Vec::new(),
        indexes: Vec::new(),
        shards: ctx.txn.new_shards(schema.id, shards),
        shard_key: Vec::new(),
        options,
        version: 0,
        referrers: Vec::new(),
        disabled_foreign_keys: Vec::new(),
        row_security: Default::default(),
        triggers: Vec::new(),
        calls: Vec::new(),
        resolved: Default::default(),
        partitioning: None,
        partition_of: None,
    };
    let mut maker = TableMaker::new(ctx, table);
    crate::ddl::partitions::partition_of(ctx, &mut maker, create).await?;
    create.of_type.iter().try_for_each(|of| super::typed::create(ctx, &mut maker, of))?;
    let query = create.query.as_ref().map(|it| query_columns(ctx, &mut maker, it)).transpose()?;
    let mut constraints = Vec::new();
    for element in &create.elements {
        match element {
            TableElement::Column(column) => {
                // The check of a column may read the columns after it.
                let mut column = column.clone();
                column.constraints.retain(|clause| match clause {
                    ColumnConstraint::Table(check)
                        if matches!(check.definition, ConstraintDefinition::Check(_)) =>
                    {
                        constraints.push(TableConstraint::clone(check));
                        false
                    }
                    _ => true,
                });
                maker.add_column(ctx, &column)?;
            }
            TableElement::Like(like) => super::like::copy(ctx, &mut maker, like)?,
            TableElement::Constraint(constraint) => constraints.push(TableConstraint::clone(constraint)),
        }
    }
    maker.bind_generated(ctx)?;
    for constraint in &constraints {
        maker.add_constraint(ctx, constraint)?;
    }
    maker.add_later_foreign_keys(ctx)?;
    crate::ddl::partitions::partition_by(ctx, &mut maker, create)?;
    super::table_options::check(ctx, &mut maker.table)?;
    maker.table.shard_key = shard_key(&maker.table);
    let id = maker.table.id;
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    match query.filter(|_| create.query.as_ref().is_some_and(|query| query.with_data)) {
        Some(bound) => fill(ctx, id, bound).await,
        None => done(tag),
    }
}

/// Whether IF NOT EXISTS finds a relation with the table's name; 42P07 without that clause.
pub(crate) fn is_skipped(ctx: &mut StatementContext<'_>, create: &CreateTable) -> Result<bool> {
    let name = split(ctx, &create.name)?;
    if !is_taken(&ctx.txn.database(), creation_schema(ctx, &name)?.id, &name.name) {
        return Ok(false);
    }
    let message = format!("relation \"{}\" already exists", name.name);
    if !create.if_not_exists {
        return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
    }
    skipping(ctx, SqlState::DUPLICATE_TABLE, format!("{message}, skipping"));
    Ok(true)
}

/// The option that says what kind of table it is, unless it is an ordinary one.
fn kind_option(create: &CreateTable, schema: u32) -> Result<Option<(&'static str, &'static str)>> {
    let invalid = |message| Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    match (create.kind, schema == TEMPORARY_SCHEMA) {
        (_, false) if create.on_commit.is_some() => invalid("ON COMMIT can only be used on temporary tables"),
        (TableKind::Ordinary, _) => Ok(create.on_commit.map(|action| (ON_COMMIT_OPTION, action))),
        (_, true) => invalid("only temporary relations may be created in temporary schemas"),
        (TableKind::Unlogged, false) => Ok(Some((UNLOGGED_OPTION, "true"))),
        (TableKind::MaterializedView, false) => Ok(Some((MATERIALIZED_OPTION, "false"))),
    }
}

/// The columns whose hash assigns rows to shards: those of the primary key.
fn shard_key(table: &Table) -> Vec<quiver_base::ColumnId> {
    let primary = table.constraints.iter().find_map(|constraint| match constraint.kind {
        ConstraintKind::PrimaryKey { index } => Some(index),
        _ => None,
    });
    let index = table.indexes.iter().find(|index| Some(index.id) == primary);
    index.map(|index| index.columns.iter().map(|key| key.column).collect()).unwrap_or_default()
}

/// CREATE TABLE AS: the query's columns, perhaps renamed.
fn query_columns(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    TableQuery { column_names: names, source, with_data }: &TableQuery,
) -> Result<BoundQuery> {
    let query = match source {
        TableSource::Query(query) => query.as_ref(),
        TableSource::Execute(name, arguments) => &executed_query(ctx, name, arguments)?,
    };
    let binder = Binder::new(ctx, &[]);
    let bound = if *with_data { binder } else { binder.for_definition() }.bind_alone(query)?;
    if names.len() > bound.schema.fields().len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "too many column names were specified"));
    }
    for (position, field) in bound.schema.fields().iter().enumerate() {
        let name = names.get(position).map_or_else(|| field.name().clone(), folded);
        let domain = bound.domains.get(position).copied().flatten();
        // The modifier of a domain's base type belongs to the domain, also in a computed column.
        let base = domain.and_then(|oid| Some(ctx.txn.database().domains.get(&oid)?.base.clone()));
        let id = maker.push_column(name, base.unwrap_or_else(|| own_type(field)))?;
        maker.column_mut(id).domain = domain;
        maker.column_mut(id).collation = quiver_analyzer::bind::collation_of_field(field).map(str::to_owned);
    }
    Ok(bound)
}

/// The type of a column created from a query's column. It keeps the type modifier only if the query reports one to clients, so a
/// computed value has none.
fn own_type(field: &Field) -> SqlType {
    let ty = SqlType::of_field(field).unwrap_or(SqlType::Text);
    let ty = if is_told(field) { ty } else { without_modifier(&ty) };
    // Only such a column shows its dimensions in a dump.
    let is_nested = matches!(&ty, SqlType::Array(item) if item.is_array());
    ty.with_any_dimensions().filter(|_| is_nested).unwrap_or(ty)
}

/// Inserts the rows of a query into a table that was made for them.
pub(in crate::ddl) async fn fill(
    ctx: &mut StatementContext<'_>,
    id: TableId,
    bound: BoundQuery,
) -> Result<Outcome> {
    let database = ctx.txn.database();
    let table = database
        .tables
        .get(&id)
        .cloned()
        .ok_or_else(|| Error::internal("a table that was just created is gone"))?;
    let binder = Binder::new(ctx, &[]);
    // A materialized view that is refreshed may have indexes.
    let checks = (!table.indexes.is_empty()).then(|| RowChecks::new(&binder, &table)).transpose()?;
    let mut stream = binder.start_query(&bound.plan, (&[], &[]), ctx.explained.as_ref()).await?;
    let mut rows = 0;
    let is_import = ctx.txn.begin_import();
    while let Some(batch) = stream.next().await {
        let batch = as_stored(&binder, &table, &bound, &batch.map_err(from_datafusion)?)?;
        if let Some(checks) = &checks {
            checks.check_indexes(&batch)?;
        }
        rows += ctx.txn.insert(&table, &batch, ConflictMode::Error).await?.inserted.len();
    }
    if is_import {
        Box::pin(ctx.txn.end_import()).await?;
    }
    Ok(Outcome::Done(format!("SELECT {rows}")))
}

/// Casts the rows of the table's defining query to the types of its columns.
pub(in crate::ddl) fn as_stored(
    binder: &Binder,
    table: &Table,
    bound: &BoundQuery,
    batch: &RecordBatch,
) -> Result<RecordBatch> {
    let batch = crate::conform::conform(batch, &bound.schema)?;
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
    let schema = crate::dml::row_schema(table);
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

/// The edit that stores a changed table with a new version.
pub(in crate::ddl) fn put(ctx: &StatementContext<'_>, mut table: Table) -> CatalogEdit {
    table.version += 1;
    CatalogEdit::PutTable(ctx.session.database_id, Arc::new(table))
}
