//! CREATE, ALTER, DROP, TRUNCATE, COMMENT: checked here, then edits of the catalog inside the session's transaction.

mod alter;
mod alter_view;
mod changes;
mod column_checks;
mod constant;
mod constraint;
mod create;
mod dependents;
mod domains;
mod drop;
mod extension;
mod foreign_key;
mod index;
mod index_class;
mod index_key;
mod ivfflat_notices;
mod keys;
mod names;
mod objects;
mod relation;
mod restored;
mod retype;
mod sequence;
mod storage;
mod storage_parameters;
mod type_texts;
mod types;
mod view;

pub(crate) use restored::create_restored;
pub(crate) use sequence::alter_sequence;

use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{ObjectName, ObjectType, Statement};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::Table;
use quiver_parser::{AlterRelation, AlterWord};
use std::sync::Arc;

pub(crate) use domains::domain_command;

/// ALTER of what has an owner and a schema.
pub(crate) async fn alter_relation(ctx: &mut StatementContext<'_>, alter: &AlterRelation) -> Result<Outcome> {
    match alter.word {
        AlterWord::Type => types::alter_type_as_object(ctx, alter).await,
        AlterWord::Table | AlterWord::View | AlterWord::Index => relation::alter_relation(ctx, alter).await,
    }
}

/// Runs a DDL statement.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, statement: &Statement) -> Result<Outcome> {
    match statement {
        Statement::CreateTable(create) => create::create_table(ctx, create).await,
        Statement::CreateIndex(create) => index::create_index(ctx, create).await,
        Statement::CreateSchema { schema_name, if_not_exists, .. } => {
            objects::create_schema(ctx, schema_name, *if_not_exists).await
        }
        Statement::CreateSequence { if_not_exists, name, data_type, sequence_options, owned_by, .. } => {
            sequence::create_sequence(
                ctx,
                *if_not_exists,
                name,
                data_type.as_ref(),
                sequence_options,
                owned_by.as_ref(),
            )
            .await
        }
        Statement::CreateView(create) => view::create_view(ctx, create).await,
        Statement::CreateExtension(create) => extension::create_extension(ctx, create).await,
        Statement::DropExtension(drop) => extension::drop_extension(ctx, drop).await,
        Statement::AlterTable(alter) => alter::alter_table(ctx, alter).await,
        Statement::AlterIndex { name, operation } => index::alter_index(ctx, name, operation).await,
        Statement::AlterSchema(alter) => objects::alter_schema(ctx, alter).await,
        Statement::CreateType { name, representation } => {
            types::create_type(ctx, name, representation.as_ref()).await
        }
        Statement::AlterType(alter) => types::alter_type(ctx, alter).await,
        Statement::Drop { .. } if ctx.extensions.drops_concurrently && ctx.in_block => Err(Error::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "DROP INDEX CONCURRENTLY cannot run inside a transaction block",
        )),
        Statement::Drop { object_type: ObjectType::Type, if_exists, names, cascade, .. } => {
            types::drop_types(ctx, names, *if_exists, *cascade).await
        }
        Statement::Drop { object_type, if_exists, names, cascade, .. } => {
            if *object_type == ObjectType::Schema && *cascade {
                types::leave_schemas(ctx, names).await?;
            }
            drop::drop_objects(ctx, *object_type, *if_exists, names, *cascade).await
        }
        Statement::Truncate(truncate) => drop::truncate(ctx, truncate).await,
        Statement::Comment { object_type, object_name, comment, .. } => {
            objects::comment(ctx, *object_type, object_name, comment.clone()).await
        }
        other => Err(Error::unsupported(other)),
    }
}

/// The table of the index with a name, if there is such an index.
pub(crate) fn index_of(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Option<Arc<Table>>> {
    let name = names::split(ctx, name)?;
    Ok(names::index(ctx, &name).map(|(table, _)| table))
}

/// A tag without a count.
fn done(tag: &str) -> Result<Outcome> {
    Ok(Outcome::Done(tag.to_owned()))
}
