//! Creates the temporary schema of a session when a statement first needs it, keeps permanent objects independent of it, and
//! carries out ON COMMIT DROP.

use super::dependencies::{self, Intent};
use crate::privileges::{access, denied, see_catalog};
use quiver_analyzer::bind::relation_name;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlType, TableId};
use quiver_catalog::{
    BOOTSTRAP_ROLE, CatalogEdit, ON_COMMIT_OPTION, Privileges, Schema, Securable, TEMPORARY_ALIAS,
    TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME, enum_within, row_within,
};
use quiver_parser::ddl::{Ddl, RoutineStatement};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::live_columns;
use quiver_types::oids::relation_of_row_type;
use std::sync::Arc;

/// If a statement creates a temporary object, checks the privilege for that and makes sure that the schema exists.
pub(super) async fn prepare(ctx: &mut StatementContext<'_>, statement: &Ddl) -> Result<()> {
    let name = match statement {
        Ddl::CreateTable(create) => &create.name,
        Ddl::CloneTable(clone) => &clone.name,
        Ddl::CreateView(create) => &create.name,
        Ddl::CreateSequence(create) => &create.name,
        Ddl::CreateRange(create) => &create.name,
        Ddl::CreateDomain(create) => &create.name,
        Ddl::Routine(RoutineStatement::Create(create)) => &create.name,
        Ddl::CreateEnum { name, .. } | Ddl::CreateComposite { name, .. } => name,
        _ => return Ok(()),
    };
    let database = ctx.txn.database();
    let is_candidate = |schema: &String| {
        schema == TEMPORARY_ALIAS
            || (schema != TEMPORARY_SCHEMA_NAME && database.schema_named(schema).is_some())
    };
    let schema = relation_name(name, &database.name)?
        .schema
        .or_else(|| ctx.settings.search_path().into_iter().find(is_candidate));
    if !matches!(schema.as_deref(), Some(TEMPORARY_ALIAS | TEMPORARY_SCHEMA_NAME)) {
        return Ok(());
    }
    if !access(ctx).has(Securable::Database, Privileges::TEMPORARY) {
        return Err(denied(format!(
            "permission denied to create temporary tables in database \"{}\"",
            database.name
        )));
    }
    if !database.has_temporary_schema() {
        let schema =
            Schema { id: TEMPORARY_SCHEMA, name: TEMPORARY_SCHEMA_NAME.to_owned(), owner: BOOTSTRAP_ROLE };
        ctx.txn.edit(vec![CatalogEdit::PutSchema(database.id, Arc::new(schema))]).await?;
        see_catalog(ctx);
    }
    Ok(())
}

/// Refuses a statement after which a permanent routine uses a temporary relation, or a permanent table has copied an outdated type from one.
pub(super) fn refuse_permanent_dependents(ctx: &StatementContext<'_>) -> Result<()> {
    let database = ctx.txn.database();
    if !database.has_temporary_schema() {
        return Ok(());
    }
    let is_temporary = |id: TableId| database.is_temporary(Securable::Relation(id));
    let is_outdated = |ty: &SqlType| {
        database.renewed_type(ty).is_some()
            || enum_within(ty).or(row_within(ty)).is_some_and(|oid| type_of_routine(&database, oid).is_none())
    };
    for edit in ctx.txn.statement_edits() {
        let depends = match edit {
            CatalogEdit::PutTable(_, it)
                if let Some(table) = database.tables.get(&it.id).filter(|it| !it.is_temporary()) =>
            {
                live_columns(table).iter().any(|it| is_outdated(&it.ty))
            }
            CatalogEdit::PutRoutine(_, it) if it.schema != TEMPORARY_SCHEMA => {
                let rows = it.types().filter_map(relation_of_row_type).map(|(id, _)| TableId(id));
                rows.chain(it.reads.iter().copied()).any(is_temporary)
            }
            _ => false,
        };
        if depends {
            return Err(Error::unsupported("a permanent object that depends on a temporary one"));
        }
    }
    Ok(())
}

/// Drops the tables that the committing transaction has created with ON COMMIT DROP.
pub(crate) async fn drop_on_commit(ctx: &mut StatementContext<'_>) -> Result<()> {
    let (database, told) = (ctx.txn.database(), ctx.notices.len());
    let made = ctx.txn.tables_edited_since(0).into_iter().filter_map(|id| database.tables.get(&id));
    let tables: Vec<_> = made
        .filter(|it| it.option(ON_COMMIT_OPTION) == Some("drop"))
        .flat_map(|it| database.with_descendants(it))
        .collect();
    if !tables.is_empty() {
        super::drop::drop_found_tables(ctx, tables, true).await?;
        Box::pin(dependencies::follow(ctx, Intent::CASCADE, &database)).await?;
        ctx.notices.truncate(told);
    }
    Ok(())
}
