//! VACUUM, ANALYZE, CHECKPOINT and REINDEX: asks the cluster to do now what background maintenance does by itself.

use crate::outcome::Outcome;
use crate::privileges::{authorize_maintenance, may_maintain};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::{catalog_context, find_table, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Table;
use quiver_parser::MaintenanceCommand;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// Runs a maintenance statement.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, command: &MaintenanceCommand) -> Result<Outcome> {
    authorize_maintenance(ctx, command)?;
    match command {
        MaintenanceCommand::Vacuum { full, analyze, tables } => {
            let database = ctx.session.database_id;
            for table in named(ctx, tables, "vacuum")? {
                if !may_maintain(ctx, &table, "vacuum") {
                    continue;
                }
                if has_committed_shards(ctx, &table) {
                    ctx.cluster.maintenance().compact(database, table.id, *full).await?;
                }
                ctx.cluster.usage().vacuumed(database, table.id);
                if *analyze {
                    ctx.cluster.usage().analyzed(database, table.id);
                }
            }
            Ok(Outcome::Done("VACUUM".to_owned()))
        }
        MaintenanceCommand::Analyze(tables) => {
            for table in named(ctx, tables, "analyze")? {
                if may_maintain(ctx, &table, "analyze") {
                    ctx.cluster.usage().analyzed(ctx.session.database_id, table.id);
                }
            }
            Ok(Outcome::Done("ANALYZE".to_owned()))
        }
        MaintenanceCommand::Checkpoint => {
            ctx.cluster.maintenance().checkpoint_making_room().await?;
            ctx.cluster.bucket_sync().checkpoint_to_store().await;
            Ok(Outcome::Done("CHECKPOINT".to_owned()))
        }
        MaintenanceCommand::Reindex { kind, name, concurrently } => {
            if *concurrently && ctx.in_block {
                return Err(Error::new(
                    SqlState::ACTIVE_SQL_TRANSACTION,
                    "REINDEX CONCURRENTLY cannot run inside a transaction block",
                ));
            }
            if let Some(name) = name.as_ref().filter(|name| kind == "TABLE" && is_system(ctx, name)) {
                if !crate::privileges::access(ctx).is_superuser() {
                    return Err(Error::new(
                        SqlState::INSUFFICIENT_PRIVILEGE,
                        format!("must be owner of table {name}"),
                    ));
                }
                if *concurrently {
                    let message = "cannot reindex system catalogs concurrently";
                    return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                return Ok(Outcome::Done("REINDEX".to_owned()));
            }
            let database = ctx.session.database_id;
            for table in reindexed(ctx, kind, name.as_ref())? {
                if !has_committed_shards(ctx, &table) {
                    continue;
                }
                ctx.cluster.maintenance().compact(database, table.id, true).await?;
                for index in &table.indexes {
                    ctx.cluster.maintenance().wait_indexed(database, table.id, index.id).await?;
                }
            }
            Ok(Outcome::Done("REINDEX".to_owned()))
        }
    }
}

/// Whether the table's shards are committed. They are not if this transaction has created, truncated or rewritten the table, whose indexes
/// are then built at the commit.
fn has_committed_shards(ctx: &StatementContext<'_>, table: &Table) -> bool {
    let catalog = ctx.cluster.catalog();
    let committed = catalog.databases.get(&ctx.session.database_id).and_then(|it| it.tables.get(&table.id));
    committed.is_some_and(|committed| committed.shards == table.shards && !table.is_partitioned())
}

/// The named tables and their partitions; all tables if none is named.
fn named(ctx: &mut StatementContext<'_>, names: &[ObjectName], verb: &str) -> Result<Vec<Arc<Table>>> {
    let database = ctx.txn.database();
    if names.is_empty() {
        return Ok(database.tables.values().cloned().collect());
    }
    let mut tables = Vec::new();
    for name in names {
        match one(ctx, name) {
            Ok(table) => tables.extend(database.with_descendants(&table)),
            Err(_) if is_system(ctx, name) => {}
            Err(error) => {
                let name = relation_name(name, &database.name)?;
                let path = name.schema.clone().map_or_else(|| ctx.settings.search_path(), |it| vec![it]);
                let mut schemas = path.iter().filter_map(|schema| database.schema_named(schema));
                schemas.find_map(|schema| database.relation_named(schema.id, &name.name)).ok_or(error)?;
                let message = format!(
                    "skipping \"{}\" --- cannot {verb} non-tables or special system tables",
                    name.name
                );
                ctx.notices.push(Notice::warning(SqlState::WARNING, message));
            }
        }
    }
    Ok(tables)
}

/// Whether a name is that of a system catalog. Its rows are computed, so it has nothing to maintain.
fn is_system(ctx: &StatementContext<'_>, name: &ObjectName) -> bool {
    one(ctx, name).is_err()
        && relation_name(name, &ctx.session.database).is_ok_and(|it| {
            matches!(
                quiver_pg_catalog::table(it.schema.as_deref(), &it.name, &catalog_context(ctx)),
                Ok(Some(_))
            )
        })
}

fn one(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Arc<Table>> {
    let database = ctx.txn.database();
    let name = relation_name(name, &database.name)?;
    find_table(&database, &ctx.settings.search_path(), &name)
        .cloned()
        .ok_or_else(|| Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")))
}

fn reindexed(ctx: &StatementContext<'_>, kind: &str, name: Option<&ObjectName>) -> Result<Vec<Arc<Table>>> {
    let database = ctx.txn.database();
    match (kind, name) {
        ("TABLE", Some(name)) => match crate::ddl::index_of(ctx, name)? {
            Some(_) => {
                let name = relation_name(name, &database.name)?.name;
                let message = format!("\"{name}\" is not a table or materialized view");
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            None => Ok(database.leaves(&one(ctx, name)?)),
        },
        ("INDEX", Some(name)) => match crate::ddl::index_of(ctx, name)? {
            Some(table) => Ok(database.leaves(&table)),
            None => {
                let table = one(ctx, name)?;
                let message = format!("\"{}\" is not an index", table.name);
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
        },
        ("SCHEMA", Some(name)) => {
            let name = relation_name(name, &database.name)?;
            let schema =
                database.schemas.values().find(|schema| schema.name == name.name).ok_or_else(|| {
                    Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
                })?;
            Ok(database.tables.values().filter(|table| table.schema == schema.id).cloned().collect())
        }
        _ => Ok(database.tables.values().cloned().collect()),
    }
}
